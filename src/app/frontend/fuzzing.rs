//! Fuzz targets for the text input of the frontends: chat lines, JSON lines, escaped messages and cursor
//! files.
//!
//! The functions come in pairs, which `app/fuzzing.rs` lists. The first parses an input, asserts its
//! invariants, and returns whether the input was accepted. The second, named in the plural, returns valid
//! inputs as seeds.

use tinyjson::JsonValue;
use warren_base::files::os_text;
use warren_engine::api::Command;
use warren_model::{Collector, redaction::hide_secrets};
use warren_net::internal::fuzzing::{parsed, round_trip, texts, with_file};

use super::{
    commands,
    ctl::{cursor_file::CursorFile, escape, forward::take_jump},
    json::{self, Reading, UpgradeLine},
    limits::JSON_DEPTH,
    terminal::parse::{self, ParsedLine},
};

/// An invitation to a private room that does not exist.
pub(crate) const INVITATION: &str = "warren:family?p&a=BH8AAAEGEAWlAycAJQgCEiEDPF04j2LHo0dyT8dxwR8xB1opkJkNIiZTqYLp0wlzmII\
    #AWswMqZ6qz3oAv0bZCI0a8Yy6ldvvgmATk4lM2kIOMCFqSADMlwY5enfIoRrWUY_tBWFvxG_";

/// Reads the input as the words of `warren ssh`. Returns whether they name a jump host.
pub(crate) fn ssh_options(input: &[u8]) -> bool {
    let given: Vec<String> = String::from_utf8_lossy(input).split(' ').map(String::from).collect();
    let mut words = given.clone();
    let (_, jump) = take_jump(&mut words, 0);
    assert_eq!(jump.is_none(), words == given);
    jump.is_some()
}

pub(crate) fn ssh_lines() -> Vec<Vec<u8>> {
    texts(&["-J router ada@nas.lan", "-p 22 -vJrouter nas ls -J"])
}

/// Parses chat lines, once as typed and once as piped. Asserts that each refused line gets a reason.
pub(crate) fn chat(input: &[u8]) -> bool {
    let room = parsed("den");
    let mut has_command = false;
    for is_typed in [true, false] {
        let mut collector = Collector::default();
        for line in String::from_utf8_lossy(input).split('\r') {
            let invitation = parse::invitation(line, Some(&room), is_typed, &mut collector);
            match invitation.unwrap_or_else(|| parse::parse(line, Some(&room), is_typed)) {
                ParsedLine::UserCommand(_) => has_command = true,
                ParsedLine::Bad(why) => assert!(!why.is_empty()),
                ParsedLine::Nothing => {}
            }
        }
    }
    has_command
}

pub(crate) fn chats() -> Vec<Vec<u8>> {
    texts(&[
        "hello\nworld\r//help\r/me waves\r/msg bob hi\r/history --count 5",
        "/reply ^pizza Yes\r/edit ^3fa9c1 No\r/delete\r/search key mat\r/unsend",
        "/invite --as ada/phone\r/rename PEER bob\r/pair --allow 22 --name pi\r/send bob 'a b'",
        INVITATION,
        &format!("> {}\n> {}", &INVITATION[..70], &INVITATION[70..]),
    ])
}

/// Parses a line of the control socket as an answer, as an upgrade request and as a command. Asserts that the
/// fast parser for flat objects agrees with tinyjson.
pub(crate) fn json_line(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    if let Some(ours) = json::read(&text) {
        assert_eq!(text.parse::<JsonValue>().ok(), Some(ours));
    }
    // Any text must survive the encoding as a JSON string, which events and exports use.
    let written = json::read(&format!("{{\"text\":{}}}", json::value::string(&text)));
    assert_eq!(written.as_ref().map(|object| object.text("text")), Some(&*text));
    let is_upgrade = round_trip(input, &|line| {
        let upgrade = UpgradeLine::parse(str::from_utf8(line).ok()?)?.upgrade().ok()?;
        Some(upgrade.object().line().into())
    });
    let bad = match commands::parse_line(&text) {
        Ok(parsed) => {
            check_command(text.trim(), &parsed.command);
            return true;
        }
        Err(bad) => bad,
    };
    // A refusal is JSON, too.
    let refusal = json::read(&json::error(bad.name, bad.id.as_deref(), bad.code, &bad.message));
    let message = hide_secrets(&bad.message);
    assert_eq!(refusal.as_ref().map(|object| object.text("message")), Some(message.as_str()));
    is_upgrade
}

/// Asserts that an accepted line is within the bound on nesting, and means the same command once a client has
/// written its fields again, as `warren history` does for each page.
fn check_command(line: &str, command: &Command) {
    if !line.starts_with('{') {
        return;
    }
    assert!(depth(line) <= JSON_DEPTH, "{} deep", depth(line));
    let fields = json::read(line);
    assert!(fields.is_some(), "a command is an object");
    // A number too large for an `f64` cannot be written.
    let Some(Ok(written)) = fields.map(|fields| fields.stringify()) else { return };
    let again = commands::parse_line(&written).ok().map(|parsed| format!("{:?}", parsed.command));
    assert_eq!(again, Some(format!("{command:?}")), "as {written}");
}

/// Returns how deeply the brackets of a valid JSON text are nested. It shares no code with the parser's check.
fn depth(json: &str) -> usize {
    let json = json.replace(r"\\", "").replace("\\\"", "");
    let mut depth = 0;
    let mut deepest = 0;
    for outside_strings in json.split('"').step_by(2).flat_map(str::chars) {
        match outside_strings {
            '[' | '{' => depth += 1,
            ']' | '}' => depth -= 1,
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

pub(crate) fn json_lines() -> Vec<Vec<u8>> {
    texts(&[
        r#"{"cmd":"send","text":"a\n\u00e9","outbox":true,"replyTimeMs":5,"id":1}"#,
        r#"{"cmd":"search","words":"key mat","limit":5,"before":1e3}"#,
        r#"{"cmd":"edit","match":"key","text":"new","own":[{},null]}"#,
        r#"{"cmd":"rooms","own":[[[[[[[[[[[[[[["]\"["]]]]]]]]]]]]]]]}"#,
        r#"{"cmd":"rename","peerId":"PEER","name":"ada/phone"}"#,
        r#"{"slash":"/mute bob","room":"den"}"#,
        r#"{"upgrade":"resolve","peer":"pi"}"#,
    ])
}

/// Asserts that `--escape` turns any bytes into one line and restores them. Then decodes the input as such a
/// line.
pub(crate) fn escaped(input: &[u8]) -> bool {
    let mut line = Vec::new();
    let mut bytes = Vec::new();
    escape::write(input, &mut line);
    assert!(escape::read(&line, &mut bytes).is_some() && bytes == input);
    escape::flatten(&String::from_utf8_lossy(input), &mut line);
    assert!(!line.iter().any(|byte| b"\n\r\x1b".contains(byte)));
    escape::read(input, &mut bytes).is_some()
}

pub(crate) fn escapes() -> Vec<Vec<u8>> {
    texts(&[r"grüße\n\t\\\xff", r"\c"])
}

/// Opens the input as the file of `warren sub --cursor`.
pub(crate) fn cursor_file(input: &[u8]) -> bool {
    with_file("cursor", input, |dir| {
        CursorFile::open(os_text::encode(dir.join("cursor")), &parsed("den")).is_ok()
    })
}

pub(crate) fn cursor_files() -> Vec<Vec<u8>> {
    texts(&["warren cursor 1 den\n7\n4.9.1.1f\n4.9.1.2"])
}
