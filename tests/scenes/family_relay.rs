//! A member that relays for its family with `--relay-members`, and what all sides report when a relay
//! throttles. Each machine is in a network of its own, and reaches only the relay.

mod quotas;

use std::fs;

use warren_sim::{
    MachineId, World,
    serde_json::{self, Value, json},
};

use crate::{
    room::{ROOM, seconds},
    simulate,
};

const MIB: usize = 1 << 20;

/// More than a member relays in an hour without `--relay-members`, and than one circuit carries there.
const LARGE_FILE_BYTES: usize = 68 * MIB;

/// A relay, and the machines that use it.
struct Star {
    relay: MachineId,
    /// The relay's address, with its peer ID.
    addr: String,
    clients: Vec<MachineId>,
}

impl Star {
    /// Starts a node that relays for its members.
    fn around_member(world: &mut World, options: &[&str]) -> Self {
        let relay = world.add_remote_machine("pi");
        world.start(relay, &[&["--dht", "off"], options].concat());
        Star { relay, addr: world.address(relay), clients: Vec::new() }
    }

    /// Starts a `warren relay` with a quota of so many MiB.
    fn around_public_relay(world: &mut World, name: &str, mib: &str) -> Self {
        let relay = world.add_remote_machine(name);
        let options = ["--no-stdin", "--no-mdns", "--no-portmap", "--json", "--network-mib", mib];
        let run = world.spawn_command(relay, &[&["relay", "--control", "control"][..], &options].concat());
        let address = |world: &World| {
            let mut words = world.output(run).stdout.iter().flat_map(|line| line.split('"'));
            words
                .find(|word| word.starts_with("/ip4/10.") && word.contains("/tcp/4001/p2p/"))
                .map(str::to_owned)
        };
        world.wait_until("the relay listens", |world| address(world).is_some());
        Star { relay, addr: address(world).expect("an address"), clients: Vec::new() }
    }

    /// Whether a ping from `source` to `target` passes this relay.
    fn carries(&self, world: &mut World, source: MachineId, target: MachineId) -> bool {
        let pong = world.ask(source, json!({"cmd": "ping", "peerId": world.peer_id(target)}));
        pong.is("ok") && self.addr.starts_with(&format!("{}/", pong.text("addr")))
    }

    /// Adds a machine that has a link only to the relay.
    fn add_machine(&mut self, world: &mut World, name: &str) -> MachineId {
        let machine = world.add_remote_machine(name);
        for other in &self.clients {
            world.cut(machine, *other);
        }
        self.clients.push(machine);
        machine
    }

    fn start(&self, world: &mut World, machine: MachineId, room: &str) {
        self.start_with(world, machine, room, &[]);
    }

    /// Starts a node that accepts the files of the room's members.
    fn start_with(&self, world: &mut World, machine: MachineId, room: &str, more: &[&str]) {
        let rule = format!("from room {ROOM} to {}", world.directory(machine).join("inbox").display());
        let mut options = vec!["--tcp-only", "--dht", "off", "--bootstrap", &self.addr, "--room", room];
        if room.starts_with(&format!("warren:{ROOM}")) {
            options.extend(["--accept-files", &rule]);
        }
        options.extend(more);
        world.start(machine, &options);
    }

    fn add(&mut self, world: &mut World, name: &str, room: &str) -> MachineId {
        let machine = self.add_machine(world, name);
        self.start(world, machine, room);
        machine
    }

    /// Adds a node that joins by an invitation, and waits until it has a reservation.
    fn add_member(&mut self, world: &mut World, name: &str, invitation: &str) -> MachineId {
        let machine = self.add(world, name, invitation);
        world.poll_until("the member has a reservation", |world| has_reservation(world, machine));
        machine
    }

    /// Dials a circuit, and returns whether the two nodes are connected afterwards.
    fn connects(&self, world: &mut World, source: MachineId, target: MachineId) -> bool {
        let addr = format!("{}/p2p-circuit/p2p/{}", self.addr, world.peer_id(target));
        world.ok(source, json!({"cmd": "connect", "addr": addr}));
        world.run_for(seconds(3));
        is_connected(world, source, target)
    }

    fn circuits(&self, world: &mut World) -> Value {
        world.ok(self.relay, json!({"cmd": "stats"}))["circuits"].clone()
    }
}

