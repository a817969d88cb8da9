//! Other traffic of a home while its node punches: one lasting flow, and a new one each second. Both are UDP, which
//! competes with the probes and hides no loss.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use warren_lab::Host;
use warren_lab::block::Block;
use warren_lab::home::Home;
use warren_lab::kind::Kind;

/// A datagram that has not come after so long is lost.
const SILENCE: Duration = Duration::from_secs(3);

/// Datagrams of the download for each request, and their bytes.
const WINDOW: usize = 16;
const BYTES: usize = 1200;

/// More seconds than a meeting takes.
const SECONDS: usize = 90;

pub(super) struct Household {
    server: UdpSocket,
    download: UdpSocket,
    /// Sockets that have sent nothing yet.
    fresh: Vec<UdpSocket>,
}

impl Household {
    /// `None` for a home whose gateway has enough of everything. A full table refuses new flows, so that home has none.
    pub(super) fn new(home: &Home, server: &Host, ip: IpAddr) -> Result<Option<Self>> {
        let fresh = match home.kind {
            Kind::Block(Block::Exclusive(_)) => SECONDS,
            Kind::Block(Block::SmallTable) => 0,
            _ => return Ok(None),
        };
        let any = || bind(Ipv4Addr::UNSPECIFIED.into());
        Ok(Some(Household {
            server: server.on(|| bind(ip))?,
            download: home.host.on(any)?,
            fresh: home.host.on(|| (0..fresh).map(|_| any()).collect())?,
        }))
    }

    /// The port that has to be open at the server.
    pub(super) fn port(&self) -> Result<u16> {
        Ok(self.server.local_addr()?.port())
    }

    /// Goes on until the meeting has ended. Fails at the first loss.
    pub(super) fn run(&self, has_ended: &AtomicBool) -> Result<()> {
        let (start, mut used) = (std::time::Instant::now(), 0);
        while !has_ended.load(Ordering::Relaxed) {
            ensure!(self.fetch(&self.download).is_ok(), "a download beside the node lost a datagram");
            if let Some(socket) = self.fresh.get(used).filter(|_| start.elapsed().as_secs() >= used as u64) {
                ensure!(self.fetch(socket).is_ok(), "a new connection beside the node failed");
                used += 1;
            }
        }
        Ok(())
    }

    fn fetch(&self, socket: &UdpSocket) -> std::io::Result<()> {
        let mut buffer = [0; BYTES];
        socket.send_to(b"more", self.server.local_addr()?)?;
        let (_, from) = self.server.recv_from(&mut buffer)?;
        (0..WINDOW).try_for_each(|_| self.server.send_to(&buffer, from).map(drop))?;
        (0..WINDOW).try_for_each(|_| socket.recv(&mut buffer).map(drop))
    }
}

fn bind(ip: IpAddr) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((ip, 0))?;
    socket.set_read_timeout(Some(SILENCE))?;
    Ok(socket)
}
