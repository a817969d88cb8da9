//! Validates the options that only `warren relay` has: its port, the address of a TLS proxy, and the limits
//! on what it provides to peers.

use std::time::Duration;

use libp2p::{Multiaddr, multiaddr::Protocol};
use warren_base::memory::machine::Machine;
use warren_engine::settings::{Config, ConfigError, addresses};
use warren_model::{error_stream::print_error, features, spelling};
use warren_net::internal::relay::{RelayLimits, limits};
use warren_tunnels::ports;

use super::{check_node, number};
use crate::app::cli;

/// The default port of `warren relay`, which most libp2p programs use too.
pub(crate) const RELAY_PORT: u16 = spelling::PEER_PORT;

pub(super) fn check_relay(mut options: cli::NodeOptions) -> Result<Config, ConfigError> {
    if options.port.is_some() && !options.listen.is_empty() {
        return Err(ConfigError::Conflict("port", "listen"));
    }
    if options.dht.as_deref() == Some("public") {
        let known = "private or off: a relay serves warren nodes";
        return Err(ConfigError::Dht { value: "public".into(), known });
    }
    let port = match &options.port {
        Some(value) => number("port", value, 1, u16::MAX.into())? as u16,
        None => RELAY_PORT,
    };
    let relay_limits =
        if features::RELAY_SERVER.is_built { relay_limits(&options)? } else { RelayLimits::default() };
    let mut proxied = Vec::new();
    for value in std::mem::take(&mut options.external) {
        match behind_proxy(&value) {
            Ok(Some(addr)) => proxied.push(addr),
            Ok(None) => options.external.push(value),
            Err(why) => return Err(ConfigError::Unusable { option: "external", value, why }),
        }
    }
    let mut config = check_node(options, &[], Some(port))?;
    config.external.append(&mut proxied);
    Ok(Config { relay_limits, ..config })
}

/// Returns the address if a value of `--external` is that of a proxy that adds TLS to the relay's WebSocket.
/// Returns `None` for any other kind of value.
fn behind_proxy(value: &str) -> Result<Option<Multiaddr>, &'static str> {
    if !features::WEBSOCKET.is_built {
        return Ok(None);
    }
    let Ok(mut addr) = spelling::multiaddr(value) else { return Ok(None) };
    if let Some(Protocol::P2p(_)) = addr.iter().last() {
        addr.pop();
    }
    // Remove `/wss` or `/tls/ws` from a copy, and check the TCP address that remains.
    let mut tcp_addr = addr.clone();
    match tcp_addr.pop() {
        Some(Protocol::Wss(_)) => {}
        Some(Protocol::Ws(_)) if tcp_addr.pop() == Some(Protocol::Tls) => {}
        _ => return Ok(None),
    }
    match tcp_addr.iter().last() {
        Some(Protocol::Tcp(_)) => addresses::external(&tcp_addr).map(|()| Some(addr)),
        _ => Err("/wss has to follow /tcp/PORT"),
    }
}

/// Parses one limit as a number from 1 to `most`, or returns `default` if the option is not set.
///
/// The option's name may end with its unit, but the value may be given in another unit that converts without
/// a remainder, as in `--circuit-minutes 2h`.
fn parse_limit(
    option: &'static str,
    value: &Option<String>,
    default: u64,
    most: u64,
) -> Result<u64, ConfigError> {
    let Some(value) = value else { return Ok(default) };
    // `amount` and `unit` are in bytes or seconds, but `spelling::time` takes the unit of a bare number in
    // milliseconds.
    let (amount, unit) = match option.rsplit('-').next() {
        Some("mib") => (spelling::size(value, 1 << 20), 1 << 20),
        Some("minutes") => (spelling::time(value, 60_000).map(|time| time.as_secs()), 60),
        _ => (None, 1),
    };
    if let Some(amount) = amount
        && amount % unit == 0
        && (1..=most).contains(&(amount / unit))
    {
        return Ok(amount / unit);
    }
    // This parses a plain count, and produces the error for any other value.
    number(option, value, 1, most)
}

