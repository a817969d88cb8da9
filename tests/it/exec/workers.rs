//! Several processes serve one name, restart without a failed request, and get requests on kept streams.

use std::{
    io::{BufRead, BufReader, Read, Write},
    os::unix::net::UnixStream,
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use rustix::process::Signal;

use super::{Machine, assert_fails, assert_prints};
use crate::net::{Json, PATIENCE, Program, until};

/// Serves `work` with one worker, whose command is a shell script.
fn serve(machine: &Machine, from: &str, script: &str) -> Program {
    let command =
        machine.command(&["serve", "work", "--jobs", "1", "--from", from, "--", "sh", "-c", script]);
    let mut server = Program::spawn("serve", command, &machine.node.dir);
    server.line_with("serving");
    server
}

fn start_asking(machine: &Machine, words: &[&str]) -> Program {
    let mut command = machine.command(&[&["ask"], words].concat());
    command.stdin(Stdio::null());
    Program::spawn("ask", command, &machine.node.dir)
}

/// A control connection after an upgrade.
struct Upgraded(BufReader<UnixStream>);

impl Upgraded {
    fn new(control: &str, upgrade: &str) -> Self {
        let socket = UnixStream::connect(control).expect("connects");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let mut client = Upgraded(BufReader::new(socket));
        client.write(&format!("{{\"upgrade\":{upgrade}}}\n"));
        while Json::parse(&client.line()).text("event") != "ok" {}
        client
    }

    fn write(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).expect("writes");
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("a line");
        line
    }

    /// Sends a request for `work`. Returns the response, or the code of the error.
    fn request(&mut self, fields: &str, payload: &str) -> Result<String, String> {
        self.write(&format!("{{\"service\":\"work\",\"length\":{}{fields}}}\n{payload}", payload.len()));
        let answer = Json::parse(&self.line());
        if answer.text("event") != "ok" {
            return Err(answer.text("error").into());
        }
        let mut response = vec![0; answer.number("length") as usize];
        self.0.read_exact(&mut response).expect("a response");
        Ok(String::from_utf8(response).expect("text").trim_end().into())
    }
}

fn requester(machine: &Machine) -> Upgraded {
    Upgraded::new(&machine.control(), "\"request\"")
}

fn peer_field(machine: &Machine) -> String {
    format!(",\"peer\":\"{}\"", machine.node.peer)
}

#[test]
fn processes_of_the_own_node_take_turns() {
    let dev = Machine::developer(&[]);
    let _servers = ["echo a", "echo b"].map(|script| serve(&dev, "room lab", script));
    let mut client = requester(&dev);
    for fields in [String::new(), peer_field(&dev)] {
        until("both", || {
            let mut pair = [(); 2].map(|()| client.request(&fields, "").expect("a response"));
            pair.sort();
            (pair == ["a", "b"]).then_some(())
        });
    }
}

#[test]
fn ask_finds_the_own_node_by_its_nickname_and_its_errors_have_codes() {
    let dev = Machine::developer(&[]);
    let _server = serve(&dev, &dev.node.peer, "test ! -e failing && echo done");
    assert_eq!(dev.run(&["nick", "desk"]).code, Some(0));
    assert_prints(&dev.run(&["ask", "desk", "work"]), "done\n");
    dev.node.dir.file("failing", "", 0o600);
    let code = |name| Json::parse(&dev.run(&["ask", "--json", "desk", name]).stdout).text("error").to_owned();
    assert_eq!([code("work"), code("rest")], ["service", "tunnel"]);
}

#[test]
fn ask_starts_no_node_in_place_of_the_one_that_is_named_and_says_so_in_json() {
    let dev = Machine::developer(&[]);
    let mut command = dev.command(&["ask", "--json", &dev.node.peer, "work"]);
    let output =
        command.env("WARREN_CONTROL", dev.path("absent")).stdin(Stdio::null()).output().expect("ends");
    assert_eq!(output.status.code(), Some(3));
    assert_eq!(Json::parse(&String::from_utf8_lossy(&output.stdout)).text("error"), "tunnel");
}

