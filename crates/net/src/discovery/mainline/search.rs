//! The state machine for one slot of the mainline DHT: the nodes closest to it, and the get or put in
//! progress.
//!
//! `seq` is the sequence number of a slot's value (BEP 44). A node becomes a holder by returning a write
//! token.
//!
//! A get or put passes through these [`Stage`]s:
//!
//! ```text
//!   get, after a recent lookup   Idle -> Poll -> Idle
//!   any other get                Idle -> Queued -> Lookup -> Idle
//!   put                          Idle -> Queued -> Lookup -> Store -> ReadBack -> Idle
//! ```
//! An attempt that fails returns to `Queued`, a few times at most. The client calls [`Search::step`] to send
//! the queries of the current stage, and [`Search::advance`] once that stage has finished.
//!
//! No stage waits for late nodes if enough others have answered.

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

/// Number of closest holders that every writer is assumed to find. Half of the queries of polls go to
/// them, and a put reads its value back from them.
const MAINLINE_INNER_HOLDERS: usize = 2;

/// Number of holders after the [`MAINLINE_INNER_HOLDERS`] through which the other queries of polls rotate.
const MAINLINE_OUTER_HOLDERS: usize = 4;

const _: () = assert!(MAINLINE_INNER_HOLDERS + MAINLINE_OUTER_HOLDERS <= limits::MAINLINE_CLOSEST);

/// Number of turns in which polls ask each inner and outer holder at least once. See [`Selection::Rotation`].
const MAINLINE_ROTATION_TURNS: usize = 2 * MAINLINE_OUTER_HOLDERS;

/// Maximum number of concurrent queries to new nodes per lookup and IP family, not counting late ones.
const MAINLINE_PARALLEL: usize = 4;

/// Maximum number of queries in a lookup. Among ten million nodes, a lookup takes about 60 in each IP family.
const MAINLINE_LOOKUP_QUERIES: u8 = 160;

/// How long the closest nodes of a slot are used before the next lookup, like a bucket refresh in BEP 5. A
/// lookup costs about 10 kB.
const MAINLINE_REFRESH: Duration = Duration::from_secs(15 * 60);

/// Replaces [`MAINLINE_REFRESH`] if a slot has too few holders, or [`MAINLINE_LOST_HOLDERS`] of them have
/// died.
const MAINLINE_EARLY_REFRESH: Duration = Duration::from_secs(30);

/// Number of dead holders after which a lookup replaces them. Each loss moves the polls further from the
/// slot.
const MAINLINE_LOST_HOLDERS: u8 = 2;

/// The base of [`FAR_BACKOFF`]. It is doubled for each consecutive lookup that did not reach its slot, up to
/// [`MAINLINE_REFRESH`]. The first such lookup counts, too, so the shortest delay is 2 s.
const MAINLINE_FAR_RETRY: Duration = Duration::from_secs(1);

/// Maximum duration of a stage, such as a lookup or the puts after it. The stage then finishes with the
/// results so far.
const MAINLINE_STAGE_TIMEOUT: Duration = Duration::from_secs(15);

/// How long gets only poll after a lookup that did not reach its slot. It delays neither a put, nor the
/// further attempts of one get.
const FAR_BACKOFF: Backoff = Backoff { first: MAINLINE_FAR_RETRY, most: MAINLINE_REFRESH };

/// The distance assumed for a host until it has reported its ID.
const FARTHEST: Id = [0xff; 20];

