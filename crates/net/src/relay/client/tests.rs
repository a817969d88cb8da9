//! Three swarms in one process: upstream's relay server, and two nodes with this client.

use std::{
    task::{Context, Waker},
    time::Duration,
};

use futures::{StreamExt, future};
use libp2p::{
    Multiaddr, PeerId, Swarm, Transport as _,
    core::{transport::MemoryTransport, upgrade::Version},
    identity::Keypair,
    multiaddr::Protocol,
    relay,
    swarm::{self, NetworkBehaviour, SwarmEvent, dial_opts::DialOpts},
};
use warren_base::{delay::Delay, timeout::timeout};

use super::*;
use crate::tests::swarm_on;

#[derive(NetworkBehaviour)]
struct Server {
    relay: relay::Behaviour,
}

type Client = Swarm<Behaviour>;

/// Only the client under test keeps connections alive.
const IDLE: Duration = Duration::from_millis(100);

fn client() -> Client {
    let key = Keypair::generate_ed25519();
    let peer = key.public().to_peer_id();
    let (circuits, behaviour) = new(peer);
    swarm_on(circuits.or_transport(MemoryTransport::default()), Version::V1Lazy, &key, behaviour, IDLE)
}

/// A running relay, and its address.
fn server(config: relay::Config) -> (smol::Task<()>, Relay) {
    let key = Keypair::generate_ed25519();
    let peer = key.public().to_peer_id();
    let mut behaviour = relay::Behaviour::new(peer, config);
    behaviour.set_status(Some(relay::Status::Enable));
    let mut swarm =
        swarm_on(MemoryTransport::default(), Version::V1Lazy, &key, Server { relay: behaviour }, IDLE);
    let addr: Multiaddr = Protocol::Memory(fastrand::u64(1..)).into();
    swarm.listen_on(addr.clone()).expect("a free number");
    swarm.add_external_address(addr.clone());
    let task = smol::spawn(async move {
        loop {
            swarm.next().await;
        }
    });
    (task, Relay { peer, addr: addr.with(Protocol::P2p(peer)) })
}

fn generous() -> relay::Config {
    relay::Config { max_circuit_duration: Duration::from_secs(600), ..relay::Config::default() }
}

/// Waits for the next event that fits, for at most 20 s.
async fn until<T>(swarm: &mut Client, mut fits: impl FnMut(SwarmEvent<Event>) -> Option<T>) -> T {
    let found = async {
        loop {
            if let Some(found) = fits(swarm.next().await.expect("a swarm does not end")) {
                return found;
            }
        }
    };
    let late = async {
        Delay::new(Duration::from_secs(20)).await;
        panic!("no such event within 20 s")
    };
    smol::future::or(found, late).await
}

/// Makes a reservation at a relay.
async fn reserve(swarm: &mut Client, relay: &Relay) -> (ListenerId, Option<Duration>) {
    let listener = swarm.listen_on(relay.circuit()).expect("a supported address");
    let reserved = |event| match event {
        SwarmEvent::Behaviour(Event::Reserved { lifetime, .. }) => Some(lifetime),
        _ => None,
    };
    (listener, until(swarm, reserved).await)
}

/// The peer at the other end of the next connection through a relay.
async fn circuit(swarm: &mut Client) -> PeerId {
    until(swarm, |event| match event {
        SwarmEvent::ConnectionEstablished { peer_id, endpoint, .. } if endpoint.is_relayed() => Some(peer_id),
        SwarmEvent::OutgoingConnectionError { error, .. } => panic!("{error}"),
        _ => None,
    })
    .await
}

#[test]
fn a_peer_with_a_reservation_is_reached_through_the_relay() {
    smol::block_on(async {
        let ((_task, relay), mut ada, mut bob) = (server(generous()), client(), client());
        let (_, lifetime) = reserve(&mut bob, &relay).await;
        let hour = Duration::from_secs(3600);
        assert!(lifetime.is_some_and(|time| time <= hour && time > hour / 2), "{lifetime:?}");
        let there = until(&mut bob, |event| match event {
            SwarmEvent::NewListenAddr { address, .. } => Some(address),
            _ => None,
        });
        assert_eq!(there.await, relay.circuit());
        let external: Vec<Multiaddr> = bob.external_addresses().cloned().collect();
        let addr = relay.circuit().with(Protocol::P2p(*bob.local_peer_id()));
        assert_eq!(external, std::slice::from_ref(&addr));
        ada.dial(addr).expect("a supported address");
        let (at_ada, at_bob) = future::join(circuit(&mut ada), circuit(&mut bob)).await;
        assert_eq!((at_ada, at_bob), (*bob.local_peer_id(), *ada.local_peer_id()));
    });
}

