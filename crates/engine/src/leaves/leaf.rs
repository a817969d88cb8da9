//! The leaf's role: decides when to call the hub, handles the hub's answer, and keeps the clients that wait
//! for the hub to acknowledge their messages.
//!
//! The stored state is in [`Uplink`], and the open link is in [`Links`].

use std::time::{Duration, Instant};

use async_channel::Sender;
use libp2p::{Multiaddr, PeerId};
use warren_base::{
    backoff::Backoff,
    faults::{FaultList, Kind, faults},
    spelling::unprintable,
    store::StateFile,
};
use warren_model::{
    Invitation, Nick, Room,
    leaf::{self, LeafRoom, Renamed},
    profile::Profile,
};
use warren_rooms::{FarEnd, RoomError, Rooms, limits::CONFIRM_PATIENCE};

use super::{
    links::{LinkOutput, Links},
    registry::AdmissionError,
    uplink::Uplink,
    wire::Greeting,
};
use crate::api::{Answer, Refusal, reply};

/// Pauses between a leaf's calls to a hub that refuses it.
const CALL_BACKOFF: Backoff = Backoff { first: Duration::from_millis(500), most: Duration::from_secs(30) };

pub(crate) struct Leaf {
    uplink: Uplink,
    /// Identifies the hub to the bridge. `None` until `poll` has set it.
    far_end: Option<FarEnd>,
    /// The earliest time for the next call, or `None` while a call is under way.
    next_call_at: Option<Instant>,
    /// The pause before the next call, which grows with each failure.
    call_pause: Duration,
    /// The clients that wait for the hub's acknowledgement.
    confirmations: Vec<Confirmation>,
    /// Why there is no link although the hub is connected.
    obstacle: Option<String>,
    /// The name that the hub has just given to this leaf, and that the node should adopt as its nickname.
    new_name: Option<Nick>,
    /// Whether the hub has renamed this leaf since the node started.
    is_renamed: bool,
    /// The enrolled name, under which the hub has accepted this leaf, and the node's nickname. It is set only
    /// while a fault reports that the two differ.
    name_mismatch: Option<[Nick; 2]>,
    faults: FaultList,
}

/// A client that waits until the hub has acknowledged the messages before the log offset `end`.
struct Confirmation {
    end: u64,
    /// The offset up to which the hub had acknowledged at the latest poll.
    acknowledged: u64,
    /// When to give up, unless the hub acknowledges more.
    deadline: Instant,
    answer: Sender<Result<Answer, Refusal>>,
}

impl Leaf {
    pub(crate) fn new(uplink: Uplink, faults: &FaultList, now: Instant) -> Self {
        Leaf {
            uplink,
            far_end: None,
            next_call_at: Some(now),
            call_pause: Duration::ZERO,
            confirmations: Vec::new(),
            obstacle: None,
            new_name: None,
            is_renamed: false,
            name_mismatch: None,
            faults: faults.clone(),
        }
    }

    /// Returns the hub and its invitation, if this node is a leaf.
    pub(crate) fn hub(&self) -> Option<&(PeerId, Invitation)> {
        self.uplink.hub.as_ref()
    }

    /// Whether this node is a leaf in `room`.
    pub(crate) fn is_in(&self, room: &Room) -> bool {
        self.hub().is_some_and(|(_, invitation)| invitation.room == *room)
    }

