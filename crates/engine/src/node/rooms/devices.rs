//! Describes the members and leaves of the node's rooms, for `warren devices`, `members`, `status` and the
//! metrics.
//!
//! The descriptions are made on request from what the node already knows, and cause no traffic.

use std::time::Instant;

use libp2p::PeerId;
use warren_base::faults::FaultList;
use warren_model::{
    Nick, Role, Room, Subject, features,
    grantee::Grantee,
    label,
    leaf::{self, LeafRoom},
};
use warren_net::internal::connections::table::ConnectionTable;
use warren_private::Device;
use warren_rooms::{Announced, Members, Rooms};

use super::leaf_links::LeafLinks;
use crate::{
    api::{
        Refusal, RoomLinks,
        devices::{DeviceFault, DeviceRole, DeviceStatus, LeafAlerts, LeafNames, NoLeaf},
        roster::{Fleet, LeafDevice, LeafState, RosterAnswer, RosterChange},
    },
    directory::leaves::{LeafEntry, LeafList},
};

/// An enrolled leaf is overdue when it has been offline for longer than this. The alert `WarrenDeviceSilent`
/// in bench/cluster/leaf-alerts.yml and the Grafana dashboard use the same time.
const OVERDUE_MINUTES: u32 = 15;

/// Maximum bytes of the faults of other devices in one answer, so that a fault of all 4,096 leaves does not
/// add megabytes to it. Further devices keep only the kind of their first fault.
const FAULT_BYTES: usize = 256 * 1024;

/// Bytes that a fault takes in JSON beside its kind and its text.
const FAULT_OVERHEAD_BYTES: usize = 22;

/// A read-only view of the members and leaves that this node knows.
pub(super) struct DeviceView<'a> {
    rooms: &'a Rooms,
    table: &'a ConnectionTable,
    leaves: &'a LeafLinks,
    faults: &'a FaultList,
}

impl<'a> DeviceView<'a> {
    pub(super) fn new(
        rooms: &'a Rooms,
        table: &'a ConnectionTable,
        leaves: &'a LeafLinks,
        faults: &'a FaultList,
    ) -> Self {
        DeviceView { rooms, table, leaves, faults }
    }

    /// Lists the devices of some rooms. Each room begins with this node, and has its members before its
    /// leaves.
    pub(super) fn list(&self, rooms: &[Room]) -> Vec<DeviceStatus> {
        let mut devices = Vec::new();
        for room in rooms {
            if let Some(leaf_room) = self.rooms.membership().leaf(room) {
                devices.push(self.local_status(room, leaf_room.name.clone(), DeviceRole::Leaf));
                devices.extend(self.hub_status(leaf_room));
            } else if let Ok(listed) = self.roster_after(room, RosterChange::None) {
                self.add_listed_devices(listed, &mut devices);
            } else {
                self.add_present_members(room, &mut devices);
            }
        }
        limit_faults(&mut devices);
        if features::EXEC.is_built {
            for device in &mut devices {
                self.add_profile(device);
            }
            name_offline_callers(&mut devices);
        }
        devices
    }

    /// Adds a device's tags and its job.
    fn add_profile(&self, device: &mut DeviceStatus) {
        let membership = self.rooms.membership();
        device.announced = match (device.role, self.leaves.get()) {
            (DeviceRole::Leaf, Some(leaves)) if !device.is_local => {
                Announced::Profile(leaves.links.profile_of(&device.peer))
            }
            _ => membership.announced_by(&device.peer),
        };
        let Announced::Profile(profile) = &mut device.announced else { return };
        // A job ends when its board loses the caller, but a hold outlasts a reboot.
        if !device.is_online && !profile.is_held {
            profile.is_busy = false;
            profile.caller = None;
        }
        device.caller_name = match profile.caller {
            Some(caller) if caller == membership.local() => Some(membership.nick().clone()),
            Some(caller) => membership.names().name_of(&caller),
            None => None,
        };
    }

