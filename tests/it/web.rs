//! The web page and its WebSocket: who gets it, who does not, and what a bad client comes to.

#[cfg(feature = "default")]
mod hosts;
#[cfg(feature = "default")]
mod rights;

use std::{
    io::{BufReader, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    time::Duration,
};

use socket2::{Domain, Socket, Type};
use warren::internal::limits;
use warren_base::testing::effort;
use warren_sim::in_virtual_time;

use crate::{
    home::exchange,
    net::{Dir, Json, LOOPBACK, Node, PATIENCE, Program, finish, nested, until},
};

/// Where a page is, and what its clients need.
struct Page {
    at: String,
    token: String,
}

impl Page {
    /// The headers that the page itself sends in its handshake.
    fn own(&self) -> String {
        format!("Origin: http://{}\r\n{}", self.at, self.protocol())
    }

    fn protocol(&self) -> String {
        format!("Sec-WebSocket-Protocol: warren, token.{}\r\n", self.token)
    }
}

/// A node with a page on the loopback interface, and where that says it is.
fn served(name: &str, options: &[&str]) -> (Node, Page) {
    let node = Node::start(name, &[&["--web", "127.0.0.1:0"], options].concat());
    let page = page(&node);
    (node, page)
}

/// What a node says of its page.
fn page(node: &Node) -> Page {
    page_of(&node.program)
}

fn page_of(program: &Program) -> Page {
    let url = until("the address of the page", || {
        let log = program.log();
        let (_, rest) = log.split_once("the page is at http://")?;
        Some(rest.split_once('\n')?.0.to_owned())
    });
    let (at, token) = url.split_once("/#token=").expect("a path with the token");
    Page { at: at.into(), token: token.into() }
}

fn get(at: &str, path: &str, headers: &str) -> String {
    exchange(at, &format!("GET {path} HTTP/1.1\r\nHost: {at}\r\nConnection: close\r\n{headers}\r\n"))
}

/// A WebSocket as a browser has it, written by hand.
struct Client(BufReader<TcpStream>);

impl Client {
    /// The socket, or the status of the refusal.
    fn open(at: &str, headers: &str) -> Result<Self, String> {
        Self::on(TcpStream::connect(at).expect("connects"), at, headers)
    }

    fn on(mut stream: TcpStream, at: &str, headers: &str) -> Result<Self, String> {
        stream.set_read_timeout(Some(PATIENCE)).expect("a time-out");
        let host = if headers.contains("Host:") { String::new() } else { format!("Host: {at}\r\n") };
        let head = format!(
            "GET /ws HTTP/1.1\r\n{host}Upgrade: websocket\r\nConnection: keep-alive, Upgrade\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n"
        );
        stream.write_all(head.as_bytes()).expect("it reads");
        let mut said = Vec::new();
        let mut stream = BufReader::new(stream);
        while !said.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).expect("an answer");
            said.push(byte[0]);
        }
        let said = String::from_utf8(said).expect("text");
        if said.starts_with("HTTP/1.1 101 ") {
            assert!(said.contains("\r\nsec-websocket-accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"), "{said}");
            return Ok(Self(stream));
        }
        Err(said.split(' ').nth(1).expect("a status").into())
    }

    /// The page's own.
    fn of_page(page: &Page) -> Self {
        let mut client = Self::open(&page.at, &page.own()).expect("taken");
        client.say("{\"cmd\":\"whoami\",\"id\":\"here\"}");
        client.until(|event| event.text("id") == "here");
        client
    }

    /// A frame under a mask. `first`: the bit for the last one of a message, and the opcode.
    fn frame(&mut self, first: u8, payload: &[u8]) {
        let mask = [7, 99, 0, 255];
        let mut frame = vec![first];
        match payload.len() {
            length @ ..126 => frame.push(0x80 | length as u8),
            length @ ..65536 => {
                frame.push(0x80 | 126);
                frame.extend((length as u16).to_be_bytes());
            }
            length => {
                frame.push(0x80 | 127);
                frame.extend((length as u64).to_be_bytes());
            }
        }
        frame.extend(mask);
        frame.extend(payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask));
        // It may have been closed, which the next read will tell.
        let _ = self.0.get_mut().write_all(&frame);
    }

    fn say(&mut self, line: &str) {
        self.frame(0x81, line.as_bytes());
    }

    /// The next frame: its first byte and what is in it. `None` at the end.
    fn next(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut head = [0; 2];
        self.0.read_exact(&mut head).ok()?;
        let mut length = [0; 8];
        let of_length = match head[1] {
            126 => 2,
            127 => 8,
            short => {
                length[7] = short;
                0
            }
        };
        self.0.read_exact(&mut length[8 - of_length..]).ok()?;
        let mut payload = vec![0; u64::from_be_bytes(length) as usize];
        self.0.read_exact(&mut payload).ok()?;
        Some((head[0], payload))
    }

    /// Reads on to an event that fits.
    fn until(&mut self, fits: impl Fn(&Json) -> bool) -> Json {
        loop {
            let (first, payload) = self.next().expect("it goes on");
            // A ping: on a slow machine this client was silent for long.
            if first == 0x89 {
                continue;
            }
            assert_eq!(first, 0x81, "a whole text: {}", String::from_utf8_lossy(&payload));
            let event = Json::parse(std::str::from_utf8(&payload).expect("text"));
            if fits(&event) {
                return event;
            }
        }
    }

    /// Reads to the end, and returns with what code it was closed.
    fn closed(&mut self) -> Option<u16> {
        let mut code = None;
        while let Some((first, payload)) = self.next() {
            if first == 0x88 {
                code = payload.first_chunk().map(|code| u16::from_be_bytes(*code));
            }
        }
        code
    }
}

