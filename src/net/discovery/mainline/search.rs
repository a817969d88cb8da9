//! One slot: the nodes that are closest to it, and the get or put that is under way. Pure.
//!
//! A get is a [`Stage::Lookup`] or a [`Stage::Poll`]. A put is a lookup, [`Stage::Store`] and [`Stage::ReadBack`]. No stage
//! waits for late nodes if enough others have answered.

use std::{collections::VecDeque, net::SocketAddr, time::Instant};

use libp2p::identity::Keypair;

use super::{
    Event, Slot,
    bencode::{self, Value},
    contacts::{Contacts, Prospect, Send},
    item::Item,
    krpc::{Answer, Query, Transaction},
    limits,
    node_id::{self, Id},
};
use crate::base::logs;

/// The distance of a host until it has told its ID.
const FARTHEST: Id = [0xff; 20];

pub(super) struct Search {
    slot: Slot,
    pub(super) target: Id,
    pub(super) stage: Stage,
    /// When the stage began.
    began: Instant,
    /// Of both IP families, the closest first.
    near: Vec<Near>,
    /// When a lookup ended last. `None`: the next get needs one.
    looked_up: Option<Instant>,
    /// The greatest `seq` that was reported or put.
    seq: Option<i64>,
    /// The greatest verified `seq` since the latest lookup began.
    found: Option<i64>,
    put: Option<Box<Put>>,
    /// Lookups for this get or put.
    tries: u8,
    /// The queries of [`Self::widen`] in this lookup.
    wider: Option<Vec<Transaction>>,
    /// Sent in this stage.
    queries: u8,
    /// Nodes that have answered as this stage wants.
    answers: u8,
    /// Polls since the lookup.
    polls: usize,
    /// Polls since a node last had the value of `seq`.
    polls_without: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Stage {
    Idle,
    /// Waits for its turn to look up.
    Queued,
    Lookup,
    Poll,
    Store,
    /// libtorrent acknowledges a put with the `seq` that it has, and keeps the other writer's value.
    ReadBack,
}

struct Put {
    signer: Keypair,
    /// Bencoded.
    value: Vec<u8>,
    /// This and the rest are of the latest [`Stage::Store`].
    seq: i64,
    signature: Vec<u8>,
    stored: u8,
    is_refused: bool,
    /// Another writer's value is where this one should be.
    is_beaten: bool,
}

struct Near {
    distance: Id,
    addr: SocketAddr,
    state: State,
    /// It has one if it knows BEP 44: then it is a *holder*.
    token: Option<Vec<u8>>,
    /// It is asked for nodes only: it is a host, or has refused a get.
    is_guide: bool,
    /// Its ID fits its address, BEP 42.
    is_bound: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// The stage asks it, if it is close enough.
    Due,
    Asked(Transaction),
    /// The stage wants no more of it.
    Done,
}

impl Search {
    pub(super) fn new(slot: Slot, now: Instant) -> Self {
        Search {
            target: slot.target(),
            slot,
            stage: Stage::Idle,
            began: now,
            near: Vec::new(),
            looked_up: None,
            seq: None,
            found: None,
            put: None,
            tries: 0,
            wider: None,
            queries: 0,
            answers: 0,
            polls: 0,
            polls_without: 0,
        }
    }

    pub(super) fn get(&mut self, now: Instant) {
        if self.stage != Stage::Idle {
            return;
        }
        self.near.retain(|near| near.token.is_some() || near.state != State::Done);
        let memory = match self.holders() >= limits::MAINLINE_ENOUGH {
            true => limits::MAINLINE_MEMORY,
            false => limits::MAINLINE_SHORT_MEMORY,
        };
        // A value that has expired may be followed by one with a lower `seq`, which a poll would not get.
        let is_gone = self.seq.is_some() && self.polls_without > limits::MAINLINE_POLL_TURNS;
        if is_gone || self.looked_up.is_none_or(|at| now >= at + memory) {
            self.stage = Stage::Queued;
            return;
        }
        let turn = self.polls;
        (self.polls, self.polls_without) = (turn.wrapping_add(1), self.polls_without.saturating_add(1));
        self.begin(Stage::Poll, now, &|rank, count| {
            let turns = count.saturating_sub(2).clamp(1, limits::MAINLINE_POLL_TURNS);
            count <= 2 || rank == turn % 2 || rank == 2 + turn % turns
        });
    }

    pub(super) fn put(&mut self, signer: &Keypair, bytes: &[u8]) {
        let mut value = Vec::new();
        bencode::put_string(&mut value, "", bytes);
        let (signer, signature) = (signer.clone(), Vec::new());
        let put = Put { signer, value, seq: 0, signature, stored: 0, is_refused: false, is_beaten: false };
        (self.put, self.tries) = (Some(Box::new(put)), 0);
        if self.stage != Stage::Lookup {
            self.stage = Stage::Queued;
        }
    }

