//! Keeps the values of `RUST_LOG` working that name the modules of 0.1 to 0.3. Pure.

/// The modules that log: their paths in 0.3, and today.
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

/// The filter, with rules for today's modules before those that name released ones.
pub(super) fn translate(filter: &str) -> String {
    // A text to search for follows the slash.
    let rules = filter.split('/').next().unwrap_or_default().split(',').map(str::trim);
    let mut added: Vec<(usize, String)> = Vec::new();
    for rule in rules.filter_map(|rule| rule.strip_prefix("warren::")) {
        let (target, level) = rule.split_at(rule.find('=').unwrap_or(rule.len()));
        for (old, new) in MOVED {
            // A target matches every path that begins with it.
            if let Some(rest) = target.strip_prefix(old).or(old.starts_with(target).then_some("")) {
                // The longest target has to win, and of two rules for one module the later one does.
                let at = added.partition_point(|(length, _)| *length <= target.len());
                added.insert(at, (target.len(), format!("warren::{new}{rest}{level},")));
            }
        }
    }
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
    fn a_released_target_selects_what_it_selected() {
        for (filter, shown, hidden) in [
            ("warren::mesh=debug", "net::gossip::router", "net::nat"),
            ("warn, warren::node::dht", "engine::node::dht", "engine::node"),
            ("warren::na=debug/text", "net::nat::stun", "engine::node"),
            ("debug,warren::connections=off", "net::relay", "engine::peering::dialer"),
            (
                "warren::connections::manager=debug,warren::connections=off",
                "engine::peering",
                "net::connections",
            ),
            ("warren::net::nat=off,warren::nat=debug,warren::engine=debug", "engine::node", "net::nat"),
        ] {
            assert!(shows(filter, &format!("warren::{shown}")), "{filter}");
            assert!(!shows(filter, &format!("warren::{hidden}")), "{filter}");
        }
    }

    #[test]
    fn each_module_of_the_table_exists() {
        for (_, new) in MOVED {
            let file = format!("{}/src/{}.rs", env!("CARGO_MANIFEST_DIR"), new.replace("::", "/"));
            assert!(Path::new(&file).exists(), "{new} has moved");
        }
    }
}
