//! Nodes that were not told where the others are find them.
//!
//! All of them listen on the loopback interface only, which makes that the network in which told addresses are
//! dialled.

use std::{fs, net::TcpListener, sync::Arc};

use warren_sim::in_virtual_time;

use crate::net::{Dir, LOOPBACK, Node, PATIENCE, until};

/// A node that finds others by itself.
fn seeker(name: &str, options: &[&str]) -> Node {
    in_dir(Arc::new(Dir::new()), name, options)
}

fn in_dir(dir: Arc<Dir>, name: &str, options: &[&str]) -> Node {
    Node::start_in(dir, name, &[&["run", "--listen", LOOPBACK, "--nick", name], options].concat())
}

fn until_connected(node: &mut Node, other: &Node) {
    until("they are connected", || node.peers().contains(&other.peer).then_some(()));
}

#[test]
fn one_member_leads_to_the_others() {
    let mut ada = seeker("ada", &["--dht", "off"]);
    let mut bob = seeker("bob", &["--dht", "off", "--bootstrap", &ada.addr]);
    let mut eve = seeker("eve", &["--dht", "off", "--bootstrap", &ada.addr]);
    until_connected(&mut bob, &eve);
    until_connected(&mut eve, &bob);
    // Now nobody depends on the one they all knew.
    ada.done("quit", &[]);
    bob.event_of("peer_disconnected", &ada.peer);
    eve.event_of("peer_disconnected", &ada.peer);
    bob.until_mesh(1);
    bob.say("still here");
    eve.hear("still here");
}

#[test]
fn a_restarted_node_reconnects_without_bootstrap_peers() {
    let dir = Arc::new(Dir::new());
    let mut ada = seeker("ada", &["--dht", "off"]);
    let mut bob = in_dir(dir.clone(), "bob", &["--dht", "off", "--bootstrap", &ada.addr]);
    bob.meets(&ada);
    bob.done("quit", &[]);
    // As long as it runs, the key is its own.
    assert_eq!(bob.program.ends_within(PATIENCE), Some(0));
    ada.event_of("peer_disconnected", &bob.peer);
    let again = in_dir(dir, "bob", &["--dht", "off"]);
    assert_eq!(again.peer, bob.peer);
    ada.event_of("peer_connected", &bob.peer);
    ada.meets(&again);
}

#[test]
fn a_peer_that_the_user_has_named_is_saved_before_a_crash_can_lose_it() {
    let dir = Arc::new(Dir::new());
    let [ada, eve] = ["ada", "eve"].map(|name| seeker(name, &["--dht", "off"]));
    let mut bob = in_dir(dir.clone(), "bob", &["--dht", "off", "--bootstrap", &ada.addr]);
    let until_saved = |node: &Node| {
        let book = || fs::read_to_string(dir.path("state/warren/peers")).ok();
        until("the peer is saved", || book().filter(|book| book.contains(&node.peer)));
    };
    until_saved(&ada);
    // A regular write would come only after a minute, and the next one after half an hour.
    bob.done("connect", &[("addr", &eve.addr)]);
    until_saved(&eve);
}

#[test]
fn a_given_address_is_dialled_before_the_saved_ones_have_failed() {
    let ada = seeker("ada", &["--dht", "off"]);
    // Whatever is there today takes connections and says nothing.
    let silent = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
    let port = silent.local_addr().expect("bound").port();
    let book = format!("# warren address book 1\n/ip4/127.0.0.1/tcp/{port}/p2p/{} missed=0\n", ada.peer);
    let with_book = || {
        let dir = Dir::new();
        fs::create_dir_all(dir.path("state/warren")).expect("a directory");
        dir.file("state/warren/peers", &book, 0o600);
        Arc::new(dir)
    };
    let mut bob = in_dir(with_book(), "bob", &["--dht", "off"]);
    silent.accept().expect("bob dials what his book says");
    bob.done("connect", &[("addr", &ada.addr)]);
    bob.event_of("peer_connected", &ada.peer);
    let mut eve = in_dir(with_book(), "eve", &["--dht", "off", "--bootstrap", &ada.addr]);
    eve.event_of("peer_connected", &ada.peer);
}

