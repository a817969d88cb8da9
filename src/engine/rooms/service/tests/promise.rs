//! The promise: each reader gets each author's lines once and in order, or is told exactly how many it does not get.

use std::collections::BTreeSet;

use super::{
    clients::{Read, Reader},
    network::Network,
    oracle::{self, Lines},
    story::{Setting, Story},
};
use crate::engine::rooms::tests::seeds;

#[test]
fn with_a_large_budget_nothing_is_lost_doubled_or_out_of_order() {
    check_seeds(seeds(0..5), Setting::default());
}

#[test]
fn with_a_small_budget_the_gaps_add_up_to_what_is_missing() {
    check_seeds(seeds(0..5), Setting { is_tight: true, ..Setting::default() });
}

#[test]
fn a_cursor_is_told_of_evicted_lines_while_later_ones_of_their_run_wait() {
    let setting = Setting { is_tight: true, ..Setting::default() };
    assert_eq!(check(&mut Story::play(20, setting), setting), Ok(()));
}

#[test]
fn with_kills_during_other_faults_only_the_tail_of_a_run_is_late() {
    check_seeds(seeds(0..3), Setting { has_late_tails: true, ..Setting::default() });
}

#[cfg(feature = "private")]
#[test]
fn a_private_room_with_a_large_or_a_small_budget_keeps_the_promise() {
    // In seed 10, a node that has restarted fetches from a neighbour that has a hole itself. In seed 3, the lines of a hole
    // stay out of reach for longer than a node waits.
    check_seeds(seeds(6..7).chain([10, 3]), Setting { is_private: true, ..Setting::default() });
    check_seeds(seeds(6..7), Setting { is_tight: true, is_private: true, ..Setting::default() });
}

#[test]
fn with_a_small_budget_and_kills_a_late_reader_gets_all_that_its_node_has() {
    // In the last two, a node fetches lines of its own earlier run, which were so long under way that they seem younger.
    let setting = Setting { is_tight: true, has_late_tails: true, wants_late: true, is_private: false };
    check_seeds(seeds(0..3).chain([22, 25]), setting);
}

fn check_seeds(seeds: impl Iterator<Item = u64>, setting: Setting) {
    let mut failures = Vec::new();
    for seed in seeds {
        let mut story = Story::play(seed, setting);
        if let Err(why) = check(&mut story, setting) {
            failures.push(format!("seed {seed}: {why}\n  {}", story.notes.join("\n  ")));
        }
        // A reader that wants late lines has to get even those that were out of reach for too long.
        let has_given_up =
            (0..story.network.machines.len()).any(|at| !story.network.gaps.out_of_reach(at).is_empty());
        if has_given_up && !setting.wants_late && !setting.is_tight && !setting.has_late_tails {
            let setting = Setting { wants_late: true, ..setting };
            let verdict = check(&mut Story::play(seed, setting), setting);
            failures.extend(verdict.err().map(|why| format!("seed {seed}, with late lines: {why}")));
        }
    }
    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures.join("\n"));
}

/// With right clocks and no restores, more holds than the oracle demands.
fn check(Story { network, spread, .. }: &mut Story, setting: Setting) -> Result<(), String> {
    oracle::judge(network)?;

    let is_whole = !setting.is_tight && !setting.has_late_tails;
    let survived = if is_whole { &*spread | &remembered(network) } else { Lines::new() };
    for (at, machine) in network.machines.iter().enumerate() {
        let given_up = network.gaps.out_of_reach(at);
        for author in 0..network.machines.len() {
            let (follower, listener) = (&machine.follower, &machine.listener);
            let of =
                |reader: &'static str| move |why| format!("the {reader} at {at}, lines of {author}: {why}");
            check_once(follower, author).map_err(of("follower"))?;
            if setting.wants_late {
                check_whole(follower, author, &survived, 0).map_err(of("follower"))?;
                continue;
            }
            // A node's new lines do not wait for the gap of its own from before its start.
            let is_held_back = is_whole && (author != at || machine.run == 0);
            check_follower(network, follower, author, is_whole, is_held_back).map_err(of("follower"))?;
            check_whole(follower, author, &(&survived - &given_up), 0).map_err(of("follower"))?;
            // A full queue misses the lines that come late.
            let is_in_order = is_held_back && given_up.iter().all(|line| line.0 != author);
            check_once(listener, author).map_err(of("listener"))?;
            check_listener(&network.machines[author].speaker.runs, listener, author, is_in_order)
                .map_err(of("listener"))?;
            let told = if is_in_order { 0 } else { told_missed(listener) };
            check_whole(listener, author, &survived, told).map_err(of("listener"))?;
        }
    }
    Ok(())
}

