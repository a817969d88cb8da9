//! What `tests/fuzz` says in a room, as a member whose signatures are valid.

pub mod stored;

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use libp2p::identity::Keypair;
use warren_base::protobuf::{Fields, Value, write_bytes};
use warren_gossip::internal::{message_id, spans::SequenceNumber};
use warren_model::{
    Content, Data, MessageRef, Timestamp,
    batch::{Batch, Origin},
    envelope::{
        self, Body, Envelope, Header,
        links::{Change, Draft},
        marks,
    },
    large::{ATTACHMENT, Large},
    limits::{PRESENCE_ADDRESSES, TEXT_BYTES},
};
use warren_net::internal::fuzzing::{key, parsed, peer};

use crate::order::{Neighbours, Order};
pub use crate::outbox::fuzzing as outbox;

const START_MS: u64 = 1_790_000_000_000;

static AUTHOR: LazyLock<Keypair> = LazyLock::new(|| key(1));

/// Runs a script of protobuf fields. Bytes are the content of an envelope, which then is put in order, and a number is a time.
///
/// # Panics
/// If an envelope changes when it is sealed again, has more than its bytes, or is held for ever.
pub fn envelopes(script: &[u8]) -> bool {
    let mut now = Instant::now();
    let mut is_taken = false;
    let mut order = Order::new(0, now);
    for (tag, value) in Fields(script) {
        match value {
            Value::Number(time) => now += Duration::from_millis(time % 100_000),
            Value::Bytes(content) => {
                let mut data = Vec::new();
                write_bytes(&mut data, 1, content);
                write_bytes(&mut data, 2, &[0; 64]);
                let Ok(unverified) = envelope::read(&data) else { continue };
                assert!(unverified.missing().len() <= PRESENCE_ADDRESSES);
                let envelope = unverified.trust();
                check(&envelope, content.len());
                assert!(envelope.header.replacements().concat().len() < content.len());
                let origin = [Origin::Gossip, Origin::Recovered, Origin::Earlier][tag as usize % 3];
                let endings = envelope.header.endings.clone();
                let batch = Batch::new(envelope, message_id(&data), origin);
                assert!(crate::endings::goodbyes(&batch, &endings).iter().all(|batch| batch.is_goodbye));
                order.replace(&batch);
                order.push(batch, true, now);
                is_taken = true;
            }
        }
        let peers = if tag & 4 == 0 { vec![peer(2)] } else { Vec::new() };
        order.poll(&Neighbours { peers, is_exchanging: false, holders: None }, now);
        if tag & 8 != 0 {
            order.on_compared(Timestamp::END, now);
        }
        while order.next_appended().is_some() {}
    }
    order.end(now);
    while order.next_appended().is_some() {}
    assert_eq!(order.bytes(), 0);
    is_taken
}

fn check(Envelope { room, nick, time, header, body, .. }: &Envelope, size: usize) {
    let place = header.place;
    if let Body::Said(content) = body {
        assert!((1..size).contains(&(content.messages() as usize)));
        if let Some(batch) = content.batch() {
            assert!(batch.values().map(|value| value.size()).sum::<usize>() <= size);
        }
        if let Some(large) = content.attachment() {
            let name = warren_model::file_name::safe(&large.name);
            assert!(!name.contains(['/', '\0']) && !matches!(&*name, "" | "." | ".."), "{name:?}");
        }
    }
    let data =
        envelope::seal_with_header(&AUTHOR, room, nick, (*time, &place.into()), body).unwrap_or_default();
    match envelope::read(&data) {
        Ok(again) => assert_eq!((again.header().place, &again.trust().body), (place, body)),
        Err(e) => assert!(data.len() > TEXT_BYTES, "{e}"),
    }
}

/// An envelope of each kind, and all of them with a gap.
pub fn samples() -> Vec<Vec<u8>> {
    let room = &parsed("den");
    let nick = &parsed("ada");
    let text = Content::Text("hello".into());
    let value = Content::Data(Data::new(parsed("a/b"), b"21".to_vec(), false));
    let large =
        Large { size: 1 << 20, hash: [1; 32], media_type: "a/b".into(), name: "c.d".into(), key: None };
    let mut said = vec![Content::Data(Data::new(parsed(ATTACHMENT), large.to_bytes(), false))];
    for content in [text, value] {
        said.extend(Content::batch_of(&mut [&content, &content].into_iter(), 2).map(|(batch, _)| batch));
        said.push(content);
    }
    let here = Body::Here(vec![parsed("/ip4/192.0.2.1/tcp/1")], vec![1]);
    let time = |number: u32| Timestamp::from_ms(START_MS + 10 + u64::from(number));
    let bodies = said.into_iter().map(Body::Said).chain([here, Body::Gone]);
    let sealed = (0..).step_by(2).zip(bodies).map(|(number, body)| {
        let place = SequenceNumber { run: (START_MS + 5) << 16, number };
        envelope::seal_with_header(
            &AUTHOR,
            room,
            nick,
            (time(number), &Header { is_broker: true, ..place.into() }),
            &body,
        )
    });
    let mark = marks::seal(&AUTHOR, (room, nick, time(0)), &Default::default(), marks::MISSING, &[peer(2)]);
    let step = |data: Vec<u8>| {
        let mut step = vec![0, 100];
        write_bytes(&mut step, 3, Fields(&data).bytes(1));
        step
    };
    let mut samples: Vec<_> =
        sealed.chain([mark]).flatten().chain(linked_samples(time(0))).map(step).collect();
    samples.push(samples.concat());
    samples
}

/// A reply, its edit and its deletion, each followed by the replacements that it carries.
fn linked_samples(time: Timestamp) -> Vec<Vec<u8>> {
    let seal = |Envelope { room, nick, time, header, body, .. }: &Envelope| {
        envelope::seal_with_header(&AUTHOR, room, nick, (*time, header), body)
    };
    let mut first = Envelope {
        author: peer(1),
        room: parsed("den"),
        nick: parsed("ada"),
        time,
        header: Header::default(),
        body: Body::text("hi"),
    };
    let message = MessageRef { id: [7; _], time_ms: time.ms() };
    let mut samples = Vec::new();
    let mut draft = Draft::Reply(message);
    for (number, text) in (20..).zip([Some("ho".into()), None, None]) {
        let mut header = Header::from(SequenceNumber { run: time.bits(), number });
        header.links = draft.encode(time, &header, &seal).unwrap_or_default();
        first.header = header;
        let data = seal(&first).unwrap_or_default();
        let carried = first.header.replacements();
        let Ok(current) = envelope::read(carried.first().unwrap_or(&&data[..])) else { break };
        draft = Draft::Correction(Box::new(Change { message, envelope: current.trust(), text }));
        samples.push(data);
        samples.extend(carried.into_iter().map(<[u8]>::to_vec));
    }
    samples
}
