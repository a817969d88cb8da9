//! Defines the commands `search` and `export`. Both read the history of a room.

use warren_engine::api::{ClientTask, Command, limits};
use warren_model::{features, words::Words};
use warren_rooms::{Bookmark, Search, limits::HISTORY_SHOWN};

use super::row::{Row, command, operand, option, variant_of};
use crate::app::{
    cli::{Group, Spec, Times},
    frontend::{
        display::{self, View},
        json::{BadLine, Fields, Reading, quote},
    },
};

const ROOM_OPTION: Spec = option("room", "name", "room (default: the node's first one)").json_field("room");

pub(super) const SEARCH: Row = command("search", build)
    .takes(&[
        ROOM_OPTION,
        option("count", "n", "how many messages, the latest ones (default: 50)").json_number_field("limit"),
        operand("words", "what a message or the name of a file has to contain")
            .json_field("words")
            .times(Times::Many),
    ])
    .answer_lines(hits)
    .shell(
        Group::Messages,
        "search",
        "Find messages in the history of a room. They contain all the words, in any case.",
    )
    .chat("search", "find messages in this room")
    .chat_answer_template("found in {@room}:\n{@lines}|nothing was found in {@room}")
    .only_with(features::HISTORY);

/// `warren export`, which `ctl/export.rs` runs as a series of searches.
pub(super) const EXPORT: Row = variant_of("search", build)
    .takes(&[ROOM_OPTION, operand("folder", "where to write; it must be new or empty")])
    .shell(
        Group::Messages,
        "export",
        "Write the chat of a room into a folder. It gets JSON lines and the attachments, not encrypted.",
    )
    .only_with(features::HISTORY);

/// Builds `search` from its JSON fields. The search goes backwards in time, and the `cursor` of an earlier
/// answer makes it continue where that one stopped.
fn build(fields: &Fields) -> Result<Command, BadLine> {
    let bad = |why| BadLine::new("bad_value", why);
    let typed = fields.optional("words")?.unwrap_or_default();
    let max_bytes = limits::SEARCH_WORD_BYTES;
    if typed.len() > max_bytes {
        return Err(bad(format!(
            "'{}' has more than {max_bytes} bytes; search for fewer words",
            quote(typed)
        )));
    }
    let words = Words::new(typed);
    // With `all`, a search without words is allowed. `warren export` uses that to read every message.
    if !fields.flag("all")? && words.is_empty() {
        return Err(bad("'words' is empty; give at least one word to search for".into()));
    }
    let before = fields.number("before")?.unwrap_or(u64::MAX);
    let start = match fields.optional("cursor")? {
        Some(text) => Bookmark::decode(text)
            .ok_or_else(|| bad(format!("'{}' is not the 'cursor' of an answer to 'search'", quote(text))))?,
        None => Bookmark::before(before),
    };
    let limit = match fields.number("limit")? {
        None => HISTORY_SHOWN,
        Some(0) => return Err(bad("a search for '0' messages finds nothing; ask for 1 or more".into())),
        Some(limit) => limit.min(limits::HISTORY_SHOWN_MOST as u64) as usize,
    };
    Ok(Command::ClientTask(ClientTask::Search(Box::new(Search::new(fields.room()?, words, start, limit)))))
}

/// Formats the messages that were found. An answer with a `cursor` has left out earlier ones.
fn hits(view: &View<'_>) -> Vec<String> {
    let mut lines = display::history(view);
    if view.answer.has("cursor") {
        lines.insert(0, "(earlier messages match, too; add a word, or use 'warren search --count')".into());
    }
    lines
}
