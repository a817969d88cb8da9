//! Describes the contents of a backup, as text or as JSON, for the commands that handle backups.
//!
//! After a restore, `dir` is the directory that the backup was restored into, and `replaced` lists the
//! folders that hold the files which were there before.

use std::path::{Path, PathBuf};

use warren_engine::{
    backup::{CONFIGURATION, Contents},
    logs,
    settings::contacts::Grant,
};
use warren_model::grantee::Grantee;

use super::json::Object;

/// Warning that a backup contains secrets. The caller supplies the subject of the sentence.
pub(crate) const SECRET: &str =
    "is not encrypted: whoever has it can act as this node and read its private rooms";

/// Returns the description for people, with one property on each line.
pub(crate) fn text(contents: &Contents, dir: Option<&Path>, replaced: &[PathBuf]) -> String {
    let minutes = contents.time_ms / 60_000;
    let days = minutes / (24 * 60);
    let (year, month, day) = logs::date(days.cast_signed());
    let hour = minutes / 60 % 24;
    let minute = minutes % 60;
    let list = |names: Vec<String>| if names.is_empty() { "none".into() } else { names.join(", ") };
    let rooms = rooms(contents)
        .map(|(room, is_private)| format!("{room}{}", if is_private { " (private)" } else { "" }));
    let mut text = format!(
        "peer ID   {}\nmade      {year}-{month:02}-{day:02} {hour:02}:{minute:02} UTC\nrooms     {}\ncontacts  {}\nsize      {} bytes, {} a history\n",
        contents.peer.map(|peer| peer.to_base58()).unwrap_or_default(),
        list(rooms.collect()),
        list(contents.contact_list.contacts.iter().map(|contact| contact.name.to_string()).collect()),
        contents.bytes,
        if contents.has_history { "with" } else { "without" },
    );
    text += &permission_lines(contents);
    let options = contents.option_files.join(", --");
    if !options.is_empty() {
        text += &format!("includes  the files of --{options}\n");
    }
    text += &format!("lacks     {}\n", contents.lacks().join(", "));
    text += &format!("secret    the backup {SECRET}\n");
    if !contents.damaged.is_empty() {
        text += &format!("damaged   {}\n", contents.damaged.join(", "));
    }
    if let Some(dir) = dir {
        text += &format!("restored into '{}'\n", dir.display());
        if !options.is_empty() {
            let folder = dir.join(CONFIGURATION);
            text += &format!(
                "before you start the node, copy the files in '{}' to their places\n",
                folder.display()
            );
        }
    }
    for folder in replaced {
        text += &format!("the earlier files are in '{}'\n", folder.display());
    }
    text
}

/// Returns the description as one line of JSON.
pub(crate) fn json(contents: &Contents, dir: Option<&Path>, replaced: &[PathBuf]) -> String {
    let room = |(room, is_private)| Object::new().text("room", room).flag("private", is_private);
    // Programs learn from this list which keys a backup has.
    let left_rooms = contents.left_rooms.iter().map(|name| room((name.as_str(), true)).flag("left", true));
    let object = Object::new()
        .maybe("peerId", contents.peer.as_ref())
        .number("timeMs", contents.time_ms)
        .array("rooms", rooms(contents).map(room).chain(left_rooms).map(Object::line))
        .array(
            "contacts",
            contents
                .contact_list
                .contacts
                .iter()
                .map(|contact| Object::new().show("name", &contact.name).line()),
        )
        .array(
            "permissions",
            contents.contact_list.permissions.iter().map(|grant| permission(contents, grant)),
        )
        .flag("webToken", contents.has_web_token)
        .number("size", contents.bytes)
        .flag("history", contents.has_history)
        .flag("configuration", contents.option_files.contains(&"config"))
        .array(
            "optionFiles",
            contents.option_files.iter().map(|option| Object::new().text("option", option).line()),
        )
        .array("lacks", contents.lacks().iter().map(|what| Object::new().text("what", what).line()))
        .flag("encrypted", false)
        .maybe("path", dir.map(Path::display).as_ref())
        .array(
            "replaced",
            replaced.iter().map(|folder| Object::new().show("path", &folder.display()).line()),
        );
    object.line() + "\n"
}

/// Lists all access that a restore brings back, including any that was withdrawn after the backup.
fn permission_lines(contents: &Contents) -> String {
    let mut lines = String::new();
    for grant in &contents.contact_list.permissions {
        let name = name_of(contents, grant).map(|name| format!(" ({name})")).unwrap_or_default();
        let limit = if grant.expiry.is_some() { ", unless it has expired" } else { "" };
        lines += &format!("permits   {} for {}{name}{limit}\n", grant.permission, grant.to);
    }
    if !lines.is_empty() {
        lines += "          a restore brings these back; 'warren allow --undo' withdraws them\n";
    }
    if contents.has_web_token {
        lines += "permits   the node's page for whoever has its token; deleting 'web-token' withdraws that\n";
    }
    lines
}

fn permission(contents: &Contents, grant: &Grant) -> String {
    let holder = match &grant.to {
        Grantee::Peer(peer) => Object::new().show("peerId", peer),
        Grantee::Room(room) => Object::new().show("room", room),
    };
    let holder = holder.maybe("name", name_of(contents, grant).as_ref());
    holder.show("right", &grant.permission).flag_if("expiring", grant.expiry.is_some()).line()
}

/// Returns the name of a permission's holder, as a contact or else in a private room.
fn name_of(contents: &Contents, grant: &Grant) -> Option<String> {
    let Grantee::Peer(peer) = &grant.to else { return None };
    let as_contact = contents.contact_list.get(peer).map(|contact| contact.name.to_string());
    as_contact.or_else(|| grant.namings.first().map(|naming| naming.name.to_string()))
}

/// Returns the name of each room in the backup, and whether the room is private.
fn rooms(contents: &Contents) -> impl Iterator<Item = (&str, bool)> {
    let private = contents.private_rooms.iter().map(|room| (room.as_str(), true));
    private.chain(contents.public_rooms.iter().map(|room| (room.as_str(), false)))
}
