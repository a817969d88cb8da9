//! Tracks the online members of a room, and schedules this node's announcements there.
//! `service/membership/presence.rs` feeds it with events. It does no I/O and takes the time as an argument.
//!
//! A connected peer is a member from its subscription to the room on, and any other peer from its first
//! message on. Members send an *announcement*, which says that they are online, when they join, when another
//! member joins, and periodically. They send a goodbye when they leave.
//!
//! Anybody can make up members. So a full table evicts a member of the IP network whose peers have delivered
//! the most members. Among those, silent members are evicted before those that have written, and newcomers
//! before older members.

mod suspicion;

use std::{
    cmp::Reverse,
    net::IpAddr,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::{
    Nick, OfflineAfter, Timestamp, features,
    limits::MEMBERS,
    names::{Look, UsedNames},
    profile::Profile,
};
use warren_net::internal::shares;

use crate::limits;

/// About how many members answer a new member, so that a large room does not answer with a storm.
const PRESENCE_ANSWERS: usize = 16;

/// Maximum number of departed members that get their nicknames back when they return: enough for a small room
/// whose members all restart at once.
const DEPARTED_NAMES: usize = limits::FEW_MEMBERS;

/// Minimum time between two typing marks of a member that this node shows and forwards. It is shorter than
/// `TYPING_SEND_INTERVAL`, since the network may move two marks closer together.
const TYPING_SHOW_INTERVAL: Duration = Duration::from_secs(2);

/// The members of one room, without this node.
#[derive(Default)]
pub struct Members {
    by_peer: FlatMap<PeerId, Member>,
    /// Number of members that are neighbours.
    neighbours: usize,
    /// Number of nickname changes so far. It orders the uses of a nickname, to tell who had it first.
    renamings: u32,
    /// The member that was evicted last, with its nickname, until [`Self::take_evicted`] is called.
    evicted: Option<(PeerId, Option<Nick>)>,
    /// The members that may have failed.
    suspicions: suspicion::Suspicions,
    /// The nicknames of the members that have left last. They get these names back when they return.
    departed: Vec<(PeerId, UsedNames)>,
}

/// The state of one member.
#[derive(Clone, Debug)]
pub struct Member {
    /// The member's last nickname. `None` before its first message.
    pub nick: Option<Nick>,
    /// The nicknames that it has used.
    names: UsedNames,
    joined_at: Instant,
    /// When its last message arrived, or when it became a member.
    last_message: Instant,
    /// When its last chat message arrived.
    last_chat: Option<Instant>,
    /// When its last accepted typing mark arrived.
    last_typing: Option<Instant>,
    /// The time of its last announcement, or 0 before the first.
    last_announcement: Timestamp,
    /// How far its clock was ahead of this node's at that announcement, in the units of [`Timestamp::bits`].
    /// The value wraps around for a clock that is behind.
    skew: u64,
    /// The address of the peer that delivered its first message.
    from: Option<IpAddr>,
    /// Whether it is a neighbour. Then its subscription or its connection shows when it leaves.
    is_neighbour: bool,
    /// The longer `--offline-after` of the member and of this node, if both have one and so use heartbeats.
    pulse: Option<OfflineAfter>,
}

/// The information that a message gives about its author.
#[derive(Clone, Copy, Debug)]
pub struct Sign<'a> {
    pub nick: &'a Nick,
    /// Whether a user wrote the message, as opposed to an announcement.
    pub is_chat: bool,
    /// The address of the peer that delivered it.
    pub from: IpAddr,
}

/// The effect of a message or a subscription on the member list.
#[derive(Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// A new member.
    Joined,
    /// A known member with a new nickname.
    Renamed,
    /// Nothing new, or there is no room for a new member.
    None,
}

/// Schedules the announcements of this node in one room.
#[derive(Debug)]
pub struct Announcer {
    /// When the next announcement is due.
    due: Instant,
    /// When the last one was made.
    last_sent: Option<Instant>,
    /// Minimum time from the last announcement to an answer to a new member.
    interval: Duration,
    /// The time from the next announcement to the one after it.
    repeat: Duration,
}

