//! A board that is offline is waited for, reported as missing, and still guards the invitations to its room.

use warren_sim::in_virtual_time;

use super::{Machine, assert_fails, assert_prints, holds::BOARD};
use crate::{
    control::Client,
    net::{Json, Node, PATIENCE, Program, until},
};

fn is_offline(device: &Json) -> bool {
    device.has("lastSeenMs") && !device.has("path")
}

/// Has an operator ask a node for an invitation to `lab`, and returns the answer.
fn invite_remotely(operator: &Machine, owner: &Machine) -> Json {
    let owner = &owner.node.peer;
    until("the operator's permission", || {
        (operator.run(&["status", "--peer", owner]).code == Some(0)).then_some(())
    });
    let mut remote = Client::new(&operator.control());
    remote.write(format!("{{\"upgrade\":\"open\",\"peer\":\"{owner}\",\"service\":\"/control\"}}\n"));
    remote.until(|answer| answer.text("cmd") == "upgrade" && answer.text("event") == "ok");
    remote.write("{\"cmd\":\"invite\",\"room\":\"lab\",\"role\":\"member\"}\n");
    remote.until(|answer| answer.text("cmd") == "invite")
}

#[test]
fn wait_covers_a_known_board_that_is_offline() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let mut pi = dev.board("pi", &["--tag", "camera"]);
        pi.switch_off(true);
        dev.switch_off(true);
        dev.boot("dev", &[], &[]);
        let jobs = [["--on", "pi"], ["--tag", "camera"]].map(|choice| {
            let job = dev.start_job(&[&choice[..], &["--wait", "5min"]].concat(), "echo ran");
            job.until_logged("waiting for a board to answer; no answer: pi");
            job
        });
        assert_fails(&dev.job(&["--tag", "gpu", "--wait", "5min"], "echo ran"), 125, &["no board can run"]);
        // This search gives up on the board, and it began after the others.
        let mut impatient = dev.start_job(&["--on", "pi"], "echo ran");
        assert_eq!(impatient.ends_within(2 * PATIENCE), Some(125));
        pi.boot("pi", &[&BOARD[..], &["--tag", "camera"]].concat(), &[&dev]);
        for mut job in jobs {
            job.line_with("ran");
        }
    });
}

#[test]
fn a_board_without_its_runner_is_waited_for_and_missed() {
    let mut dev = Machine::developer(&[]);
    let _other = dev.board("other", &[]);
    let pi = dev.member("pi", &[&BOARD[..], &["--no-runner"]].concat());
    dev.until_device(&pi, |device| device.has("tags"));
    assert_fails(
        &dev.job(&["--all"], "echo ran"),
        125,
        &["pi runs no jobs for this node, because it has no runner"],
    );
    let mut job = dev.start_job(&["--except", "other", "--wait", "5min"], "echo ran");
    job.until_logged("no runner: pi");
    let _runner = Program::spawn("runner", pi.command(&["runner", "--dir", &pi.path("work")]), &pi.node.dir);
    job.line_with("ran");
}

#[test]
fn all_names_a_missing_board_also_after_a_restart() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let north = dev.board("north", &[]);
        dev.board("south", &[]).switch_off(true);
        dev.switch_off(true);
        dev.boot("dev", &[], &[&north]);
        dev.until_device(&north, |device| device.has("board"));
        let mut job = dev.start_job(&["--all"], "echo ran");
        assert_eq!(job.ends_within(2 * PATIENCE), Some(125));
        assert!(job.log().contains("south does not answer"), "{}", job.log());
        job.line_with("north: ran");
        assert_prints(&dev.job(&["--all", "--except", "south"], "echo ran"), "north: ran\n");
    });
}

#[test]
fn all_names_a_missing_leaf_also_after_a_restart() {
    let mut hub = Machine::start("hub", &["--remember"]);
    let invitation = hub.run(&["invite", "--leaf", "plant"]).stdout;
    let mut leaf =
        Machine::start("attic", &["--remember", "--room", invitation.trim(), "--allow-exec", "hub"]);
    hub.until_device(&leaf, |device| device.has("board"));
    leaf.switch_off(true);
    hub.until_device(&leaf, is_offline);
    hub.switch_off(true);
    hub.node = Node::lasting(&hub.node.dir.clone(), "hub", &["--remember"]);
    assert_fails(&hub.job(&["--all"], "echo ran"), 125, &["attic is offline"]);
    assert_fails(&hub.job(&["--wait", "2"], "echo ran"), 125, &["gave up", "no answer: attic"]);
}

#[test]
fn an_owner_learns_from_another_member_that_its_room_has_a_board() {
    let mut dev = Machine::developer(&[]);
    let mut operator = dev.member("operator", &[]);
    assert_eq!(dev.run(&["allow", &operator.node.peer, "operator"]).code, Some(0));
    let mut pi = dev.member("pi", &["--bootstrap", &operator.node.addr]);
    assert_eq!(invite_remotely(&operator, &dev).text("event"), "ok");
    dev.switch_off(true);
    assert_eq!(pi.run(&["allow", "room lab", "exec"]).code, Some(0));
    operator.until_device(&pi, |device| device.has("board"));
    pi.switch_off(true);
    dev.boot("dev", &[], &[&operator]);
    let answer = until("the operator's announcement", || {
        let answer = invite_remotely(&operator, &dev);
        if answer.text("event") == "error" {
            return Some(answer);
        }
        // A room has only so many open invitations.
        dev.node.done("revoke_invitation", &[("invitation", answer.text("invitationId"))]);
        None
    });
    assert!(answer.text("message").contains("run programs on a board"), "{answer:?}");
}

#[test]
fn a_board_without_its_runner_guards_the_invitations_too() {
    let mut dev = Machine::developer(&[]);
    let operator = dev.member("operator", &[]);
    assert_eq!(dev.run(&["allow", &operator.node.peer, "operator"]).code, Some(0));
    let pi = dev.member("pi", &[&BOARD[..], &["--no-runner"]].concat());
    dev.until_device(&pi, |device| device.has("tags"));
    let answer = invite_remotely(&operator, &dev);
    assert!(answer.text("message").contains("run programs on a board"), "{answer:?}");
}
