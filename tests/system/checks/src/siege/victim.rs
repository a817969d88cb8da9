//! A machine that has nothing to do with the node, and counts what the node sends it.

use std::collections::HashSet;
use std::net::{TcpListener, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use libp2p::Multiaddr;
use warren::internal::envelope::Body;

use super::Finding;
use super::scene::Scene;
use super::site::{Site, VICTIM};
use crate::author::Author;

/// Made-up members, each with as many addresses as an announcement has.
const MEMBERS: usize = 100;
const ADDRESSES: usize = 8;

/// What is allowed to arrive within an hour, and so within a row: ten dials, each by QUIC and TCP. Unit: tries.
const DIALS: f64 = 20.0;

/// All ports lead to one.
const ONE_PORT: &str = "table ip victim {
    chain arriving {
        type nat hook prerouting priority -100
        meta l4proto { tcp, udp } redirect to :9
    }
}";

/// Nothing answers.
const NO_ANSWER: &str = "table ip victim {
    chain arriving {
        type filter hook input priority 0
        meta l4proto { tcp, udp } drop
    }
}";

/// Between two looks at sockets that have nothing.
const LOOK: Duration = Duration::from_millis(5);

/// What arrives at the victim vanishes from now on.
pub(super) fn swallow(site: &Site) -> Result<()> {
    rules(site, NO_ANSWER)
}

fn rules(site: &Site, rules: &str) -> Result<()> {
    site.world.lab.nft(&site.victim, &format!("table ip victim\ndelete table ip victim\n{rules}"))
}

/// Members announce themselves at addresses of the victim, who counts the tries to connect.
pub(super) fn play(scene: &mut Scene<'_>) -> Result<Finding> {
    let site = scene.site;
    rules(site, ONE_PORT)?;
    let (tcp, udp) = site.victim.on(|| {
        let (tcp, udp) = (TcpListener::bind("0.0.0.0:9")?, UdpSocket::bind("0.0.0.0:9")?);
        tcp.set_nonblocking(true)?;
        udp.set_nonblocking(true)?;
        Ok((tcp, udp))
    })?;
    let mut announcements = Vec::new();
    for number in 0..MEMBERS {
        let addrs = (0..ADDRESSES).map(|port| address(1000 + number * ADDRESSES + port));
        let body = Body::Here(addrs.collect::<Result<_>>()?, Vec::new());
        announcements.push(Author::new("mallory")?.seal(&body)?);
    }
    let mut hostile = scene.publisher(true, "")?;
    let feed = hostile.feed(announcements.into_iter(), Some(Duration::from_millis(20)))?;
    let (dials, bytes) = scene.talk_while(|| Ok(count(&tcp, &udp, site.time)))?;
    hostile.fed(feed)?;
    let finding = Finding::at_most(dials as f64, DIALS, "tries");
    Ok(Finding { figure: format!("{dials} tries, {} kB", bytes / 1000), ..finding })
}

/// Every other address is for TCP.
fn address(port: usize) -> Result<Multiaddr> {
    let transport =
        if port.is_multiple_of(2) { format!("tcp/{port}") } else { format!("udp/{port}/quic-v1") };
    format!("/ip4/{VICTIM}/{transport}").parse().context("no multiaddr")
}

/// Tries by QUIC and TCP, and the bytes of datagrams. A connection stays open and gets no answer.
fn count(tcp: &TcpListener, udp: &UdpSocket, time: Duration) -> (usize, usize) {
    let (mut connections, mut dials, mut bytes) = (Vec::new(), HashSet::new(), 0);
    let (end, mut datagram) = (Instant::now() + time, [0; 2048]);
    while Instant::now() < end {
        let accepted = tcp.accept();
        let received = udp.recv(&mut datagram);
        if accepted.is_err() && received.is_err() {
            std::thread::sleep(LOOK);
        }
        connections.extend(accepted);
        if let Ok(length) = received {
            bytes += length;
            // The destination's connection ID, which is drawn anew for each dial (RFC 9000, section 17.2).
            let id_length = usize::from(datagram[5]).min(20);
            dials.insert(datagram[6..6 + id_length].to_vec());
        }
    }
    (connections.len() + dials.len(), bytes)
}
