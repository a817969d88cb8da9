//! The queue through which all clients send their commands and internal requests to the node.
//!
//! While a request that publishes a message is blocked by a slow peer, all later requests of its sender wait,
//! and so do other clients' requests to publish. Other requests overtake the waiting ones, but the requests
//! of each client stay in order.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use async_channel::{Receiver, Sender};
use warren_model::Room;
use warren_rooms::{SendMode, Submission};

use super::{AnswerSender, Command, Origin, PayloadCommand, Refusal, internal::InternalRequest, reply};

/// An entry of the queue.
#[derive(Debug)]
pub enum Queued {
    Command(Request),
    /// An internal request, and the number of its client.
    Internal(InternalRequest, u32),
}

/// A command with the channel for its answer.
#[derive(Debug)]
pub struct Request {
    pub command: Command,
    pub mode: SendMode,
    /// The channel for the answer. Its receiver may be gone.
    pub answer: AnswerSender,
    /// The number of the client that has sent the command.
    pub client: u32,
    pub(crate) origin: Origin,
}

/// A client's end of the queue. Each clone gets a new client number.
pub(super) struct RequestSender {
    requests: Sender<Queued>,
    /// The number of this client.
    client: u32,
    /// The next unused client number.
    next_client: Arc<AtomicU32>,
}

/// The node's end of the queue.
#[derive(Debug)]
pub struct Requests {
    requests: Receiver<Queued>,
    /// Requests that were overtaken. Each client has only a few here, since it pauses to wait for its answers.
    waiting: VecDeque<Queued>,
    /// The client whose message was last handed to the node. If a message is blocked, this is its sender.
    latest_sender: u32,
}

/// Creates a queue that holds `length` requests.
pub(super) fn queue(length: usize) -> (RequestSender, Requests) {
    let (sender, receiver) = async_channel::bounded(length);
    let sender = RequestSender { requests: sender, client: 0, next_client: Arc::new(AtomicU32::new(1)) };
    (sender, Requests { requests: receiver, waiting: VecDeque::new(), latest_sender: 0 })
}

impl Queued {
    /// Fails the request without handling it.
    pub fn refuse(self, refusal: Refusal) {
        match self {
            Queued::Command(request) => reply(&request.answer, Err(refusal)),
            Queued::Internal(request, _) => request.refuse(refusal),
        }
    }

    fn client(&self) -> u32 {
        match self {
            Queued::Command(Request { client, .. }) | Queued::Internal(_, client) => *client,
        }
    }

    /// Whether the request publishes something in a room.
    pub(crate) fn is_message(&self) -> bool {
        matches!(
            self,
            Queued::Command(Request {
                command: Command::Send { .. } | Command::SendMessages { .. } | Command::Revise(_),
                ..
            }) | Queued::Internal(InternalRequest::LargePayload(PayloadCommand::Send(..), ..), _)
        )
    }
}

impl Clone for RequestSender {
    fn clone(&self) -> Self {
        let client = self.next_client.fetch_add(1, Ordering::Relaxed);
        RequestSender { requests: self.requests.clone(), client, next_client: self.next_client.clone() }
    }
}

impl RequestSender {
    /// Queues a request, and waits while the queue is full.
    pub(super) async fn push(&self, request: Queued) -> Result<(), Refusal> {
        self.requests.send(request).await.map_err(|_| Refusal::Ended)
    }

    /// Queues a command of a client on this machine.
    pub(super) fn send(
        &self,
        command: Command,
        mode: SendMode,
        answer: AnswerSender,
    ) -> impl Future<Output = Result<(), Refusal>> {
        self.push(Queued::Command(Request {
            command,
            mode,
            answer,
            client: self.client,
            origin: Origin::Local,
        }))
    }

    pub(super) fn send_internal(
        &self,
        request: InternalRequest,
    ) -> impl Future<Output = Result<(), Refusal>> {
        self.push(Queued::Internal(request, self.client))
    }

    pub(super) fn client(&self) -> u32 {
        self.client
    }

    pub(super) async fn closed(&self) {
        self.requests.closed().await;
    }
}

impl Requests {
    /// Returns the next request, or `None` if all clients are gone. `is_blocked` says whether a message is
    /// waiting for a slow peer.
    pub async fn recv(&mut self, is_blocked: bool) -> Option<Queued> {
        // The first waiting request may be one that `next_message` has only looked at.
        if self.waiting.front().is_some_and(|first| !is_blocked || !self.is_affected_by_block(first))
            && let Some(request) = self.waiting.pop_front()
        {
            return Some(self.record_sender(request));
        }
        loop {
            let request = self.requests.recv().await.ok()?;
            // The requests of one client stay in order.
            let has_earlier_waiting = || self.waiting.iter().any(|other| other.client() == request.client());
            let must_wait = (is_blocked && self.is_affected_by_block(&request)) || has_earlier_waiting();
            if !must_wait {
                return Some(self.record_sender(request));
            }
            self.waiting.push_back(request);
        }
    }

