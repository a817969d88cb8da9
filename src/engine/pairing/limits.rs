/// Maximum number of pairings that are open at once, one for each client. The number is small because a
/// stranger's proof is tried against the code of each open pairing.
pub(crate) const PAIRINGS: usize = 4;
