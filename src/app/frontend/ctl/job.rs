//! A parsed command line of `warren ctl`. The module `orders` passes it to the command's implementation.

use warren_rooms::RoomError;

use super::{CtlError, client::ReceivedLine, fleet::Addressee, is_terminal, print, print_json, print_notes};
use crate::app::{
    cli::Values,
    frontend::{
        commands::{self, AnswerContext, Row, UserCommand},
        json::{BadLine, Object},
        text::one_line,
    },
};

/// A command with its arguments, its target node and its output format.
pub(super) struct Job<'a> {
    /// The command's entry in the table of `commands`.
    pub(super) row: &'static Row,
    /// The arguments from the command line, each with its index among the row's arguments.
    pub(super) values: &'a Values,
    /// The node that gets the command: the local one, a remote one (`--peer`), or several (`--all`).
    pub(super) node: Addressee,
    pub(super) is_json: bool,
}

impl Job<'_> {
    /// Returns the values given for the argument or option `name`.
    pub(super) fn words(&self, name: &str) -> Vec<&str> {
        self.row.words(self.values, name)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.words(name).is_empty()
    }

    /// Validates the arguments as those of the node's command `name`. Returns the parsed command and its
    /// JSON.
    pub(super) fn build_command(&self, name: &str) -> Result<(UserCommand, Object), CtlError> {
        let command_json = self.row.command_json(name, self.values).map_err(usage)?;
        let user_command =
            commands::named(name).and_then(|row| AnswerContext::new(row, &command_json).into_user_command());
        Ok((user_command.map_err(usage)?, command_json))
    }

    /// Prints the node's answer, as JSON or as text. `answer_context` has the command's template for the
    /// text.
    pub(super) fn show(
        &self,
        answer_context: &AnswerContext,
        answer: Result<ReceivedLine, CtlError>,
    ) -> Result<(), CtlError> {
        // The node refuses a command that has a private room's secret recovery code in the wrong place. That
        // is a usage error, although only the node can detect it.
        if let Err(CtlError::Refused(refusal)) = &answer
            && refusal.why == RoomError::RecoveryCode.to_string()
        {
            return Err(CtlError::Usage(refusal.why.clone()));
        }
        if self.is_json {
            return print_json(answer);
        }
        let answer = answer?.value;
        // Escape each line, since with --peer the text comes from another machine.
        answer_context
            .in_shell(&answer, is_terminal())
            .split('\n')
            .try_for_each(|line| print(&one_line(line)))?;
        print_notes(&answer);
        Ok(())
    }
}

pub(super) fn usage(bad: BadLine) -> CtlError {
    CtlError::Usage(bad.message)
}
