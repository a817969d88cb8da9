//! Chooses the next peer to dial among the *candidates*: the peers to which a connection is useful.
//!
//! The address book knows whether and where they can be dialled. This module does no I/O and takes the time
//! as an argument. The candidates are, in order of priority:
//! 1. members of rooms that have fewer than [`limits::ROOM_NEIGHBOURS`] neighbours, chosen at random, so that
//!    the connections of a room form a random graph, which stays connected;
//! 2. peers that were reported as members of a room at least [`limits::SILENT_CANDIDATE`] ago, but from which
//!    no message has arrived in that room: the room may be partitioned;
//! 3. peers of the local network, to find out their rooms;
//! 4. while a room has no neighbour, peers to which this node was connected before its restart, and permanent
//!    members that have said goodbye.

use std::time::{Duration, Instant};

use heapless::LinearMap;
use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::{Room, limits::ROOMS};
use warren_net::internal::connections::limits::SAVED_PEERS;

use crate::limits;

/// Maximum number of peers of the local network that a node connects to, whatever rooms they are in.
const LAN_PEERS: usize = 16;

/// Maximum number of peers of the local network that are remembered.
const LAN_KNOWN: usize = 256;

/// How long a peer of the local network that shares no room with this node is not dialled again.
const UNUSED_BACKOFF: Duration = Duration::from_secs(15 * 60);

/// The state of connections and rooms that [`Candidates`] reads.
pub(crate) trait ConnectionView {
    /// Whether a peer is connected.
    fn is_connected(&self, peer: &PeerId) -> bool;
    /// The number of connected peers.
    fn connected(&self) -> usize;
    /// Whether a peer can be dialled now.
    fn is_due(&self, peer: &PeerId) -> bool;
    /// When a peer can be dialled, if it has an address.
    fn due(&self, peer: &PeerId) -> Option<Instant>;
    /// The number of neighbours in a room of this node.
    fn neighbours(&self, room: &Room) -> usize;
    /// Whether a peer may soon be a neighbour in a room of this node: it is being dialled, or was connected
    /// less than [`limits::PENDING_NEIGHBOUR`] ago, and has not sent its subscriptions yet.
    fn is_pending_neighbour(&self, room: &Room, peer: &PeerId) -> bool;
    /// Whether a peer has sent a message in a room of this node. Also true if the room's table of members is
    /// full, since it may then have forgotten the peer.
    fn is_member(&self, room: &Room, peer: &PeerId) -> bool;
}

/// Peers to which a connection may be useful.
#[derive(Default)]
pub(crate) struct Candidates {
    /// The reported members of this node's rooms, and when each was first reported. Boxed, since a full table
    /// has 2.5 kB.
    rooms: Box<LinearMap<Room, FlatMap<PeerId, Instant>, { ROOMS }>>,
    /// Peers of the local network, and until when their rooms need not be checked again.
    pub(super) lan: FlatMap<PeerId, Instant>,
    /// Peers from the saved address book and those that [may return](Self::may_return), the best first.
    pub(super) saved: Vec<PeerId>,
}

impl Candidates {
    /// Creates the list with the peers from the saved address book, the best first.
    pub(crate) fn new(saved: Vec<PeerId>) -> Self {
        Candidates { saved, ..Candidates::default() }
    }

    /// Adds a room that this node has joined. All peers of the local network are checked again, since they
    /// may be members.
    pub(crate) fn joined(&mut self, room: &Room, now: Instant) {
        // The table has space for all rooms of a node, which joins each one once.
        let _ = self.rooms.insert(room.clone(), FlatMap::default());
        for next_check in self.lan.values_mut() {
            *next_check = now;
        }
    }

    pub(crate) fn left(&mut self, room: &Room) {
        self.rooms.remove(room);
    }

