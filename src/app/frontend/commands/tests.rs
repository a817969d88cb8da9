use proptest::prelude::*;
use warren_engine::api::{FileCommand, MailCommand};
use warren_rooms::EventBus;

use super::*;

fn typed(line: &str) -> Result<Command, String> {
    chat::parse(line, Some("den")).map(|order| order.command).map_err(|bad| bad.message)
}

#[test]
fn no_name_has_two_rows() {
    let json = TABLE.iter().filter(|row| !row.is_variant).map(|row| row.name).collect();
    let shell = TABLE.iter().map(|row| row.shell_name).collect();
    let chat = TABLE.iter().flat_map(|row| row.chat_names.split(' ')).collect();
    for mut names in [json, shell, chat] as [Vec<&str>; 3] {
        names.retain(|name| !name.is_empty());
        assert!(names.len() > 20);
        assert!(names.iter().enumerate().all(|(at, name)| !names[..at].contains(name)), "{names:?}");
    }
    assert!(TABLE.iter().all(|row| named(row.name).is_ok()));
}

#[test]
fn the_docs_have_each_command() {
    let commands = include_str!("../../../../docs/reference/json.md");
    let names: String = commands.lines().filter_map(|line| line.split('|').nth(1)).collect();
    for row in TABLE {
        assert!(
            names.contains(&format!("`{}`", row.name)),
            "docs/reference/json.md has no row for '{}'",
            row.name
        );
    }
}

/// The pages read some commands themselves, since one of them has no node to ask.
#[test]
#[cfg(feature = "default")]
fn browsers_spell_their_commands_as_the_table_does() {
    for (source, start) in [
        (include_str!("../web/page/commands.js"), "  known: {\n"),
        (include_str!("../web/page/slash.js"), "(commands.known, {\n"),
    ] {
        let (_, list) = source.split_once(start).expect("the commands");
        let lines = list.lines().map(str::trim).take_while(|line| !line.starts_with('}'));
        let names = Vec::from_iter(lines.filter_map(|line| Some(line.split_once(':')?.0.trim_matches('"'))));
        assert!(names.len() >= 5, "{names:?}");
        for name in names {
            assert!(TABLE.iter().any(|row| row.chat_names == name), "/{name}");
        }
    }
}

#[test]
fn a_chat_means_its_current_room_unless_it_names_another() {
    for (line, wanted) in [
        ("leave", "den"),
        ("leave  attic ", "attic"),
        ("history", "den"),
        ("invite", "den"),
        ("private attic", "attic"),
        ("revoke now", "den"),
        ("remove bob", "den"),
        ("me waves", "den"),
    ] {
        let room = match typed(line).expect(line) {
            Command::Leave(room) => Some(room),
            Command::History { room, .. }
            | Command::Invite { room, .. }
            | Command::Revoke { room, .. }
            | Command::Remove { room, .. }
            | Command::Send { room, .. } => room,
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(room.as_ref().map(Room::as_str), Some(wanted), "{line}");
    }
    for line in ["join", "private", "mute", "me"] {
        assert!(typed(line).expect_err(line).starts_with(&format!("/{line} needs a word more: /{line} ")));
    }
}

#[test]
fn history_accepts_its_options_in_every_build() {
    let command = typed("history --count 7 attic").expect("valid");
    assert!(
        matches!(command, Command::History { room: Some(room), limit: 7, .. } if room.as_str() == "attic")
    );
}

#[test]
#[cfg(all(feature = "mail", feature = "transfers"))]
fn the_last_operand_is_the_rest_of_the_line() {
    let command = typed("msg bob  two \"words\"\nand a line").expect("valid");
    assert!(
        matches!(command, Command::Mail(MailCommand::Send(_, text)) if text == " two \"words\"\nand a line")
    );
    let command = typed("send bob  '/tmp/a b'").expect("valid");
    assert!(matches!(command, Command::File(FileCommand::Send { path, .. }, _) if path == "/tmp/a b"));
    assert!(matches!(typed("accept 3"), Ok(Command::File(FileCommand::Accept(3), _))));
    assert_eq!(typed("accept -3").expect_err("no number"), "'-3' is not a whole number");
    assert_eq!(typed("msg bob").expect_err("no text"), "/msg needs a word more: /msg PEER TEXT");
}

#[test]
fn a_program_passes_a_typed_command_on() {
    let parsed = parse_line(r#"{"slash":"/leave","room":"den","id":4}"#).expect("valid");
    assert!(matches!(&parsed.command, Command::Leave(room) if room.as_str() == "den"));
    assert_eq!((parsed.name, parsed.id.as_deref()), ("leave", Some("4")));
    let (node, _inbox) = Handle::new(EventBus::default());
    assert_eq!(parsed.typed.expect("it was typed").in_chat(Answer::Done, &node, false), "you left den");
    let bad = parse_line(r#"{"slash":"/dance","id":5}"#).err().expect("no command");
    assert_eq!((bad.code, bad.id.as_deref()), ("bad_command", Some("5")));
    let own = parse_line(r#"{"cmd":"peers","slash":"/quit"}"#).expect("valid");
    assert!(matches!(own.command, Command::Peers) && own.typed.is_none());
}

#[test]
fn the_help_has_each_command_that_tab_completes() {
    for is_terminal in [false, true] {
        let view = View {
            command_fields: &JsonValue::Null,
            answer: &JsonValue::Null,
            is_terminal,
            is_private: None,
        };
        let help = table::help(&view).join("\n");
        assert!(chat::names().iter().all(|name| help.contains(name.as_str())), "{help}");
        assert!(help.contains("/leave [ROOM] "), "{help}");
    }
}

proptest! {
    #[test]
    fn any_words_behind_a_command_are_taken_or_refused(at in 0..TABLE.len(), rest in "(?s).{0,40}") {
        if let Err(why) = typed(&format!("{} {rest}", TABLE[at].chat_names)) {
            prop_assert!(!why.contains("the field"), "{}", why);
        }
    }
}
