//! How the task of an exchange reads the history, which belongs to the node's loop.

use std::io;

use async_channel::Sender;
use futures::channel::oneshot;
use libp2p::PeerId;

use super::{log::Remembered, query::Found, window::Window};
use crate::base::model::{Room, dating::Steady};

/// What a task needs next.
pub(crate) enum Need {
    /// The runs for the peer's request.
    Runs(Vec<u8>),
    /// The wants for the peer's runs.
    Wants(Vec<u8>),
    /// The lines for the peer's wants, up to so many bytes.
    Lines(Vec<u8>, usize),
    /// The entries of the exchange's window: see [`Query::Window`](super::query::Query::Window).
    Window { window: Window, most: usize, has_last: bool, is_rest: bool },
}

/// Each kind of [`Need`] is answered by some of the fields.
#[derive(Default)]
pub(crate) struct Supply {
    pub(crate) bytes: Vec<u8>,
    pub(crate) found: Found,
    pub(crate) own: Remembered,
    pub(crate) now: Steady,
}

pub(crate) struct Errand {
    pub(crate) room: Room,
    pub(crate) peer: PeerId,
    pub(crate) need: Need,
    pub(crate) answer: oneshot::Sender<Supply>,
}

pub(crate) struct Link {
    pub(crate) errands: Sender<Errand>,
    /// See `numbers.rs`. Empty: this node compares by time only.
    pub(crate) request: Vec<u8>,
    /// The peer has compared by numbers before, so the first greeting needs no window.
    pub(crate) is_known: bool,
    /// The bytes after which a window ends that this node names.
    pub(crate) most: usize,
    pub(crate) began: Steady,
}

impl Link {
    /// # Errors
    /// This node has left the room, cannot read its disk, or cannot read what the peer has sent.
    pub(super) async fn get(&self, room: &Room, peer: PeerId, need: Need) -> io::Result<Supply> {
        let (answer, supply) = oneshot::channel();
        // If the node has ended, the answer is dropped with the errand.
        let _ = self.errands.try_send(Errand { room: room.clone(), peer, need, answer });
        supply.await.map_err(|_| io::ErrorKind::ConnectionAborted.into())
    }
}
