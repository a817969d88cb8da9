//! Encodes contacts and their permissions as JSON. The schema calls permissions `rights`.

use std::time::Duration;

use warren_engine::api::Holder;
use warren_model::{Permission, features, grantee::Grantee};

use super::{object::Object, value::string};

/// Adds the holders of permissions to an answer, and a note if there is a warning about a permission.
pub(super) fn list(ok: Object, holders: &[Holder]) -> Object {
    let ok = ok.array("peers", holders.iter().map(holder));
    match holders.iter().find_map(|holder| holder.warning.as_deref()) {
        Some(warning) if features::ROOMS.is_built => ok.array("notes", std::iter::once(string(warning))),
        _ => ok,
    }
}

/// Encodes a peer or a room with the permissions that it has at this node.
///
/// A peer can have three names: `name` as a contact, `device` in a roster, and `leaf` as a leaf of this node.
///
/// There are three lists of permissions: `rights` are the stored ones that apply now, `byName` those that are
/// tied to the peer's name in a roster, and `configured` those from the node's options. `expiring` says how
/// long the stored ones with an end still last, and `expired` lists those whose end has come.
///
/// `namings` are the entries of rosters that match the name which the user gave in the command.
pub(super) fn holder(holder: &Holder) -> String {
    let object = match &holder.grantee {
        Grantee::Peer(peer) => Object::new().show("peerId", peer),
        Grantee::Room(room) => Object::new().show("room", room),
    };
    let mut object = object.maybe("name", holder.name.as_ref()).maybe("device", holder.device.as_ref());
    object = object.maybe("leaf", holder.leaf.as_ref());
    for (name, permissions) in
        [("rights", &holder.permissions), ("byName", &holder.by_name), ("configured", &holder.configured)]
    {
        object = object.array(name, permissions.iter().map(|permission| string(permission)));
    }
    if !holder.expiring.is_empty() {
        let expiring = |(permission, left): &(Permission, Duration)| {
            Object::new()
                .show("right", permission)
                .number("secondsLeft", (left.as_millis() as u64).div_ceil(1000))
                .line()
        };
        object = object.array("expiring", holder.expiring.iter().map(expiring));
    }
    if !holder.expired.is_empty() {
        object = object.array("expired", holder.expired.iter().map(|permission| string(permission)));
    }
    if !holder.namings.is_empty() {
        object = object.array("namings", holder.namings.iter().map(|naming| string(&naming.to_string())));
    }
    object.flag_if("connected", holder.is_connected).flag_if("shutOut", holder.is_removed).line()
}
