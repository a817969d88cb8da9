//! Stubs for the line editor in a build without the `terminal` feature. The chat then reads whole lines,
//! which the terminal edits itself.

use std::{io, os::unix::net::UnixStream, path::PathBuf};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;
use warren_engine::api::Handle;
use warren_rooms::EventReader;

use super::{ScreenUpdate, Style};
use crate::app::frontend::stdio::{Lines, Output};

/// This build saves no typed lines, so it leaves their file where it is.
pub(crate) fn history_file(former: PathBuf) -> PathBuf {
    former
}

/// Has no values: opening the editor always fails.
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

/// The real function removes edited and deleted messages from the file of typed lines. This one does nothing,
/// since no typed lines are saved.
pub(crate) fn forget_withdrawn(_: Option<PathBuf>, _: &Handle) -> impl Future<Output = ()> + use<> {
    std::future::ready(())
}

/// Stands in for a terminal that chats through a node in another process. It has no values, since that needs
/// the editor.
pub(crate) enum Attached {}

impl Attached {
    pub(crate) async fn find(_: Vec<PathBuf>, _: PeerId, _: &[String]) -> io::Result<Option<Self>> {
        Ok(None)
    }

    pub(crate) async fn run(self, _: Option<PathBuf>) -> io::Result<()> {
        match self {}
    }
}

pub(crate) async fn serve_attached(_: tinyjson::JsonValue, _: UnixStream, _: Handle) {}
