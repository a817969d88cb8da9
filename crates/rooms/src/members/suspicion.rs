//! Detects members that have failed without a goodbye. It does no I/O and takes the time as an argument.
//!
//! A node that loses a neighbour (in a large room: a neighbour in its gossip mesh) *suspects* that member,
//! and sends the room a question about it. The member is removed unless it answers with an announcement. So a
//! quiet room has no traffic for this, and a question about a live member achieves nothing.
//!
//! A member with a pulse, which means that it sends heartbeats, has less time to
//! answer, and can be suspected even while it is connected.
//!
//! A member that can send but not receive misses heartbeats, and so asks the room about neighbours that are
//! alive. Each of those neighbours pings the member, and suspects it if the ping gets no answer.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_gossip::internal::limits::DEAD_LINK;
use warren_model::{OfflineAfter, Timestamp, limits::PRESENCE_ADDRESSES};

use super::{Member, Members};
use crate::limits;

/// Minimum delay before the room is asked about a lost member. A random delay of up to twice this is added.
/// Meanwhile the member may return, or another member may ask.
const MISSING_DELAY: Duration = Duration::from_secs(1);

/// How long the messages of a failed member, other than announcements, do not make it a member again. A node
/// that receives nothing can keep sending until its connections time out.
const FAILURE_MEMORY: Duration = DEAD_LINK;

/// Maximum number of failed members that are remembered. It bounds the memory that made-up members can take.
const FAILURES_REMEMBERED: usize = 32;

/// The state of failure detection in one room.
#[derive(Default)]
pub(super) struct Suspicions {
    open: Vec<Suspicion>,
    /// When a suspected member was last removed.
    last_removal: Option<Instant>,
    /// Whether members may have been removed only because this node itself was cut off.
    was_cut_off: bool,
    /// The current minimum `--offline-after` (how soon a failure is to be detected) for members with a pulse.
    /// It grows while the room is overloaded.
    patience: Option<OfflineAfter>,
    /// Number of suspicions that have proved false since [`Members::take_false_suspicions`].
    false_suspicions: u8,
    /// The neighbours to ping. All have a pulse, since no other neighbour is ever suspected.
    to_ping: Vec<PeerId>,
    /// The author of the latest question about a member that proved alive, unless that was this node.
    last_false_accuser: Option<PeerId>,
    /// The members with a pulse that have failed recently, each with the time of its failure, oldest first.
    failed: Vec<(PeerId, Instant)>,
}

/// One suspected member.
struct Suspicion {
    peer: PeerId,
    /// [`Member::last_announcement`] when the suspicion began.
    last_announcement: Timestamp,
    /// When the member is removed unless it answers.
    deadline: Instant,
    /// When this node next asks the room about the member. It asks twice, since the room may still be
    /// partitioned at the first question.
    ask_at: Option<Instant>,
    /// Whether any node has asked about the member. The first question sets the deadline.
    is_asked: bool,
    /// The member that has asked first, unless that was this node.
    asker: Option<PeerId>,
}

impl Member {
    /// Whether the member is expected to answer questions about it.
    fn answers_questions(&self) -> bool {
        self.last_announcement != Timestamp::default() || self.pulse.is_some()
    }

    /// Whether the member can be suspected. A neighbour without a pulse cannot: its connection shows when it
    /// is gone.
    fn may_be_suspected(&self) -> bool {
        !self.is_neighbour || self.pulse.is_some()
    }

    /// Returns how long the member has to answer a question. `patience` is the room's current minimum
    /// `--offline-after`.
    fn answer_timeout(&self, patience: Option<OfflineAfter>) -> Duration {
        match self.pulse {
            Some(pulse) => patience.unwrap_or(pulse).max(pulse).answer(),
            None => limits::MISSING_ANSWER_TIMEOUT,
        }
    }
}

impl Suspicion {
    /// Whether the member has shown no sign of life since the suspicion began. This is checked lazily, so
    /// that it adds no cost to each message.
    fn still_applies(&self, member: &Member) -> bool {
        let has_announced = member.last_announcement != self.last_announcement;
        // For a member that does not answer questions, any message counts as a sign of life. The suspicion
        // began `MISSING_ANSWER_TIMEOUT` before its deadline, so this tests whether one has arrived since.
        let has_other_sign_of_life = !member.answers_questions()
            && member.last_message + limits::MISSING_ANSWER_TIMEOUT > self.deadline;
        member.may_be_suspected() && !has_announced && !has_other_sign_of_life
    }
}

