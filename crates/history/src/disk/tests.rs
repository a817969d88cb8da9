use std::sync::Arc;

use super::*;

type Stored = (Room, Arc<[u8]>);

fn message(n: usize) -> Stored {
    (format!("room{}", n % 2).parse().expect("a room"), format!("message {n}").into_bytes().into())
}

/// The number of damaged bytes of a file, and its messages.
fn decoded(bytes: &[u8]) -> (usize, Vec<Stored>) {
    let mut messages = Vec::new();
    let damaged = decode(bytes, &mut |room, data| messages.push((room, data.into())));
    (damaged, messages)
}

#[test]
fn a_flipped_byte_costs_one_message_or_what_follows_and_never_the_start() {
    let bytes = encode(&(0..4).map(message).collect::<Vec<_>>());
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x41;
        let (lost, messages) = decoded(&damaged);
        assert!(lost > 0, "{at}");
        assert!(messages.len() < 4 && messages.iter().all(|known| (0..4).any(|n| message(n) == *known)));
    }
    let size = encode(&[message(0)]).len() - MAGIC.len();
    let mut damaged = bytes.clone();
    damaged[MAGIC.len() + size + 20] ^= 1;
    let (lost, messages) = decoded(&damaged);
    assert_eq!((lost, messages.len()), (size, 3), "the others are served");
    for length in 0..bytes.len() {
        assert!(decoded(&bytes[..length]).1.len() < 4);
    }
}
