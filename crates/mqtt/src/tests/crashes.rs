//! What is acknowledged is stored, whenever the power fails.

use libp2p::PeerId;
use warren_base::testing::effort;
use warren_model::cursor::Cursor;

use super::{
    restarts::{PRESENT, arrive, hello_5},
    *,
};
use crate::{boot::BootTime, packet::frame};

const QOS_2: u8 = 4;

/// A broker, and the commits that are on its disk.
struct Home {
    broker: Broker,
    journal: Vec<Vec<u8>>,
    /// The commit that is being written.
    unsynced: Option<Vec<u8>>,
}

impl Home {
    fn start(series: u32, started_at: BootTime, journal: &[Vec<u8>]) -> Self {
        let mut home = Home { broker: broker(series), journal: Vec::new(), unsynced: None };
        (home.broker.commits.is_enabled, home.broker.started_at) = (true, started_at);
        home.broker.recover(&"den".parse().expect("a room"), journal).expect("a journal");
        home.sync();
        home
    }

    fn new() -> Self {
        Home::start(1, BootTime { boot: 1, seconds: 0 }, &[])
    }

    /// Begins a write, or ends it.
    fn step(&mut self) {
        if let Some(commit) = self.unsynced.take() {
            self.journal.push(commit);
            return self.broker.commits.on_written(true);
        }
        let room = "den".parse().expect("a room");
        self.unsynced = Some(self.broker.commit(&room, &Cursor::default(), self.journal.is_empty()));
    }

    /// Returns the bytes of the commit.
    fn sync(&mut self) -> usize {
        self.step();
        self.step();
        self.journal.last().map_or(0, Vec::len)
    }

    /// One turn: what the server writes after these bytes.
    fn talk(&mut self, client: &mut Connection, bytes: &[u8]) -> Vec<u8> {
        let is_released = client
            .awaited_commit
            .take_if(|commit| *commit <= self.broker.commits.latest_released())
            .is_some();
        let mut got = if is_released { std::mem::take(&mut client.output) } else { Vec::new() };
        let output = talk(&mut self.broker, client, bytes).expect("a connection");
        if client.awaited_commit.is_some() { &mut client.output } else { &mut got }.extend(output);
        got
    }

    /// A client, and what it gets after the next commit.
    fn connect(&mut self, packets: &[Vec<u8>]) -> (Connection, Vec<u8>) {
        let mut client = Connection::default();
        assert!(self.talk(&mut client, &packets.concat()).is_empty(), "the answers wait for the disk");
        self.sync();
        let got = self.talk(&mut client, &[]);
        (client, got)
    }
}

#[test]
fn a_receipt_waits_for_the_journal_which_has_a_message_once_for_all_sessions() {
    let home = &mut Home::new();
    for name in ["a", "b", "c"] {
        let mut away = home.connect(&[hello(name), subscribe("t")]).0;
        home.broker.close(&mut away, Reason::Closed);
    }
    let (writer, message) = (&mut home.connect(&[hello("p")]).0, publish(QOS_1, "t", &[7; 1000]));
    home.talk(writer, &message);
    store(&mut home.broker, 0);
    assert!(home.talk(writer, &[]).is_empty());
    assert!((1000..1250).contains(&home.sync()));
    assert_eq!(home.talk(writer, &publish(QOS_1, "other", b"")), [0x40, 2, 0, 1]);
    assert!(!home.broker.has_changes() && !home.broker.commits.is_requested());

    let home = &mut Home::start(2, BootTime::default(), &home.journal);
    let got = home.connect(&[hello("b"), vec![0x40, 2, 0, 1], packet(0xa2, &[&[0, 2], &text("t")])]).1;
    assert_eq!(got, [&PRESENT[..], &message, &[0xb0, 2, 0, 2]].concat());
    home.connect(&[packet(0x10, &[&text("MQTT"), &[4, 2, 0, 0], &text("c")])]);
    let home = &mut Home::start(3, BootTime::default(), &home.journal);
    assert_eq!(home.connect(&[hello("b"), publish(0, "t", b"")]).1, PRESENT);
    assert_eq!(home.connect(&[hello("c")]).1, [0x20, 2, 0, 0]);
}