/// The client's record of one slot, and the state of the get or put on it.
pub(super) struct Search {
    slot: Slot,
    /// The slot's position in the DHT.
    pub(super) target: Id,
    pub(super) stage: Stage,
    pub(super) urgency: Urgency,
    stage_began_at: Instant,
    /// The known nodes of both IP families, the closest to the slot first.
    candidates: Vec<Candidate>,
    /// When the last lookup finished. `None` if the next get needs a lookup.
    looked_up_at: Option<Instant>,
    /// Number of consecutive lookups that did not reach the nodes closest to the slot.
    far_lookups: u8,
    /// Number of holders that have died since the last lookup.
    lost_holders: u8,
    /// The greatest `seq` that this search has read or put.
    latest_seq: Option<i64>,
    /// The greatest `seq` that has proved to be in the DHT since the latest lookup began, by a valid
    /// signature or by an acknowledged put.
    verified_seq: Option<i64>,
    /// The put in progress, or `None` during a get.
    put: Option<Box<Put>>,
    /// Number of lookups for the current get or put.
    attempts: u8,
    /// The queries that [`Self::widen`] has sent in this lookup. `None` if it has tried none.
    widening_queries: Option<Vec<Transaction>>,
    /// Number of queries that [`Self::ask`] has sent in this stage.
    sent_queries: u8,
    /// Number of answers in this stage that came from holders. [`Stage::Store`] counts acknowledgements.
    useful_answers: u8,
    /// The turn at which the next poll continues. See [`Selection::Rotation`].
    next_turn: usize,
    /// Whether this poll is the retry of an unanswered one.
    is_poll_repeated: bool,
    /// Number of poll turns since a node last had the value with `latest_seq`.
    turns_without_value: usize,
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

/// Which of the closest holders of an IP family a stage asks.
#[derive(Clone, Copy)]
enum Selection {
    All,
    /// The [`MAINLINE_INNER_HOLDERS`].
    Inner,
    /// One holder for each of `turns` consecutive turns, which are steps in a rotation through the holders.
    /// Even turns ask an inner holder, and odd turns an outer one. With six or more holders, the turns 0 to 7
    /// ask the holders of rank 0, 2, 1, 3, 0, 4, 1 and 5.
    Rotation {
        first_turn: usize,
        turns: usize,
    },
}

/// A value that this node is writing to the slot.
struct Put {
    signer: Keypair,
    /// Bencoded.
    value: Vec<u8>,
    /// This field and the following ones describe the latest attempt to store the value.
    seq: i64,
    signature: Vec<u8>,
    /// Number of nodes that acknowledged the value.
    acknowledgements: u8,
    /// Whether a holder has answered the put with an error.
    is_refused: bool,
    /// Whether reading back found another writer's value instead.
    has_lost_race: bool,
}

/// A node that the search knows.
struct Candidate {
    distance: Id,
    addr: SocketAddr,
    state: State,
    /// The node's write token, if it is a holder.
    token: Option<Vec<u8>>,
    /// Whether the node is only asked for other nodes, because it has refused a get, or is a host that has
    /// not reported its ID yet.
    is_routing_only: bool,
    /// Whether the node's ID matches its IP address (BEP 42).
    has_matching_id: bool,
    /// Whether the node has answered since the latest lookup began.
    has_answered: bool,
    /// Whether the node was sent a second query, `find_node`, in that lookup.
    was_sent_find_node: bool,
    /// Whether the node's answer named a node further from the slot than itself, which shows that it knows
    /// few closer ones.
    has_named_further_node: bool,
    /// Whether the node was sent the value during the lookup.
    was_sent_value: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// To be asked in this stage, if the node is close enough.
    ToAsk,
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
            stage_began_at: now,
            candidates: Vec::new(),
            looked_up_at: None,
            far_lookups: 0,
            lost_holders: 0,
            latest_seq: None,
            verified_seq: None,
            put: None,
            attempts: 0,
            widening_queries: None,
            sent_queries: 0,
            useful_answers: 0,
            next_turn: 0,
            is_poll_repeated: false,
            turns_without_value: 0,
        }
    }

    /// Starts a get on an idle search: a poll if the known holders can still be relied on, or else a lookup.
    /// `turns` is the number of holders per IP family that a poll asks.
    pub(super) fn get(&mut self, turns: usize, now: Instant) {
        self.candidates.retain(|node| node.token.is_some() || node.state != State::Done);
        let refresh_interval = if self.far_lookups > 0 {
            FAR_BACKOFF.nth(self.far_lookups.into())
        } else if self.holder_count() >= limits::MAINLINE_QUORUM && self.lost_holders < MAINLINE_LOST_HOLDERS
        {
            MAINLINE_REFRESH
        } else {
            MAINLINE_EARLY_REFRESH
        };
        // A value that has expired may be followed by one with a lower `seq`, which a poll would not get.
        let is_value_gone = self.latest_seq.is_some() && self.turns_without_value > MAINLINE_ROTATION_TURNS;
        if is_value_gone || self.looked_up_at.is_none_or(|at| now >= at + refresh_interval) {
            self.stage = Stage::Queued;
            return;
        }
        self.is_poll_repeated = false;
        self.begin_poll(turns, now);
    }

    /// Starts a poll of the next `turns` holders in the rotation.
    fn begin_poll(&mut self, turns: usize, now: Instant) {
        let first_turn = self.next_turn;
        self.next_turn = first_turn.wrapping_add(turns);
        self.turns_without_value = self.turns_without_value.saturating_add(turns);
        self.begin_stage(Stage::Poll, Selection::Rotation { first_turn, turns }, now);
    }

    /// Starts a put, which replaces any put in progress. A running lookup continues, and serves the new put.
    pub(super) fn put(&mut self, signer: &Keypair, bytes: &[u8]) {
        let mut value = Vec::new();
        bencode::put_string(&mut value, "", bytes);
        let signer = signer.clone();
        let signature = Vec::new();
        let put = Put {
            signer,
            value,
            seq: 0,
            signature,
            acknowledgements: 0,
            is_refused: false,
            has_lost_race: false,
        };
        // The value that this one replaces may have been sent already, so its `seq` is used up.
        if let Some(replaced) = &self.put
            && replaced.seq > 0
        {
            self.latest_seq = self.latest_seq.max(Some(replaced.seq));
        }
        self.put = Some(Box::new(put));
        self.attempts = 0;
        if self.stage != Stage::Lookup {
            self.stage = Stage::Queued;
        }
    }

    /// Handles the value in an answer, and reports the value if it is new. Returns `false` if its signature
    /// is invalid.
    pub(super) fn on_item(&mut self, item: Item<'_>, events: &mut VecDeque<Event>) -> bool {
        let is_reading_back = self.stage == Stage::ReadBack;
        let beaten_put = self.put.as_mut().filter(|put| is_reading_back && put.is_beaten_by(item));
        // A value that changes nothing needs no check of its signature.
        if beaten_put.is_none() && Some(item.seq) <= self.verified_seq {
            return true;
        }
        if !self.slot.verifies(item) {
            return false;
        }
        let mut is_new_value = Some(item.seq) > self.latest_seq;
        if let Some(put) = beaten_put
            && !put.has_lost_race
        {
            put.has_lost_race = true;
            // The other writer's value is new even if it has the `seq` of this node's own value.
            is_new_value |= Some(item.seq) == self.latest_seq;
        }
        if is_new_value && let Some(value) = Value(item.value).string() {
            events.push_back(Event::Value(self.slot.clone(), value.to_vec()));
        }
        self.verified_seq = self.verified_seq.max(Some(item.seq));
        self.latest_seq = self.latest_seq.max(self.verified_seq);
        true
    }

    /// Updates the state of the node that sent an answer.
    pub(super) fn on_answer(&mut self, from: SocketAddr, answer: &Answer<'_>, contacts: &Contacts) {
        let asked = State::Asked(answer.transaction);
        let Some(index) = self.candidates.iter().position(|node| node.state == asked) else {
            return self.on_other_answer(from, answer);
        };
        let mut node = self.candidates.remove(index);
        node.state = State::Done;
        node.has_answered = true;
        // A host may name nodes at random, so its answer shows nothing about its distance.
        if node.names_further_node(answer, &self.target) && !contacts.hosts.contains(&from) {
            node.has_named_further_node = true;
        }
        if answer.seq >= self.latest_seq {
            self.turns_without_value = 0;
        }
        // An answer without an ID is an error message, by which the node refuses the query.
        let is_refusal = answer.id.is_none();
        let is_holder = node.token.is_some();
        // A holder may be answering a put of the stage before. Such an answer has no token, and the old token
        // stays valid.
        let may_answer_earlier_put = is_holder && self.put.is_some() && answer.token.is_none();
        if let Some(put) = &mut self.put
            && self.stage == Stage::Store
            && is_holder
        {
            put.is_refused |= is_refusal;
            self.useful_answers += u8::from(!is_refusal);
        } else if !is_refusal && node.distance == FARTHEST {
            // A host has reported its ID. Ask it again, since it may also support BEP 44.
            node.state = State::ToAsk;
            node.is_routing_only = false;
        } else if is_refusal && !is_holder && !node.is_routing_only {
            // The node has refused a get, so it stores no values. Ask it again, only for other nodes.
            node.state = State::ToAsk;
            node.is_routing_only = true;
        } else if !may_answer_earlier_put {
            self.update_token(&mut node, answer, contacts);
        }
        self.insert(node, answer.id);
    }

    /// Makes `node` a holder if its answer has a write token, and otherwise drops its old token. The caller
    /// has taken `node` out of the candidates.
    fn update_token(&mut self, node: &mut Candidate, answer: &Answer<'_>, contacts: &Contacts) {
        // One machine is one holder, however many ports and IDs it has. Loopback is exempt.
        let machine = contacts.machine(node.addr.ip());
        let is_duplicate = !node.addr.ip().is_loopback()
            && self.candidates.iter().any(|other| other.token.is_some() && machine.contains(other.addr.ip()));
        let may_hold = !node.is_routing_only && !is_duplicate;
        node.token = if may_hold { answer.token.map(<[u8]>::to_vec) } else { None };
        if node.token.is_none() {
            return;
        }
        if self.stage == Stage::Store {
            // The node was late for the lookup, but is in time to store the value.
            node.state = State::ToAsk;
        } else {
            self.useful_answers = self.useful_answers.saturating_add(1);
        }
    }

    /// Sends the queries that are due, and returns whether the stage has finished. While
    /// `is_resolving_hosts`, DNS may still supply further hosts.
    pub(super) fn step(
        &mut self,
        contacts: &mut Contacts,
        is_resolving_hosts: bool,
        now: Instant,
        send: SendDatagram<'_>,
    ) -> bool {
        self.give_up_on_silent_nodes(contacts, now);
        if matches!(self.stage, Stage::Idle | Stage::Queued) {
            return false;
        }
        // Nodes that cannot be asked are dropped, so that others take their place.
        self.candidates
            .retain(|node| node.state != State::ToAsk || node.prospect(contacts, now) != Prospect::Hopeless);
        let expects_answers = self.ask_closest(contacts, now, send);
        if self.stage == Stage::Lookup {
            return self.step_lookup(expects_answers, is_resolving_hosts, contacts, now, send);
        }
        // A put waits for late nodes until one node has answered. An unanswered poll need not wait: another
        // poll and then a lookup follow, which also accept late values.
        let needs_late_answers = self.stage != Stage::Poll && self.useful_answers == 0;
        let is_waiting = expects_answers || (needs_late_answers && self.has_late_node(contacts, now));
        !is_waiting || self.is_stage_exhausted(now)
    }

    /// Queries those of the closest nodes of each IP family that are ready. Returns whether any of the
    /// closest nodes is worth waiting for, because it has yet to be asked or its answer is not late yet.
    fn ask_closest(&mut self, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) -> bool {
        let is_lookup = self.stage == Stage::Lookup;
        let mut expects_answers = false;
        for is_ipv6 in [false, true] {
            // A lookup passes over late nodes, and considers new ones. The other stages use only holders.
            let closest = self.closest(is_ipv6, &|node| match node.prospect(contacts, now) {
                Prospect::Ready | Prospect::Soon => is_lookup || node.token.is_some(),
                Prospect::Late => !is_lookup && node.token.is_some(),
                Prospect::Hopeless => node.token.is_some(),
            });
            let is_in_flight = |index: &&usize| matches!(self.candidates[**index].state, State::Asked(_));
            let mut in_flight = closest.iter().filter(is_in_flight).count();
            for (rank, index) in closest.into_iter().enumerate() {
                let node = &self.candidates[index];
                // Hosts serve everybody, so they are the last resort.
                if node.distance == FARTHEST && rank >= limits::MAINLINE_QUORUM {
                    break;
                }
                let prospect = node.prospect(contacts, now);
                expects_answers |= matches!(prospect, Prospect::Ready | Prospect::Soon);
                let is_within_limit = node.token.is_some() || in_flight < MAINLINE_PARALLEL;
                if prospect == Prospect::Ready && is_within_limit {
                    in_flight += 1;
                    self.ask(index, contacts, now, send);
                }
            }
        }
        expects_answers
    }

    fn has_late_node(&self, contacts: &Contacts, now: Instant) -> bool {
        self.candidates.iter().any(|node| node.prospect(contacts, now) == Prospect::Late)
    }

    /// Whether the stage has used up its queries or its time.
    fn is_stage_exhausted(&self, now: Instant) -> bool {
        self.sent_queries >= MAINLINE_LOOKUP_QUERIES || now >= self.stage_began_at + MAINLINE_STAGE_TIMEOUT
    }

    /// Stops waiting for lost queries and dead nodes. A holder survives one lost poll, or polls would drift
    /// away from the slot.
    fn give_up_on_silent_nodes(&mut self, contacts: &Contacts, now: Instant) {
        for node in &mut self.candidates {
            let is_hopeless = match node.state {
                State::Asked(query) => contacts.prospect_of_query(query, now) == Prospect::Hopeless,
                State::ToAsk => contacts.is_backed_off(node.addr, now),
                State::Done => false,
            };
            if is_hopeless {
                node.state = State::Done;
                let loses_token = self.stage == Stage::Lookup || contacts.is_backed_off(node.addr, now);
                if loses_token && node.token.take().is_some() {
                    self.lost_holders = self.lost_holders.saturating_add(1);
                }
            }
        }
    }

    /// Moves from a finished stage to the next one. After the last stage, it queues another attempt or
    /// reports the outcome.
    pub(super) fn advance(&mut self, events: &mut VecDeque<Event>, now: Instant) {
        let may_retry = self.attempts < limits::MAINLINE_TRIES;
        // A far lookup is repeated only a few times. If the slot stays out of reach, each further get or put
        // makes a single lookup.
        let should_repeat_far_lookup = (1..limits::MAINLINE_TRIES).contains(&self.far_lookups);
        let has_answers = self.useful_answers > 0;
        if self.stage == Stage::Poll && !has_answers && !self.is_poll_repeated {
            self.is_poll_repeated = true;
            return self.begin_poll(limits::MAINLINE_POLLED_HOLDERS, now);
        }
        if self.stage == Stage::Lookup {
            self.candidates.retain(|node| node.state != State::ToAsk);
            self.looked_up_at = has_answers.then_some(now);
            self.turns_without_value = 0;
            self.lost_holders = 0;
            // If the lookup of a get has not found the latest value again, that value has expired, and the
            // next writer begins anew with a low `seq`.
            let is_conclusive_get = self.put.is_none() && has_answers && !should_repeat_far_lookup;
            if is_conclusive_get && self.verified_seq < self.latest_seq {
                self.latest_seq = None;
                self.verified_seq = None;
            }
        }
        // The number of nodes that have answered the get or stored the value, or 0 after a failure.
        let nodes = match (self.stage, &mut self.put) {
            (Stage::Lookup | Stage::Poll | Stage::Store, _) if !has_answers => 0,
            (Stage::Lookup, Some(put)) => {
                if !put.sign(&self.slot, self.latest_seq) {
                    return self.end(0, events);
                }
                self.latest_seq = Some(put.seq);
                put.is_refused = false;
                put.has_lost_race = false;
                return self.begin_stage(Stage::Store, Selection::All, now);
            }
            (Stage::Store, Some(put)) => {
                put.acknowledgements = self.useful_answers;
                self.verified_seq = self.verified_seq.max(Some(put.seq));
                // Each writer reads back from the two closest holders, so that of two concurrent writers at
                // least one sees the other's value.
                return self.begin_stage(Stage::ReadBack, Selection::Inner, now);
            }
            (Stage::ReadBack, Some(put)) if put.has_lost_race => 0,
            (Stage::ReadBack, Some(put)) => put.acknowledgements,
            _ => self.useful_answers,
        };
        if (nodes == 0 || should_repeat_far_lookup) && may_retry {
            self.stage = Stage::Queued;
        } else {
            self.end(nodes, events);
        }
    }

    /// Ends the get or put, and reports its outcome. `nodes` is for [`Outcome::nodes`].
    fn end(&mut self, nodes: u8, events: &mut VecDeque<Event>) {
        if self.put.is_some() {
            logs::debug!(
                "{nodes} nodes of the mainline DHT have stored a value, after {} lookups",
                self.attempts
            );
        }
        let has_reached_slot = self.far_lookups == 0;
        events.push_back(Event::Done(Outcome { key: self.slot.key, nodes, has_reached_slot }));
        self.stage = Stage::Idle;
        self.put = None;
        self.attempts = 0;
    }

    /// Starts a stage that asks a selection of the closest holders of each IP family.
    fn begin_stage(&mut self, stage: Stage, selection: Selection, now: Instant) {
        self.stage = stage;
        self.stage_began_at = now;
        self.sent_queries = 0;
        self.useful_answers = 0;
        // A holder that was late for a lookup may be dead, or have another token by now.
        for node in &mut self.candidates {
            match node.state {
                State::Asked(_) if stage == Stage::Store => node.token = None,
                State::Asked(_) => {}
                _ => node.state = State::Done,
            }
        }
        for is_ipv6 in [false, true] {
            let holders = self.closest(is_ipv6, &|node| node.token.is_some());
            for (rank, index) in holders.iter().enumerate() {
                if selection.includes(rank, holders.len(), is_ipv6) {
                    self.candidates[*index].state = State::ToAsk;
                }
            }
        }
    }

    /// Sends the candidate at `index` the query that the current stage needs.
    fn ask(&mut self, index: usize, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) {
        let node = &mut self.candidates[index];
        let query = match (self.stage, &self.put, &node.token) {
            _ if node.is_routing_only => Query::FindNode(self.target),
            (Stage::Store, Some(put), Some(token)) => put.query(&self.slot, token),
            // `Query::Get(seq)` asks for the value only if its sequence number is greater than `seq`. Reading
            // back wants a value with the put's own `seq`, too.
            (Stage::ReadBack, Some(put), _) => Query::Get(Some(put.seq - 1)),
            (Stage::Poll, ..) => Query::Get(self.latest_seq),
            // Only a signature shows that the value is still there, so a lookup wants it once.
            _ => Query::Get(self.verified_seq),
        };
        match contacts.ask(node.addr, &query, self.target, now, send) {
            Some(transaction) => {
                node.state = State::Asked(transaction);
                self.sent_queries += 1;
            }
            None => {
                node.state = State::Done;
                node.token = None;
            }
        }
    }

    /// Returns the indices of the closest nodes of an IP family for which `is_eligible` holds.
    ///
    /// Anybody can choose an ID next to a slot, but not one that also matches its IP address
    /// (`has_matching_id`). Many honest nodes have no matching ID either. So nodes without one may make up
    /// half of the result, and more only if too few others are known.
    fn closest(&self, is_ipv6: bool, is_eligible: &dyn Fn(&Candidate) -> bool) -> Vec<usize> {
        let mut indices = Vec::new();
        let mut matching = 0;
        let mut unmatched = 0;
        for (index, node) in self.candidates.iter().enumerate() {
            if node.addr.is_ipv6() == is_ipv6 && is_eligible(node) {
                indices.push(index);
                matching += usize::from(node.has_matching_id);
            }
        }
        indices.retain(|index| {
            if self.candidates[*index].has_matching_id {
                return true;
            }
            unmatched += 1;
            unmatched <= limits::MAINLINE_QUORUM || matching < limits::MAINLINE_QUORUM
        });
        indices.truncate(limits::MAINLINE_CLOSEST);
        indices
    }

    fn holder_count(&self) -> usize {
        self.candidates.iter().filter(|node| node.token.is_some()).count()
    }

    /// Inserts a node in order of distance. `id`, if given, is the latest ID reported for it.
    fn insert(&mut self, mut node: Candidate, id: Option<Id>) {
        if let Some(id) = id {
            node.distance = node_id::distance(id, &self.target);
            node.has_matching_id = node_id::bound_to(node.addr.ip(), id) == id;
        }
        let index = self.candidates.partition_point(|other| other.distance <= node.distance);
        self.candidates.insert(index, node);
    }
}

