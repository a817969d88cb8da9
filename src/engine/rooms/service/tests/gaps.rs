//! Judges each gap when a follower reads it, since at the end of a story nothing tells who had the lines then.

use std::time::{Duration, Instant};

use super::{
    network::{FAST, Link, Machine, State, room},
    oracle::{Lines, remembered_if},
};
use crate::{
    base::model::{cursor::Author, dating::millis, spans::Span},
    engine::rooms::history::Entry,
};

/// The wait that the manual states.
const WAIT: Duration = Duration::from_secs(20);

/// Within this time two machines connect, and one fetches what the other has.
const FETCH: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Gaps {
    /// For each link, when it was last cut or slow, or had an end that did not run.
    disturbed: Vec<Instant>,
    /// Each with the machine whose follower was told of it, while no neighbour could have sent it.
    out_of_reach: Vec<(usize, (usize, usize))>,
    wrong: Option<String>,
}

impl Gaps {
    pub(super) fn on_tick(&mut self, machines: &mut [Machine], links: &[Link], now: Instant) {
        self.disturbed.resize(links.len(), now);
        for (link, disturbed) in links.iter().zip(&mut self.disturbed) {
            let are_running = link.ends.iter().all(|end| machines[*end].state == State::Running);
            if link.cuts > 0 || link.rate < FAST || !are_running {
                *disturbed = now;
            }
        }
        for at in 0..machines.len() {
            for gap in std::mem::take(&mut machines[at].follower.new_gaps) {
                self.judge(at, gap, machines, links, now);
            }
        }
    }

    pub(super) fn verdict(&self) -> Result<(), String> {
        self.wrong.clone().map_or(Ok(()), Err)
    }

    /// The lines that a machine was right to give up.
    pub(super) fn out_of_reach(&self, at: usize) -> Lines {
        self.out_of_reach.iter().filter(|(other, _)| *other == at).map(|(_, line)| *line).collect()
    }

    fn judge(
        &mut self,
        at: usize,
        (author, span): (Author, Span),
        machines: &[Machine],
        links: &[Link],
        now: Instant,
    ) {
        let Some(state) = machines[at].node.rooms.log().logged(&room()) else { return };
        // A node that has had a line and has evicted it need not wait.
        let is_given_up = |entry: &Entry| {
            entry.run() == (author, span.first.run)
                && span.numbers().contains(&entry.place.number)
                && !state.order.ledger.has(author, entry.place)
        };
        for (other, holder) in machines.iter().enumerate().filter(|(_, holder)| holder.state != State::Ended)
        {
            let link = links.iter().position(|link| link.ends == [at.min(other), at.max(other)]);
            let is_near = link.is_some_and(|link| self.disturbed[link] + FETCH <= now);
            let since = holder.node.rooms.clocks().steady() - millis(FETCH);
            let settled = remembered_if(holder, &|entry| is_given_up(entry) && entry.arrived <= since);
            for line in remembered_if(holder, &is_given_up) {
                let said = machines[line.0].speaker.times.get(line.1);
                let why = if said.is_none_or(|said| now < *said + WAIT) {
                    "before the wait is over"
                } else if is_near && settled.contains(&line) {
                    "although it can ask that member"
                } else {
                    self.out_of_reach.push((at, line));
                    continue;
                };
                self.wrong.get_or_insert(format!("{at} gives up line {line:?}, which {other} has, {why}"));
            }
        }
    }
}
