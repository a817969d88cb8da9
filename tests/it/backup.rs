//! `warren backup` and `warren restore`: what they take, and what they refuse.

mod damage;
mod public_rooms;
mod running;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write,
    os::unix::fs::{MetadataExt, chown, symlink},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
};

use sha2::{Digest, Sha256};

use crate::{
    home::stop,
    net::{Dir, Ended, Json, Node, finish_command, free_port, until, warren},
    pty::terminal,
};

/// A command line whose paths are relative to the home.
fn command(dir: &Dir, line: &str) -> Command {
    let mut command = warren(dir);
    command.current_dir(dir.path("")).args(line.split(' '));
    command
}

fn run(dir: &Dir, line: &str) -> Ended {
    finish_command(dir, command(dir, line))
}

#[track_caller]
fn done(dir: &Dir, line: &str) -> String {
    let ended = run(dir, line);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.stdout
}

#[track_caller]
fn refused(dir: &Dir, line: &str, why: &str) {
    let ended = run(dir, line);
    assert!(ended.code == Some(1) && ended.stderr.contains(why), "{ended:?}");
}

#[test]
fn a_summary_warns_of_the_secret_and_lists_no_room_that_was_left() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::at_home(&dir, "ada", &["--remember"]);
    ada.invitation("family");
    ada.done("join", &[("room", "den")]);
    ada.done("join", &[("room", "attic")]);
    ada.invitation("cellar");
    for room in ["attic", "cellar", "family"] {
        ada.done("leave", &[("room", room)]);
    }
    ada.done("join", &[("room", "family")]);
    stop(ada);
    for line in ["backup all", "restore --show all", "restore --state-dir new all"] {
        let summary = done(&dir, line);
        for part in ["family (private)", "den", "not encrypted"] {
            assert!(summary.contains(part), "{line}: {summary}");
        }
        assert!(!summary.contains("attic") && !summary.contains("cellar"), "{line}: {summary}");
    }
    let listed = Json::parse(&done(&dir, "restore --show --json all"));
    let rooms: Vec<_> =
        listed.list("rooms").iter().map(|one| (one.text("room").to_owned(), one.has("left"))).collect();
    let expected = [("family", false), ("lobby", false), ("den", false), ("cellar", true)];
    assert_eq!(rooms, expected.map(|(name, is_left)| (name.to_owned(), is_left)));
    let piped = command(&dir, "backup").output().expect("it runs");
    let warning = String::from_utf8_lossy(&piped.stderr);
    assert!(warning.contains("not encrypted"), "{warning}");
}

