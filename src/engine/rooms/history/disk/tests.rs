use super::*;
use crate::{
    base::{
        files::TestDir,
        model::{Keep, Timestamp},
    },
    engine::rooms::history::log::Key,
};

fn message(n: usize) -> Stored {
    (format!("room{}", n % 2).parse().expect("a room"), format!("message {n}").into_bytes().into())
}

fn files(dir: &TestDir) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.0.join("history")).expect("a directory");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    files.sort();
    files
}

fn open(dir: &TestDir) -> (Disk, Vec<Stored>) {
    let mut messages = Vec::new();
    let disk = Disk::open(dir.0.join("history"), &mut |room, data| messages.push((room, data.into())));
    (disk.expect("a directory"), messages)
}

/// The number of damaged bytes of a file, and its messages.
fn decoded(bytes: &[u8]) -> (usize, Vec<Stored>) {
    let mut messages = Vec::new();
    let damaged = decode(bytes, &mut |room, data| messages.push((room, data.into())));
    (damaged, messages)
}

fn write(disk: &mut Disk, numbers: std::ops::Range<usize>) {
    let history = History::new(Keep { age: std::time::Duration::ZERO, bytes: 0 });
    for (room, data) in numbers.map(message) {
        disk.add(&room, &data, Instant::now());
    }
    smol::block_on(disk.end(&history));
}

#[test]
fn what_was_written_is_read_again() {
    let dir = TestDir::new();
    let (mut disk, messages) = open(&dir);
    assert!(messages.is_empty());
    write(&mut disk, 0..3);
    write(&mut disk, 3..5);
    write(&mut disk, 5..5);
    assert_eq!(files(&dir).len(), 1, "a small file is added to");
    let (mut disk, messages) = open(&dir);
    assert_eq!(messages, (0..5).map(message).collect::<Vec<_>>());
    write(&mut disk, 5..6);
    assert_eq!(open(&dir).1.len(), 6);
}

#[test]
fn a_flipped_byte_costs_one_message_or_what_follows_and_never_the_start() {
    let bytes = encode(&(0..4).map(message).collect::<Vec<_>>());
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x41;
        let (lost, messages) = decoded(&damaged);
        assert!(lost > 0, "{at}");
        assert!(messages.len() < 4 && messages.iter().all(|known| (0..4).any(|n| message(n) == *known)));
    }
    let size = encode(&[message(0)]).len() - MAGIC.len();
    let mut damaged = bytes.clone();
    damaged[MAGIC.len() + size + 20] ^= 1;
    let (lost, messages) = decoded(&damaged);
    assert_eq!((lost, messages.len()), (size, 3), "the others are served");
    for length in 0..bytes.len() {
        assert!(decoded(&bytes[..length]).1.len() < 4);
    }
}

#[test]
fn many_files_become_one_and_a_leftover_is_removed() {
    let dir = TestDir::new();
    (0..limits::HISTORY_FILES).for_each(|n| write(&mut open(&dir).0, n..n + 1));
    assert_eq!(files(&dir).len(), limits::HISTORY_FILES);
    fs::write(dir.0.join("history").join("00000099.log.7.tmp"), &MAGIC[..9]).expect("written");
    let (mut disk, _) = open(&dir);
    write(&mut disk, 100..101);
    assert_eq!(files(&dir).len(), 1, "all that is remembered, which is nothing here");
}

#[test]
fn a_full_disk_is_no_reason_to_stop() {
    let dir = TestDir::new();
    let (mut disk, _) = open(&dir);
    fs::remove_dir_all(dir.0.join("history")).expect("removed");
    fs::write(dir.0.join("history"), "a file in its place").expect("written");
    write(&mut disk, 0..1);
    assert!(disk.retry.is_some() && disk.is_whole && disk.next_timeout().is_some());
}

