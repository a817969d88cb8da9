//! Two swarms in memory, whose connection abridges messages.

use std::{future::poll_fn, sync::Arc, time::Duration};

use futures::StreamExt;
use libp2p::{
    Swarm,
    core::{transport::MemoryTransport, upgrade::Version},
    multiaddr::Protocol,
};
use warren_base::{fuzzing::key, testing::swarm_on, timeout::timeout};

use super::*;
use crate::{
    Config, RawMessage, TopicId,
    link::{Abridger, Parts, Proof},
};

const PATIENCE: Duration = Duration::from_secs(60);
const LENGTH: usize = 4000;

/// Messages that repeat one byte.
struct Repeats;

impl Abridger for Repeats {
    fn proof(&self, _: &PeerId, _: &PeerId) -> Option<Proof> {
        Some(Proof::default())
    }

    fn split(&self, data: &[u8]) -> Option<Parts> {
        Some(Parts { names: Vec::new(), counters: Vec::new(), rest: data[..1].to_vec() })
    }

    fn join(&self, parts: &Parts) -> Option<Vec<u8>> {
        Some(parts.rest.repeat(LENGTH))
    }
}

struct Ends {
    swarms: [Swarm<Behaviour>; 2],
    received: Vec<Vec<u8>>,
}

impl Ends {
    fn connect() -> Self {
        Self::with_config(&Config::default())
    }

    fn with_config(config: &Config) -> Self {
        let mut swarms = [key(1), key(2)].map(|key| {
            let mut behaviour = config.build_behaviour().expect("valid settings");
            let abridgers = Abridgers::default();
            abridgers.set("den", Some(Arc::new(Repeats)));
            behaviour.abridge(key.public().to_peer_id(), abridgers);
            behaviour.subscribe("den", Instant::now());
            swarm_on(MemoryTransport::default(), Version::V1, &key, behaviour, PATIENCE)
        });
        let at: Multiaddr = Protocol::Memory(fastrand::u64(1..)).into();
        swarms[1].listen_on(at.clone()).expect("a free number");
        swarms[0].dial(at).expect("a dial");
        let mut ends = Ends { swarms, received: Vec::new() };
        ends.until(|ends| ends.swarms.iter().all(|swarm| swarm.behaviour().all_mesh().count() == 1));
        ends
    }

    fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let run = poll_fn(|cx| {
            for swarm in &mut self.swarms {
                while swarm.poll_next_unpin(cx).is_ready() {
                    self.received
                        .extend(swarm.behaviour_mut().next_received().map(|one| one.message.data().to_vec()));
                }
            }
            if is_done(self) { Poll::Ready(()) } else { Poll::Pending }
        });
        smol::block_on(timeout(PATIENCE, run)).expect("the state");
    }
}

#[test]
fn bytes_that_a_link_has_saved_do_not_fill_the_window_of_its_stream() {
    let mut ends = Ends::connect();
    for byte in 0..100 {
        let data = vec![byte; LENGTH];
        let raw = RawMessage { data: &data, topic: b"den", ..RawMessage::default() };
        ends.swarms[0].behaviour_mut().publish(TopicId::FIRST, &raw, Instant::now()).expect("room");
        ends.until(|ends| ends.received.last() == Some(&data));
    }
    assert_eq!(ends.received.len(), 100);
}

#[test]
fn a_stream_carries_messages_up_to_the_configured_size_and_skips_larger_ones() {
    for size in [32 * 1024, 1024 * 1024] {
        let mut ends = Ends::with_config(&Config::default().max_rpc_bytes(size).cache_bytes(4 * size));
        // The topic and the framing take 13 bytes.
        let fitting = vec![1; size - 13];
        for data in [&vec![2; size - 12], &fitting] {
            let raw = RawMessage { data, topic: b"den", ..RawMessage::default() };
            ends.swarms[0].behaviour_mut().publish(TopicId::FIRST, &raw, Instant::now()).expect("room");
            ends.until(|ends| !ends.swarms[0].behaviour().has_unsent());
        }
        ends.until(|ends| !ends.received.is_empty());
        assert!(ends.received == [fitting]);
    }
}

#[test]
fn a_peer_with_nothing_to_say_answers_each_question() {
    let mut ends = Ends::connect();
    let (peer, absent) = (*ends.swarms[1].local_peer_id(), PeerId::random());
    ends.swarms[0].behaviour_mut().ask(absent);
    for _ in 0..10 {
        ends.swarms[0].behaviour_mut().ask(peer);
        ends.until(|ends| !ends.swarms[0].behaviour().silent.contains(&peer));
    }
    assert_eq!(ends.swarms[0].behaviour_mut().take_silent(), [absent]);
}
