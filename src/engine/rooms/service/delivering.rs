//! Delivery: posts pass the ordering stage of their room, and then go to the readers.

use std::time::Instant;

use libp2p::PeerId;

use super::{Context, Rooms, privacy::recall_post};
use crate::{
    base::{
        features, logs,
        model::{
            Content, Message, Room, Timestamp,
            post::{Origin, Post, Turn},
        },
    },
    engine::{
        api::{Event, feed::Delivery},
        rooms::{
            endings,
            history::{Entry, limits::RETAINED_SUBJECTS, sweep::Sweep},
            limits,
            order::{Neighbours, Question},
            private::Access,
        },
    },
};

/// The latest messages from before that have had their turns. People's frontends get them together, and have no use for all.
#[derive(Default)]
pub(super) struct Backlog {
    messages: Vec<Message>,
    /// Of those that were added since it was last cut.
    bytes: usize,
}

impl Rooms {
    /// Takes a valid post. `is_new`: it has not been here before.
    pub(super) fn post(&mut self, room: &Room, post: Post, is_new: bool, cx: &mut Context<'_>) {
        // Only its number could tell whether it has had its turn, or give a post without lines any meaning.
        let is_void = post.place.run == 0 && !(is_new && post.message.is_some());
        self.look_up_run(room, &post);
        let Some(state) = self.joined.get_mut(room).filter(|_| !is_void) else { return };
        let author = post.author;
        if post.is_own() && post.place.number == 0 {
            state.order.note_runs(&post, &endings::goodbyes(&post, &self.endings.encode(room, post.said.at)));
        }
        state.order.push(post, is_new, self.now);
        let is_holding = state.order.bytes() > 0;
        self.acknowledge(room, &author, cx.mesh);
        self.take_turns(room, cx);
        let most = limits::ORDER_BYTES.max(self.keep().bytes / limits::ORDER_SHARE);
        let most = if self.memory.is_short { most / 2 } else { most };
        while is_holding
            && self.joined.values().map(|state| state.order.bytes()).sum::<usize>() > most
            && let Some((room, state)) = self.joined.iter_mut().max_by_key(|(_, state)| state.order.bytes())
        {
            state.order.relieve(self.now);
            let room = room.clone();
            self.take_turns(&room, cx);
        }
    }

    /// Takes what a post says about the ends of its author's earlier runs.
    pub(super) fn post_endings(&mut self, room: &Room, post: &Post, endings: &[u8], cx: &mut Context<'_>) {
        if endings.is_empty() {
            return;
        }
        let goodbyes = endings::goodbyes(post, endings);
        self.joined.get_mut(room).into_iter().for_each(|state| state.order.note_runs(post, &goodbyes));
        for goodbye in goodbyes {
            if self.joined.get(room).is_some_and(|state| state.order.is_news(&goodbye)) {
                self.post(room, goodbye, false, cx);
            }
        }
    }

    /// Ends the waits that are over, and asks neighbours for what is missing.
    pub(super) fn poll_order(&mut self, cx: &mut Context<'_>) {
        let now = self.now;
        for at in 0..self.order().len() {
            let (Some((room, state)), exchanges) = (self.joined.nth_mut(at), &mut self.memory.exchanges)
            else {
                continue;
            };
            let is_due = state.order.next_timeout().is_some_and(|due| due <= now);
            if !is_due && state.backlog.messages.is_empty() {
                continue;
            }
            let (room, is_exchanging) = (room.clone(), exchanges.schedule.is_running(room));
            let has_more = exchanges.schedule.is_fetching(&room);
            if is_due {
                let peers = state.topic.into_iter().flat_map(|topic| cx.mesh.subscribers(topic).copied());
                let access = self.privacy.keys.get(&room).filter(|access| !access.has_keeper());
                let mut holders = access.map(Access::listed);
                holders.iter_mut().for_each(|holders| holders.retain(|peer| *peer != self.local));
                let neighbours = Neighbours { peers: peers.collect(), is_exchanging, holders };
                if let Some(question) = state.order.poll(&neighbours, now) {
                    self.ask(&room, question);
                }
                self.take_turns(&room, cx);
            }
            if !has_more {
                self.show_backlog(&room);
            }
        }
    }

