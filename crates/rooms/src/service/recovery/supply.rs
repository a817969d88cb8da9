//! Supplies history exchanges with data from the log. An exchange runs in a task of its own and cannot borrow
//! the log, so it sends an errand to the node's loop. `run_errand` starts the query that the errand needs,
//! and `supply` sends the result back.
//!
//! An errand has one of five needs. The first four are the steps of a comparison by numbers:
//!
//! - `Runs`: list this node's runs that have changed since the neighbour's checkpoint.
//! - `Wants`: choose the messages that this node wants of the runs that the neighbour has listed.
//! - `Messages`: read the messages that the neighbour wants.
//! - `Turn`: wait until the neighbour may send further messages. `values.rs` answers that.
//! - `Window`: read this node's messages in a window, for a comparison by time.

use std::{ops::Range, time::Duration};

use futures::channel::oneshot;
use libp2p::PeerId;
use warren_history::{
    Checkpoint, DataRequest, DataResponse, Found, Ledger, Link, MessageInfo, Need, News, Query, RunId,
    Undelivered, Want, Window,
    limits::{GOSSIP_SPREAD_TIME, HISTORY_SYNC_BYTES},
    numbers::{self, Interest},
};
use warren_model::{
    Room, Timestamp,
    cursor::author_of,
    dating::{Dating, Steady, millis},
    features,
    limits::CLOCK_AHEAD,
};

use super::{Recovery, news::narrow_to_news};
use crate::{limits::HISTORY_YOUNG, order::Order, service::shared::Shared};

impl Recovery {
    /// Builds the link through which an exchange with a peer sends its errands. `max_bytes` bounds the
    /// messages in a window that this node proposes: see [`Link::max_window_bytes`].
    pub(super) fn link(&self, room: &Room, peer: &PeerId, max_bytes: usize, shared: &Shared) -> Link {
        // A keeper stores a private room without its key. It cannot decrypt message numbers, so it sends no
        // request by numbers.
        let is_keeper = shared.membership.privacy().is_keeper_of(room);
        let order = if is_keeper { None } else { shared.log.logged(room).map(|state| &state.order) };
        let checkpoint = order.and_then(|order| order.ledger.checkpoint(peer));
        let request = order.map(|order| {
            // The peer's list of runs is also the receipt for this node's undelivered messages. The margin
            // allows for the time that the request travels.
            let receipts_since = order
                .ledger
                .undelivered
                .kept_since()
                .map_or(Steady::MAX, |since| since - millis(HISTORY_YOUNG));
            numbers::encode_request(
                checkpoint.unwrap_or_default(),
                wanted_since(room, order, shared).min(receipts_since),
                shared.clocks.steady(),
            )
        });
        Link {
            requests: self.errand_sender.clone(),
            request: request.unwrap_or_default(),
            has_compared_by_numbers: checkpoint.is_some(),
            began: shared.clocks.steady(),
            max_window_bytes: max_bytes,
            news: None,
        }
    }
}

/// Queries the log for an errand, or answers it at once. If the room was left or the request is malformed,
/// the errand is dropped, which ends its exchange.
pub(crate) fn run_errand(errand: DataRequest, shared: &mut Shared) -> Option<()> {
    let room = &errand.room.clone();
    let now = shared.clocks.steady();
    let ledger = &shared.log.logged(room)?.order.ledger;
    let checkpoint = Checkpoint { id: ledger.id, changes: ledger.counts.changes, ..Checkpoint::default() };
    let has_disk = shared.log.has_disk();
    let mut query = match errand.need {
        Need::Runs(ref request) => Some(numbers::decode_request(request, ledger, now)?),
        // The disk is asked only if the ledger has dropped some runs from memory (`forgotten_end > 0`), or if
        // the disk has lost messages.
        Need::Wants(ref runs)
            if has_disk && (ledger.forgotten_end > 0 || shared.log.wants_lost_messages(room)) =>
        {
            Some(Query::Runs(numbers::decode_runs(runs, now).iter().map(|run| run.id).collect()))
        }
        Need::Messages(ref wants, most) => Some(numbers::decode_wants(wants, most, now)?),
        Need::Window { window, .. } if window.has_only_values() => None,
        // A comparison by numbers leaves out the messages without a number.
        Need::Window { mut window, max_window_bytes, only_unnumbered, .. } if has_disk || only_unnumbered => {
            let since = shared.log.compared_since(room, &shared.clocks);
            if let Some(terms) = &mut window.terms {
                terms.since = terms.since.max(since);
            }
            Some(Query::Window {
                window,
                max_bytes: max_window_bytes.min(HISTORY_SYNC_BYTES),
                only_unnumbered,
            })
        }
        Need::Wants(_) | Need::Turn | Need::Window { .. } => None,
    };
    if errand.is_peer_staying
        && let Some(query) = &mut query
    {
        let lacked_from = shared.log.lacked_from(room, &errand.peer, &shared.membership);
        include_undelivered(query, &ledger.undelivered, lacked_from);
    }
    match query {
        Some(query) => shared.log.query(room, query, move |_, found, rooms| {
            supply(errand, Some(found), checkpoint, &mut rooms.shared)
        }),
        None => supply(errand, None, checkpoint, shared),
    }
    Some(())
}