impl Members {
    /// Records the skew between a member's announced `time` and this node's time `own_time`. A small
    /// difference is ignored, since it may be transit time.
    pub(crate) fn compare_clock(&mut self, peer: &PeerId, time: Timestamp, own_time: Timestamp) {
        let skew = if time.is_near(own_time, limits::MISSING_QUESTION_MAX_AGE) {
            0
        } else {
            time.bits().wrapping_sub(own_time.bits())
        };
        if let Some(member) = self.by_peer.get_mut(peer) {
            member.skew = skew;
        }
    }

    /// Converts a time by a member's clock to this node's clock.
    pub(crate) fn to_own_clock(&self, peer: &PeerId, time: Timestamp) -> Timestamp {
        Timestamp::from_bits(time.bits().wrapping_sub(self.by_peer.get(peer).map_or(0, |member| member.skew)))
    }

    /// Handles a member's announcement, which clears any suspicion of it.
    pub fn announced(&mut self, peer: &PeerId, time: Timestamp, pulse: Option<OfflineAfter>) {
        let Some(member) = self.by_peer.get_mut(peer) else { return };
        let suspicions = &mut self.suspicions;
        suspicions.failed.retain(|(failed, _)| failed != peer);
        let answered_suspicion = suspicions.open.iter().find(|suspicion| {
            suspicion.peer == *peer && suspicion.is_asked && suspicion.still_applies(member)
        });
        let answers_question = answered_suspicion.is_some();
        // A member that receives nothing asks about all others. That is no sign of an overloaded room, so its
        // questions count only once.
        let asker = answered_suspicion.and_then(|suspicion| suspicion.asker);
        let is_same_accuser = asker.is_some() && asker == suspicions.last_false_accuser;
        if answers_question {
            suspicions.last_false_accuser = asker;
        }
        // If this is the first announcement of a member that joined just after a removal, it is most likely
        // the removed member, so that suspicion was false too.
        let is_back_after_removal = !member.answers_questions()
            && suspicions.last_removal.is_some_and(|removed_at| member.joined_at < removed_at + DEAD_LINK);
        if (answers_question && !is_same_accuser) || is_back_after_removal {
            suspicions.false_suspicions = suspicions.false_suspicions.saturating_add(1);
        }
        // If one answer arrives in an overloaded room, others may still be on their way, so all suspicions
        // get more time.
        let is_room_overloaded = member.pulse.is_some() && suspicions.patience > member.pulse;
        if answers_question && is_room_overloaded {
            let deadline = member.last_message + member.answer_timeout(suspicions.patience);
            for suspicion in &mut suspicions.open {
                suspicion.deadline = suspicion.deadline.max(deadline);
            }
        }
        member.last_announcement = time;
        member.pulse = pulse;
    }

    pub fn has_pulse(&self, peer: &PeerId) -> bool {
        self.by_peer.get(peer).is_some_and(|member| member.pulse.is_some())
    }

    /// Suspects a member whose heartbeat, or whose answer to a ping, has not arrived. If all neighbours are
    /// then suspected, this node may be cut off, and suspects all other members too.
    pub fn on_silent(&mut self, silent: &PeerId, now: Instant) {
        if !self.has_pulse(silent) {
            return;
        }
        let is_cut_off = self.iter_neighbours().all(|peer| {
            peer == silent || self.suspicions.open.iter().any(|suspicion| suspicion.peer == *peer)
        });
        for (peer, member) in self.by_peer.iter().filter(|(peer, _)| is_cut_off || *peer == silent) {
            let asks_room = true;
            self.suspicions.add(peer, member, now, asks_room);
        }
    }

    /// Clears the suspicion of a neighbour that has answered this node directly.
    pub fn on_alive(&mut self, peer: &PeerId) {
        self.suspicions.open.retain(|suspicion| suspicion.peer != *peer);
    }

    /// Handles a member's question about this node. The asker may be unable to receive, so it is pinged if it
    /// is a neighbour with a pulse.
    pub(crate) fn on_suspected_by(&mut self, asker: &PeerId) {
        if self.is_neighbour(asker) && self.has_pulse(asker) && !self.suspicions.to_ping.contains(asker) {
            self.suspicions.to_ping.push(*asker);
        }
    }

