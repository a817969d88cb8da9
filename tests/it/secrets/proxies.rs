//! The logins that pass through the node's proxy and its broker, and the one for the proxy that the node uses.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::Arc,
    thread,
};

use data_encoding::BASE64;
use fastrand::Rng;

use super::{Planted, talkative};
use crate::{
    home::{RUN, exchange},
    net::{Dir, Node, PATIENCE, free_port, until},
};

/// Starts a web server that answers each request with the request's head.
fn mirror() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("binds");
    let port = listener.local_addr().expect("bound").port();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("|");
            // The client may have left.
            let _ = write!(stream, "HTTP/1.0 200 OK\r\n\r\n{head}");
        }
    });
    port
}

/// Sends bytes, and returns the answer once the other end has closed the connection.
fn send(addr: &str, bytes: &[u8]) -> Vec<u8> {
    let mut stream = until("the port", || TcpStream::connect(addr).ok());
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream.write_all(bytes).expect("it reads");
    let mut answer = Vec::new();
    // A server that leaves bytes unread resets the connection.
    let _ = stream.shutdown(Shutdown::Write).and_then(|()| stream.read_to_end(&mut answer));
    answer
}

#[test]
fn a_url_with_a_login_passes_the_proxy_and_no_request_is_logged() {
    let port = mirror();
    let proxy = format!("127.0.0.1:{}", free_port());
    let mut router = talkative("router", &[]);
    let mut laptop =
        talkative("laptop", &["--bootstrap", &router.addr, "--socks", &format!("{proxy} {}", router.peer)]);
    laptop.event_of("peer_connected", &router.peer);
    router.done("allow", &[("peer", &laptop.peer), ("rights", &port.to_string())]);
    let password = Planted::password(&mut Rng::with_seed(1));
    let secret = password.input.as_str();
    let login = BASE64.encode(format!("ada:{secret}").as_bytes());
    let headers = format!("Proxy-Authorization: Basic {login}\r\nAuthorization: Basic {login}\r\n");

    let url = format!("http://ada:{secret}@127.0.0.1:{port}/{secret}?key={secret}");
    let response = exchange(&proxy, &format!("GET {url} HTTP/1.1\r\n{headers}\r\n"));
    let head =
        format!("GET /{secret}?key={secret} HTTP/1.1|Host: 127.0.0.1:{port}|Authorization: Basic {login}|");
    assert!(response.starts_with("HTTP/1.0 200") && response.contains(&head), "{response}");

    let denied = free_port();
    for form in [
        format!("GET http://ada:*@127.0.0.1:{denied}/*?key=*"),
        format!("CONNECT ada:*@127.0.0.1:{denied}"),
        "GET http://ada:*/*@nas:81/".into(),
        "GET http://ada:*%40nas:81/".into(),
        "GET http://nas;*:81".into(),
        "GET ftp://ada:*@nas/".into(),
    ] {
        let response = exchange(&proxy, &format!("{} HTTP/1.1\r\n{headers}\r\n", form.replace('*', secret)));
        assert!(response.starts_with("HTTP/1.0 4"), "{response}");
        password.assert_absent(&response);
    }
    // A slash in a password turns its beginning into a port. The router denies the first name, and refuses the domain of
    // the second.
    for user in ["ada", "ada.lovelace"] {
        let response = exchange(&proxy, &format!("GET http://{user}:4711/x@nas/ HTTP/1.1\r\n\r\n"));
        router.program.until_logged(&format!("was refused {user}:"));
        let output = response + &laptop.program.log() + &router.program.log();
        assert!(!output.contains(&format!("{user}:4711")), "{output}");
    }
    let counted = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    let socks_login = [vec![1], counted("ada"), counted(secret)].concat();
    send(&proxy, &[&[5, 1, 2][..], &socks_login].concat());
    send(&proxy, &[&[5, 2, 0, 2][..], &socks_login].concat());
    send(&proxy, &[&[5, 1, 0, 5, 1, 0, 3][..], &counted(&format!("{secret}@nas")), &[0, 80]].concat());
    laptop.done("status", &[]);
    password.assert_absent(&(laptop.program.log() + &router.program.log()));
}

#[test]
fn a_wrong_https_proxy_is_reported_by_the_name_of_its_variable() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("binds");
    // The node tries the proxy for any name but `localhost` itself.
    let bootstrap = format!(
        "/dns4/relay.localhost/tcp/{}/p2p/{}",
        silent.local_addr().expect("bound").port(),
        libp2p::PeerId::random()
    );
    let password = Planted::password(&mut Rng::with_seed(1));
    let closed = format!("http://ada:*@127.0.0.1:{}", free_port());
    let nodes = [
        "ada:*://gate",
        "http://ada:x@*:y",
        "http://*:x/",
        "gate:3128:ada:*",
        "socks5://ada:*@gate",
        &closed,
    ]
    .map(|form| {
        let url = form.replace('*', &password.input);
        let variables = [("https_proxy", url.as_str()), ("no_proxy", "none.invalid"), ("RUST_LOG", "trace")];
        let words = [&RUN[..], &["--tcp-only", "--bootstrap", &bootstrap]].concat();
        Node::start_with(Arc::new(Dir::new()), "ada", &words, &variables)
    });
    for mut node in nodes {
        node.program.until_logged("$https_proxy ");
        let log = node.program.log();
        password.assert_absent(&format!("{log}{:?}", node.done("status", &[])));
    }
}

#[test]
fn no_damaged_connect_puts_its_password_into_the_log() {
    let broker = format!("127.0.0.1:{}", free_port());
    let node = talkative("ada", &["--mqtt", &broker, "--mqtt-room", "den", "--mqtt-public"]);
    let mut rng = Rng::with_seed(1);
    let password = Planted::password(&mut rng);
    let text = |text: &str| [&[0, text.len() as u8], text.as_bytes()].concat();
    let body = [text("MQTT"), vec![4, 0xc2, 0, 0], text("lamp"), text("ada"), text(&password.input)].concat();
    let connect = [vec![0x10, body.len() as u8], body].concat();
    until("the broker", || (send(&broker, &connect) == [0x20, 2, 0, 0]).then_some(()));
    for at in 0..connect.len() {
        for byte in [0, connect[at].wrapping_add(5), rng.u8(..)] {
            let mut damaged = connect.clone();
            damaged[at] = byte;
            send(&broker, &damaged);
        }
    }
    node.program.until_logged("MQTT: client");
    password.assert_absent(&node.program.log());
}
