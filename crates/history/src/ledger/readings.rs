//! Records which of this node's readings each permanent member of a private room may lack, so that age deletes
//! none of them. A *reading* here is any message with a subject.
//!
//! The record has one time for each member, however many readings and restarts there were. It needs no message
//! of its own: a member that is offered all readings in an exchange of histories has those that it does not ask
//! for. A reading that was merely sent does not count, since the member may crash before it has stored it.

use std::ops::RangeInclusive;

use warren_model::{cursor::Author, dating::Steady};

/// The readings that this node has written in one room, and how far each member has them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Readings {
    /// All earlier readings have expired. A member that is not recorded yet may lack all later ones.
    #[prost(sint64, tag = "1")]
    first: Steady,
    /// When the latest reading was written.
    #[prost(sint64, tag = "2")]
    last: Steady,
    /// The other permanent members, whose number the roster limits. Each takes about 17 bytes.
    #[prost(message, repeated, tag = "3")]
    recipients: Vec<Recipient>,
    /// Whether the user has set `--keep`, which then applies to these readings too.
    #[prost(bool, tag = "4")]
    is_age_set: bool,
    /// When a reading last [came back](Self::add_returned).
    #[prost(sint64, optional, tag = "5")]
    returned_at: Option<Steady>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Recipient {
    #[prost(fixed64, tag = "1")]
    member: Author,
    /// The member has all readings that were written before this time.
    #[prost(sint64, tag = "2")]
    lacks_from: Steady,
    #[prost(message, optional, tag = "3")]
    late: Option<LateDelivery>,
}

/// Readings that a member has fetched when they were [overdue](Expiry::is_overdue). Their age counts from that
/// moment, since the member may sync lazily, and has yet to fetch their large payloads.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct LateDelivery {
    /// When the first of the readings was written.
    #[prost(sint64, tag = "1")]
    from: Steady,
    #[prost(sint64, tag = "2")]
    delivered_at: Steady,
}

/// What an exchange has shown about the readings that the peer has.
#[derive(Clone, Copy, Default)]
pub struct Evidence {
    /// If the peer was sent all that it wanted: it was offered the readings from before this time.
    pub offered_until: Option<Steady>,
    /// When the first reading that the peer was sent was written.
    pub first_sent: Option<Steady>,
}

/// The present time, and the age limit in force.
#[derive(Clone, Copy)]
pub struct Expiry {
    pub now: Steady,
    pub age_limit_ms: Steady,
    /// Whether the user has set the age limit.
    pub is_age_set: bool,
}

impl Expiry {
    /// Whether half of the age limit has passed since a time. Other members soon cannot pass on a reading of
    /// that time, so its author has to.
    pub fn is_overdue(self, time: Steady) -> bool {
        self.now - time > self.age_limit_ms / 2
    }
}

impl Readings {
    /// Creates the record of the readings that were written in a period. No member is known to have them.
    pub fn new(period: RangeInclusive<Steady>) -> Self {
        Readings { first: period.start() - 1, last: *period.end(), ..Readings::default() }
    }

    /// Records a reading, which no member has yet.
    pub fn add(&mut self, written_at: Steady) {
        // With the millisecond before, the reading's delivery always changes `lacks_from`.
        let before = written_at - 1;
        for recipient in &mut self.recipients {
            if recipient.lacks_from > self.last || recipient.lacks_from > before {
                recipient.lacks_from = before;
            }
        }
        self.first = self.first.min(before);
        self.last = self.last.max(written_at);
    }

    /// Records a reading that this node had lost, and has got back at the time `now`. Any member may lack it, since
    /// it was not offered in the exchanges that have begun so far.
    pub fn add_returned(&mut self, written_at: Steady, now: Steady) {
        self.add(written_at);
        self.returned_at = Some(now);
    }

    /// Forgets which readings the members have. A backup does not show what they have lost since it was made.
    pub(super) fn forget_confirmations(&mut self) {
        for recipient in &mut self.recipients {
            recipient.lacks_from = recipient.lacks_from.min(self.first);
        }
    }

    pub fn has_recipient(&self, member: Author) -> bool {
        self.recipients.iter().any(|recipient| recipient.member == member)
    }

    /// Replaces the recipients. Returns whether they have changed.
    pub fn set_members(&mut self, members: &[Author]) -> bool {
        let previous_count = self.recipients.len();
        self.recipients.retain(|recipient| members.contains(&recipient.member));
        let has_changed = self.recipients.len() != previous_count || members.len() != previous_count;
        for member in members {
            self.position_or_add(*member);
        }
        has_changed
    }

