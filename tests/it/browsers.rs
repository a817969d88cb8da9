//! The doors for browsers, and their misuse. `tests/system/interop/js --browsers` has js-libp2p and a real browser.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    task::{Context, Waker},
};

use libp2p::{
    Multiaddr, Transport as _,
    core::{
        Endpoint,
        muxing::StreamMuxerExt,
        transport::{DialOpts, PortUse},
    },
    identity::Keypair,
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use warren::{
    internal::limits,
    transport::{self, TransportSet},
};
use warren_base::testing::effort;
use warren_lab::process::{peak_kb, reset_peak, usage};
use warren_sim::in_virtual_time;

use crate::{
    home::stop,
    net::{Dir, Json, LOOPBACK, Node, PATIENCE, finish, finish_command, free_port, until, warren},
    reboot,
};

const QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";

/// With the key of RFC 6455, and without its end.
const REQUEST: &str = "GET / HTTP/1.1\r\nHost: 203.0.113.7:4001\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
                       Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";

fn send(port: &str, bytes: &str) -> TcpStream {
    let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    // The node may have refused it already.
    let _ = stream.write_all(bytes.as_bytes());
    stream
}

fn port(node: &Node) -> &str {
    node.addr.split('/').nth(4).expect("a port")
}

/// The head of the response to a request with further fields.
fn open(node: &Node, fields: &str) -> (TcpStream, String) {
    let mut stream = send(port(node), &format!("{REQUEST}{fields}\r\n"));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(take(&mut stream, 1)[0].into());
    }
    (stream, head)
}

fn take(stream: &mut TcpStream, count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    stream.read_exact(&mut bytes).expect("bytes");
    bytes
}

/// What the node sends until it ends the connection.
fn rest(mut stream: TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Err(e) = stream.read_to_end(&mut bytes) {
        assert_eq!(e.kind(), ErrorKind::ConnectionReset, "the connection does not end");
    }
    bytes
}

fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    let mask = [1, 2, 3, 4];
    let masked = payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask);
    [first, 0x80 | payload.len() as u8].into_iter().chain(mask).chain(masked).collect()
}

fn browsers(node: &mut Node) -> Vec<String> {
    node.done("status", &[]).texts("browsers")
}

#[test]
fn two_nodes_talk_over_websocket() {
    let mut ada = Node::start("ada", &[]);
    let addr = ada.addr.replace("/p2p/", "/ws/p2p/");
    assert_eq!(browsers(&mut ada), [addr.as_str()]);
    let mut bob = Node::start("bob", &["--bootstrap", &addr]);
    assert_eq!(bob.event("peer_connected").text("addr"), addr);
    ada.meets(&bob);
    bob.meets(&ada);
    let [x, y] = ["x", "y"].map(|letter| letter.repeat(limits::TEXT_BYTES));
    ada.say(&x);
    bob.hear(&x);
    bob.say(&y);
    ada.hear(&y);
}

#[test]
fn only_near_and_named_origins_may_connect() {
    let node = Node::start("node", &["--allow-origin", "https://Example.org:443/"]);
    let head = |origin| open(&node, &format!("Origin: {origin}\r\n")).1;
    for origin in [
        "http://localhost:1",
        "http://192.168.1.1",
        "http://[fd00::1]:80",
        "http://203.0.113.7:80",
        "https://example.org",
    ] {
        assert!(head(origin).contains("Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"), "{origin}");
    }
    for origin in [
        "null",
        "",
        "http://example.org",
        "http://203.0.113.8",
        "http://10.0.0.1.example",
        "http://localhost.example",
    ] {
        assert!(head(origin).starts_with("HTTP/1.1 403"), "{origin}");
    }
    let ended = finish(&Dir::new(), &["run", "--check", "--allow-origin", "null"]);
    assert!(ended.code == Some(2) && ended.stderr.contains("'null' is not the origin"), "{ended:?}");
}

#[test]
fn fragments_are_joined_and_pings_between_them_are_answered() {
    let node = Node::start("node", &[]);
    let (mut stream, _) = open(&node, "");
    let hello = b"\x13/multistream/1.0.0\n";
    for byte in [frame(0x02, &hello[..7]), frame(0x89, b"hello"), frame(0x80, &hello[7..])].concat() {
        stream.write_all(&[byte]).expect("open");
    }
    assert_eq!(take(&mut stream, 29), [b"\x8a\x05hello\x82\x14", &hello[..]].concat());
}

