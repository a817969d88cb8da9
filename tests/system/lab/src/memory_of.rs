//! What a warren remembers of a room, and what its log says about comparing that with others.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::json;

use crate::node::Node;

/// Messages in one answer to `history`, the most that a node gives.
const PAGE: usize = 1000;

/// What the nodes must log for [`Comparison::read`].
pub const LOG: &str = "info,warren_rooms=trace,warren_history=trace,warren_private=trace";

/// The texts of all messages that a node remembers of a room, by their IDs.
pub fn texts(node: &mut Node, room: &str) -> Result<BTreeMap<String, String>> {
    let (mut texts, mut before) = (BTreeMap::new(), None);
    loop {
        let mut command = json!({"cmd": "history", "room": room, "limit": PAGE});
        if let Some(before) = before {
            command["before"] = json!(before);
        }
        let page = node.command(command)?;
        let messages = page.body["messages"].as_array().context("no messages")?;
        let known = texts.len();
        for message in messages {
            let text = message["text"].as_str().unwrap_or_default().to_owned();
            texts.extend(message["messageId"].as_str().map(|id| (id.to_owned(), text)));
        }
        let Some(oldest) = messages.first().filter(|_| texts.len() > known) else { return Ok(texts) };
        // Others of the same millisecond may be on the next page.
        before = oldest["timeMs"].as_u64().map(|time| time + 1);
    }
}

/// What comparing has cost nodes, as they log it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Messages of the protocol that they have sent, and their bytes.
    pub steps: usize,
    pub bytes: usize,
    /// Bytes of the envelopes that were new to them.
    pub missed: usize,
}

impl Comparison {
    pub fn read(logs: impl IntoIterator<Item = PathBuf>) -> Result<Self> {
        let read =
            |log: PathBuf| fs::read_to_string(&log).with_context(|| format!("cannot read {}", log.display()));
        Ok(Self::of(&logs.into_iter().map(read).collect::<Result<String>>()?))
    }

    fn of(log: &str) -> Self {
        let mut sum = Comparison::default();
        for line in log.lines() {
            let number = |before: &str, behind: &str| -> Option<usize> {
                line.strip_suffix(behind)?.rsplit_once(before)?.1.parse().ok()
            };
            if let Some(bytes) = number("] sends ", " bytes to compare") {
                sum.steps += 1;
                sum.bytes += bytes;
            } else if let Some(bytes) = number("] missed ", " bytes") {
                sum.missed += bytes;
            }
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_added_up() {
        let log = "   0.100 [TRACE warren_history::service] sends 32 bytes to compare\n   \
                   0.200 [INFO  warren_engine::node] something else of 7 bytes\n   \
                   0.300 [TRACE warren_history::service] sends 500 bytes to compare\n   \
                   0.400 [TRACE warren_engine::rooms::service::remembering] missed 142 bytes\n";
        assert_eq!(Comparison::of(log), Comparison { steps: 2, bytes: 532, missed: 142 });
    }
}
