//! Contacts, and rights that are given to a running node. The contacts here come from a state file, as after a pairing.

mod forwards;

use std::{fs, net::TcpStream, os::unix::fs::PermissionsExt, path::Path, sync::Arc};

use warren_sim::in_virtual_time;

use crate::{
    home::{echo, is_echoed, reaches, stop},
    net::{Dir, Ended, LOOPBACK, Node, PATIENCE, Program, finish, finish_command, until, warren},
    pty::Pty,
};

const STATE: &str = "state/warren";

/// A user's home with an identity. Its nodes listen on loopback, also those that a command starts.
struct Home {
    dir: Arc<Dir>,
    peer: String,
}

impl Home {
    fn new() -> Self {
        let dir = Arc::new(Dir::new());
        dir.configure(format!("listen {LOOPBACK}\nno-mdns\nno-portmap\n"));
        let peer = finish(&dir, &["id", "--short"]).stdout.trim().to_owned();
        Home { dir, peer }
    }

    /// Its only contact, last known at `addr`.
    fn knows(&self, name: &str, other: &Home, addr: &str) {
        let line = format!("contact {name} {} {} {addr}", other.peer, "A".repeat(43));
        self.dir.file(&format!("{STATE}/contacts"), format!("warren contacts 1\n{}\n", line.trim()), 0o600);
    }

    /// A node in a room of its own, which dials nobody by itself.
    fn start(&self, nick: &str, config: &str) -> Node {
        let config = self.dir.file("config", format!("nick {nick}\nroom {nick}\n{config}"), 0o600);
        let words = ["run", "--listen", LOOPBACK, "--no-discovery", "--config", &config];
        Node::start_in(self.dir.clone(), nick, &words)
    }

    fn run(&self, line: &str) -> Ended {
        finish(&self.dir, &line.split(' ').collect::<Vec<_>>())
    }

    /// The output of a command that must succeed.
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout
    }

    /// The error of a command that must fail so.
    #[track_caller]
    fn fails(&self, line: &str, code: i32, part: &str) -> String {
        let ended = self.run(line);
        assert!(ended.code == Some(code) && ended.stderr.contains(part), "{line}: {ended:?}");
        ended.stderr
    }

    /// A connection through `warren forward`, which has carried a byte.
    fn connect(&self, target: &str) -> (Program, TcpStream) {
        let mut program = Program::start("forward", &self.dir, &["forward", "0", target]);
        let line = program.line_with("forwarding");
        let stream = TcpStream::connect(line.split(' ').nth(1).expect("an address")).expect("connects");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        assert!(is_echoed(&stream), "{}", program.log());
        (program, stream)
    }
}

/// Two contacts without a common room. The laptop knows where the Pi's node is, and runs none itself.
fn contacts(config: &str) -> (Home, Home, Node) {
    let (laptop, pi) = (Home::new(), Home::new());
    pi.knows("laptop", &laptop, "");
    let node = pi.start("raspberry", config);
    laptop.knows("pi", &pi, &node.addr);
    (laptop, pi, node)
}

/// The command that a refusal names, without the name of the program.
fn named_command(refusal: &str) -> &str {
    refusal.split("'warren ").nth(1).and_then(|rest| rest.split('\'').next()).expect("a command")
}

#[test]
fn a_refusal_names_the_command_whose_right_holds_until_it_is_withdrawn() {
    let ((laptop, pi, node), port, other) = (contacts(""), echo(), echo());
    let _own = laptop.start("thinkpad", "");
    let refusal = laptop.fails(&format!("forward --stdio pi:{port}"), 1, "not allowed");
    let answer = pi.ok(named_command(&refusal));
    assert!(answer.starts_with("laptop (…") && answer.ends_with(&format!("may use {port}\n")), "{answer}");
    let file = pi.dir.path(&format!("{STATE}/contacts"));
    assert!(fs::read_to_string(&file).expect("a file").contains(&format!("allow {port} {}", laptop.peer)));
    assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o777, 0o600);
    pi.ok(&format!("allow laptop {other} files"));
    let (first, second) = (laptop.connect(&format!("pi:{port}")), laptop.connect(&format!("pi:{other}")));
    pi.ok("ctl reload");
    assert!(is_echoed(&first.1), "a reload leaves stored rights alone");
    pi.ok(&format!("allow --undo laptop {port}"));
    assert!(!is_echoed(&first.1) && is_echoed(&second.1));
    stop(node);
    assert!(pi.ok("allow").ends_with(&format!("may use {other}, files\n")), "also without a node");
    assert!(pi.ok("allow --undo laptop").ends_with("no permissions\n"));
    assert!(pi.ok("allow").starts_with("nobody has a permission"));
}

