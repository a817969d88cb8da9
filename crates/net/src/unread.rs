//! A shared memory budget for data that peers have sent and this node has not read, over all connections of a
//! transport.
//!
//! Honest traffic is read promptly, so little of it is buffered. An attacker can fill memory by sending on
//! streams that this node does not read. When the total exceeds the budget, the stream with the most unread
//! data is ended, on the connection with the most, in the network with the most. No peer is exempt, not even
//! local or relayed ones.

pub mod bulk;

use std::{
    net::IpAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use warren_base::{memory, mutex::Mutex};

use crate::{limits, shares};

/// A connection with unread bytes.
pub(crate) trait Holder: Send + Sync {
    /// Returns the IP address that the data comes from. For a circuit, this is the relay's address.
    fn origin(&self) -> IpAddr;

    /// Returns the number of unread bytes.
    fn unread(&self) -> usize;

    /// Ends the stream with the most unread bytes. Returns `false` if there is no such stream.
    fn end_largest_stream(&self) -> bool;
}

/// The part of a budget that one connection uses.
pub(crate) struct Share {
    budget: Arc<Budget>,
    bytes: AtomicUsize,
}

impl Share {
    pub(crate) fn new(budget: Arc<Budget>) -> Self {
        Share { budget, bytes: AtomicUsize::new(0) }
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.budget
    }

    pub(crate) fn get(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the maximum window for this connection's bulk streams. It is half of what the other
    /// connections leave of the budget, and at most `memory::window`, the largest window that the free memory
    /// of the process allows.
    pub(crate) fn max_bulk_window(&self) -> usize {
        let others = self.budget.total.load(Ordering::Relaxed).saturating_sub(self.get());
        (self.budget.limit.load(Ordering::Relaxed).saturating_sub(others) / 2).min(memory::window())
    }

    /// Sets the number of unread bytes on this connection, and updates the budget's total.
    pub(crate) fn set(&self, bytes: usize) {
        let before = self.bytes.swap(bytes, Ordering::Relaxed);
        // Addition wraps, so this also subtracts.
        self.budget.total.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The limit on unread bytes, and the connections that share it.
pub struct Budget {
    /// The limit while this node relays no circuits.
    base_limit: usize,
    /// The current limit.
    limit: AtomicUsize,
    /// Unread bytes on all connections.
    total: AtomicUsize,
    holders: Mutex<Vec<Weak<dyn Holder>>>,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Budget {
            base_limit: limit,
            limit: AtomicUsize::new(limit),
            total: AtomicUsize::new(0),
            holders: Mutex::default(),
        })
    }

    /// Adjusts the limit to the number of circuits that this node relays.
    pub(crate) fn set_circuits(&self, circuits: usize) {
        let limit = self.base_limit.saturating_add(circuits.saturating_mul(limits::UNREAD_BYTES_OF_CIRCUIT));
        self.limit.store(limit, Ordering::Relaxed);
    }

    /// Adds a connection. It is forgotten when it is dropped.
    pub(crate) fn add(&self, holder: Weak<dyn Holder>) {
        let mut holders = self.holders.lock();
        holders.retain(|holder| holder.strong_count() > 0);
        holders.push(holder);
    }

    /// Whether more than half of the budget is used. Peers then get smaller windows.
    pub(crate) fn is_crowded(&self) -> bool {
        self.total.load(Ordering::Relaxed) > self.limit.load(Ordering::Relaxed) / 2
    }

    /// Whether the budget is crowded, or the unread bytes exceed twice `memory::window`.
    pub(crate) fn is_tight(&self) -> bool {
        self.is_crowded() || self.total.load(Ordering::Relaxed) / 2 > memory::window()
    }

    /// Ends streams until the total is within the budget. The caller must not hold the lock of a connection.
    pub(crate) fn enforce(&self) {
        while self.total.load(Ordering::Relaxed) > self.limit.load(Ordering::Relaxed) {
            let holders = self.holders();
            let sizes = holders.iter().map(|holder| (holder, Some(holder.origin()), holder.unread()));
            // `displaced` picks the largest holder in the network that uses the most. It can also weigh a
            // newcomer against the holders, and `(None, 0)` says that there is none.
            let has_ended_stream =
                shares::displaced((None, 0), sizes).is_some_and(|holder| holder.end_largest_stream());
            if !has_ended_stream {
                return;
            }
        }
    }

    fn holders(&self) -> Vec<Arc<dyn Holder>> {
        let holders = self.holders.lock();
        holders.iter().filter_map(Weak::upgrade).collect()
    }
}
