//! Schedules the questions with which this node asks peers for the latest notice of a private room, and
//! decides how long answers are awaited. It does no I/O and takes the time as an argument.
//!
//! Each question needs a stream. A peer serves only [`STREAMS_PER_PEER`] of them at once, and closes a
//! connection on which streams are opened too fast. So each peer has a queue, which is processed within both
//! limits.
//!
//! A busy peer closes the stream, and so does a peer that does not know the room. So an unanswered question
//! is repeated when the queue is empty, if that peer has answered another question meanwhile.

use std::{
    collections::VecDeque,
    mem,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::{
    flat::FlatMap,
    rate_limit::{Bucket, Rate},
};
use warren_model::{
    Room,
    limits::{DHT_QUERY_BURST, ROOMS},
};
use warren_net::internal::{
    connections::table::PendingPeer,
    limits::STREAMS_PER_PEER,
    transport::limits::{STREAM_BURST, STREAM_INTERVAL},
};

use crate::{
    known::KnownRoom,
    limits::{NOTICE_SETTLE, NOTICE_TIMEOUT},
};

/// Maximum burst of questions, and so of streams, that this node sends to one peer. The peer closes the
/// connection above [`STREAM_BURST`] streams. The DHT needs some of those, and each room needs one to compare
/// histories.
const QUESTION_BURST: u32 = 32;

/// Interval between questions to one peer once the burst is spent. Half of the streams that a peer accepts
/// are left for other protocols.
const QUESTION_INTERVAL: Duration = STREAM_INTERVAL.saturating_mul(2);

const _: () = assert!((QUESTION_BURST + 2 * DHT_QUERY_BURST) as usize + ROOMS < STREAM_BURST as usize);

/// Rate limit for the questions to one peer.
const QUESTION_RATE: Rate = Rate { burst: QUESTION_BURST, interval: QUESTION_INTERVAL };

/// The queued and running questions to all peers.
#[derive(Default)]
pub(super) struct Questions {
    /// The connected peers that speak the protocol, each with its questions.
    queues: FlatMap<PeerId, Queue>,
    /// The peers that may be connected soon.
    pub(super) pending_peers: Vec<PendingPeer>,
}

/// How a question has ended.
#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Answered,
    /// The peer has closed the stream without an answer, and the question is worth repeating.
    ClosedByPeer,
    /// The peer was silent, or the stream broke.
    Failed,
    /// There is no reason to ask again.
    Abandoned,
}

/// The questions to one peer, each stored as the room that it is about. Only `running` may have a room twice.
#[derive(Default)]
struct Queue {
    waiting: VecDeque<Room>,
    /// Number of rooms at the front of `waiting` that take priority over the questions to other peers.
    urgent_count: usize,
    running: Vec<Room>,
    /// The rooms without an answer since the queue was last empty, whether the peer closed the stream or the
    /// question failed. They are repeated once the queue is empty, if `has_answered` is set.
    unanswered: Vec<Room>,
    /// Whether the peer has answered any question since the queue was last empty.
    has_answered: bool,
    /// The rooms whose questions have ended with `Outcome::Failed`. They stay here when the queue becomes
    /// empty, for [`Questions::repeat_failed`].
    failed: Vec<Room>,
    /// The token bucket for `QUESTION_RATE`.
    bucket: Option<Bucket>,
}

impl Questions {
    /// Adds a connected peer, and returns whether it is new.
    pub(super) fn on_peer(&mut self, peer: PeerId) -> bool {
        let is_new = !self.queues.contains_key(&peer);
        self.queues.get_or_insert(peer, Queue::default());
        is_new
    }

    pub(super) fn has(&self, peer: &PeerId) -> bool {
        self.queues.contains_key(peer)
    }

    pub(super) fn on_disconnected(&mut self, peer: &PeerId) {
        self.queues.remove(peer);
    }

    /// Appends a question to a peer's queue.
    pub(super) fn ask(&mut self, peer: &PeerId, room: &Room) {
        if let Some(queue) = self.queues.get_mut(peer) {
            queue.push(room);
        }
    }

    /// Asks a random peer.
    pub(super) fn ask_any(&mut self, room: &Room) {
        let any = fastrand::usize(..self.queues.len().max(1));
        if let Some(queue) = self.queues.values_mut().nth(any) {
            queue.push(room);
        }
    }

