//! The end of an ephemeral invitation while the room's owner is off.

use std::time::{Duration, SystemTime};

use warren_sim::{ClientId, Event, MachineId, World, serde_json::json};

use crate::{
    room::{MEMORY, Member, ROOM, private_room, seconds},
    simulate,
};

/// A private room with an owner, a member and a pod, whose ephemeral invitation lasts a minute.
struct Plant {
    owner: Member,
    member: Member,
    pod: Member,
    /// The time of the simulation at which the pod's invitation expires.
    end: Duration,
}

impl Plant {
    fn new(world: &mut World) -> Self {
        // The broker only serves as a port to which the room's members may connect.
        let port = ["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM, "--allow-forward", "1883 from room den"];
        let [owner, member] = private_room(world, [MEMORY, &[MEMORY, &port].concat()]);
        let invitation = invite(world, &owner, "1min");
        let expires = Duration::from_millis(invitation["expiresMs"].as_u64().expect("a time"));
        let left = (SystemTime::UNIX_EPOCH + expires).duration_since(world.true_time()).expect("it is valid");
        let end = world.now() + left;
        let machine = world.add_machine("pod");
        let pod = start_pod(world, machine, &invitation, [&owner, &member]);
        let plant = Plant { owner, member, pod, end };
        plant.wait_for_admission(world, &plant.pod);
        plant
    }

    /// Opens a tunnel from a pod to the member, if the pod has the permission.
    fn open_tunnel(&self, world: &mut World, pod: &Member) -> Option<ClientId> {
        let client = world.connect(pod.machine);
        let peer = world.peer_id(self.member.machine);
        let request = world.send(client, json!({"upgrade": "open", "peer": peer, "service": "1883"}));
        if world.wait_for_answer(request).is("ok") {
            return Some(client);
        }
        world.disconnect(client);
        None
    }

    /// Returns whether the member gives a pod the room's permissions, shows it as online, and has it in the roster.
    fn standing(&self, world: &mut World, pod: &Member) -> [bool; 3] {
        let tunnel = self.open_tunnel(world, pod);
        if let Some(client) = tunnel {
            world.disconnect(client);
        }
        let rooms = world.ok(self.member.machine, json!({"cmd": "rooms"}));
        let roster = world.ok(self.member.machine, json!({"cmd": "members", "room": ROOM}));
        let peer_id = world.peer_id(pod.machine);
        [
            tunnel.is_some(),
            rooms["rooms"][0]["members"].to_string().contains(peer_id),
            roster.list("devices").iter().any(|device| device["peerId"] == peer_id),
        ]
    }

    fn wait_for_admission(&self, world: &mut World, pod: &Member) {
        world.poll_until("the pod is a member", |world| self.standing(world, pod) == [true; 3]);
    }

    /// Asserts that the pod is a member until its invitation expires, and that its open tunnel closes then.
    #[track_caller]
    fn assert_ends_on_time(&self, world: &mut World) {
        world.run_for(self.end - seconds(3) - world.now());
        assert_eq!(self.standing(world, &self.pod), [true; 3]);
        let tunnel = self.open_tunnel(world, &self.pod).expect("a tunnel");
        world.wait_until("the tunnel closes", |world| !world.is_connected(tunnel));
        assert!(world.now().abs_diff(self.end) < seconds(2), "{:?} is not {:?}", world.now(), self.end);
        assert_eq!(self.standing(world, &self.pod), [false; 3]);
    }
}

/// Makes an ephemeral invitation, and gives the member a moment to learn of it.
fn invite(world: &mut World, owner: &Member, lifetime: &str) -> Event {
    let command = json!({"cmd": "invite", "room": ROOM, "role": "ephemeral", "validFor": lifetime});
    let invitation = world.ok(owner.machine, command);
    world.run_for(seconds(2));
    invitation
}

/// Starts a node that joins by an invitation, and reaches only the member.
fn start_pod(
    world: &mut World,
    machine: MachineId,
    invitation: &Event,
    [owner, member]: [&Member; 2],
) -> Member {
    world.cut(machine, owner.machine);
    let address = world.address(member.machine);
    let options =
        ["--tcp-only", "--dht", "off", "--bootstrap", &address, "--room", invitation.text("invitation")];
    let pod =
        Member { machine, options: options.iter().chain(MEMORY).map(|option| option.to_string()).collect() };
    pod.start(world);
    pod
}

/// Returns whether a pod has the message that the member has published.
fn has_history(world: &mut World, pod: &Member) -> bool {
    !world
        .ask(pod.machine, json!({"cmd": "history", "room": ROOM, "subject": "log"}))
        .list("messages")
        .is_empty()
}

/// Returns the payloads that a node has got in the room.
fn payloads(world: &mut World, node: &Member) -> Vec<String> {
    let answer = world.ask(node.machine, json!({"cmd": "history", "room": ROOM, "subject": "log"}));
    answer.list("messages").iter().filter_map(|message| Some(message["text"].as_str()?.into())).collect()
}

fn trouble(world: &mut World, pod: &Member) -> String {
    world.ok(pod.machine, json!({"cmd": "members", "room": ROOM})).text("trouble").into()
}

#[test]
fn a_member_ends_the_membership_by_itself_and_for_good() {
    simulate(|world| {
        let plant = Plant::new(world);
        world.kill(plant.owner.machine);
        plant.member.publish(world, "reading");
        world.poll_until("the pod has the message", |world| has_history(world, &plant.pod));
        plant.assert_ends_on_time(world);
        assert!(trouble(world, &plant.pod).contains("no longer a member"));

        // All clocks go back to when the invitation was valid, and the pod begins anew.
        world.kill(plant.pod.machine);
        for machine in [plant.member.machine, plant.pod.machine] {
            world.set_wall_clock(machine, world.true_time() - seconds(50));
        }
        plant.pod.start(world);
        world.run_for(seconds(30));
        assert_eq!(plant.standing(world, &plant.pod), [false; 3]);
        assert!(!has_history(world, &plant.pod));
    });
}

#[test]
fn a_new_pod_with_a_slow_clock_gets_no_history_by_an_expired_invitation() {
    simulate(|world| {
        let plant = Plant::new(world);
        let short = invite(world, &plant.owner, "10s");
        world.kill(plant.owner.machine);
        plant.member.publish(world, "reading");
        world.run_for(seconds(10));
        let machine = world.add_machine("late");
        world.set_wall_clock(machine, SystemTime::UNIX_EPOCH);
        let late = start_pod(world, machine, &short, [&plant.owner, &plant.member]);
        world.run_for(seconds(20));
        assert_eq!(plant.standing(world, &late), [false; 3]);
        assert!(!has_history(world, &late));
        assert_eq!(plant.standing(world, &plant.pod), [true; 3], "its invitation is another one");
    });
}

#[test]
fn a_new_invitation_carries_old_and_new_pods_beyond_the_end_of_the_first() {
    simulate(|world| {
        let plant = Plant::new(world);
        let next = invite(world, &plant.owner, "1y");
        world.ok(plant.pod.machine, json!({"cmd": "join", "room": next.text("invitation")}));
        world.kill(plant.owner.machine);
        plant.member.publish(world, "reading");
        while world.now() < plant.end + seconds(10) {
            world.run_for(seconds(1));
            assert_eq!(plant.standing(world, &plant.pod), [true; 3]);
        }
        assert_eq!(trouble(world, &plant.pod), "");
        let machine = world.add_machine("new");
        let new = start_pod(world, machine, &next, [&plant.owner, &plant.member]);
        plant.wait_for_admission(world, &new);
        world.poll_until("the new pod has the history", |world| has_history(world, &new));
    });
}

#[test]
fn a_pod_is_back_when_the_members_clock_has_jumped_ahead_and_is_corrected() {
    simulate(|world| {
        let plant = Plant::new(world);
        world.kill(plant.owner.machine);
        world.set_wall_clock(plant.member.machine, world.true_time() + seconds(365 * 24 * 3600));
        // The node reads its clock when it next has something to do.
        world.ok(plant.member.machine, json!({"cmd": "whoami"}));
        world.run_for(seconds(1));
        assert_eq!(plant.standing(world, &plant.pod), [false; 3]);
        world.set_wall_clock(plant.member.machine, world.true_time());
        plant.wait_for_admission(world, &plant.pod);
    });
}

#[test]
fn a_member_whose_clock_is_in_1970_serves_a_pod_until_the_true_end() {
    simulate(|world| {
        let plant = Plant::new(world);
        world.kill(plant.owner.machine);
        world.set_wall_clock(plant.member.machine, SystemTime::UNIX_EPOCH + world.now());
        plant.assert_ends_on_time(world);
    });
}

#[test]
fn a_pod_that_keeps_running_gets_nothing_after_the_end() {
    simulate(|world| {
        let plant = Plant::new(world);
        let next = invite(world, &plant.owner, "1y");
        let machine = world.add_machine("valid");
        let valid = start_pod(world, machine, &next, [&plant.owner, &plant.member]);
        plant.wait_for_admission(world, &valid);
        world.kill(plant.owner.machine);
        plant.member.publish(world, "before");
        world.run_for(plant.end + seconds(1) - world.now());
        plant.member.publish(world, "after");
        world.run_for(seconds(1));
        valid.publish(world, "forwarded");
        world.run_for(seconds(5));
        assert_eq!(payloads(world, &valid), ["before", "after", "forwarded"]);

        // A restart makes the member forget all pods.
        world.kill(plant.member.machine);
        plant.member.start(world);
        plant.wait_for_admission(world, &valid);
        plant.member.publish(world, "restarted");
        world.run_for(seconds(120));
        assert_eq!(payloads(world, &valid), ["before", "after", "forwarded", "restarted"]);
        assert_eq!(payloads(world, &plant.pod), ["before"]);
    });
}

#[test]
fn an_ordinary_invitation_that_has_expired_gives_no_messages_to_a_slow_clock() {
    simulate(|world| {
        let plant = Plant::new(world);
        let short = world.ok(plant.owner.machine, json!({"cmd": "invite", "room": ROOM, "validFor": "10s"}));
        world.run_for(seconds(2));
        world.kill(plant.owner.machine);
        plant.member.publish(world, "before");
        world.run_for(seconds(10));
        let machine = world.add_machine("late");
        world.set_wall_clock(machine, world.true_time() - seconds(3600));
        let late = start_pod(world, machine, &short, [&plant.owner, &plant.member]);
        world.run_for(seconds(10));
        plant.member.publish(world, "after");
        world.run_for(seconds(10));
        assert_eq!(payloads(world, &plant.pod), ["before", "after"]);
        assert!(payloads(world, &late).is_empty());
    });
}

#[test]
fn a_keeper_passes_nothing_on_to_a_pod_whose_invitation_has_expired() {
    simulate(|world| {
        let plant = Plant::new(world);
        let keeping = world.ok(plant.owner.machine, json!({"cmd": "invite", "room": ROOM, "role": "keeper"}));
        let machine = world.add_machine("keeper");
        let keeper = start_pod(world, machine, &keeping, [&plant.owner, &plant.member]);
        let [short, long] = ["30s", "1y"].map(|lifetime| invite(world, &plant.owner, lifetime));
        world.kill(plant.owner.machine);
        let [expiring, valid] = [("expiring", short), ("valid", long)].map(|(name, invitation)| {
            let machine = world.add_machine(name);
            world.cut(machine, plant.member.machine);
            world.cut(machine, plant.pod.machine);
            start_pod(world, machine, &invitation, [&plant.owner, &keeper])
        });
        plant.member.publish(world, "before");
        world.run_for(seconds(30));
        plant.member.publish(world, "after");
        world.run_for(seconds(5));
        assert_eq!(payloads(world, &valid), ["before", "after"]);

        // The keeper still knows whom to serve when no member is left to tell it.
        for machine in [plant.member.machine, plant.pod.machine, keeper.machine, valid.machine] {
            world.kill(machine);
        }
        keeper.start(world);
        world.run_for(seconds(120));
        assert_eq!(payloads(world, &expiring), ["before"]);
    });
}
