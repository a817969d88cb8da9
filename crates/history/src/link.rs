//! The channel through which an exchange reads the history. An exchange runs in a task of its own, but the
//! node's loop owns the history. So the task sends a [`DataRequest`], and `Recovery` answers it with a
//! [`DataResponse`].
//!
//! An exchange compares by numbers, which `numbers.rs` describes, or by time, one window after another.

use std::io;

use async_channel::Sender;
use futures::channel::oneshot;
use libp2p::PeerId;
use warren_model::{Room, dating::Steady};

use crate::{log::Remembered, query::Found, window::Window};

/// The data that an exchange needs next.
pub enum Need {
    /// This node's runs that the peer's encoded request asks for.
    Runs(Vec<u8>),
    /// The messages that this node wants from the peer's encoded runs.
    Wants(Vec<u8>),
    /// The messages for the peer's encoded wants, up to a number of bytes.
    Messages(Vec<u8>, usize),
    /// Permission to acknowledge a burst, so that the peer sends the next one.
    Turn,
    /// The stored messages in the exchange's window, as for [`Query::Window`](super::query::Query::Window).
    /// `has_retained` adds the retained values. `only_unnumbered` selects only the messages without a number.
    Window { window: Window, max_window_bytes: usize, has_retained: bool, only_unnumbered: bool },
}

/// The answer to a [`Need`]. Each kind of need fills only some of the fields.
#[derive(Default)]
pub struct DataResponse {
    /// The encoded runs or wants.
    pub bytes: Vec<u8>,
    /// The wanted messages. For `Need::Runs`, only `found.continues_at` is set, which says that the list was
    /// cut short. For `Need::Wants`, only `found.lost` is.
    pub found: Found,
    /// This node's stored messages in the window.
    pub selection: Remembered,
    /// The encoded keys that the peer may lack for the messages in `found` or `selection`.
    pub keys: Vec<u8>,
    /// When this node wrote the first of its own messages with a subject in `found`.
    pub first_own_reading: Option<Steady>,
    /// When the answer was made.
    pub now: Steady,
}

/// A request from the task of an exchange to the node's loop.
pub struct DataRequest {
    pub room: Room,
    pub peer: PeerId,
    pub need: Need,
    /// Whether the peer has said that it stays in the room, and so is sent this node's undelivered messages
    /// however old they are.
    pub is_peer_staying: bool,
    /// Set if this node wants only recent messages.
    pub news: Option<News>,
    pub answer: oneshot::Sender<DataResponse>,
}

/// The task's end of the channel, with the parameters of its exchange.
pub struct Link {
    /// Sends the requests to the node's loop.
    pub requests: Sender<DataRequest>,
    /// This node's encoded request to compare by numbers. Empty if this node compares by time only.
    pub request: Vec<u8>,
    /// Whether the peer has compared by numbers before. The greeting that opens the exchange then needs no
    /// entries of the window, since the sides compare by time only after a second greeting.
    pub has_compared_by_numbers: bool,
    /// Maximum bytes of messages in a window that this node proposes.
    pub max_window_bytes: usize,
    /// When the exchange began.
    pub began: Steady,
    /// Set if this node wants only recent messages.
    pub news: Option<News>,
}

/// A request for only the messages that were written since a time.
#[derive(Clone, Copy)]
pub struct News {
    pub since: Steady,
    pub asked_at: Steady,
}

impl Link {
    /// Asks the node's loop for data, and waits for the answer.
    ///
    /// # Errors
    /// This node has left the room, cannot read its disk, or cannot decode what the peer has sent.
    pub async fn get(&self, room: &Room, peer: PeerId, need: Need) -> io::Result<DataResponse> {
        let is_peer_staying = false;
        self.get_for(room, peer, is_peer_staying, need).await
    }

    /// Like [`Self::get`], for data that depends on [`DataRequest::is_peer_staying`].
    pub(crate) async fn get_for(
        &self,
        room: &Room,
        peer: PeerId,
        is_peer_staying: bool,
        need: Need,
    ) -> io::Result<DataResponse> {
        let (answer, response) = oneshot::channel();
        let request =
            DataRequest { room: room.clone(), peer, need, is_peer_staying, news: self.news, answer };
        // If the node has stopped, `answer` is dropped with the request, and the wait below fails.
        let _ = self.requests.try_send(request);
        response.await.map_err(|_| io::ErrorKind::ConnectionAborted.into())
    }
}
