//! Meeting without a server: nodes that share a secret find each other in the mainline DHT, and then punch
//! through their NATs without a relay.
//!
//! A *slot* is one mutable item of the DHT, identified by a public key. A node calls a peer by writing a
//! record that asks for an answer.
//!
//! For each shared secret, or [`Relation`](warren_model::relation::Relation), a node publishes an
//! [address record](peer_record) in a slot of the DHT. The record names the node's *signalling slot*, a
//! random slot into which callers write their own records. So a waiting node polls one slot, however many
//! peers it waits for. [`schedule`] decides when to read and write slots, and `node/meeting.rs` decides which
//! peers to look for.
//!
//! Reading the records of a dozen members, of which most are offline, takes minutes. So the members of a room
//! also write their records into one *shared slot*, when they start and when another member leaves. The
//! latest writer of that slot is likely online.

pub(crate) mod limits;
mod obstacle;
pub(crate) mod peer_record;
mod probe;
mod schedule;

use std::{
    net::SocketAddr,
    time::{Duration, Instant, SystemTime},
};

use libp2p::{PeerId, identity::Keypair};
use smol::future;
use warren_base::faults::{FaultList, Kind, faults};
use warren_model::{Room, limits::RELATIONS, relation::Relation, room_members::RoomMembers};
pub use warren_net::internal::discovery::mainline::Event;
use warren_net::internal::{
    discovery::mainline::{Mainline, Slot},
    nat::hole_punch::udp::Nat,
};

use self::{
    obstacle::Obstacle,
    probe::Probe,
    schedule::{Action, Schedule, Time},
};
pub use self::{
    obstacle::Trouble,
    peer_record::{AddressInfo, open_secret},
    schedule::{MeetingTarget, PunchRequest, Want},
};

/// Minimum interval between two comparisons of the relations with the rooms, contacts and connections.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// Connects the [`Schedule`] to the DHT client, and diagnoses why a meeting fails.
pub struct Meeting {
    key: Keypair,
    /// The DHT client, or `None` if this node has no QUIC socket.
    mainline: Option<Mainline>,
    /// `None` while the DHT is off.
    schedule: Option<Schedule>,
    /// When [`Self::poll`] is due. `None` while the DHT is off or has nothing to do.
    next_poll_at: Option<Instant>,
    /// The earliest time at which the relations may be reviewed again.
    next_review_at: Instant,
    /// The relations of the private rooms. They are cached, since they are costly to derive.
    room_relations: Vec<(Room, Relation)>,
    /// Identifies the state of the rooms from which `room_relations` were derived, to detect changes.
    relations_stamp: u64,
    /// The peers that invitations to public rooms lead to, the latest first. This node may be among them.
    invitation_targets: Vec<(Room, PeerId)>,
    /// Whether an invitation has asked for the DHT, or the node has used the DHT before its restart.
    is_needed: bool,
    /// Whether the uplink is metered, so that the DHT is polled less often.
    pub is_metered: bool,
    /// The test for blocked UDP, while the DHT does not answer.
    probe: Option<Probe>,
    /// The obstacle that was last reported to the user.
    reported_obstacle: Option<Obstacle>,
    faults: FaultList,
}

/// The work that [`Meeting::poll`] asks the node to do.
#[derive(Default)]
pub struct Requests {
    /// Peers to dial, or to punch a hole towards.
    pub peers_to_reach: Vec<PunchRequest>,
    /// Peers whose connections may be dead.
    pub peers_to_check: Vec<PeerId>,
}

impl Meeting {
    pub fn new(key: &Keypair, mainline: Option<Mainline>, now: Instant, faults: &FaultList) -> Self {
        Meeting {
            key: key.clone(),
            mainline,
            schedule: None,
            next_poll_at: None,
            next_review_at: now,
            room_relations: Vec::new(),
            relations_stamp: 0,
            invitation_targets: Vec::new(),
            is_needed: false,
            is_metered: false,
            probe: None,
            reported_obstacle: None,
            faults: faults.clone(),
        }
    }

