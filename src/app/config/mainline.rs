//! Validates `--mainline` and `--mainline-node`, the options for BitTorrent's mainline DHT.

use warren_base::spelling;
use warren_engine::settings::{ConfigError, at_most, mainline::MainlineConfig};
use warren_model::features;
use warren_net::internal::{connections::limits, server_name::ServerName};

use crate::app::cli::NodeOptions;

/// Parses a value of `--mainline-node`. The port is required, because the DHT has no standard port.
pub(crate) fn host(value: &str) -> Result<ServerName, ConfigError> {
    match value.parse::<ServerName>() {
        Ok(name) if spelling::host_and_port(value).is_some_and(|(_, port)| port.is_some()) => Ok(name),
        // Despite its name, `Grant` is the general error for any option's value.
        _ => Err(ConfigError::Grant {
            option: "mainline-node",
            why: format!("'{value}' is not HOST:PORT or [IPv6]:PORT; write it like dht.example.org:6881"),
        }),
    }
}

/// Validates the options. `--mainline-node` turns the DHT on too, and replaces the built-in entry nodes.
pub(crate) fn mainline_config(options: &NodeOptions) -> Result<MainlineConfig, ConfigError> {
    let mut config = MainlineConfig::default();
    if !features::MAINLINE.is_built {
        return Ok(config);
    }
    at_most("mainline-node", options.mainline_node.len(), limits::MAINLINE_HOST_NAMES)?;
    for value in &options.mainline_node {
        config.hosts.push(host(value)?);
    }
    config.is_on = options.mainline || !config.hosts.is_empty();
    let option = if config.hosts.is_empty() { "mainline" } else { "mainline-node" };
    for (is_given, other) in [
        (options.tcp_only, "tcp-only"),
        (options.disable_udp, "disable-udp"),
        (options.no_discovery, "no-discovery"),
    ] {
        if is_given && config.is_on {
            return Err(ConfigError::Conflict(option, other));
        }
    }
    if config.hosts.is_empty() {
        // Use the built-in entry nodes. `off()` has them, although its DHT is turned off.
        config.hosts = MainlineConfig::off().hosts;
    }
    Ok(config)
}

#[cfg(feature = "mainline")]
#[cfg(test)]
mod tests {
    use warren_engine::settings::mainline::MainlineConfig;

    use super::*;

    fn of_nodes(values: &[&str]) -> Result<MainlineConfig, ConfigError> {
        let mainline_node = values.iter().map(|value| (*value).into()).collect();
        mainline_config(&NodeOptions { mainline_node, ..NodeOptions::default() })
    }

    #[test]
    fn named_hosts_turn_the_dht_on_and_replace_the_built_in_ones() {
        let off = of_nodes(&[]).expect("valid");
        assert_eq!((off.is_on, off.hosts.len()), (false, 3));
        let on = mainline_config(&NodeOptions { mainline: true, ..NodeOptions::default() }).expect("valid");
        assert_eq!((on.is_on, on.hosts), (true, off.hosts));
        let values = ["dht.example.org:6881", "[2001:db8::1]:1"];
        let named = of_nodes(&values).expect("valid");
        assert!(named.is_on);
        assert_eq!(named.hosts.iter().map(ToString::to_string).collect::<Vec<_>>(), values);
    }

    #[test]
    fn a_host_without_a_port_is_quoted() {
        for value in ["dht.example.org", "2001:db8::1", "a:0", "a b:1", "", "/ip4/192.0.2.1/udp/1"] {
            let error = of_nodes(&[value]).expect_err(value).to_string();
            assert!(error.starts_with(&format!("--mainline-node '{value}' is not HOST:PORT")), "{error}");
        }
    }

    #[test]
    fn the_dht_needs_udp_and_discovery() {
        let on = || NodeOptions { mainline: true, ..NodeOptions::default() };
        for options in [NodeOptions { tcp_only: true, ..on() }, NodeOptions { no_discovery: true, ..on() }] {
            assert!(matches!(mainline_config(&options), Err(ConfigError::Conflict("mainline", _))));
        }
    }
}
