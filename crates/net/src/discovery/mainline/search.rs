//! The state machine for one slot of the mainline DHT: the nodes closest to it, and the get or put in
//! progress.
//!
//! A *slot* is a location in the DHT that holds one signed value. A *holder* is a node that has returned a
//! write token, and so can store values (BEP 44). `seq` is the sequence number of a slot's value. A lookup is
//! *near* if it has reached the nodes closest to the slot, or else *far*.
//!
//! A get is a [`Stage::Lookup`] or a [`Stage::Poll`]. A put is a lookup, [`Stage::Store`] and
//! [`Stage::ReadBack`]. A node whose answer is overdue is *late*. No stage waits for late nodes if enough
//! others have answered.

mod lookup;

use std::{
    collections::VecDeque,
    net::SocketAddr,
    time::{Duration, Instant},
};

use libp2p::identity::Keypair;
use warren_base::{backoff::Backoff, logs};

use super::{
    Event, Outcome, Slot, Urgency,
    bencode::{self, Value},
    contacts::{Contacts, Prospect, SendDatagram},
    item::Item,
    krpc::{Answer, Query, Transaction},
    limits,
    node_id::{self, Id},
};

/// A lookup that finds fewer holders than this searches a wider area around the slot.
const MAINLINE_FEW: u8 = 6;

/// Number of holders after the two closest through which polls rotate. A poll asks one of these, and one of
/// the two closest, which every writer finds.
const MAINLINE_POLL_TURNS: usize = 4;

const _: () = assert!(2 + MAINLINE_POLL_TURNS <= limits::MAINLINE_CLOSEST);

/// Maximum number of concurrent queries to new nodes per lookup and IP family, not counting late ones.
const MAINLINE_PARALLEL: usize = 4;

/// Maximum number of queries in a lookup. Among ten million nodes, a lookup takes about 60 in each IP family.
const MAINLINE_LOOKUP_QUERIES: u8 = 160;

/// How long the closest nodes of a slot are used before the next lookup, like a bucket refresh in BEP 5. A
/// lookup costs about 10 kB.
const MAINLINE_MEMORY: Duration = Duration::from_secs(15 * 60);

/// Replaces [`MAINLINE_MEMORY`] if a slot has too few holders, or [`MAINLINE_LOSSES`] of them have died.
const MAINLINE_SHORT_MEMORY: Duration = Duration::from_secs(30);

/// Number of dead holders after which a lookup replaces them. Each loss moves the polls further from the
/// slot.
const MAINLINE_LOSSES: u8 = 2;

/// Initial delay before repeating a lookup that did not get near its slot. It doubles up to
/// [`MAINLINE_MEMORY`].
const MAINLINE_FAR_MEMORY: Duration = Duration::from_secs(1);

/// Maximum duration of a stage, such as a lookup or the puts after it. The stage then finishes with the
/// results so far.
const MAINLINE_STAGE: Duration = Duration::from_secs(15);

/// Back-off between lookups that do not get near their slot.
const FAR: Backoff = Backoff { first: MAINLINE_FAR_MEMORY, most: MAINLINE_MEMORY };

/// The distance assumed for a *host*, which is a bootstrap node of the DHT, until it has reported its ID.
const FARTHEST: Id = [0xff; 20];

