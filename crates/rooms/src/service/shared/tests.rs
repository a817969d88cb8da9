//! Tests of the shared parts, and of the parts that work on them. Each calls one part and takes its events, as `Rooms` would.

use std::{
    iter,
    net::Ipv4Addr,
    sync::Arc,
    time::{Instant, SystemTime},
};

use libp2p::{PeerId, identity::Keypair, swarm::ConnectionId};
use prost::encoding::{bytes, encode_varint};
use warren_gossip::internal::{Router, spans::SequenceNumber};
use warren_model::{
    Content, MessageId, Room, Timestamp,
    batch::{Appended, Batch, Origin},
    envelope::{self, Body, Envelope},
    event::Event,
    metrics::{Metrics, Stats},
};
use warren_net::internal::protocols::{Streams, streams::Behaviour};

use super::Shared;
use crate::{
    Settings,
    answer::RoomAnswer,
    error::RoomError,
    event_bus::EventBus,
    limits::CONTROL_EVENT_BYTES,
    queue::Item,
    service::{Context, Rooms, membership::MemberEvent, room_log::LogEvent},
    start_point::Start,
    submission::{IfAlone, SendMode},
};

const CLIENT: u32 = 1;

fn room() -> Room {
    "den".parse().expect("a name")
}

/// Runs a test with rooms that have joined [`room`], and have no peer.
fn with_rooms(test: impl FnOnce(&mut Rooms, &mut Context<'_>)) {
    with_settings(&Settings::in_memory(1 << 20), test);
}

fn with_settings(settings: &Settings<'_>, test: impl FnOnce(&mut Rooms, &mut Context<'_>)) {
    let now = Instant::now();
    let key = Keypair::generate_ed25519();
    let nick = "ada".parse().expect("a nickname");
    let streams = Streams::new(Behaviour::default().control(), Arc::default());
    let mut rooms = Rooms::from_settings(settings, &key, nick, &streams, EventBus::default(), now);
    rooms.set_clocks(SystemTime::now(), now);
    rooms.begin();
    let cx = &mut Context {
        mesh: &mut Router::new(1, now),
        metrics: &mut Metrics::default(),
        stats: &mut Stats::default(),
        ip_of: &|_| Ipv4Addr::LOCALHOST.into(),
    };
    rooms.join_room(room(), crate::Intent::Chosen, cx).expect("the room is public");
    // Until the first comparison with a neighbour has ended, the log holds the first message of each author.
    let Shared { log, clocks, .. } = &mut rooms.shared;
    log.with_ordering_stage(&room(), |order| order.on_compared(Timestamp::END, now), clocks);
    test(&mut rooms, cx);
}

/// Creates a batch of a run that has just begun. Its text is its number.
fn batch(author: PeerId, number: u32, shared: &Shared) -> Batch {
    let place = SequenceNumber { run: shared.clocks.time().bits(), number };
    let envelope = Envelope {
        author,
        room: room(),
        nick: "bob".parse().expect("a nickname"),
        time: Timestamp::from_bits(place.run + u64::from(number)),
        header: place.into(),
        body: Body::text(number.to_string()),
    };
    shared.clocks.live_batch(envelope, MessageId::default(), Origin::Gossip)
}

/// Takes the number and the offset of each batch that the log has appended.
fn take_appended(shared: &mut Shared) -> Vec<(u32, u64)> {
    let describe = |event| match event {
        LogEvent::Appended { appended, .. } => {
            (appended.batch.place.number, appended.offset.expect("an offset"))
        }
        _ => panic!("no message was replaced"),
    };
    iter::from_fn(|| shared.log.next_log_event()).map(describe).collect()
}

#[test]
fn the_log_holds_a_message_until_the_one_before_it_has_come() {
    with_rooms(|Rooms { shared, .. }, _| {
        let author = PeerId::random();
        for (number, wanted) in [(0, vec![(0, 0)]), (2, vec![]), (1, vec![(1, 1), (2, 2)])] {
            let batch = batch(author, number, shared);
            shared.log.push(&room(), batch, true, &shared.clocks);
            assert_eq!(take_appended(shared), wanted, "after message {number}");
        }
    });
}

