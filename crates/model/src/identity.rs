//! Generates, loads and saves a node's key pair, in a file that other libp2p programs can read.
//!
//! The file holds a libp2p `PrivateKey` protobuf, as `Keypair::to_protobuf_encoding` and its counterparts in
//! go and js write it (libp2p specs, peer-ids).

use std::{
    fmt::Display,
    io,
    io::{Read, Write},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use libp2p::identity::{KeyType, Keypair, PublicKey, ed25519, secp256k1};
use prost::Message;
use sha2::{Digest, Sha256};
use warren_base::{
    faults::{FaultList, Kind, faults},
    files::{self, mounts::Mount},
    limits::CONTROL_LOCK,
    logs,
    mutex::Mutex,
    store,
};
use zeroize::{Zeroize, Zeroizing};

/// Maximum size of a key file. warren's keys have up to 68 bytes, and RSA keys of other programs have a few
/// kB.
const KEY_FILE_BYTES: u64 = 16 * 1024;

use crate::features;

/// The folder beside the key in which `warren restore` collects files. It is locked while that command runs.
pub const RESTORE_STAGE: &str = "restore.part";

/// The bits of a file's mode that let its group or any user write it.
const WRITABLE_BY_OTHERS: u32 = 0o022;

/// The bits of a file's mode that let its group or any user read it.
const READABLE_BY_OTHERS: u32 = 0o044;

/// Why a key cannot be loaded or saved.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("cannot read the identity file '{0}': {1}; --identity names another one")]
    Read(PathBuf, io::Error),
    #[error("cannot write the identity file '{0}': {1}; --identity names another one")]
    Write(PathBuf, io::Error),
    #[error("the identity file '{0}' is empty; remove it to make a new identity")]
    Empty(PathBuf),
    #[error("the identity file '{0}' is not a regular file; name another path with --identity")]
    NotAFile(PathBuf),
    #[error("the identity file '{0}' has {1} bytes, more than any key; is it the right file?")]
    Large(PathBuf, u64),
    #[error(
        "the identity file '{0}' holds no libp2p private key ({1}); restore it from a backup, or remove it to make a new identity"
    )]
    Corrupt(PathBuf, String),
    #[error("the identity file '{0}' holds a {1} key; warren supports secp256k1 and ed25519")]
    Kind(PathBuf, &'static str),
    /// The fields are the access that others have ("read" or "write"), the path, and the file's mode.
    #[error("other users can {0} the identity file '{1}' (mode {2:03o}); {remedy}", remedy = how_to_protect(.1))]
    Exposed(&'static str, PathBuf, u32),
    #[error("cannot save a key of the type {0}; warren supports secp256k1 and ed25519")]
    Encode(&'static str),
}

/// Returns advice on how to make a file private to its owner. To save space, the smallest build, which is
/// recognised by its lack of the control socket, does not check the type of the file system.
fn how_to_protect(path: &Path) -> String {
    let by_mount = if features::CONTROL.is_built { Mount::of(path).and_then(Mount::advice) } else { None };
    by_mount.unwrap_or_else(|| format!("run: chmod 600 '{}'", path.display()))
}

/// Generates a key pair of the default type, secp256k1.
pub fn generate() -> Keypair {
    Keypair::generate_secp256k1()
}

/// Derives a key pair from a number. Anyone can derive the same key, so use this only in tests.
pub fn from_seed(seed: u64) -> Keypair {
    for attempt in 0u32.. {
        let hash = Sha256::new()
            .chain_update("warren secret key seed")
            .chain_update(seed.to_be_bytes())
            .chain_update(attempt.to_be_bytes())
            .finalize();
        // One hash in 2^128 is not a valid key.
        if let Ok(secret) = secp256k1::SecretKey::try_from_bytes(hash.to_vec()) {
            return secp256k1::Keypair::from(secret).into();
        }
    }
    unreachable!("one of 2^32 hashes is a key")
}

/// Reads the identity in `path`.
///
/// A file that other users can write is rejected. A file that they can only read is accepted with a warning:
/// the key may have leaked already, and refusing to start would not undo that.
pub fn load(path: &Path) -> Result<Keypair, IdentityError> {
    load_for(path, &FaultList::default())
}

/// Like [`load`], but reports a file that others can read in `faults`, the list of problems that the node
/// shows to the user until their cause is gone.
pub fn load_for(path: &Path, faults: &FaultList) -> Result<Keypair, IdentityError> {
    let read_error = |e| IdentityError::Read(path.into(), e);
    let file = files::open(path).map_err(|e| match e.kind() {
        io::ErrorKind::InvalidInput => IdentityError::NotAFile(path.into()),
        _ => read_error(e),
    })?;
    let metadata = file.metadata().map_err(read_error)?;
    if metadata.len() > KEY_FILE_BYTES {
        return Err(IdentityError::Large(path.into(), metadata.len()));
    }
    let mode = metadata.mode() & 0o777;
    if mode & WRITABLE_BY_OTHERS != 0 {
        return Err(IdentityError::Exposed("write", path.into(), mode));
    }
    if mode & READABLE_BY_OTHERS != 0 {
        let message = IdentityError::Exposed("read", path.into(), mode).to_string();
        let key = path.to_owned();
        let is_exposed = move || key.metadata().is_ok_and(|file| file.mode() & READABLE_BY_OTHERS != 0);
        faults!(faults, Kind::Identity).begin_while(&path.display(), message, is_exposed);
    }
    let mut bytes = Zeroizing::new(Vec::with_capacity(metadata.len() as usize));
    file.take(KEY_FILE_BYTES).read_to_end(&mut bytes).map_err(read_error)?;
    if bytes.is_empty() {
        return Err(IdentityError::Empty(path.into()));
    }
    // The file begins with the header of a format that only a later version of warren has.
    if store::is_later_version(&bytes) {
        return Err(IdentityError::Kind(path.into(), "later warren's"));
    }
    decode(&bytes, path)
}

/// Number of decoded public keys that are cached. Each takes about 300 bytes, and few members of a room send
/// at once.
const DECODED_KEYS: usize = 32;

/// Decodes the public key in a message. Recent keys are cached, since decompressing the curve point takes a
/// tenth as long as verifying a signature.
pub fn decode_public(bytes: &[u8]) -> Option<PublicKey> {
    static LATEST: Mutex<Vec<(Vec<u8>, PublicKey)>> = Mutex::new(Vec::new());
    let mut latest = LATEST.lock();
    if let Some((_, key)) = latest.iter().find(|(known, _)| known == bytes) {
        return Some(key.clone());
    }
    let key = PublicKey::try_decode_protobuf(bytes).ok()?;
    if latest.len() >= DECODED_KEYS {
        // Evict an arbitrary entry. A random number would make seeded simulations depend on what the process
        // has decoded before.
        latest.swap_remove(usize::from(*bytes.last()?) % DECODED_KEYS);
    }
    latest.push((bytes.into(), key.clone()));
    Some(key)
}

/// The protobuf message in the key file. libp2p's own codec is not used, because it leaves a copy of the key
/// in freed memory.
#[derive(prost::Message)]
struct PrivateKey {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bytes = "vec", tag = "2")]
    data: Vec<u8>,
}

