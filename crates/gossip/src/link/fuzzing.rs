//! The two ends of a connection without sockets, for tests and for `tests/fuzz`.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use warren_base::fuzzing::peer;

use super::{Abridger, Abridgers, Link};
use crate::{
    limits::GOSSIP_RPC_BYTES,
    wire::{self, RawMessage, Splitter},
};

/// The links at both ends of a connection, of which one writes and the other reads.
pub struct Pair {
    pub(super) writer: Link,
    pub(super) reader: Link,
    pub(super) now: Instant,
}

impl Default for Pair {
    fn default() -> Self {
        Self::new()
    }
}

impl Pair {
    /// Creates two links without any topics.
    pub fn new() -> Self {
        let link = |local, other| Link::new(peer(local), peer(other), Abridgers::default());
        Pair { writer: link(1, 2), reader: link(2, 1), now: Instant::now() }
    }

    /// Subscribes both ends to a topic, each with its own abridger.
    pub fn subscribe(&mut self, topic: &str, writer: Arc<dyn Abridger>, reader: Option<Arc<dyn Abridger>>) {
        self.writer.abridgers.set(topic, Some(writer));
        self.reader.abridgers.set(topic, reader);
        let (mut fields, mut rpc) = (Vec::new(), Vec::new());
        wire::write_subscription(&mut fields, false, "left");
        wire::write_subscription(&mut fields, true, topic);
        wire::write_rpc(&mut rpc, &fields, &[]);
        self.writer.restore(self.reader.abridge(rpc, self.now));
    }

    /// Passes RPCs from the writer to the reader a second later, and returns the bytes that the stream has carried.
    ///
    /// # Panics
    /// If the reader gets other RPCs.
    pub fn carry(&mut self, rpcs: &[u8]) -> Vec<u8> {
        self.now += Duration::from_secs(1);
        let stream = self.writer.abridge(rpcs.to_vec(), self.now);
        assert_eq!(self.reader.restore(stream.clone()), rpcs);
        stream
    }

    /// Gives any bytes to the reader, and returns the number of messages in them.
    ///
    /// # Panics
    /// If they grow out of proportion, or into an RPC that the router would not read.
    pub fn read(&mut self, stream: &[u8]) -> usize {
        let mut rpcs = Vec::new();
        // What comes before an unreadable length is read all the same.
        let _ = Splitter::default().push(stream, &mut rpcs);
        let restored = self.reader.restore(rpcs);
        assert!(restored.len() <= 16 * stream.len());
        let mut rest = &restored[..];
        while !rest.is_empty() {
            assert!(matches!(wire::next_rpc(&mut rest, GOSSIP_RPC_BYTES), Ok(Some(_))));
        }
        RawMessage::read_all(&restored).count()
    }
}

/// Returns the length-prefixed RPC of a message.
pub fn published(topic: &str, data: &[u8]) -> Vec<u8> {
    RawMessage { data, topic: topic.as_bytes(), ..RawMessage::default() }.frame().0.into()
}

/// Returns the length-prefixed RPC of an acknowledgement.
pub fn acknowledged(topic: &str, span: &[u8]) -> Vec<u8> {
    let (mut control, mut rpc) = (Vec::new(), Vec::new());
    wire::write_acknowledgement(&mut control, topic, span);
    wire::write_rpc(&mut rpc, &[], &control);
    rpc
}