pub(super) struct Search {
    slot: Slot,
    /// The slot's position in the DHT.
    pub(super) target: Id,
    pub(super) stage: Stage,
    pub(super) urgency: Urgency,
    /// When the stage began.
    began: Instant,
    /// The known nodes of both IP families, the closest first.
    near: Vec<Candidate>,
    /// When the last lookup finished. `None` if the next get needs a lookup.
    looked_up: Option<Instant>,
    /// Number of consecutive lookups that did not get near the slot.
    far_lookups: u8,
    /// Number of holders lost since the last lookup.
    losses: u8,
    /// The greatest `seq` that was reported or put.
    seq: Option<i64>,
    /// The greatest verified `seq` since the latest lookup began.
    found: Option<i64>,
    /// The put in progress, or `None` during a get.
    put: Option<Box<Put>>,
    /// Number of lookups for the current get or put.
    tries: u8,
    /// The queries of [`Self::widen`] in this lookup.
    wider: Option<Vec<Transaction>>,
    /// Number of queries sent in this stage.
    queries: u8,
    /// Number of nodes that have given the answer that this stage needs.
    answers: u8,
    /// Position in the rotation by which polls select holders.
    turn: usize,
    /// Whether this poll is the retry of an unanswered one.
    is_repeated: bool,
    /// Number of poll turns since a node last had the value with `seq`.
    polls_without: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Stage {
    Idle,
    /// Waiting for the DHT client, which owns all searches, to start a lookup.
    Queued,
    /// Searching for the nodes closest to the slot.
    Lookup,
    /// Asking a few known holders for a newer value.
    Poll,
    /// Sending the value to the holders.
    Store,
    /// Reading the value back, because libtorrent acknowledges a put with the `seq` that it already has, but
    /// keeps the other writer's value.
    ReadBack,
}

struct Put {
    signer: Keypair,
    /// Bencoded.
    value: Vec<u8>,
    /// This field and the following ones describe the latest attempt to store the value.
    seq: i64,
    signature: Vec<u8>,
    /// Number of nodes that acknowledged the value.
    stored: u8,
    /// Whether a holder has answered the put with an error.
    is_refused: bool,
    /// Whether reading back found another writer's value instead.
    is_beaten: bool,
}

/// A node that the search knows.
struct Candidate {
    distance: Id,
    addr: SocketAddr,
    state: State,
    /// The node's write token, if it is a holder.
    token: Option<Vec<u8>>,
    /// Whether the node is only asked for other nodes, because it is a host or has refused a get.
    is_guide: bool,
    /// Whether the node's ID matches its IP address (BEP 42).
    is_bound: bool,
    /// Whether the node has answered since the latest lookup began.
    is_alive: bool,
    /// Whether the node was sent a second query, `find_node`, in that lookup.
    is_probed: bool,
    /// Whether the node's answer named a node further from the slot than itself, which shows that it knows
    /// few closer ones.
    is_neighbour: bool,
    /// Whether the node was sent the value during the lookup.
    has_value: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// To be asked in this stage, if the node is close enough.
    Due,
    Asked(Transaction),
    /// This stage needs nothing more from the node.
    Done,
}

impl Search {
    pub(super) fn new(slot: Slot, now: Instant) -> Self {
        Search {
            target: slot.target(),
            slot,
            stage: Stage::Idle,
            urgency: Urgency::Now,
            began: now,
            near: Vec::new(),
            looked_up: None,
            far_lookups: 0,
            losses: 0,
            seq: None,
            found: None,
            put: None,
            tries: 0,
            wider: None,
            queries: 0,
            answers: 0,
            turn: 0,
            is_repeated: false,
            polls_without: 0,
        }
    }

    /// Starts a get on an idle search. `turns` is the number of holders per IP family that a poll asks: each
    /// *turn* is one step in the rotation through the holders.
    pub(super) fn get(&mut self, turns: usize, now: Instant) {
        self.near.retain(|near| near.token.is_some() || near.state != State::Done);
        // How long the result of the last lookup may be used.
        let memory = if self.far_lookups > 0 {
            FAR.nth(self.far_lookups.into())
        } else if self.holders() >= limits::MAINLINE_ENOUGH && self.losses < MAINLINE_LOSSES {
            MAINLINE_MEMORY
        } else {
            MAINLINE_SHORT_MEMORY
        };
        // A value that has expired may be followed by one with a lower `seq`, which a poll would not get.
        let is_gone = self.seq.is_some() && self.polls_without > 2 * MAINLINE_POLL_TURNS;
        if is_gone || self.looked_up.is_none_or(|at| now >= at + memory) {
            self.stage = Stage::Queued;
            return;
        }
        self.is_repeated = false;
        self.poll(turns, now);
    }

    /// Starts a poll. Even turns ask one of the two closest holders, and odd turns one of the next few. A
    /// poll with a single odd turn skips IPv6.
    fn poll(&mut self, turns: usize, now: Instant) {
        let first = self.turn;
        self.turn = first.wrapping_add(turns);
        self.polls_without = self.polls_without.saturating_add(turns);
        self.begin(Stage::Poll, now, &|rank, count, is_ipv6| {
            let next = count.saturating_sub(2).clamp(1, MAINLINE_POLL_TURNS);
            (0..turns).map(|n| first.wrapping_add(n)).any(|turn| match turn % 2 {
                _ if count <= 2 => true,
                0 => rank == turn / 2 % 2,
                _ => rank == 2 + turn / 2 % next && (turns > 1 || !is_ipv6),
            })
        });
    }