#[test]
fn bad_frames_and_endless_headers_end_with_a_reason() {
    let node = Node::start("node", &[]);
    let huge = [&[0x82, 0xff], &(1_u64 << 62).to_be_bytes()[..], &[0; 4]].concat();
    let malformed = [vec![0x82, 1, 0], frame(0x80, b"x"), frame(0xc2, b"x"), vec![0x89, 0xfe]];
    for (bytes, code) in [(frame(0x81, b"text"), 1003_u16), (huge, 1009)]
        .into_iter()
        .chain(malformed.map(|bytes| (bytes, 1002)))
    {
        let (mut stream, _) = open(&node, "");
        stream.write_all(&bytes).expect("open");
        let close = rest(stream);
        assert_eq!((close[0], &close[2..4]), (0x88, &code.to_be_bytes()[..]), "{bytes:?}");
    }
    for fields in ["X: y\r\n".repeat(5000), "x".repeat(30_000)] {
        assert!(rest(send(port(&node), &format!("{REQUEST}{fields}"))).starts_with(b"HTTP/1.1 431"));
    }
}

/// Opens connections that fall silent, in turn within their request and after it.
fn half_handshakes(node: &Node, count: usize) -> Vec<TcpStream> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).expect("allowed");
    let halves = [format!("{REQUEST}X: {}", "y".repeat(7000)), format!("{REQUEST}\r\n")];
    (0..count).map(|n| send(port(node), &halves[n % 2])).collect()
}

/// Discards what the node has sent, and returns whether more can follow.
fn is_open(mut stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).expect("a flag");
    match io::copy(&mut stream, &mut io::sink()) {
        Ok(_) => false,
        Err(e) => e.kind() == ErrorKind::WouldBlock,
    }
}

#[test]
fn a_thousand_half_handshakes_cost_little() {
    let mut node = Node::start("node", &[]);
    let pid = node.program.pid();
    reset_peak(pid).expect("it runs");
    let idle = usage(pid).expect("it runs").rss_kb;
    let mut streams = half_handshakes(&node, 1000);
    // The handshakes within the limit end only by a timeout, for which a quick run does not wait.
    let left_open = effort(limits::PENDING_INBOUND as usize, 0);
    until("the end of the handshakes", || {
        streams.retain(is_open);
        (streams.len() <= left_open).then_some(())
    });
    node.done("whoami", &[]);
    let grown = peak_kb(pid).expect("it runs").saturating_sub(idle);
    println!("grown by {grown} kB");
    assert!(grown < 12 * 1024);
}

#[test]
fn half_handshakes_end() {
    in_virtual_time(|| {
        let mut node = Node::start("node", &[]);
        // More than the 32 handshakes at a time, and the burst of 128.
        for stream in half_handshakes(&node, effort(160, 1000)) {
            rest(stream);
        }
        Node::start("late", &["--bootstrap", &browsers(&mut node)[0]]).meets(&node);
    });
}

#[test]
fn connections_by_websocket_count_against_the_limit_of_all() {
    let mut node = Node::start("node", &[]);
    let addr: Multiaddr = browsers(&mut node)[0].parse().expect("valid");
    let idle = usage(node.program.pid()).expect("it runs").rss_kb;
    let dial = |_| {
        let mut transport =
            transport::build(&Keypair::generate_ed25519(), TransportSet::Tcp).expect("built").transport;
        let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let (_, mut muxer) = smol::block_on(transport.dial(addr.clone(), opts).expect("dialable")).ok()?;
        // It sends the end of the negotiation.
        let _ = muxer.poll_unpin(&mut Context::from_waker(Waker::noop()));
        Some(muxer)
    };
    // More than the 100 connections with the 32 that may be closing, and than the burst of 128 handshakes.
    let _held: Vec<_> = (0..effort(160, 1000)).map(dial).collect();
    until("a full node", || {
        (10..=limits::CONNECTIONS).contains(&(node.stat("connections") as u32)).then_some(())
    });
    let grown = peak_kb(node.program.pid()).expect("it runs").saturating_sub(idle);
    println!("grown by {grown} kB with {} connections", node.stat("connections"));
    assert!(grown < 12 * 1024);
}

