//! Endpoints on loopback.

use std::{io, net::UdpSocket, time::Duration};

use async_channel::Receiver;
use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::{
    Multiaddr, PeerId, StreamProtocol, Swarm,
    identity::Keypair,
    ping, relay,
    swarm::{self, NetworkBehaviour, SwarmEvent},
};
use smol::{Task, Timer, future};
use warren_net::{
    Builder, Endpoint, Error, Event, Path, Stream,
    transport::{self, TransportSet},
};
use warren_sim::in_virtual_time;

const ECHO: StreamProtocol = StreamProtocol::new("/echo");
const TCP: &str = "/ip4/127.0.0.1/tcp/0";
const QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";

/// A time that no step needs, and in which the transports do not yet give up on a silent peer.
const PATIENCE: Duration = Duration::from_secs(20);

/// Longer than a spare relayed connection stays open.
const TWO_SWEEPS: Duration = Duration::from_secs(12);

#[test]
fn wrong_settings_are_errors() {
    let peer = PeerId::random();
    let relay = format!("/ip4/127.0.0.1/tcp/1/p2p/{peer}");
    for wrong in [TCP.into(), format!("/p2p/{peer}"), format!("{relay}/p2p-circuit/p2p/{peer}")] {
        assert!(matches!(builder().relay(addr(&wrong)).build(), Err(Error::RelayAddress(_))), "{wrong}");
    }
    let crowded = (0..=Builder::MAX_RELAYS).fold(builder(), |builder, _| builder.relay(addr(&relay)));
    assert!(matches!(crowded.build(), Err(Error::TooManyRelays)));
    assert!(matches!(builder().listen(addr("/ip4/127.0.0.1")).build(), Err(Error::Listen { .. })));
}

#[test]
fn failed_dials_and_streams_are_reported() {
    smol::block_on(async {
        let (address, _server) = serve(builder().listen(addr(TCP)), Path::Direct).await;
        let mut client = builder().build().expect("an endpoint");
        let error = client.open_stream(PeerId::random(), ECHO).await.expect_err("no such peer");
        assert_eq!(error.kind(), io::ErrorKind::NotConnected);

        let mut wrong = address.clone();
        wrong.pop();
        let wrong = wrong.with_p2p(PeerId::random()).expect("no peer ID");
        client.dial(wrong.clone()).expect("a dial");
        let event = wait_for(&mut client, |event| matches!(event, Event::DialFailed(_))).await;
        assert!(matches!(event, Event::DialFailed(Error::Dial { address, .. }) if address == wrong));

        let peer = connect(&mut client, address, Path::Direct).await;
        let opening = client.open_stream(peer, StreamProtocol::new("/other"));
        let error = run_until(&mut client, opening).await.expect_err("not accepted");
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    });
}

#[test]
fn many_streams_can_be_opened_at_once() {
    for listen in [TCP, QUIC] {
        smol::block_on(async {
            let (address, _server) = serve(builder().listen(addr(listen)), Path::Direct).await;
            let mut client = builder().build().expect("an endpoint");
            let peer = connect(&mut client, address, Path::Direct).await;
            let openings: Vec<_> = (0..16).map(|_| client.open_stream(peer, ECHO)).collect();
            let streams = run_until(&mut client, futures::future::join_all(openings)).await;
            for stream in streams {
                run_until(&mut client, assert_echoes(&mut stream.expect("a stream"))).await;
            }
        });
    }
}

#[test]
fn the_program_gets_the_events_of_its_behaviour() {
    smol::block_on(async {
        let (address, _server) = serve(builder().listen(addr(TCP)), Path::Direct).await;
        let mut client = builder().build_with(ping::Behaviour::default()).expect("an endpoint");
        client.dial(address).expect("a dial");
        wait_for(&mut client, |event| matches!(event, Event::Behaviour(ping) if ping.result.is_ok())).await;
    });
}

#[test]
fn a_dropped_endpoint_notifies_its_peers_and_frees_its_port() {
    smol::block_on(async {
        let mut server = builder().listen(addr(QUIC)).accept(ECHO).build().expect("an endpoint");
        let listening = wait_for(&mut server, |event| matches!(event, Event::Listening(_))).await;
        let Event::Listening(address) = listening else { unreachable!() };
        // The server's task owns its stream, which would otherwise keep the port open.
        let (accepted, has_accepted) = async_channel::bounded(1);
        let server = smol::spawn(async move {
            let mut streams = Vec::new();
            loop {
                if let Event::Stream { stream, .. } = server.next_event().await {
                    streams.push(stream);
                    accepted.send(()).await.expect("the test waits");
                }
            }
        });
        let port = address.to_string().split('/').nth(4).expect("a port").to_owned();
        let mut client = builder().build().expect("an endpoint");
        let peer = connect(&mut client, address, Path::Direct).await;
        let opening = client.open_stream(peer, ECHO);
        let _stream = run_until(&mut client, opening).await.expect("a stream");
        run_until(&mut client, has_accepted.recv()).await.expect("a running server");
        server.cancel().await;
        let began = std::time::Instant::now();
        wait_for(&mut client, |event| matches!(event, Event::Disconnected(_))).await;
        assert!(began.elapsed() < Duration::from_secs(5), "only a timeout has ended the connection");
        UdpSocket::bind(format!("127.0.0.1:{port}")).expect("a free port");
    });
}

