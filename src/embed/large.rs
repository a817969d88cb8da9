//! Fetches large payloads for subscriptions and for `Room::retained`.
//!
//! A message with more than 16 KiB of data carries only a reference to its payload. The library replaces that
//! reference with the bytes before it returns the message. If it cannot be fetched, the application gets a
//! gap.

use std::fmt;

use smol::future::{self, Boxed};
use warren_engine::api::{Handle, limits};
use warren_model::{self as model, Content};

use super::{Gap, Message};

/// Returns the message with its complete payload, or a gap if the payload cannot be fetched. A message without a large
/// payload is returned unchanged.
pub(super) fn fetch_payload(node: &Handle, mut message: Message) -> Boxed<Result<Message, Gap>> {
    let model::Message { room, content, .. } = &message.inner;
    let payload =
        content.data().and_then(|data| data.large()).map(|large| node.payload(room.clone(), &large));
    Box::pin(async move {
        let Some(payload) = payload else { return Ok(message) };
        let payload = payload.await.map_err(|why| Gap::for_large_payload(&message, &why))?;
        let mut bytes = Vec::with_capacity(payload.len());
        while bytes.len() < payload.len() {
            let part = payload.read(bytes.len(), limits::PART_BYTES).await;
            bytes.extend(part.map_err(|why| Gap::for_large_payload(&message, &why))?);
            // Let the other tasks of the application's executor run.
            future::yield_now().await;
        }
        if let Content::Data(data) = &mut message.inner.content {
            data.bytes = bytes;
        }
        Ok(message)
    })
}

impl Gap {
    /// Creates the gap that replaces a message whose large payload cannot be fetched.
    pub(super) fn for_large_payload(message: &Message, why: &dyn fmt::Display) -> Self {
        let detail = Some(format!(" (under '{}': {why})", message.subject()));
        Gap { room: message.inner.room.clone(), author: Some(message.author), count: 1, detail }
    }
}
