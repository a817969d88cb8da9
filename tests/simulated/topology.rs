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

/// Restores the link between two members, and waits until they are connected. The test need not wait for the next redial.
pub(crate) fn link_up(world: &mut World, one: &Member, other: &Member) {
    world.reconnect(one.machine, other.machine);
    world.ok(one.machine, json!({"cmd": "connect", "addr": world.address(other.machine)}));
    world.wait_until("the two are connected", |world| is_connected(world, one, other));
}

/// Cuts the link between two members, and waits until both have closed their connection.
pub(crate) fn link_down(world: &mut World, one: &Member, other: &Member) {
    world.cut(one.machine, other.machine);
    world.wait_until("the two are disconnected", |world| {
        !is_connected(world, one, other) && !is_connected(world, other, one)
    });
}

/// Returns whether a member has a connection to another, according to its events.
fn is_connected(world: &World, member: &Member, other: &Member) -> bool {
    let peer_id = world.peer_id(other.machine);
    let mut events = world.node_events(member.machine).iter().filter(|event| event.text("peerId") == peer_id);
    events
        .rfind(|event| event.is("peer_connected") || event.is("peer_disconnected"))
        .is_some_and(|event| event.is("peer_connected"))
}