#[test]
fn a_contact_is_reached_by_its_name_without_a_running_node() {
    let (port, text) = (echo(), "turn left at the oak");
    let (laptop, pi, mut node) = contacts(&format!("allow-forward {port} from laptop\noperator laptop"));
    drop(laptop.connect(&format!("pi:{port}")));
    assert!(laptop.ok("ctl --peer pi status").starts_with("raspberry ("));
    assert_eq!(laptop.ok("msg pi hello"), "sent\ndelivered\n");
    assert_eq!(node.event("direct").text("nick"), "laptop");
    let mut server =
        Program::start("serve", &pi.dir, &["serve", "hi", "--from", "laptop", "--", "echo", "hi"]);
    server.line_with("serving");
    assert_eq!(laptop.ok("ask pi hi"), "hi\n");
    pi.ok("allow laptop files");
    laptop.ok(&format!("send-file pi {}", laptop.dir.file("map.txt", text, 0o600)));
    assert_eq!(
        fs::read_to_string(pi.dir.path(&format!("{STATE}/files/map.txt"))).expect("it is there"),
        text
    );

    laptop.dir.file("ssh", "#!/bin/sh\necho \"$@\"\n", 0o700);
    let mut ssh = warren(&laptop.dir);
    ssh.args(["ssh", "me@pi", "uptime"]).env("PATH", laptop.dir.path(""));
    let ended = finish_command(&laptop.dir, ssh);
    assert!(ended.stdout.ends_with(&format!("-oHostKeyAlias={} me@pi uptime\n", pi.peer)), "{ended:?}");
    laptop.fails("ssh me@nas", 3, "no contact is called 'nas'");
    laptop.fails("msg nas hello", 3, "start a node");
}

#[test]
fn a_removed_contact_loses_its_connections_and_its_name_in_the_configuration() {
    let port = echo();
    let config = format!("allow-forward {port} from laptop");
    let (laptop, pi, mut node) = contacts(&config);
    let _own = laptop.start("thinkpad", &format!("allow-forward {port} from pi"));
    let (inbound, outbound) = (laptop.connect(&format!("pi:{port}")), pi.connect(&format!("laptop:{port}")));
    assert!(pi.ok("contacts rename laptop old").starts_with("renamed laptop\nold (…"));
    pi.ok("allow old operator");
    assert!(is_echoed(&inbound.1), "the former name still means the contact");
    assert_eq!(pi.ok("contacts remove old"), "removed old\n");
    assert!(!is_echoed(&inbound.1) && !is_echoed(&outbound.1));
    node.event_of("peer_disconnected", &laptop.peer);
    laptop.fails(&format!("forward --stdio pi:{port}"), 1, "not allowed");
    laptop.fails("ctl --peer pi status", 1, "not allowed");
    stop(node);
    let mut node = pi.start("raspberry", &config);
    assert!(
        node.done("contacts", &[]).list("peers").is_empty()
            && node.done("allow", &[]).list("peers").is_empty()
    );
    pi.fails("run --check --operator nas", 2, "'nas' is not a peer ID or the name of a contact");
}

