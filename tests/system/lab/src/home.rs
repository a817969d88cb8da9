//! A home: a node's host, and the gateways between it and the Internet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use crate::kind::Kind;
use crate::running::Running;
use crate::sites::{self, Router, Translation};
use crate::{Cable, Host, Lab, Scratch, miniupnpd};

/// The node's interface in every home.
pub const INTERFACE: &str = "eth0";

/// A second uplink has the networks of its home's number plus this, modulo 65,536.
const SPARE: u16 = 20_000;

/// Where a node lives. Take it down with [`Home::remove`] when its programs have ended.
pub struct Home {
    pub kind: Kind,
    pub host: Host,
    /// From the inside out.
    gateways: Vec<Host>,
    /// The outermost gateway's, or the node's own.
    pub uplink: Cable,
    /// Where the node is seen from the outside.
    pub public: [IpAddr; 2],
    extras: Extras,
}

/// What only some kinds have.
#[derive(Default)]
struct Extras {
    /// The router of a second uplink.
    spare: Option<Host>,
    /// The files of the gateway's daemons.
    files: Option<Scratch>,
    miniupnpd: Option<Running>,
}

/// Why there can be no homes on this machine.
pub fn obstacle() -> Option<String> {
    Lab::obstacle().or_else(|| {
        let nft = Command::new("nft").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
        (!nft.is_ok_and(|status| status.success()))
            .then(|| "NATs need the command `nft`, of nftables".to_owned())
    })
}

impl Home {
    /// A new home. Its number tells its networks from all others': 11.N.N.0/24 and 2001:db8:N::/48.
    pub fn new(lab: &Lab, kind: Kind, name: &str, number: u16) -> Result<Self> {
        let host = lab.host(name)?;
        let (v4, v6) = networks(number);
        if kind == Kind::Public {
            let (uplink, public) = lab.uplink(&host, INTERFACE, v4, v6)?;
            return Ok(Home { kind, host, gateways: Vec::new(), uplink, public, extras: Extras::default() });
        }
        if kind == Kind::Nat64 {
            let files = Scratch::new()?;
            let Router { host: gateway, uplink, public } =
                sites::ipv6_only(lab, &files, &host, &format!("{name}-gw"), number, Translation::Dns64)?;
            let extras = Extras { files: Some(files), ..Extras::default() };
            return Ok(Home { kind, host, gateways: vec![gateway], uplink, public, extras });
        }
        let gateway = lab.host(&format!("{name}-gw"))?;
        let outside = match kind {
            Kind::Cgnat => lab.host(&format!("{name}-cgn"))?,
            _ => gateway.clone(),
        };
        let (uplink, public) = lab.uplink(&outside, "wan", v4, v6)?;
        let mut gateways = vec![gateway];
        if kind == Kind::Cgnat {
            let ends = [("lan", [100, 64, 0, 1]), ("wan", [100, 64, 0, 2])];
            let [(lan, above), (wan, below)] = ends.map(|(name, ip)| (name, [(IpAddr::from(ip), 24)]));
            lab.wire([(&outside, lan, &above), (&gateways[0], wan, &below)])?;
            lab.ip(&gateways[0], &["route add default via 100.64.0.1"])?;
            gateways.push(outside);
        }
        let mut ends = [1, 2].map(|n| vec![(IpAddr::from([192, 168, 1, n]), 24)]);
        if matches!(kind, Kind::Ipv6Firewall | Kind::Ipv6Pinhole) {
            let inside = |n: u16| Ipv6Addr::from([0x2001, 0xdb8, number, 1, 0, 0, 0, n]);
            lab.route(&format!("{}/64", inside(0)), &uplink, public[1])?;
            (1..).zip(&mut ends).for_each(|(n, end)| end.push((inside(n).into(), 64)));
        }
        lab.wire([(&gateways[0], "lan", &ends[0]), (&host, INTERFACE, &ends[1])])?;
        lab.ip(&host, &["route add default via 192.168.1.1"])?;
        if let Some((ip, _)) = ends[0].get(1) {
            lab.ip(&host, &[&format!("route add default via {ip}")])?;
        }
        for gateway in &gateways {
            lab.shell(gateway, FORWARD)?;
            lab.nft(gateway, &rules(kind))?;
        }
        let mut extras = Extras::default();
        if kind == Kind::TwoUplinks {
            let spare =
                sites::add_uplink(lab, &host, "lte", &format!("{name}-lte"), number.wrapping_add(SPARE), 22)?;
            extras.spare = Some(spare.host);
        } else if kind == Kind::Masquerade {
            lab.nft(&lab.hub(), LONG_WAY)?;
        } else if kind == Kind::Ipv6Pinhole {
            let files = extras.files.insert(Scratch::new()?);
            extras.miniupnpd =
                Some(miniupnpd::start(&gateways[0], "lan", files, "enable_natpmp=yes\nenable_upnp=no")?);
            lab.shell(&gateways[0], AWAIT_PCP)?;
        }
        Ok(Home { kind, host, gateways, uplink, public, extras })
    }

