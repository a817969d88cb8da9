use super::*;

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

fn parse(line: &str) -> Result<Given, Exit> {
    WARREN.parse(&cli::split(&words(line)).iter().map(String::as_str).collect::<Vec<_>>())
}

fn given(line: &str) -> Given {
    parse(line).unwrap_or_else(|exit| panic!("{line}: {exit:?}"))
}

fn usage(line: &str) -> String {
    let Err(Exit::Usage(message)) = parse(line) else { panic!("{line} is not refused") };
    message
}

fn help(line: &str) -> String {
    let Err(Exit::Help(text)) = parse(line) else { panic!("{line} gives no help") };
    text
}

/// Each grammar with the words that lead to it.
fn all(path: &str, grammar: Grammar) -> Vec<(String, Grammar)> {
    let below =
        (grammar.commands)().into_iter().flat_map(|below| all(&format!("{path} {}", below.name), below));
    [(path.to_owned(), grammar)].into_iter().chain(below).collect()
}

#[test]
fn an_error_names_the_word_the_nearest_valid_one_and_the_help() {
    for (line, part) in [
        ("run --rom den", "'--room'"),
        ("relay --max-reservation 3", "'--max-reservations'"),
        ("rnu", "'run'"),
        ("ctl stats", "'status'"),
        ("status --jsn", "did you mean '--json'?; see 'warren status --help'"),
        ("ssh -p 22 --contrl c pi", "'--control'"),
        ("ctl join", "<room> is missing: name of the room, or an invitation; see 'warren ctl join --help'"),
        ("leave den attic", "attic"),
        ("ctl --control a status --control b", "duplicate"),
        ("sub den -n", "'-n'"),
        ("run --nick a --nick -", "'--nick' with value '-': duplicate"),
        ("ctl send --room a --room b", "duplicate"),
        ("run --port 1", "Unrecognized argument: --port"),
        ("relay --publish", "Unrecognized argument: --publish"),
        ("status --undo", "Unrecognized argument: --undo"),
        ("send-file - bob", "Unrecognized argument: -;"),
        ("pub den -5", "put -- before"),
        ("ctl", "a subcommand is missing: overview, status"),
    ] {
        assert!(usage(line).contains(part), "{}", usage(line));
    }
    assert!(!usage("run --zzzzzz").contains("did you mean"));
}

#[test]
fn each_option_that_a_table_has_is_accepted() {
    for (path, grammar) in all("", WARREN).into_iter().filter(|(_, grammar)| (grammar.commands)().is_empty())
    {
        let info = grammar.info();
        let operands = " x".repeat(info.positionals.len());
        for flag in info.flags.iter().filter(|flag| flag.long != "--help") {
            let value = if flag.kind == argh::FlagInfoKind::Switch { "" } else { "-" };
            let times = if flag.optionality == argh::Optionality::Repeating { 2 } else { 1 };
            for name in flag.short.map(|letter| format!("-{letter}")).into_iter().chain([flag.long.into()]) {
                let Given { own, shared, .. } =
                    given(&(path.clone() + &format!(" {name} {value}").repeat(times) + &operands));
                let own = own.iter().map(|(at, word)| (grammar.specs[*at].field, word));
                let found = own.chain(shared.iter().map(|(at, word)| (grammar.shared[*at].field, word)));
                let found =
                    found.filter(|(field, word)| field.replace('_', "-") == flag.long[2..] && *word == value);
                assert_eq!(found.count(), times, "warren{path} {name}");
            }
        }
    }
}

#[test]
fn all_commands_share_one_grammar() {
    // These print a file or another program's output, and no answer.
    let without_answer = ["completions", "exec", "hold", "logs", "page", "runner", "serve", "ssh"];
    for command in
        subcommands().iter().filter(|command| command.missing_feature.is_none() && command.name != "ctl")
    {
        let (name, info) = (command.name, command.info());
        let operands = " x".repeat(info.positionals.len());
        if name != "completions" {
            assert_eq!(given(&format!("{name} --state-dir d{operands}")).state_dir.as_deref(), Some("d"));
        }
        if !without_answer.contains(&name) {
            given(&format!("{name} --json{operands}"));
        }
        if info.positionals.iter().any(|operand| operand.name == "room") {
            assert_eq!(given(&format!("{name} --room x")).own, given(&format!("{name} x")).own);
            usage(&format!("{name} --room x y"));
        } else if info.positionals.iter().any(|operand| operand.description.contains("the room")) {
            given(&format!("{name} --room x{operands}"));
        }
    }
    for command in commands::grammars().iter().filter(|command| command.missing_feature.is_none()) {
        let line = command.name.to_owned() + &" x".repeat(command.info().positionals.len());
        assert_eq!(given(&line).own, given(&format!("ctl {line}")).own);
    }
}

#[test]
fn a_dash_is_a_file_among_options() {
    let words: Vec<String> =
        given("send-file bob - --name n").own.into_iter().map(|(_, word)| word).collect();
    assert_eq!(words, ["n", "bob", "-"]);
}

