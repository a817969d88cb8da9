//! The chat at a terminal, as 0.2 started it.

use std::{io, path::PathBuf};

use crate::{
    app::frontend::{
        stdio::{Lines, Output},
        terminal::serve,
    },
    engine::api::{EventReader, Handle},
};

/// Serves a terminal until the node ends. `events` must have been subscribed before the node runs. `history`: the file that
/// keeps typed lines.
pub async fn run(
    handle: Handle,
    events: EventReader,
    input: Option<Lines>,
    output: Output,
    history: Option<PathBuf>,
) -> io::Result<()> {
    serve(handle, events, input, output, history, false).await
}
