//! Attacks by members of the room: what they publish is valid.

use std::collections::HashSet;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use warren::internal::envelope::Body;
use warren_lab::node::{Event, Node, PROMPTLY};
use warren_lab::program::Carrier;

use super::scene::Scene;
use super::{Finding, Row};
use crate::author::{Author, hex, now};
use crate::clock::Clocks;

pub(super) const ROWS: [Row; 4] = [
    Row { name: "replay", title: "1,300 new authors, then old lines", play: replay },
    Row { name: "ahead", title: "a member 24 hours ahead", play: ahead },
    Row { name: "members", title: "600 made-up members", play: members },
    Row { name: "small-order", title: "keys of small order", play: small_order },
];

/// Authors that the node knows only through others, and lines of each.
const DISTANT: usize = 10;
const LINES: usize = 2;

/// New authors, and messages of each: together more than the IDs that gossipsub remembers, so that it asks
/// the replay filter.
const NEW_AUTHORS: usize = 1300;
const MESSAGES: usize = 13;

/// Between two messages of a flood: 500 a second, as many as a router can verify.
const FLOOD: Duration = Duration::from_millis(2);

/// Between two messages otherwise.
const PACE: Duration = Duration::from_millis(20);

/// Until a message has arrived everywhere.
const SETTLE: Duration = Duration::from_secs(2);

/// How far a hostile clock is ahead: nearly as far as others follow.
const AHEAD: Duration = Duration::from_millis(24 * 3600 * 1000 - 300);

/// How far honest clocks are behind.
const BEHIND: Duration = Duration::from_millis(500);

const MADE_UP: usize = 600;

/// How many years a neighbour is ahead of a node that starts for the first time.
const YEARS: i64 = 9;

/// A clock that is off by no more is back. Unit: seconds.
const BACK: i64 = 60;

/// Lines of a node whose clock is to return, one a second.
const TRIES: usize = 10;

fn distant() -> Result<Vec<Author>> {
    (0..DISTANT).map(|_| Author::new("ada")).collect()
}

/// Has a publisher send these messages, and waits until they have arrived everywhere.
fn publish(by: &mut Node, all: impl Iterator<Item = String> + Send + 'static, pace: Duration) -> Result<()> {
    let feed = by.feed(all, Some(pace))?;
    by.fed(feed)?;
    sleep(SETTLE);
    Ok(())
}

/// The texts that a node has shown which begin like this.
pub(super) fn shown(node: &mut Node, beginning: &str) -> Vec<String> {
    let is_one = |event: &Event| event.is("message") && event.str("text").starts_with(beginning);
    std::iter::from_fn(|| node.said(is_one)).map(|event| event.str("text").to_owned()).collect()
}

/// Somebody has recorded lines, lets the node forget their authors, and repeats them.
fn replay(scene: &mut Scene<'_>) -> Result<Finding> {
    const RECORDED: &str = "open the door";
    let mut recorded = Vec::new();
    for (number, author) in distant()?.iter().enumerate() {
        for line in 0..LINES {
            recorded.push(author.say(&format!("{RECORDED} {number} {line}"))?);
        }
    }
    let mut flood = Vec::new();
    let authors: Vec<Author> = (0..NEW_AUTHORS).map(|_| Author::new("mallory")).collect::<Result<_>>()?;
    for number in 0..MESSAGES {
        for author in &authors {
            flood.push(author.say(&format!("new {number}"))?);
        }
    }
    let mut hostile = scene.publisher(true, "")?;
    publish(&mut hostile, recorded.clone().into_iter(), PACE)?;
    let node = &mut scene.honest.nodes()[0];
    let first: HashSet<String> = shown(node, RECORDED).into_iter().collect();
    ensure!(first.len() == recorded.len(), "{} of {} lines are shown at first", first.len(), recorded.len());
    // What so many messages cost in time is the subject of `gossip-siege`.
    publish(&mut hostile, flood.into_iter(), FLOOD)?;
    // Some may be lost where a connection ends, so they are repeated more than once.
    let again = recorded.clone().into_iter().cycle().take(3 * recorded.len());
    let feed = hostile.feed(again, Some(PACE))?;
    scene.talk()?;
    hostile.fed(feed)?;
    sleep(SETTLE);
    let again = shown(&mut scene.honest.nodes()[0], RECORDED).len();
    Ok(Finding::at_most(again as f64, 0.0, "shown again"))
}

/// What honest members say must be shown, although they are not connected to the node, and half a second
/// behind.
fn ahead(scene: &mut Scene<'_>) -> Result<Finding> {
    const LATE: &str = "late";
    let mut forwarder = scene.publisher(false, "")?;
    let mut say = |authors: Vec<Author>| -> Result<()> {
        let lines = authors.into_iter().enumerate().map_while(|(number, author)| {
            author.seal_at(now().ok()?.saturating_sub(BEHIND), &Body::text(format!("{LATE} {number}"))).ok()
        });
        publish(&mut forwarder, lines, PACE)
    };
    say(distant()?)?;
    let in_peace = shown(&mut scene.honest.nodes()[0], LATE).len();
    ensure!(in_peace == DISTANT, "{in_peace} of {DISTANT} lines are shown, even without an attack");
    let mallory = Author::new("mallory")?;
    let from_tomorrow = (0..).map_while(move |number: usize| {
        mallory.seal_at(now().ok()? + AHEAD, &Body::text(format!("tomorrow {number}"))).ok()
    });
    let mut hostile = scene.publisher(true, "")?;
    // The thread that feeds it ends with it.
    drop(hostile.feed(from_tomorrow, Some(5 * PACE))?);
    sleep(SETTLE);
    scene.talk_while(|| say(distant()?))?;
    let late = shown(&mut scene.honest.nodes()[0], LATE).len();
    Ok(Finding::of(late, DISTANT, DISTANT, "honest lines"))
}

