//! Tracks who is online in one room, and schedules this node's own announcements there.
//!
//! A member has a pulse if both it and this node run with `--offline-after`, and so use heartbeats.
//!
//! `Membership` feeds [`Presence`] with subscriptions, messages and lost connections, and reports the
//! resulting changes. `members/suspicion.rs` decides when a silent member is gone. This module does no
//! I/O.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_model::{Nick, OfflineAfter, Timestamp, envelope::Envelope};
use warren_net::internal::connections::limits::ROOM_LINKS;

use crate::{
    limits,
    members::{Announcer, MemberChange, Members, Sign, answer_chance},
};

/// Mean time between the answers to a newcomer, in a large room whose members send heartbeats. A burst of
/// answers would delay the heartbeats.
const NEWCOMER_ANSWER_SPACING: Duration = Duration::from_millis(400);

/// Minimum time between two messages by which this node tells a room that its user is typing.
const TYPING_SEND_INTERVAL: Duration = Duration::from_secs(3);

/// The online members of one room, and the schedule of this node's announcements.
pub(crate) struct Presence {
    members: Members,
    announcer: Announcer,
    /// The neighbours that are in the room only to send. Peers that have left are removed when the next
    /// neighbour is added.
    senders: Vec<PeerId>,
    /// When this node last sent a typing mark.
    last_typing_mark: Option<Instant>,
    /// This node's `--offline-after`.
    offline_after: Option<OfflineAfter>,
}

/// The result of [`Presence::on_neighbour`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Neighbour {
    /// The peer was no member before.
    New,
    /// The peer was a member already.
    Known,
    /// The peer was a member already, and this node has enough other neighbours. DHT lookups make many such
    /// short-lived connections, so the neighbour is worth no work unless its connection lasts.
    Spare,
}

/// A mark by which a member asks whether other members are still online. Those are then doubted: they have to
/// answer in time, or are removed.
pub(crate) struct MissingMark<'a> {
    pub author: &'a PeerId,
    /// When the mark was written, by its author's clock.
    pub time: Timestamp,
    /// The members that the author misses.
    pub missing: &'a [PeerId],
    /// Whether the author is muted. A muted author cannot make this node doubt other members.
    pub is_muted: bool,
}

impl Presence {
    /// Creates the state of a room without members. The first announcement is due at once.
    pub(crate) fn new(offline_after: Option<OfflineAfter>, now: Instant) -> Self {
        Presence {
            members: Members::default(),
            announcer: Announcer::new(now),
            senders: Vec::new(),
            last_typing_mark: None,
            offline_after,
        }
    }

    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    pub(crate) fn announcer(&self) -> &Announcer {
        &self.announcer
    }

    pub(crate) fn announcer_mut(&mut self) -> &mut Announcer {
        &mut self.announcer
    }

    /// Returns the neighbours that are in the room only to send. The list may include peers that have left.
    pub(crate) fn senders(&self) -> &[PeerId] {
        &self.senders
    }

    /// Records a subscriber of the room's topic as a neighbour, without scheduling an announcement.
    pub(crate) fn add_neighbour(&mut self, peer: PeerId, is_sender: bool, now: Instant) -> MemberChange {
        let change = self.members.subscribed(peer, now);
        self.senders.retain(|other| *other != peer && self.members.is_neighbour(other));
        if is_sender {
            self.senders.push(peer);
        }
        change
    }

    /// Records a subscriber as a neighbour, and schedules an announcement if the neighbour may need one.
    pub(crate) fn on_neighbour(&mut self, peer: PeerId, is_sender: bool, now: Instant) -> Neighbour {
        let was_full = self.members.is_full();
        let neighbour = if self.add_neighbour(peer, is_sender, now) == MemberChange::Joined {
            Neighbour::New
        } else if self.members.neighbours() > ROOM_LINKS {
            Neighbour::Spare
        } else {
            Neighbour::Known
        };
        // A new member gets an announcement at once, since no other peer may be there to send one. A known
        // member probably knows this node, and is answered only by chance. Answering each would take 38
        // announcements a second among 1,000 members (`warren-bench model`). If the table of members was full,
        // a peer that seems new may only have been evicted, so it is answered by chance too.
        let should_answer = match neighbour {
            Neighbour::New if !was_full => true,
            Neighbour::New | Neighbour::Known => self.is_chosen_to_answer(),
            Neighbour::Spare => false,
        };
        if should_answer {
            self.announcer.answer(now, Duration::ZERO);
        }
        neighbour
    }

