//! Asks the user whether the node may use BitTorrent's mainline DHT to find peers in other networks.
//!
//! Commands such as `invite`, `join`, `pair` and `up` ask when they need it. The node stores the answer.

use std::io::{self, IsTerminal};

use super::{CtlError, client::ControlClient, is_terminal};
use crate::{
    app::frontend::{
        json::{Object, Reading},
        mainline::{QUESTION, answer},
    },
    base::{features, standard_streams::write},
};

/// Asks the question at a terminal, unless the user has answered before. Returns whether the DHT is on.
///
/// `why` is a sentence that explains the need, and names "BitTorrent's DHT". The user is asked only if the
/// node's reply to the command `mainline` has both the field `unasked` and `required_field`. So pass
/// `unasked` for no further condition, or an empty name to never ask. Before an invitation, pass `localOnly`,
/// which the node sets if only the local network can reach it.
pub(super) fn offer(client: &mut ControlClient, why: &str, required_field: &str) -> Result<bool, CtlError> {
    if !features::MAINLINE.is_built {
        return Ok(false);
    }
    let command = Object::command("mainline");
    let state = match client.ask(&command) {
        // The node is version 0.2, or a smaller build.
        Err(CtlError::Refused(_)) => return Ok(false),
        state => state?.value,
    };
    if !(state.has("unasked") && state.has(required_field) && is_terminal() && io::stdin().is_terminal()) {
        return Ok(state.text("state") == "on");
    }
    let mut prompt = format!("{why}\n  {QUESTION} ");
    loop {
        let mut line = String::new();
        write(prompt).and_then(|()| io::stdin().read_line(&mut line)).map_err(CtlError::Stdio)?;
        match answer(&line) {
            Some(is_on) => {
                return client.ask(&command.text("state", if is_on { "on" } else { "off" })).map(|_| is_on);
            }
            // Ctrl-D is no answer, and the next command asks again.
            None if line.is_empty() => return write("\n").map(|()| false).map_err(CtlError::Stdio),
            None => prompt = "  Type yes or no: ".into(),
        }
    }
}
