//! Kills aimed at the history: a directory of small files, now and then with one that takes the place of all.
//!
//! After each kill the node starts alone, so that what it has of the past is what the disk had.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use libp2p::futures::executor::block_on;
use serde_json::json;
use warren::limits;
use warren::rooms::envelope::Body;
use warren::rooms::history::{Disk, History, Keep};
use warren_lab::Scratch;
use warren_lab::node::{Node, PROMPTLY};

use super::watch::Watch;
use super::{SmallDisk, Tally, launch};
use crate::author::{Author, now, room};

/// When a node writes its history.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum When {
    /// At a clean end.
    End,
    /// As soon as there is much of it.
    Flood,
}

/// Files that a node finds. The last number makes it write one in place of all.
const FILES: [usize; 3] = [0, 3, limits::HISTORY_FILES];

/// Messages of each.
const OF_FILE: usize = 2;

/// The name of the directory in a node's state directory.
const DIR: &str = "history";

/// The room of a node that is told no other.
const LOBBY: &str = "lobby";

/// What a file begins with, and the bytes of a message's length. Unit: bytes.
const MAGIC: usize = 17;
const LENGTH: usize = 4;

/// Messages of the file in which bytes are flipped.
const FLIPPED: usize = 4;

/// A directory of files, and what was said in them.
struct Past {
    dir: PathBuf,
    texts: Vec<String>,
}

/// A router that remembers.
struct Victim<'a> {
    warren: &'a Path,
    state: PathBuf,
}

impl When {
    pub(super) fn name(self) -> &'static str {
        match self {
            When::End => "history, at the end",
            When::Flood => "history, 256 KiB",
        }
    }

    /// Messages, and the bytes of each.
    fn messages(self) -> (usize, usize) {
        match self {
            When::End => (5, 500),
            When::Flood => (limits::HISTORY_SAVE_BYTES / 12_000 + 2, 12_000),
        }
    }
}

/// Kills aimed at one kind of write.
pub(super) fn cut(warren: &Path, scratch: &Scratch, when: When, wanted: usize) -> Result<Tally> {
    let pasts = FILES.map(|files| Past::new(scratch.state_dir("past")?, files, OF_FILE));
    let pasts: Vec<Past> = pasts.into_iter().collect::<Result<_>>()?;
    let victim = Victim { warren, state: scratch.state_dir("history")? };
    let mut tally = Tally::default();
    let deadline = Instant::now() + PROMPTLY * (wanted as u32 + 10);
    for past in pasts.iter().cycle() {
        if tally.cuts == wanted {
            break;
        }
        ensure!(Instant::now() < deadline, "{} of {wanted} kills in {PROMPTLY:?} each", tally.cuts);
        victim.one(past, when, &mut tally).with_context(|| format!("after kill {}", tally.cuts))?;
    }
    Ok(tally)
}

impl Past {
    /// `files` files of `count` messages each.
    fn new(dir: PathBuf, files: usize, count: usize) -> Result<Self> {
        let (author, room, now, mut texts) = (Author::new("ada")?, room(LOBBY)?, now()?, Vec::new());
        let nothing = History::new(Keep { age: Duration::ZERO, bytes: 0 });
        let mut disk = Disk::open(dir.clone(), &mut |_, _| {})?;
        for _ in 0..files {
            for _ in 0..count {
                let text = format!("old {:03}", texts.len());
                // Each has a time of its own, which is past.
                let time = now - Duration::from_millis(10_000 - texts.len() as u64);
                disk.add(&room, &author.seal_in(&room, time, &Body::text(text.clone()))?, Instant::now());
                texts.push(text);
            }
            block_on(disk.end(&nothing));
        }
        Ok(Past { dir, texts })
    }

    /// Puts a copy where a node looks for it.
    fn copy(&self, to: &Path) -> Result<()> {
        if to.exists() {
            fs::remove_dir_all(to)?;
        }
        fs::create_dir(to)?;
        for (name, bytes) in files(&self.dir)? {
            fs::write(to.join(name), bytes)?;
        }
        Ok(())
    }
}

/// The names and contents of all files of a directory.
fn files(dir: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        files.push((entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?));
    }
    files.sort();
    Ok(files)
}

/// The bytes of a file that was not written to its end.
fn leftover(dir: &Path) -> Result<Option<usize>> {
    let is_one = |(name, bytes): (String, Vec<u8>)| name.ends_with(".tmp").then_some(bytes.len());
    Ok(files(dir)?.into_iter().find_map(is_one))
}

