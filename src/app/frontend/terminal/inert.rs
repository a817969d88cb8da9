//! Replaces the line editor in a build without it: the terminal edits lines itself.

use std::{io, path::PathBuf};

use async_channel::{Receiver, Sender};

use super::{Shown, Style};
use crate::{
    app::frontend::stdio::{Lines, Output},
    engine::api::{EventReader, Handle},
};

/// This build keeps no typed lines, so a file of 0.2 stays where it is.
pub(crate) fn history_file(former: PathBuf) -> PathBuf {
    former
}

/// No value has this type.
pub(super) enum Interactive {}

impl Interactive {
    pub(super) fn open(_: &Lines, output: Output, _: Style<'_>, _: Option<PathBuf>) -> Result<Self, Output> {
        Err(output)
    }

    pub(super) async fn run(
        self,
        _: Handle,
        _: Lines,
        _: Sender<String>,
        _: EventReader,
        _: Receiver<Shown>,
    ) -> io::Result<()> {
        match self {}
    }
}

/// No typed lines are kept.
pub(crate) fn forget_withdrawn(_: Option<PathBuf>, _: &Handle) -> impl Future<Output = ()> + use<> {
    std::future::ready(())
}
