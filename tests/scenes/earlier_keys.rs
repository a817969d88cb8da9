//! Messages under earlier keys of a private room reach any member while all owners are off, or are a gap.

use warren_sim::{Follower, World, serde_json::json};

use crate::{
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate, variants,
};

/// More than a room remembers closed invitations.
const MANY_INVITATIONS: usize = 70;

/// More than a notice has earlier keys.
const MANY_KEYS: usize = 1060;

const BROKER: &[&str] = &["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];

/// More than fits into an envelope.
const LARGE_BYTES: usize = 20_000;

/// The node that has the messages when their reader comes.
#[derive(Clone, Copy, PartialEq)]
enum Holder {
    Member,
    Keeper,
}

fn invitation(world: &mut World, owner: &Member, role: &str) -> String {
    world.ok(owner.machine, json!({"cmd": "invite", "room": ROOM, "role": role})).text("invitation").into()
}

fn change_key(world: &mut World, owner: &Member, count: usize) {
    for _ in 0..count {
        invitation(world, owner, "member");
        world.ok(owner.machine, json!({"cmd": "revoke", "room": ROOM}));
    }
    world.run_for(seconds(10));
}

/// Starts a node that joins with an invitation, through the member `via`.
fn join(world: &mut World, name: &str, invitation: &str, via: &Member, options: &[&str]) -> Member {
    let address = world.address(via.machine);
    let common = ["--tcp-only", "--dht", "off", "--room", invitation, "--bootstrap", &address];
    let options = [&common, DISK, options].concat().into_iter().map(String::from).collect();
    let member = Member { machine: world.add_machine(name), options };
    member.start(world);
    world.run_for(seconds(20));
    member
}

fn send(world: &mut World, author: &Member, subject: &str, text: &str, is_retained: bool) {
    let command = json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "retain": is_retained, "queue": true});
    world.ok(author.machine, command);
}

/// Returns the sorted lines that `warren sub` prints, and whether it reports a gap.
fn sub(world: &mut World, reader: &Member, start: &[&str]) -> (Vec<String>, bool) {
    let mut output = world.command(reader.machine, &[&["sub", "den/#", "--timeout", "5"], start].concat());
    assert_eq!(output.code(), Some(0));
    output.stdout.sort();
    (output.stdout, output.stderr.iter().any(|line| line.contains("missing") || line.contains("not arrive")))
}

/// Returns whether each way to read the past reports a gap: retained messages first, and then all messages.
fn gaps(world: &mut World, reader: &Member) -> [bool; 6] {
    let history = |retained| json!({"cmd": "history", "room": ROOM, "subject": "#", "retained": retained});
    [
        sub(world, reader, &["--last"]).1,
        world.ok(reader.machine, history(true)).flag("gap"),
        sub(world, reader, &["--since", "1d"]).1,
        world.ok(reader.machine, history(false)).flag("gap"),
        world.ok(reader.machine, json!({"cmd": "search", "room": ROOM, "words": "a"})).flag("gap"),
        world.command(reader.machine, &["history", ROOM]).stderr.iter().any(|line| line.contains("missing")),
    ]
}

