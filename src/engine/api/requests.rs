//! The queue of commands. While a message waits for a slow peer, later commands of its sender wait, too, and so do
//! messages of other clients, but not their other commands.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use async_channel::{Receiver, Sender};

use super::{Answer, Command, Refusal, SendMode};
use crate::base::model::{Content, Room};

/// A command with the channel for its answer.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) command: Command,
    pub(crate) mode: SendMode,
    /// The receiver may be gone.
    pub(crate) answer: Sender<Result<Answer, Refusal>>,
    pub(crate) client: u32,
    /// From the page or an operator. These can neither name a path of this machine nor grant a right.
    pub(crate) is_remote: bool,
}

/// A message, with the channel for its answer if it has one of its own.
pub(crate) type Line = (Content, Option<Sender<Result<Answer, Refusal>>>);

/// The client's side of the queue. A clone is another client.
pub(super) struct RequestSender {
    requests: Sender<Request>,
    client: u32,
    clients: Arc<AtomicU32>,
}

/// The node's side.
#[derive(Debug)]
pub struct Requests {
    requests: Receiver<Request>,
    /// Requests that were overtaken. Each client has a few at most, since it stops while its answers are awaited.
    waiting: VecDeque<Request>,
    /// The client that sent the last message.
    sender: u32,
}

/// A queue of `length` commands.
pub(super) fn queue(length: usize) -> (RequestSender, Requests) {
    let (sender, receiver) = async_channel::bounded(length);
    let sender = RequestSender { requests: sender, client: 0, clients: Arc::new(AtomicU32::new(1)) };
    (sender, Requests { requests: receiver, waiting: VecDeque::new(), sender: 0 })
}

impl Clone for RequestSender {
    fn clone(&self) -> Self {
        let client = self.clients.fetch_add(1, Ordering::Relaxed);
        RequestSender { requests: self.requests.clone(), client, clients: self.clients.clone() }
    }
}

impl RequestSender {
    /// Waits while the queue is full.
    pub(super) async fn send(
        &self,
        command: Command,
        mode: SendMode,
        answer: Sender<Result<Answer, Refusal>>,
        is_remote: bool,
    ) -> Result<(), Refusal> {
        let request = Request { command, mode, answer, client: self.client, is_remote };
        self.requests.send(request).await.map_err(|_| Refusal::Ended)
    }

    pub(super) fn client(&self) -> u32 {
        self.client
    }

    pub(super) async fn closed(&self) {
        self.requests.closed().await;
    }
}

impl Requests {
    /// The next request; `None` if there are no clients any more. `is_blocked`: a message waits for a slow peer.
    pub(crate) async fn recv(&mut self, is_blocked: bool) -> Option<Request> {
        if !is_blocked && let Some(request) = self.waiting.pop_front() {
            return Some(self.note(request));
        }
        loop {
            let request = self.requests.recv().await.ok()?;
            let is_behind = |client: u32| self.waiting.iter().any(|other| other.client == client);
            let must_wait = request.client == self.sender || request.command.is_message();
            if !(is_blocked && must_wait || is_behind(request.client)) {
                return Some(self.note(request));
            }
            self.waiting.push_back(request);
        }
    }

    /// The next request, if it is there already, and is a further message of the latest sender for the same room, in the
    /// same mode.
    pub(crate) fn next_line(&mut self, to: &Option<Room>, like: SendMode) -> Option<Line> {
        match self.waiting.pop_front().or_else(|| self.requests.try_recv().ok())? {
            Request { command: Command::Send { room, content }, mode, answer, client, .. }
                if client == self.sender && room == *to && mode == like =>
            {
                Some((content, Some(answer)))
            }
            other => {
                self.waiting.push_front(other);
                None
            }
        }
    }

    fn note(&mut self, request: Request) -> Request {
        if request.command.is_message() {
            self.sender = request.client;
        }
        request
    }

    /// Accepts no more requests, and returns those that are left.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Request> {
        self.requests.close();
        let waiting = std::mem::take(&mut self.waiting);
        waiting.into_iter().chain(std::iter::from_fn(|| self.requests.try_recv().ok()))
    }
}

impl Drop for Requests {
    /// The queue outlives a node that has panicked, and would keep the clients in it waiting.
    fn drop(&mut self) {
        self.drain().for_each(drop);
    }
}

#[cfg(test)]
mod tests {
    use smol::future::{block_on, poll_once};

    use super::*;
    use crate::base::model::Content;

    fn send(client: &RequestSender, command: Command) {
        let (answer, _) = async_channel::bounded(1);
        block_on(client.send(command, SendMode::default(), answer, false)).expect("a place in the queue");
    }

    fn text(text: &str) -> Command {
        Command::Send { room: None, content: Content::Text(text.into()) }
    }

    fn next(requests: &mut Requests, is_blocked: bool) -> Option<String> {
        let request = block_on(poll_once(requests.recv(is_blocked)))??;
        Some(match request.command {
            Command::Send { content, .. } => content.text().0.to_owned(),
            other => format!("{other:?}"),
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
            let rest = std::iter::from_fn(|| requests.next_line(&None, SendMode::default()))
                .map(|line| line.0.text().0.to_owned());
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
    fn no_client_waits_for_a_node_that_is_gone() {
        let ((client, requests), (answer, answered)) = (queue(1), async_channel::bounded(1));
        block_on(client.send(Command::Peers, SendMode::default(), answer, false))
            .expect("a place in the queue");
        drop(requests);
        assert!(answered.is_closed());
    }
}