impl Members {
    /// Whether a member has joined so recently that this node may not have answered it yet.
    pub(crate) fn has_newcomer(&self, now: Instant) -> bool {
        self.by_peer.values().any(|member| now < member.joined_at + limits::PRESENCE_INTERVAL)
    }

    /// Records that a connected peer has subscribed to the room, which makes it a neighbour.
    pub fn subscribed(&mut self, peer: PeerId, now: Instant) -> MemberChange {
        self.add_or_update(peer, now, |member| member.is_neighbour = true)
    }

    /// Records a message from `peer`, and adds the peer as a member if it is new.
    pub fn heard(&mut self, peer: PeerId, sign: Sign<'_>, now: Instant) -> MemberChange {
        let Sign { nick, is_chat, from } = sign;
        let mut is_renamed = false;
        let order = self.renamings;
        let change = self.add_or_update(peer, now, |member| {
            member.last_message = now;
            if is_chat {
                member.last_chat = Some(now);
            }
            member.from = member.from.or(Some(from));
            is_renamed = member.nick.as_ref() != Some(nick);
            if is_renamed {
                member.nick = Some(nick.clone());
                if features::MODERATION.is_built {
                    member.names.add(nick, order);
                }
            }
        });
        self.renamings = order.wrapping_add(u32::from(is_renamed));
        let is_known = change == MemberChange::None && self.by_peer.contains_key(&peer);
        if is_known && is_renamed { MemberChange::Renamed } else { change }
    }

    /// Applies the rate limit to a member's typing mark. Returns whether the mark is accepted, or `None` if
    /// the peer is no member.
    pub(crate) fn on_typing(&mut self, peer: &PeerId, now: Instant) -> Option<bool> {
        let last_typing = &mut self.by_peer.get_mut(peer)?.last_typing;
        if last_typing.is_some_and(|last| now < last + TYPING_SHOW_INTERVAL) {
            return Some(false);
        }
        *last_typing = Some(now);
        Some(true)
    }

    /// Whether another member used a nickname with this `look` before `peer` did. Nicknames that are easy to
    /// confuse have the same look.
    pub fn is_taken(&self, look: Look, peer: &PeerId) -> bool {
        let peer_since = self.by_peer.get(peer).and_then(|member| member.names.since(look));
        let others = self.by_peer.iter().filter(|(other, _)| *other != peer);
        let mut others_since = others.filter_map(|(_, member)| member.names.since(look));
        // If `peer` has never used such a nickname, any other use came first.
        others_since.any(|since| peer_since.is_none_or(|peer_since| since < peer_since))
    }

    /// Returns, once, the member that was evicted for the latest new member, with its nickname.
    pub fn take_evicted(&mut self) -> Option<(PeerId, Option<Nick>)> {
        self.evicted.take()
    }

    /// Removes a member that left. Returns whether it was known.
    pub fn left(&mut self, peer: &PeerId) -> bool {
        self.forget(peer)
    }

    /// Records that a neighbour has disconnected. It may still be in the room through other peers, so it
    /// stays a member until it expires, or fails to answer a question about it.
    pub fn disconnected(&mut self, peer: &PeerId) {
        if let Some(member) = self.by_peer.get_mut(peer)
            && member.is_neighbour
        {
            member.is_neighbour = false;
            self.neighbours -= 1;
        }
    }

    /// Whether any member is a neighbour.
    pub fn has_neighbour(&self) -> bool {
        self.neighbours > 0
    }

    /// The members that are neighbours.
    pub fn iter_neighbours(&self) -> impl Iterator<Item = &PeerId> {
        self.by_peer.iter().filter(|(_, member)| member.is_neighbour).map(|(peer, _)| peer)
    }

    /// Whether a peer is a neighbour.
    pub fn is_neighbour(&self, peer: &PeerId) -> bool {
        self.by_peer.get(peer).is_some_and(|member| member.is_neighbour)
    }

