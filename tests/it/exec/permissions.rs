//! Who may run jobs, which boards a caller trusts, and what a job can see. `web/rights.rs` has the page's part.

use std::{env, fs};

use super::{Machine, assert_fails, assert_prints};
use crate::{
    control::Client,
    net::{Dir, Node, Program, finish_command, until},
};

#[test]
fn no_other_permission_and_no_served_command_lets_a_peer_run_jobs() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    assert_eq!(pi.run(&["allow", "room lab", "22", "files", "operator"]).code, Some(0));
    let serve = pi.command(&["serve", "exec", "--from", "room lab", "--", "echo", "served"]);
    let mut serve = Program::spawn("serve", serve, &pi.node.dir);
    serve.line_with("serving");
    assert_prints(&dev.run(&["ask", "pi", "exec"]), "served\n");
    assert_fails(&dev.job(&["--on", "pi"], "echo ran"), 125, &["pi runs no jobs for this node"]);
    assert_fails(&pi.run(&["serve", "/exec", "--from", "room lab", "--", "true"]), 2, &["'/exec'"]);
    assert!(fs::metadata(pi.jobs_dir()).is_err(), "the node has started no runner");
}

#[test]
fn a_permission_for_one_peer_lets_no_other_member_in() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &["--allow-exec", &dev.node.peer.clone()]);
    let mut eve = dev.member("eve", &["--bootstrap", &pi.node.addr]);
    eve.until_device(&pi, |device| device.has("board"));
    assert_prints(&dev.job(&[], "echo ran"), "ran\n");
    assert_fails(&eve.job(&["--on", "pi"], "echo ran"), 125, &["pi runs no jobs for this node"]);
}

#[test]
fn an_operator_can_neither_grant_jobs_nor_invite_to_a_room_that_has_them() {
    let mut dev = Machine::developer(&["--allow-exec", "room lab", "--operator", "room lab"]);
    let operator = dev.member("operator", &[]);
    until("the operator's permission", || {
        (operator.run(&["status", "--peer", "dev"]).code == Some(0)).then_some(())
    });
    let peer = operator.node.peer.clone();
    assert_eq!(operator.run(&["allow", "--peer", "dev", &peer, "exec"]).code, Some(1));
    assert!(!dev.run(&["allow", &peer]).stdout.contains("exec"));

    let mut remote = Client::new(&operator.control());
    remote
        .write(format!("{{\"upgrade\":\"open\",\"peer\":\"{}\",\"service\":\"/control\"}}\n", dev.node.peer));
    remote.until(|answer| answer.text("cmd") == "upgrade" && answer.text("event") == "ok");
    for line in [
        r#"{"cmd":"invite","room":"lab","role":"member"}"#,
        r#"{"upgrade":"any","service":"/exec"}"#,
        r#"{"upgrade":"runner","user":0}"#,
    ] {
        remote.write(format!("{line}\n"));
        let answer = remote.until(|answer| matches!(answer.text("event"), "ok" | "error"));
        assert_eq!(answer.text("event"), "error", "{line}");
    }
}

#[test]
fn an_operator_of_the_owner_cannot_invite_to_a_room_that_has_a_board() {
    let mut dev = Machine::developer(&[]);
    let operator = dev.member("operator", &[]);
    assert_eq!(dev.run(&["allow", &operator.node.peer, "operator"]).code, Some(0));
    let mut remote = Client::new(&operator.control());
    remote
        .write(format!("{{\"upgrade\":\"open\",\"peer\":\"{}\",\"service\":\"/control\"}}\n", dev.node.peer));
    remote.until(|answer| answer.text("cmd") == "upgrade" && answer.text("event") == "ok");
    let mut invite = || {
        remote.write("{\"cmd\":\"invite\",\"room\":\"lab\",\"role\":\"member\"}\n");
        remote.until(|answer| answer.text("cmd") == "invite")
    };
    assert_eq!(invite().text("event"), "ok");
    let _pi = dev.board("pi", &[]);
    assert!(invite().text("message").contains("run programs on a board"));
}

#[test]
fn a_restart_does_not_let_an_operator_invite_to_a_room_whose_board_is_off() {
    let mut dev = Machine::developer(&[]);
    let mut operator = dev.member("operator", &[]);
    assert_eq!(dev.run(&["allow", &operator.node.peer, "operator"]).code, Some(0));
    drop(dev.board("pi", &[]));
    let dev = Node::lasting(&crate::home::stop(dev.node), "dev", &[]);
    operator.node.done("connect", &[("addr", &dev.addr)]);
    until("the operator's permission", || {
        (operator.run(&["status", "--peer", &dev.peer]).code == Some(0)).then_some(())
    });
    let mut remote = Client::new(&operator.control());
    remote.write(format!("{{\"upgrade\":\"open\",\"peer\":\"{}\",\"service\":\"/control\"}}\n", dev.peer));
    remote.until(|answer| answer.text("cmd") == "upgrade" && answer.text("event") == "ok");
    remote.write("{\"cmd\":\"invite\",\"room\":\"lab\",\"role\":\"member\"}\n");
    let answer = remote.until(|answer| answer.text("cmd") == "invite");
    assert!(answer.text("message").contains("run programs on a board"), "{answer:?}");
}

#[test]
fn with_several_private_rooms_the_caller_has_to_choose_one() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    dev.node.invitation("family");
    assert_fails(&dev.job(&[], "echo ran"), 125, &["several private rooms", "--room"]);
    assert_fails(&dev.run(&["ask", "--any", "uptime"]), 1, &["several private rooms", "--room"]);
    assert_fails(&dev.job(&["--room", "family"], "echo ran"), 125, &["no other device"]);
    assert_fails(
        &dev.job(&["--room", "family", "--on", "pi"], "echo ran"),
        125,
        &["not a device of the room 'family'"],
    );
    assert_prints(&dev.job(&["--room", "lab"], "echo ran"), "ran\n");
}

