//! Warns of a new `--keep` that deletes most of a history, as when `6m` was meant as six months.
//!
//! `--keep` is the age at which messages expire. The database's metadata has the `--keep` of the previous
//! start.

use std::path::Path;

use warren_model::{DiskKeep, Timestamp};

use super::{books::Metadata, file, rows::time_column, sql::Sql};

/// Returns the warning that a start with these options would give. It changes no file, and also works beside
/// a running node.
pub fn check_keep(dir: &Path, keep: DiskKeep, now: Timestamp) -> Option<String> {
    let path = dir.join(file::NAME);
    let connection = file::open_read_only(&path).ok()?;
    let sql = Sql::new(&connection);
    warning(&sql, &Metadata::load(&sql, keep, &path).ok()?, &path, now)
}

/// Returns a warning if the age limit was shortened, and more than half of the messages exceed it. The count
/// goes by the messages' timestamps and not by their arrival times, on which the database has no index.
pub(super) fn warning(sql: &Sql<'_>, metadata: &Metadata, path: &Path, now: Timestamp) -> Option<String> {
    if !metadata.is_age_limit_lowered {
        return None;
    }
    let text = "SELECT count(*) FROM messages INDEXED BY by_time WHERE time < ?";
    let old = sql.number(text, &[&time_column(now.back(metadata.age_limit()))]).ok()??;
    let all = metadata.message_count();
    let name = path.display();
    let seconds = metadata.age_limit().as_secs();
    let deleted = format!("{old} of the {all} messages in '{name}'");
    let remedy = "if you did not mean that, give a longer time, as 180d";
    (old > all / 2).then(|| {
        format!("--keep is now {seconds} seconds, which deletes {deleted} soon after a start; {remedy}")
    })
}
