//! Lasting forwards and proxies, and what the proxy's port does for clients of HTTP.

use std::{
    fs,
    io::{BufRead, BufReader, ErrorKind, Read, Write},
    net::{TcpListener, TcpStream},
    thread,
};

use super::{Home, STATE, contacts};
use crate::{
    faults::fault,
    home::{echo, is_echoed, stop},
    net::{Json, Node, PATIENCE, free_port, until},
};

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("connects");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

fn is_listening(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok()
}

/// Reads up to the first empty line, and nothing behind it.
fn read_head(stream: &TcpStream) -> String {
    let mut reader = BufReader::with_capacity(1, stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(reader.read_line(&mut head).expect("a line") > 0, "{head}");
    }
    head
}

fn read_rest(mut stream: &TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("a normal end");
    text
}

fn send(port: u16, text: &str) -> TcpStream {
    let mut stream = connect(port);
    stream.write_all(text.as_bytes()).expect("writes");
    stream
}

/// Whether a proxy leads to the echo server at a port of the peer.
fn is_echoed_through(proxy: u16, port: u16) -> bool {
    let stream = send(proxy, &format!("CONNECT 127.0.0.1:{port} HTTP/1.1\r\n\r\n"));
    read_head(&stream).starts_with("HTTP/1.0 200 ") && is_echoed(&stream)
}

fn autoconfig(proxy: u16) -> String {
    read_rest(&send(proxy, "GET /proxy.pac HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"))
}

/// A laptop's proxy, and a server behind it whose connections the test accepts itself.
struct Web {
    proxy: u16,
    url: String,
    server: TcpListener,
    pi: Node,
    _laptop: Node,
}

impl Web {
    fn start() -> Self {
        let server = TcpListener::bind("127.0.0.1:0").expect("binds");
        let addr = server.local_addr().expect("bound");
        let (laptop, _, pi) = contacts(&format!("allow-forward {} from laptop\n", addr.port()));
        let proxy = free_port();
        let laptop = laptop.start("thinkpad", &format!("socks {proxy} pi\n"));
        until("the proxy", || is_listening(proxy).then_some(()));
        server.set_nonblocking(true).expect("a mode");
        Web { proxy, url: format!("http://{addr}"), server, pi, _laptop: laptop }
    }

    fn accept(&self) -> TcpStream {
        let (stream, _) = until("a connection", || self.server.accept().ok());
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        stream
    }
}

#[test]
fn saved_forwards_outlast_a_restart_a_renaming_and_a_restore_and_end_with_their_contact() {
    let target = echo();
    let (laptop, _pi, _node) = contacts(&format!("allow-forward {target} from laptop\n"));
    let [port, proxy] = [free_port(), free_port()];
    assert!(laptop.ok("forward").starts_with("no lasting forwards"));
    assert!(laptop.ok(&format!("forward --save {port} pi:{target}")).contains("no node is running"));
    let node = laptop.start("thinkpad", "");
    assert!(laptop.ok(&format!("forward --save --socks {proxy} pi")).contains("/proxy.pac"));
    assert!(is_echoed(&connect(port)) && is_echoed_through(proxy, target));

    laptop.ok("contacts rename pi router");
    stop(node);
    let copy = laptop.dir.path("copy");
    laptop.ok(&format!("backup {copy}"));
    fs::remove_dir_all(laptop.dir.path(STATE)).expect("removes");
    laptop.ok(&format!("restore {copy}"));
    let _node = laptop.start("thinkpad", "");
    let listing = laptop.ok("forward");
    assert!(listing.starts_with(&format!("127.0.0.1:{port} leads to 127.0.0.1:{target} at router; saved\n")));
    assert!(is_echoed(&connect(port)) && is_echoed_through(proxy, target));

    assert!(laptop.ok(&format!("forward --undo {port}")).starts_with("removed the forward"));
    assert!(!is_listening(port) && is_listening(proxy));
    laptop.fails(&format!("forward --undo {port}"), 1, "no saved forward");
    laptop.ok("contacts remove router");
    assert!(!is_listening(proxy));
    assert!(laptop.ok("forward").starts_with("no lasting forwards"));
}

