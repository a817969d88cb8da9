//! The roster of a private room in JSON.

use libp2p::PeerId;

use super::{Object, hex, value::string};
use crate::{
    base::model::{Role, roster_name::RosterName},
    engine::api::roster::{Device, IfPrivate, OpenInvitation, OwnersChanged, RosterAnswer, RosterChange},
};

pub(super) fn answer(ok: Object, answer: &IfPrivate<RosterAnswer>) -> Object {
    let Some(RosterAnswer { roster, change }) = answer.get().map(AsRef::as_ref) else { return ok };
    let ok = match change {
        RosterChange::None => ok,
        RosterChange::Planned { remove, keep, is_old_code } => {
            peers(peers(ok, "remove", remove), "keep", keep).flag_if("oldCode", *is_old_code)
        }
        RosterChange::Code { code, failure } => ok.show("code", code).maybe("notStored", failure.as_ref()),
        RosterChange::Removed { devices: removed, companions, has_rights } => {
            let has_owner = removed.iter().any(|device| device.role == Role::Owner);
            let ok =
                peers(ok.maybe("peerId", removed.first().map(|first| &first.peer)), "others", companions);
            let ok = devices(ok, "removed", removed, &|_| true).flag_if("hasRights", *has_rights);
            let ok = devices(ok, "companions", &roster.devices, &|one| companions.contains(&one.peer));
            return devices(ok, "owners", &roster.devices, &|one| {
                has_owner && one.role == Role::Owner && !one.is_removed
            });
        }
    };
    let ok = devices(ok.show("room", &roster.room), "devices", &roster.devices, &|one| !one.is_removed);
    devices(ok, "removed", &roster.devices, &|one| one.is_removed)
        .array("invitations", roster.invitations.iter().map(invitation))
        .flag("hasRecoveryCode", roster.has_recovery_code)
        .maybe("recoveryKey", roster.recovery_key.as_ref().map(|reader| hex(&reader.key)).as_ref())
        .flag_if("recoveryKeyUnverified", roster.recovery_key.as_ref().is_some_and(|key| !key.is_verified))
        .maybe("trouble", roster.trouble.as_ref())
}

pub(super) fn owners_changed(changed: &IfPrivate<OwnersChanged>) -> String {
    let Some(changed) = changed.get() else { return String::new() };
    let event = Object::event("owners_changed").show("room", &changed.room);
    peers(peers(event, "added", &changed.added), "removed", &changed.removed)
        .flag("recovered", changed.is_recovery)
        .text("message", &changed.message)
        .line()
}

pub(super) fn peers(object: Object, name: &str, peers: &[PeerId]) -> Object {
    object.array(name, peers.iter().map(|peer| string(&peer.to_base58())))
}

fn devices(object: Object, name: &str, all: &[Device], is_meant: &dyn Fn(&Device) -> bool) -> Object {
    object.array(name, all.iter().filter(|one| is_meant(one)).map(device))
}

fn device(device: &Device) -> String {
    entry(device.name.as_ref(), device.role, "lastSeenMs", device.last_seen)
        .show("peerId", &device.peer)
        .maybe("nick", device.nick.as_ref())
        .flag_if("local", device.is_local)
        .flag_if("online", device.is_online)
        .flag_if("old", device.is_old)
        .line()
}

fn invitation(invitation: &OpenInvitation) -> String {
    entry(invitation.name.as_ref(), invitation.role, "expiresMs", invitation.expires).line()
}

fn entry(name: Option<&RosterName>, role: Role, time: &str, seconds: Option<u32>) -> Object {
    Object::new()
        .maybe("name", name.map(RosterName::whole))
        .maybe("person", name.map(RosterName::person))
        .text("role", role.word())
        .maybe_number(time, seconds.map(|seconds| f64::from(seconds) * 1000.0))
}