impl Selection {
    /// Whether the stage asks the holder of `rank`, counted from 0 for the closest, among the `holders` of
    /// its IP family.
    fn includes(self, rank: usize, holders: usize, is_ipv6: bool) -> bool {
        let (first_turn, turns) = match self {
            Selection::All => return true,
            Selection::Inner => return rank < MAINLINE_INNER_HOLDERS,
            Selection::Rotation { first_turn, turns } => (first_turn, turns),
        };
        (0..turns).any(|offset| {
            if holders <= MAINLINE_INNER_HOLDERS {
                return true;
            }
            let turn = first_turn.wrapping_add(offset);
            let round = turn / 2;
            if turn.is_multiple_of(2) {
                return rank == round % MAINLINE_INNER_HOLDERS;
            }
            // A poll of a single turn asks an outer holder only in IPv4.
            if turns == 1 && is_ipv6 {
                return false;
            }
            let outer_holders = (holders - MAINLINE_INNER_HOLDERS).min(MAINLINE_OUTER_HOLDERS);
            rank == MAINLINE_INNER_HOLDERS + round % outer_holders
        })
    }
}

impl Candidate {
    /// Returns whether this stage can expect an answer from the node.
    fn prospect(&self, contacts: &Contacts, now: Instant) -> Prospect {
        match self.state {
            State::ToAsk => contacts.prospect(self.addr, now),
            State::Asked(query) => contacts.prospect_of_query(query, now),
            State::Done => Prospect::Hopeless,
        }
    }

