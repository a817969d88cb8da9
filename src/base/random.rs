//! Random numbers that nobody can guess. For those that need not be secret there is `fastrand`.

use std::io;

use ring::rand::{SecureRandom, SystemRandom};

/// # Errors
/// The system has no random numbers.
pub(crate) fn bytes<const BYTES: usize>() -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    fill(&mut bytes).map(|()| bytes)
}

pub(crate) fn fill(bytes: &mut [u8]) -> io::Result<()> {
    SystemRandom::new().fill(bytes).map_err(|_| io::Error::other("the system has no random numbers"))
}
