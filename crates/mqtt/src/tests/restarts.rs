//! Stored sessions, the stop, late messages and `$SYS`.

use libp2p::PeerId;
use warren_model::{
    Data,
    cursor::{Cursor, Step},
    event::{Audience, WholeEnvelope},
};
use warren_net::internal::transport::limits::CLOCK_FLOOR;
use warren_rooms::limits::MQTT_STALE_AGE;

use super::*;
use crate::{boot::BootTime, broker::Stopping, losses::Loss};

/// A time that a clock which has been set may show.
const WALL_MS: u64 = CLOCK_FLOOR * 1000;
pub(super) const PRESENT: [u8; 4] = [0x20, 2, 1, 0];

fn record(broker: &mut Broker, clients: &mut [&mut Connection], max: usize) -> Vec<u8> {
    broker.begin_turn(broker.now, WALL_MS);
    broker.started_at = BootTime { boot: 1, seconds: 100 - (broker.now.0 / 1000) as u32 };
    broker.begin_stop(Stopping { deadline: broker.now, first_envelope: 0 }, true);
    clients.iter_mut().for_each(|client| broker.close(client, Reason::Stopping));
    broker.sessions_record(&"den".parse().expect("a room"), &Cursor::default(), max).expect("sessions")
}

/// A broker that starts so many seconds after the stop.
fn restored(record: &[u8], seconds: u32) -> Broker {
    restored_at(record, BootTime { boot: 1, seconds: 100 + seconds }, WALL_MS)
}

fn restored_at(record: &[u8], started_at: BootTime, wall_ms: u64) -> Broker {
    let mut broker = broker(3);
    broker.started_at = started_at;
    broker.begin_turn(broker.now, wall_ms);
    assert!(matches!(broker.restore(&"den".parse().expect("a room"), record), Ok(Some(_))));
    broker
}

pub(super) fn arrive(broker: &mut Broker, message: &Message, age: Duration, is_earlier: bool) {
    let position = Some(Step::default());
    let is_retained = message.content.data().is_some_and(|data| data.is_retained);
    let rank = if is_retained { message.time_ms } else { u64::MAX };
    broker.on_envelope(&WholeEnvelope {
        message: message.clone(),
        rank,
        position,
        winner_key: 0,
        offsets: 0..0,
        age,
        is_earlier,
        is_outdated: false,
        overtaken: Vec::new(),
        audience: Audience::All,
    });
}

/// The CONNECT of MQTT 5 for a session of 60 s.
pub(super) fn hello_5() -> Vec<u8> {
    packet(0x10, &[&text("MQTT"), &[5, 0, 0, 0, 5, 0x11, 0, 0, 0, 60], &text("a")])
}

