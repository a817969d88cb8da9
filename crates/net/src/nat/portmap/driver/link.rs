//! The I/O for one gateway: executes the actions of a [`GatewayCore`], and feeds it the gateway's responses,
//! its multicast announcements and the results of UPnP jobs.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket},
    task::{Context, Poll},
    time::Instant,
};

use futures::{FutureExt, future::BoxFuture};
use socket2::{Domain, Socket, Type};
use warren_base::logs;

use super::super::{
    Event, Suspicion,
    core::{GatewayAction, GatewayCore},
    pcp, upnp,
};
use crate::{nat::limits, transport::readiness::Polled};

/// A [`GatewayCore`] with its sockets and its running UPnP job.
pub(super) struct GatewayLink {
    pub(super) core: GatewayCore,
    /// The socket for PCP and NAT-PMP, connected to the gateway.
    socket: DatagramSocket,
    /// The socket on which the gateway announces its restart by PCP or NAT-PMP. `None` if it failed, for
    /// example because another program uses the port exclusively.
    announcements: Option<DatagramSocket>,
    gateway: IpAddr,
    /// The socket for the gateway's SSDP notifications, once UPnP has worked.
    notifications: Option<DatagramSocket>,
    /// The contents of the latest SSDP notifications. A change in them suggests a restart of the gateway.
    last_notifications: upnp::LastNotifications,
    /// The network in which to search for UPnP.
    network: upnp::Network,
    /// The UPnP service that was found, while no job is using it.
    service: Option<upnp::Service>,
    job: Option<BoxFuture<'static, JobResult>>,
}

/// The UPnP service to use for the next job, and the outcome of this one.
type JobResult = (Option<upnp::Service>, Result<upnp::Done, upnp::Failure>);

impl GatewayLink {
    pub(super) fn new(
        core: GatewayCore,
        gateway: SocketAddr,
        own: IpAddr,
        interface: u32,
    ) -> io::Result<Self> {
        let socket = UdpSocket::bind((own, 0))?;
        socket.connect(gateway)?;
        let network = upnp::Network::new(own, gateway, interface);
        // The gateway sends its announcements to the multicast group of all hosts on the link.
        let all_hosts = match own {
            IpAddr::V4(_) => (Ipv4Addr::new(224, 0, 0, 1), pcp::ANNOUNCEMENTS).into(),
            IpAddr::V6(_) => SocketAddrV6::new(
                Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1),
                pcp::ANNOUNCEMENTS,
                0,
                interface,
            )
            .into(),
        };
        let announcements = subscribe(all_hosts, &network);
        let socket = DatagramSocket::new(socket)?;
        Ok(Self {
            core,
            socket,
            announcements,
            gateway: gateway.ip(),
            notifications: None,
            last_notifications: upnp::LastNotifications::default(),
            network,
            service: None,
            job: None,
        })
    }

    /// Carries out the actions of the core, and returns its events.
    pub(super) fn run_actions(&mut self) -> Vec<Event> {
        let mut events = Vec::new();
        while let Some(action) = self.core.poll() {
            match action {
                GatewayAction::Send(datagram) => {
                    // The core repeats the request. The cause appears as the error of the next read.
                    if let Err(error) = self.socket.0.get_ref().send(&datagram) {
                        logs::debug!("cannot send to the gateway {}: {error}", self.gateway);
                    }
                }
                GatewayAction::Job(job) => {
                    self.job = Some(upnp::run(self.network, self.service.take(), job).boxed());
                }
                GatewayAction::Event(event) => events.push(event),
            }
        }
        events
    }

    /// Passes one input to the core. Ready if there was one.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut buffer = [0; limits::PORTMAP_DATAGRAM_BYTES];
        if let Some(job) = &mut self.job
            && let Poll::Ready((service, result)) = job.poll_unpin(cx)
        {
            self.job = None;
            self.service = service;
            // Once the gateway has not responded, later searches for it wait longer.
            self.network.is_slow |= matches!(result, Err(upnp::Failure::NoResponse));
            if result.is_ok() && self.notifications.is_none() {
                self.notifications = subscribe(self.network.group(), &self.network);
            }
            self.core.handle_job(result, Instant::now());
            return Poll::Ready(());
        }
        if let Poll::Ready(result) = self.socket.poll(cx, &mut buffer) {
            match result {
                Ok((len, _)) => self.core.handle_datagram(&buffer[..len], Instant::now()),
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    self.core.handle_unreachable(Instant::now());
                }
                // Other errors, such as "no route", are temporary; the core repeats its requests.
                Err(error) => logs::debug!("cannot receive from the gateway {}: {error}", self.gateway),
            }
            return Poll::Ready(());
        }
        if let Some(datagram) = receive(&mut self.announcements, cx, &mut buffer) {
            self.core.handle_announcement(datagram, Instant::now());
            return Poll::Ready(());
        }
        if let Some(datagram) = receive(&mut self.notifications, cx, &mut buffer) {
            if self.last_notifications.suggests_restart(datagram) {
                self.core.handle_suspicion(Suspicion::Restarted, Instant::now());
            }
            return Poll::Ready(());
        }
        Poll::Pending
    }
}

/// Opens a socket that receives what the gateway sends to a multicast group. Several programs on this machine
/// may have one (RFC 6886, section 3.2.1).
fn subscribe(group: SocketAddr, network: &upnp::Network) -> Option<DatagramSocket> {
    let open = || {
        let socket = Socket::new(Domain::for_address(group), Type::DGRAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&group.into())?;
        // Connect to the gateway with port 0, which matches all its ports. The kernel then drops the
        // datagrams of other hosts, so they do not wake this node.
        let mut source = network.gateway;
        source.set_port(0);
        socket.connect(&source.into())?;
        match (group, network.own) {
            (SocketAddr::V4(group), IpAddr::V4(own)) => socket.join_multicast_v4(group.ip(), &own)?,
            (SocketAddr::V6(group), _) => socket.join_multicast_v6(group.ip(), group.scope_id())?,
            _ => return Err(io::ErrorKind::InvalidInput.into()),
        }
        DatagramSocket::new(socket.into())
    };
    open().inspect_err(log_failure).ok()
}

/// Returns the next datagram of a subscription, if one is ready. An error closes the subscription.
fn receive<'a>(
    from: &mut Option<DatagramSocket>,
    cx: &mut Context<'_>,
    buffer: &'a mut [u8],
) -> Option<&'a [u8]> {
    let Poll::Ready(result) = from.as_mut()?.poll(cx, buffer) else { return None };
    match result {
        Ok((len, _)) => Some(&buffer[..len]),
        Err(error) => {
            log_failure(&error);
            *from = None;
            None
        }
    }
}

fn log_failure(error: &io::Error) {
    logs::debug!("cannot receive the gateway's announcements: {error}");
}

/// A UDP socket that can be polled for datagrams.
struct DatagramSocket(Polled<UdpSocket>);

impl DatagramSocket {
    fn new(socket: UdpSocket) -> io::Result<Self> {
        Polled::new(socket).map(Self)
    }

    fn poll(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
        self.0.poll_read(cx, |socket| socket.recv_from(buffer))
    }
}
