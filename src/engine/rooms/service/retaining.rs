//! Retained values: this node's replace the room's even if it has not seen those, and readers learn which value has won.
//!
//! A writer that has not fetched the room's values asks its neighbours for the subject's version first. One that is alone cannot
//! ask. If its value then loses to one that turns out to be from before, it writes its own once more.

use std::{io, time::Instant};

use libp2p::PeerId;

use super::{Context, Rooms};
use crate::{
    base::{
        model::{
            Content, Data, MessageId, Room,
            cursor::author_of,
            dating::Steady,
            post::{Origin, Post, Standing},
        },
        mutex::Mutex,
    },
    engine::rooms::{
        history::{
            Entry,
            inquiry::{Question, Step},
            limits,
            version::Version,
        },
        limits::CLOCK_FOLLOWED,
        series::HEADER_BYTES,
    },
};

/// This node as a writer of retained values in one room.
#[derive(Default)]
pub(super) struct Writer {
    /// The version that the value which is being sent has to exceed.
    pub(super) seen: Version,
    /// Since when it has neighbours.
    met: Option<Instant>,
    /// It has fetched their values since then.
    is_informed: bool,
    /// The latest one.
    pub(super) inquiry: Option<Inquiry>,
    /// Neighbours that gave no answer, and until when they are not asked again.
    silent: Vec<(PeerId, Instant)>,
    lone: Vec<LoneValue>,
}

pub(super) struct Inquiry {
    pub(super) subject: u64,
    began: Instant,
    /// Those that have yet to answer, and until when.
    pub(super) awaited: Vec<PeerId>,
    until: Instant,
    /// The greatest answer.
    version: Version,
}

/// A value that this node wrote while it was alone.
struct LoneValue {
    subject: u64,
    id: MessageId,
    data: Data,
    client: u32,
    /// When that was, by two clocks that nobody sets.
    written: (Instant, Steady),
    /// The node had no value of the subject then.
    was_blind: bool,
    /// The value that readers were told to disregard for it. That stands even if the clock is set afterwards.
    overruled: Mutex<MessageId>,
}

impl Rooms {
    /// Finds [`Writer::seen`] for what is to be sent. Returns whether that has to wait for the neighbours' answers.
    pub(super) fn awaits_version(&mut self, room: &Room, content: &Content) -> bool {
        let Some(data) = content.data().filter(|data| data.is_retained) else { return false };
        let subject = data.subject.hash();
        self.inquire(room, subject);
        let Some(writer) = self.joined.get_mut(room).map(|state| &mut state.writer) else { return false };
        writer.seen = self.memory.history.version(room, subject);
        let Some(inquiry) = writer.inquiry.as_ref().filter(|one| one.subject == subject) else {
            return false;
        };
        writer.seen = writer.seen.max(inquiry.version);
        !inquiry.awaited.is_empty()
    }

    fn inquire(&mut self, room: &Room, subject: u64) {
        let (Some(state), now) = (self.joined.get_mut(room), self.now) else { return };
        let (writer, until) = (&mut state.writer, now + limits::INQUIRY_PATIENCE);
        let is_recent = |one: &Inquiry| one.subject == subject && now < one.began + limits::INQUIRY_VALID;
        if writer.is_informed || writer.inquiry.as_ref().is_some_and(is_recent) {
            return;
        }
        writer.silent.retain(|(_, until)| now < *until);
        let may_know =
            |peer: &PeerId| !state.senders.contains(peer) && writer.silent.iter().all(|(one, _)| one != peer);
        let peers: Vec<_> =
            state.members.iter_neighbours().copied().filter(may_know).take(limits::INQUIRY_PEERS).collect();
        let Some(topic) = self.privacy.topic(room).filter(|_| !peers.is_empty()) else { return };
        writer.inquiry =
            Some(Inquiry { subject, began: now, awaited: peers.clone(), until, version: Version(0) });
        for peer in peers {
            let proof = self.pass(room, &peer).proof().to_vec();
            self.inquiries.ask(peer, Question { room: topic.as_str().into(), subject, proof });
        }
    }

