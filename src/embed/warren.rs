//! The handle of a node.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use async_channel::Receiver;
use libp2p::{Multiaddr, PeerId};

use super::{Error, Result};
use crate::{
    base::model::{self, Nick},
    engine::{
        api::{Command, Handle},
        settings::AddressError,
    },
    net::scope,
};

/// A running node. Clones are cheap, and control the same node.
///
/// The node runs on a thread of its own until [`shutdown`](Self::shutdown), or until this and all rooms, subscriptions
/// and streams that came from it are dropped.
#[derive(Clone)]
pub struct Warren(Arc<Shared>);

struct Shared {
    id: PeerId,
    handle: Handle,
    ending: Ending,
}

/// How the thread of a node tells that it has ended.
pub(super) struct Ending {
    /// Is closed then.
    pub(super) over: Receiver<()>,
    /// Is set before, unless the thread panics.
    pub(super) was_orderly: Arc<OnceLock<()>>,
}

/// Another node: a member of a room, or one that is connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    id: PeerId,
    nick: Option<Nick>,
}

impl Warren {
    /// The identity of this node: the hash of its public key.
    pub fn id(&self) -> PeerId {
        self.0.id
    }

    /// The addresses at which peers may dial this node now, each with its ID at the end. They are for another node's
    /// [`dial`](Self::dial) or [`Builder::bootstrap`](crate::Builder::bootstrap).
    pub async fn addrs(&self) -> Result<Vec<Multiaddr>> {
        let me = self.new_client().who_am_i().await?;
        let mut addrs = Vec::new();
        // Each reservation at a relay is among the external ones.
        let direct = me.listening.into_iter().filter(|addr| !scope::is_circuit(addr));
        for addr in me.external.into_iter().chain(direct).filter_map(|addr| addr.with_p2p(me.peer).ok()) {
            if !addrs.contains(&addr) {
                addrs.push(addr);
            }
        }
        Ok(addrs)
    }

    /// Begins to dial an address, once. [`Event::Connected`](crate::Event::Connected) follows if that works. To stay
    /// connected to a peer, use [`Builder::bootstrap`](crate::Builder::bootstrap).
    pub async fn dial(&self, addr: impl ToString) -> Result<()> {
        let text = addr.to_string();
        let addr = model::spelling::multiaddr(&text)
            .map_err(|why| Error::invalid(AddressError::new(&text, &why)))?;
        self.ask(Command::Connect(addr)).await
    }

    /// The peers to which this node has a connection now.
    pub async fn peers(&self) -> Result<Vec<Peer>> {
        let peers = self.new_client().peers().await?;
        Ok(peers.into_iter().map(|peer| Peer::new(peer.peer, peer.nick)).collect())
    }

    /// Ends the node for all its handles. It waits up to 20 seconds until its neighbours have what it has just published,
    /// saves its state, and says goodbye. Open streams are aborted. Afterwards the ports and the state directory are free.
    ///
    /// Call this before the process ends, which would otherwise cut the node off.
    ///
    /// # Errors
    /// [`Stopped`](crate::ErrorKind::Stopped) if the node's thread has panicked, and
    /// [`Storage`](crate::ErrorKind::Storage) if the node has ended without saving all. A second call is no error.
    pub async fn shutdown(&self) -> Result<()> {
        // Any other refusal means that the node ends already.
        let unsaved = self.ask(Command::Quit).await.err().filter(|e| e.kind() == crate::ErrorKind::Storage);
        // Nothing is ever sent.
        let _ = self.0.ending.over.recv().await;
        self.0.ending.was_orderly.get().copied().ok_or_else(Error::crashed)?;
        unsaved.map_or(Ok(()), Err)
    }

    pub(super) fn new(id: PeerId, handle: Handle, ending: Ending) -> Self {
        Warren(Arc::new(Shared { id, handle, ending }))
    }

    /// Gives a command of which only the success matters.
    async fn ask(&self, command: Command) -> Result<()> {
        self.new_client().request(command).await?;
        Ok(())
    }

    /// Returns the handle of another client, whose commands do not wait behind a message for a slow peer.
    pub(super) fn new_client(&self) -> Handle {
        self.handle().clone()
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
    /// Its identity, which signatures and connections prove.
    pub fn id(&self) -> PeerId {
        self.id
    }

    /// The name that it has given itself, once that is known. Anybody can use any name.
    pub fn nick(&self) -> Option<&str> {
        self.nick.as_ref().map(Nick::as_str)
    }

    pub(super) fn new(id: PeerId, nick: Option<Nick>) -> Self {
        Peer { id, nick }
    }
}
