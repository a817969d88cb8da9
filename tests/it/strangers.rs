//! Strangers from many networks keep a node busy, and newcomers still get in.
//!
//! ```text
//!   one simulated machine, on which each party has addresses of its own
//!   198.51.100.1     the node
//!   203.10.N.0/24    hostile network N
//!   45.10.N.1        newcomer N, in a network of its own
//!   192.0.2.7        a third party
//! ```

use std::{
    cell::Cell,
    future::{Ready, poll_fn},
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use async_io::{Async, Timer};
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Either, join_all, select, select_all},
    io::AsyncReadExt,
};
use libp2p::{
    Multiaddr, PeerId, Swarm, Transport,
    core::{
        Endpoint,
        muxing::{StreamMuxerBox, StreamMuxerExt},
        transport::{Boxed, DialOpts, ListenerId, PortUse, TransportError, TransportEvent},
        upgrade::Version,
    },
    gossipsub::{self, IdentTopic, MessageAuthenticity, ValidationMode},
    identity::Keypair,
    multiaddr::Protocol,
    noise,
    swarm::{self, SwarmEvent},
    yamux,
};
use socket2::{Domain, Socket, Type};
use warren::internal::{
    Timestamp,
    envelope::{Body, seal},
    limits,
};
use warren_base::testing::effort;
use warren_sim::in_virtual_time_with_all_addresses;

use crate::net::Node;

const NODE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1)), 4001);

const ROOM: &str = "lobby";

/// Hostile networks.
const NETWORKS: u8 = 16;

const NEWCOMERS: u8 = 10;

/// How long a newcomer may try.
const WAIT: Duration = Duration::from_secs(5);

#[test]
fn newcomers_get_in_while_strangers_hold_all_handshakes() {
    besiege(limits::PENDING_INBOUND, async |from| {
        let mut socket = connect(from).await?;
        Ok(async move { socket.read(&mut [0; 1]).await.map(drop) }.boxed())
    });
}

#[test]
fn newcomers_get_in_while_strangers_hold_all_connections() {
    besiege(limits::CONNECTIONS, async |from| Ok(held(shake_hands(from).await?).boxed()));
}

/// Members that do not exist are said to be at the address of somebody who is not in the room.
#[test]
fn a_third_party_is_hardly_dialled_because_of_made_up_members() {
    with_node(|| {
        let victim = TcpListener::bind("192.0.2.7:4002")?;
        victim.set_nonblocking(true)?;
        let mut dials = 0;
        smol::block_on(async {
            let mut swarm = member(Ipv4Addr::new(203, 10, 0, 1))?;
            let deadline = Instant::now() + WAIT;
            while Instant::now() < deadline {
                let event = smol::future::or(async { Some(swarm.select_next_some().await) }, async {
                    Timer::after(Duration::from_millis(10)).await;
                    None
                });
                if let Some(SwarmEvent::Behaviour(gossipsub::Event::Subscribed { topic, .. })) = event.await {
                    for _ in 0..60 {
                        let announcement = made_up_member("/ip4/192.0.2.7/tcp/4002");
                        swarm
                            .behaviour_mut()
                            .publish(topic.clone(), announcement)
                            .map_err(io::Error::other)?;
                    }
                }
                // Closed at once, so that the next one follows.
                dials += std::iter::from_fn(|| victim.accept().ok()).count();
            }
            io::Result::Ok(())
        })?;
        println!("{dials} dials");
        assert!((1..=10).contains(&dials), "{dials} dials");
        Ok(())
    });
}

/// A member of the room that can say what it wants.
fn member(from: Ipv4Addr) -> io::Result<Swarm<gossipsub::Behaviour>> {
    let key = Keypair::generate_ed25519();
    let config = gossipsub::ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        // By default an anonymous message has the same one as any other.
        .message_id_fn(|message| message.data.clone().into())
        .build()
        .map_err(io::Error::other)?;
    let behaviour = gossipsub::Behaviour::new(MessageAuthenticity::Anonymous, config);
    let mut behaviour = behaviour.map_err(io::Error::other)?;
    behaviour.subscribe(&IdentTopic::new(ROOM)).map_err(io::Error::other)?;
    let spawn = |task: Pin<Box<dyn Future<Output = ()> + Send>>| smol::spawn(task).detach();
    let config = swarm::Config::with_executor(spawn).with_idle_connection_timeout(Duration::from_secs(60));
    let mut swarm = Swarm::new(transport(from, &key)?, behaviour, key.public().to_peer_id(), config);
    swarm.dial(node()).map_err(io::Error::other)?;
    Ok(swarm)
}

fn made_up_member(addr: &str) -> Vec<u8> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    let body = Body::Here(vec![addr.parse().expect("a multiaddr")], Vec::new());
    let (room, nick) = (ROOM.parse().expect("a room"), "mallory".parse().expect("a nickname"));
    let time = Timestamp::from_ms(now.as_millis() as u64);
    seal(&Keypair::generate_ed25519(), &room, &nick, time, &body).expect("signs")
}