#[test]
#[ignore = "needs libfaketime"]
fn certificates_follow_the_clock_and_outlast_a_restart() {
    let library = reboot::library();
    let dir = Arc::new(Dir::new());
    let start = |clock| reboot::start(&dir, library.to_str().expect("text"), clock, &["--listen", QUIC]);
    let hashes = |node: &mut Node| -> Vec<String> {
        let addr =
            until("WebTransport", || browsers(node).into_iter().find(|addr| addr.contains("/webtransport/")));
        addr.split('/').filter(|part| part.starts_with("uEi")).map(String::from).collect()
    };
    let first = hashes(&mut start("@2030-01-01 12:00:00"));
    let mut node = start("@1970-01-02 00:00:00");
    node.event("listening");
    assert!(node.done("status", &[]).text("noWebTransport").contains("clock"));
    assert_eq!(browsers(&mut node).len(), 1, "WebSocket needs no clock");
    dir.file("clock-shown", "@2030-01-01 13:00:00\n", 0o600);
    assert_eq!(hashes(&mut node), first);
    dir.file("clock-shown", "@2030-01-13 12:00:00\n", 0o600);
    let later = hashes(&mut node);
    assert!(later[0] == first[1] && !first.contains(&later[1]), "{first:?} {later:?}");
}

#[test]
fn the_client_gets_the_addresses_and_only_a_saved_one_an_invitation() {
    let mut relay = Node::with_words("relay", &["relay", "--listen", QUIC]);
    let (dir, web) = (Arc::new(Dir::new()), free_port().to_string());
    let (file, control, at) = (dir.path("peer.html"), dir.path("socket"), format!("127.0.0.1:{web}"));
    let words = ["run", "--listen", LOOPBACK, "--relay", &relay.addr, "--web", &at, "--control", &control];
    let mut node = Node::start_with(dir.clone(), "node", &words, &[("WARREN_PAGE", &file)]);
    let addrs = [node.addr.replace("/p2p/", "/ws/p2p/"), browsers(&mut relay).remove(0)];
    until("the relay's address", || (browsers(&mut node) == addrs).then_some(()));
    let request = format!("GET /peer HTTP/1.1\r\nHost: {at}\r\nConnection: close\r\n\r\n");
    let get = || String::from_utf8(rest(send(&web, &request))).expect("text");
    assert!(get().starts_with("HTTP/1.1 404") && get().contains(&file));

    dir.file("peer.html", "<p><!--config--></p>", 0o644);
    let config = |page: &str| {
        let (_, rest) = page.split_once(r#"<p><script type="application/json" id="config">"#).expect(page);
        Json::parse(rest.trim_end().strip_suffix("</script></p>").expect(page))
    };
    assert!(get().contains("cache-control: private, max-age=") && !get().contains("no-store"), "{}", get());
    let served = config(&get());
    assert!(served.texts("addrs") == addrs && !served.has("invitation"), "{served:?}");
    let mut command = warren(&dir);
    command.args(["page", "--private", "--control", &control, "den"]).env("WARREN_PAGE", &file);
    let made = finish_command(&dir, command);
    assert!(made.code == Some(0) && made.stderr.contains("only in this network"), "{}", made.stderr);
    let saved = config(&made.stdout);
    assert_eq!(saved.texts("addrs"), addrs);
    Node::start("guest", &["--room", saved.text("invitation")]).meets(&node);
}

#[test]
fn a_node_returns_to_its_ports_unless_one_is_taken() {
    let start = |dir| Node::start_in(dir, "node", &["run", "--no-ipv6", "--no-discovery"]);
    let ports = |node: &mut Node| {
        ["tcp", "udp"].map(|kind| {
            let head = format!("/ip4/127.0.0.1/{kind}/");
            let port = |addr: &String| addr.strip_prefix(&head)?.split('/').next()?.parse::<u16>().ok();
            until("a port", || node.done("status", &[]).texts("listening").iter().find_map(port))
        })
    };
    // Another test may have the port of a key.
    let (dir, usual) = until("a key whose port is free", || {
        let mut node = start(Arc::new(Dir::new()));
        let [tcp, udp] = ports(&mut node);
        (tcp == udp).then(|| (stop(node), tcp))
    });
    let squatter = TcpListener::bind(("127.0.0.1", usual)).expect("the node has ended");
    let mut node = start(dir);
    let [tcp, udp] = ports(&mut node);
    assert!(tcp != usual && udp == usual, "{tcp} {udp} {usual}");
    drop(squatter);
    assert_eq!(ports(&mut start(stop(node))), [usual; 2]);
}