    /// Begins a lookup at the holders so far, the closest known nodes and the hosts.
    pub(super) fn look_up(&mut self, contacts: &Contacts, now: Instant) {
        self.near.retain(|near| near.token.is_some());
        self.begin(Stage::Lookup, now, &|_, _| true);
        self.near.retain(|near| near.state == State::Due);
        (self.found, self.wider, self.tries) = (None, None, self.tries + 1);
        contacts.for_each_seed(now, &mut |id, addr| {
            if !contacts.hosts.contains(&addr) {
                self.add(Some(id), addr, limits::MAINLINE_SEEDS);
            }
        });
        for host in &contacts.hosts {
            self.add(None, *host, usize::MAX);
        }
    }

    /// Adds a node to a lookup, which keeps the `most` closest that it has yet to ask. A host has no `id`.
    pub(super) fn add(&mut self, id: Option<Id>, addr: SocketAddr, most: usize) {
        if self.stage != Stage::Lookup || self.near.iter().any(|near| near.addr == addr) {
            return;
        }
        let (state, is_guide) = (State::Due, id.is_none());
        self.insert(Near { distance: FARTHEST, addr, state, token: None, is_guide, is_bound: false }, id);
        let mut count = 0;
        self.near.retain(|near| {
            let is_new = near.state == State::Due && near.token.is_none() && !near.is_guide;
            let is_counted = is_new && near.addr.is_ipv6() == addr.is_ipv6();
            count += usize::from(is_counted);
            !is_counted || count <= most
        });
    }

    /// Takes the value of an answer. `false`: it is forged.
    pub(super) fn on_item(&mut self, item: Item<'_>, events: &mut VecDeque<Event>) -> bool {
        let put = self.put.as_mut().filter(|put| self.stage == Stage::ReadBack && put.value != item.value);
        // A greater `seq` that nobody has held against this put is that of a later writer.
        let beaten = put.filter(|put| item.seq == put.seq || (item.seq > put.seq && put.is_refused));
        if beaten.is_none() && Some(item.seq) <= self.found {
            return true;
        }
        if !self.slot.verifies(item) {
            return false;
        }
        let is_rival = beaten.is_some_and(|put| !std::mem::replace(&mut put.is_beaten, true));
        if (Some(item.seq) > self.seq || (is_rival && Some(item.seq) == self.seq))
            && let Some(value) = Value(item.value).string()
        {
            events.push_back(Event::Value(self.slot.clone(), value.to_vec()));
        }
        self.found = self.found.max(Some(item.seq));
        self.seq = self.seq.max(self.found);
        true
    }

    /// Notes what an answer says about its sender.
    pub(super) fn on_answer(&mut self, answer: &Answer<'_>, contacts: &Contacts) {
        let asked = State::Asked(answer.transaction);
        let Some(at) = self.near.iter().position(|near| near.state == asked) else { return };
        let mut near = self.near.remove(at);
        near.state = State::Done;
        if answer.seq >= self.seq {
            self.polls_without = 0;
        }
        let is_put = self.put.is_some();
        match (&mut self.put, answer.id) {
            (Some(put), id) if self.stage == Stage::Store && near.token.is_some() => {
                put.is_refused |= id.is_none();
                self.answers += u8::from(id.is_some());
            }
            // The host may know BEP 44, too.
            (_, Some(_)) if near.distance == FARTHEST => (near.state, near.is_guide) = (State::Due, false),
            (_, None) if !near.is_guide && near.token.is_none() => {
                (near.state, near.is_guide) = (State::Due, true)
            }
            // The refusal of a put from the stage before, or the acknowledgement, says nothing about the token.
            _ if answer.token.is_none() && near.token.is_some() && is_put => {}
            _ => {
                // One machine is one holder, however many ports and IDs it has.
                let machine = contacts.machine(near.addr.ip());
                let is_twin =
                    self.near.iter().any(|other| other.token.is_some() && machine.contains(other.addr.ip()));
                let is_holder = !near.is_guide && (!is_twin || near.addr.ip().is_loopback());
                near.token = answer.token.filter(|_| is_holder).map(<[u8]>::to_vec);
                match self.stage {
                    // It was late for the lookup, and is in time for the value.
                    Stage::Store if near.token.is_some() => near.state = State::Due,
                    _ => self.answers = self.answers.saturating_add(near.token.is_some().into()),
                }
            }
        }
        self.insert(near, answer.id);
    }

