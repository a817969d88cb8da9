//! The command `ping`, as a row of the table in `table.rs`, and the text of its answer.
//!
//! The node measures one round trip for each command. `warren ping` repeats the command (see `ctl/ping.rs`).

use std::time::Duration;

use warren_engine::api::{Command, limits::PING_WAIT_MOST};

use super::row::{Row, command, operand, option};
use crate::app::{
    cli::Group,
    frontend::{
        display::{self, View},
        json::{BadLine, Fields, Reading},
    },
};

pub(super) const PING: Row = command("ping", build)
    .takes(&[
        option("count", "n", "send so many pings, one a second (default: until the path is settled)").short('c'),
        operand("peer", "contact, nickname or peer ID").json_field("nick"),
    ])
    .answer_lines(lines)
    .shell(
        Group::Machines,
        "ping",
        "Show the round trip and the path to a peer. If the path leads through a relay, it says why. A ping waits \
         10 s for its answer, or 60 s if the peer may have to be found in the mainline DHT, unless you give --timeout.",
    )
    .chat("ping", "show the round trip and the path to a peer");

fn build(fields: &Fields) -> Result<Command, BadLine> {
    let timeout = fields.number("timeoutMs")?.map(Duration::from_millis);
    if let Some(timeout) = timeout
        && (timeout.is_zero() || timeout > PING_WAIT_MOST)
    {
        let message =
            format!("a ping cannot wait for {timeout:?}; give a timeout from 1ms to {PING_WAIT_MOST:?}");
        return Err(BadLine::new("bad_value", message));
    }
    Ok(Command::Ping { peer: fields.peer()?, timeout })
}

/// Formats the round trip and the path. A relayed path gets a second line with the reason.
fn lines(view: &View<'_>) -> Vec<String> {
    let mut lines = vec![display::pong(view.answer)];
    if view.answer.has("advice") {
        lines.push(display::why_relayed(view.answer));
    }
    lines
}
