//! The client that has given a command.

use warren_model::features::Feature;
use warren_rooms::SendMode;

use crate::api::{Answer, AnswerSender, Command, Origin, Refusal, Request, reply};

/// A client that waits for the answer to a command.
pub(super) struct Client {
    pub(super) number: u32,
    pub(super) origin: Origin,
    pub(super) mode: SendMode,
    answer: AnswerSender,
}

impl Client {
    /// Splits a request into its command and its client.
    pub(super) fn of(request: Request) -> (Command, Client) {
        let Request { command, mode, answer, client: number, origin } = request;
        (command, Client { number, origin, mode, answer })
    }

    pub(super) fn answer(&self, answer: Answer) {
        reply(&self.answer, Ok(answer));
    }

    pub(super) fn refuse(&self, refusal: Refusal) {
        reply(&self.answer, Err(refusal));
    }

    /// Returns the channel for a subsystem that answers by itself.
    pub(super) fn channel(&self) -> AnswerSender {
        self.answer.clone()
    }
}

/// Refuses a command for which this build lacks a feature. The compiler drops the code that follows.
#[inline(always)]
pub(super) fn require(feature: Feature) -> Result<(), Refusal> {
    if feature.is_built { Ok(()) } else { Err(Refusal::NotBuilt(feature.noun)) }
}
