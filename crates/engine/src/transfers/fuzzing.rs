//! What `tests/fuzz` gives the receiver of files.

pub mod stored;

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
    time::Instant,
};

use libp2p::PeerId;
use warren_base::hash::sha256;
use warren_model::{
    event::{Transfer, TransferState},
    file_name,
};

use super::{
    limits,
    record::Record,
    unpacker::Unpacker,
    wire::{HASH_BYTES, Offer, OfferStatus, Preface, Reply, Version},
    worker::{JobError, Worker},
};

/// Gives a receiver an offer, and the rest of the input as the contents. The first byte selects the protocol, whether the first
/// stream is damaged, and after how many bytes each stream is cut.
///
/// # Panics
/// If the receiver panics, loses a byte at a cut, stores other bytes than were sent, or makes anything outside its directory.
pub fn file(input: &[u8]) {
    let Some((&mode, mut data)) = input.split_first() else { return };
    let is_damaged = mode & 2 == 2;
    let version = Version::ALL[usize::from(mode >> 2 & 1)];
    if let Ok(reply) = smol::future::block_on(Reply::read(&mut { data })) {
        assert!(!reply.exceptions.contains(char::is_control));
    }
    if let Ok(preface) = Preface::read(&mut { data }) {
        assert!(data[1..].starts_with(&preface.encode()[1..]));
    }
    let preface = if version == Version::Three { Preface::default().encode() } else { Vec::new() };
    let Ok(offer) = smol::future::block_on(Offer::read(&mut data)) else { return };
    assert!(
        file_name::safe(&offer.name) == offer.name
            && !offer.name.starts_with('.')
            && !offer.name.contains('/')
    );
    let again = smol::future::block_on(Offer::read(&mut &*offer.encode()));
    assert!(again.is_ok_and(|again| again.encode() == offer.encode()));
    let Some(scratch) = Scratch::new() else { return };
    let data = &data[..data.len().min(limits::PIECE_BYTES)];
    let (mut worker, mut buffer) =
        (receiver(offer, data.len(), &scratch), vec![0; HASH_BYTES + limits::PIECE_BYTES]);
    let step = (data.len() * (1 + usize::from(mode >> 2)) / 48).max(data.len() / 4 + 1);
    let mut expected = 0;
    for attempt in 0..10 {
        let mut hash = sha256(data);
        hash[0] ^= u8::from(is_damaged && attempt == 0);
        let end = data.len().min(step.saturating_add(expected));
        let mut stream =
            Sender { bytes: &[&preface[..], &hash, &data[expected..end]].concat(), reply: Vec::new() };
        let result = worker.receive(&mut stream, &mut buffer, version);
        // Without a reply, the disk is full.
        assert!(stream.reply.is_empty() || stream.reply == OfferStatus::Send.encode(expected as u64));
        match result {
            Err(JobError::Interrupted(_)) => expected = if end < data.len() { end } else { 0 },
            Err(JobError::Disk(_)) => return scratch.check(),
            Ok(()) => break,
        }
    }
    let Record { transfer, traits, .. } = &worker.record;
    assert!(worker.record.has_arrived());
    assert!(traits.kind.is_archive() || fs::read(&transfer.path).is_ok_and(|stored| stored == data));
    scratch.check();
}

/// Unpacks an archive twice: at once, and in parts whose length is the first byte.
///
/// # Panics
/// If the reader panics, makes anything outside its folder, or the parts matter.
pub fn archive(input: &[u8]) {
    let Some((&step, bytes)) = input.split_first() else { return };
    let [whole, in_parts] = [bytes.len(), step.into()].map(|step| {
        let scratch = Scratch::new()?;
        let (root, mut unpacker) = (File::open(scratch.inbox()).ok()?, Unpacker::default());
        let is_read = bytes.chunks(step.max(1)).all(|part| unpacker.write(&root, 0, part).is_ok());
        scratch.check();
        Some(is_read.then_some((unpacker.head, unpacker.written)))
    });
    assert!(whole == in_parts);
}

fn receiver(Offer { token, name, traits, .. }: Offer, size: usize, scratch: &Scratch) -> Worker {
    let transfer = Transfer {
        number: 1,
        peer: PeerId::random(),
        nick: None,
        is_inbound: true,
        path: format!("{}/{name}", scratch.inbox().display()),
        name,
        size: size as u64,
        offset: 0,
        state: TransferState::Waiting,
        cause: String::new(),
    };
    let record = Record {
        transfer,
        token,
        source_version: 0,
        traits,
        skipped: String::new(),
        list: None,
        has_begun: false,
        first_number: None,
        file: String::new(),
        faults: Default::default(),
    };
    let (reports, stop) = (async_channel::bounded(1).0, async_channel::bounded(1).1);
    let inboxes = super::inboxes::Inboxes::new(None, &record.faults);
    Worker {
        slot: 0,
        record,
        reports,
        stop,
        inboxes,
        next_report: Instant::now(),
        reported_offset: None,
        is_unsaved: false,
    }
}