    /// Returns the time from which on a member may lack readings, or `None` if it has all.
    pub fn lacked_from(&self, member: Author) -> Option<Steady> {
        let recipient = self.recipients.iter().find(|recipient| recipient.member == member);
        let from = recipient.map_or(self.first, |recipient| recipient.lacks_from.max(self.first));
        (from <= self.last).then_some(from)
    }

    /// Returns the time from which on the readings are exempt from expiry.
    pub(crate) fn kept_from(&self) -> Option<Steady> {
        if self.is_age_set {
            return None;
        }
        let lacked = self.recipients.iter().map(|recipient| recipient.lacks_from);
        let late = self.recipients.iter().filter_map(|recipient| Some(recipient.late?.from));
        lacked.chain(late).min().filter(|from| *from <= self.last)
    }

    /// Applies the evidence of an exchange with a permanent member. Returns the former time from which on the
    /// member lacked readings, if that time has changed. It goes back for a member that has lost readings.
    pub fn on_exchange(&mut self, member: Author, evidence: Evidence, expiry: Expiry) -> Option<Steady> {
        let at = self.position_or_add(member);
        let recipient = &mut self.recipients[at];
        let before = recipient.lacks_from;
        let offered_until = evidence.offered_until.filter(|began| Some(*began) > self.returned_at);
        let mut lacks_from = offered_until.unwrap_or(before);
        match evidence.first_sent {
            Some(from) => {
                lacks_from = lacks_from.min(from);
                // A long backlog takes many exchanges, of which the first one counts.
                let is_new_delivery = recipient.late.is_none_or(|late| expiry.is_overdue(late.delivered_at));
                if from >= before && expiry.is_overdue(from) && is_new_delivery {
                    recipient.late = Some(LateDelivery { from, delivered_at: expiry.now });
                }
            }
            None if before > self.last => return None,
            None => {}
        }
        recipient.lacks_from = lacks_from;
        (lacks_from != before).then_some(before)
    }

    /// Notes which readings expire now. Those from `kept_since` on stay for another reason. Returns whether the
    /// disk needs the record now. In other cases an outdated copy only keeps readings a little longer.
    pub fn review(&mut self, expiry: Expiry, kept_since: Option<Steady>) -> bool {
        let cutoff = expiry.now - expiry.age_limit_ms;
        let mut has_changed = std::mem::replace(&mut self.is_age_set, expiry.is_age_set) != expiry.is_age_set;
        for recipient in &mut self.recipients {
            has_changed |= recipient.late.take_if(|late| late.delivered_at < cutoff).is_some();
        }
        let had_readings = self.first <= self.last;
        let first_stored = self.kept_from().into_iter().chain(kept_since).fold(cutoff, Steady::min);
        self.first = self.first.max(first_stored);
        has_changed || (had_readings && self.first > self.last)
    }

    /// Adds the readings that were written while the disk was away.
    pub(super) fn append(&mut self, later: &Readings) {
        self.add(later.first);
        self.add(later.last);
        self.returned_at = self.returned_at.max(later.returned_at);
    }

    /// Converts the times to a steady clock that is `by` milliseconds ahead.
    pub(super) fn shift(&mut self, by: Steady) {
        self.first += by;
        self.last += by;
        self.returned_at = self.returned_at.map(|at| at + by);
        for recipient in &mut self.recipients {
            recipient.lacks_from += by;
            if let Some(late) = &mut recipient.late {
                late.from += by;
                late.delivered_at += by;
            }
        }
    }

