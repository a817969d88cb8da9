//! Kills aimed at the import of a history of 0.3. `tests/system/crashes` aims at the database's later writes.
//!
//! After each kill the node starts alone, so that what it has of the past is what the disk had.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::fs::inotify::WatchFlags;
use serde_json::json;
use warren::internal::envelope::Body;
use warren::internal::history::{FILE_MAGIC, encode_file};
use warren::internal::limits;
use warren_lab::Scratch;
use warren_lab::node::{Node, PROMPTLY};

use super::watch::Watch;
use super::{SmallDisk, Tally, launch};
use crate::author::{Author, now, room};

/// Files that a node finds.
const FILES: [usize; 2] = [3, 32];

/// Messages of each.
const OF_FILE: usize = 2;

/// The name of the directory in a node's state directory.
const DIR: &str = "history";

/// The room of a node that is told no other.
const LOBBY: &str = "lobby";

/// Bytes of a message's length.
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

/// Kills aimed at the import.
pub(super) fn cut(warren: &Path, scratch: &Scratch, wanted: usize) -> Result<Tally> {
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
        victim.one(past, &mut tally).with_context(|| format!("after kill {}", tally.cuts))?;
    }
    Ok(tally)
}

impl Past {
    /// `files` files of `count` messages each.
    fn new(dir: PathBuf, files: usize, count: usize) -> Result<Self> {
        let author = Author::new("ada")?;
        let room = room(LOBBY)?;
        let now = now()?;
        let mut texts = Vec::new();
        for number in 1..=files {
            let mut messages = Vec::new();
            for _ in 0..count {
                let text = format!("old {:03}", texts.len());
                // Each has a time of its own, which is past.
                let time = now - Duration::from_millis(10_000 - texts.len() as u64);
                let envelope = author.seal_in(&room, time, &Body::text(text.clone()))?;
                messages.push((room.clone(), envelope));
                texts.push(text);
            }
            fs::write(dir.join(format!("{number:08}.log")), encode_file(&messages))?;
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

/// The names and contents of the files of 0.3 in a directory.
fn files(dir: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        files.push((entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?));
    }
    files.retain(|(name, _)| name.ends_with(".log"));
    files.sort();
    Ok(files)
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
    fn one(&self, past: &Past, tally: &mut Tally) -> Result<()> {
        past.copy(&self.dir())?;
        let (last, _) = files(&past.dir)?.pop().context("no file was written")?;
        let watch = Watch::of(&self.dir(), WatchFlags::CREATE | WatchFlags::DELETE)?;
        let node = self.start(None)?;
        watch.until(|event| event == "history.db", PROMPTLY)?;
        if !tally.kill(node, &watch, |event| event == last)? {
            return Ok(());
        }

        let written = fs::metadata(self.dir().join("history.db"))?.len();
        tally.count(self.dir().join(last).exists().then_some(written));
        let (texts, _) = self.remembers()?;
        ensure!(texts == past.texts, "of {} messages it has {texts:?}", past.texts.len());
        ensure!(files(&self.dir())?.is_empty(), "the import did not go on");
        Ok(())
    }

    /// Starts the node alone, and returns the texts of its history and its log.
    fn remembers(&self) -> Result<(Vec<String>, String)> {
        let mut node = self.start(None)?;
        let answer = node.command(json!({"cmd": "history", "limit": limits::HISTORY_SHOWN_MOST}))?;
        let messages = answer.body["messages"].as_array().context("no messages")?;
        let texts =
            messages.iter().map(|message| message["text"].as_str().unwrap_or_default().to_owned()).collect();
        Ok((texts, node.stop_with_log()?))
    }
}

/// Flips a byte in a file, at places all over it: the node starts, says so, and has the other messages.
pub(super) fn flips(warren: &Path, scratch: &Scratch, count: usize) -> Result<String> {
    let past = Past::new(scratch.state_dir("past")?, 1, FLIPPED)?;
    let victim = Victim { warren, state: scratch.state_dir("flipped")? };
    let (name, bytes) = files(&past.dir)?.pop().context("no file was written")?;
    // Their keys, texts and times are equally long.
    let size = (bytes.len() - FILE_MAGIC.len()) / FLIPPED;
    // The head of the second message, and places at equal distances.
    let head = (0..LENGTH + 10).map(|at| FILE_MAGIC.len() + size + at);
    let places = head.chain((0..count).map(|number| number * bytes.len() / count));
    let mut flips = 0;
    for at in places {
        past.copy(&victim.dir())?;
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << fastrand::u32(0..8);
        fs::write(victim.dir().join(&name), damaged)?;
        let (texts, log) = victim.remembers().with_context(|| format!("with byte {at} flipped"))?;
        let rest: Vec<&String> = match at.checked_sub(FILE_MAGIC.len()) {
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
    // Its identity has a place.
    victim.remembers()?;
    past.copy(&victim.dir())?;
    disk.fill()?;
    let old = files(&victim.dir())?;
    for option in ["rw", "ro"] {
        disk.remount(option)?;
        for number in 0..cuts {
            let (mut node, anchor) = victim.start_with_anchor()?;
            node.line(&json!({"cmd": "send", "text": "this has no place"}).to_string())?;
            if number == 0 {
                node.line(r#"{"cmd":"quit"}"#)?;
                node.wait_for("stopped")?;
                node.logs(if option == "rw" { "No space left" } else { "cannot use the history" }, PROMPTLY)
                    .with_context(|| format!("with a disk {option}"))?;
            } else {
                node.line(r#"{"cmd":"quit"}"#)?;
                std::thread::sleep(Duration::from_millis(fastrand::u64(0..20)));
            }
            drop((node, anchor));
            let (texts, _) = victim.remembers()?;
            ensure!(texts == past.texts, "with a disk {option} it has {texts:?}");
            ensure!(files(&victim.dir())? == old, "with a disk {option} a file has changed");
        }
    }
    Ok(format!("{cuts} kills with a full disk, {cuts} with a read-only one: the same history"))
}