#[test]
fn a_forward_is_undone_without_its_address_and_a_removal_names_the_others() {
    let (laptop, _pi, _node) = contacts("");
    let port = free_port();
    let _node = laptop.start("thinkpad", "");
    laptop.ok(&format!("forward --save 127.0.0.2:{port} pi:22"));
    laptop.fails(&format!("forward --undo {port}/udp"), 1, "no saved forward");
    laptop.ok(&format!("forward --save 127.0.0.2:{port}/udp pi:53/udp"));
    laptop.fails(&format!("forward --undo {port}"), 1, "no saved forward");
    assert!(laptop.ok(&format!("forward --undo {port}/udp")).contains(&format!("{port}/udp")));
    let removal = laptop.run("remove pi");
    assert!(format!("{removal:?}").contains("removed 1 saved forward"), "{removal:?}");
}

#[test]
fn a_port_that_is_taken_is_not_saved_and_at_a_start_it_is_waited_for() {
    let target = echo();
    let (laptop, _pi, _node) = contacts(&format!("allow-forward {target} from laptop\n"));
    let [configured, proxy] = [free_port(), free_port()];
    let node = laptop.start("thinkpad", &format!("socks {configured} pi all-users\n"));
    let squatter = TcpListener::bind(("127.0.0.1", proxy)).expect("binds");
    laptop.fails(&format!("forward --save --socks {proxy} pi"), 1, "cannot listen");
    laptop.fails(&format!("forward --save {configured} pi:22"), 1, "the configuration has");
    laptop.fails(&format!("forward --undo {configured}"), 1, "the configuration has");
    laptop.fails(&format!("forward --save --socks {proxy} nobody"), 1, "nobody");
    laptop.fails(&format!("forward --save --socks 0.0.0.0:{proxy} pi"), 2, "loopback");
    laptop.fails(&format!("forward --save --all-users {proxy} pi:22"), 1, "only a proxy");
    let listed = Json::parse(laptop.ok("forward --json").trim_end()).list("forwards");
    assert!(matches!(&listed[..], [only] if only.has("allUsers") && !only.has("saved")), "{listed:?}");

    drop(squatter);
    // The second rule takes the port over from the first.
    laptop.ok(&format!("forward --save {proxy} pi:22"));
    laptop.ok(&format!("forward --save --socks {proxy} pi"));
    stop(node);
    let squatter = TcpListener::bind(("127.0.0.1", proxy)).expect("binds");
    let mut node = laptop.start("thinkpad", "");
    fault(&mut node, "not_listening", &format!("--socks 127.0.0.1:{proxy}"));
    assert!(laptop.ok("forward").contains("not listening: cannot listen"));
    drop(squatter);
    until("the port", || is_listening(proxy).then_some(()));
    assert!(is_echoed_through(proxy, target));
    laptop.ok(&format!("forward --undo --socks {proxy} pi"));
    assert!(!is_listening(proxy));
}

#[test]
fn a_damaged_file_keeps_its_whole_lines_and_a_later_one_is_left_alone() {
    let (laptop, pi) = (Home::new(), Home::new());
    let [whole, cut] = [free_port(), free_port()];
    let path = format!("{STATE}/forwards");
    let text = format!("warren forwards 1\nsocks {whole} {0}\nforward {cut} {0}:2", pi.peer);
    let file = laptop.dir.file(&path, &text, 0o600);
    let backup =
        laptop.run(&format!("backup --state-dir {} {}", laptop.dir.path(STATE), laptop.dir.path("copy")));
    assert!(backup.stderr.contains("forwards"), "{backup:?}");
    let mut node = laptop.start("thinkpad", "");
    fault(&mut node, "damaged", &file);
    assert!(is_listening(whole) && !is_listening(cut));
    laptop.ok(&format!("forward --undo {whole}"));
    assert_eq!(fs::read_to_string(format!("{file}.damaged")).expect("a copy"), text);
    stop(node);

    laptop.dir.file(&path, "warren forwards 2\n", 0o600);
    let _node = laptop.start("thinkpad", "");
    laptop.fails(&format!("forward --save {cut} {}:22", pi.peer), 1, "not stored");
    assert!(!is_listening(cut));
    assert_eq!(fs::read_to_string(&file).expect("a file"), "warren forwards 2\n");
}

