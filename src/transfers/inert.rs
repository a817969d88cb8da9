//! Replaces the transfers in a build without them, which refuses their options and commands.

use std::path::Path;

use async_channel::Sender;

use crate::{
    api::current::{Answer, EventBus, FileCommand, Refusal, UploadDetails},
    config::{FileRule, Grantee},
    directory::Directory,
    features,
    protocols::Streams,
    rooms::Rooms,
};

pub(crate) struct Transfers;

pub(crate) enum Event {}

impl Transfers {
    pub(crate) fn new(_: Option<[&Path; 2]>, _: &Streams, _: &EventBus) -> Self {
        Transfers
    }

    pub(crate) fn configure(&mut self, _: &[FileRule], _: &Rooms) {}

    pub(crate) fn repeat_offers(&mut self, _: &Rooms) {}

    pub(crate) fn cancel(&mut self, _: &Grantee, _: bool, _: &Rooms) {}

    pub(crate) fn next(&mut self) -> std::future::Pending<Event> {
        std::future::pending()
    }

    pub(crate) fn on_event(&mut self, event: Event, _: &Rooms) {
        match event {}
    }

    pub(crate) fn on_command(
        &mut self,
        _: FileCommand,
        _: UploadDetails,
        asker: Sender<Result<Answer, Refusal>>,
        _: &mut Directory<'_>,
    ) {
        // The client may be gone.
        let _ = asker.try_send(Err(Refusal::NotBuilt(features::TRANSFERS.noun)));
    }
}
