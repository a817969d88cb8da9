//! Swarms in memory: this behaviour at one end, and at the other upstream's, or streams that a test writes by hand.

#![allow(unreachable_code, reason = "`derive(NetworkBehaviour)` also passes on the events that cannot occur")]

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, StreamExt};
use libp2p::{
    StreamProtocol, Swarm,
    core::{
        transport::{ListenerId, MemoryTransport},
        upgrade::Version,
    },
    identify,
    identity::Keypair,
    ping,
    swarm::{NewListenAddr, SwarmEvent, behaviour::ExternalAddrConfirmed},
};
use smol::{Task, block_on, future};
use warren_base::{
    protobuf::{write_bytes, write_varint},
    timeout::timeout,
};

use super::{info::Info, *};
use crate::{
    protocols::{Streams, streams},
    tests::{addr, swarm_on},
};

#[derive(NetworkBehaviour)]
struct Ours {
    upkeep: Behaviour,
    streams: streams::Behaviour,
}

#[derive(NetworkBehaviour)]
struct Upstream {
    identify: identify::Behaviour,
    ping: ping::Behaviour,
}

fn swarm<B: NetworkBehaviour>(behaviour: impl FnOnce(PublicKey) -> B) -> Swarm<B> {
    let key = Keypair::generate_ed25519();
    let behaviour = behaviour(key.public());
    swarm_on(MemoryTransport::default(), Version::V1, &key, behaviour, Duration::from_secs(600))
}

fn upkeep(key: &PublicKey) -> Behaviour {
    Behaviour::new(key, "ours", Handshakes::default())
}

fn ours() -> Swarm<Ours> {
    swarm(|key| Ours { upkeep: upkeep(&key), streams: streams::Behaviour::default() })
}

/// Our swarm, which dials the other one.
fn dial<B: NetworkBehaviour>(other: &mut Swarm<B>) -> Swarm<Ours> {
    dial_from(ours(), other)
}

fn dial_from<A: NetworkBehaviour, B: NetworkBehaviour>(mut one: Swarm<A>, other: &mut Swarm<B>) -> Swarm<A> {
    let at: Multiaddr = Protocol::Memory(fastrand::u64(1..)).into();
    other.listen_on(at.clone()).expect("a free number");
    one.dial(at.with(Protocol::P2p(*other.local_peer_id()))).expect("a dial");
    one
}

/// Runs both swarms until `pick` finds something in an event of the first.
fn until<A: NetworkBehaviour, B: NetworkBehaviour, T>(
    watched: &mut Swarm<A>,
    other: &mut Swarm<B>,
    mut pick: impl FnMut(A::ToSwarm) -> Option<T>,
) -> T {
    let found = async {
        loop {
            if let SwarmEvent::Behaviour(event) = watched.select_next_some().await
                && let Some(found) = pick(event)
            {
                return found;
            }
        }
    };
    let run = other.for_each(|_| async {}).then(|()| future::pending());
    block_on(timeout(Duration::from_secs(60), future::or(found, run))).expect("the event")
}

fn introduction(event: OursEvent) -> Option<Introduction> {
    match event {
        OursEvent::Upkeep(Event { news: EventKind::Identified(introduction), .. }) => Some(introduction),
        _ => None,
    }
}

fn pinged(event: OursEvent) -> Option<Result<Duration, Failure>> {
    match event {
        OursEvent::Upkeep(Event { news: EventKind::Pinged(result), .. }) => Some(result),
        _ => None,
    }
}

fn received(event: UpstreamEvent) -> Option<identify::Info> {
    match event {
        UpstreamEvent::Identify(identify::Event::Received { info, .. }) => Some(info),
        _ => None,
    }
}

fn upstream() -> Swarm<Upstream> {
    swarm(|key| {
        let config = identify::Config::new("/test".into(), key).with_agent_version("theirs".into());
        let identify = identify::Behaviour::new(config.with_push_listen_addr_updates(true));
        Upstream {
            identify,
            ping: ping::Behaviour::new(ping::Config::new().with_interval(Duration::from_millis(5))),
        }
    })
}

