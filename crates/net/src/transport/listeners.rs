//! The part of listening that TCP and QUIC have in common.
//!
//! Each transport implements [`Listen`] for its socket, and keeps its sockets in [`Listeners`]. That type
//! announces and expires their addresses as the machine's interfaces change, and polls the sockets in turn.

use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr},
    task::{Context, Poll, Waker},
};

use libp2p::{
    Multiaddr,
    core::transport::{ListenerId, TransportEvent},
};
use warren_base::{flat::FlatSet, logs, task::wake};

use super::{
    interfaces::{AddressChange, Interfaces},
    netlink::Assignment,
};

/// A listening socket of some transport. It listens until it is dropped.
pub(crate) trait Listen {
    /// The future that becomes a connection.
    type Upgrade;
    type Error;

    /// Returns the address that the socket is bound to, which may be a wildcard.
    fn bound(&self) -> SocketAddr;

    /// Polls for an inbound connection. An error means that none can be accepted for now.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Incoming<Self::Upgrade>, Self::Error>>;

    /// Converts a socket address to a multiaddress of this transport.
    fn multiaddr(addr: SocketAddr) -> Multiaddr;

    /// Returns this transport's error for interfaces that can no longer be watched.
    fn watch_error(source: io::Error) -> Self::Error;
}

/// An inbound connection.
pub(crate) struct Incoming<U> {
    pub(crate) upgrade: U,
    /// The address of this node that was dialled.
    pub(crate) local: SocketAddr,
    pub(crate) remote: SocketAddr,
}

/// A listener's event for the swarm.
pub(crate) type Event<L> = TransportEvent<<L as Listen>::Upgrade, <L as Listen>::Error>;

/// All listeners of a transport.
pub(crate) struct Listeners<L: Listen> {
    listening: Vec<Listening<L>>,
    /// Watched while there is a listener on an address that may change.
    interfaces: Interfaces,
    /// Events to return before anything is polled. The number of the machine's addresses bounds the length.
    pub(super) events: VecDeque<Event<L>>,
    /// The listener to poll first, so that a busy one does not starve the others.
    first_to_poll: usize,
    /// The task that found nothing to do. It is woken when a listener is added or removed.
    waker: Option<Waker>,
}

impl<L: Listen> Default for Listeners<L> {
    fn default() -> Self {
        Listeners {
            listening: Vec::new(),
            interfaces: Interfaces::default(),
            events: VecDeque::new(),
            first_to_poll: 0,
            waker: None,
        }
    }
}

impl<L: Listen> Listeners<L> {
    /// Adds a listener.
    ///
    /// A wildcard listener is announced with all present and future addresses of the machine. The address of
    /// any other listener expires when the machine loses it. That listener is then useless, and its owner
    /// removes it.
    pub(crate) fn add(&mut self, id: ListenerId, listener: L) -> io::Result<()> {
        let mut new = Listening { id, listener, announced: FlatSet::default() };
        if new.is_wildcard() {
            self.interfaces.watch()?;
            self.events.extend(self.interfaces.up().filter_map(|ip| new.announce(ip)));
        } else {
            // If the kernel reports no changes, the loss of the address goes unnoticed.
            if new.can_change()
                && let Err(e) = self.interfaces.watch()
            {
                logs::debug!("cannot watch the address of a listener: {e}");
            }
            self.events.extend(new.announce(new.listener.bound().ip()));
        }
        self.listening.push(new);
        wake(&mut self.waker);
        Ok(())
    }

