//! Takes the permissions from a configuration file, even if the file has errors.
//!
//! Every reload begins with this, so that no error keeps a deleted permission in force. The valid lines decide. An
//! error must not lock the owner out or open the node either, so a mistyped line counts as it was before, and no
//! restriction is lifted here. The rest of the reload lifts restrictions, if the whole file is valid.

use std::{fs, io::ErrorKind};

use libp2p::PeerId;
use warren_base::{
    files::{self, os_text},
    text_input,
};
use warren_engine::settings::{
    ConfigError, MqttFiles, access,
    contacts::ContactList,
    file_rule,
    tunnels::{forward_rules, tunnel_config},
};

use super::ReadOptions;
use crate::app::{
    cli::NodeOptions,
    config::{file, names::replace_names, without_rooms},
    limits::CONFIG_FILE_BYTES,
};

/// Reads the configuration file, whatever its lines are like. A deleted file counts as empty. Returns `None` if
/// there is no telling what the file says.
pub(super) fn read_text(given: &NodeOptions) -> Option<String> {
    let path = os_text::decode(given.config.as_ref()?);
    match fs::metadata(&path) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Some(String::new()),
        Ok(found) if found.is_file() && found.len() <= CONFIG_FILE_BYTES => {}
        _ => return None,
    }
    let bytes = files::read_any(&path, CONFIG_FILE_BYTES).ok()?;
    // In UTF-16 without a byte-order mark, every other byte is a NUL.
    Some(text_input::decode(&bytes).replace('\0', ""))
}

/// Returns the options in force, with the permissions that `text` and the command line give.
pub(super) fn follow(in_force: &ReadOptions, text: &str, contacts: &ContactList) -> NodeOptions {
    let check_line = |mut options| match replace_names(&mut options, contacts) {
        Some(unknown_name) => Err(unknown_name),
        None => check(&options),
    };
    let (mut saved, invalid) =
        file::valid_options(text, in_force.given.mode, &|line| check_line(line).map_err(|e| e.to_string()));
    saved.merge(&in_force.given);
    let without_effect = without_rooms::leave_out(&mut saved);
    saved.skipped.extend(without_effect);
    let before = &in_force.all;
    let mut options = combine(before, &mut saved, Some(&invalid));
    let mut resolved = options.clone();
    replace_names(&mut resolved, contacts);
    if check(&resolved).is_err() {
        // Valid lines can conflict, or be too many. Any part of the lines in force is valid.
        options = combine(before, &mut saved, None);
    }

    // Without any value, `allow` and `allow-files` restrict nothing.
    let nobody = || vec![PeerId::random().to_string()];
    let has_invalid_allow = invalid.iter().any(|line| line.split(' ').next() == Some("allow"));
    if before.allow.is_empty() {
        if has_invalid_allow {
            // The new list may lack the owner.
            options.allow.clear();
        }
    } else if options.allow.is_empty() {
        let is_list_deleted = saved.allow.is_empty() && !has_invalid_allow;
        options.allow = if is_list_deleted { before.allow.clone() } else { nobody() };
    }
    let is_in_doubt = !invalid.is_empty() || !saved.allow_files.is_empty() || text.trim().is_empty();
    if is_in_doubt && options.allow_files.is_empty() && !before.allow_files.is_empty() {
        options.allow_files = nobody();
    }
    options
}

/// Passes the users and the ACL that the saved settings give to the MQTT server.
pub(super) fn follow_mqtt(in_force: &ReadOptions, files: &MqttFiles) {
    let (mut saved, invalid) = match read_text(&in_force.given) {
        Some(text) => file::valid_options(&text, in_force.given.mode, &|_| Ok(())),
        None => (in_force.all.clone(), Vec::new()),
    };
    saved.merge(&in_force.given);
    let is_meant = |addr: &String| is_mistyped("mqtt", addr, &invalid);
    if saved.mqtt.is_some() || in_force.all.mqtt.as_ref().is_some_and(is_meant) {
        files.follow(saved.mqtt_users.as_deref(), saved.mqtt_acl.as_deref());
    } else {
        // The server listens until the next start.
        files.admit_nobody();
    }
}

/// Whether one of the `invalid` lines is a failed edit of the line with this option and value. It is if it differs by
/// one slip of the finger, or still has all the words, as `allow-forward 22,80 from pc` has for port 22.
fn is_mistyped(option: &str, value: &str, invalid: &[String]) -> bool {
    let old = format!("{option} {value}");
    invalid.iter().any(|line| {
        let has_all_words = old.split(' ').all(|word| line.split([' ', ',']).any(|other| other == word));
        has_all_words || differ_by_one_slip(old.as_bytes(), line.as_bytes())
    })
}

/// Returns `before` with the permissions of `saved`, and with those of its own that one of the `invalid` lines still
/// means. With `None` for those lines, no permission is added to `before`.
fn combine(before: &NodeOptions, saved: &mut NodeOptions, invalid: Option<&[String]>) -> NodeOptions {
    let mut options = before.clone();
    options.skipped.clone_from(&saved.skipped);
    let mut notes = Vec::new();
    for ((option, values), (_, saved)) in lists(&mut options).into_iter().zip(lists(saved)) {
        let is_denial = option == "deny";
        let old = std::mem::take(values);
        if invalid.is_some() || is_denial {
            values.clone_from(saved);
        }
        for value in old {
            if values.contains(&value) {
                continue;
            }
            if is_denial || saved.contains(&value) {
                values.push(value);
            } else if is_mistyped(option, &value, invalid.unwrap_or_default()) {
                notes.push(format!(
                    "'{option} {value}' stays in force, since an invalid line seems to mean it"
                ));
                values.push(value);
            }
        }
    }
    options.skipped.append(&mut notes);
    options
}