    /// Sends the queries that are due. Returns whether the stage has ended. `is_open`: more nodes may be added.
    pub(super) fn step(
        &mut self,
        contacts: &mut Contacts,
        is_open: bool,
        now: Instant,
        send: Send<'_>,
    ) -> bool {
        for near in &mut self.near {
            if matches!(near.state, State::Asked(query) if contacts.prospect_of(query, now) == Prospect::None)
            {
                (near.state, near.token) = (State::Done, None);
            }
        }
        if matches!(self.stage, Stage::Idle | Stage::Queued) {
            return false;
        }
        let is_lookup = self.stage == Stage::Lookup;
        let prospect = |near: &Near, contacts: &Contacts| match near.state {
            State::Due => contacts.prospect(near.addr, now),
            State::Asked(query) => contacts.prospect_of(query, now),
            State::Done => Prospect::None,
        };
        // Nodes that cannot be asked make room for others.
        self.near.retain(|near| near.state != State::Due || prospect(near, contacts) != Prospect::None);
        let mut is_waiting = false;
        for is_ipv6 in [false, true] {
            let closest = self.closest(is_ipv6, &|near| match prospect(near, contacts) {
                Prospect::Ready | Prospect::Soon => is_lookup || near.token.is_some(),
                Prospect::Late => !is_lookup && near.token.is_some(),
                Prospect::None => near.token.is_some(),
            });
            let is_asked = |at: &&usize| matches!(self.near[**at].state, State::Asked(_));
            let mut asked = closest.iter().filter(is_asked).count();
            for (rank, at) in closest.into_iter().enumerate() {
                let near = &self.near[at];
                // Hosts serve everybody, so they are the last resort.
                if near.distance == FARTHEST && rank >= limits::MAINLINE_ENOUGH {
                    break;
                }
                let expected = prospect(near, contacts);
                is_waiting |= matches!(expected, Prospect::Ready | Prospect::Soon);
                if expected == Prospect::Ready && (near.token.is_some() || asked < limits::MAINLINE_PARALLEL)
                {
                    asked += 1;
                    self.ask(at, contacts, now, send);
                }
            }
        }
        if is_lookup && !is_waiting && self.wider.is_none() && self.answers < limits::MAINLINE_FEW {
            self.widen(contacts, now, send);
        }
        let is_soon = |query: &Transaction| contacts.prospect_of(*query, now) == Prospect::Soon;
        is_waiting |= is_lookup && self.wider.iter().flatten().any(is_soon);
        let enough = if is_lookup { limits::MAINLINE_ENOUGH } else { 1 };
        let may_come = |near: &Near| prospect(near, contacts) == Prospect::Late;
        // A poll without an answer is followed by a lookup, which takes late values too.
        let is_patient = self.stage != Stage::Poll && usize::from(self.answers) < enough;
        is_waiting |= is_patient && ((is_lookup && is_open) || self.near.iter().any(may_come));
        !is_waiting
            || self.queries >= limits::MAINLINE_LOOKUP_QUERIES
            || now >= self.began + limits::MAINLINE_STAGE
    }

    /// Follows a stage that has ended with the next one.
    pub(super) fn advance(&mut self, events: &mut VecDeque<Event>, now: Instant) {
        let may_retry = self.tries < limits::MAINLINE_TRIES;
        if self.stage == Stage::Lookup {
            self.near.retain(|near| near.state != State::Due);
            (self.looked_up, self.polls_without) = ((self.answers > 0).then_some(now), 0);
            // The value has expired, and the next writer begins anew.
            if self.put.is_none() && self.answers > 0 && self.found < self.seq {
                (self.seq, self.found) = (None, None);
            }
        }
        let nodes = match (self.stage, &mut self.put) {
            (Stage::Lookup | Stage::Poll | Stage::Store, _) if self.answers == 0 => 0,
            (Stage::Lookup, Some(put)) => match self.seq.unwrap_or(0).checked_add(1) {
                Some(seq) if put.value.len() <= limits::MAINLINE_VALUE_BYTES => {
                    put.signature =
                        put.signer.sign(&self.slot.signed_bytes(seq, &put.value)).unwrap_or_default();
                    (put.seq, put.is_refused, put.is_beaten) = (seq, false, false);
                    self.seq = Some(seq);
                    return self.begin(Stage::Store, now, &|_, _| true);
                }
                _ => return self.end(0, events),
            },
            (Stage::Store, Some(put)) => {
                (put.stored, self.found) = (self.answers, self.found.max(Some(put.seq)));
                // Each writer asks the same nodes, so that one of two sees the other.
                return self.begin(Stage::ReadBack, now, &|rank, _| rank < 2);
            }
            (Stage::ReadBack, Some(put)) if put.is_beaten => 0,
            (Stage::ReadBack, Some(put)) => put.stored,
            _ => self.answers,
        };
        if nodes == 0 && may_retry {
            self.stage = Stage::Queued;
        } else {
            self.end(nodes, events);
        }
    }

