//! Resolves the names of contacts in options such as `--allow` and `--forward`.
//!
//! A name is replaced by its peer ID before the options are validated, and again when the contacts of a
//! running node change.

use libp2p::PeerId;
use warren_base::{logs, store};
use warren_engine::{
    CONTACTS_FILE_BYTES, hub_of,
    settings::{
        Config, ConfigError, Kept, access,
        contacts::{self, ContactList},
        file_rule,
        tunnels::{forward_rules, tunnel_config},
    },
};
use warren_model::{features, grantee::rule_parts, leaf::HUB, spelling};
use warren_tunnels::ForwardRule;

use super::identity_source;
use crate::app::{cli::NodeOptions, config::config_of};

/// Resolves the names with the stored contacts of the identity that the options select. A name that no
/// contact ever had is an error.
pub(super) fn resolve_with_stored_contacts(mut options: NodeOptions) -> Result<NodeOptions, ConfigError> {
    if !has_names(&options) {
        return Ok(options);
    }
    let dir = options.state_dir.clone().map(warren_base::files::os_text::decode);
    let identity = identity_source(options.identity.clone(), options.secret_key_seed.clone(), dir.clone())?;
    let mut list = read_contacts(Kept::new(&identity, dir).as_ref());
    // A hub becomes a contact at its leaf's first start. The configuration in a device's system image uses
    // the hub's name before that. So the name is added as a former name: it is accepted, but grants no
    // permission.
    let hub = if features::LEAVES.is_built {
        options.room.iter().find_map(|room| hub_of(&room.parse().ok()?))
    } else {
        None
    };
    list.former.extend(HUB.parse().ok().zip(hub));
    match replace_names(&mut options, &list) {
        Some(error) => Err(error),
        None => Ok(options),
    }
}

/// Whether any value has a name in place of a peer ID. Without contacts, each name is an error.
fn has_names(options: &NodeOptions) -> bool {
    replace_names(&mut options.clone(), &ContactList::default()).is_some()
}

/// Removes the values that name a contact, so that one line of a configuration file can be validated alone.
/// The names cannot be resolved yet, since another line may determine where the contacts are stored.
pub(super) fn remove_names(mut options: NodeOptions) -> NodeOptions {
    replace_names(&mut options, &ContactList::default());
    options
}

/// Returns the stored contacts of the node that a command would start for this user.
pub(crate) fn users_contacts(state_dir: Option<String>) -> ContactList {
    let options = NodeOptions {
        config: warren_engine::settings::state::user_file(),
        state_dir,
        ..NodeOptions::default()
    };
    read_contacts(config_of(options).ok().and_then(|config| config.kept).as_ref())
}

/// Resolves the names in `options` with `list`, and updates the settings in `config` that depend on them.
/// Returns whether the options have any names.
pub(super) fn set_contacts(options: NodeOptions, list: &ContactList, config: &mut Config) -> bool {
    // Without names, leave `config` alone: a program may have set its fields by other means than options.
    if !has_names(&options) {
        return false;
    }
    set_permissions(options, list, config);
    true
}

/// Resolves the names in `options` with `list`, and updates the permissions in `config`.
pub(super) fn set_permissions(mut options: NodeOptions, list: &ContactList, config: &mut Config) {
    replace_names(&mut options, list);
    // Everything but the names was validated before.
    config.tunnels = tunnel_config(
        &options.allow_forward,
        &options.operator,
        &options.allow_exec,
        &options.fleet,
        &options.lan_domain,
    )
    .unwrap_or_default();
    // A new contact can give two rules the same port.
    match forward_rules(&options.forward, &options.socks) {
        Ok(rules) => config.forwards = rules,
        Err(e) => logs::warn!("{e}"),
    }
    config.file_rules = file_rule::rules(&options.accept_files, &options.allow_files).unwrap_or_default();
    // A peer that is in both lists is denied.
    if let Ok(peers) = access::peers("allow", &options.allow) {
        config.allow = peers;
    }
    if let Ok(peers) = access::peers("deny", &options.deny) {
        config.deny = peers;
    }
}

/// Reads the stored contacts. The list is empty if the file is unreadable or from a later version.
fn read_contacts(kept: Option<&Kept>) -> ContactList {
    let bytes = kept.and_then(|kept| store::read(&kept.contacts(), CONTACTS_FILE_BYTES).ok());
    ContactList::parse(&bytes.filter(|bytes| !store::is_later_version(bytes)).unwrap_or_default()).0
}

