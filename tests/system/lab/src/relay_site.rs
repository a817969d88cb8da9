//! Where a relay runs, and which of its ports others can reach.
//!
//! ```text
//!   outside:   node ── gateway ── the Internet ── firewall, relay
//!   home:      node ──┬── gateway ── the Internet       the gateway forwards the ports to the relay
//!             relay ──┘
//!   router:    node ── gateway, relay ── the Internet
//! ```

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use anyhow::{Context, Result};
use serde::Serialize;

use crate::home::{Home, INTERFACE};
use crate::program::PORT;
use crate::{Host, Lab};

/// The only port of a relay that the manual tells users to open, for TCP and UDP.
pub const MANUAL_PORTS: &[u16] = &[PORT];

/// All ports of a relay. The second one is its STUN server's alternate port.
pub const ALL_PORTS: &[u16] = &[PORT, PORT + 1];

/// The address of a relay that has a machine of its own in a home.
const NEIGHBOUR: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 10);

/// Where a relay runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Place {
    /// On a server with a public address.
    #[default]
    Outside,
    /// In a home whose gateway also forwards what comes from inside (hairpinning).
    Home,
    /// In a home without hairpinning, whose DNS answers the relay's name with its private address.
    NoHairpin,
    /// On a home's gateway.
    Router,
}

pub const PLACES: [Place; 4] = [Place::Outside, Place::Home, Place::NoHairpin, Place::Router];

/// A machine that is ready for a relay.
pub struct RelaySite {
    pub host: Host,
    /// The address at which the Internet reaches the relay.
    pub public: Ipv4Addr,
    /// The address at which the relay's own home reaches it.
    pub inside: Ipv4Addr,
    /// Whether the machine was made for the relay.
    is_own_host: bool,
}

impl RelaySite {
    /// Prepares `home` for a relay, and opens only `ports`. An outside relay needs a public home, and the
    /// others need a home with one gateway and a firewall. `name` is for a new machine.
    pub fn new(lab: &Lab, place: Place, home: &Home, name: &str, ports: &[u16]) -> Result<Self> {
        let public = home.ip();
        let mut site = RelaySite { host: home.host.clone(), public, inside: public, is_own_host: false };
        if place == Place::Outside {
            open_only(lab, &home.host, ports)?;
            return Ok(site);
        }
        let gateway = home.gateway().with_context(|| format!("{} has no room for a relay", home.kind))?;
        let packets = packets_to(ports);
        if place == Place::Router {
            lab.nft(gateway, &format!("insert rule ip home incoming {packets} accept"))?;
            site.host = gateway.clone();
            return Ok(site);
        }
        site.host = add_neighbour(lab, gateway, name)?;
        site.is_own_host = true;
        let mut from = "";
        if place == Place::NoHairpin {
            site.inside = NEIGHBOUR;
            from = "iifname wan";
        }
        let rules = format!(
            "table ip forwarded {{
                chain inward {{ type nat hook prerouting priority dstnat - 1
                    {from} ip daddr {public} {packets} dnat to {NEIGHBOUR}
                }}
                chain hairpin {{ type nat hook postrouting priority srcnat - 1
                    ip saddr 192.168.1.0/24 ct status dnat masquerade
                }}
            }}
            insert rule ip home forwarding ip daddr {NEIGHBOUR} {packets} accept"
        );
        lab.nft(gateway, &rules)?;
        Ok(site)
    }

    /// Takes the machine down, unless it belongs to the home. The relay has to have ended.
    pub fn remove(self, lab: &Lab) -> Result<()> {
        if self.is_own_host { lab.remove(&self.host) } else { Ok(()) }
    }
}

/// Gives a public host a stateful firewall that admits only `ports`, as servers usually have.
pub fn open_only(lab: &Lab, host: &Host, ports: &[u16]) -> Result<()> {
    let packets = packets_to(ports);
    let rules = format!(
        "table inet server {{ chain incoming {{ type filter hook input priority 0
            {packets} accept
            iifname {INTERFACE} meta l4proto {{ tcp, udp }} ct state new drop
        }}
        }}"
    );
    lab.nft(host, &rules)
}

/// Returns the nftables expression for TCP and UDP packets to `ports`.
fn packets_to(ports: &[u16]) -> String {
    let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
    format!("meta l4proto {{ tcp, udp }} th dport {{ {} }}", ports.join(", "))
}

/// Turns the gateway's cable to its node into a bridge, and plugs a new machine into that.
fn add_neighbour(lab: &Lab, gateway: &Host, name: &str) -> Result<Host> {
    let host = lab.host(name)?;
    lab.wire([(gateway, "lan2", &[]), (&host, INTERFACE, &[(IpAddr::from(NEIGHBOUR), 24)])])?;
    let bridge = [
        "addr flush dev lan",
        "link set lan down",
        "link set lan name lan1",
        "link add lan type bridge mcast_snooping 0",
        "link set lan1 master lan up",
        "link set lan2 master lan",
        "addr add 192.168.1.1/24 dev lan",
        "link set lan up",
    ];
    lab.ip(gateway, &bridge)?;
    lab.ip(&host, &["route add default via 192.168.1.1"])?;
    Ok(host)
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Place::Outside => "outside",
            Place::Home => "home",
            Place::NoHairpin => "no-hairpin",
            Place::Router => "router",
        })
    }
}

impl FromStr for Place {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        crate::choice::named("place of a relay", word, PLACES)
    }
}