    /// Adds the members and leaves of a private room, including those that are offline.
    fn add_listed_devices(&self, listed: RosterAnswer, devices: &mut Vec<DeviceStatus>) {
        let RosterAnswer { mut roster, fleet, .. } = listed;
        let room = &roster.room;
        sort_by_name(&mut roster.devices);
        let local_device = roster.devices.iter().find(|device| device.is_local);
        let name =
            local_device.and_then(name_of_member).unwrap_or_else(|| self.rooms.membership().nick().clone());
        let role = local_device.map_or(Role::Member, |device| device.role);
        devices.push(self.local_status(room, name, DeviceRole::Member(role)));
        for member in roster.devices.iter().filter(|device| !device.is_local && !device.is_removed) {
            let mut device =
                self.basic_status(room, member.peer, DeviceRole::Member(member.role), member.is_online);
            device.name = name_of_member(member);
            device.last_seen = device.last_seen.or(member.last_seen);
            device.version.clone_from(&member.version);
            device.backlog = member.backlog;
            device.is_ephemeral = member.is_ephemeral;
            devices.push(device);
        }
        for leaf in fleet.leaves {
            if features::LEAVES.is_built && leaf.state != LeafState::Removed {
                devices.push(self.leaf_status(room, leaf));
            }
        }
    }

    /// Adds the members that are online in a room without a roster: a public room, or one that this node
    /// cannot read. The latter is the case for a keeper.
    fn add_present_members(&self, room: &Room, devices: &mut Vec<DeviceStatus>) {
        let membership = self.rooms.membership();
        let is_keeper = membership.private().get(room).is_some_and(|access| access.is_keeper());
        let role = if is_keeper { Role::Keeper } else { Role::Member };
        devices.push(self.local_status(room, membership.nick().clone(), DeviceRole::Member(role)));
        for (peer, member) in membership.members(room).into_iter().flat_map(Members::iter) {
            let is_online = true;
            let mut device = self.basic_status(room, *peer, DeviceRole::Member(Role::Member), is_online);
            device.name.clone_from(&member.nick);
            devices.push(device);
        }
    }

    /// Describes a device from its connection alone. The callers fill in the rest.
    fn basic_status(&self, room: &Room, peer: PeerId, role: DeviceRole, is_online: bool) -> DeviceStatus {
        let table = self.table;
        DeviceStatus {
            room: room.clone(),
            peer,
            name: None,
            role,
            group: None,
            is_local: false,
            is_ephemeral: false,
            is_online,
            last_seen: is_online.then(|| self.unix_seconds()),
            is_relayed: table.has(&peer).then(|| table.is_relayed(&peer)),
            version: table.version(&peer).and_then(label::version),
            backlog: None,
            is_overdue: false,
            waiting_reason: None,
            faults: Vec::new(),
            announced: Announced::Nothing,
            caller_name: None,
        }
    }

    /// Describes this node itself.
    fn local_status(&self, room: &Room, name: Nick, role: DeviceRole) -> DeviceStatus {
        let is_online = true;
        let mut device = self.basic_status(room, self.rooms.membership().local(), role, is_online);
        device.name = Some(name);
        device.is_local = true;
        device.version = Some(env!("CARGO_PKG_VERSION").into());
        device.backlog = Some(self.rooms.log().extent(room).queued);
        for fault in self.faults.active(Instant::now()) {
            device.faults.push(DeviceFault { kind: fault.kind.word().into(), text: fault.message });
        }
        device
    }

    /// Describes the hub of this leaf. A leaf does not learn whether its hub is an owner.
    fn hub_status(&self, leaf_room: &LeafRoom) -> Option<DeviceStatus> {
        let (hub, _) = self.leaves.get()?.leaf.hub()?;
        let mut device =
            self.basic_status(&leaf_room.room, *hub, DeviceRole::Member(Role::Member), leaf_room.is_linked);
        device.name = self.rooms.membership().names().name_of(hub).or_else(|| leaf::HUB.parse().ok());
        // A hub that refuses this leaf is connected, but no messages take that path.
        if !leaf_room.is_linked {
            device.is_relayed = None;
        }
        // A leaf has only one link, to its hub.
        let progress =
            self.rooms.log().leaf_links(&leaf_room.room).and_then(|leaf_links| leaf_links.links.first());
        // A time of 0 means that the hub was never seen.
        let last_contact_secs =
            progress.map(|progress| progress.last_contact_secs).filter(|seconds| *seconds > 0);
        device.last_seen = device.last_seen.or(last_contact_secs);
        Some(device)
    }

