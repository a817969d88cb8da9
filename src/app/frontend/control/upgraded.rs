//! Serves a client of the control socket after an [`Upgrade`].
//!
//! Such a client no longer sends commands. It opens one channel, forwards a port, offers a service to peers,
//! or makes a single query. The client side is in `ctl::forward`, `ctl::ask`, `ctl::requests` and `ctl::fleet`.

use std::{
    future::poll_fn,
    os::fd::{AsFd, OwnedFd},
    sync::Arc,
};

use futures::StreamExt;
use libp2p::PeerId;
use smol::future;
use socket2::Socket;
use warren_base::optional::run_if;
use warren_engine::api::{Answer, Command, Handle, Refusal, TunnelCommand};
use warren_model::{
    PeerName, Port,
    features::{EXEC, REQUESTS},
    naming::Naming,
};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_runner::passing;
use warren_tunnels::{
    Audience, LanService, OpenChannel, Service, TunnelError,
    ports::{self, Listener},
    proxy,
};

use crate::app::frontend::{
    json::{self, Upgrade, UpgradeLine},
    requests::{self, Requests},
};

/// Serves a client until it is done or disconnects, or until a channel takes over its socket.
pub(super) async fn serve(line: UpgradeLine, socket: OwnedFd, requests: Arc<Requests>, handle: Handle) {
    let passes_sockets = line.offers_sockets();
    let serves_all_users = line.is_for_all_users();
    let socket = Arc::new(socket.into());
    let mut client =
        UpgradedClient { socket, requests, handle, passes_sockets, serves_all_users, peer_alias: None };
    if !EXEC.is_built && (line.is_any() || line.is_runner()) {
        return client.answer(&Err(Refusal::NotBuilt(EXEC.noun)));
    }
    let result = match line.upgrade().and_then(|upgrade| Ok((upgrade, line.namings()?))) {
        Ok((upgrade, namings)) => client.run(upgrade, namings).await,
        Err(bad) => return client.write(json::error(Some("upgrade"), Some("0"), bad.code, &bad.message)),
    };
    if let Err(refusal) = result {
        client.answer(&Err(refusal));
    }
}

struct UpgradedClient {
    socket: Arc<Socket>,
    requests: Arc<Requests>,
    handle: Handle,
    /// Whether the client passes its own sockets. See [`UpgradeLine::offers_sockets`].
    passes_sockets: bool,
    /// See [`UpgradeLine::is_for_all_users`].
    serves_all_users: bool,
    peer_alias: Option<PeerAlias>,
}

/// The name that the client has used for a peer. Error messages show it instead of the peer's ID.
struct PeerAlias {
    id: PeerId,
    name: PeerName,
}

impl UpgradedClient {
    /// Carries out the upgrade. `namings` matter only for offering a service.
    async fn run(&mut self, upgrade: Upgrade, namings: Vec<Naming>) -> Result<(), Refusal> {
        let command = match upgrade {
            Upgrade::Open(peer, service) if self.passes_sockets => {
                let peer = self.resolve(peer).await?;
                return self.open(peer, service).await;
            }
            Upgrade::Open(peer, service) => {
                let peer = self.resolve(peer).await?;
                let socket = self.socket.clone();
                let greeting = json::upgraded(&peer, None) + "\n";
                return self
                    .ask(TunnelCommand::Open(OpenChannel { peer, service, socket, greeting }))
                    .await
                    .map(drop);
            }
            Upgrade::Forward(peer, service, listen) => {
                let peer = self.resolve(peer).await?;
                return self.forward(peer, service, listen).await;
            }
            Upgrade::Serve(..) | Upgrade::Answer(..) | Upgrade::Request => {
                let calls = self.pass_calls(upgrade, namings);
                let passed = run_if(|| REQUESTS.is_built, calls).await;
                return passed.unwrap_or(Err(Refusal::NotBuilt(REQUESTS.noun)));
            }
            Upgrade::Resolve(peer) => TunnelCommand::Resolve(peer),
            Upgrade::Fleet { or_members } => TunnelCommand::Fleet { or_members },
        };
        self.answer(&self.ask(command).await);
        Ok(())
    }

    /// Opens a channel on a socket that the client passes, and forwards the node's answers. A Unix socket
    /// cannot signal a reset, so only the last answer shows the client that it has received all data.
    async fn open(&self, peer: PeerId, service: Service) -> Result<(), Refusal> {
        let mut client = self.watch()?;
        let mut sockets = Vec::new();
        self.greet(&peer, None);
        read_byte(&mut client, &mut sockets).await;
        let socket = Arc::new(sockets.pop().ok_or_else(no_socket)?);
        let open = OpenChannel { peer, service, socket, greeting: String::new() };
        let answers = self.handle.enqueue(Command::Tunnel(TunnelCommand::Open(open))).await?;
        let mut answer = Err(Refusal::Ended);
        // Ends when the node closes `answers` or the client writes or disconnects.
        loop {
            let answered = async { answers.recv().await.ok() };
            let client_is_done = async { read_byte(&mut client, &mut sockets).await.and(None) };
            let Some(next) = future::or(answered, client_is_done).await else { break };
            answer = Ok(next?);
            self.answer(&answer);
        }
        // Repeating the last answer tells the client that the channel has closed, and with which result.
        self.answer(&answer);
        Ok(())
    }