    pub(super) fn put(&mut self, signer: &Keypair, bytes: &[u8]) {
        let mut value = Vec::new();
        bencode::put_string(&mut value, "", bytes);
        let signer = signer.clone();
        let signature = Vec::new();
        let put = Put { signer, value, seq: 0, signature, stored: 0, is_refused: false, is_beaten: false };
        // The value that this one replaces may have been sent already.
        self.seq = self.seq.max(self.put.as_ref().map(|put| put.seq).filter(|seq| *seq > 0));
        self.put = Some(Box::new(put));
        self.tries = 0;
        if self.stage != Stage::Lookup {
            self.stage = Stage::Queued;
        }
    }

    /// Handles the value in an answer. Returns `false` if its signature is invalid.
    pub(super) fn on_item(&mut self, item: Item<'_>, events: &mut VecDeque<Event>) -> bool {
        let put = self.put.as_mut().filter(|put| self.stage == Stage::ReadBack && put.value != item.value);
        // A greater `seq` beats this put only if a node refused the put. Otherwise it is from a later writer.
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

    /// Updates the state of the node that sent an answer.
    pub(super) fn on_answer(&mut self, from: SocketAddr, answer: &Answer<'_>, contacts: &Contacts) {
        let asked = State::Asked(answer.transaction);
        let Some(at) = self.near.iter().position(|near| near.state == asked) else {
            return self.on_other_answer(from, answer);
        };
        let mut near = self.near.remove(at);
        near.state = State::Done;
        near.is_alive = true;
        // A host may name nodes at random.
        near.is_neighbour |= near.names_further(answer, &self.target) && !contacts.hosts.contains(&from);
        if answer.seq >= self.seq {
            self.polls_without = 0;
        }
        let is_put = self.put.is_some();
        // An answer without an ID is an error message, by which the node refuses the query.
        match (&mut self.put, answer.id) {
            (Some(put), id) if self.stage == Stage::Store && near.token.is_some() => {
                put.is_refused |= id.is_none();
                self.answers += u8::from(id.is_some());
            }
            // The host has reported its ID. Ask it again, since it may also support BEP 44.
            (_, Some(_)) if near.distance == FARTHEST => {
                near.state = State::Due;
                near.is_guide = false;
            }
            // The node has refused a get, so it stores no values. Ask it again, only for other nodes.
            (_, None) if !near.is_guide && near.token.is_none() => {
                near.state = State::Due;
                near.is_guide = true;
            }
            // The node is answering a put of the stage before. Such an answer has no token, so keep the old
            // one.
            _ if answer.token.is_none() && near.token.is_some() && is_put => {}
            _ => {
                // One machine is one holder, however many ports and IDs it has.
                let machine = contacts.machine(near.addr.ip());
                let is_twin =
                    self.near.iter().any(|other| other.token.is_some() && machine.contains(other.addr.ip()));
                let is_holder = !near.is_guide && (!is_twin || near.addr.ip().is_loopback());
                near.token = if is_holder { answer.token.map(<[u8]>::to_vec) } else { None };
                match self.stage {
                    // The node was late for the lookup, but is in time to store the value.
                    Stage::Store if near.token.is_some() => near.state = State::Due,
                    _ => self.answers = self.answers.saturating_add(near.token.is_some().into()),
                }
            }
        }
        self.insert(near, answer.id);
    }

    /// Sends the queries that are due, and returns whether the stage has finished. `is_open` means that more
    /// nodes may still be added.
    pub(super) fn step(
        &mut self,
        contacts: &mut Contacts,
        is_open: bool,
        now: Instant,
        send: SendDatagram<'_>,
    ) -> bool {
        self.give_up(contacts, now);
        if matches!(self.stage, Stage::Idle | Stage::Queued) {
            return false;
        }
        let is_lookup = self.stage == Stage::Lookup;
        let prospect = |near: &Candidate, contacts: &Contacts| match near.state {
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
                if expected == Prospect::Ready && (near.token.is_some() || asked < MAINLINE_PARALLEL) {
                    asked += 1;
                    self.ask(at, contacts, now, send);
                }
            }
        }
        if is_lookup {
            // Send `find_node` to close nodes that are late, since some ignore a get.
            self.probe(contacts, now, send);
        }
        let is_far = is_lookup && !self.is_near();
        if is_lookup && !is_waiting && self.wider.is_none() && (is_far || self.answers < MAINLINE_FEW) {
            self.widen(contacts, now, send);
        }
        let is_soon = |query: &Transaction| contacts.prospect_of(*query, now) == Prospect::Soon;
        is_waiting |= is_lookup && self.wider.iter().flatten().any(is_soon);
        let enough = if is_lookup { limits::MAINLINE_ENOUGH } else { 1 };
        let may_come = |near: &Candidate| prospect(near, contacts) == Prospect::Late;
        // An unanswered poll need not wait: another poll and then a lookup follow, which also accept late
        // values.
        let is_patient = is_far || self.stage != Stage::Poll && usize::from(self.answers) < enough;
        is_waiting |= is_patient && ((is_lookup && is_open) || self.near.iter().any(may_come));
        let has_ended =
            !is_waiting || self.queries >= MAINLINE_LOOKUP_QUERIES || now >= self.began + MAINLINE_STAGE;
        if is_lookup && has_ended {
            self.finish_lookup(is_far, contacts);
        } else if is_lookup && self.urgency == Urgency::Now && self.looked_up.is_none() {
            self.store_early(contacts, now, send);
        }
        has_ended
    }

