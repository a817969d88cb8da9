//! Tracks the IP addresses of this machine for the listeners of a transport.
//!
//! It wraps the netlink [`Watch`], leaves out addresses that peers cannot dial, and reopens the watcher after
//! a failure. `listeners.rs` turns the changes into events for the swarm.

use std::{
    io,
    net::IpAddr,
    task::{Context, Poll, ready},
};

use futures::FutureExt;
use warren_base::{delay::Delay, flat::FlatSet};

use super::{
    limits,
    netlink::{Assignment, Event, Watch},
};
use crate::address::needs_zone;

/// A change of this machine's addresses.
pub(crate) enum AddressChange {
    /// The machine has a new address that peers can dial.
    Up(IpAddr),
    /// An address that was reported as up is gone or deprecated.
    Down(IpAddr),
    /// An interface has lost an address. Comes before [`Self::Down`], and also for addresses that were not up.
    Removed(Assignment),
    /// The watcher failed, and the addresses are unknown. It will be opened again after a pause.
    Lost(io::Error),
}

/// The addresses of this machine, watched by one netlink socket for all listeners.
///
/// IPv6 link-local addresses are not reported as up, since peers cannot dial them: they need a zone, whose
/// name only the dialling machine knows.
#[derive(Default)]
pub(crate) struct Interfaces {
    /// The watcher, while it is needed.
    watcher: Option<Watch>,
    /// Addresses that were reported as up.
    up: FlatSet<IpAddr>,
    /// When to open the watcher again.
    retry: Option<Delay>,
}

impl Interfaces {
    /// Opens the watcher, unless it is open already or waits for a retry.
    pub(crate) fn watch(&mut self) -> io::Result<()> {
        if self.watcher.is_none() && self.retry.is_none() {
            self.watcher = Some(Watch::new()?);
        }
        Ok(())
    }

    /// Closes the netlink socket.
    pub(crate) fn unwatch(&mut self) {
        *self = Interfaces::default();
    }

    /// Returns the addresses that were reported as up and not yet as down.
    pub(crate) fn up(&self) -> impl Iterator<Item = IpAddr> {
        self.up.iter().copied()
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<AddressChange> {
        loop {
            if let Some(retry) = &mut self.retry {
                ready!(retry.poll_unpin(cx));
                self.retry = None;
                if let Err(error) = self.watch() {
                    return Poll::Ready(self.on_failure(error));
                }
            }
            // No waker is needed here, because the polling task itself calls `watch`.
            let Some(watcher) = &mut self.watcher else { return Poll::Pending };
            match ready!(watcher.poll(cx)) {
                Ok(Event::Up(ip)) => {
                    if !needs_zone(ip) && self.up.insert(ip) {
                        return Poll::Ready(AddressChange::Up(ip));
                    }
                }
                Ok(Event::Down(ip)) => {
                    if self.up.remove(&ip) {
                        return Poll::Ready(AddressChange::Down(ip));
                    }
                }
                Ok(Event::Removed(lost)) => return Poll::Ready(AddressChange::Removed(lost)),
                Ok(Event::Assigned(_) | Event::LinkUp(_)) => {}
                Err(error) => return Poll::Ready(self.on_failure(error)),
            }
        }
    }

    fn on_failure(&mut self, error: io::Error) -> AddressChange {
        self.unwatch();
        self.retry = Some(Delay::new(limits::INTERFACE_RETRY));
        AddressChange::Lost(error)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::poll_fn;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_failed_watcher_is_opened_again() {
        let mut interfaces = Interfaces::default();
        interfaces.watch().expect("netlink");
        let first_up = |interfaces: &mut Interfaces| {
            let change = smol::block_on(poll_fn(|cx| interfaces.poll(cx)));
            assert!(matches!(change, AddressChange::Up(_)), "every machine has an address");
            assert_eq!(interfaces.up().count(), 1);
        };
        first_up(&mut interfaces);
        assert!(matches!(interfaces.on_failure(io::ErrorKind::BrokenPipe.into()), AddressChange::Lost(_)));
        assert_eq!(interfaces.up().count(), 0, "the addresses are unknown");
        interfaces.watch().expect("nothing to do: the retry is scheduled");
        assert!(interfaces.watcher.is_none());
        interfaces.retry = Some(Delay::new(Duration::ZERO));
        first_up(&mut interfaces);
    }
}