#[test]
fn the_configuration_and_the_files_that_it_names_come_back() {
    let dir = Arc::new(Dir::new());
    let acl = "topic readwrite #\n";
    let rooms = dir.file("rooms", "den\n", 0o600);
    let config = format!("room-file {rooms}\nmqtt 127.0.0.1:{}\nmqtt-room den\nmqtt-public\n", free_port());
    dir.configure(&config);
    stop(Node::at_home(&dir, "ada", &["--mqtt-acl", &dir.file("acl", acl, 0o600)]));
    // A start without an option does not take its file out of the backups.
    stop(Node::at_home(&dir, "ada", &[]));
    assert!(done(&dir, "backup first").contains("the files of --config, --room-file, --mqtt-acl\n"));
    assert!(done(&dir, "restore --state-dir new first").contains("new/restored-configuration"));
    // The restored copies may be the only ones.
    fs::remove_file(&rooms).expect("removed");
    assert!(done(&dir, "backup --json --state-dir new second").contains(r#""configuration":true"#));
    done(&dir, "restore --state-dir newer second");
    for (option, text) in [("config", config.as_str()), ("room-file", "den\n"), ("mqtt-acl", acl)] {
        let path = dir.path(&format!("newer/restored-configuration/{option}"));
        assert_eq!(fs::read_to_string(&path).expect(option), text);
        assert_eq!(fs::metadata(path).expect(option).mode() & 0o777, 0o600);
    }
    dir.file("rooms", "den\n", 0o600);
    fs::remove_file(dir.path("acl")).expect("removed");
    refused(&dir, "backup first", "--mqtt-acl");
}

#[test]
fn a_backup_says_what_it_lacks_when_it_is_made_shown_and_restored() {
    let dir = Arc::new(Dir::new());
    let rooms = dir.file("rooms", "den\n", 0o600);
    stop(Node::at_home(&dir, "ada", &["--remember", "--room-file", &rooms]));
    let whole = done(&dir, "backup whole");
    let lacks = whole.lines().find(|line| line.starts_with("lacks")).expect("a line");
    assert!(lacks.contains("warren.env") && !lacks.contains("--") && !lacks.contains("history"), "{lacks}");
    fs::remove_file(rooms).expect("removed");
    let piped = command(&dir, "backup --no-history").output().expect("it runs");
    dir.file("part", piped.stdout, 0o600);
    for report in [
        String::from_utf8_lossy(&piped.stderr).into_owned(),
        done(&dir, "restore --show part"),
        done(&dir, "restore --show --json part"),
        done(&dir, "restore --state-dir new part"),
    ] {
        let (_, lacks) = report.split_once("lacks").expect("a list");
        for what in ["the history", "the file of --room-file", "command line", "warren.env", "UCI"] {
            assert!(lacks.contains(what), "{what}: {report}");
        }
    }
}

#[test]
#[ignore = "needs root"]
fn root_takes_only_the_configuration_that_the_service_can_read() {
    // The directory of the tests may be closed to other users.
    let dir = Arc::new(Dir::with_prefix("/tmp/warren-backup-"));
    let config = dir.file("service.conf", "nick pi\n", 0o600);
    stop(Node::at_home(&dir, "pi", &["--config", &config, "--state-dir", &dir.path("service")]));
    for path in [dir.path(""), dir.path("service")] {
        chown(path, Some(4711), Some(4711)).expect("root");
    }
    let has_config = |file| {
        done(&dir, &format!("backup --json --state-dir service {file}")).contains(r#""configuration":true"#)
    };
    assert!(!has_config("first"));
    chown(&config, Some(4711), None).expect("root");
    assert!(has_config("second"));
}

/// Everything below a folder, but for what restores have put aside. A folder has no bytes.
fn tree(dir: &Dir, top: &str) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let (mut all, mut open) = (BTreeMap::new(), vec![PathBuf::from(dir.path(top))]);
    while let Some(folder) = open.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if !entry.file_name().to_string_lossy().contains("restore") {
                let path = entry.path();
                all.insert(path.strip_prefix(dir.path(top)).expect("below").into(), fs::read(&path).ok());
                open.push(path);
            }
        }
    }
    all
}

/// What a restore makes of a backup of `ada`: its files, and the marks of the restore.
fn restored_tree(dir: &Dir) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut all = tree(dir, "ada");
    all.insert("runs".into(), Some(b"warren runs 1\n\0\0\0\0\0".into()));
    for name in ["removed", "removed.copy"] {
        all.insert(name.into(), Some(b"warren removed 1\nrestored new\n".into()));
    }
    all
}

fn exists(dir: &Dir, name: &str) -> bool {
    Path::new(&dir.path(name)).exists()
}

/// The state directories `ada` and `bob`, and a backup of the first.
fn homes() -> Dir {
    let dir = Dir::new();
    for name in ["ada", "bob"] {
        done(&dir, &format!("id --state-dir {name}"));
        fs::create_dir_all(dir.path(&format!("{name}/files/empty"))).expect("made");
        dir.file(&format!("{name}/files/script"), name.repeat(50_000), 0o700);
        dir.file(&format!("{name}/only-{name}"), name, 0o600);
        dir.file(&format!("{name}/private-rooms"), name, 0o600);
    }
    done(&dir, "backup --state-dir ada ada.backup");
    dir
}

#[test]
fn all_files_pass_a_pipe_and_are_for_their_owner_alone() {
    let dir = homes();
    let whole = restored_tree(&dir);
    fs::create_dir(dir.path("ada/jobs")).expect("a folder");
    for transient in ["runs", "peers.17.tmp", "commands-lock", "files/.warren-1-2.part", "jobs/program"] {
        dir.file(&format!("ada/{transient}"), "x", 0o600);
    }
    let mut backup =
        command(&dir, "backup --state-dir ada -").stdout(Stdio::piped()).spawn().expect("starts");
    let restored =
        command(&dir, "restore").stdin(backup.stdout.take().expect("a pipe")).output().expect("ends");
    assert!(backup.wait().expect("ends").success() && restored.status.success(), "{restored:?}");
    assert!(tree(&dir, "state/warren") == whole && !exists(&dir, "state/warren/restore.part"));

    let output = File::create(dir.file("redirected", "", 0o644)).expect("opens");
    assert!(command(&dir, "backup --no-files").stdout(output).status().expect("ends").success());
    let about = |name| fs::metadata(dir.path(name)).expect("there");
    let names =
        ["ada.backup", "redirected", "state/warren/only-ada", "state/warren", "state/warren/files/script"];
    assert_eq!(names.map(|name| about(name).mode() & 0o777), [0o600, 0o600, 0o600, 0o700, 0o700]);
    assert_eq!(about(names[4]).modified().ok(), about("ada/files/script").modified().ok());
    done(&dir, "restore --state-dir small redirected");
    assert!(exists(&dir, "small/only-ada") && !exists(&dir, "small/files"));
}