#[test]
#[cfg(feature = "history")]
fn beside_a_disk_the_runs_of_new_identities_take_their_memory_from_the_cache() {
    use warren_base::{hash::sha256, testing::TestDir};
    use warren_history::{Entry, limits::RUNS};
    use warren_model::envelope::Key;

    use crate::service::room_log::{CACHE_BYTES, RUN_BYTES};
    let dir = TestDir::new();
    let settings = Settings { history_dir: Some(&dir.0), ..Settings::in_memory(16 << 20) };
    with_settings(&settings, |Rooms { shared, .. }, _| {
        for nth in 0..4000_u32 {
            let author = PeerId::random();
            let mut batch = batch(author, 0, shared);
            let id = sha256(nth.to_be_bytes());
            batch.message.as_mut().expect("it has a text").id = id;
            let entry = Entry::new(Key::new(&author, batch.time, id), Some([0; 200].into()));
            shared.log.store_batch(&room(), &batch, entry, &shared.clocks);
            shared.log.push(&room(), batch, true, &shared.clocks);
            assert_eq!(take_appended(shared).len(), 1);
            shared.log.prune_ledgers();
            let runs = shared.log.logged(&room()).expect("it is joined").order.ledger.run_count();
            let bytes = shared.log.history_bytes() + runs.saturating_sub(RUNS) * RUN_BYTES;
            assert!(bytes < CACHE_BYTES / 8 * 9, "{bytes} bytes after {nth} identities");
        }
    });
}

#[test]
fn the_readers_get_a_gap_before_the_message_behind_it() {
    with_rooms(|rooms, cx| {
        let author = PeerId::random();
        let reader = rooms.membership().event_bus().subscribe(CONTROL_EVENT_BYTES, CLIENT);
        rooms.follow(None, Start::Now, false, None, CLIENT).expect("the node is in a room");
        let appended = Appended { gap: 3, offset: Some(3), ..batch(author, 3, &rooms.shared).into() };
        rooms.readers.deliver(&room(), appended, 4, &rooms.shared, cx);
        let mut read = Vec::new();
        while let Some(Item::Event(event)) = reader.try_recv() {
            if let Event::At(event, Some(step)) = &*event {
                assert!(!step.is_late);
                read.push(match &**event {
                    Event::Gap { peer, count, .. } if *peer == Some(author) => format!("a gap of {count}"),
                    Event::Message(message) => format!("message {}", message.content.text().0),
                    other => panic!("{other:?}"),
                });
            }
        }
        assert_eq!(read, ["a gap of 3", "message 3"]);
    });
}

#[test]
fn the_membership_reports_a_neighbour_and_is_alone_only_without_the_last_one() {
    with_rooms(|rooms, cx| {
        let Shared { membership, clocks, .. } = &mut rooms.shared;
        let topic = membership.topic_of(&room()).expect("a topic");
        let [first, second] = [PeerId::random(), PeerId::random()];
        for neighbour in [first, second] {
            membership.on_subscribed(neighbour, topic, clocks, cx);
            let events: Vec<_> = iter::from_fn(|| membership.next_member_event()).collect();
            assert!(matches!(events[0], MemberEvent::Neighbour { peer, .. } if peer == neighbour));
        }
        assert_eq!(membership.on_lost(&first, true, clocks), []);
        assert!(membership.joined().has_member(&first), "the other neighbour may still reach it");
        assert_eq!(membership.on_lost(&second, true, clocks), [room()]);
        assert!(!membership.joined().has_member(&second));
    });
}

