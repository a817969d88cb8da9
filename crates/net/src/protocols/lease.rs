//! Leases: a subsystem needs a connection to one peer, which may be no neighbour in any room.
//!
//! The connection manager reads the table of leases: it dials these peers, does not prune them, and enters the best connection to
//! each.

use std::{
    future::poll_fn,
    io,
    sync::{Arc, MutexGuard},
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use libp2p::{PeerId, Stream, StreamProtocol, swarm::ConnectionId};
use warren_base::{backoff::Backoff, mutex::Mutex};

use super::streams::{Control, StreamTarget};
use crate::{CircuitLimit, limits};

/// Between the dials of a peer.
const REDIAL: Backoff = Backoff { first: limits::REDIAL_FIRST, most: limits::LEASE_REDIAL_MOST };

/// Keeps a peer connected until it is dropped.
pub struct Lease {
    peer: PeerId,
    dials: bool,
    leases: Leases,
    control: Control,
}

/// All leases. Each subsystem limits its own.
#[derive(Clone, Default)]
pub struct Leases(Arc<Mutex<LeaseTable>>);

#[derive(Default)]
pub struct LeaseTable {
    pub peers: Vec<Leased>,
    /// A lease needs something that the manager has not seen yet.
    is_changed: bool,
    manager: Option<Waker>,
}

/// A peer with at least one lease.
pub struct Leased {
    pub peer: PeerId,
    leases: usize,
    /// Those of them for which the peer is dialled.
    dialing_leases: usize,
    connection: Option<ConnectionId>,
    /// That of the latest connection.
    pub circuit_limit: CircuitLimit,
    /// The tasks that wait for another connection.
    wakers: Vec<Waker>,
    /// When the peer was last dialled, or the lease began.
    dialled: Instant,
    /// The time from then to the next dial.
    pause: Duration,
}

impl Lease {
    pub(super) fn new(peer: PeerId, dials: bool, leases: Leases, control: Control) -> Self {
        let lease = Lease { peer, dials, leases, control };
        let mut table = lease.leases.lock();
        let leased = table.entry(peer);
        leased.leases += 1;
        leased.dialing_leases += usize::from(dials);
        drop(table);
        lease.hurry();
        lease
    }

    /// Waits until the peer is connected, for ever if need be, and opens a stream on the best connection.
    ///
    /// # Errors
    /// The connection has closed meanwhile; [`io::ErrorKind::Unsupported`] if the peer does not support the protocol.
    pub async fn open(&self, name: StreamProtocol) -> io::Result<Stream> {
        let connection = poll_fn(|cx| self.connection(cx).map_or(Poll::Pending, Poll::Ready)).await;
        self.open_on(connection, name).await
    }

    /// The same on one connection.
    pub fn open_on(
        &self,
        connection: ConnectionId,
        name: StreamProtocol,
    ) -> impl Future<Output = io::Result<Stream>> + Send + use<> {
        self.control.clone().open(StreamTarget::Connection(self.peer, connection), name)
    }

    /// The best connection now. The task is woken when that changes.
    pub fn connection(&self, cx: &Context<'_>) -> Option<ConnectionId> {
        let mut table = self.leases.lock();
        let leased = table.entry(self.peer);
        if !leased.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            // Tasks that have ended leave their wakers behind. The others register again.
            if leased.wakers.len() >= leased.leases + limits::LEASE_WAKERS {
                leased.wake();
            }
            leased.wakers.push(cx.waker().clone());
        }
        leased.connection
    }

    /// When a relay cuts the connections with the peer.
    pub fn circuit_limit(&self) -> CircuitLimit {
        self.leases.lock().entry(self.peer).circuit_limit
    }

    /// The connection is of use, so the first dial after its end has no pause.
    pub fn on_progress(&self) {
        self.leases.lock().entry(self.peer).pause = Duration::ZERO;
    }

    /// A user waits for the peer: ends the back-off.
    pub fn hurry(&self) {
        let mut table = self.leases.lock();
        table.entry(self.peer).hurry();
        table.is_changed = true;
        if let Some(manager) = table.manager.take() {
            manager.wake();
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut table = self.leases.lock();
        let leased = table.entry(self.peer);
        leased.leases -= 1;
        leased.dialing_leases -= usize::from(self.dials);
        table.peers.retain(|leased| leased.leases > 0);
    }
}

impl Leases {
    pub fn lock(&self) -> MutexGuard<'_, LeaseTable> {
        self.0.lock()
    }

    /// Ready when the manager has to look at the table.
    pub fn poll_changed(&self, cx: &Context<'_>) -> Poll<()> {
        let mut table = self.lock();
        table.manager = Some(cx.waker().clone());
        if std::mem::take(&mut table.is_changed) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl LeaseTable {
    pub fn get(&mut self, peer: &PeerId) -> Option<&mut Leased> {
        self.peers.iter_mut().find(|leased| leased.peer == *peer)
    }

    fn entry(&mut self, peer: PeerId) -> &mut Leased {
        let at = self.peers.iter().position(|leased| leased.peer == peer).unwrap_or(self.peers.len());
        if at == self.peers.len() {
            let wakers = Vec::new();
            let dialled = Instant::now();
            let pause = Duration::ZERO;
            self.peers.push(Leased {
                peer,
                leases: 0,
                dialing_leases: 0,
                connection: None,
                circuit_limit: CircuitLimit::Ample,
                wakers,
                dialled,
                pause,
            });
        }
        &mut self.peers[at]
    }
}

impl Leased {
    pub fn set_connection(&mut self, connection: Option<ConnectionId>) {
        if std::mem::replace(&mut self.connection, connection) != connection {
            self.hurry();
            self.wake();
        }
    }

    /// When to dial the peer if it is not connected.
    pub fn due(&self) -> Option<Instant> {
        (self.dialing_leases > 0).then(|| self.dialled + self.pause)
    }

    /// Whether no dial has failed since the lease began, or made progress.
    pub fn is_first_dial(&self) -> bool {
        self.pause.is_zero()
    }

    pub fn on_dialled(&mut self, now: Instant) {
        self.dialled = now;
        self.pause = REDIAL.after(self.pause);
    }

    /// There is a reason to expect that the next dial succeeds.
    pub fn hurry(&mut self) {
        self.pause = self.pause.min(REDIAL.first);
    }

    fn wake(&mut self) {
        while let Some(waker) = self.wakers.pop() {
            waker.wake();
        }
    }
}
