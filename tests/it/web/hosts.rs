//! The pages under the names of `--web-host`, and behind a proxy.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use super::{Client, Page, get, served};
use crate::{
    home::exchange,
    net::{Dir, PATIENCE, finish},
};

const PROXY: [&str; 2] = ["--web-host", "https://chat.example"];

/// Whether a client with these header fields may grant rights, or the status of its refusal.
fn may_grant(page: &Page, fields: &str) -> Result<bool, String> {
    let mut client = Client::open(&page.at, &format!("{fields}\r\n{}", page.protocol()))?;
    client.say(r#"{"cmd":"invite","room":"den","role":"member","as":"bob"}"#);
    Ok(client.until(|event| event.text("cmd") == "invite").has("invitation"))
}

#[test]
fn only_allowed_names_get_the_page() {
    let (node, page) = served("ada", &[&PROXY[..], &["--web-host", "Pi.local"]].concat());
    let named = page.at.replace("127.0.0.1", "pi.local");
    node.program.until_logged(&format!("http://{named}/#token={}", page.token));
    for (host, status) in
        [(&*named, 200), ("CHAT.example", 200), ("a.chat.example", 421), ("pi.local.example", 421)]
    {
        let said =
            exchange(&page.at, &format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"));
        assert!(said.starts_with(&format!("HTTP/1.1 {status} ")), "{host}: {said}");
        assert!(said.contains(if status == 200 { " wss://chat.example " } else { "--web-host" }), "{said}");
    }
    assert_eq!(may_grant(&page, &format!("Host: {named}\r\nOrigin: http://{named}")), Ok(false));
    for origin in ["http://chat.example", "https://chat.example:8443", "https://other.example", "null"] {
        assert_eq!(may_grant(&page, &format!("Host: chat.example\r\nOrigin: {origin}")), Err("403".into()));
    }
    assert_eq!(Client::open(&page.at, "Origin: https://chat.example\r\n").err(), Some("401".into()));
    assert!(get(&page.at, "/sites", "").starts_with("HTTP/1.1 404 "), "the names need the token");
}

#[test]
fn nothing_that_a_proxy_can_send_counts_as_loopback() {
    for (options, has_grants) in [(&[][..], false), (&["--web-grants"], true)] {
        let (_node, page) = served("ada", &[&PROXY, options].concat());
        for fields in [
            "Host: chat.example\r\nOrigin: https://chat.example",
            // The proxy has rewritten the Host.
            "Origin: https://chat.example",
            &format!("Origin: http://{}", page.at),
            &format!("Authorization: Bearer {}", page.token),
        ] {
            assert_eq!(may_grant(&page, fields), Ok(has_grants), "{fields}");
        }
    }
}

#[test]
fn a_proxy_that_the_node_does_not_know_of_gives_no_grants_if_it_reveals_itself() {
    let (_node, page) = served("ada", &[]);
    let program = format!("Authorization: Bearer {}", page.token);
    assert_eq!(may_grant(&page, &program), Ok(true));
    assert_eq!(may_grant(&page, &format!("{program}\r\nX-Forwarded-For: 192.0.2.7")), Ok(false));
}

#[test]
fn the_port_takes_peers_only_from_a_page_under_an_allowed_name() {
    for (options, origin, status) in [
        (&PROXY[..], "chat", "101"),
        (&PROXY, "other", "403"),
        (&["--allow-origin", PROXY[1]], "chat", "403"),
    ] {
        let (_node, Page { at, .. }) = served("ada", options);
        let mut stream = TcpStream::connect(&at).expect("connects");
        stream.set_read_timeout(Some(PATIENCE)).expect("a time-out");
        let head = format!(
            "GET / HTTP/1.1\r\nHost: {at}\r\nOrigin: https://{origin}.example\r\nUpgrade: websocket\r\n\
             Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).expect("it reads");
        let (mut client, mut said) = (Client(std::io::BufReader::new(stream)), String::new());
        while !said.ends_with("\r\n\r\n") {
            assert_eq!(client.0.by_ref().take(1).read_to_string(&mut said).expect("an answer"), 1);
        }
        assert_eq!(said.split(' ').nth(1), Some(status), "{said}");
        if status == "101" {
            let hello = b"\x13/multistream/1.0.0\n";
            client.frame(0x82, hello);
            assert_eq!(client.next(), Some((0x82, hello.to_vec())));
        }
    }
}

#[test]
fn a_wrong_name_is_quoted() {
    for (value, part) in
        [("https://pi/chat", "'https://pi/…' is neither"), ("pi.local", "'pi.local' needs --web")]
    {
        let ended = finish(&Dir::new(), &["run", "--check", "--web-host", value]);
        assert!(ended.code == Some(2) && ended.stderr.contains(part), "{ended:?}");
    }
}
