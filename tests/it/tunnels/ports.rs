//! What users of `ssh -L` expect of a forwarded port.

use std::{
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit, setrlimit};
use socket2::{Domain, Socket, Type};

use super::{Machine, connect, echo, is_echoed};
use crate::net::{Dir, LOOK, Node, PATIENCE, finish, free_port, until};

/// ada, and pi, which lets her use these ports.
pub(super) fn pair(ports: &[&dyn ToString]) -> (Machine, Machine) {
    let mut ada = Machine::start("ada", "");
    let pi = Machine::beside(&mut ada, "pi", "");
    let pi = allowing(pi, &ada, ports);
    (ada, pi)
}

fn allowing(mut pi: Machine, ada: &Machine, ports: &[&dyn ToString]) -> Machine {
    let rule = |port: &&dyn ToString| format!("allow-forward {} from {}\n", port.to_string(), ada.node.peer);
    pi.configure(&ports.iter().map(rule).collect::<String>());
    pi
}

fn allow_many_files() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).expect("allowed");
}

fn limit_files(machine: &Machine, most: u64) {
    let pid = Pid::from_raw(machine.node.program.pid() as i32);
    prlimit(pid, Resource::Nofile, Rlimit { current: Some(most), maximum: Some(most) }).expect("a limit");
}

/// Connects so many clients, each of which has sent a byte.
fn crowd(addr: &str, count: usize) -> Vec<TcpStream> {
    let client = |_| {
        let mut stream = connect(addr);
        stream.write_all(b"x").expect("writes");
        stream
    };
    (0..count).map(client).collect()
}

fn assert_opens(ada: &Machine, pi: &Machine, port: u16) {
    let ended = ada.run(&["forward", "--stdio", &format!("{}:{port}", pi.node.peer)], "knock\n");
    assert_eq!((ended.code, &*ended.stdout), (Some(0), "knock\n"), "{ended:?}");
}

fn udp(addr: &str) -> UdpSocket {
    let socket = UdpSocket::bind(addr).expect("binds");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    socket
}

fn udp_port(socket: &UdpSocket) -> String {
    format!("{}/udp", socket.local_addr().expect("bound").port())
}

fn receive(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
    let mut buffer = vec![0; 70_000];
    let (length, from) = socket.recv_from(&mut buffer).expect("a datagram");
    (buffer[..length].to_vec(), from)
}

/// Returns the address from which the answer came.
fn assert_answered(client: &UdpSocket, to: &str, server: &UdpSocket, datagram: &[u8]) -> String {
    client.send_to(datagram, to).expect("sends");
    let (query, flow) = receive(server);
    server.send_to(&query, flow).expect("sends");
    let (answer, from) = receive(client);
    assert!(answer == datagram, "{} bytes for {}", answer.len(), datagram.len());
    from.to_string()
}

#[test]
fn a_thousand_connections_leave_room_for_another_port() {
    allow_many_files();
    let (busy, other) = (echo(), echo());
    let (ada, pi) = pair(&[&busy, &other]);
    let (_forward, addr) = ada.forward(&pi, busy);
    let clients = crowd(&addr, 1000);
    clients.iter().for_each(|mut client| client.read_exact(&mut [0]).expect("an echo"));
    assert_opens(&ada, &pi, other);
}

#[test]
fn connections_wait_while_either_node_lacks_files() {
    allow_many_files();
    for is_at_listener in [true, false] {
        let (busy, other) = (echo(), echo());
        let (ada, pi) = pair(&[&busy, &other]);
        let (_forward, addr) = ada.forward(&pi, busy);
        limit_files(if is_at_listener { &ada } else { &pi }, 256);
        let clients = crowd(&addr, 260);
        assert_opens(&ada, &pi, other);
        // Each one leaves when it is served, in whatever order that is.
        thread::scope(|scope| {
            for mut client in clients {
                scope.spawn(move || client.read_exact(&mut [0]).expect("an echo"));
            }
        });
    }
}

#[test]
fn clients_leave_the_last_descriptors_to_tunnels_and_commands() {
    allow_many_files();
    let (mut ada, ssh) = (Machine::start("ada", ""), echo());
    let [mqtt, web, metrics] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let servers = format!("mqtt {mqtt}\nmqtt-room lobby\nmqtt-public\nweb {web}\nmetrics {metrics}\n");
    let config = format!("{servers}allow-forward {ssh} from {}\n", ada.node.peer);
    let pi = Machine::beside(&mut ada, "pi", &config);
    limit_files(&pi, 128);
    let _devices: Vec<_> = (0..110).map(|_| connect(&mqtt)).collect();
    pi.node.program.until_logged("clients are refused for now");
    let _browsers = [web, metrics].map(|addr| crowd(&addr, 40));
    assert_opens(&ada, &pi, ssh);
    assert_eq!(pi.run(&["status"], "").code, Some(0));
}