#[test]
fn no_discovery_dials_only_given_peers() {
    in_virtual_time(|| {
        let mut ada = Node::start("ada", &[]);
        let mut bob = Node::beside(&ada, "bob", &[]);
        let mut eve = Node::beside(&ada, "eve", &[]);
        bob.event_of("member_joined", &eve.peer);
        eve.event_of("member_joined", &bob.peer);
        ada.until_mesh(2);
        assert_eq!([bob.peers(), eve.peers()], [[ada.peer.clone()], [ada.peer.clone()]]);
    });
}

#[cfg(feature = "kad")]
mod dht {
    use std::{
        thread::{self, JoinHandle},
        time::Duration,
    };

    use futures::StreamExt;
    use libp2p::{
        Multiaddr, PeerId, StreamProtocol, Swarm,
        core::Endpoint,
        identify,
        identity::Keypair,
        kad::{
            self, ProviderRecord, RecordKey,
            store::{MemoryStore, MemoryStoreConfig, RecordStore},
        },
        swarm::{self, NetworkBehaviour, SwarmEvent},
    };
    use warren::{
        internal::limits,
        transport::{self, TransportSet},
    };
    use warren_base::testing::effort;
    use warren_net::internal::{
        discovery::dht_query::{DhtQuery, RoomKey},
        scope::peer_of,
    };

    use super::*;
    use crate::net::PATIENCE;

    fn relay() -> Node {
        Node::relay(&[])
    }

    #[test]
    fn members_meet_through_a_node_outside_of_the_room() {
        let mut relay = relay();
        let [mut ada, mut bob] =
            ["ada", "bob"].map(|name| seeker(name, &["--room", "den", "--bootstrap", &relay.addr]));
        let mut eve = seeker("eve", &["--room", "elsewhere", "--bootstrap", &relay.addr]);
        ada.meets(&bob);
        bob.meets(&ada);
        relay.done("quit", &[]);
        eve.event_of("peer_disconnected", &relay.peer);
        bob.until_mesh(1);
        bob.say("without it");
        ada.hear("without it");
        assert!(eve.other_messages().is_empty());
    }

    /// ```text
    ///            ┌── honest relay ──┐
    ///     ada ───┤                  ├─── bob
    ///            └── liar ──────────┘
    /// ```
    #[test]
    fn a_hostile_dht_node_does_not_separate_members() {
        let (relay, liar) = (relay(), Liar::start(4000));
        let bootstrap = ["--room", "den", "--bootstrap", &relay.addr, "--bootstrap", &liar.addr];
        let [mut ada, mut bob] = ["ada", "bob"].map(|name| seeker(name, &bootstrap));
        ada.meets(&bob);
        bob.meets(&ada);
        until("ada was lied to", || (ada.stat("knownPeers") > 8.0).then_some(()));
        bob.until_mesh(1);
        bob.say("among liars");
        ada.hear("among liars");
        for node in [&mut ada, &mut bob] {
            let most =
                f64::from(limits::DHT_DIALS) + (limits::CANDIDATES * limits::BOOK_TRIES as usize) as f64;
            assert!(node.stat("dialFailures") <= most, "{} dials", node.stat("dialFailures"));
            assert!(node.stat("knownPeers") <= limits::BOOK_PEERS as f64);
        }
    }

    #[test]
    fn a_node_that_becomes_a_server_tells_the_peers_that_it_has_already() {
        // No relay: its dial back would make ada a server before bob does.
        let mut eve = seeker("eve", &["--room", "elsewhere"]);
        let mut ada = seeker("ada", &["--room", "den", "--bootstrap", &eve.addr]);
        until("ada knows eve", || (ada.stat("dhtRoutes") == 1.0).then_some(()));
        assert_eq!(eve.stat("dhtRoutes"), 0.0);
        let _bob = seeker("bob", &["--room", "den", "--no-discovery", "--bootstrap", &ada.addr]);
        until("eve knows ada", || (eve.stat("dhtRoutes") == 1.0).then_some(()));
    }