fn invite(world: &mut World, owner: MachineId, room: &str) -> String {
    world.ok(owner, json!({"cmd": "invite", "room": room, "role": "member"})).text("invitation").into()
}

fn has_reservation(world: &mut World, machine: MachineId) -> bool {
    !world.ok(machine, json!({"cmd": "nat"})).list("relays").is_empty()
}

fn is_connected(world: &mut World, one: MachineId, other: MachineId) -> bool {
    let peers = world.ok(one, json!({"cmd": "peers"}));
    peers.list("peers").iter().any(|peer| peer["peerId"] == world.peer_id(other))
}

fn disconnections(world: &World, one: MachineId, other: MachineId) -> usize {
    let events = world.node_events(one).iter().filter(|event| event.is("peer_disconnected"));
    events.filter(|event| event.text("peerId") == world.peer_id(other)).count()
}

fn send_file(world: &mut World, sender: MachineId, receiver: MachineId, bytes: usize) {
    fs::write(world.directory(sender).join("video"), vec![7; bytes]).expect("a file");
    let peer = world.peer_id(receiver).to_owned();
    world.ok(sender, json!({"cmd": "send_file", "peerId": peer, "path": "video"}));
}

fn has_file(world: &World, receiver: MachineId) -> bool {
    world.directory(receiver).join("inbox/video").exists()
}

/// Returns the message of the fault that reports throttling in a status.
fn throttling_in(faults: &[Value]) -> Option<String> {
    let over_budget = faults.iter().filter(|fault| fault["kind"] == "over_budget");
    let mut messages = over_budget.filter_map(|fault| fault["message"].as_str());
    messages.find(|message| message.contains("throttles")).map(str::to_owned)
}

fn throttling(world: &mut World, machine: MachineId) -> Option<String> {
    throttling_in(world.ok(machine, json!({"cmd": "status"})).list("faults"))
}

/// Waits until a node reports throttling, and checks that its fault and its advice name the remedy.
#[track_caller]
fn advises(world: &mut World, machine: MachineId, remedy: &str) {
    world.poll_until("the node reports throttling", |world| throttling(world, machine).is_some());
    let status = world.ok(machine, json!({"cmd": "status"}));
    let message = throttling_in(status.list("faults")).expect("a fault");
    assert!(message.contains(remedy), "{message}");
    assert_eq!(status.text("advice"), message);
}

/// Starts a relay that owns the room, and two members that are connected through it.
fn two_members(world: &mut World, options: &[&str]) -> (Star, MachineId, MachineId) {
    let mut star = Star::around_member(world, options);
    let invitation = invite(world, star.relay, ROOM);
    let [ada, bob] = ["ada", "bob"].map(|name| star.add_member(world, name, &invitation));
    assert!(star.connects(world, ada, bob));
    (star, ada, bob)
}