impl Drop for PrivateKey {
    fn drop(&mut self) {
        self.data.zeroize();
    }
}

// The values of `PrivateKey::kind`, from the libp2p specification.
const RSA: i32 = 0;
const ED25519: i32 = 1;
const SECP256K1: i32 = 2;
const ECDSA: i32 = 3;

/// Decodes the contents of a key file. `path` is used only in errors.
pub fn decode(bytes: &[u8], path: &Path) -> Result<Keypair, IdentityError> {
    let corrupt = |why: &dyn Display| IdentityError::Corrupt(path.into(), why.to_string());
    let PrivateKey { kind, data } = &mut PrivateKey::decode(bytes).map_err(|e| corrupt(&e))?;
    let key = match *kind {
        _ if data.is_empty() => return Err(corrupt(&"the key has no bytes")),
        ED25519 => ed25519::Keypair::try_from_bytes(data).map(Keypair::from),
        SECP256K1 => {
            secp256k1::SecretKey::try_from_bytes(data).map(|key| secp256k1::Keypair::from(key).into())
        }
        RSA => return Err(IdentityError::Kind(path.into(), "RSA")),
        ECDSA => return Err(IdentityError::Kind(path.into(), "ECDSA")),
        _ => return Err(corrupt(&format_args!("unknown key type {kind}"))),
    };
    key.map_err(|e| corrupt(&e))
}