fn check_once(reader: &Reader, author: usize) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    let doubled = reader.lines_of(author).into_iter().find(|index| !seen.insert(*index));
    doubled.map_or(Ok(()), |index| Err(format!("{index} is doubled")))
}

/// What has reached a member that is still there. It only adds to what the story demands: the last lines before a kill.
fn remembered(network: &Network) -> Lines {
    network.machines.iter().flat_map(oracle::remembered).collect()
}

fn told_missed(reader: &Reader) -> usize {
    reader.log.iter().map(|read| if let Read::Missed(count) = read { *count } else { 0 }).sum()
}

/// `told`: so many lines may be lost, since the reader was told of them.
fn check_whole(reader: &Reader, author: usize, survived: &Lines, told: usize) -> Result<(), String> {
    let read: BTreeSet<_> = reader.lines_of(author).into_iter().collect();
    let wanted = survived.range((author, 0)..(author + 1, 0)).map(|(_, index)| index);
    let lost: Vec<_> = wanted.filter(|index| !read.contains(index)).collect();
    if lost.len() <= told { Ok(()) } else { Err(format!("lost {lost:?}")) }
}

/// Lines are in order, and the gaps between two of them are what is missing there. Only the tail of a run that has ended may go
/// untold, since no later message says how long that run was. Unless `is_whole`, such a line may come later, marked as unordered.
/// Unless `is_held_back`, a later gap may tell of it.
fn check_follower(
    network: &Network,
    reader: &Reader,
    wanted: usize,
    is_whole: bool,
    is_held_back: bool,
) -> Result<(), String> {
    let machine = &network.machines[wanted];
    let runs = &machine.speaker.runs;
    let (mut next, mut told, mut untold) = (0, 0_usize, Vec::new());
    // Untold lines that the reader never gets.
    let (got, mut lost) = (reader.lines_of(wanted), 0);
    let end = Read::Line { author: wanted, index: runs.len(), is_earlier: false };
    for read in reader.log.iter().chain([&end]) {
        match *read {
            Read::Line { author, index, .. } if author == wanted => {
                let missing =
                    runs.get(next..index).ok_or_else(|| format!("{index} comes after {}", next - 1))?;
                let run = runs.get(index).unwrap_or(&machine.run);
                let tail = missing.iter().filter(|other| *other != run).count();
                let told_late = if is_held_back { 0 } else { told.saturating_sub(missing.len()).min(lost) };
                (told, lost) = (told - told_late, lost - told_late);
                if !(missing.len() - tail..=missing.len()).contains(&told) {
                    return Err(format!(
                        "{next}..{index} of {} are missing, and gaps tell of {told}",
                        runs.len()
                    ));
                }
                untold.extend((next..next + tail).filter(|_| told < missing.len()));
                lost += (next..index).filter(|index| !got.contains(index)).count().saturating_sub(told);
                (next, told) = (index + 1, 0);
            }
            Read::Gap { peer: Some(peer), count } if peer == machine.id => told += count,
            Read::Unordered { author, .. } if author != wanted => {}
            // The next run may have shown itself by a gap or an announcement only.
            Read::Unordered { index, .. }
                if !is_whole && (untold.contains(&index) || index >= next && runs[index] < machine.run) => {}
            Read::Line { .. } | Read::Gap { peer: Some(_), .. } => {}
            other => return Err(format!("{other:?} after {next} lines")),
        }
    }
    Ok(())
}

/// Unless `is_in_order`, a line may come after later ones if it is shown as history, or if its run has ended.
fn check_listener(runs: &[usize], reader: &Reader, wanted: usize, is_in_order: bool) -> Result<(), String> {
    let mut latest = 0;
    for read in &reader.log {
        if let Read::Line { author, index, is_earlier } = *read
            && author == wanted
        {
            if index < latest && (is_in_order || !is_earlier && runs[index] == runs[latest]) {
                return Err(format!("{index} comes after {latest}"));
            }
            latest = latest.max(index);
        }
    }
    Ok(())
}