    /// The number of neighbours.
    pub fn neighbours(&self) -> usize {
        self.neighbours
    }

    /// Removes the members that are not neighbours and have been silent for [`limits::MEMBER_SILENCE`].
    pub fn expire(&mut self, now: Instant) -> Vec<PeerId> {
        let has_expired = |member: &Member| {
            !member.is_neighbour && now.duration_since(member.last_message) >= limits::MEMBER_SILENCE
        };
        let peers: Vec<_> =
            self.by_peer.iter().filter(|(_, member)| has_expired(member)).map(|(peer, _)| *peer).collect();
        for peer in &peers {
            self.forget(peer);
        }
        peers
    }

    /// The members, by peer ID.
    pub fn iter(&self) -> impl Iterator<Item = (&PeerId, &Member)> {
        self.by_peer.iter()
    }

    /// One member.
    pub fn member(&self, peer: &PeerId) -> Option<&Member> {
        self.by_peer.get(peer)
    }

    /// The number of members.
    pub fn len(&self) -> usize {
        self.by_peer.len()
    }

    /// Whether the table is full. If so, members may have been evicted.
    pub fn is_full(&self) -> bool {
        self.by_peer.len() >= MEMBERS
    }

    /// Whether there are no other members.
    pub fn is_empty(&self) -> bool {
        self.by_peer.is_empty()
    }

    /// Applies `update` to a member, which is added first if it is new. In a full table, that evicts a
    /// member.
    fn add_or_update(
        &mut self,
        peer: PeerId,
        now: Instant,
        update: impl FnOnce(&mut Member),
    ) -> MemberChange {
        if let Some(member) = self.by_peer.get_mut(&peer) {
            let was_neighbour = member.is_neighbour;
            update(member);
            self.neighbours += usize::from(member.is_neighbour && !was_neighbour);
            return MemberChange::None;
        }
        let departed_index = self.departed.iter().position(|(other, _)| *other == peer);
        let mut member = Member {
            nick: None,
            names: departed_index.map(|at| self.departed.remove(at).1).unwrap_or_default(),
            joined_at: now,
            last_message: now,
            last_chat: None,
            last_typing: None,
            last_announcement: Timestamp::default(),
            skew: 0,
            from: None,
            is_neighbour: false,
            pulse: None,
        };
        update(&mut member);
        self.neighbours += usize::from(member.is_neighbour);
        self.by_peer.insert(peer, member);
        if self.by_peer.len() > MEMBERS {
            let evicted = self.evict(now);
            if evicted.as_ref().is_some_and(|(evicted, _)| *evicted == peer) {
                return MemberChange::None;
            }
            self.evicted = evicted;
        }
        MemberChange::Joined
    }

    /// Removes a member but remembers its nicknames. Returns whether it was a member.
    fn forget(&mut self, peer: &PeerId) -> bool {
        let Some(member) = self.by_peer.remove(peer) else { return false };
        self.neighbours -= usize::from(member.is_neighbour);
        if self.departed.len() >= DEPARTED_NAMES {
            self.departed.remove(0);
        }
        self.departed.push((*peer, member.names));
        true
    }

    /// Evicts one member, perhaps the one just added. A neighbour is evicted only if all members are
    /// neighbours.
    fn evict(&mut self, now: Instant) -> Option<(PeerId, Option<Nick>)> {
        let are_all_neighbours = self.neighbours >= self.by_peer.len();
        let may_be_evicted = |member: &Member| !member.is_neighbour || are_all_neighbours;
        // The victim comes from the IP network that has delivered the most members.
        let addresses =
            self.by_peer.values().filter(|member| may_be_evicted(member)).map(|member| member.from);
        let network = shares::greatest(addresses);
        let is_in_network = |member: &Member| match (network, member.from) {
            (Some(network), Some(ip)) => network.contains(ip),
            (Some(_), None) => false,
            (None, _) => true,
        };
        let has_spoken = |member: &Member| {
            member.last_chat.is_some_and(|last| now.saturating_duration_since(last) < limits::MEMBER_SILENCE)
        };
        let candidates =
            self.by_peer.iter().filter(|(_, member)| may_be_evicted(member) && is_in_network(member));
        // Silent members go first, and among those the one that has joined last.
        let victim = candidates.min_by_key(|(_, member)| (has_spoken(member), Reverse(member.joined_at)));
        let (peer, nick) = victim.map(|(peer, member)| (*peer, member.nick.clone()))?;
        self.forget(&peer);
        Some((peer, nick))
    }
}