#[test]
fn short_options_work() {
    let given = given("run -l /ip4/127.0.0.1/tcp/1 -b x -r y -c den");
    let run = NodeOptions::given(Mode::Run, &given.own);
    assert_eq!(given.path, ["run"]);
    assert_eq!([run.bootstrap, run.relay, run.room], [["x"], ["y"], ["den"]]);
}

#[test]
fn the_options_of_ctl_stand_before_or_behind_a_command() {
    for line in [
        "ctl --json --peer pi msg --wait 3 bob hi",
        "ctl --peer=pi msg --wait 3 bob hi --json",
        "msg --wait 3 --json bob --peer pi hi",
    ] {
        let given = given(line);
        let ctl = Ctl::new(&given.shared);
        assert_eq!(
            (given.path.last(), ctl.json, ctl.peer.as_deref()),
            (Some(&"msg"), true, Some("pi")),
            "{line}"
        );
        assert_eq!(given.own, [(0, "3".into()), (1, "bob".into()), (2, "hi".into())], "{line}");
    }
}

#[test]
fn words_for_a_room_or_another_program_are_not_interpreted() {
    assert_eq!(Publish::new(&given("pub den help -- -h --a=b").own).words, ["den", "help", "-h", "--a=b"]);
    assert_eq!(Ssh::new(&given("ssh --control c pi -vv --help").own).peer, ["pi", "-vv", "--help"]);
    let ssh = Ssh::new(&given("ssh -vv -l --x --control=c -tp 22 --mainline pi rsync --control d").own);
    assert_eq!((ssh.control.as_deref(), ssh.mainline), (Some("c"), true));
    assert_eq!(ssh.peer, words("-vv -l --x -tp 22 pi rsync --control d"));
    let serve = Serve::new(&given("serve up --from a --from b -- uptime -p").own);
    assert_eq!((serve.name.as_str(), serve.from, serve.command), ("up", words("a b"), words("uptime -p")));
    for line in ["help pub", "pub den -h", "--help pub", "pub -h --json", "-h -V pub", "--help-all pub"] {
        assert!(help(line).starts_with("Usage: warren pub "), "{line}");
    }
}

#[test]
fn each_help_fits_a_terminal_and_has_all_options() {
    let all = all("", WARREN);
    assert!(all.len() > 40);
    for (path, grammar) in all {
        let (help, info) = (help(&format!("{path} --help-all")), grammar.info());
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
        let mut names: Vec<&str> = info.flags.iter().map(|flag| flag.long).collect();
        names.extend(info.commands.iter().map(|command| command.name));
        for (at, name) in names.iter().enumerate() {
            assert!(!names[..at].contains(name), "warren{path} has '{name}' twice");
            let is_hidden = ["--help", "--disable-udp", "--ipv6", "--secret-key-seed"].contains(name);
            assert!(is_hidden || help.contains(name) || !cfg!(feature = "default"), "'{name}' in {help}");
        }
        let mut from_first_operand = grammar.specs.iter().skip_while(|spec| !spec.is_operand);
        assert!(
            from_first_operand.all(|spec| spec.is_operand),
            "warren{path} has an option behind an operand"
        );
    }
}

#[test]
fn each_short_help_fits_a_screen_and_the_help_names_all_commands() {
    for (path, grammar) in all("", WARREN) {
        let (short, whole) = (help(&format!("{path} --help")), help(&format!("{path} --help-all")));
        assert!(short.lines().count() < 24 && short.lines().all(|line| line.len() <= 80), "{short}");
        assert_eq!(short.contains("--help-all"), short != whole, "{short}");
        let groups = short.split("\n\n").find(|part| part.starts_with("Commands:")).unwrap_or_default();
        for command in (grammar.commands)().iter().filter(|command| command.missing_feature.is_none()) {
            // The program's own short help has only the everyday commands.
            let is_named = if path.is_empty() {
                whole.lines().any(|line| {
                    line.starts_with("  ") && line.split_whitespace().next() == Some(command.name)
                })
            } else {
                groups.split([' ', ',', '\n']).any(|word| word == command.name)
            };
            assert!(is_named, "'{}' in {short}", command.name);
        }
    }
}

#[test]
fn a_shell_is_told_what_may_follow() {
    let proposed = |line: &str| -> Vec<String> {
        let lines = cli::proposals(WARREN, &words(line));
        lines.lines().map(|line| line.split('\t').next().unwrap_or_default().into()).collect()
    };
    for (line, there, absent) in [
        ("", "overview", "--room"),
        ("ctl --control status", "overview", "run"),
        ("ctl nat", "--peer", "--udp-port"),
        ("relay --nonsense", "--port", "--publish"),
        ("run --dht", "public", "--room"),
        ("relay --dht", "off", "public"),
        ("run --dht=off", "--room", "off"),
        ("id --state-dir", ":directories", ":files"),
        ("send-file bob", ":files", "status"),
        ("completions", "fish", "run"),
    ] {
        let proposed = proposed(line);
        assert!(
            proposed.contains(&there.into()) && !proposed.contains(&absent.into()),
            "{line}: {proposed:?}"
        );
    }
    assert!(proposed("run --nick").is_empty());
    assert!(cli::proposals(WARREN, &words("run")).contains("\n--nick\tnickname\n"));
}
