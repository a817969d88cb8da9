//! Looks for damage in a history's database, which a running node may have open.
//!
//! The packages' SQLite has no `integrity_check`, which would not notice changed bytes of a message either. So this reads every
//! table and index, and verifies the checksums that `schema.sql` describes.

use std::{os::unix::ffi::OsStrExt, path::Path};

use rusqlite::{Connection, OpenFlags, Result, Row, config::DbConfig};

use crate::base::{hash::sha256, logs};

/// Writes nothing, and takes no lock. The caller keeps the node from changing the main file.
pub(super) fn is_sound(path: &Path, has_log: bool) -> bool {
    scan(path, has_log).inspect_err(|e| logs::debug!("SQLite reports: {e}")).unwrap_or(false)
}

fn scan(path: &Path, has_log: bool) -> Result<bool> {
    let name: String = path.as_os_str().as_bytes().iter().map(|byte| format!("%{byte:02x}")).collect();
    // SQLite would create a missing log, unless the file is immutable.
    let uri = format!("file:{name}?vfs=unix-none&immutable={}", u8::from(!has_log));
    let database =
        Connection::open_with_flags(uri, OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI)?;
    database.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    // In this mode the log needs no shared memory.
    for pragma in ["PRAGMA locking_mode=EXCLUSIVE", "PRAGMA cell_size_check=ON"] {
        database.prepare(pragma)?.exists([])?;
    }
    let mut trees = database.prepare("SELECT name, tbl_name, sql FROM sqlite_master WHERE sql NOT NULL")?;
    let mut trees = trees.query([])?;
    while let Some(tree) = trees.next()? {
        let (name, table, sql): (String, String, String) = tree.try_into()?;
        let condition = sql.find(" WHERE ").map_or("", |at| &sql[at..]);
        let mut rows = database.prepare(&match name == table {
            true => format!("SELECT * FROM {table} NOT INDEXED"),
            false => format!("SELECT 1 FROM {table} INDEXED BY {name}{condition}"),
        })?;
        let columns = ["id", "data", "record"].map(|name| rows.column_index(name).ok());
        let mut rows = rows.query([])?;
        while let Some(row) = rows.next()? {
            if !is_whole(row, columns) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn is_whole(row: &Row<'_>, columns: [Option<usize>; 3]) -> bool {
    let [id, data, record] = columns.map(|column| row.get_ref(column?).ok()?.as_blob().ok());
    let is_sealed =
        |record: &[u8]| record.split_at_checked(4).is_some_and(|(sum, rest)| sha256(rest).starts_with(sum));
    data.is_none_or(|data| id == Some(&sha256(data))) && record.is_none_or(is_sealed)
}
