//! The variant of the DNS transport that a node uses.
//!
//! A node's connections are authenticated, so this variant can skip addresses at which the wrong peer
//! answers. It leaves the names in relayed addresses to the relay client.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use futures::{FutureExt, TryFutureExt};
use libp2p::{
    Multiaddr, PeerId,
    core::{
        muxing::StreamMuxerBox,
        transport::{DialOpts, ListenerId, TransportError, TransportEvent},
    },
};

use super::{Error, Transport, attempt::has_name};
use crate::{resolved::ResolvedNames, scope};

/// Wraps the transport of the node `local`. The address at which each dial by name connects is recorded in
/// `resolved`.
pub(crate) fn for_node<T>(inner: T, resolved: ResolvedNames, local: PeerId) -> ForNode<T> {
    ForNode { transport: Transport::system(inner, resolved), local }
}

/// A [`Transport`] that tries a name's next address if one leads to the wrong peer, or to the node itself.
pub(crate) struct ForNode<T> {
    pub(super) transport: Transport<T>,
    pub(super) local: PeerId,
}

impl<T> libp2p::Transport for ForNode<T>
where
    T: libp2p::Transport<Output = (PeerId, StreamMuxerBox)> + Send + Unpin + 'static,
    T::Dial: Send,
    T::Error: Send,
{
    type Output = T::Output;
    type Error = Error<T::Error>;
    type ListenerUpgrade = <Transport<T> as libp2p::Transport>::ListenerUpgrade;
    type Dial = <Transport<T> as libp2p::Transport>::Dial;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<Self::Error>> {
        self.transport.listen_on(id, addr)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.transport.remove_listener(id)
    }

    fn dial(&mut self, addr: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<Self::Error>> {
        // A relayed address needs no lookup while its relay is connected. If the relay is not connected, the
        // relay client dials it by name, and the lookup happens then.
        if scope::is_circuit(&addr) || !has_name(&addr) {
            return match self.transport.with_inner(|inner| inner.dial(addr, opts)) {
                Ok(dial) => Ok(dial.map_err(Error::Transport).boxed()),
                Err(error) => Err(error.map(Error::Transport)),
            };
        }
        let local = self.local;
        let is_wanted = move |target: &Multiaddr, (peer, _): &T::Output| {
            *peer != local && scope::peer_of(target).is_none_or(|wanted| wanted == *peer)
        };
        Ok(self.transport.dial_name(addr, opts, is_wanted))
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, Self::Error>> {
        Pin::new(&mut self.transport).poll(cx)
    }
}
