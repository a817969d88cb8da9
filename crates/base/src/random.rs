//! Cryptographically secure random numbers. Use `fastrand` for numbers that need not be secret.

use std::io;

use ring::rand::{SecureRandom, SystemRandom};

/// Returns an array of random bytes.
///
/// # Errors
/// The system has no random numbers.
pub fn bytes<const BYTES: usize>() -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    fill(&mut bytes).map(|()| bytes)
}

/// Fills a buffer with random bytes. Fails if the system has no source of randomness.
pub fn fill(bytes: &mut [u8]) -> io::Result<()> {
    #[cfg(any(test, feature = "testing"))]
    if crate::testing::fill_if_seeded(bytes) {
        return Ok(());
    }
    SystemRandom::new().fill(bytes).map_err(|_| io::Error::other("the system has no random numbers"))
}
