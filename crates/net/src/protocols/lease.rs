//! Leases, by which a subsystem asks for a connection to a specific peer, whether or not gossip needs that
//! peer.
//!
//! The connection manager reads the [`LeaseTable`]. It dials the leased peers, keeps their connections when
//! it closes surplus ones, and records the best connection to each.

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

/// Back-off between dials of a leased peer.
const REDIAL: Backoff = Backoff { first: limits::REDIAL_FIRST, most: limits::LEASE_REDIAL_MOST };

/// Keeps a peer connected until the lease is dropped.
pub struct Lease {
    peer: PeerId,
    /// Whether the peer is dialled while it is not connected. Otherwise the lease only keeps a connection
    /// open.
    dials: bool,
    leases: Leases,
    /// The handle for opening streams.
    control: Control,
}

/// Shared handle to the table of all leases. Each subsystem limits the number of its own leases.
#[derive(Clone, Default)]
pub struct Leases(Arc<Mutex<LeaseTable>>);

/// The peers that have leases.
#[derive(Default)]
pub struct LeaseTable {
    pub peers: Vec<Leased>,
    /// Whether there is a change that the connection manager has not seen yet.
    is_changed: bool,
    /// Wakes the connection manager after a change.
    manager_waker: Option<Waker>,
}

/// A peer with at least one lease.
pub struct Leased {
    pub peer: PeerId,
    leases: usize,
    /// Number of leases that want the peer to be dialled.
    dialing_leases: usize,
    /// The best connection to the peer, if it is connected.
    connection: Option<ConnectionId>,
    /// The relay's limit on the latest connection.
    pub circuit_limit: CircuitLimit,
    /// The tasks that wait for another connection.
    wakers: Vec<Waker>,
    /// When the peer was last dialled, or the lease began.
    last_dialled_at: Instant,
    /// Delay from `last_dialled_at` to the next dial.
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

    /// Waits without a timeout until the peer is connected, and opens a stream on the best connection.
    ///
    /// # Errors
    /// The connection has closed meanwhile; [`io::ErrorKind::Unsupported`] if the peer does not support the protocol.
    pub async fn open(&self, name: StreamProtocol) -> io::Result<Stream> {
        let connection = poll_fn(|cx| self.connection(cx).map_or(Poll::Pending, Poll::Ready)).await;
        self.open_on(connection, name).await
    }

    /// Opens a stream on a specific connection.
    pub fn open_on(
        &self,
        connection: ConnectionId,
        name: StreamProtocol,
    ) -> impl Future<Output = io::Result<Stream>> + Send + use<> {
        self.control.clone().open(StreamTarget::Connection(self.peer, connection), name)
    }

    /// Returns the current best connection, and wakes the task when it changes.
    pub fn connection(&self, cx: &Context<'_>) -> Option<ConnectionId> {
        let mut table = self.leases.lock();
        let leased = table.entry(self.peer);
        if !leased.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            // Tasks that have ended leave their wakers behind. So a list that is too long is emptied by
            // waking them all: the tasks that still wait then register again.
            if leased.wakers.len() >= leased.leases + limits::LEASE_WAKERS {
                leased.wake();
            }
            leased.wakers.push(cx.waker().clone());
        }
        leased.connection
    }

    /// Returns the limit that a relay imposes on the latest connection to the peer.
    pub fn circuit_limit(&self) -> CircuitLimit {
        self.leases.lock().entry(self.peer).circuit_limit
    }

    /// Reports that the connection was useful. This resets the back-off, so the peer is redialled at once if
    /// it closes.
    pub fn on_progress(&self) {
        self.leases.lock().entry(self.peer).pause = Duration::ZERO;
    }

    /// Shortens the back-off to its initial delay, because a user is waiting for the peer.
    pub fn hurry(&self) {
        let mut table = self.leases.lock();
        table.entry(self.peer).hurry();
        table.is_changed = true;
        if let Some(manager_waker) = table.manager_waker.take() {
            manager_waker.wake();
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

    /// Returns `Ready` when the connection manager has to process the table.
    pub fn poll_changed(&self, cx: &Context<'_>) -> Poll<()> {
        let mut table = self.lock();
        table.manager_waker = Some(cx.waker().clone());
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
            self.peers.push(Leased {
                peer,
                leases: 0,
                dialing_leases: 0,
                connection: None,
                circuit_limit: CircuitLimit::Ample,
                wakers: Vec::new(),
                last_dialled_at: Instant::now(),
                pause: Duration::ZERO,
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
        (self.dialing_leases > 0).then(|| self.last_dialled_at + self.pause)
    }

    /// Whether the back-off is at zero: the peer has not been dialled since the lease began, or since
    /// [`Lease::on_progress`].
    pub fn is_first_dial(&self) -> bool {
        self.pause.is_zero()
    }

    pub fn on_dialled(&mut self, now: Instant) {
        self.last_dialled_at = now;
        self.pause = REDIAL.after(self.pause);
    }

    /// Shortens the back-off to its initial delay, because the next dial is likely to succeed.
    pub fn hurry(&mut self) {
        self.pause = self.pause.min(REDIAL.first);
    }

    fn wake(&mut self) {
        while let Some(waker) = self.wakers.pop() {
            waker.wake();
        }
    }
}
