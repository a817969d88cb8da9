//! `warren remove NAME` ends all that a device has at a node, and no command ends its own session unasked.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    process::Command,
};

use super::{operators::Remote, *};
use crate::{home::is_echoed, pty::Pty};

/// Makes `other` a contact of `node`.
pub(super) fn pair(node: &mut Node, other: &mut Node, name: &str) {
    other.done("connect", &[("addr", &node.addr)]);
    let opened = node.done("pair", &[("name", name)]);
    other.done("pair", &[("code", opened.text("code"))]);
    node.event("paired");
    other.event("paired");
}

/// Connects to a port through `warren forward`.
fn connect(from: &Node, to: &Node, port: u16) -> (Program, TcpStream) {
    let mut program = Program::start("forward", &from.dir, &["forward", "0", &format!("{}:{port}", to.peer)]);
    let line = program.line_with("forwarding");
    let stream = TcpStream::connect(line.split(' ').nth(1).expect("an address")).expect("connects");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    (program, stream)
}

#[test]
fn a_member_that_is_also_a_contact_loses_everything() {
    let ports = [(); 4].map(|()| echo());
    let mut pi = Node::called("pi", &[]);
    let mut laptop = admit(&mut pi, "laptop", "--private --as ada");
    for room in ["office", "club"] {
        laptop.done("join", &[("room", &output(&pi, &format!("invite --private {room}")))]);
        until("the other room", || {
            output(&pi, &format!("members --json {room}")).contains(&laptop.peer).then_some(())
        });
    }
    pi.done("leave", &[("room", "club")]);
    pair(&mut pi, &mut laptop, "thinkpad");
    for (grantee, port) in ["ada/laptop", "thinkpad", &laptop.peer, "room office"].into_iter().zip(ports) {
        pi.done("allow", &[("peer", grantee), ("rights", &port.to_string())]);
    }
    let (_forward, stream) = connect(&laptop, &pi, ports[1]);
    assert!(is_echoed(&stream));
    output(&laptop, &format!("send-file --no-wait {} {}", pi.peer, laptop.dir.file("map.txt", "oak", 0o600)));
    until("the offer", || output(&pi, "files").contains("map.txt").then_some(()));

    let ended = run(&pi, "remove ada/laptop");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let listed_parts = ["office", "club", "the contact thinkpad", "1 open connection", "1 file transfer"];
    for part in ports.map(|port| port.to_string()).iter().map(String::as_str).chain(listed_parts) {
        assert!(ended.stderr.contains(part), "{part}: {ended:?}");
    }
    assert!(!is_echoed(&stream));
    assert_eq!(pi.done("files", &[]).list("files")[0].text("state"), "cancelled");

    let mut pi = restart(&stop(pi), "pi", Some(&laptop));
    for room in ["family", "office", "club"] {
        pi.done("join", &[("room", room)]);
        assert_eq!(
            pi.done("members", &[("room", room)]).list("removed")[0].text("peerId"),
            laptop.peer,
            "{room}"
        );
    }
    assert!(pi.done("contacts", &[]).list("peers").is_empty());
    assert!(ports.iter().all(|port| !reaches(&laptop, &pi.peer, *port)));
}

#[test]
fn a_contact_in_no_room_is_removed_despite_the_rules_of_the_configuration() {
    let [stored, by_name, by_id] = [(); 3].map(|()| echo());
    let dir = Arc::new(Dir::new());
    let config = dir.file("config", "", 0o600);
    let mut pi = Node::at_home(&dir, "pi", &["--config", &config]);
    let mut laptop = Node::called("laptop", &[]);
    pair(&mut pi, &mut laptop, "laptop");
    output(&pi, &format!("allow laptop {stored}"));
    let rule = format!("allow-forward {by_name} from laptop\n");
    dir.file("config", format!("{rule}allow-forward {by_id} from {}\n", laptop.peer), 0o600);
    output(&pi, "reload");

    let ended = run(&pi, "remove laptop");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    for part in ["the contact laptop", &format!("{stored}, {by_name}, {by_id}\n")] {
        assert!(ended.stderr.contains(part), "{part}: {ended:?}");
    }
    assert!(!pi.done("remove", &[("nick", "laptop")]).has("hasRights"));
    output(&pi, "reload");
    assert!([stored, by_name, by_id].iter().all(|port| !reaches(&laptop, &pi.peer, *port)));
}

