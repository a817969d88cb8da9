//! What links need from the rooms, which alone know the format of messages and have their keys.

use std::sync::Arc;

use libp2p::PeerId;
use warren_base::mutex::Mutex;

/// Shows one peer that another one may read a topic.
pub type Proof = [u8; 16];

/// The data of a message, taken apart and not encrypted.
#[derive(Debug, PartialEq, Eq)]
pub struct Parts {
    /// What all messages of the author in the topic have in common. A stream carries it once.
    pub names: Vec<u8>,
    /// Time and numbers. A stream carries the bytes that differ from the last message with these names.
    pub counters: Vec<u8>,
    /// All that a user has said, and signatures. It is never compared with anything, nor remembered.
    pub rest: Vec<u8>,
}

/// Takes the messages of one topic apart, and puts them together again.
pub trait Abridger: Send + Sync {
    /// What `prover` shows to `verifier`. Only a peer that shows it is sent [`Parts`], or may send them.
    fn proof(&self, prover: &PeerId, verifier: &PeerId) -> Option<Proof>;

    /// The parts need not be exact. A link sends the message whole unless [`Self::join`] restores it.
    fn split(&self, data: &[u8]) -> Option<Parts>;

    /// Any peer with a proof may have made the parts, so the result has to be validated like any message.
    fn join(&self, parts: &Parts) -> Option<Vec<u8>>;
}

/// The abridgers of a node's topics. The rooms write this table, and the tasks of all connections read it.
#[derive(Clone, Default)]
pub struct Abridgers(Arc<Mutex<Vec<Entry>>>);

struct Entry {
    topic: String,
    abridger: Arc<dyn Abridger>,
}

impl Abridgers {
    /// To be called before the subscription is sent, and with `None` when the topic is left.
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
