//! What `tests/fuzz` puts into the files of hubs and leaves, and into their streams.

use prost::Message;
use warren_model::{Subject, leaf};
use warren_net::internal::fuzzing::{key, round_trip};
use warren_rooms::{BridgedMessage, FarEnd};

use super::{
    Registry, Uplink,
    link::Link,
    registry::{NameUse, hash_of},
    wire::{Frame, Greeting},
};

pub fn file(input: &[u8]) -> bool {
    round_trip(input, &|bytes| {
        let (mut registry, mut uplink) = (Registry::default(), Uplink::default());
        let text = registry.read(bytes).then(|| registry.text());
        text.or(uplink.read(bytes).then(|| uplink.text())).map(String::into_bytes)
    })
}

pub fn files() -> Vec<Vec<u8>> {
    let (hash, peer) = (hash_of(b"seed"), key(1).public().to_peer_id());
    let leaves = format!(
        "warren leaves 1\ninvitation den 3fa2c01b sensor open {hash} 9\nleaf den 3fa2c01b sensor attic {peer} 0.6 7\n"
    );
    vec![
        leaves.into(),
        b"warren hub 1\nname attic\nhistory on\nremoval AAAAAAAAAAAAAAAAAAAAAA\nnaming AAAA\nformer 3fa2c01b\n".into(),
    ]
}

/// Reads the input as a greeting and as a frame of a leaf, which must not get a reading past its own name.
pub fn stream(input: &[u8]) -> bool {
    let mut registry = Registry::default();
    registry.read(&files()[0]);
    let admit = |greeting| {
        registry.admit(key(2).public().to_peer_id(), &greeting, 0, &mut |_| NameUse::Unused).ok().flatten()
    };
    let is_enrolled = Greeting::decode(input).ok().and_then(admit).is_some();
    assert!(Registry::default().read(registry.text().as_bytes()), "an enrolment spoils the file");
    let (Ok(frame), Ok(room)) = (Frame::decode(input), "den".parse()) else { return is_enrolled };
    let mut link = Link::new(FarEnd::leaf(room, 0, "attic"), 0, async_channel::bounded(1).0, 0, 0);
    let messages: Vec<_> =
        frame.messages.into_iter().map_while(|message| link.convert_for_room(message)).collect();
    for message in &messages {
        // The hub checks the voucher of a setting later.
        let scopes: &[&str] = if message.voucher.is_some() { &["all", "to/attic"] } else { &["attic"] };
        assert!(
            scopes.contains(&leaf::scope(&message.subject))
                && message.subject.parse::<Subject>().is_ok()
                && (message.large.is_empty() || message.voucher.is_some())
        );
    }
    is_enrolled || !messages.is_empty()
}

pub fn streams() -> Vec<Vec<u8>> {
    let greeting = Greeting {
        name: "cellar".into(),
        seed: b"seed".into(),
        version: "0.6".into(),
        ..Greeting::default()
    };
    let message = BridgedMessage {
        subject: "/temp".into(),
        bytes: b"21.5".into(),
        end: 1,
        ..BridgedMessage::default()
    };
    vec![
        greeting.encode_to_vec(),
        Frame { messages: vec![message, BridgedMessage::gap(2, 3)], ..Frame::default() }.encode_to_vec(),
    ]
}