#[test]
fn with_a_fleet_no_other_member_is_a_candidate() {
    let dir = Dir::new();
    let config = dir.file("config", "", 0o600);
    let mut dev = Machine::developer(&["--config", &config]);
    let trusted = dev.board("trusted", &[]);
    let _other = dev.board("other", &["--tag", "camera"]);
    dir.file("config", format!("fleet {}", trusted.node.peer), 0o600);
    dev.node.done("reload", &[]);
    assert_prints(&dev.job(&["--all"], "echo ran"), "trusted: ran\n");
    assert_fails(&dev.job(&["--tag", "camera"], "echo ran"), 125, &["trusted has no tag camera"]);
}

#[test]
fn a_member_of_a_public_room_is_never_a_board() {
    let mut dev = Machine::start("dev", &["--room", "den"]);
    let options =
        ["--room", "den", "--bootstrap", &dev.node.addr, "--allow-exec", &dev.node.peer, "--tag", "camera"];
    let stranger = Machine::start("pi", &options);
    dev.node.learn_nick_of(&stranger.node.peer);
    assert!(!dev.until_device(&stranger, |_| true).has("tags"));
    assert_fails(&dev.job(&[], "echo ran"), 125, &["in no private room"]);
    assert_fails(&dev.job(&["--room", "den"], "echo ran"), 125, &["'den'"]);
    assert_fails(&dev.job(&["--on", "pi"], "echo ran"), 125, &["'pi' is only a nickname"]);
    assert_prints(&dev.job(&["--on", &stranger.node.peer], "echo ran"), "ran\n");
}

#[test]
fn a_job_gets_only_the_named_and_the_listed_variables() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut command = dev.job_command(&["--env", "NAMED", "--env", "SET=a=b", "--env", "UNSET"], "env");
    for name in [
        "NAMED",
        "CARGO_PKG_NAME",
        "CARGO_MANIFEST_DIR",
        "CARGO_REGISTRY_TOKEN",
        "CARGO_PKG_TOKEN",
        "NEXTEST_TOKEN",
        "GITHUB_TOKEN",
    ] {
        command.env(name, "value");
    }
    // Under nextest, its value looks like the beginning of an invitation.
    command.env_remove("NEXTEST_BINARY_ID");
    let variables = finish_command(&dev.node.dir, command).stdout;
    let value = |name: &str| variables.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    assert_eq!(["NAMED", "SET", "CARGO_PKG_NAME"].map(value), [Some("value"), Some("a=b"), Some("value")]);
    assert_eq!(value("CARGO_MANIFEST_DIR"), value("PWD"));
    // The board's node has `XDG_STATE_HOME` and an invitation in its own environment.
    for word in ["TOKEN", "UNSET", "XDG_STATE_HOME", "warren:", "WARREN_CONTROL"] {
        assert!(!variables.contains(word), "{word} in {variables}");
    }
}

#[test]
fn allow_warns_that_jobs_can_read_the_key_or_that_no_runner_is_attached() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &["--no-runner"]);
    assert_fails(&dev.run(&["allow", "room lab", "exec"]), 0, &["jobs can read this node's key"]);
    assert_eq!(dev.run(&["allow", &pi.node.peer, "22"]).stderr, "");
    assert_fails(
        &dev.run(&["runner", "--dir", &dev.path("second")]),
        1,
        &["has a runner already", "--no-runner"],
    );

    assert_fails(&pi.run(&["allow", "room lab", "exec"]), 0, &["starts no runner"]);
    assert_fails(&dev.job(&[], "echo ran"), 125, &["pi runs no jobs for this node"]);
    let runner = Program::spawn("runner", pi.command(&["runner", "--dir", &pi.path("work")]), &pi.node.dir);
    runner.until_logged("running jobs in");
    assert_prints(&dev.job(&[], "echo ran"), "ran\n");
    assert_fails(&pi.run(&["allow", "room lab", "exec"]), 0, &["jobs can read this node's key"]);
}

#[test]
#[ignore = "needs root"]
fn a_job_of_another_user_can_reach_neither_the_key_nor_the_socket_nor_the_cache() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.confined_member("pi", &["--no-runner"]);
    // The directory of the tests may be closed to other users.
    let dir = env::temp_dir().join(format!("warren-runner-{}", pi.node.peer));
    let runner = pi.command(&["runner", "--user", "nobody", "--dir", &dir.to_string_lossy()]);
    let runner = Program::spawn("runner", runner, &pi.node.dir);
    runner.until_logged("running jobs in");
    assert_fails(&pi.run(&["allow", "room lab", "exec"]), 0, &["but not the node's key"]);
    dev.node.dir.file("data", "", 0o600);
    let script = format!(
        "id -un; id -G; echo result >>data && touch $TMPDIR/a
        for path in {} {} {}/cache; do [ -e $path ] && echo sees $path; done
        cat {0} 2>/dev/null; kill -0 {} 2>/dev/null || echo safe",
        pi.path("pi/identity.key"),
        pi.control(),
        dir.display(),
        runner.pid(),
    );
    assert_prints(&dev.job(&["--send", "data", "--fetch", "data"], &script), "nobody\n65534\nsafe\n");
    assert_eq!(fs::read_to_string(dev.path("data")).expect("a result"), "result\n");
    fs::remove_dir_all(dir).expect("removed");
}