    /// Takes the next request if it is already queued, and is another message of the latest sender for the same
    /// room and in the same mode. The node sends such messages as a batch.
    pub(crate) fn next_message(
        &mut self,
        batch_room: &Option<Room>,
        batch_mode: SendMode,
    ) -> Option<Submission> {
        match self.waiting.pop_front().or_else(|| self.requests.try_recv().ok())? {
            Queued::Command(Request {
                command: Command::Send { room, content },
                mode,
                answer,
                client,
                ..
            }) if client == self.latest_sender && room == *batch_room && mode == batch_mode => {
                Some((content, Some(answer.into())))
            }
            other => {
                self.waiting.push_front(other);
                None
            }
        }
    }

    /// Whether a request has to wait while a message is blocked.
    fn is_affected_by_block(&self, request: &Queued) -> bool {
        request.client() == self.latest_sender || request.is_message()
    }

    /// Records the client of a message as the latest sender.
    fn record_sender(&mut self, request: Queued) -> Queued {
        if request.is_message() {
            self.latest_sender = request.client();
        }
        request
    }

    /// Closes the queue, and returns the remaining requests.
    pub fn drain(&mut self) -> impl Iterator<Item = Queued> {
        self.requests.close();
        let waiting = std::mem::take(&mut self.waiting);
        waiting.into_iter().chain(std::iter::from_fn(|| self.requests.try_recv().ok()))
    }
}

impl Drop for Requests {
    /// Drops the queued requests. The channel outlives a node that has panicked, and their clients would wait
    /// for ever.
    fn drop(&mut self) {
        for request in self.drain() {
            drop(request);
        }
    }
}

#[cfg(test)]
mod tests {
    use smol::future::{block_on, poll_once};
    use warren_model::Content;

    use super::*;

    fn send(client: &RequestSender, command: Command) {
        let (answer, _) = async_channel::bounded(1);
        block_on(client.send(command, SendMode::default(), answer)).expect("a place in the queue");
    }

    fn text(text: &str) -> Command {
        Command::Send { room: None, content: Content::Text(text.into()) }
    }

    fn next(requests: &mut Requests, is_blocked: bool) -> Option<String> {
        let request = block_on(poll_once(requests.recv(is_blocked)))??;
        Some(match request {
            Queued::Command(Request { command: Command::Send { content, .. }, .. }) => {
                content.text().0.to_owned()
            }
            Queued::Command(request) => format!("{:?}", request.command),
            Queued::Internal(..) => "internal".into(),
        })
    }

    #[test]
    fn messages_that_follow_each_other_are_taken_together_and_overtake_nothing() {
        let (ada, mut requests) = queue(16);
        for (client, command) in [
            (&ada, text("1")),
            (&ada, text("2")),
            (&ada, Command::Rooms),
            (&ada, text("3")),
            (&ada.clone(), text("4")),
        ] {
            send(client, command);
        }
        for together in [&["1", "2"][..], &["Rooms", "3"], &["4"]] {
            let first = next(&mut requests, false);
            let rest = std::iter::from_fn(|| requests.next_message(&None, SendMode::default()))
                .map(|message| message.0.text().0.to_owned());
            assert_eq!(first.into_iter().chain(rest).collect::<Vec<_>>(), together);
        }
    }

    #[test]
    fn only_the_sender_of_a_blocked_message_waits() {
        let (ada, mut requests) = queue(16);
        let bob = ada.clone();
        send(&ada, text("1"));
        assert_eq!(next(&mut requests, false).as_deref(), Some("1"));
        send(&ada, Command::Rooms);
        send(&ada, text("2"));
        send(&bob, Command::Stats);
        send(&bob, text("3"));
        send(&bob, Command::Peers);
        assert_eq!(next(&mut requests, true).as_deref(), Some("Stats"));
        assert_eq!(next(&mut requests, true), None);
        for expected in ["Rooms", "2", "3", "Peers"] {
            assert_eq!(next(&mut requests, false).as_deref(), Some(expected));
        }
        drop((ada, bob));
        assert!(block_on(requests.recv(false)).is_none());
    }

    #[test]
    fn a_request_that_has_ended_a_batch_does_not_wait_for_that_batch() {
        let (ada, mut requests) = queue(16);
        send(&ada, text("1"));
        send(&ada.clone(), Command::Stats);
        assert_eq!(next(&mut requests, false).as_deref(), Some("1"));
        assert!(requests.next_message(&None, SendMode::default()).is_none());
        assert_eq!(next(&mut requests, true).as_deref(), Some("Stats"));
    }

    #[test]
    fn an_internal_request_waits_behind_a_blocked_message_of_its_client() {
        let (ada, mut requests) = queue(16);
        send(&ada, text("1"));
        assert_eq!(next(&mut requests, false).as_deref(), Some("1"));
        send(&ada, text("2"));
        let (answer, _) = async_channel::bounded(1);
        block_on(ada.send_internal(InternalRequest::Disconnected(answer))).expect("a place in the queue");
        assert_eq!(next(&mut requests, true), None);
        for expected in ["2", "internal"] {
            assert_eq!(next(&mut requests, false).as_deref(), Some(expected));
        }
    }

    #[test]
    fn no_client_waits_for_a_node_that_is_gone() {
        let ((client, requests), (answer, answered)) = (queue(1), async_channel::bounded(1));
        block_on(client.send(Command::Peers, SendMode::default(), answer)).expect("a place in the queue");
        drop(requests);
        assert!(answered.is_closed());
    }
}