/// The author writes under the first key and under keys that the seed draws, and the holder passes all that on.
fn pass_on(world: &mut World, changes: usize, holder: Holder) {
    let [owner, author, store, returning] = private_room(world, [DISK; 4]);
    let keeper = (holder == Holder::Keeper).then(|| {
        let invitation = invitation(world, &owner, "keeper");
        join(world, "keeper", &invitation, &owner, &[])
    });
    world.run_for(seconds(10));
    world.stop(returning.machine);
    let mut random = fastrand::Rng::with_seed(world.hash());
    let mut retained = vec!["x".repeat(LARGE_BYTES)];
    let mut all = retained.clone();
    let large =
        json!({"cmd": "send_large", "room": ROOM, "subject": "large", "size": LARGE_BYTES, "retain": true});
    world.ok(author.machine, large);
    world.ok(author.machine, json!({"cmd": "append", "text": retained[0]}));
    let mut changes_left = changes;
    while changes_left > 0 {
        for is_retained in [true, false] {
            let text = format!("{changes_left}-{is_retained}");
            send(world, &author, &text, &text, is_retained);
            retained.extend(is_retained.then(|| text.clone()));
            all.push(text);
        }
        world.run_for(seconds(5));
        let count = random.usize(1..=changes_left);
        change_key(world, &owner, count);
        changes_left -= count;
    }
    let invitation = invitation(world, &owner, "member");
    world.run_for(seconds(10));
    world.stop(owner.machine);
    world.stop(author.machine);
    if keeper.is_some() {
        world.stop(store.machine);
    }
    let via = keeper.as_ref().unwrap_or(&store);
    world.stop(via.machine);
    via.start(world);

    retained.sort();
    all.sort();
    let assert_has_all = |world: &mut World, reader: &Member| {
        assert!(sub(world, reader, &["--last"]) == (retained.clone(), false));
        assert!(sub(world, reader, &["--since", "1d"]) == (all.clone(), false));
        world.stop(reader.machine);
    };
    let newcomer = join(world, "late", &invitation, via, &[]);
    assert_has_all(world, &newcomer);
    returning.start(world);
    world.ok(returning.machine, json!({"cmd": "connect", "addr": world.address(via.machine)}));
    world.run_for(seconds(30));
    assert_has_all(world, &returning);
}

