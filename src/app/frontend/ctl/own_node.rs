//! Connects to a running node, or else has a temporary node started for the command.
//!
//! The caller supplies the function that starts the node (see `program::clients`), so the clients do not
//! depend on how a node is run.

use std::os::unix::net::UnixStream;

use libp2p::Multiaddr;

use super::{CtlError, client::ControlClient, existing_sockets};
use crate::app::frontend::json::Object;

/// The settings of the temporary node that a command starts if none is running.
#[derive(Debug)]
pub(crate) struct OwnNode {
    /// The addresses of peers to connect to. A node that is running already is asked to dial them too.
    pub bootstrap: Vec<Multiaddr>,
    /// The path of the key file. Without it or `is_user`, the node gets a temporary key.
    pub identity: Option<String>,
    /// Whether the node uses the key in the user's state directory.
    pub is_user: bool,
}

/// A function that starts a node, and returns a control connection to it.
pub(super) type Start<'a> = &'a dyn Fn(OwnNode) -> Result<UnixStream, String>;

/// Connects to the running node, or else starts a temporary one. With `own.identity` it always starts one.
/// `control` is the socket's path if the user has set it explicitly, and a failure to connect there is an
/// error. Also returns whether the node is temporary.
pub(super) fn open(
    control: Option<String>,
    own: OwnNode,
    start: Start<'_>,
) -> Result<(ControlClient, bool), CtlError> {
    let may_use_running = own.identity.is_none();
    let bootstrap = own.bootstrap.clone();
    let running = || if may_use_running { connect_to_running(control.clone(), &bootstrap) } else { Ok(None) };
    if let Some(client) = running()? {
        return Ok((client, false));
    }
    started_or_running(start(own), running)
}

/// Returns a client of the temporary node, and `true`. If that node has failed to start, tries `running` once
/// more: a node that was just starting may have taken the key, and has its socket by now.
pub(super) fn started_or_running(
    started: Result<UnixStream, String>,
    running: impl FnOnce() -> Result<Option<ControlClient>, CtlError>,
) -> Result<(ControlClient, bool), CtlError> {
    match started {
        Ok(stream) => Ok((ControlClient::new(stream), true)),
        Err(why) => running()?.map(|client| (client, false)).ok_or(CtlError::Start(why)),
    }
}

/// Connects to the running node, if there is one, and has it dial `bootstrap`.
fn connect_to_running(
    control: Option<String>,
    bootstrap: &[Multiaddr],
) -> Result<Option<ControlClient>, CtlError> {
    let is_socket_explicit = control.is_some();
    for path in existing_sockets(control)? {
        match ControlClient::connect(path) {
            Ok(mut client) => {
                for peer in bootstrap {
                    client.ask(&Object::command("connect").show("addr", peer))?;
                }
                return Ok(Some(client));
            }
            Err(e) if is_socket_explicit => return Err(e),
            // A dead node left this socket behind.
            Err(_) => {}
        }
    }
    Ok(None)
}
