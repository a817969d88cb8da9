//! Makes room at the bound: the largest room drops the oldest messages of its largest share, so a flooder evicts nobody else.

use super::{
    Work,
    failure::{Failure, Result},
    limits,
    rows::{RoomId, cost_of},
    walk::Direction,
};
use crate::{base::model::dating::Steady, engine::rooms::history::limits::HISTORY_EVICTED};

impl Work<'_> {
    /// Makes room for a row with so much data.
    pub(super) fn make_room(&mut self, data: usize) -> Result<()> {
        while !self.space.reserve(&self.sql, data)? {
            if self.books.all().any(|(_, tally)| tally.has_queue) && self.space.stretch_for_queue() {
                continue;
            }
            // With so little space, each message would push out one that was just acknowledged.
            let is_cramped = self.space.ceiling < self.space.least;
            let has_evicted = !is_cramped && self.evict(limits::EVICTED_ROWS.min(self.space.step_rows()))?;
            if !has_evicted && !self.space.stretch() {
                return Err(if self.space.is_disk_short { Failure::DiskFull } else { Failure::BoundReached });
            }
        }
        Ok(())
    }

    /// Removes what is worth least, and no more than `most` messages that are wanted. Returns `false` if nothing can go.
    pub(super) fn evict(&mut self, most: usize) -> Result<bool> {
        if self.remove_unwanted()? || self.prune_runs(Steady::MIN)? {
            return Ok(true);
        }
        let rooms = self.books.all().filter(|(_, tally)| tally.total.count > 0);
        let Some((room, _)) = rooms.max_by_key(|(_, tally)| tally.total.cost) else { return Ok(false) };
        let victims = self.victims(room, most)?;
        self.remove(room, &victims, true)?;
        Ok(!victims.is_empty())
    }

    fn victims(&self, room: RoomId, most: usize) -> Result<Vec<[i64; 1]>> {
        let (tally, shares) = (self.books.tally(room), self.books.largest_shares(&self.sql, room, 2)?);
        let (Some(largest), mut victims) = (shares.first(), Vec::new()) else { return Ok(Vec::new()) };
        // In a crowd of authors with a message or two, the largest share is no flooder's. The oldest of the crowd go.
        if largest.cost < tally.total.cost / HISTORY_EVICTED as i64 {
            let (mean, mut seen) = (tally.total.cost / tally.shares.max(1) as i64, 0);
            self.view().walk_kinds(room, 0, i64::MIN, Direction::Forward, &mut |mark| {
                let share = self.sql.number("SELECT share FROM messages WHERE seq = ?", &[&mark.seq])?;
                if self.books.share(&self.sql, room, share.unwrap_or_default())?.cost >= mean / 2 {
                    victims.push([mark.seq]);
                }
                seen += 1;
                Ok(seen < most)
            })?;
        }
        if victims.is_empty() {
            // Equal shares take turns, a small part at a time.
            let mut excess = (largest.cost - shares.get(1).map_or(0, |second| second.cost))
                .max(largest.cost / HISTORY_EVICTED as i64);
            let text = "SELECT seq, ifnull(size, 0) FROM messages INDEXED BY by_share WHERE room = ? AND share = ? ORDER BY time";
            self.sql.each(text, &[&room, &largest.id], &mut |row| {
                victims.push([row.get(0)?]);
                excess -= cost_of(row.get(1)?);
                Ok(excess > 0 && victims.len() < most)
            })?;
        }
        Ok(victims)
    }
}