#[test]
fn a_member_that_is_no_owner_fails_while_the_device_reads_the_room() {
    let [of_room, own] = [(); 2].map(|()| echo());
    let mut owner = Node::called("owner", &[]);
    let laptop = admit(&mut owner, "laptop", "--private --as ada");
    let mut pi = admit(&mut owner, "pi", "--as home");
    assert_eq!(pi.ask("remove", &[("nick", "ada")]).text("error"), "contact");
    pi.done("allow", &[("peer", "room family"), ("rights", &of_room.to_string())]);
    output(&pi, &format!("allow {} {own}", laptop.peer));
    let ended = run(&pi, "remove ada");
    assert!(ended.code == Some(1) && ended.stderr.contains("still reads 'family'"), "{ended:?}");
    assert!(ended.stderr.contains(&format!("have ended: {own}, {of_room}\n")), "{ended:?}");
    assert!(!output(&pi, "allow").contains(&own.to_string()));

    output(&owner, "remove ada");
    listed(&mut pi, "removed", &laptop.peer);
    output(&pi, &format!("allow {} {own}", laptop.peer));
    output(&pi, "remove ada");
    assert!(!output(&pi, "allow").contains(&own.to_string()));
}

#[test]
fn with_a_room_or_from_an_operator_it_acts_only_on_rooms() {
    let mut pi = Node::called("pi", &[]);
    let desk = admit(&mut pi, "desk", "--private");
    let mut laptop = admit(&mut pi, "laptop", "--as ada");
    for room in ["office", "club"] {
        laptop.done("join", &[("room", &output(&pi, &format!("invite --private --as ada {room}")))]);
        until("the other room", || {
            output(&pi, &format!("members {room}")).contains("ada/laptop").then_some(())
        });
    }
    pair(&mut pi, &mut laptop, "thinkpad");
    output(&pi, "allow thinkpad 22");
    output(&pi, &format!("allow {} operator", desk.peer));

    output(&pi, "remove --room club ada");
    let mut remote = Remote::open(&desk, &pi);
    let answer = remote.ask(&[("cmd", "remove"), ("nick", "thinkpad")]);
    assert_eq!(answer.texts("rooms"), ["family", "office"]);
    assert!(answer.text("event") == "ok" && answer.has("hasRights"), "{answer:?}");
    assert_eq!(remote.ask(&[("cmd", "remove"), ("nick", "thinkpad")]).text("error"), "no_member");
    assert!(output(&pi, "contacts").ends_with("may use 22"));
}

#[test]
fn a_name_that_means_other_devices_in_another_room_is_refused() {
    let mut pi = Node::called("pi", &[]);
    let _brother = admit(&mut pi, "pc", "--private --as bob");
    let _colleague = Node::called("tv", &["--room", &output(&pi, "invite --private --as bob office")]);
    until("the colleague", || output(&pi, "members office").contains("bob/tv").then_some(()));
    assert!(run(&pi, "remove bob").stderr.contains("several peers"));
    assert!(output(&pi, "remove bob/tv").starts_with("removed bob/tv"));
    assert!(pi.done("members", &[FAMILY]).list("removed").is_empty());
}