    /// Turns the use of the DHT on or off. While it is off, nothing is sent to the DHT.
    pub fn set_on(&mut self, is_on: bool) {
        match &mut self.mainline {
            Some(_) if is_on => {
                let new_schedule = || Schedule::new(self.key.clone(), Instant::now());
                self.schedule.get_or_insert_with(new_schedule).is_metered = self.is_metered;
            }
            Some(mainline) => {
                mainline.stop();
                self.schedule = None;
                self.next_poll_at = None;
                self.probe = None;
                self.reported_obstacle = None;
            }
            None if is_on => faults!(self.faults, Kind::Unavailable)
                .begin(&"--mainline", "the mainline DHT needs QUIC, so it stays off".into()),
            None => faults!(self.faults, Kind::Unavailable).end(&"--mainline"),
        }
    }

    pub fn is_on(&self) -> bool {
        self.schedule.is_some()
    }

    /// Notes that the user joins by an invitation that asks for the DHT, or returns to rooms that have used
    /// it.
    pub fn on_needed(&mut self) {
        self.is_needed = true;
    }

    pub fn is_needed(&self) -> bool {
        self.is_needed
    }

    /// Returns the DHT client, or `None` while the DHT is off.
    pub fn mainline(&self) -> Option<&Mainline> {
        if self.is_on() { self.mainline.as_ref() } else { None }
    }

    /// Waits for the next event of the DHT, which must be passed to [`Self::on_event`].
    pub async fn next(&mut self) -> Event {
        match &mut self.mainline {
            Some(mainline) if self.schedule.is_some() => mainline.next().await,
            _ => future::pending().await,
        }
    }

    pub fn on_event(&mut self, event: Event, now: Instant) {
        let Some(schedule) = &mut self.schedule else { return };
        match event {
            Event::Value(slot, value) => schedule.on_value(&slot.key, &value, now),
            Event::Done(outcome) => {
                // Whether the operation has reached the DHT nodes that other peers find, too.
                let is_reached = outcome.nodes > 0 && outcome.has_reached_slot;
                schedule.on_done(&outcome.key, is_reached, now);
                // After a failure, the DHT may be unreachable, or our record may need republishing. So only a
                // success skips the immediate review below.
                if is_reached {
                    return;
                }
            }
            Event::ExternalAddressChanged => {}
        }
        self.next_review_at = now;
    }

    pub fn next_timeout(&self) -> Option<Instant> {
        self.next_poll_at
    }

    /// Returns whether to call [`Self::poll`] now. Any event of the node may have changed the relations, so
    /// if the poll is not due yet, this schedules it for the next review.
    pub fn schedule_and_check_due(&mut self, now: Instant) -> bool {
        self.next_poll_at = self.is_on().then_some(self.next_review_at);
        self.next_poll_at.is_some_and(|next_poll_at| next_poll_at <= now)
    }

    /// Updates [`Self::room_relations`] if the private rooms have changed.
    pub fn update_room_relations(&mut self, rooms: &dyn RoomMembers) {
        if let Some(relations) = rooms.changed_relations(&mut self.relations_stamp) {
            self.room_relations = relations;
        }
    }

    /// Returns the relations of all joined private rooms.
    pub fn room_relations(&self) -> &[(Room, Relation)] {
        &self.room_relations
    }

    /// Notes that this node has created or accepted an invitation to a public room, which leads to `peer`.
    pub fn on_invitation(&mut self, room: &Room, peer: PeerId) {
        self.invitation_targets.retain(|(other, known_peer)| (other, *known_peer) != (room, peer));
        self.invitation_targets.insert(0, (room.clone(), peer));
        self.invitation_targets.truncate(RELATIONS);
    }

    /// Returns the peers that invitations to public rooms lead to, the latest first.
    pub fn invitation_targets(&self) -> &[(Room, PeerId)] {
        &self.invitation_targets
    }

