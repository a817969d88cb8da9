//! The interface through which the caller helps to abridge messages.
//!
//! A link (see `link.rs`) leaves out of a message what its stream has carried before. Only the caller knows
//! the format of messages and has their keys, so it registers an [`Abridger`] for each topic.

use std::sync::Arc;

use libp2p::PeerId;
use warren_base::mutex::Mutex;

/// A value by which one peer proves to another that it may read a topic.
pub type Proof = [u8; 16];

/// The data of a message, decrypted and split by how often each part changes.
#[derive(Debug, PartialEq, Eq)]
pub struct Parts {
    /// The bytes that all messages of the author in this topic have in common. A stream carries them once.
    pub names: Vec<u8>,
    /// The timestamp and sequence numbers. A stream carries the bytes that differ from the last message with
    /// these names.
    pub counters: Vec<u8>,
    /// The user's content and the signatures. These bytes are never remembered or compared with other
    /// messages.
    pub rest: Vec<u8>,
}

/// Splits the messages of one topic into [`Parts`], and restores them.
pub trait Abridger: Send + Sync {
    /// Returns the proof that `prover` presents to `verifier`. Only a peer that presents it is sent
    /// [`Parts`], or may send them.
    fn proof(&self, prover: &PeerId, verifier: &PeerId) -> Option<Proof>;

    /// Splits a message's data. The split need not be exact: a link sends the message whole unless
    /// [`Self::join`] restores it.
    fn split(&self, data: &[u8]) -> Option<Parts>;

    /// Restores a message's data. Any peer with a proof may have made the parts, so the result needs the
    /// usual validation.
    fn join(&self, parts: &Parts) -> Option<Vec<u8>>;
}

/// The abridgers of a node's topics. The caller writes this shared table, and the tasks of all connections
/// read it.
#[derive(Clone, Default)]
pub struct Abridgers(Arc<Mutex<Vec<Entry>>>);

struct Entry {
    topic: String,
    abridger: Arc<dyn Abridger>,
}

impl Abridgers {
    /// Sets or removes the abridger of a topic. Set it before the subscription is sent, and remove it on
    /// leaving.
    pub fn set(&self, topic: &str, abridger: Option<Arc<dyn Abridger>>) {
        self.0.lock().retain(|entry| entry.topic != topic);
        if let Some(abridger) = abridger {
            self.0.lock().push(Entry { topic: topic.into(), abridger });
        }
    }

    pub(super) fn find(&self, topic: &[u8]) -> Option<Arc<dyn Abridger>> {
        self.0.lock().iter().find(|entry| entry.topic.as_bytes() == topic).map(|entry| entry.abridger.clone())
    }
}