    fn leaf_status(&self, room: &Room, leaf: LeafDevice) -> DeviceStatus {
        let mut device = self.basic_status(room, leaf.peer, DeviceRole::Leaf, leaf.is_online);
        device.is_overdue = is_overdue(&leaf, self.unix_seconds());
        device.name = Some(leaf.name);
        device.group = Some(leaf.group);
        device.last_seen = (leaf.last_seen > 0).then_some(leaf.last_seen);
        device.version = label::version(&leaf.version);
        device.backlog = (leaf.state == LeafState::Enrolled).then_some(leaf.backlog);
        device.waiting_reason = leaf.reason;
        device.faults = leaf.faults;
        device
    }

    /// Returns the roster and the leaves of a private room, as the answer to a command that has made
    /// `change`.
    pub(super) fn roster_after(&self, room: &Room, change: RosterChange) -> Result<RosterAnswer, Refusal> {
        let mut roster = self.rooms.roster(room)?;
        for device in &mut roster.devices {
            if device.is_local {
                device.version = Some(env!("CARGO_PKG_VERSION").into());
                device.backlog = Some(self.rooms.log().extent(room).queued);
            } else if let Some(version) = self.table.version(&device.peer) {
                device.version = Some(version.into());
            }
        }
        Ok(RosterAnswer { roster, fleet: self.fleet(room, None), change })
    }

    /// Lists which leaves have the retained message of a subject.
    pub(super) fn rollout(&self, room: &Room, subject: &Subject) -> Result<RosterAnswer, Refusal> {
        let fleet = self.fleet(room, Some(subject));
        if fleet.leaves.is_empty() {
            return Err(Refusal::Contact(format!("this node has no leaves in '{room}'; ask their hub")));
        }
        if fleet.leaves.iter().all(|leaf| leaf.has_value.is_none()) {
            return Err(Refusal::Contact(format!(
                "'{room}/{subject}' has no retained value for a leaf of this node; those are below all/ and to/NAME/"
            )));
        }
        Ok(RosterAnswer { fleet, ..self.roster_after(room, RosterChange::None)? })
    }

    /// Lists the leaves of a room, and their open invitations. With a `subject`, each leaf shows whether it
    /// has that subject's retained message.
    pub(super) fn fleet(&self, room: &Room, subject: Option<&Subject>) -> Fleet {
        self.leaves
            .get()
            .map(|leaves| leaves.hub.fleet(room, subject, self.rooms, &leaves.links))
            .unwrap_or_default()
    }

    /// Adds the enrolled leaves to `nodes`, the fleet of nodes that this node controls remotely. `configured`
    /// is the value of `--fleet`, which restricts the rooms unless it is empty.
    pub(super) fn add_leaves_to_fleet(
        &self,
        nodes: &mut Vec<(PeerId, Option<Nick>)>,
        configured: &[Grantee],
    ) {
        let member_count = nodes.len();
        for room in self.rooms.membership().room_names() {
            if !configured.is_empty() && !configured.contains(&Grantee::Room(room.clone())) {
                continue;
            }
            for leaf in self.fleet(room, None).leaves {
                if leaf.state == LeafState::Enrolled
                    && nodes[..member_count].iter().all(|(other, _)| *other != leaf.peer)
                {
                    nodes.push((leaf.peer, Some(leaf.name)));
                }
            }
        }
    }

    /// Lists this node's role in each joined room, in the order of the rooms. A public room has none.
    pub(super) fn own_roles(&self) -> Vec<Option<DeviceRole>> {
        let membership = self.rooms.membership();
        let role_in = |room: &Room| match self.leaves.get() {
            // A leaf owns a local room of the same name, but that is not its role in the hub's room.
            Some(leaves) if leaves.leaf.is_in(room) => Some(DeviceRole::Leaf),
            _ => membership.privacy().own_role(room).map(DeviceRole::Member),
        };
        membership.room_names().iter().map(role_in).collect()
    }

    /// Lists the links of each joined room, in the order of the rooms.
    pub(super) fn room_links(&self) -> Vec<RoomLinks> {
        let Some(leaves) = self.leaves.get() else { return Vec::new() };
        let membership = self.rooms.membership();
        let mut online = self.leaves.all(self.rooms);
        online.retain(|entry| entry.state == LeafState::Enrolled && leaves.links.has(entry.peer));
        online.sort_unstable_by_key(|entry| entry.name.as_str());
        let links_of = |room: &Room| {
            let hub = leaves
                .leaf
                .hub()
                .filter(|(hub, invitation)| invitation.room == *room && leaves.links.has(hub));
            let in_room = online.iter().filter(|entry| entry.room == room);
            RoomLinks {
                hub: hub.map(|(hub, _)| (*hub, membership.names().name_of(hub))),
                leaves: in_room.map(|entry| (*entry.peer, Some(entry.name.clone()))).collect(),
            }
        };
        membership.room_names().iter().map(links_of).collect()
    }