#[test]
fn it_asks_before_it_ends_its_own_session() {
    let (server, port) = login_server();
    let mut pi = Node::called("pi", &[]);
    let [thief, laptop, desk] = ["thief", "laptop", "desk"].map(|nick| admit(&mut pi, nick, "--private"));
    pi.done("allow", &[("peer", "room family"), ("rights", &port.to_string())]);
    let logins = [&thief, &laptop, &desk].map(|from| Login::new(from, &pi, &server));
    let [_, from_laptop, from_desk] = logins.each_ref().map(|login| login.connection.clone());
    let in_login = |connection: &str, line: &str| {
        let mut command = warren(&pi.dir);
        command.args(line.split(' ')).env("SSH_CONNECTION", connection);
        command
    };
    let code = |command: Command| finish_command(&pi.dir, command).code;
    assert_eq!(code(in_login(&from_laptop, "remove thief")), Some(0));

    // sudo drops the variable, in tmux it is outdated, and a job has another one.
    let plain = in_login(&from_laptop, "remove laptop");
    let mut below_sudo = Command::new("sh");
    below_sudo.args(["-c", "env -u SSH_CONNECTION \"$0\" remove laptop; exit $?"]).arg(plain.get_program());
    for (name, value) in plain.get_envs() {
        match value {
            Some(value) => below_sudo.env(name, value),
            None => below_sudo.env_remove(name),
        };
    }
    below_sudo.stdin(std::process::Stdio::null());
    let in_tmux = in_login(&format!("127.0.0.1 1 127.0.0.1 {port}"), "remove laptop");
    let mut in_job = in_login("", "remove laptop");
    in_job.env("WARREN_PEER", &laptop.peer);
    for command in [plain, below_sudo, in_tmux, in_job] {
        let ended = finish_command(&pi.dir, command);
        assert!(ended.code == Some(1) && ended.stderr.contains("--yes"), "{ended:?}");
    }
    for (answer, shown) in [("n\n", "nothing was changed"), ("y\n", "has a new key")] {
        let mut screen = Pty::start(in_login(&from_laptop, "remove laptop"));
        screen.shows("[y/N]");
        screen.press(answer);
        screen.shows(shown);
    }
    assert_eq!(code(in_login(&from_desk, "remove --yes desk")), Some(0));
}

/// A login at a node, through a tunnel from another node.
struct Login<'a> {
    dir: &'a Dir,
    /// The value that an ssh server would give `SSH_CONNECTION`.
    connection: String,
    _ends: (Program, TcpStream, TcpStream),
}

impl<'a> Login<'a> {
    fn new(from: &Node, to: &'a Node, server: &TcpListener) -> Self {
        let port = server.local_addr().expect("an address").port();
        let (forward, mut client) = connect(from, to, port);
        server.set_nonblocking(true).expect("a socket");
        let (mut served, address) = until("the login", || server.accept().ok());
        served.write_all(b"$").expect("a prompt");
        client.read_exact(&mut [0]).expect("a prompt");
        let connection = format!("127.0.0.1 {} 127.0.0.1 {port}", address.port());
        Login { dir: &to.dir, connection, _ends: (forward, client, served) }
    }

    fn run(&self, line: &str) -> Ended {
        let mut command = warren(self.dir);
        command
            .args(line.split(' ').map(|word| word.replace('+', " ")))
            .env("SSH_CONNECTION", &self.connection);
        finish_command(self.dir, command)
    }

    /// Runs commands that must succeed. In these and the following, `+` is a space within a word.
    #[track_caller]
    fn does(&self, lines: &[&str]) {
        for line in lines {
            let ended = self.run(line);
            assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        }
    }

    #[track_caller]
    fn asks(&self, lines: &[&str]) {
        for line in lines {
            let ended = self.run(line);
            assert!(ended.code == Some(1) && ended.stderr.contains("--yes"), "{line}: {ended:?}");
        }
    }
}

fn login_server() -> (TcpListener, u16) {
    let server = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = server.local_addr().expect("an address").port();
    (server, port)
}

