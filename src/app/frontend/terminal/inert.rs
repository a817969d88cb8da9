//! Replaces the line editor in a build without it: the terminal edits lines itself.

use std::{io, os::unix::net::UnixStream, path::PathBuf};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;

use super::{ScreenUpdate, Style};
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
        _: Lines,
        _: Sender<String>,
        _: EventReader,
        _: Receiver<ScreenUpdate>,
    ) -> io::Result<()> {
        match self {}
    }
}

/// No typed lines are kept.
pub(crate) fn forget_withdrawn(_: Option<PathBuf>, _: &Handle) -> impl Future<Output = ()> + use<> {
    std::future::ready(())
}

/// No value has this type either: without the editor, no terminal attaches to a node.
pub(crate) enum Attached {}

impl Attached {
    pub(crate) async fn find(_: Vec<PathBuf>, _: PeerId, _: &[String]) -> io::Result<Option<Self>> {
        Ok(None)
    }

    pub(crate) async fn run(self, _: Option<PathBuf>) -> io::Result<()> {
        match self {}
    }
}

pub(crate) async fn serve_attached(_: String, _: UnixStream, _: Handle) {}
