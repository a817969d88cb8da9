//! In place of `parts.rs`, for a build without large values.

use std::{io, marker::PhantomData, sync::atomic::AtomicBool};

use async_channel::Sender;

use super::{Line, LineSource, QueuedAnswer, Step};
use crate::{api::current::Handle, face::commands::Parsed};

#[derive(Default)]
pub(super) struct Parts<'a>(PhantomData<&'a ()>);

impl Parts<'_> {
    pub(super) fn take(
        &mut self,
        parsed: Parsed,
        _: &Handle,
        _: &Sender<QueuedAnswer>,
        _: &AtomicBool,
    ) -> Step {
        Step::Give(parsed)
    }

    pub(super) fn next_line(
        &mut self,
        input: &mut impl LineSource,
    ) -> impl Future<Output = io::Result<Option<Line>>> {
        input.next()
    }
}
