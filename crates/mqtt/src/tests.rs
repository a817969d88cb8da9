//! The broker without sockets, in virtual time.

mod crashes;
mod restarts;
mod retained;
mod wills;

use std::time::Duration;

use proptest::{collection::vec, prelude::*, sample::Index};
use warren_model::{Content, Message, limits::TEXT_BYTES};

use crate::{Broker, Connection, Reason, Uptime, broker::RoomState, limits};

const RETAIN: u8 = 1;
const QOS_1: u8 = 2;

fn packet(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut packet = Vec::new();
    crate::packet::write(&mut packet, first, parts);
    packet
}

fn text(text: &str) -> Vec<u8> {
    [&[0, text.len() as u8], text.as_bytes()].concat()
}

/// Its packet identifier is 1.
fn publish(flags: u8, topic: &str, payload: &[u8]) -> Vec<u8> {
    packet(0x30 | flags, &[&text(topic), if flags & 6 == 0 { &[] } else { &[0, 1] }, payload])
}

fn subscribe(filter: &str) -> Vec<u8> {
    packet(0x82, &[&[0, 1], &text(filter), &[1]])
}

fn broker(series: u32) -> Broker {
    let mut broker = Broker::new(Vec::new(), 256 * 1024, series);
    broker.room_state = RoomState::Open;
    broker
}

/// One turn: what the client gets after these bytes.
fn talk(broker: &mut Broker, client: &mut Connection, bytes: &[u8]) -> Result<Vec<u8>, Reason> {
    broker.begin_turn(broker.now, 0);
    client.input.extend(bytes);
    broker.receive(client).inspect_err(|reason| broker.close(client, *reason))?;
    broker.send(client);
    Ok(std::mem::take(&mut client.output))
}

/// The CONNECT of a session that lasts.
fn hello(name: &str) -> Vec<u8> {
    packet(0x10, &[&text("MQTT"), &[4, 0, 0, 0], &text(name)])
}

/// That of MQTT 5: a keep alive of 10 s, a session of 60 s, and a will after 5 s.
fn hello_with_will() -> Vec<u8> {
    let (session, will) = ([5, 0x11, 0, 0, 0, 60], [5, 0x18, 0, 0, 0, 5]);
    packet(0x10, &[&text("MQTT"), &[5, 4, 0, 10], &session, &text("w"), &will, &text("t"), &text("gone")])
}

fn connect(broker: &mut Broker, packets: &[Vec<u8>]) -> Connection {
    let mut client = Connection::default();
    talk(broker, &mut client, &packets.concat()).expect("a session");
    client
}

/// The room takes the next envelope.
fn store(broker: &mut Broker, time_ms: u64) -> Message {
    let content = Content::Data(broker.outbox.next(broker.commits.latest_released()).expect("an envelope"));
    broker.outbox.on_stored(broker.now);
    envelope(content, time_ms)
}

fn envelope(content: Content, time_ms: u64) -> Message {
    Message {
        room: "den".parse().expect("a room"),
        author: None,
        nick: None,
        content,
        time_ms,
        id: [0; 32],
        links: None,
        taken_ms: None,
        ids: None,
    }
}

/// Envelopes of another node: the payload of each is its number, and so is its time.
fn envelopes<const N: usize>(flags: u8) -> [Message; N] {
    let mut far = broker(2);
    std::array::from_fn(|n| {
        connect(&mut far, &[hello("p"), publish(flags, "t", &[n as u8])]);
        store(&mut far, n as u64)
    })
}

fn numbers(numbers: &[u8]) -> Result<Vec<u8>, Reason> {
    Ok(numbers.iter().flat_map(|n| publish(0, "t", &[*n])).collect())
}

