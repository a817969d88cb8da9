//! Encodes the state of members, leaves and contacts as JSON.

use warren_engine::api::{DeviceFault, DeviceStatus, Granted, LeafAlerts, NoLeaf, PeerAccess};
use warren_model::{features, label, profile::Profile};
use warren_rooms::Announced;

use super::{Object, path, string};

/// Adds the lists of devices to `ok`, the answer to `devices`. Only `access` has the contacts that are in no room,
/// since each entry of `devices` names a room.
pub(super) fn list(ok: Object, devices: &[DeviceStatus], access: &[PeerAccess]) -> Object {
    let devices = if features::ROOMS.is_built { devices } else { &[] };
    let ok = ok.array("devices", devices.iter().map(device));
    if access.is_empty() { ok } else { ok.array("access", access.iter().map(peer_access)) }
}

fn peer_access(access: &PeerAccess) -> String {
    let mut object = Object::new()
        .show("peerId", &access.peer)
        .maybe("name", access.contact.as_ref())
        .flag("online", access.is_relayed.is_some())
        .maybe("path", access.is_relayed.map(path).as_ref())
        .maybe("version", access.version.as_ref());
    for (field, list) in [("here", Some(&access.here)), ("there", access.there.as_ref())] {
        if let Some(list) = list {
            object = object.array(field, list.iter().map(granted));
        }
    }
    if !access.expired.is_empty() {
        object = object.array("expired", access.expired.iter().map(|permission| string(permission)));
    }
    object.line()
}

fn granted(Granted { permission, seconds_left }: &Granted) -> String {
    let seconds_left = seconds_left.map(|seconds| seconds as f64);
    Object::new().text("right", permission).maybe_number("secondsLeft", seconds_left).line()
}

fn device(device: &DeviceStatus) -> String {
    let name = device.name.as_ref().map_or_else(|| label::short(&device.peer), ToString::to_string);
    let object = Object::new()
        .show("room", &device.room)
        .show("peerId", &device.peer)
        .text("name", &name)
        .maybe("group", device.group.as_ref())
        .text("role", device.role.word())
        .flag_if("local", device.is_local)
        .flag("online", device.is_online)
        .maybe_number("lastSeenMs", device.last_seen.map(|seconds| f64::from(seconds) * 1000.0))
        .maybe("path", device.is_relayed.map(path).as_ref())
        .maybe("version", device.version.as_ref())
        .maybe_number("backlog", device.backlog.map(|messages| messages as f64))
        .flag_if("overdue", device.is_overdue)
        .flag_if("waiting", device.waiting_reason.is_some())
        .maybe("reason", device.waiting_reason.as_ref())
        .array("faults", device.faults.iter().map(fault));
    match &device.announced {
        Announced::Profile(profile) if features::EXEC.is_built => {
            with_profile(object, device, profile).line()
        }
        _ => object.line(),
    }
}

/// Adds a device's tags, and whether it runs jobs, and for whom.
fn with_profile(mut object: Object, device: &DeviceStatus, profile: &Profile) -> Object {
    if !profile.tags.is_empty() {
        object = object.array("tags", profile.tags.iter().map(|tag| string(tag)));
    }
    let caller_name = device.caller_name.as_ref().map(ToString::to_string);
    object
        .flag_if("board", profile.is_board)
        .flag_if("busy", profile.is_busy)
        .flag_if("held", profile.is_held)
        .flag_if("drained", profile.is_drained)
        .maybe("callerId", profile.caller.as_ref())
        .maybe("caller", caller_name.or_else(|| profile.caller.map(|peer| label::short(&peer))).as_ref())
}

fn fault(fault: &DeviceFault) -> String {
    Object::new().text("kind", &fault.kind).text("message", &fault.text).line()
}

/// Adds the leaves that need attention to the answer to `status`: those that wait for approval, and those
/// that are overdue.
pub(super) fn alerts(mut object: Object, alerts: &LeafAlerts) -> Object {
    for (field, leaves) in [("waitingLeaves", &alerts.waiting), ("overdueLeaves", &alerts.overdue)] {
        if features::LEAVES.is_built && leaves.count() > 0 {
            let names = leaves.names().iter().map(|name| string(name.as_str()));
            let value = Object::new().number("count", leaves.count()).array("names", names);
            object = object.raw(field, &value.line());
        }
    }
    object
}

/// Adds `noLeaf` to the answer to `visit` if no leaf would receive messages with the client's subject.
pub(super) fn no_leaf(ok: Object, why: Option<&NoLeaf>) -> Object {
    match why {
        _ if !features::LEAVES.is_built => ok,
        None => ok,
        Some(NoLeaf::OtherSubject) => ok.flag("noLeaf", true),
        Some(NoLeaf::UnknownName(warning)) => ok.flag("noLeaf", true).text("warning", warning),
    }
}