    /// Opens a channel to the peer for each connection to the local port, until the client disconnects.
    async fn forward(&self, peer: PeerId, service: Service, listen: Port) -> Result<(), Refusal> {
        let mut listen = Port { is_udp: service.is_udp(), ..listen };
        let is_proxy = matches!(service, Service::Lan(LanService::Socks));
        let audience = if self.serves_all_users { Audience::AllUsers } else { Audience::Owner };
        if is_proxy {
            audience.check_port(&listen).map_err(Refusal::Tunnel)?;
        }
        // `false`: a port at 127.0.0.1 is not also bound at ::1.
        let mut sockets = if self.passes_sockets { Vec::new() } else { ports::bind(&mut listen, false)? };
        let mut client = self.watch()?;
        self.greet(&peer, Some(&listen));
        if self.passes_sockets {
            read_byte(&mut client, &mut sockets).await;
            sockets.first().ok_or_else(no_socket)?;
        }
        let mut listeners = Listener::all(sockets, peer, &service)?;
        if is_proxy {
            let report = &mut |error: TunnelError| self.answer(&Err(error.into()));
            let client_is_done = async { _ = read_byte(&mut client, &mut Vec::new()).await };
            future::or(
                client_is_done,
                proxy::serve(listeners, peer, audience, Arc::new(self.handle.clone()), report),
            )
            .await;
            return Ok(());
        }
        loop {
            let accepted = poll_fn(|cx| Listener::poll_all(&mut listeners, cx).map(Some));
            let client_is_done = async { read_byte(&mut client, &mut Vec::new()).await.and(None) };
            match future::or(client_is_done, accepted).await {
                Some(Ok(open)) => {
                    let answers = self.handle.enqueue(Command::Tunnel(TunnelCommand::Open(open))).await?;
                    Listener::add(&mut listeners, Box::pin(answers.map(|answer| Ok(answer.map(drop)?))));
                }
                Some(Err(error)) => self.answer(&Err(error.into())),
                None => return Ok(()),
            }
        }
    }

    /// Passes the calls of peers to a client that serves them, or the client's requests to peers.
    async fn pass_calls(&self, upgrade: Upgrade, namings: Vec<Naming>) -> Result<(), Refusal> {
        let client = self.watch()?;
        let confirm = || self.answer(&Ok(Answer::Done));
        let uses_lanes = matches!(upgrade, Upgrade::Answer(..));
        if let Upgrade::Serve(service, from) | Upgrade::Answer(service, from) = upgrade {
            return self
                .requests
                .workers
                .serve_process(client, (service, from, namings), uses_lanes, &confirm, &self.handle)
                .await;
        }
        confirm();
        requests::send_requests(client, &self.requests, &self.handle).await;
        Ok(())
    }

    /// Resolves a peer's name to its ID, and remembers the name for error messages.
    async fn resolve(&mut self, name: PeerName) -> Result<PeerId, Refusal> {
        let peer = self.handle.resolve(name.clone()).await?;
        self.peer_alias = Some(PeerAlias { id: peer, name });
        Ok(peer)
    }

    /// Sends the first answer to the upgrade.
    fn greet(&self, peer: &PeerId, listen: Option<&Port>) {
        self.write(json::upgrade_answer(peer, listen).flag_if("sockets", self.passes_sockets).line());
    }

    fn ask(&self, command: TunnelCommand) -> impl Future<Output = Result<Answer, Refusal>> {
        self.handle.request(Command::Tunnel(command))
    }

    /// Registers the client's socket for readiness events.
    fn watch(&self) -> Result<PolledSocket, Refusal> {
        PolledSocket::new(self.socket.clone()).map_err(|e| Refusal::Tunnel(e.to_string()))
    }

    /// Writes an answer to the client. In an error, the peer's ID is replaced by the name that the client
    /// used.
    fn answer(&self, result: &Result<Answer, Refusal>) {
        let result = match (result, &self.peer_alias) {
            (Err(Refusal::Tunnel(why)), Some(PeerAlias { id, name })) => {
                &Err(Refusal::Tunnel(why.replace(&id.to_base58(), &name.to_string())))
            }
            _ => result,
        };
        self.write(json::answer_line("upgrade", Some("0"), result));
    }

    fn write(&self, line: String) {
        // This fails if the client does not read. It then has hundreds of errors queued, and loses further
        // ones.
        let _ = self.socket.send((line + "\n").as_bytes());
    }
}

/// Reads one byte and the sockets passed with it. Returns `None` if the client has disconnected.
fn read_byte(client: &mut PolledSocket, sockets: &mut Vec<Socket>) -> impl Future<Output = Option<()>> {
    poll_fn(|cx| {
        client
            .poll_read(cx, |socket| passing::take(socket.as_fd(), &mut [0], sockets))
            .map(|result| matches!(result, Ok(1)).then_some(()))
    })
}

fn no_socket() -> Refusal {
    Refusal::Tunnel("the node has received no socket; it may have too many open files".into())
}