    /// Returns the NAT and the external IPv6 address of this node, as the DHT's nodes observe them.
    pub fn observed_addresses(&self) -> (Option<Nat>, Option<SocketAddr>) {
        let Some(mainline) = self.mainline() else { return (None, None) };
        let seen_ipv4 = mainline.external_address(false);
        let seen_ipv6 = mainline.external_address(true);
        let nat = seen_ipv4.and_then(|seen| match seen.addr {
            SocketAddr::V4(addr) if seen.is_stable => Some(Nat::EndpointIndependent { addr }),
            SocketAddr::V4(addr) => Some(Nat::Random { ip: *addr.ip() }),
            SocketAddr::V6(_) => None,
        });
        (nat, seen_ipv6.filter(|seen| seen.is_stable).map(|seen| seen.addr))
    }

    /// Updates the relations and this node's addresses, and starts the DHT operations that are due.
    ///
    /// `targets` lists the relations, each with whether this node looks for its other end. `address_info` has
    /// this node's addresses, and is `None` until the DHT has reported the external one.
    pub fn poll(
        &mut self,
        targets: &[MeetingTarget],
        address_info: Option<AddressInfo>,
        is_connected: &dyn Fn(&PeerId) -> bool,
        now: Instant,
    ) -> Requests {
        let mut requests = Requests::default();
        let mut actions = Vec::new();
        let (Some(schedule), Some(mainline)) = (&mut self.schedule, &mut self.mainline) else {
            return requests;
        };
        schedule.set_silent(mainline.is_silent(now), now);
        schedule.review(targets, is_connected, now);
        if let Some(address_info) = address_info {
            schedule.set_address_info(address_info, now);
        }
        let unix_seconds = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as u32;
        self.next_poll_at = schedule.poll(Time { now, unix_seconds }, &mut actions);
        if mainline.is_silent(now) {
            let probe = self.probe.get_or_insert_with(|| Probe::begin(mainline.hosts(), now));
            self.next_poll_at = self.next_poll_at.into_iter().chain(probe.poll(now)).min();
        } else {
            self.probe = None;
        }
        self.next_review_at = now + REVIEW_INTERVAL;
        for action in actions {
            match action {
                Action::Get(key, urgency) => mainline.get(&Slot { key, salt: Vec::new() }, urgency, now),
                Action::GetFromOne(key) => mainline.get_from_one(&Slot { key, salt: Vec::new() }, now),
                Action::Put(signer, value, urgency) => mainline.put(&signer, &[], value, urgency, now),
                Action::PunchRequest(request) => requests.peers_to_reach.push(request),
                Action::Check(peer) => requests.peers_to_check.push(peer),
            }
        }
        requests
    }

    /// Returns the NAT that this node's address records describe.
    pub fn nat(&self) -> Option<Nat> {
        self.schedule.as_ref()?.address_info()?.nat
    }

    /// Returns why this node fails to meet a peer, if it does.
    ///
    /// `has_udp` is whether other UDP traffic is known to get answers. `is_alone` is whether no member of any
    /// room is connected.
    pub fn trouble(&self, has_udp: bool, is_alone: bool, now: Instant) -> Option<Trouble> {
        // A DHT that has answered before may be silent because the uplink is congested.
        let has_udp = has_udp || self.mainline()?.counts().answers > 0;
        // A probe exists only while the DHT is silent. Nothing is reported until it has its result.
        match &self.probe {
            Some(probe) if probe.is_udp_blocked()? && !has_udp => Some((Obstacle::UdpBlocked, None)),
            Some(_) => Some((Obstacle::Silence, None)),
            None => self.schedule.as_ref()?.obstacle(is_alone, now),
        }
    }

    /// Returns `trouble` unless its obstacle is the one that was last reported to the user.
    pub fn take_if_unreported(&mut self, trouble: Option<Trouble>) -> Option<Trouble> {
        let obstacle = trouble.map(|(obstacle, _)| obstacle);
        let reported_obstacle = std::mem::replace(&mut self.reported_obstacle, obstacle);
        if reported_obstacle == obstacle { None } else { trouble }
    }
}
