//! Asks the user of a shell whether the node may use the mainline DHT.

use std::io::{self, IsTerminal};

use super::{CtlError, client::ControlClient, is_terminal};
use crate::{
    app::frontend::{
        json::{Object, Reading},
        mainline::{QUESTION, answer},
    },
    base::{features, standard_streams::write},
};

/// Asks at a terminal, unless the user has answered before, and has the node remember the answer. Returns whether the
/// DHT is on.
///
/// `why`: a sentence on what it is needed for, which names "BitTorrent's DHT". `is_due`: the field that the node's
/// answer to `mainline` must have for the question to be asked: `unasked` always, `localOnly` before an invitation.
pub(super) fn offer(client: &mut ControlClient, why: &str, is_due: &str) -> Result<bool, CtlError> {
    if !features::MAINLINE.is_built {
        return Ok(false);
    }
    let command = Object::command("mainline");
    let state = match client.ask(&command) {
        // The node is of 0.2, or of a smaller build.
        Err(CtlError::Refused(_)) => return Ok(false),
        state => state?.value,
    };
    if !(state.has("unasked") && state.has(is_due) && is_terminal() && io::stdin().is_terminal()) {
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