#[test]
fn a_relayed_connection_is_closed_after_its_last_stream() {
    in_virtual_time(|| {
        smol::block_on(async {
            let (relay, closed_circuits, _relay) = start_relay().await;
            let (address, _server) = serve(builder().listen(addr(QUIC)).relay(relay), Path::Relayed).await;
            let mut client = builder().listen(addr(QUIC)).build().expect("an endpoint");
            let peer = connect(&mut client, address, Path::Relayed).await;
            let opening = client.open_stream(peer, ECHO);
            let relayed = smol::spawn(opening);
            wait_for(&mut client, |event| matches!(event, Event::PathChanged { path: Path::Direct, .. }))
                .await;
            let mut relayed = run_until(&mut client, relayed).await.expect("a stream");
            let opening = client.open_stream(peer, ECHO);
            let mut direct = run_until(&mut client, opening).await.expect("a stream");

            run_until(&mut client, Timer::after(TWO_SWEEPS)).await;
            run_until(&mut client, assert_echoes(&mut relayed)).await;
            assert!(closed_circuits.is_empty());
            drop(relayed);
            run_until(&mut client, closed_circuits.recv()).await.expect("a running relay");
            run_until(&mut client, assert_echoes(&mut direct)).await;
        });
    });
}

#[test]
fn a_peer_that_restarts_becomes_direct_again() {
    smol::block_on(async {
        let (relay, _closed_circuits, _relay) = start_relay().await;
        let (address, _server) = serve(builder().listen(addr(QUIC)).relay(relay), Path::Relayed).await;
        let key = Keypair::generate_ed25519();
        // An endpoint that is not polled is silent, like one that has crashed.
        let mut crashed = Vec::new();
        for _ in 0..2 {
            let mut client = Builder::new(key.clone()).listen(addr(QUIC)).build().expect("an endpoint");
            let peer = connect(&mut client, address.clone(), Path::Relayed).await;
            wait_for(&mut client, |event| matches!(event, Event::PathChanged { path: Path::Direct, .. }))
                .await;
            let opening = client.open_stream(peer, ECHO);
            run_until(&mut client, async { assert_echoes(&mut opening.await.expect("a stream")).await })
                .await;
            crashed.push(client);
        }
    });
}

fn builder() -> Builder {
    Builder::new(Keypair::generate_ed25519())
}

fn addr(text: &str) -> Multiaddr {
    text.parse().expect("an address")
}

/// Starts an endpoint that echoes streams, and returns its address for `path`.
async fn serve(builder: Builder, path: Path) -> (Multiaddr, Task<()>) {
    let mut server = builder.accept(ECHO).build().expect("an endpoint");
    let event = wait_for(&mut server, |event| {
        matches!((event, path), (Event::Listening(_), Path::Direct) | (Event::Reserved(_), Path::Relayed))
    });
    let (Event::Listening(address) | Event::Reserved(address)) = event.await else { unreachable!() };
    let task = smol::spawn(async move {
        loop {
            if let Event::Stream { stream, .. } = server.next_event().await {
                let (reader, mut writer) = stream.split();
                smol::spawn(async move { futures::io::copy(reader, &mut writer).await }).detach();
            }
        }
    });
    (address, task)
}

/// Starts the relay of rust-libp2p. Returns its address, and a channel with a message for each closed circuit.
async fn start_relay() -> (Multiaddr, Receiver<()>, Task<()>) {
    let key = Keypair::generate_ed25519();
    let id = key.public().to_peer_id();
    let (transport, _) = transport::beside(&key, TransportSet::Tcp).expect("a transport");
    let config = swarm::Config::with_executor(|task| smol::spawn(task).detach());
    let mut swarm = Swarm::new(transport, relay::Behaviour::new(id, relay::Config::default()), id, config);
    swarm.listen_on(addr(TCP)).expect("a listener");
    let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await else {
        panic!("no address")
    };
    swarm.add_external_address(address.clone());
    let (sender, closed) = async_channel::unbounded();
    let task = smol::spawn(async move {
        loop {
            if let SwarmEvent::Behaviour(relay::Event::CircuitClosed { .. }) = swarm.select_next_some().await
            {
                // The test may have ended.
                let _ = sender.try_send(());
            }
        }
    });
    (address.with_p2p(id).expect("no peer ID"), closed, task)
}

async fn connect(client: &mut Endpoint, address: Multiaddr, expected: Path) -> PeerId {
    let Some(libp2p::multiaddr::Protocol::P2p(wanted)) = address.iter().last() else { panic!("{address}") };
    client.dial(address).expect("a dial");
    let event =
        wait_for(client, |event| matches!(event, Event::Connected { peer, .. } if *peer == wanted)).await;
    assert!(matches!(event, Event::Connected { path, .. } if path == expected), "{event:?}");
    wanted
}

async fn wait_for<B: NetworkBehaviour>(
    endpoint: &mut Endpoint<B>,
    is_wanted: impl Fn(&Event<B::ToSwarm>) -> bool,
) -> Event<B::ToSwarm> {
    in_time(async {
        loop {
            let event = endpoint.next_event().await;
            if is_wanted(&event) {
                return event;
            }
        }
    })
    .await
}

async fn run_until<T>(endpoint: &mut Endpoint, work: impl Future<Output = T>) -> T {
    let events = async {
        loop {
            endpoint.next_event().await;
        }
    };
    in_time(future::or(work, events)).await
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    let late = async {
        Timer::after(PATIENCE).await;
        panic!("not done after {PATIENCE:?}");
    };
    future::or(work, late).await
}

async fn assert_echoes(stream: &mut Stream) {
    stream.write_all(b"ping").await.expect("an open stream");
    stream.flush().await.expect("an open stream");
    let mut reply = [0; 4];
    stream.read_exact(&mut reply).await.expect("an echo");
    assert_eq!(&reply, b"ping");
}
