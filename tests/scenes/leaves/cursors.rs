//! A cursor recognises a reading that it has had, although a restored hub signs the reading again.

use std::fs;

use warren_sim::{
    Follower, World,
    serde_json::{Value, json},
};

use super::{
    restores::{back_up, restore},
    site::{REMEMBER, Site, read_until, retain, send},
};
use crate::{
    numbered::restart,
    room::{MEMORY, Member, ROOM, private_room, seconds},
    simulate, variants,
};

/// Lets a leaf publish some readings, and adds them to `sent`.
fn measure(world: &mut World, leaf: &Member, sent: &mut Vec<String>) {
    for (publish, subject) in
        [(send as fn(&mut World, &Member, &str, &str), "buoy/t"), (retain, "buoy/state")]
    {
        for _ in 0..2 {
            let text = sent.len().to_string();
            publish(world, leaf, subject, &text);
            sent.push(text);
        }
    }
}

/// Resumes a follower, and checks that it has got each reading once.
#[track_caller]
fn check(world: &mut World, follower: &mut Follower, sent: &[String]) {
    follower.resume(world);
    // A follower with a filter also gets positions without a text.
    let read =
        |world: &World| Vec::from_iter(follower.texts(world).into_iter().filter(|text| !text.is_empty()));
    world.run_until(seconds(120), |world| read(world).len() >= sent.len());
    world.run_for(seconds(10));
    assert_eq!(read(world), sent);
}

