//! What the token of the node's page allows. A token that was handed out under 0.2 could neither grant rights nor read files,
//! and an upgrade must not change that. Tokens do not show their age, so the first start decides, and stores the result:
//!
//! ```text
//! warren token rights 1
//! limited                  or: all
//! ```

use std::path::PathBuf;

use crate::{
    base::{files, logs, store},
    engine::{limits, settings::Kept},
};

const ALL: &str = "warren token rights 1\nall\n";
const LIMITED: &str = "warren token rights 1\nlimited\n";

/// Files that 0.2 did not write. Beside one of them, the token has had all rights already.
const LATER_FILES: [&str; 5] =
    ["contacts", "remembered", "private-rooms.names", "history.typed", "mqtt-sessions"];

/// Stores the decision, before the node writes any other file. `has_page`: the node will make a token if it has none.
pub(super) fn settle(kept: &Kept, has_page: bool) {
    let is_due = if store::exists(&kept.web_token) { !store::exists(&path(kept)) } else { has_page };
    if is_due {
        let text = if is_limited(kept) { LIMITED } else { ALL };
        if let Err(e) = files::write_atomically(&path(kept), text.as_bytes()) {
            logs::info!("'{}' cannot be written: {e}; the next start tries again", path(kept).display());
        }
    }
}

/// Whether there is a token that has only the rights of 0.2.
pub(crate) fn is_limited(kept: &Kept) -> bool {
    store::exists(&kept.web_token)
        && match store::exists(&path(kept)) {
            true => !store::read(&path(kept), limits::WEB_TOKEN_FILE_BYTES)
                .is_ok_and(|bytes| bytes == ALL.as_bytes()),
            false => !LATER_FILES.iter().any(|name| store::exists(&kept.named(name))),
        }
}

fn path(kept: &Kept) -> PathBuf {
    store::with_suffix(&kept.web_token, ".rights")
}