#[test]
fn many_senders_wait_for_their_answers_at_once() {
    allow_many_files();
    let (server, other) = (udp("127.0.0.1:0"), echo());
    let (ada, pi) = pair(&[&udp_port(&server), &other]);
    let (_forward, addr) = ada.forward(&pi, udp_port(&server));
    let clients: Vec<UdpSocket> = (0..300).map(|_| udp("127.0.0.1:0")).collect();
    let mut queries = Vec::new();
    for (number, client) in clients.iter().enumerate() {
        client.send_to(&number.to_be_bytes(), &addr).expect("sends");
        queries.push(receive(&server));
    }
    for (number, (client, (query, flow))) in clients.iter().zip(queries).enumerate() {
        server.send_to(&query, flow).expect("sends");
        assert_eq!(receive(client).0, number.to_be_bytes());
    }
    assert_opens(&ada, &pi, other);
}

#[test]
fn an_answer_comes_from_the_address_that_was_asked() {
    let server = udp("127.0.0.1:0");
    let (ada, pi) = pair(&[&udp_port(&server)]);
    let (client, target) = (udp("127.0.0.1:0"), format!("{}:{}", pi.node.peer, udp_port(&server)));
    for wildcard in ["0.0.0.0:0", "[::]:0"] {
        let mut forward = ada.spawn(&["forward", wildcard, &target]);
        let line = forward.line_with("forwarding");
        let port = line.split('/').next().and_then(|addr| addr.rsplit(':').next()).expect("a port");
        for (host, length) in [("127.0.0.2", 0), ("127.0.0.3", 30_000), ("127.0.0.1", 9)] {
            let asked = format!("{host}:{port}");
            assert_eq!(assert_answered(&client, &asked, &server, &vec![7; length]), asked);
        }
    }
}

/// Occupies a port of 127.0.0.1 with a socket that refuses all clients, so that no other test serves there.
fn closed_ipv4_port(kind: Type, port: u16) -> Option<Socket> {
    let socket = Socket::new(Domain::IPV4, kind, None).expect("a socket");
    let addr = SocketAddr::from(([127, 0, 0, 1], port)).into();
    socket.bind(&addr).ok()?;
    if kind == Type::DGRAM {
        socket.connect(&addr).expect("connects");
    }
    Some(socket)
}

#[test]
fn loopback_has_both_families_at_both_ends() {
    let (listener, _closed) = until("a TCP port", || {
        let listener = TcpListener::bind("[::1]:0").expect("binds");
        let closed = closed_ipv4_port(Type::STREAM, listener.local_addr().expect("bound").port())?;
        Some((listener, closed))
    });
    let (server, _closed) = until("a UDP port", || {
        let server = udp("[::1]:0");
        let closed = closed_ipv4_port(Type::DGRAM, server.local_addr().expect("bound").port())?;
        Some((server, closed))
    });
    let port = listener.local_addr().expect("bound").port();
    let (ada, pi) = pair(&[&port, &udp_port(&server)]);
    let (_tcp, tcp_addr) = ada.forward(&pi, format!("localhost:{port}"));
    let (_udp, udp_addr) = ada.forward(&pi, udp_port(&server));
    for host in ["127.0.0.1", "[::1]"] {
        let mut client = connect(&tcp_addr.replace("127.0.0.1", host));
        listener.accept().expect("a connection").0.write_all(b"x").expect("writes");
        client.read_exact(&mut [0]).expect("reads");
        assert_answered(&udp(&format!("{host}:0")), &udp_addr.replace("127.0.0.1", host), &server, b"query");
    }
}

#[test]
fn a_cut_is_neither_an_end_of_the_data_nor_a_success() {
    for (is_near, signal) in [(true, Signal::KILL), (true, Signal::TERM), (false, Signal::TERM)] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("binds");
        let port = listener.local_addr().expect("bound").port();
        let (ada, pi) = pair(&[&port]);
        let (_forward, addr) = ada.forward(&pi, port);
        let mut client = connect(&addr);
        let mut stdio = ada.spawn(&["forward", "--stdio", &format!("{}:{port}", pi.node.peer)]);
        stdio.close_input();
        let servers = [(); 2].map(|()| listener.accept().expect("a connection").0);
        servers.iter().for_each(|mut server| server.write_all(b"half\n").expect("writes"));
        stdio.line_with("half");
        client.read_exact(&mut [0; 5]).expect("reads");
        (if is_near { &ada } else { &pi }).node.program.signal(signal);
        assert_eq!(client.read(&mut [0]).map_err(|e| e.kind()), Err(ErrorKind::ConnectionReset));
        assert_eq!(stdio.ends_within(PATIENCE), Some(1));
    }
}

