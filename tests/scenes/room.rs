//! The set-up that most tests share: some machines whose nodes are members of one room.

use std::time::Duration;

use warren_sim::{Event, Follower, MachineId, World, serde_json::json};

pub(crate) const ROOM: &str = "den";

/// The options for a history on disk.
pub(crate) const DISK: &[&str] = &["--history", "history"];

/// The options for a history in memory only.
pub(crate) const MEMORY: &[&str] = &["--no-remember"];

const NAMES: [&str; 8] = ["ada", "bob", "cy", "dee", "eve", "flo", "gus", "hal"];

pub(crate) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A machine, and the options with which its node starts.
pub(crate) struct Member {
    pub(crate) machine: MachineId,
    pub(crate) options: Vec<String>,
}

/// Starts a member of a public room for each list of options, and waits until all have met.
pub(crate) fn public_room<const N: usize>(world: &mut World, options: [&[&str]; N]) -> [Member; N] {
    start_members(world, options, false)
}

/// Starts the members of a private room, like [`public_room`]. The first is its owner.
pub(crate) fn private_room<const N: usize>(world: &mut World, options: [&[&str]; N]) -> [Member; N] {
    start_members(world, options, true)
}

/// Each member has all earlier ones as its bootstrap peers. TCP without a DHT takes the least time to simulate.
fn start_members<const N: usize>(world: &mut World, options: [&[&str]; N], is_private: bool) -> [Member; N] {
    let mut common = vec!["--tcp-only".to_owned(), "--dht".into(), "off".into()];
    let mut room = if is_private { None } else { Some(ROOM.to_owned()) };
    let members: [Member; N] = std::array::from_fn(|index| {
        let mut member = Member { machine: world.add_machine(NAMES[index]), options: common.clone() };
        member.options.extend(options[index].iter().map(|option| option.to_string()));
        if let Some(room) = &room {
            member.options.extend(["--room".into(), room.clone()]);
            member.start(world);
        } else {
            member.start(world);
            let answer = world.ok(member.machine, json!({"cmd": "invite", "room": ROOM, "role": "member"}));
            room = Some(answer.text("invitation").into());
            member.options.extend(["--room".into(), ROOM.into()]);
        }
        common.extend(["--bootstrap".into(), world.address(member.machine)]);
        member
    });
    for member in &members {
        member.wait_for_members(world, N - 1);
    }
    members
}

impl Member {
    pub(crate) fn start(&self, world: &mut World) {
        world.start(self.machine, &self.options.iter().map(String::as_str).collect::<Vec<_>>());
    }

    /// Waits until the node counts so many other members as online.
    pub(crate) fn wait_for_members(&self, world: &mut World, count: usize) {
        world.poll_until(&format!("{} sees {count} members", world.name(self.machine)), |world| {
            let answer = world.ok(self.machine, json!({"cmd": "rooms"}));
            let room = answer.list("rooms").iter().find(|room| room["room"] == ROOM);
            room.and_then(|room| room["members"].as_array()).is_some_and(|members| members.len() == count)
        });
    }

    /// Publishes a message as `warren pub --queue` does, which needs no other member.
    pub(crate) fn publish(&self, world: &mut World, text: &str) -> Event {
        world.ok(
            self.machine,
            json!({"cmd": "send", "room": ROOM, "subject": "log", "text": text, "queue": true}),
        )
    }

    /// Starts a reader with a cursor, which begins with the room's first message.
    pub(crate) fn follow(&self, world: &mut World) -> Follower {
        let mut follower = Follower::new(self.machine, json!({"room": ROOM, "since": 0}));
        follower.resume(world);
        follower
    }
}
