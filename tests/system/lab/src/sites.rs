//! The parts of homes with several uplinks, and of those without IPv4.

use std::fs;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketType, ipproto, sockopt};

use crate::{Cable, Host, Lab, Scratch, home};

/// The port that the router of each uplink forwards.
pub const FORWARDED: &str = "4100";

/// How a host without native IPv4 learns the way to it.
#[derive(Clone, Copy, PartialEq)]
pub enum Translation {
    Dns64,
    Pref64,
    /// The host has a CLAT.
    Xlat,
}

impl Translation {
    pub fn prefix(self) -> &'static str {
        if self == Self::Dns64 { "64:ff9b::/96" } else { "2001:db8:64::/64" }
    }
}

/// A port-restricted NAT.
pub struct Router {
    pub host: Host,
    pub uplink: Cable,
    pub public: [IpAddr; 2],
}

/// One in the networks of `number`. It forwards to 10.0.LAN.2.
fn router(lab: &Lab, name: &str, number: u16, lan: u8) -> Result<Router> {
    let router = lab.host(name)?;
    let (v4, v6) = home::networks(number);
    let (uplink, public) = lab.uplink(&router, "wan", v4, v6)?;
    lab.shell(&router, "cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding")?;
    let rules = format!(
        r#"table ip home {{
            chain out {{ type nat hook postrouting priority srcnat; oifname "wan" masquerade; }}
            chain in {{ type nat hook prerouting priority dstnat
                iifname "wan" meta l4proto {{ tcp, udp }} th dport {FORWARDED} dnat to 10.0.{lan}.2
            }}
            chain incoming {{ type filter hook input priority 0; iifname "wan" ct state new drop; }}
            chain provider {{ type filter hook forward priority 0; }}
        }}"#
    );
    lab.nft(&router, &rules)?;
    Ok(Router { host: router, uplink, public })
}

/// Gives a host one more uplink, by a router `name` in the networks of `number`. The host is 10.0.METRIC.2 there.
pub fn add_uplink(
    lab: &Lab,
    host: &Host,
    interface: &str,
    name: &str,
    number: u16,
    metric: u8,
) -> Result<Router> {
    lab.shell(host, "echo 2 >/proc/sys/net/ipv4/conf/all/rp_filter")?;
    let router = router(lab, name, number, metric)?;
    let ends = [1, 2].map(|last| [(IpAddr::from([10, 0, metric, last]), 24)]);
    lab.wire([(&router.host, "lan", &ends[0]), (host, interface, &ends[1])])?;
    lab.ip(host, &[&format!("route add default via 10.0.{metric}.1 metric {metric}")])?;
    Ok(router)
}

/// Gives a host IPv6 only, behind a NAT64 made of tayga and a NAT. The daemons end with the lab.
pub fn ipv6_only(
    lab: &Lab,
    scratch: &Scratch,
    host: &Host,
    name: &str,
    number: u16,
    how: Translation,
) -> Result<Router> {
    let router = router(lab, name, number, 0)?;
    translate(lab, scratch, host, &router.host, how)?;
    Ok(router)
}

fn translate(lab: &Lab, scratch: &Scratch, host: &Host, router: &Host, how: Translation) -> Result<()> {
    let prefix = how.prefix();
    let ends = [1, 2].map(|last| [(IpAddr::from([0x2001, 0xdb8, 0x99, 0, 0, 0, 0, last]), 64)]);
    lab.wire([(router, "lan", &ends[0]), (host, "eth0", &ends[1])])?;
    lab.shell(
        host,
        "ip route add default via 2001:db8:99::1
        echo 1 >/proc/sys/net/ipv6/conf/eth0/accept_ra
        dir=/etc/netns/$(ip netns identify $$); mkdir -p $dir
        echo nameserver 2001:db8:99::1 >$dir/resolv.conf",
    )?;
    let tayga = |host, settings: &str, routes: &[&str]| {
        let file = scratch.path("tayga.conf");
        fs::write(&file, format!("tun-device xlat\nprefix {prefix}\n{settings}\n"))?;
        lab.shell(host, &format!("tayga -c {0} --mktun; ip link set xlat up; tayga -c {0}", file.display()))?;
        lab.ip(host, routes)
    };
    let settings = "ipv4-addr 10.64.0.1\nipv6-addr 2001:db8:97::1\ndynamic-pool 10.64.0.0/24";
    tayga(router, settings, &["route add 10.64.0.0/24 dev xlat", &format!("route add {prefix} dev xlat")])?;
    match how {
        Translation::Dns64 => dns64(lab, scratch, router),
        Translation::Pref64 => advertise(router),
        Translation::Xlat => {
            lab.ip(router, &["route add 2001:db8:98::1 via 2001:db8:99::2"])?;
            lab.shell(host, "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding")?;
            let routes = [
                "addr add 192.0.0.1 dev xlat",
                "route add default dev xlat mtu 1260",
                "route add 2001:db8:98::1 dev xlat",
            ];
            tayga(host, "ipv4-addr 192.0.0.2\nmap 192.0.0.1 2001:db8:98::1", &routes)
        }
    }
}

/// unbound, with a root zone of its own.
fn dns64(lab: &Lab, scratch: &Scratch, router: &Host) -> Result<()> {
    let (zone, settings) = (scratch.path("root.zone"), scratch.path("unbound.conf"));
    fs::write(
        &zone,
        ". 60 SOA lab. lab. 1 60 60 60 60\nipv4only.arpa. 60 A 192.0.0.170\nrelay.lab. 60 A 11.0.1.1\n",
    )?;
    let text = format!(
        r#"server:
            interface: 2001:db8:99::1
            access-control: ::/0 allow
            module-config: "dns64 iterator"
            username: ""
            chroot: ""
            pidfile: ""
        remote-control:
            control-enable: no
        auth-zone:
            name: "."
            for-downstream: no
            zonefile: "{}"
        "#,
        zone.display()
    );
    fs::write(&settings, text)?;
    lab.shell(router, &format!("unbound -c {}", settings.display()))
}

/// Answers router solicitations with PREF64, which the radvd of Debian 12 does not know, until a minute has passed in silence.
fn advertise(router: &Host) -> Result<()> {
    let socket =
        router.on(|| Ok(net::socket(AddressFamily::INET6, SocketType::RAW, Some(ipproto::ICMPV6))?))?;
    sockopt::set_ipv6_unicast_hops(&socket, Some(255))?;
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Recv, Some(Duration::from_secs(60)))?;
    let mut advertisement = [0; 32];
    advertisement[0] = 134;
    // 600 s, and a length of 64 bits.
    advertisement[16..26].copy_from_slice(&[38, 2, 0x02, 0x59, 0x20, 0x01, 0x0d, 0xb8, 0, 0x64]);
    std::thread::spawn(move || {
        let mut kind = [0];
        while let Ok((_, _, Some(from))) = net::recvfrom(&socket, &mut kind, RecvFlags::empty()) {
            if kind == [133] {
                // Otherwise the cell fails.
                let _ = net::sendto(&socket, &advertisement, SendFlags::empty(), &from);
            }
        }
    });
    Ok(())
}
