//! The connections of a node.

use libp2p::swarm::ConnectionId;

use super::NodeId;
use crate::model::queue::Micros;

#[derive(Default)]
pub(crate) struct Links(Vec<Link>);

pub(crate) struct Link {
    pub(crate) peer: NodeId,
    /// The same at both ends.
    pub(crate) connection: ConnectionId,
    pub(crate) outbound: bool,
    pub(crate) since: Micros,
    /// When the last of what was sent arrives.
    pub(crate) last: Micros,
    pub(crate) is_read: bool,
    /// What has arrived and waits to be read.
    pub(crate) unread: Vec<Bytes>,
}

impl Link {
    /// Bytes that wait to be read.
    pub(crate) fn unread(&self) -> usize {
        self.unread.iter().map(Bytes::len).sum()
    }
}

impl Links {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Link> {
        self.0.iter()
    }

    pub(crate) fn has(&self, peer: NodeId) -> bool {
        self.get(peer).is_some()
    }

    pub(crate) fn get(&self, peer: NodeId) -> Option<&Link> {
        self.0.iter().find(|link| link.peer == peer)
    }

    pub(crate) fn get_mut(&mut self, peer: NodeId) -> Option<&mut Link> {
        self.0.iter_mut().find(|link| link.peer == peer)
    }

    pub(crate) fn add(&mut self, peer: NodeId, connection: ConnectionId, outbound: bool, since: Micros) {
        self.0.push(Link { peer, connection, outbound, since, last: 0, is_read: true, unread: Vec::new() });
    }

    pub(crate) fn remove(&mut self, peer: NodeId) -> Option<Link> {
        let at = self.0.iter().position(|link| link.peer == peer)?;
        Some(self.0.swap_remove(at))
    }
}

/// Bytes that a node sent to another one.
#[derive(Clone, Debug)]
pub(crate) struct Bytes {
    pub(crate) to: NodeId,
    pub(super) from: NodeId,
    /// They are lost with it.
    pub(super) connection: ConnectionId,
    pub(super) bytes: Vec<u8>,
    /// The sender forwards or publishes the messages, and was not asked for them.
    pub(super) is_pushed: bool,
}

impl Bytes {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }
}