#[test]
fn the_private_address_of_a_relay_does_not_hide_its_other_address() {
    smol::block_on(async {
        let (_task, relay) = server(generous());
        let mut ada = client();
        let mut bob = client();
        reserve(&mut bob, &relay).await;
        // The transport of these swarms cannot dial it.
        let private = crate::tests::addr("/ip4/192.168.1.2/tcp/4001").with(Protocol::P2p(relay.peer));
        let circuits = vec![private.with(Protocol::P2pCircuit), relay.circuit()];
        let opts = DialOpts::peer_id(*bob.local_peer_id()).addresses(circuits).build();
        ada.dial(opts).expect("supported addresses");
        let _bob = smol::spawn(async move {
            loop {
                bob.next().await;
            }
        });
        let is_relayed = until(&mut ada, |event| match event {
            SwarmEvent::ConnectionEstablished { peer_id, endpoint, .. } if peer_id != relay.peer => {
                Some(endpoint.is_relayed())
            }
            SwarmEvent::OutgoingConnectionError { peer_id, error, .. } if peer_id != Some(relay.peer) => {
                panic!("{error}")
            }
            _ => None,
        });
        assert!(is_relayed.await);
    });
}

#[test]
fn wanted_reservations_are_made_and_renewed() {
    smol::block_on(async {
        let ((_task, relay), mut bob) = (server(generous()), client());
        bob.behaviour_mut().set_named([(relay.peer, relay.addr.clone())]);
        bob.behaviour_mut().want(1);
        let listener = until(&mut bob, |event| match event {
            SwarmEvent::NewListenAddr { listener_id, .. } => Some(listener_id),
            _ => None,
        })
        .await;
        // The relay's answer sets the time of the next renewal.
        let due = bob.behaviour().reservations().next_timeout();
        bob.behaviour_mut().renew(listener);
        let renewed = async {
            while bob.behaviour().reservations().next_timeout() <= due {
                smol::future::or(async { drop(bob.next().await) }, Delay::new(Duration::from_millis(10)))
                    .await;
            }
        };
        timeout(Duration::from_secs(20), renewed).await.expect("the relay renews it");
    });
}

#[test]
fn a_reservation_keeps_the_connection_alive_and_ends_with_it() {
    smol::block_on(async {
        let ((task, relay), mut bob) = (server(generous()), client());
        let (listener, _) = reserve(&mut bob, &relay).await;
        // Longer than an idle connection lasts.
        let alone = until(&mut bob, |event| match event {
            SwarmEvent::ConnectionClosed { .. } | SwarmEvent::ListenerClosed { .. } => Some(()),
            _ => None,
        });
        let waited = smol::future::or(
            async {
                alone.await;
                false
            },
            async {
                Delay::new(Duration::from_millis(600)).await;
                true
            },
        );
        assert!(waited.await, "the connection was closed");
        task.cancel().await;
        let closed = until(&mut bob, |event| match event {
            SwarmEvent::ListenerClosed { listener_id, reason, .. } => Some((listener_id, reason.is_err())),
            _ => None,
        });
        assert_eq!(closed.await, (listener, true));
        assert_eq!(bob.external_addresses().count(), 0);
    });
}

#[test]
fn a_reservation_moves_to_another_connection_with_the_same_relay() {
    smol::block_on(async {
        let ((_task, relay), mut bob) = (server(generous()), client());
        reserve(&mut bob, &relay).await;
        let first = *bob.behaviour().connections[&relay.peer].first().expect("connected");
        let again = DialOpts::peer_id(relay.peer).addresses(vec![relay.addr.clone()]);
        bob.dial(again.condition(swarm::dial_opts::PeerCondition::Always).build()).expect("dials");
        until(&mut bob, |event| matches!(event, SwarmEvent::ConnectionEstablished { .. }).then_some(()))
            .await;
        assert!(bob.close_connection(first));
        until(&mut bob, |event| match event {
            SwarmEvent::Behaviour(Event::Reserved { .. }) => Some(()),
            SwarmEvent::ListenerClosed { .. } => panic!("the reservation was released"),
            _ => None,
        })
        .await;
        let mut ada = client();
        ada.dial(relay.circuit().with(Protocol::P2p(*bob.local_peer_id()))).expect("a supported address");
        future::join(circuit(&mut ada), circuit(&mut bob)).await;
    });
}

#[test]
fn a_released_reservation_is_no_longer_published() {
    smol::block_on(async {
        let ((_task, relay), mut bob) = (server(generous()), client());
        let (listener, _) = reserve(&mut bob, &relay).await;
        assert!(bob.remove_listener(listener));
        // Nothing keeps the connection alive now.
        until(&mut bob, |event| matches!(event, SwarmEvent::ConnectionClosed { .. }).then_some(())).await;
        assert_eq!(bob.external_addresses().count(), 0);
        assert!(!bob.remove_listener(listener));
    });
}

#[test]
fn a_refusal_closes_the_listener_with_its_reason() {
    smol::block_on(async {
        let none = relay::Config { max_reservations: 0, ..generous() };
        let ((_task, relay), mut bob) = (server(none), client());
        bob.listen_on(relay.circuit()).expect("a supported address");
        let why = until(&mut bob, |event| match event {
            SwarmEvent::ListenerClosed { reason, .. } => Some(reason.expect_err("refused").to_string()),
            _ => None,
        });
        assert!(why.await.contains("it is full"));
    });
}