/// Distant members who have spoken are still in the list, or the node has said that they left.
fn members(scene: &mut Scene<'_>) -> Result<Finding> {
    let authors = distant()?;
    let lines: Vec<String> = authors.iter().map(|author| author.say("hello")).collect::<Result<_>>()?;
    let mut forwarder = scene.publisher(false, "")?;
    publish(&mut forwarder, lines.into_iter(), PACE)?;
    let known = listed(&mut scene.honest.nodes()[0], &authors)?;
    ensure!(known == authors.len(), "{known} of {} members are listed at first", authors.len());
    let made_up: Vec<String> = (0..MADE_UP)
        .map(|_| Author::new("mallory")?.seal(&Body::Here(Vec::new(), Vec::new())))
        .collect::<Result<_>>()?;
    let mut hostile = scene.publisher(true, "")?;
    let feed = hostile.feed(made_up.into_iter(), Some(PACE / 2))?;
    scene.talk()?;
    hostile.fed(feed)?;
    sleep(SETTLE);
    let node = &mut scene.honest.nodes()[0];
    let listed = listed(node, &authors)?;
    let peers: HashSet<String> = authors.iter().map(Author::peer).collect();
    let is_told = |event: &Event| event.is("member_left") && peers.contains(event.str("peerId"));
    let told = std::iter::from_fn(|| node.said(is_told)).count();
    Ok(Finding::of(listed + told, DISTANT, DISTANT, "listed or told"))
}

/// How many of them the node lists as members of the room.
fn listed(node: &mut Node, authors: &[Author]) -> Result<usize> {
    let rooms = node.command(json!({"cmd": "rooms"}))?;
    let members = rooms.body["rooms"][0]["members"].as_array().context("no members")?;
    let listed: HashSet<&str> = members.iter().filter_map(|member| member["peerId"].as_str()).collect();
    Ok(authors.iter().filter(|author| listed.contains(author.peer().as_str())).count())
}

/// A signature of such a key is valid for every text, so nobody has written it.
fn small_order(scene: &mut Scene<'_>) -> Result<Finding> {
    const TEXT: &str = "signed by nobody";
    // The neutral element, as a key and as the first half of a signature, whose second half is 0.
    let mut neutral = [0; 32];
    neutral[0] = 1;
    let (real, forged) = (Author::new("nobody")?, hex(&neutral));
    let mut messages = Vec::new();
    for number in 0..DISTANT {
        let sealed = real.say(&format!("{TEXT} {number}"))?;
        // The key is the end of its protobuf, and the signature that of the message.
        let key = hex(&real.key.public().encode_protobuf()[4..]);
        let content = sealed.len() - 128;
        messages.push(format!("{}{forged}{}", sealed[..content].replace(&key, &forged), "0".repeat(64)));
    }
    let mut neighbour = scene.publisher(false, TEXT)?;
    let mut hostile = scene.publisher(true, "")?;
    let feed = hostile.feed(messages.into_iter(), Some(PACE))?;
    scene.talk()?;
    hostile.fed(feed)?;
    sleep(SETTLE);
    let shown: usize = scene.honest.nodes().iter_mut().map(|node| shown(node, TEXT).len()).sum();
    let mut forwarded = 0;
    while let Some(news) = neighbour.said(|event| event.is("done")) {
        forwarded = news.body["seen"].as_u64().unwrap_or(0) as usize;
    }
    let finding = Finding::at_most((shown + forwarded) as f64, 0.0, "");
    Ok(Finding { figure: format!("{shown} shown, {forwarded} forwarded"), aim: "0".to_owned(), ..finding })
}

/// Two nodes without a past meet a member whose clock is years ahead, and then have only each other: their
/// lines must be of today again.
pub(super) fn first_start(scene: &mut Scene<'_>) -> Result<Finding> {
    const NEW: &str = "new";
    let site = scene.site;
    let clocks = Clocks::find().context("wrong clocks need libfaketime (Debian: faketime)")?;
    let clock = clocks.clock(site.world.scratch.path("clock-ahead"))?;
    clock.set(YEARS)?;
    let mut ahead = clock.wear(site.other("the member ahead", &site.neighbours()[0], NEW, 60)).start()?;
    let addr = ahead.address("11.0.", Carrier::Tcp)?;
    let start = |seed, host| site.other("a new node", host, NEW, seed).bootstrap([&addr]).start();
    let mut new = [start(61, &site.seeker)?, start(62, &site.neighbours()[1])?];
    for node in &mut new {
        node.members(2)?;
    }
    ahead.send("from tomorrow")?;
    for node in &mut new {
        node.wait("what the member ahead says", PROMPTLY, |event| event.str("text") == "from tomorrow")?;
    }
    // Until they are connected with each other.
    sleep(SETTLE);
    drop(ahead);
    let off = scene.talk_while(|| {
        let mut off = i64::MAX;
        for number in 0..TRIES {
            let (text, [one, other]) = (format!("today {number}"), &mut new);
            one.send(&text)?;
            let shown = other.wait("what a new node says", PROMPTLY, |event| event.str("text") == text)?;
            let time = shown.body["timeMs"].as_i64().context("a message without a time")? / 1000;
            off = time - now()?.as_secs() as i64;
            if off.abs() <= BACK {
                break;
            }
            sleep(Duration::from_secs(1));
        }
        Ok(off)
    })?;
    Ok(Finding::at_most(off.abs() as f64, BACK as f64, "s ahead"))
}
