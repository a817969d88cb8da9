//! Opens a pooled call at a device, and reads its first words.

use std::{future::poll_fn, io::Read, sync::Arc};

use libp2p::PeerId;
use warren_engine::api::Handle;
use warren_model::profile;
use warren_net::internal::transport::readiness::PolledSocket;
use warren_tunnels::{Failure, OpenChannel, Reason, Service};

use crate::app::frontend::jobs::dispatch::exchange::{Greeting, Request};

/// A call at a device that has greeted. Dropping it closes the call.
pub(super) struct OpenCall {
    pub(super) socket: PolledSocket,
    pub(super) greeting: Greeting,
    pub(super) failure: Arc<Failure>,
}

impl OpenCall {
    pub(super) async fn open(handle: &Handle, peer: PeerId, service: Service) -> Result<Self, Reason> {
        let failure = Arc::new(Failure::default());
        let (open, socket) = OpenChannel::with_socket_pair(peer, service).map_err(|_| Reason::Busy)?;
        let socket = PolledSocket::new(Arc::new(socket)).map_err(|_| Reason::Busy)?;
        if handle.open_stream(open, failure.clone()).await.is_err() {
            // Without a reason, this node has refused the call itself, because it has too many.
            return Err(failure.get().unwrap_or(Reason::Busy));
        }
        let mut line = String::new();
        while let Some(byte) = read_byte(&socket).await {
            match byte {
                b'\n' => return Ok(OpenCall { socket, greeting: Greeting::parse(&line), failure }),
                _ if line.len() < profile::ALL_TAGS_BYTES => line.push(byte.into()),
                _ => return Err(Reason::Unsupported),
            }
        }
        Err(failure.get().unwrap_or(Reason::Lost))
    }

    pub(super) fn request(&self, request: Request) {
        self.send(request.encode().as_bytes());
    }

    pub(super) fn send(&self, bytes: &[u8]) {
        // If the call has failed, the next read finds it closed.
        let _ = self.socket.get_ref().send(bytes);
    }
}

/// Returns `None` if the socket is closed.
pub(super) async fn read_byte(socket: &PolledSocket) -> Option<u8> {
    let mut byte = [0];
    let read = poll_fn(|cx| socket.poll_read(cx, |socket| socket.as_ref().read(&mut byte))).await;
    matches!(read, Ok(1)).then_some(byte[0])
}
