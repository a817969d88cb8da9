//! The released function `face::repl::run`, which starts the terminal chat with the arguments that it had in 0.2.

use std::{io, path::PathBuf, sync::Arc};

use crate::{
    app::frontend::{
        stdio::{Lines, Output},
        terminal::{Pipe, serve},
    },
    engine::api::{EventReader, Handle},
};

/// Serves a terminal until the node stops. `events` must have been subscribed before the node runs. `history` is the file
/// that stores typed lines.
pub async fn run(
    handle: Handle,
    events: EventReader,
    input: Option<Lines>,
    output: Output,
    history: Option<PathBuf>,
) -> io::Result<()> {
    // The terminal also shows events about addresses and connections.
    let is_quiet = false;
    let has_commands = true;
    let configured_texts = 0;
    serve(
        handle,
        events,
        input,
        output,
        history,
        is_quiet,
        Arc::new(Pipe::new(has_commands, configured_texts)),
    )
    .await
}