/// Returns the options that decide who may do what, with their names.
fn lists(options: &mut NodeOptions) -> [(&'static str, &mut Vec<String>); 10] {
    [
        ("allow", &mut options.allow),
        ("deny", &mut options.deny),
        ("allow-forward", &mut options.allow_forward),
        ("lan-domain", &mut options.lan_domain),
        ("operator", &mut options.operator),
        ("allow-exec", &mut options.allow_exec),
        ("allow-files", &mut options.allow_files),
        ("accept-files", &mut options.accept_files),
        ("forward", &mut options.forward),
        ("socks", &mut options.socks),
    ]
}

/// Validates the options of [`lists`], whose names of contacts are resolved. A peer may be both allowed and denied,
/// and is denied then.
fn check(options: &NodeOptions) -> Result<(), ConfigError> {
    let NodeOptions { allow_forward, operator, allow_exec, lan_domain, .. } = options;
    tunnel_config(allow_forward, operator, allow_exec, &[], lan_domain)?;
    forward_rules(&options.forward, &options.socks)?;
    file_rule::rules(&options.accept_files, &options.allow_files)?;
    access::peers("allow", &options.allow)?;
    access::peers("deny", &options.deny)?;
    Ok(())
}

/// Whether at most one byte was added, lost or replaced, or two neighbours were swapped.
fn differ_by_one_slip(mut one: &[u8], mut other: &[u8]) -> bool {
    loop {
        match (one, other) {
            ([a, rest @ ..], [b, other_rest @ ..]) | ([rest @ .., a], [other_rest @ .., b]) if a == b => {
                one = rest;
                other = other_rest;
            }
            ([a, b], [c, d]) => return a == d && b == c,
            _ => return one.len() <= 1 && other.len() <= 1,
        }
    }
}

#[cfg(test)]
#[cfg(feature = "default")]
mod tests {
    use super::*;
    use crate::app::cli::Mode;

    /// Returns the lines of the permissions in force after the file has changed from `before` to `after`. `A`, `B` and
    /// `C` stand for peer IDs, and `?` in the result for any other.
    fn reloaded(before: &str, after: &str) -> String {
        let peers = [" A", " B", " C"].map(|letter| (letter, format!(" {}", PeerId::random())));
        let with_ids = |text: &str| {
            peers.iter().fold(text.replace("; ", "\n"), |text, (letter, id)| text.replace(letter, id))
        };
        let (all, _) = file::valid_options(&with_ids(before), Mode::Run, &|_| Ok(()));
        let in_force = ReadOptions { all, ..ReadOptions::default() };
        let mut options = follow(&in_force, &with_ids(after), &ContactList::default());
        let mut lines = Vec::new();
        for (option, values) in lists(&mut options) {
            for value in values {
                let line = format!("{option} {value}");
                let short = peers.iter().fold(line.clone(), |line, (letter, id)| line.replace(id, letter));
                lines.push(if short == line { format!("{option} ?") } else { short });
            }
        }
        lines.join("; ")
    }

    #[test]
    fn the_valid_lines_decide() {
        for (before, after, wanted) in [
            ("operator A; operator B", "dance; operator B; operator C", "operator B; operator C"),
            ("allow-forward 80 from A", "allow-forward 99999 from A", ""),
            ("allow-forward 10.0.0.0/8 from A", "x; allow-forward 22 from A", "allow-forward 22 from A"),
            ("allow-exec A; accept-files from A; socks 1080 A", "", ""),
            ("operator A", "operator nobody", ""),
            ("operator A; forward 1 A:1", "forward 1 A:1; forward 1 B:1; deny C", "deny C; forward 1 A:1"),
        ] {
            assert_eq!(reloaded(before, after), wanted, "{after}");
        }
    }

    #[test]
    fn a_mistyped_line_counts_as_it_was() {
        let line = "allow-forward 22 from A";
        for typo in [
            "alow-forward 22 from A",
            "allow-forward 22 form A",
            "allow-forward 2w from A",
            "allow-forward 22,80 from A",
            "allow-forward 22 from A, B",
        ] {
            assert_eq!(reloaded(&format!("{line}; allow-forward 443 from A; operator A"), typo), line);
        }
    }

    #[test]
    fn no_restriction_is_lifted_and_no_invalid_list_begins() {
        for (before, after, wanted) in [
            ("allow A; deny B; allow-files C", "", "allow A; deny B; allow-files ?"),
            ("allow A; allow B", "allow B; allow who", "allow B"),
            ("allow A", "allow who", "allow ?"),
            ("allow A", "allow A; deny A", "allow A; deny A"),
            ("", "allow A; allow who", ""),
            ("", "allow A; dance", "allow A"),
        ] {
            assert_eq!(reloaded(before, after), wanted, "{after}");
        }
    }
}