impl Announcer {
    /// Creates an announcer for a room joined at `now`. The first announcement is due at once.
    pub fn new(now: Instant) -> Self {
        Self {
            due: now,
            last_sent: None,
            interval: limits::PRESENCE_INTERVAL,
            repeat: limits::PRESENCE_REPEAT,
        }
    }

    /// Makes a second announcement follow soon after the next one, which may miss a member.
    pub(crate) fn repeat_once(&mut self) {
        self.repeat = limits::PRESENCE_DELAY;
    }

    /// Schedules an answer to a new member within `delay`, but never more often than
    /// [`limits::PRESENCE_INTERVAL`].
    pub fn answer(&mut self, now: Instant, delay: Duration) {
        let earliest = self.last_sent.map_or(now, |last_sent| last_sent + self.interval);
        self.due = self.due.min((now + delay).max(earliest));
    }

    /// Sets the minimum time between answers to `times` the usual one. It is used while the room is
    /// overloaded, since each answer is more work for all members.
    pub(crate) fn slow_down(&mut self, times: u32) {
        self.interval = limits::PRESENCE_INTERVAL * times;
    }

    /// Schedules an announcement as soon as `pause` has passed since the last one. It is used when a member
    /// asks whether this node is still online.
    pub(crate) fn hurry(&mut self, now: Instant, pause: Duration) {
        self.due = self.due.min(self.last_sent.map_or(now, |last_sent| last_sent + pause));
    }

    /// Whether an announcement is due.
    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.due
    }

    /// Records that the announcement was sent, and schedules the next periodic one.
    pub fn done(&mut self, now: Instant) {
        self.last_sent = Some(now);
        self.due = now + std::mem::replace(&mut self.repeat, limits::PRESENCE_REPEAT);
    }

    /// Postpones an announcement that no peer could receive. The next new member makes it due again.
    pub fn postpone(&mut self, now: Instant) {
        self.due = now + limits::PRESENCE_REPEAT;
    }

    /// Returns when the next announcement is due.
    pub fn due(&self) -> Instant {
        self.due
    }
}

/// Returns the probability with which each of `members` answers a new member, so that about
/// [`PRESENCE_ANSWERS`] do.
///
/// With a full table it is 0, since an unknown peer may only have been evicted. In a room of more than about
/// 544 members (`warren-bench model`) each answer would otherwise look like a new member, which other members
/// answer, without end.
pub fn answer_chance(members: usize) -> f64 {
    if members >= MEMBERS {
        return 0.0;
    }
    (PRESENCE_ANSWERS as f64 / members.max(1) as f64).min(1.0)
}
/// A device's latest announcement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Announced {
    #[default]
    Nothing,
    /// The device's warren was built without `exec`.
    NoProfile,
    Profile(Profile),
}

#[cfg(test)]
mod tests {
    use warren_model::{names::look_of, testing::nick};

    use super::*;

