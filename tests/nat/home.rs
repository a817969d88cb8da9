//! A home with a router, in network namespaces:
//!
//! ```text
//!   the test                 gateway                        a machine outside
//!   192.168.1.2  ── home ──  192.168.1.1 | 11.0.0.1 ── wan ──  11.0.0.2
//!   2001:db8:1::2            2001:db8:1::1
//! ```
//!
//! The gateway runs miniupnpd with nftables, which takes documentation networks for private ones. Nothing from outside
//! gets in but what that lets in.

use std::{
    fs,
    net::{IpAddr, SocketAddr, TcpStream, UdpSocket},
    time::{Duration, Instant},
};

use warren_lab::{Host, Lab, Scratch, miniupnpd, running::Running};

pub(crate) const WAN: [u8; 4] = [11, 0, 0, 1];
const PATIENCE: Duration = Duration::from_secs(20);

const FIREWALL: &str = "
    table inet filter {
        chain forward {
            type filter hook forward priority 0; policy drop
            ct state established,related accept
            iifname home accept
            jump miniupnpd
        }
        chain miniupnpd { }
        chain prerouting { type nat hook prerouting priority -100; jump prerouting_miniupnpd; }
        chain postrouting {
            type nat hook postrouting priority 100
            jump postrouting_miniupnpd
            meta nfproto ipv4 oifname wan masquerade
        }
        chain prerouting_miniupnpd { }
        chain postrouting_miniupnpd { }
    }";

pub(crate) struct Home {
    daemon: Option<Running>,
    files: Scratch,
    /// The port of UPnP at the next start of the daemon.
    pub(crate) http_port: u16,
    pub(crate) gateway: Host,
    pub(crate) outside: Host,
    pub(crate) lab: Lab,
}

/// Runs a test in a new home. If it starts threads that all tests share, it must be the only one of its process.
pub(crate) fn at_home(test: impl FnOnce(&mut Home) + Send) {
    let lab = Lab::new().expect("a lab");
    let [inside, gateway, outside] =
        ["inside", "gateway", "outside"].map(|name| lab.host(name).expect("a network namespace"));
    let net = |v4: [u8; 4], v6: &str| [(IpAddr::from(v4), 24), (v6.parse().expect("an address"), 64)];
    let home = [net([192, 168, 1, 2], "2001:db8:1::2"), net([192, 168, 1, 1], "2001:db8:1::1")];
    lab.wire([(&inside, "home", &home[0]), (&gateway, "home", &home[1])]).expect("a cable");
    let wan = [net(WAN, "2001:db8:2::1"), net([11, 0, 0, 2], "2001:db8:2::2")];
    lab.wire([(&gateway, "wan", &wan[0]), (&outside, "wan", &wan[1])]).expect("a cable");
    lab.ip(&inside, &["route add default via 192.168.1.1", "route add default via 2001:db8:1::1"])
        .expect("routes");
    lab.ip(&outside, &["route add default via 2001:db8:2::1"]).expect("a route");
    let forward = "echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding";
    lab.shell(&gateway, forward).expect("a router");
    lab.nft(&gateway, FIREWALL).expect("a firewall");
    let mut home = Home {
        daemon: None,
        files: Scratch::new().expect("a directory"),
        http_port: 5000,
        gateway,
        outside,
        lab,
    };
    inside
        .on(|| {
            test(&mut home);
            Ok(())
        })
        .expect("the test passes");
}

/// Whether the gateway answers the shortest request: for its external address (RFC 6886, section 3.2).
fn answers_natpmp() -> bool {
    let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
    socket.set_read_timeout(Some(Duration::from_secs(1))).expect("a time");
    socket.connect("192.168.1.1:5351").is_ok()
        && socket.send(&[0, 0]).is_ok()
        && socket.recv(&mut [0; 16]).is_ok()
}

impl Home {
    /// Starts miniupnpd, with PCP and NAT-PMP or without, and waits until it listens.
    pub(crate) fn start_daemon(&mut self, pcp: bool) {
        // It serves PCP over IPv6 whatever its configuration says.
        let rule = if pcp { "" } else { "udp dport 5351 reject;" };
        let rules = format!(
            "table ip6 pcp\nflush table ip6 pcp\ntable ip6 pcp {{ chain input {{ type filter hook input priority 0; {rule} }}; }}"
        );
        self.lab.nft(&self.gateway, &rules).expect("a firewall");
        let natpmp = if pcp { "yes" } else { "no" };
        let settings = format!("http_port={}\nenable_natpmp={natpmp}\nenable_upnp=yes", self.http_port);
        self.daemon =
            Some(miniupnpd::start(&self.gateway, "home", &self.files, &settings).expect("miniupnpd"));
        // Its HTTP port, and that of PCP and NAT-PMP, which it may open later.
        let begun = Instant::now();
        while TcpStream::connect(("192.168.1.1", self.http_port)).is_err() || (pcp && !answers_natpmp()) {
            assert!(begun.elapsed() < PATIENCE, "miniupnpd does not listen");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// The gateway is behind another NAT.
    pub(crate) fn move_behind_a_carrier(&self) {
        let lines = ["addr flush dev wan", "addr add 100.64.7.7/10 dev wan"];
        self.lab.ip(&self.gateway, &lines).expect("another address");
    }

    /// It has no time to say goodbye, and the firewall forgets what it had let in: as after a loss of power.
    pub(crate) fn kill_daemon(&mut self) {
        let mut daemon = self.daemon.take().expect("it was started");
        daemon.0.kill().expect("it runs");
        daemon.0.wait().expect("it ends");
        let rules = "flush chain inet filter miniupnpd
            flush chain inet filter prerouting_miniupnpd
            flush chain inet filter postrouting_miniupnpd";
        self.lab.nft(&self.gateway, rules).expect("an empty firewall");
        let _ = fs::remove_file(self.files.path("leases"));
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.files.path("log")).unwrap_or_default()
    }

    pub(crate) fn rules(&self) -> String {
        let mut nft = self.gateway.command("nft");
        let output = nft.args(["list", "table", "inet", "filter"]).output().expect("nft");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Whether a datagram from outside to `to` arrives at `socket`. It is sent until it does or a second is over.
    pub(crate) fn reaches(&self, to: SocketAddr, socket: &UdpSocket) -> bool {
        let word = format!("{to} {:?}", Instant::now());
        socket.set_read_timeout(Some(Duration::from_millis(100))).expect("a socket");
        let any: IpAddr = if to.is_ipv4() { [0; 4].into() } else { [0; 16].into() };
        let mut buffer = [0; 256];
        for _ in 0..10 {
            // A new flow each time: miniupnpd answers a repeated request by replacing its rule, and a flow that begins in
            // between is never translated.
            let outside = self.outside.on(|| Ok(UdpSocket::bind((any, 0))?)).expect("a socket");
            // The gateway may say that there is no way: then it does not arrive.
            let _ = outside.send_to(word.as_bytes(), to);
            while let Ok(len) = socket.recv(&mut buffer) {
                if buffer[..len] == *word.as_bytes() {
                    return true;
                }
            }
        }
        false
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}\n{}", self.rules(), self.log());
        }
    }
}
