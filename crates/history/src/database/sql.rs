//! A thin layer over rusqlite that runs statements from the connection's cache.

use std::cell::Cell;

use rusqlite::{Connection, Row, ToSql, types::FromSql};

use super::failure::{Failure, Result};

pub(super) type Values<'a> = &'a [&'a dyn ToSql];

/// A connection, and whether its statements have changed a row.
pub(super) struct Sql<'a> {
    connection: &'a Connection,
    has_changed: Cell<bool>,
}

impl<'a> Sql<'a> {
    pub(super) fn new(connection: &'a Connection) -> Self {
        Sql { connection, has_changed: Cell::new(false) }
    }

    /// Runs a statement, and calls `visit` for each row until it returns `false`. `visit` may run other
    /// statements.
    pub(super) fn each(
        &self,
        text: &'static str,
        values: Values<'_>,
        visit: &mut dyn FnMut(&Row<'_>) -> Result<bool>,
    ) -> Result<()> {
        let mut statement = self.connection.prepare_cached(text)?;
        let mut rows = statement.query(values)?;
        while let Some(row) = rows.next()?
            && visit(row)?
        {}
        drop(rows);
        #[cfg(test)]
        super::tests::count_steps(&statement);
        Ok(())
    }

    /// Returns the first row, converted by `read`.
    pub(super) fn first<T>(
        &self,
        text: &'static str,
        values: Values<'_>,
        read: impl Fn(&Row<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        let mut first = None;
        self.each(text, values, &mut |row| {
            first = Some(read(row)?);
            Ok(false)
        })?;
        Ok(first)
    }

    /// Returns the first column of the first row.
    pub(super) fn number(&self, text: &'static str, values: Values<'_>) -> Result<Option<i64>> {
        self.first(text, values, |row| value_of(row, 0))
    }

    /// Returns up to `max_rows` rows, which consist of numbers. `max_rows` has to be at least 1.
    pub(super) fn numbers<const N: usize>(
        &self,
        text: &'static str,
        values: Values<'_>,
        max_rows: usize,
    ) -> Result<Vec<[i64; N]>> {
        let mut rows = Vec::new();
        self.each(text, values, &mut |row| {
            rows.push(numbers_of(row)?);
            Ok(rows.len() < max_rows)
        })?;
        Ok(rows)
    }

    /// Runs an insertion, update or deletion. Returns whether it has affected a row.
    pub(super) fn change(&self, text: &'static str, values: Values<'_>) -> Result<bool> {
        self.each(text, values, &mut |_| Ok(true))?;
        let has_changed = self.connection.changes() > 0;
        self.has_changed.set(self.has_changed.get() || has_changed);
        Ok(has_changed)
    }

    /// Whether any call of [`Self::change`] has affected a row.
    pub(super) fn has_changed(&self) -> bool {
        self.has_changed.get()
    }

    /// Runs statements that return no rows.
    pub(super) fn batch(&self, text: &str) -> Result<()> {
        Ok(self.connection.execute_batch(text)?)
    }

    /// Runs a pragma to completion. Returns the number in its last row, or 0.
    pub(super) fn pragma(&self, text: &str) -> Result<u64> {
        let mut statement = self.connection.prepare(&format!("PRAGMA {text}"))?;
        let mut rows = statement.query(&[] as Values<'_>)?;
        let mut number = 0_i64;
        while let Some(row) = rows.next()? {
            number = value_of(row, 0).unwrap_or_default();
        }
        Ok(number as u64)
    }
}

/// Reads one column of a row. Use this instead of `Row::get`, which puts the column's name into its error, and
/// panics if damage to the schema has made that name invalid UTF-8.
pub(super) fn value_of<T: FromSql>(row: &Row<'_>, column: usize) -> Result<T> {
    T::column_result(row.get_ref(column)?).map_err(|_| Failure::Damaged)
}

/// Reads the first `N` columns of a row as numbers.
pub(super) fn numbers_of<const N: usize>(row: &Row<'_>) -> Result<[i64; N]> {
    let mut numbers = [0; N];
    for (column, number) in numbers.iter_mut().enumerate() {
        *number = value_of(row, column)?;
    }
    Ok(numbers)
}
