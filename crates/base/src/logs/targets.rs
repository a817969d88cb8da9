//! Maps module paths to log targets. Users' filters and scripts name the targets, so a module keeps the
//! target that it had in warren 0.3, wherever its code lives. For example, `warren::engine::blobs` logs as
//! `warren::bodies`.

const CRATE: &str = "warren::";

/// Pairs of a log target, as it was released, and the current path of the module that logs under it. A
/// submodule must follow its parent, since the last match wins.
const MOVED: &[(&str, &str)] = &[
    ("bodies", "engine::blobs"),
    ("config", "engine::settings"),
    ("connections", "net::connections"),
    ("connections::manager", "engine::peering"),
    ("connections::manager::cards", "engine::peering::peer_records"),
    ("discovery", "net::discovery"),
    ("face", "app::frontend"),
    ("files", "base::files"),
    ("identity", "base::identity"),
    ("logs", "base::logs"),
    ("mail", "engine::direct"),
    ("meeting", "engine::meeting"),
    ("mesh", "net::gossip"),
    ("nat", "net::nat"),
    ("nat_report", "app::nat_report"),
    ("node", "engine::node"),
    ("program", "app::program"),
    ("protocols", "net::protocols"),
    ("relay", "net::relay"),
    ("rooms", "engine::rooms"),
    ("state_dir", "engine::state_dir"),
    ("store", "base::store"),
    ("transfers", "engine::transfers"),
    ("transport", "net::transport"),
    ("transport::quic::demux", "net::transport::quic::endpoint::demux"),
    ("tunnels", "engine::tunnels"),
    ("v0_2", "compat::v0_2"),
];

/// Each crate other than the main one, and the module path that its code has in `MOVED` and in filters.
const CRATES: [(&str, &str); 3] =
    [("warren_base", "base"), ("warren_gossip", "net::gossip"), ("warren_net", "net")];

/// Expands to the log target of the calling module. It is computed at compile time, so that it also applies
/// when a program that uses the library installs its own logger.
#[doc(hidden)]
#[macro_export]
macro_rules! __log_target {
    () => {{
        const PARTS: [&str; 3] = $crate::logs::targets::parts(module_path!());
        const BYTES: [u8; PARTS[0].len() + PARTS[1].len() + PARTS[2].len()] =
            $crate::logs::targets::join(&PARTS);
        const { if let Ok(text) = str::from_utf8(&BYTES) { text } else { module_path!() } }
    }};
}
pub use __log_target as target;

/// Returns three strings whose concatenation is the target of a module. For example,
/// `warren_net::nat::stun` gives `warren::`, `nat` and `::stun`.
pub const fn parts(module: &'static str) -> [&'static str; 3] {
    let (crate_path, path) = locate(module);
    let mut row = MOVED.len();
    while row > 0 {
        row -= 1;
        let (released_target, current_path) = MOVED[row];
        // The row applies to the module at `current_path` and to its submodules, but not to a module whose
        // name merely begins alike.
        if let Some(within_crate) = strip_prefix(current_path, crate_path)
            && let Some(rest) = strip_prefix(path, within_crate)
            && matches!(rest.as_bytes(), [] | [b':', ..])
        {
            return [CRATE, released_target, rest];
        }
    }
    [CRATE, crate_path, path]
}

/// Splits a module's path into its crate's module path from `CRATES`, which is empty for the main crate, and
/// the rest. For example, `warren_net::nat` gives `net` and `::nat`.
const fn locate(module: &'static str) -> (&'static str, &'static str) {
    let mut row = 0;
    while row < CRATES.len() {
        let (name, crate_path) = CRATES[row];
        if let Some(path) = strip_prefix(module, name) {
            return (crate_path, path);
        }
        row += 1;
    }
    ("", module.split_at(CRATE.len()).1)
}

/// Replaces `str::strip_prefix`, which is not available at compile time. It ignores case only because `==` is
/// not available either.
const fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    match text.split_at_checked(prefix.len()) {
        Some((start, rest)) if start.eq_ignore_ascii_case(prefix) => Some(rest),
        _ => None,
    }
}

/// Concatenates strings at compile time. `N` must be their total length.
pub const fn join<const N: usize>(mut parts: &[&str]) -> [u8; N] {
    let mut bytes = [0; N];
    let mut free = bytes.as_mut_slice();
    while let [part, later @ ..] = parts {
        let (place, rest) = free.split_at_mut(part.len());
        place.copy_from_slice(part.as_bytes());
        free = rest;
        parts = later;
    }
    bytes
}

