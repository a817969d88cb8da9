//! Lets the proxies of the tunnels use a [`Handle`].

use std::sync::Arc;

use libp2p::PeerId;
use smol::future::Boxed;
use warren_tunnels::{Failure, OpenChannel, TunnelError, proxy::ProxyNode};

use super::{Answer, Command, ForwardCommand, Handle};

impl ProxyNode for Handle {
    fn open_channel(&self, open: OpenChannel, failure: Arc<Failure>) -> Boxed<Result<(), TunnelError>> {
        let handle = self.clone();
        Box::pin(async move { Ok(handle.open_stream(open, failure).await?) })
    }

    fn known_networks(&self, router: PeerId, reported: Option<String>) -> Boxed<String> {
        let handle = self.clone();
        Box::pin(async move {
            match handle.request(Command::Tunnel(ForwardCommand::Networks(router, reported).into())).await {
                Ok(Answer::Networks(networks)) => networks,
                // The node has ended.
                _ => String::new(),
            }
        })
    }
}
