//! Invitations for one device, which an owner has to admit, and invitations under an owner's wrong clock.

use warren_sim::{
    World,
    serde_json::{Value, json},
};

use crate::{
    room::{MEMORY, Member, ROOM, private_room, seconds},
    simulate, variants,
};

/// Makes an invitation with these terms, and gives the members a moment to learn of it.
fn invite(world: &mut World, owner: &Member, mut terms: Value) -> String {
    terms["cmd"] = "invite".into();
    terms["room"] = ROOM.into();
    let invitation = world.ok(owner.machine, terms).text("invitation").into();
    world.run_for(seconds(2));
    invitation
}

/// Starts a node that joins by an invitation, and reaches only the member.
fn start_guest(world: &mut World, name: &str, invitation: &str, [owner, member]: [&Member; 2]) -> Member {
    let machine = world.add_machine(name);
    world.cut(machine, owner.machine);
    let address = world.address(member.machine);
    let options = ["--tcp-only", "--dht", "off", "--bootstrap", &address, "--room", invitation];
    let options = options.iter().chain(MEMORY).map(|option| option.to_string()).collect();
    let guest = Member { machine, options };
    guest.start(world);
    guest
}

fn can_read(world: &mut World, node: &Member) -> bool {
    let answer = world.ask(node.machine, json!({"cmd": "history", "room": ROOM, "subject": "log"}));
    !answer.list("messages").is_empty()
}

fn is_refused(world: &mut World, node: &Member, words: &str) -> bool {
    let status = world.ok(node.machine, json!({"cmd": "status"}));
    status.list("faults").iter().any(|fault| fault["message"].to_string().contains(words))
}

/// Returns a node's entry in the roster of `viewer`, or null.
fn entry(world: &mut World, viewer: &Member, node: &Member) -> Value {
    let roster = world.ask(viewer.machine, json!({"cmd": "members", "room": ROOM}));
    let peer_id = world.peer_id(node.machine);
    roster.list("devices").iter().find(|device| device["peerId"] == peer_id).cloned().unwrap_or_default()
}

#[test]
fn holders_of_an_invitation_for_one_device_read_nothing_until_an_owner_admits_one() {
    for terms in
        variants([json!({"once": true}), json!({"once": true, "role": "owner"}), json!({"as": "cy/pc"})])
    {
        simulate(|world| {
            let [owner, member] = private_room(world, [MEMORY, MEMORY]);
            let invitation = invite(world, &owner, terms.clone());
            world.kill(owner.machine);
            member.publish(world, "secret");
            let guests = ["cy", "eve"].map(|name| start_guest(world, name, &invitation, [&owner, &member]));
            world.run_for(seconds(200));
            for guest in &guests {
                assert!(!can_read(world, guest) && is_refused(world, guest, "waits for an owner"));
                let send = json!({"cmd": "send", "room": ROOM, "subject": "door", "text": "open"});
                assert!(world.ask(guest.machine, send).is("error"));
                assert_eq!(entry(world, &member, guest), Value::Null);
            }

            owner.start(world);
            world.poll_until("a guest reads", |world| guests.iter().any(|guest| can_read(world, guest)));
            let [first, second] = &guests;
            let [admitted, other] = if can_read(world, first) { [first, second] } else { [second, first] };
            world.poll_until("the other is refused", |world| is_refused(world, other, "ask for a new"));
            assert!(!can_read(world, other));
            assert_eq!(entry(world, &owner, admitted)["role"], terms["role"].as_str().unwrap_or("member"));
            assert_eq!(entry(world, &owner, other), Value::Null);
        });
    }
}

#[test]
fn a_device_that_an_owner_admits_is_named_after_its_nickname() {
    simulate(|world| {
        let [owner, member] = private_room(world, [MEMORY, MEMORY]);
        let invitation = invite(world, &owner, json!({"once": true, "as": "cy"}));
        let guest = start_guest(world, "pc", &invitation, [&owner, &member]);
        let nick = world.ok(guest.machine, json!({"cmd": "whoami"})).text("nick").to_owned();
        world.poll_until("the device is named", |world| {
            entry(world, &owner, &guest)["name"] == format!("cy/{nick}")
        });
    });
}

#[test]
fn a_member_becomes_an_owner_only_when_an_owner_admits_it_even_after_a_restart() {
    simulate(|world| {
        let [owner, member] = private_room(world, [MEMORY, MEMORY]);
        let invitation = invite(world, &owner, json!({"once": true, "role": "owner"}));
        world.kill(owner.machine);
        world.ok(member.machine, json!({"cmd": "join", "room": invitation}));
        world.run_for(seconds(10));
        let invite = json!({"cmd": "invite", "room": ROOM});
        assert!(world.ask(member.machine, invite.clone()).is("error"));
        world.kill(member.machine);
        owner.start(world);
        member.start(world);
        world.poll_until("the member is an owner", |world| entry(world, &member, &member)["role"] == "owner");
        world.ok(member.machine, invite);
    });
}

#[test]
fn a_device_that_has_not_heard_of_its_removal_returns_by_an_invitation_for_one_device() {
    simulate(|world| {
        let [owner, member] = private_room(world, [MEMORY, MEMORY]);
        world.poll_until("the member is listed", |world| entry(world, &member, &member) != Value::Null);
        world.kill(member.machine);
        let peer = world.peer_id(member.machine).to_owned();
        world.ok(owner.machine, json!({"cmd": "remove", "room": ROOM, "peerId": peer}));
        let invitation = invite(world, &owner, json!({"once": true}));
        owner.publish(world, "reading");
        let mut options = member.options.clone();
        *options.last_mut().expect("the first invitation") = invitation;
        let member = Member { machine: member.machine, options };
        member.start(world);
        world.poll_until("the device reads again", |world| can_read(world, &member));
    });
}

#[test]
fn a_jump_of_the_clocks_closes_no_invitation() {
    for is_shared in variants([true, false]) {
        simulate(|world| {
            let [owner, member] = private_room(world, [MEMORY, MEMORY]);
            let invitation = invite(world, &owner, json!({"validFor": "10min"}));
            let machines = if is_shared { vec![owner.machine, member.machine] } else { vec![owner.machine] };
            for lead in [30 * 24 * 3600, 0] {
                for machine in &machines {
                    world.set_wall_clock(*machine, world.true_time() + seconds(lead));
                }
                world.run_for(seconds(120));
            }
            let is_open = |world: &mut World| {
                let roster = world.ok(owner.machine, json!({"cmd": "members", "room": ROOM}));
                roster.list("invitations").len() == 2
            };
            assert!(is_open(world));
            let guest = start_guest(world, "cy", &invitation, [&owner, &member]);
            world.poll_until("the room opens to the guest", |world| {
                entry(world, &guest, &owner) != Value::Null
            });
            guest.publish(world, "hello");
            world.poll_until("its message arrives", |world| {
                can_read(world, &member) && can_read(world, &owner)
            });

            world.run_for(seconds(400));
            assert!(!is_open(world), "its time has elapsed");
        });
    }
}