/// Adds rules to a `RUST_LOG` filter, so that it can also name modules by their actual paths. For example,
/// `warren::engine::blobs=debug` gets the rule `warren::bodies=debug` put in front of it.
pub fn translate(filter: &str) -> String {
    // A filter has the form `RULE,RULE/TEXT`, where the optional `TEXT` is searched for in the messages.
    let rules = filter.split('/').next().unwrap_or_default().split(',').map(str::trim);
    let mut added: Vec<(usize, String)> = Vec::new();
    for rule in rules.filter_map(|rule| rule.strip_prefix(CRATE)) {
        let (target, level) = rule.split_at(rule.find('=').unwrap_or(rule.len()));
        // In 0.3, `net` was only the module of addresses, so a rule for `net` or a prefix of it is not
        // extended to all that is in `net` now. For that, a filter has to say `net::`.
        if "net".starts_with(target) {
            continue;
        }
        for (released_target, current_path) in MOVED {
            // The rule names either this module or something within it, or else a prefix of its path. A
            // target matches every path that begins with it.
            let submodule = match target.strip_prefix(current_path) {
                Some(submodule) => submodule,
                None if current_path.starts_with(target) => "",
                None => continue,
            };
            added.push((target.len(), format!("{CRATE}{released_target}{submodule}{level},")));
        }
    }
    // The rule with the longest target has to win. Of two rules for one module, the logger applies the later
    // one, so the longest is sorted last.
    added.sort_by_key(|(length, _)| *length);
    added.into_iter().map(|(_, rule)| rule).collect::<String>() + filter
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use log::{Level, Log, Metadata};

    use super::*;

    fn shows(filter: &str, target: &str) -> bool {
        let logger = env_logger::Builder::new().parse_filters(&translate(filter)).build();
        logger.enabled(&Metadata::builder().target(target).level(Level::Debug).build())
    }

    #[test]
    fn a_module_has_its_released_target() {
        assert_eq!(target!(), "warren::logs::targets::tests");
        assert_eq!(
            parts("warren::engine::peering::peer_records").concat(),
            "warren::connections::manager::cards"
        );
        assert_eq!(parts("warren::engine::directory").concat(), "warren::engine::directory");
        for (module, target) in [
            ("warren_gossip", "warren::mesh"),
            ("warren_gossip::router", "warren::mesh::router"),
            ("warren_net::nat::stun", "warren::nat::stun"),
            ("warren_net::named_hosts", "warren::net::named_hosts"),
            ("warren_net::transport::quic::endpoint::demux", "warren::transport::quic::demux"),
            ("warren_base::store::file", "warren::store::file"),
            ("warren_base::faults", "warren::base::faults"),
        ] {
            assert_eq!(parts(module).concat(), target);
        }
    }

    #[test]
    fn a_filter_takes_targets_and_paths() {
        for (filter, shown, hidden) in [
            ("warren::net=debug", "net::address", "nat"),
            ("warren::n=debug", "node", "relay"),
            ("warren::mesh=debug", "mesh::router", "nat"),
            ("warn, warren::engine::node::dht", "node::dht", "node"),
            ("warren::net::=debug/text", "nat::stun", "node"),
            ("warren::net::nat=debug,warren::net::=off", "nat", "relay"),
            ("warren::nat=off,warren::net::=debug", "relay", "nat"),
        ] {
            assert!(shows(filter, &format!("warren::{shown}")), "{filter}");
            assert!(!shows(filter, &format!("warren::{hidden}")), "{filter}");
        }
    }

    #[test]
    fn each_module_of_the_table_exists() {
        for (_, current_path) in MOVED {
            let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
            let path = current_path.replace("::", "/");
            let in_crate = match path.split_once('/') {
                Some(("net", "gossip")) => "crates/gossip/src/lib.rs".into(),
                Some((name, rest)) => format!("crates/{name}/src/{rest}.rs"),
                None => unreachable!("each module is in a folder"),
            };
            let exists = root.join(format!("src/{path}.rs")).exists() || root.join(in_crate).exists();
            assert!(exists, "{current_path} has moved");
        }
    }
}
