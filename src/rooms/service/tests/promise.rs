//! The promise: each reader gets each author's lines once and in order, or is told exactly how many it does not get.

use std::{collections::BTreeSet, ops::Range};

use super::{
    clients::{Read, Reader, lines_in},
    network::{Network, room},
    story::{Setting, Story},
};
use crate::rooms::{clock::Timestamp, post::Origin, service::confidential::recall_post};

/// Author and index.
type Lines = BTreeSet<(usize, usize)>;

#[test]
fn with_a_large_budget_nothing_is_lost_doubled_or_out_of_order() {
    check_seeds(0..6, Setting { is_tight: false, is_private: false });
}

#[test]
fn with_a_small_budget_the_gaps_add_up_to_what_is_missing() {
    check_seeds(0..6, Setting { is_tight: true, is_private: false });
}

#[cfg(feature = "private")]
#[test]
fn a_private_room_with_a_large_budget_keeps_the_promise() {
    check_seeds(6..8, Setting { is_tight: false, is_private: true });
}

#[cfg(feature = "private")]
#[test]
fn a_private_room_with_a_small_budget_keeps_the_promise() {
    check_seeds(6..8, Setting { is_tight: true, is_private: true });
}

fn check_seeds(usual: Range<u64>, setting: Setting) {
    let seeds = std::env::var("WARREN_SEEDS").map_or(usual, |seeds| {
        let (first, end) = seeds.split_once("..").expect("WARREN_SEEDS is a range, as 0..100");
        first.parse().expect("a number")..end.parse().expect("a number")
    });
    let mut failures = Vec::new();
    for seed in seeds {
        let story = Story::play(seed, setting);
        if let Err(why) = check(&story.network, setting) {
            failures.push(format!("seed {seed}: {why}\n  {}", story.notes.join("\n  ")));
        }
    }
    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures.join("\n"));
}

fn check(network: &Network, setting: Setting) -> Result<(), String> {
    let survived = if setting.is_tight { Lines::new() } else { remembered(network) };
    for (at, machine) in network.machines.iter().enumerate() {
        for author in 0..network.machines.len() {
            let of =
                |reader: &'static str| move |why| format!("the {reader} at {at}, lines of {author}: {why}");
            check_follower(network, &machine.follower, author).map_err(of("follower"))?;
            check_whole(&machine.follower, author, &survived).map_err(of("follower"))?;
            check_listener(&machine.listener, author).map_err(of("listener"))?;
            // The node's speaker is another client, so the listener gets its lines, too.
            check_whole(&machine.listener, author, &survived).map_err(of("listener"))?;
        }
    }
    Ok(())
}

/// What has reached a member that is still there.
fn remembered(network: &Network) -> Lines {
    let mut lines = Lines::new();
    for rooms in network.machines.iter().map(|machine| &machine.node.rooms) {
        for entry in rooms.memory.history.entries(&room(), Timestamp::default()) {
            let post = recall_post(&rooms.private, &room(), entry, Origin::Earlier).expect("a valid message");
            lines.extend(post.message.iter().flat_map(|message| lines_in(message)));
        }
    }
    lines
}

fn check_whole(reader: &Reader, author: usize, survived: &Lines) -> Result<(), String> {
    let read: BTreeSet<_> = reader.lines_of(author).into_iter().collect();
    let wanted = survived.range((author, 0)..(author + 1, 0)).map(|(_, index)| index);
    let lost: Vec<_> = wanted.filter(|index| !read.contains(index)).collect();
    if lost.is_empty() { Ok(()) } else { Err(format!("lost {lost:?}")) }
}

/// Lines are in order, and the gaps between two of them are what is missing there. Only the tail of a run that has ended may go
/// untold: no later message says how long that run was.
fn check_follower(network: &Network, reader: &Reader, wanted: usize) -> Result<(), String> {
    let machine = &network.machines[wanted];
    let runs = &machine.speaker.runs;
    let (mut next, mut told) = (0, 0);
    let end = Read::Line { author: wanted, index: runs.len(), is_earlier: false };
    for read in reader.log.iter().chain([&end]) {
        match *read {
            Read::Line { author, index, .. } if author == wanted => {
                let missing =
                    runs.get(next..index).ok_or(format!("{index} comes after {}", next.max(1) - 1))?;
                let run = runs.get(index).unwrap_or(&machine.run);
                let least = missing.iter().filter(|other| *other == run).count();
                if !(least..=missing.len()).contains(&told) {
                    return Err(format!(
                        "{next}..{index} of {} are missing, and gaps tell of {told}",
                        runs.len()
                    ));
                }
                (next, told) = (index + 1, 0);
            }
            Read::Gap { peer: Some(peer), count } if peer == machine.id => told += count,
            Read::Unordered { author, .. } if author != wanted => {}
            Read::Line { .. } | Read::Gap { peer: Some(_), .. } => {}
            other => return Err(format!("{other:?} after {next} lines")),
        }
    }
    Ok(())
}

/// No line comes twice, and one that comes after later ones is shown as history.
fn check_listener(reader: &Reader, wanted: usize) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for read in &reader.log {
        match *read {
            Read::Line { author, index, is_earlier } if author == wanted => {
                if !seen.insert(index) {
                    return Err(format!("{index} is doubled"));
                } else if !is_earlier && seen.last() != Some(&index) {
                    return Err(format!("{index} comes after {:?}", seen.last()));
                }
            }
            Read::Missed(count) => return Err(format!("it has missed {count}")),
            _ => {}
        }
    }
    Ok(())
}