    fn end(&mut self, nodes: u8, events: &mut VecDeque<Event>) {
        if self.put.is_some() {
            logs::debug!(
                "{nodes} nodes of the mainline DHT have stored a value, after {} lookups",
                self.tries
            );
        }
        events.push_back(Event::Done { nodes });
        (self.stage, self.put, self.tries) = (Stage::Idle, None, 0);
    }

    /// Begins a stage. It asks the closest holders of each IP family that `is_due` picks by their rank and number.
    fn begin(&mut self, stage: Stage, now: Instant, is_due: &dyn Fn(usize, usize) -> bool) {
        (self.stage, self.began, self.queries, self.answers) = (stage, now, 0, 0);
        // A holder that was late for a lookup may be dead, or have another token by now.
        for near in &mut self.near {
            match near.state {
                State::Asked(_) if stage == Stage::Store => near.token = None,
                State::Asked(_) => {}
                _ => near.state = State::Done,
            }
        }
        for is_ipv6 in [false, true] {
            let holders = self.closest(is_ipv6, &|near| near.token.is_some());
            for (rank, at) in holders.iter().enumerate() {
                if is_due(rank, holders.len()) {
                    self.near[*at].state = State::Due;
                }
            }
        }
    }

    /// Each node names the same closest nodes, which may be dead. The next closest are around IDs that differ from the target
    /// in one bit, at the end of the prefix that the closest nodes share with it.
    fn widen(&mut self, contacts: &mut Contacts, now: Instant, send: Send<'_>) {
        let Some(edge) = self.near.iter().take(limits::MAINLINE_ENOUGH).next_back() else { return };
        let [a, b, c, d, ..] = edge.distance;
        let mut bit =
            (u32::from_be_bytes([a, b, c, d]).leading_zeros() as usize).max(limits::MAINLINE_WIDER - 1);
        for near in self.near.iter().cycle().take(self.near.len() * limits::MAINLINE_WIDER) {
            if contacts.is_good(near.addr) && contacts.prospect(near.addr, now) == Prospect::Ready {
                let mut around = self.target;
                around[bit / 8] ^= 0x80 >> (bit % 8);
                let wider = self.wider.get_or_insert_default();
                wider.extend(contacts.ask(near.addr, &Query::FindNode(around), self.target, now, send));
                if wider.len() == limits::MAINLINE_WIDER {
                    return;
                }
                bit = bit.saturating_sub(1);
            }
        }
    }

    fn ask(&mut self, at: usize, contacts: &mut Contacts, now: Instant, send: Send<'_>) {
        let near = &mut self.near[at];
        let query = match (self.stage, &self.put, &near.token) {
            _ if near.is_guide => Query::FindNode(self.target),
            (Stage::Store, Some(put), Some(token)) => {
                let item = Item { seq: put.seq, value: &put.value, signature: &put.signature };
                Query::Put { slot: &self.slot, item, token }
            }
            (Stage::ReadBack, Some(put), _) => Query::Get(Some(put.seq - 1)),
            (Stage::Poll, ..) => Query::Get(self.seq),
            // Only a signature shows that the value is still there, so a lookup wants it once.
            _ => Query::Get(self.found),
        };
        match contacts.ask(near.addr, &query, self.target, now, send) {
            Some(transaction) => (near.state, self.queries) = (State::Asked(transaction), self.queries + 1),
            None => (near.state, near.token) = (State::Done, None),
        }
    }

    /// The places of the closest nodes of an IP family that are `wanted`.
    ///
    /// Anybody can choose IDs beside a slot, but not IDs that fit their addresses. Many honest nodes have no such ID
    /// either, so those without may have half of the places.
    fn closest(&self, is_ipv6: bool, wanted: &dyn Fn(&Near) -> bool) -> Vec<usize> {
        let mut places = Vec::new();
        let (mut bound, mut others) = (0, 0);
        for (at, near) in self.near.iter().enumerate() {
            if near.addr.is_ipv6() == is_ipv6 && wanted(near) {
                places.push(at);
                bound += usize::from(near.is_bound);
            }
        }
        places.retain(|at| {
            let is_bound = self.near[*at].is_bound;
            others += usize::from(!is_bound);
            is_bound || others <= limits::MAINLINE_ENOUGH || bound < limits::MAINLINE_ENOUGH
        });
        places.truncate(limits::MAINLINE_CLOSEST);
        places
    }

    fn holders(&self) -> usize {
        self.near.iter().filter(|near| near.token.is_some()).count()
    }

    /// `id`: the latest word on it.
    fn insert(&mut self, mut near: Near, id: Option<Id>) {
        if let Some(id) = id {
            near.distance = node_id::distance(id, &self.target);
            near.is_bound = node_id::bound_to(near.addr.ip(), id) == id;
        }
        let at = self.near.partition_point(|other| other.distance <= near.distance);
        self.near.insert(at, near);
    }
}
