//! Removes the damaged rows that queries have met. A row that stayed would cause its fault again after each
//! start, and keep `warren backup` from replacing an earlier backup.

use std::io;

use super::{
    Database, Writer,
    failure::{Failure, Result},
    repairing::Removal,
    rows::DamagedRow,
};

impl Database {
    /// Removes the noted rows in a transaction of its own.
    pub(super) fn remove_damaged_rows(&mut self) -> io::Result<()> {
        let rows = self.metadata.damaged_rows.take();
        if rows.is_empty() {
            return Ok(());
        }
        self.change(|writer| writer.remove_damaged(rows))?;
        self.commit_transaction(self.metadata.globals.steady)
    }
}

impl Writer<'_> {
    pub(super) fn remove_damaged(&mut self, rows: Vec<DamagedRow>) -> Result<()> {
        rows.into_iter().try_for_each(|row| self.remove_damaged_row(row))
    }

    /// Removes a row as a loss, unless it has expired or was replaced since it was noted.
    fn remove_damaged_row(&mut self, row: DamagedRow) -> Result<()> {
        match row {
            DamagedRow::Message { room, seq } => {
                let text = "SELECT * FROM messages WHERE seq = ?";
                if self.sql.first(text, &[&seq], |row| Ok(self.view().is_damaged(row)))? == Some(true) {
                    self.remove(room, &[[seq]], Removal::Damage)?;
                }
                Ok(())
            }
            DamagedRow::Retained { room, subject } => {
                let text = "SELECT * FROM retained WHERE room = ? AND subject = ?";
                if self.sql.first(text, &[&room, &subject], |row| Ok(self.view().is_damaged(row)))?
                    == Some(true)
                {
                    self.release(room, subject)?;
                    let now = self.metadata.globals.steady;
                    self.metadata.tally_mut(room).losses.on_value_lost(subject, now);
                }
                Ok(())
            }
            DamagedRow::Other => Err(Failure::Damaged),
        }
    }
}