#[test]
fn a_forward_of_the_configuration_follows_a_reload() {
    let (port, [first, second]) = (echo(), [free_port(), free_port()]);
    let (mut ada, pi) = pair(&[&port]);
    let rule = |local| format!("forward {local} {}:{port}\n", pi.node.peer);
    let addr = |local| format!("127.0.0.1:{local}");
    ada.configure(&rule(first));
    let stream = connect(&addr(first));
    assert!(is_echoed(&stream));
    let taken = TcpListener::bind(addr(second)).expect("binds");
    ada.configure(&rule(second));
    assert!(TcpStream::connect(addr(first)).is_err() && is_echoed(&stream));
    ada.node.program.until_logged("cannot listen");
    drop(taken);
    until("the port", || TcpStream::connect(addr(second)).ok().filter(is_echoed));
    for wrong in ["22", "22 nobody:22", &format!("0 {}:22", pi.node.peer)] {
        let ended = finish(&ada.dir, &["run", "--check", "--forward", wrong]);
        assert!(ended.code == Some(2) && ended.stderr.contains(&format!("'{wrong}'")), "{ended:?}");
    }
}

/// Passes the packets between one client and a server. While the flag is set, it loses those of 700 to 799 bytes.
fn lossy_line(server: SocketAddr, is_lossy: Arc<AtomicBool>) -> u16 {
    let socket = udp("127.0.0.1:0");
    let port = socket.local_addr().expect("bound").port();
    thread::spawn(move || {
        let (mut buffer, mut client) = ([0; 2000], server);
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            client = if from == server { client } else { from };
            if length / 100 != 7 || !is_lossy.load(Ordering::SeqCst) {
                let _ = socket.send_to(&buffer[..length], if from == server { client } else { server });
            }
        }
    });
    port
}

#[test]
fn over_quic_a_lost_datagram_holds_up_no_other() {
    let start = |name, more: &[&str]| {
        let dir = Dir::new();
        let (control, config) = (dir.path("control"), dir.file("config", "# no options", 0o600));
        let words = ["run", "--no-discovery", "--control", &control, "--config", &config, "--listen"];
        let words = [&words[..], &["/ip4/127.0.0.1/udp/0/quic-v1"], more].concat();
        Machine { node: Node::with_words(name, &words), dir }
    };
    let (server, pi, is_lossy) = (udp("127.0.0.1:0"), start("pi", &[]), Arc::new(AtomicBool::new(false)));
    let port = pi.node.addr.split('/').nth(4).expect("a port");
    let line = lossy_line(format!("127.0.0.1:{port}").parse().expect("an address"), is_lossy.clone());
    let mut ada =
        start("ada", &["--bootstrap", &pi.node.addr.replace(&format!("/{port}/"), &format!("/{line}/"))]);
    ada.node.meets(&pi.node);
    let pi = allowing(pi, &ada, &[&udp_port(&server)]);
    let ((_forward, addr), client) = (ada.forward(&pi, udp_port(&server)), udp("127.0.0.1:0"));
    // One packet, two packets, and the stream.
    for length in [0, 1100, 1452, 2200, 9000] {
        assert_answered(&client, &addr, &server, &(0..length).map(|at| (at % 251) as u8).collect::<Vec<_>>());
    }
    is_lossy.store(true, Ordering::SeqCst);
    server.set_read_timeout(Some(LOOK)).expect("a timeout");
    // A packet may have more in it, and so pass. In a stream, none would ever arrive before the long one.
    let (mut round, mut buffer) = (0_u8, [0; 690]);
    until("a datagram that overtakes a lost one", || {
        round = round.wrapping_add(1);
        client.send_to(&[round; 690], &addr).expect("sends");
        let first = until("a datagram", || {
            client.send_to(&[round], &addr).expect("sends");
            std::iter::from_fn(|| server.recv(&mut buffer).ok().map(|length| (buffer[0], length)))
                .find(|it| it.0 == round)
        });
        (first.1 == 1).then_some(())
    });
}
