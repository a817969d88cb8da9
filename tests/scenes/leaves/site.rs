//! The smallest fleet: a hub that owns its room, and boards with the same invitation.

use warren_sim::{
    Follower, World,
    serde_json::{Value, json},
};

use crate::{
    numbered::link_down,
    room::{Member, ROOM, private_room},
};

/// The options for a history inside the state directory, which a backup then includes.
pub(super) const REMEMBER: &[&str] = &["--remember"];

pub(super) struct Site {
    pub(super) hub: Member,
    pub(super) invitation: String,
}

impl Site {
    pub(super) fn new(world: &mut World) -> Self {
        let [hub] = private_room(world, [REMEMBER]);
        Site::with_hub(world, hub)
    }

    pub(super) fn with_hub(world: &mut World, hub: Member) -> Self {
        let invite = json!({"cmd": "invite", "room": ROOM, "role": "leaf", "as": "sensor"});
        let invitation = world.ok(hub.machine, invite).text("invitation").into();
        Site { hub, invitation }
    }

    /// Starts a board on a new machine, whose name is its nickname unless `options` give another.
    pub(super) fn board(&self, world: &mut World, name: &str, options: &[&str]) -> Member {
        let options = [&["--tcp-only", "--dht", "off", "--room", &self.invitation], options].concat();
        let options = options.into_iter().map(String::from).collect();
        let board = Member { machine: world.add_machine(name), options };
        board.start(world);
        board
    }

    /// Starts a board, and waits until it is an online leaf.
    pub(super) fn leaf(&self, world: &mut World, name: &str, options: &[&str]) -> Member {
        let leaf = self.board(world, name, options);
        self.wait_until_online(world, &leaf);
        leaf
    }

    /// Returns the hub's line about a board in `devices`, or null.
    pub(super) fn device(&self, world: &mut World, board: &Member) -> Value {
        let answer = world.ok(self.hub.machine, json!({"cmd": "devices", "room": ROOM}));
        let peer_id = world.peer_id(board.machine);
        answer.list("devices").iter().find(|device| device["peerId"] == peer_id).cloned().unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn wait_until_online(&self, world: &mut World, leaf: &Member) {
        self.wait_for_flag(world, leaf, "devices", "online");
    }

    /// Cuts a leaf off, and waits until both ends have closed their connection, whose buffers could still deliver messages.
    pub(super) fn cut_off(&self, world: &mut World, leaf: &Member) {
        link_down(world, &self.hub, leaf);
    }

    #[track_caller]
    pub(super) fn wait_until_waiting(&self, world: &mut World, board: &Member) {
        self.wait_for_flag(world, board, "waiting", "waiting");
    }

    /// Waits until a board has a flag in a list of the hub's roster, which a hub of 0.5 has too.
    #[track_caller]
    fn wait_for_flag(&self, world: &mut World, board: &Member, list: &str, flag: &str) {
        world.poll_until(&format!("the board is {flag}"), |world| {
            let roster = world.ok(self.hub.machine, json!({"cmd": "members", "room": ROOM}));
            let peer_id = world.peer_id(board.machine);
            roster.list(list).iter().any(|device| device["peerId"] == peer_id && device[flag] == true)
        });
    }
}

#[track_caller]
pub(super) fn send(world: &mut World, node: &Member, subject: &str, text: &str) {
    let command = json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "queue": true});
    world.ok(node.machine, command);
}

#[track_caller]
pub(super) fn retain(world: &mut World, node: &Member, subject: &str, text: &str) {
    let command =
        json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "queue": true, "retain": true});
    world.ok(node.machine, command);
}

/// Waits until a follower has read the message `last`, and returns the texts of all its messages, with `GAP` for a gap.
#[track_caller]
pub(super) fn read_until(world: &mut World, follower: &Follower, last: &str) -> Vec<String> {
    world.wait_until(&format!("'{last}' is read"), |world| {
        follower.texts(world).iter().any(|text| text == last)
    });
    follower
        .events(world)
        .map(|event| if event.is("gap") { "GAP" } else { event.text("text") }.into())
        .collect()
}