#[test]
fn a_time_limit_never_replaces_a_permanent_permission() {
    let (_laptop, pi, mut node) = contacts("");
    pi.ok("allow laptop 22");
    pi.fails("allow --for 1s laptop 80 22", 1, "'22' is permanent");
    let holder = node.done("allow", &[]).list("peers").remove(0);
    assert!(holder.texts("rights") == ["22"] && !holder.has("expiring"), "{holder:?}");
    pi.ok("allow --for 1h laptop 80");
    pi.ok("allow --for 3d laptop 80");
    let expiring = node.done("allow", &[]).list("peers")[0].list("expiring");
    assert!(expiring.len() == 1 && expiring[0].number("secondsLeft") > 3600.0, "{expiring:?}");
}

#[test]
fn no_nickname_takes_the_name_of_a_contact_or_gets_a_right() {
    in_virtual_time(|| {
        let (laptop, pi, mut node) = contacts("");
        let mut eve = Node::beside(&node, "eve", &["--room", "raspberry", "--nick", "1aptop"]);
        let seen = node.wait("eve", |event| event.text("nick") == "1aptop");
        assert!(seen.has("nickTaken"), "{seen:?}");
        assert_eq!(node.done("whois", &[("nick", "laptop")]).text("peerId"), laptop.peer);
        eve.done("nick", &[("nick", "eve")]);
        node.wait("eve", |event| event.text("nick") == "eve");
        pi.fails("allow eve 22", 1, "no contact is called 'eve'");
        pi.fails("serve x --from eve -- true", 2, "'eve' is neither a contact");
        stop(node);
        pi.fails("serve x --from laptop -- true", 2, "only a running node knows names");
    });
}

#[test]
fn an_operator_sees_the_rights_and_changes_none() {
    let (laptop, pi, _node) = contacts("");
    let _own = laptop.start("thinkpad", "");
    pi.ok(named_command(&laptop.fails("ctl --peer pi status", 1, "not allowed")));
    for line in
        ["allow laptop 22", "allow --undo laptop", "contacts remove laptop", "contacts rename laptop x"]
    {
        laptop.fails(&format!("ctl --peer pi {line}"), 1, "operators cannot");
    }
    assert!(laptop.ok("ctl --peer pi allow").ends_with(", connected: may use operator\n"));
    pi.ok("invite --private family");
    assert_eq!(finish(&pi.dir, &["allow", "room family", "files"]).stdout, "room family: may use files\n");
    let invitation = pi.ok("invite family");
    laptop.fails(&format!("ctl --peer pi join {}", invitation.trim()), 1, "have permissions");
}

#[test]
fn contacts_and_members_offer_files_and_strangers_do_not() {
    let (laptop, pi, mut node) = contacts("");
    let (mut own, files) = (laptop.start("thinkpad", ""), pi.dir.path(&format!("{STATE}/files")));
    let path = laptop.dir.file("map.txt", "oak", 0o600);
    for number in [1, 2] {
        own.done("send_file", &[("nick", "pi"), ("path", &path)]);
        assert_eq!(reaches(&mut node, number, "offered").text("nick"), "laptop");
    }
    assert!(!Path::new(&files).exists(), "nothing is written before the acceptance");
    pi.ok("files --cancel 1");
    reaches(&mut own, 1, "cancelled");
    pi.ok("files --accept 2");
    reaches(&mut own, 2, "done");
    assert_eq!(fs::read_to_string(format!("{files}/map.txt")).expect("it is there"), "oak");

    let mut bob = Node::beside(&node, "bob", &["--room", "raspberry"]);
    node.meets(&bob);
    let offer = [("peerId", pi.peer.as_str()), ("path", &path)];
    bob.done("send_file", &offer);
    let cause = reaches(&mut bob, 1, "failed").text("cause").to_owned();
    assert_eq!(named_command(&cause), format!("allow {} files", bob.peer));
    bob.done(
        "join",
        &[("room", node.done("invite", &[("room", "family"), ("role", "member")]).text("invitation"))],
    );
    node.wait("bob", |event| event.text("room") == "family" && event.text("peerId") == bob.peer);
    until("that the owner lists the newcomer", || {
        bob.done("send_file", &offer);
        node.done("files", &[]).list("files").iter().any(|file| file.text("peerId") == bob.peer).then_some(())
    });
    assert_eq!(fs::read_dir(files).expect("a directory").count(), 1);
}