#[test]
fn ask_all_says_that_a_slow_request_may_have_been_handled() {
    let mut dev = Machine::developer(&["--fleet", "room lab"]);
    let pi = dev.member("pi", &[]);
    let _server = serve(&pi, "room lab", "sleep 99");
    // The fleet lacks a new member at first, and on a busy machine the timeout can pass before the request is sent.
    until("a request times out at its worker", || {
        let answer = dev.run(&["ask", "--all", "--json", "--timeout", "1", "work"]).stdout;
        assert!(!answer.contains(r#""tunnel""#) || answer.contains("was not handled"), "{answer}");
        answer.contains(r#""error":"timeout""#).then_some(())
    });
}

/// The number of clients that can send requests at once.
const CALLERS: usize = 256;

#[test]
fn waiting_requests_leave_room_for_their_worker() {
    let dev = Machine::developer(&[]);
    let mut clients = Vec::from_iter((0..CALLERS).map(|_| requester(&dev)));
    clients[0].write("{\"service\":\"work\",\"length\":0}\n");
    assert_fails(&dev.run(&["ask", "--any", "work"]), 3, &["256 clients already"]);
    let _server = serve(&dev, "room lab", "echo done");
    assert_eq!(Json::parse(&clients[0].line()).text("event"), "ok");
}

#[test]
fn the_client_that_is_idle_longest_makes_room_for_a_new_one() {
    let dev = Machine::developer(&[]);
    let _server = serve(&dev, "room lab", "cat");
    let mut clients = Vec::from_iter((0..CALLERS).map(|_| requester(&dev)));
    for at in [0, 1, 0] {
        assert_eq!(clients[at].request("", "early").as_deref(), Ok("early"));
    }
    assert_eq!(requester(&dev).request("", "new").as_deref(), Ok("new"));
    assert_eq!(Json::parse(&clients[1].line()).text("error"), "too_many_clients");
    assert_eq!(clients[1].line(), "");
    assert_eq!(clients[0].request("", "late").as_deref(), Ok("late"));
}

#[test]
fn a_queued_request_that_is_too_large_for_a_mark_learns_that_it_can_wait() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    // This process has no idle worker.
    let process = Upgraded::new(&pi.control(), r#""answer","service":"work","from":["room lab"]"#);
    let open = format!(r#""open","service":"work"{}"#, peer_field(&pi));
    let cases = [("999999\n", "error the service has stopped\n"), ("1000000\n", "gone\n")];
    let queued = cases.map(|(head, expected)| {
        let mut caller = Upgraded::new(&dev.control(), &open);
        caller.write(head);
        (caller, expected)
    });
    drop(process);
    for (mut caller, expected) in queued {
        assert_eq!(caller.line(), expected);
    }
}

#[test]
fn a_name_that_was_just_used_is_not_reused_after_a_change() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    let _server = serve(&pi, &dev.node.peer, "echo pi");
    let mut client = requester(&dev);
    let mut commands = Upgraded(BufReader::new(UnixStream::connect(dev.control()).expect("connects")));
    let mut rename = |from: &str, to: &str| {
        commands.write(&format!(
            "{{\"cmd\":\"rename\",\"room\":\"lab\",\"nick\":\"{from}\",\"name\":\"{to}\"}}\n"
        ));
        while Json::parse(&commands.line()).text("event") != "ok" {}
    };
    rename("pi", "garage");
    assert_eq!(client.request(",\"peer\":\"garage\"", "").as_deref(), Ok("pi"));
    rename("garage", "shed");
    assert!(client.request(",\"peer\":\"garage\"", "").is_err());
}

#[test]
fn requests_and_responses_of_any_size_pass_a_kept_stream() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    let _server = serve(&pi, &dev.node.peer, "cat");
    let mut client = requester(&dev);
    for length in [0, 1, 8191, 8192, 8193, 100_000, 999_999, 1 << 20, 1] {
        let payload = String::from_iter(('a'..='w').cycle().take(length));
        assert!(client.request(&peer_field(&pi), &payload) == Ok(payload), "{length} bytes");
    }
}

#[test]
fn a_request_goes_only_to_a_process_that_admits_its_caller() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    let other = dev.member("other", &[]);
    let _servers = [serve(&pi, &dev.node.peer, "echo dev"), serve(&pi, &other.node.peer, "echo other")];
    for (caller, name) in [(&dev, "dev"), (&other, "other")] {
        let mut client = requester(caller);
        for fields in [peer_field(&pi), String::new()].iter().cycle().take(8) {
            assert_eq!(client.request(fields, "").as_deref(), Ok(name));
        }
    }
    assert_fails(&pi.run(&["ask", &pi.node.peer, "work"]), 1, &["not allowed"]);
}

#[test]
fn workers_restart_in_turn_and_each_request_is_handled_once() {
    const THREADS: usize = 4;

    let mut dev = Machine::developer(&[]);
    let members = [dev.member("one", &[]), dev.member("two", &[])];
    let log = dev.path("handled");
    let script = format!("n=$(cat); sleep 0.02; echo $n >>{log}; echo $n");
    let mut servers =
        Vec::from_iter(members.iter().cycle().take(4).map(|member| serve(member, "room lab", &script)));
    let handled = || std::fs::read_to_string(&log).unwrap_or_default();
    let is_over = AtomicBool::new(false);
    let control = dev.control();
    let direct = peer_field(&members[0]);
    let call = |caller: usize| {
        let mut client = Upgraded::new(&control, "\"request\"");
        let mut sent = Vec::new();
        while !is_over.load(Ordering::Relaxed) && sent.len() < 10_000 {
            let payload = format!("{caller}-{}", sent.len());
            assert_eq!(client.request(if caller == 0 { &direct } else { "" }, &payload), Ok(payload.clone()));
            sent.push(payload);
        }
        sent
    };
    let mut sent: Vec<String> = thread::scope(|scope| {
        let callers = Vec::from_iter((0..THREADS).map(|caller| scope.spawn(move || call(caller))));
        for (server, member) in servers.iter_mut().zip(members.iter().cycle()) {
            let before = handled().lines().count();
            until("more requests", || (handled().lines().count() > before + 10).then_some(()));
            server.signal(Signal::TERM);
            assert_eq!(server.ends_within(PATIENCE), Some(0));
            *server = serve(member, "room lab", &script);
        }
        is_over.store(true, Ordering::Relaxed);
        callers.into_iter().flat_map(|caller| caller.join().expect("no request has failed")).collect()
    });
    let mut handled = Vec::from_iter(handled().lines().map(String::from));
    sent.sort();
    handled.sort();
    assert_eq!(handled, sent);
}

#[test]
fn a_second_signal_kills_the_running_command() {
    let dev = Machine::developer(&[]);
    let mut server = serve(&dev, "room lab", "echo started >&2; sleep 99");
    let mut request = start_asking(&dev, &["--any", "work"]);
    server.until_logged("started");
    server.signal(Signal::TERM);
    until("the process takes nothing new", || {
        dev.run(&["ask", "--any", "--timeout", "1", "work"]).stderr.contains("no device serves").then_some(())
    });
    server.signal(Signal::TERM);
    assert_eq!((server.ends_within(PATIENCE), request.ends_within(PATIENCE)), (Some(0), Some(1)));
}

#[test]
fn a_request_waits_for_the_first_worker_and_for_the_successor_of_the_only_one() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    let mut early = start_asking(&dev, &["--any", "work"]);
    assert_fails(&dev.run(&["ask", "--any", "--timeout", "1", "work"]), 1, &["no device serves"]);
    let mut server = serve(&pi, "room lab", "echo first");
    assert_eq!(early.next_line().as_deref(), Some("first"));
    assert_prints(&dev.run(&["ask", &pi.node.peer, "work"]), "first\n");

    server.signal(Signal::TERM);
    assert_eq!(server.ends_within(PATIENCE), Some(0));
    let mut waiting = start_asking(&dev, &[&pi.node.peer, "work"]);
    assert_fails(&dev.run(&["ask", "--timeout", "1", &pi.node.peer, "work"]), 1, &["no process serves"]);
    let _successor = serve(&pi, "room lab", "echo second");
    assert_eq!(waiting.next_line().as_deref(), Some("second"));
}

