//! `warren up` and `warren down` where no service manager runs, and other commands beside a service. `installed` and `homes`
//! in cross/debian try them under systemd.

use std::{fs, process::Command, sync::Arc};

use crate::net::{
    Dir, Ended, Json, LOOPBACK, Node, PATIENCE, Program, finish, finish_command, quiet, warren,
};

/// Runs a command on a host called `attic`, whose `/run` shows no systemd.
fn on_host(dir: &Dir, words: &[&str]) -> Ended {
    finish_command(dir, without_systemd(dir, "--mount", words))
}

/// Returns the command of [`on_host`], with a further option of `unshare`.
pub(crate) fn without_systemd(dir: &Dir, option: &str, words: &[&str]) -> Command {
    let (inner, mut command) = (warren(dir), Command::new("unshare"));
    command.args([
        option,
        "--mount",
        "--uts",
        "sh",
        "-c",
        r#"mount -t tmpfs none /run && hostname attic.lan && exec "$0" "$@" </dev/null"#,
    ]);
    command
        .arg(inner.get_program())
        .args(words)
        .envs(inner.get_envs().map(|(name, value)| (name, value.unwrap_or_default())));
    command
}

fn own_lines() -> String {
    format!("# mine\r\nlisten {LOOPBACK}\r\nno-mdns")
}

#[test]
#[ignore = "needs root"]
fn up_makes_a_node_that_lasts_and_down_stops_it() {
    let (dir, mut ada) = (Arc::new(Dir::new()), Node::called("ada", &[]));
    let (file, invitation) = (dir.configure(own_lines()), ada.invitation("family"));
    for said in ["remember, no-public-rooms", "stays as it is"] {
        let up = on_host(&dir, &["up", &invitation]);
        assert_eq!((up.code, &*up.stderr), (Some(0), ""));
        assert!(up.stdout.contains(said) && up.stdout.contains("warren run --no-stdin"), "{}", up.stdout);
        assert_eq!(fs::read_to_string(&file).expect("a file"), own_lines() + "\nremember\nno-public-rooms\n");
    }
    let mut node = Node::start_in(dir.clone(), "attic", &["run"]);
    let me = node.done("whoami", &[]);
    assert_eq!((me.text("nick"), me.texts("rooms")), ("attic", vec!["family".into()]));
    node.meets(&ada);
    assert_eq!(on_host(&dir, &["down"]).code, Some(0));
    assert_eq!(node.program.ends_within(PATIENCE), Some(0));
}

#[test]
#[ignore = "needs root"]
fn up_keeps_the_choices_and_the_encoding_of_the_file() {
    let (dir, text) = (Dir::new(), format!("\u{feff}{}\r\nRoom = den\r\nnick Zoë\r\n", own_lines()));
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
    let file = dir.configure(utf16(&text));
    assert!(on_host(&dir, &["up"]).stdout.contains("is called Zoë"));
    assert_eq!(fs::read(file).expect("a file"), utf16(&(text + "remember\n")));
}

#[test]
#[ignore = "needs root"]
fn up_changes_nothing_for_wrong_words() {
    let dir = Dir::new();
    let file = dir.configure(own_lines());
    for word in [
        "",
        "family",
        "K7QD-M2XW-9HTF-4BNS",
        "warren:den",
        "warren:den?p",
        "--nick=",
        "--relay-members=family",
        "--relay-members=4001",
        "--relay-members=home.example.net:0",
        "--bootstrap=/dns/a\noperator x/tcp/1",
    ] {
        assert_eq!(on_host(&dir, &["up", word]).code, Some(2), "{word}");
        assert_eq!(fs::read_to_string(&file).expect("a file"), own_lines());
    }
}

#[test]
#[ignore = "needs root"]
#[cfg(feature = "relay-server")]
fn up_makes_a_familys_relay_from_its_public_name() {
    let dir = Dir::new();
    let file = dir.configure("no-ipv6\n");
    for said in ["added to", "stays as it is"] {
        let up = finish_command(
            &dir,
            without_systemd(&dir, "--net", &["up", "--relay-members", "home.example.net:4002"]),
        );
        assert_eq!((up.code, &*up.stderr), (Some(0), ""));
        assert!(
            up.stdout.contains(said) && up.stdout.contains("--bootstrap home.example.net:4002"),
            "{up:?}"
        );
        assert_eq!(
            fs::read_to_string(&file).expect("a file"),
            "no-ipv6\nremember\nno-public-rooms\nrelay-members\n\
             listen /ip4/0.0.0.0/tcp/4002\nlisten /ip4/0.0.0.0/udp/4002/quic-v1\n\
             external /dns/home.example.net/tcp/4002\nexternal /dns/home.example.net/udp/4002/quic-v1\n"
        );
    }
}

#[test]
#[ignore = "needs root"]
fn up_prints_the_name_that_the_roster_gives() {
    let mut owner = Node::called("desk", &[]);
    let answer = owner.done("invite", &[("room", "home"), ("role", "member"), ("as", "ines")]);
    let mut names = Vec::new();
    // The same machine, installed twice.
    for _ in 0..2 {
        let dir = Dir::new();
        dir.configure(own_lines());
        let up = on_host(&dir, &["up", answer.text("invitation")]);
        let peer = finish(&dir, &["id", "--short"]).stdout;
        let devices = owner.done("members", &[("room", "home")]).list("devices");
        let device = devices.iter().find(|device| device.text("peerId") == peer.trim()).expect("a member");
        assert!(up.stdout.contains(&format!("is called {} in 'home'", device.text("name"))), "{up:?}");
        assert!(!up.stdout.contains("is called attic"), "{up:?}");
        names.push(device.text("name").to_owned());
    }
    assert!(names[0] == "ines/attic" && names[1] != names[0], "{names:?}");
}