    /// The IPv4 address at which it is seen from the outside.
    pub fn ip(&self) -> Ipv4Addr {
        let IpAddr::V4(ip) = self.public[0] else { unreachable!("an uplink names IPv4 first") };
        ip
    }

    /// Its gateway, if it has exactly one.
    pub fn gateway(&self) -> Option<&Host> {
        if let [gateway] = &self.gateways[..] { Some(gateway) } else { None }
    }

    /// Whether its firewall has a pinhole now.
    pub fn has_pinhole(&self, lab: &Lab) -> bool {
        let look = "nft list chain inet filter miniupnpd | grep -q accept";
        self.gateways.iter().any(|gateway| lab.shell(gateway, look).is_ok())
    }

    /// Its NATs have been started again: all mappings are gone, and the next ones have other ports, where the kind
    /// leaves ports as they are otherwise.
    pub fn reboot(&self, lab: &Lab) -> Result<()> {
        for gateway in &self.gateways {
            lab.nft(gateway, &format!("flush ruleset\n{}", rules(self.kind).replace(STABLE, MOVED)))?;
            lab.forget_connections(gateway)?;
        }
        Ok(())
    }

    /// The provider gives it other addresses: those of the networks of this number.
    pub fn renumber(&mut self, lab: &Lab, number: u16) -> Result<()> {
        let (v4, v6) = networks(number);
        self.public = lab.renumber(&self.uplink, v4, v6)?;
        Ok(())
    }

    /// The node's interface goes down, and with it all its routes.
    pub fn down(&self, lab: &Lab) -> Result<()> {
        lab.ip(&self.host, &[&format!("link set {INTERFACE} down")])
    }

    /// It comes up, and gets its route again. Only a home behind a NAT has one that is known here.
    pub fn up(&self, lab: &Lab) -> Result<()> {
        ensure!(!self.gateways.is_empty(), "{} has no router of its own", self.kind);
        lab.ip(&self.host, &[&format!("link set {INTERFACE} up"), "route replace default via 192.168.1.1"])
    }

    /// Nothing goes to this address or comes from there until [`Home::open`].
    pub fn shut(&self, lab: &Lab, other: IpAddr) -> Result<()> {
        let rules = format!(
            "table ip shut {{ chain silence {{ type filter hook forward priority -2
                ip saddr {other} drop
                ip daddr {other} drop
            }}
            }}"
        );
        self.gateways.iter().try_for_each(|gateway| lab.nft(gateway, &rules))
    }

    pub fn open(&self, lab: &Lab) -> Result<()> {
        self.gateways.iter().try_for_each(|gateway| lab.nft(gateway, "delete table ip shut"))
    }

    /// The UDP mappings in the table of its outermost gateway, and the packets of all mappings that went to `peer`.
    pub fn mappings(&self, peer: IpAddr) -> Result<(u64, u64)> {
        let Some(gateway) = self.gateways.last() else { return Ok((0, 0)) };
        let table = gateway.on(|| Ok(std::fs::read_to_string("/proc/thread-self/net/nf_conntrack")?))?;
        let to_peer = format!(" dst={peer} ");
        let packets = |line: &str| -> Option<u64> {
            line.split_once(&to_peer)?.1.split_once("packets=")?.1.split(' ').next()?.parse().ok()
        };
        let entries = table.lines().filter(|line| line.contains(" udp ")).count();
        Ok((entries as u64, table.lines().filter_map(packets).sum()))
    }

    pub fn remove(self, lab: &Lab) -> Result<()> {
        lab.remove(&self.host)?;
        if self.extras.files.is_some() {
            self.gateways.iter().try_for_each(|gateway| lab.end_programs(gateway))?;
        }
        drop(self.extras.miniupnpd);
        self.gateways.iter().chain(&self.extras.spare).try_for_each(|gateway| lab.remove(gateway))
    }
}

/// The networks of a number.
pub fn networks(number: u16) -> (Ipv4Addr, Ipv6Addr) {
    let [high, low] = number.to_be_bytes();
    ([11, high, low, 0].into(), Ipv6Addr::from([0x2001, 0xdb8, number, 0, 0, 0, 0, 0]))
}

