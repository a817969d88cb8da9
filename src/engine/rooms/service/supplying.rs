//! What the tasks of exchanges need of the history.

use std::time::Duration;

use libp2p::PeerId;

use super::{Asker, Rooms, storing::report_floor};
use crate::{
    base::model::{
        Room,
        cursor::author_of,
        dating::{Dating, Steady, millis},
    },
    engine::{
        api::outset::Sighting,
        rooms::{
            history::{
                ledger::Checkpoint,
                link::{Errand, Link, Need, Supply},
                numbers::{self, Interest},
                query::{Found, Query},
                window::Window,
            },
            limits,
            order::Order,
        },
    },
};

impl Rooms {
    /// For an exchange with a peer. `most`: see [`Link::most`].
    pub(super) fn link(&self, room: &Room, peer: &PeerId, most: usize) -> Link {
        // A keeper cannot read numbers.
        let order = self.joined.get(room).filter(|_| !self.privacy.is_kept(room)).map(|state| &state.order);
        let checkpoint = order.and_then(|order| order.ledger.checkpoint(peer));
        let request = order.map(|order| {
            numbers::encode_request(checkpoint.unwrap_or_default(), self.horizon(room, order), self.steady())
        });
        Link {
            errands: self.memory.errands.0.clone(),
            request: request.unwrap_or_default(),
            is_known: checkpoint.is_some(),
            began: self.steady(),
            most,
        }
    }

    /// Dropping an errand ends its exchange.
    pub(super) fn run_errand(&mut self, errand: Errand) -> Option<()> {
        let (room, now) = (&errand.room.clone(), self.steady());
        let ledger = &self.joined.get(room)?.order.ledger;
        let end = Checkpoint { id: ledger.id, changes: ledger.counts.changes, ..Checkpoint::default() };
        let has_disk = self.memory.store().is_some();
        let query = match errand.need {
            Need::Runs(ref request) => Some(numbers::decode_request(request, ledger, now)?),
            Need::Wants(ref runs) if has_disk && ledger.forgotten_turn > 0 => {
                Some(Query::Runs(numbers::decode_runs(runs, now).iter().map(|run| run.id).collect()))
            }
            Need::Lines(ref wants, most) => Some(numbers::decode_wants(wants, most, now)?),
            Need::Window { mut window, most, is_rest, .. } if has_disk || is_rest => {
                let since = self.memory.history.since(self.clock.time());
                window.terms.iter_mut().for_each(|terms| terms.since = terms.since.max(since));
                Some(Query::Window { window, most: most.min(limits::HISTORY_SYNC_BYTES), is_rest })
            }
            Need::Wants(_) | Need::Window { .. } => None,
        };
        match query {
            Some(query) => self.query(room, query, Asker::Exchange(Box::new(errand), end)),
            None => self.supply(errand, None, end),
        }
        Some(())
    }

    /// `found`: the answer to its query, if it had one. `end`: the ledger's checkpoint when that was asked.
    pub(super) fn supply(
        &mut self,
        Errand { room, peer, need, answer }: Errand,
        found: Option<Found>,
        end: Checkpoint,
    ) {
        let (history, mut supply) =
            (&self.memory.history, Supply { now: self.steady(), ..Supply::default() });
        match need {
            Need::Runs(_) => {
                supply.found = found.unwrap_or_default();
                supply.bytes = numbers::encode_runs(&supply.found, end, author_of(&peer), supply.now);
                supply.found.runs = Vec::new();
            }
            Need::Wants(runs) => {
                supply.bytes = self.wants(&room, &peer, &runs).unwrap_or_default();
                self.note_listed(&room, &peer, &runs);
            }
            Need::Lines(_, bytes) => {
                supply.found = found.unwrap_or_default();
                if let Some((first, until)) = supply.found.entries.first().zip(supply.found.next) {
                    self.memory
                        .exchanges
                        .on_served(peer, &Window { from: first.time, until, bytes, ..Window::default() });
                }
            }
            Need::Window { window, most, has_last, is_rest } => {
                supply.own = match found {
                    Some(found) => history.window_with(&room, found, window, most, has_last),
                    None => history.window(&room, window, most, has_last),
                };
                supply.own.cost = self.reach(&room).bytes;
                if !is_rest {
                    // A peer that goes by time would refuse them at each exchange.
                    supply.own.leave_out_after(self.clock.now().ahead(limits::CLOCK_AHEAD));
                }
                self.memory.exchanges.on_served(peer, &supply.own.window);
            }
        }
        // The exchange may have ended.
        let _ = answer.try_send(supply);
    }

    /// Bytes of a room's messages that this node would keep.
    pub(super) fn budget(&self, room: &Room) -> u64 {
        self.memory
            .store()
            .and_then(|store| store.bytes)
            .unwrap_or_else(|| self.memory.history.budget(room) as u64)
    }

    fn wants(&self, room: &Room, peer: &PeerId, runs: &[u8]) -> Option<Vec<u8>> {
        let (order, now) = (&self.joined.get(room)?.order, self.steady());
        let horizon = self.horizon(room, order);
        let mut wants = numbers::wants(&numbers::decode_runs(runs, now), self.budget(room), &|run| {
            let said = Dating { at: run.began, is_exact: true, is_dated: false };
            // What the ledger has forgotten must not come twice.
            let forgotten = Some(order.listening.forgotten).filter(|forgotten| run.began <= *forgotten);
            let since =
                forgotten.map_or(horizon, |forgotten| horizon.max(forgotten + millis(limits::SPREADING)));
            let needed = order.needed(&Sighting::first(run.id.0, run.id.1, said));
            Interest { had: order.ledger.get(run.id).map(|run| &run.had), needed, since }
        });
        for want in &mut wants {
            let floor = order.ledger.floor(want.run, want.numbers.start);
            if floor > want.since {
                want.since = floor;
                report_floor(room);
            }
        }
        Some(numbers::encode_wants(&wants, order.ledger.checkpoint(peer).unwrap_or_default().after, now))
    }

    /// Since when lines are wanted. A request takes some time, which the peer cannot count.
    fn horizon(&self, room: &Room, order: &Order) -> Steady {
        let has_history = self.joined.get(room).is_some_and(|state| state.has_history);
        let age = if has_history { self.memory.age(room, true) } else { Duration::ZERO };
        order.listening.horizon - millis(age.max(limits::SPREADING))
    }
}