    /// Adds a peer that is reported to be in a room. In a full table, it can only replace a peer that is not
    /// connected and cannot be dialled now.
    pub(crate) fn candidate(&mut self, room: &Room, peer: PeerId, view: &impl ConnectionView, now: Instant) {
        let Some(candidates) = self.rooms.get_mut(room) else { return };
        if candidates.contains_key(&peer) {
            return;
        }
        if candidates.len() >= limits::CANDIDATES {
            let is_undialable = |peer: &&PeerId| !view.is_connected(peer) && !view.is_due(peer);
            let Some(undialable) = candidates.keys().find(is_undialable).copied() else { return };
            candidates.remove(&undialable);
        }
        candidates.insert(peer, now);
    }

    /// Removes a member that has left a room.
    pub(crate) fn gone(&mut self, room: &Room, peer: &PeerId) {
        if let Some(candidates) = self.rooms.get_mut(room) {
            candidates.remove(peer);
        }
    }

    /// Adds a member that has said goodbye to the saved peers, as a restart of this node would. It may come back
    /// without this node's address, for example from an older backup.
    pub(crate) fn may_return(&mut self, peer: PeerId) {
        self.saved.retain(|other| *other != peer);
        self.saved.truncate(SAVED_PEERS - 1);
        self.saved.insert(0, peer);
    }

    /// Handles a failed dial. A room with enough neighbours forgets the peer. If the peer is there after all,
    /// the next lookup or its own announcement reports it again.
    pub(crate) fn missed(&mut self, peer: &PeerId, view: &impl ConnectionView) {
        for (room, candidates) in self.rooms.iter_mut() {
            if view.neighbours(room) >= limits::ROOM_NEIGHBOURS {
                candidates.remove(peer);
            }
        }
    }

    /// Adds a peer of the local network.
    pub(crate) fn lan(&mut self, peer: PeerId, now: Instant) {
        if self.lan.len() < LAN_KNOWN {
            self.lan.get_or_insert(peer, now);
        }
    }

    pub(crate) fn remove_lan_peer(&mut self, peer: &PeerId) {
        self.lan.remove(peer);
    }

    /// Notes that a peer of the local network is of no use at present, so that it is not dialled again soon.
    pub(crate) fn unused(&mut self, peer: &PeerId, now: Instant) {
        if let Some(next_check) = self.lan.get_mut(peer) {
            *next_check = now + UNUSED_BACKOFF;
        }
    }

    /// Returns the peer to dial now. `random` is a random number, which decides between equal candidates.
    pub(crate) fn next(&self, view: &impl ConnectionView, now: Instant, random: usize) -> Option<PeerId> {
        if let Some(peer) = self.room_candidate(view, now, random) {
            return Some(peer);
        }
        let can_dial = |peer: &PeerId| !view.is_connected(peer) && view.is_due(peer);
        let connected_lan_peers = self.lan.keys().filter(|peer| view.is_connected(peer)).count();
        if connected_lan_peers < LAN_PEERS
            && let Some((peer, _)) =
                self.lan.iter().find(|(peer, next_check)| **next_check <= now && can_dial(peer))
        {
            return Some(*peer);
        }
        if self.is_under_connected(view) { self.saved.iter().copied().find(can_dial) } else { None }
    }

    /// Returns when [`Self::next`] may have a new result without another event.
    pub(crate) fn next_due(&self, view: &impl ConnectionView, now: Instant) -> Option<Instant> {
        let lan_peer_due = |(peer, next_check): (&PeerId, &Instant)| {
            let due = view.due(peer)?;
            (!view.is_connected(peer)).then(|| due.max(*next_check))
        };
        let is_wanted = |peer: &&PeerId| self.is_under_connected(view) && !view.is_connected(peer);
        let saved_peers_due = self.saved.iter().filter(is_wanted).filter_map(|peer| view.due(peer));
        let members_due = self.rooms.keys().flat_map(|room| self.candidates_due(room, view, now));
        // A candidate that is already due was held back because too many dials are under way, and waits for
        // another event.
        let all_due = members_due.chain(saved_peers_due).chain(self.lan.iter().filter_map(lan_peer_due));
        all_due.filter(|due| *due > now).min()
    }