    /// Asks all peers except `except`. The questions to members take priority.
    pub(super) fn ask_all(
        &mut self,
        room: &Room,
        except: Option<&PeerId>,
        is_member: impl Fn(&PeerId) -> bool,
    ) {
        for (peer, queue) in self.queues.iter_mut().filter(|(peer, _)| Some(*peer) != except) {
            queue.push(room);
            // Move a member's question to the end of the urgent ones, unless it is among them already.
            if let Some(position) = queue.waiting.iter().position(|other| other == room)
                && position >= queue.urgent_count
                && is_member(peer)
            {
                queue.waiting.swap(position, queue.urgent_count);
                queue.urgent_count += 1;
            }
        }
    }

    /// Queues the failed questions again.
    pub(super) fn repeat_failed(&mut self) {
        for queue in self.queues.values_mut() {
            for room in &mem::take(&mut queue.failed) {
                queue.push(room);
            }
        }
    }

    /// Returns when a room's key counts as confirmed, if no further peer answers until then. After one peer
    /// has proved that it has the same key, this node waits for others that may know a later key. Returns
    /// `None` if no peer has proved the key.
    pub(super) fn confirmation_time(&self, room: &Room, known: &KnownRoom) -> Option<Instant> {
        let proven = known.proven.as_ref()?;
        // The wait is the longest that any peer deserves. A peer that is online and probably has the notice
        // gets `NOTICE_TIMEOUT`, and the others only the short `NOTICE_SETTLE`.
        let mut max_wait = Duration::ZERO;
        for (peer, queue) in self.queues.iter() {
            if queue.awaits_answer(room) && !proven.answered.contains(peer) {
                max_wait =
                    max_wait.max(if known.may_have_notice(peer) { NOTICE_TIMEOUT } else { NOTICE_SETTLE });
            }
        }
        for pending in self.pending_peers.iter().filter(|pending| known.may_have_notice(&pending.peer)) {
            // `hurried_at` is when a dial began whose back-off was cut short for the sake of a key. If that
            // was after the proof, the short wait counts from then.
            let delay =
                pending.hurried_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(proven.at));
            max_wait = max_wait.max(if pending.is_online { NOTICE_TIMEOUT } else { delay + NOTICE_SETTLE });
        }
        Some(proven.at + max_wait.min(NOTICE_TIMEOUT))
    }

    /// Returns when [`Self::next`] will have a question.
    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        self.queues.values().filter_map(|queue| queue.next_question_time(now)).min()
    }

    /// Returns the next question, which counts as running until [`Self::on_end`]. Peers with urgent questions
    /// come first. Among equals, peers that have failed come last, and ties are broken at random.
    pub(super) fn next(&mut self, now: Instant) -> Option<(PeerId, Room)> {
        let due = self.queues.iter_mut().filter(|(_, queue)| queue.next_question_time(now) == Some(now));
        let (peer, queue) = due.min_by_key(|(_, queue)| {
            let can_wait = queue.urgent_count == 0;
            let has_failed = !queue.failed.is_empty();
            (can_wait, has_failed, fastrand::u16(..))
        })?;
        let room = queue.waiting.pop_front()?;
        queue.urgent_count = queue.urgent_count.saturating_sub(1);
        queue.bucket = QUESTION_RATE.after_taking(queue.bucket, now);
        queue.running.push(room.clone());
        Some((*peer, room))
    }

    /// Records how a running question has ended. Once the queue is empty, this repeats the unanswered
    /// questions if the peer has answered any other.
    pub(super) fn on_end(&mut self, peer: &PeerId, room: &Room, outcome: Outcome) {
        let Some(queue) = self.queues.get_mut(peer) else { return };
        // The question may have been asked on an earlier connection.
        let Some(at) = queue.running.iter().position(|other| other == room) else { return };
        let room = queue.running.remove(at);
        queue.unanswered.retain(|other| *other != room);
        queue.failed.retain(|other| *other != room);
        match outcome {
            Outcome::Answered => queue.has_answered = true,
            Outcome::ClosedByPeer => queue.unanswered.push(room),
            // A busy peer may have closed the stream before the question was written.
            Outcome::Failed => {
                queue.unanswered.push(room.clone());
                queue.failed.push(room);
            }
            Outcome::Abandoned => {}
        }
        if queue.running.is_empty() && queue.waiting.is_empty() {
            let unanswered = mem::take(&mut queue.unanswered);
            if mem::take(&mut queue.has_answered) {
                queue.waiting = unanswered.into();
            }
        }
    }
}

