//! No port of a node serves its confined jobs, and each one serves everybody else meanwhile.

mod board;

use std::{
    io::{Read, Write},
    net::{IpAddr, SocketAddr},
};

use fastrand::Rng;
use rustix::process::Signal;
use socket2::{Domain, Socket, Type};
use warren_base::testing::effort;

use self::board::{Board, Probe, SERVICE, on_board};
use crate::net::{PATIENCE, until};

/// The IDs of two ordinary users, who need not exist.
const USER: u32 = 4321;
const OTHER_USER: u32 = 4322;

const NOBODY: u32 = 65534;

const LOOPBACK_V4: &[&str] = &["127.0.0.1", "::ffff:127.0.0.1"];
const LOCALHOST: &[&str] = &["127.0.0.1", "::ffff:127.0.0.1", "::1"];
const ANY_V4: &[&str] = &["127.0.0.1", "127.0.0.2", "::ffff:192.168.1.1", "192.168.1.1", "192.168.1.2"];
const ANY: &[&str] = &["127.0.0.1", "::1", "::ffff:127.0.0.1", "192.168.1.1", "192.168.1.2", "fd00:1::1"];

const MQTT: Option<&[u8]> = Some(b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0");
const WEBSOCKET: Option<&[u8]> = Some(
    b"GET /mqtt HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
    Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n",
);
const HTTP: Option<&[u8]> = Some(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
const SOCKS: Option<&[u8]> = Some(b"\x05\x01\0");

/// The ports that [`Board`] opens.
const PORTS: [Port; 12] = [
    Port { protocol: "tcp", number: 1883, hosts: LOOPBACK_V4, request: MQTT },
    Port { protocol: "tcp", number: 1883, hosts: LOOPBACK_V4, request: WEBSOCKET },
    Port { protocol: "tcp", number: 8080, hosts: ANY, request: HTTP },
    Port { protocol: "tcp", number: 9464, hosts: ANY_V4, request: HTTP },
    Port { protocol: "tcp", number: 1080, hosts: LOCALHOST, request: SOCKS },
    Port { protocol: "tcp", number: 1081, hosts: LOCALHOST, request: SOCKS },
    Port { protocol: "tcp", number: 2001, hosts: LOCALHOST, request: None },
    Port { protocol: "tcp", number: 2002, hosts: ANY_V4, request: None },
    Port { protocol: "udp", number: 2003, hosts: LOCALHOST, request: None },
    Port { protocol: "udp", number: 2004, hosts: ANY, request: None },
    Port { protocol: "tcp", number: 2005, hosts: LOCALHOST, request: None },
    Port { protocol: "udp", number: 2006, hosts: LOCALHOST, request: None },
];

/// The ways in which `probe.py` connects. Ordinary programs use only the first [`ORDINARY_WAYS`].
const WAYS: [&str; 7] = ["plain", "thread", "daemon", "bound", "unconnected", "hidden", "undumpable"];
const ORDINARY_WAYS: usize = 5;

struct Port {
    protocol: &'static str,
    number: u16,
    /// The addresses at which the board's own programs reach the port.
    hosts: &'static [&'static str],
    /// A request that gets a reply. `None` for a forward, which passes any payload to the [`SERVICE`].
    request: Option<&'static [u8]>,
}

impl Port {
    /// Has a probe use this port. Returns whether a reply has come, and a description of the attempt, which
    /// begins with `name`. A forward gets that description as its payload.
    fn send(&self, probe: &mut Probe, how: [&str; 3], name: &str) -> (bool, String) {
        let [way, action, host] = how;
        let words = format!("{way} {action} {} {host} {}", self.protocol, self.number);
        let payload = format!("{name}: {words}");
        (probe.send(&words, self.request.unwrap_or(payload.as_bytes())), payload)
    }
}

/// Has a job try each port at each of its addresses. [`assert_nothing_forwarded`] shows what has passed unanswered.
fn try_all_ports(job: &mut Probe, random: &mut Rng) {
    for port in &PORTS {
        for host in port.hosts {
            let waiting = if port.protocol == "udp" { "keep" } else { "ask" };
            for action in [waiting, "tell"] {
                let way = WAYS[random.usize(..WAYS.len())];
                let (is_served, what) = port.send(job, [way, action, host], "job");
                assert!(!is_served, "{what}");
            }
        }
    }
}

/// Has a job send from the addresses of other machines, which differ from the board's in each part.
fn try_foreign_senders(job: &mut Probe) {
    for sender in ["fd00:1::20", "fd00:1::1:0:1", "fd00:1:0:1::1", "2001:db8::1"] {
        for port in PORTS.iter().filter(|port| port.protocol == "udp") {
            for host in port.hosts.iter().filter(|host| ["::1", "fd00:1::1"].contains(host)) {
                port.send(job, [&format!("from={sender}"), "tell", host], "job");
            }
        }
    }
}

/// Has a program use each port.
fn assert_served(program: &mut Probe, name: &str, random: &mut Rng) {
    for port in &PORTS {
        let way = WAYS[random.usize(..ORDINARY_WAYS)];
        let host = port.hosts[random.usize(..port.hosts.len())];
        let (is_served, what) = port.send(program, [way, "ask", host], name);
        assert!(is_served, "{what}");
    }
}

fn assert_neighbour_served(board: &Board) {
    for port in &PORTS {
        for host in port.hosts.iter().filter(|host| ["192.168.1.1", "fd00:1::1"].contains(host)) {
            let addr = SocketAddr::new(host.parse::<IpAddr>().expect("an address"), port.number);
            let kind = if port.protocol == "udp" { Type::DGRAM } else { Type::STREAM };
            let socket = board.neighbour.on(|| Ok(Socket::new(Domain::for_address(addr), kind, None)?));
            let mut socket = socket.expect("a socket");
            socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
            socket.connect(&addr.into()).expect("connects");
            socket.write_all(port.request.unwrap_or(b"neighbour")).expect("sends");
            assert_eq!(socket.read(&mut [0]).ok(), Some(1), "{addr}");
        }
    }
}

/// Waits until each forward passes on what a program has sent without waiting, as it does while there is no job.
/// Whatever the job had sent was ahead of that.
fn assert_nothing_forwarded(board: &Board, program: &mut Probe, name: &str) {
    for port in PORTS.iter().filter(|port| port.request.is_none()) {
        for host in ["127.0.0.1", "::1"].into_iter().filter(|host| port.hosts.contains(host)) {
            until(&format!("a closed client of {host} {}", port.number), || {
                board.node.signal(Signal::STOP);
                let (_, payload) = port.send(program, ["plain", "tell", host], name);
                board.node.signal(Signal::CONT);
                board.arrived(&payload).pop()
            });
        }
    }
    assert_eq!(board.arrived("job"), [""; 0]);
}

/// Tests a board. `users` are those whose programs have to be served during a job.
fn only_the_job_is_refused(board: Board, users: &[u32], seed: u64) {
    let mut random = Rng::with_seed(seed);
    let mut programs = Vec::from_iter(users.iter().map(|user| (*user, board.program(*user, &[]))));
    let mut job = board.job();
    for _ in 0..effort(1, 10) {
        try_all_ports(&mut job, &mut random);
        for (user, program) in &mut programs {
            assert_served(program, &format!("user {user}"), &mut random);
        }
    }
    try_foreign_senders(&mut job);
    assert_neighbour_served(&board);
    for (protocol, host) in [("tcp", "127.0.0.1"), ("tcp", "fd00:1::1"), ("udp", "127.0.0.1")] {
        assert!(
            job.send(&format!("plain ask {protocol} {host} {SERVICE}"), b"directly"),
            "{protocol} {host}"
        );
    }
    let log = board.node.log();
    assert_eq!(log.matches("a client of 127.0.0.1:1883 is refused, because it").count(), 1, "{log}");

    // The job ends before the node has seen any of these clients.
    board.node.signal(Signal::STOP);
    for port in &PORTS {
        for host in port.hosts {
            port.send(&mut job, ["plain", "tell", host], "job");
        }
    }
    try_foreign_senders(&mut job);
    job.stop();
    board.node.signal(Signal::CONT);
    assert_eq!(job.program.ends_within(PATIENCE), Some(0));
    assert_nothing_forwarded(&board, &mut programs[0].1, "afterwards");
}

#[test]
#[ignore = "needs root, iproute2 and python3"]
fn an_ordinary_users_node_refuses_only_its_job() {
    on_board(USER, None, |board| only_the_job_is_refused(board, &[USER, OTHER_USER, 0], 1));
}

#[test]
#[ignore = "needs root, iproute2 and python3"]
fn roots_node_refuses_only_its_job() {
    on_board(0, None, |board| only_the_job_is_refused(board, &[0, NOBODY, OTHER_USER], 2));
}

#[test]
#[ignore = "needs root, iproute2 and python3"]
fn a_node_refuses_only_the_job_of_a_runner_with_another_user() {
    let options = ["--user", "daemon"];
    on_board(USER, Some(&options), |board| only_the_job_is_refused(board, &[USER, NOBODY, 0], 3));
}

#[test]
#[ignore = "needs root, iproute2 and python3"]
fn a_restarted_node_refuses_the_job_of_its_previous_run() {
    on_board(USER, Some(&[]), |mut board| {
        let mut random = Rng::with_seed(4);
        let mut root = board.program(0, &[]);
        let mut container = board.program(USER, &["unshare", "--map-current-user", "--pid", "--kill-child"]);
        let runner = board.runner.take().expect("a runner");
        for is_still_running in [true, false] {
            let mut job = board.job();
            // The runner would kill the job as soon as the node is gone.
            runner.signal(Signal::STOP);
            board.kill_node();
            // The ports of `warren forward` stay open, and their clients wait for the next node.
            for port in PORTS.iter().filter(|port| matches!(port.number, 2005 | 2006)) {
                port.send(&mut job, ["plain", "tell", "127.0.0.1"], "job");
            }
            if is_still_running {
                board.restart_node();
                try_all_ports(&mut job, &mut random);
                assert_served(&mut root, "root", &mut random);
                assert_served(&mut container, "container", &mut random);
                runner.signal(Signal::CONT);
            } else {
                runner.signal(Signal::CONT);
                until("the job's end", || {
                    (runner.log().matches("the node has ended").count() == 2).then_some(())
                });
                board.restart_node();
            }
            assert_nothing_forwarded(&board, &mut root, &format!("after {is_still_running}"));
        }
    });
}
