//! Many retained values, and large ones.

use std::collections::HashSet;

use warren_base::testing::effort;
use warren_lab::mqtt::subscribe;
use warren_sim::in_virtual_time;

use super::*;

const QOS_2: u8 = 4;

/// Two nodes that share a private room.
fn homes(options: [&[&str]; 2]) -> [Site; 2] {
    let mut ada = Site::start("ada", options[0]);
    let invitation = ada.invitation();
    ada.client().publish(RETAIN, "met", b"yes").expect("a receipt");
    let bob = Site::start("bob", &[&["--room", &invitation], options[1]].concat());
    until("the room", || bob.login(None).ok()?.subscribe("met").ok()?.take(0x33).ok());
    [ada, bob]
}

/// A session of MQTT 5 with these properties.
fn client_v5(site: &Site, properties: &[u8]) -> Client {
    let mut client = Client::new(TcpStream::connect(&site.addr).expect("a socket")).expect("a socket");
    let hello = packet(0x10, &[&text("MQTT"), &[5, 2, 0, 0, properties.len() as u8], properties, &text("")]);
    client.send(&hello).and_then(|()| client.take(0x20)).expect("a session");
    client
}

fn payload(bytes: usize) -> String {
    const PATTERN: &str = "abcdefghijklmnopqrstuvw";
    let mut payload = PATTERN.repeat(bytes.div_ceil(PATTERN.len()));
    payload.truncate(bytes);
    payload
}

fn topic(number: usize) -> String {
    format!("ha/{number:04}")
}

/// The number of retained values under `ha/` that a new subscription gets.
fn count(site: &Site) -> usize {
    let mut client = site.subscriber("ha/#");
    client.send(&[subscribe("end"), publish(QOS_1, 0, "end", b"")].concat()).expect("a connection");
    let (mut count, mut head) = (0, [0]);
    loop {
        client.read(&mut head).expect("a packet");
        let body = client.rest().expect("a packet");
        match head {
            [0x32] => return count,
            [0x33] => {
                client.send(&packet(0x40, &[&body[9..11]])).expect("a connection");
                count += 1;
            }
            _ => {}
        }
    }
}

/// Waits until a broker has delivered this many topics under `ha/`, as retained or as live messages.
fn wait_for_topics(site: &Site, topics: usize) {
    let mut client = site.subscriber("ha/#");
    let mut seen = HashSet::new();
    while seen.len() < topics {
        let mut head = [0];
        client.read(&mut head).expect("a packet");
        assert_eq!(head[0] & !RETAIN, 0x30 | QOS_1);
        let body = client.rest().expect("a packet");
        client.send(&packet(0x40, &[&body[9..11]])).expect("a connection");
        seen.insert(body[..9].to_vec());
    }
}

fn retain(site: &Site, values: usize, bytes: usize) {
    let mut bridge = site.client();
    let payload = payload(bytes);
    let burst =
        Vec::from_iter((0..values).map(|n| publish(QOS_1 | RETAIN, n, &topic(n), payload.as_bytes())));
    bridge.send(&burst.concat()).expect("a connection");
    (0..values).for_each(|_| _ = bridge.take(0x40).expect("a receipt"));
}

#[test]
fn more_than_a_thousand_values_reach_a_later_node_and_outlast_a_restart() {
    const VALUES: usize = 1100;
    let (dir, budget) = (Dir::new(), ["--keep-bytes", "13M", "--mqtt-public"]);
    let (history, control) = (dir.path("history"), dir.path("control"));
    let options = [&budget[..], &["--history", &history, "--control", &control]].concat();
    let mut ada = Site::start("ada", &options);
    retain(&ada, VALUES, 2000);
    let bob = Site::start("bob", &[&budget[..], &["--bootstrap", &ada.node.addr]].concat());
    wait_for_topics(&bob, VALUES);
    until("all values at the later node", || (count(&bob) == VALUES).then_some(()));
    drop(bob);
    ada.node.done("quit", &[]);
    assert_eq!(ada.node.program.ends_within(crate::net::PATIENCE), Some(0));
    let ada = Site::start("ada", &options);
    assert_eq!(count(&ada), VALUES);
    let sub = finish(&dir, &["sub", "--control", &control, "--last", "--timeout", "0", "den/ha/#"]);
    assert_eq!(sub.stdout.lines().count(), VALUES, "{}", sub.stderr);
}

