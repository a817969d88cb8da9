//! A device's life: it is set up, renamed, replaced or cloned, and its hub moves.

use std::{process::Command, time::Duration};

use warren_sim::{
    Event, World,
    serde_json::{Value, json},
};

use super::site::{REMEMBER, Site, read_until, retain, send};
use crate::{
    numbered::{has_fault, restart},
    room::{Member, ROOM, seconds},
    simulate,
};

fn rename(world: &mut World, site: &Site, from: &str, to: &str) -> Event {
    world.ask(site.hub.machine, json!({"cmd": "rename", "room": ROOM, "nick": from, "name": to}))
}

fn nick_of(world: &mut World, node: &Member) -> String {
    world.ok(node.machine, json!({"cmd": "whoami"})).text("nick").into()
}

fn has_kind(device: &Value, kind: &str) -> bool {
    device["faults"].as_array().is_some_and(|faults| faults.iter().any(|fault| fault["kind"] == kind))
}

#[test]
fn a_renamed_leaf_takes_its_queue_along_and_gets_the_retained_messages_of_its_new_name() {
    simulate(|world| {
        let site = Site::new(world);
        let hub = &site.hub;
        let leaf = site.leaf(world, "stock", REMEMBER);
        let at_leaf = leaf.follow(world);
        retain(world, hub, "to/orchard/interval", "prepared");
        retain(world, hub, "all/interval", "for all");
        read_until(world, &at_leaf, "for all");
        world.run_for(seconds(1));

        site.cut_off(world, &leaf);
        send(world, &leaf, "stock/temp", "queued");
        assert!(rename(world, &site, "stock", "tree/orchard").is("ok"));
        send(world, hub, "to/orchard/do", "command");
        world.cut_power(hub.machine);
        hub.start(world);
        let at_hub = hub.follow(world);
        world.set_isolated(leaf.machine, false);
        assert_eq!(read_until(world, &at_leaf, "command"), ["for all", "queued", "prepared", "command"]);
        read_until(world, &at_hub, "queued");
        let reading = at_hub.events(world).find(|event| event.text("text") == "queued").expect("it was read");
        assert_eq!([reading.text("subject"), reading.text("device")], ["orchard/temp", "orchard"]);
        assert_eq!(site.device(world, &leaf)["group"], "tree");
        assert_eq!(nick_of(world, &leaf), "orchard");

        world.run_for(seconds(5));
        restart(world, hub);
        send(world, hub, "to/orchard/do", "end");
        assert_eq!(read_until(world, &at_leaf, "end")[4..], ["end"]);

        let next = site.board(world, "next", &["--nick", "stock"]);
        site.wait_until_waiting(world, &next);
    });
}

#[test]
fn commands_that_wait_under_a_former_name_are_reported_at_both_ends() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "stock", REMEMBER);
        let follower = leaf.follow(world);
        site.cut_off(world, &leaf);
        send(world, &site.hub, "to/stock/do", "dropped");
        let answer = rename(world, &site, "stock", "orchard");
        assert!(answer["notes"].to_string().contains("dropped"), "{answer}");
        send(world, &site.hub, "to/orchard/do", "end");
        world.set_isolated(leaf.machine, false);
        assert_eq!(read_until(world, &follower, "end"), ["GAP", "end"]);
    });
}

#[test]
fn dropped_commands_are_reported_once_although_the_acknowledgement_of_the_gap_is_lost() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "stock", REMEMBER);
        let follower = leaf.follow(world);
        site.cut_off(world, &leaf);
        send(world, &site.hub, "to/stock/do", "dropped");
        assert!(rename(world, &site, "stock", "orchard").is("ok"));
        world.change_link(leaf.machine, site.hub.machine, |link| link.delay = Duration::from_millis(200));
        world.set_isolated(leaf.machine, false);
        world.wait_until("the gap is read", |world| follower.events(world).any(|event| event.is("gap")));

        site.cut_off(world, &leaf);
        send(world, &site.hub, "to/orchard/do", "end");
        world.set_isolated(leaf.machine, false);
        assert_eq!(read_until(world, &follower, "end"), ["GAP", "end"]);
    });
}

