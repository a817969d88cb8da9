//! What is to happen, in order of time; what is due at one time happens in the order in which it was added.

use std::collections::BTreeMap;

/// Simulated time. Unit: microseconds since the start.
pub(crate) type Micros = u64;

pub(crate) struct Queue<E> {
    /// By their times, and their numbers.
    events: BTreeMap<(Micros, u64), E>,
    added: u64,
}

impl<E> Queue<E> {
    pub(crate) fn new() -> Self {
        Queue { events: BTreeMap::new(), added: 0 }
    }

    pub(crate) fn add(&mut self, at: Micros, event: E) {
        self.added += 1;
        self.events.insert((at, self.added), event);
    }

    /// The next event and its time, if there is one.
    pub(crate) fn next(&mut self) -> Option<(Micros, E)> {
        self.events.pop_first().map(|((at, _), event)| (at, event))
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;
    use std::collections::BinaryHeap;

    use super::*;

    #[test]
    fn events_come_in_order_of_time_and_then_of_adding() {
        let mut rng = fastrand::Rng::with_seed(7);
        let (mut queue, mut heap) = (Queue::new(), BinaryHeap::new());
        let mut now = 0;
        for n in 0..20_000u64 {
            let ahead = [0, 300, 40_000, 9_000_000][rng.usize(..4)];
            let at = now + rng.u64(..=ahead);
            queue.add(at, n);
            heap.push(Reverse((at, n)));
            if n % 3 != 0 {
                let Reverse(expected) = heap.pop().expect("as many");
                assert_eq!(queue.next(), Some(expected));
                now = expected.0;
            }
        }
        while let Some(Reverse(expected)) = heap.pop() {
            assert_eq!(queue.next(), Some(expected));
        }
        assert_eq!(queue.next(), None);
    }
}