    /// Finds the leaves of all rooms that wait for approval or are overdue.
    pub(super) fn leaf_alerts(&self) -> LeafAlerts {
        let mut alerts = LeafAlerts::default();
        if !self.leaves.is_hub() {
            return alerts;
        }
        let now = self.unix_seconds();
        for room in self.rooms.membership().room_names() {
            for leaf in self.fleet(room, None).leaves {
                if leaf.state == LeafState::Waiting {
                    alerts.waiting.add(leaf.name);
                } else if is_overdue(&leaf, now) {
                    alerts.overdue.add(leaf.name);
                }
            }
        }
        alerts
    }

    /// Explains why no leaf receives the messages of a subject. Returns `None` if one does, or if this node
    /// is no hub in the room.
    pub(super) fn why_no_leaf(&self, room: &Room, subject: &Subject) -> Option<NoLeaf> {
        let leaf_links = self.rooms.log().leaf_links(room);
        if !features::LEAVES.is_built || leaf_links.is_some_and(|links| links.has_leaf_for(subject.as_str()))
        {
            return None;
        }
        // A subject under `to/NAME/` is addressed to the leaf of that name.
        let Some((leaf::TO, name)) = leaf::scope(subject.as_str()).split_once('/') else {
            return leaf_links?.has_leaves().then_some(NoLeaf::OtherSubject);
        };
        let mut leaves = self.leaves.all(self.rooms);
        leaves.retain(|leaf| leaf.room == room);
        if leaves.is_empty() && self.fleet(room, None).invitations.is_empty() {
            return None;
        }
        unknown_name_warning(name, room, &leaves).map(NoLeaf::UnknownName)
    }

    /// Returns why the hub of a room refuses this leaf, if it does.
    pub(super) fn hub_refusal(&self, room: &Room) -> Option<String> {
        self.rooms.membership().leaf(room)?;
        self.leaves.get()?.leaf.obstacle()
    }

    fn unix_seconds(&self) -> u32 {
        (self.rooms.clocks().time().ms() / 1000) as u32
    }
}

/// Returns the advice for a hub whose leaves need attention.
pub(super) fn advice_on_leaves(LeafAlerts { waiting, overdue }: &LeafAlerts) -> Option<String> {
    if !features::LEAVES.is_built {
        None
    } else if waiting.count() > 0 {
        Some(format!(
            "{} for approval: 'warren devices' shows why, and 'warren approve NAME' admits a leaf",
            sentence_about(waiting, "waits", "wait")
        ))
    } else if overdue.count() > 0 {
        Some(format!(
            "{} been offline for over {OVERDUE_MINUTES} minutes: check power and uplink, or retire a leaf with 'warren remove NAME'",
            sentence_about(overdue, "has", "have")
        ))
    } else {
        None
    }
}

/// Begins a sentence with the leaves and the matching form of a verb, as `the leaves attic, cellar and 3 more
/// wait`.
fn sentence_about(leaves: &LeafNames, singular: &str, plural: &str) -> String {
    let names: Vec<&str> = leaves.names().iter().map(Nick::as_str).collect();
    let list = label::list(&names, leaves.count());
    if leaves.count() == 1 {
        format!("the leaf {list} {singular}")
    } else {
        format!("the leaves {list} {plural}")
    }
}