#[test]
fn a_retained_message_that_the_room_has_reaches_the_sessions_whether_or_not_the_journal_has_it() {
    for (is_committed, is_in_history) in [(false, false), (false, true), (true, false), (true, true)] {
        let home = &mut Home::new();
        let mut away = home.connect(&[hello("a"), subscribe("t")]).0;
        home.broker.close(&mut away, Reason::Closed);
        let writer = &mut home.connect(&[hello("p")]).0;
        home.talk(writer, &publish(QOS_1 | RETAIN, "t", b"closed"));
        let local = Some(PeerId::random());
        let message = Message { author: local, ..store(&mut home.broker, 1) };
        if is_committed {
            home.sync();
        }

        let home = &mut Home::start(2, BootTime::default(), &home.journal);
        home.broker.local_peer = local;
        if is_in_history {
            home.broker.retain_silently(&message, message.time_ms, Duration::ZERO);
        }
        arrive(&mut home.broker, &message, Duration::ZERO, true);
        assert!(home.connect(&[hello("a")]).1.ends_with(b"closed"), "{is_committed} {is_in_history}");
    }
}

#[test]
fn a_journal_that_fails_holds_back_receipts_and_nothing_else() {
    let home = &mut Home::new();
    let client = &mut home.connect(&[hello("a")]).0;
    home.broker.commits.on_written(false);
    let message = publish(QOS_1, "t", b"x");
    assert!(home.talk(client, &[subscribe("t"), message.clone()].concat()).ends_with(&message));
    store(&mut home.broker, 0);
    assert!(home.talk(client, &[]).is_empty());
    home.sync();
    assert_eq!(home.talk(client, &[]), [0x40, 2, 0, 1]);
}

#[test]
fn after_a_crash_only_the_time_counts_for_which_a_client_was_certainly_away() {
    for (is_away, boot, is_present) in [(true, 1, 0), (true, 2, 1), (false, 1, 1)] {
        let home = &mut Home::new();
        let client = &mut home.connect(&[hello_5()]).0;
        if is_away {
            home.broker.close(client, Reason::Closed);
        }
        home.sync();
        let home = &mut Home::start(2, BootTime { boot, seconds: 60 }, &home.journal);
        assert_eq!(home.connect(&[hello_5()]).1[2], is_present);
    }
}

#[test]
fn retained_values_are_in_flight_together_and_other_messages_gather_meanwhile() {
    let broker = &mut broker(1);
    let burst = publish(QOS_1 | RETAIN, "t", b"x").repeat(50);
    let client = &mut connect(broker, &[hello("p"), burst, publish(0, "t", b"x")]);
    assert_eq!(std::iter::from_fn(|| broker.outbox.next(0)).count(), 50);
    assert_eq!(talk(broker, client, &publish(0, "t", b"y")), Ok(vec![]));
    (0..49).for_each(|_| broker.outbox.on_stored(broker.now));
    assert_eq!(talk(broker, client, &[]), Ok([0x40, 2, 0, 1].repeat(49)));
    broker.outbox.rewind();
    let counts = [0, 1].map(|time| store(broker, time).content.messages());
    assert_eq!(counts, [1, 2]);
}

#[test]
fn what_is_not_stored_is_neither_acknowledged_nor_sent_again() {
    let broker = &mut broker(1);
    let old = &mut connect(broker, &[hello("p"), publish(QOS_2, "t", b"x")]);
    let new = &mut connect(broker, &[hello_5(), packet(0x32, &[&text("t"), &[0, 1, 0]])]);
    broker.outbox.next(0).expect("an envelope");
    broker.outbox.on_unstored();
    broker.has_disk_failed = true;
    assert_eq!((talk(broker, old, &[]), talk(broker, new, &[])), (Ok(vec![]), Ok(vec![])));
    assert_eq!(talk(broker, new, &[]), Err(Reason::NotStored));
    broker.close(new, Reason::NotStored);
    // A repetition gets no answer, since subscribers have the message. A new message is refused.
    let repeated = packet(0x32 | 8, &[&text("t"), &[0, 1, 0]]);
    let new = &mut connect(broker, &[hello_5()]);
    assert_eq!(talk(broker, new, &repeated), Ok(vec![]));
    assert_eq!(talk(broker, new, &packet(0x32, &[&text("t"), &[0, 2, 0]])), Ok(vec![0x40, 3, 0, 2, 0x80]));
    assert!(broker.outbox.is_empty());
    broker.now = broker.now.after(limits::MQTT_STORE_FAILURE_TIMEOUT);
    assert_eq!(talk(broker, old, &[]), Err(Reason::NotStored));
    broker.has_disk_failed = false;
    broker.outbox.unstored_envelopes.clear();
    let again = &mut connect(broker, &[hello("p")]);
    assert_eq!(talk(broker, again, &publish(QOS_2 | 8, "t", b"x")), Ok(vec![0x50, 2, 0, 1]));
    assert!(broker.outbox.is_empty());
}