#[test]
#[ignore = "needs root"]
fn up_applies_changes_to_the_running_node_wherever_its_socket_is() {
    let dir = Arc::new(Dir::new());
    let lines = format!("{}\nremember\ncontrol {}\nroom den\n", own_lines(), dir.path("socket"));
    dir.configure(&lines);
    let mut node = Node::start_in(dir.clone(), "attic", &["run"]);
    assert!(finish(&dir, &["status"]).stdout.contains(&node.peer));
    assert!(!on_host(&dir, &["up"]).stdout.contains("has applied"));

    dir.configure(format!("{lines}room cellar\n"));
    let other = Node::start("other", &[]);
    let up = on_host(&dir, &["up", "--bootstrap", &other.addr]);
    assert!(up.stdout.contains("has applied: room, bootstrap"), "{up:?}");
    assert_eq!(node.done("whoami", &[]).texts("rooms"), ["den", "cellar"]);
    node.event_of("peer_connected", &other.peer);

    dir.configure(format!("{lines}metered\n"));
    assert!(on_host(&dir, &["up"]).stderr.contains("needs a restart"));

    dir.configure(format!("{lines}state-dir {}\n", dir.path("elsewhere")));
    let up = on_host(&dir, &["up"]);
    assert!(up.code == Some(1) && up.stderr.contains("another key"), "{up:?}");
}

/// Runs a script as root on a machine that has only loopback and the user `ada`. `try WORDS` prints the exit code and the
/// error of a command.
fn beside_ada(script: &str) -> Ended {
    let setup = r#"
        ip link set lo up; mount -t tmpfs none /run; cp "$0" /run/program; mount -t tmpfs none /var/lib; cd /run
        mkdir ada admin; chown 1234 ada; echo ada:x:1234:1234::/run/ada:/bin/sh >passwd; mount --bind passwd /etc/passwd
        ada='setpriv --reuid 1234 --regid 1234 --clear-groups env HOME=/run/ada'
        try() { error=$("$@" 2>&1 >/dev/null); echo $? $error; }
    "#;
    let mut command = Command::new("unshare");
    command.args(["-mn", "sh", "-c", &[setup, script].concat(), env!("CARGO_BIN_EXE_warren")]);
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", "/run/admin");
    finish_command(&Dir::new(), command)
}

fn assert_refusals(ended: &Ended, advice: &[&str]) {
    assert_eq!(ended.stdout.lines().count(), advice.len(), "{ended:?}");
    for (line, advice) in ended.stdout.lines().zip(advice) {
        assert!(line.starts_with("1 ") && line.contains(advice), "{advice}: {ended:?}");
    }
}

#[test]
#[ignore = "needs root, for mount and network namespaces"]
fn sudo_beside_a_users_node_makes_no_second_one() {
    let ended = beside_ada(
        r#"
        $ada ./program up >&2
        $ada ./program run --no-stdin >&2 &
        until $ada ./program invite --private family >&2; do kill -0 $! || exit; sleep 0.1; done
        export SUDO_USER=ada
        for words in pair 'pub family hello' 'allow 16Uiu2HAmDC3CiYS6QZJhYG1yLWEJRjVJeFq9yqC8AZ2UPCsNsPuT 22' id; do
            try ./program $words
        done
        kill $!; wait
        try ./program up
        find admin -name identity.key
        # A key from an earlier mistake makes root's node no better.
        env -u SUDO_USER ./program id >&2
        try ./program pair"#,
    );
    assert_refusals(&ended, &["leave out sudo"; 6]);
}

#[test]
#[ignore = "needs root, for mount and network namespaces"]
fn a_stopped_system_service_is_not_replaced_by_a_new_node() {
    let ended = beside_ada(
        r#"
        service=$(./program id --short --state-dir /var/lib/warren)
        try ./program pair; try ./program contacts
        try $ada ./program pair; try $ada ./program forward --stdio "$service:22"
        [ "$(./program id --short)" = "$service" ] || echo 'id shows another key'
        find admin ada -name identity.key
        $ada ./program id >&2 && $ada ./program contacts >&2 || echo 'a user cannot choose a second node'"#,
    );
    assert_refusals(&ended, &["systemctl start warren", "systemctl start warren", "use sudo", "use sudo"]);
}

#[test]
fn a_node_whose_program_was_replaced_says_so() {
    for is_moved_aside in [false, true] {
        let dir = Dir::new();
        let program = dir.path("warren");
        // The build can be on another file system, which rules out a hard link. A process of its own copies, because
        // the children of other tests would inherit the open file, and a file that is open for writing cannot be run.
        let copied = Command::new("cp").arg(env!("CARGO_BIN_EXE_warren")).arg(&program).status();
        assert!(copied.expect("cp starts").success());
        let mut command = Command::new(&program);
        command.env_clear().env("HOME", dir.path("")).stdin(std::process::Stdio::piped());
        command.args(quiet(&["run", "--json", "--listen", LOOPBACK]));
        let mut node = Program::spawn("node", command, &dir);
        let mut faults = || {
            node.write("{\"cmd\":\"status\"}\n");
            Json::parse(&node.line_with("\"faults\"")).list("faults")
        };
        assert!(faults().iter().all(|fault| fault.text("subject") != "program"));
        if is_moved_aside {
            fs::rename(&program, dir.path("warren.old")).expect("moves");
        }
        fs::rename(dir.file("new", "", 0o755), &program).expect("replaces");
        let fault = faults().into_iter().find(|fault| fault.text("subject") == "program").expect("a fault");
        assert!(fault.text("message").contains("restart the node"), "{}", fault.text("message"));
    }
}