#[test]
fn every_command_asks_before_it_takes_the_last_permission_of_its_own_session() {
    let (server, port) = login_server();
    let mut pi = Node::called("pi", &[]);
    let mut laptop = admit(&mut pi, "laptop", "--private --as ada");
    let pod = Node::called("pod", &["--room", &output(&pi, "invite --ephemeral family")]);
    listed(&mut pi, "devices", &pod.peer);
    pair(&mut pi, &mut laptop, "thinkpad");
    pi.done("allow", &[("peer", "room family"), ("rights", &port.to_string())]);
    let open = pi.done("members", &[FAMILY]).list("invitations");
    let ephemeral = open.iter().find(|invitation| invitation.has("ephemeral")).expect("an invitation");
    let revoke = format!("revoke {}", ephemeral.text("invitationId"));
    let [from_laptop, from_pod] = [&laptop, &pod].map(|from| Login::new(from, &pi, &server));

    from_pod.asks(&[&revoke, "invite --revoke family"]);
    from_laptop.does(&[
        &revoke,
        "rename ada/laptop ada/book",
        "allow room+family 9",
        "allow --undo room+family 9",
    ]);
    from_laptop.asks(&[
        "allow --undo room+family",
        &format!("allow --undo room+family {port}"),
        "leave family",
        "leave --delete family",
        "remove --room family ada",
        "contacts remove thinkpad",
    ]);
    from_laptop.does(&[&format!("allow ada/book {port}"), "allow --undo room+family"]);
    from_laptop.asks(&["rename ada/book bob/book", "leave family", "allow --undo ada/book"]);
    from_laptop.does(&["allow --undo --yes ada/book", &format!("allow thinkpad {port}")]);
    let again = Login::new(&laptop, &pi, &server);
    again.does(&["contacts rename thinkpad book", "leave family"]);
    again.asks(&["allow --undo book"]);
    again.does(&["contacts --yes remove book"]);
}

#[test]
fn the_node_is_not_stopped_unasked_from_a_login_that_it_carries() {
    let (server, port) = login_server();
    let mut pi = Node::called("pi", &[]);
    let laptop = admit(&mut pi, "laptop", "--private");
    pi.done("allow", &[("peer", "room family"), ("rights", &port.to_string())]);
    let login = Login::new(&laptop, &pi, &server);
    login.asks(&["quit", "ctl quit", "quit --json"]);
    let mut in_tmux_from_home = warren(&pi.dir);
    in_tmux_from_home.arg("quit").env("SSH_CONNECTION", format!("192.168.1.9 1 192.168.1.2 {port}"));
    assert_eq!(finish_command(&pi.dir, in_tmux_from_home).code, Some(1));
    let mut asking = warren(&pi.dir);
    asking.arg("quit").env("SSH_CONNECTION", &login.connection);
    let mut screen = Pty::start(asking);
    screen.shows("[y/N]");
    screen.press("n\n");
    screen.shows("nothing was changed");

    // The laptop's node carries no login to its own machine.
    let mut elsewhere = warren(&laptop.dir);
    elsewhere.arg("quit").env("SSH_CONNECTION", &login.connection);
    login.does(&["quit --yes"]);
    assert_eq!(finish_command(&laptop.dir, elsewhere).code, Some(0));
    drop(login);
    assert_eq!(pi.program.ends_within(PATIENCE), Some(0));
}

#[test]
#[ignore = "needs root"]
fn down_needs_yes_in_a_login_that_the_node_carries() {
    let (server, port) = login_server();
    let mut pi = Node::called("pi", &[]);
    let laptop = admit(&mut pi, "laptop", "--private");
    pi.done("allow", &[("peer", "room family"), ("rights", &port.to_string())]);
    let login = Login::new(&laptop, &pi, &server);
    for (words, code) in [(&["down"][..], 1), (&["down", "--yes"], 0)] {
        let mut command = crate::up::without_systemd(&pi.dir, "--mount", words);
        command.env("SSH_CONNECTION", &login.connection);
        let ended = finish_command(&pi.dir, command);
        assert!(ended.code == Some(code) && ended.stderr.contains("--yes") == (code == 1), "{ended:?}");
    }
    drop(login);
    assert_eq!(pi.program.ends_within(PATIENCE), Some(0));
}

