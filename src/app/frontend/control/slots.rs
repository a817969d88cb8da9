//! Limits how many clients the control socket serves, and how much memory each of them may hold.
//!
//! A client needs a slot to stay connected. Every node has [`CONTROL_CLIENTS`] slots with large queues. A
//! node with more memory than a small router has further slots, which share the rest of its budget.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Instant,
};

use warren_base::memory::{self, limits::LEAST_BYTES};
use warren_rooms::limits::{CONTROL_EVENT_BYTES, MAX_CLIENTS};
use warren_tunnels::ports;

use crate::app::frontend::limits::CONTROL_CLIENTS;

/// The memory that a further client may hold if it stalls, at least: a third each for its queue of events, its
/// socket's buffer in the kernel, and the lines that it is reading and writing. A budget of 64 MB, which a
/// service on a Raspberry Pi has, then suffices for more than 256 clients.
const MIN_CLIENT_BYTES: usize = 3 * 68 * 1024;

/// How many clients a node can serve.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    pub(super) clients: usize,
    /// The size of the queue of each client beyond the first [`CONTROL_CLIENTS`].
    further_queue_bytes: usize,
    limiting_factor: LimitingFactor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LimitingFactor {
    Memory,
    OpenFiles,
    /// The node could afford more than [`MAX_CLIENTS`].
    Maximum,
}

impl Capacity {
    pub(super) fn of_this_process() -> Self {
        // Clients get no more descriptors than a relay would have for its peers.
        Self::new(memory::budget(), ports::max_served_peers())
    }

    fn new(budget_bytes: usize, spare_files: usize) -> Self {
        let spare_bytes = budget_bytes.saturating_sub(LEAST_BYTES);
        let by_memory = CONTROL_CLIENTS + spare_bytes / MIN_CLIENT_BYTES;
        let clients = by_memory.min(spare_files).clamp(CONTROL_CLIENTS, MAX_CLIENTS);
        let limiting_factor = match clients {
            MAX_CLIENTS => LimitingFactor::Maximum,
            _ if clients == by_memory => LimitingFactor::Memory,
            _ => LimitingFactor::OpenFiles,
        };
        let client_bytes = spare_bytes / (clients - CONTROL_CLIENTS).max(1);
        Capacity {
            clients,
            further_queue_bytes: (client_bytes / 3).min(CONTROL_EVENT_BYTES),
            limiting_factor,
        }
    }
}

/// The slots of one control socket.
pub(super) struct Slots {
    capacity: Capacity,
    /// The number of taken slots among the first [`CONTROL_CLIENTS`].
    basic: Arc<AtomicUsize>,
    /// The number of the other taken slots.
    further: Arc<AtomicUsize>,
}

/// A client's permission to stay. Dropping it frees the slot.
pub(super) struct Slot {
    pub(super) queue_bytes: usize,
    taken: Arc<AtomicUsize>,
}

impl Slots {
    pub(super) fn new(capacity: Capacity) -> Self {
        Slots { capacity, basic: Arc::default(), further: Arc::default() }
    }

    /// Whether a slot is free, and the node has the memory for it.
    pub(super) fn has_free(&self) -> bool {
        self.has_free_basic() || (self.taken() < self.capacity.clients && !is_memory_exhausted())
    }

    fn has_free_basic(&self) -> bool {
        self.basic.load(Ordering::Relaxed) < CONTROL_CLIENTS
    }

    pub(super) fn take(&self) -> Option<Slot> {
        let (taken, queue_bytes) = if self.has_free_basic() {
            (&self.basic, CONTROL_EVENT_BYTES)
        } else if self.has_free() {
            (&self.further, self.capacity.further_queue_bytes)
        } else {
            return None;
        };
        taken.fetch_add(1, Ordering::Relaxed);
        Some(Slot { queue_bytes, taken: taken.clone() })
    }

    /// Returns the size of the queue for a client without a slot. It must suit any slot that the client may get
    /// later.
    pub(super) fn visitor_queue_bytes(&self) -> usize {
        if self.capacity.clients > CONTROL_CLIENTS {
            self.capacity.further_queue_bytes
        } else {
            CONTROL_EVENT_BYTES
        }
    }

    /// Explains to a client why it gets no slot.
    pub(super) fn why_full(&self) -> String {
        let taken = self.taken();
        let cause = match self.capacity.limiting_factor {
            LimitingFactor::OpenFiles if taken >= self.capacity.clients => {
                "the node's limit of open files allows no more".into()
            }
            LimitingFactor::Maximum if taken >= self.capacity.clients => "no node serves more".into(),
            _ => format!("the node's memory budget of {} MiB allows no more", memory::budget() >> 20),
        };
        format!("there are {taken} clients already, and {cause}; close one, or try again later")
    }

    pub(super) fn taken(&self) -> usize {
        self.basic.load(Ordering::Relaxed) + self.further.load(Ordering::Relaxed)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.taken.fetch_sub(1, Ordering::Relaxed);
    }
}

fn is_memory_exhausted() -> bool {
    memory::usage(Instant::now()).is_some_and(|usage| usage.is_exhausted())
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    const MIB: usize = 1 << 20;
    const MANY_FILES: usize = 8000;

    #[test]
    fn a_small_router_has_the_basic_slots_and_a_pi_has_256() {
        assert_eq!(Capacity::new(LEAST_BYTES, MANY_FILES).clients, CONTROL_CLIENTS);
        assert!(Capacity::new(64 * MIB, MANY_FILES).clients >= 256);
        let embedded = Capacity::new(usize::MAX, MANY_FILES);
        assert_eq!((embedded.clients, embedded.further_queue_bytes), (MAX_CLIENTS, CONTROL_EVENT_BYTES));
    }

    #[test]
    fn the_further_clients_fit_into_the_budget() {
        for budget in (LEAST_BYTES..4000 * MIB).step_by(3 * MIB) {
            let Capacity { clients, further_queue_bytes, .. } = Capacity::new(budget, MANY_FILES);
            assert!(LEAST_BYTES + (clients - CONTROL_CLIENTS) * 3 * further_queue_bytes <= budget);
            assert!(clients == CONTROL_CLIENTS || further_queue_bytes >= MIN_CLIENT_BYTES / 3);
        }
    }

    #[test]
    fn a_slot_is_free_again_when_its_client_has_gone() {
        let slots = Slots::new(Capacity::new(64 * MIB, 20));
        let mut taken = Vec::from_iter(iter::from_fn(|| slots.take()));
        assert_eq!(taken.len(), 20);
        assert!(slots.why_full().contains("20 clients already, and the node's limit of open files"));
        assert!(!slots.has_free());
        assert_eq!(Some(slots.visitor_queue_bytes()), taken.last().map(|slot| slot.queue_bytes));
        taken.remove(0);
        assert_eq!(slots.take().map(|slot| slot.queue_bytes), Some(CONTROL_EVENT_BYTES));
    }
}
