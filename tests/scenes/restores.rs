//! A restore of a member undoes nothing that the others still know.

mod addresses;
mod removals;
mod retained;
mod rosters;
mod strangers;

use std::fs;

use warren_sim::World;

use crate::room::Member;

fn back_up(world: &mut World, member: &Member) {
    let output = world.command(member.machine, &["backup", "--state-dir", "state", "--replace", "backup"]);
    assert_eq!(output.code(), Some(0), "{output:?}");
}

/// Restores the backup of a node that is not running. With `is_disk_new`, nothing is left of its state.
fn restore(world: &mut World, member: &Member, is_disk_new: bool) {
    if is_disk_new {
        fs::remove_dir_all(world.directory(member.machine).join("state")).expect("a state directory");
    }
    let output = world.command(member.machine, &["restore", "--state-dir", "state", "--replace", "backup"]);
    assert_eq!(output.code(), Some(0), "{output:?}");
}
