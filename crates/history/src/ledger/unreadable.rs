//! Records the messages that neighbours have sent, and that this node has dropped because it cannot read them,
//! or cannot tell whether it has had them. A leaf records what its hub has dropped.
//!
//! No hole in a run shows that such a message is missing, since its run is encrypted or forgotten.

use warren_model::{MessageId, Timestamp, dating::Steady};

/// Maximum number of recorded messages that may be retained, and likewise of the others, at 35 bytes each in
/// every commit. The latest ones stand for all: once they are read, the neighbours are asked for the rest.
const MAX_MESSAGES: usize = 16;

/// What a room lacks because this node could not read it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Unreadable {
    /// Whether any message was dropped since the latest notice, so that the next one may open it. That
    /// includes messages that are no loss, such as those of a removed member.
    #[prost(bool, tag = "1")]
    pub awaits_notice: bool,
    /// The messages that readers miss.
    #[prost(message, repeated, tag = "2")]
    messages: Vec<UnreadableMessage>,
    /// The latest message that was refused, since it may belong to a forgotten run. No notice changes that.
    #[prost(message, optional, tag = "3")]
    refused: Option<UnreadableMessage>,
    /// Stands for all earlier messages, if damage may have destroyed the room's records too. A comparison with a
    /// neighbour ends that.
    #[prost(message, optional, tag = "4")]
    lost_past: Option<UnreadableMessage>,
}

/// A summary of a hub's record, for its leaves. The default means that nothing is missing.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Summary {
    /// The beginning of the ID of the latest missing message.
    #[prost(fixed64, optional, tag = "1")]
    latest: Option<u64>,
    #[prost(bool, tag = "2")]
    may_have_retained: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct UnreadableMessage {
    /// The beginning of the message's ID.
    #[prost(fixed64, tag = "1")]
    id: u64,
    /// The message's timestamp.
    #[prost(fixed64, tag = "2")]
    time: u64,
    #[prost(bool, tag = "3")]
    may_be_retained: bool,
    /// When a neighbour last sent the message. Each exchange repeats a retained message.
    #[prost(sint64, tag = "4")]
    sent_at: Steady,
}

impl UnreadableMessage {
    pub fn new(id: &MessageId, time: Timestamp, may_be_retained: bool, sent_at: Steady) -> Self {
        UnreadableMessage { id: prefix(id), time: time.bits(), may_be_retained, sent_at }
    }
}

impl Unreadable {
    /// Returns the record for a history that was stored without one. Any message may have been dropped there, so the
    /// neighbours are asked again.
    pub(super) fn unrecorded() -> Self {
        Unreadable { awaits_notice: true, ..Unreadable::default() }
    }

    /// Records a dropped message. Returns whether the record is new.
    pub fn add(&mut self, new: UnreadableMessage) -> bool {
        if let Some(known) = self.messages.iter_mut().find(|known| known.id == new.id) {
            known.sent_at = new.sent_at;
            return false;
        }
        if self.count(new.may_be_retained) < MAX_MESSAGES {
            self.messages.push(new);
            return true;
        }
        let alike = self.messages.iter_mut().filter(|known| known.may_be_retained == new.may_be_retained);
        let Some(earliest) = alike.min_by_key(|known| known.time) else { return false };
        let is_later = new.time > earliest.time;
        if is_later {
            *earliest = new;
        }
        is_later
    }

    /// Records a refused message. Returns whether it is later than all others.
    pub fn refuse(&mut self, new: UnreadableMessage) -> bool {
        let known = self.refused.filter(|known| known.time >= new.time);
        self.refused = Some(UnreadableMessage { sent_at: new.sent_at, ..known.unwrap_or(new) });
        known.is_none()
    }

    pub fn on_past_lost(&mut self, time: Timestamp, now: Steady) {
        let may_be_retained = true;
        // A reader that begins at `time` starts just before it, and misses nothing.
        let end = time.previous().previous();
        self.lost_past = Some(UnreadableMessage::new(&[0; _], end, may_be_retained, now));
    }

    /// Handles a complete comparison with a neighbour. Returns whether the record has changed.
    pub fn on_compared(&mut self) -> bool {
        self.lost_past.take().is_some()
    }

    pub fn has_lost_past(&self) -> bool {
        self.lost_past.is_some()
    }

    pub fn summary(&self) -> Summary {
        let latest = self.missing().max_by_key(|message| message.time);
        Summary { latest: latest.map(|message| message.id), may_have_retained: self.may_have_retained() }
    }

    /// Makes a leaf's record match its hub's. Returns whether it has changed.
    ///
    /// The missing messages get the leaf's present `time`, since the two clocks need not agree.
    pub fn adopt(&mut self, summary: Summary, time: Timestamp, sent_at: Steady) -> bool {
        let has_changed = summary != self.summary();
        let time = match self.messages.first() {
            Some(known) if !has_changed => known.time,
            _ => time.bits(),
        };
        let may_be_retained = summary.may_have_retained;
        let message = summary.latest.map(|id| UnreadableMessage { id, time, may_be_retained, sent_at });
        *self = Unreadable { messages: Vec::from_iter(message), ..Unreadable::default() };
        has_changed
    }