    /// Returns all known addresses of the hub.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &Multiaddr> {
        self.uplink.addresses()
    }

    /// Stores the addresses that a peer announces, if that peer is the hub.
    pub(crate) fn on_announced(&mut self, peer: PeerId, addrs: impl Iterator<Item = Multiaddr>) {
        if self.hub().is_some_and(|(hub, _)| *hub == peer) {
            self.uplink.learn_addresses(addrs);
        }
    }

    /// Returns the nickname that this node should adopt because its hub has renamed it. Each new name is
    /// returned only once.
    pub(crate) fn take_new_name(&mut self) -> Option<Nick> {
        self.new_name.take()
    }

    /// Rejects a nickname other than the name under which this node is enrolled.
    pub(crate) fn check_nick(&self, nick: &Nick, rooms: &Rooms) -> Result<(), Refusal> {
        match self.enrolment(rooms) {
            Some((room, name)) if name != nick => Err(Refusal::Contact(format!(
                "this node is the leaf '{name}' of '{room}', and only its hub can rename it; run there: {}",
                rename_command(name, nick)
            ))),
            _ => Ok(()),
        }
    }

    /// Reports a fault while the nickname differs from the enrolled name, and schedules a report of all
    /// faults to the hub.
    pub(super) fn review(&mut self, rooms: &Rooms, links: &mut Links, now: Instant) {
        let Some(&(hub, _)) = self.hub() else { return };
        let nick = rooms.membership().nick();
        let name_mismatch = self.enrolment(rooms).filter(|(_, name)| *name != nick);
        let names = name_mismatch.map(|(_, name)| [name.clone(), nick.clone()]);
        if names != self.name_mismatch {
            self.report_mismatch(name_mismatch, nick);
            self.name_mismatch = names;
        }
        links.report_faults(hub, now);
    }

    /// Reports this node's tags and jobs to its hub, now and on every later link.
    pub(crate) fn report_profile(&self, profile: &Profile, links: &mut Links, now: Instant) {
        links.report_profile(profile, self.hub().map(|(hub, _)| *hub), now);
    }

    /// Reports the fault that the nickname differs from the enrolled name, or clears it if `enrolment` is
    /// `None`.
    fn report_mismatch(&self, enrolment: Option<(&Room, &Nick)>, nick: &Nick) {
        let message = enrolment.map(|(room, name)| {
            format!(
                "this node has the nickname '{nick}', but is enrolled as '{name}', and writes only under '{room}/{name}'; \
                 start it with that nickname, or run at the hub: {}. If its state directory is a copy, empty that instead",
                rename_command(name, nick)
            )
        });
        faults!(self.faults, Kind::Configuration).set(&"leaf name", message);
    }

    /// Returns the room and the name of this leaf, if its hub has accepted the name and the node is in the
    /// room.
    fn enrolment(&self, rooms: &Rooms) -> Option<(&Room, &Nick)> {
        let (_, Invitation { room, .. }) = self.hub()?;
        rooms.membership().room_names().contains(room).then_some((room, self.uplink.name.as_ref()?))
    }

    pub(crate) fn file(&self) -> &StateFile {
        &self.uplink.file
    }

    /// Whether this leaf has replaced `invitation` by another one.
    pub(crate) fn has_moved_from(&self, invitation: &Invitation) -> bool {
        self.uplink.has_moved_from(invitation)
    }

    /// Loads the leaf's state file, named `hub`, if it could not be read at first and has become readable.
    pub(crate) fn take_recovered(&mut self, links: &mut Links) {
        if let Some(bytes) = self.uplink.file.take_recovered() {
            self.close_link(links);
            self.uplink.load(bytes);
            self.uplink.save();
        }
    }

    /// Makes this node a leaf, or moves it to another hub or invitation. The node must already have created
    /// its own private room with the name of the invitation's room.
    pub(crate) fn set_hub(&mut self, hub: PeerId, invitation: Invitation, links: &mut Links, now: Instant) {
        if self.hub().is_none_or(|(_, known)| *known != invitation) {
            self.close_link(links);
            self.uplink.set(hub, invitation);
        }
        // Call at once, unless a call is under way: the user may have fixed the cause of a refusal, and waits
        // for the result.
        if self.next_call_at.is_some() {
            self.next_call_at = Some(now);
        }
        self.call_pause = Duration::ZERO;
        self.set_obstacle(None);
    }

    fn close_link(&self, links: &mut Links) {
        if let Some((hub, _)) = self.hub() {
            links.close(hub);
        }
    }

    /// Notes that the user has left the room, and deleted its history.
    pub(crate) fn on_left(&mut self) {
        self.uplink.has_history = false;
        self.uplink.save();
        self.set_obstacle(None);
    }

    /// Passes this leaf's room, name and link state to the rooms, and answers the clients whose messages are
    /// acknowledged or overdue. The `Option` only serves `?`, for a node that has no hub or no bridge.
    pub(crate) fn poll(&mut self, rooms: &mut Rooms, links: &Links, now: Instant) -> Option<()> {
        let (hub, Invitation { room, .. }) = self.uplink.hub.as_ref()?;
        let name = self.uplink.name.as_ref().unwrap_or(rooms.membership().nick()).clone();
        // The far end is created again if the room or the leaf's name has changed.
        self.far_end.take_if(|far_end| far_end.room != *room || far_end.name != name.as_str());
        let far_end = self.far_end.get_or_insert_with(|| FarEnd::hub(room.clone(), name.as_str()));
        rooms.membership_mut().set_leaf(Some(LeafRoom {
            room: room.clone(),
            hub: *hub,
            name,
            is_linked: links.has(hub),
            renamed: self.is_renamed.then(|| Renamed(self.faults.clone())),
        }));
        // The offset up to which the hub has acknowledged this leaf's messages.
        let hub_acknowledged =
            rooms.bridge()?.open(far_end).map_or(0, |progress| progress.acknowledged_offset);
        self.confirmations.retain_mut(|Confirmation { end, acknowledged, deadline, answer }| {
            if hub_acknowledged > *acknowledged {
                *acknowledged = hub_acknowledged;
                *deadline = now + CONFIRM_PATIENCE;
            }
            if hub_acknowledged >= *end {
                reply(answer, Ok(Answer::Done));
                return false;
            }
            if now >= *deadline {
                reply(answer, Err(Refusal::from(RoomError::Undelivered(Refusal::HUB_SILENT.into()))));
                return false;
            }
            true
        });
        Some(())
    }

    /// Returns when to poll again. `needs_link` is whether the hub is connected but has no link.
    pub(crate) fn next_timeout(&self, needs_link: bool) -> Option<Instant> {
        self.confirmations
            .iter()
            .map(|confirmation| confirmation.deadline)
            .chain(if needs_link { self.next_call_at } else { None })
            .min()
    }

    /// Registers a client that is answered once the hub has acknowledged all messages published so far.
    pub(crate) fn confirm(
        &mut self,
        answer: Sender<Result<Answer, Refusal>>,
        rooms: &mut Rooms,
        links: &mut Links,
        now: Instant,
    ) -> Option<()> {
        let (hub, invitation) = self.hub()?;
        // The length of the log is the offset after all messages so far.
        let end = rooms.bridge()?.ledger(&invitation.room)?.counts.length;
        links.await_offset(*hub, end);
        self.confirmations.push(Confirmation {
            end,
            acknowledged: 0,
            deadline: now + CONFIRM_PATIENCE,
            answer,
        });
        Some(())
    }

    /// Starts a call if one is due, and returns the greeting to send. The hub must be connected and have no
    /// link. The result of the call must be passed to [`Self::on_answer`].
    pub(crate) fn call(&mut self, rooms: &mut Rooms, links: &mut Links, now: Instant) -> Option<Greeting> {
        self.next_call_at.take_if(|due| *due <= now)?;
        let greeting = self.greeting(rooms, links);
        if greeting.is_none() {
            self.back_off(now);
        }
        greeting
    }

    /// Builds the greeting for a call. Returns `None` if the leaf cannot or must not call at present.
    fn greeting(&mut self, rooms: &mut Rooms, links: &mut Links) -> Option<Greeting> {
        let (hub, invitation) = self.uplink.hub.as_ref()?;
        let far_end = self.far_end.as_ref()?;
        let has_disk = rooms.log().has_disk();
        let bridge = &mut rooms.bridge()?;
        if bridge.obstacle(&far_end.room).is_some() {
            return None;
        }
        // A leaf that usually keeps its history on disk must not call without it. It would acknowledge the
        // hub's messages and then forget them.
        if self.uplink.has_history && !has_disk {
            self.set_obstacle(Some("this leaf runs without its history, and stays away from its hub; give --remember or --history again".into()));
            return None;
        }
        if self.uplink.has_history != has_disk {
            self.uplink.has_history = has_disk;
            self.uplink.save();
        }
        let seed = invitation.secret.as_ref()?.seed.into();
        let version = env!("CARGO_PKG_VERSION").into();
        let removal = self.uplink.removal.map(Vec::from).unwrap_or_default();
        Some(Greeting {
            seed,
            version,
            removal,
            naming: self.uplink.naming.clone(),
            is_diskless: !has_disk,
            ..links.greeting(hub, far_end, bridge)?
        })
    }

    /// Handles the result of a call: the greeting of the called peer, or `None` if the call has failed.
    /// Returns the new link if the hub has accepted this leaf.
    pub(crate) fn on_answer(
        &mut self,
        peer: PeerId,
        answer: Option<&Greeting>,
        rooms: &mut Rooms,
        links: &mut Links,
        now: Instant,
    ) -> Option<LinkOutput> {
        // Assume failure. A success resets the pause below.
        self.back_off(now);
        let answer = answer?;
        let (_, invitation) = self.hub().filter(|(hub, _)| *hub == peer)?;
        let room = invitation.room.clone();
        if let Ok(proof) = answer.removal.as_slice().try_into()
            && self.uplink.removal.replace(proof) != Some(proof)
        {
            self.uplink.save();
        }
        let refusal = match self.uplink.removal {
            Some(_) => AdmissionError::Removed.to_string(),
            None => answer.refusal.replace(unprintable, " "),
        };
        if !refusal.is_empty() {
            self.set_obstacle(Some(format!(
                "the hub of '{room}' refuses this leaf, so queued lines stay here: {refusal}"
            )));
            return None;
        }
        let name = answer.name.parse::<Nick>().ok().filter(|name| leaf::check_name(name.as_str()).is_ok())?;
        let far_end = FarEnd::hub(room, name.as_str());
        if !answer.naming.is_empty() && answer.naming != self.uplink.naming {
            self.uplink.naming.clone_from(&answer.naming);
            self.uplink.save();
        }
        if self.uplink.name.as_ref() != Some(&name) {
            // The hub has given a new name. The nickname follows only if it was the old enrolled name.
            if self.uplink.name.as_ref() == Some(rooms.membership().nick()) {
                self.new_name = Some(name.clone());
            }
            self.is_renamed |= self.uplink.name.is_some();
            self.uplink.name = Some(name);
            self.uplink.save();
        }
        self.set_obstacle(None);
        self.next_call_at = Some(now + CALL_BACKOFF.first);
        self.call_pause = Duration::ZERO;
        let output = links.open(peer, far_end, answer, &mut rooms.bridge()?);
        if let Some(latest) = self.confirmations.last() {
            links.await_offset(peer, latest.end);
        }
        output
    }

    /// Lengthens the pause between calls, and schedules the next call.
    fn back_off(&mut self, now: Instant) {
        self.call_pause = CALL_BACKOFF.after(self.call_pause);
        self.next_call_at = Some(now + self.call_pause);
    }

    /// Returns why there is no link although the hub is connected.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle.clone()
    }

    /// Sets or clears the reason why there is no link, and the fault that reports it.
    fn set_obstacle(&mut self, why: Option<String>) {
        self.obstacle.clone_from(&why);
        faults!(self.faults, Kind::Unavailable).set(&leaf::HUB, why);
    }
}

/// Returns the command with which a hub renames a leaf. A nickname can have any characters, so one that is
/// hard to type is replaced by a placeholder.
fn rename_command(from: &Nick, to: &Nick) -> String {
    let [from, to] = [(from, "NAME"), (to, "NEW-NAME")]
        .map(|(name, stand_in)| if leaf::is_easy_to_type(name.as_str()) { name.as_str() } else { stand_in });
    format!("warren rename {from} {to}")
}
