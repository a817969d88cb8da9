//! Parses the rules that say which peers may send files to this node, up to what size, and into which
//! directory.

use warren_model::{
    features,
    grantee::{Grantee, rule_parts},
    spelling,
};

use super::{ConfigError, at_most};
use crate::{files::expanded, limits::FILE_BYTES};

/// Maximum number of rules in each of `--accept-files` and `--allow-files`. Each file that a peer offers is
/// compared with all of them.
const FILE_RULES: usize = 256;

/// A rule for incoming files. Written as `[SIZE from] GRANTEE [to DIR]`, for example `100M from room family
/// to /srv/inbox`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileRule {
    /// Who may send: one peer, or the members of a private room.
    pub from: Grantee,
    /// The maximum size of a file.
    pub most_bytes: u64,
    /// The absolute path of the target directory. `None` means `files` in the state directory.
    pub dir: Option<String>,
    /// Whether files are accepted without asking the user.
    pub is_automatic: bool,
}

/// Parses `--accept-files` and `--allow-files`, in this order. The first rule that matches an offer applies.
pub fn rules(accept: &[String], allow: &[String]) -> Result<Vec<FileRule>, ConfigError> {
    let mut rules = Vec::new();
    if features::TRANSFERS.is_built {
        for (option, values, is_automatic) in [("accept-files", accept, true), ("allow-files", allow, false)]
        {
            at_most(option, values.len(), FILE_RULES)?;
            for value in values {
                let rule = rule(value, is_automatic);
                rules.push(rule.ok_or_else(|| ConfigError::FileRule { option, value: value.clone() })?);
            }
        }
    }
    Ok(rules)
}

/// Parses one rule. Returns `None` if it is malformed, or if its directory is not absolute.
fn rule(value: &str, is_automatic: bool) -> Option<FileRule> {
    let (size, from, dir) = rule_parts(value);
    let most_bytes = match size {
        "" => FILE_BYTES,
        // The 0 means that there is no default unit, so `100M` is accepted and `100` is not.
        size => spelling::size(size, 0)?.min(FILE_BYTES),
    };
    let dir = dir.map(expanded);
    if dir.as_ref().is_some_and(|dir| !dir.starts_with('/')) {
        return None;
    }
    Some(FileRule { from: from.parse().ok()?, most_bytes, dir, is_automatic })
}
