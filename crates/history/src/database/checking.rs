//! Checks a history's database for damage. A running node may have the database open meanwhile.
//!
//! The SQLite in warren's packages has no `integrity_check`, which would not notice changed bytes of a
//! message either. So this module reads every table and index, and verifies the checksums that `schema.sql`
//! describes.

use std::path::Path;

use rusqlite::Row;
use warren_base::{hash::sha256, logs};

use super::{failure::Result, file, rows::strip_checksum};

/// Whether the database is free of damage. It writes nothing and takes no lock, so the caller has to keep the
/// node from changing the main file.
pub fn is_sound(path: &Path) -> bool {
    match scan(path) {
        Ok(is_sound) => is_sound,
        Err(failure) => {
            logs::debug!("{}", failure.explain(path));
            false
        }
    }
}

/// Reads all tables and indexes, and returns whether all checksums are valid.
fn scan(path: &Path) -> Result<bool> {
    let database = file::open_read_only(path)?;
    let mut schema_query =
        database.prepare("SELECT name, tbl_name, sql FROM sqlite_master WHERE sql NOT NULL")?;
    let mut tables_and_indexes = schema_query.query([])?;
    while let Some(schema_row) = tables_and_indexes.next()? {
        let (name, table, definition): (String, String, String) = schema_row.try_into()?;
        // SQLite uses a partial index only for a query that repeats the index's `WHERE` clause.
        let condition = definition.find(" WHERE ").map_or("", |at| &definition[at..]);
        let is_table = name == table;
        let text = if is_table {
            format!("SELECT * FROM {table} NOT INDEXED")
        } else {
            format!("SELECT 1 FROM {table} INDEXED BY {name}{condition}")
        };
        let mut statement = database.prepare(&text)?;
        let columns = ["id", "data", "record"].map(|name| statement.column_index(name).ok());
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            if !has_valid_checksums(row, columns) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Whether the checksums of a row are valid. `columns` has the indices of `id`, `data` and `record`, if the
/// table has them.
fn has_valid_checksums(row: &Row<'_>, columns: [Option<usize>; 3]) -> bool {
    let [id, data, record] = columns.map(|column| row.get_ref(column?).ok()?.as_blob().ok());

    // `id` is the SHA-256 of a message's `data`, and a `record` begins with a checksum of its own.
    data.is_none_or(|data| id == Some(&sha256(data)))
        && record.is_none_or(|record| strip_checksum(record).is_some())
}