/// Replaces names by peer IDs, and returns an error for the first name that `contact_list` does not know.
///
/// The former name of a contact still refers to that contact. A value with an unknown name, or with the name
/// of a removed contact, is left out, so that contact loses its permissions. Only in `--deny` is the name of
/// a removed contact still resolved, so that it stays denied.
pub(super) fn replace_names(options: &mut NodeOptions, contact_list: &ContactList) -> Option<ConfigError> {
    let mut error = None;
    for (option, values) in [
        ("allow-forward", &mut options.allow_forward),
        ("allow-files", &mut options.allow_files),
        ("accept-files", &mut options.accept_files),
        ("forward", &mut options.forward),
        ("socks", &mut options.socks),
        ("operator", &mut options.operator),
        ("allow-exec", &mut options.allow_exec),
        ("fleet", &mut options.fleet),
        ("allow", &mut options.allow),
        ("deny", &mut options.deny),
        ("mailbox-for", &mut options.mailbox_for),
    ] {
        for value in std::mem::take(values) {
            // `word` is the part of the value that stands for a peer, as `PEER` in `22 from PEER`.
            let word = match option {
                "forward" | "socks" => ForwardRule::peer_word(&value),
                _ => rule_parts(&value).1,
            };
            // `word` is a slice of `value`, so the difference of their addresses is its offset.
            let word_offset = word.as_ptr().addr() - value.as_ptr().addr();
            let (before, rest) = value.split_at(word_offset);
            let after = &rest[word.len()..];
            let name = contacts::name(word).or_else(|_| contacts::name(&spelling::bare(word)));
            let name = match name {
                Ok(name) if spelling::peer(word).is_none() => name,
                // The word is a peer ID or no valid name, so the value stays as it is.
                _ => {
                    values.push(value);
                    continue;
                }
            };
            let current_peer = contact_list.called(&name).map(|contact| contact.peer);
            let former_peer = contact_list.peer_by_former_name(&name);
            if current_peer.or(former_peer).is_none() && error.is_none() {
                let error_prefix = if word == value.trim() { String::new() } else { format!("'{value}': ") };
                let why = format!(
                    "{error_prefix}'{name}' is not a peer ID or the name of a contact; 'warren contacts' lists those"
                );
                error = Some(ConfigError::Grant { option, why });
            }
            let is_still_resolved = |peer: &PeerId| option == "deny" || contact_list.get(peer).is_some();
            let mut peer = current_peer.or(former_peer.filter(is_still_resolved));
            // Without any value, `--allow` would admit all peers, so an unresolved name becomes a random peer
            // ID.
            if peer.is_none() && option == "allow" {
                peer = Some(PeerId::random());
            }
            if let Some(peer) = peer {
                values.push(format!("{before}{peer}{after}"));
            }
        }
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_contact_has_no_permission_and_stays_denied() {
        let (pi, gone, secret) = (PeerId::random(), PeerId::random(), "A".repeat(43));
        let text = format!("contact pi {pi} {secret}\nformer raspi {pi}\nformer old {gone}\n");
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let mut options = NodeOptions {
            allow_forward: words(&["22 from pi", "23 from old", "24 from room pi"]),
            accept_files: words(&["1M from raspi to /srv/from pi"]),
            operator: words(&["old", "Pi"]),
            allow: words(&["old"]),
            deny: words(&["old"]),
            ..NodeOptions::default()
        };
        let list = ContactList::parse(text.as_bytes()).0;
        assert!(replace_names(&mut options, &list).is_none());
        assert_eq!(options.allow_forward, [format!("22 from {pi}"), "24 from room pi".into()]);
        assert_eq!(options.accept_files, [format!("1M from {pi} to /srv/from pi")]);
        assert_eq!((&options.operator, &options.deny), (&vec![pi.to_string()], &vec![gone.to_string()]));
        assert!(options.allow.len() == 1 && options.allow != options.deny);
        options.fleet = words(&["nas"]);
        let error = replace_names(&mut options, &list).expect("no such contact").to_string();
        assert!(error.starts_with("--fleet 'nas' is not"), "{error}");
    }
}
