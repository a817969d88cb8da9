//! Limits of pairing that several files share.

/// Maximum number of pairings that are open at once, one for each client. A stranger's proof is tried against
/// each code.
pub(crate) const PAIRINGS: usize = 4;
