//! The clients of a node: one that speaks, and two that read. Each line names its author and its index.

use std::{collections::BTreeMap, time::Instant};

use async_channel::Receiver;
use libp2p::PeerId;

use super::node::Node;
use crate::{
    base::model::{
        Content, Data, Message, Room,
        cursor::{Author, Cursor},
        spans::Span,
    },
    engine::{
        api::{Answer, Earlier, Event, Paging, Refusal, Start, event_bus::EventReader, queue::Item},
        limits,
        rooms::{
            series::{Position, Value},
            service::{Rooms, listing},
        },
    },
};

/// An author, and the number of one of its lines.
type LineOf = (usize, usize);

pub(super) const SPEAKER: u32 = 1;
pub(super) const FOLLOWER: u32 = 2;
pub(super) const LISTENER: u32 = 3;

pub(super) const SUBJECTS: [&str; 2] = ["door", "heater"];

/// Says numbered lines, through all runs of its node.
#[derive(Default)]
pub(super) struct Speaker {
    /// For each line that was accepted, the run of the node.
    pub(super) runs: Vec<usize>,
    /// When it has said each line.
    pub(super) times: Vec<Instant>,
    /// Envelopes that it has yet to send, by their lines. More than one are a batch of the MQTT server.
    pub(super) backlog: std::collections::VecDeque<usize>,
    /// Bytes that fill up an envelope.
    pub(super) padding: usize,
    /// Some of its lines are retained values.
    pub(super) retains: bool,
    /// For each of them its subject, and the value that the node had then.
    pub(super) values: BTreeMap<usize, (&'static str, Option<LineOf>)>,
    /// The answer for so many lines.
    pending: Option<(Receiver<Result<Answer, Refusal>>, usize)>,
}

/// What a reader has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    Line {
        author: usize,
        index: usize,
        is_earlier: bool,
    },
    /// For a follower: a line that came out of order.
    Unordered {
        author: usize,
        index: usize,
    },
    Gap {
        peer: Option<PeerId>,
        count: usize,
    },
    Missed(usize),
}

#[derive(Default)]
pub(super) struct Reader {
    pub(super) events: Option<EventReader>,
    pub(super) log: Vec<Read>,
    /// As a client keeps it in a file: what the node answered, and each position since.
    cursor: String,
    answer_bytes: usize,
    is_from_now: bool,
    is_of_all: bool,
    pub(super) wants_late: bool,
    /// The gaps that have yet to be judged.
    pub(super) new_gaps: Vec<(Author, Span)>,
}

impl Speaker {
    /// Takes the answer, and sends what waits until the node lets it wait.
    pub(super) fn speak(&mut self, node: &mut Node, author: usize, run: usize) {
        while self.is_answered(run)
            && !node.rooms.is_blocked()
            && let Some(lines) = self.backlog.pop_front()
        {
            let (mut content, (asker, answer)) = (self.content(author, lines), async_channel::bounded(1));
            self.times.truncate(self.runs.len());
            self.times.extend(std::iter::repeat_n(node.now, lines));
            self.values.remove(&self.runs.len());
            if self.retains
                && let Some(subject) = SUBJECTS.get(fastrand::usize(..3 * SUBJECTS.len()))
            {
                self.values.insert(self.runs.len(), (subject, retained(node, subject)));
                content = Content::Data(Data::new(
                    subject.parse().expect("a subject"),
                    content.text().0.into(),
                    true,
                ));
            }
            node.in_rooms(|rooms, cx| rooms.send_message(None, content, (SPEAKER, asker), cx));
            self.pending = Some((answer, lines));
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.pending.is_some() || !self.backlog.is_empty()
    }

    /// Takes the answer, if there is one. Returns whether none is awaited any more.
    pub(super) fn is_answered(&mut self, run: usize) -> bool {
        let Some((answer, lines)) = &self.pending else { return true };
        match answer.try_recv() {
            Ok(Ok(_)) => self.runs.extend(std::iter::repeat_n(run, *lines)),
            Err(error) if error.is_empty() => return false,
            // The next lines take the indices of those that were refused.
            _ => {}
        }
        self.pending = None;
        true
    }

    fn content(&self, author: usize, lines: usize) -> Content {
        let line = |at| format!("{author} {} {}", self.runs.len() + at, "x".repeat(self.padding / lines));
        if lines == 1 {
            return Content::Text(line(0));
        }
        let mut records = Vec::new();
        for at in 0..lines {
            Value { subject: "sensor", bytes: line(at).as_bytes(), ..Value::default() }.write(&mut records);
        }
        let position = Position { series: 1, number: self.runs.len() as u32 };
        Content::Data(Data::of_records(position, &records, false).expect("valid records"))
    }
}

impl Reader {
    /// A follower that wants no earlier lines.
    pub(super) fn from_now() -> Self {
        Reader { is_from_now: true, ..Reader::default() }
    }

    /// A follower that wants all lines, whatever their times.
    pub(super) fn of_all() -> Self {
        Reader { is_of_all: true, wants_late: true, ..Reader::default() }
    }