/// Has hostile networks hold `all` of something, and asserts that newcomers get in. `hold`: begins to hold one from an
/// address, until the node closes it.
fn besiege(all: u32, hold: impl AsyncFn(Ipv4Addr) -> io::Result<BoxFuture<'static, io::Result<()>>>) {
    with_node(|| {
        let holding = Cell::new(0);
        // Together, the networks try to hold more than the node has.
        let hosts_per_network = effort(7, 10);
        assert!(u32::from(NETWORKS * hosts_per_network) > all);
        let strangers = (0..NETWORKS)
            .flat_map(|n| (1..=hosts_per_network).map(move |host| Ipv4Addr::new(203, 10, n, host)));
        let strangers = strangers.map(|from| Box::pin(insist(from, &hold, &holding)));
        let newcomers = async {
            while holding.get() < all {
                Timer::after(Duration::from_millis(10)).await;
            }
            join_all((0..NEWCOMERS).map(|n| get_in(Ipv4Addr::new(45, 10, n, 1)))).await
        };
        let siege = select_all(strangers.collect::<Vec<_>>());
        let served = match smol::block_on(select(Box::pin(newcomers), siege)) {
            Either::Left((served, _)) => served,
            Either::Right(((never, ..), _)) => match never {},
        };
        println!("served after {served:?}");
        let count = served.iter().flatten().count();
        assert!(count + 1 >= usize::from(NEWCOMERS), "{count} of {NEWCOMERS} newcomers got in");
        Ok(())
    });
}

/// Runs `act` beside a node, in virtual time.
fn with_node(act: impl FnOnce() -> io::Result<()>) {
    in_virtual_time_with_all_addresses(|| {
        let _node = Node::with_words("node", &["run", "--room", ROOM, "--listen", &node().to_string()]);
        act().expect("the sockets of the test work");
    });
}

/// Holds something again and again.
async fn insist(
    from: Ipv4Addr,
    hold: &impl AsyncFn(Ipv4Addr) -> io::Result<BoxFuture<'static, io::Result<()>>>,
    holding: &Cell<u32>,
) -> std::convert::Infallible {
    loop {
        if let Ok(held) = hold(from).await {
            holding.set(holding.get() + 1);
            // An error is an end, too.
            let _ = held.await;
            holding.set(holding.get() - 1);
        }
        Timer::after(Duration::from_millis(100)).await;
    }
}

/// Connects until a connection lasts. Returns how long that took.
async fn get_in(from: Ipv4Addr) -> Option<Duration> {
    let start = Instant::now();
    while start.elapsed() < WAIT {
        if let Ok(muxer) = shake_hands(from).await {
            let took = start.elapsed();
            let lasts = async {
                Timer::after(Duration::from_secs(1)).await;
                true
            };
            if smol::future::or(held(muxer).map(|_| false), lasts).await {
                return Some(took).filter(|took| *took < WAIT);
            }
        }
        Timer::after(Duration::from_millis(100)).await;
    }
    None
}

/// Ends with the connection.
async fn held(mut muxer: StreamMuxerBox) -> io::Result<()> {
    loop {
        poll_fn(|cx| muxer.poll_unpin(cx)).await?;
    }
}

/// A connection of a new peer.
async fn shake_hands(from: Ipv4Addr) -> io::Result<StreamMuxerBox> {
    let mut transport = transport(from, &Keypair::generate_ed25519())?;
    let dial = transport.dial(node(), DialOpts { role: Endpoint::Dialer, port_use: PortUse::New });
    Ok(dial.map_err(io::Error::other)?.await?.1)
}

fn transport(from: Ipv4Addr, key: &Keypair) -> io::Result<Boxed<(PeerId, StreamMuxerBox)>> {
    let noise = noise::Config::new(key).map_err(io::Error::other)?;
    let secured = Source(from).upgrade(Version::V1Lazy).authenticate(noise);
    Ok(secured.multiplex(yamux::Config::default()).boxed())
}

fn node() -> Multiaddr {
    Multiaddr::from(NODE.ip()).with(Protocol::Tcp(NODE.port()))
}

async fn connect(from: Ipv4Addr) -> io::Result<Async<TcpStream>> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::from((from, 0)).into())?;
    socket.set_nonblocking(true)?;
    // It is under way: the socket is writable when it has ended.
    let _ = socket.connect(&NODE.into());
    let stream = Async::new(TcpStream::from(socket))?;
    stream.writable().await?;
    match stream.get_ref().take_error()? {
        Some(error) => Err(error),
        None => Ok(stream),
    }
}

/// TCP from this address.
struct Source(Ipv4Addr);

impl Transport for Source {
    type Output = Async<TcpStream>;
    type Error = io::Error;
    type ListenerUpgrade = Ready<io::Result<Async<TcpStream>>>;
    type Dial = BoxFuture<'static, io::Result<Async<TcpStream>>>;

    fn listen_on(&mut self, _: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        Err(TransportError::MultiaddrNotSupported(addr))
    }

    fn remove_listener(&mut self, _: ListenerId) -> bool {
        false
    }

    fn dial(&mut self, _: Multiaddr, _: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        Ok(connect(self.0).boxed())
    }

    fn poll(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Poll::Pending
    }
}
