//! Retained values of writers that were apart, or had seen nothing.

use std::time::Duration;

use super::{
    clients,
    network::{Network, State, room},
};
use crate::{
    base::model::{Content, Data, Message},
    engine::api::{Earlier, Event, EventReader, Item, Paging, Start, limits},
};

const SECOND: Duration = Duration::from_secs(1);
const WRITER: u32 = 7;
const FOLLOWER: u32 = 8;

/// The readers of each machine expect a line to begin with two.
const NUMBERS: &str = "0 0 ";

impl Network {
    /// Does what the streams of inquiries would do.
    pub(super) fn answer_inquiries(&mut self) {
        for link in self.links.iter().filter(|link| link.cuts == 0) {
            for ends in [link.ends, [link.ends[1], link.ends[0]]] {
                let Ok([writer, other]) = self.machines.get_disjoint_mut(ends) else { continue };
                let version = |subject| other.node.rooms.log().history().version(&room(), subject);
                if [writer.state, other.state] == [State::Running; 2]
                    && writer.node.rooms.sending.simulated().1.answer_for(other.id, &version)
                {
                    writer.node.in_rooms(|rooms, cx| {
                        rooms.sending.on_inquiry(&mut rooms.shared, cx);
                        rooms.route(cx);
                    });
                }
            }
        }
    }
}

fn pair() -> Network {
    fastrand::seed(1);
    Network::new(&[4 << 20; 2], &[[0, 1]], false)
}

fn write(network: &mut Network, at: usize, text: &str) {
    let line = (
        Content::Data(Data::new("heater".parse().expect("a subject"), [NUMBERS, text].concat().into(), true)),
        None,
    );
    network.machines[at]
        .node
        .in_rooms(|rooms, cx| rooms.send_lines(None, vec![line], Default::default(), (WRITER, None), cx));
}

fn text(message: &Message) -> String {
    String::from_utf8_lossy(&message.content.data().expect("data").bytes[NUMBERS.len()..]).into()
}

fn values(network: &Network) -> Vec<String> {
    let last = Earlier::Last("#".parse().expect("a pattern"));
    let wanted = || (&last, Paging { has_attachments: false, is_exact: true });
    let values =
        network.machines.iter().flat_map(|one| clients::latest(&one.node.rooms, &room(), None, 9, wanted()));
    values.map(|message| text(&message)).collect()
}

fn follow(network: &mut Network, at: usize) -> EventReader {
    let node = &mut network.machines[at].node;
    let reader = node.event_bus.subscribe(limits::EVENT_BYTES, FOLLOWER);
    node.in_rooms(|rooms, _| rooms.follow(None, Start::Now, true, FOLLOWER)).expect("a room");
    network.tick();
    reader
}

fn heard(reader: &EventReader) -> Vec<String> {
    let mut heard = Vec::new();
    while let Some(Item::Event(event)) = reader.try_recv() {
        let Event::At(event, _) = &*event else { continue };
        match &**event {
            Event::Data(message) => heard.push(text(message)),
            Event::History(messages) => heard.extend(messages.iter().map(text)),
            _ => {}
        }
    }
    heard
}

#[test]
fn a_follower_ends_on_the_later_of_two_values_that_were_written_apart() {
    let network = &mut pair();
    let readers = [0, 1].map(|at| follow(network, at));
    network.links[0].cuts = 1;
    for (at, value) in [(0, "on"), (1, "off")] {
        network.run(SECOND * 90);
        write(network, at, value);
    }
    network.links[0].cuts = 0;
    network.run(SECOND * 90);
    assert_eq!(values(network), ["off"; 2]);
    assert_eq!(readers.each_ref().map(heard), [vec!["on", "off"], vec!["off"]]);
}

#[test]
fn a_value_from_before_the_first_neighbour_replaces_an_earlier_one_but_no_later_one() {
    for (hours_ahead, has_lost_time, is_replaced) in [(0, true, false), (3, false, false), (0, true, true)] {
        let network = &mut pair();
        network.machines[0].skew = SECOND * 3600 * hours_ahead;
        network.kill(1, false);
        network.run(SECOND * 60);
        write(network, 0, "before");
        network.run(SECOND * 60);
        (network.machines[1].has_lost_time, network.links[0].cuts) = (has_lost_time, 1);
        network.start(1);
        let reader = follow(network, 1);
        write(network, 1, "alone");
        network.run(SECOND * 5);
        if is_replaced {
            write(network, 0, "after");
        }
        network.links[0].cuts = 0;
        network.run(SECOND * 90);
        let last = if is_replaced { "after" } else { "alone" };
        assert_eq!(values(network), [last; 2], "{hours_ahead} hours ahead");
        assert_eq!(heard(&reader), ["alone", last], "{hours_ahead} hours ahead");
    }
}