#[test]
fn a_process_that_fails_at_once_gets_few_requests() {
    let dev = Machine::developer(&[]);
    let _servers = ["exit 1", "echo fine"].map(|script| serve(&dev, "room lab", script));
    let mut client = requester(&dev);
    let failures = (0..40).filter(|_| client.request("", "").is_err()).count();
    assert!((1..=8).contains(&failures), "{failures}");
}

#[test]
fn a_request_fails_when_its_device_is_reported_offline() {
    let options = ["--offline-after", "2s"];
    let mut dev = Machine::developer(&options);
    let pi = dev.member("pi", &options);
    let server = serve(&pi, "room lab", "echo started >&2; sleep 20");
    let mut request = start_asking(&dev, &["--any", "--timeout", "600", "work"]);
    server.until_logged("started");
    pi.node.program.signal(Signal::STOP);
    assert_eq!(request.ends_within(PATIENCE), Some(1));
    request.until_logged("'work' at pi: the device has gone offline; the request may have been handled");
}

#[test]
fn a_request_waits_unsent_for_a_device_that_is_offline() {
    let options = ["--offline-after", "2s"];
    let mut dev = Machine::developer(&options);
    let pi = dev.member("pi", &options);
    let _server = serve(&pi, "room lab", "cat");
    let mut client = requester(&dev);
    let peer = peer_field(&pi);
    assert_eq!(client.request(&peer, "first").as_deref(), Ok("first"));
    pi.node.program.signal(Signal::STOP);
    dev.node.wait("the report", |event| event.text("event") == "member_left");
    for _ in 0..2 {
        assert_eq!(client.request(&format!("{peer},\"timeoutMs\":300"), "unsent"), Err("tunnel".into()));
    }
    pi.node.program.signal(Signal::CONT);
    assert_eq!(client.request(&peer, "last").as_deref(), Ok("last"));
}

