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
    if SEEDED.with_borrow_mut(|seeded| seeded.as_mut().map(|rng| rng.fill(bytes))).is_some() {
        return Ok(());
    }
    SystemRandom::new().fill(bytes).map_err(|_| io::Error::other("the system has no random numbers"))
}

#[cfg(any(test, feature = "testing"))]
thread_local! {
    static SEEDED: std::cell::RefCell<Option<fastrand::Rng>> = const { std::cell::RefCell::new(None) };
}

/// Makes this thread's random bytes repeatable, for tests. They differ from `fastrand`'s output for the same
/// seed.
#[cfg(any(test, feature = "testing"))]
pub fn seed(seed: u64) {
    SEEDED.set(Some(fastrand::Rng::with_seed(seed).fork()));
}
