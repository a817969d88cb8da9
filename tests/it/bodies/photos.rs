//! An attached photo does not tell where it was taken.

use std::fs;

use data_encoding::BASE64;

use crate::net::{Json, Node, finish};

const START: &[u8] = b"\xff\xd8";
const LOCATION: &[u8] = b"\xff\xe1\0\x12Exif\0\x0048.13N 11E";
const PIXELS: &[u8] = b"\xff\xda\0\x02pixels\xff\xd9";

/// A raw photo with GPS data.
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
fn a_backup_is_not_attached() {
    let ada = Node::start("ada", &[]);
    let file = ada.dir.file("holiday.jpg", "warren backup 1\nthe key", 0o600);
    let ended = finish(&ada.dir, &["attach", &file]);
    assert!(ended.code == Some(1) && ended.stderr.contains("it is a backup"), "{ended:?}");
}
