//! The fuzz target for the router, used by warren's `tests/fuzz`: RPCs of several peers in any order, while time passes.

use std::time::{Duration, Instant};

use libp2p::swarm::ConnectionId;
use warren_base::{
    fuzzing::peer,
    protobuf::{Fields, Value, write_bytes, write_varint},
};

use super::{
    Action, Event, Router, limits, message_id,
    wire::{self, Note, RawMessage, Splitter},
};

/// Peers that send, each with one connection.
const PEERS: u8 = 4;

/// Added to a peer, these are the tags of a script.
const RPC: u64 = 0;
const PIECE: u64 = 4;
const OWN: u64 = 8;
const RECONNECT: u64 = 12;

/// Runs a script of protobuf fields. Bytes are an RPC, a piece of a stream, or a message of this node, and a number is a time.
///
/// # Panics
/// If an RPC is passed on or sent that is too long or cut, or the router never rests.
pub fn streams(script: &[u8]) -> bool {
    let mut now = Instant::now();
    let mut router = Router::new(1, now);
    let [Some(den), Some(_)] = ["den", "attic"].map(|name| router.subscribe(name, now)) else { return false };
    let connect = |router: &mut Router, number: u8, now| {
        router.on_connected(peer(number), connection(number), number.is_multiple_of(2), now);
        router.on_open(&peer(number), true);
        Splitter::default()
    };
    let mut splitters: Vec<_> = (0..PEERS).map(|number| connect(&mut router, number, now)).collect();
    let mut has_received = false;
    for (tag, value) in Fields(script) {
        let (from, mut stream, mut rpcs) = (tag as u8 % PEERS, Vec::new(), Vec::new());
        match (tag & 12, value) {
            (_, Value::Number(time)) => now += Duration::from_millis(time % 100_000),
            (RPC, Value::Bytes(rpc)) => wire::write_rpc(&mut stream, rpc, &[]),
            (PIECE, Value::Bytes(piece)) => stream.extend(piece),
            (OWN, Value::Bytes(data)) => {
                // It may be a duplicate.
                let _ =
                    router.publish(den, &RawMessage { data, topic: b"den", ..RawMessage::default() }, now);
            }
            _ => {}
        }
        let splitter = &mut splitters[usize::from(from)];
        if splitter.push(&stream, &mut rpcs).is_err() || tag & 12 == RECONNECT {
            router.on_disconnected(&peer(from), connection(from), now);
            *splitter = connect(&mut router, from, now);
        }
        assert_whole(&rpcs);
        router.on_bytes(&peer(from), &rpcs, now);
        has_received |= drain(&mut router, now);
    }
    has_received
}

/// Returns whether there was a message.
fn drain(router: &mut Router, now: Instant) -> bool {
    let mut has_received = false;
    for _ in 0..10_000 {
        match router.poll(now) {
            Some(Action::Send { peer, connection, bytes }) => {
                assert!(!bytes.is_empty());
                router.on_sent(&peer, connection, bytes.len(), now);
            }
            Some(Action::Report(Event::Received)) => {
                while let Some(received) = router.next_received() {
                    has_received = true;
                    match received.message.data().len() % 7 {
                        0 => router.reject(&received, now),
                        author => router.accept(received, Some(&peer(author as u8)), now),
                    }
                }
            }
            Some(_) => {}
            None => return has_received,
        }
    }
    panic!("the router never rests");
}

fn assert_whole(mut rpcs: &[u8]) {
    while !rpcs.is_empty() {
        assert!(matches!(wire::next_rpc(&mut rpcs, limits::GOSSIP_RPC_BYTES), Ok(Some(_))));
    }
}

fn connection(number: u8) -> ConnectionId {
    ConnectionId::new_unchecked(number.into())
}

/// Returns scripts for [`streams`] from which a fuzzer can start.
pub fn samples() -> Vec<Vec<u8>> {
    let (mut script, mut hello, mut control) = (Vec::new(), Vec::new(), Vec::new());
    wire::write_subscription(&mut hello, true, "den");
    wire::write_knows_notes(&mut hello);
    wire::write_receipt(&mut hello, 3);
    wire::write_graft(&mut control, "den");
    write_bytes(&mut hello, 3, &std::mem::take(&mut control));
    (0..PEERS).for_each(|from| write_bytes(&mut script, RPC + u64::from(from), &hello));
    let (frame, _) = RawMessage { data: b"hello", topic: b"den", ..RawMessage::default() }.frame();
    // A long RPC, which is passed on field by field.
    let mut long = Vec::new();
    write_varint(&mut long, 2 * limits::GOSSIP_RPC_BYTES as u64);
    long.extend(&frame[1..]);
    for (tag, bytes) in [(PIECE, &frame[..]), (PIECE + 1, &frame), (PIECE + 3, &long), (OWN, b"own")] {
        write_bytes(&mut script, tag, bytes);
    }
    let ids = [message_id(b"hello"), message_id(b"unknown")];
    for note in [Note::Have, Note::Want, Note::Choke, Note::Unchoke] {
        let short = ids.iter().filter_map(|id| id.first_chunk().copied().map(u64::from_le_bytes));
        wire::write_notes(&mut control, note, "den", short);
    }
    wire::write_ihave(&mut control, "den", ids.iter());
    wire::write_iwant(&mut control, ids.iter().map(|id| &id[..]));
    wire::write_idontwant(&mut control, &ids[1]);
    wire::write_prune(&mut control, "den", Duration::from_secs(10));
    let mut rpc = Vec::new();
    write_bytes(&mut rpc, 3, &control);
    write_bytes(&mut script, RPC + 2, &rpc);
    script.extend([0, 0xff, 0x0f].repeat(3));
    vec![script]
}