#[test]
fn a_stream_shares_envelopes_although_it_waits_for_each_receipt() {
    let broker = &mut broker(1);
    broker.outbox.may_linger = true;
    let (client, receipt) = (&mut connect(broker, &[hello("a")]), Ok(vec![0x40, 2, 0, 1]));
    assert_eq!(talk(broker, client, &publish(QOS_1, "t", b"lone")), Ok(vec![]));
    store(broker, 0);
    assert_eq!(talk(broker, client, &[]), receipt);
    for _ in 0..3 {
        assert_eq!(talk(broker, client, &publish(QOS_1, "t", b"x")), receipt);
        assert!(broker.outbox.next(0).is_none() && !broker.is_drained());
    }
    assert!(broker.prepare_sleep() == Some(Uptime(1)));
    broker.begin_turn(Uptime(1), 0);
    assert_eq!(store(broker, 1).content.messages(), 3);
}

#[test]
fn nothing_lingers_that_is_retained_or_has_to_be_synced() {
    for (flags, may_linger) in [(QOS_1 | RETAIN, true), (QOS_1, false)] {
        let broker = &mut broker(1);
        broker.outbox.may_linger = may_linger;
        let client = &mut connect(broker, &[hello("a"), publish(0, "t", b"first")]);
        store(broker, 0);
        assert_eq!(talk(broker, client, &publish(flags, "t", b"x")), Ok(vec![]));
        assert_eq!(store(broker, 0).content.messages(), 1);
    }
}

#[test]
fn a_receipt_waits_for_the_room_and_a_repeat_at_qos_2_is_published_once() {
    let broker = &mut broker(1);
    let client = &mut connect(broker, &[hello("a")]);
    let twice = [publish(4, "t", b"x"), publish(4 | 8, "t", b"x")].concat();
    assert_eq!(talk(broker, client, &twice), Ok(vec![]));
    assert_eq!(store(broker, 0).content.data().expect("data").bytes, b"x");
    assert_eq!(talk(broker, client, &[]), Ok([0x50, 2, 0, 1].repeat(2)));
    assert_eq!(talk(broker, client, &[0x62, 2, 0, 1]), Ok(vec![0x70, 2, 0, 1]));
}

#[test]
fn a_session_gets_again_what_it_did_not_acknowledge() {
    let broker = &mut broker(1);
    let first = &mut connect(broker, &[hello("a"), subscribe("t"), publish(QOS_1, "t", b"x")]);
    let again = [vec![0x20, 2, 1, 0], publish(QOS_1 | 8, "t", b"x")].concat();
    assert_eq!(
        talk(broker, &mut Connection::default(), &[hello("a"), vec![0x40, 2, 0, 1]].concat()),
        Ok(again)
    );
    assert_eq!(talk(broker, first, &[]), Err(Reason::TakenOver));
    assert_eq!(talk(broker, &mut Connection::default(), &hello("a")), Ok(vec![0x20, 2, 1, 0]));
}

#[test]
fn a_silent_client_leaves_its_will_after_the_delay() {
    let broker = &mut broker(1);
    let heir = &mut connect(broker, &[hello("a"), subscribe("t")]);
    let client = &mut connect(broker, &[hello_with_will()]);
    broker.now = Uptime(15_000);
    assert_eq!(talk(broker, client, &[]), Err(Reason::Silent));
    for (due, got) in [(20_000, publish(0, "t", b"gone")), (75_000, vec![])] {
        broker.now = broker.prepare_sleep().expect("a timeout");
        assert_eq!((broker.now.0, talk(broker, heir, &[])), (due, Ok(got)));
    }
    assert!(broker.prepare_sleep().is_none());
}

#[test]
fn an_old_command_is_not_carried_out_again() {
    let (broker, envelopes) = (&mut broker(1), envelopes::<3>(0));
    let client = &mut connect(broker, &[hello("a"), subscribe("#")]);
    broker.retain_and_notify_subscribers(&envelopes[0], 0, Duration::ZERO);
    envelopes[1..].iter().for_each(|envelope| {
        broker.distribute_to_all_subscribers(envelope, envelope.time_ms, Duration::ZERO);
    });
    assert_eq!(talk(broker, client, &[]), numbers(&[1, 2]));
}