#[test]
fn a_node_with_a_smaller_budget_and_no_disk_evicts_warns_and_still_passes_deletions_on() {
    let [ada, bob] = homes([&[], &["--keep-bytes", "128K", "--no-remember"]]);
    let mut subscriber = bob.subscriber("ha/0000");
    retain(&ada, 200, 10);
    assert_eq!(subscriber.message(0).expect("a message"), "ha/0000 abcdefghij");
    bob.node.program.until_logged("retained values were evicted");
    bob.node.program.until_logged("no longer retained");
    ada.client().publish(RETAIN, "ha/0000", b"").expect("a receipt");
    assert_eq!(subscriber.message(0).expect("a message"), "ha/0000 ");
    assert_eq!(count(&ada), 199);
    assert!((80..150).contains(&count(&bob)));
    let mut sensor = client_v5(&bob, &[]);
    for number in 0..10 {
        sensor.send(&publish(QOS_1 | RETAIN, 0, &format!("own/{number}"), b"\0x")).expect("a connection");
        assert_eq!(sensor.take(0x40).expect("a receipt"), [0, 1], "the other home makes way");
    }
}

#[test]
fn large_messages_reach_both_homes_in_order_at_each_qos_and_are_retained() {
    let [ada, bob] = homes([&[], &[]]);
    let (mut bridge, mut subscribers) = (ada.client(), [ada.subscriber("big"), bob.subscriber("big")]);
    // The first one is too large for a packet, and not for an envelope.
    let payloads = [16_350, 3, 20_000, 830_780].map(payload);
    for (number, payload) in payloads.iter().enumerate() {
        let flags = if number < 3 { QOS_1 } else { QOS_2 | RETAIN };
        bridge.send(&publish(flags, number, "big", payload.as_bytes())).expect("a connection");
    }
    for (first, id) in [(0x40, 1), (0x40, 2), (0x40, 3), (0x50, 4)] {
        assert_eq!(bridge.take(first).expect("a receipt"), [0, id]);
    }
    // It does not wait for the node to take this one.
    let snapshot = payload(100_000);
    bridge.send(&[publish(0, 0, "big", snapshot.as_bytes()), vec![0xe0, 0]].concat()).expect("a connection");
    for subscriber in &mut subscribers {
        for payload in &payloads {
            assert!(
                subscriber.message(0).expect("a message") == format!("big {payload}"),
                "{}",
                payload.len()
            );
        }
        assert!(subscriber.take(0x30).expect("a message")[5..] == *snapshot.as_bytes());
    }
    for site in [&ada, &bob] {
        assert!(site.subscriber("big").message(RETAIN).expect("a message")[4..] == payloads[3]);
    }
}

#[test]
fn a_body_that_does_not_come_holds_back_only_its_topic() {
    in_virtual_time(|| {
        let options = ["--mqtt-public", "--keep-bytes", "8M"];
        let ada = Site::start("ada", &options);
        ada.client().publish(RETAIN, "camera", payload(1_500_000).as_bytes()).expect("a receipt");
        // It passes the reference on, and has no room for the body.
        let small = ["--mqtt-public", "--no-remember", "--keep-bytes", "1M", "--bootstrap", &ada.node.addr];
        let mut bob = Site::start("bob", &small);
        bob.node.wait("the reference", |event| event.text("subject") == "camera");
        drop(ada);
        let mut cy = Site::start("cy", &[&options[..], &["--bootstrap", &bob.node.addr]].concat());
        cy.node.wait("the reference", |event| event.text("subject") == "camera");
        for site in [&bob, &cy] {
            let mut subscriber = site.subscriber("+");
            site.client().publish(0, "light", b"on").expect("a receipt");
            assert_eq!(subscriber.message(0).expect("a message"), "light on");
        }
        bob.node.program.until_logged("dropped as too large");
        // It is given up when it is no longer the retained value.
        let mut subscriber = cy.subscriber("camera");
        cy.client().publish(RETAIN, "camera", b"off").expect("a receipt");
        assert_eq!(subscriber.message(0).expect("a message"), "camera off");
        cy.node.program.until_logged("no member has sent the large payload");
    });
}

