//! Asks the user whether the node may use BitTorrent's mainline DHT to find peers in other networks.
//!
//! Commands such as `invite`, `join`, `pair` and `up` ask when they need it. The node stores the answer.

use std::io::{self, IsTerminal};

use warren_model::features;

use super::{CtlError, client::ControlClient, is_terminal};
use crate::app::{
    frontend::{
        json::{Object, Reading},
        mainline::{QUESTION, answer},
    },
    standard_streams::write,
};

/// When [`offer`] may ask the user.
#[derive(Clone, Copy)]
pub(super) enum Prompt {
    /// The user is not asked, and only the state of the DHT is returned.
    Never,
    /// The user is asked, unless the node has stored an answer.
    IfUndecided,
    /// Like `IfUndecided`, but only if the node reports that nothing but the local network can reach it.
    IfLocalOnly,
}

/// Asks the question at a terminal, unless the user has answered before. Returns whether the DHT is on.
///
/// `why` is a sentence that explains the need, and names "BitTorrent's DHT".
pub(super) fn offer(client: &mut ControlClient, why: &str, when: Prompt) -> Result<bool, CtlError> {
    if !features::MAINLINE.is_built {
        return Ok(false);
    }
    let command = Object::command("mainline");
    let state = match client.ask(&command) {
        // The node was built without the DHT.
        Err(CtlError::Refused(_)) => return Ok(false),
        state => state?.value,
    };
    let should_ask = match when {
        Prompt::Never => false,
        Prompt::IfUndecided => state.has("unasked"),
        Prompt::IfLocalOnly => state.has("unasked") && state.has("localOnly"),
    };
    if !should_ask || !is_terminal() || !io::stdin().is_terminal() {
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