    /// Forgets a message that this node has read. Returns whether it was the last one of its kind, which may have
    /// stood for unrecorded ones.
    pub fn remove(&mut self, id: &MessageId) -> bool {
        let Some(at) = self.messages.iter().position(|known| known.id == prefix(id)) else { return false };
        let removed = self.messages.swap_remove(at);
        self.count(removed.may_be_retained) == 0
    }

    /// Forgets the messages that no neighbour has sent since `cutoff`. This node would have deleted them by now.
    pub fn expire(&mut self, cutoff: Steady) {
        self.messages.retain(|message| message.sent_at >= cutoff);
        self.refused.take_if(|message| message.sent_at < cutoff);
        self.lost_past.take_if(|message| message.sent_at < cutoff);
    }

    /// Whether a message from `start` on is missing.
    pub fn has_since(&self, start: Timestamp) -> bool {
        self.missing().chain(&self.lost_past).any(|message| message.time >= start.bits())
    }

    /// Whether a retained message may be missing.
    pub fn may_have_retained(&self) -> bool {
        self.count(true) > 0
    }

    /// Handles a notice. Returns whether it may have made a dropped message readable.
    pub fn on_notice(&mut self) -> bool {
        std::mem::take(&mut self.awaits_notice) || !self.messages.is_empty()
    }

    /// Adds the record that the node has kept while its disk was away.
    pub(super) fn append(&mut self, later: &Unreadable) {
        self.awaits_notice |= later.awaits_notice;
        for message in &later.messages {
            self.add(*message);
        }
        if let Some(message) = later.refused {
            self.refuse(message);
        }
    }

    /// Converts the record to a steady clock that is `by` milliseconds ahead.
    pub(super) fn shift(&mut self, by: Steady) {
        for message in self.messages.iter_mut().chain(&mut self.refused).chain(&mut self.lost_past) {
            message.sent_at = message.sent_at.saturating_add(by);
        }
    }

    fn missing(&self) -> impl Iterator<Item = &UnreadableMessage> {
        self.messages.iter().chain(&self.refused)
    }

    fn count(&self, may_be_retained: bool) -> usize {
        self.messages.iter().filter(|message| message.may_be_retained == may_be_retained).count()
    }
}

fn prefix(id: &MessageId) -> u64 {
    id.first_chunk().copied().map_or(0, u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The model is the plain list of the messages that are still dropped.
    #[test]
    fn the_record_answers_like_a_list_of_all_dropped_messages() {
        for (seed, count) in (0..60).zip([1, 33, 300].into_iter().cycle()) {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut dropped: Vec<(MessageId, Timestamp, bool)> = (0..count)
                .map(|_| {
                    (
                        std::array::from_fn(|_| random.u8(..)),
                        Timestamp::from_ms(random.u64(..500)),
                        random.bool(),
                    )
                })
                .collect();
            let mut record = Unreadable::default();
            let mut at_leaf = Unreadable::default();
            let mut must_compare = true;
            loop {
                if must_compare {
                    for (id, time, may_be_retained) in &dropped {
                        record.add(UnreadableMessage::new(id, *time, *may_be_retained, 0));
                    }
                    let start = Timestamp::from_ms(random.u64(..500));
                    assert_eq!(record.has_since(start), dropped.iter().any(|(_, time, _)| *time >= start));
                }
                at_leaf.adopt(record.summary(), Timestamp::default(), 0);
                assert!(!at_leaf.adopt(record.summary(), Timestamp::END, 0), "a repetition is no new gap");
                for record in [&record, &at_leaf] {
                    assert_eq!(record.has_since(Timestamp::default()), !dropped.is_empty());
                    assert_eq!(
                        record.may_have_retained(),
                        dropped.iter().any(|(.., may_be_retained)| *may_be_retained)
                    );
                }
                assert!(record.messages.len() <= 2 * MAX_MESSAGES);
                if dropped.is_empty() {
                    break;
                }
                must_compare = record.remove(&dropped.swap_remove(random.usize(..dropped.len())).0);
            }
        }
    }

    #[test]
    fn the_latest_refused_message_stands_for_all_and_awaits_no_notice() {
        let mut record = Unreadable::default();
        let message = |ms| UnreadableMessage::new(&[1; _], Timestamp::from_ms(ms), false, 20);
        assert_eq!([5, 9, 9, 7].map(|ms| record.refuse(message(ms))), [true, true, false, false]);
        assert_eq!([9, 10].map(|ms| record.has_since(Timestamp::from_ms(ms))), [true, false]);
        assert!(!record.on_notice() && record.summary() != Summary::default());
        record.expire(21);
        assert_eq!(record, Unreadable::default());
    }

    #[test]
    fn a_message_is_missing_for_as_long_as_a_neighbour_sends_it() {
        let mut record = Unreadable::default();
        let message = |sent_at| UnreadableMessage::new(&[1; _], Timestamp::from_ms(1), true, sent_at);
        assert_eq!([10, 20].map(|sent_at| record.add(message(sent_at))), [true, false]);
        record.expire(20);
        assert!(record.may_have_retained());
        record.expire(21);
        assert!(!record.may_have_retained());
    }
}