    /// Stops waiting for lost queries and dead nodes. A holder survives one lost poll, or polls would drift
    /// away from the slot.
    fn give_up(&mut self, contacts: &Contacts, now: Instant) {
        for near in &mut self.near {
            let is_over = match near.state {
                State::Asked(query) => contacts.prospect_of(query, now) == Prospect::None,
                State::Due => contacts.is_dead(near.addr, now),
                State::Done => false,
            };
            if is_over {
                near.state = State::Done;
                if self.stage == Stage::Lookup || contacts.is_dead(near.addr, now) {
                    self.losses = self.losses.saturating_add(near.token.take().is_some().into());
                }
            }
        }
    }

    /// Moves from a finished stage to the next one.
    pub(super) fn advance(&mut self, events: &mut VecDeque<Event>, now: Instant) {
        let may_retry = self.tries < limits::MAINLINE_TRIES;
        // A far lookup is repeated only a few times. If the slot stays out of reach, each further get or put
        // makes a single lookup.
        let is_far = (1..limits::MAINLINE_TRIES).contains(&self.far_lookups);
        if self.stage == Stage::Poll && self.answers == 0 && !std::mem::replace(&mut self.is_repeated, true) {
            return self.poll(2, now);
        }
        if self.stage == Stage::Lookup {
            self.near.retain(|near| near.state != State::Due);
            self.looked_up = (self.answers > 0).then_some(now);
            self.polls_without = 0;
            self.losses = 0;
            // The value has expired, and the next writer begins anew.
            if self.put.is_none() && self.answers > 0 && !is_far && self.found < self.seq {
                self.seq = None;
                self.found = None;
            }
        }
        let nodes = match (self.stage, &mut self.put) {
            (Stage::Lookup | Stage::Poll | Stage::Store, _) if self.answers == 0 => 0,
            (Stage::Lookup, Some(put)) => {
                if !put.sign(&self.slot, self.seq) {
                    return self.end(0, events);
                }
                self.seq = Some(put.seq);
                put.is_refused = false;
                put.is_beaten = false;
                return self.begin(Stage::Store, now, &|_, _, _| true);
            }
            (Stage::Store, Some(put)) => {
                put.stored = self.answers;
                self.found = self.found.max(Some(put.seq));
                // Each writer reads back from the two closest holders, so that of two concurrent writers at
                // least one sees the other's value.
                return self.begin(Stage::ReadBack, now, &|rank, _, _| rank < 2);
            }
            (Stage::ReadBack, Some(put)) if put.is_beaten => 0,
            (Stage::ReadBack, Some(put)) => put.stored,
            _ => self.answers,
        };
        if (nodes == 0 || is_far) && may_retry {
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
        let is_near = self.far_lookups == 0;
        events.push_back(Event::Done(Outcome { key: self.slot.key, nodes, is_near }));
        self.stage = Stage::Idle;
        self.put = None;
        self.tries = 0;
    }

    /// Starts a stage that asks some of the closest holders of each IP family. `is_due` selects them, given a
    /// holder's rank, the number of holders, and whether the family is IPv6.
    fn begin(&mut self, stage: Stage, now: Instant, is_due: &dyn Fn(usize, usize, bool) -> bool) {
        self.stage = stage;
        self.began = now;
        self.queries = 0;
        self.answers = 0;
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
                if is_due(rank, holders.len(), is_ipv6) {
                    self.near[*at].state = State::Due;
                }
            }
        }
    }