impl Victim<'_> {
    fn dir(&self) -> PathBuf {
        self.state.join(DIR)
    }

    fn start(&self, anchor: Option<&str>) -> Result<Node> {
        launch(self.warren, "victim")
            .state(&self.state)
            .bootstrap(anchor)
            .option("--history", self.dir())
            .start()
    }

    /// Starts it in a room with a new anchor. An earlier one would bring back what earlier lives had, even with `--keep off`.
    fn start_with_anchor(&self) -> Result<(Node, Node)> {
        let mut anchor = launch(self.warren, "anchor").option("--keep", "off").start()?;
        let mut node = self.start(Some(&anchor.listening()?))?;
        node.members(1)?;
        Ok((node, anchor))
    }

    /// One life up to a kill, and what the next one has of it.
    fn one(&self, past: &Past, when: When, tally: &mut Tally) -> Result<()> {
        past.copy(&self.dir())?;
        let (count, bytes) = when.messages();
        let watch = Watch::new(&self.dir())?;
        let (mut node, anchor) = self.start_with_anchor()?;
        for number in 0..count {
            let text = format!("new {number:02} {}", "x".repeat(bytes));
            node.line(&json!({"cmd": "send", "text": text}).to_string())?;
        }
        if when == When::End {
            node.line(r#"{"cmd":"quit"}"#)?;
        }
        watch.until(|event| event.ends_with(".tmp"), PROMPTLY)?;
        if !tally.kill(node, &watch, |event| event.ends_with(".log"))? {
            return Ok(());
        }

        drop(anchor);
        let left = leftover(&self.dir())?;
        tally.count(left.map(|bytes| bytes as u64));
        let (texts, log) = self.remembers()?;
        let (old, new): (Vec<&String>, Vec<&String>) = texts.iter().partition(|text| text.starts_with("old"));
        ensure!(old.iter().copied().eq(&past.texts), "of {} old messages it has {old:?}", past.texts.len());
        let is_in_order = new.iter().enumerate().all(|(at, text)| text.starts_with(&format!("new {at:02} ")));
        ensure!(is_in_order, "it has {} new messages, and not the first ones", new.len());
        // The file is complete or missing.
        let is_whole = if when == When::End { new.len() == count } else { !new.is_empty() };
        ensure!(is_whole != left.is_some(), "{left:?} bytes were left, and it has {} messages", new.len());
        ensure!(left.is_none_or(|_| log.contains("interrupted")), "it does not say what it has cut: {log}");
        Ok(())
    }

    /// What a node that is alone has of the past, and its log.
    fn remembers(&self) -> Result<(Vec<String>, String)> {
        let mut node = self.start(None)?;
        let answer = node.command(json!({"cmd": "history", "limit": limits::HISTORY_SHOWN_MOST}))?;
        let messages = answer.body["messages"].as_array().context("no messages")?;
        let texts =
            messages.iter().map(|message| message["text"].as_str().unwrap_or_default().to_owned()).collect();
        let log = node.stop_with_log()?;
        // A disk that cannot be written keeps it.
        ensure!(
            log.contains("cannot") || leftover(&self.dir())?.is_none(),
            "what a kill left is still there"
        );
        Ok((texts, log))
    }
}

/// Flips a byte in a file, at places all over it: the node starts, says so, and has the other messages.
pub(super) fn flips(warren: &Path, scratch: &Scratch, count: usize) -> Result<String> {
    let past = Past::new(scratch.state_dir("past")?, 1, FLIPPED)?;
    let victim = Victim { warren, state: scratch.state_dir("flipped")? };
    let (name, bytes) = files(&past.dir)?.pop().context("no file was written")?;
    // Their keys, texts and times are equally long.
    let size = (bytes.len() - MAGIC) / FLIPPED;
    // The head of the second message, and places at equal distances.
    let head = (0..LENGTH + 10).map(|at| MAGIC + size + at);
    let places = head.chain((0..count).map(|number| number * bytes.len() / count));
    let mut flips = 0;
    for at in places {
        past.copy(&victim.dir())?;
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << fastrand::u32(0..8);
        fs::write(victim.dir().join(&name), damaged)?;
        let (texts, log) = victim.remembers().with_context(|| format!("with byte {at} flipped"))?;
        let rest: Vec<&String> = match at.checked_sub(MAGIC) {
            None => Vec::new(),
            // Without its length nothing behind it is found.
            Some(at) if at % size < LENGTH => past.texts.iter().take(at / size).collect(),
            Some(at) => {
                past.texts.iter().enumerate().filter(|(n, _)| *n != at / size).map(|(_, text)| text).collect()
            }
        };
        ensure!(texts.iter().eq(rest), "with byte {at} of {} flipped it has {texts:?}", bytes.len());
        ensure!(log.contains("damaged bytes"), "with byte {at} flipped it does not say so: {log}");
        flips += 1;
    }
    Ok(format!("{flips} flipped bytes in a file of the history: it started, said so, and had the rest"))
}

/// Full and read-only disks: it starts, has its past, and is killed whenever.
pub(super) fn disks(warren: &Path, scratch: &Scratch, cuts: usize) -> Result<String> {
    let disk = SmallDisk::new(scratch.state_dir("disk")?)?;
    let victim = Victim { warren, state: disk.0.clone() };
    let past = Past::new(scratch.state_dir("past")?, 3, OF_FILE)?;
    past.copy(&victim.dir())?;
    // Its identity has a place.
    victim.remembers()?;
    disk.fill()?;
    let old = files(&victim.dir())?;
    for option in ["rw", "ro"] {
        disk.remount(option)?;
        for number in 0..cuts {
            let (mut node, anchor) = victim.start_with_anchor()?;
            node.send("this has no place")?;
            if number == 0 {
                node.line(r#"{"cmd":"quit"}"#)?;
                node.wait_for("stopped")?;
                node.logs("cannot write the history", PROMPTLY)
                    .with_context(|| format!("with a disk {option}"))?;
            } else {
                node.line(r#"{"cmd":"quit"}"#)?;
                std::thread::sleep(Duration::from_millis(fastrand::u64(0..20)));
            }
            drop((node, anchor));
            let (texts, _) = victim.remembers()?;
            ensure!(texts == past.texts, "with a disk {option} it has {texts:?}");
            let mut files = files(&victim.dir())?;
            files.retain(|(name, _)| !name.ends_with(".tmp"));
            ensure!(files == old, "with a disk {option} a file has changed");
        }
    }
    Ok(format!("{cuts} kills with a full disk, {cuts} with a read-only one: the same history"))
}
