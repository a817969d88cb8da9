//! A backup with any bytes. No path that the reader accepts may lead out of its directory.

use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt,
    path::{Component, Path},
};

use warren_base::hash::sha256;
use warren_model::identity;
use warren_net::internal::fuzzing::{key, round_trip, with_file};

use super::{
    format::{Reader, Writer},
    places::ExternalPaths,
};
use crate::{files::traits::FileMetadata, settings::Kept};

/// The input lacks the hash, which a fuzzer could not find.
pub fn read(input: &[u8]) -> bool {
    let mut bytes = &[input, &sha256(input)].concat()[..];
    let result = Reader::new(&mut bytes).and_then(|mut reader| {
        while let Some(item) = reader.next_item()? {
            let path = Path::new(OsStr::from_bytes(item.path()));
            assert!(
                path.file_name().is_some()
                    && path.components().all(|part| matches!(part, Component::Normal(_)))
            );
            reader.copy(&item, &mut |_| Ok(()))?;
        }
        reader.finish()
    });
    result.is_ok()
}

pub fn samples() -> Vec<Vec<u8>> {
    backup().split_last_chunk::<32>().map(|(start, _)| start.to_vec()).into_iter().collect()
}

/// The files `identity.key` and `places`.
pub fn key_or_places(input: &[u8]) -> bool {
    let places = with_file("places", input, |dir| ExternalPaths::read(&Kept::in_dir(dir)));
    round_trip(input, &|bytes| {
        Some(identity::encode(&identity::decode(bytes, Path::new("key")).ok()?)?.to_vec())
    }) || places != ExternalPaths::default()
}

pub fn keys_and_places() -> Vec<Vec<u8>> {
    let keys =
        [identity::from_seed(1), key(1)].map(|key| identity::encode(&key).unwrap_or_default().to_vec());
    [&keys[..], &[b"warren places 1\n/etc/key\0/srv/history".to_vec()]].concat()
}

pub(super) fn backup() -> Vec<u8> {
    let (key, mut bytes) = (identity::encode(&identity::from_seed(1)).unwrap_or_default(), Vec::new());
    let files: [(&str, &[u8]); 6] = [
        ("history/history.db", b"SQLite"),
        ("state/files/album/a", b""),
        ("state/contacts", b"warren contacts 1\n"),
        ("state/private-rooms.names", b"# warren room names 1\nprivate family\npublic den\n"),
        ("state/remembered", b"warren remembered 1\nroom family\n"),
        ("state/identity.key", &key),
    ];
    let written = Writer::new(&mut bytes, 1_800_000_000_000).and_then(|mut writer| {
        for (path, mut file) in files {
            writer.add(path.as_bytes(), FileMetadata::default(), file.len() as u64, &mut file)?;
        }
        writer.finish()
    });
    assert!(written.is_ok());
    bytes
}