#[test]
fn a_message_beyond_the_budget_is_not_acknowledged_and_leaves_the_old_value() {
    let [ada, bob] = homes([&["--keep-bytes", "256K"], &[]]);
    let (mut old, mut new) = (ada.client(), client_v5(&ada, &[]));
    let mut subscriber = bob.subscriber("z/#");
    old.publish(RETAIN, "z/devices", b"few").expect("a receipt");
    assert_eq!(subscriber.message(0).expect("a message"), "z/devices few");
    // The zero is the length of its properties.
    new.send(&publish(QOS_1 | RETAIN, 0, "z/devices", &vec![0; 20 << 20])).expect("a connection");
    assert_eq!(new.take(0x40).expect("a receipt"), [0, 1, 0x97]);
    ada.node.program.until_logged("1 messages, the first for \"z/devices\", were dropped as too large");
    old.send(&publish(QOS_1 | RETAIN, 0, "z/devices", &vec![0; 300_000])).expect("a connection");
    old.send(&publish(QOS_1, 1, "other", b"x")).expect("a connection");
    assert_eq!(old.take(0x40).expect("a receipt"), [0, 2], "the first message gets none");
    new.publish(RETAIN, "z/state", b"\0online").expect("a receipt");
    assert_eq!(subscriber.message(0).expect("a message"), "z/state online");
    for site in [&ada, &bob] {
        assert_eq!(site.subscriber("z/#").message(RETAIN).expect("a message"), "z/devices few");
    }
}

#[test]
fn a_broker_without_a_disk_refuses_the_values_that_it_cannot_keep() {
    let ada = Site::start("ada", &["--mqtt-public", "--keep-bytes", "128K", "--no-remember"]);
    ada.client();
    let mut sensor = client_v5(&ada, &[]);
    let mut write = |number: usize, bytes: usize| {
        let message = publish(QOS_1 | RETAIN, 0, &topic(number), format!("\0{}", payload(bytes)).as_bytes());
        sensor.send(&message).expect("a connection");
        sensor.take(0x40).expect("a receipt")
    };
    let accepted = (0..200).take_while(|number| write(*number, 1000) == [0, 1]).count();
    assert!((40..100).contains(&accepted), "{accepted}");
    let mut subscriber = ada.subscriber(&topic(0));
    assert_eq!(subscriber.message(RETAIN).expect("a value").len(), 1008);
    assert_eq!(write(0, 15_000), [0, 1, 0x97]);
    assert_eq!(count(&ada), accepted);
    assert_eq!(write(0, 10), [0, 1]);
    assert_eq!(subscriber.message(0).expect("a message").len(), 18, "the refused message has not arrived");
}

#[test]
fn by_default_a_broker_keeps_more_than_its_memory_holds_and_a_crash_loses_nothing() {
    let values = effort(100, 300);
    let dir = Dir::new();
    let options = ["--mqtt-public", "--keep-bytes", "128K", "--state-dir", &dir.path("state")];
    let ada = Site::start("ada", &options);
    retain(&ada, values, 12_000);
    assert_eq!(count(&ada), values);
    // That kills the node.
    drop(ada);
    let ada = Site::start("ada", &options);
    assert_eq!(count(&ada), values);
    let first = ada.subscriber(&topic(0)).message(RETAIN).expect("a value");
    assert!(first == format!("{} {}", topic(0), payload(12_000)));
}

#[test]
fn a_subscriber_gets_no_packet_beyond_its_own_maximum() {
    let ada = Site::start("ada", &["--mqtt-public"]);
    let mut bridge = ada.client();
    let mut subscriber = client_v5(&ada, &[0x27, 0, 0, 0x80, 0]);
    subscriber.send(&packet(0x82, &[&[0, 1, 0], &text("t"), &[0]])).expect("a connection");
    subscriber.take(0x90).expect("a subscription");
    // With 8 bytes around it, the last one has exactly that many.
    for bytes in [40_000, 0x8000 - 7, 0x8000 - 8] {
        bridge.publish(0, "t", &vec![1; bytes]).expect("a receipt");
    }
    assert_eq!(subscriber.take(0x30).expect("a message").len(), 0x8000 - 4);
}
