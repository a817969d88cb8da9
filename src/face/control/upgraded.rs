//! Clients of the control socket after an [`Upgrade`]: channels, forwarded ports and services.

use std::{
    future::poll_fn,
    io::{IoSlice, Read},
    mem::MaybeUninit,
    os::fd::{AsFd, OwnedFd},
    sync::Arc,
};

use libp2p::PeerId;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use smol::future;
use socket2::Socket;

use super::forward::{Accepted, Listener};
use crate::{
    api::current::{Answer, Call, Command, Handle, OpenChannel, Refusal, TunnelCommand},
    config::{Grantee, Port, Service},
    face::json::{self, BadLine, Upgrade},
    features, limits,
    model::PeerName,
    transport::readiness::PolledSocket,
};

/// Serves a client until it disconnects, or its socket belongs to a channel.
pub(super) async fn serve(upgrade: Result<Upgrade, BadLine>, socket: OwnedFd, handle: Handle) {
    let client = UpgradedClient { socket: Arc::new(socket.into()), handle };
    let result = match upgrade {
        Ok(upgrade) => client.run(upgrade).await,
        Err(bad) => return client.write(json::error(Some("upgrade"), Some("0"), bad.code, &bad.message)),
    };
    if let Err(refusal) = result {
        client.answer(&Err(refusal));
    }
}

struct UpgradedClient {
    socket: Arc<Socket>,
    handle: Handle,
}

impl UpgradedClient {
    async fn run(&self, upgrade: Upgrade) -> Result<(), Refusal> {
        let command = match upgrade {
            Upgrade::Open(peer, service) => {
                let (peer, socket) = (self.resolve(peer).await?, self.socket.clone());
                let greeting = json::upgraded(&peer, None) + "\n";
                return self
                    .ask(TunnelCommand::Open(OpenChannel { peer, service, socket, greeting }))
                    .await
                    .map(drop);
            }
            Upgrade::Forward(..) if !features::FORWARD.is_built => {
                return Err(Refusal::NotBuilt(features::FORWARD.noun));
            }
            Upgrade::Serve(..) if !features::REQUESTS.is_built => {
                return Err(Refusal::NotBuilt(features::REQUESTS.noun));
            }
            Upgrade::Forward(peer, service, listen) => {
                return self.forward(self.resolve(peer).await?, service, listen).await;
            }
            Upgrade::Serve(service, from) => return self.pass_calls(service, from).await,
            Upgrade::Resolve(peer) => TunnelCommand::Resolve(peer),
            Upgrade::Fleet { or_members } => TunnelCommand::Fleet { or_members },
        };
        self.answer(&self.ask(command).await);
        Ok(())
    }

    async fn forward(&self, peer: PeerId, service: Service, listen: Port) -> Result<(), Refusal> {
        let listen = Port { is_udp: service.is_udp(), ..listen };
        let mut listener = Listener::bind(listen)
            .map_err(|e| Refusal::Tunnel(format!("cannot listen at '{listen}': {e}; choose another port")))?;
        let mut client = self.watch()?;
        self.write(json::upgraded(&peer, Some(&listener.port)));
        loop {
            let next = async { Some(poll_fn(|cx| listener.poll(cx)).await) };
            match future::or(async { read(&mut client).await.and(None) }, next).await {
                Some(Ok(Accepted { socket, flow })) => {
                    let open = OpenChannel {
                        peer,
                        service: service.clone(),
                        socket: Arc::new(socket),
                        greeting: String::new(),
                    };
                    listener
                        .add(self.handle.enqueue(Command::Tunnel(TunnelCommand::Open(open))).await?, flow);
                }
                Some(Err(refusal)) => self.answer(&Err(refusal)),
                None => return Ok(()),
            }
        }
    }

    async fn pass_calls(&self, service: Service, from: Vec<Grantee>) -> Result<(), Refusal> {
        let (calls, queue) = async_channel::bounded(limits::TUNNEL_CHANNELS);
        let mut client = self.watch()?;
        self.answer(&Ok(self.ask(TunnelCommand::Serve { service, from, calls }).await?));
        let mut wanted = 0_usize;
        loop {
            let call = async {
                if wanted > 0 { queue.recv().await.ok().map(Some) } else { future::pending().await }
            };
            match future::or(call, async { read(&mut client).await.map(|()| None) }).await {
                // If this fails, the caller sees its channel end.
                Some(Some(call)) => wanted -= usize::from(self.pass(&call)),
                Some(None) => wanted = wanted.saturating_add(1),
                None => break,
            }
        }
        // The calls that wait would stay in the queue for as long as the node has its other end.
        while queue.try_recv().is_ok() {}
        Ok(())
    }

    /// Returns whether the client has the call.
    fn pass(&self, call: &Call) -> bool {
        let (peer, sockets) = (call.peer.to_base58(), [call.socket.as_fd()]);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&sockets))
            && rustix::net::sendmsg(
                &self.socket,
                &[IoSlice::new(peer.as_bytes())],
                &mut control,
                SendFlags::NOSIGNAL,
            )
            .is_ok()
    }

    async fn resolve(&self, name: PeerName) -> Result<PeerId, Refusal> {
        match self.ask(TunnelCommand::Resolve(name)).await? {
            Answer::Peer(peer, _) => Ok(peer),
            _ => Err(Refusal::Ended),
        }
    }

    fn ask(&self, command: TunnelCommand) -> impl Future<Output = Result<Answer, Refusal>> {
        self.handle.request(Command::Tunnel(command))
    }

    fn watch(&self) -> Result<PolledSocket, Refusal> {
        PolledSocket::new(self.socket.clone()).map_err(|e| Refusal::Tunnel(e.to_string()))
    }

    fn answer(&self, result: &Result<Answer, Refusal>) {
        self.write(json::answer_line("upgrade", Some("0"), result));
    }

    fn write(&self, line: String) {
        // A client that does not read has hundreds of errors waiting, and loses the next ones.
        let _ = self.socket.send((line + "\n").as_bytes());
    }
}

/// Reads one byte. `None`: the client has disconnected.
fn read(client: &mut PolledSocket) -> impl Future<Output = Option<()>> {
    poll_fn(|cx| {
        client
            .poll_read(cx, &mut |mut socket| socket.read(&mut [0]))
            .map(|read| matches!(read, Ok(1)).then_some(()))
    })
}
