//! Nothing falls back to a public room because a service, a file or a value is missing or empty.

use std::{fs, process::Command, sync::Arc};

use crate::{
    home::{RUN, stop},
    net::{Dir, Ended, Node, PATIENCE, Program, finish, finish_command, warren},
};

/// A user's machine, and a stranger in the public rooms `den` and `square`.
struct Home {
    dir: Arc<Dir>,
    stranger: Node,
}

impl Home {
    fn new() -> Self {
        Home {
            dir: Arc::new(Dir::new()),
            stranger: Node::start("stranger", &["--room", "den", "--room", "square"]),
        }
    }

    fn node(&self, options: &[&str]) -> Node {
        Node::at_home(&self.dir, "node", options)
    }

    /// A node that has founded the private room `den`.
    fn founder(&self, options: &[&str]) -> Node {
        let mut node = self.node(options);
        node.invitation("den");
        node
    }

    fn client(&self, words: &[&str], env: &[(&str, &str)]) -> Ended {
        let mut command = warren(&self.dir);
        command
            .args([words[0], "--bootstrap", &self.stranger.addr])
            .args(&words[1..])
            .envs(env.iter().copied());
        finish_command(&self.dir, command)
    }

    /// Commands stay out of the public `den`, and reach `square` only on purpose.
    fn guards_den(&mut self, env: &[(&str, &str)]) {
        for words in [&["pub", "den/door", "a secret"][..], &["sub", "--timeout", "1", "den"]] {
            let ended = self.client(words, env);
            assert!(ended.code == Some(1) && ended.stderr.contains("'den' is a private room"), "{ended:?}");
        }
        let ended = self.client(&["pub", "square/door", "a secret"], env);
        assert!(ended.code == Some(1) && ended.stderr.contains("new public room"), "{ended:?}");
        self.client(&["pub", "--public", "square/door", "for all"], env);
        assert_eq!(self.stranger.event("data").text("text"), "for all");
    }
}

fn rooms(node: &mut Node, list: &str) -> Vec<String> {
    node.done("whoami", &[]).texts(list)
}

#[test]
fn commands_do_not_take_the_room_of_a_stopped_or_killed_service_for_a_public_one() {
    for (option, end) in [("--state-dir", (|node| drop(stop(node))) as fn(Node)), ("--identity", drop)] {
        let mut home = Home::new();
        end(home.founder(&[option, &home.dir.path("service")]));
        home.guards_den(&[]);
        let _other = home.node(&[]);
        home.guards_den(&[]);
        home.client(&["pub", "--identity", &home.dir.path("new"), "den", "as advised"], &[]);
        home.stranger.hear("as advised");
    }
}

#[test]
fn a_job_needs_none_of_the_variables_of_its_service() {
    let mut home = Home::new();
    stop(home.founder(&[]));
    home.guards_den(&[("XDG_STATE_HOME", ""), ("WARREN_CONTROL", "")]);
}

#[test]
fn the_invitation_of_a_service_counts_before_its_first_start_and_if_it_is_damaged() {
    let mut home = Home::new();
    let line = Node::start("owner", &[]).invitation("den");
    for text in [format!("room-file {}", home.dir.file("rooms", &line, 0o600)), "room 'warren:den?p'".into()]
    {
        home.dir.configure(&text);
        home.guards_den(&[]);
    }
}

#[test]
fn a_socket_that_the_environment_names_is_the_only_node() {
    let home = Home::new();
    let ended = home.client(&["pub", "den", "a secret"], &[("WARREN_CONTROL", &home.dir.path("gone"))]);
    assert_eq!(ended.code, Some(3), "{ended:?}");
}

#[test]
#[ignore = "needs root, for mount and network namespaces"]
fn a_packaged_service_guards_its_rooms_from_the_commands_of_all_users() {
    let script = r#"
        ip link set lo up; mount -t tmpfs none /run; cp "$0" /run/program; mount -t tmpfs none /var/lib
        mkdir -m 755 /run/warren; cd /run
        try() { for room in den square '--public square'; do "$@" ./program sub --timeout 0 $room; printf '%s ' $?; done; echo; }
        user='setpriv --reuid 65534 --regid 65534 --clear-groups'
        RUNTIME_DIRECTORY=/run/warren ./program run --no-stdin --state-dir /var/lib/warren >&2 &
        until ./program invite --private den >&2; do kill -0 $! || exit; sleep 0.1; done
        try; try $user
        kill $!; wait; rm -r /run/warren
        try; try $user"#;
    let mut command = Command::new("unshare");
    command.args(["-mn", "sh", "-c", script, env!("CARGO_BIN_EXE_warren")]);
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", "/run/home");
    let ended = finish_command(&Dir::new(), command);
    assert_eq!(ended.stdout, "0 1 0 \n1 1 0 \n1 1 0 \n1 1 0 \n", "{ended:?}");
}