    /// Whether this node looks for more peers: one of its rooms has no neighbour, or it is in no room and
    /// only serves other peers.
    pub(crate) fn is_seeking(&self, view: &impl ConnectionView) -> bool {
        self.rooms.is_empty() || self.rooms.keys().any(|room| view.neighbours(room) == 0)
    }

    /// Whether this node is seeking members and has few connections.
    fn is_under_connected(&self, view: &impl ConnectionView) -> bool {
        view.connected() < limits::UNDER_CONNECTED && self.is_seeking(view)
    }

    /// Returns a useful candidate of a room, preferring the room with the fewest neighbours.
    fn room_candidate(&self, view: &impl ConnectionView, now: Instant, random: usize) -> Option<PeerId> {
        let mut rooms: Vec<_> = self
            .rooms
            .iter()
            .map(|(room, peers)| (expected_neighbours(room, peers, view), room, peers))
            .collect();
        rooms.sort_by_key(|&(neighbours, room, _)| (neighbours, room));
        for (neighbours, room, candidates) in rooms {
            let is_useful = |(peer, reported_at): &(&PeerId, &Instant)| {
                if view.is_connected(peer) || !view.is_due(peer) {
                    return false;
                }
                if neighbours < limits::ROOM_NEIGHBOURS {
                    return true;
                }
                // A reported member from which no message arrives may be in another partition of the room.
                now >= **reported_at + limits::SILENT_CANDIDATE && !view.is_member(room, peer)
            };
            let count = candidates.iter().filter(is_useful).count();
            if count > 0 {
                return candidates.iter().filter(is_useful).nth(random % count).map(|(peer, _)| *peer);
            }
        }
        None
    }

    /// Returns the times at which candidates of a room may become due.
    fn candidates_due(&self, room: &Room, view: &impl ConnectionView, now: Instant) -> Vec<Instant> {
        let Some(candidates) = self.rooms.get(room) else { return Vec::new() };
        let actual_neighbours = view.neighbours(room);
        let has_pending_neighbours = expected_neighbours(room, candidates, view) > actual_neighbours;
        let needs_neighbours = actual_neighbours < limits::ROOM_NEIGHBOURS;
        let mut due = Vec::new();
        for (peer, reported_at) in candidates.iter().filter(|(peer, _)| !view.is_connected(peer)) {
            if needs_neighbours {
                due.extend(view.due(peer));
            } else if !view.is_member(room, peer) {
                // A room with enough neighbours dials only a candidate that has been silent for a while.
                due.extend(view.due(peer).map(|at| at.max(*reported_at + limits::SILENT_CANDIDATE)));
            }
        }
        // A pending dial may fail, or its peer may not become a neighbour: evaluate again after
        // PENDING_NEIGHBOUR.
        if needs_neighbours && has_pending_neighbours {
            due.push(now + limits::PENDING_NEIGHBOUR);
        }
        due
    }
}

/// Returns the number of neighbours in a room, including the peers that may soon be neighbours.
fn expected_neighbours(
    room: &Room,
    candidates: &FlatMap<PeerId, Instant>,
    view: &impl ConnectionView,
) -> usize {
    view.neighbours(room) + candidates.keys().filter(|peer| view.is_pending_neighbour(room, peer)).count()
}

#[cfg(test)]
mod tests {
    use std::{
        cell::RefCell,
        collections::{BTreeMap, BTreeSet},
        time::Duration,
    };

    use warren_base::testing::peers;
    use warren_model::testing::room;

    use super::*;

    /// A simulated view.
    #[derive(Default)]
    struct FakeView {
        connected: RefCell<BTreeSet<PeerId>>,
        /// Peers that are backed off, and until when.
        backed_off: BTreeMap<PeerId, Instant>,
        neighbours: BTreeMap<Room, usize>,
        members: BTreeSet<(Room, PeerId)>,
        /// Whether peers that are being dialled are promising.
        has_pending_neighbours: bool,
    }

