//! The time from the wish to reach a peer in another home to a direct connection. Both already know their relay or lighthouse.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};
use serde_json::json;
use warren_lab::circuit::{self, reserved};
use warren_lab::home::Home;
use warren_lab::kind::Kind;
use warren_lab::node::Event;
use warren_lab::process::{self, Usage};
use warren_lab::program::{Carrier, PORT, Program};
use warren_lab::relay_site::{MANUAL_PORTS, open_only};
use warren_lab::running::{Running, output};
use warren_lab::{Lab, Scratch};

/// One way, between any two machines.
const DELAY: Duration = Duration::from_millis(30);

/// For programs that have started, to learn their addresses.
const SETTLE: Duration = Duration::from_secs(3);

/// A connection that takes longer counts as none.
const PATIENCE: Duration = Duration::from_secs(12);

/// A public server with one open port, and two homes.
pub(super) struct Site {
    homes: [Home; 3],
    scratch: Scratch,
    _lab: Lab,
}

impl Site {
    pub(super) fn new([a, b]: [Kind; 2]) -> Result<Self> {
        let lab = Lab::new()?;
        lab.slow_down(DELAY)?;
        let homes = [
            Home::new(&lab, Kind::Public, "s", 1)?,
            Home::new(&lab, a, "a", 2)?,
            Home::new(&lab, b, "b", 3)?,
        ];
        open_only(&lab, &homes[0].host, MANUAL_PORTS)?;
        Ok(Site { homes, scratch: Scratch::new()?, _lab: lab })
    }

    /// From the command `connect` until both ends call the connection direct.
    pub(super) fn connect_libp2p(&self, program: &Program) -> Result<Option<Duration>> {
        let mut relay = circuit::relay(program, "the relay", &self.homes[0]).start()?;
        let at = relay.address("11.", Carrier::Quic)?;
        let start = |index: usize| {
            let client = circuit::client(program, "a home", &at, Carrier::Quic);
            let mut node = client.seed(index as u64).on(&self.homes[index].host).start()?;
            reserved(&mut node, program, &at).map(|circuit| (node, circuit))
        };
        let [(mut dialler, _), (target, circuit)] = [start(1)?, start(2)?];
        thread::sleep(SETTLE);
        let began = Instant::now();
        dialler.line(&format!("connect {circuit}"))?;
        let is_direct = |event: &Event| event.is("peer_path") && event.str("path") == "direct";
        let mut latest = began;
        for node in &mut [dialler, target] {
            let Ok(event) = node.wait("a direct connection", PATIENCE, is_direct) else { return Ok(None) };
            latest = latest.max(event.at);
        }
        Ok(Some(latest - began))
    }

    /// From the first datagram into the tunnel until one comes out. It has no relay, so that one came directly.
    pub(super) fn connect_nebula(&self, nebula: &Path) -> Result<Option<Duration>> {
        let _running = self.start_nebula(nebula)?;
        self.first_datagram()
    }

    /// A Nebula with a lighthouse and one peer.
    pub(super) fn idle_nebula(&self, nebula: &Path) -> Result<Usage> {
        let running = self.start_nebula(nebula)?;
        ensure!(self.first_datagram()?.is_some(), "Nebula does not connect");
        thread::sleep(SETTLE);
        process::usage(running[1].0.id())
    }

    fn first_datagram(&self) -> Result<Option<Duration>> {
        let bind = |index: usize| self.homes[index].host.on(|| Ok(UdpSocket::bind((overlay(index), 0))?));
        let (from, to, began) = (bind(1)?, bind(2)?, Instant::now());
        to.set_read_timeout(Some(Duration::from_millis(20)))?;
        while began.elapsed() < PATIENCE {
            from.send_to(&[0], to.local_addr()?)?;
            if to.recv(&mut [0]).is_ok() {
                return Ok(Some(began.elapsed()));
            }
        }
        Ok(None)
    }

    /// A lighthouse and two nodes, with both of Nebula's options for hole punching.
    fn start_nebula(&self, nebula: &Path) -> Result<[Running; 3]> {
        let dir = self.scratch.state_dir("nebula")?;
        let certify = |words: &[&str]| {
            output(Command::new(nebula.with_file_name("nebula-cert")).args(words).current_dir(&dir))
        };
        certify(&["ca", "-name", "lab"])?;
        let start = |index: usize| {
            let (name, lighthouse) = (format!("node{index}"), overlay(0).to_string());
            certify(&["sign", "-name", &name, "-ip", &format!("{}/24", overlay(index))])?;
            let all = json!([{"port": "any", "proto": "any", "host": "any"}]);
            let config = json!({
                "pki": {"ca": "ca.crt", "cert": format!("{name}.crt"), "key": format!("{name}.key")},
                "static_host_map": {&lighthouse: [format!("{}:{PORT}", self.homes[0].ip())]},
                "lighthouse": if index == 0 { json!({"am_lighthouse": true}) } else { json!({"hosts": [lighthouse]}) },
                "listen": {"port": PORT + index as u16},
                "punchy": {"punch": true, "respond": true},
                "firewall": {"inbound": all, "outbound": all},
                "logging": {"level": "error"},
            });
            // JSON is YAML.
            let path = dir.join(format!("{name}.yml"));
            fs::write(&path, config.to_string())?;
            Running::start(self.homes[index].host.command(nebula).arg("-config").arg(path).current_dir(&dir))
        };
        let running = [start(0)?, start(1)?, start(2)?];
        thread::sleep(SETTLE);
        Ok(running)
    }
}

fn overlay(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 99, 0, index as u8 + 1)
}