#[test]
fn publishing_at_a_removed_leaf_names_the_hubs_refusal() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "stock", REMEMBER);
        assert_eq!(world.command(site.hub.machine, &["remove", "stock"]).code(), Some(0));
        world.poll_until("the leaf is refused", |world| has_fault(world, &leaf, "unavailable"));
        let target = format!("{ROOM}/stock/temp");
        for (option, code) in [(&["--wait", "1"][..], 4), (&["--queue"], 0)] {
            let output = world.command(leaf.machine, &[&["pub"], option, &[&target, "21"]].concat());
            assert!(
                output.code() == Some(code) && output.stderr.concat().contains("refuses this leaf"),
                "{output:?}"
            );
        }
        let devices = world.ok(leaf.machine, json!({"cmd": "devices"}));
        let hub = devices.list("devices").iter().find(|device| device["local"] != true).expect("the hub");
        assert!(hub["online"] == false && hub["path"].is_null(), "{hub}");
    });
}

#[test]
fn a_gap_names_its_leaf_as_a_reading_does() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", &["--remember", "--sync", "lazy"]);
        let follower = site.hub.follow(world);
        send(world, &leaf, "buoy/rain", "before");
        read_until(world, &follower, "before");
        world.kill(leaf.machine);
        leaf.start(world);
        send(world, &leaf, "buoy/rain", "after");
        read_until(world, &follower, "after");

        let gap = follower.events(world).find(|event| event.is("gap")).expect("a gap");
        assert_eq!(gap.text("device"), "buoy");
        let output =
            world.command(site.hub.machine, &["sub", &format!("{ROOM}/#"), "--since", "1h", "-n", "2"]);
        assert!(output.stderr.concat().contains("from buoy (via "), "{output:?}");
    });
}

#[test]
fn renaming_refuses_taken_names_and_ends_the_leafs_permissions() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "stock", REMEMBER);
        site.leaf(world, "cellar", &[]);
        send(world, &site.hub, "config/mode", "1");
        for name in ["cellar", "Ce11ar", "ada", "all", "A11", "config"] {
            assert!(rename(world, &site, "stock", name).is("error"), "{name}");
        }
        let allow = world.command(site.hub.machine, &["allow", "stock", "22"]);
        assert_eq!(allow.code(), Some(0), "{allow:?}");
        assert_eq!(rename(world, &site, "stock", "orchard").list("endedRights").len(), 1);
        assert_eq!(rename(world, &site, "orchard", "stock").list("endedRights").len(), 0);
        site.wait_until_online(world, &leaf);
    });
}

#[test]
fn another_nickname_is_refused_at_a_leaf_and_is_a_fault_after_a_start() {
    simulate(|world| {
        let site = Site::new(world);
        let mut leaf = site.leaf(world, "stock", REMEMBER);
        world.run_for(seconds(1));
        let refusal = world.ask(leaf.machine, json!({"cmd": "nick", "nick": "orchard"}));
        assert!(refusal.text("message").contains("warren rename stock orchard"), "{refusal}");
        world.ok(leaf.machine, json!({"cmd": "nick", "nick": "stock"}));

        leaf.options.extend(["--nick".into(), "orchard".into()]);
        restart(world, &leaf);
        assert!(has_fault(world, &leaf, "configuration"));
        world.poll_until("the hub knows", |world| has_kind(&site.device(world, &leaf), "configuration"));
        assert!(rename(world, &site, "stock", "orchard").is("ok"));
        world.poll_until("the fault has ended", |world| {
            let device = site.device(world, &leaf);
            device["online"] == true && !has_kind(&device, "configuration")
        });
        assert!(!has_fault(world, &leaf, "configuration"));
    });
}

#[test]
fn only_a_forced_approval_replaces_a_leaf_that_is_online() {
    simulate(|world| {
        let site = Site::new(world);
        let first = site.leaf(world, "pi", REMEMBER);
        let second = site.board(world, "other", &["--nick", "pi"]);
        site.wait_until_waiting(world, &second);
        let refusal = world.command(site.hub.machine, &["approve", "pi"]);
        assert!(refusal.code() == Some(1) && refusal.stderr.concat().contains("--force"), "{refusal:?}");
        assert_eq!(site.device(world, &first)["online"], true);

        assert_eq!(world.command(site.hub.machine, &["approve", "--force", "pi"]).code(), Some(0));
        site.wait_until_online(world, &second);
        assert!(site.device(world, &first).is_null());
    });
}

