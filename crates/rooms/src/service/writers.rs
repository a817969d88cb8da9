//! Finds the version that a new retained value has to exceed in order to replace the room's current value.
//! `Sending` asks before it sends such a value. If this node has not yet fetched the room's values, it first
//! asks some neighbours for the subject's version, which is an inquiry.

use std::{
    io,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_gossip::internal::Router;
use warren_history::{Inquiries, Question, Step, limits};
use warren_model::{Content, Room, Version};

use super::shared::Shared;

/// Maximum number of neighbours that a node asks for a subject's version before it writes a retained value.
/// Several neighbours are asked, since some may have just started themselves.
const INQUIRY_PEERS: usize = 8;

/// How long the value waits for the other answers after the first one.
const INQUIRY_GRACE: Duration = Duration::from_millis(500);

/// How long the answers also apply to further values of the subject, so that values which are piped in line
/// by line do not each wait for answers.
const INQUIRY_VALID: Duration = limits::INQUIRY_PATIENCE.saturating_add(INQUIRY_GRACE);

/// How long a neighbour that gave no answer is not asked again, so that it does not delay each value.
const INQUIRY_PAUSE: Duration = Duration::from_secs(60);

/// This node's knowledge of the versions of retained values, for each joined room.
pub(super) struct VersionLookups {
    rooms: FlatMap<Room, Box<VersionLookup>>,
    /// The streams on which versions are asked for.
    inquiries: Inquiries,
}

/// Finds the version that a retained value of this node has to exceed, in one room.
#[derive(Default)]
struct VersionLookup {
    /// The version that the value which is being sent has to exceed.
    version_to_exceed: Version,
    /// Since when this node has had neighbours in the room. `None` while it is alone.
    connected_since: Option<Instant>,
    /// Whether this node has fetched the neighbours' retained values since `connected_since`, and so needs no
    /// inquiry.
    has_fetched_values: bool,
    /// The latest inquiry.
    inquiry: Option<Inquiry>,
    /// Neighbours that gave no answer, and until when they are not asked again.
    silent_peers: Vec<(PeerId, Instant)>,
}

/// A question to some neighbours for the version of one subject's retained value.
struct Inquiry {
    /// The hash of the subject.
    subject: u64,
    began: Instant,
    /// The neighbours that have yet to answer. The wait for them ends at `until`.
    awaited: Vec<PeerId>,
    until: Instant,
    /// The greatest version among the answers so far.
    version: Version,
}

impl VersionLookups {
    pub(super) fn new(inquiries: Inquiries) -> Self {
        VersionLookups { rooms: FlatMap::default(), inquiries }
    }

    pub(super) fn on_joined(&mut self, room: &Room) {
        self.rooms.insert(room.clone(), Box::default());
    }

    pub(super) fn on_left(&mut self, room: &Room) {
        self.rooms.remove(room);
    }

    /// Returns the version that the value which is being sent has to exceed.
    pub(super) fn version_to_exceed(&self, room: &Room) -> Version {
        self.rooms.get(room).map_or_else(Version::default, |lookup| lookup.version_to_exceed)
    }

    /// Whether this node had no neighbour to learn values from at the latest [`Self::review`].
    pub(super) fn is_alone(&self, room: &Room) -> bool {
        self.rooms.get(room).is_none_or(|lookup| lookup.connected_since.is_none())
    }

    /// Updates [`Self::version_to_exceed`] for a message. Returns whether the message has to wait for the
    /// neighbours' answers.
    pub(super) fn awaits_version(&mut self, room: &Room, content: &Content, shared: &Shared) -> bool {
        let Some(data) = content.data().filter(|data| data.is_retained) else { return false };
        let subject = data.subject.hash();
        self.inquire(room, subject, shared);
        let Some(lookup) = self.rooms.get_mut(room) else { return false };
        lookup.version_to_exceed = shared.log.history().version(room, subject);
        let Some(inquiry) = lookup.inquiry.as_ref().filter(|inquiry| inquiry.subject == subject) else {
            return false;
        };
        lookup.version_to_exceed = lookup.version_to_exceed.max(inquiry.version);
        !inquiry.awaited.is_empty()
    }

    /// Asks some neighbours for a subject's version, unless this node has fetched their values or has just
    /// asked.
    fn inquire(&mut self, room: &Room, subject: u64, shared: &Shared) {
        let Some(state) = shared.membership.joined().get(room) else { return };
        let Some(lookup) = self.rooms.get_mut(room) else { return };
        let now = shared.clocks.now();
        let until = now + limits::INQUIRY_PATIENCE;
        let is_recent = |inquiry: &Inquiry| inquiry.subject == subject && now < inquiry.began + INQUIRY_VALID;
        if lookup.has_fetched_values || lookup.inquiry.as_ref().is_some_and(is_recent) {
            return;
        }
        lookup.silent_peers.retain(|(_, until)| now < *until);
        let may_know = |peer: &PeerId| {
            !state.is_sender(peer) && lookup.silent_peers.iter().all(|(other, _)| other != peer)
        };
        let peers: Vec<_> =
            state.members().iter_neighbours().copied().filter(may_know).take(INQUIRY_PEERS).collect();
        if peers.is_empty() {
            return;
        }
        let Some(topic) = shared.membership.privacy().topic(room) else { return };
        lookup.inquiry =
            Some(Inquiry { subject, began: now, awaited: peers.clone(), until, version: Version(0) });
        for peer in peers {
            // The proof shows the neighbour that this node may share the room's messages.
            let proof = shared.membership.pass(room, &peer).proof().to_vec();
            self.inquiries.ask(peer, Question { room: topic.as_str().into(), subject, proof });
        }
    }

    /// Waits for a neighbour's question or answer.
    pub(super) async fn inquiry_arrived(&mut self) {
        self.inquiries.wait().await;
    }

    /// Handles a neighbour's question or answer, if one has come. `waiting` is the room of the messages that
    /// this node is trying to send. Returns whether an answer has come, so that sending is worth another try.
    pub(super) fn handle_inquiry_event(&mut self, waiting: Option<&Room>, shared: &Shared) -> bool {
        match self.inquiries.step.take() {
            Some(Step::Asked(caller, Question { room: topic, subject, proof }, stream)) => {
                let room = shared.membership.room_names().iter().find(|room| {
                    shared.membership.wire_name(room).is_some_and(|name| name.as_str() == topic)
                        && shared.membership.pass(room, &caller.peer).accepts(&proof)
                });
                let version = room.map(|room| shared.log.history().version(room, subject));
                self.inquiries.answer(caller, stream, version.unwrap_or_default());
            }
            Some(Step::Answered(peer, subject, answer)) => {
                // A version that is impossibly far ahead of the clock is void, and counts as 0.
                let answer = answer.map(|version| version.unless_void(shared.log.history().now));
                if let Some(lookup) = waiting.and_then(|room| self.rooms.get_mut(room)) {
                    lookup.on_answer(peer, subject, answer, shared.clocks.now());
                    return true;
                }
            }
            None => {}
        }
        false
    }

    /// Updates whether this node has fetched its neighbours' values. Returns whether the values that it wrote
    /// while alone have to be checked, because the fetch is done or the last neighbour has just left.
    pub(super) fn review(&mut self, room: &Room, mesh: &Router, shared: &Shared) -> bool {
        let Some(lookup) = self.rooms.get_mut(room) else { return false };
        let Some(state) = shared.log.logged(room) else { return false };
        let has_receiver =
            || shared.membership.topic_of(room).is_some_and(|topic| mesh.receivers(topic).next().is_some());
        // Values can be learnt from a neighbour that does more than send, or from a keeper. In a room with a
        // keeper, any peer that receives the room's topic counts.
        let has_peer = shared.membership.receiving_neighbours(room) > 0
            || (shared.membership.has_keeper(room) && has_receiver());
        let has_lost_peers = !has_peer && lookup.connected_since.is_some();
        let now = shared.clocks.now();
        if !has_peer {
            lookup.connected_since = None;
            lookup.has_fetched_values = false;
            return has_lost_peers;
        }
        let connected_since = *lookup.connected_since.get_or_insert(now);
        // The values count as fetched once this node has compared its history with a neighbour's, and either
        // no further comparison is running or planned, or `HISTORY_TIMEOUT` has passed. They stay so until
        // the node is alone again.
        if !lookup.has_fetched_values {
            let has_compared =
                state.wants_history && shared.log.history().is_on() && state.order.is_settled();
            let has_waited_enough = now >= connected_since + limits::HISTORY_TIMEOUT;
            lookup.has_fetched_values =
                has_compared && (!shared.exchanges.schedule.has_work(room) || has_waited_enough);
        }
        lookup.has_fetched_values
    }

    /// Gives up an inquiry whose time is over. Returns whether there was one.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        self.rooms.values_mut().any(|lookup| lookup.expire(now))
    }

    /// Returns when [`Self::expire`] has something to do.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let inquiries = self.rooms.values().filter_map(|lookup| lookup.inquiry.as_ref());
        inquiries.filter(|inquiry| !inquiry.awaited.is_empty()).map(|inquiry| inquiry.until).min()
    }
}