/// Widens a peer's query to this node's undelivered messages, even if the peer wants none that are so old.
/// `lacked_from` is the time from which on the peer may lack this node's readings.
fn include_undelivered(query: &mut Query, undelivered: &Undelivered, lacked_from: Option<Steady>) {
    let Some(kept_since) = undelivered.kept_since().into_iter().chain(lacked_from).min() else { return };
    match query {
        Query::Changed { since, .. } => *since = kept_since.min(*since),
        Query::Messages { wants, .. } => {
            for want in wants.iter_mut().filter(|want| want.run.0 == undelivered.author) {
                want.since = want.since.min(kept_since);
            }
        }
        _ => {}
    }
}

/// Answers an errand. `found` is the result of its query, if it needed one. `checkpoint` is the ledger's
/// checkpoint at the time of that query.
fn supply(
    DataRequest { room, peer, need, news, answer, .. }: DataRequest,
    found: Option<Found>,
    checkpoint: Checkpoint,
    shared: &mut Shared,
) {
    let history = shared.log.history();
    let mut response = DataResponse { now: shared.clocks.steady(), ..DataResponse::default() };
    match need {
        Need::Turn => {}
        Need::Runs(_) => {
            response.found = found.unwrap_or_default();
            response.bytes =
                numbers::encode_runs(&response.found, checkpoint, author_of(&peer), response.now);
            response.found.runs = Vec::new();
        }
        Need::Wants(runs) => {
            // A request for news does not reach back to the lost messages.
            if let Some(found) = found
                && news.is_none()
                && shared.log.wants_lost_messages(&room)
            {
                response.found.lost = found.lost;
            }
            response.bytes =
                wants(&room, &peer, &runs, &response.found.lost, news, shared).unwrap_or_default();
        }
        Need::Messages(_, bytes) => {
            response.found = found.unwrap_or_default();
            let local = author_of(&shared.membership.local());
            let readings =
                response.found.entries.iter().filter(|entry| entry.author() == local && !entry.is_chat());
            response.first_own_reading = readings.map(|entry| entry.said.at).min();
            if let Some((first, until)) = response.found.entries.first().zip(response.found.continues_at) {
                shared
                    .exchanges
                    .on_served(peer, &Window { from: first.time, until, bytes, ..Window::default() });
            }
        }
        Need::Window { window, max_window_bytes, has_retained, only_unnumbered } => {
            response.selection = match found {
                Some(found) => {
                    history.window_from_query(&room, found, window, max_window_bytes, has_retained)
                }
                None => history.window(&room, window, max_window_bytes, has_retained),
            };
            response.selection.cost = shared.log.extent(&room).bytes;
            if !only_unnumbered && !window.has_only_values() {
                // A peer that compares by time would refuse messages from the far future, and be sent them at
                // each exchange.
                response.selection.leave_out_from(shared.clocks.hybrid().now().ahead(CLOCK_AHEAD));
            }
            // The unnumbered messages at the start of a sweep do not show whether the sweep continues.
            if has_retained || !only_unnumbered {
                shared.exchanges.on_served(peer, &response.selection.window);
            }
        }
    }
    if features::HISTORY.is_built
        && let Some(query) = response.selection.query_for_shed()
    {
        shared.log.query(&room, query, move |room, found, rooms| {
            response.selection.add_envelopes(&found.entries);
            respond(room, response, answer, &rooms.shared);
        });
    } else {
        respond(&room, response, answer, shared);
    }
}

