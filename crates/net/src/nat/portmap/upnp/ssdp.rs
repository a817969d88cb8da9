//! SSDP, the discovery protocol of UPnP: searches for the URLs of the gateway's device descriptions (UPnP
//! Device Architecture 1.1, section 1.3), and detects restarts from its notifications.

use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    time::{Duration, Instant},
};

use async_io::Async;
use socket2::SockRef;
use warren_base::{logs, timeout::timeout};

use super::{Network, Url, head};
use crate::nat::limits;

pub(super) const PORT: u16 = 1900;
pub(super) const GROUP_V4: Ipv4Addr = Ipv4Addr::new(239, 255, 255, 250);
pub(super) const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xc);

/// The types to search for. A gateway should respond to all of them (section 1.3.2), but some respond to one only.
const TARGETS: [&str; 7] = [
    "urn:schemas-upnp-org:device:InternetGatewayDevice:1",
    "urn:schemas-upnp-org:device:InternetGatewayDevice:2",
    "urn:schemas-upnp-org:service:WANIPConnection:1",
    "urn:schemas-upnp-org:service:WANIPConnection:2",
    "urn:schemas-upnp-org:service:WANPPPConnection:1",
    "upnp:rootdevice",
    "ssdp:all",
];

/// Number of leading [`TARGETS`] that only gateways have. The first search uses just these, since all devices
/// respond to the others.
const GATEWAY_TARGETS: usize = 5;

/// Extra wait for a search without responses, if an earlier search had none either. Devices that ignore `MX`,
/// the header field with the longest allowed delay, may wait up to 5 s.
const UPNP_SEARCH_LATE: Duration = Duration::from_secs(5);

/// A search in progress. It yields the URLs of the gateway's descriptions. Most of them have no service that
/// maps ports: the gateway may be a print server, too.
pub(super) struct Search {
    network: Network,
    socket: Async<UdpSocket>,
    /// Number of search rounds so far.
    rounds_started: usize,
    /// When to start the next round, or to finish.
    due: Instant,
    /// Number of datagrams read.
    received: usize,
    /// All descriptions that were found.
    found: Vec<Url>,
    /// The descriptions that have not been returned yet.
    queue: VecDeque<Url>,
}

impl Search {
    pub(super) fn new(network: Network) -> io::Result<Self> {
        let socket = Async::new(UdpSocket::bind(SocketAddr::new(network.own, 0))?)?;
        // IPv6 needs no such options: the scope ID of its multicast address selects the interface.
        if let IpAddr::V4(own) = network.own {
            let options = SockRef::from(socket.get_ref());
            options.set_multicast_if_v4(&own)?;
            // Section 1.3.3 has a default TTL of 2, but the gateway is only one hop away.
            options.set_multicast_ttl_v4(1)?;
        }
        let found = Vec::new();
        let queue = VecDeque::new();
        Ok(Self { network, socket, rounds_started: 0, due: Instant::now(), received: 0, found, queue })
    }

    /// Waits for the URL of the next description. Returns `None` at the end of the search.
    pub(super) async fn next(&mut self) -> io::Result<Option<Url>> {
        loop {
            self.receive()?;
            if let Some(url) = self.queue.pop_front() {
                return Ok(Some(url));
            }
            let now = Instant::now();
            if self.received >= limits::UPNP_ANSWERS {
                return Ok(None);
            }
            if now < self.due {
                if let Some(readable) = timeout(self.due - now, self.socket.readable()).await {
                    readable?;
                }
                continue;
            }
            let (targets, wait) = match self.rounds_started {
                0 => (&TARGETS[..GATEWAY_TARGETS], limits::UPNP_SEARCH_AGAIN),
                1 => (&TARGETS[..], limits::UPNP_SEARCH - limits::UPNP_SEARCH_AGAIN),
                // The third round sends nothing, and only waits for late responses.
                2 if self.network.is_slow && self.found.is_empty() => (&[][..], UPNP_SEARCH_LATE),
                _ => return Ok(None),
            };
            self.send(targets).await;
            self.rounds_started += 1;
            self.due = now + wait;
        }
    }

    /// Sends a search. Errors only matter as a missing response.
    async fn send(&self, targets: &[&str]) {
        let group = SocketAddr::new(self.network.group().ip(), PORT);
        for to in self.network.search {
            for target in targets {
                let request = format!(
                    "M-SEARCH * HTTP/1.1\r\nHOST: {group}\r\nMAN: \"ssdp:discover\"\r\nMX: 1\r\nST: {target}\r\n\r\n"
                );
                if let Err(error) =
                    self.socket.write_with(|socket| socket.send_to(request.as_bytes(), to)).await
                {
                    logs::debug!("searching for UPnP at {to}: {error}");
                }
            }
        }
    }

