//! Many retained values, deletions, and what is too large.

use warren_model::Subject;

use super::*;
use crate::losses::Loss;

fn roomy() -> Broker {
    let mut broker = Broker::new(Vec::new(), 12 << 20, 1);
    broker.room_state = RoomState::Open;
    broker
}

fn hello_v5() -> Vec<u8> {
    packet(0x10, &[&text("MQTT"), &[5, 2, 0, 0, 0], &text("five")])
}

/// The first byte and the body of each packet.
fn packets(mut bytes: &[u8]) -> Vec<(u8, &[u8])> {
    let next = || {
        let (body, length, _) = crate::packet::frame(bytes).expect("a packet")?;
        Some((bytes.split_off(..length)?[0], body.0))
    };
    std::iter::from_fn(next).collect()
}

/// The topics that a client gets at QoS 1 until nothing more comes. It acknowledges each.
fn topics(broker: &mut Broker, client: &mut Connection, mut input: Vec<u8>) -> Vec<String> {
    let mut topics = Vec::new();
    loop {
        let output = talk(broker, client, &std::mem::take(&mut input)).expect("a connection");
        if output.is_empty() && broker.turn_work == 0 {
            return topics;
        }
        for (_, body) in packets(&output).into_iter().filter(|(first, _)| first & 0xf6 == 0x32) {
            let (topic, rest) = body[2..].split_at(body[1].into());
            topics.push(String::from_utf8_lossy(topic).into_owned());
            input.extend([0x40, 2, rest[0], rest[1]]);
        }
    }
}

#[test]
fn one_connection_retains_a_house_and_each_subscription_gets_all_of_it() {
    let broker = &mut roomy();
    let bridge = &mut connect(broker, &[hello("bridge")]);
    let all: Vec<_> = (0..2500).map(|n| format!("ha/{n:04}")).collect();
    for topic in &all {
        talk(broker, bridge, &publish(RETAIN | QOS_1, topic, &[7; 2048])).expect("a connection");
        store(broker, 1);
    }
    let singles: Vec<u8> = all.iter().flat_map(|topic| subscribe(topic)).collect();
    for (name, input) in
        [("a", subscribe("#")), ("b", subscribe("ha/#")), ("c", subscribe("+/+")), ("d", singles)]
    {
        let client = &mut connect(broker, &[hello(name)]);
        assert!(topics(broker, client, input) == all, "{name}");
    }
}

#[test]
fn a_later_message_follows_the_retained_values_and_replaces_its_own() {
    let broker = &mut roomy();
    let bridge = &mut connect(broker, &[hello("bridge")]);
    for topic in ["a", "a/b", "a/c", "ab"] {
        talk(broker, bridge, &publish(RETAIN | QOS_1, topic, &[7; 16_300])).expect("a connection");
    }
    let client = &mut connect(broker, &[hello("a")]);
    client.input = subscribe("a/#");
    broker.receive(client).expect("a connection");
    let later = [publish(QOS_1, "a/new", b"x"), publish(RETAIN | QOS_1, "a/b", b"x")].concat();
    talk(broker, bridge, &later).expect("a connection");
    assert_eq!(topics(broker, client, Vec::new()), ["a", "a/c", "a/new", "a/b"]);
}

#[test]
fn a_deletion_from_the_history_reaches_those_that_may_have_the_value() {
    let (broker, [value]) = (&mut broker(1), envelopes(RETAIN));
    let client = &mut connect(broker, &[hello("a"), subscribe("#")]);
    let deletion = |time_ms| {
        let far = &mut super::broker(2);
        connect(far, &[hello("p"), publish(RETAIN, "t", b"")]);
        store(far, time_ms)
    };
    let later = |time_ms| Message { time_ms, ..value.clone() };
    for message in [deletion(1), later(2), later(2), deletion(3), deletion(3)] {
        broker.retain_and_notify_subscribers(&message, message.time_ms, Duration::ZERO);
    }
    assert_eq!(talk(broker, client, &[]), Ok([publish(0, "t", &[0]), publish(0, "t", b"")].concat()));
    broker.retain_silently(&later(4), 4, Duration::ZERO);
    let (mut evicted, other) = (Vec::new(), "u".parse::<Subject>().expect("a subject").hash());
    broker
        .retained
        .remove_evicted(&[other], broker.retained.serial, &mut |topic| evicted.push(topic.to_owned()));
    broker.retain_and_notify_subscribers(&deletion(5), 5, Duration::ZERO);
    assert_eq!((evicted, talk(broker, client, &[])), (vec!["t".into()], Ok(publish(0, "t", b""))));
}

#[test]
fn what_is_not_kept_gets_a_reason_code_or_no_receipt_and_is_counted() {
    let broker = &mut Broker::new(Vec::new(), 1000, 1);
    broker.room_state = RoomState::Open;
    let [new, old] = &mut [hello_v5(), hello("old")].map(|hello| connect(broker, &[hello]));
    for (loss, bytes) in [(Loss::NotRetained, 2000), (Loss::TooLarge, 100_000)] {
        for (first, receipt) in [(0x33, 0x40), (0x35, 0x50)] {
            let message = packet(first, &[&text("t"), &[0, 1, 0], &vec![0; bytes]]);
            for (client, answer) in [(&mut *new, packet(receipt, &[&[0, 1, 0x97]])), (&mut *old, Vec::new())]
            {
                // Otherwise a turn would report them.
                for part in message.chunks(5000) {
                    client.input.extend(part);
                    broker.receive(client).expect("a connection");
                }
                assert!(broker.losses.count(loss) > 0);
                assert!(broker.outbox.is_empty());
                assert_eq!(talk(broker, client, &[]), Ok(answer));
            }
        }
    }
    broker.now = broker.now.after(limits::MQTT_STORE_FAILURE_TIMEOUT);
    assert_eq!((talk(broker, old, &[]), talk(broker, new, &[])), (Err(Reason::NotStored), Ok(vec![])));
}

#[test]
fn a_client_that_stalls_within_a_large_packet_is_disconnected() {
    let broker = &mut broker(1);
    let client = &mut connect(broker, &[hello("a"), publish(0, "t", &[0; 50_000])[..40_000].to_vec()]);
    broker.now = client.deadline().expect("a deadline");
    assert_eq!(talk(broker, client, &[]), Err(Reason::Silent));
}
