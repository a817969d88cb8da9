//! An attached photo or video does not tell where it was taken.

mod corpus;
mod oracle;

use std::{fs, net::TcpStream};

use data_encoding::BASE64;
use warren_lab::mqtt::Client;

use crate::net::{Json, Node, finish, free_port, until};

const START: &[u8] = b"\xff\xd8";
const LOCATION: &[u8] = b"\xff\xe1\0\x12Exif\0\x0048.13N 11E";
const PIXELS: &[u8] = b"\xff\xda\0\x02pixels\xff\xd9";

/// The beginning of a raw photo with GPS data.
const RAW: &[u8] = b"II*\0\x08\0\0\0\x01\0\x25\x88\x04\0\x01\0\0\0\x1a\0\0\0\0\0\0\x0048.13N 11E";

fn upload(node: &mut Node, name: &str, bytes: &[u8], fields: &str) -> Json {
    let size = bytes.len();
    node.program.write(format!(r#"{{"cmd":"send_large","name":"{name}","size":{size},{fields}}}"#) + "\n");
    node.wait("the answer", |event| event.text("cmd") == "send_large");
    node.ask("append", &[("bytes", &BASE64.encode(bytes))])
}

/// Waits for an attachment, and returns its bytes.
fn received(node: &mut Node, name: &str) -> Vec<u8> {
    node.wait(name, |event| event.text("event") == "large" && event.text("name") == name);
    let dir = node.dir.path("");
    fs::read(node.done("save", &[("name", name), ("path", &dir)]).text("path")).expect("a file")
}

#[test]
fn every_way_of_attaching_removes_the_location() {
    let mut ada = Node::start("ada", &[]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    ada.meets(&bob);
    let photo = [START, LOCATION, PIXELS].concat();
    let [json, shell, chat] =
        ["json.jpg", "shell.jpg", "chat.jpg"].map(|name| ada.dir.file(name, &photo, 0o600));
    ada.done("attach", &[("path", &json)]);
    assert_eq!(finish(&ada.dir, &["attach", &shell]).code, Some(0));
    ada.program.write(format!(r#"{{"slash":"/attach {chat}"}}"#) + "\n");
    assert_eq!(upload(&mut ada, "parts.jpg", &photo, r#""subject":"attachment""#).text("event"), "ok");
    for name in ["json.jpg", "shell.jpg", "chat.jpg", "parts.jpg"] {
        assert_eq!(received(&mut bob, name), [START, PIXELS].concat(), "{name}");
    }
    assert_eq!(fs::read(json).expect("the original"), photo);
}

#[test]
fn a_photo_that_cannot_be_cleaned_is_sent_only_on_request() {
    let mut ada = Node::start("ada", &[]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    ada.meets(&bob);
    let file = ada.dir.file("shell.dng", RAW, 0o600);
    let ended = finish(&ada.dir, &["attach", &file]);
    assert!(ended.code == Some(1) && ended.stderr.contains("--original"), "{ended:?}");
    assert_eq!(upload(&mut ada, "parts.dng", RAW, r#""subject":"attachment""#).text("error"), "file");
    assert_eq!(finish(&ada.dir, &["attach", "--original", &file]).code, Some(0));
    upload(&mut ada, "parts.dng", RAW, r#""subject":"attachment","original":true"#);
    for name in ["shell.dng", "parts.dng"] {
        assert_eq!(received(&mut bob, name), RAW, "{name}");
    }
}

#[test]
fn a_file_of_no_known_format_is_judged_by_its_name_and_its_media_type() {
    const UNKNOWN: &[u8] = b"\x07\0 48.13N 11E";
    let mut ada = Node::start("ada", &[]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    ada.meets(&bob);
    let refusal = ada.ask("attach", &[("path", &ada.dir.file("camera.BRAW", UNKNOWN, 0o600))]);
    assert!(refusal.text("message").contains("--original"), "{refusal:?}");
    let labels = r#""subject":"attachment","mediaType":"video/x-new""#;
    assert_eq!(upload(&mut ada, "camera", UNKNOWN, labels).text("error"), "file");
    for (name, bytes) in [("firmware.bin", UNKNOWN), ("script.ts", b"let place = 48.13;")] {
        ada.done("attach", &[("path", &ada.dir.file(name, bytes, 0o600))]);
        assert_eq!(received(&mut bob, name), bytes, "{name}");
    }
}

#[test]
fn programs_attach_without_the_location_and_publish_other_subjects_unchanged() {
    let photo = |location: &[u8]| [START, location, b"\xff\xda\0\x02", &[7; 40_000], b"\xff\xd9"].concat();
    let addr = format!("127.0.0.1:{}", free_port());
    let mut ada = Node::start("ada", &["--mqtt", &addr, "--mqtt-room", "lobby", "--mqtt-public"]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    ada.meets(&bob);
    let bob_addr = bob.addr.clone();
    let mut assert_arrives = |subject: &str, location: &[u8]| {
        let event =
            bob.wait(subject, |event| event.text("event") == "large" && event.text("subject") == subject);
        let expected = photo(location);
        let mut bytes = Vec::new();
        while bytes.len() < event.number("size") as usize {
            let (reference, offset) = (event.text("reference"), bytes.len());
            let read =
                format!(r#"{{"cmd":"read","room":"lobby","reference":"{reference}","offset":{offset}}}"#);
            bob.program.write(read + "\n");
            let part = bob.wait("a part", |event| event.text("cmd") == "read");
            bytes.extend(BASE64.decode(part.text("bytes").as_bytes()).expect("base64"));
        }
        assert!(bytes == expected, "{subject}: {} bytes", bytes.len());
    };
    let subjects = [("attachment", &[][..]), ("camera", LOCATION)];

    let socket = until("the server", || TcpStream::connect(&addr).ok());
    let mut camera = Client::connect(socket, None).expect("a session");
    for (subject, location) in subjects {
        camera.publish(0, subject, &photo(LOCATION)).expect("a receipt");
        assert_arrives(subject, location);
    }

    let builder = warren::Warren::builder().loopback().bootstrap(&bob_addr);
    let program = smol::block_on(builder.spawn()).expect("a node");
    let lobby = smol::block_on(program.join("lobby")).expect("a room");
    for (subject, location) in subjects {
        smol::block_on(lobby.publish(subject, photo(LOCATION))).expect("published");
        assert_arrives(subject, location);
    }
    let refusal = smol::block_on(lobby.publish("attachment", [RAW, &[0; 40_000]].concat()));
    assert!(refusal.is_err_and(|error| error.to_string().contains("send-file")));
}

#[test]
fn a_backup_is_not_attached() {
    let ada = Node::start("ada", &[]);
    let file = ada.dir.file("holiday.jpg", "warren backup 1\nthe key", 0o600);
    let ended = finish(&ada.dir, &["attach", &file]);
    assert!(ended.code == Some(1) && ended.stderr.contains("it is a backup"), "{ended:?}");
}
