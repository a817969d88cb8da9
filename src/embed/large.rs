//! Puts the bytes of a large value in place of its reference.

use std::fmt;

use smol::future::{self, Boxed};

use super::{Gap, Message};
use crate::{
    base::model::{self, Content},
    engine::api::{Handle, limits},
};

/// The message with its whole value, or the gap that it leaves.
pub(super) fn whole(node: &Handle, mut message: Message) -> Boxed<Result<Message, Gap>> {
    let model::Message { room, content, .. } = &message.inner;
    let body = content.data().and_then(|data| data.large()).map(|large| node.body(room.clone(), &large));
    Box::pin(async move {
        let Some(body) = body else { return Ok(message) };
        let body = body.await.map_err(|why| Gap::of_value(&message, &why))?;
        let mut bytes = Vec::with_capacity(body.len());
        while bytes.len() < body.len() {
            let part = body.read(bytes.len(), limits::PART_BYTES).await;
            bytes.extend(part.map_err(|why| Gap::of_value(&message, &why))?);
            // The program's executor may have other tasks.
            future::yield_now().await;
        }
        if let Content::Data(data) = &mut message.inner.content {
            data.bytes = bytes;
        }
        Ok(message)
    })
}

impl Gap {
    /// In place of a large value that cannot be had.
    pub(super) fn of_value(message: &Message, why: &dyn fmt::Display) -> Self {
        let detail = Some(format!(" (under '{}': {why})", message.subject()));
        Gap { room: message.inner.room.clone(), author: Some(message.author), count: 1, detail }
    }
}