#[test]
fn a_terminal_is_refused() {
    let dir = homes();
    let state = dir.path("ada");
    terminal(&dir, &["backup", "--state-dir", &state]).shows("not written to a terminal");
    terminal(&dir, &["backup", "--state-dir", &state, "/dev/stderr"]).shows("not written to a terminal");
    terminal(&dir, &["restore"]).shows("cannot be read from a terminal");
}

#[test]
fn a_failed_backup_destroys_nothing() {
    let dir = homes();
    let before = (tree(&dir, "ada"), fs::read(dir.path("ada.backup")).expect("there"));
    refused(&dir, "backup ada.backup", "there is no key");
    refused(&dir, "backup --state-dir ada --history unplugged ada.backup", "--no-history");
    refused(&dir, "backup --state-dir ada ada/identity.key", "is no backup");
    refused(&dir, "backup --state-dir ada unplugged/ada.backup", "cannot write");
    refused(&dir, "backup --state-dir ada /dev/full", "No space");
    assert!((tree(&dir, "ada"), fs::read(dir.path("ada.backup")).expect("there")) == before);
    let (_, closed) = std::io::pipe().expect("a pipe");
    assert_eq!(
        command(&dir, "backup --state-dir ada").stdout(closed).output().expect("ends").status.code(),
        Some(1)
    );
}

#[test]
fn files_are_replaced_only_on_request_and_then_kept() {
    let dir = homes();
    let before = tree(&dir, "bob");
    refused(&dir, "restore --state-dir bob ada.backup", "--replace");
    assert!(tree(&dir, "bob") == before);
    for folder in ["before-restore-1", "before-restore-2"] {
        assert!(done(&dir, "restore --state-dir bob --replace ada.backup").contains(folder));
        assert!(tree(&dir, "bob") == restored_tree(&dir) && tree(&dir, "bob/before-restore-1") == before);
    }
    fs::create_dir_all(dir.path("new/files")).expect("made");
    refused(&dir, "restore --state-dir new ada.backup", "'new/files' exists");
}

#[test]
fn a_bad_backup_changes_nothing() {
    let dir = homes();
    let (before, whole) = (tree(&dir, "bob"), fs::read(dir.path("ada.backup")).expect("there"));
    let changed = |at: usize, byte| [&whole[..at], &[byte], &whole[at + 1..]].concat();
    let with_entry = |path: &str| {
        let length = (path.len() as u16).to_be_bytes();
        let bytes = [&whole[..24], &[0; 17], &length, path.as_bytes(), &whole[24..whole.len() - 32]].concat();
        [&bytes[..], &Sha256::digest(&bytes)].concat()
    };
    dir.file("good", with_entry("state/inside"), 0o600);
    done(&dir, "restore --show good");
    for (bytes, why) in [
        (Vec::new(), "empty"),
        (whole[..whole.len() - 1].into(), "cut short"),
        (changed(100_000, 0), "damaged"),
        (changed(14, b'2'), "later warren"),
        (b"age-encryption.org/v1\n".into(), "encrypted"),
        (with_entry("state/../../outside"), "damaged"),
        (with_entry(&format!("state/{}", dir.path("outside"))), "damaged"),
        (with_entry(&dir.path("outside")), "damaged"),
        (with_entry("state/restore.part"), "damaged"),
        (with_entry("history/.profile"), "damaged"),
    ] {
        dir.file("bad", bytes, 0o600);
        for options in ["--show", "--state-dir bob --replace", "--state-dir new"] {
            refused(&dir, &format!("restore {options} bad"), why);
        }
        assert!(tree(&dir, "bob") == before);
        assert!(["outside", "new", "bob/restore.part"].iter().all(|name| !exists(&dir, name)));
    }
}