    /// Handles a neighbour's question or answer, if one has come.
    pub(super) fn on_inquiry(&mut self, cx: &mut Context<'_>) {
        match self.inquiries.step.get_mut().take() {
            Some(Step::Asked(caller, Question { room: topic, subject, proof }, stream)) => {
                let room = self.order().iter().find(|room| {
                    self.wire_name(room).is_some_and(|name| name.as_str() == topic)
                        && self.pass(room, &caller.peer).accepts(&proof)
                });
                let version = room.map(|room| self.memory.history.version(room, subject));
                self.inquiries.answer(caller, stream, version.unwrap_or_default());
            }
            Some(Step::Answered(peer, subject, answer)) => {
                let answer = answer.map(|version| version.unless_void(self.memory.history.now));
                if let Some(state) =
                    self.publisher.sending.as_ref().and_then(|one| self.joined.get_mut(&one.room))
                {
                    state.writer.on_answer(peer, subject, answer, self.now);
                    self.retry(cx);
                }
            }
            None => {}
        }
    }

    /// This node has sent a post, and the history has it.
    pub(super) fn note_written(&mut self, room: &Room, post: &Post) {
        let (Some((data, id)), Some(state)) = (retained(post), self.joined.get_mut(room)) else { return };
        let (Writer { lone, met, seen, .. }, subject) = (&mut state.writer, data.subject.hash());
        lone.retain(|other| other.subject != subject);
        // A second copy has no place in a series, which alone carries MQTT's properties.
        if let (None, Origin::Client(client), ..=HEADER_BYTES) = (met, post.origin, data.series.len())
            && lone.iter().map(|one| one.data.bytes.len() + limits::LONE_VALUE_BYTES).sum::<usize>()
                < limits::LONE_BYTES
            && let Some(entry) = self.memory.history.last(room, subject)
        {
            let (data, written) = (Data { series: Vec::new(), ..data.clone() }, (self.now, entry.said.at));
            lone.push(LoneValue {
                subject,
                id,
                data,
                client,
                written,
                was_blind: seen.0 == 0,
                overruled: Mutex::default(),
            });
        }
    }

    /// What has become of a post, if it is a retained value.
    pub(super) fn standing(&self, room: &Room, post: &Post) -> Standing {
        let Some((data, id)) = retained(post) else { return Standing::default() };
        let (history, subject) = (&self.memory.history, data.subject.hash());
        let mut lone = self.joined.get(room).into_iter().flat_map(|state| &state.writer.lone);
        // Readers that have a value which this node wrote alone must not go back to one from before it.
        let is_last = || history.last(room, subject).is_none_or(|last| last.id == id);
        if let Some(own) = lone.find(|own| own.subject == subject && own.id != id && !post.is_own())
            && (self.overrules(room, own) || post.is_earlier() && !is_last())
        {
            return Standing { rank: 0, winner_turn: Some(0) };
        }
        history.standing(room, subject, &id)
    }

    /// Whether a value of this node has lost to one that was written before it.
    fn overrules(&self, room: &Room, own: &LoneValue) -> bool {
        let history = &self.memory.history;
        let is_earlier = |rival: &Entry| {
            let age = self.now - own.written.0;
            if rival.said.is_exact {
                return rival.said.at < own.written.1;
            }
            let is_ahead = rival.shown_ms() > history.now.ahead(CLOCK_FOLLOWED).ms();
            rival.author() == author_of(&self.local)
                || rival.shown_ms() < history.now.back(age).ms()
                || is_ahead && own.was_blind && age < limits::LONE_RECENT
        };
        let Some(rival) = history.last(room, own.subject).filter(|last| last.id != own.id) else {
            return false;
        };
        // The writer of what gossip brings may have seen this node's value.
        if !matches!(rival.turn, Some((_, Origin::Gossip))) && is_earlier(rival) {
            *own.overruled.lock() = rival.id;
        }
        *own.overruled.lock() == rival.id
    }

