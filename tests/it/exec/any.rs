//! `warren ask --any` asks one free device among those that serve a command.

use std::process::Stdio;

use warren_sim::in_virtual_time;

use super::{Machine, assert_fails, assert_prints};
use crate::net::{Json, PATIENCE, Program, until};

/// Serves `work` with one worker. The command logs its start, waits for the file `go` in the caller's home, and
/// prints the device's name.
fn serve(machine: &Machine, caller: &Machine) -> Program {
    let name = machine.name();
    let script =
        format!("echo started >&2; until [ -e {} ]; do sleep 0.02; done; echo {name}", caller.path("go"));
    let command =
        machine.command(&["serve", "work", "--jobs", "1", "--from", "room lab", "--", "sh", "-c", &script]);
    let mut server = Program::spawn("serve", command, &machine.node.dir);
    server.line_with("serving");
    server
}

#[test]
fn simultaneous_requests_go_to_different_devices_and_a_further_one_waits() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let members = [dev.member("one", &[]), dev.member("two", &[]), dev.member("idle", &[])];
        let servers = [serve(&members[0], &dev), serve(&members[1], &dev)];
        let requests = [(); 3].map(|()| {
            let mut command = dev.command(&["ask", "--any", "work"]);
            command.stdin(Stdio::null());
            Program::spawn("ask", command, &dev.node.dir)
        });
        until("a request at each server", || {
            servers.iter().all(|server| server.log() == "started\n").then_some(())
        });
        let ended = dev.run(&["ask", "--any", "--timeout", "1", "work"]);
        assert_fails(&ended, 1, &["waiting for a free device; busy: "]);
        dev.node.dir.file("go", "", 0o600);
        for mut request in requests {
            assert!(matches!(request.next_line().as_deref(), Some("one" | "two")));
            assert_eq!(request.ends_within(PATIENCE), Some(0));
        }
        // No server has seen a request that went elsewhere.
        assert_eq!(servers.map(|server| server.log()).concat(), "started\n".repeat(3));
    });
}

#[test]
fn a_tag_narrows_the_choice_and_an_unserved_name_is_explained() {
    let mut dev = Machine::developer(&[]);
    let members = [dev.member("one", &[]), dev.member("two", &["--tag", "gpu"])];
    let _servers = members.each_ref().map(|member| serve(member, &dev));
    dev.node.dir.file("go", "", 0o600);
    for _ in 0..5 {
        assert_prints(&dev.run(&["ask", "--any", "--tag", "gpu", "work"]), "two\n");
    }
    let answer = Json::parse(&dev.run(&["ask", "--any", "--tag", "gpu", "--json", "work"]).stdout);
    assert_eq!(answer.text("peerId"), members[1].node.peer);
    assert_fails(
        &dev.run(&["ask", "--any", "--timeout", "2", "rest"]),
        1,
        &["no device serves 'rest'", "one does not serve it"],
    );
    assert_fails(&dev.run(&["ask", "--tag", "gpu", "two", "work"]), 2, &["--any"]);
}
