//! An author's disk loses lines that it has acknowledged.

use super::super::lasting::{apart, restart, reunite, say};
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