/// Encodes a key like `Keypair::to_protobuf_encoding`. Returns `None` unless the key is secp256k1 or ed25519.
pub fn encode(key: &Keypair) -> Option<Zeroizing<Vec<u8>>> {
    let (kind, data) = match key.clone().try_into_ed25519() {
        Ok(key) => (ED25519, key.to_bytes().to_vec()),
        Err(_) => (SECP256K1, key.clone().try_into_secp256k1().ok()?.secret().to_bytes().to_vec()),
    };
    Some(PrivateKey { kind, data }.encode_to_vec().into())
}

/// Reads the identity in `path`. If there is no file, generates an identity and writes it there.
pub fn load_or_create(path: &Path, generate: fn() -> Keypair) -> Result<Keypair, IdentityError> {
    load_or_create_for(path, generate, &FaultList::default())
}

/// Like [`load_or_create`], but reports a file that others can read as a fault in `faults`.
pub fn load_or_create_for(
    path: &Path,
    generate: fn() -> Keypair,
    faults: &FaultList,
) -> Result<Keypair, IdentityError> {
    if features::HAS_BACKUPS && is_being_restored(path) {
        let why = "a restore is under way there, or was interrupted; let it end, or repeat it with --replace";
        return Err(IdentityError::Read(path.into(), io::Error::new(io::ErrorKind::ResourceBusy, why)));
    }
    match load_for(path, faults) {
        Err(IdentityError::Read(_, e)) if e.kind() == io::ErrorKind::NotFound => {
            let key = generate();
            save_with(files::write_atomically, &key, path)?;
            logs::info!("made a new identity in '{}'", path.display());
            Ok(key)
        }
        result => result,
    }
}

/// Whether a restore is running, or was interrupted halfway. Both leave the folder `RESTORE_STAGE`. If the
/// key exists, an interrupted restore has changed either nothing or everything, so only a running one counts,
/// which holds the folder's lock.
fn is_being_restored(key: &Path) -> bool {
    let stage = key.with_file_name(RESTORE_STAGE);
    store::exists(&stage) && (!store::exists(key) || store::lock(&stage, CONTROL_LOCK).is_err())
}

/// Writes an identity to `path` atomically. Only the file's owner can read it.
pub fn save(key: &Keypair, path: &Path) -> Result<(), IdentityError> {
    // When root copies a key, the copy must stay owned by root, whoever owns the directory.
    save_with(|path, bytes| files::replace_with(path, &mut |file, _| file.write_all(bytes), None), key, path)
}

fn save_with(
    write: fn(&Path, &[u8]) -> io::Result<()>,
    key: &Keypair,
    path: &Path,
) -> Result<(), IdentityError> {
    let bytes = encode(key).ok_or(IdentityError::Encode(kind(key)))?;
    write(path, &bytes).map_err(|e| IdentityError::Write(path.into(), e))
}