    /// Removes a listener and returns it. Its addresses expire, and [`TransportEvent::ListenerClosed`] comes last.
    pub(crate) fn remove(&mut self, id: ListenerId) -> Option<L> {
        let index = self.listening.iter().position(|entry| entry.id == id)?;
        let mut old = self.listening.remove(index);
        self.events.extend(old.expire_all());
        self.events.push_back(TransportEvent::ListenerClosed { listener_id: id, reason: Ok(()) });
        if !self.listening.iter().any(Listening::can_change) {
            self.interfaces.unwatch();
        }
        wake(&mut self.waker);
        Some(old.listener)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &L> {
        self.listening.iter().map(|entry| &entry.listener)
    }

    /// Returns a listener from whose port a connection to `remote` can be made.
    pub(crate) fn matching(&self, remote: IpAddr) -> Option<&L> {
        self.iter().find(|listener| can_reach(listener.bound().ip(), remote))
    }

    /// Polls for the next event. While the interfaces are watched, `on_address_changed` is called for each
    /// new or lost address.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        mut on_address_changed: impl FnMut(&Self, IpAddr),
    ) -> Poll<Event<L>> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Poll::Ready(event);
            }
            let Poll::Ready(change) = self.interfaces.poll(cx) else { break };
            if let Some(ip) = self.on_change(change) {
                on_address_changed(self, ip);
            }
        }
        let polled = self.poll_listening(cx);
        if polled.is_pending() {
            self.waker = Some(cx.waker().clone());
        }
        polled
    }

    /// Queues the swarm's events for a change. Returns the address if it went up or down.
    ///
    /// `Up` and `Down` concern the addresses that peers can dial, which the wildcard listeners announce.
    /// `Removed` comes for any address that an interface loses, and concerns the listeners bound to it.
    /// `Lost` means that the watcher of the interfaces has failed.
    pub(super) fn on_change(&mut self, change: AddressChange) -> Option<IpAddr> {
        let wildcards = self.listening.iter_mut().filter(|entry| entry.is_wildcard());
        match change {
            AddressChange::Up(ip) => {
                self.events.extend(wildcards.filter_map(|entry| entry.announce(ip)));
                Some(ip)
            }
            AddressChange::Down(ip) => {
                self.events.extend(wildcards.filter_map(|entry| entry.expire(ip)));
                Some(ip)
            }
            AddressChange::Removed(lost) => {
                let bound_there = self.listening.iter_mut().filter(|entry| entry.is_bound_to(lost));
                self.events.extend(bound_there.filter_map(|entry| entry.expire(lost.ip)));
                None
            }
            AddressChange::Lost(error) => {
                for entry in wildcards {
                    // Without a watcher, we would not notice when one of the addresses is gone.
                    self.events.extend(entry.expire_all());
                    self.events.push_back(TransportEvent::ListenerError {
                        listener_id: entry.id,
                        error: L::watch_error(io::Error::new(error.kind(), error.to_string())),
                    });
                }
                None
            }
        }
    }

    fn poll_listening(&mut self, cx: &mut Context<'_>) -> Poll<Event<L>> {
        let count = self.listening.len();
        for index in (0..count).map(|step| (self.first_to_poll + step) % count) {
            if let Poll::Ready(event) = self.listening[index].poll(cx) {
                self.first_to_poll = index + 1;
                return Poll::Ready(event);
            }
        }
        Poll::Pending
    }
}

/// Whether a connection to `remote` can come from a socket bound to `local`.
pub(crate) fn can_reach(local: IpAddr, remote: IpAddr) -> bool {
    local.is_ipv4() == remote.is_ipv4()
        && (local.is_unspecified() || local.is_loopback() == remote.is_loopback())
}

/// A listener, with the addresses that were reported to the swarm for it.
struct Listening<L> {
    id: ListenerId,
    listener: L,
    /// The addresses that are announced and not expired: the machine's for a wildcard, otherwise the bound
    /// address.
    announced: FlatSet<IpAddr>,
}

impl<L: Listen> Listening<L> {
    fn is_wildcard(&self) -> bool {
        self.listener.bound().ip().is_unspecified()
    }

    /// Whether the machine may lose the address, or get others that belong to this listener.
    fn can_change(&self) -> bool {
        !self.listener.bound().ip().is_loopback()
    }

    /// Whether this listener is bound to exactly this address. If it is bound with an IPv6 zone (a scope ID
    /// other than 0), the interface must match too.
    fn is_bound_to(&self, assignment: Assignment) -> bool {
        let bound = self.listener.bound();
        let is_same_interface = match bound {
            SocketAddr::V6(v6) => v6.scope_id() == 0 || v6.scope_id() == assignment.index,
            SocketAddr::V4(_) => true,
        };
        bound.ip() == assignment.ip && is_same_interface
    }

    /// Announces an address, if it belongs to this listener and is new.
    fn announce(&mut self, ip: IpAddr) -> Option<Event<L>> {
        let bound = self.listener.bound().ip();
        let is_same_family = ip.is_ipv4() == bound.is_ipv4();
        let is_covered = is_same_family && (bound.is_unspecified() || ip == bound);
        if !is_covered || !self.announced.insert(ip) {
            return None;
        }
        Some(TransportEvent::NewAddress { listener_id: self.id, listen_addr: self.multiaddr_with(ip) })
    }

    /// Withdraws an announcement.
    fn expire(&mut self, ip: IpAddr) -> Option<Event<L>> {
        if !self.announced.remove(&ip) {
            return None;
        }
        Some(TransportEvent::AddressExpired { listener_id: self.id, listen_addr: self.multiaddr_with(ip) })
    }

    /// Withdraws all announcements.
    fn expire_all(&mut self) -> Vec<Event<L>> {
        let ips: Vec<_> = self.announced.iter().copied().collect();
        ips.into_iter().filter_map(|ip| self.expire(ip)).collect()
    }

    /// Returns the bound address with its IP replaced by `ip`. Port and zone are kept.
    fn multiaddr_with(&self, ip: IpAddr) -> Multiaddr {
        let mut addr = self.listener.bound();
        addr.set_ip(ip);
        L::multiaddr(addr)
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event<L>> {
        self.listener.poll(cx).map(|polled| match polled {
            Ok(Incoming { upgrade, local, remote }) => TransportEvent::Incoming {
                listener_id: self.id,
                upgrade,
                local_addr: L::multiaddr(local),
                send_back_addr: L::multiaddr(remote),
            },
            Err(error) => TransportEvent::ListenerError { listener_id: self.id, error },
        })
    }
}