    fn swarm_of<B: NetworkBehaviour>(
        executor: &smol::LocalExecutor<'_>,
        key: &Keypair,
        behaviour: B,
    ) -> Swarm<B> {
        let transport::Built { transport, driver, .. } =
            transport::build(key, TransportSet::Tcp).expect("a transport");
        executor.spawn(driver).detach();
        let config = swarm::Config::with_executor(|task| smol::spawn(task).detach())
            .with_idle_connection_timeout(Duration::from_secs(600));
        let mut swarm = Swarm::new(transport, behaviour, key.public().to_peer_id(), config);
        swarm.listen_on(LOOPBACK.parse().expect("a multiaddr")).expect("listens");
        swarm
    }

    /// Whether upstream's Kademlia could dial a peer. It reveals the addresses from an answer only to a dial,
    /// and only while the query runs.
    fn has_address(kad: &mut kad::Behaviour<MemoryStore>, peer: PeerId) -> bool {
        let dial = swarm::ConnectionId::new_unchecked(0);
        let addrs = kad.handle_pending_outbound_connection(dial, Some(peer), &[], Endpoint::Dialer);
        !addrs.expect("Kademlia denies no dial").is_empty()
    }

    /// Dials `server`, starts all queries at once, and waits until each has succeeded. Returns the members that
    /// `server` has named and that have an address.
    fn ask_upstream(server: &str, queries: &[DhtQuery]) -> Vec<PeerId> {
        use kad::{GetProvidersOk::FoundProviders, QueryResult};
        let executor = smol::LocalExecutor::new();
        let key = Keypair::generate_ed25519();
        let me = key.public().to_peer_id();
        let config = kad::Config::new(StreamProtocol::new("/warren/kad/1.0.0"));
        let mut swarm =
            swarm_of(&executor, &key, kad::Behaviour::with_config(me, MemoryStore::new(me), config));
        let server: Multiaddr = server.parse().expect("a multiaddr");
        swarm.behaviour_mut().add_address(&peer_of(&server).expect("a peer ID"), server);
        let mut found = Vec::new();
        let run = async {
            let kad = swarm.behaviour_mut();
            let mut open = Vec::new();
            for query in queries {
                open.push(match query {
                    DhtQuery::Provide(key) => kad.start_providing(key.multihash().into()).expect("stored"),
                    DhtQuery::Lookup(key) => kad.get_providers(key.multihash().into()),
                });
            }
            while !open.is_empty() {
                let SwarmEvent::Behaviour(kad::Event::OutboundQueryProgressed { id, result, stats, step }) =
                    swarm.select_next_some().await
                else {
                    continue;
                };
                if step.last && open.contains(&id) {
                    assert!(stats.num_successes() > 0, "{result:?}");
                    open.retain(|other| *other != id);
                }
                // The first answer is the server's, since no other node is known before.
                if let QueryResult::GetProviders(Ok(FoundProviders { providers, .. })) = result
                    && step.count.get() == 1
                {
                    let kad = swarm.behaviour_mut();
                    found.extend(providers.into_iter().filter(|peer| has_address(kad, *peer)));
                }
            }
        };
        let late = async {
            smol::Timer::after(PATIENCE).await;
            panic!("the queries have not ended");
        };
        smol::block_on(executor.run(smol::future::or(run, late)));
        found
    }

    #[test]
    fn upstream_kademlia_gets_answers_to_many_queries_at_once() {
        let relay = relay();
        let ada = seeker("ada", &["--room", "den", "--bootstrap", &relay.addr]);
        let key = |name: &str| RoomKey::new(name);
        let mut queries: Vec<DhtQuery> =
            (0..8).map(|n| DhtQuery::Provide(key(&format!("room{n}")))).collect();
        queries.push(DhtQuery::Lookup(key("den")));
        let is_ada = |peer: &PeerId| peer.to_string() == ada.peer;
        until("ada is announced", || ask_upstream(&relay.addr, &queries).into_iter().find(is_ada));
        // Without the other queries, only the provider record can have given the address.
        assert!(ask_upstream(&relay.addr, &[DhtQuery::Lookup(key("den"))]).iter().any(is_ada));
    }

