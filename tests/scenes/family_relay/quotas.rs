//! What nodes do about a relay's quota: they move to a better relay, or else each command says why it is slow.

use std::fs;

use warren_sim::{CommandId, MachineId, World, serde_json::json};

use super::{MIB, Star, has_file, has_reservation, invite, send_file, throttling};
use crate::{
    room::{ROOM, seconds},
    simulate,
};

const SERVER_PORT: u16 = 80;
const LOCAL_PORT: u16 = 8080;

/// Starts two members that reach each other only through `star`. bob lets ada use his [`SERVER_PORT`].
fn two_behind(world: &mut World, star: &mut Star) -> (MachineId, MachineId) {
    let ada = star.add_member(world, "ada", "hall");
    let invitation = invite(world, ada, ROOM);
    let bob = star.add_machine(world, "bob");
    let permission = format!("{SERVER_PORT} from {}", world.peer_id(ada));
    star.start_with(world, bob, &invitation, &["--allow-forward", &permission]);
    world.poll_until("they are connected", |world| star.carries(world, ada, bob));
    world.run_for(seconds(5));
    (ada, bob)
}

/// Starts a family whose connection has moved to a public relay while the family's own relay restarted. ada
/// and bob also use `others`.
fn after_a_restart(world: &mut World, others: &[&Star]) -> (Star, MachineId, MachineId) {
    let mut family = Star::around_member(world, &["--relay-members", "--remember"]);
    let invitation = invite(world, family.relay, ROOM);
    let [ada, bob] = ["ada", "bob"].map(|name| family.add_machine(world, name));
    let options: Vec<&str> = others.iter().flat_map(|star| ["--bootstrap", &star.addr]).collect();
    family.start_with(world, ada, &invitation, &options);
    let permission = format!("{SERVER_PORT} from {}", world.peer_id(ada));
    family.start_with(world, bob, &invitation, &[&options[..], &["--allow-forward", &permission]].concat());
    world.run_for(seconds(15));
    world.stop(family.relay);
    world.run_for(seconds(5));
    world.poll_until("a public relay carries", |world| {
        others.iter().any(|star| star.carries(world, ada, bob))
    });
    (family, ada, bob)
}

fn restart(world: &mut World, family: &Star) {
    world.start(family.relay, &["--dht", "off", "--relay-members", "--remember"]);
}

/// Runs `warren forward` at ada to bob's [`SERVER_PORT`].
fn forward(world: &mut World, ada: MachineId, bob: MachineId) -> CommandId {
    let target = format!("{}:{SERVER_PORT}", world.peer_id(bob));
    let command = world.spawn_command(ada, &["forward", &LOCAL_PORT.to_string(), &target]);
    world.wait_until("the port is forwarded", |world| !world.output(command).stdout.is_empty());
    command
}

fn names_the_remedy(lines: &[String]) -> bool {
    lines.iter().any(|line| line.contains("throttles") && line.contains("--network-mib"))
}

#[test]
fn a_connection_in_use_returns_to_the_relay_without_a_quota() {
    simulate(|world| {
        // These two take the usual number of reservations while the family's relay is away.
        let one = Star::around_public_relay(world, "one", "128");
        let two = Star::around_public_relay(world, "two", "128");
        let (family, ada, bob) = after_a_restart(world, &[&one, &two]);
        forward(world, ada, bob);
        let server = world.listen(bob, SERVER_PORT);
        let client = world.connect_to_port(ada, LOCAL_PORT).expect("a forwarded port");
        world.run_for(seconds(3));
        let served = world.accept(&server).expect("a connection");

        restart(world, &family);
        world.poll_until("the family's relay carries", |world| family.carries(world, ada, bob));
        world.run_for(seconds(40));
        assert!(family.carries(world, ada, bob) && family.carries(world, bob, ada));
        world.write(client, b"still open");
        world.run_for(seconds(1));
        assert_eq!(world.read(served), b"still open");
    });
}

#[test]
fn a_throttled_transfer_moves_to_the_familys_relay() {
    simulate(|world| {
        let public = Star::around_public_relay(world, "relay", "1");
        let (family, ada, bob) = after_a_restart(world, &[&public]);
        send_file(world, ada, bob, 8 * MIB);
        world.poll_until("the transfer is throttled", |world| throttling(world, ada).is_some());
        restart(world, &family);
        assert!(world.run_until(seconds(60), |world| has_file(world, bob)));
    });
}

#[test]
fn a_throttled_transfer_moves_to_another_public_relay() {
    simulate(|world| {
        let mut small = Star::around_public_relay(world, "small", "1");
        let large = Star::around_public_relay(world, "large", "128");
        let (ada, bob) = two_behind(world, &mut small);
        for machine in [ada, bob] {
            world.ok(machine, json!({"cmd": "connect", "addr": large.addr}));
        }
        world.run_for(seconds(3));
        assert!(small.carries(world, ada, bob));
        send_file(world, ada, bob, 8 * MIB);
        assert!(world.run_until(seconds(20), |world| has_file(world, bob)));
    });
}