#[test]
fn a_terminal_names_the_offers_that_wait_from_an_earlier_run() {
    let (laptop, pi, mut node) = contacts("");
    let mut own = laptop.start("thinkpad", "");
    own.done("send_file", &[("nick", "pi"), ("path", &laptop.dir.file("map.txt", "oak", 0o600))]);
    reaches(&mut node, 1, "offered");
    stop(own);
    stop(node);
    let mut command = warren(&pi.dir);
    command.arg("run");
    assert!(Pty::start(command).shows("/accept 1").contains("map.txt"));
}

#[test]
fn a_node_in_no_room_that_has_a_contact_is_not_told_to_join_one() {
    let (_laptop, _pi, mut node) = contacts("");
    node.done("leave", &[("room", "raspberry")]);
    let status = node.done("status", &[]);
    assert!(
        status.text("advice").contains("waits for its contacts; 'laptop' is not connected"),
        "{status:?}"
    );
}

#[test]
fn a_withdrawn_right_ends_the_transfer_that_it_has_begun() {
    let (laptop, pi, mut node) = contacts("");
    let mut own = laptop.start("thinkpad", "");
    pi.ok("allow laptop files");
    let path = laptop.dir.file("large", "", 0o600);
    fs::File::options()
        .write(true)
        .open(&path)
        .and_then(|file| file.set_len(200 << 20))
        .expect("a sparse file");
    own.done("send_file", &[("nick", "pi"), ("path", &path)]);
    reaches(&mut node, 1, "waiting");
    node.done("disallow", &[("peer", "laptop"), ("rights", "files")]);
    reaches(&mut node, 1, "cancelled");
    reaches(&mut own, 1, "cancelled");
}

#[test]
fn the_address_of_a_contact_is_kept_when_it_has_called() {
    let (laptop, pi, node) = contacts("");
    let mut own = laptop.start("thinkpad", "");
    own.done("direct", &[("nick", "pi"), ("text", "here I am")]);
    let file = pi.dir.path(&format!("{STATE}/contacts"));
    until("its address", || fs::read_to_string(&file).ok().filter(|text| text.contains(&own.addr)));
    stop(node);
    assert_eq!(pi.ok("msg laptop welcome"), "sent\ndelivered\n");
}

#[test]
fn wrong_words_are_quoted_and_change_nothing() {
    let (_laptop, pi, mut node) = contacts("");
    pi.fails("allow laptop 22 ssh", 2, "'ssh' is not a permission");
    pi.fails("allow --undo laptop ", 2, "'' is not a permission");
    pi.fails("allow --undo", 2, "needs a peer");
    pi.fails("allow --undo laptop 22", 1, "was not allowed '22'");
    pi.fails(&format!("allow {} 22", pi.peer), 1, "this node itself");
    pi.fails("contacts rename laptop me@home", 2, "'me@home' cannot be the name");
    pi.fails("contacts delete laptop", 2, "'delete' is not like");
    pi.fails("contacts remove nas", 1, "no contact is called 'nas'");
    assert_eq!(node.ask("allow", &[("peer", "room raspberry"), ("rights", "22")]).text("error"), "private");
    assert!(
        pi.ok("contacts").ends_with("): no permissions\n")
            && node.done("allow", &[]).list("peers").is_empty()
    );
    for (line, shown) in
        [("/allow laptop 22  files", "may use 22, files"), ("/disallow laptop 22", "may use files")]
    {
        node.program.write(format!("{{\"slash\":\"{line}\",\"room\":\"raspberry\"}}\n"));
        assert!(node.wait(line, |event| event.has("shown")).text("shown").ends_with(shown));
    }
}

#[test]
fn a_file_of_a_later_warren_is_left_alone() {
    let (pi, text) = (Home::new(), "warren contacts 2\nsomething new\n");
    let file = pi.dir.file(&format!("{STATE}/contacts"), text, 0o600);
    pi.fails(&format!("allow {} 22", libp2p::PeerId::random()), 1, "not stored");
    assert_eq!(fs::read_to_string(file).expect("a file"), text);
}