    /// Reads the responses that have arrived.
    fn receive(&mut self) -> io::Result<()> {
        let mut buffer = [0; limits::PORTMAP_DATAGRAM_BYTES];
        while self.received < limits::UPNP_ANSWERS {
            self.received += 1;
            match self.socket.get_ref().recv_from(&mut buffer) {
                Ok((len, from)) => self.handle_response(&buffer[..len], from.ip()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.received -= 1;
                    break;
                }
                // An ICMP error for one of the searches. The others may still succeed.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Queues the description that a response points to.
    ///
    /// A gateway with two addresses may respond from the other one, but so may any other host. From such a
    /// response, only the port and the path are used, and they are tried at the gateway. Its URL must have no
    /// query. A lower limit keeps such responses from crowding out those from the gateway's known address.
    fn handle_response(&mut self, datagram: &[u8], from: IpAddr) {
        let Some(location) = location(datagram) else { return };
        let max_locations = if from == self.network.gateway.ip() {
            limits::UPNP_LOCATIONS
        } else if gateway_type(datagram, "ST").is_some() && !location.contains('?') {
            limits::UPNP_OTHER_LOCATIONS
        } else {
            return;
        };
        let Some(url) = Url::on(self.network.own, self.network.gateway, &location) else {
            return logs::debug!("ignored the description of {from} at {location:?}");
        };
        if self.found.len() < max_locations && !self.found.contains(&url) {
            self.found.push(url.clone());
            self.queue.push_back(url);
        }
    }
}

/// The gateway's latest notification (section 1.2) for each of the first `GATEWAY_TARGETS` types in
/// `TARGETS`.
#[derive(Default)]
pub(in super::super) struct LastNotifications([Notification; GATEWAY_TARGETS]);

/// The fields of a notification that may change when the gateway restarts.
#[derive(Default, PartialEq)]
struct Notification {
    /// The URL of the description.
    location: Option<String>,
    boot_id: Option<String>,
}

impl LastNotifications {
    /// Records a notification, and returns whether it suggests a restart: it is the first one, follows a
    /// goodbye, or differs from all known ones. A gateway may have a description for each version.
    pub(in super::super) fn suggests_restart(&mut self, datagram: &[u8]) -> bool {
        let Some(kind) = gateway_type(datagram, "NT") else { return false };
        let latest = Notification {
            location: head::field(datagram, "Location"),
            boot_id: head::field(datagram, "BOOTID.UPNP.ORG"),
        };
        // A goodbye (`ssdp:byebye`) has no location.
        if latest.location.is_none() {
            *self = Self::default();
            return false;
        }
        let suggests_restart = !self.0.contains(&latest);
        self.0[kind] = latest;
        suggests_restart
    }
}

/// Returns the index in [`TARGETS`] of the type in a header field, if it is a type that only gateways have.
fn gateway_type(datagram: &[u8], field: &str) -> Option<usize> {
    let kind = head::field(datagram, field)?;
    TARGETS[..GATEWAY_TARGETS].iter().position(|target| *target == kind)
}

/// Returns the `LOCATION` of a successful response to a search.
fn location(datagram: &[u8]) -> Option<String> {
    if head::status(datagram)? == 200 { head::field(datagram, "Location") } else { None }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_location_is_parsed_from_a_response() {
        for response in [
            &b"HTTP/1.1 200 OK\r\nST: x\r\nLocation: http://192.168.1.1:5000/root.xml \r\n\r\n"[..],
            b"HTTP/1.0 200 OK\nServer: Caf\xe9\nLOCATION:http://192.168.1.1:5000/root.xml",
        ] {
            assert_eq!(location(response).as_deref(), Some("http://192.168.1.1:5000/root.xml"));
        }
        assert_eq!(location(b"NOTIFY * HTTP/1.1\r\nLOCATION: http://192.168.1.1/\r\n\r\n"), None);
        assert_eq!(location(b"HTTP/1.1 200 OK\r\nLOCATIO\xc3\xbc: x\r\n\r\n"), None);
    }

    #[test]
    fn only_a_changed_notification_of_a_gateway_is_news() {
        let mut last_notifications = LastNotifications::default();
        for (kind, fields, suggests_restart) in [
            (TARGETS[0], "LOCATION: a", true),
            (TARGETS[2], "LOCATION: a", false),
            ("urn:x:Print:1", "LOCATION: b", false),
            (TARGETS[0], "LOCATION: b", true),
            (TARGETS[0], "NTS: ssdp:byebye", false),
            (TARGETS[0], "LOCATION: b", true),
            (TARGETS[0], "LOCATION: b\r\nBOOTID.UPNP.ORG: 2", true),
            (TARGETS[1], "LOCATION: c", true),
            (TARGETS[0], "LOCATION: b\r\nBOOTID.UPNP.ORG: 2", false),
            (TARGETS[1], "LOCATION: c", false),
        ] {
            let datagram = format!("NOTIFY * HTTP/1.1\r\nNT: {kind}\r\n{fields}\r\n\r\n");
            assert_eq!(
                last_notifications.suggests_restart(datagram.as_bytes()),
                suggests_restart,
                "{datagram}"
            );
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed(bytes: Vec<u8>, text: String) {
            let _ = location(&bytes);
            let _ = location(format!("HTTP/1.1 200\r\n{text}").as_bytes());
        }
    }
}
