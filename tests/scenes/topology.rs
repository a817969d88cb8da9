//! Rooms in which only some members have links to each other.

use warren_sim::{World, serde_json::json};

use crate::room::{Member, ROOM};

/// Starts a member for each list of options, and waits until all know each other. Only the pairs in `links` can connect.
pub(crate) fn linked_room(
    world: &mut World,
    options: &[&[&str]],
    links: &[[usize; 2]],
    is_private: bool,
) -> Vec<Member> {
    let members = start_linked(world, options, links, is_private);
    for member in &members {
        member.wait_for_members(world, members.len() - 1);
    }
    members
}

/// Starts the members like [`linked_room`], but does not wait. After a restart, a member dials all its neighbours.
pub(crate) fn start_linked(
    world: &mut World,
    options: &[&[&str]],
    links: &[[usize; 2]],
    is_private: bool,
) -> Vec<Member> {
    let mut members: Vec<Member> = Vec::new();
    let mut room = ROOM.to_owned();
    for (index, own_options) in options.iter().enumerate() {
        let machine = world.add_machine(&format!("node{index}"));
        let common = ["--tcp-only", "--dht", "off", "--no-discovery", "--no-relaying"];
        let options = common.iter().chain(*own_options).map(|option| option.to_string()).collect();
        let mut member = Member { machine, options };
        let is_neighbour = |other: usize| links.contains(&[other, index]) || links.contains(&[index, other]);
        for (other, earlier) in members.iter().enumerate() {
            if is_neighbour(other) {
                member.options.extend(["--bootstrap".into(), world.address(earlier.machine)]);
            } else {
                world.cut(machine, earlier.machine);
            }
        }
        if is_private && index == 0 {
            member.start(world);
            let answer = world.ok(machine, json!({"cmd": "invite", "room": ROOM, "role": "member"}));
            room = answer.text("invitation").into();
            member.options.extend(["--room".into(), ROOM.into()]);
        } else {
            member.options.extend(["--room".into(), room.clone()]);
            member.start(world);
        }
        for (_, earlier) in members.iter_mut().enumerate().filter(|(other, _)| is_neighbour(*other)) {
            earlier.options.extend(["--bootstrap".into(), world.address(machine)]);
        }
        members.push(member);
    }
    members
}
