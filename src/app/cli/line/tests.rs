use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

/// The arguments that lines stand for, and the doubtful values. A room has no blank, as in the real check.
fn read(text: &str) -> Result<(String, Vec<String>), String> {
    let check = |options: NodeOptions| match options.room.iter().find(|room| room.contains(' ')) {
        Some(room) => Err(format!("'{room}' has a blank")),
        None => Ok(()),
    };
    let (mut values, mut doubts) = (Values::new(), Vec::new());
    for line in text.lines() {
        doubts.extend(Line::new(line).add(Mode::Run, &mut values, &check)?.map(String::from));
    }
    let words: Vec<String> =
        values.iter().map(|(at, value)| format!("{}={value}", TABLE[*at].name())).collect();
    Ok((words.join("|"), doubts))
}

#[test]
fn other_formats_give_the_clean_result() {
    for (text, arguments) in [
        ("Nick : Ada L.", "nick=Ada L."),
        ("web :8080", "web=:8080"),
        ("room attic #upstairs", "room=attic"),
        ("room bedroom #upstairs", "room=bedroom"),
        ("operator room #ops #all", "operator=room #ops"),
        ("mqtt-room attic #sensors", "mqtt-room=attic"),
        ("no-mdns\nNO_MDNS = False\nno-stdin: on", "no-stdin="),
        ("mdns off\nremember = no\njson #for bots", "no-mdns=|no-remember=|json="),
        ("no-mdns\nmdns = yes", ""),
        ("verbose\nverbose = 2", "verbose=|verbose=|verbose="),
        ("nick \"Ada #1\"\npublish a, b #c;", "nick=Ada #1|publish=a, b #c;"),
        ("operator room #ops", "operator=room #ops"),
    ] {
        assert_eq!(read(text), Ok((arguments.into(), Vec::new())), "{text}");
    }
}

#[test]
fn a_value_that_is_valid_as_it_stands_keeps_its_meaning_and_is_doubted() {
    for (name, value) in
        [("nick", "Ada #1"), ("room", "a,b"), ("room", "[\"a\"]"), ("room", "a;"), ("history", "/h ; old")]
    {
        assert_eq!(read(&format!("{name} {value}")), Ok((format!("{name}={value}"), vec![value.into()])));
    }
}

#[test]
fn what_has_no_clear_meaning_is_refused_with_its_cause() {
    for (line, cause) in [
        ("[mqtt]", "section"),
        ("- room: den", "'-' begins a section or a list; write lines as 'room den'"),
        ("* den", "a list"),
        ("json = perhaps", "'perhaps' is neither yes nor no"),
        ("room attic cellar", "repeat the line"),
        ("room \"attic, cellar\"", "has a blank"),
        ("room attic, cellar", "repeat the line"),
        ("room = [\"attic\", 'cellar'] # both", "repeat the line"),
        ("room = attic ; upstairs", "a comment begins with ' # '"),
        ("room:", "has no value"),
        ("nik: ada", "did you mean '--nick'"),
    ] {
        assert!(read(line).is_err_and(|why| why.contains(cause)), "{line}: {:?}", read(line));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_line_reads_the_same_in_each_spelling(
        name in "(--)?(state-dir|State-Dir|STATE_DIR|state_dir)",
        sign in " |\t|\u{a0}|=| = |:|: | : ",
        value in "[a-zä/][a-z#=: ]{0,6}[a-z]".prop_filter("no comment", |value| !value.contains(" #")),
        quote in "|\"|'",
        comment in "| # a \"note\"|\t#",
    ) {
        let line = format!("{name}{sign}{quote}{value}{quote}{comment}");
        prop_assert_eq!(read(&line), Ok((format!("state-dir={value}"), Vec::new())));
    }
}