#[test]
fn the_later_retained_value_counts() {
    let (broker, envelopes) = (&mut broker(1), envelopes::<4>(RETAIN));
    let client = &mut connect(broker, &[hello("a"), publish(RETAIN, "t", &[9])]);
    let own = store(broker, 2);
    for (message, last) in [(&envelopes[0], 9), (&own, 9), (&envelopes[1], 9), (&envelopes[3], 3)] {
        broker.retain_and_notify_subscribers(message, message.time_ms, Duration::ZERO);
        let got = talk(broker, client, &subscribe("t")).expect("an answer");
        assert!(got.ends_with(&publish(RETAIN, "t", &[last])), "{got:?}");
    }
}

#[test]
fn the_largest_packet_fits_into_an_envelope() {
    let (broker, largest) = (&mut broker(1), publish(0, "t", &[0; limits::MQTT_PACKET_BYTES - 6]));
    assert_eq!(largest.len(), limits::MQTT_PACKET_BYTES);
    connect(broker, &[hello("a"), largest, publish(0, "t", b"").repeat(9)]);
    assert!(store(broker, 0).content.size() <= TEXT_BYTES);
}

#[test]
fn a_bad_packet_ends_its_connection() {
    let many = |end: &str| (0..100_000).flat_map(|n| subscribe(&format!("{n}/{end}"))).collect();
    for (bytes, reason) in [
        (vec![0x82, 0xff, 0xff, 0xff, 0x7f], Reason::TooLarge),
        (vec![0x30, 0xff, 0xff, 0xff, 0xff], Reason::Malformed),
        (publish(6, "t", b""), Reason::Malformed),
        (publish(0, "t/#", b""), Reason::Topic),
        (publish(0, "\u{ffff}", b""), Reason::Topic),
        (publish(0, "$batch", b""), Reason::Topic),
        (hello("again"), Reason::Protocol),
        (many("x"), Reason::Quota),
        (many("#"), Reason::Quota),
    ] {
        let broker = &mut broker(1);
        let client = &mut connect(broker, &[hello("a")]);
        assert_eq!(talk(broker, client, &bytes), Err(reason));
    }
}

#[test]
fn subscribers_end_on_the_value_that_is_retained() {
    let (broker, [older]) = (&mut broker(1), envelopes(RETAIN));
    let client = &mut connect(broker, &[hello("a"), subscribe("t"), publish(RETAIN, "t", &[9])]);
    broker.distribute_to_all_subscribers(&older, older.time_ms, Duration::ZERO);
    assert_eq!(talk(broker, client, &[]), numbers(&[]), "it has got 9 already");
    let own = store(broker, 1_000_000);
    broker.distribute_to_all_subscribers(&own, 1, Duration::ZERO);
    broker.distribute_to_all_subscribers(&older, 3, Duration::ZERO);
    assert_eq!(talk(broker, client, &[]), numbers(&[0]), "the room's rank counts, and not the time");
}

#[test]
fn a_value_that_was_loaded_early_keeps_its_place_in_its_series() {
    let (broker, envelopes) = (&mut broker(1), envelopes::<3>(RETAIN));
    let client = &mut connect(broker, &[hello("a"), subscribe("t")]);
    broker.retain_silently(&envelopes[2], 2, Duration::ZERO);
    envelopes.iter().for_each(|envelope| {
        broker.distribute_to_all_subscribers(envelope, envelope.time_ms, Duration::ZERO);
    });
    assert_eq!(talk(broker, client, &[]), numbers(&[0, 1, 2]));
}

#[test]
fn a_subscriber_cannot_hold_publishers_longer_by_reconnecting() {
    let broker = &mut broker(1);
    let first = &mut connect(broker, &[hello("a"), subscribe("t")]);
    for _ in 0..20 {
        talk(broker, first, &publish(QOS_1, "t", &[0; 15_000])).expect("a connection");
        store(broker, 0);
    }
    broker.congested_until = first.congested_until;
    let second = connect(broker, &[hello("a")]);
    assert!(first.congested_until.is_some() && second.congested_until == first.congested_until);
    assert_eq!(talk(broker, first, &[]), Err(Reason::TakenOver));
    broker.congested_until = None;
    let third = &mut connect(broker, &[hello("a")]);
    assert!(third.congested_until.is_none() && third.is_slow);
    broker.now = broker.now.after(limits::MQTT_IMPATIENT);
    for id in 1..=20 {
        talk(broker, third, &[0x40, 2, 0, id]).expect("a connection");
    }
    assert!(!third.is_slow, "it has caught up");
}

