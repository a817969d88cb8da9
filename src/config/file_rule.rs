//! Which peers may send files, how large, and where to.

use super::{ConfigError, Grantee, at_most, keep::quantity};
use crate::{features, limits};

/// Written as `[SIZE] from GRANTEE [to DIR]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileRule {
    pub from: Grantee,
    /// The size of the largest file.
    pub most_bytes: u64,
    /// An absolute path. `None`: `files` in the state directory.
    pub dir: Option<String>,
    /// No user has to accept the file.
    pub is_automatic: bool,
}

/// From `--accept-files` and `--allow-files`, in this order: the first rule that fits an offer applies.
pub(super) fn rules(accept: &[String], allow: &[String]) -> Result<Vec<FileRule>, ConfigError> {
    let mut rules = Vec::new();
    if features::TRANSFERS.is_built {
        for (option, values, is_automatic) in [("accept-files", accept, true), ("allow-files", allow, false)]
        {
            at_most(option, values.len(), limits::FILE_RULES)?;
            for value in values {
                let rule = rule(value, is_automatic);
                rules.push(rule.ok_or_else(|| ConfigError::FileRule { option, value: value.clone() })?);
            }
        }
    }
    Ok(rules)
}

fn rule(value: &str, is_automatic: bool) -> Option<FileRule> {
    let (size, rest) = value.split_once("from ")?;
    let most_bytes = match size.trim() {
        "" => limits::FILE_BYTES,
        size => quantity(size, &[('K', 1 << 10), ('M', 1 << 20), ('G', 1 << 30)])?.min(limits::FILE_BYTES),
    };
    let (from, dir) =
        rest.split_once(" to /").map_or((rest, None), |(from, dir)| (from, Some(format!("/{dir}"))));
    Some(FileRule { from: from.parse().ok()?, most_bytes, dir, is_automatic })
}
