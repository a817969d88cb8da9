//! Requests that wait for minutes, and the streams that are kept between requests.

use warren_sim::{CommandId, World};

use crate::{
    room::{DISK, Member, private_room, seconds},
    simulate,
};

fn serve(world: &mut World, member: &Member) {
    let server =
        world.spawn_command(member.machine, &["serve", "work", "--from", "room den", "--", "/bin/true"]);
    world.wait_until("the name is served", |world| !world.output(server).stdout.is_empty());
}

fn start_asking(world: &mut World, caller: &Member, peer: &str, timeout: &str) -> CommandId {
    let request = world.spawn_command(caller.machine, &["ask", "--json", "--timeout", timeout, peer, "work"]);
    world.close_input(request);
    request
}

#[test]
fn an_unsent_request_waits_for_its_whole_timeout_and_outlasts_a_reboot() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK; 2]);
        let peer = world.peer_id(bob.machine).to_owned();
        world.stop(bob.machine);
        let began = world.now();
        let [short, long] = ["50", "600"].map(|timeout| start_asking(world, &ada, &peer, timeout));
        let failed = world.wait_for_command(short);
        assert!(failed.stdout.concat().contains(r#""error":"tunnel""#), "{failed:?}");
        assert_eq!((world.now() - began).as_secs(), 50);
        // A tunnel without a link ends after five minutes.
        world.run_for(seconds(300));
        bob.start(world);
        world.wait_until("bob denies the name", |world| world.has_logged(bob.machine, "was refused"));
        world.run_for(seconds(5));
        serve(world, &bob);
        let answered = world.wait_for_command(long);
        assert_eq!(answered.code(), Some(0), "{answered:?}");
    });
}

#[test]
fn a_request_for_an_offline_member_does_not_go_into_the_dead_link_of_its_tunnel() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [&["--history", "history", "--offline-after", "5s"]; 2]);
        let peer = world.peer_id(bob.machine).to_owned();
        serve(world, &bob);
        assert_eq!(world.command(ada.machine, &["ask", &peer, "work"]).code(), Some(0));
        world.cut_power(bob.machine);
        // This request takes the kept stream, and ends when bob is reported offline.
        let early = start_asking(world, &ada, &peer, "120");
        assert_eq!(world.wait_for_command(early).code(), Some(1));
        let late = start_asking(world, &ada, &peer, "120");
        world.run_for(seconds(40));
        bob.start(world);
        serve(world, &bob);
        let answered = world.wait_for_command(late);
        assert_eq!(answered.code(), Some(0), "{answered:?}");
    });
}

#[test]
fn a_device_that_answers_at_once_is_believed_when_it_denies_a_name() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK; 2]);
        let peer = world.peer_id(bob.machine).to_owned();
        let request = start_asking(world, &ada, &peer, "600");
        assert!(world.run_until(seconds(2), |world| world.output(request).code() == Some(1)));
    });
}

#[test]
fn a_kept_stream_causes_no_traffic() {
    /// TCP probes any silent connection every 9 s, which takes this much in both directions together.
    const KEEP_ALIVE_BYTES: usize = 210;

    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK; 2]);
        let peer = world.peer_id(bob.machine).to_owned();
        let traffic_during = |world: &mut World, time| {
            let before = world.traffic(ada.machine, bob.machine);
            world.run_for(time);
            world.traffic(ada.machine, bob.machine) - before
        };
        serve(world, &bob);
        world.run_for(seconds(120));
        assert_eq!(world.command(ada.machine, &["ask", &peer, "work"]).code(), Some(0));
        world.run_for(seconds(1));
        let idle_bytes = traffic_during(world, seconds(28));
        assert!(idle_bytes <= 3 * KEEP_ALIVE_BYTES, "{idle_bytes}");
        assert!(traffic_during(world, seconds(2)) > 0, "the stream is kept for 30 s, and then closed");
    });
}
