//! The released type `Disk` still writes and reads the history files of 0.2 and 0.3.

use std::{
    fs,
    path::PathBuf,
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use warren::{
    PeerId, limits,
    rooms::{
        clock::Timestamp,
        history::{Disk, History, Keep, Key, disk::Stored},
    },
};

const MAGIC: &[u8] = b"warren history 1\n";

/// The interval at which `Disk` checks its files for expired messages.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A directory that is removed on drop.
struct TestDir(PathBuf);

impl TestDir {
    fn new() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let dir = std::env::temp_dir().join(format!("warren-released-{}-{number}", std::process::id()));
        fs::create_dir_all(&dir).expect("a directory");
        Self(dir)
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        // A leftover only takes space.
        let _ = fs::remove_dir_all(&self.0);
    }
}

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

fn write(disk: &mut Disk, numbers: std::ops::Range<usize>) {
    let history = History::new(Keep { age: Duration::ZERO, bytes: 0 });
    for (room, data) in numbers.map(message) {
        disk.add(&room, &data, Instant::now());
    }
    smol::block_on(disk.end(&history));
}

/// Returns a history that contains these messages, in this order.
fn history_of(messages: &[Stored]) -> History {
    let mut history = History::new(Keep { age: DAY, bytes: 8 << 20 });
    let author = PeerId::random();
    for (number, (room, data)) in (0..).zip(messages) {
        let now = Timestamp::from_ms(1_800_000_000_000 + number);
        assert!(history.insert(room, Key::new(&author, now, id_of(number)), data, now));
    }
    history
}

fn id_of(number: u64) -> [u8; 32] {
    let mut id = [0; 32];
    id[..8].copy_from_slice(&number.to_be_bytes());
    id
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
    let retry = disk.next_timeout();
    assert!(retry.is_some());
    disk.add(&message(0).0, &vec![0; limits::HISTORY_SAVE_BYTES + 1], Instant::now());
    assert_eq!(disk.next_timeout(), retry, "a long queue does not cut the pause short");

    fs::remove_file(dir.0.join("history")).expect("removed");
    fs::create_dir(dir.0.join("history")).expect("a directory");
    smol::block_on(disk.end(&history_of(&[message(7)])));
    assert_eq!(open(&dir).1, [message(7)], "the next write stores the whole history");
}

#[test]
fn only_warrens_own_whole_files_are_removed() {
    let dir = TestDir::new();
    let history = dir.0.join("history");
    fs::create_dir(&history).expect("a directory");
    let source = TestDir::new();
    write(&mut open(&source).0, 0..2);
    let own = fs::read(&files(&source)[0]).expect("a file");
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
    let mut disk = open(&dir).0;
    let room = message(0).0;
    let messages: Vec<Stored> = (0..200).map(|n| (room.clone(), [n; 10_000].into())).collect();
    for (room, data) in &messages {
        disk.add(room, data, Instant::now());
    }
    smol::block_on(disk.end(&history_of(&messages)));
    assert_eq!(disk.next_timeout(), None, "the write has succeeded");
    assert_eq!(files(&dir), [0, 1, 2].map(|number| dir.0.join(format!("history/{number:08}.log"))));
    assert!(open(&dir).1 == messages);
}

#[test]
fn expired_messages_leave_the_disk_of_a_quiet_room() {
    let (dir, start, author) = (TestDir::new(), Instant::now(), PeerId::random());
    let day = |number: u32| Timestamp::from_ms(1_800_000_000_000).ahead(DAY * number);
    let mut history = History::new(Keep { age: 3 * DAY, bytes: 1 << 20 });
    write(&mut open(&dir).0, 0..2);
    for (number, (room, data)) in [(0, message(0)), (2, message(1))] {
        history.insert(&room, Key::new(&author, day(number), [number as u8; 32]), &data, day(number));
    }
    let (mut disk, _) = open(&dir);
    let mut stored_on = |number: u32| {
        history.expire(day(number), |_| true);
        disk.poll(&history, start + DAY * number);
        smol::block_on(disk.end(&history));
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
    let (dir, author, budget) = (TestDir::new(), PeerId::random(), 2 << 20);
    let mut history = History::new(Keep { age: DAY, bytes: budget });
    let (mut disk, (room, _), data) = (open(&dir).0, message(0), [7; 10_000]);
    let (mut peak, mut written, mut latest) = (0, 0, PathBuf::new());
    let size = |file: &PathBuf| fs::metadata(file).expect("a file").len() as usize;
    for number in 0..1_000_u64 {
        let now = Timestamp::from_ms(1_800_000_000_000 + number);
        history.insert(&room, Key::new(&author, now, id_of(number)), &data, now);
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
