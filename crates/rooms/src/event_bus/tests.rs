use warren_model::limits::TEXT_BYTES;

use super::*;
use crate::limits;

fn trouble(text: &str) -> Event {
    Event::Problem(text.into())
}

fn text(item: Option<Item>) -> String {
    match item {
        Some(Item::Event(event)) => match &*event {
            Event::Problem(text) => text.clone(),
            other => panic!("unexpected {other:?}"),
        },
        other => panic!("unexpected {other:?}"),
    }
}

#[test]
fn every_reader_gets_every_event_from_its_start_on() {
    let bus = EventBus::default();
    let early = bus.subscribe(limits::EVENT_BYTES, 0);
    bus.emit(trouble("one"));
    let late = bus.subscribe(limits::EVENT_BYTES, 0);
    bus.emit(trouble("two"));
    assert_eq!(text(early.try_recv()), "one");
    assert_eq!(text(early.try_recv()), "two");
    assert_eq!(text(late.try_recv()), "two");
    assert!(late.try_recv().is_none());
}

#[test]
fn a_slow_reader_receives_the_number_of_dropped_events() {
    let bus = EventBus::default();
    let reader = bus.subscribe(limits::EVENT_BYTES, 0);
    for i in 0..limits::EVENTS + 3 {
        bus.emit(trouble(&i.to_string()));
    }
    for i in 0..limits::EVENTS {
        assert_eq!(text(reader.try_recv()), i.to_string());
    }
    assert!(matches!(reader.try_recv(), Some(Item::Missed(3))));
    assert_eq!(bus.missed(), 3);
    bus.emit(trouble("again"));
    assert_eq!(text(reader.try_recv()), "again");
}

#[test]
fn the_queue_is_limited_by_bytes_too() {
    let bus = EventBus::default();
    let reader = bus.subscribe(limits::EVENT_BYTES, 0);
    let long = "x".repeat(TEXT_BYTES);
    let fits = limits::EVENT_BYTES / (TEXT_BYTES + size_of::<Event>());
    for _ in 0..fits + 5 {
        bus.emit(trouble(&long));
    }
    for _ in 0..fits {
        assert!(matches!(reader.try_recv(), Some(Item::Event(_))));
    }
    assert!(matches!(reader.try_recv(), Some(Item::Missed(5))));
}

#[test]
fn a_client_receives_its_own_messages_only_if_it_wants_them() {
    let bus = EventBus::default();
    let (one, other) = (bus.subscribe(limits::EVENT_BYTES, 1), bus.subscribe(limits::EVENT_BYTES, 2));
    bus.emit_except(Some(1), trouble("first"));
    bus.listen(1, true);
    bus.emit_except(Some(1), trouble("second"));
    bus.emit_except(Some(2), trouble("third"));
    assert_eq!([text(one.try_recv()), text(one.try_recv())], ["second", "third"]);
    assert_eq!([text(other.try_recv()), text(other.try_recv())], ["first", "second"]);
    assert!(one.try_recv().is_none() && other.try_recv().is_none());
}

#[test]
fn each_client_can_override_whether_it_receives_messages_from_before() {
    let bus = EventBus::default();
    let mut readers = vec![bus.subscribe(limits::EVENT_BYTES, 0), bus.subscribe(limits::EVENT_BYTES, 1)];
    bus.set_live_default(true);
    readers.extend([2, 3, 4].map(|client| bus.subscribe(limits::EVENT_BYTES, client)));
    bus.set_live(1, true);
    bus.set_live(3, false);
    readers[4].want_history();
    bus.emit(Event::History(Vec::new()));
    let received: Vec<bool> = readers.iter().map(|reader| reader.try_recv().is_some()).collect();
    assert_eq!((received, bus.missed()), (vec![true, false, false, true, true], 0));
}

#[test]
fn a_closed_bus_ends_after_what_was_queued() {
    let bus = EventBus::default();
    let reader = bus.subscribe(limits::EVENT_BYTES, 0);
    bus.emit(trouble("last"));
    bus.close();
    smol::block_on(async {
        assert_eq!(text(reader.recv().await), "last");
        assert!(reader.recv().await.is_none());
    });
}

#[test]
fn the_queue_of_a_dropped_reader_is_removed() {
    let bus = EventBus::default();
    drop(bus.subscribe(limits::EVENT_BYTES, 0));
    bus.emit(trouble("x"));
    assert!(bus.0.lock().subscribers.is_empty());
}

#[test]
fn many_readers_that_are_behind_take_turns() {
    let bus = EventBus::default();
    let count = 3 * REFILLS_PER_TURN as u32;
    let readers = Vec::from_iter((0..count).map(|client| bus.subscribe(limits::EVENT_BYTES, client)));
    for reader in &readers {
        reader.want_all_history();
    }
    bus.rewind(&"den".parse().expect("a room"), 0);
    for _round in 0..2 {
        let mut refilled = Vec::new();
        for _turn in 0..4 {
            let before = refilled.len();
            // The readers stay behind, and the bus lists them anew as it does for each event.
            bus.catch_up(&mut |_, queue| refilled.push(queue.client));
            bus.review_readers();
            assert!(refilled.len() - before <= REFILLS_PER_TURN);
        }
        assert_eq!(refilled, Vec::from_iter(0..count));
    }
}

#[test]
fn a_reader_that_mutes_other_rooms_gets_no_earlier_messages_of_them() {
    let bus = EventBus::default();
    let readers = [1, 2].map(|client| bus.subscribe(limits::EVENT_BYTES, client));
    bus.mute_unfollowed_rooms(1);
    bus.emit(Event::History(Vec::new()));
    assert_eq!(readers.map(|reader| reader.try_recv().is_some()), [false, true]);
}
