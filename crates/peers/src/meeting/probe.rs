//! Finds out why the mainline DHT does not answer: either this network blocks UDP, or the DHT is down.
//!
//! If UDP is blocked, the DHT's hosts, its bootstrap nodes, still answer by TCP, if only with a refusal.

use std::{
    io::ErrorKind,
    net::SocketAddr,
    time::{Duration, Instant},
};

use socket2::{Domain, Socket, Type};

/// Maximum number of hosts of a silent DHT that are tried by TCP.
const PROBED_HOSTS: usize = 6;

/// How long to wait for the answers of those hosts.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// One test of the DHT's hosts. A new one starts each time that the DHT falls silent.
pub(super) struct Probe {
    /// A UDP and a TCP socket for each host, until the probe has finished.
    sockets: Vec<[Socket; 2]>,
    /// When the sockets are evaluated.
    deadline: Instant,
    is_udp_blocked: bool,
}

impl Probe {
    pub(super) fn begin(hosts: &[SocketAddr], now: Instant) -> Self {
        let connect = |host: SocketAddr, kind| {
            let socket = Socket::new(Domain::for_address(host), kind, None).ok()?;
            socket.set_nonblocking(true).ok()?;
            // A non-blocking TCP connect reports that it is still in progress.
            let _ = socket.connect(&host.into());
            Some(socket)
        };
        let connect_both = |host: &SocketAddr| {
            let udp = connect(*host, Type::DGRAM)?;
            // No answer is expected. The datagram only provokes an error if the port is closed.
            let _ = udp.send(&[0]);
            Some([udp, connect(*host, Type::STREAM)?])
        };
        let sockets = hosts.iter().take(PROBED_HOSTS).filter_map(connect_both).collect();
        Probe { sockets, deadline: now + PROBE_TIMEOUT, is_udp_blocked: false }
    }

    /// Evaluates the sockets once the time is up. Until then, returns when to poll again.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Instant> {
        if now < self.deadline {
            return Some(self.deadline);
        }
        let is_refused = |socket: &Socket| matches!(socket.take_error(), Ok(Some(error)) if error.kind() == ErrorKind::ConnectionRefused);
        for [udp, tcp] in self.sockets.drain(..) {
            // UDP counts as blocked if the host has answered by TCP, by accepting or by refusing. The
            // exception is a host that refuses both: UDP reaches it, but its DHT node is not running.
            if tcp.peer_addr().is_ok() || (is_refused(&tcp) && !is_refused(&udp)) {
                self.is_udp_blocked = true;
            }
        }
        None
    }

    /// Returns the result, or `None` until the probe has finished.
    pub(super) fn is_udp_blocked(&self) -> Option<bool> {
        self.sockets.is_empty().then_some(self.is_udp_blocked)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    fn verdict(host: SocketAddr) -> Option<bool> {
        let now = Instant::now();
        let mut probe = Probe::begin(&[host], now);
        let deadline = probe.poll(now).expect("it takes time");
        assert_eq!((probe.is_udp_blocked(), probe.poll(deadline)), (None, None));
        probe.is_udp_blocked()
    }

    /// On loopback, an answer is there when the call that asked for it returns.
    #[test]
    fn udp_is_blocked_if_only_tcp_gets_an_answer() {
        // No other test uses this address, so the same port is free for both protocols.
        let silent = UdpSocket::bind("127.0.42.1:0").expect("binds");
        let host = silent.local_addr().expect("bound");
        assert_eq!(verdict(host), Some(true));
        drop(silent);
        assert_eq!(verdict(host), Some(false));
        let _listener = TcpListener::bind(host).expect("binds");
        assert_eq!(verdict(host), Some(true));
    }
}
