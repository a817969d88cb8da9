//! Tests the path that `warren ping` and a transfer report, on links whose delay and rate are known.

use std::{fs, time::Duration};

use warren_sim::{MachineId, World, serde_json::json};

use crate::{paths::start_relay, room::seconds, simulate};

/// The delay of each link in one direction.
const DELAY: Duration = Duration::from_millis(30);

/// Two nodes that share a relay but no room, so that they are not connected. `far` accepts files from `near`.
struct Homes {
    relay: MachineId,
    near: MachineId,
    far: MachineId,
    far_id: String,
    relay_id: String,
}

impl Homes {
    /// Starts the relay and the nodes. If `is_cut`, no packet passes between the nodes themselves.
    fn start(world: &mut World, is_cut: bool) -> Self {
        let [relay, near, far] = ["relay", "near", "far"].map(|name| world.add_remote_machine(name));
        for (one, other) in [(relay, near), (relay, far), (near, far)] {
            world.change_link(one, other, |link| {
                link.delay = DELAY;
                link.jitter = Duration::ZERO;
            });
        }
        if is_cut {
            world.cut(near, far);
        }
        let bootstrap = start_relay(world, relay);
        let near_id = world.command(near, &["id", "--short", "--state-dir", "state"]).stdout.concat();
        let rule = format!("from {near_id}");
        world.start(far, &["--bootstrap", &bootstrap, "--room", "far", "--accept-files", &rule]);
        world.start(near, &["--bootstrap", &bootstrap, "--room", "near"]);
        world.poll_until("a reservation", |world| {
            !world.ok(far, json!({"cmd": "nat"})).list("relays").is_empty()
        });
        let relay_id = bootstrap.rsplit('/').next().expect("a peer ID").to_owned();
        Homes { relay, near, far, far_id: world.peer_id(far).to_owned(), relay_id }
    }
}

#[test]
fn ping_reaches_a_peer_through_its_relay_and_says_why_that_stays() {
    simulate(|world| {
        let Homes { near, far, far_id, relay_id, .. } = Homes::start(world, true);
        let peers = world.ok(near, json!({"cmd": "peers"}));
        assert!(peers.list("peers").iter().all(|peer| peer["peerId"] != far_id));
        let ping = json!({"cmd": "ping", "peerId": far_id});
        let first = world.ok(near, ping.clone());
        assert_eq!((first.text("path"), first.text("reason")), ("relayed", "trying"));
        assert_eq!(first["relay"]["peerId"], relay_id);

        let shell = world.command(near, &["ping", &far_id]);
        let [_, .., pong, reason] = &shell.stdout[..] else { panic!("too few lines: {shell:?}") };
        assert!(shell.code() == Some(0) && pong.contains("ms, through the relay "), "{shell:?}");
        assert!(reason.starts_with("relayed because") && !reason.contains("still"), "{shell:?}");
        // The time is that of four links, without the opening of the stream.
        let ms = world.ok(near, ping)["rttMs"].as_f64().expect("a number");
        assert!((120.0..130.0).contains(&ms), "{ms} ms");

        world.cut_power(far);
        let began = world.now();
        let lost = world.command(near, &["ping", &far_id]);
        assert!(lost.code() == Some(1) && lost.stderr.concat().contains("within 10s"), "{lost:?}");
        assert!(world.now() < began + seconds(11));
    });
}

#[test]
fn each_ping_is_a_new_measurement() {
    simulate(|world| {
        let Homes { near, far, far_id, .. } = Homes::start(world, false);
        world.ok(near, json!({"cmd": "connect", "addr": world.quic_address(far)}));
        let ping = json!({"cmd": "ping", "peerId": far_id});
        world.poll_until("a direct path", |world| world.ok(near, ping.clone()).text("path") == "direct");
        for delay_ms in [30, 80] {
            world.change_link(near, far, |link| link.delay = Duration::from_millis(delay_ms));
            let pong = world.ok(near, ping.clone());
            let excess = pong["rttMs"].as_f64().expect("a number") - 2.0 * delay_ms as f64;
            assert!((0.0..10.0).contains(&excess) && pong.text("transport") == "QUIC", "{pong:?}");
        }
    });
}

#[test]
fn more_pings_than_the_peer_serves_at_once_are_answered_up_to_the_limit() {
    simulate(|world| {
        let Homes { near, far_id, .. } = Homes::start(world, true);
        let clients = Vec::from_iter((0..17).map(|_| world.connect(near)));
        let ping = json!({"cmd": "ping", "peerId": far_id});
        let requests = Vec::from_iter(clients.into_iter().map(|client| world.send(client, ping.clone())));
        let answers = Vec::from_iter(requests.into_iter().map(|request| world.wait_for_answer(request)));
        let refusals = Vec::from_iter(answers.iter().filter(|answer| !answer.is("ok")));
        assert!(refusals.len() == 1 && refusals[0].text("message").contains("too many"), "{refusals:?}");
    });
}

#[test]
fn both_ends_of_a_transfer_show_its_rate_the_time_left_and_the_relay() {
    simulate(|world| {
        let Homes { relay, near, far, far_id, relay_id } = Homes::start(world, true);
        world.link(near, relay).bytes_per_second = 500_000;
        fs::write(world.directory(near).join("film"), vec![7; 12_000_000]).expect("a file");
        let sending = world.spawn_command(near, &["send-file", &far_id, "film"]);
        let files =
            |world: &mut World, machine| world.ok(machine, json!({"cmd": "files"})).list("files").to_vec();
        world.poll_until("half of the file", |world| {
            files(world, far).first().is_some_and(|file| file["offset"].as_u64() > Some(6_000_000))
        });
        for machine in [near, far] {
            let file = files(world, machine).remove(0);
            let number = |field: &str| file[field].as_u64().expect("a number");
            assert!((350_000..650_000).contains(&number("bytesPerSecond")), "{file}");
            assert!((5..20).contains(&number("secondsLeft")), "{file}");
            assert_eq!(file["connection"]["relay"]["peerId"], relay_id);
            let listed = world.command(machine, &["files"]).stdout.concat();
            assert!(listed.contains(" kB/s, ") && listed.contains(" s left; through the relay "), "{listed}");
        }
        assert_eq!(world.wait_for_command(sending).code(), Some(0));
        let file = files(world, near).remove(0);
        assert!(file["state"] == "done" && file["bytesPerSecond"].is_null() && file["connection"].is_null());
    });
}