    /// Whether a peer has failed so recently that only an announcement makes it a member again. Another
    /// message does not prove that the peer can receive.
    pub(crate) fn has_just_failed(&self, peer: &PeerId, now: Instant) -> bool {
        self.suspicions.failed.iter().any(|(failed, time)| failed == peer && now < *time + FAILURE_MEMORY)
            && self.member(peer).is_none()
    }

    /// Returns the number of suspicions that have proved false since the last call.
    pub fn take_false_suspicions(&mut self) -> u8 {
        std::mem::take(&mut self.suspicions.false_suspicions)
    }

    /// Returns the minimum time between two answers of this node to questions about it.
    pub(crate) fn answer_pause(&self) -> Duration {
        self.suspicions.patience.map_or(limits::MISSING_ANSWER_INTERVAL, |patience| {
            patience.ping().min(limits::MISSING_ANSWER_INTERVAL)
        })
    }

    /// Sets the minimum `--offline-after` for members with a pulse. An increase also extends running
    /// suspicions.
    pub fn set_patience(&mut self, patience: OfflineAfter) {
        let before = self.suspicions.patience.replace(patience).unwrap_or(patience);
        let extension = patience.answer().saturating_sub(before.answer());
        for suspicion in &mut self.suspicions.open {
            suspicion.deadline += extension;
        }
    }

    /// Returns the neighbours to ping, and clears the list. These are the neighbours that have asked about
    /// this node, and those that the room was asked about, since a ping may clear the suspicion sooner than
    /// gossip.
    pub fn take_doubted_neighbours(&mut self) -> Vec<PeerId> {
        std::mem::take(&mut self.suspicions.to_ping)
    }

    /// Suspects a neighbour that has [disconnected](Self::disconnected). In a small room, it also suspects
    /// the members that are no neighbours, since they may have been reachable only through the lost one.
    ///
    /// A connection outside the gossip mesh was most likely closed on purpose, so its loss counts only in a
    /// small room. If its member is dead, the peers in that member's mesh ask about it. In a room with more
    /// than `WATCHED_MEMBERS` members, no loss counts.
    pub fn on_lost(&mut self, lost: &PeerId, was_in_mesh: bool, now: Instant) {
        let member_count = self.by_peer.len();
        let suspicions = &mut self.suspicions;
        let has_just_removed = suspicions.last_removal.is_some_and(|removed_at| now < removed_at + DEAD_LINK);
        suspicions.was_cut_off |= self.neighbours == 0 && has_just_removed;
        suspicions.open.retain(|suspicion| suspicion.peer != *lost);
        // Scales the delay of the question by a random factor from 1 to 3. The first member to ask then makes
        // the first question of the others unnecessary.
        let fiftieths = fastrand::u32(50..150);
        let max_members = if was_in_mesh { limits::WATCHED_MEMBERS } else { limits::FEW_MEMBERS };
        if member_count > max_members {
            return;
        }
        let is_small_room = member_count <= limits::FEW_MEMBERS;
        for (peer, member) in self.by_peer.iter().filter(|(_, member)| !member.is_neighbour) {
            let is_lost = peer == lost;
            let asks_room = member.answers_questions();
            if asks_room && (is_lost || is_small_room) {
                let delay = member.pulse.map_or(MISSING_DELAY, OfflineAfter::ping) / 50 * fiftieths;
                suspicions.add(peer, member, now + delay, asks_room);
            } else if is_lost && is_small_room {
                // The member would not answer a question, so only another message of its own can save it.
                suspicions.add(peer, member, now, asks_room);
            }
        }
    }

    /// Handles a question to the room about `peer`. `question` has the author and time of another member's
    /// question, or is `None` for this node's own. A question older than the peer's last announcement is
    /// ignored.
    pub fn on_asked(&mut self, peer: &PeerId, question: Option<(PeerId, Timestamp)>, now: Instant) {
        let (asker, asked_at) = question.unzip();
        // A neighbour's announcement may never have reached this node, although the asker has received it. So
        // a member that has not announced itself is assumed to have the room's pulse.
        let Some(member) = self.by_peer.get_mut(peer) else { return };
        if !member.answers_questions() {
            member.pulse = self.suspicions.patience;
        }
        let has_announced_since = asked_at.is_some_and(|asked_at| member.last_announcement >= asked_at);
        if !member.answers_questions() || has_announced_since {
            return;
        }
        let is_own_question = question.is_none();
        let answer_timeout = member.answer_timeout(self.suspicions.patience);
        // The room has just been asked, so a new suspicion needs no question of its own.
        let asks_room = false;
        let Some(suspicion) = self.suspicions.add(peer, member, now, asks_room) else { return };
        if !suspicion.is_asked {
            suspicion.is_asked = true;
            suspicion.asker = asker;
            suspicion.deadline = now + answer_timeout;
            // This node repeats its own question once, halfway to the deadline.
            suspicion.ask_at = is_own_question.then_some(now + answer_timeout / 2);
            if member.is_neighbour {
                self.suspicions.to_ping.push(*peer);
            }
        } else if is_own_question {
            suspicion.ask_at = None;
        }
    }