    fn sign(nick: &Nick) -> Sign<'_> {
        Sign { nick, is_chat: false, from: [198, 18, 0, 1].into() }
    }

    #[test]
    fn a_member_joins_once_and_is_renamed() {
        let (mut members, ada, now) = (Members::default(), PeerId::random(), Instant::now());
        assert_eq!(members.subscribed(ada, now), MemberChange::Joined);
        assert_eq!(members.heard(ada, sign(&nick("ada")), now), MemberChange::Renamed);
        assert_eq!(members.heard(ada, sign(&nick("ada")), now), MemberChange::None);
        assert_eq!(members.heard(ada, sign(&nick("countess")), now), MemberChange::Renamed);
        assert!(members.left(&ada));
        assert!(!members.left(&ada));
    }

    #[test]
    fn a_name_belongs_to_its_first_user_whenever_that_one_is_here() {
        let (mut members, now) = (Members::default(), Instant::now());
        let [ada, eve, bob] = [(); 3].map(|()| PeerId::random());
        let is_taken = |members: &Members, nick, peer| members.is_taken(look_of(nick), peer);
        let (name, twin, other) = (nick("ada"), nick("Ada."), nick("countess"));
        // Eve is known for longer, but not by this name.
        members.heard(eve, sign(&nick("eve")), now);
        members.heard(ada, sign(&name), now);
        members.heard(eve, sign(&twin), now);
        assert!(!is_taken(&members, &name, &ada) && is_taken(&members, &twin, &eve));
        members.heard(ada, sign(&other), now);
        assert!(is_taken(&members, &twin, &eve), "it was hers, and she is here");
        assert!(is_taken(&members, &name, &bob), "a peer that is no member");
        members.heard(ada, sign(&name), now);
        assert!(!is_taken(&members, &name, &ada), "she may have it again");
        members.left(&ada);
        assert!(!is_taken(&members, &twin, &eve));
        members.heard(ada, sign(&name), now);
        assert!(!is_taken(&members, &name, &ada) && is_taken(&members, &twin, &eve), "she has it back");
    }

    #[test]
    fn silent_members_expire_unless_they_are_neighbours() {
        let (mut members, now) = (Members::default(), Instant::now());
        let (near, far) = (PeerId::random(), PeerId::random());
        members.subscribed(near, now);
        members.heard(far, sign(&nick("far")), now);
        let later = now + limits::MEMBER_SILENCE;
        assert_eq!(members.expire(later), vec![far]);
        members.disconnected(&near);
        assert_eq!(members.expire(later), vec![near]);
    }

    #[test]
    fn a_neighbour_that_never_announced_itself_here_is_gone_if_it_does_not_answer_the_room() {
        let (mut members, now) = (Members::default(), Instant::now());
        let (patience, time) = (OfflineAfter::new(5).expect("in range"), Timestamp::from_bits(1));
        let peers @ [dead, alive] = [(); 2].map(|()| PeerId::random());
        members.set_patience(patience);
        for peer in peers {
            members.subscribed(peer, now);
            members.on_asked(&peer, Some((PeerId::random(), time)), now);
        }
        members.announced(&alive, time, Some(patience));
        let end = now + patience.answer();
        members.take_due_questions(end);
        assert_eq!([members.next_gone(end), members.next_gone(end)], [Some(dead), None]);
    }

    #[test]
    fn the_needless_questions_of_one_member_count_once() {
        let mut members = Members::default();
        let now = Instant::now();
        let patience = OfflineAfter::new(5);
        let [deaf, other] = [(); 2].map(|()| PeerId::random());
        let counts = [deaf, deaf, deaf, other].map(|asker| {
            let alive = PeerId::random();
            members.subscribed(alive, now);
            members.announced(&alive, Timestamp::from_bits(1), patience);
            members.on_asked(&alive, Some((asker, Timestamp::from_bits(2))), now);
            members.announced(&alive, Timestamp::from_bits(3), patience);
            members.take_false_suspicions()
        });
        assert_eq!(counts, [1, 0, 0, 1]);
    }

    #[test]
    fn the_number_of_neighbours_stays_correct() {
        let (mut members, now) = (Members::default(), Instant::now());
        let peers: [PeerId; 3] = std::array::from_fn(|_| PeerId::random());
        members.heard(peers[0], sign(&nick("far")), now);
        for peer in peers.iter().chain(&peers) {
            members.subscribed(*peer, now);
        }
        assert_eq!((members.neighbours(), members.iter_neighbours().count()), (3, 3));
        (0..2).for_each(|_| members.disconnected(&peers[0]));
        assert!(members.left(&peers[1]) && !members.left(&peers[1]));
        assert_eq!((members.neighbours(), members.iter_neighbours().count()), (1, 1));
        members.left(&peers[2]);
        assert!(!members.has_neighbour());
    }

    #[test]
    fn made_up_members_displace_no_others_but_their_networks_share() {
        let (mut members, now) = (Members::default(), Instant::now());
        let mut hear = |peer, word: &str, is_chat, network, ms| {
            let nick = nick(word);
            let sign = Sign { nick: &nick, is_chat, from: [198, 18, network, 1].into() };
            let change = members.heard(peer, sign, now + Duration::from_millis(ms));
            (change, members.take_evicted(), members.len())
        };
        let (speaker, newcomer) = (PeerId::random(), PeerId::random());
        hear(speaker, "speaker", true, 0, 0);
        for i in 1..300 {
            hear(PeerId::random(), "honest", false, 0, i);
        }
        let mut evicted = Vec::new();
        for i in 300..2000 {
            let (_, gone, len) = hear(PeerId::random(), "x", i % 2 == 0, 1, i);
            evicted.extend(gone);
            assert!(len <= MEMBERS);
        }
        let honest = evicted.iter().filter(|(_, gone)| *gone == Some(nick("honest"))).count();
        assert_eq!(honest, 300 - MEMBERS / 2, "each eviction is told, and each network has a half");
        let (change, gone, _) = hear(newcomer, "new", false, 2, 2000);
        assert!(change == MemberChange::Joined && gone.is_some());
        let (change, gone, _) = hear(PeerId::random(), "x", false, 1, 2001);
        assert_eq!((change, gone), (MemberChange::None, None), "there is no room for it");
        assert!(members.member(&speaker).is_some() && members.member(&newcomer).is_some());
    }

    #[test]
    fn members_are_limited_and_neighbours_stay() {
        let (mut members, now) = (Members::default(), Instant::now());
        for i in 0..2 * MEMBERS {
            members.heard(PeerId::random(), sign(&nick("x")), now + Duration::from_millis(i as u64));
        }
        let near = PeerId::random();
        assert_eq!(members.subscribed(near, now), MemberChange::Joined);
        assert!(members.is_full() && members.len() == MEMBERS);
        assert!(members.member(&near).is_some() && members.take_evicted().is_some());
    }

    #[test]
    fn announcements_answer_new_members_but_not_in_a_storm() {
        let now = Instant::now();
        let mut announcer = Announcer::new(now);
        assert!(announcer.is_due(now));
        announcer.done(now);
        announcer.answer(now, Duration::ZERO);
        assert!(!announcer.is_due(now + limits::PRESENCE_INTERVAL - Duration::from_millis(1)));
        assert!(announcer.is_due(now + limits::PRESENCE_INTERVAL));
        announcer.done(now + limits::PRESENCE_INTERVAL);
        assert!(announcer.is_due(now + limits::PRESENCE_INTERVAL + limits::PRESENCE_REPEAT));
    }

    #[test]
    fn a_strained_node_answers_newcomers_later_and_questions_as_soon_as_ever() {
        let now = Instant::now();
        let mut announcer = Announcer::new(now);
        announcer.done(now);
        announcer.slow_down(4);
        announcer.answer(now, Duration::ZERO);
        assert_eq!(announcer.due(), now + 4 * limits::PRESENCE_INTERVAL);
        announcer.hurry(now, limits::MISSING_ANSWER_INTERVAL);
        assert_eq!(announcer.due(), now + limits::MISSING_ANSWER_INTERVAL);
    }

    #[test]
    fn few_answer_in_a_large_room() {
        assert_eq!(answer_chance(3), 1.0);
        assert!((answer_chance(160) - 0.1).abs() < 1e-9);
        assert_eq!(answer_chance(MEMBERS), 0.0, "a peer that is not in a full table may not be new");
    }
}
