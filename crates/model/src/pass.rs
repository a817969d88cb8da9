//! The proofs of access that two peers show each other before they compare the history of a private room. The
//! room's keys create a [`Pass`] for each peer, and the exchange sends and checks the proofs in its
//! greetings.

/// Returns whether a peer's proof is valid.
type ProofCheck = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// This node's proof for a peer, and the check of the peer's proof. The default is for public rooms, which
/// any peer may read: it has an empty proof and accepts everything.
#[derive(Default)]
pub struct Pass {
    pub proof: Vec<u8>,
    accepts: Option<ProofCheck>,
}

impl Pass {
    pub fn new(proof: Vec<u8>, accepts: impl Fn(&[u8]) -> bool + Send + Sync + 'static) -> Self {
        Pass { proof, accepts: Some(Box::new(accepts)) }
    }

    /// Returns the proof to send to the peer.
    pub fn proof(&self) -> &[u8] {
        &self.proof
    }

    /// Whether the peer's proof is valid.
    pub fn accepts(&self, proof: &[u8]) -> bool {
        self.accepts.as_ref().is_none_or(|accepts| accepts(proof))
    }
}
