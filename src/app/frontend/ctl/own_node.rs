//! The node that a command starts for itself if none runs.

use std::os::unix::net::UnixStream;

use libp2p::Multiaddr;

use super::{CtlError, client::ControlClient, existing_sockets};
use crate::app::frontend::json::Object;

/// The node that a command needs if none runs.
#[derive(Debug)]
pub struct OwnNode {
    pub bootstrap: Vec<Multiaddr>,
    /// Its key file; otherwise it has a temporary key.
    pub identity: Option<String>,
    /// It has the key in the user's state directory instead.
    pub is_user: bool,
}

/// Starts a node, and returns the client's end of a control connection with it.
pub(super) type Start<'a> = &'a dyn Fn(OwnNode) -> Result<UnixStream, String>;

/// A connection with the node that runs, or else with one of this process, and whether it is that.
pub(super) fn open(
    control: Option<String>,
    own: OwnNode,
    start: Start<'_>,
) -> Result<(ControlClient, bool), CtlError> {
    if own.identity.is_none() {
        let is_named = control.is_some();
        for path in existing_sockets(control)? {
            match ControlClient::connect(path) {
                Ok(mut client) => {
                    for peer in &own.bootstrap {
                        client.ask(&Object::command("connect").show("addr", peer))?;
                    }
                    return Ok((client, false));
                }
                Err(e) if is_named => return Err(e),
                // A dead node left it.
                Err(_) => {}
            }
        }
    }
    let stream = start(own).map_err(CtlError::Start)?;
    Ok((ControlClient::new(stream), true))
}