#[test]
fn a_name_stays_private_when_the_whole_state_is_lost_until_it_is_left() {
    let mut home = Home::new();
    let state = home.dir.path("service");
    for _ in 0..2 {
        stop(home.founder(&["--state-dir", &state]));
        fs::remove_dir_all(&state).expect("removed");
    }
    let mut node = home.node(&["--state-dir", &state, "--room", "den"]);
    assert_eq!(rooms(&mut node, "privateRooms"), ["den"]);
    home.guards_den(&[]);
    node.done("leave", &[("room", "den")]);
    stop(node);
    home.client(&["pub", "den", "for all"], &[]);
    home.stranger.hear("for all");
}

#[test]
fn the_users_file_does_not_redirect_a_command_line() {
    let home = Home::new();
    stop(home.founder(&[]));
    home.dir.configure(format!("room square\nstate-dir {}\n", home.dir.path("service")));
    for options in [["--room", "den"], ["--room-file", &home.dir.file("rooms", "den", 0o600)]] {
        let mut node = home.node(&options);
        assert_eq!(rooms(&mut node, "rooms"), ["den", "square"]);
        node.done("reload", &[]);
        assert_eq!(rooms(&mut node, "rooms"), ["den", "square"]);
        assert_eq!(rooms(&mut node, "privateRooms"), ["den"]);
    }
}

#[test]
fn empty_missing_and_cut_values_are_errors() {
    let home = Home::new();
    let (empty, missing) = (home.dir.file("empty", "\n", 0o600), home.dir.path("missing"));
    let users = home.dir.configure("room square\n");
    let refuses = |options: &[&str]| {
        let ended = finish(&home.dir, &[&RUN, options].concat());
        assert_eq!(ended.code, Some(2), "{options:?}: {ended:?}");
    };
    for option in ["--room-file", "--config"] {
        for file in [&missing, ""] {
            refuses(&[option, file]);
        }
        refuses(&[option, &empty, "--publish", "a secret"]);
        let mut pipe = Program::start("pipe", &home.dir, &[&RUN[..], &[option, &empty]].concat());
        assert_eq!(pipe.ends_within(PATIENCE), Some(2), "{option}");
    }
    for room in ["", " ", "warren:den?", "warren:den?p.", "warren:den?p=", "warren:den%3Fp", "warren%3Aden%3"]
    {
        refuses(&["--room", room]);
        assert_eq!(home.client(&["pub", room, "a secret"], &[]).code, Some(2), "{room}");
    }
    assert_eq!(home.client(&["pub", "--room", "warren:den?p", "a secret"], &[]).code, Some(2));
    refuses(&["--mqtt", "127.0.0.1:0", "--mqtt-room", ""]);
    fs::remove_file(&users).and_then(|()| std::os::unix::fs::symlink(&missing, &users)).expect("a link");
    refuses(&[]);
}

#[test]
fn a_node_whose_files_have_lost_its_rooms_is_in_no_public_one() {
    let home = Home::new();
    stop(home.founder(&[]));
    home.dir.configure("nick ada");
    for (option, text) in [("--room-file", "den"), ("--config", "room den")] {
        let mut node = home.node(&[option, &home.dir.file("file", text, 0o600)]);
        let file = home.dir.file("file", "", 0o600);
        assert!(node.ask("reload", &[]).text("message").contains("it is empty"), "{option}");
        assert_eq!(rooms(&mut node, "rooms"), ["den"]);
        if option == "--room-file" {
            home.dir.file("file", "# none\n", 0o600);
            node.done("reload", &[]);
            assert_eq!(
                node.ask("send", &[("text", "a secret")]).text("message"),
                "in no room; join one first"
            );
        }
        stop(node);
        home.dir.file("file", "", 0o600);
        let mut service = home.node(&[option, &file]);
        // The reload has taken the node out of the room of the first file.
        let expected: &[&str] = if option == "--config" { &["den"] } else { &[] };
        assert_eq!(rooms(&mut service, "rooms"), expected);
        service.program.until_logged("is empty");
        stop(service);
    }
    home.dir.file("state/warren/remembered", "", 0o600);
    assert!(rooms(&mut home.node(&["--remember"]), "rooms").is_empty());
}

#[test]
fn a_reload_takes_an_invitation_in_place_of_a_public_room() {
    let home = Home::new();
    home.dir.configure("room den");
    let mut node = home.node(&[]);
    home.dir.configure(format!("room {}", Node::start("owner", &[]).invitation("den")));
    node.done("reload", &[]);
    assert_eq!(rooms(&mut node, "privateRooms"), ["den"]);
}

#[test]
fn piped_lines_behind_a_failed_join_do_not_go_to_the_room_before() {
    let mut home = Home::new();
    let words =
        [&RUN[..], &["--piped-commands", "--bootstrap", &home.stranger.addr, "--room", "den"]].concat();
    let mut pipe = Program::start("pipe", &home.dir, &words);
    pipe.line_with("is in den");
    for line in ["/join ", "/private den", "warren:family?p&a=BM"] {
        pipe.write(format!("{line}\na secret\n/join den\n"));
    }
    pipe.write("the end\n");
    assert_eq!(home.stranger.event("message").text("text"), "the end");
}
