//! Readers of a log that has lines behind later ones of their author.

use std::{sync::Arc, time::Duration};

use super::{Network, apart, follow, held, offer, restart, room, say};
use crate::engine::rooms::{history::Disk, limits::ORDER_PATIENCE_MOST};

/// The numbers of the lines that a new follower at member 1 gets, and the counts of its gaps.
fn read(network: &mut Network, seconds: usize) -> (Vec<usize>, Vec<usize>) {
    let (events, mut read) = (follow(network, 1), String::new());
    for _ in 0..seconds {
        network.run(Duration::from_secs(1));
        read.extend(std::iter::from_fn(|| events.try_recv()).map(|item| format!("{item:?}")));
    }
    let numbers = read.split("\"line ").skip(1).filter_map(|rest| rest.split_once('"')?.0.parse().ok());
    let counts = read.split("count: ").skip(1).filter_map(|rest| rest.split_once(' ')?.0.parse().ok());
    (numbers.collect(), counts.collect())
}

#[test]
fn a_reader_gets_each_line_once_however_many_runs_are_late() {
    for (runs, is_ordered) in [(12, true), (150, false)] {
        let (mut network, mut lines) = (apart(2, false), Vec::new());
        for number in 0..runs {
            restart(&mut network, 0);
            say(&mut network, &format!("line {number}"));
            lines.extend(held(&network, 0));
        }
        for part in [&lines[runs - 1..], &lines] {
            offer(&mut network, 1, part);
            network.run(Duration::from_secs(60));
        }
        let mut numbers = read(&mut network, 20).0;
        if !is_ordered {
            numbers.sort_unstable();
        }
        assert_eq!(numbers, Vec::from_iter(0..runs));
    }
}

#[test]
fn a_line_that_fills_a_hole_after_many_runs_is_read_once_or_counted_once() {
    for (runs, is_read_ahead) in [(12, true), (150, false)] {
        let mut network = apart(2, false);
        (0..3).for_each(|number| say(&mut network, &format!("line {number}")));
        let mut lines = held(&network, 0);
        for number in 3..runs {
            restart(&mut network, 0);
            say(&mut network, &format!("line {number}"));
            lines.extend(held(&network, 0));
        }
        let late = [lines.remove(1)];
        for part in [&lines[..2], &lines[2..], &late] {
            offer(&mut network, 1, part);
            network.run(2 * ORDER_PATIENCE_MOST);
        }
        let (numbers, missed) = read(&mut network, 200);
        assert_eq!(numbers, Vec::from_iter((0..runs).filter(|number| is_read_ahead || *number != 1)));
        assert_eq!(missed.iter().sum::<usize>(), runs - numbers.len());
    }
}

/// Adds a file of 0.3 to the history of member 1.
fn write_file(network: &Network, lines: &[Arc<[u8]>]) {
    let machine = &network.machines[1];
    let dir = machine.disk.as_ref().expect("a disk").0.clone();
    let mut files = Disk::open(dir, &mut |_, _| {}).expect("a directory");
    lines.iter().for_each(|line| files.add(&room(), line, network.now));
    smol::block_on(files.end(machine.node.rooms.log().history()));
}

#[test]
fn a_reader_gets_the_lines_that_were_imported_after_a_later_one() {
    let mut network = apart(2, false);
    (0..4).for_each(|number| say(&mut network, &format!("line {number}")));
    let lines = held(&network, 0);
    for numbers in [[0, 3], [1, 2]] {
        write_file(&network, &numbers.map(|number| lines[number].clone()));
        restart(&mut network, 1);
    }
    for _ in 0..2 {
        assert_eq!(read(&mut network, 20), (vec![0, 1, 2, 3], vec![]));
        restart(&mut network, 1);
    }
}

#[test]
fn an_import_orders_more_runs_than_a_reader_could() {
    let (mut network, mut lines) = (apart(2, false), Vec::new());
    for number in 0..150 {
        restart(&mut network, 0);
        say(&mut network, &format!("line {number}"));
        lines.extend(held(&network, 0));
    }
    write_file(&network, &lines[149..]);
    write_file(&network, &lines[..149]);
    restart(&mut network, 1);
    assert_eq!(read(&mut network, 20), (Vec::from_iter(0..150), vec![]));
}