fn listen(behaviour: &mut impl NetworkBehaviour, addr: &Multiaddr) {
    behaviour
        .on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id: ListenerId::next(), addr }));
}

#[test]
fn upstream_learns_who_this_node_is_and_what_changes() {
    let mut theirs = upstream();
    let mut ours = dial(&mut theirs);
    let info = until(&mut theirs, &mut ours, received);
    assert_eq!((info.public_key.to_peer_id(), &*info.agent_version), (*ours.local_peer_id(), "ours"));
    assert_eq!((&*info.protocol_version, info.protocols.len()), ("/warren/1.0.0", 3));
    assert_eq!(Some(&info.observed_addr), theirs.listeners().next(), "without the peer's ID");

    // More than fit into a message that upstream reads.
    let public = addr("/ip4/8.8.8.8/tcp/1");
    (0..600).for_each(|n| {
        listen(ours.behaviour_mut(), &addr(&format!("/ip4/10.0.{}.{}/tcp/1", n / 200, n % 200)))
    });
    listen(ours.behaviour_mut(), &public);
    until(&mut theirs, &mut ours, |event| {
        received(event).filter(|info| info.listen_addrs.first() == Some(&public))
    });

    let name = StreamProtocol::new("/new");
    let streams = Streams::new(ours.behaviour().streams.control(), Arc::default());
    let mut protocol = crate::protocols::Protocol::<()>::new(&streams, name.clone(), 1, true);
    until(&mut theirs, &mut ours, |event| received(event).filter(|info| info.protocols.contains(&name)));
    protocol.offer(false);
    until(&mut theirs, &mut ours, |event| received(event).filter(|info| !info.protocols.contains(&name)));
}

#[test]
fn this_node_learns_who_upstream_is_and_what_changes() {
    let mut theirs = upstream();
    let mut ours = dial(&mut theirs);
    let first = until(&mut ours, &mut theirs, introduction);
    assert!(first.agent_version == "theirs" && first.protocols.contains(&PING));
    let new = addr("/ip4/8.8.8.8/tcp/1");
    listen(theirs.behaviour_mut(), &new);
    until(&mut ours, &mut theirs, |event| {
        introduction(event).filter(|info| info.listen_addrs.contains(&new))
    });
}

#[test]
fn pings_come_back_both_ways() {
    let mut theirs = upstream();
    let mut ours = dial(&mut theirs);
    until(&mut ours, &mut theirs, pinged).expect("a pong");
    for _ in 0..3 {
        let ping = |event| if let UpstreamEvent::Ping(ping) = event { Some(ping.result) } else { None };
        until(&mut theirs, &mut ours, ping).expect("a pong");
    }
}

/// The fields of a message, each with its tag.
fn message(fields: &[(u64, &[u8])]) -> Vec<u8> {
    let mut message = Vec::new();
    fields.iter().for_each(|(tag, bytes)| write_bytes(&mut message, *tag, bytes));
    message
}

fn framed(messages: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for message in messages {
        write_varint(&mut bytes, message.len() as u64);
        bytes.extend(message);
    }
    bytes
}

/// A peer that identifies itself with these bytes and leaves the stream open, and that does not know pings.
fn by_hand(answer: impl FnOnce(&PublicKey) -> Vec<u8>) -> (Swarm<libp2p_stream::Behaviour>, Task<()>) {
    let mut bytes = Vec::new();
    let theirs = swarm(|key| {
        bytes = answer(&key);
        libp2p_stream::Behaviour::new()
    });
    let mut asked = theirs.behaviour().new_control().accept(identify::PROTOCOL_NAME).expect("a new protocol");
    let task = smol::spawn(async move {
        let mut stream = asked.next().await.expect("a stream").1;
        stream.write_all(&bytes).await.expect("written");
        stream.flush().await.expect("flushed");
        let _ = stream.read(&mut [0]).await;
    });
    (theirs, task)
}

