//! Nodes of a cluster: quick news of failures, readiness, and members without a lasting key.

use std::sync::Arc;

use rustix::process::Signal;
use warren_sim::in_virtual_time;

use crate::{
    leaves::{ok, run, start},
    metrics::{endpoint, get},
    net::{Dir, Node, finish, free_port, until},
};

const METRICS: [&str; 2] = ["--metrics", "127.0.0.1:0"];

#[test]
fn a_member_that_hangs_has_failed_while_it_is_still_connected_and_comes_back() {
    in_virtual_time(|| {
        let quick = ["--offline-after", "5s"];
        let mut ada = Node::start("ada", &quick);
        let [mut bob, mut eve] = ["bob", "eve"].map(|name| Node::beside(&ada, name, &quick));
        eve.learn_nick_of(&ada.peer);
        for node in [&mut ada, &mut bob] {
            node.learn_nick_of(&eve.peer);
        }
        eve.program.signal(Signal::STOP);
        for node in [&mut ada, &mut bob] {
            assert_eq!(node.event_of("member_left", &eve.peer).text("reason"), "failure");
        }
        assert!(ada.peers().contains(&eve.peer));
        eve.program.signal(Signal::CONT);
        until("eve's return", || {
            (ada.done("rooms", &[]).list("rooms")[0].list("members").len() == 2).then_some(())
        });
        eve.program.signal(Signal::TERM);
        assert_eq!(ada.event_of("member_left", &eve.peer).text("reason"), "goodbye");
    });
}

#[test]
fn a_node_that_stops_reports_no_failure_of_the_others() {
    let ada = Node::start("ada", &[]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    bob.learn_nick_of(&ada.peer);
    bob.program.signal(Signal::TERM);
    let last = bob.wait("the end", |event| ["member_left", "stopped"].contains(&event.text("event")));
    assert_eq!(last.text("event"), "stopped");
}

#[test]
fn a_time_that_is_no_whole_seconds_up_to_a_minute_is_quoted() {
    for time in ["0", "1.5s", "2h", "soon"] {
        let ended = finish(&Dir::new(), &["run", "--check", "--offline-after", time]);
        assert!(ended.code == Some(2) && ended.stderr.contains(&format!("'{time}'")), "{ended:?}");
    }
}

#[test]
fn a_first_node_is_ready_and_a_later_one_when_it_has_met_the_room() {
    let first = Node::start("first", &METRICS);
    assert_eq!(get(&endpoint(&first), "/readyz").0, 200);
    let nobody = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    let mut later = Node::start("later", &[&METRICS[..], &["--bootstrap", &nobody]].concat());
    assert!(get(&endpoint(&later), "/readyz").1.contains("has met no member"));
    later.done("connect", &[("addr", &first.addr)]);
    until("readiness", || (get(&endpoint(&later), "/readyz").0 == 200).then_some(()));
    first.program.signal(Signal::TERM);
    later.event("member_left");
    assert_eq!(get(&endpoint(&later), "/readyz").0, 200);
}

#[test]
fn a_node_whose_invitation_file_is_empty_is_not_ready() {
    let dir = Arc::new(Dir::new());
    let file = dir.file("invitation", "", 0o600);
    let words =
        ["run", "--listen", crate::net::LOOPBACK, "--no-discovery", "--no-stdin", "--room-file", &file];
    let pod = Node::start_in(dir, "pod", &[&words[..], &METRICS].concat());
    let (status, why) = get(&endpoint(&pod), "/readyz");
    assert!(status == 503 && why.contains("names no room"), "{status} {why}");
}

#[test]
fn an_invitation_for_machines_says_when_it_has_founded_the_room() {
    let owner = start(&Arc::new(Dir::new()), "office", &[]);
    let is_told = || run(&owner, "invite --ephemeral plnat").stderr.contains("'plnat' is new");
    assert_eq!([is_told(), is_told()], [true, false]);
}

#[test]
fn a_node_without_standard_output_prints_not_even_its_start() {
    let ended = finish(
        &Dir::new(),
        &["run", "--json", "--no-discovery", "--listen", crate::net::LOOPBACK, "--no-stdout"],
    );
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(0), ""));
}

#[test]
fn ephemeral_members_need_no_owner_leave_no_entry_and_end_with_their_invitation() {
    in_virtual_time(|| {
        let mut owner = start(&Arc::new(Dir::new()), "office", &[]);
        let invitation = ok(&owner, "invite --ephemeral --as pod plant");
        let pod = |name, peer: &str| {
            start(&Arc::new(Dir::new()), name, &["--room", invitation.trim(), "--bootstrap", peer])
        };
        let mut one = pod("one", &owner.node.addr);
        ok(&one, "pub plant/t 1");
        // This notice would list an ordinary newcomer.
        ok(&owner, "invite plant");
        assert!(ok(&owner, "members").contains("online, ephemeral"));
        owner.stop();
        let mut two = pod("two", &one.node.addr);
        ok(&two, "pub plant/t 2");
        assert_eq!(ok(&two, "sub plant/t --since 1h -n 2").lines().count(), 2);
        one.stop();
        two.node.event_of("member_left", &one.node.peer);
        let roster = two.node.done("members", &[]);
        assert_eq!(["devices", "removed", "invitations"].map(|list| roster.list(list).len()), [2, 0, 2]);
        owner = start(&owner.dir, "office", &["--bootstrap", &two.node.addr]);
        assert_eq!(ok(&owner, "sub plant/t --since 1h -n 2"), "1\n2\n");
        until("a removal", || {
            (run(&owner, &format!("remove {}", two.node.peer)).code == Some(0)).then_some(())
        });
        assert_eq!(owner.node.event_of("member_left", &two.node.peer).text("reason"), "removed");
        crate::faults::fault(&mut two.node, "room_closed", "plant");
    });
}
