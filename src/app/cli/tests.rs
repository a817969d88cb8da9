use warren_model::features;

use super::*;

/// Parses one line of a configuration file.
fn parse_line(mode: Mode, line: &str) -> Result<NodeOptions, String> {
    let mut values = Values::new();
    Line::new(line).add(mode, &mut values, &|_| Ok(()))?;
    Ok(NodeOptions::given(mode, &values))
}

#[test]
fn a_line_of_a_file_may_have_quotes_and_a_comment() {
    let run = |line: &str| parse_line(Mode::Run, line).expect(line);
    for (line, room) in [
        ("room #rust", "#rust"),
        ("room den # the family", "den"),
        ("room = den", "den"),
        ("room=den", "den"),
        ("room 'den' # x", "den"),
        ("room warren:den#KEY", "warren:den#KEY"),
    ] {
        assert_eq!(run(line).room, [room], "{line}");
    }
    assert_eq!(run("nick \"Ada # L.\"").nick.as_deref(), Some("Ada # L."));
    assert!(run("no-stdin # as a service").no_stdin);
    assert!(parse_line(Mode::Run, "identity # nothing").is_err());
    assert!(parse_line(Mode::Run, "room = # nothing").is_err());
}

#[test]
fn a_text_that_begins_like_a_comment_needs_quotes() {
    for line in ["publish # Rules of the house", "nick # 1", "room #"] {
        assert!(parse_line(Mode::Run, line).is_err_and(|why| why.contains("in quotes")), "{line}");
    }
    let run = |line: &str| parse_line(Mode::Run, line).expect(line);
    assert_eq!(run("publish '# Rules of the house'").publish, ["# Rules of the house"]);
    assert_eq!(run("room #rust # of IRC").room, ["#rust"]);
}

#[test]
fn later_options_replace_values_and_extend_lists() {
    let parse = |line: &str| {
        let given = node_grammar(Mode::Run).parse(&line.split(' ').collect::<Vec<_>>()).expect(line);
        NodeOptions::given(Mode::Run, &given.own)
    };
    let file = parse("--room a --nick ada --keep 1h --json -v -v");
    let mut all = file.clone();
    all.merge(&parse("-c help --nick -h -v --disable-udp --"));
    assert_eq!(all.room, ["a", "help"]);
    assert_eq!(
        (all.nick.as_deref(), all.keep.as_deref(), all.json, all.verbose),
        (Some("-h"), Some("1h"), true, 2)
    );
    assert_eq!(all.differences(&file, Needs::Reload), ["room", "nick"]);
    assert_eq!(all.differences(&file, Needs::Start), ["disable-udp"]);
}

#[test]
fn the_help_of_a_node_fits_a_terminal_and_has_only_its_own_sections() {
    for mode in [Mode::Run, Mode::Relay] {
        let Err(Exit::Help(help)) = node_grammar(mode).parse(&["--help-all"]) else { panic!("no help") };
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
        assert_eq!(help.contains("Limits of the relay:"), mode == Mode::Relay);
        assert!(!help.contains("--secret-key-seed"));
    }
}

#[test]
fn the_help_of_a_command_that_may_run_a_node_says_how_to_find_peers() {
    for grammar in [Publish::GRAMMAR, Subscribe::GRAMMAR, Forward::GRAMMAR, Ssh::GRAMMAR, Ask::GRAMMAR] {
        let help = help::text(grammar.name, &grammar, true);
        let (control, mainline) = (features::CONTROL.is_built, features::MAINLINE.is_built);
        assert_eq!(help.contains("--bootstrap"), control, "{help}");
        for option in ["--mainline ", "--mainline-node"] {
            assert_eq!(help.contains(option), control && mainline, "{help}");
        }
    }
}
