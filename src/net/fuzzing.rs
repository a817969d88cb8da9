//! What `tests/fuzz` gives the readers of addresses and keys, and what the `fuzzing` modules of all layers share.

use std::{
    env,
    fmt::{Debug, Display},
    fs, io,
    path::Path,
    str::FromStr,
};

use futures::io::AllowStdIo;
use libp2p::{
    Multiaddr, PeerId,
    identity::{Keypair, PublicKey},
};

use super::scope::Networks;

/// Reads the input as an address in text and in bytes, and as a key with a signature behind it.
///
/// # Panics
/// If an address or a key changes when it is written and read again, or a key takes bytes of the input for its signature.
pub(crate) fn address(input: &[u8]) -> bool {
    let of_text = str::from_utf8(input).ok().and_then(|text| text.parse::<Multiaddr>().ok());
    if let Some(addr) = &of_text {
        assert_eq!(addr.to_string().parse::<Multiaddr>().ok().as_ref(), Some(addr));
    }
    let addr = of_text.or_else(|| Multiaddr::try_from(input.to_vec()).ok());
    if let Some(addr) = &addr {
        let networks = Networks::default();
        assert!(networks.may_dial(addr) || !networks.may_dial_peer(addr));
        assert_eq!(addr.to_string().is_empty(), addr.is_empty());
    }
    let length = input.get(3).map_or(0, |length| 4 + usize::from(*length));
    let (key, signature) = input.split_at(length.min(input.len()));
    let key = PublicKey::try_decode_protobuf(key).ok();
    if let Some(key) = &key {
        assert!(PublicKey::try_decode_protobuf(&key.encode_protobuf()).is_ok_and(|again| again == *key));
        // Anybody can sign for an ed25519 key of small order.
        assert!(!key.verify(b"never signed", signature) || key.clone().try_into_ed25519().is_ok());
    }
    addr.is_some() || key.is_some()
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let texts = [
        format!("/ip4/192.0.2.1/tcp/4001/ws/p2p/{}/p2p-circuit", peer(1)),
        format!("/ip6/2001:db8::1/udp/1/quic-v1/webtransport/certhash/uEiA{}", "A".repeat(43)),
        format!("/dns/example.org/certhash/f1220{}", "07".repeat(32)),
        format!("/onion3/{}:1234/onion/{}:80", "a".repeat(56), "b".repeat(16)),
    ];
    let mut samples: Vec<_> = texts.iter().map(|text| parsed::<Multiaddr>(text).to_vec()).collect();
    samples.extend(texts.map(String::into_bytes));
    for key in [
        key(1),
        Keypair::generate_secp256k1(),
        #[cfg(feature = "web")]
        Keypair::generate_ecdsa(),
    ] {
        samples.push([key.public().encode_protobuf(), key.sign(b"signed").unwrap_or_default()].concat());
    }
    samples
}

pub(crate) fn key(seed: u8) -> Keypair {
    Keypair::ed25519_from_bytes([seed; 32]).unwrap_or_else(|_| unreachable!("any 32 bytes are a key"))
}

/// One that costs no arithmetic.
pub(crate) fn peer(number: u8) -> PeerId {
    let bytes = [&[0x12, 32][..], &[number; 32]].concat();
    PeerId::from_bytes(&bytes).unwrap_or_else(|_| unreachable!("any SHA-256 is an ID"))
}

/// For the texts of samples.
pub(crate) fn parsed<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().unwrap_or_else(|e| panic!("{text}: {e:?}"))
}

pub(crate) fn texts(samples: &[&str]) -> Vec<Vec<u8>> {
    samples.iter().map(|text| text.replace("PEER", &peer(1).to_string()).into()).collect()
}

/// Returns whether `rewrite` can read the input, which it then writes again.
///
/// # Panics
/// If what it has written cannot be read, or changes when it is written once more.
pub(crate) fn round_trip(input: &[u8], rewrite: &dyn Fn(&[u8]) -> Option<Vec<u8>>) -> bool {
    let Some(written) = rewrite(input) else { return false };
    let shown = |bytes: &[u8]| bytes.escape_ascii().to_string();
    assert_eq!(rewrite(&written).as_deref().map(shown), Some(shown(&written)), "from {}", shown(input));
    true
}

/// The same for a value that is written as text.
pub(crate) fn value<T: FromStr + Display>(input: &[u8]) -> bool {
    round_trip(input, &|bytes| Some(str::from_utf8(bytes).ok()?.parse::<T>().ok()?.to_string().into()))
}

/// For a parser that takes a path: calls `read` with a temporary directory that has one file.
pub(crate) fn with_file<T>(name: &str, bytes: &[u8], read: impl FnOnce(&Path) -> T) -> T {
    let dir = env::temp_dir().join(format!("warren-fuzz-{}-{}", std::process::id(), fastrand::u64(..)));
    let made = fs::create_dir(&dir).and_then(|()| fs::write(dir.join(name), bytes));
    assert!(made.is_ok(), "{}: {made:?}", dir.display());
    let result = read(&dir);
    // A directory that stays behind is no finding.
    let _ = fs::remove_dir_all(&dir);
    result
}

/// A peer that sends these bytes, whatever it is told.
pub(crate) fn script(bytes: &[u8]) -> AllowStdIo<Script> {
    AllowStdIo::new(Script { unread: io::Cursor::new(bytes.to_vec()), told: Vec::new() })
}

pub(crate) struct Script {
    pub(crate) unread: io::Cursor<Vec<u8>>,
    pub(crate) told: Vec<u8>,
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