/// Returns the lines of `warren devices` without their peer IDs, versions and alignment.
fn devices(node: &Node) -> Vec<String> {
    let is_shown = |word: &&str| !word.starts_with('…') && *word != env!("CARGO_PKG_VERSION");
    let shorten = |line: &str| line.split_whitespace().filter(is_shown).collect::<Vec<_>>().join(" ");
    output(node, "devices").lines().map(shorten).collect()
}

#[test]
fn devices_lists_the_permissions_of_contacts_in_both_directions() {
    let [mut router, mut laptop] =
        ["router", "laptop"].map(|nick| Node::called(nick, &["--no-public-rooms"]));
    assert_eq!(devices(&router), ["no devices yet; 'warren pair' adds one"]);
    pair(&mut router, &mut laptop, "thinkpad");
    output(&router, "allow thinkpad 22");
    output(&router, "allow --for 1510min thinkpad 192.0.2.0/24");
    let granted = "22, 192.0.2.0/24 (expires in 1 d 1 h)";
    assert_eq!(
        devices(&router),
        [format!(
            "thinkpad contact online direct - may use here: {granted}; this node may use there: nothing"
        )]
    );
    assert_eq!(
        devices(&laptop),
        [format!("router contact online direct - may use here: nothing; this node may use there: {granted}")]
    );
    // Each entry of `devices` has a room, and a program that does not ask causes no traffic.
    let answer = laptop.done("devices", &[]);
    assert!(answer.list("devices").is_empty() && !answer.list("access")[0].has("there"), "{answer:?}");

    output(&router, "allow --for 1s thinkpad 80");
    until("its end", || devices(&router)[0].contains("1 d 1 h); expired: 80;").then_some(()));

    stop(router);
    until("the router is gone", || laptop.done("peers", &[]).list("peers").is_empty().then_some(()));
    assert_eq!(
        devices(&laptop),
        ["router contact offline - - - may use here: nothing; this node may use there: unknown"]
    );
}

#[test]
fn devices_lists_a_member_that_is_also_a_contact_once() {
    let mut pi = Node::called("pi", &[]);
    let mut laptop = admit(&mut pi, "laptop", "--private --as ada");
    let desk = admit(&mut pi, "desk", "--as bob");
    pair(&mut pi, &mut laptop, "thinkpad");
    pi.done("allow", &[("peer", "room family"), ("rights", "22")]);
    output(&pi, "allow --for 1d thinkpad 22");
    output(&pi, "leave lobby");
    let lines = devices(&pi);
    assert_eq!(lines.len(), 3, "{lines:#?}");
    assert!(lines[1].starts_with("thinkpad member online"), "{lines:#?}");
    assert!(lines[1].ends_with("may use here: 22; this node may use there: nothing"), "{lines:#?}");
    assert!(lines[2].starts_with("bob/desk member") && lines[2].ends_with("may use here: 22"), "{lines:#?}");
    let lines = devices(&desk);
    assert!(lines.iter().any(|line| line.ends_with("this node may use there: 22")), "{lines:#?}");
    assert_eq!(pi.done("devices", &[FAMILY]).list("devices")[1].text("name"), "ada/laptop");
}

#[test]
fn a_leaf_and_its_hub_ask_before_they_end_a_login_from_each_other() {
    let (server, port) = login_server();
    let [hub, other_hub] = ["office", "other"].map(|nick| Node::called(nick, &["--remember"]));
    let [invitation, other] = [&hub, &other_hub].map(|hub| output(hub, "invite --leaf plant"));
    let leaf = Node::called("cellar", &["--remember", "--room", &invitation]);
    output(&leaf, "pub plant/cellar/t 1");
    output(&leaf, &format!("allow hub {port}"));
    output(&hub, &format!("allow cellar {port}"));
    let from_hub = Login::new(&hub, &leaf, &server);
    from_hub.asks(&["leave plant", &format!("join {other}")]);
    Login::new(&leaf, &hub, &server).asks(&["rename cellar attic", "remove --room plant cellar"]);
    from_hub.does(&["leave --yes plant"]);
}
