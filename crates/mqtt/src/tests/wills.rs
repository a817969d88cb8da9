//! The wills of devices that move between two brokers.

use super::{
    restarts::{arrive, hello_5},
    *,
};
use crate::{
    broker::Stopping,
    mark::{self, MarkKind},
};

const TOWN: usize = 0;
const CABIN: usize = 1;
const PING: &[u8] = &[0xc0, 0];

/// Two brokers with a subscriber each. Every step takes a second.
struct Homes {
    brokers: [Broker; 2],
    heirs: [Connection; 2],
    /// Of wills and states.
    flags: u8,
    is_apart: bool,
    /// Each with the home that it is for.
    underway: Vec<(usize, Message)>,
}

impl Homes {
    /// Homes whose devices retain, and homes whose devices do not.
    fn both() -> [Self; 2] {
        [RETAIN, 0].map(|flags| {
            let mut brokers = [1, 2].map(broker);
            let heirs = brokers.each_mut().map(|broker| connect(broker, &[hello("heir"), subscribe("t")]));
            Homes { brokers, heirs, flags, is_apart: false, underway: Vec::new() }
        })
    }

    fn step(&mut self) {
        let now = Uptime(self.brokers[TOWN].now.0 + 1000);
        for (home, broker) in self.brokers.iter_mut().enumerate() {
            while !broker.outbox.is_empty() {
                let own = store(broker, broker.now.0);
                arrive(broker, &own, Duration::ZERO, false);
                self.underway.push((1 - home, own));
            }
            broker.begin_turn(now, 0);
        }
        for (home, message) in self.underway.extract_if(.., |_| !self.is_apart) {
            arrive(&mut self.brokers[home], &message, Duration::from_millis(now.0 - message.time_ms), false);
        }
    }

    /// Its state is 1, and its will 0.
    fn device(&mut self, home: usize, name: &str, topic: &str, delay: u8) -> Connection {
        let head = [5, 4 | self.flags << 5, 0, 0, 5, 0x11, 0, 0, 0, 60];
        let will = [&[5, 0x18, 0, 0, 0, delay], &text(topic)[..], &[0, 1, 0]].concat();
        let hello = packet(0x10, &[&text("MQTT"), &head, &text(name), &will]);
        let device = connect(&mut self.brokers[home], &[hello, publish(self.flags, topic, &[0, 1])]);
        self.step();
        device
    }

    fn lose(&mut self, home: usize, mut device: Connection) {
        self.brokers[home].close(&mut device, Reason::Silent);
        self.step();
    }

    /// The payloads that the subscribers get until all is quiet.
    fn seen(&mut self) -> [Vec<u8>; 2] {
        self.is_apart = false;
        (0..9).for_each(|_| self.step());
        [TOWN, CABIN].map(|home| {
            let got = talk(&mut self.brokers[home], &mut self.heirs[home], &[]).expect("a connection");
            let seen: Vec<u8> = got.chunks(6).map(|packet| packet[5]).collect();
            let retained = self.brokers[home].retained.get("t").map(|last| &last.message.payload[0]);
            assert_eq!(retained, seen.last().filter(|_| self.flags == RETAIN));
            seen
        })
    }
}

#[test]
fn only_the_broker_that_a_device_has_moved_to_sends_its_will() {
    for end in ["silence", "stop", "delay"] {
        for mut homes in Homes::both() {
            let mut first = Some(homes.device(TOWN, "plug", "t", if end == "delay" { 5 } else { 0 }));
            if let Some(first) = first.take_if(|_| end == "delay") {
                homes.lose(TOWN, first);
            }
            let second = homes.device(CABIN, "plug", "t", 0);
            match first {
                Some(_) if end == "stop" => {
                    homes.brokers[TOWN].begin_stop(Stopping { deadline: Uptime(0), first_envelope: 0 }, false)
                }
                Some(first) => homes.lose(TOWN, first),
                None => {}
            }
            assert_eq!(homes.seen(), [[1, 1]; 2], "{end}");
            homes.lose(CABIN, second);
            assert_eq!(homes.seen(), [[0]; 2], "{end}");
        }
    }
}

#[test]
fn a_will_of_a_home_that_was_apart_is_answered_with_the_state() {
    for mut homes in Homes::both() {
        homes.is_apart = true;
        let [first, _second] = [TOWN, CABIN].map(|home| homes.device(home, "plug", "t", 0));
        homes.lose(TOWN, first);
        let [town, cabin] = homes.seen();
        assert!(town.contains(&0) && town.ends_with(&[1]) && !cabin.contains(&0), "{town:?} {cabin:?}");
    }
}

#[test]
fn a_dead_connection_does_not_revive_a_device_but_a_packet_does() {
    for mut homes in Homes::both() {
        let [mut first, second] = [TOWN, CABIN].map(|home| homes.device(home, "plug", "t", 0));
        homes.lose(CABIN, second);
        assert_eq!(homes.seen(), [[1, 1, 0]; 2]);
        talk(&mut homes.brokers[TOWN], &mut first, PING).expect("a connection");
        assert_eq!(homes.seen(), [[1]; 2]);
    }
}

#[test]
fn another_device_takes_no_will_away() {
    for (name, topic, is_heard) in [("plug", "other", false), ("lamp", "t", false), ("plug", "t", true)] {
        for mut homes in Homes::both() {
            let mut first = homes.device(TOWN, "plug", "t", 0);
            homes.device(CABIN, name, topic, 0);
            talk(&mut homes.brokers[TOWN], &mut first, if is_heard { PING } else { &[] })
                .expect("a connection");
            homes.lose(TOWN, first);
            assert!(homes.seen().iter().all(|seen| seen.ends_with(&[1, 0])), "{name} {topic}");
        }
    }
}

#[test]
fn a_client_neither_gets_a_mark_nor_gives_one() {
    let broker = &mut broker(1);
    let client = &mut connect(broker, &[hello_5(), packet(0x82, &[&[0, 1, 0], &text("t"), &[0]])]);
    let (plain, forged) = (publish(0, "t", &[0]), mark::add(MarkKind::Alive, &[b'0'; 16], &[]).repeat(2));
    connect(broker, &[hello_with_will(), plain.clone()]);
    let got = talk(broker, client, &packet(0x30, &[&text("t"), &[forged.len() as u8], &forged]));
    assert_eq!(got, Ok(plain.repeat(2)));
    let sent = store(broker, 0);
    assert!(sent.content.data().expect("data").values().map(|value| value.properties.len()).eq([28, 0]));
}