/// A stream that is cut after these bytes.
struct Sender<'a> {
    bytes: &'a [u8],
    reply: Vec<u8>,
}

impl Read for Sender<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes.is_empty() {
            Err(io::ErrorKind::ConnectionReset.into())
        } else {
            self.bytes.read(buffer)
        }
    }
}

impl Write for Sender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.reply.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A directory that has only the inbox. It is in memory if that is possible, since the receiver syncs.
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Option<Self> {
        let name = format!("warren-fuzz-{}-{}", std::process::id(), fastrand::u64(..));
        let make = |parent: &Path| {
            let scratch = Scratch(parent.join(&name));
            fs::create_dir_all(scratch.inbox()).is_ok().then_some(scratch)
        };
        make(Path::new("/dev/shm")).or_else(|| make(&std::env::temp_dir()))
    }

    fn inbox(&self) -> PathBuf {
        self.0.join("in")
    }

    fn check(&self) {
        assert!(fs::read_dir(&self.0).is_ok_and(|entries| entries.count() == 1), "something left the inbox");
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // It only takes space.
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use warren_base::testing::effort;

    use super::*;
    use crate::{
        files::traits::{FileMetadata, Kind},
        limits::FOLDER_DEPTH,
    };

    fn entry(kind: Kind, path: &str, contents: &[u8]) -> Vec<u8> {
        let (traits, size) = (FileMetadata { kind, modified: Some(1) }.encode(), contents.len() as u64);
        [&traits[..], &size.to_be_bytes(), &(path.len() as u16).to_be_bytes(), path.as_bytes(), contents]
            .concat()
    }

    #[test]
    fn damaged_offers_and_archives_do_no_harm() {
        let entries = [
            entry(Kind::Folder, "a", b""),
            entry(Kind::File, "a/b", b"some text"),
            entry(Kind::Executable, "1 c", b"#!"),
            entry(Kind::File, "2 ..", b""),
            entry(Kind::File, "a/../../d", b"out"),
        ];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..effort(100, 400) {
            let traits = FileMetadata { kind: Kind::ALL[random.usize(..4)], modified: Some(random.i64(..)) };
            let offer = Offer { is_withdrawn: false, token: 7, size: 0, name: "f.txt".into(), traits };
            let packed = entries[..random.usize(..=entries.len())].concat();
            for (target, mut input) in
                [(file as fn(&[u8]), [offer.encode(), packed.clone()].concat()), (archive, packed)]
            {
                input.insert(0, random.u8(..));
                for _ in 0..random.usize(..3) {
                    let at = random.usize(..input.len());
                    input[at] = random.u8(..);
                }
                target(&input);
            }
        }
    }

    #[test]
    fn nothing_leaves_the_folder_follows_a_link_or_replaces_a_file() {
        let scratch = Scratch::new().expect("a directory");
        std::os::unix::fs::symlink(&scratch.0, scratch.inbox().join("up")).expect("a link");
        std::os::unix::fs::symlink(scratch.0.join("new"), scratch.inbox().join("link")).expect("a link");
        let root = File::open(scratch.inbox()).expect("the inbox");
        let unpack = |is_resuming, bytes: &[u8]| {
            let mut unpacker = Unpacker::default();
            unpacker.is_resuming = is_resuming;
            unpacker.write(&root, 0, bytes).is_ok()
        };
        let absolute = format!("{}/x", scratch.0.display());
        for path in ["../x", &absolute, "", ".", "..", "up/x", "up", "link", "none/x", "a\0b"] {
            for kind in [Kind::File, Kind::Folder] {
                assert!(
                    !unpack(false, &entry(kind, path, b"")) && !unpack(true, &entry(kind, path, b"")),
                    "{path}"
                );
            }
        }
        scratch.check();
        assert!(
            unpack(false, &entry(Kind::File, "f", b"first"))
                && unpack(false, &entry(Kind::File, "f", b"other"))
        );
        assert_eq!(fs::read(scratch.inbox().join("f")).expect("made"), b"first");
        let others = fs::read_dir(scratch.inbox()).expect("the inbox").flatten();
        let mut others = others.filter(|entry| entry.file_name().to_string_lossy().starts_with("f~"));
        assert_eq!(fs::read(others.next().expect("a substitute").path()).expect("made"), b"other");
        let nested = |depth| entry(Kind::Folder, &vec!["d"; depth].join("/"), b"");
        assert!((1..=FOLDER_DEPTH).all(|depth| unpack(false, &nested(depth))));
        assert!(!unpack(false, &nested(FOLDER_DEPTH + 1)));
    }
}