#[test]
fn forward_ping_and_ask_name_the_quota() {
    simulate(|world| {
        let mut star = Star::around_public_relay(world, "relay", "1");
        let (ada, bob) = two_behind(world, &mut star);
        let forwarding = forward(world, ada, bob);
        let server = world.listen(bob, SERVER_PORT);
        let client = world.connect_to_port(ada, LOCAL_PORT).expect("a forwarded port");
        world.run_for(seconds(10));
        assert_eq!(world.output(forwarding).stderr, Vec::<String>::new());
        let served = world.accept(&server).expect("a connection");
        world.write(served, &vec![0; 4 * MIB]);
        world.poll_until("forward names the quota", |world| {
            world.read(client);
            names_the_remedy(&world.output(forwarding).stderr)
        });

        let peer = world.peer_id(bob).to_owned();
        let ping = world.command(ada, &["ping", "-c", "1", &peer]);
        assert!(names_the_remedy(&[ping.stdout, ping.stderr].concat()));
        let ask = world.command(ada, &["ask", "--timeout", "3", &peer, "anything"]);
        assert!(names_the_remedy(&ask.stderr), "{ask:?}");
        let remote = world.command(ada, &["status", "--timeout", "3", "--peer", &peer]);
        assert!(names_the_remedy(&remote.stderr), "{remote:?}");
        let target = format!("{peer}:{SERVER_PORT}");
        let ssh = world.spawn_command(ada, &["forward", "--stdio", &target]);
        world.wait_until("ssh's proxy names the quota", |world| names_the_remedy(&world.output(ssh).stderr));
    });
}

#[test]
fn a_throttled_transfer_names_the_quota_and_shows_its_progress_at_both_ends() {
    simulate(|world| {
        let mut star = Star::around_public_relay(world, "relay", "1");
        let (ada, bob) = two_behind(world, &mut star);
        fs::write(world.directory(ada).join("video"), vec![7; 4 * MIB]).expect("a file");
        let peer = world.peer_id(bob).to_owned();
        let sending = world.spawn_command(ada, &["send-file", &peer, "video"]);
        world
            .wait_until("send-file names the quota", |world| names_the_remedy(&world.output(sending).stderr));
        world.run_for(seconds(5));
        let offset = |world: &mut World, machine| {
            let transfer = world.ok(machine, json!({"cmd": "files"})).list("files")[0].clone();
            assert!(transfer["cause"].to_string().contains("--network-mib"), "{transfer}");
            assert!(transfer["connection"]["throttled"].is_string(), "{transfer}");
            transfer["offset"].as_u64().expect("an offset") as usize
        };
        let received = offset(world, bob);
        assert!(received > 3 * MIB / 4 && offset(world, ada) >= received, "{received}");
        world.run_for(seconds(20));
        assert!(offset(world, bob) > received);
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_new_contact_of_the_relay_loses_its_quota_at_once() {
    simulate(|world| {
        let mut star = Star::around_member(world, &["--external", "/ip4/10.0.0.1/tcp/4001"]);
        let invitation = invite(world, star.relay, ROOM);
        let [ada, bob] = ["ada", "bob"].map(|name| star.add_member(world, name, &invitation));
        assert!(star.connects(world, ada, bob));
        send_file(world, ada, bob, super::LARGE_FILE_BYTES);
        world.poll_until("the transfer is throttled", |world| throttling(world, ada).is_some());
        for (machine, name) in [(ada, "ada-pc"), (bob, "bob-pc")] {
            let code = world.ok(star.relay, json!({"cmd": "pair", "name": name})).text("code").to_owned();
            world.ok(machine, json!({"cmd": "pair", "code": code, "name": "the-pi"}));
            world.run_for(seconds(3));
        }
        assert!(world.run_until(seconds(20), |world| has_file(world, bob)));
    });
}

#[test]
fn a_node_with_an_external_address_keeps_the_relays_that_it_names() {
    for option in ["--relay", "--bootstrap"] {
        simulate(|world| {
            let named = Star::around_public_relay(world, "named", "1");
            let other = Star::around_public_relay(world, "other", "1");
            let ada = world.add_remote_machine("ada");
            world.start(ada, &["--external", "/dns4/home.invalid/tcp/4001", option, &named.addr]);
            world.poll_until("the node has a reservation", |world| has_reservation(world, ada));
            world.ok(ada, json!({"cmd": "connect", "addr": other.addr}));
            world.run_for(seconds(5));
            assert_eq!(world.ok(ada, json!({"cmd": "nat"})).list("relays").len(), 1);
        });
    }
}