impl VersionLookup {
    fn on_answer(&mut self, peer: PeerId, subject: u64, answer: io::Result<Version>, now: Instant) {
        let is_match = |inquiry: &&mut Inquiry| inquiry.subject == subject && inquiry.awaited.contains(&peer);
        let Some(inquiry) = self.inquiry.as_mut().filter(is_match) else { return };
        inquiry.awaited.retain(|other| *other != peer);
        match answer.map_err(|e| e.kind()) {
            Ok(version) => {
                inquiry.version = inquiry.version.max(version);
                inquiry.until = inquiry.until.min(now + INQUIRY_GRACE);
            }
            Err(io::ErrorKind::Unsupported | io::ErrorKind::TimedOut) => {
                self.silent_peers.push((peer, now + INQUIRY_PAUSE));
            }
            // The peer was busy or its connection has closed, so it may be asked again at once.
            Err(_) => {}
        }
    }

    /// Gives up the inquiry if its time is over and answers are missing. Returns whether that was so.
    fn expire(&mut self, now: Instant) -> bool {
        let is_overdue = |inquiry: &&mut Inquiry| inquiry.until <= now && !inquiry.awaited.is_empty();
        let Some(inquiry) = self.inquiry.as_mut().filter(is_overdue) else { return false };
        while let Some(peer) = inquiry.awaited.pop() {
            self.silent_peers.push((peer, now + INQUIRY_PAUSE));
        }
        true
    }
}
