//! Messages that the server loses. Each kind has a warning and a pause of its own, so that none hides another one.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::Uptime;
use crate::{
    app::frontend::limits,
    base::{logs, rate_limit::Tally},
};

/// In the order of [`KINDS`].
#[derive(Clone, Copy)]
pub(super) enum Loss {
    NotRetained,
    Evicted,
    QueueFull,
    TooLarge,
    NoBody,
    Gap,
    Stale,
    Late,
}

/// The label of each kind in the metrics, and what its warning says.
const KINDS: &[(&str, &str)] = &[
    ("not_retained", "sent, but not retained; raise --keep-bytes"),
    ("evicted", "no longer retained, to make room for later ones; raise --keep-bytes"),
    ("queue_full", "dropped, because a client is away or too slow, and its queue or the memory is full"),
    ("too_large", "dropped as too large for this node, or for a client's Maximum Packet Size"),
    ("no_body", "dropped, because no member has sent the large payload"),
    (
        "gap",
        "missed, because no history within reach has them; raise --keep or --keep-bytes, or see --mqtt-late",
    ),
    ("stale", "dropped, because they have QoS 0 and come late from another home"),
    ("late", "not sent to a client, because they come late; a persistent session gets them with --mqtt-late"),
];

/// Since the start of the process, for the metrics. They wrap around, which Prometheus takes for a restart.
static TOTALS: [AtomicU32; KINDS.len()] = [const { AtomicU32::new(0) }; _];

/// For each kind, those that no warning has named yet, and the topic or the client of the first one.
#[derive(Default)]
pub(super) struct Losses([(Tally<Uptime>, String); KINDS.len()]);

/// Each kind's label and count.
pub(in crate::app::frontend) fn totals() -> impl Iterator<Item = ([&'static str; 1], u64)> {
    KINDS.iter().zip(&TOTALS).map(|((label, _), total)| ([*label], total.load(Relaxed).into()))
}

impl Losses {
    /// `example`: the topic, the client or the room that is concerned.
    pub(super) fn add(&mut self, kind: Loss, count: usize, example: &str) {
        let (tally, first) = &mut self.0[kind as usize];
        if tally.count() == 0 {
            *first = example.into();
        }
        tally.add(count);
        TOTALS[kind as usize].fetch_add(count as u32, Relaxed);
    }

    /// Logs the warnings that are due. Returns when the next one is.
    pub(super) fn report(&mut self, now: Uptime) -> Option<Uptime> {
        for ((tally, first), (_, text)) in self.0.iter_mut().zip(KINDS) {
            if let Some(count) = tally.take(now, now.after(limits::MQTT_REPORT)) {
                logs::warn!("MQTT: {count} messages, the first for {first:?}, were {text}");
            }
        }
        self.0.iter().filter_map(|(tally, _)| tally.due()).min()
    }

    /// How many of a kind are not reported yet.
    #[cfg(test)]
    pub(super) fn count(&self, kind: Loss) -> usize {
        self.0[kind as usize].0.count()
    }
}

impl Drop for Losses {
    fn drop(&mut self) {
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