#[test]
fn a_cursor_at_a_hub_without_members_gets_each_reading_once() {
    for starts in variants([2, 34, 300]) {
        simulate(|world| {
            let site = Site::new(world);
            let leaf = site.leaf(world, "buoy", REMEMBER);
            let mut follower = site.hub.follow(world);
            let mut filtered =
                Follower::new(site.hub.machine, json!({"room": ROOM, "since": 0, "filter": "+/t"}));
            let mut sent = Vec::new();
            measure(world, &leaf, &mut sent);
            check(world, &mut follower, &sent);
            back_up(world, &site.hub);
            for _ in 0..starts {
                restart(world, &leaf);
                measure(world, &leaf, &mut sent);
            }
            for _ in 0..3 {
                check(world, &mut follower, &sent);
                let unretained = sent.chunks(4).flat_map(|readings| readings[..2].to_vec());
                check(world, &mut filtered, &Vec::from_iter(unretained));
                // The hub has these, and the readers do not.
                follower.disconnect(world);
                filtered.disconnect(world);
                measure(world, &leaf, &mut sent);
                world.run_for(seconds(2));
                restore(world, &site.hub);
            }
            check(world, &mut follower, &sent);
        });
    }
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_cursors_get_each_reading_once_if_the_members_return_after_an_hour() {
    simulate(|world| {
        let [hub, keeps, forgets] = private_room(world, [REMEMBER, REMEMBER, MEMORY]);
        let site = Site::with_hub(world, hub);
        let leaf = site.leaf(world, "buoy", REMEMBER);
        let mut followers = [&site.hub, &forgets, &keeps].map(|node| node.follow(world));
        let mut sent = Vec::new();
        back_up(world, &site.hub);
        back_up(world, &keeps);
        measure(world, &leaf, &mut sent);
        for is_member_restored in [false, true] {
            for follower in &followers {
                read_until(world, follower, &sent[sent.len() - 1]);
            }
            world.stop(keeps.machine);
            world.stop(forgets.machine);
            restore(world, &site.hub);
            measure(world, &leaf, &mut sent);
            check(world, &mut followers[0], &sent);
            world.idle(seconds(3600));
            forgets.start(world);
            check(world, &mut followers[1], &sent);
            if is_member_restored {
                restore(world, &keeps);
            } else {
                keeps.start(world);
            }
            for follower in followers.iter_mut().rev() {
                check(world, follower, &sent);
            }
        }
    });
}

#[test]
fn a_cursor_file_survives_a_restore_and_its_reader_ends_on_the_latest_retained_message() {
    simulate(|world| {
        let site = Site::new(world);
        let hub = &site.hub;
        let leaf = site.leaf(world, "buoy", REMEMBER);
        let sub = |world: &mut World, pattern: &str, start: &str| {
            let file = format!("{}.cursor", &pattern[pattern.len() - 1..]);
            let target = format!("{ROOM}/{pattern}");
            world.command(hub.machine, &["sub", &target, start, "--cursor", &file, "--timeout", "20"]).stdout
        };
        assert!(sub(world, "buoy/t", "--late").is_empty() && sub(world, "buoy/state", "--last").is_empty());
        let mut sent = Vec::new();
        measure(world, &leaf, &mut sent);
        world.run_for(seconds(2));
        back_up(world, hub);
        measure(world, &leaf, &mut sent);
        assert_eq!(sub(world, "buoy/t", "--late"), ["0", "1", "4", "5"]);
        assert_eq!(sub(world, "buoy/state", "--last").last(), sent.last());

        world.stop(leaf.machine);
        restore(world, hub);
        let mut states = vec!["7".to_owned()];
        states.extend(sub(world, "buoy/state", "--last"));
        leaf.start(world);
        send(world, &leaf, "buoy/t", "new");
        assert_eq!(sub(world, "buoy/t", "--late"), ["new"]);
        states.extend(sub(world, "buoy/state", "--last"));
        assert_eq!(states.last(), sent.last(), "{states:?}");
    });
}

#[test]
fn a_reading_that_returns_after_its_gap_is_marked_as_unordered() {
    simulate(|world| {
        let forgetful = &["--remember", "--keep", "1m"][..];
        let broker = &["--remember", "--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM][..];
        let [hub, present, absent] = private_room(world, [forgetful, forgetful, broker]);
        let site = Site::with_hub(world, hub);
        let leaf = site.leaf(world, "buoy", REMEMBER);
        let mut follower = absent.follow(world);
        back_up(world, &site.hub);
        world.stop(absent.machine);
        send(world, &leaf, "buoy/t", "expired");
        let at_present = present.follow(world);
        read_until(world, &at_present, "expired");
        world.idle(seconds(3600));
        world.stop(present.machine);

        absent.start(world);
        let client = world.mqtt_connect(absent.machine, "collector", true).expect("connected");
        world.mqtt_subscribe(client, "buoy/t");
        world.run_for(seconds(30));
        send(world, &leaf, "buoy/t", "later");
        follower.resume(world);
        assert_eq!(read_until(world, &follower, "later"), ["GAP", "later"]);
        restore(world, &site.hub);
        send(world, &leaf, "buoy/t", "new");
        read_until(world, &follower, "new");
        let readings = follower.events(world).filter(|event| !event.is("gap"));
        let read = Vec::from_iter(readings.map(|event| (event.text("text"), event.flag("unordered"))));
        assert_eq!(read, [("later", false), ("expired", true), ("new", false)]);
        world.run_for(seconds(2));
        let printed = world.node_events(absent.machine).iter().filter(|event| event.is("data"));
        let printed = Vec::from_iter(printed.map(|event| (event.text("text"), event.flag("history"))));
        assert_eq!(printed, [("later", false), ("expired", true), ("new", false)]);
        let by_mqtt =
            Vec::from_iter(world.mqtt_messages(client).iter().map(|(_, message)| &*message.payload));
        assert_eq!(by_mqtt, ["later", "new"]);
    });
}

/// Fills a cursor's file with more runs of other leaves than it can list.
fn pass_other_runs(world: &World, node: &Member, file: &str) {
    let path = world.directory(node.machine).join(file);
    let mut text = fs::read_to_string(&path).expect("a cursor");
    for run in 1..=1500 {
        text += &format!("1.1.{run:x}.0\n");
    }
    fs::write(path, text).expect("the file is written");
}

#[test]
fn a_full_cursor_skips_the_runs_before_one_that_it_lists_and_marks_other_possible_repeats() {
    simulate(|world| {
        let site = Site::new(world);
        let hub = &site.hub;
        let leaves = ["buoy", "raft"].map(|name| site.leaf(world, name, REMEMBER));
        let [buoy, raft] = &leaves;
        // Returns each message as its text, and whether it is unordered.
        let sub = |world: &mut World| {
            let args = ["sub", &format!("{ROOM}/+/t"), "--json", "--cursor", "cursor", "--timeout", "40"];
            let mut read = Vec::new();
            for line in world.command(hub.machine, &args).stdout {
                let event: Value = line.parse().expect("JSON");
                if let Some(text) = event["text"].as_str() {
                    read.push(format!("{text} {}", event["unordered"] == true));
                }
            }
            read.sort();
            read
        };
        sub(world);
        back_up(world, hub);
        send(world, raft, "raft/t", "silent");
        for text in ["first", "second"] {
            send(world, buoy, "buoy/t", text);
            world.run_for(seconds(2));
            restart(world, buoy);
        }
        assert_eq!(sub(world), ["first false", "second false", "silent false"]);
        pass_other_runs(world, hub, "cursor");
        send(world, buoy, "buoy/t", "third");
        assert_eq!(sub(world), ["third false"]);

        world.stop(hub.machine);
        restart(world, buoy);
        send(world, buoy, "buoy/t", "queued");
        restore(world, hub);
        assert_eq!(sub(world), ["queued false", "silent true"]);
    });
}
