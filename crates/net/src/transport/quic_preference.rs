//! Prefers QUIC: holds a TCP dial back while a QUIC dial of the same peer is in progress.
//!
//! The swarm dials all addresses of a peer at once, and keeps the connection that succeeds first. Over a link
//! with jitter that may well be TCP, which then stays for the life of the connection. The preference is
//! implemented as a transport wrapper, because dials have many sources (bootstrap, a command, discovery, hole
//! punching) and all of them pass through the transport.

use std::{
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use heapless::LinearMap;
use libp2p::{
    Multiaddr, PeerId, Transport,
    core::{
        Endpoint as Role,
        transport::{DialOpts, ListenerId, TransportError, TransportEvent},
    },
    multiaddr::Protocol,
};
use warren_base::{delay::Delay, mutex::Mutex};

use crate::limits;

/// Gives the QUIC dials of `T` a head start over its TCP dials of the same peer.
pub(super) struct QuicPreference<T> {
    inner: T,
    /// The longest time for which a TCP dial is held back.
    duration: Duration,
    quic_dials: Arc<QuicDials>,
}

/// The QUIC dials in progress, by peer. It has room for as many peers as the swarm allows pending dials.
#[derive(Default)]
struct QuicDials(Mutex<LinearMap<PeerId, Weak<PeerDials>, { limits::PENDING_OUTBOUND as usize }>>);

/// Shared by the QUIC dials of a peer. When the last of them drops it, the waiting TCP dials continue.
struct PeerDials {
    /// Never sends. Dropping it closes the channel.
    _end: async_channel::Sender<()>,
    ended: async_channel::Receiver<()>,
}

impl<T> QuicPreference<T> {
    pub(super) fn new(inner: T, duration: Duration) -> Self {
        QuicPreference { inner, duration, quic_dials: Arc::default() }
    }
}

impl QuicDials {
    /// Registers a QUIC dial for as long as the returned value is kept.
    fn begin(&self, peer: PeerId) -> Arc<PeerDials> {
        let mut quic_dials = self.0.lock();
        quic_dials.retain(|_, dials| dials.strong_count() > 0);
        if let Some(dials) = quic_dials.get(&peer).and_then(Weak::upgrade) {
            return dials;
        }
        let (end, ended) = async_channel::bounded(1);
        let dials = Arc::new(PeerDials { _end: end, ended });
        // Without a free slot, TCP dials of this peer do not wait.
        let _ = quic_dials.insert(peer, Arc::downgrade(&dials));
        dials
    }

    /// Waits until the QUIC dials of `peer` that are currently in progress have finished.
    async fn ended(&self, peer: PeerId) {
        let ended = {
            let quic_dials = self.0.lock();
            quic_dials.get(&peer).and_then(Weak::upgrade).map(|dials| dials.ended.clone())
        };
        if let Some(ended) = ended {
            // No value is ever sent: the error signals the end.
            let _ = ended.recv().await;
        }
    }
}

impl<T> Transport for QuicPreference<T>
where
    T: Transport + Unpin,
    T::Dial: Send + 'static,
{
    type Output = T::Output;
    type Error = T::Error;
    type ListenerUpgrade = T::ListenerUpgrade;
    type Dial = BoxFuture<'static, Result<T::Output, T::Error>>;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<T::Error>> {
        self.inner.listen_on(id, addr)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(&mut self, addr: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<T::Error>> {
        let peer = match addr.iter().last() {
            // A circuit is not a dial of the peer's own address, whichever transport leads to its relay.
            Some(Protocol::P2p(peer)) if !addr.iter().any(|part| part == Protocol::P2pCircuit) => peer,
            // The peer is unknown, so no other dials can be for the same one.
            _ => return Ok(self.inner.dial(addr, opts)?.boxed()),
        };
        let dial = self.inner.dial(addr.clone(), opts)?;
        if addr.iter().any(|part| part == Protocol::QuicV1) {
            let dials = self.quic_dials.begin(peer);
            let dial = dial.map(move |result| {
                drop(dials);
                result
            });
            return Ok(dial.boxed());
        }
        // A hole punch dials at an agreed time, so it must not be delayed.
        if opts.role == Role::Listener {
            return Ok(dial.boxed());
        }
        let quic_dials = Arc::clone(&self.quic_dials);
        let duration = self.duration;
        // The QUIC dials are looked up when this future is first polled. The swarm creates all dials of a
        // peer before it polls any, so they are registered by then.
        let head_start = async move {
            smol::future::or(quic_dials.ended(peer), Delay::new(duration)).await;
        };
        Ok(head_start.then(|()| dial).boxed())
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, Self::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures::future::{pending, poll_fn, ready};
    use libp2p::core::transport::PortUse;

    use super::*;

    /// QUIC dials never end, TCP dials connect at once.
    struct Fake;

    impl Transport for Fake {
        type Output = ();
        type Error = io::Error;
        type ListenerUpgrade = BoxFuture<'static, io::Result<()>>;
        type Dial = BoxFuture<'static, io::Result<()>>;

        fn listen_on(&mut self, _: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
            Err(TransportError::MultiaddrNotSupported(addr))
        }

        fn remove_listener(&mut self, _: ListenerId) -> bool {
            false
        }

        fn dial(&mut self, addr: Multiaddr, _: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
            match addr.iter().any(|part| part == Protocol::QuicV1) {
                true => Ok(pending().boxed()),
                false => Ok(ready(Ok(())).boxed()),
            }
        }

        fn poll(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
            Poll::Pending
        }
    }

    const QUIC: &str = "/ip4/192.0.2.1/udp/1/quic-v1";
    const TCP: &str = "/ip4/192.0.2.1/tcp/1";

    type Dial = BoxFuture<'static, io::Result<()>>;

    fn dial(transport: &mut QuicPreference<Fake>, addr: &str, peer: Option<PeerId>, role: Role) -> Dial {
        let mut addr: Multiaddr = addr.parse().expect("a multiaddr");
        if let Some(peer) = peer {
            addr.push(Protocol::P2p(peer));
        }
        transport.dial(addr, DialOpts { role, port_use: PortUse::Reuse }).expect("a dialable address")
    }

    fn is_done(dial: &mut Dial) -> bool {
        smol::block_on(poll_fn(|cx| Poll::Ready(dial.poll_unpin(cx).is_ready())))
    }

    const LONG: Duration = Duration::from_secs(1000);

    #[test]
    fn tcp_waits_for_quic_whichever_was_begun_first() {
        let (mut transport, peer) = (QuicPreference::new(Fake, LONG), Some(PeerId::random()));
        let mut before = dial(&mut transport, TCP, peer, Role::Dialer);
        let quic = [QUIC, QUIC].map(|addr| dial(&mut transport, addr, peer, Role::Dialer));
        let mut after = dial(&mut transport, TCP, peer, Role::Dialer);
        assert!(!is_done(&mut before) && !is_done(&mut after));
        let [first, second] = quic;
        drop(first);
        assert!(!is_done(&mut before) && !is_done(&mut after), "another QUIC dial is in progress");
        drop(second);
        assert!(is_done(&mut before) && is_done(&mut after));
    }

    #[test]
    fn tcp_waits_no_longer_than_the_head_start() {
        let (mut transport, peer) =
            (QuicPreference::new(Fake, Duration::from_millis(1)), Some(PeerId::random()));
        let _quic = dial(&mut transport, QUIC, peer, Role::Dialer);
        smol::block_on(dial(&mut transport, TCP, peer, Role::Dialer)).expect("a connection");
    }

    #[test]
    fn other_dials_do_not_wait() {
        let (mut transport, peer) = (QuicPreference::new(Fake, LONG), Some(PeerId::random()));
        let _quic = dial(&mut transport, QUIC, peer, Role::Dialer);
        for (other, role) in [
            (Some(PeerId::random()), Role::Dialer),
            (None, Role::Dialer),
            // A hole punch dials at an agreed time.
            (peer, Role::Listener),
        ] {
            assert!(is_done(&mut dial(&mut transport, TCP, other, role)), "{other:?} {role:?}");
        }
    }
}