/// Returns the name of a key's type.
pub fn kind(key: &Keypair) -> &'static str {
    match key.key_type() {
        KeyType::Ed25519 => "ed25519",
        KeyType::Secp256k1 => "secp256k1",
        KeyType::RSA => "rsa",
        KeyType::Ecdsa => "ecdsa",
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use warren_base::testing::TestDir;

    use super::*;

    #[test]
    fn a_public_key_is_decoded_alike_whether_it_is_remembered_or_not() {
        let keys: Vec<_> = (0..3 * DECODED_KEYS as u64).map(|seed| from_seed(seed).public()).collect();
        for key in keys.iter().chain(&keys).flat_map(|key| [key, key]) {
            let bytes = key.encode_protobuf();
            assert_eq!(decode_public(&bytes).as_ref(), Some(key));
            assert_eq!(decode_public(&bytes[..bytes.len() - 1]), None);
        }
    }

    #[test]
    fn a_new_identity_is_private_and_stays_the_same() {
        let dir = TestDir::new();
        let path = dir.0.join("state/identity.key");
        let made = load_or_create(&path, generate).expect("makes");
        assert_eq!(fs::metadata(&path).expect("there").mode() & 0o777, 0o600);
        assert_eq!(fs::metadata(dir.0.join("state")).expect("there").mode() & 0o777, 0o700);
        let loaded = load_or_create(&path, generate).expect("loads");
        assert_eq!(made.public(), loaded.public());
        assert_eq!(fs::read_dir(dir.0.join("state")).expect("there").count(), 1, "no temporary file is left");
    }

    #[test]
    fn keys_are_encoded_as_libp2p_encodes_them() {
        for key in [Keypair::generate_ed25519(), Keypair::generate_secp256k1()] {
            let bytes = key.to_protobuf_encoding().expect("encodes");
            assert_eq!(decode(&bytes, Path::new("key")).expect("decodes").public(), key.public());
            assert_eq!(encode(&key), Some(bytes.into()));
        }
    }

    #[test]
    fn other_key_types_are_refused_by_name() {
        for (kind, name) in [(0, "RSA"), (3, "ECDSA"), (9, "type 9")] {
            let error = decode(&[0x08, kind, 0x12, 1, 0], Path::new("key")).expect_err("refused");
            assert!(error.to_string().contains(name), "{error}");
        }
    }

    #[test]
    fn ed25519_is_accepted() {
        let dir = TestDir::new();
        let path = dir.0.join("key");
        let key = Keypair::generate_ed25519();
        save(&key, &path).expect("saves");
        assert_eq!(load(&path).expect("loads").public(), key.public());
    }

    #[test]
    fn a_bad_file_is_refused_with_its_name() {
        let dir = TestDir::new();
        let path = dir.0.join("key");
        for (bytes, part) in [
            (&b""[..], "is empty"),
            (&b"hello"[..], "no libp2p private key"),
            (&[0u8; 20_000][..], "20000 bytes"),
        ] {
            fs::write(&path, bytes).expect("writes");
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("chmod");
            let error = load(&path).expect_err("refused").to_string();
            assert!(error.contains(part) && error.contains("key"), "{error}");
        }
        let error = load(&dir.0).expect_err("a directory").to_string();
        assert!(error.contains("regular file"), "{error}");
        let pipe = dir.0.join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("coreutils").success());
        let error = load(&pipe).expect_err("a pipe that nothing writes to").to_string();
        assert!(error.contains("regular file"), "{error}");
    }

    #[test]
    fn a_file_that_others_can_write_is_refused() {
        let dir = TestDir::new();
        let path = dir.0.join("key");
        save(&generate(), &path).expect("saves");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).expect("chmod");
        assert!(load(&path).is_ok(), "readable by others: used, with a warning");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o662)).expect("chmod");
        assert!(matches!(load(&path), Err(IdentityError::Exposed("write", _, 0o662))));
    }

    #[test]
    fn a_seed_always_gives_the_same_key() {
        assert_eq!(from_seed(1).public(), from_seed(1).public());
        assert_ne!(from_seed(1).public(), from_seed(2).public());
    }
}
