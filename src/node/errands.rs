//! What only a program that embeds the node asks of it. No face can spell these, and they are no variants of `Command`, so
//! that the linker drops them from the `warren` binary. The node's loop carries them out between two events, as it does
//! commands.

use std::pin::Pin;
#[cfg(feature = "requests")]
use std::sync::Arc;

use async_channel::Sender;
use futures::{FutureExt, Stream, StreamExt};
use smol::future;

use super::{Node, StartFault};
#[cfg(feature = "requests")]
use crate::{
    api::OpenChannel,
    config::{Grantee, Service},
    tunnels::{Calls, Failure},
};
use crate::{
    api::current::{Answer, Direct, Refusal, Start},
    directory::Directory,
    limits,
    model::{Room, cursor::Cursor},
    rooms::Stored,
};

pub(super) type Errand = Box<dyn FnOnce(&mut Node) + Send>;

/// The node's side. It has none unless [`Node::errands`] was called.
#[derive(Default)]
pub(super) struct ErrandQueue(Option<Pin<Box<dyn Stream<Item = Errand> + Send>>>);

/// The program's side.
pub(crate) struct Errands(Sender<Errand>);

impl ErrandQueue {
    pub(super) fn next(&mut self) -> impl Future<Output = Errand> {
        future::poll_fn(|cx| match self.0.as_mut().map(|queue| queue.as_mut().poll_next(cx)) {
            Some(std::task::Poll::Ready(Some(errand))) => errand.into(),
            _ => std::task::Poll::Pending,
        })
    }
}

impl Node {
    /// To be called once, before the node runs.
    pub(crate) fn errands(&mut self) -> Errands {
        let (sender, receiver) = async_channel::bounded(limits::COMMANDS);
        self.api.errands = ErrandQueue(Some(Box::pin(receiver.fuse())));
        Errands(sender)
    }

    /// Learns the addresses of the listeners before the node runs, so that its first invitation has them.
    ///
    /// # Errors
    /// With `needs_all`, an address at which the node would have to try again.
    pub(crate) fn settle(&mut self, needs_all: bool) -> Result<(), StartFault> {
        if let Some((addr, why)) = self.listening.failure().filter(|_| needs_all) {
            return Err(StartFault::Listen { addr: addr.clone(), why: why.into() });
        }
        while let Some(event) = self.swarm.select_next_some().now_or_never() {
            self.on_swarm(event);
        }
        Ok(())
    }
}

impl Errands {
    /// Joins a private room, and founds it first if there is none of that name. Answers when its key is stored.
    pub(crate) async fn found(&self, room: Room) -> Result<Answer, Refusal> {
        self.ask(move |node, reply| match node.in_rooms(|rooms, cx| rooms.found(&room, cx)) {
            Ok(()) => {
                let joined = node.joined(room);
                node.rooms.answer_when_stored(Stored::PrivateRooms, Ok(joined), reply);
            }
            Err(refusal) => super::reply(&reply, Err(refusal)),
        })
        .await
    }

    /// Whether the node has a private room of this name.
    pub(crate) async fn is_founded(&self, room: Room) -> Result<bool, Refusal> {
        // The caller may have given up.
        self.ask(move |node, reply| drop(reply.try_send(Ok(node.rooms.is_founded(&room))))).await
    }

    /// Has a client follow a room.
    pub(crate) async fn follow(
        &self,
        room: Room,
        start: Start,
        has_last: bool,
        client: u32,
    ) -> Result<Cursor, Refusal> {
        self.run(move |node| match node.rooms.follow(Some(room.clone()), start, has_last, client)? {
            Answer::Following(_, cursor) => Ok(cursor),
            _ => Err(Refusal::NotInRoom(room)),
        })
        .await
    }

    /// The oldest unread direct message, which is read then.
    pub(crate) async fn take_unread(&self) -> Result<Option<Direct>, Refusal> {
        self.run(|node| Ok(node.mail.take_unread(&Directory::new(&node.rooms, &mut node.seen)))).await
    }

    /// Whether the node is in a private room whose owners have yet to list it, so that it has no rights there.
    #[cfg(feature = "requests")]
    pub(crate) async fn is_newcomer(&self) -> Result<bool, Refusal> {
        self.run(|node| Ok(node.rooms.is_newcomer())).await
    }

    /// Answers when the peer has accepted or refused.
    #[cfg(feature = "requests")]
    pub(crate) async fn open(&self, open: OpenChannel, failure: Arc<Failure>) -> Result<Answer, Refusal> {
        self.ask(|node, reply| node.tunnels.open(open, Some(failure), &reply)).await
    }

    #[cfg(feature = "requests")]
    pub(crate) async fn serve(
        &self,
        service: Service,
        from: Vec<Grantee>,
        calls: Arc<dyn Calls>,
    ) -> Result<Answer, Refusal> {
        self.run(|node| node.tunnels.serve(service, from, calls, &node.rooms)).await
    }

    async fn run<T: Send + 'static>(
        &self,
        errand: impl FnOnce(&mut Node) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        // The caller may have given up in the meantime.
        self.ask(|node, reply| drop(reply.try_send(errand(node)))).await
    }

    /// The errand is left out if the caller has given up before its turn.
    async fn ask<T: Send + 'static>(
        &self,
        errand: impl FnOnce(&mut Node, Sender<Result<T, Refusal>>) + Send + 'static,
    ) -> Result<T, Refusal> {
        let (reply, answer) = async_channel::bounded(1);
        let errand = move |node: &mut Node| {
            if !reply.is_closed() {
                errand(node, reply);
            }
        };
        self.0.send(Box::new(errand)).await.map_err(|_| Refusal::Ended)?;
        // What is in the queue when the node ends is not dropped.
        let ended = self.0.closed().map(|()| Err(Refusal::Ended));
        future::or(async { answer.recv().await.unwrap_or(Err(Refusal::Ended)) }, ended).await
    }
}
