//! Says where the messages of an envelope come from, if they have crossed the link between a hub and a leaf.
//!
//! The receiving end of a link signs such messages as its own. Each keeps its [`Source`], by which every node
//! recognises the message if a restored hub passes it on again. A setting keeps a [`Voucher`] instead.

use prost::Message as _;
use warren_base::hash::sha256;

use crate::{
    MessageId,
    batch::Batch,
    cursor::{Author, author_of},
    features,
};

/// Identifies a period in which a node has lost nothing that it has stored. A restore begins a new epoch.
/// Within one epoch, a hub publishes no message twice, and forgets no setting. 0 means none.
pub type Epoch = u32;

/// The identity of a message in whichever log it is: the run and the number that its author gave it.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Source {
    /// A hash of the author and its run, or 0 if the message has no number.
    #[prost(fixed64, tag = "1")]
    pub run: u64,
    #[prost(uint32, tag = "2")]
    pub number: u32,
    /// How many numbers just before this one will never cross the link, so that they leave no hole in the
    /// record of a run. The receiving end sets this.
    #[prost(uint32, tag = "3")]
    pub skipped: u32,
    /// If a leaf has sent the reading in an earlier epoch of its hub: the last run that it sent then. Otherwise 0.
    /// Readings cross in order, so whoever has passed that run has passed all earlier ones.
    #[prost(fixed64, tag = "4")]
    pub last_run: u64,
}

/// A hub's proof that a *setting*, a retained message for leaves, had a version in its room. A leaf stores
/// the voucher with the setting, and returns both after the hub's restore.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Voucher {
    #[prost(fixed64, tag = "1")]
    pub version: u64,
    /// The hub's epoch when it sent the setting.
    #[prost(fixed32, tag = "2")]
    pub epoch: Epoch,
    /// Authenticates the fields above and the setting. Only the hub can compute it.
    #[prost(bytes = "vec", tag = "3")]
    pub tag: Vec<u8>,
    /// The hub, which the leaf adds. The versions of different hubs cannot be compared.
    #[prost(fixed64, tag = "4")]
    pub hub: Author,
}

/// The field `provenance` of an envelope.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Provenance {
    /// The epoch of the envelope's author.
    #[prost(fixed32, tag = "1")]
    pub epoch: Epoch,
    /// The first three fields of each message's [`Source`]. Run and number are XORed with those of the message
    /// before, so that most take one byte.
    #[prost(uint64, repeated, tag = "2")]
    sources: Vec<u64>,
    /// In a leaf's own room, the voucher of a setting.
    #[prost(message, optional, tag = "3")]
    pub voucher: Option<Voucher>,
    /// The [`Source::last_run`] of each message, XORed with that of the message before. Empty if all are 0.
    #[prost(uint64, repeated, tag = "4")]
    last_runs: Vec<u64>,
}

impl Source {
    /// Binds the runs to a peer, so that no other peer can name the same source.
    pub fn bound_to(mut self, peer: Author) -> Self {
        for run in [&mut self.run, &mut self.last_run] {
            if *run != 0 {
                let hash = sha256([peer.to_be_bytes(), run.to_be_bytes()].as_flattened());
                *run = hash.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
            }
        }
        self
    }

    /// Returns the ID under which readers get the message, whichever envelope has brought it.
    pub fn message_id(self) -> MessageId {
        sha256([self.run.to_be_bytes(), u64::from(self.number).to_be_bytes()].as_flattened())
    }
}

impl Provenance {
    /// Returns the field for an envelope's messages, which is empty if it would say nothing.
    pub fn encode_for(epoch: Epoch, sources: &[Source], voucher: Option<Voucher>) -> Vec<u8> {
        let mut provenance = Provenance { voucher, ..Provenance::default() };
        if sources.iter().any(|source| source.run != 0) {
            provenance.epoch = epoch;
            let has_last_runs = sources.iter().any(|source| source.last_run != 0);
            let mut previous = Source::default();
            for source in sources {
                let number = source.number ^ previous.number;
                provenance.sources.extend([source.run ^ previous.run, number.into(), source.skipped.into()]);
                if has_last_runs {
                    provenance.last_runs.push(source.last_run ^ previous.last_run);
                }
                previous = *source;
            }
        }
        provenance.encode_to_vec()
    }

    /// Decodes the provenance of a batch, if it has any.
    pub fn of(batch: &Batch) -> Option<Self> {
        if !features::LEAVES.is_built || batch.provenance.is_empty() {
            return None;
        }
        Provenance::decode(&*batch.provenance).ok()
    }

    /// Returns one source for each message of `batch`, bound to the batch's author, or none at all.
    pub fn sources(&self, batch: &Batch) -> Vec<Source> {
        let (fields, _) = self.sources.as_chunks();
        let mut sources = Vec::new();
        if fields.len() == batch.messages as usize {
            let mut source = Source::default();
            for [run, number, skipped] in fields {
                source.run ^= run;
                source.number ^= *number as u32;
                source.skipped = *skipped as u32;
                source.last_run ^= self.last_runs.get(sources.len()).unwrap_or(&0);
                sources.push(source.bound_to(author_of(&batch.author)));
            }
        }
        sources
    }
}