    fn ask(&mut self, room: &Room, Question { peers, from, needed }: Question) {
        logs::debug!("asks {} neighbours for what was said in '{room}' since {from}", peers.len());
        let sweep = Sweep::awaited(from, needed);
        for (place, peer) in (0..).zip(peers) {
            // In their order.
            self.memory.exchanges.sweep(room, peer, self.now + limits::ORDER_TICK / 100 * place, sweep);
            if !self.memory.history.is_on() {
                self.on_no_answer(room, &peer);
            }
        }
    }

    /// A neighbour cannot be asked.
    pub(super) fn on_no_answer(&mut self, room: &Room, peer: &PeerId) {
        if let Some(state) = self.joined.get_mut(room) {
            state.order.on_answer(peer, self.now, false, self.now);
        }
    }

    /// When [`Self::poll_order`] has something to do.
    pub(super) fn next_turn(&self) -> Option<Instant> {
        self.joined.values().filter_map(|state| state.order.next_timeout()).min()
    }

    /// This node leaves a room: readers without a cursor get what waits, and are told what it waits for. Followers get
    /// neither, so their cursors stay before the holes.
    pub(super) fn end_order(&mut self, room: &Room, cx: &mut Context<'_>) {
        if let Some(state) = self.joined.get_mut(room) {
            self.endings.end(state.place, self.memory.steady.at(self.now));
            state.is_ending = true;
            state.order.end(self.now);
            self.take_turns(room, cx);
        }
    }

    /// Delivers the posts whose turn has come.
    pub(super) fn take_turns(&mut self, room: &Room, cx: &mut Context<'_>) {
        while let Some(turn) = self.joined.get_mut(room).and_then(|state| state.order.next_turn()) {
            self.deliver(room, turn, cx);
        }
    }

    pub(super) fn deliver(&mut self, room: &Room, mut turn: Turn, cx: &mut Context<'_>) {
        let (post, is_ending) = (&mut turn.post, self.joined.get(room).is_some_and(|state| state.is_ending));
        if let Some((message, number)) = post.message.as_ref().zip(turn.number) {
            self.memory.on_turn(room, (post.time, message.id), (number, post.origin), self.now);
        }
        if let Some(store) = self.memory.store_mut().filter(|_| turn.gap > 0 || post.is_cut) {
            store.archive.touch(room, self.now + store.archive.delay());
        }
        let mark = match turn.number {
            Some(number) => number + u64::from(post.message.as_ref().map_or(0, |_| post.lines)),
            None => self.joined.get(room).map_or(0, |state| state.order.ledger.counts.turns),
        };
        self.note_large(room, post);
        self.present(room, post);
        if turn.gap > 0 || post.message.is_some() && !post.is_earlier() {
            self.show_backlog(room);
        }
        // A gap of 0 lines is one of an unknown size.
        let gaps = [(turn.gap > 0).then_some(turn.gap), (post.is_cut && turn.is_heard).then_some(0)];
        for count in gaps.into_iter().flatten().filter(|_| post.nick.is_some()) {
            let peer = post.author;
            let why = if is_ending { "this node leaves" } else { "no neighbour has them" };
            match count {
                0 => logs::info!("{peer} has crashed, and its last messages in '{room}' may be lost"),
                _ => logs::info!("{count} messages of {peer} in '{room}' did not arrive: {why}"),
            }
            cx.metrics.lost(room, count);
            self.outlet.faces().emit(Event::Gap {
                room: room.clone(),
                peer: Some(peer),
                nick: post.nick.clone(),
                count,
            });
        }
        let now = self.clock.time();
        match (&post.message, self.joined.get_mut(room)) {
            (Some(message), Some(state)) if post.is_earlier() => {
                message.unpack(&mut |line| state.backlog.push(line, now));
            }
            (Some(_), _) if !post.is_own() => {
                cx.stats.delivered =
                    cx.stats.delivered.wrapping_add(if post.is_of_series() { 1 } else { post.lines })
            }
            _ => {}
        }
        let age = self.age_of(room, post);
        let precedes =
            &|author, run, other| self.joined.get(room)?.order.ledger.run_order.precedes(author, run, other);
        let mut delivery = Delivery { room, turn: &turn, mark, now, age, precedes, event: None };
        self.outlet.faces().deliver(&mut delivery, is_ending);
    }

