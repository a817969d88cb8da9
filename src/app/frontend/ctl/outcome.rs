//! Decides what the failure of a command means for its message, for `warren pub`, `send`, `msg` and others.
//!
//! A script repeats a command that has exited with 1 or 3, so those codes are only for a message that can
//! never arrive. A message that was sent, or may have been, gets exit code 4.

use std::io::ErrorKind;

use super::{CtlError, RefusedCommand, client::ControlClient};
use crate::app::frontend::json::{self, Reading};

/// The fate of a message whose command has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The message was not sent, and never arrives.
    Unsent,
    /// The message was sent, but the node has it only in memory.
    Unstored,
    /// The message was sent to only some of a person's devices.
    Partial,
    /// The node has stopped or hangs, and may have sent the message before.
    Unknown,
}

impl Outcome {
    /// Classifies the error of the latest command of `client`.
    pub(super) fn of(error: &CtlError, client: &ControlClient) -> Self {
        match error {
            CtlError::Refused(refusal) => Outcome::of_refusal(refusal),
            CtlError::Gone | CtlError::Broken(_) | CtlError::PeerSilent { .. }
                if client.may_have_delivered_message =>
            {
                Outcome::Unknown
            }
            _ => Outcome::Unsent,
        }
    }

    pub(super) fn of_refusal(refusal: &RefusedCommand) -> Self {
        let answer = refusal.answer();
        match answer.text("error") {
            "not_stored" => Outcome::Unstored,
            "undelivered" => Outcome::Partial,
            "ended" if !answer.has("unsent") => Outcome::Unknown,
            _ => Outcome::Unsent,
        }
    }

    /// Returns the error with which a command exits that has one message.
    pub(super) fn explain(self, error: CtlError) -> CtlError {
        match (self, error) {
            (Outcome::Unsent, CtlError::Refused(mut refusal)) if !refusal.why.contains("not sent") => {
                refusal.why += "; the message was not sent";
                CtlError::Refused(refusal)
            }
            (Outcome::Unsent | Outcome::Partial, error) => error,
            (Outcome::Unstored, error) => {
                undelivered(format!("{error}; the message was sent, so do not send it again"))
            }
            (Outcome::Unknown, error) => undelivered(format!("{error}; the message may have been sent")),
        }
    }
}

/// Returns an error with exit code 4: the messages were sent or may have been, but may not arrive.
pub(super) fn undelivered(why: String) -> CtlError {
    let line = json::error(None, None, "undelivered", &why);
    CtlError::Refused(RefusedCommand { why, line: Some(line) })
}

/// Converts a failure that follows the sending of a message. A closed output stays what it is, since most
/// commands ignore it.
pub(super) fn after_sending(error: CtlError) -> CtlError {
    match error {
        CtlError::Stdio(e) if e.kind() == ErrorKind::BrokenPipe => CtlError::Stdio(e),
        error => undelivered(format!("{error}; the message was sent")),
    }
}

/// The messages that the node has sent, but could not write to its disk.
#[derive(Default)]
pub(super) struct Unstored {
    count: usize,
    /// The node's reason for the latest of them.
    why: String,
}

impl Unstored {
    pub(super) fn add(&mut self, count: usize, why: String) {
        self.count += count;
        self.why = why;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Fails with exit code 4 if any message is not stored.
    pub(super) fn check(&self) -> Result<(), CtlError> {
        let Unstored { count, why } = self;
        match count {
            0 => Ok(()),
            1 => Err(undelivered(format!("{why}; that message was sent, so do not send it again"))),
            _ => Err(undelivered(format!(
                "{why}; those {count} messages were sent, so do not send them again"
            ))),
        }
    }
}

/// Says that no line of standard input after `last_line` was sent. With 0, that is the whole input.
pub(super) fn unsent_after(last_line: usize) -> String {
    match last_line {
        0 => "no line of standard input was sent".into(),
        _ => format!("line {} of standard input and all later lines were not sent", last_line + 1),
    }
}

/// Says that the lines of standard input from `first` to `last` may have been sent.
pub(super) fn unknown_lines(first: usize, last: usize) -> String {
    if first == last {
        format!("line {first} of standard input may have been sent")
    } else {
        format!("lines {first} to {last} of standard input may have been sent")
    }
}
