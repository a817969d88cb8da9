//! Random numbers that nobody can guess. For those that need not be secret there is `fastrand`.

use std::io;

use ring::rand::{SecureRandom, SystemRandom};

/// # Errors
/// The system has no random numbers.
pub fn bytes<const BYTES: usize>() -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    fill(&mut bytes).map(|()| bytes)
}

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

/// Makes the keys that a test's thread draws from now on repeatable. They differ from `fastrand`'s numbers for that seed.
#[cfg(any(test, feature = "testing"))]
pub fn seed(seed: u64) {
    SEEDED.set(Some(fastrand::Rng::with_seed(seed).fork()));
}
