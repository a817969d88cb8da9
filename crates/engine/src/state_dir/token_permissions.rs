//! Decides which permissions the access token of the node's web page has.
//!
//! A token issued by version 0.2 could neither grant permissions nor read files, and one of 0.3 could not
//! change messages. An upgrade must not widen that. A token does not show which version issued it, so the
//! first start after the upgrade decides by the state files that exist, and stores the result in a file
//! beside the token:
//!
//! ```text
//! warren token rights 1
//! limited                  or: all, editing
//! ```

use std::path::PathBuf;

use warren_base::{
    faults::{FaultList, Kind, faults},
    store,
};

use crate::{files, limits, logs, settings::Kept};

/// The permissions of a token. Each level includes the ones before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TokenPermissions {
    /// The permissions of version 0.2.
    Limited,
    /// The permissions of version 0.3: the token can also pair, grant permissions and download files.
    Granting,
    /// The token can also edit and delete the node's messages.
    Editing,
}

impl TokenPermissions {
    fn text(self) -> &'static [u8] {
        match self {
            Self::Limited => b"warren token rights 1\nlimited\n",
            Self::Granting => b"warren token rights 1\nall\n",
            Self::Editing => b"warren token rights 1\nediting\n",
        }
    }
}

/// Files that version 0.2 did not write. If one exists, the token has already had the permissions of 0.3.
const FILES_SINCE_0_3: [&str; 5] =
    ["contacts", "remembered", "private-rooms.names", "history.typed", "mqtt-sessions"];

/// Stores the token's permissions unless they are stored already, and reports a damaged file. This must run
/// before the node writes any other file, which `load` could mistake for a trace of version 0.3. `kept` has
/// the paths of the state files. `has_page` is whether the node serves the page, and so will create a missing
/// token.
pub(super) fn store_if_missing(kept: &Kept, has_page: bool, faults: &FaultList) {
    let needs_write =
        if store::exists(&kept.web_token) { !store::exists(&permissions_file(kept)) } else { has_page };
    if needs_write && let Err(e) = files::write_atomically(&permissions_file(kept), load(kept).text()) {
        logs::info!(
            "'{}' cannot be written: {e}; the next start tries again",
            permissions_file(kept).display()
        );
    }
    // A file in the format of a later version does not count as damaged.
    let is_damaged = |bytes: Vec<u8>| bytes != load(kept).text() && !store::is_later_version(&bytes);
    if has_page
        && !needs_write
        && store::read(&permissions_file(kept), limits::WEB_TOKEN_FILE_BYTES).is_ok_and(is_damaged)
    {
        let message = format!(
            "'{}' is damaged, so the node's page has the fewest permissions; delete '{}', and restart the node",
            permissions_file(kept).display(),
            kept.web_token.display()
        );
        faults!(faults, Kind::Damaged).begin(&permissions_file(kept).display(), message);
    }
}

/// Returns the permissions of the existing token, or of the one that the node will create. `kept` has the
/// paths of the node's state files.
pub fn load(kept: &Kept) -> TokenPermissions {
    if !store::exists(&kept.web_token) {
        return TokenPermissions::Editing;
    }
    if !store::exists(&permissions_file(kept)) {
        let has_run_since_0_3 = FILES_SINCE_0_3.iter().any(|name| store::exists(&kept.named(name)));
        return if has_run_since_0_3 { TokenPermissions::Granting } else { TokenPermissions::Limited };
    }
    // A file that cannot be read gives the fewest permissions.
    let bytes = store::read(&permissions_file(kept), limits::WEB_TOKEN_FILE_BYTES).unwrap_or_default();
    let mut wider = [TokenPermissions::Granting, TokenPermissions::Editing].into_iter();
    wider.find(|permissions| bytes == permissions.text()).unwrap_or(TokenPermissions::Limited)
}

/// Returns the path of the file that stores the token's permissions.
fn permissions_file(kept: &Kept) -> PathBuf {
    store::with_suffix(&kept.web_token, ".rights")
}
