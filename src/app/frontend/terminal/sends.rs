//! Gives the node the messages of a chat, and reports those that it refuses.
//!
//! Messages are pipelined: the next line is read without waiting for the node's answer. A piped line also waits for
//! a member, as one of `warren pub` does. No later line may overtake it, so the first of a burst is sent alone,
//! and the others are chained: once one is refused, so are all that follow, and they are sent again in order.

use std::time::Instant;

use async_channel::Receiver;
use warren_base::delay::Delay;
use warren_engine::api::{Answer, Command, Handle, Refusal, limits::SENDS};
use warren_model::{Content, Room};
use warren_private::PrivateError;
use warren_rooms::{RoomError, SendMode};

use super::{ScreenUpdate, advice, input::Input, pipe::Pipe};
use crate::embed::limits::{PUBLISH_RETRY, PUBLISH_WAIT};

/// The messages that the node has not answered yet.
#[derive(Default)]
pub(super) struct Sends {
    pending: Vec<(Line, Receiver<Result<Answer, Refusal>>)>,
    /// Whether the node has accepted all lines of this burst so far.
    is_flowing: bool,
    /// Whether a line has waited in vain, and none was sent since. Later lines then do not wait again.
    has_timed_out: bool,
}

/// A line of the input, with its message.
struct Line {
    number: usize,
    room: Option<Room>,
    content: Content,
}

impl Line {
    fn command(&self) -> Command {
        Command::Send { room: self.room.clone(), content: self.content.clone() }
    }
}

impl Sends {
    /// Sends the message of the latest line.
    pub(super) async fn send(
        &mut self,
        command: Command,
        input: &Input,
        node: &Handle,
        updates: &mut Vec<ScreenUpdate>,
    ) {
        let Command::Send { room, content } = command else { return };
        let line = Line { number: input.line_number(), room, content };
        let mode = SendMode { is_chained: input.pipe().is_some(), ..SendMode::default() };
        let result = match input.pipe() {
            Some(pipe) if !self.is_flowing => self.send_alone(&line, pipe, node).await,
            _ => match node.enqueue(input.with_send_mode(line.command().in_mode(mode))).await {
                Ok(answer) => return self.pending.push((line, answer)),
                Err(_) => Err(Refusal::Stopping),
            },
        };
        self.is_flowing = result.is_ok();
        if let Err(refusal) = result {
            updates.push(report(line.number, &refusal, input, node).await);
        }
    }

    /// Calls [`Self::settle`] if the input pauses, and otherwise bounds the number of pending messages.
    pub(super) async fn settle_if_due(
        &mut self,
        input: &Input,
        node: &Handle,
        updates: &mut Vec<ScreenUpdate>,
    ) {
        if !input.is_ready() {
            self.settle(input, node, updates).await;
        } else if self.pending.len() >= SENDS {
            self.await_answers(input, node, updates).await;
        }
    }

    /// Ends a burst: waits for all answers, and adds any refusals to `updates`.
    pub(super) async fn settle(&mut self, input: &Input, node: &Handle, updates: &mut Vec<ScreenUpdate>) {
        self.await_answers(input, node, updates).await;
        self.is_flowing = false;
    }

    /// At the end of piped input, gives the texts of `--publish` the time to find a member.
    pub(super) async fn wait_for_configured_texts(&self, input: &Input, node: &Handle) {
        let Some(pipe) = input.pipe() else { return };
        let began = Instant::now();
        while node.configured_texts_sent() < pipe.configured_texts && self.may_wait(began) {
            Delay::new(PUBLISH_RETRY).await;
        }
    }

    /// Sends one message, and retries for up to [`PUBLISH_WAIT`] while no member is reachable.
    async fn send_alone(&mut self, line: &Line, pipe: &Pipe, node: &Handle) -> Result<(), Refusal> {
        let began = Instant::now();
        loop {
            let answer = node.enqueue(line.command()).await.map_err(|_| Refusal::Stopping)?;
            let result = answer.recv().await.unwrap_or(Err(Refusal::Ended));
            let is_alone = lacks_member(&result);
            if !is_alone || !self.may_wait(began) {
                self.has_timed_out = is_alone;
                return result.map(drop);
            }
            pipe.set_waiting(Some(line.number));
            Delay::new(PUBLISH_RETRY).await;
            pipe.set_waiting(None);
        }
    }

    fn may_wait(&self, began: Instant) -> bool {
        !self.has_timed_out && began.elapsed() < PUBLISH_WAIT
    }

    async fn await_answers(&mut self, input: &Input, node: &Handle, updates: &mut Vec<ScreenUpdate>) {
        let mut answered = Vec::new();
        for (line, answer) in self.pending.drain(..) {
            answered.push((line, answer.recv().await.unwrap_or(Err(Refusal::Ended))));
        }
        for (line, result) in answered {
            let result = match input.pipe() {
                Some(pipe) if lacks_member(&result) => self.send_alone(&line, pipe, node).await,
                _ => result.map(drop),
            };
            if let Err(refusal) = result {
                self.is_flowing = false;
                updates.push(report(line.number, &refusal, input, node).await);
            }
        }
    }
}

fn lacks_member(result: &Result<Answer, Refusal>) -> bool {
    matches!(result, Err(Refusal::Room(RoomError::NoPeers(_) | RoomError::Private(PrivateError::Closed(_)))))
}

/// Records that the node has refused a line, and returns the text to show.
async fn report(line_number: usize, refusal: &Refusal, input: &Input, node: &Handle) -> ScreenUpdate {
    let mut text = input.on_refused(line_number, refusal);
    if let Refusal::NotStored(_) = refusal {
        text += "; the message was sent, so do not send it again";
    }
    if let Refusal::Room(RoomError::NoPeers(_)) = refusal
        && let Some(advice) = advice(node).await
    {
        text += &format!("\n* {advice}");
    }
    ScreenUpdate::Text(text)
}