    /// People's frontends are to get a stored message.
    pub(super) fn add_to_backlog(&mut self, room: &Room, entry: &Entry) {
        let post = recall_post(&self.privacy.keys, room, entry, Origin::Earlier);
        let Some(mut post) = post.filter(|_| !self.is_expired(room, entry)) else { return };
        self.present(room, &mut post);
        if let Some((message, state)) = post.message.zip(self.joined.get_mut(room)) {
            message.unpack(&mut |line| state.backlog.push(line, self.clock.time()));
        }
    }

    /// Makes a post what frontends show now: a muted peer has neither name nor message.
    pub(super) fn present(&self, room: &Room, post: &mut Post) {
        post.nick = self.shown_name(room, &post.author, post.nick.take());
        if self.moderation.is_muted(&post.author) {
            post.message = None;
        }
        post.standing = self.standing(room, post);
        let is_earlier = post.is_earlier();
        if let Some(message) = &mut post.message {
            message.nick = post.nick.clone();
            if let Some(links) = &mut message.links {
                message.id = links.original.unwrap_or(message.id);
                let reply = links.reply.filter(|_| features::HAS_EDITING);
                links.quote = reply.and_then(|line| self.quote(room, line, post.time));
            }
            if is_earlier {
                self.update_retained(message, post.time);
            }
        }
    }

    /// Data from before counts as retained if it still is the last of its subject.
    pub(super) fn update_retained(&self, message: &mut Message, time: Timestamp) {
        if let Content::Data(data) = &mut message.content {
            // An empty one deletes the last.
            data.is_retained &=
                !data.bytes.is_empty() && self.memory.history.is_last(&message.room, time, &message.id);
        }
    }

    pub(super) fn show_backlog(&mut self, room: &Room) {
        let Some(state) = self.joined.get_mut(room).filter(|state| !state.backlog.messages.is_empty()) else {
            return;
        };
        let (mut backlog, is_wanted) = (std::mem::take(&mut state.backlog), state.has_history);
        backlog.cut(self.clock.time());
        if features::HAS_EDITING {
            super::revising::quote_within(&mut backlog.messages);
        }
        let (chat, data) =
            backlog.messages.into_iter().partition(|message| message.content.is_conversation());
        for messages in [chat, data] {
            if is_wanted && !Vec::is_empty(&messages) {
                self.outlet.faces().emit(Event::History(messages));
            }
        }
    }
}

impl Backlog {
    /// Takes a later version of a line, and drops the earlier text from corrections and quotes.
    pub(super) fn replace(&mut self, version: &Message) {
        for message in &mut self.messages {
            let corrects = |message: &Message| message.links.as_ref()?.corrects;
            let is_same = message.id == version.id
                || message.time_ms == version.time_ms
                    && corrects(version).is_some()
                    && corrects(message) == corrects(version);
            if is_same && message.author == version.author && message.revision() < version.revision() {
                *message = version.clone();
            } else if let Some(links) = &mut message.links {
                links.quote.take_if(|quote| quote.id == version.id);
            }
        }
    }

    fn push(&mut self, message: &Message, now: Timestamp) {
        let at = self.messages.partition_point(|other| other.time_ms <= message.time_ms);
        self.messages.insert(at, message.clone());
        self.bytes += size(message);
        if self.bytes > limits::EARLIER_BYTES {
            self.cut(now);
        }
    }

    /// Keeps the latest of chat and of data, and last values. Those from the future leave half to the others.
    fn cut(&mut self, now: Timestamp) {
        // What is left for chat and data, each of the past and of the future, and for last values.
        let most = limits::EARLIER_BYTES;
        let (mut left, mut last) = ([most, most / 2, most, most / 2], RETAINED_SUBJECTS);
        self.messages.reverse();
        self.messages.retain(|message| {
            let data = message.content.data();
            let is_ahead = message.time_ms > now.ahead(limits::CLOCK_FOLLOWED).ms();
            let left = &mut left[2 * usize::from(!message.content.is_conversation()) + usize::from(is_ahead)];
            *left = left.saturating_sub(size(message));
            last = last.saturating_sub(usize::from(*left == 0 && data.is_some_and(|data| data.is_retained)));
            *left > 0 || last > 0 && data.is_some_and(|data| data.is_retained)
        });
        self.messages.reverse();
        self.bytes = 0;
    }
}

fn size(message: &Message) -> usize {
    size_of::<Message>() + message.content.size()
}