/// Returns the warning for a message under `to/NAME/`, unless an enrolled leaf has exactly that name.
fn unknown_name_warning(name: &str, room: &Room, leaves: &[LeafEntry<'_>]) -> Option<String> {
    let has_name_in = |state| leaves.iter().any(|leaf| leaf.state == state && leaf.name.as_str() == name);
    if has_name_in(LeafState::Enrolled) {
        return None;
    }
    // Names that look alike have the same key.
    let key = leaf::name_key(name);
    let is_similar = |leaf: &&LeafEntry<'_>| leaf.state == LeafState::Enrolled && leaf.key == key;
    let problem = if has_name_in(LeafState::Waiting) {
        format!("the leaf '{name}' still waits for 'warren approve'")
    } else if let Some(similar) = leaves.iter().find(is_similar) {
        format!("this hub has no leaf '{name}' in '{room}', but one that is spelled '{}'", similar.name)
    } else {
        format!("this hub has no leaf '{name}' in '{room}' ('warren devices' lists them)")
    };
    Some(problem + "; a leaf that enrols later gets only retained messages")
}

fn is_overdue(leaf: &LeafDevice, now: u32) -> bool {
    leaf.state == LeafState::Enrolled
        && !leaf.is_online
        && now.saturating_sub(leaf.last_seen) > OVERDUE_MINUTES * 60
}

/// Sorts devices by name. Devices without a name follow, and keepers come last.
pub(super) fn sort_by_name(devices: &mut [Device]) {
    fn key(device: &Device) -> (bool, bool, Option<&str>) {
        (
            device.role == Role::Keeper,
            device.name.is_none(),
            device.name.as_ref().map(|name| name.whole().as_str()),
        )
    }
    devices.sort_by(|one, other| key(one).cmp(&key(other)));
}

/// Names the holders of boards by their own entries. A nickname is otherwise known only while its peer is online.
fn name_offline_callers(devices: &mut [DeviceStatus]) {
    for at in 0..devices.len() {
        if let Announced::Profile(profile) = &devices[at].announced
            && devices[at].caller_name.is_none()
            && let Some(caller) = profile.caller
        {
            let entry = devices.iter().find(|device| device.peer == caller);
            devices[at].caller_name = entry.and_then(|entry| entry.name.clone());
        }
    }
}

fn name_of_member(member: &Device) -> Option<Nick> {
    member.name.as_ref().map(|name| name.whole()).or(member.nick.as_ref()).cloned()
}

/// Shortens the faults of the devices that exceed [`FAULT_BYTES`].
fn limit_faults(devices: &mut [DeviceStatus]) {
    let size = |fault: &DeviceFault| FAULT_OVERHEAD_BYTES + fault.kind.len() + fault.text.len();
    let mut bytes = 0;
    for device in devices.iter_mut().filter(|device| !device.is_local) {
        bytes += device.faults.iter().map(size).sum::<usize>();
        if bytes > FAULT_BYTES {
            device.faults.truncate(1);
            if let Some(first) = device.faults.first_mut() {
                first.text = String::new();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use warren_model::testing::{nick, room};

    use super::*;
    use crate::{
        node::{
            Node,
            tests::{config, node},
        },
        settings::Config,
    };

    fn leaf(state: LeafState, last_seen: u32) -> LeafDevice {
        LeafDevice {
            peer: PeerId::random(),
            group: nick("sensors"),
            name: nick("attic"),
            state,
            version: String::new(),
            is_online: false,
            last_seen,
            backlog: 0,
            awaits_commands: false,
            has_value: None,
            reason: None,
            faults: Vec::new(),
        }
    }

    #[test]
    fn only_an_enrolled_leaf_becomes_overdue() {
        let limit = 100 + OVERDUE_MINUTES * 60;
        assert!(!is_overdue(&leaf(LeafState::Enrolled, 100), limit));
        assert!(is_overdue(&leaf(LeafState::Enrolled, 100), limit + 1));
        assert!(!is_overdue(&leaf(LeafState::Waiting, 100), limit + 1));
    }

    fn view(node: &Node) -> DeviceView<'_> {
        let services = node.rooms.get().expect("built");
        DeviceView::new(&services.rooms, &node.connections.table, &services.leaves, &node.api.faults)
    }

    #[test]
    fn a_public_room_without_other_members_lists_this_node() {
        let node = node(&Config { rooms: vec![room("den")], ..config() });
        let devices = view(&node).list(&[room("den")]);
        assert!(matches!(&devices[..], [own] if own.is_local && own.is_online && own.version.is_some()));
    }

    #[test]
    fn devices_beyond_the_limit_keep_only_the_kind_of_their_first_fault() {
        let node = node(&config());
        let mut faulty = leaf(LeafState::Enrolled, 0);
        faulty.faults = vec![DeviceFault { kind: "clock".into(), text: "x".repeat(FAULT_BYTES / 3) }; 2];
        let mut devices = vec![view(&node).leaf_status(&room("den"), faulty); 2];
        limit_faults(&mut devices);
        assert_eq!(devices[0].faults.len(), 2);
        assert!(matches!(&devices[1].faults[..], [first] if first.kind == "clock" && first.text.is_empty()));
    }
}
