//! The QUIC datagrams of a connection.
//!
//! quinn-proto sends them before the data of any stream. So they come in batches: once there is a batch, no more is wanted until
//! it is sent, and between two batches the streams have their turn.

use std::{
    task::{Context, Waker},
    time::Instant,
};

use super::ConnectionState;
use crate::transport::limits;

type Receiver = Box<dyn Fn(&[u8]) + Send>;

#[derive(Default)]
pub(super) struct Unreliable {
    /// Without one, datagrams are discarded.
    receiver: Option<Receiver>,
    /// The tasks that wait for the end of a batch.
    senders: Vec<Waker>,
}

impl ConnectionState {
    pub(in crate::transport::quic) fn set_receiver(&mut self, receiver: Receiver) {
        self.unreliable.receiver = Some(receiver);
    }

    /// When the peer's latest packet arrived, unless the connection has ended.
    pub(in crate::transport::quic) fn heard(&self) -> Option<Instant> {
        self.lost.is_none().then_some(self.received)
    }

    /// The largest datagram now.
    pub(in crate::transport::quic) fn datagram_bytes(&mut self) -> Option<usize> {
        self.quic.datagrams().max_size()
    }

    pub(in crate::transport::quic) fn send_datagram(&mut self, bytes: Vec<u8>) {
        // An error loses it, as the network may.
        self.is_dirty |= self.quic.datagrams().send(bytes.into(), true).is_ok();
    }

    /// If so, the task is woken when the batch is sent.
    pub(in crate::transport::quic) fn is_full_of_datagrams(&mut self, cx: &Context<'_>) -> bool {
        let is_full = !self.unreliable.senders.is_empty() || self.queued() >= limits::CARRIER_BATCH_BYTES;
        if is_full && !self.unreliable.senders.iter().any(|waker| waker.will_wake(cx.waker())) {
            self.unreliable.senders.push(cx.waker().clone());
        }
        is_full
    }

    /// Passes on what has arrived, and ends a batch that is sent.
    pub(super) fn poll_datagrams(&mut self) {
        while let Some(bytes) = self.quic.datagrams().recv() {
            self.unreliable.receiver.iter().for_each(|receiver| receiver(&bytes));
        }
        // quinn-proto always counts the place of one more.
        if self.lost.is_some() || self.queued() <= size_of::<bytes::Bytes>() {
            self.unreliable.senders.drain(..).for_each(Waker::wake);
        }
    }

    fn queued(&mut self) -> usize {
        limits::CARRIER_QUEUE_BYTES.saturating_sub(self.quic.datagrams().send_buffer_space())
    }
}
