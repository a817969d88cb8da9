//! Lets a test decide which envelopes a member gets, and in which order.
//!
//! The test cuts the members off from each other, and reads the envelopes from their author's database. A *courier* is a node
//! that starts with nothing but some of those envelopes, and meets a single member.

use std::fs;

use warren::internal::{Room, history::encode_file};
use warren_sim::{MachineId, World, serde_json::json};

use crate::room::{DISK, Member, ROOM, private_room, public_room, seconds};

/// A signed message, as nodes store and send it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Envelope {
    pub(crate) bytes: Vec<u8>,
    /// Whether this is a later version of a message that was edited or deleted.
    pub(crate) is_replacement: bool,
}

/// In a private room the courier is a keeper, which compares histories by time and passes on outdated versions too. In a
/// public room it is a member, which compares by numbers.
pub(crate) struct Courier {
    node: Member,
    /// The room's name at the courier. A keeper does not know the real one.
    room: String,
}

/// Starts the members of a room and a courier. The members have met, and are then cut off from each other.
pub(crate) fn members_apart<const N: usize>(
    world: &mut World,
    options: [&[&str]; N],
    is_private: bool,
) -> ([Member; N], Courier) {
    let members = if is_private { private_room(world, options) } else { public_room(world, options) };
    let courier = Courier::new(world, &members, is_private);
    for member in &members {
        world.set_isolated(member.machine, true);
    }
    for member in &members {
        wait_until_alone(world, member);
    }
    (members, courier)
}

/// Waits until a node has closed its dead connections, so that they deliver nothing when their links are back.
pub(crate) fn wait_until_alone(world: &mut World, member: &Member) {
    world.poll_until("a node has no connection", |world| {
        world.ok(member.machine, json!({"cmd": "peers"})).list("peers").is_empty()
    });
}

/// Restores the link between two members, and dials at once.
pub(crate) fn reunite(world: &mut World, one: &Member, other: &Member) {
    world.reconnect(one.machine, other.machine);
    world.ok(one.machine, json!({"cmd": "connect", "addr": world.address(other.machine)}));
}

/// Kills a member's node, and starts it again.
pub(crate) fn restart(world: &mut World, member: &Member) {
    world.kill(member.machine);
    member.start(world);
}

/// Returns the envelopes that a machine's history has committed, in the order of their arrival.
pub(crate) fn stored_envelopes(world: &World, machine: MachineId) -> Vec<Envelope> {
    // The node has locked its database, so this reads a copy.
    let copy = world.directory(machine).with_extension("copy");
    fs::create_dir(&copy).expect("a new directory");
    for name in ["history.db", "history.db-wal"] {
        let file = world.directory(machine).join("history").join(name);
        if file.exists() {
            fs::copy(file, copy.join(name)).expect("a copy");
        }
    }
    let database = rusqlite::Connection::open(copy.join("history.db")).expect("a database");
    let query = "SELECT data, version < 0 FROM messages WHERE size IS NOT NULL ORDER BY seq";
    let mut statement = database.prepare(query).expect("a valid query");
    let rows =
        statement.query_map([], |row| Ok(Envelope { bytes: row.get(0)?, is_replacement: row.get(1)? }));
    let envelopes = rows.and_then(Iterator::collect).expect("valid rows");
    drop(statement);
    drop(database);
    fs::remove_dir_all(copy).expect("the copy is removed");
    envelopes
}

/// Deletes the history of a machine whose node is not running.
pub(crate) fn erase_history(world: &mut World, machine: MachineId) {
    fs::remove_dir_all(world.directory(machine).join("history")).expect("a history");
}

/// Adds a file of 0.3 to the history of a machine whose node is not running.
pub(crate) fn write_old_file(world: &mut World, machine: MachineId, number: u32, envelopes: &[Envelope]) {
    write_file_of_room(world, machine, ROOM, number, envelopes);
}

fn write_file_of_room(
    world: &mut World,
    machine: MachineId,
    room: &str,
    number: u32,
    envelopes: &[Envelope],
) {
    let room: Room = room.parse().expect("a room");
    let messages: Vec<_> = envelopes.iter().map(|envelope| (room.clone(), &envelope.bytes)).collect();
    let directory = world.directory(machine).join("history");
    fs::create_dir_all(&directory).expect("a directory");
    fs::write(directory.join(format!("{number:08}.log")), encode_file(&messages)).expect("a file");
}

impl Courier {
    fn new(world: &mut World, members: &[Member], is_private: bool) -> Self {
        let mut room = ROOM.to_owned();
        if is_private {
            let invite = json!({"cmd": "invite", "room": ROOM, "role": "keeper"});
            room = world.ok(members[0].machine, invite).text("invitation").into();
        }
        let options = [&["--tcp-only", "--dht", "off", "--no-discovery", "--room", &room], DISK].concat();
        let options = options.into_iter().map(String::from).collect();
        let courier = Member { machine: world.add_machine("courier"), options };
        courier.start(world);
        if is_private {
            world.poll_until("the keeper is admitted", |world| {
                world.ok(courier.machine, json!({"cmd": "rooms"}))["rooms"][0]["role"] == "keeper"
            });
            // The other members have to learn of the keeper.
            world.run_for(seconds(3));
        }
        let room = world.ok(courier.machine, json!({"cmd": "whoami"}))["rooms"][0].as_str().map(String::from);
        world.stop(courier.machine);
        Courier { node: courier, room: room.expect("it is in the room") }
    }

    /// Brings a member some envelopes, and leaves when the two have had the time to compare their histories.
    pub(crate) fn deliver(&self, world: &mut World, to: &Member, envelopes: &[Envelope]) {
        self.arrive(world, to, envelopes);
        world.run_for(seconds(3));
        self.leave(world);
    }

    /// Starts the courier with these envelopes, and lets it dial a member.
    pub(crate) fn arrive(&self, world: &mut World, to: &Member, envelopes: &[Envelope]) {
        erase_history(world, self.node.machine);
        write_file_of_room(world, self.node.machine, &self.room, 0, envelopes);
        world.set_isolated(self.node.machine, true);
        self.node.start(world);
        reunite(world, &self.node, to);
    }

    pub(crate) fn leave(&self, world: &mut World) {
        world.kill(self.node.machine);
    }
}
