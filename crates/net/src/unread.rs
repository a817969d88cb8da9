//! One budget for the bytes that peers sent and this node has not read, over all connections of a transport.
//!
//! An honest node reads what it receives, so these bytes are few. A peer that wants to fill the memory sends to streams
//! that this node does not read. When the sum is above the budget, the connection with most, in the network with most, ends its
//! stream with most. No peer is exempt, neighbours and peers behind relays neither: what is counted is what they hold.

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
    /// The IP address that the bytes come from: for a circuit that of the relay.
    fn origin(&self) -> IpAddr;

    /// How many there are.
    fn unread(&self) -> usize;

    /// Ends the stream with most of them. `false`: there is none.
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

    /// The greatest window for bulk data: half of what the other connections have left of the budget, if the memory allows.
    pub(crate) fn bulk_room(&self) -> usize {
        let others = self.budget.sum.load(Ordering::Relaxed).saturating_sub(self.get());
        (self.budget.most.load(Ordering::Relaxed).saturating_sub(others) / 2).min(memory::window())
    }

    pub(crate) fn set(&self, bytes: usize) {
        let before = self.bytes.swap(bytes, Ordering::Relaxed);
        // Addition wraps, so this also subtracts.
        self.budget.sum.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The budget.
pub struct Budget {
    /// Without circuits.
    least: usize,
    most: AtomicUsize,
    sum: AtomicUsize,
    holders: Mutex<Vec<Weak<dyn Holder>>>,
}

impl Budget {
    pub(crate) fn new(most: usize) -> Arc<Self> {
        Arc::new(Budget {
            least: most,
            most: AtomicUsize::new(most),
            sum: AtomicUsize::new(0),
            holders: Mutex::default(),
        })
    }

    /// There is more room while this node serves so many circuits as a relay.
    pub(crate) fn set_circuits(&self, circuits: usize) {
        let most = self.least.saturating_add(circuits.saturating_mul(limits::UNREAD_BYTES_OF_CIRCUIT));
        self.most.store(most, Ordering::Relaxed);
    }

    /// Adds a connection. It is forgotten when it is dropped.
    pub(crate) fn add(&self, holder: Weak<dyn Holder>) {
        let mut holders = self.holders.lock();
        holders.retain(|holder| holder.strong_count() > 0);
        holders.push(holder);
    }

    /// Whether half of the budget is used: peers are promised less than usual.
    pub(crate) fn is_crowded(&self) -> bool {
        self.sum.load(Ordering::Relaxed) > self.most.load(Ordering::Relaxed) / 2
    }

    /// The same, or more is used than the memory of the process allows.
    pub(crate) fn is_tight(&self) -> bool {
        self.is_crowded() || self.sum.load(Ordering::Relaxed) / 2 > memory::window()
    }

    /// Ends streams until the budget suffices. The caller must not hold the lock of a connection.
    pub(crate) fn enforce(&self) {
        while self.sum.load(Ordering::Relaxed) > self.most.load(Ordering::Relaxed) {
            let holders = self.holders();
            let sizes = holders.iter().map(|holder| (holder, Some(holder.origin()), holder.unread()));
            let ended = shares::displaced((None, 0), sizes).is_some_and(|holder| holder.end_largest_stream());
            if !ended {
                return;
            }
        }
    }

    fn holders(&self) -> Vec<Arc<dyn Holder>> {
        let holders = self.holders.lock();
        holders.iter().filter_map(Weak::upgrade).collect()
    }
}