#[test]
#[cfg(feature = "pairing")]
fn a_page_on_loopback_pairs_until_it_is_closed() {
    let (node, page) = served("ada", &[]);
    let mut client = Client::of_page(&page);
    client.say(r#"{"slash":"/pair --allow 22","id":"pair"}"#);
    let answer = client.until(|event| event.text("id") == "pair");
    assert!(answer.has("code") && answer.text("shown").contains(answer.text("code")), "{answer:?}");
    drop(client);
    node.program.until_logged("a pairing is withdrawn");
}

/// The content of all files that the page loads. Each module that another one imports must be served.
fn files_of_page(at: &str) -> String {
    let mut names = ["", "style.css", "devices.css", "icon.svg", "node.js"].map(String::from).to_vec();
    let (mut all, mut next) = (String::new(), 0);
    while let Some(name) = names.get(next) {
        let said = get(at, &format!("/{name}"), "");
        assert!(said.starts_with("HTTP/1.1 200 "), "{name}: {said}");
        let (_, file) = said.split_once("\r\n\r\n").expect("a head");
        for import in file.split("\"./").skip(1).filter_map(|rest| rest.split('"').next()) {
            if !names.iter().any(|name| name == import) {
                names.push(import.into());
            }
        }
        all += file;
        next += 1;
    }
    all
}

#[test]
fn the_page_is_served_with_a_strict_policy() {
    let (_node, Page { at, token }) = served("node", &[]);
    for (path, media_type, part) in [
        ("/", "text/html", "<title>warren</title>"),
        ("/style.css", "text/css", "prefers-color-scheme"),
        ("/node.js", "text/javascript", "WebSocket"),
        ("/app.js", "text/javascript", "export function start"),
        ("/privacy.js", "text/javascript", "findInvitation"),
        ("/icon.svg", "image/svg+xml", "<svg"),
    ] {
        let said = get(&at, path, "");
        assert!(said.starts_with("HTTP/1.1 200 OK\r\n") && said.contains(part), "{path}: {said}");
        for header in [
            &format!("content-type: {media_type}"),
            "content-security-policy: default-src 'none'; script-src 'self'; style-src 'self'",
            "frame-ancestors 'none'",
            "x-content-type-options: nosniff",
            "referrer-policy: no-referrer",
            "cache-control: no-store",
        ] {
            assert!(said.contains(header), "{path}, {header}: {said}");
        }
        assert!(
            !said.contains("unsafe") && !said.contains("https://"),
            "{path}: nothing comes from elsewhere"
        );
    }
    let files = files_of_page(&at);
    assert!(files.len() < 162_500, "the page is for a router's flash: {}", files.len());
    let page = get(&at, "/", "");
    for inline in ["<style", "style=\"", "onclick=", "javascript:"] {
        assert!(!page.contains(inline), "the policy would stop {inline}");
    }
    for never in ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval("] {
        assert!(!files.contains(never), "{never} takes text for HTML");
    }
    assert!(get(&at, "/../Cargo.toml", "").starts_with("HTTP/1.1 404 "));
    assert!(get(&at, "/ws", "").starts_with("HTTP/1.1 401 "));
    assert!(get(&at, "/hosts", "").starts_with("HTTP/1.1 404 "), "addresses need the token");
    assert!(get(&at, "/hosts", &format!("Authorization: Bearer {token}\r\n")).ends_with(&format!("{at} ")));
    assert!(get(&at, "/ws", &format!("Authorization: Bearer {token}\r\n")).starts_with("HTTP/1.1 426 "));
    let posted = exchange(&at, &format!("POST / HTTP/1.1\r\nHost: {at}\r\nConnection: close\r\n\r\n"));
    assert!(posted.starts_with("HTTP/1.1 405 "), "{posted}");
}

#[test]
fn other_sites_cannot_use_the_socket() {
    let (_node, page) = served("node", &[]);
    let (at, protocol) = (&page.at, page.protocol());
    let port = at.rsplit(':').next().expect("a port");
    for (headers, status) in [
        // Another page, also one of another port; and none.
        ("Origin: http://evil.example\r\n".into(), "403"),
        ("Origin: null\r\n".into(), "403"),
        (format!("Origin: https://{at}\r\n"), "403"),
        ("Origin: http://127.0.0.1:1\r\n".into(), "403"),
        (format!("Origin: http://localhost:{port}\r\n"), "403"),
        (String::new(), "403"),
        // A name that leads here.
        (format!("Host: evil.example:{port}\r\nOrigin: http://evil.example:{port}\r\n"), "421"),
        (format!("Host: 127.0.0.1.evil.example:{port}\r\nOrigin: http://{at}\r\n"), "421"),
        ("Host: 127.0.0.1\r\nOrigin: http://127.0.0.1\r\n".into(), "421"),
        (format!("Host: [::1;]:{port}\r\nOrigin: http://[::1;]:{port}\r\n"), "421"),
    ] {
        let headers = headers + &protocol;
        assert_eq!(Client::open(at, &headers).err().as_deref(), Some(status), "{headers}");
    }
    for host in [format!("evil.example:{port}"), "127.0.0.1:1".into(), String::new(), format!("{at};x")] {
        let said = exchange(at, &format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"));
        assert!(said.starts_with("HTTP/1.1 421 ") && !said.contains("<html"), "{host}: {said}");
    }
    for name in
        [at.clone(), format!("localhost:{port}"), format!("[::1]:{port}"), format!("LOCALHOST:{port}")]
    {
        let headers = format!("Host: {name}\r\nOrigin: http://{}\r\n{protocol}", name.to_ascii_lowercase());
        assert!(Client::open(at, &headers).is_ok(), "{name}");
    }
}

#[test]
fn a_program_needs_only_the_token() {
    let (node, Page { at, token }) = served("node", &[]);
    for more in ["", "Host: warren-0.warren:8080\r\n", "Origin: http://elsewhere.example\r\n"] {
        let headers = format!("{more}Authorization: Bearer {token}\r\n");
        let mut client = Client::open(&at, &headers).expect("taken");
        client.say("{\"cmd\":\"whoami\",\"id\":1}");
        assert_eq!(client.until(|event| event.has("id")).text("peerId"), node.peer);
        let wrong = headers.replace(&token, &token[1..]);
        let status = if more.starts_with("Host") { "421" } else { "401" };
        assert_eq!(Client::open(&at, &wrong).err().as_deref(), Some(status), "{more}");
    }
}

#[test]
fn the_token_outlives_a_restart() {
    let dir = Dir::new();
    let state = dir.path("state");
    let start = || page(&Node::start("node", &["--web", "127.0.0.1:0", "--state-dir", &state])).token;
    let first = start();
    assert_eq!(start(), first);
    let kept = std::fs::read_to_string(format!("{state}/web-token")).expect("the file");
    assert_eq!(kept.trim(), first);
}

/// Two phones on one page: each sees what both say, once and in one order, and nobody else has to be there.
#[test]
fn clients_of_one_node_talk_in_one_order() {
    let (_node, page) = served("node", &[]);
    let mut phones = [Client::of_page(&page), Client::of_page(&page)];
    for phone in &mut phones {
        phone.say("{\"cmd\":\"listen\",\"own\":true,\"id\":1}");
        phone.until(|event| event.number("id") == 1.0);
    }
    for number in 0..20 {
        for (name, phone) in ["one", "other"].iter().zip(&mut phones) {
            phone.say(&format!("{{\"cmd\":\"send\",\"text\":\"{number} of {name}\"}}"));
        }
    }
    let seen = phones.each_mut().map(|phone| {
        let said = std::iter::repeat_with(|| phone.until(|event| event.text("event") == "said"));
        said.take(40).map(|event| event.text("text").to_owned()).collect::<Vec<_>>()
    });
    assert_eq!(seen[0], seen[1]);
    for name in ["one", "other"] {
        let own: Vec<_> = seen[0].iter().filter(|text| text.ends_with(name)).cloned().collect();
        assert_eq!(own, (0..20).map(|number| format!("{number} of {name}")).collect::<Vec<_>>());
    }
}

#[test]
fn what_a_page_says_to_an_empty_room_waits_for_the_next_member() {
    // A reader of its output would be a receiver.
    let dir = Dir::new();
    let words = ["run", "--no-stdin", "--no-discovery", "--listen", LOOPBACK, "--web", "127.0.0.1:0"];
    let node = Program::start("node", &dir, &words);
    let mut phone = Client::of_page(&page_of(&node));
    for (keep, answer) in [(false, "error"), (true, "ok")] {
        phone.say(&format!(r#"{{"cmd":"listen","keep":{keep}}}"#));
        phone.until(|event| event.text("cmd") == "listen");
        phone.say(r#"{"cmd":"send","text":"dinner is at seven"}"#);
        assert_eq!(phone.until(|event| event.text("cmd") == "send").text("event"), answer);
    }
    let mut late = Node::start("late", &[]);
    phone.say(&format!(r#"{{"cmd":"connect","addr":"{}"}}"#, late.addr));
    late.wait("the message", |event| event.text("text") == "dinner is at seven");
}

#[test]
fn other_machines_need_the_token() {
    let node = Node::start("node", &["--web", "0.0.0.0:0"]);
    let Page { at: elsewhere, token } = page(&node);
    assert!(token.len() >= 32 && token.chars().all(|c| c.is_ascii_hexdigit()), "{token}");
    assert!(!elsewhere.starts_with("0.0.0.0"), "that is no address to open: {elsewhere}");
    let at = format!("127.0.0.1:{}", elsewhere.rsplit(':').next().expect("a port"));
    let of_page = format!("Origin: http://{at}\r\n");
    let wrong = format!("{}{}", if token.starts_with('0') { '1' } else { '0' }, &token[1..]);
    for shown in ["", "token.", &format!("token.{wrong}"), &format!("token.{}", &token[1..]), &token] {
        let headers = format!("{of_page}Sec-WebSocket-Protocol: warren, {shown}\r\n");
        assert_eq!(Client::open(&at, &headers).err().as_deref(), Some("401"), "{shown}");
    }
    assert_eq!(Client::open(&at, &of_page).err().as_deref(), Some("401"));
    let bearer = |word: &str| get(&at, "/ws", &format!("Authorization: Bearer {word}\r\n"));
    assert!(bearer(&wrong).starts_with("HTTP/1.1 401 ") && bearer(&token).starts_with("HTTP/1.1 426 "));
    // The page itself is no secret, and a token is not enough for somebody else's.
    assert!(get(&at, "/", "").starts_with("HTTP/1.1 200 "));
    let protocol = format!("Sec-WebSocket-Protocol: warren, token.{token}\r\n");
    let foreign = format!("Origin: http://evil.example\r\n{protocol}");
    assert_eq!(Client::open(&at, &foreign).err().as_deref(), Some("403"));
    let mut client = Client::open(&at, &format!("{of_page}{protocol}")).expect("taken");
    client.say("{\"cmd\":\"whoami\",\"id\":1}");
    assert_eq!(client.until(|event| event.has("id")).text("peerId"), node.peer);
    assert_eq!(node.program.log().matches(&token).count(), node.program.log().matches("/#token=").count());
}

#[test]
#[cfg(feature = "default")]
fn no_request_puts_its_secret_into_the_log() {
    let (node, page) = served("ada", &["-vv"]);
    let mut client = Client::of_page(&page);
    for planted in crate::secrets::planted(1) {
        let text = planted.input.replace(['\r', '\n'], "");
        get(
            &page.at,
            &format!("/ws?{}", text.replace(' ', "+")),
            &format!("Authorization: Bearer {text}\r\n"),
        );
        assert!(Client::open(&page.at, &format!("Origin: {text}\r\n{}", page.protocol())).is_err());
        client.say(&crate::net::object(&[("cmd", "qr"), ("text", &text), ("id", "qr")]));
        client.until(|event| event.text("id") == "qr");
        planted.assert_absent(&node.program.log());
    }
}

#[test]
fn the_socket_carries_the_json_lines() {
    in_virtual_time(|| {
        let (mut ada, page) = served("ada", &["--nick", "ada"]);
        let mut bob = Node::beside(&ada, "bob", &["--nick", "bob"]);
        bob.meets(&ada);
        ada.meets(&bob);
        bob.until_mesh(1);
        let mut page = Client::of_page(&page);
        // In two frames, with a ping between them, which is answered.
        page.frame(0x01, b"{\"cmd\":\"send\",\"text\":\"from the");
        page.frame(0x89, b"there?");
        page.frame(0x80, b" page\",\"id\":1}");
        // Something may be told before it.
        let pong = std::iter::from_fn(|| page.next()).find(|(first, _)| *first == 0x8a);
        assert_eq!(pong, Some((0x8a, b"there?".to_vec())));
        let sent = page.until(|event| event.number("id") == 1.0);
        assert_eq!(bob.hear("from the page").text("messageId"), sent.text("messageId"));
        bob.say("a\n<script>alert(1)</script>\u{2028}\"");
        let heard = page.until(|event| event.text("event") == "message");
        assert_eq!(heard.text("text"), "a\n<script>alert(1)</script>\u{2028}\"");
        page.say("{\"cmd\":\"nick\",\"nick\":\"Ada L.\",\"id\":2}");
        page.until(|event| event.number("id") == 2.0 && event.text("event") == "ok");
        bob.wait("the new name", |event| event.text("nick") == "Ada L.");
        ada.program.close_input();
        page.until(|event| event.text("event") == "stopped");
        assert_eq!(page.closed(), Some(1001));
        assert_eq!(ada.program.ends_within(PATIENCE), Some(0));
    });
}

#[test]
fn nested_brackets_are_bad_json() {
    let (_node, page) = served("node", &[]);
    let mut client = Client::of_page(&page);
    for message in nested() {
        client.say(&message);
        assert_eq!(client.until(|event| event.has("error")).text("error"), "bad_json");
        client.say("{\"cmd\":\"whoami\",\"id\":1}");
        assert_eq!(client.until(|event| event.number("id") == 1.0).text("event"), "ok");
    }
}

#[test]
fn bad_frames_end_their_connection_and_bad_lines_do_not() {
    let (mut node, page) = served("node", &[]);
    let mut client = Client::of_page(&page);
    for (first, payload, part) in [
        (0x81, &b"{\"cmd\":"[..], "is not JSON"),
        (0x81, b"", ""),
        (0x82, b"\x00\x01", "not UTF-8"),
        (0x81, b"{\"cmd\":\"dance\"}", "dance"),
    ] {
        client.frame(first, payload);
        if !part.is_empty() {
            let error = client.until(|event| event.text("event") == "error");
            assert!(error.text("message").contains(part), "{error:?}");
        }
    }
    client.frame(0x88, &1000u16.to_be_bytes());
    assert_eq!(client.closed(), Some(1000), "a goodbye is answered");
    let long = vec![b' '; limits::WEB_MESSAGE_BYTES + 1];
    for (first, payload, code) in [
        (0x81, &b"\xff\xfe"[..], 1007),
        (0x81, &long, 1009),
        // Nothing is going on, a reserved opcode, a reserved bit, and a long ping.
        (0x80, b"x", 1002),
        (0x83, b"x", 1002),
        (0xc1, b"x", 1002),
        (0x89, &long[..126], 1002),
    ] {
        let mut client = Client::of_page(&page);
        client.frame(first, payload);
        assert_eq!(client.closed(), Some(code), "{first:x} {payload:.20?}");
    }
    // Pieces that are too long together; a frame that says that it has 2^62 bytes; one without a mask; no frames.
    let mut client = Client::of_page(&page);
    for piece in long.chunks(limits::WEB_MESSAGE_BYTES / 3) {
        client.frame(if piece.as_ptr() == long.as_ptr() { 0x01 } else { 0x00 }, piece);
    }
    assert_eq!(client.closed(), Some(1009));
    for (bytes, code) in [
        (&b"\x81\xff\x40\0\0\0\0\0\0\0abcd"[..], 1009),
        (b"\x81\x01x", 1002),
        (b"GET / HTTP/1.1\r\n\r\n", 1002),
    ] {
        let mut client = Client::of_page(&page);
        client.0.get_mut().write_all(bytes).expect("it reads");
        assert_eq!(client.closed(), Some(code), "{bytes:?}");
    }
    node.done("whoami", &[]);
}

#[test]
fn clients_above_the_limit_are_refused_until_one_leaves() {
    let (_node, page) = served("node", &[]);
    let mut crowd: Vec<Client> = (0..limits::WEB_CLIENTS).map(|_| Client::of_page(&page)).collect();
    let (at, of_page) = (&page.at, page.own());
    assert_eq!(Client::open(at, &of_page).err().as_deref(), Some("503"));
    assert!(get(at, "/ws", &of_page).starts_with("HTTP/1.1 503 "));
    assert!(get(at, "/", "").starts_with("HTTP/1.1 200 "), "the page can say so");
    crowd[0].say("{\"cmd\":\"rooms\",\"id\":3}");
    crowd[0].until(|event| event.number("id") == 3.0);
    drop(crowd.pop());
    until("a free place", || Client::open(at, &of_page).ok());
}

#[test]
fn a_hanging_browser_blocks_no_other() {
    // A larger history would make up for all.
    let (mut ada, page) = served("ada", &["--keep-bytes", "256K"]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    bob.meets(&ada);
    ada.meets(&bob);
    bob.until_mesh(1);
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_recv_buffer_size(16 * 1024).expect("a small buffer");
    // With the large segments of the loopback interface, the kernel would buffer megabytes at the node's end.
    socket.set_tcp_mss(1460).expect("small segments");
    socket.connect(&page.at.parse::<SocketAddr>().expect("an address").into()).expect("connects");
    let mut lazy = Client::on(socket.into(), &page.at, &page.own()).expect("taken");
    // One that asks and pings without end and reads nothing.
    let mut asker = Client::of_page(&page);
    asker.0.get_mut().set_nonblocking(true).expect("a flag");
    let frames = [&b"\x89\x84\0\0\0\0ping\x81\x8f\0\0\0\0{\"cmd\":\"rooms\"}"[..]; 100].concat();
    while asker.0.get_mut().write(&frames).is_ok() {}
    let text = "x".repeat(limits::TEXT_BYTES);
    let count = effort(2, 8) * limits::WEB_EVENT_BYTES / limits::TEXT_BYTES;
    for _ in 0..count {
        bob.say(&text);
        ada.hear(&text);
    }
    let (mut heard, mut missed) = (0, 0.0);
    while heard as f64 + missed < count as f64 {
        let event = lazy.until(|event| ["message", "lagged"].contains(&event.text("event")));
        match event.text("event") {
            "message" => heard += 1,
            _ => missed += event.number("missed"),
        }
    }
    assert!(missed > 0.0 && heard > 0, "{heard} heard, {missed} missed");
    bob.say("again");
    assert_eq!(lazy.until(|event| event.text("event") == "message").text("text"), "again");
}

#[test]
fn a_client_that_answers_no_ping_is_dropped() {
    in_virtual_time(|| {
        let (_node, page) = served("node", &[]);
        let mut client = Client::of_page(&page);
        client
            .0
            .get_ref()
            .set_read_timeout(Some(limits::WEB_PING + limits::WEB_PONG + PATIENCE))
            .expect("a time-out");
        let begun = std::time::Instant::now();
        assert_eq!(client.next(), Some((0x89, Vec::new())));
        assert_eq!(client.closed(), None, "there is nobody to tell");
        let lasted = begun.elapsed();
        assert!(lasted + Duration::from_secs(1) > limits::WEB_PING + limits::WEB_PONG, "{lasted:?}");
    });
}

#[test]
fn an_address_in_use_is_waited_for_and_an_invalid_one_quoted() {
    let dir = Dir::new();
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("binds");
    let addr = taken.local_addr().expect("bound").to_string();
    let node = Node::start("late", &["--web", &addr]);
    node.program.until_logged(&format!("WARN  warren::app::program::named] --web {addr} does not work yet"));
    drop(taken);
    assert!(get(&page(&node).at, "/", "").starts_with("HTTP/1.1 200 "));
    for command in ["run", "relay"] {
        for word in ["router:8080", "127.0.0.1", ""] {
            let ended = finish(&dir, &[command, "--web", word]);
            assert_eq!(ended.code, Some(2), "{word}: {ended:?}");
            assert!(ended.stderr.contains(&format!("--web '{word}'")), "{ended:?}");
        }
    }
    if cfg!(feature = "metrics") {
        let ended = finish(&dir, &["run", "--web", "127.0.0.1:9464", "--metrics", "127.0.0.1:9464"]);
        assert!(ended.code == Some(2) && ended.stderr.contains("'127.0.0.1:9464'"), "{ended:?}");
    }
    let file = dir.file("warren.conf", "web 127.0.0.1:0\n", 0o600);
    let node = Node::start("node", &["--config", &file]);
    assert!(get(&page(&node).at, "/", "").starts_with("HTTP/1.1 200 "));
}

#[cfg(feature = "transfers")]
#[test]
fn the_page_uploads_files_and_names_no_path() {
    let (mut ada, page) = served("ada", &[]);
    let mut bob = Node::beside(&ada, "bob", &["--accept-files", &format!("from {}", ada.peer)]);
    let mut client = Client::of_page(&page);
    let mut ask = |fields: &str| {
        client.say(&format!(r#"{{"id":"it","peerId":"{}",{fields}}}"#, bob.peer));
        client.until(|event| event.text("id") == "it").text("error").to_owned()
    };
    assert_eq!(ask(r#""cmd":"send_file","path":"/etc/passwd""#), "file");
    for fields in
        [r#""cmd":"attach","path":"/etc/passwd""#, r#""slash":"/attach /etc/passwd""#, r#""cmd":"save""#]
    {
        assert_eq!(ask(fields), "not_owner");
    }
    assert!(ada.done("files", &[]).list("files").is_empty());
    assert_eq!(ask(r#""cmd":"send_copy","name":"/etc/passwd","path":"/etc/passwd","size":2"#), "");
    assert_eq!(ask(r#""cmd":"upload","transfer":1,"bytes":"aGk=""#), "");
    assert_eq!(ask(r#""cmd":"send_copy","name":"shorter than its bytes","size":1"#), "");
    assert_eq!(ask(r#""cmd":"upload","transfer":2,"bytes":"aGk=""#), "file");
    assert_eq!(ask(r#""cmd":"send_copy","name":"more than the disk","size":9000000000000000"#), "file");
    let done = bob.wait("the file", |event| event.text("state") == "done");
    assert_eq!(done.text("name"), "_etc_passwd");
    assert_eq!(std::fs::read(done.text("path")).expect("arrived"), b"hi");
}
