//! An attack on what members remember: hostile ones compare histories with the node in every way that is wrong.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;
use warren::internal::envelope::Body;
use warren_lab::node::Node;
use warren_lab::program::{Carrier, ROOM};
use warren_lab::table::{Limit, aim};

use super::members::shown;
use super::rows::BUFFERS;
use super::scene::Scene;
use super::{Finding, Row};
use crate::author::{Author, now, room};

pub(super) const ROW: Row = Row { name: "history", title: "a history of 100,000 and worse", play };

/// What honest members have said before.
const BEFORE: &str = "before";
const LINES: usize = 200;

/// Valid messages of hostile members, how many authors they have, and how many go into one exchange. If they had many
/// authors, the shares of honest ones would be smaller than [`LINES`].
const ENTRIES: usize = 100_000;
const AUTHORS: usize = 5;
const BATCH: usize = 3500;

/// Between two of them: together they are as old as the node remembers, and newer than [`LINES`].
const APART: Duration = Duration::from_millis(600);

/// What nobody may ever be shown: from next year, with a signature that is wrong, of another room.
const BAD: [&str; 3] = ["next year", "forged", "elsewhere"];
const OF_EACH: usize = 1000;
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// Members that join during the siege. Some begin to compare themselves, others wait for the node to begin.
const JOINING: [u64; 3] = [70, 71, 73];

/// One that hostile members know first. It has no aim: each of them may keep it waiting for a while.
const SURROUNDED: u64 = 74;

/// How long one should take until it has all that honest members have said. Unit: s.
const CAUGHT_UP: f64 = 20.0;

/// How long it tries. The lines that it then lacks are lost.
const PATIENCE: Duration = Duration::from_secs(60);

/// Between two looks at what it has.
const LOOK: Duration = Duration::from_millis(500);

fn play(scene: &mut Scene<'_>) -> Result<Finding> {
    let site = scene.site;
    let path = site.world.scratch.path("entries");
    std::fs::write(&path, entries()?)?;
    for number in 0..LINES {
        scene.honest.nodes()[1 + number % 2].line(&format!("send {BEFORE} {number:03}"))?;
        sleep(Duration::from_millis(10));
    }
    sleep(LOOK);
    let entries = path.to_string_lossy().into_owned();
    let options = ["--networks", "16", "--tasks", "16", "--room", ROOM, "--entries", &entries];
    scene.besiege("history", &options)?;
    let addr = scene.honest.addr.clone();
    // It knows no other honest member.
    let joining = |seed| site.other("a member that joins", &site.seeker, ROOM, seed).arg("--no-discovery");
    let mut surrounded = joining(SURROUNDED).start()?;
    scene.besiege_other(&surrounded.address("11.0.", Carrier::Tcp)?, "history", &options)?;
    sleep(Duration::from_secs(3));
    let (mut joined, mut took) = (Vec::new(), Vec::new());
    let last = scene.talk_while(|| {
        for seed in JOINING {
            let mut node = joining(seed).bootstrap([&addr]).start()?;
            took.push(catches_up(&mut node)?);
            joined.push(node);
        }
        surrounded.command(json!({"cmd": "connect", "addr": addr}))?;
        let last = catches_up(&mut surrounded)?;
        joined.push(surrounded);
        Ok(last)
    })?;
    let kept = history(&mut scene.honest.nodes()[0])?;
    ensure!(before(&kept) == LINES, "the besieged node itself has {} of {LINES} lines", before(&kept));
    let mut bad = kept.iter().filter(|text| BAD.iter().any(|bad| text.starts_with(bad))).count();
    for node in scene.honest.nodes().iter_mut().chain(&mut joined) {
        bad += BAD.iter().map(|bad| shown(node, bad).len()).sum::<usize>();
    }
    eprintln!("  those that joined had all after {took:.1?} s, the surrounded one after {last:.1} s");
    let (slowest, growth) = (took.into_iter().fold(0.0, f64::max), scene.honest.growth_mb()?);
    aim("catching up", slowest, " s", Limit::AtMost(CAUGHT_UP));
    Ok(Finding {
        figure: format!("{slowest:.1} s, {bad} bad, {growth:.1} MB"),
        aim: format!("< {PATIENCE:?}, 0, <= {BUFFERS} MB"),
        is_met: slowest < PATIENCE.as_secs_f64() && bad == 0 && growth <= BUFFERS,
    })
}

/// Seconds until a node has all that honest members have said before.
fn catches_up(node: &mut Node) -> Result<f64> {
    let began = Instant::now();
    while before(&history(node)?) < LINES && began.elapsed() < PATIENCE {
        sleep(LOOK);
    }
    Ok(began.elapsed().as_secs_f64())
}

fn before(texts: &[String]) -> usize {
    texts.iter().filter(|text| text.starts_with(BEFORE)).count()
}

/// All texts of the room that a node remembers.
fn history(node: &mut Node) -> Result<Vec<String>> {
    Ok(warren_lab::memory_of::texts(node, ROOM)?.into_values().collect())
}

/// The messages of hostile members, in batches: the length of each in two bytes, and nothing behind a batch.
fn entries() -> Result<Vec<u8>> {
    let began = Instant::now();
    let (room, other) = (room(ROOM)?, room("elsewhere")?);
    let mut bytes = Vec::new();
    let mut add = |message: &[u8]| {
        bytes.extend((message.len() as u16).to_be_bytes());
        bytes.extend(message);
    };
    let now = now()?;
    let mallory = Author::new("mallory")?;
    for bad in BAD {
        for number in 0..OF_EACH {
            let text = Body::text(format!("{bad} {number}"));
            let time = if bad == BAD[0] { now + YEAR } else { now };
            let mut message = mallory.seal_in(if bad == BAD[2] { &other } else { &room }, time, &text)?;
            if bad == BAD[1] {
                // The signature is the end.
                if let Some(byte) = message.last_mut() {
                    *byte ^= 1;
                }
            }
            add(&message);
        }
        add(&[]);
    }
    let authors: Vec<Author> = (0..AUTHORS).map(|_| Author::new("mallory")).collect::<Result<_>>()?;
    for number in 0..ENTRIES {
        let time = now - APART * (ENTRIES - number) as u32;
        let text = Body::text(format!("a long story, part {number}"));
        add(&authors[number % AUTHORS].seal_in(&room, time, &text)?);
        if number % BATCH == BATCH - 1 {
            add(&[]);
        }
    }
    eprintln!("  {} kB of messages were made in {:.1?}", bytes.len() / 1000, began.elapsed());
    Ok(bytes)
}