fn relay_limits(options: &cli::NodeOptions) -> Result<RelayLimits, ConfigError> {
    let max_peers = ports::max_served_peers();
    // The defaults depend on the machine's memory budget, computed for a `--keep-bytes` of 0.
    let defaults = RelayLimits::within(Machine::this().budget(0), max_peers);
    let reservations = parse_limit(
        "max-reservations",
        &options.max_reservations,
        defaults.reservations as u64,
        limits::RELAY_RESERVATIONS_MOST,
    )?;
    let circuits = parse_limit(
        "max-circuits",
        &options.max_circuits,
        defaults.circuits as u64,
        limits::RELAY_CIRCUITS_MOST,
    )?;
    let is_set_by_user = options.max_reservations.is_some() || options.max_circuits.is_some();
    if is_set_by_user && reservations + circuits > max_peers as u64 {
        print_error(&format!(
            "the limit of open files allows {max_peers} peers on TCP, fewer than {reservations} reservations and {circuits} \
             circuits; raise it with LimitNOFILE= or 'ulimit -n'"
        ));
    }
    let per_peer = parse_limit(
        "max-circuits-per-peer",
        &options.max_circuits_per_peer,
        limits::RELAY_CIRCUITS_PER_PEER,
        limits::RELAY_CIRCUITS_PER_PEER_MOST,
    )?;
    let minutes = parse_limit(
        "circuit-minutes",
        &options.circuit_minutes,
        limits::RELAY_CIRCUIT_MINUTES,
        limits::RELAY_CIRCUIT_MINUTES_MOST,
    )?;
    let mib = parse_limit(
        "circuit-mib",
        &options.circuit_mib,
        limits::RELAY_CIRCUIT_MIB,
        limits::RELAY_CIRCUIT_MIB_MOST,
    )?;
    let network_mib = parse_limit(
        "network-mib",
        &options.network_mib,
        limits::RELAY_NETWORK_MIB,
        limits::RELAY_NETWORK_MIB_MOST,
    )?;
    Ok(RelayLimits {
        reservations: reservations as usize,
        circuits: circuits as usize,
        circuits_per_peer: per_peer as usize,
        circuit_time: Duration::from_secs(minutes * 60),
        circuit_bytes: mib << 20,
        network_bytes: network_mib << 20,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_fit_the_limit_of_open_files() {
        for files in [512, 1024, 2048, 4096] {
            let planned = RelayLimits::within(usize::MAX, ports::served_peers_within(files));
            let left = files.checked_sub(planned.connections().into());
            assert!(matches!(left, Some(200..250)) && planned.circuits > 0, "{files}: {planned:?}");
        }
    }

    /// Without a memory cgroup, as on Raspberry Pi OS, the relay plans by the memory of the whole machine.
    #[test]
    fn the_unit_has_descriptors_for_the_largest_defaults() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/cross/debian/warren-relay.service");
        let unit = std::fs::read_to_string(path).expect("the unit");
        let files = unit.lines().find_map(|line| line.strip_prefix("LimitNOFILE=")?.parse().ok());
        let max_peers = ports::served_peers_within(files.expect("a limit"));
        assert_eq!(RelayLimits::within(usize::MAX, max_peers), RelayLimits::within(usize::MAX, usize::MAX));
    }

    #[test]
    fn a_wrong_address_of_a_proxy_gets_its_own_reason() {
        let is_built = features::WEBSOCKET.is_built;
        for good in ["/dns4/pi.example/tcp/443/wss", "/ip4/192.0.2.1/tcp/443/tls/ws"] {
            assert_eq!(behind_proxy(good), Ok(is_built.then(|| good.parse().expect("valid"))));
        }
        assert_eq!(behind_proxy("/ip4/192.0.2.1/tcp/443/ws"), Ok(None));
        assert_eq!(
            behind_proxy("/ip4/192.0.2.1/udp/443/wss").err(),
            is_built.then_some("/wss has to follow /tcp/PORT")
        );
    }
}
