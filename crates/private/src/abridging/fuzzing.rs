//! What `tests/fuzz` sends over a link, as a member of a public and of a private room.

use std::sync::{Arc, LazyLock};

use libp2p::identity::Keypair;
use warren_base::protobuf::write_bytes;
use warren_gossip::internal::{
    link::fuzzing::{Pair, acknowledged, published},
    spans::SequenceNumber,
};
use warren_model::{
    Content, Data, Timestamp,
    abridging::Envelopes,
    envelope::{self, Body, Header},
};
use warren_net::internal::fuzzing::{key, parsed};

use super::{ENVELOPE_TAG, Epoch};

pub(super) static EPOCH: LazyLock<Arc<Epoch>> = LazyLock::new(|| epoch(1));

/// Reads the input as a stream with records, and sends it as the data of a message.
///
/// # Panics
/// See [`Pair::carry`] and [`Pair::read`].
pub fn records(input: &[u8]) -> bool {
    let rpc = published("den", input);
    members().carry(&rpc) != rpc || members().read(input) > 0
}

pub fn samples() -> Vec<Vec<u8>> {
    let (mut rpcs, mut samples) = (acknowledged("den", &[1; 16]), Vec::new());
    for (number, body) in (0..).zip([Body::text("hello"), reading(1, b"20.5"), Body::Gone]) {
        let envelope = signed(&key(1), number, &body);
        rpcs.extend([published("den", &envelope), framed(number, &envelope)].concat());
        samples.push(envelope);
    }
    samples.push(members().carry(&rpcs));
    samples
}

pub(super) fn epoch(seed: u8) -> Arc<Epoch> {
    Arc::new(Epoch::new(&[seed; 32]).unwrap_or_else(|_| unreachable!("any 32 bytes are a key")))
}

pub(super) fn members() -> Pair {
    let mut pair = Pair::new();
    pair.subscribe("den", Arc::new(Envelopes), Some(Arc::new(Envelopes)));
    pair.subscribe(EPOCH.topic().as_str(), EPOCH.clone(), Some(EPOCH.clone()));
    pair
}

/// As the MQTT broker sends it.
pub(super) fn reading(number: u32, value: &[u8]) -> Body {
    let (subject, series) =
        (parsed("cabin/sensor/temp/state"), [&[9; 4][..], &number.to_be_bytes(), &[0]].concat());
    Body::Said(Content::Data(Data { subject, bytes: value.to_vec(), is_retained: false, series }))
}

/// The envelope of an author's message with this number.
pub(super) fn signed(author: &Keypair, number: u32, body: &Body) -> Vec<u8> {
    let header = Header { place: SequenceNumber { run: time(0).bits(), number }, ..Header::default() };
    envelope::seal_with_header(author, EPOCH.topic(), &parsed("ada"), (time(number), &header), body)
        .unwrap_or_default()
}

/// The RPC that carries an envelope in the private room.
pub(super) fn framed(number: u32, envelope: &[u8]) -> Vec<u8> {
    let mut message = Vec::new();
    write_bytes(&mut message, ENVELOPE_TAG, envelope);
    published(EPOCH.topic().as_str(), &EPOCH.seal(time(number), true, &message).unwrap_or_default())
}

fn time(number: u32) -> Timestamp {
    Timestamp::from_ms(1_790_000_000_000 + 1000 * u64::from(number))
}