    #[test]
    fn members_meet_through_upstream_kademlia_whose_answers_are_large() {
        let server = Liar::start(0);
        let [mut ada, mut bob] =
            ["ada", "bob"].map(|name| seeker(name, &["--room", "den", "--bootstrap", &server.addr]));
        ada.meets(&bob);
        bob.meets(&ada);
    }

    /// Has some peers send 28 requests each, all but the last byte. Then it completes them, and returns the bytes of those
    /// that are answered: the server had all of these open at once.
    async fn unfinished_bytes(executor: &smol::LocalExecutor<'_>, server: &str, peers: usize) -> usize {
        use futures::{AsyncReadExt, AsyncWriteExt};
        // A length of 16,000, FIND_NODE, a key, and a field of 15,992 bytes that nobody knows.
        let mut request = vec![0x80, 0x7d, 0x08, 4, 0x12, 1, b'k', 0x7a, 0xf8, 0x7c];
        request.resize(2 + 16_000 - 1, 0);
        let mut streams = Vec::new();
        for _ in 0..peers {
            let mut swarm = swarm_of(executor, &Keypair::generate_ed25519(), libp2p_stream::Behaviour::new());
            swarm.dial(server.parse::<Multiaddr>().expect("a multiaddr")).expect("dials");
            let peer = loop {
                match swarm.select_next_some().await {
                    SwarmEvent::ConnectionEstablished { peer_id, .. } => break peer_id,
                    SwarmEvent::OutgoingConnectionError { error, .. } => panic!("{error}"),
                    _ => {}
                }
            };
            let mut control = swarm.behaviour().new_control();
            executor.spawn(swarm.count()).detach();
            for _ in 0..28 {
                if let Ok(mut stream) =
                    control.open_stream(peer, StreamProtocol::new("/warren/kad/1.0.0")).await
                    && stream.write_all(&request).await.and(stream.flush().await).is_ok()
                {
                    streams.push(stream);
                }
            }
        }
        let mut answered = 0;
        for mut stream in streams {
            let sent = stream.write_all(&[0]).await.and(stream.flush().await);
            answered += usize::from(sent.is_ok() && stream.read_exact(&mut [0]).await.is_ok());
        }
        answered * request.len()
    }

    /// What a router's node may take beyond its idle memory.
    const BUDGET_BYTES: usize = 12_000_000;

    #[test]
    fn unfinished_requests_have_a_limit() {
        let executor = smol::LocalExecutor::new();
        let relay = relay();
        // With only the limit of 24 requests for each peer, 9 peers would exceed a quarter of the budget.
        let bytes = smol::block_on(executor.run(unfinished_bytes(&executor, &relay.addr, effort(9, 32))));
        assert!((1..BUDGET_BYTES / 4).contains(&bytes), "{bytes} bytes");
    }

    /// When upstream has such a limit, too, it can replace `discovery::kademlia`. A smaller packet size than its default is
    /// no cure, since answers have up to 16,000 bytes.
    #[test]
    #[ignore = "slow, so the gate runs it"]
    fn thorough_unfinished_requests_have_no_limit_in_upstream_kademlia() {
        let executor = smol::LocalExecutor::new();
        let key = Keypair::generate_ed25519();
        let me = key.public().to_peer_id();
        let mut config = kad::Config::new(StreamProtocol::new("/warren/kad/1.0.0"));
        config.set_substreams_timeout(Duration::from_millis(1)).set_query_timeout(Duration::from_millis(1));
        let mut kad = kad::Behaviour::with_config(me, MemoryStore::new(me), config);
        kad.set_mode(Some(kad::Mode::Server));
        let mut upstream = swarm_of(&executor, &key, kad);
        smol::block_on(executor.run(async {
            let addr = loop {
                if let SwarmEvent::NewListenAddr { address, .. } = upstream.select_next_some().await {
                    break address.to_string();
                }
            };
            executor.spawn(upstream.count()).detach();
            let bytes = unfinished_bytes(&executor, &addr, 32).await;
            assert!(bytes > BUDGET_BYTES, "{bytes} bytes");
        }));
    }