    /// Records that a member has sent a chat message or an announcement, and answers it if it is a newcomer.
    pub(crate) fn on_message(&mut self, author: PeerId, sign: Sign<'_>, now: Instant) -> MemberChange {
        let change = self.members.heard(author, sign, now);
        match change {
            MemberChange::Joined => self.answer_newcomer(now),
            // This may be the first message of a neighbour, which has missed the earlier announcements.
            MemberChange::Renamed if self.offline_after.is_some() => self.answer_newcomer(now),
            MemberChange::Renamed | MemberChange::None => {}
        }
        change
    }

    /// Records the clock and the pulse of an announcement's author. `time` is the current time by this node's
    /// clock.
    pub(crate) fn on_announcement(&mut self, envelope: &Envelope, time: Timestamp) {
        let Envelope { author, header, .. } = envelope;
        // Of the two nodes' values of `--offline-after`, the longer applies.
        let pulse = self.offline_after.zip(header.offline_after).map(|(own, other)| own.max(other));
        let shown_time = header.shown_time(envelope.time);
        self.members.compare_clock(author, shown_time, time);
        let announced_at = self.members.to_own_clock(author, shown_time);
        self.members.announced(author, announced_at, pulse);
    }

    /// Takes the member that the full table has dropped for the latest newcomer, with its nickname.
    pub(crate) fn take_evicted(&mut self) -> Option<(PeerId, Option<Nick>)> {
        self.members.take_evicted()
    }

    /// Handles the loss of the last connection to a peer. Returns whether that was the last neighbour.
    pub(crate) fn on_disconnected(&mut self, peer: &PeerId, was_in_mesh: bool, now: Instant) -> bool {
        let had_neighbour = self.members.has_neighbour();
        if self.members.is_neighbour(peer) {
            self.members.disconnected(peer);
            self.members.on_lost(peer, was_in_mesh, now);
        }
        had_neighbour && !self.members.has_neighbour()
    }

    /// Removes a member. Returns whether the peer was one.
    pub(crate) fn remove(&mut self, peer: &PeerId) -> bool {
        self.members.left(peer)
    }