    /// Returns when the next question or deadline is due.
    pub(crate) fn next_suspicion_timeout(&self) -> Option<Instant> {
        self.suspicions
            .open
            .iter()
            .map(|suspicion| {
                suspicion.ask_at.map_or(suspicion.deadline, |ask_at| ask_at.min(suspicion.deadline))
            })
            .min()
    }

    /// Returns the members to ask the room about now. They are returned again after a delay, until they are
    /// passed to [`Self::on_asked`].
    pub(crate) fn take_due_questions(&mut self, now: Instant) -> Vec<PeerId> {
        let members = &self.by_peer;
        let suspicions = &mut self.suspicions.open;
        let mut peers = Vec::new();
        suspicions.retain(|suspicion| {
            members.get(&suspicion.peer).is_some_and(|member| suspicion.still_applies(member))
        });
        for suspicion in suspicions {
            // If this node was stalled past the deadline, it must first read the answers that have queued up.
            if let Some(pulse) = members.get(&suspicion.peer).and_then(|member| member.pulse)
                && now > suspicion.deadline + pulse.slack()
            {
                suspicion.deadline = now + pulse.answer();
            }
            // One question names at most as many members as an announcement has addresses.
            if suspicion.ask_at.is_some_and(|ask_at| ask_at <= now) && peers.len() < PRESENCE_ADDRESSES {
                peers.push(suspicion.peer);
                suspicion.ask_at = Some(now + MISSING_DELAY);
            }
        }
        peers
    }

    /// Returns a member whose time to answer is over. Call it after [`Self::take_due_questions`].
    pub(crate) fn next_gone(&mut self, now: Instant) -> Option<PeerId> {
        let suspicions = &mut self.suspicions;
        let at = suspicions.open.iter().position(|suspicion| suspicion.deadline <= now)?;
        suspicions.last_removal = Some(now);
        suspicions.was_cut_off |= self.neighbours == 0;
        let peer = suspicions.open.swap_remove(at).peer;
        if self.has_pulse(&peer) {
            if self.suspicions.failed.len() >= FAILURES_REMEMBERED {
                self.suspicions.failed.remove(0);
            }
            self.suspicions.failed.push((peer, now));
        }
        Some(peer)
    }

    /// Makes this node ask all members to announce themselves, after its own next announcement.
    pub(crate) fn set_cut_off(&mut self) {
        self.suspicions.was_cut_off = true;
    }

    /// Whether this node may have removed members only because it was cut off itself. Resets the flag.
    pub(crate) fn take_cut_off(&mut self) -> bool {
        std::mem::take(&mut self.suspicions.was_cut_off)
    }
}

impl Suspicions {
    /// Starts suspecting a member at `since`, unless it is suspected already, and returns the suspicion. If
    /// `asks_room`, this node asks the room at `since`. Returns `None` if the member cannot be suspected.
    fn add(
        &mut self,
        peer: &PeerId,
        member: &Member,
        since: Instant,
        asks_room: bool,
    ) -> Option<&mut Suspicion> {
        self.open.retain(|suspicion| suspicion.peer != *peer || suspicion.still_applies(member));
        if member.may_be_suspected() && self.open.iter().all(|suspicion| suspicion.peer != *peer) {
            let deadline = since + member.answer_timeout(self.patience);
            let ask_at = asks_room.then_some(since);
            self.open.push(Suspicion {
                peer: *peer,
                last_announcement: member.last_announcement,
                deadline,
                ask_at,
                is_asked: false,
                asker: None,
            });
        }
        self.open.iter_mut().find(|suspicion| suspicion.peer == *peer)
    }
}