    #[derive(NetworkBehaviour)]
    struct Lies {
        kad: kad::Behaviour<MemoryStore>,
        identify: identify::Behaviour,
    }

    /// A node of the DHT that knows many peers that do not exist, and that `lies` of them are in the room.
    struct Liar {
        addr: String,
        stop: Option<async_channel::Sender<()>>,
        thread: Option<JoinHandle<()>>,
    }

    impl Liar {
        fn start(lies: u32) -> Self {
            let (stop, stopped) = async_channel::bounded(1);
            let (tell, told) = std::sync::mpsc::channel();
            let thread = thread::spawn(move || {
                let executor = smol::LocalExecutor::new();
                smol::block_on(executor.run(smol::future::or(lie(&executor, tell, lies), async {
                    // Dropped: the test is over.
                    let _ = stopped.recv().await;
                })));
            });
            let addr = told.recv_timeout(PATIENCE).expect("it listens");
            Liar { addr, stop: Some(stop), thread: Some(thread) }
        }
    }

    impl Drop for Liar {
        fn drop(&mut self) {
            self.stop = None;
            if let Some(thread) = self.thread.take()
                && thread.join().is_err()
                && !thread::panicking()
            {
                panic!("the liar panicked");
            }
        }
    }

    /// Nobody listens there; some of it is not even ours.
    fn nowhere(n: u32) -> Multiaddr {
        let [.., a, b, c] = n.to_be_bytes();
        let addr = match n % 4 {
            0 => format!("/ip4/10.{a}.{b}.{c}/tcp/1"),
            1 => format!("/ip4/192.168.{b}.{c}/udp/1/quic-v1"),
            _ => format!("/ip4/127.{a}.{b}.{}/tcp/1", c.max(1)),
        };
        addr.parse().expect("a multiaddr")
    }

    async fn lie(executor: &smol::LocalExecutor<'_>, tell: std::sync::mpsc::Sender<String>, lies: u32) {
        let key = Keypair::generate_ed25519();
        let me = key.public().to_peer_id();
        let config = MemoryStoreConfig { max_providers_per_key: 10_000, ..MemoryStoreConfig::default() };
        let mut config_kad = kad::Config::new(StreamProtocol::new("/warren/kad/1.0.0"));
        config_kad.set_replication_factor(20.try_into().expect("not 0")).set_max_packet_size(1 << 20);
        let mut kad = kad::Behaviour::with_config(me, MemoryStore::with_config(me, config), config_kad);
        kad.set_mode(Some(kad::Mode::Server));
        let room = RecordKey::from(RoomKey::new("den").multihash());
        // Names are never dialled, and make each answer 100 kB.
        for n in 0..5 {
            let peer = PeerId::random();
            for port in 1..100 {
                let addr = format!("/dns4/{}.{n}.invalid/tcp/{port}", "a".repeat(160));
                kad.add_address(&peer, addr.parse().expect("a multiaddr"));
            }
        }
        for n in 0..lies {
            kad.add_address(&PeerId::random(), nowhere(n));
            let record = ProviderRecord::new(room.clone(), PeerId::random(), vec![nowhere(n)]);
            kad.store_mut().add_provider(record).expect("taken");
        }
        let identify = identify::Config::new("/liar".into(), key.public());
        let behaviour = Lies { kad, identify: identify::Behaviour::new(identify) };
        let mut swarm = swarm_of(executor, &key, behaviour);
        loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
                // The test may be over.
                let _ = tell.send(format!("{address}/p2p/{me}"));
            }
        }
    }
}