fn has(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

#[test]
fn both_sides_of_an_exchange_at_qos_2_go_on_after_a_restart() {
    let before = &mut broker(1);
    let subscription = packet(0x82, &[&[0, 1], &text("t"), &[2]]);
    let reader = &mut connect(before, &[hello("a"), subscription]);
    let writer = &mut connect(before, &[hello("p"), publish(4, "t", b"x"), publish(QOS_1, "t", b"y")]);
    talk(before, reader, &[]).expect("both messages");
    talk(before, reader, &[0x50, 2, 0, 1]).expect("a release");
    let after = &mut restored(&record(before, &mut [reader, writer], usize::MAX), 5);

    connect(after, &[hello("p"), publish(4 | 8, "t", b"x"), publish(QOS_1, "t", b"z")]);
    let message = |first, id, payload: &[u8]| packet(first, &[&text("t"), &[0, id], payload]);
    let rest = [PRESENT.to_vec(), vec![0x62, 2, 0, 1], message(0x3a, 2, b"y"), message(0x32, 3, b"z")];
    assert_eq!(talk(after, &mut Connection::default(), &hello("a")), Ok(rest.concat()));
}

#[test]
fn options_outlast_a_restart_and_its_time_counts_for_every_expiry() {
    let before = &mut broker(1);
    // The identifier 7; QoS 1, No Local and Retain As Published.
    let client =
        &mut connect(before, &[hello_5(), packet(0x82, &[&[0, 1, 2, 0x0b, 7], &text("t"), &[0x0d]])]);
    before.close(client, Reason::Closed);
    let expiring = |seconds| packet(0x33, &[&text("t"), &[0, 1, 5, 2, 0, 0, 0, seconds], b"x"]);
    let other = packet(0x10, &[&text("MQTT"), &[5, 2, 0, 0, 0], &text("p")]);
    let writer = &mut connect(before, &[other, expiring(25), expiring(50)]);
    before.now = Uptime(10_000);
    let record = record(before, &mut [writer], usize::MAX);

    let (after, client) = (&mut restored(&record, 20), &mut Connection::default());
    let got = talk(after, client, &hello_5()).expect("a session");
    let left = packet(0x33, &[&text("t"), &[0, 2, 7, 0x0b, 7, 2, 0, 0, 0, 20], b"x"]);
    assert_eq!((got[2], &got[2 + usize::from(got[1])..]), (1, &left[..]));
    assert_eq!(talk(after, client, &packet(0x30, &[&text("t"), &[0], b"own"])), Ok(vec![]));
    let late = talk(&mut restored(&record, 50), &mut Connection::default(), &hello_5());
    assert_eq!(late.expect("a new session")[2], 0);
}

#[test]
fn no_wall_clock_ends_a_session_or_prolongs_it() {
    let before = &mut broker(1);
    let client = &mut connect(before, &[hello_5()]);
    let record = record(before, &mut [client], usize::MAX);
    for wall_ms in [0, WALL_MS, 2 * WALL_MS] {
        for (boot, seconds, is_present) in [(1, 159, 1), (1, 160, 0), (2, 9000, 1), (0, 9000, 1)] {
            let after = &mut restored_at(&record, BootTime { boot, seconds }, wall_ms);
            assert_eq!(
                talk(after, &mut Connection::default(), &hello_5()).expect("a session")[2],
                is_present
            );
        }
    }
}

#[test]
fn a_queued_message_ages_while_the_machine_is_off() {
    const STOP_MS: u64 = 1_800_000_000_000;
    let before = &mut broker(1);
    let client = &mut connect(before, &[hello("b"), subscribe("t")]);
    before.close(client, Reason::Closed);
    let expiring = packet(0x32, &[&text("t"), &[0, 1, 5, 2, 0, 0, 0, 60], b"open"]);
    let writer =
        &mut connect(before, &[hello_5(), expiring, packet(0x32, &[&text("t"), &[0, 2, 0], b"kept"])]);
    before.close(writer, Reason::Closed);
    before.started_at = BootTime { boot: 1, seconds: 100 };
    before.begin_turn(before.now, STOP_MS);
    let room = "den".parse().expect("a room");
    let stopped = before.sessions_record(&room, &Cursor::default(), usize::MAX).expect("sessions");
    let journal = [before.commit(&room, &Cursor::default(), true)];
    for (uptime, wall_ms, is_delivered) in
        [(20, STOP_MS + 30_000, true), (20, STOP_MS + 90_000, false), (20, 0, true), (90, 0, false)]
    {
        let started_at = BootTime { boot: 2, seconds: uptime };
        let mut crashed = broker(3);
        crashed.started_at = started_at;
        crashed.begin_turn(crashed.now, wall_ms);
        assert!(matches!(crashed.recover(&room, &journal), Ok(Some(_))));
        for mut after in [restored_at(&stopped, started_at, wall_ms), crashed] {
            let got = talk(&mut after, &mut Connection::default(), &hello("b")).expect("a session");
            assert_eq!((has(&got, b"open"), has(&got, b"kept")), (is_delivered, true), "{uptime} {wall_ms}");
        }
    }
}

#[test]
fn a_delayed_will_waits_over_a_restart_and_without_a_disk_is_sent_at_the_stop() {
    let before = &mut broker(1);
    let heir = &mut connect(before, &[hello("a"), subscribe("t")]);
    let client = &mut connect(before, &[hello_with_will()]);
    let after = &mut restored(&record(before, &mut [heir, client], usize::MAX), 2);
    let heir = &mut Connection::default();
    assert_eq!(talk(after, heir, &hello("a")), Ok(PRESENT.to_vec()));
    after.now = after.prepare_sleep().expect("a timeout");
    assert_eq!((after.now.0, talk(after, heir, &[])), (3000, Ok(publish(0, "t", b"gone"))));

    connect(after, &[hello_with_will()]);
    after.begin_stop(Stopping { deadline: after.now, first_envelope: 0 }, false);
    assert_eq!(talk(after, heir, &[]), Ok(publish(0, "t", b"gone")));
}

#[test]
fn a_record_is_bounded_belongs_to_its_room_and_may_be_cut_anywhere() {
    let before = &mut broker(1);
    let client =
        &mut connect(before, &[hello("a"), subscribe("t"), publish(QOS_1, "t", &[0; 900]).repeat(9)]);
    let record = record(before, &mut [client], 3000);
    assert!((2700..3000).contains(&record.len()), "{}", record.len());
    assert_eq!(before.losses.count(Loss::QueueFull), 6);
    let other = &mut broker(2);
    assert!(matches!(other.restore(&"other".parse().expect("a room"), &record), Ok(None)));
    for end in (0..record.len()).step_by(7) {
        let _ = other.restore(&"den".parse().expect("a room"), &record[..end]);
    }
    assert_eq!(talk(other, &mut Connection::default(), &hello("a")), Ok(vec![0x20, 2, 0, 0]));
}

#[test]
fn only_restored_sessions_get_what_was_said_meanwhile_and_a_retained_value_once() {
    let before = &mut broker(1);
    let client = &mut connect(before, &[hello("a"), subscribe("t")]);
    let after = &mut restored(&record(before, &mut [client], usize::MAX), 60);
    after.local_peer = Some(PeerId::random());
    let [old, new] = &mut ["a", "b"].map(|name| connect(after, &[hello(name), subscribe("t")]));
    let ([command], [_, value]) = (envelopes(QOS_1), envelopes(QOS_1 | RETAIN));
    let own = Message { author: after.local_peer, ..command.clone() };
    for message in [&own, &command, &value] {
        // The room has a value before its envelope has its turn.
        after.retain_and_notify_subscribers(&value, value.time_ms, Duration::ZERO);
        arrive(after, message, Duration::from_secs(60), true);
    }
    let second = packet(0x32, &[&text("t"), &[0, 2, 1]]);
    assert_eq!(talk(after, old, &[]), Ok([publish(QOS_1, "t", &[0]), second].concat()));
    assert_eq!(talk(after, new, &[]), Ok(publish(QOS_1, "t", &[1])));
}

#[test]
fn a_restarted_leaf_drops_a_stored_command_with_qos_0_but_a_hub_keeps_a_reading() {
    for (topic, is_kept) in [("to/gate/door", false), ("all/door", false), ("gate/temp", true)] {
        let before = &mut broker(1);
        let client = &mut connect(before, &[hello("a"), subscribe(topic)]);
        let after = &mut restored(&record(before, &mut [client], usize::MAX), 60);
        let client = &mut connect(after, &[hello("a")]);
        let far = &mut broker(2);
        connect(far, &[hello("p"), publish(0, topic, b"1")]);
        let message = Message { taken_ms: Some([0].into()), ..store(far, 0) };
        arrive(after, &message, Duration::ZERO, true);
        let expected = if is_kept { publish(0, topic, b"1") } else { Vec::new() };
        assert_eq!(talk(after, client, &[]), Ok(expected), "{topic}");
    }
}

#[test]
fn of_a_late_envelope_only_qos_0_that_is_not_retained_is_dropped() {
    let far = &mut broker(2);
    let (command, event, value) =
        (publish(0, "t", b"open"), publish(QOS_1, "t", b"x"), publish(0, "t", b"21"));
    connect(far, &[hello("p"), command.clone(), event.clone(), publish(RETAIN, "t", b"21")]);
    let envelopes = [store(far, 0), store(far, 0)];
    for (age, first) in [(MQTT_STALE_AGE, vec![]), (MQTT_STALE_AGE / 2, command)] {
        let broker = &mut broker(1);
        let client = &mut connect(broker, &[hello("a"), subscribe("t")]);
        envelopes.iter().for_each(|envelope| arrive(broker, envelope, age, false));
        assert_eq!(broker.losses.count(Loss::Stale), usize::from(first.is_empty()));
        assert_eq!(talk(broker, client, &[]), Ok([first, event.clone(), value.clone()].concat()));
    }
}

#[test]
fn an_old_message_reaches_the_persistent_sessions_that_had_subscribed_and_is_a_loss_for_other_clients() {
    let (broker, [message]) = (&mut broker(1), envelopes(QOS_1));
    let waiting = &mut connect(broker, &[hello("a"), subscribe("t")]);
    let clean = packet(0x10, &[&text("MQTT"), &[4, 2, 0, 0], &text("b")]);
    let passing = &mut connect(broker, &[clean, subscribe("t")]);
    broker.now = broker.now.after(Duration::from_secs(100));
    let new = &mut connect(broker, &[hello("c"), subscribe("t")]);
    arrive(broker, &message, Duration::from_secs(90), true);
    assert_eq!(broker.losses.count(Loss::Late), 1);
    let got = [waiting, passing, new].map(|client| talk(broker, client, &[]).expect("a session"));
    assert_eq!(got, [publish(QOS_1, "t", &[0]), vec![], vec![]]);
}

#[test]
fn an_overtaken_message_is_a_loss_unless_all_late_messages_are_wanted() {
    for (is_overtaken, is_wanted) in [(true, false), (true, true), (false, false)] {
        let is_lost = is_overtaken && !is_wanted;
        let expected = if is_lost { Vec::new() } else { publish(QOS_1, "t", &[0]) };
        let (broker, [message]) = (&mut broker(1), envelopes(QOS_1));
        let client = &mut connect(broker, &[hello("a"), subscribe("t")]);
        let (position, age) = (Some(Step::default()), Duration::ZERO);
        let envelope = WholeEnvelope {
            message,
            rank: u64::MAX,
            position,
            winner_key: 0,
            offsets: 0..0,
            age,
            is_earlier: false,
            is_outdated: false,
            overtaken: if is_overtaken { vec![0] } else { Vec::new() },
            audience: Audience::All,
        };
        broker.on_late_envelope(&envelope, is_wanted);
        assert_eq!(broker.losses.count(Loss::Late), usize::from(is_lost));
        assert_eq!(talk(broker, client, &[]), Ok(expected));
    }
}

#[test]
fn an_overtaken_message_that_this_node_has_published_without_mqtt_is_a_loss_too() {
    let (broker, [mut message]) = (&mut broker(1), envelopes(QOS_1));
    let client = &mut connect(broker, &[hello("a"), subscribe("t")]);
    let data = Data {
        subject: "t".parse().expect("a subject"),
        bytes: vec![0],
        is_retained: false,
        series: Vec::new(),
    };
    message.content = Content::Data(data);
    message.author = Some(*broker.local_peer.insert(PeerId::random()));
    let (position, age) = (Some(Step::default()), Duration::ZERO);
    let envelope = WholeEnvelope {
        message,
        rank: u64::MAX,
        position,
        winner_key: 0,
        offsets: 0..0,
        age,
        is_earlier: true,
        is_outdated: false,
        overtaken: vec![0],
        audience: Audience::All,
    };
    broker.on_late_envelope(&envelope, false);
    assert_eq!((broker.losses.count(Loss::Late), talk(broker, client, &[])), (1, Ok(vec![])));
}

#[test]
fn a_retained_value_whose_winner_has_had_its_turn_is_withheld() {
    let (broker, [message, winner]) = (&mut broker(1), envelopes(RETAIN));
    let client = &mut connect(broker, &[hello("a"), subscribe("t")]);
    arrive(broker, &winner, Duration::ZERO, false);
    let (position, age) = (Some(Step::default()), Duration::ZERO);
    broker.on_envelope(&WholeEnvelope {
        message,
        rank: 0,
        position,
        winner_key: 0,
        offsets: 0..0,
        age,
        is_earlier: false,
        is_outdated: true,
        overtaken: Vec::new(),
        audience: Audience::All,
    });
    assert_eq!(talk(broker, client, &[]), numbers(&[1]));
}

#[test]
fn an_expiry_counts_the_time_on_the_way() {
    let far = &mut broker(2);
    let expiring = |seconds| packet(0x30, &[&text("t"), &[5, 2, 0, 0, 0, seconds]]);
    connect(far, &[hello_5(), expiring(3), expiring(9)]);
    let broker = &mut broker(1);
    let client = &mut connect(broker, &[hello_5(), packet(0x82, &[&[0, 1, 0], &text("t"), &[0]])]);
    arrive(broker, &store(far, 0), Duration::from_secs(4), false);
    assert_eq!(talk(broker, client, &[]), Ok(expiring(5)));
}

#[test]
fn a_retained_value_expires_by_its_age_whatever_the_clocks_show() {
    let far = &mut broker(2);
    let expiring = |seconds| packet(0x31, &[&text("t"), &[5, 2, 0, 0, 0, seconds], b"x"]);
    connect(far, &[hello_5(), expiring(9)]);
    let value = store(far, WALL_MS);
    for wall_ms in [0, 2 * WALL_MS] {
        let broker = &mut broker(1);
        broker.begin_turn(broker.now, wall_ms);
        broker.retain_silently(&value, 1, Duration::from_secs(4));
        let packets = [hello_5(), packet(0x82, &[&[0, 1, 0], &text("t"), &[0]])].concat();
        assert!(
            talk(broker, &mut Connection::default(), &packets).is_ok_and(|got| got.ends_with(&expiring(5)))
        );
    }
}

#[test]
fn qos_0_does_not_wait_for_a_client_that_is_away() {
    let broker = &mut broker(1);
    let client = &mut connect(broker, &[hello("a"), subscribe("t")]);
    connect(broker, &[hello("p"), publish(0, "t", b"open")]);
    broker.close(client, Reason::Silent);
    assert_eq!(talk(broker, &mut Connection::default(), &hello("a")), Ok(PRESENT.to_vec()));
}

#[test]
fn figures_are_computed_only_while_a_client_reads_them() {
    let broker = &mut broker(1);
    let all = &mut connect(broker, &[hello("all"), subscribe("#"), subscribe("+/broker/#")]);
    let first = [hello("p"), publish(RETAIN, "t", b"21")];
    connect(broker, &first);
    assert!(broker.prepare_sleep().is_none());
    let reader = &mut connect(broker, &[hello("a")]);
    let got = talk(broker, reader, &subscribe("$SYS/#")).expect("the figures");
    let figure =
        |flags, name: &str, value: &str| publish(flags, &format!("$SYS/broker/{name}"), value.as_bytes());
    for (name, value) in [
        ("uptime", "0 seconds"),
        ("clients/connected", "3"),
        ("clients/total", "3"),
        ("messages/received", "6"),
        ("publish/messages/received", "1"),
        ("publish/bytes/received", "2"),
        ("subscriptions/count", "2"),
        ("retained messages/count", "1"),
    ] {
        assert!(has(&got, &figure(RETAIN, name, value)), "{name}: {}", got.escape_ascii());
    }
    broker.now = broker.prepare_sleep().expect("a timeout");
    let got = talk(broker, reader, &[]).expect("what has changed");
    assert!(has(&got, &figure(0, "uptime", "10 seconds")) && !has(&got, b"version"));
    assert_eq!(talk(broker, all, &[]), Ok(publish(0, "t", b"21")));
    broker.close(reader, Reason::Closed);
    assert!(broker.prepare_sleep().is_some_and(|due| due.0 > 3_600_000), "only its session ends");
}

#[test]
fn under_sys_a_client_publishes_nothing_but_the_state_of_a_bridge() {
    let (broker, peer) = (&mut broker(1), PeerId::random());
    let [own, home] = ["pi.bridge", "a_b"].map(|name| format!("$SYS/broker/connection/{name}/state"));
    broker.on_other_broker(peer, &"a/b".parse().expect("a nickname"), true);
    let will = packet(0x10, &[&text("MQTT"), &[4, 0x2e, 0, 0], &text("pi.bridge"), &text(&own), &text("0")]);
    let bridge = &mut connect(broker, &[will]);
    for (topic, payload) in [("$SYS/broker/uptime", b"9"), (&home, b"0"), (&own, b"1")] {
        assert_eq!(talk(broker, bridge, &publish(QOS_1 | RETAIN, topic, payload)), Ok(vec![0x40, 2, 0, 1]));
    }
    let reader = &mut connect(broker, &[hello("a")]);
    let got = talk(broker, reader, &packet(0x82, &[&[0, 1], &text("$SYS/broker/connection/#"), &[0]]));
    assert_eq!(
        got,
        Ok([vec![0x90, 3, 0, 1, 0], publish(RETAIN, &home, b"1"), publish(RETAIN, &own, b"1")].concat())
    );
    broker.close(bridge, Reason::Closed);
    broker.on_presence(&peer, false);
    assert_eq!(talk(broker, reader, &[]), Ok([publish(0, &own, b"0"), publish(0, &home, b"0")].concat()));
    assert!(broker.outbox.is_empty() && broker.prepare_sleep().is_none());
}