#[test]
fn ten_messages_of_eight_kilobytes_are_one_answer_and_a_push_keeps_what_it_leaves_out() {
    let (nowhere, public) = (addr("/ip4/172.17.0.1/tcp/1"), addr("/ip4/8.8.8.8/tcp/1"));
    let mut messages = vec![message(&[(2, nowhere.as_ref()); 819]); 9];
    messages.push(message(&[(2, public.as_ref()), (3, b"/old"), (6, b"go"), (8, &[0; 8000])]));
    let (mut theirs, _task) = by_hand(|_| framed(&messages));
    let mut ours = dial(&mut theirs);
    let whole =
        until(&mut ours, &mut theirs, |event| introduction(event).filter(|info| info.agent_version == "go"));
    assert_eq!((&whole.listen_addrs[..2], whole.listen_addrs.len()), (&[public, nowhere][..], 341));

    let (mut control, peer) = (theirs.behaviour().new_control(), *ours.local_peer_id());
    let _push = smol::spawn(async move {
        let mut stream = control.open_stream(peer, identify::PUSH_PROTOCOL_NAME).await.expect("a stream");
        stream.write_all(&framed(&[message(&[(3, b"/new")])])).await.expect("written");
        stream.close().await
    });
    let pushed = until(&mut ours, &mut theirs, introduction);
    assert_eq!(pushed.protocols, [StreamProtocol::new("/new")]);
    assert_eq!((pushed.agent_version, pushed.listen_addrs), (whole.agent_version, whole.listen_addrs));
}

#[test]
fn a_peer_without_pings_is_reported_as_such() {
    let (mut theirs, _task) = by_hand(|_| Vec::new());
    let mut ours = dial(&mut theirs);
    assert!(matches!(until(&mut ours, &mut theirs, pinged), Err(Failure::Unsupported)));
}

/// When upstream reads the larger message, too, it can replace this module's identify.
#[test]
fn a_peer_with_many_addresses_is_identified_here_and_not_by_upstream() {
    let peer_with = |addresses: usize| {
        by_hand(|key| {
            let mut answer = info::identity_fields(key, "go");
            (0..addresses)
                .for_each(|n| info::add_address(&mut answer, &addr(&format!("/ip6/2001:db8::{n}/tcp/1"))));
            framed(&[answer])
        })
    };
    for (addresses, by_upstream) in [(150, Some(150)), (200, None)] {
        let (mut theirs, _task) = peer_with(addresses);
        assert_eq!(until(&mut dial(&mut theirs), &mut theirs, introduction).listen_addrs.len(), addresses);
        let (mut theirs, _task) = peer_with(addresses);
        let read = until(&mut dial_from(upstream(), &mut theirs), &mut theirs, |event| match event {
            UpstreamEvent::Identify(identify::Event::Error { .. }) => Some(None),
            event => received(event).map(|info| Some(info.listen_addrs.len())),
        });
        assert_eq!(read, by_upstream);
    }
}

/// Whether a swarm still answers pings on one stream after it has answered one on another.
fn answers_after_a_check<B: NetworkBehaviour>(answerer: Swarm<B>) -> bool {
    let mut asker = swarm(|_| libp2p_stream::Behaviour::new());
    let (mut control, peer) = (asker.behaviour().new_control(), *answerer.local_peer_id());
    // Upstream answers no peer that refuses its own pings.
    let _accepted = control.accept(PING).expect("a new protocol");
    let answerer = dial_from(answerer, &mut asker);
    let pings = async {
        let mut streams = Vec::new();
        for _ in 0..2 {
            let mut stream = control.open_stream(peer, PING).await.expect("a stream");
            ping(&mut stream).await.expect("a pong");
            streams.push(stream);
        }
        ping(&mut streams[0]).await.is_ok()
    };
    let ask = async {
        while !matches!(asker.select_next_some().await, SwarmEvent::ConnectionEstablished { .. }) {}
        future::or(pings, asker.count().then(|_| future::pending())).await
    };
    let answer = answerer.count().then(|_| future::pending());
    block_on(timeout(Duration::from_secs(60), future::or(ask, answer))).expect("a result")
}