/// Gives texts to the sending part. Returns how many it has sent, and why it has refused the next one.
fn send(
    rooms: &mut Rooms,
    texts: &[&str],
    is_chained: bool,
    cx: &mut Context<'_>,
) -> (usize, Option<RoomError>) {
    let messages = texts.iter().map(|text| (Content::Text((*text).into()), None)).collect();
    let (requester, answer) = async_channel::bounded::<Result<RoomAnswer, RoomError>>(1);
    let mode = SendMode { is_chained, if_alone: IfAlone::Queue, ..SendMode::default() };
    rooms.sending.send_messages(
        None,
        messages,
        mode,
        (CLIENT, Some(requester.into())),
        &mut rooms.shared,
        cx,
    );
    let Ok(Ok(RoomAnswer::SentMessages { ids, refusal, .. })) = answer.try_recv() else {
        panic!("no answer")
    };
    (ids.len(), refusal.map(|refusal| *refusal))
}

#[test]
fn sending_stops_a_chain_at_a_refused_message_and_leaves_no_number_out() {
    with_rooms(|rooms, cx| {
        assert!(matches!(send(rooms, &["a", "", "b"], false, cx), (1, Some(RoomError::EmptyText))));
        assert!(matches!(send(rooms, &["c"], true, cx), (0, None)));
        assert!(matches!(send(rooms, &["d"], false, cx), (1, None)));
        assert_eq!(take_appended(&mut rooms.shared), [(0, 0), (1, 1)]);
    });
}

#[test]
fn a_chained_message_does_not_overtake_one_that_found_no_member() {
    with_rooms(|rooms, cx| {
        let mut send_one = |is_chained: bool, is_queued: bool| {
            let (requester, answer) = async_channel::bounded::<Result<RoomAnswer, RoomError>>(1);
            let messages = vec![(Content::Text("a line".into()), Some(requester.into()))];
            let if_alone = if is_queued { IfAlone::Queue } else { IfAlone::Refuse };
            let mode = SendMode { is_chained, if_alone, ..SendMode::default() };
            rooms.sending.send_messages(None, messages, mode, (CLIENT, None), &mut rooms.shared, cx);
            answer.try_recv().expect("an answer")
        };
        // A queued message needs no member, so it stands for one that has found a member.
        assert!(send_one(false, true).is_ok() && send_one(true, true).is_ok());
        assert!(matches!(send_one(true, false), Err(RoomError::NoPeers(_))));
        assert!(matches!(send_one(true, true), Err(RoomError::NoPeers(_))));
        assert!(send_one(false, true).is_ok() && send_one(true, true).is_ok());
        assert_eq!(take_appended(&mut rooms.shared), [(0, 0), (1, 1), (2, 2), (3, 3)]);
    });
}

/// Encodes the RPC of gossipsub that publishes an envelope in [`room`], behind its length.
fn publishing_rpc(envelope: Vec<u8>) -> Vec<u8> {
    let mut message = Vec::new();
    bytes::encode(2, &envelope, &mut message);
    bytes::encode(4, &room().as_str().as_bytes().to_vec(), &mut message);
    let mut rpc = Vec::new();
    encode_varint(bytes::encoded_len(2, &message) as u64, &mut rpc);
    bytes::encode(2, &message, &mut rpc);
    rpc
}

#[test]
fn intake_gives_the_log_a_message_but_not_its_forged_copy() {
    with_rooms(|Rooms { intake, shared, .. }, cx| {
        let key = Keypair::generate_ed25519();
        let time = shared.clocks.time();
        let header = SequenceNumber { run: time.bits(), number: 0 }.into();
        let valid = envelope::seal_with_header(
            &key,
            &room(),
            shared.membership.nick(),
            (time, &header),
            &Body::text("hi"),
        )
        .expect("the key signs");
        let mut forged = valid.clone();
        forged[valid.len() - 10] ^= 1;
        let neighbour = PeerId::random();
        cx.mesh.on_connected(neighbour, ConnectionId::new_unchecked(1), true, shared.clocks.now());
        for envelope in [forged, valid] {
            cx.mesh.on_bytes(&neighbour, &publishing_rpc(envelope), shared.clocks.now());
        }
        while intake.validate_next_gossip(shared, cx) {}
        assert_eq!(cx.stats.forged, 1);
        assert_eq!(take_appended(shared), [(0, 0)]);
    });
}