    /// Whether the node's answer names a node that is further from `target` than the node itself.
    fn names_further_node(&self, answer: &Answer<'_>, target: &Id) -> bool {
        answer.nodes.iter().any(|(id, _)| node_id::distance(*id, target) > self.distance)
    }
}

impl Put {
    /// Whether `item`, which was read back, is another writer's value that has won a race against this put.
    fn is_beaten_by(&self, item: Item<'_>) -> bool {
        if self.value == item.value {
            return false;
        }
        // A greater `seq` beats this put only if a node refused the put. Otherwise it is from a later writer.
        item.seq == self.seq || (item.seq > self.seq && self.is_refused)
    }

    /// Signs the value with the `seq` after `latest_seq`. Returns `false` if that overflows, or if the value
    /// is too long.
    fn sign(&mut self, slot: &Slot, latest_seq: Option<i64>) -> bool {
        // Keep the `seq` if the value is only being stored closer to its slot, so that readers do not see it
        // as new.
        let is_stored_as_latest = self.acknowledgements > 0 && latest_seq == Some(self.seq);
        let is_contested = self.has_lost_race || self.is_refused;
        if is_stored_as_latest && !is_contested {
            return true;
        }
        let Some(seq) = latest_seq.unwrap_or(0).checked_add(1) else { return false };
        if self.seq != seq || self.signature.is_empty() {
            self.seq = seq;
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