    /// Sends the node at index `at` the query that the current stage needs.
    fn ask(&mut self, at: usize, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) {
        let near = &mut self.near[at];
        let query = match (self.stage, &self.put, &near.token) {
            // `Query::Get(seq)` asks for the value only if its sequence number is greater than `seq`.
            _ if near.is_guide => Query::FindNode(self.target),
            (Stage::Store, Some(put), Some(token)) => put.query(&self.slot, token),
            (Stage::ReadBack, Some(put), _) => Query::Get(Some(put.seq - 1)),
            (Stage::Poll, ..) => Query::Get(self.seq),
            // Only a signature shows that the value is still there, so a lookup wants it once.
            _ => Query::Get(self.found),
        };
        match contacts.ask(near.addr, &query, self.target, now, send) {
            Some(transaction) => {
                near.state = State::Asked(transaction);
                self.queries += 1;
            }
            None => {
                near.state = State::Done;
                near.token = None;
            }
        }
    }

    /// Returns the indices of the closest nodes of an IP family that are `wanted`.
    ///
    /// Anybody can choose an ID next to a slot, but not one that also matches its IP address (`is_bound`).
    /// Many honest nodes have no matching ID either. So nodes without one may make up half of the result, and
    /// more only if too few others are known.
    fn closest(&self, is_ipv6: bool, wanted: &dyn Fn(&Candidate) -> bool) -> Vec<usize> {
        let mut indices = Vec::new();
        let mut bound = 0;
        let mut others = 0;
        for (at, near) in self.near.iter().enumerate() {
            if near.addr.is_ipv6() == is_ipv6 && wanted(near) {
                indices.push(at);
                bound += usize::from(near.is_bound);
            }
        }
        indices.retain(|at| {
            let is_bound = self.near[*at].is_bound;
            others += usize::from(!is_bound);
            is_bound || others <= limits::MAINLINE_ENOUGH || bound < limits::MAINLINE_ENOUGH
        });
        indices.truncate(limits::MAINLINE_CLOSEST);
        indices
    }

    fn holders(&self) -> usize {
        self.near.iter().filter(|near| near.token.is_some()).count()
    }

    /// Inserts a node in order of distance. `id`, if given, is the latest ID reported for it.
    fn insert(&mut self, mut near: Candidate, id: Option<Id>) {
        if let Some(id) = id {
            near.distance = node_id::distance(id, &self.target);
            near.is_bound = node_id::bound_to(near.addr.ip(), id) == id;
        }
        let at = self.near.partition_point(|other| other.distance <= near.distance);
        self.near.insert(at, near);
    }
}

impl Candidate {
    /// Whether the node's answer names a node that is further from `target` than the node itself.
    fn names_further(&self, answer: &Answer<'_>, target: &Id) -> bool {
        answer.nodes.iter().any(|(id, _)| node_id::distance(*id, target) > self.distance)
    }
}

impl Put {
    /// Signs the value with the `seq` after `latest`. Returns `false` if that overflows, or if the value is
    /// too long.
    fn sign(&mut self, slot: &Slot, latest: Option<i64>) -> bool {
        // Keep the `seq` if the value is only being stored closer to its slot, so that readers do not see it
        // as new.
        if self.stored > 0 && latest == Some(self.seq) && !(self.is_beaten || self.is_refused) {
            return true;
        }
        let Some(seq) = latest.unwrap_or(0).checked_add(1) else { return false };
        if std::mem::replace(&mut self.seq, seq) != seq || self.signature.is_empty() {
            self.signature = self.signer.sign(&slot.signed_bytes(seq, &self.value)).unwrap_or_default();
        }
        self.value.len() <= limits::MAINLINE_VALUE_BYTES
    }

    fn query<'a>(&'a self, slot: &'a Slot, token: &'a [u8]) -> Query<'a> {
        Query::Put {
            slot,
            item: Item { seq: self.seq, value: &self.value, signature: &self.signature },
            token,
        }
    }
}
