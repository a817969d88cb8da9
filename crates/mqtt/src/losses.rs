//! Counts the messages that the MQTT server loses, for warnings and for the metrics.
//!
//! The warnings for each kind of loss are rate-limited separately, so that one kind cannot hide another.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use warren_base::{logs, rate_limit::Tally};

use crate::{Uptime, limits};

/// Why a message was lost. The variants are in the order of [`KINDS`], which describes them.
#[derive(Clone, Copy)]
pub enum Loss {
    /// There was no space to retain the message. It was refused, or with QoS 0 only delivered.
    NotRetained,
    /// The room has dropped a retained message to make space for later ones.
    Evicted,
    QueueFull,
    TooLarge,
    /// No member has provided the message's large payload.
    NoPayload,
    /// The message is missing from the room, and could not be fetched from any member.
    Gap,
    /// The message has QoS 0, and is too old.
    Stale,
    /// The message has arrived out of order.
    Late,
}

/// For each kind of loss, its label in the metrics and the text of its warning.
const KINDS: &[(&str, &str)] = &[
    (
        "not_retained",
        "refused, or with QoS 0 not retained, for lack of space; delete some, or raise --keep-bytes or --keep-disk",
    ),
    ("evicted", "no longer retained, to make room for later ones; raise --keep-bytes"),
    ("queue_full", "dropped, because a client is away or too slow, and its queue or the memory is full"),
    ("too_large", "dropped as too large for this node, or for a client's Maximum Packet Size"),
    ("no_body", "dropped, because no member has sent the large payload"),
    ("gap", "missed, because no history within reach has them; raise --keep or --keep-bytes"),
    ("stale", "dropped, because they have QoS 0 and come late from another home"),
    ("late", "not sent to a client, because they come late; a persistent session gets all with --mqtt-late"),
];

/// The losses of each kind since the process started, for the metrics. The counters wrap around, which
/// Prometheus treats as a restart.
static TOTALS: [AtomicU32; KINDS.len()] = [const { AtomicU32::new(0) }; _];

/// For each kind, the losses that no warning has reported yet, and the topic or client of the first such
/// loss.
#[derive(Default)]
pub struct Losses([(Tally<Uptime>, String); KINDS.len()]);

/// Returns the label and the total count of each kind.
pub fn totals() -> impl Iterator<Item = ([&'static str; 1], u64)> {
    KINDS.iter().zip(&TOTALS).map(|((label, _), total)| ([*label], total.load(Relaxed).into()))
}

impl Losses {
    /// Records `count` lost messages. `example` is the topic, client or room to name in the warning.
    pub fn add(&mut self, kind: Loss, count: usize, example: &str) {
        let (tally, first) = &mut self.0[kind as usize];
        if tally.count() == 0 {
            *first = example.into();
        }
        tally.add(count);
        TOTALS[kind as usize].fetch_add(count as u32, Relaxed);
    }

    /// Logs the warnings that are due. Returns when the next warning is due.
    pub fn report(&mut self, now: Uptime) -> Option<Uptime> {
        for ((tally, first), (_, text)) in self.0.iter_mut().zip(KINDS) {
            if let Some(count) = tally.take(now, now.after(limits::MQTT_REPORT)) {
                logs::warn!("MQTT: {count} messages, the first for {first:?}, were {text}");
            }
        }
        self.0.iter().filter_map(|(tally, _)| tally.due()).min()
    }

    /// Returns the number of losses of a kind that are not reported yet.
    #[cfg(test)]
    pub fn count(&self, kind: Loss) -> usize {
        self.0[kind as usize].0.count()
    }
}

impl Drop for Losses {
    fn drop(&mut self) {
        // A time in the far future makes all remaining warnings due.
        self.report(Uptime(u64::MAX / 2));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_holds_back_only_later_ones_of_its_kind() {
        let mut losses = Losses::default();
        losses.add(Loss::Gap, 3, "den");
        assert!(losses.report(Uptime(5)).is_none());
        for kind in [Loss::Gap, Loss::TooLarge, Loss::Gap] {
            losses.add(kind, 2, "t");
        }
        let due = losses.report(Uptime(6)).expect("a later warning");
        assert_eq!((losses.count(Loss::Gap), losses.count(Loss::TooLarge)), (4, 0));
        assert!(due == Uptime(5).after(limits::MQTT_REPORT) && losses.report(due).is_none());
        assert_eq!(losses.count(Loss::Gap), 0);
    }
}