    /// Notes where this node has fetched its neighbours' values, repeats what has lost unduly, and ends overdue inquiries.
    pub(super) fn poll_writers(&mut self, cx: &mut Context<'_>) {
        let now = self.now;
        for at in 0..self.order().len() {
            let Some((room, state)) = self.joined.nth_mut(at) else { continue };
            let has_company = state.receiving_neighbours() > 0
                || self.privacy.keys.get(room).is_some_and(|access| access.has_keeper())
                    && state.topic.is_some_and(|topic| cx.mesh.receivers(topic).next().is_some());
            let writer = &mut state.writer;
            let has_parted = !has_company && writer.met.is_some();
            writer.met = has_company.then(|| writer.met.unwrap_or(now));
            writer.is_informed = writer.met.is_some_and(|met| {
                writer.is_informed
                    || state.has_history
                        && self.memory.history.is_on()
                        && state.order.is_settled()
                        && (!self.memory.exchanges.schedule.has_work(room)
                            || now >= met + limits::HISTORY_TIMEOUT)
            });
            if (writer.is_informed || has_parted) && !writer.lone.is_empty() {
                let room = room.clone();
                self.repeat_lone(&room, cx);
            }
        }
        if self.joined.values_mut().any(|state| state.writer.expire(now)) {
            self.retry(cx);
        }
    }

    fn repeat_lone(&mut self, room: &Room, cx: &mut Context<'_>) {
        // One that is repeated while the node is alone again goes to the end.
        for _ in 0..self.joined.get(room).map_or(0, |state| state.writer.lone.len()) {
            let Some(state) = self.joined.get_mut(room).filter(|_| self.publisher.sending.is_none()) else {
                return;
            };
            let own = state.writer.lone.remove(0);
            if self.overrules(room, &own) {
                self.send_lines(
                    Some(room.clone()),
                    vec![(Content::Data(own.data), None)],
                    Default::default(),
                    (own.client, None),
                    cx,
                );
            }
        }
    }

    /// When [`Self::poll_writers`] has something to do.
    pub(super) fn next_inquiry(&self) -> Option<Instant> {
        let inquiries = self.joined.values().filter_map(|state| state.writer.inquiry.as_ref());
        inquiries.filter(|one| !one.awaited.is_empty()).map(|one| one.until).min()
    }
}

impl Writer {
    fn on_answer(&mut self, peer: PeerId, subject: u64, answer: io::Result<Version>, now: Instant) {
        let is_meant = |one: &&mut Inquiry| one.subject == subject && one.awaited.contains(&peer);
        let Some(inquiry) = self.inquiry.as_mut().filter(is_meant) else { return };
        inquiry.awaited.retain(|other| *other != peer);
        match answer.map_err(|e| e.kind()) {
            Ok(version) => {
                inquiry.version = inquiry.version.max(version);
                inquiry.until = inquiry.until.min(now + limits::INQUIRY_GRACE);
            }
            Err(io::ErrorKind::Unsupported | io::ErrorKind::TimedOut) => {
                self.silent.push((peer, now + limits::INQUIRY_PAUSE));
            }
            // It was busy, or its connection has ended.
            Err(_) => {}
        }
    }

    /// Returns whether an inquiry has ended without some answers.
    fn expire(&mut self, now: Instant) -> bool {
        let is_overdue = |one: &&mut Inquiry| one.until <= now && !one.awaited.is_empty();
        let Some(inquiry) = self.inquiry.as_mut().filter(is_overdue) else { return false };
        while let Some(peer) = inquiry.awaited.pop() {
            self.silent.push((peer, now + limits::INQUIRY_PAUSE));
        }
        true
    }
}

fn retained(post: &Post) -> Option<(&Data, MessageId)> {
    let message = post.message.as_ref()?;
    Some((message.content.data().filter(|data| data.is_retained)?, message.id))
}
