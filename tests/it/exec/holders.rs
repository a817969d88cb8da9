//! Who may hold, drain or release a board. A tag grants neither.

use super::{Machine, assert_fails, assert_prints};
use crate::{
    control::Client,
    net::{PATIENCE, until},
};

#[test]
fn a_tag_neither_makes_a_board_nor_permits_a_caller() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &["--tag", "exec", "--allow-exec", &dev.node.peer.clone()]);
    let mut eve = dev.member("eve", &["--tag", "exec", "--bootstrap", &pi.node.addr]);
    eve.until_device(&pi, |device| device.has("board"));
    assert_fails(&eve.job(&["--tag", "exec"], "echo ran"), 125, &["pi runs no jobs for this node"]);
    assert_fails(&eve.run(&["hold", "--tag", "exec", "true"]), 125, &["pi runs no jobs for this node"]);
    assert_fails(
        &dev.job(&["--on", "eve", "--tag", "exec"], "echo ran"),
        125,
        &["eve runs no jobs for this node"],
    );
}

#[test]
fn an_operator_can_drain_and_release_a_board_but_neither_hold_one_nor_run_jobs_by_undoing_that() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &["--allow-exec", &dev.node.peer.clone()]);
    let operator = dev.member("operator", &["--bootstrap", &pi.node.addr]);
    assert_eq!(pi.run(&["drain", "--peer", &dev.node.peer]).code, Some(1));
    for node in [&dev, &pi] {
        assert_eq!(node.run(&["allow", &operator.node.peer, "operator"]).code, Some(0));
    }
    until("the operator's permission", || {
        (operator.run(&["drain", "--peer", "pi"]).code == Some(0)).then_some(())
    });
    assert_fails(&dev.job(&["--on", "pi"], "echo ran"), 125, &["pi is drained"]);
    assert_eq!(operator.run(&["drain", "--undo", "--peer", "pi"]).code, Some(0));
    let mut hold = dev.hold(&["--on", "pi"]);
    assert_eq!(operator.run(&["release", "--peer", "pi"]).code, Some(0));
    assert_eq!(hold.ends_within(PATIENCE), Some(125));
    assert_fails(&operator.job(&["--on", "pi"], "echo ran"), 125, &["pi runs no jobs for this node"]);

    let mut remote = Client::new(&operator.control());
    remote
        .write(format!("{{\"upgrade\":\"open\",\"peer\":\"{}\",\"service\":\"/control\"}}\n", dev.node.peer));
    remote.until(|answer| answer.text("cmd") == "upgrade" && answer.text("event") == "ok");
    remote.write("{\"upgrade\":\"any\",\"service\":\"/exec\",\"hold\":true}\n");
    let answer = remote.until(|answer| matches!(answer.text("event"), "ok" | "error"));
    assert_eq!(answer.text("event"), "error");
    assert_prints(&dev.job(&["--on", "pi"], "echo ran"), "ran\n");
}
