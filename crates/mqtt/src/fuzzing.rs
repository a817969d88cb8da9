//! What `tests/fuzz` sends to the broker: the packets of several clients, and the envelopes of another member.

pub mod files;

use std::time::Duration;

use warren_base::protobuf::{Fields, Value, write_bytes};
use warren_model::{Content, Data, Message, Timestamp, cursor::Cursor, limits::TEXT_BYTES, series::BATCH};
use warren_net::internal::fuzzing::{parsed, peer};

use crate::{
    Uptime,
    broker::{Broker, RoomState},
    connection::Connection,
    limits, packet,
};

/// Added to a client, these are the tags of a script.
const SENT: u64 = 0;
const REPEATED: u64 = 4;
const ENVELOPE: u64 = 8;
const RESTART: u64 = 12;

/// Runs a script of protobuf fields. Bytes are what a client sends once or many times, or the subject, bytes and series of an
/// envelope. A number is a time.
///
/// # Panics
/// If a client gets a malformed packet, the room gets an envelope that it would refuse, or stored sessions do not open.
pub fn clients(script: &[u8]) -> bool {
    play(script).1
}

/// Returns the broker after the script, and whether it has delivered a message.
fn play(script: &[u8]) -> (Broker, bool) {
    let (mut broker, mut clients) = start();
    let mut has_delivered = false;
    for (tag, value) in Fields(script).take(100) {
        let (input, mut now) = (&mut clients[tag as usize % 4].input, broker.now);
        match (tag & 12, value) {
            (_, Value::Number(time)) => now = now.after(Duration::from_millis(time % 1_000_000)),
            (SENT, Value::Bytes(bytes)) => input.extend(bytes),
            (REPEATED, Value::Bytes(bytes)) => input.extend(bytes[..bytes.len().min(200)].repeat(100)),
            (ENVELOPE, Value::Bytes(bytes)) => {
                let [subject, bytes, series] = [1, 2, 3].map(|tag| Fields(bytes).bytes(tag).to_vec());
                let Ok(subject) = String::from_utf8_lossy(&subject).parse() else { continue };
                let data = Data { subject, bytes, is_retained: tag & 1 == 1, series };
                broker.distribute_to_all_subscribers(
                    &message(data, 2, now),
                    now.0,
                    Duration::from_secs((tag & 2) * 1000),
                );
            }
            _ => {
                let (room, cursor) = (parsed("den"), Cursor::new(Timestamp::default()));
                let record = broker.sessions_record(&room, &cursor, limits::MQTT_STORED_BYTES[0]);
                (broker, clients) = start();
                assert!(record.is_none_or(|record| broker.restore(&room, &record).is_ok()));
            }
        }
        broker.begin_turn(now, now.0);
        for client in &mut clients {
            if let Err(reason) = broker.receive(client) {
                broker.close(client, reason);
                *client = Connection::new(None, now);
            }
        }
        while !broker.outbox.is_empty() {
            let Some(data) = broker.outbox.next(0) else { panic!("the outbox is stuck") };
            let own = message(data, 1, now);
            assert!(own.content.size() <= TEXT_BYTES);
            broker.outbox.on_stored(broker.now);
            broker.distribute_to_all_subscribers(&own, now.0, Duration::ZERO);
        }
        for client in &mut clients {
            broker.send(client);
            has_delivered |= has_publish(&std::mem::take(&mut client.output), client.is_v5);
        }
        broker.prepare_sleep();
    }
    (broker, has_delivered)
}

fn start() -> (Broker, [Connection; 4]) {
    let mut broker = Broker::new(Vec::new(), 16 * 1024, 1);
    broker.room_state = RoomState::Open;
    (broker, std::array::from_fn(|_| Connection::new(None, Uptime(0))))
}

fn message(data: Data, author: u8, now: Uptime) -> Message {
    let (room, author, nick) = (parsed("den"), Some(peer(author)), Some(parsed("ada")));
    Message {
        room,
        author,
        nick,
        content: Content::Data(data),
        time_ms: now.0,
        id: [0; 32],
        links: None,
        taken_ms: None,
        ids: None,
    }
}

/// Reads what a client gets.
fn has_publish(mut output: &[u8], is_v5: bool) -> bool {
    let mut has_one = false;
    while let Some(first) = output.first() {
        let Ok(Some((mut body, length, missing))) = packet::frame(output) else { panic!("a cut packet") };
        if first & 0xf0 == packet::PUBLISH {
            assert!(body.text().is_ok_and(|topic| !topic.is_empty() && !packet::has_wildcard(topic)));
            assert!(first & 6 == 0 || body.id().is_ok());
            // Any number of subscription identifiers is valid, which only a server sends.
            assert!(!is_v5 || !body.0.is_empty());
            has_one = true;
        }
        output = &output[length + missing..];
    }
    has_one
}

/// A subscriber and a publisher of each version.
pub fn samples() -> Vec<Vec<u8>> {
    let sample = |(name, level): (&str, u8)| {
        let text = |text: &str| [&[0, text.len() as u8], text.as_bytes()].concat();
        let properties =
            |bytes: &[u8]| if level == 5 { [&[bytes.len() as u8], bytes].concat() } else { Vec::new() };
        let (head, session) = ([text(name), vec![level, 4, 0, 60]].concat(), properties(b"\x11\0\0\0\x3c"));
        let will = [properties(b"\x18\0\0\0\x05"), text("a/will"), text("gone")].concat();
        let of_publish = properties(b"\x02\0\0\0\x09\x26\0\x01k\0\x01v\x08\0\x01r");
        let packets: [(u64, u8, &[&[u8]]); 9] = [
            (0, 0x10, &[&head, &session, &text("s"), &will]),
            (0, 0x82, &[&[0, 1], &properties(b"\x0b\x07"), &text("+/#"), &[2], &text("$SYS/#"), &[0]]),
            (1, 0x10, &[&head, &session, &text("p"), &will]),
            (1, 0x35, &[&text("a/b"), &[0, 1], &of_publish, b"21"]),
            (1, 0x62, &[&[0, 1]]),
            (0, 0x50, &[&[0, 1]]),
            (REPEATED + 1, 0x30, &[&text("a/c"), &properties(b""), b"x"]),
            (0, 0xa2, &[&[0, 2], &properties(b""), &text("$SYS/#")]),
            (1, 0xe0, &[]),
        ];
        let (mut script, mut envelope) = (Vec::new(), Vec::new());
        for (tag, first, parts) in packets {
            let mut bytes = Vec::new();
            packet::write(&mut bytes, first, parts);
            write_bytes(&mut script, SENT + tag, &bytes);
        }
        for (tag, bytes) in (1..).zip([BATCH.as_bytes(), b"\x01\0\x03\0\0\0\x01a/dx", &[2; 9]]) {
            write_bytes(&mut envelope, tag, bytes);
        }
        write_bytes(&mut script, ENVELOPE, &envelope);
        script.extend([0, 0xff, 0x7f]);
        write_bytes(&mut script, RESTART, &[]);
        script
    };
    [("MQIsdp", 3), ("MQTT", 4), ("MQTT", 5)].map(sample).into()
}
