use proptest::prelude::*;
use tinyjson::JsonValue;
use warren_engine::api::Command;

use super::{value::field, *};
use crate::app::frontend::{commands::parse_line, limits};

fn parsed(line: &str) -> (Command, Option<String>) {
    let parsed_command = parse_line(line).unwrap_or_else(|e| panic!("{line}: {}", e.message));
    (parsed_command.command, parsed_command.id)
}

fn bad(line: &str) -> BadLine {
    parse_line(line).err().expect(line)
}

#[test]
fn commands_are_read_with_their_ids() {
    let (command, id) = parsed(r#"{"cmd":"send","room":"lobby","text":"hi","id":7}"#);
    let Command::Send { room: Some(room), content: Content::Text(text) } = command else {
        panic!("{command:?}")
    };
    assert_eq!((room.as_str(), text.as_str(), id.as_deref()), ("lobby", "hi", Some("7")));
    let (command, id) = parsed(r#"{"id":"a\"b","cmd":"peers"}"#);
    assert!(matches!(command, Command::Peers));
    assert_eq!(id.as_deref(), Some(r#""a\"b""#));
}

#[test]
fn an_id_comes_back_as_it_was_written() {
    let large = format!(r#""x":{:?},"y":1e-07"#, [1; 1000]);
    for id in ["-9007199254740993", "1700000000123456789", "1700000000.123", "5.0", "1E+400", "-0", r#""""#] {
        for line in
            [format!(r#"{{"cmd":"peers","id":{id}}}"#), format!(r#"{{{large},"id": {id} ,"cmd":"peers"}}"#)]
        {
            assert_eq!(parsed(&line).1.as_deref(), Some(id));
        }
        assert_eq!(bad(&format!(r#"{{"cmd":"dance","id":{id}}}"#)).id.as_deref(), Some(id));
    }
    assert_eq!(parsed(r#"{"cmd":"peers","id":null}"#).1, None);
    for id in ["true", "[1]", r#"{"id":1}"#] {
        assert_eq!(bad(&format!(r#"{{"cmd":"peers","id":{id}}}"#)).code, "bad_value", "{id}");
    }
}

#[test]
fn a_command_may_have_a_field_named_upgrade() {
    assert!(UpgradeLine::parse(r#"{"cmd":"send","text":"a","upgrade":"fleet"}"#).is_none());
    let line = UpgradeLine::parse(r#"{"upgrade":"fleet"}"#).expect("an upgrade");
    assert!(matches!(line.upgrade(), Ok(Upgrade::Fleet { .. })));
}

#[test]
fn long_words_are_refused_before_they_are_decoded() {
    let long = "z".repeat(limits::LINE_BYTES - 100);
    for line in [
        format!(r#"{{"cmd":"disconnect","peerId":"{long}"}}"#),
        format!(r#"{{"cmd":"connect","addr":"/p2p/{long}"}}"#),
        format!(r#"{{"cmd":"join","room":"{}"}}"#, "\u{7f}".repeat(2000)),
        format!("connect /p2p/{long}"),
    ] {
        let bad = bad(&line);
        assert_eq!(bad.code, "bad_value");
        assert!(bad.message.ends_with("more than 1024 bytes") && bad.message.len() < 300, "{}", bad.message);
    }
}

#[test]
fn errors_stay_short_whatever_tinyjson_quotes() {
    let long = "x".repeat(50_000);
    for line in
        [format!("{{[\"{long}\"]:1}}"), format!("{{\"cmd\":\"{long}\"}}"), format!("{{\"cmd\" {long}"), long]
    {
        let message = bad(&line).message;
        assert!(message.len() < 600, "{} bytes: {message:.600}", message.len());
    }
}

#[test]
fn bare_words_are_commands_too() {
    let (command, _) = parsed("send hello  there");
    assert!(matches!(command, Command::Send { room: None, content } if content.text().0 == "hello  there"));
    assert!(matches!(parsed("connect /ip4/127.0.0.1/tcp/1").0, Command::Connect(_)));
}

#[test]
fn what_is_wrong_is_quoted() {
    for (line, code, part) in [
        ("hello", "bad_json", "hello"),
        ("{", "bad_json", "{"),
        ("[1]", "bad_json", "[1]"),
        (r#"{"cmd":"dance"}"#, "bad_command", "dance"),
        (r#"{"cmd":"send"}"#, "bad_command", "text"),
        (r#"{"cmd":"send","text":5}"#, "bad_value", "5"),
        (r#"{"cmd":"join","room":"a b"}"#, "bad_value", "a b"),
        (r#"{"cmd":"send","bytes":"YQ=="}"#, "bad_command", "subject"),
        (r#"{"cmd":"send","subject":"a/+","text":"a","retain":true}"#, "bad_value", "a/+"),
        (r#"{"cmd":"send","subject":"a/+","bytes":"YQ=="}"#, "bad_value", "a/+"),
        (r#"{"cmd":"send","subject":"a","bytes":"a$"}"#, "bad_value", "a$"),
        (r#"{"cmd":"history","subject":"a#"}"#, "bad_value", "a#"),
        (r#"{"cmd":"connect","addr":"nowhere"}"#, "bad_value", "nowhere"),
    ] {
        let bad = bad(line);
        assert_eq!(bad.code, code, "{line}");
        assert!(bad.message.contains(part), "{line}: {}", bad.message);
    }
    assert_eq!(bad(r#"{"cmd":"dance","id":3}"#).id.as_deref(), Some("3"));
}

#[test]
fn a_line_of_brackets_does_not_use_up_the_stack() {
    let line = format!("{{\"cmd\":{}", "[".repeat(limits::LINE_BYTES - 10));
    assert_eq!(bad(&line).code, "bad_json");
    let text = "[".repeat(1000);
    assert!(
        parse_line(&format!(r#"{{"cmd":"send","text":"{text}"}}"#)).is_ok(),
        "brackets in a string are text"
    );
}

#[test]
fn events_are_one_line_whatever_is_in_them() {
    let event = Event::Message(Message {
        links: None,
        taken_ms: None,
        ids: None,
        room: "lobby".parse().expect("valid"),
        author: None,
        nick: None,
        content: Content::Text("a\n\"b\"\u{0}\u{2028}</script>".into()),
        time_ms: 1_790_000_000_123,
        id: [0xab; 32],
    });
    let line = event_line(&event);
    assert!(!line.contains('\n'));
    let event = value::parse(&line).expect("JSON");
    let text = JsonValue::String("a\n\"b\"\u{0}\u{2028}</script>".into());
    assert_eq!(field(&event, "text"), Some(&text));
    assert_eq!(field(&event, "timeMs"), Some(&JsonValue::Number(1_790_000_000_123.0)));
}

proptest! {
    #[test]
    fn what_is_encoded_is_parsed(text: String, other: String, number in -(1_i64 << 53)..1 << 53) {
        let inner = Object::new().text("other", &other).line();
        let line = Object::event(&text).number("number", number).array("list", [string(&text), inner].into_iter());
        let line = line.line();
        prop_assert!(!line.contains('\n'));
        let value = &value::parse(&line).expect("JSON");
        let text = JsonValue::String(text);
        prop_assert_eq!(field(value, "event"), Some(&text));
        prop_assert_eq!(field(value, "number"), Some(&JsonValue::Number(number as f64)));
        let inner = JsonValue::Object([("other".into(), JsonValue::String(other))].into());
        prop_assert_eq!(field(value, "list"), Some(&JsonValue::Array(vec![text, inner])));
    }

    #[test]
    fn any_line_is_a_command_or_an_error(line in ".{0,300}") {
        let _ = parse_line(&line);
    }

    #[test]
    fn any_object_is_a_command_or_an_error(body in r#"[{}\[\]",:a-z0-9\\ ]{0,200}"#) {
        let _ = parse_line(&format!("{{{body}"));
    }
}

#[test]
fn a_gap_of_unknown_size_says_so() {
    for (count, words) in [(0, "may be missing"), (2, "2 messages from")] {
        let (room, peer) = ("den".parse().expect("a room"), Some(PeerId::random()));
        let gap = read(&event_line(&Event::Gap { room, peer, nick: None, count, is_of_leaf: false }))
            .expect("JSON");
        assert_eq!((gap.has("unknown"), gap.number("count")), (count == 0, Some(count.into())));
        assert!(crate::app::frontend::display::gap(&gap).contains(words));
    }
}