#[test]
fn a_takeover_waits_for_held_packets() {
    let broker = &mut broker(1);
    let subscriber = &mut connect(broker, &[hello("a"), subscribe("t")]);
    broker.congested_until = Some(Uptime(500));
    let [first, second] = &mut [0, 1].map(|n| connect(broker, &[hello("p"), publish(0, "t", &[n])]));
    broker.congested_until = None;
    assert_eq!((talk(broker, first, &[]), talk(broker, second, &[])), (Ok(vec![]), Ok(vec![])));
    assert_eq!(talk(broker, first, &[0xe0, 0]), Err(Reason::Closed));
    assert_eq!(talk(broker, second, &[]), Ok(vec![0x20, 2, 1, 0]));
    assert_eq!(talk(broker, subscriber, &[]), numbers(&[0, 1]));
}

#[test]
fn expired_values_make_way_and_an_update_that_does_not_fit_leaves_the_old_value() {
    let broker = &mut Broker::new(Vec::new(), 1000, 1);
    broker.room_state = RoomState::Open;
    connect(broker, &[hello_with_will(), packet(0x31, &[&text("e"), &[5, 2, 0, 0, 0, 1], b"x"])]);
    broker.now = Uptime(1000);
    let small = publish(RETAIN, "t", b"old");
    let client = &mut connect(broker, &[hello("a"), small.clone()]);
    assert!(talk(broker, client, &subscribe("#")).is_ok_and(|got| got.ends_with(&small)));
    assert_eq!(talk(broker, client, &publish(RETAIN, "t", &[0; 2000])), Ok(publish(0, "t", &[0; 2000])));
    assert!(talk(broker, client, &subscribe("#")).is_ok_and(|got| got.ends_with(&small)));
}

#[test]
fn a_flood_of_retained_topics_leaves_room_for_a_sensor_in_any_budget() {
    for budget in [256 << 10, 3 << 20] {
        let broker = &mut Broker::new(Vec::new(), budget, 1);
        broker.room_state = RoomState::Open;
        let flood = &mut connect(broker, &[hello("flood")]);
        for number in 0..budget / 700 {
            talk(broker, flood, &publish(RETAIN, &format!("junk/{number}"), b"x")).expect("taken");
            store(broker, 1);
        }
        let value = publish(RETAIN, "t", b"21");
        let sensor = &mut connect(broker, &[hello("sensor"), value.clone()]);
        assert!(talk(broker, sensor, &subscribe("t")).is_ok_and(|got| got.ends_with(&value)), "{budget}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    /// Whatever is accepted can be sent to the room: otherwise the outbox would be stuck.
    #[test]
    fn damaged_packets_harm_no_other_client(damage in vec(any::<(Index, u8)>(), 0..4), chunk in 1..40_usize) {
        let properties = [12, 2, 0, 0, 0, 9, 0x26, 0, 1, b'k', 0, 1, b'v'];
        let mut bytes = [
            hello_with_will(),
            packet(0x82, &[&[0, 1, 2, 0x0b, 7], &text("+/#"), &[0x0a]]),
            packet(0x35, &[&text("t/u"), &[0, 1], &properties, b"x"]),
            vec![0x50, 2, 0, 1, 0x62, 2, 0, 1, 0xe0, 2, 4, 0],
        ]
        .concat();
        damage.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
        let (broker, client) = (&mut broker(1), &mut Connection::default());
        let honest = &mut connect(broker, &[hello("honest"), subscribe("#")]);
        let end = bytes.chunks(chunk).find_map(|bytes| talk(broker, client, bytes).err());
        prop_assert!(!damage.is_empty() || end == Some(Reason::Closed));
        while !broker.outbox.is_empty() {
            store(broker, 0);
        }
        let own = publish(0, "t", b"still");
        prop_assert!(talk(broker, honest, &own).is_ok_and(|got| got.ends_with(&own)));
    }
}
