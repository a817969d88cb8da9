//! Defines the commands `contacts`, `allow` and `disallow`.
//!
//! A peer is named as a contact, as a device in a roster, or as a leaf of this node.

use std::time::Duration;

use warren_engine::{
    api::{Command, ContactCommand},
    settings::contacts,
};
use warren_model::{Permission, spelling};

use super::{
    row::{Row, command, operand, option, switch, variant_of},
    session::YES,
};
use crate::app::{
    cli::{Group, Spec, Times},
    frontend::{
        display::View,
        json::{BadLine, Fields, Reading, quote},
        text,
    },
};

/// Maximum duration of a permission. Its end stays far from the limits of the clocks' arithmetic.
const PERMISSION_YEARS: u64 = 10;

const PEER: Spec = operand("peer", "a contact, device, leaf or peer ID, or 'room NAME'")
    .json_field("peer")
    .times(Times::Optional);
const RIGHTS: Spec = operand(
    "permission",
    "a port, as 22, 53/udp or 192.168.1.9:80; other devices, as 192.168.1.0/24 or 192.168.1.9:8000-8100; files, which then arrive without being accepted; operator; or exec, which lets the peer run any program",
)
.json_field("rights")
.times(Times::Optional);

pub(super) const CONTACTS: Row = command("contacts", contacts)
    .takes(&[
        YES,
        operand("action", "rename or remove (default: list the contacts)")
            .json_field("action")
            .times(Times::Optional),
        operand("name", "name of the contact").json_field("peer").times(Times::Optional),
        operand("new", "its new name").json_field("name").times(Times::Optional),
    ])
    .answer_lines(permission_lines)
    .shell(
        Group::Machines,
        "contacts",
        "List, rename or remove contacts. These are the peers that 'warren pair' has named.",
    )
    .answer_template(
        "{action}d {peer}\n{@lines}|{action}d {peer}|{@lines}|no contacts yet; 'warren pair' makes one",
    )
    .chat("contacts", "list, rename or remove them");

pub(super) const ALLOW: Row = command("allow", allow)
    .takes(&[
        switch("undo", "revoke these permissions instead, or all of them"),
        option("for", "time", "let these permissions expire after this time, as 1d").json_field("validFor"),
        YES,
        PEER,
        RIGHTS.times(Times::Many),
    ])
    .answer_lines(permission_lines)
    .shell(
        Group::Machines,
        "allow",
        "Grant permissions to a peer, or list them. 'warren allow laptop 22' opens a port at once, and after restarts.",
    )
    .answer_template(PERMISSIONS_TEMPLATE);

pub(super) const ALLOW_IN_CHAT: Row = variant_of("allow", allow)
    .takes(&[PEER, RIGHTS])
    .answer_lines(permission_lines)
    .answer_template(PERMISSIONS_TEMPLATE)
    .chat("allow", "list permissions, or give a port, files or operator");

pub(super) const DISALLOW: Row =
    command("disallow", |f| Ok(Command::Contact(ContactCommand::Disallow(peer(f)?, permissions(f)?))))
        .takes(&[PEER.times(Times::Once), RIGHTS])
        .answer_lines(permission_lines)
        .chat("disallow", "revoke permissions");

/// The template of an answer with permissions. The text after `|` is used if there are none.
const PERMISSIONS_TEMPLATE: &str = "{@lines}|nobody has a permission here; 'warren allow NAME 22' gives one";

fn contacts(fields: &Fields) -> Result<Command, BadLine> {
    let bad = |why| BadLine::new("bad_value", why);
    let has = |name| fields.value.has(name);
    Ok(Command::Contact(match fields.optional("action")? {
        None | Some("list") if !has("peer") && !has("name") => ContactCommand::List,
        Some("remove") if has("peer") && !has("name") => ContactCommand::Remove(peer(fields)?),
        Some("rename") if has("peer") && has("name") => {
            ContactCommand::Rename(peer(fields)?, contacts::name(fields.text("name")?).map_err(bad)?)
        }
        action => {
            let action = quote(action.unwrap_or_default());
            return Err(bad(format!("'{action}' is not like 'remove NAME' or 'rename NAME NEW'")));
        }
    }))
}