/// A client that publishes the numbers at QoS 2, all with one identifier, or receives them.
#[derive(Default)]
struct Client {
    connection: Connection,
    unsent: Vec<u8>,
    /// The packet that it repeats when it connects.
    unanswered: Vec<u8>,
    completed: u8,
    unreleased: Vec<Vec<u8>>,
    got: Vec<u8>,
}

impl Client {
    const COUNT: u8 = 6;

    fn turn(&mut self, home: &mut Home) {
        let bytes = home.talk(&mut self.connection, &std::mem::take(&mut self.unsent));
        let mut rest = &bytes[..];
        while let Ok(Some((body, length, _))) = frame(rest) {
            match rest[0] >> 4 {
                3 => {
                    let id = body.0[3..5].to_vec();
                    self.unsent.extend(packet(0x50, &[&id]));
                    if !self.unreleased.contains(&id) {
                        self.unreleased.push(id);
                        self.got.push(body.0[5]);
                    }
                }
                5 => self.ask(vec![0x62, 2, 0, 1]),
                6 => {
                    self.unreleased.retain(|id| id != body.0);
                    self.unsent.extend(packet(0x70, &[body.0]));
                }
                7 => {
                    self.completed += 1;
                    self.publish();
                }
                _ => assert_eq!(rest[..length], PRESENT),
            }
            rest = &rest[length..];
        }
    }

    fn publish(&mut self) {
        self.ask(if self.completed < Self::COUNT { publish(QOS_2, "t", &[self.completed]) } else { vec![] });
    }

    fn ask(&mut self, packet: Vec<u8>) {
        self.unsent.extend(&packet);
        self.unanswered = packet;
    }
}

#[test]
fn in_many_stories_of_power_cuts_qos_2_is_neither_lost_nor_doubled() {
    let (author, all) = (Some(PeerId::random()), Vec::from_iter(0..Client::COUNT));
    for seed in 0..effort(150, 1000) {
        let (mut random, mut home, far) = (fastrand::Rng::with_seed(seed), Home::new(), &mut broker(0));
        let witness = &mut connect(far, &[hello("w"), packet(0x82, &[&[0, 1], &text("t"), &[0]])]);
        let [mut writer, mut reader] = <[Client; 2]>::default();
        writer.connection = home.connect(&[hello("p")]).0;
        reader.connection = home.connect(&[hello("s"), packet(0x82, &[&[0, 1], &text("t"), &[2]])]).0;
        writer.publish();
        // An envelope is sent, then synced, and then answered for.
        let (mut log, mut sent, mut is_synced) = (Vec::<Message>::new(), None, false);
        for step in 2..5000 {
            match random.u8(..25) {
                _ if writer.completed == Client::COUNT && reader.got.len() >= all.len() => break,
                0 => {
                    home.journal.extend(home.unsynced.take().filter(|_| random.bool()));
                    (home, sent, is_synced) =
                        (Home::start(step, BootTime::default(), &home.journal), None, false);
                    home.broker.local_peer = author;
                    log.iter().for_each(|own| arrive(&mut home.broker, own, Duration::ZERO, true));
                    for (client, name) in [(&mut writer, "p"), (&mut reader, "s")] {
                        client.connection = Connection::default();
                        client.unsent = [hello(name), client.unanswered.clone()].concat();
                    }
                }
                1..7 => writer.turn(&mut home),
                7..11 => reader.turn(&mut home),
                11..18 if home.unsynced.is_some() || home.broker.commits.is_requested() => home.step(),
                _ if std::mem::take(&mut is_synced) => home.broker.outbox.on_stored(home.broker.now),
                _ if sent.is_some() => {
                    log.extend(sent.take());
                    is_synced = true;
                }
                _ => {
                    let data = home.broker.outbox.next(home.broker.commits.latest_released());
                    sent = data.map(|data| Message { author, ..envelope(Content::Data(data), 0) });
                    sent.iter().for_each(|sent| arrive(far, sent, Duration::ZERO, false));
                }
            }
        }
        let logged = Vec::from_iter(log.iter().filter_map(|own| Some(own.content.data()?.bytes[0])));
        assert_eq!(
            (&reader.got, &logged, talk(far, witness, &[])),
            (&all, &all, numbers(&all)),
            "seed {seed}"
        );
    }
}
