//! `warren page`.

use super::{CtlError, connect, print};
use crate::{
    api::current::Command,
    cli,
    face::{json::Reading, peer_page::PeerPage},
    model::Role,
    standard_streams::print_error,
};

/// Prints the client for browsers, with the node's addresses and an invitation.
///
/// # Errors
/// See [`CtlError`].
pub fn page(args: cli::Page) -> Result<(), CtlError> {
    let room = args.room.map(|room| room.parse()).transpose()?;
    let page = PeerPage::load().map_err(CtlError::Failed)?;
    let mut client = connect(args.control)?;
    let status = client.ask(&Command::Status)?.value;
    let addrs = status.texts("browsers");
    if addrs.is_empty() {
        return Err(CtlError::Failed(
            "the node has no address that a browser can dial; see 'warren ctl status'".into(),
        ));
    }
    if !addrs.iter().any(|addr| addr.contains("/webtransport")) {
        print_error(
            "the node offers no WebTransport, so this page cannot connect from a saved file; see 'warren ctl status'",
        );
    }
    let role = args.private.then_some(Role::Member);
    let answer = client.ask(&Command::Invite { room, role })?.value;
    print(page.configured(&addrs, Some(answer.text("invitation"))).trim_end())
}