#[test]
fn a_request_outlasts_a_refusal_before_the_worker_has_connected() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    // This connection can offer the name much sooner than a new process.
    let mut worker = UnixStream::connect(pi.control()).expect("connects");
    let mut request = start_asking(&dev, &[&pi.node.peer, "work"]);
    pi.node.program.until_logged("was refused");
    worker
        .write_all(b"{\"upgrade\":\"answer\",\"service\":\"work\",\"from\":[\"room lab\"]}\n")
        .expect("writes");
    let _server = serve(&pi, "room lab", "echo back");
    assert_eq!(request.next_line().as_deref(), Some("back"));
}

#[test]
fn a_removed_member_gets_no_response_and_no_request_on_a_kept_stream() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    let _at_dev = serve(&dev, "room lab", "echo dev");
    let at_pi = serve(&pi, &dev.node.peer, "echo handled >&2; echo pi");
    let [mut from_dev, mut from_pi] = [&dev, &pi].map(requester);
    assert_eq!(from_pi.request(&peer_field(&dev), "").as_deref(), Ok("dev"));
    until("the Pi's turn", || (from_dev.request("", "").as_deref() == Ok("pi")).then_some(()));
    dev.node.done("remove", &[("room", "lab"), ("peerId", &pi.node.peer)]);
    let handled = at_pi.log();
    for _ in 0..5 {
        assert_eq!(from_dev.request("", "").as_deref(), Ok("dev"));
    }
    assert!(from_pi.request(&format!("{},\"timeoutMs\":2000", peer_field(&dev)), "").is_err());
    assert_eq!(at_pi.log(), handled);
}

#[test]
fn a_caller_that_keeps_no_stream_gets_one_response_and_the_end() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    let _server = serve(&pi, "room lab", "cat");
    for (request, response) in [("2\nhi", "2\nhi"), ("hi\n", "error the first line is not a length\n")] {
        let mut caller =
            Upgraded::new(&dev.control(), &format!("\"open\",\"service\":\"work\"{}", peer_field(&pi)));
        caller.write(request);
        let mut all = String::new();
        caller.0.read_to_string(&mut all).expect("a normal end");
        assert_eq!(all, response);
    }
    let large = "x".repeat(1024 * 1024);
    let mut client = requester(&dev);
    for fields in [peer_field(&pi), String::new(), peer_field(&pi)] {
        assert!(client.request(&fields, &large) == Ok(large.clone()));
        assert_eq!(client.request(&fields, "small").as_deref(), Ok("small"));
    }
}
