use super::*;

fn usage(line: &str) -> String {
    let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
    match parse(&args) {
        Err(Exit::Usage(message)) => message,
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn a_mistyped_word_gets_the_nearest_right_one() {
    for (line, meant) in [
        ("run --rom den", "'--room'"),
        ("relay --max-reservation 3", "'--max-reservations'"),
        ("rnu", "'run'"),
    ] {
        assert!(usage(line).contains(meant), "{}", usage(line));
    }
    assert!(!usage("run --zzzzzz").contains("did you mean"));
}

#[test]
fn options_of_the_forerunners_and_their_places_work() {
    let args = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    match parse(&args("peer -l /ip4/127.0.0.1/tcp/1 -b x -r y -c den")).map(|warren| warren.command) {
        Ok(Some(Subcommand::Run(run))) => {
            assert_eq!(
                (&run.bootstrap[0], &run.relay[0], &run.room[0]),
                (&"x".into(), &"y".into(), &"den".into())
            );
        }
        other => panic!("{other:?}"),
    }
    match parse(&args("ctl status --json")).map(|warren| warren.command) {
        Ok(Some(Subcommand::Ctl(ctl))) => assert!(ctl.0.json),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_line_of_a_file_may_have_quotes_and_a_comment() {
    let run = |line: &str| parse_line::<Run>(line).expect(line);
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
    assert!(parse_line::<Run>("room # nothing").is_err());
}