fn allow(fields: &Fields) -> Result<Command, BadLine> {
    let duration = fields.optional("validFor")?.map(duration).transpose()?;
    Ok(Command::Contact(match permissions(fields)? {
        permissions if !permissions.is_empty() => ContactCommand::Allow(peer(fields)?, permissions, duration),
        _ if duration.is_some() => {
            return Err(BadLine::new(
                "bad_value",
                "a time needs a permission, as in '--for 1d laptop 22'".into(),
            ));
        }
        _ => ContactCommand::Permissions(fields.optional("peer")?.map(quote)),
    }))
}

fn duration(text: &str) -> Result<Duration, BadLine> {
    let allowed_seconds = 1..=PERMISSION_YEARS * 365 * 24 * 60 * 60;
    spelling::time(text, 0).filter(|time| allowed_seconds.contains(&time.as_secs())).ok_or_else(|| {
        let hint = spelling::ambiguity_of_time(text);
        let why = format!(
            "'{}' is no time for a permission; give one from 1s to {PERMISSION_YEARS}y with its unit, as 2h or 1d{hint}",
            quote(text)
        );
        BadLine::new("bad_value", why)
    })
}

/// Returns the field `peer`. `quote` adds no quotation marks: it truncates a value that is too long for a
/// peer ID or a room, and the node then rejects it.
fn peer(fields: &Fields) -> Result<String, BadLine> {
    fields.text("peer").map(quote)
}

fn permissions(fields: &Fields) -> Result<Vec<Permission>, BadLine> {
    let mut permissions = Vec::new();
    // An empty first word is passed to the parser, which rejects it: an unset variable in a script must not
    // mean all permissions. Later empty words come from extra spaces, and are skipped.
    for word in fields.optional("rights")?.into_iter().flat_map(|words| words.split(' ')) {
        if !word.is_empty() || permissions.is_empty() {
            permissions.push(quote(word).parse().map_err(|why| BadLine::new("bad_value", why))?);
        }
    }
    Ok(permissions)
}

/// Formats one line for each peer or room with its permissions, such as
/// `pi (…RzfL4S), connected: may use 22, files; by the configuration operator`.
fn permission_lines(view: &View<'_>) -> Vec<String> {
    view.each("peers", &|holder| {
        let name = ["name", "device", "leaf"]
            .into_iter()
            .find(|field| holder.has(field))
            .map_or("", |field| holder.text(field));
        let mut line = match (name, holder.text("room")) {
            ("", "") => holder.text("peerId").into(),
            ("", room) => format!("room {room}"),
            (name, _) => text::label(&holder.text("peerId"), name, false),
        };
        line += if holder.has("connected") { ", connected" } else { "" };
        let mut has_permissions = false;
        for (list, introduction) in [("rights", "may use "), ("configured", "by the configuration ")] {
            let permissions = holder.texts(list).join(", ");
            if !permissions.is_empty() {
                let separator = if has_permissions { "; " } else { ": " };
                line = line + separator + introduction + &permissions;
                has_permissions = true;
            }
        }
        if !has_permissions {
            line += ": no permissions";
        }
        if holder.has("shutOut") {
            line += "; removed, so it gets nothing";
        }
        // `byName` has the permissions that depend on the peer's name in a roster. Those that are also in
        // `rights` apply now, and the others are paused.
        let (applied, paused): (Vec<_>, Vec<_>) = holder
            .texts("byName")
            .into_iter()
            .partition(|permission| holder.texts("rights").contains(permission));
        // Only a terminal gets this addition, because scripts rely on the line of an active permission.
        if view.is_terminal && !applied.is_empty() {
            line = line + "; only while it has its name in the roster: " + &applied.join(", ");
        }
        if !paused.is_empty() {
            line = line + "; paused until its room confirms its name: " + &paused.join(", ");
        }
        for expiring in holder.list("expiring") {
            let left = text::rough_time(expiring.number("secondsLeft").unwrap_or_default() as u64);
            line += &format!("; {} expires in {left}", expiring.text("right"));
        }
        for expired in holder.texts("expired") {
            line += &format!("; {expired} has expired");
        }
        line
    })
}