    /// A plain reader that wants all messages, and for which `limit` bytes wait.
    pub(super) fn listen(node: &Node, limit: usize) -> Self {
        let events = node.event_bus.subscribe(limit, LISTENER);
        events.listen();
        events.want_all_history();
        Reader { events: Some(events), ..Reader::default() }
    }

    /// Follows the room from its cursor, or else from the first line.
    pub(super) fn follow(&mut self, node: &mut Node) {
        self.events = None;
        self.events = Some(node.event_bus.subscribe(limits::CONTROL_EVENT_BYTES, FOLLOWER));
        let start = match self.cursor.is_empty() {
            true if self.is_from_now => Start::Now,
            true if self.is_of_all => Start::Since(0),
            true => Start::Since(super::network::EPOCH_MS - 1000),
            false => Start::Cursor(self.cursor.parse().expect("a cursor")),
        };
        let answer = node
            .in_rooms(|rooms, _| rooms.follow(None, start.with_late_if(self.wants_late), false, FOLLOWER));
        let Ok(Answer::Following(_, cursor)) = answer else { panic!("it cannot follow: {answer:?}") };
        self.cursor = cursor.to_string();
        self.answer_bytes = self.cursor.len();
    }

    /// Keeps what a JSON client has to: the node's answer, and the last position of the only author.
    pub(super) fn keep_last_position(&mut self) {
        let events: Vec<_> = self.cursor[self.answer_bytes..].split(' ').collect();
        let kept = format!("{} {}", &self.cursor[..self.answer_bytes], events[events.len() - 2..].join(" "));
        self.cursor = Cursor::of_client(&kept).expect("a cursor").to_string();
    }

    /// Reads until it has got `most` more. Returns whether there was any event.
    pub(super) fn read(&mut self, most: usize) -> bool {
        let (end, mut has_read) = (self.log.len().saturating_add(most), false);
        while self.log.len() < end
            && let Some(item) = self.events.as_ref().and_then(EventReader::try_recv)
        {
            has_read = true;
            match item {
                Item::Missed(count) => self.log.push(Read::Missed(count)),
                Item::Event(event) => match &*event {
                    Event::At(event, position) => {
                        self.cursor.extend(position.as_ref().map(|position| format!(" {position}")));
                        if let (Event::Gap { count, .. }, Some(step)) = (&**event, position) {
                            let span = Span { first: step.position.next.before(*count), lines: *count };
                            self.new_gaps.push((step.position.author, span));
                        }
                        self.note(event, position.as_ref().is_some_and(|position| !position.is_late));
                    }
                    event if self.cursor.is_empty() => self.note(event, true),
                    _ => {}
                },
            }
        }
        has_read
    }

    /// The indices of an author's lines, as they were read.
    pub(super) fn lines_of(&self, wanted: usize) -> Vec<usize> {
        let index = |read: &Read| match *read {
            Read::Line { author, index, .. } | Read::Unordered { author, index } => {
                (author == wanted).then_some(index)
            }
            _ => None,
        };
        self.log.iter().filter_map(index).collect()
    }

    fn note(&mut self, event: &Event, is_ordered: bool) {
        let (messages, is_earlier) = match event {
            Event::Message(message) | Event::Said(message) | Event::Data(message) => {
                (std::slice::from_ref(message), false)
            }
            Event::History(messages) => (&messages[..], true),
            Event::Gap { peer, count, .. } => {
                return self.log.push(Read::Gap { peer: *peer, count: *count as usize });
            }
            _ => return,
        };
        self.log.extend(messages.iter().flat_map(lines_in).map(|(author, index)| match is_ordered {
            true => Read::Line { author, index, is_earlier },
            false => Read::Unordered { author, index },
        }));
    }
}

/// A page of the history in memory.
pub(super) fn latest(
    rooms: &Rooms,
    room: &Room,
    before: Option<u64>,
    limit: usize,
    wanted: (&Earlier, Paging),
) -> Vec<Message> {
    listing::latest(room, before, limit, wanted, &rooms.shared)
}

/// Author and index of each line.
pub(super) fn lines_in(message: &Message) -> Vec<(usize, usize)> {
    let mut lines = Vec::new();
    message.unpack(&mut |line| {
        let bytes = line.content.data().map_or(line.content.text().0.as_bytes(), |data| &data.bytes);
        let mut words = str::from_utf8(bytes).expect("text").split(' ');
        let mut number = || words.next().and_then(|word| word.parse().ok()).expect("a number");
        lines.push((number(), number()));
    });
    lines
}

/// Author and index of the line that a node has as the value of a subject.
pub(super) fn retained(node: &Node, subject: &str) -> Option<(usize, usize)> {
    let wanted = Earlier::Last(subject.parse().expect("a pattern"));
    latest(&node.rooms, &super::network::room(), None, 1, (&wanted, Default::default()))
        .iter()
        .flat_map(lines_in)
        .next()
}