    impl ConnectionView for FakeView {
        fn is_connected(&self, peer: &PeerId) -> bool {
            self.connected.borrow().contains(peer)
        }

        fn connected(&self) -> usize {
            self.connected.borrow().len()
        }

        fn is_due(&self, peer: &PeerId) -> bool {
            !self.backed_off.contains_key(peer)
        }

        fn due(&self, peer: &PeerId) -> Option<Instant> {
            self.backed_off.get(peer).copied()
        }

        fn neighbours(&self, room: &Room) -> usize {
            self.neighbours.get(room).copied().unwrap_or(0)
        }

        fn is_pending_neighbour(&self, _: &Room, peer: &PeerId) -> bool {
            self.has_pending_neighbours && self.is_connected(peer)
        }

        fn is_member(&self, room: &Room, peer: &PeerId) -> bool {
            self.members.contains(&(room.clone(), *peer))
        }
    }

    /// Dials all peers that are due now, one after the other.
    fn all(candidates: &Candidates, view: &FakeView, now: Instant) -> Vec<PeerId> {
        let next = |random| {
            let peer = candidates.next(view, now, random)?;
            view.connected.borrow_mut().insert(peer);
            Some(peer)
        };
        (0..).map_while(next).collect()
    }

    fn in_room(peers: &[PeerId], view: &FakeView) -> Candidates {
        let mut candidates = Candidates::default();
        candidates.joined(&room("one"), Instant::now());
        peers.iter().for_each(|peer| candidates.candidate(&room("one"), *peer, view, Instant::now()));
        candidates
    }

    #[test]
    fn members_are_dialled_for_an_empty_room_but_not_for_a_full_one() {
        let (mut view, peers) = (FakeView::default(), peers::<3>());
        let candidates = in_room(&peers, &view);
        view.members = peers.iter().map(|peer| (room("one"), *peer)).collect();
        view.neighbours.insert(room("one"), limits::ROOM_NEIGHBOURS);
        assert_eq!(all(&candidates, &view, Instant::now()), []);
        view.neighbours.insert(room("one"), limits::ROOM_NEIGHBOURS - 1);
        assert_eq!(all(&candidates, &view, Instant::now()).len(), 3);
    }

    #[test]
    fn a_reported_member_without_messages_is_dialled() {
        let (mut view, peers) = (FakeView::default(), peers::<2>());
        let candidates = in_room(&peers, &view);
        view.neighbours.insert(room("one"), limits::ROOM_NEIGHBOURS);
        view.members.insert((room("one"), peers[0]));
        let now = Instant::now();
        assert_eq!(all(&candidates, &view, now), [], "its first message may still arrive");
        view.backed_off.insert(peers[1], now);
        let due = candidates.next_due(&view, now).expect("later");
        assert!(due > now && due <= now + limits::SILENT_CANDIDATE);
        view.backed_off.clear();
        assert_eq!(all(&candidates, &view, now + limits::SILENT_CANDIDATE), [peers[1]]);
    }

    #[test]
    fn an_unreachable_peer_is_forgotten_if_the_room_has_enough_neighbours() {
        let ([gone], mut view) = (peers(), FakeView::default());
        let mut candidates = in_room(&[gone], &view);
        let later = Instant::now() + limits::SILENT_CANDIDATE;
        candidates.missed(&gone, &view);
        assert_eq!(all(&candidates, &view, later), [gone], "the only candidate");
        view.connected.borrow_mut().clear();
        view.neighbours.insert(room("one"), limits::ROOM_NEIGHBOURS);
        candidates.missed(&gone, &view);
        assert_eq!(all(&candidates, &view, later), []);
    }

