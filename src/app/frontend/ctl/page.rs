//! `warren page`.

use super::{CtlError, connect, invitation, print};
use crate::{
    app::{
        cli::Page,
        frontend::{
            json::{Object, Reading},
            peer_page::PeerPage,
        },
    },
    base::{files::durable, model::Role, standard_streams::print_error},
};

/// Prints the client for browsers, with the node's addresses and an invitation.
pub(crate) fn print_page(args: Page) -> Result<(), CtlError> {
    let room = args.room.as_deref().map(crate::base::model::Room::read).transpose()?;
    let page = PeerPage::load().map_err(CtlError::Failed)?;
    let mut client = connect(args.control)?;
    let status = client.ask(&Object::command("status"))?.value;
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
    let answer = invitation(&mut client, room, role, None)?.value;
    print(page.configured(&addrs, Some(answer.text("invitation"))).trim_end())?;
    super::show_code_if_new(&mut client, role, &answer)?;
    // The output is usually a file, perhaps on a stick that is pulled next.
    durable::sync(std::io::stdout()).map_err(CtlError::Stdio)
}
