//! Describes, for the output of `warren up`, by which names other machines reach this node.
//!
//! A node chooses its own nickname. It may have another name in the roster of a private room, or as a leaf at
//! its hub.

use tinyjson::JsonValue;
use warren_engine::settings::Kept;
use warren_model::{features, roster_name::are_alike};

use super::super::{CtlError, client::ControlClient, sockets::user_dirs::read};
use crate::app::frontend::json::{Object, Reading};

/// Returns a line for the node's nickname, and one for each room in which it has another name.
pub(super) fn describe(client: &mut ControlClient, kept: Option<&Kept>) -> Result<Vec<String>, CtlError> {
    let me = client.ask(&Object::command("whoami"))?.value;
    let nick = me.text("nick");
    if !features::ROOMS.is_built {
        return Ok(vec![format!("this node is called {nick}")]);
    }
    let mut lines = Vec::new();
    let mut uses_nick = me.texts("rooms").is_empty();
    for room in me.texts("rooms") {
        // A public room has no roster, and a private room that this node cannot read at present shows none.
        let roster = client.ask(&Object::command("members").text("room", room));
        match roster.ok().and_then(|roster| in_roster(&roster.value, nick)) {
            Some(line) => lines.push(line),
            None => uses_nick = true,
        }
    }
    if let Some(name) = kept.and_then(name_at_hub).filter(|name| name != nick) {
        lines.push(format!(
            "this node is called {name} at its hub, where a name does not follow the nickname"
        ));
    } else if uses_nick {
        lines.insert(0, format!("this node is called {nick}"));
    }
    Ok(lines)
}

/// Returns whether an owner has listed this node, which is when the node gets its name. In a roster's JSON,
/// the flag `local` marks this node's own entry.
pub(super) fn is_listed(roster: &JsonValue) -> bool {
    roster.list("devices").iter().any(|device| device.has("local"))
}

/// Describes this node's entry in a roster. Returns `None` if the node is simply known by its nickname.
fn in_roster(roster: &JsonValue, nick: &str) -> Option<String> {
    let room = roster.text("room");
    let devices = roster.list("devices");
    let Some(own_entry) = devices.iter().find(|device| device.has("local")) else {
        return Some(format!(
            "no owner of '{room}' has listed this node yet; 'warren members' shows its name there once one has"
        ));
    };
    // A name in a roster has the form `person/device`, and either part may be the nickname.
    let has_nick = |device: &JsonValue| match device.text("name") {
        "" => are_alike(device.text("nick"), nick),
        name => name.split('/').any(|part| are_alike(part, nick)),
    };
    let is_taken = devices.iter().any(|device| !device.has("local") && has_nick(device));
    let remedy = format!("another member goes by '{nick}', which an owner can remove or rename");
    // The remedy is shown if another member uses the nickname, unless this node's roster name has it too.
    let is_named_like_nick = own_entry.has("name") && has_nick(own_entry);
    let needs_remedy = is_taken && !is_named_like_nick;
    match own_entry.text("name") {
        "" if needs_remedy => {
            Some(format!("in '{room}', this node is {}; {remedy}", own_entry.text("peerId")))
        }
        "" => None,
        name if needs_remedy => Some(format!("this node is called {name} in '{room}'; {remedy}")),
        name => Some(format!("this node is called {name} in '{room}'")),
    }
}

/// Returns the name under which a hub has enrolled this node as a leaf.
fn name_at_hub(kept: &Kept) -> Option<String> {
    if !features::LEAVES.is_built {
        return None;
    }
    read(&kept.named("hub")).lines().find_map(|line| line.strip_prefix("name ")).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(devices: &str) -> String {
        let roster = format!(r#"{{"room":"home","devices":[{devices}]}}"#).parse().expect("JSON");
        in_roster(&roster, "pi").unwrap_or_default()
    }

    #[test]
    fn the_nickname_is_only_given_as_the_name_where_it_leads_to_this_node() {
        assert_eq!(described(r#"{"local":true,"nick":"pi"},{"nick":"pc"}"#), "");
        assert_eq!(
            described(r#"{"local":true,"name":"ada/pi"},{"name":"bob/pi"}"#),
            "this node is called ada/pi in 'home'"
        );
        for (devices, start) in [
            (
                r#"{"local":true,"name":"ada/x7k2"},{"name":"ada/Pi"}"#,
                "this node is called ada/x7k2 in 'home'; another",
            ),
            (r#"{"local":true,"peerId":"16U"},{"nick":"pi"}"#, "in 'home', this node is 16U; another"),
            (r#"{"nick":"pc"}"#, "no owner of 'home' has listed"),
        ] {
            assert!(described(devices).starts_with(start), "{}", described(devices));
        }
    }
}
