//! [`Warren`], the handle of a running node, with its methods for addresses, peers and shutdown.
//!
//! Its methods for rooms, streams, direct messages and events are in the sibling modules of those topics.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use async_channel::Receiver;
use libp2p::{Multiaddr, PeerId};
use warren_engine::{
    api::{Command, Handle},
    requests::KeptStreams,
    settings::AddressError,
};
use warren_model::{self as model, Nick};
use warren_net::internal::scope;

use super::{Error, Result};

/// A running node. Clones are cheap, and control the same node.
///
/// The node runs on its own thread until [`shutdown`](Self::shutdown), or until all clones of this handle, and all rooms,
/// subscriptions and streams created from it, are dropped.
#[derive(Clone)]
pub struct Warren(Arc<Shared>);

struct Shared {
    id: PeerId,
    handle: Handle,
    exit: ThreadExit,
    kept_streams: KeptStreams,
}

/// Signals that the node's thread has exited, and whether it did so without a panic.
pub(super) struct ThreadExit {
    /// Closed when the thread exits.
    pub(super) closed: Receiver<()>,
    /// Set before the thread exits, unless it panics.
    pub(super) was_orderly: Arc<OnceLock<()>>,
}

/// Another node: a member of a room, or one that is connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    id: PeerId,
    nick: Option<Nick>,
}

impl Warren {
    /// Returns the identity of this node, which is derived from its public key.
    pub fn id(&self) -> PeerId {
        self.0.id
    }

    /// Returns the addresses at which peers can currently dial this node, each ending with its ID. Pass them to another
    /// node's [`dial`](Self::dial) or [`Builder::bootstrap`](crate::Builder::bootstrap).
    pub async fn addrs(&self) -> Result<Vec<Multiaddr>> {
        let me = self.new_client().who_am_i().await?;
        let mut addrs = Vec::new();
        // The external addresses already include each reservation at a relay.
        let direct = me.listening.into_iter().filter(|addr| !scope::is_circuit(addr));
        for addr in me.external.into_iter().chain(direct).filter_map(|addr| addr.with_p2p(me.peer).ok()) {
            if !addrs.contains(&addr) {
                addrs.push(addr);
            }
        }
        Ok(addrs)
    }

    /// Starts one attempt to dial an address. [`Event::Connected`](crate::Event::Connected) follows on success. To stay
    /// connected to a peer, use [`Builder::bootstrap`](crate::Builder::bootstrap).
    pub async fn dial(&self, addr: impl ToString) -> Result<()> {
        let text = addr.to_string();
        let addr = model::spelling::multiaddr(&text)
            .map_err(|why| Error::invalid(AddressError::new(&text, &why)))?;
        self.ask(Command::Connect(addr)).await
    }

    /// Returns the peers that this node is currently connected to.
    pub async fn peers(&self) -> Result<Vec<Peer>> {
        let peers = self.new_client().peers().await?;
        Ok(peers.into_iter().map(|peer| Peer::new(peer.peer, peer.nick)).collect())
    }

    /// Stops the node, for all its handles. The node waits up to 20 seconds until the members to which it is
    /// connected have what it has just published, saves its state, and announces its departure. Open streams
    /// are aborted. Afterwards the ports and the state directory are free.
    ///
    /// Call this before the process exits, which would otherwise stop the node abruptly.
    ///
    /// # Errors
    /// [`Stopped`](crate::ErrorKind::Stopped) if the node's thread has panicked, and
    /// [`Storage`](crate::ErrorKind::Storage) if the node stopped without saving everything. A second call is no error.
    pub async fn shutdown(&self) -> Result<()> {
        // Any error other than `Storage` means that the node is already stopping.
        let saved = match self.ask(Command::Quit).await {
            Err(error) if error.kind() == crate::ErrorKind::Storage => Err(error),
            _ => Ok(()),
        };
        // Nothing is ever sent, so this waits until the node's thread closes the channel.
        let _ = self.0.exit.closed.recv().await;
        if self.0.exit.was_orderly.get().is_none() {
            return Err(Error::crashed());
        }
        saved
    }

    pub(super) fn new(id: PeerId, handle: Handle, exit: ThreadExit) -> Self {
        Warren(Arc::new(Shared { id, handle, exit, kept_streams: KeptStreams::default() }))
    }

    /// Sends a command, and discards the answer unless it is an error.
    async fn ask(&self, command: Command) -> Result<()> {
        self.new_client().request(command).await?;
        Ok(())
    }

    /// Returns the handle of a new client of the node. The node handles each client's commands in order, so a
    /// new client's commands do not wait behind a message for a slow peer.
    pub(super) fn new_client(&self) -> Handle {
        self.handle().clone()
    }

    pub(super) fn kept_streams(&self) -> &KeptStreams {
        &self.0.kept_streams
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.0.handle
    }
}

impl fmt::Debug for Warren {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Warren").field(&self.0.id).finish()
    }
}

impl Peer {
    /// Returns the peer's identity, which is authenticated by signatures and connections.
    pub fn id(&self) -> PeerId {
        self.id
    }

    /// Returns the nickname that the peer has chosen, once it is known. Anybody can use any nickname.
    pub fn nick(&self) -> Option<&str> {
        self.nick.as_ref().map(Nick::as_str)
    }

    pub(super) fn new(id: PeerId, nick: Option<Nick>) -> Self {
        Peer { id, nick }
    }
}
