//! What the token of the node's page allows. A token that was handed out under 0.2 could neither grant rights nor read files,
//! and one of 0.3 could not change messages. An upgrade must not widen that. Tokens do not show their age, so the first start
//! decides, and stores the result:
//!
//! ```text
//! warren token rights 1
//! limited                  or: all, editing
//! ```

use std::path::PathBuf;

use crate::{
    base::{
        faults::{FaultList, Kind, faults},
        files, logs, store,
    },
    engine::{limits, settings::Kept},
};

/// Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenRights {
    /// Those of 0.2.
    Limited,
    /// Those of 0.3: it also pairs, grants rights and downloads files.
    Granting,
    /// It also edits and deletes the node's messages.
    Editing,
}

impl TokenRights {
    fn text(self) -> &'static [u8] {
        match self {
            Self::Limited => b"warren token rights 1\nlimited\n",
            Self::Granting => b"warren token rights 1\nall\n",
            Self::Editing => b"warren token rights 1\nediting\n",
        }
    }
}

/// Files that 0.2 did not write. Beside one of them, the token has had the rights of 0.3 already.
const LATER_FILES: [&str; 5] =
    ["contacts", "remembered", "private-rooms.names", "history.typed", "mqtt-sessions"];

/// Stores the decision, before the node writes any other file. `has_page`: the node will make a token if it has none.
pub(super) fn settle(kept: &Kept, has_page: bool, faults: &FaultList) {
    let is_due = if store::exists(&kept.web_token) { !store::exists(&path(kept)) } else { has_page };
    if is_due && let Err(e) = files::write_atomically(&path(kept), of(kept).text()) {
        logs::info!("'{}' cannot be written: {e}; the next start tries again", path(kept).display());
    }
    let is_damaged = |bytes: Vec<u8>| bytes != of(kept).text() && !store::is_later(&bytes);
    if has_page && !is_due && store::read(&path(kept), limits::WEB_TOKEN_FILE_BYTES).is_ok_and(is_damaged) {
        let message = format!(
            "'{}' is damaged, so the node's page has the fewest rights; delete '{}', and restart the node",
            path(kept).display(),
            kept.web_token.display()
        );
        faults!(faults, Kind::Damaged).begin(&path(kept).display(), message);
    }
}

/// The rights of the token, or of the one that the node will make.
pub(crate) fn of(kept: &Kept) -> TokenRights {
    if !store::exists(&kept.web_token) {
        return TokenRights::Editing;
    }
    if !store::exists(&path(kept)) {
        let is_later = LATER_FILES.iter().any(|name| store::exists(&kept.named(name)));
        return if is_later { TokenRights::Granting } else { TokenRights::Limited };
    }
    // A file that cannot be read gives the fewest rights.
    let bytes = store::read(&path(kept), limits::WEB_TOKEN_FILE_BYTES).unwrap_or_default();
    let mut wider = [TokenRights::Granting, TokenRights::Editing].into_iter();
    wider.find(|rights| bytes == rights.text()).unwrap_or(TokenRights::Limited)
}

fn path(kept: &Kept) -> PathBuf {
    store::with_suffix(&kept.web_token, ".rights")
}
