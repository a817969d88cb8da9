//! Sends and receives the unreliable datagrams (RFC 9221) of a connection, for `endpoint/carrier.rs`.
//!
//! quinn-proto sends datagrams before the data of any stream, which could starve the streams. So datagrams
//! are queued in batches: once a batch is full, senders wait until it is sent, and the streams get their turn
//! between two batches.

use std::{
    task::{Context, Waker},
    time::Instant,
};

use super::ConnectionState;
use crate::transport::limits;

/// Bytes of queued QUIC datagrams that make a batch. The connection then reports that it is full until it has
/// sent them all, which gives its streams a turn.
const CARRIER_BATCH_BYTES: usize = 16 * 1024;

type Receiver = Box<dyn Fn(&[u8]) + Send>;

/// The datagram state of a connection.
#[derive(Default)]
pub(super) struct Unreliable {
    /// The callback for received datagrams. Without it, they are discarded.
    receiver: Option<Receiver>,
    /// The tasks that wait until the current batch is sent.
    waiting_senders: Vec<Waker>,
}

impl ConnectionState {
    pub(in crate::transport::quic) fn set_receiver(&mut self, receiver: Receiver) {
        self.unreliable.receiver = Some(receiver);
    }

    /// Returns when the peer's latest packet arrived, or `None` if the connection has ended.
    pub(in crate::transport::quic) fn last_heard_at(&self) -> Option<Instant> {
        self.end_reason.is_none().then_some(self.last_received_at)
    }

    /// Returns the size of the largest datagram that can currently be sent, or `None` if datagrams are not
    /// supported.
    pub(in crate::transport::quic) fn max_datagram_bytes(&mut self) -> Option<usize> {
        self.quic.datagrams().max_size()
    }

    /// Queues a datagram, and sets `has_new_output` to show that the connection has something to send.
    pub(in crate::transport::quic) fn send_datagram(&mut self, bytes: Vec<u8>) {
        // After an error the datagram is lost, as it may be in the network.
        // With `true`, quinn-proto drops the oldest queued datagrams if its queue is full.
        if self.quic.datagrams().send(bytes.into(), true).is_ok() {
            self.has_new_output = true;
        }
    }

    /// Whether a full batch waits to be sent. If so, the task is woken when the batch is sent.
    pub(in crate::transport::quic) fn is_full_of_datagrams(&mut self, cx: &Context<'_>) -> bool {
        let is_full = !self.unreliable.waiting_senders.is_empty()
            || self.queued_datagram_bytes() >= CARRIER_BATCH_BYTES;
        if is_full && !self.unreliable.waiting_senders.iter().any(|waker| waker.will_wake(cx.waker())) {
            self.unreliable.waiting_senders.push(cx.waker().clone());
        }
        is_full
    }

    /// Passes the received datagrams to the callback, and wakes the senders if their batch is sent.
    pub(super) fn poll_datagrams(&mut self) {
        while let Some(bytes) = self.quic.datagrams().recv() {
            if let Some(receiver) = &self.unreliable.receiver {
                receiver(&bytes);
            }
        }
        // Even for an empty queue, quinn-proto counts the overhead of one datagram, the size of a `Bytes`.
        if self.end_reason.is_some() || self.queued_datagram_bytes() <= size_of::<bytes::Bytes>() {
            for sender in self.unreliable.waiting_senders.drain(..) {
                sender.wake();
            }
        }
    }

    /// Returns the bytes that are in use in the queue of datagrams to send.
    fn queued_datagram_bytes(&mut self) -> usize {
        limits::CARRIER_QUEUE_BYTES.saturating_sub(self.quic.datagrams().send_buffer_space())
    }
}