    /// Removes and returns the members that are no neighbours and have been silent for long.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<PeerId> {
        self.members.expire(now)
    }

    /// Records that this node has announced itself. Returns whether it now has to ask who is there, as when
    /// it may have removed members only because it was cut off from the room itself.
    pub(crate) fn on_announced(&mut self, now: Instant) -> bool {
        self.announcer.done(now);
        self.members.take_cut_off()
    }

    /// Schedules the announcement that answers a newcomer.
    ///
    /// In a small room every member answers, and in a large room a few do. Members with a pulse have to know
    /// each other, so all of them answer, one after the other.
    pub(crate) fn answer_newcomer(&mut self, now: Instant) {
        let has_pulse = self.offline_after.is_some();
        let count = self.members.len();
        if has_pulse && count <= limits::FEW_MEMBERS {
            // Nobody watches the newcomer's heartbeats until it knows a member, so the answer is urgent.
            self.announcer.hurry(now, self.members.answer_pause());
        } else if has_pulse && count <= limits::WATCHED_MEMBERS {
            self.announce_in_turn(now);
        } else {
            self.answer_by_chance(now);
        }
    }

    /// Schedules an announcement after a random delay. In a large room only a few random members do so.
    pub(crate) fn answer_by_chance(&mut self, now: Instant) {
        if self.is_chosen_to_answer() {
            self.announcer.answer(now, limits::PRESENCE_DELAY.mul_f64(fastrand::f64()));
        }
    }

    /// Schedules an announcement that all other members make too, at a random time within a period that grows
    /// with the room.
    ///
    /// An announcement that is already due within that period is not moved. Otherwise, after many calls, the
    /// earliest of the random times would be the same for all members.
    pub(crate) fn announce_in_turn(&mut self, now: Instant) {
        let count = self.members.len() as u32 + 1;
        if self.announcer.due() > now + NEWCOMER_ANSWER_SPACING * count {
            self.announcer.answer(now, NEWCOMER_ANSWER_SPACING * fastrand::u32(..count));
        }
    }

    /// Announces this node at once, because the room has a new key and so a new topic.
    pub(crate) fn on_new_key(&mut self, now: Instant) {
        self.announcer = Announcer::new(now);
        // The key changes just after a device has used up its invitation, and that device may be the last to
        // get the key.
        if self.members.has_newcomer(now) && self.is_chosen_to_answer() {
            self.announcer.repeat_once();
        }
    }

    /// Announces this node at once, and then asks all members to announce themselves.
    pub(crate) fn ask_all_members(&mut self, now: Instant) {
        self.members.set_cut_off();
        self.announcer.hurry(now, Duration::ZERO);
    }

    /// Records that the user is typing. Returns whether the rate limit allows a typing mark.
    pub(crate) fn on_own_typing(&mut self, now: Instant) -> bool {
        let is_due = self.last_typing_mark.is_none_or(|last| now >= last + TYPING_SEND_INTERVAL);
        if is_due {
            self.last_typing_mark = Some(now);
        }
        is_due
    }

    /// Returns whether a member's typing mark is within its rate limit, or `None` if the author is no member.
    pub(crate) fn on_typing_mark(&mut self, author: &PeerId, now: Instant) -> Option<bool> {
        self.members.on_typing(author, now)
    }

    /// Answers a mark that lists this node (`local`) as missing, and begins to doubt the other members that
    /// the mark lists. `time` is the current time by this node's clock.
    pub(crate) fn on_missing_mark(
        &mut self,
        mark: &MissingMark<'_>,
        local: &PeerId,
        time: Timestamp,
        now: Instant,
    ) {
        let asked_at = self.members.to_own_clock(mark.author, mark.time);
        let is_believed = !mark.is_muted && asked_at.is_near(time, limits::MISSING_QUESTION_MAX_AGE);
        for peer in mark.missing {
            if peer == local {
                self.announcer.hurry(now, self.members.answer_pause());
                self.members.on_suspected_by(mark.author);
            } else if is_believed {
                self.members.on_asked(peer, Some((*mark.author, asked_at)), now);
            }
        }
    }

    /// Takes the members that seem to be gone, and for which this node has to ask the room. Returns `None` if
    /// no check is due.
    pub(crate) fn take_missing(&mut self, now: Instant) -> Option<Vec<PeerId>> {
        let due_at = self.members.next_suspicion_timeout()?;
        if now < due_at {
            return None;
        }
        Some(self.members.take_due_questions(now))
    }

    /// Records that this node has asked the room for some members.
    pub(crate) fn on_asked(&mut self, peers: &[PeerId], now: Instant) {
        for peer in peers {
            self.members.on_asked(peer, None, now);
        }
    }

    /// Returns a doubted member whose time to answer is over. The caller removes the member, and then calls
    /// [`Self::on_failed_removed`].
    pub(crate) fn next_failed(&mut self, now: Instant) -> Option<PeerId> {
        self.members.next_gone(now)
    }

    /// Postpones the next announcement if this node has a pulse and all members have failed.
    ///
    /// This node may then be the one that receives nothing. An announcement would make it seem online again,
    /// so the next announcement waits until a member is heard.
    pub(crate) fn on_failed_removed(&mut self, now: Instant) {
        if self.offline_after.is_some() && self.members.is_empty() {
            self.announcer.postpone(now);
        }
    }

    /// Begins to doubt a member whose heartbeat, or whose answer to a ping, is overdue. See
    /// [`Members::on_silent`].
    pub(crate) fn on_silent(&mut self, peer: &PeerId, now: Instant) {
        self.members.on_silent(peer, now);
    }

    /// Stops doubting a neighbour that has answered this node directly. See [`Members::on_alive`].
    pub(crate) fn on_alive(&mut self, peer: &PeerId) {
        self.members.on_alive(peer);
    }

    /// Takes the number of doubts that have turned out to be needless since the last call.
    pub(crate) fn take_false_suspicions(&mut self) -> u8 {
        self.members.take_false_suspicions()
    }

    /// Takes the neighbours that have to be pinged. See [`Members::take_doubted_neighbours`].
    pub(crate) fn take_doubted_neighbours(&mut self) -> Vec<PeerId> {
        self.members.take_doubted_neighbours()
    }

    /// Sets the least time that members with a pulse get to answer, and slows this node's own answers to
    /// match: with a `patience` of three times `--offline-after`, they become three times rarer.
    pub(crate) fn set_patience(&mut self, patience: OfflineAfter) {
        let factor = patience.seconds() / self.offline_after.unwrap_or(patience).seconds();
        self.members.set_patience(patience);
        self.announcer.slow_down(factor.into());
    }

    /// Draws whether this node is among the few members that answer. In a small room all are.
    fn is_chosen_to_answer(&self) -> bool {
        fastrand::f64() < answer_chance(self.members.len())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use warren_gossip::internal::spans::SequenceNumber;
    use warren_model::envelope::Body;

    use super::*;

    const NOON_MS: u64 = 1_790_000_000_000;

    /// Returns a room in which this node has just announced itself.
    fn announced(offline_after: Option<OfflineAfter>, now: Instant) -> Presence {
        let mut presence = Presence::new(offline_after, now);
        presence.on_announced(now);
        presence
    }

    /// Adds a member that is no neighbour, by its announcement at [`NOON_MS`].
    fn add_member(presence: &mut Presence, now: Instant) -> PeerId {
        let time = Timestamp::from_ms(NOON_MS);
        let envelope = Envelope {
            author: PeerId::random(),
            room: "den".parse().expect("a name"),
            nick: "bob".parse().expect("a nickname"),
            time,
            header: SequenceNumber { run: time.bits(), number: 0 }.into(),
            body: Body::Here(Vec::new(), Vec::new()),
        };
        let sign = Sign { nick: &envelope.nick, is_chat: false, from: Ipv4Addr::LOCALHOST.into() };
        presence.on_message(envelope.author, sign, now);
        presence.on_announcement(&envelope, time);
        envelope.author
    }

    #[test]
    fn a_new_neighbour_is_answered_as_soon_as_the_interval_allows() {
        let now = Instant::now();
        let mut presence = announced(None, now);
        assert_eq!(presence.announcer().due(), now + limits::PRESENCE_REPEAT);
        assert_eq!(presence.on_neighbour(PeerId::random(), false, now), Neighbour::New);
        assert_eq!(presence.announcer().due(), now + limits::PRESENCE_INTERVAL);
    }

    #[test]
    fn a_known_member_is_spare_and_gets_no_answer_once_there_are_enough_neighbours() {
        let now = Instant::now();
        let mut presence = announced(None, now);
        let peer = add_member(&mut presence, now);
        assert_eq!(presence.on_neighbour(peer, false, now), Neighbour::Known);
        for _ in 0..ROOM_LINKS {
            presence.add_neighbour(PeerId::random(), false, now);
        }
        presence.on_announced(now);
        assert_eq!(presence.on_neighbour(peer, false, now), Neighbour::Spare);
        assert_eq!(presence.announcer().due(), now + limits::PRESENCE_REPEAT);
    }

    #[test]
    fn a_sender_is_forgotten_when_it_begins_to_read_or_has_left() {
        let now = Instant::now();
        let mut presence = Presence::new(None, now);
        let [first, second] = [PeerId::random(), PeerId::random()];
        presence.add_neighbour(first, true, now);
        presence.add_neighbour(second, true, now);
        assert_eq!(presence.senders(), [first, second]);
        assert!(!presence.on_disconnected(&first, true, now), "another neighbour is left");
        presence.add_neighbour(second, false, now);
        assert!(presence.senders().is_empty());
        assert!(presence.on_disconnected(&second, true, now));
    }

    #[test]
    fn only_a_recent_mark_of_an_unmuted_author_makes_a_silent_member_fail() {
        let now = Instant::now();
        let asked = Timestamp::from_ms(NOON_MS + 1000);
        let much_later = asked.ahead(2 * limits::MISSING_QUESTION_MAX_AGE);
        for (is_muted, time, fails) in
            [(false, asked, true), (true, asked, false), (false, much_later, false)]
        {
            let mut presence = announced(None, now);
            let member = add_member(&mut presence, now);
            let mark = MissingMark { author: &PeerId::random(), time: asked, missing: &[member], is_muted };
            presence.on_missing_mark(&mark, &PeerId::random(), time, now);
            assert_eq!(presence.next_failed(now), None, "the member has time to answer");
            assert_eq!(presence.next_failed(now + limits::MISSING_ANSWER_TIMEOUT), fails.then_some(member));
        }
    }

    #[test]
    fn a_mark_that_misses_this_node_is_answered_even_if_its_author_is_muted() {
        let now = Instant::now();
        let local = PeerId::random();
        let time = Timestamp::from_ms(NOON_MS);
        let mut presence = announced(None, now);
        let mark = MissingMark { author: &PeerId::random(), time, missing: &[local], is_muted: true };
        presence.on_missing_mark(&mark, &local, time, now);
        assert_eq!(presence.announcer().due(), now + limits::MISSING_ANSWER_INTERVAL);
    }

    #[test]
    fn a_node_with_a_pulse_stays_silent_after_its_last_member_has_failed() {
        let now = Instant::now();
        for (offline_after, is_due) in [(OfflineAfter::new(5), false), (None, true)] {
            let mut presence = Presence::new(offline_after, now);
            presence.on_failed_removed(now);
            assert_eq!(presence.announcer().is_due(now), is_due);
        }
    }

    #[test]
    fn typing_that_is_not_sent_does_not_delay_the_next_mark() {
        let now = Instant::now();
        let mut presence = Presence::new(None, now);
        let half = TYPING_SEND_INTERVAL / 2;
        assert_eq!(
            [0, 1, 2, 3].map(|step| presence.on_own_typing(now + half * step)),
            [true, false, true, false]
        );
    }
}