impl Queue {
    /// Whether the peer may still answer for a room.
    fn awaits_answer(&self, room: &Room) -> bool {
        self.running.contains(room) || self.waiting.contains(room)
    }

    fn push(&mut self, room: &Room) {
        if !self.waiting.contains(room) {
            self.waiting.push_back(room.clone());
        }
    }

    /// Returns when the peer may be asked, which is `now` at the earliest. Returns `None` if no question
    /// waits, or if a running one has to end first.
    fn next_question_time(&self, now: Instant) -> Option<Instant> {
        let may_ask = !self.waiting.is_empty() && self.running.len() < STREAMS_PER_PEER;
        may_ask.then(|| QUESTION_RATE.next_token(self.bucket, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(number: usize) -> Room {
        format!("r{number}").parse().expect("a room")
    }

    /// One peer, which is to be asked for so many rooms.
    fn asking(rooms: usize) -> (Questions, PeerId) {
        let (mut questions, peer) = (Questions::default(), PeerId::random());
        questions.on_peer(peer);
        (0..rooms).for_each(|number| questions.ask(&peer, &room(number)));
        (questions, peer)
    }

    /// Ends each question at once. Returns the rooms that were asked for, and how long that took.
    fn work_off(
        questions: &mut Questions,
        mut outcome: impl FnMut(&Room) -> Outcome,
    ) -> (Vec<Room>, Duration) {
        let start = Instant::now();
        let (mut asked, mut now) = (Vec::new(), start);
        while let Some(due) = questions.next_timeout(now) {
            now = due;
            let (peer, room) = questions.next(now).expect("it is due");
            questions.on_end(&peer, &room, outcome(&room));
            asked.push(room);
        }
        (asked, now - start)
    }

    #[test]
    fn a_peer_gets_no_more_questions_at_once_than_it_serves_and_holds_up_no_other() {
        let ((mut questions, silent), now) = (asking(ROOMS), Instant::now());
        assert_eq!(std::iter::from_fn(|| questions.next(now)).count(), STREAMS_PER_PEER);
        assert_eq!(questions.next_timeout(now), None);
        let other = PeerId::random();
        questions.on_peer(other);
        questions.ask_all(&room(9), None, |peer| *peer == silent);
        assert_eq!(questions.next(now), Some((other, room(9))));
        questions.on_end(&silent, &room(0), Outcome::Failed);
        assert_eq!(questions.next(now), Some((silent, room(9))), "it is a member there");
    }

    #[test]
    fn questions_beyond_the_burst_are_paced() {
        let (asked, time) = work_off(&mut asking(ROOMS).0, |_| Outcome::Answered);
        assert_eq!(asked.len(), ROOMS);
        assert_eq!(time, QUESTION_RATE.interval * (ROOMS as u32 - QUESTION_RATE.burst));
    }

    #[test]
    fn only_a_peer_that_answers_some_questions_is_asked_the_others_again() {
        let (asked, _) = work_off(&mut asking(2).0, |_| Outcome::ClosedByPeer);
        assert_eq!(asked, [0, 1].map(room));
        let knows_one =
            |asked: &Room| if *asked == room(1) { Outcome::Answered } else { Outcome::ClosedByPeer };
        assert_eq!(work_off(&mut asking(3).0, knows_one).0, [0, 1, 2, 0, 2].map(room));
    }

    #[test]
    fn what_has_failed_is_repeated_until_the_peer_is_gone() {
        let (mut questions, peer) = asking(1);
        let awaits_answer =
            |questions: &Questions| questions.queues.values().any(|queue| queue.awaits_answer(&room(0)));
        work_off(&mut questions, |_| Outcome::Failed);
        assert!(!awaits_answer(&questions));
        questions.repeat_failed();
        assert!(awaits_answer(&questions));
        questions.on_disconnected(&peer);
        assert!(!awaits_answer(&questions));
    }
}
