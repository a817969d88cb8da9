//! The interface of `tests/fuzz` to the reader of bencoding and KRPC, and to the client behind it.

use std::{net::SocketAddr, time::Instant};

use libp2p::identity::Keypair;

use super::{
    Event, Slot, Urgency, bencode::Value, client::Client, contacts::Contacts, krpc::Answer, limits,
    saved::NodeCache,
};
use crate::fuzzing::{texts, with_file};

/// Reads the input as one message. Then each of its lines answers a query of a put and a get: a line is a dictionary without
/// its transaction and its end.
///
/// # Panics
/// If the client does, takes a value that the key has not signed, or sends to an address that it must not use.
pub fn answers(input: &[u8]) {
    if let Some(answer) = Answer::parse(input) {
        assert!(answer.nodes.len() <= 2 * limits::MAINLINE_CLOSEST);
    }
    let Ok(signer) = Keypair::ed25519_from_bytes([7; 32]) else { unreachable!("any 32 bytes are a key") };
    let (mut client, mut now) = (Client::new([0; 20]), Instant::now());
    client.add_hosts(&[SocketAddr::from(([192, 0, 2, 1], 6881))]);
    let mut queries = Vec::new();
    for line in input.split(|byte| *byte == b'\n') {
        if queries.is_empty() {
            client.put(&signer, b"put", b"value", Urgency::Now, now);
            client.get(&Slot::of(&signer, b"get"), Urgency::Now, now);
        }
        client.step(now, &mut |query, to| {
            assert!(crate::scope::is_public(to.ip()) && to.port() != 0, "a query to {to}");
            queries.push((to, Value(query).get("t").0.to_vec()));
            true
        });
        if let Some((from, transaction)) = queries.pop() {
            client.on_datagram(from, &[line, b"1:t", &transaction, b"e"].concat(), now);
        }
        assert!(!client.events.drain(..).any(|event| matches!(event, Event::Value(..))), "a forged value");
        now += limits::MAINLINE_LATE[0] / 2;
    }
}

/// The file `peers.mainline`.
pub fn saved(input: &[u8]) -> bool {
    let mut contacts = Contacts::new([0; 20]);
    with_file("peers.mainline", input, |dir| {
        NodeCache::new(Some(&dir.join("peers")), &[], &Default::default()).load(&mut contacts, Instant::now())
    });
    let mut seeds = 0;
    contacts.for_each_seed(Instant::now(), &mut |_, _| seeds += 1);
    assert!(contacts.good().is_empty(), "a saved node has yet to answer");
    seeds > 0
}

pub fn files() -> Vec<Vec<u8>> {
    texts(&["warren mainline nodes 1\nhosts\n192.0.2.1:6881 AQEBAQEBAQEBAQEBAQEBAQEBAQE=\n"])
}

#[cfg(test)]
mod tests {
    #[test]
    fn damaged_answers_do_no_harm() {
        let lines = [
            "d1:y1:r2:ip6:-abcde1:rd2:id20:aaaaaaaaaaaaaaaaaaaa5:nodes26:bbbbbbbbbbbbbbbbbbbb-fghij5:token1:te",
            "d1:y1:r1:rd2:id20:bbbbbbbbbbbbbbbbbbbb3:seqi1e3:sig1:s5:token1:t1:v1:ve",
            "d1:y1:e1:eli204e0:e",
        ];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..300 {
            let mut input =
                (0..30).map(|_| lines[random.usize(..3)]).collect::<Vec<_>>().join("\n").into_bytes();
            for _ in 0..10 {
                let at = random.usize(..input.len());
                input[at] = random.u8(..);
            }
            super::answers(&input);
        }
    }
}