    #[test]
    fn pending_dials_count_for_a_while() {
        let (mut view, now) =
            (FakeView { has_pending_neighbours: true, ..FakeView::default() }, Instant::now());
        let peers = peers::<20>();
        let candidates = in_room(&peers, &view);
        view.members = peers.iter().map(|peer| (room("one"), *peer)).collect();
        assert_eq!(all(&candidates, &view, now).len(), limits::ROOM_NEIGHBOURS);
        view.backed_off.extend(peers.map(|peer| (peer, now)));
        assert_eq!(
            candidates.next_due(&view, now),
            Some(now + limits::PENDING_NEIGHBOUR),
            "the pending dials are evaluated again"
        );
    }

    #[test]
    fn the_emptier_room_goes_first() {
        let ([one, two], mut view) = (peers(), FakeView::default());
        let mut candidates = in_room(&[one], &view);
        candidates.joined(&room("two"), Instant::now());
        candidates.candidate(&room("two"), two, &view, Instant::now());
        view.neighbours.insert(room("one"), 2);
        assert_eq!(all(&candidates, &view, Instant::now()), [two, one]);
    }

    #[test]
    fn a_peer_of_the_local_network_is_checked_once_in_a_while() {
        let ([lan], view, now) = (peers(), FakeView::default(), Instant::now());
        let mut candidates = Candidates::default();
        candidates.lan(lan, now);
        assert_eq!(candidates.next(&view, now, 0), Some(lan));
        candidates.unused(&lan, now);
        assert_eq!(candidates.next(&view, now, 0), None);
        assert_eq!(candidates.next(&view, now + UNUSED_BACKOFF, 0), Some(lan));
        candidates.joined(&room("another"), now);
        assert_eq!(candidates.next(&view, now, 0), Some(lan), "it may be in this room");
    }

    #[test]
    fn only_some_peers_of_a_large_local_network_are_dialled() {
        let (view, mut candidates) = (FakeView::default(), Candidates::default());
        (0..10_000).for_each(|_| candidates.lan(PeerId::random(), Instant::now()));
        assert_eq!(candidates.lan.len(), LAN_KNOWN);
        assert_eq!(all(&candidates, &view, Instant::now()).len(), LAN_PEERS);
    }

    #[test]
    fn peers_of_an_earlier_run_are_dialled_while_a_room_is_empty() {
        let (saved, mut view) = (peers::<2>(), FakeView::default());
        let mut candidates = Candidates::new(saved.to_vec());
        candidates.joined(&room("one"), Instant::now());
        assert_eq!(candidates.next(&view, Instant::now(), 7), Some(saved[0]), "the best first");
        view.neighbours.insert(room("one"), 1);
        assert_eq!(candidates.next(&view, Instant::now(), 7), None);
    }

    #[test]
    fn an_undialable_peer_is_replaced_in_a_full_table() {
        let (mut view, now) = (FakeView::default(), Instant::now());
        let known: Vec<PeerId> = (0..limits::CANDIDATES).map(|_| PeerId::random()).collect();
        let mut candidates = in_room(&known, &view);
        let [newcomer] = peers();
        candidates.candidate(&room("one"), newcomer, &view, now);
        assert!(!candidates.rooms[&room("one")].contains_key(&newcomer), "no other candidate is worse");
        view.backed_off.insert(known[5], now + Duration::from_secs(9));
        candidates.candidate(&room("one"), newcomer, &view, now);
        let peers = &candidates.rooms[&room("one")];
        assert!(peers.contains_key(&newcomer) && !peers.contains_key(&known[5]));
        assert_eq!(peers.len(), limits::CANDIDATES);
    }

    #[test]
    fn a_backed_off_peer_sets_the_timeout() {
        let ([peer], mut view, now) = (peers(), FakeView::default(), Instant::now());
        let candidates = in_room(&[peer], &view);
        assert_eq!(candidates.next_due(&view, now), None, "it is due already");
        view.backed_off.insert(peer, now + Duration::from_secs(9));
        assert_eq!(candidates.next_due(&view, now), Some(now + Duration::from_secs(9)));
        view.neighbours.insert(room("one"), limits::ROOM_NEIGHBOURS);
        view.members.insert((room("one"), peer));
        assert_eq!(candidates.next_due(&view, now), None);
    }
}
