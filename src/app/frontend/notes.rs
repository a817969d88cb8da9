//! The `notes` of an answer: sentences on what a command leaves undone, which all frontends show alike. Pure.

use super::text;
use crate::{
    base::model::Role,
    engine::api::roster::{Device, Issue},
};

/// Who cannot honour the terms of a new invitation.
pub(super) fn of_issue(Issue { role, terms, older_owners, .. }: &Issue) -> Vec<String> {
    let mut notes = Vec::new();
    for (applies, effect) in [
        (terms.is_once, "may admit more than one device by this invitation"),
        (terms.are_long(), "shortens this invitation to 7 days"),
    ] {
        if applies && !older_owners.is_empty() {
            notes.push(format!(
                "an owner with warren 0.4 or older {effect}; upgrade these, which were not seen with a newer one: {}",
                labels(older_owners)
            ));
        }
    }
    if terms.are_long() {
        notes
            .push("a guest with warren 0.4 or older can use this invitation only in its first 7 days".into());
    }
    if terms.is_once && *role == Role::Owner {
        notes.push(
            "until it is used, each holder of this invitation gets the owners' key, and can admit itself"
                .into(),
        );
    }
    notes
}

fn labels(devices: &[Device]) -> String {
    let label = |device: &Device| {
        let name = device.name.as_ref().map(|name| name.whole()).or(device.nick.as_ref());
        text::label(&device.peer, name.map_or("", |name| name.as_str()), false)
    };
    devices.iter().map(label).collect::<Vec<_>>().join(", ")
}