/// When upstream keeps both streams, too, it can replace this module's ping.
#[test]
fn a_check_breaks_the_regular_pings_at_upstream_and_not_here() {
    assert!(answers_after_a_check(ours()));
    assert!(!answers_after_a_check(upstream()));
}

#[test]
fn what_cannot_be_used_of_a_message_is_left_out() {
    let (peer, networks, mut info) = (PeerId::random(), Networks::default(), Info::default());
    let at = |peer| addr("/ip4/8.8.8.8/tcp/1").with(Protocol::P2p(peer));
    let (own, foreign) = (at(peer), at(PeerId::random()));
    let fields = [
        (2, &[0xff, 0x7f][..]),
        (2, &[]),
        (2, foreign.as_ref()),
        (2, own.as_ref()),
        (3, b"no slash"),
        (4, &[4]),
    ];
    assert_eq!(info.add(&message(&fields), &peer, &networks), Some(true));
    assert!(
        info.introduction.listen_addrs == [own]
            && info.introduction.protocols.is_empty()
            && info.observed.is_none()
    );
    assert_eq!(info.add(&message(&[(8, b"a record")]), &peer, &networks), Some(false));
    assert_eq!(info.add(&[0x12, 9], &peer, &networks), None);
    info.add(&message(&[(3, &b"/a"[..]); 2000]), &peer, &networks);
    assert_eq!(
        info.introduction.protocols.len(),
        limits::IDENTIFY_LIST_BYTES / (2 + limits::IDENTIFY_ITEM_BYTES)
    );
}

#[test]
fn an_observed_address_gets_the_listeners_ports_unless_it_has_one() {
    let mut behaviour = upkeep(&Keypair::generate_ed25519().public());
    for listener in ["/ip4/10.0.0.1/tcp/1", "/ip4/10.0.0.2/tcp/1", "/ip4/10.0.0.1/udp/2/quic-v1"] {
        listen(&mut behaviour, &addr(listener));
    }
    let external = addr("/ip4/9.9.9.9/tcp/1");
    behaviour.on_swarm_event(FromSwarm::ExternalAddrConfirmed(ExternalAddrConfirmed { addr: &external }));
    for (observed, candidate) in [
        ("/ip4/8.8.8.8/tcp/1", Some("/ip4/8.8.8.8/tcp/1")),
        ("/ip4/8.8.8.8/tcp/2", Some("/ip4/8.8.8.8/tcp/1")),
        ("/ip4/8.8.8.8/udp/7/quic-v1", Some("/ip4/8.8.8.8/udp/2/quic-v1")),
        ("/ip4/8.8.8.8/tcp/1/ws", None),
        ("/ip4/9.9.9.9/tcp/1", None),
        ("/memory/1", Some("/memory/1")),
    ] {
        behaviour.on_observed(addr(observed));
        assert_eq!(
            std::mem::take(&mut behaviour.candidates),
            Vec::from_iter(candidate.map(addr)),
            "{observed}"
        );
    }
}

#[test]
fn a_metered_peer_says_so_and_is_offered_rare_keep_alives() {
    for is_metered in [false, true] {
        let handshakes = Handshakes::default();
        handshakes.set_metered(is_metered);
        let mut theirs = swarm(|key| Behaviour::new(&key, "theirs", handshakes));
        let mut ours = dial(&mut theirs);
        assert_eq!(until(&mut ours, &mut theirs, introduction).is_metered, is_metered);
        let offers_rare_keep_alives =
            ours.behaviour().upkeep.handshakes.offers_rare_keep_alives(theirs.local_peer_id());
        assert_eq!(offers_rare_keep_alives, is_metered && features::QUIC);
    }
}
