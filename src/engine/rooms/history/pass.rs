//! What two peers show each other before they compare the history of a private room.

/// Whether a peer's proof is right.
type Test = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// A proof for the peer, and the test of the peer's. In public rooms any peer may read, and there is none.
#[derive(Default)]
pub struct Pass {
    pub(super) proof: Vec<u8>,
    accepts: Option<Test>,
}

impl Pass {
    pub fn new(proof: Vec<u8>, accepts: impl Fn(&[u8]) -> bool + Send + Sync + 'static) -> Self {
        Pass { proof, accepts: Some(Box::new(accepts)) }
    }

    pub fn proof(&self) -> &[u8] {
        &self.proof
    }

    pub fn accepts(&self, proof: &[u8]) -> bool {
        self.accepts.as_ref().is_none_or(|accepts| accepts(proof))
    }
}
