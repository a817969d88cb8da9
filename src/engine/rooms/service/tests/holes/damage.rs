//! A disk loses lines that it has acknowledged, or is away for a while.

use super::super::{
    lasting::{apart, restart, reunite, say},
    network::{Network, room},
};
use crate::base::files::TestDir;

#[test]
fn lines_behind_damage_in_the_write_ahead_log_are_told_as_a_gap() {
    let mut network = apart(true);
    (0..20).for_each(|_| say(&mut network, 1));
    let (dir, copy) = (network.machines[0].disk.take().expect("a disk"), TestDir::new());
    let mut wal = std::fs::read(dir.0.join("history.db-wal")).expect("a log");
    let middle = wal.len() / 2;
    wal[middle] ^= 1;
    std::fs::write(copy.0.join("history.db-wal"), wal).expect("it writes");
    std::fs::copy(dir.0.join("history.db"), copy.0.join("history.db")).expect("it copies");
    network.machines[0].disk = Some(copy);
    // The second start finds no damage any more.
    (0..2).for_each(|_| restart(&mut network, 0, false));
    let (lines, gaps) = reunite(&mut network);
    assert!((3..22).contains(&lines.len()) && gaps == [0], "{lines:?} {gaps:?}");
}

/// Puts a file in the place of a machine's disk. Returns what brings the disk back.
fn unplug(network: &Network, at: usize) -> impl FnOnce() + use<> {
    let (dir, shelf) = (network.machines[at].disk.as_ref().expect("a disk").0.clone(), TestDir::new());
    std::fs::rename(&dir, &shelf.0).and_then(|()| std::fs::write(&dir, "")).expect("it moves");
    move || std::fs::remove_file(&dir).and_then(|()| std::fs::rename(&shelf.0, &dir)).expect("it moves")
}

#[test]
fn a_reader_gets_each_line_once_although_its_disk_was_away() {
    for starts_without in [false, true] {
        let mut network = apart(true);
        reunite(&mut network);
        let plug = unplug(&network, 1);
        if starts_without {
            restart(&mut network, 1, false);
        }
        say(&mut network, 3);
        reunite(&mut network);
        assert!(network.machines[1].node.faults.why_unsaved().is_some());
        plug();
        reunite(&mut network);
        assert_eq!(network.machines[1].node.faults.why_unsaved(), None);
        say(&mut network, 2);
        assert_eq!(reunite(&mut network), (Vec::from_iter(0..7), vec![]), "{starts_without}");
        network.kill(0, true);
        network.machines[1].follower = Default::default();
        restart(&mut network, 1, false);
        assert_eq!(reunite(&mut network), (Vec::from_iter(0..7), vec![]), "the disk alone: {starts_without}");
    }
}

#[test]
fn a_member_gets_the_queue_that_it_has_asked_for_while_the_disk_was_away() {
    for starts_without in [false, true] {
        let mut network = apart(true);
        say(&mut network, 100);
        let plug = unplug(&network, 0);
        if starts_without {
            restart(&mut network, 0, false);
        }
        // A running node notices at its next write.
        say(&mut network, 1);
        let stored = |network: &mut Network| {
            reunite(network);
            network.machines[1].node.rooms.log().reach(&room()).messages
        };
        assert!(stored(&mut network) < 103);
        plug();
        assert_eq!(stored(&mut network), 103, "{starts_without}");
    }
}

#[test]
fn a_damaged_page_costs_a_member_only_its_lines() {
    // The roots of the schema, the books, the messages, an index and the runs, and the leaf of a queued line.
    for page in [0, 2, 3, 7, 15, usize::MAX] {
        let mut network = apart(true);
        say(&mut network, 20);
        network.machines[0].node.rooms.close();
        let path = network.machines[0].disk.as_ref().expect("a disk").0.join("history.db");
        let mut bytes = std::fs::read(&path).expect("a database");
        let line = bytes.windows(7).position(|text| text == b"0 9 xxx").expect("a line");
        bytes[4096 * page.min(line / 4096)..][..4096].fill(0);
        std::fs::write(&path, bytes).expect("it writes");
        restart(&mut network, 0, false);
        say(&mut network, 1);
        let ((lines, gaps), lost) = (reunite(&mut network), usize::from(page == usize::MAX));
        assert_eq!((lines.len(), gaps.iter().sum()), (23 - lost, lost), "page {page}: {lines:?} {gaps:?}");
        assert!(path.with_extension("db.damaged").exists(), "page {page}");
    }
}
