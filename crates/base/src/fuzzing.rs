//! Helpers that the `fuzzing` modules of all crates share.

use std::{
    env,
    fmt::{Debug, Display},
    fs, io,
    path::Path,
    str::FromStr,
};

use futures::io::AllowStdIo;
use libp2p::{PeerId, identity::Keypair};

pub fn key(seed: u8) -> Keypair {
    Keypair::ed25519_from_bytes([seed; 32]).unwrap_or_else(|_| unreachable!("any 32 bytes are a key"))
}

/// One that costs no arithmetic.
pub fn peer(number: u8) -> PeerId {
    let bytes = [&[0x12, 32][..], &[number; 32]].concat();
    PeerId::from_bytes(&bytes).unwrap_or_else(|_| unreachable!("any SHA-256 is an ID"))
}

/// For the texts of samples.
pub fn parsed<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().unwrap_or_else(|e| panic!("{text}: {e:?}"))
}

pub fn texts(samples: &[&str]) -> Vec<Vec<u8>> {
    samples.iter().map(|text| text.replace("PEER", &peer(1).to_string()).into()).collect()
}

/// Returns whether `rewrite` can read the input, which it then writes again.
///
/// # Panics
/// If what it has written cannot be read, or changes when it is written once more.
pub fn round_trip(input: &[u8], rewrite: &dyn Fn(&[u8]) -> Option<Vec<u8>>) -> bool {
    let Some(written) = rewrite(input) else { return false };
    let shown = |bytes: &[u8]| bytes.escape_ascii().to_string();
    assert_eq!(rewrite(&written).as_deref().map(shown), Some(shown(&written)), "from {}", shown(input));
    true
}

/// The same for a value that is written as text.
pub fn value<T: FromStr + Display>(input: &[u8]) -> bool {
    round_trip(input, &|bytes| Some(str::from_utf8(bytes).ok()?.parse::<T>().ok()?.to_string().into()))
}

/// For a parser that takes a path: calls `read` with a temporary directory that has one file.
pub fn with_file<T>(name: &str, bytes: &[u8], read: impl FnOnce(&Path) -> T) -> T {
    let dir = env::temp_dir().join(format!("warren-fuzz-{}-{}", std::process::id(), fastrand::u64(..)));
    let made = fs::create_dir(&dir).and_then(|()| fs::write(dir.join(name), bytes));
    assert!(made.is_ok(), "{}: {made:?}", dir.display());
    let result = read(&dir);
    // A directory that stays behind is no finding.
    let _ = fs::remove_dir_all(&dir);
    result
}

/// A peer that sends these bytes, whatever it is told.
pub fn script(bytes: &[u8]) -> AllowStdIo<Script> {
    AllowStdIo::new(Script { unread: io::Cursor::new(bytes.to_vec()), told: Vec::new() })
}

pub struct Script {
    pub unread: io::Cursor<Vec<u8>>,
    pub told: Vec<u8>,
}

impl io::Read for Script {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.unread.read(buffer)
    }
}

impl io::Write for Script {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.told.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