#[test]
fn a_member_passes_on_the_messages_of_others_after_any_number_of_key_changes() {
    for changes in variants([33, 1, 300]) {
        simulate(|world| pass_on(world, changes, Holder::Member));
    }
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_keeper_passes_on_messages_after_any_number_of_key_changes() {
    for changes in variants([33, 1, 300]) {
        simulate(|world| pass_on(world, changes, Holder::Keeper));
    }
}

/// Returns an owner and a member that are off, and a running newcomer. The member has a retained message whose
/// key the newcomer lacks: only listed members get a fork, until an owner has merged it.
fn newcomer_without_key(world: &mut World, options: &[&str]) -> (Member, Member, Member) {
    let [ada, bob, store] = private_room(world, [DISK; 3]);
    let for_owner = invitation(world, &ada, "owner");
    world.ok(bob.machine, json!({"cmd": "join", "room": for_owner}));
    world.run_for(seconds(20));
    world.stop(bob.machine);
    change_key(world, &ada, 1);
    send(world, &ada, "valve", "open", true);
    world.run_for(seconds(10));
    world.stop(ada.machine);
    world.stop(store.machine);
    bob.start(world);
    change_key(world, &bob, 3);
    let invitation = invitation(world, &bob, "ephemeral");
    // The newcomer carries Bob's notice to the store.
    let late = join(world, "late", &invitation, &bob, options);
    world.stop(bob.machine);
    (bob, store, late)
}

#[test]
fn a_message_under_an_unknown_key_is_a_gap_until_an_owner_brings_the_key() {
    simulate(|world| {
        let options = [BROKER, &["--metrics", "127.0.0.1:9464"]].concat();
        let (bob, store, late) = newcomer_without_key(world, &options);
        let early_reader = late.follow(world);
        let mut live_reader = Follower::new(late.machine, json!({"room": ROOM}));
        live_reader.resume(world);
        store.start(world);
        world.ok(late.machine, json!({"cmd": "connect", "addr": world.address(store.machine)}));
        world.wait_until("the reader gets a gap", |world| !early_reader.gaps(world).is_empty());
        assert!(live_reader.gaps(world).is_empty());
        assert!(world.metrics(late.machine).contains("mqtt_lost_messages_total{reason=\"gap\"} 1"));
        assert_eq!(gaps(world, &late), [true; 6]);

        world.stop(store.machine);
        world.stop(late.machine);
        late.start(world);
        assert_eq!(gaps(world, &late), [true; 6]);

        store.start(world);
        bob.start(world);
        world.run_for(seconds(60));
        assert_eq!(sub(world, &late, &["--last"]), (vec!["open".into()], false));
        assert_eq!(gaps(world, &late), [false; 6]);
    });
}

/// Starts a leaf of `hub` that is an MQTT broker.
fn leaf_of(world: &mut World, hub: &Member, name: &str) -> Member {
    let invite = json!({"cmd": "invite", "room": ROOM, "role": "leaf", "as": name});
    let invitation = world.ok(hub.machine, invite).text("invitation").to_owned();
    let common = ["--tcp-only", "--dht", "off", "--room", &invitation];
    let options = [&common, DISK, BROKER].concat().into_iter().map(String::from).collect();
    let leaf = Member { machine: world.add_machine(name), options };
    leaf.start(world);
    world.run_for(seconds(5));
    leaf
}

fn has_fault_of_room(world: &mut World, member: &Member) -> bool {
    let status = world.ok(member.machine, json!({"cmd": "status"}));
    status.list("faults").iter().any(|fault| fault["subject"] == format!("messages of {ROOM}"))
}

#[test]
fn leaves_get_a_gap_and_brokers_a_fault_while_their_hub_lacks_a_key() {
    simulate(|world| {
        let (bob, store, hub) = newcomer_without_key(world, BROKER);
        let early = leaf_of(world, &hub, "early");
        // The gap must not depend on the leaf's clock.
        world.set_wall_clock(early.machine, world.true_time() + seconds(3600));
        let mut reader = Follower::new(early.machine, json!({"room": ROOM}));
        reader.resume(world);
        assert_eq!(gaps(world, &early), [false; 6]);

        store.start(world);
        world.ok(hub.machine, json!({"cmd": "connect", "addr": world.address(store.machine)}));
        world.wait_until("the leaf's reader gets a gap", |world| !reader.gaps(world).is_empty());
        world.wait_until("the leaf's broker warns", |world| world.has_logged(early.machine, "were missed"));
        let later = leaf_of(world, &hub, "later");
        assert_eq!(reader.gaps(world).len(), 1);
        world.stop(store.machine);
        for node in [&hub, &early] {
            world.stop(node.machine);
        }
        early.start(world);
        assert_eq!(gaps(world, &early), [true; 6]);
        assert_eq!(gaps(world, &later), [true; 6]);
        hub.start(world);
        assert_eq!([&hub, &early, &later].map(|node| has_fault_of_room(world, node)), [true; 3]);

        world.stop(later.machine);
        store.start(world);
        bob.start(world);
        world.poll_until("the hub has read the message", |world| !has_fault_of_room(world, &hub));
        later.start(world);
        for leaf in [&early, &later] {
            world.poll_until("the leaf's fault ends", |world| !has_fault_of_room(world, leaf));
            assert_eq!(gaps(world, leaf), [false; 6]);
        }
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_message_under_a_key_that_the_notice_has_dropped_is_a_gap() {
    simulate(|world| {
        let [owner, store] = private_room(world, [DISK; 2]);
        send(world, &owner, "valve", "open", true);
        world.run_for(seconds(5));
        change_key(world, &owner, 1);
        send(world, &owner, "log", "old", false);
        world.run_for(seconds(5));
        world.stop(store.machine);
        change_key(world, &owner, MANY_KEYS);
        let invitation = invitation(world, &owner, "member");
        store.start(world);
        world.run_for(seconds(20));
        world.stop(owner.machine);
        let late = join(world, "late", &invitation, &store, &[]);
        assert_eq!(sub(world, &late, &["--since", "1d"]), (vec!["open".into()], true));
        assert_eq!(gaps(world, &late), [true; 6]);

        owner.start(world);
        world.run_for(seconds(60));
        assert_eq!(sub(world, &late, &["--since", "1d"]), (vec!["old".into(), "open".into()], false));
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_message_of_an_author_that_the_roster_has_forgotten_is_a_gap() {
    simulate(|world| {
        let [owner] = private_room(world, [DISK]);
        let for_job = invitation(world, &owner, "ephemeral");
        let job = join(world, "job", &for_job, &owner, &[]);
        send(world, &job, "result", "passed", false);
        world.run_for(seconds(5));
        world.stop(job.machine);
        change_key(world, &owner, MANY_INVITATIONS);
        let invitation = invitation(world, &owner, "member");
        let late = join(world, "late", &invitation, &owner, &[]);
        assert_eq!(gaps(world, &late), [false, false, true, true, true, true]);
    });
}