#[test]
fn only_warrens_own_whole_files_are_removed() {
    let dir = TestDir::new();
    let history = dir.0.join("history");
    fs::create_dir(&history).expect("a directory");
    let own = encode(&[message(0), message(1)]);
    let later = [b"warren history 2\n", &own[MAGIC.len()..]].concat();
    let others: [(&str, &[u8]); 9] = [
        ("thesis.tmp", b"mine"),
        ("empty.tmp", b""),
        ("00000001.log", b"mine"),
        ("00000002.log", b""),
        ("00000003.log", &later),
        ("00000004.log.7.tmp", b"mine"),
        ("20261201.log", b"mine"),
        ("5.log", &own),
        ("copy.log", &own),
    ];
    others.iter().for_each(|(name, bytes)| fs::write(history.join(name), bytes).expect("written"));
    fs::write(history.join("00000000.log"), &own[..own.len() - 3]).expect("written");
    assert_eq!(open(&dir).1, [message(0)]);
    write(&mut open(&dir).0, 0..1);
    assert!(!history.join("00000000.log").exists(), "the first write sets a damaged file aside");
    (0..limits::HISTORY_FILES).for_each(|n| write(&mut open(&dir).0, n..n + 1));
    for (name, bytes) in others.into_iter().chain([("00000000.log.damaged", &own[..own.len() - 3])]) {
        assert_eq!(fs::read(history.join(name)).expect(name), bytes, "{name}");
    }
    assert_eq!(files(&dir).len(), others.len() + 2, "one file has replaced warren's own");
}

#[test]
fn a_file_is_not_added_to_beyond_its_size() {
    let dir = TestDir::new();
    let (mut disk, _) = open(&dir);
    let count = limits::HISTORY_SAVE_BYTES / 40;
    (0..3).for_each(|part| write(&mut disk, part * count..(part + 1) * count));
    assert_eq!((files(&dir).len(), open(&dir).1.len()), (3, 3 * count));
}

#[test]
fn a_long_history_is_written_in_several_files() {
    let dir = TestDir::new();
    let (disk, (room, _)) = (open(&dir).0, message(0));
    let messages: Vec<Stored> = (0..200).map(|n| (room.clone(), [n; 10_000].into())).collect();
    let saved = write_new(&disk.dir, None, &messages, &[]);
    assert!(saved.result.is_ok() && saved.numbers == [0, 1, 2]);
    assert!(open(&dir).1 == messages);
}

#[test]
fn expired_messages_leave_the_disk_of_a_quiet_room() {
    let (dir, start, author) = (TestDir::new(), Instant::now(), libp2p::PeerId::random());
    let day = |number: u32| Timestamp::from_ms(1_800_000_000_000).ahead(limits::HISTORY_TIDY * number);
    let mut history = History::new(Keep { age: 3 * limits::HISTORY_TIDY, bytes: 1 << 20 });
    write(&mut open(&dir).0, 0..2);
    for (number, (room, data)) in [(0, message(0)), (2, message(1))] {
        history.insert(&room, Key::new(&author, day(number), [number as u8; 32]), &data, day(number));
    }
    let (mut disk, _) = open(&dir);
    let mut stored_on = |number: u32| {
        history.expire(day(number), |_| true);
        disk.poll(&history, start + limits::HISTORY_TIDY * number);
        smol::block_on(disk.finish());
        (open(&dir).1, files(&dir))
    };
    let before = stored_on(2);
    assert_eq!(before.0.len(), 2);
    assert_eq!(stored_on(3), before, "nothing is written while all is remembered");
    let after = stored_on(4);
    assert_eq!(after.0, [message(1)]);
    assert_eq!(stored_on(5), after);
    assert_eq!(stored_on(6).0, []);
}

#[test]
fn the_files_of_a_busy_room_hold_twice_the_history_at_most() {
    let (dir, author, budget) = (TestDir::new(), libp2p::PeerId::random(), 2 << 20);
    let mut history = History::new(Keep { age: limits::HISTORY_TIDY, bytes: budget });
    let (mut disk, (room, _), data) = (open(&dir).0, message(0), [7; 10_000]);
    let (mut peak, mut written, mut latest) = (0, 0, PathBuf::new());
    let size = |file: &PathBuf| fs::metadata(file).expect("a file").len() as usize;
    for number in 0..1_000_u64 {
        let now = Timestamp::from_ms(1_800_000_000_000 + number);
        history.insert(&room, Key::new(&author, now, sha256(number.to_be_bytes())), &data, now);
        disk.add(&room, &data, Instant::now());
        if number % 25 == 24 {
            smol::block_on(disk.end(&history));
            let files = files(&dir);
            peak = peak.max(files.iter().map(size).sum());
            written += files.iter().filter(|file| **file > latest).map(size).sum::<usize>();
            latest = files.last().expect("a file").clone();
        }
    }
    assert!(peak <= 2 * budget + 2 * limits::HISTORY_SAVE_BYTES, "{peak} bytes on disk");
    assert!(written <= 2 * 1_000 * data.len(), "{written} bytes written");
}
