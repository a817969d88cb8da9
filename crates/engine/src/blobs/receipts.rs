//! Delays the answer to a client that publishes a large payload.
//!
//! The result of sending the message is intercepted here. If the node acknowledges only what is on disk
//! ([`Storage::Disk`]), the result is passed on once the large payload has been written.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Instant,
};

use async_channel::Receiver;
use futures::StreamExt;
use warren_model::Room;

use super::{Blobs, Reply};
use crate::api::{Answer, LargePayload, Refusal, Storage, reply};

/// An answer that has not been passed on to its client yet.
pub(super) struct Receipt {
    room: Room,
    /// Pins the large payload, so that it is not evicted meanwhile.
    payload: LargePayload,
    /// Receives the result of sending, which is then stored in `result`.
    send_result: Pin<Box<Receiver<Result<Answer, Refusal>>>>,
    result: Option<Result<Answer, Refusal>>,
    /// The client's channel.
    answer: Reply,
}

impl Blobs {
    /// Returns a channel to use in place of `answer`. A refusal is passed on at once, so a large payload that
    /// was not sent is not written.
    pub(crate) fn defer_until_stored(&mut self, room: Room, payload: LargePayload, answer: Reply) -> Reply {
        let (sender, send_result) = async_channel::bounded(1);
        self.receipts.push(Receipt {
            room,
            payload,
            send_result: Box::pin(send_result),
            result: None,
            answer,
        });
        sender
    }

    /// Passes on the answers that are ready, and marks the large payloads of the others for writing.
    pub(super) fn poll_receipts(&mut self, now: Instant) {
        let syncs = matches!(self.storage(), Storage::Disk);
        self.receipts.retain_mut(|receipt| {
            let Some(mut result) = receipt.result.take().or_else(|| receipt.send_result.try_recv().ok())
            else {
                return true;
            };
            let was_sent = matches!(result, Ok(_) | Err(Refusal::NotStored(_)));
            if was_sent && let Some(at) = self.cache.find(&receipt.room, receipt.payload.pieces.id) {
                let entry = &mut self.cache.entries[at];
                entry.await_reference(now);
                entry.is_write_awaited = syncs && !entry.has_file && entry.memory.is_some();
                if entry.is_write_awaited && self.may_write {
                    receipt.result = Some(result);
                    return true;
                }
                // The large payload should be on disk but cannot be written, so the client gets `NotStored`.
                // The exception is `Answer::LargePayload`, for a large payload that is stored before its
                // message is sent: the client should still go on to publish it.
                if entry.is_write_awaited && !matches!(result, Ok(Answer::LargePayload(_))) {
                    result = Err(Refusal::NotStored(self.write_error.clone()));
                }
            }
            reply(&receipt.answer, result);
            false
        });
    }
}

/// Polls until the result of sending has arrived for any receipt.
pub(super) fn poll_sent(receipts: &mut [Receipt], cx: &mut Context<'_>) -> Poll<()> {
    for receipt in receipts.iter_mut().filter(|receipt| receipt.result.is_none()) {
        if let Poll::Ready(result) = receipt.send_result.poll_next_unpin(cx) {
            receipt.result = Some(result.unwrap_or(Err(Refusal::Ended)));
            return Poll::Ready(());
        }
    }
    Poll::Pending
}