/// Starts a family's relay that is an ordinary member, and another member. Their owner ada then stops, and so
/// cannot list the holder of the returned invitation.
fn without_owner(world: &mut World) -> (Star, [MachineId; 2], String) {
    let mut star = Star::around_member(world, &["--relay-members"]);
    let ada = star.add(world, "ada", "hall");
    let invitation = invite(world, ada, ROOM);
    world.ok(star.relay, json!({"cmd": "join", "room": invitation}));
    world.poll_until("the owner has a reservation", |world| has_reservation(world, ada));
    let bob = star.add_member(world, "bob", &invitation);
    let invitation = invite(world, ada, ROOM);
    world.run_for(seconds(5));
    world.stop(ada);
    (star, [ada, bob], invitation)
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_the_option_lifts_the_quota_and_the_limit_of_a_circuit() {
    simulate(|world| {
        let (star, ada, bob) = two_members(world, &["--relay-members"]);
        let before = disconnections(world, ada, bob);
        send_file(world, ada, bob, LARGE_FILE_BYTES);
        world.wait_until("the file has arrived", |world| has_file(world, bob));
        assert_eq!(disconnections(world, ada, bob), before);
        for machine in [star.relay, ada, bob] {
            assert_eq!(throttling(world, machine), None);
        }
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_without_the_option_a_member_throttles_and_all_three_name_the_option() {
    simulate(|world| {
        let (star, ada, bob) = two_members(world, &["--external", "/ip4/10.0.0.1/tcp/4001"]);
        send_file(world, ada, bob, LARGE_FILE_BYTES);
        for machine in [star.relay, ada, bob] {
            advises(world, machine, "'relay-members'");
        }
        assert!(!has_file(world, bob));
    });
}

#[test]
fn throttling_at_a_public_relay_is_a_fault_for_as_long_as_it_lasts() {
    simulate(|world| {
        let mut star = Star::around_public_relay(world, "relay", "1");
        let relay = star.relay;
        let at_relay = |world: &mut World| {
            let status = world.command(relay, &["status", "--json"]).stdout.concat();
            let status: Value = serde_json::from_str(&status).expect("a status");
            throttling_in(status["faults"].as_array().expect("a list"))
        };
        let ada = star.add_member(world, "ada", "hall");
        let invitation = invite(world, ada, ROOM);
        let bob = star.add_member(world, "bob", &invitation);
        let bystander = star.add_member(world, "cy", "attic");
        world.run_for(seconds(5));
        assert_eq!(at_relay(world), None);

        send_file(world, ada, bob, 8 * MIB);
        advises(world, ada, "--network-mib");
        world.run_for(seconds(200));
        for machine in [ada, bob] {
            advises(world, machine, "--network-mib");
            assert!(!world.has_logged(machine, "the fault over_budget"), "the fault has ended in between");
        }
        assert!(at_relay(world).is_some_and(|message| message.contains("--network-mib")));
        assert_eq!(throttling(world, bystander), None);

        world.stop(bob);
        world.run_for(seconds(120));
        assert_eq!(throttling(world, ada), None);
        assert_eq!(at_relay(world), None);
    });
}

#[test]
fn strangers_get_nothing_and_a_removed_member_loses_its_circuits() {
    simulate(|world| {
        let (mut star, ada, bob) = two_members(world, &["--relay-members"]);
        world.ok(star.relay, json!({"cmd": "join", "room": "hall"}));
        let eve = star.add(world, "eve", "hall");
        world.run_for(seconds(10));
        assert!(!has_reservation(world, eve));
        assert!(!star.connects(world, eve, ada) && !star.connects(world, ada, eve));

        let removed = world.peer_id(bob).to_owned();
        world.ok(star.relay, json!({"cmd": "remove", "room": ROOM, "peerId": removed}));
        world.run_for(seconds(2));
        assert_eq!(star.circuits(world), 0);
        assert!(!is_connected(world, ada, bob));
        assert!(!star.connects(world, bob, ada) && !star.connects(world, ada, bob));
        assert!(has_reservation(world, ada) && !has_reservation(world, bob));
    });
}

/// Starts a member, and a node in no common room that pairs with the relay.
fn member_and_contact(world: &mut World, options: &[&str]) -> (Star, MachineId, MachineId) {
    let mut star = Star::around_member(world, options);
    let invitation = invite(world, star.relay, ROOM);
    let ada = star.add_member(world, "ada", &invitation);
    let contact = star.add(world, "cy", "attic");
    let code = world.ok(star.relay, json!({"cmd": "pair", "name": "cy"})).text("code").to_owned();
    world.ok(contact, json!({"cmd": "pair", "code": code, "name": "pi"}));
    let relay = star.relay;
    world.wait_until("they have paired", |world| {
        world.node_events(relay).iter().any(|event| event.is("paired"))
    });
    world.run_for(seconds(5));
    (star, ada, contact)
}

#[test]
fn a_contact_is_served_from_its_pairing_until_its_removal() {
    simulate(|world| {
        let (star, ada, contact) = member_and_contact(world, &["--relay-members"]);
        assert!(has_reservation(world, contact) && star.connects(world, ada, contact));
        world.ok(star.relay, json!({"cmd": "contacts", "action": "remove", "peer": "cy"}));
        world.run_for(seconds(2));
        assert_eq!(star.circuits(world), 0);
        assert!(!star.connects(world, contact, ada));
    });
}

#[test]
fn without_the_option_a_contact_is_not_served() {
    simulate(|world| {
        let (star, ada, contact) = member_and_contact(world, &["--external", "/ip4/10.0.0.1/tcp/4001"]);
        assert!(!has_reservation(world, contact) && !star.connects(world, contact, ada));
    });
}

/// Starts the nodes of [`without_owner`], a member of another room and a guest, and checks whom the guest reaches.
fn with_guest(world: &mut World) -> (Star, [MachineId; 4]) {
    let (mut star, [ada, bob], invitation) = without_owner(world);
    let to_attic = invite(world, star.relay, "attic");
    let cy = star.add_member(world, "cy", &to_attic);
    let guest = star.add(world, "guest", &invitation);
    world.run_for(seconds(10));
    assert!(!has_reservation(world, guest));
    assert!(!star.connects(world, guest, cy));
    assert!(star.connects(world, guest, bob));
    (star, [ada, bob, cy, guest])
}

#[test]
fn an_invitation_gives_a_circuit_only_to_its_room() {
    simulate(|world| _ = with_guest(world));
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_an_invitation_gives_a_small_circuit_to_its_room_until_an_owner_lists_the_holder() {
    simulate(|world| {
        let (star, [ada, bob, cy, guest]) = with_guest(world);

        // The guest accepts the files of members. Each circuit carries only a part, and then the quota ends.
        send_file(world, bob, guest, 16 * MIB);
        for _ in 0..20 {
            star.connects(world, guest, bob);
        }
        assert!(disconnections(world, guest, bob) >= 3 && !has_file(world, guest));
        advises(world, guest, "an owner");

        // By now, the guest asks for a reservation only rarely.
        world.run_for(seconds(600));
        star.start(world, ada, ROOM);
        world.run_for(seconds(30));
        assert!(has_reservation(world, guest) && star.connects(world, guest, cy));
    });
}

#[test]
fn an_invited_peer_loses_its_circuit_when_the_relay_leaves_the_room() {
    simulate(|world| {
        let (mut star, [_, bob], invitation) = without_owner(world);
        let guest = star.add(world, "guest", &invitation);
        world.run_for(seconds(10));
        assert!(star.connects(world, guest, bob));
        world.ok(star.relay, json!({"cmd": "leave", "room": ROOM}));
        world.run_for(seconds(2));
        assert_eq!(star.circuits(world), 0);
        assert!(!star.connects(world, guest, bob));
    });
}

#[test]
fn a_relay_that_is_no_owner_follows_a_removal_by_an_owner() {
    simulate(|world| {
        let (star, [ada, bob], _) = without_owner(world);
        star.start(world, ada, ROOM);
        world.poll_until("the owner has a reservation", |world| has_reservation(world, ada));
        assert!(star.connects(world, bob, ada));
        let removed = world.peer_id(bob).to_owned();
        world.ok(ada, json!({"cmd": "remove", "room": ROOM, "peerId": removed}));
        world.run_for(seconds(3));
        assert_eq!(star.circuits(world), 0);
        assert!(!has_reservation(world, bob) && !star.connects(world, bob, ada));
    });
}

#[test]
fn the_holder_of_a_revoked_invitation_gets_no_circuit() {
    simulate(|world| {
        let (mut star, [ada, bob], invitation) = without_owner(world);
        star.start(world, ada, ROOM);
        world.poll_until("the owner has a reservation", |world| has_reservation(world, ada));
        world.ok(ada, json!({"cmd": "revoke", "room": ROOM}));
        world.run_for(seconds(3));
        let guest = star.add(world, "guest", &invitation);
        world.run_for(seconds(10));
        assert!(!has_reservation(world, guest) && !star.connects(world, guest, bob));
    });
}

#[test]
fn only_with_the_option_a_member_answers_stun() {
    for (options, has_stun) in [(&["--relay-members"][..], true), (&[], false)] {
        simulate(|world| {
            let mut star = Star::around_member(world, options);
            let invitation = invite(world, star.relay, ROOM);
            let ada = star.add_machine(world, "ada");
            world.start(ada, &["--room", &invitation, "--bootstrap", &world.quic_address(star.relay)]);
            world.run_for(seconds(20));
            let nat = world.ok(ada, json!({"cmd": "nat"}));
            let is_answered = nat.list("nats").iter().any(|nat| nat.to_string().contains("10.0."));
            assert_eq!(is_answered, has_stun, "{:?}", nat.list("nats"));
        });
    }
}
