//! A command line of `warren ctl`.

use super::{CtlError, client::ReceivedLine, fleet::Addressee, is_terminal, print, print_json, print_notes};
use crate::{
    app::{
        cli::Values,
        frontend::{
            commands::{self, Asked, Order, Row},
            json::{BadLine, Object},
            text::one_line,
        },
    },
    engine::api::Refusal,
};

/// A command line of `warren ctl`.
pub(super) struct Job<'a> {
    pub(super) row: &'static Row,
    pub(super) values: &'a Values,
    pub(super) node: Addressee,
    pub(super) is_json: bool,
}

impl Job<'_> {
    /// What was given for an argument.
    pub(super) fn words(&self, name: &str) -> Vec<&str> {
        self.row.words(self.values, name)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.words(name).is_empty()
    }

    /// The arguments as the command of this `cmd`: checked, and in JSON.
    pub(super) fn order(&self, name: &str) -> Result<(Order, Object), CtlError> {
        let call = self.row.call(name, self.values).map_err(usage)?;
        let order = commands::named(name).and_then(|row| Asked::new(row, &call).order());
        Ok((order.map_err(usage)?, call))
    }

    pub(super) fn show(&self, asked: &Asked, answer: Result<ReceivedLine, CtlError>) -> Result<(), CtlError> {
        // A recovery code is a wrong argument, although only the node can tell.
        if let Err(CtlError::Refused(refusal)) = &answer
            && refusal.why == Refusal::RecoveryCode.to_string()
        {
            return Err(CtlError::Usage(refusal.why.clone()));
        }
        if self.is_json {
            return print_json(answer);
        }
        let answer = answer?.value;
        // With --peer, another machine has written it.
        asked.in_shell(&answer, is_terminal()).split('\n').try_for_each(|line| print(&one_line(line)))?;
        print_notes(&answer);
        Ok(())
    }
}

pub(super) fn usage(bad: BadLine) -> CtlError {
    CtlError::Usage(bad.message)
}