#[test]
fn a_dial_fails_with_the_status_of_the_relay() {
    smol::block_on(async {
        let ((_task, relay), mut ada) = (server(generous()), client());
        let failed = |event| match event {
            SwarmEvent::OutgoingConnectionError { error, peer_id: Some(peer), .. } => {
                Some((peer, format!("{error:?}")))
            }
            _ => None,
        };
        let absent = PeerId::random();
        ada.dial(relay.circuit().with(Protocol::P2p(absent))).expect("a supported address");
        let (peer, why) = until(&mut ada, failed).await;
        assert_eq!(peer, absent);
        assert!(why.contains("the peer has no reservation there"), "{why}");
        // A relay that does not exist.
        let addr =
            Multiaddr::from(Protocol::Memory(fastrand::u64(1..))).with(Protocol::P2p(PeerId::random()));
        let addr = addr.with(Protocol::P2pCircuit).with(Protocol::P2p(absent));
        ada.dial(addr).expect("a supported address");
        let why = until(&mut ada, |event| failed(event).filter(|(peer, _)| *peer == absent)).await.1;
        assert!(why.contains("the relay cannot be reached"), "{why}");
    });
}

#[test]
fn addresses_are_parsed() {
    let [relay, peer] = [(); 2].map(|()| PeerId::random());
    let read = |text: String| parse(&text.parse().expect("a multiaddr"));
    let at = format!("/ip4/192.0.2.1/udp/1/quic-v1/p2p/{relay}");
    assert!(read(at.clone()).is_none());
    let (found, target) = read(format!("{at}/p2p-circuit/p2p/{peer}")).expect("a circuit").expect("complete");
    assert_eq!((found.peer, found.addr.to_string(), target), (relay, at.clone(), Some(peer)));
    let (_, target) = read(format!("{at}/p2p-circuit")).expect("a circuit").expect("complete");
    assert_eq!(target, None);
    for wrong in [
        "/ip4/192.0.2.1/tcp/1/p2p-circuit".to_owned(),
        format!("/p2p/{relay}/p2p-circuit/p2p/{peer}"),
        "/p2p-circuit".to_owned(),
        format!("{at}/p2p-circuit/ip4/192.0.2.1/p2p/{peer}"),
        format!("{at}/p2p-circuit/p2p/{peer}/p2p-circuit/p2p/{relay}"),
        format!("{at}/p2p/{peer}/p2p-circuit"),
    ] {
        let error = read(wrong.clone()).expect("a circuit").expect_err("incomplete").to_string();
        assert!(error.contains(&format!("'{wrong}'")), "{error}");
    }
}

#[test]
fn addresses_that_a_relay_reports_are_checked() {
    let [peer, other] = [(); 2].map(|()| PeerId::random());
    let parse = |text: &str| -> Multiaddr { text.parse().expect("valid") };
    let relay = Relay { peer, addr: parse(&format!("/ip4/192.0.2.1/tcp/1/p2p/{peer}")) };
    let reported = [
        "/ip4/192.0.2.1/tcp/1".to_owned(),
        format!("/ip4/192.0.2.1/tcp/1/p2p/{peer}"),
        format!("/ip4/192.0.2.1/tcp/1/p2p/{other}"),
        format!("/ip4/192.0.2.1/tcp/1/p2p/{other}/p2p-circuit"),
    ];
    let reported = reported.iter().map(|addr| parse(addr)).collect();
    assert_eq!(behaviour::addresses(&relay, reported), [relay.circuit()]);
    assert_eq!(behaviour::addresses(&relay, Vec::new()), [relay.circuit()]);
}

#[test]
fn a_listener_beyond_a_full_table_is_closed() {
    let (mut requests, receiver) = mpsc::channel(limits::CIRCUIT_REQUESTS);
    let mut behaviour = Behaviour::new(PeerId::random(), receiver);
    let mut listen = || {
        let (peer, (to, events)) = (PeerId::random(), mpsc::channel(1));
        let addr = format!("/ip4/203.0.113.1/tcp/4001/p2p/{peer}").parse().expect("a multiaddr");
        let request = TransportRequest::Listen {
            listener: ListenerId::next(),
            relay: Relay { peer, addr },
            events: to,
        };
        requests.try_send(request).expect("the queue has room");
        events
    };
    // A listener that is closed before its request was handled leaves nothing behind.
    (0..limits::CIRCUIT_LISTENERS).for_each(|_| drop(listen()));
    let mut listeners: Vec<_> = (0..=limits::CIRCUIT_LISTENERS).map(|_| listen()).collect();
    let mut cx = Context::from_waker(Waker::noop());
    let dials = std::iter::from_fn(|| behaviour.poll(&mut cx).is_ready().then_some(())).count();
    assert_eq!(dials, limits::CIRCUIT_LISTENERS);
    let is_closed = |events: &mut mpsc::Receiver<_>| matches!(events.try_recv(), Err(e) if e.is_closed());
    assert_eq!(listeners.iter_mut().map(is_closed).filter(|is_closed| *is_closed).count(), 1);
    assert!(listeners.last_mut().is_some_and(is_closed));
}