#[test]
fn no_link_leads_a_restore_out_of_its_directory() {
    let dir = homes();
    let before = tree(&dir, "bob");
    fs::create_dir(dir.path("new")).expect("made");
    symlink("../bob", dir.path("new/restore.part")).expect("a link");
    refused(&dir, "restore --state-dir new --replace ada.backup", "cannot restore");
    fs::rename(dir.path("new/restore.part"), dir.path("new/files")).expect("moved");
    done(&dir, "restore --state-dir new --replace ada.backup");
    assert!(tree(&dir, "bob") == before && tree(&dir, "new") == restored_tree(&dir));
}

#[test]
fn a_restore_under_way_keeps_out_nodes_and_other_restores() {
    let dir = homes();
    let whole = fs::read(dir.path("ada.backup")).expect("there");
    let mut restore = command(&dir, "restore").stdin(Stdio::piped()).spawn().expect("starts");
    restore.stdin.as_ref().expect("a pipe").write_all(&whole[..100_000]).expect("written");
    until("the first files", || exists(&dir, "state/warren/restore.part/files").then_some(()));
    refused(&dir, "restore ada.backup", "another restore");
    refused(&dir, "run --listen /ip4/127.0.0.1/tcp/0 --no-discovery --no-mdns --no-portmap", "under way");
    restore.kill().and_then(|()| restore.wait()).expect("ends");
    done(&dir, "restore ada.backup");
    assert!(tree(&dir, "state/warren") == restored_tree(&dir));
}

#[test]
#[ignore = "needs strace"]
fn a_restore_that_dies_at_any_step_leaves_no_mixture_in_use() {
    let mut outcomes = Vec::new();
    for step in 1..100 {
        let dir = homes();
        let (old, new) = (tree(&dir, "bob"), restored_tree(&dir));
        let (line, mut strace) = ("restore --state-dir bob --replace ada.backup", Command::new("strace"));
        strace.args([
            "-e",
            "trace=fsync,syncfs,/^rename",
            "-e",
            &format!("inject=fsync:signal=KILL:when={step}"),
        ]);
        let ended = strace
            .arg(warren(&dir).get_program())
            .args(line.split(' '))
            .current_dir(dir.path(""))
            .output()
            .expect("ends");
        assert!(ended.stderr.starts_with(b"syncfs("), "{ended:?}");
        if ended.status.success() {
            break;
        }
        outcomes.push(match (run(&dir, "id --state-dir bob"), tree(&dir, "bob")) {
            (ended, _) if ended.stderr.contains("interrupted") => "refused",
            (_, now) if now == old => "old",
            (_, now) if now == new => "new",
            _ => "mixed",
        });
        done(&dir, line);
        assert!(tree(&dir, "bob") == new && tree(&dir, "bob/before-restore-1") == old, "{step}");
    }
    outcomes.dedup();
    assert_eq!(outcomes, ["old", "refused", "new"]);
}

#[test]
#[ignore = "needs root"]
fn restored_files_belong_to_the_owner_of_the_directory() {
    let dir = homes();
    chown(dir.path("bob"), Some(4321), Some(4321)).expect("root");
    done(&dir, "restore --state-dir bob --replace ada.backup");
    for name in ["bob/identity.key", "bob/files", "bob/files/script"] {
        assert_eq!(fs::metadata(dir.path(name)).expect("there").uid(), 4321);
    }
}

#[test]
fn a_key_and_a_history_elsewhere_are_found_and_guarded() {
    let dir = Arc::new(Dir::new());
    let ada = Node::lasting(&dir, "ada", &["--identity", &dir.path("key"), "--history", &dir.path("usb")]);
    until("the history", || exists(&dir, "usb/history.db-wal").then_some(()));
    dir.file("usb/photo", "not warren's", 0o600);
    assert!(done(&dir, "backup --state-dir ada --no-history all").contains("without a history"));
    assert!(done(&dir, "backup --state-dir ada all").contains(&ada.peer));
    refused(&dir, "restore --replace --state-dir ada --no-history all", "a running node uses 'ada'");
    refused(&dir, "restore --replace --state-dir new --history usb all", "a running node uses 'usb'");
    stop(ada);
    refused(&dir, "restore --state-dir new all", "--history DIR");
    refused(&dir, "restore --state-dir new --history usb all", "--replace");
    done(&dir, "restore --replace --state-dir new --history usb all");
    assert!(
        ["usb/photo", "usb/history.db", "usb/before-restore-1/history.db"]
            .iter()
            .all(|name| exists(&dir, name))
    );
    done(&dir, "restore --state-dir one --history one/rooms/ all");
    assert!(exists(&dir, "one/rooms/history.db") && !exists(&dir, "one/rooms/photo"));
}