    fn position_or_add(&mut self, member: Author) -> usize {
        self.recipients.iter().position(|recipient| recipient.member == member).unwrap_or_else(|| {
            self.recipients.push(Recipient { member, lacks_from: self.first, late: None });
            self.recipients.len() - 1
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use prost::Message as _;
    use warren_base::testing::effort;

    use super::*;

    const AGE_LIMIT_MS: Steady = 1000;

    /// The record, beside the sets of readings that the author and each member really have.
    struct Model {
        record: Readings,
        now: Steady,
        stored: BTreeSet<Steady>,
        /// The readings that the author has lost, and may get back.
        lost: BTreeSet<Steady>,
        members: BTreeMap<Author, BTreeSet<Steady>>,
    }

    impl Model {
        fn expiry(&self) -> Expiry {
            Expiry { now: self.now, age_limit_ms: AGE_LIMIT_MS, is_age_set: false }
        }

        fn exchange(&mut self, member: Author, limit: usize, is_stored: bool) {
            if let Some(evidence) = self.offer(member, limit, is_stored) {
                self.record.on_exchange(member, evidence, self.expiry());
            }
        }

        /// Sends a member at most `limit` readings. It asks only for young ones, unless the record widens that.
        fn offer(&mut self, member: Author, limit: usize, is_stored: bool) -> Option<Evidence> {
            let has = self.members.get_mut(&member)?;
            let since = self.record.lacked_from(member).unwrap_or(Steady::MAX).min(self.now - AGE_LIMIT_MS);
            let wanted = Vec::from_iter(self.stored.range(since..).copied().filter(|at| !has.contains(at)));
            let evidence = Evidence {
                offered_until: (wanted.len() <= limit).then_some(self.now),
                first_sent: wanted.iter().take(limit).next().copied(),
            };
            if is_stored {
                has.extend(wanted.iter().take(limit));
            }
            Some(evidence)
        }

        /// Loses the readings from a time on.
        fn lose(&mut self, from: Steady) {
            self.lost.append(&mut self.stored.split_off(&from));
        }

        /// Gets a lost reading back in the middle of an exchange with a member.
        fn get_back(&mut self, member: Author, rng: &mut fastrand::Rng) {
            let Some(&reading) = rng.choice(&self.lost) else { return };
            let evidence = self.offer(member, usize::MAX, true);
            self.now += rng.i64(0..3);
            self.lost.remove(&reading);
            self.stored.insert(reading);
            self.record.add_returned(reading, self.now);
            if let Some(evidence) = evidence {
                self.record.on_exchange(member, evidence, self.expiry());
            }
        }

        fn remove(&mut self, member: Author) {
            self.members.remove(&member);
            self.record.set_members(&Vec::from_iter(self.members.keys().copied()));
        }

        fn expire(&mut self) {
            self.record.set_members(&Vec::from_iter(self.members.keys().copied()));
            self.record.review(self.expiry(), None);
            let end = self.record.kept_from().unwrap_or(Steady::MAX).min(self.now - AGE_LIMIT_MS);
            let kept = self.stored.split_off(&end);
            for reading in std::mem::replace(&mut self.stored, kept) {
                assert!(self.members.values().all(|has| has.contains(&reading)), "a member lacks {reading}");
            }
        }
    }

    #[test]
    fn a_reading_expires_only_when_all_members_have_it_and_then_it_does() {
        for seed in 0..effort(60, 3000) {
            let mut rng = fastrand::Rng::with_seed(seed);
            let member_count = [1, 2, 5, 40][seed as usize % 4];
            let members = (0..member_count).map(|member| (member, BTreeSet::new())).collect();
            let record = Readings::new(0..=0);
            let mut model = Model { record, now: 0, stored: [0].into(), lost: BTreeSet::new(), members };
            for _ in 0..600 {
                let pause = if rng.u8(..20) == 0 { 3 * AGE_LIMIT_MS } else { 20 };
                model.now += rng.i64(1..pause);
                let member = rng.u64(..member_count + 1);
                match rng.u8(..25) {
                    0..5 => {
                        model.record.add(model.now);
                        model.stored.insert(model.now);
                    }
                    5..15 => model.exchange(member, rng.usize(..8), rng.u8(..5) > 0),
                    15 => model.remove(member),
                    16 => _ = model.members.entry(member).or_default(),
                    17 => {
                        model.record =
                            Readings::decode(&model.record.encode_to_vec()[..]).expect("it decodes")
                    }
                    18 => model.lose(model.now - rng.i64(0..AGE_LIMIT_MS)),
                    19..23 => model.get_back(member, &mut rng),
                    _ => model.expire(),
                }
            }
            for _ in 0..2 {
                model.now += 1;
                for member in 0..=member_count {
                    model.exchange(member, usize::MAX, true);
                }
            }
            model.now += AGE_LIMIT_MS + 1;
            model.expire();
            assert!(model.stored.is_empty(), "seed {seed}");
        }
    }

    #[test]
    fn a_member_that_asks_for_a_reading_again_lacks_it_again() {
        let expiry = Expiry { now: 30, age_limit_ms: AGE_LIMIT_MS, is_age_set: false };
        let mut record = Readings::new(10..=20);
        record.on_exchange(4, Evidence { offered_until: Some(30), first_sent: None }, expiry);
        assert_eq!(record.kept_from(), None);
        record.on_exchange(4, Evidence { offered_until: None, first_sent: Some(20) }, expiry);
        assert_eq!(record.kept_from(), Some(20));
    }
}