/// Adds the keys that the peer may lack to a response, and sends it.
fn respond(room: &Room, mut response: DataResponse, answer: oneshot::Sender<DataResponse>, shared: &Shared) {
    if let Some(access) = shared.membership.private().get(room) {
        let own = author_of(&shared.membership.local());
        let entries = response.found.entries.iter().chain(response.selection.entries());
        let keys = access.lend_keys(
            &mut entries.filter_map(|entry| Some((entry.data.as_deref()?, entry.author() == own))),
        );
        response.keys = keys;
    }
    // The exchange may have ended.
    let _ = answer.send(response);
}

/// Encodes which messages this node wants of the `runs` that a neighbour has listed. `lost` are the
/// messages of those runs that the disk has lost.
fn wants(
    room: &Room,
    peer: &PeerId,
    runs: &[u8],
    lost: &[Want],
    news: Option<News>,
    shared: &Shared,
) -> Option<Vec<u8>> {
    let order = &shared.log.logged(room)?.order;
    let now = shared.clocks.steady();
    let since = wanted_since(room, order, shared);
    let budget = if news.is_some() { u64::MAX } else { shared.log.budget(room) };
    let runs = numbers::decode_runs(runs, now);
    let mut wants = numbers::wants(&runs, budget, &|run| {
        // The ordering stage knows from which number on its readers need the run, which it judges by the
        // run's first message.
        let began = Dating { at: run.began, is_exact: true, is_shown_time_trusted: false };
        let (author, run_id) = run.id;
        let needed_from_number = order.first_needed_number(&MessageInfo::first(author, run_id, began));
        Interest {
            received_messages: order.ledger.get(run.id).map(|run| &run.received_messages),
            needed_from_number,
            since,
        }
    });
    let mut after = order.ledger.checkpoint(peer).unwrap_or_default().after;
    if let Some(news) = news {
        after = Timestamp::default();
        narrow_to_news(&mut wants, news, order, now);
    }
    // An author sends a permanent member the readings that it lacks anyway, and knows which it has had.
    let is_permanent = shared.membership.is_lasting_member(room, &shared.membership.local());
    let is_known_to_peer = |id @ (author, _): RunId| {
        is_permanent && author == author_of(peer) && runs.iter().any(|run| run.id == id && run.has_readings())
    };
    let mut wants = leave_out_forgotten(wants, &order.ledger, &is_known_to_peer);
    if features::HISTORY.is_built {
        numbers::add_lost(&mut wants, lost);
    }
    Some(numbers::encode_wants(&wants, after, now))
}

/// Narrows wants to the messages above their floors, since the others could be delivered twice.
///
/// If the ledger cannot tell whether a run has arrived, its last message is still wanted, unless the run
/// `is_known_to_peer`. That message's refusal is the gap for all.
fn leave_out_forgotten(
    wants: Vec<Want>,
    ledger: &Ledger,
    is_known_to_peer: &dyn Fn(RunId) -> bool,
) -> Vec<Want> {
    let mut narrowed = Vec::new();
    for mut want in wants {
        let Range { start, end } = want.numbers;
        let floor = ledger.floor(want.run, start);
        if floor > want.since {
            let doubtful_end = if is_known_to_peer(want.run) { end } else { end.saturating_sub(1) };
            let split = ledger.end_of_forgotten(want.run).unwrap_or(doubtful_end).max(start).min(end);
            narrowed.push(Want { numbers: start..split, since: floor, ..want });
            want.numbers.start = split;
        }
        narrowed.push(want);
    }
    narrowed.retain(|want| !want.numbers.is_empty());
    narrowed
}

/// Returns the time from which on this node wants messages. Even a node that only visits the room, and wants
/// no history, allows a margin for the time that its request travels.
fn wanted_since(room: &Room, order: &Order, shared: &Shared) -> Steady {
    let wants_history = shared.log.logged(room).is_some_and(|state| state.wants_history);
    // Messages from before `horizon` are fetched only as history, or if their absence would be a loss.
    let is_chat = true;
    let age = if wants_history { shared.log.max_age(room, is_chat) } else { Duration::ZERO };
    order.listening.horizon - millis(age.max(GOSSIP_SPREAD_TIME))
}