#[test]
fn a_refused_approval_names_the_leaf_that_it_would_replace() {
    simulate(|world| {
        let site = Site::new(world);
        site.leaf(world, "cellar", REMEMBER);
        let twin = site.board(world, "other", &["--nick", "ce11ar"]);
        site.wait_until_waiting(world, &twin);
        let refusal = world.command(site.hub.machine, &["approve", "ce11ar"]);
        assert!(refusal.stderr.concat().contains("the leaf cellar "), "{refusal:?}");
    });
}

#[test]
fn a_replacement_counts_the_commands_that_the_old_board_never_got() {
    simulate(|world| {
        let site = Site::new(world);
        let hub = &site.hub;
        let old = site.leaf(world, "pi", REMEMBER);
        send(world, hub, "to/pi/do", "acknowledged");
        world.run_for(seconds(1));
        world.stop(old.machine);
        for subject in ["to/pi/do", "to/other/do", "all/do", "to/pi/do"] {
            send(world, hub, subject, "1");
        }
        retain(world, hub, "to/pi/interval", "60");
        restart(world, hub);
        let new = site.board(world, "other", &["--nick", "pi"]);
        site.wait_until_waiting(world, &new);
        assert_eq!(world.ok(hub.machine, json!({"cmd": "approve", "nick": "pi"}))["droppedCommands"], 3);
    });
}

#[test]
fn a_hub_reports_a_cloned_leaf() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "cellar", REMEMBER);
        world.stop(leaf.machine);
        let clone = Member { machine: world.add_machine("attic"), options: leaf.options.clone() };
        let mut copy = Command::new("cp");
        copy.arg("-a").arg(world.directory(leaf.machine).join("state")).arg(world.directory(clone.machine));
        assert!(copy.status().expect("cp runs").success());
        leaf.start(world);
        clone.start(world);
        world.poll_until("the hub has the fault", |world| has_fault(world, &site.hub, "identity"));
        assert!(has_kind(&site.device(world, &leaf), "identity"));
    });
}

#[test]
fn a_leaf_finds_its_hub_at_an_address_that_the_hub_has_announced() {
    simulate(|world| {
        let mut site = Site::new(world);
        let leaf = site.leaf(world, "cellar", REMEMBER);
        let listen = |port: u16| ["--listen".to_owned(), format!("/ip4/0.0.0.0/tcp/{port}")];
        let options = site.hub.options.clone();
        site.hub.options = [&options[..], &listen(4001), &listen(5001)].concat();
        restart(world, &site.hub);
        site.wait_until_online(world, &leaf);
        world.run_for(seconds(5));

        world.cut_power(leaf.machine);
        site.hub.options = [&options[..], &listen(5001)].concat();
        restart(world, &site.hub);
        leaf.start(world);
        site.wait_until_online(world, &leaf);
    });
}

#[test]
fn up_succeeds_only_when_the_hub_has_accepted_the_board() {
    simulate(|world| {
        let site = Site::new(world);
        let up = |world: &mut World, name: &str| {
            let board = site.board(world, name, REMEMBER);
            (world.command(board.machine, &["up", "--state-dir", "state", &site.invitation]), board)
        };
        let (output, board) = up(world, "cellar");
        assert_eq!(output.code(), Some(0), "{output:?}");
        assert_eq!(site.device(world, &board)["online"], true);

        world.ok(site.hub.machine, json!({"cmd": "revoke", "room": ROOM}));
        let (output, _) = up(world, "attic");
        assert!(
            output.code() == Some(1) && output.stderr.concat().contains("warren approve attic"),
            "{output:?}"
        );

        world.stop(site.hub.machine);
        let (output, _) = up(world, "shed");
        assert!(output.code() == Some(1) && output.stderr.concat().contains("has not reached"), "{output:?}");
    });
}

#[test]
fn a_rollout_is_awaited_across_a_restart_of_the_hub() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "valve", REMEMBER);
        site.cut_off(world, &leaf);
        retain(world, &site.hub, "all/mode", "winter");
        let rollout = world.spawn_command(site.hub.machine, &["rollout", "--wait", "10m", "den/all/mode"]);
        world.run_for(seconds(5));
        restart(world, &site.hub);
        world.run_for(seconds(5));
        assert_eq!(world.output(rollout).code(), None);
        world.reconnect(site.hub.machine, leaf.machine);
        let output = world.wait_for_command(rollout);
        assert!(
            output.code() == Some(0) && output.stdout.concat().contains("leaves that have it: 1"),
            "{:?}",
            output.stderr
        );
    });
}
