//! Lets a build without rooms start with the options of a larger build.
//!
//! An error would lock out an owner who changes the build through the node. So the node reports a fault.

use warren_model::{
    features,
    grantee::{Grantee, rule_parts},
};

use crate::app::cli::NodeOptions;

/// Removes the options that this build lacks. Returns the text of the fault, if anything is without effect.
pub(super) fn leave_out(options: &mut NodeOptions) -> Option<String> {
    if features::ROOMS.is_built {
        return None;
    }
    // The rooms stay, because the addresses in an invitation may be the node's only way to a relay.
    let room = options.room.clone();
    let room_file = options.room_file.clone();
    let mut names = options.remove_unbuilt();
    options.room = room;
    options.room_file = room_file;
    for (name, rules) in [("allow-forward", &options.allow_forward), ("operator", &options.operator)] {
        let is_for_room = |rule: &&String| matches!(rule_parts(rule).1.parse(), Ok(Grantee::Room(_)));
        names.extend(rules.iter().filter(is_for_room).map(|rule| format!("{name} '{rule}'")));
    }
    if names.is_empty() {
        return None;
    }
    let names = names.join(", ");
    Some(format!(
        "this build has no rooms, so these options have no effect: {names}; remove them, or use a larger build"
    ))
}