#[test]
fn files_beside_a_configured_key_become_a_state_directory() {
    let dir = Arc::new(Dir::new());
    dir.configure(format!("identity {}\n", dir.path("my.key")));
    let mut ada = Node::at_home(&dir, "ada", &["--remember"]);
    ada.invitation("family");
    stop(ada);
    done(&dir, "backup all");
    assert_eq!(run(&dir, "restore all").code, Some(2));
    let summary = Json::parse(&done(&dir, "restore --json --state-dir new all"));
    assert_eq!(summary.text("peerId"), done(&dir, "id --short").trim());
    assert_eq!(summary.list("rooms")[0].text("room"), "family");
    assert!(
        exists(&dir, "new/conversation/history.db")
            && exists(&dir, "new/private-rooms")
            && !exists(&dir, "new/.config")
    );
}

#[test]
fn a_backup_by_the_key_finds_the_state_or_fails() {
    let dir = Arc::new(Dir::new());
    let ada = Node::lasting(&dir, "ada", &["--remember", "--identity", &dir.path("my.key")]);
    let bob = Node::lasting(&dir, "bob", &["--remember"]);
    for (mut node, key) in [(ada, "my.key"), (bob, "bob/identity.key")] {
        node.invitation("family");
        let line = format!("backup --replace --identity {key} all");
        assert!(done(&dir, &line).contains("family (private)"), "{key}");
        stop(node);
        assert!(done(&dir, &line).contains("family (private)"), "{key}");
    }
    fs::create_dir(dir.path("empty")).expect("made");
    fs::remove_file(dir.path("my.key.state-dir")).expect("it was written");
    done(&dir, "id");
    for (options, why) in [
        ("--identity my.key", "give its --state-dir"),
        ("--identity my.key --state-dir empty", "has no node's state"),
        ("--identity my.key --state-dir bob", "has another key"),
        ("--state-dir ada --history empty", "has no history"),
        ("--no-files", "no node has run"),
    ] {
        refused(&dir, &format!("backup {options} none"), why);
        assert!(!exists(&dir, "none"), "{options}");
    }
    assert!(done(&dir, "backup --identity my.key --state-dir ada both").contains("family (private)"));
}

#[test]
fn a_backup_of_another_node_than_the_running_one_fails() {
    let dir = Arc::new(Dir::new());
    stop(Node::at_home(&dir, "earlier", &[]));
    let control = dir.path("state/warren/control");
    let _ada = Node::at_home(&dir, "ada", &["--state-dir", &dir.path("ada"), "--control", &control]);
    refused(&dir, "backup all", "the node that runs here");
    assert!(!exists(&dir, "all"));
}

#[test]
fn a_backup_fails_while_the_disk_of_the_history_is_away() {
    let dir = Arc::new(Dir::new());
    let ada = Node::lasting(&dir, "ada", &["--history", &dir.path("usb")]);
    until("the history", || exists(&dir, "usb/history.db-wal").then_some(()));
    stop(ada);
    fs::rename(dir.path("usb"), dir.path("away"))
        .and_then(|()| fs::create_dir(dir.path("usb")))
        .expect("moved");
    refused(&dir, "backup --state-dir ada all", "has no history");
    symlink("../usb/conversation", dir.path("ada/conversation")).expect("a link");
    refused(&dir, "backup --state-dir ada --history away all", "leads nowhere");
    done(&dir, "backup --state-dir ada --no-history all");
}

#[test]
fn a_restore_lists_the_permissions_that_it_brings_back() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let laptop = libp2p::PeerId::random().to_string();
    ada.invitation("family");
    ada.done("allow", &[("peer", &laptop), ("rights", "22")]);
    ada.done("allow", &[("peer", "room family"), ("rights", "files"), ("validFor", "1d")]);
    done(&dir, "backup --state-dir ada old");
    ada.done("disallow", &[("peer", &laptop)]);
    stop(ada);
    for line in ["restore --show old", "restore --replace --state-dir ada old"] {
        let summary = done(&dir, line);
        for part in [&format!("22 for {laptop}\n"), "files for room family, unless it has expired\n"] {
            assert!(summary.contains(part), "{line}: {summary}");
        }
        let listed = Json::parse(&done(&dir, &format!("{line} --json"))).list("permissions");
        let listed = listed
            .iter()
            .map(|one| (one.text("peerId"), one.text("room"), one.text("right"), one.has("expiring")));
        assert_eq!(Vec::from_iter(listed), [(&*laptop, "", "22", false), ("", "family", "files", true)]);
    }
}