#[test]
fn the_networks_are_known_without_a_browser_and_after_a_restart_without_the_router() {
    let (laptop, pi, router) = contacts("allow-forward 192.0.2.0/24 from laptop\n");
    let proxy = free_port();
    let config = format!("socks {proxy} pi\n");
    let node = laptop.start("thinkpad", &config);
    let cache = laptop.dir.path(&format!("{STATE}/proxy-networks"));
    until("the networks", || fs::read_to_string(&cache).ok().filter(|text| text.contains("192.0.2.0/24")));
    pi.ok("allow laptop 198.51.100.0/24");
    until("the new network", || autoconfig(proxy).contains("198.51.100.0/24").then_some(()));
    stop(router);
    stop(node);

    let _node = laptop.start("thinkpad", &config);
    until("the proxy", || is_listening(proxy).then_some(()));
    // These clients wait for the router, and do not hold the file back.
    let waiting: Vec<_> = (0..200).map(|_| send(proxy, "GET http://192.0.2.9/ HTTP/1.1\r\n\r\n")).collect();
    let file = autoconfig(proxy);
    assert!(file.starts_with("HTTP/1.0 200 ") && file.contains("192.0.2.0/24 198.51.100.0/24"), "{file}");
    waiting[0].set_nonblocking(true).expect("a mode");
    assert_eq!(waiting[0].peek(&mut [0]).map_err(|e| e.kind()), Err(ErrorKind::WouldBlock));
}

#[test]
fn a_server_gets_one_request_with_its_body_and_never_the_next_one() {
    let web = Web::start();
    let next = "GET http://other.lan/ HTTP/1.1\r\nCookie: secret\r\n\r\n";
    let large = "x".repeat(1_000_000);
    for (framing, body) in [
        ("X: y".to_owned(), ""),
        (format!("Cookie: {}", &large[..20_000]), ""),
        (format!("Content-Length: {}", large.len()), &large),
        ("Transfer-Encoding: chunked".into(), "5;x\r\na\r\n\r\n\r\n1\r\nb\r\n0\r\nSum: 1\r\n\r\n"),
    ] {
        let request = format!("PUT {}/a HTTP/1.1\r\n{framing}\r\n\r\n{body}{next}", web.url);
        thread::scope(|scope| {
            let client = scope.spawn(|| {
                let client = send(web.proxy, &request);
                assert_eq!(read_head(&client), "HTTP/1.1 100 Continue\r\n\r\n");
                assert_eq!(
                    read_head(&client),
                    "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
                );
            });
            let mut server = web.accept();
            let head = read_head(&server);
            assert!(
                head.starts_with("PUT /a HTTP/1.1\r\nHost: 127.0.0.1:") && head.contains(&framing),
                "{head}"
            );
            let mut received = vec![0; body.len()];
            server.read_exact(&mut received).expect("the body");
            assert!(received == body.as_bytes());
            // This server ignores the request to close the connection.
            let response = "HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 0\r\n\r\n";
            write!(server, "HTTP/1.1 100 Continue\r\n\r\n{response}").expect("writes");
            client.join().expect("the client is content");
            assert_eq!(read_rest(&server), "");
        });
    }
}

#[test]
fn a_client_of_http_learns_why_it_is_refused_and_whether_a_response_is_whole() {
    let web = Web::start();
    let get = || send(web.proxy, &format!("GET {}/ HTTP/1.0\r\n\r\n", web.url));
    let body = "x".repeat(100_000);
    for start in ["CONNECT 127.0.0.1:1", "POST http://127.0.0.1:1/"] {
        let request = format!("{start} HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let response = read_rest(&send(web.proxy, &request));
        assert!(response.starts_with("HTTP/1.0 403 ") && response.contains("warren allow"), "{response}");
    }
    let client = get();
    read_head(&web.accept());
    assert!(read_rest(&client).starts_with("HTTP/1.0 502 "));

    for is_whole in [true, false] {
        let mut client = get();
        let mut server = web.accept();
        read_head(&server);
        write!(server, "HTTP/1.0 200 OK\r\n\r\n{body}").expect("writes");
        read_head(&client);
        client.read_exact(&mut vec![0; body.len()]).expect("the body");
        if is_whole {
            drop(server);
            assert_eq!(read_rest(&client), "");
        } else {
            web.pi.program.signal(rustix::process::Signal::TERM);
            assert_eq!(client.read(&mut [0]).map_err(|e| e.kind()), Err(ErrorKind::ConnectionReset));
        }
    }
}
