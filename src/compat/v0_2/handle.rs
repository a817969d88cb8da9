//! The released methods of the queues between a node and its frontends, which use the frozen types of [`super::api`].
//!
//! The frozen types are those of release 0.2, and the *live* types are their current counterparts. Each
//! method converts between the two. Events that 0.2 lacks are skipped, and commands that it lacks are
//! refused. Large payloads (over 16 KiB, fetched separately from their message), which 0.2 cannot represent,
//! are left out or reported as missed messages.

use std::sync::Arc;

use async_channel::{Receiver, Sender};
use smol::future;

use super::api::{Answer, Command, Event, Item, LATER_COMMAND, Refusal, Request};
use crate::{
    base::model::{Data, Message},
    engine::api::{self as live, EventBus, EventReader, Handle, Queued, Requests, internal::InternalRequest},
};

impl Handle {
    /// Sends a command and waits for its answer. Waits, too, while the queue of commands is full: this back-pressure
    /// paces a publisher.
    pub async fn ask(&self, command: Command) -> Result<Answer, Refusal> {
        convert_answer(match command.into() {
            Some(command) => self.request(command).await,
            // Only `Command::Disconnected` has no live command. It is an internal request now.
            None => self.ask_internal(InternalRequest::Disconnected).await,
        })
    }

    /// Sends a command and returns the receiver of its answer, so that a frontend can send the next command earlier.
    /// Answers arrive in the order of the commands.
    pub fn submit(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<Receiver<Result<Answer, Refusal>>, Refusal>> {
        self.submit_as(command, false)
    }

    /// Like [`Self::submit`], for a frontend whose users may be on other machines: see [`Request::is_remote`].
    pub async fn submit_as(
        &self,
        command: Command,
        is_remote: bool,
    ) -> Result<Receiver<Result<Answer, Refusal>>, Refusal> {
        let (sender, receiver) = async_channel::bounded(1);
        let answers = match command.into() {
            Some(command) => self.enqueue_as(command, is_remote).await?,
            None => self.enqueue_internal(InternalRequest::Disconnected).await?,
        };
        forward(answers, sender, convert_answer);
        Ok(receiver)
    }
}

impl EventBus {
    /// Sends an event to every reader.
    pub fn publish(&self, event: Event) {
        self.emit(event.into());
    }

    /// Sends an event to the readers of all clients except `client`, unless that client wants its own messages, too.
    pub fn publish_except(&self, client: Option<u32>, event: Event) {
        self.emit_except(client, event.into());
    }
}

impl EventReader {
    /// Waits for the next event. Returns `None` once the node has stopped and all events are read.
    pub async fn next(&self) -> Option<Item> {
        loop {
            if let Some(item) = convert_item(self.recv().await?) {
                return Some(item);
            }
        }
    }

    /// Returns the next event if there is one now.
    pub fn try_next(&self) -> Option<Item> {
        std::iter::from_fn(|| self.try_recv()).find_map(convert_item)
    }
}

impl Requests {
    /// Waits for the next request. Returns `None` if no clients are left. `is_blocked` means that a message is waiting
    /// for a slow peer.
    pub async fn next(&mut self, is_blocked: bool) -> Option<Request> {
        loop {
            if let Some(request) = convert_request(self.recv(is_blocked).await?) {
                return Some(request);
            }
        }
    }

    /// Accepts no more requests, and returns those that are left.
    pub fn close(&mut self) -> impl Iterator<Item = Request> {
        self.drain().filter_map(convert_request)
    }
}

/// Converts the result of a command, in either direction.
pub(super) fn convert<A, R>(result: Result<impl Into<A>, impl Into<R>>) -> Result<A, R> {
    result.map(Into::into).map_err(Into::into)
}

/// Converts the result of a command for a program of 0.2, which does not know large payloads.
fn convert_answer(mut result: Result<live::Answer, live::Refusal>) -> Result<Answer, Refusal> {
    match &mut result {
        Ok(live::Answer::History(_, messages)) => messages.retain(|message| !is_large(message)),
        Ok(live::Answer::Removal(removal)) => {
            if let Some(failure) = removal.get().and_then(|removal| removal.failure.clone()) {
                return Err(failure.into());
            }
        }
        Err(live::Refusal::TooLarge { size, .. }) => return Err(Refusal::TooLong(*size)),
        _ => {}
    }
    convert(result)
}

fn is_large(message: &Message) -> bool {
    message.content.data().is_some_and(Data::is_large)
}

/// Converts an item of the event queue. Returns `None` if 0.2 has no such event.
fn convert_item(item: live::Item) -> Option<Item> {
    match item {
        live::Item::Event(event) => match Arc::unwrap_or_clone(event) {
            // A gap reports lost messages. Its count is 0 if their number is unknown.
            live::Event::Gap { count, .. } => Some(Item::Missed(count.max(1) as usize)),
            live::Event::Data(message) if is_large(&message) => Some(Item::Missed(1)),
            live::Event::History(mut messages) if messages.iter().any(is_large) => {
                messages.retain(|message| !is_large(message));
                Some(if messages.is_empty() {
                    Item::Missed(1)
                } else {
                    Item::Event(Arc::new(Event::History(messages.into_iter().map(Into::into).collect())))
                })
            }
            event => Option::from(event).map(Arc::new).map(Item::Event),
        },
        live::Item::Missed(count) => Some(Item::Missed(count)),
    }
}

/// Converts a queued request. If 0.2 has no such command, refuses the request and returns `None`.
fn convert_request(queued: Queued) -> Option<Request> {
    let (command, asker, client, is_remote) = match queued {
        Queued::Command(live::Request { command, answer, client, is_remote, .. }) => {
            (command.into(), answer, client, is_remote)
        }
        Queued::Internal(InternalRequest::Disconnected(answer), client) => {
            (Some(Command::Disconnected), answer, client, false)
        }
        Queued::Internal(request, _) => {
            request.refuse(live::Refusal::NotAdmitted(LATER_COMMAND.into()));
            return None;
        }
    };
    let Some(command) = command else {
        // The client may be gone.
        let _ = asker.try_send(Err(live::Refusal::NotAdmitted(LATER_COMMAND.into())));
        return None;
    };
    let (answer, answers) = async_channel::bounded(1);
    forward(answers, asker, convert);
    Some(Request { command, answer, client, is_remote })
}

/// Forwards converted values from one channel to another. When either channel closes, the other is dropped, which is how
/// the end of a tunnel is signalled.
///
/// The signatures of 0.2 name the channel's type, so the conversion needs a task. They pass no executor, so the task runs
/// on smol's global executor.
pub(super) fn forward<T: Send + 'static, U: Send + 'static>(
    from: Receiver<T>,
    to: Sender<U>,
    convert: fn(T) -> U,
) {
    let task = async move {
        let pass = async {
            while let Ok(value) = from.recv().await
                && to.send(convert(value)).await.is_ok()
            {}
        };
        future::or(pass, to.closed()).await;
    };
    smol::spawn(task).detach();
}