/// A gateway is a router, whose mappings live as long as RFC 4787, REQ-5 has it at least.
const FORWARD: &str = "echo 1 >/proc/sys/net/ipv4/ip_forward
    echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
    echo 1 >/proc/sys/net/netfilter/nf_conntrack_acct
    echo 30 >/proc/sys/net/netfilter/nf_conntrack_udp_timeout
    echo 300 >/proc/sys/net/netfilter/nf_conntrack_udp_timeout_stream";

/// The Internet has several routers between two gateways, and the lab has one. That one takes what would have died at
/// any of six.
const LONG_WAY: &str = "table ip way { chain routers { type filter hook prerouting priority raw
    ip ttl <= 6 ip ttl set 1
}
}";

/// Only answers come in, and the gateway itself does not answer: a packet that nobody asked for and that it took for
/// itself would hold its tuple, and the next mapping would jump to another port.
const RESTRICTED: &str = include_str!("../nat/restricted.nft");

/// Ports stay what they are, as long as that is possible. An empty prerouting chain has answers found.
const CONE: &str = include_str!("../nat/cone.nft");

/// What a cone does with ports, and what it does once it has been rebooted: ports that the kernel gives to no socket,
/// so it keeps none. Still each inside port has one outside.
const STABLE: &str = "meta l4proto { tcp, udp } masquerade\n";
const MOVED: &str = "meta l4proto { tcp, udp } masquerade to :10000-19999\n";

/// What is sent to a port that the inside has used is for whoever used it.
const FULL_CONE: &str = include_str!("../nat/full-cone.nft");

/// Of TCP only answers come in.
const FULL_FILTER: &str = include_str!("../nat/full-filter.nft");

/// As above, but only from addresses that the inside has sent to.
const ADDRESS_FILTER: &str = include_str!("../nat/address-filter.nft");

/// Each destination sees another port.
const RANDOM: &str = include_str!("../nat/random.nft");

/// Each destination sees the next port. `PORTS` is a map from numbers to ports: a bare number would be taken for a
/// port in the order of bytes that this machine has.
const SEQUENTIAL: &str = r#"
    chain out { type nat hook postrouting priority srcnat
        oifname "wan" meta l4proto { tcp, udp } masquerade to :numgen inc mod 4096 map { PORTS }
    }
    chain in { type nat hook prerouting priority dstnat; }
"#;

const NO_UDP: &str = include_str!("../nat/no-udp.nft");

/// IPv6 has no NAT.
const IPV6: &str = include_str!("../nat/ipv6.nft");

/// The same with a chain for pinholes. The NAT of IPv4 is the carrier's, and maps no ports.
const PINHOLES: &str = r#"
table inet filter {
    chain miniupnpd { }
    chain prerouting_miniupnpd { }
    chain postrouting_miniupnpd { }
    chain forward { type filter hook forward priority 0
        ct state established,related accept
        jump miniupnpd
        iifname "wan" drop
    }
    chain input { type filter hook input priority 0
        meta nfproto ipv4 udp dport 5351 reject
    }
}
"#;

/// Waits until a socket of IPv6 has the port 5351.
const AWAIT_PCP: &str = "for _ in $(seq 200); do grep -q ':14E7 ' /proc/net/udp6 && exit; sleep 0.05; done
    echo 'miniupnpd does not listen: is it installed?' >&2; exit 1";

/// What makes a gateway one of its kind.
fn rules(kind: Kind) -> String {
    let (parts, rest): (&[&str], &str) = match kind {
        Kind::Block(block) => return format!("table ip home {{{}{RESTRICTED}}}", block.rules()),
        Kind::Remapping => return rules(Kind::PortRestricted).replace(STABLE, MOVED),
        Kind::Public => (&[], ""),
        Kind::FullCone => (&[FULL_CONE, FULL_FILTER], ""),
        Kind::AddressRestricted => (&[FULL_CONE, ADDRESS_FILTER], ""),
        Kind::PortRestricted | Kind::Cgnat | Kind::TwoUplinks | Kind::Nat64 => (&[CONE, RESTRICTED], ""),
        Kind::Masquerade => (&[CONE], ""),
        Kind::SymmetricSequential => (&[SEQUENTIAL, RESTRICTED], ""),
        Kind::SymmetricRandom => (&[RANDOM, RESTRICTED], ""),
        Kind::UdpBlocked => (&[CONE, RESTRICTED, NO_UDP], ""),
        Kind::Ipv6Firewall => (&[RANDOM, RESTRICTED], IPV6),
        Kind::Ipv6Pinhole => (&[RANDOM, RESTRICTED], PINHOLES),
    };
    let ports: Vec<String> = (0..4096).map(|number| format!("{number}:{}", 20_000 + number)).collect();
    format!("table ip home {{{}}}\n{rest}", parts.concat()).replace("PORTS", &ports.join(","))
}
