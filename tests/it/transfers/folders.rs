//! What scp does, too: folders, several files, pipes, times and modes. And files through relays with limits.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::AsyncWriteExt;
use libp2p::identity::Keypair;
use sha2::{Digest, Sha256};
use warren::internal::limits::PIECE_BYTES;
use warren_sim::in_virtual_time;

use super::{Client, DONE, SEND, ctl, entries, named, noise, reaches};
use crate::{
    net::{Dir, Node, Program, until},
    streams::Silent,
};

/// ada, and bob, who has `option` for her, with a size and the directory `in`.
pub(super) fn pair(option: &str, size: &str) -> (Arc<Dir>, Node, Node) {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let rule = format!("{size} from {} to {}", ada.peer, dir.path("in"));
    let bob = Node::lasting(&dir, "bob", &["--bootstrap", &ada.addr, option, &rule]);
    ada.wait("bob", |event| event.text("nick") == "bob");
    (dir, ada, bob)
}

/// The contents, the time and the owner's rights of all files and folders under a path.
fn tree(root: &str) -> BTreeMap<PathBuf, (Vec<u8>, SystemTime, u32)> {
    let (mut all, mut paths) = (BTreeMap::new(), vec![PathBuf::from(root)]);
    while let Some(path) = paths.pop() {
        let about = fs::symlink_metadata(&path).expect("there");
        if !about.is_symlink() {
            paths.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
            let traits = (
                fs::read(&path).unwrap_or_default(),
                about.modified().expect("a time"),
                about.mode() & 0o700,
            );
            all.insert(path.strip_prefix(root).expect("inside").into(), traits);
        }
    }
    all
}

#[test]
fn a_folder_arrives_as_it_is_without_its_links() {
    let (dir, _ada, _bob) = pair("--accept-files", "1M");
    for folder in ["v1.2/.git/refs", "v1.2/пусто"] {
        fs::create_dir_all(dir.path(folder)).expect("made");
    }
    dir.file("v1.2/.git/large", noise(2 * PIECE_BYTES + 5), 0o600);
    dir.file(&format!("v1.2/{}", "報".repeat(85)), "", 0o644);
    let script = fs::File::open(dir.file("v1.2/-run: me", "#!/bin/sh", 0o755)).expect("there");
    script.set_modified(SystemTime::UNIX_EPOCH - Duration::new(5, 7)).expect("set");
    symlink("/", dir.path("v1.2/root")).expect("a link");
    // The group of such a directory shares the files.
    fs::create_dir(dir.path("in")).expect("made");
    fs::set_permissions(dir.path("in"), fs::Permissions::from_mode(0o2750)).expect("set");
    let said = ctl(&dir, "ada", &["send-file", "bob", &dir.path("v1.2/")]).expect("sent");
    assert!(said.contains("skipped: 1, such as 'root'"), "{said}");
    ctl(&dir, "ada", &["send-file", "--copy", "bob", &dir.path("v1.2/.git/..")]).expect("sent");
    assert_eq!(entries(&dir.path("in")), ["v1.2", "v1.2-2"]);
    for copy in ["in/v1.2", "in/v1.2-2"] {
        assert!(tree(&dir.path(copy)) == tree(&dir.path("v1.2")), "{copy}");
    }
    let mode = |path| fs::metadata(dir.path(path)).expect("there").mode() & 0o7777;
    assert_eq!(["in/v1.2", "in/v1.2/.git", "in/v1.2/.git/large"].map(mode), [0o750, 0o750, 0o640]);
    dir.file("v1.2/more", noise(2 * PIECE_BYTES), 0o600);
    assert!(
        ctl(&dir, "ada", &["send-file", "bob", &dir.path("v1.2")])
            .expect_err("large")
            .contains("only smaller")
    );
}

#[test]
fn a_folder_is_one_offer_that_outlasts_a_restart_and_names_what_has_vanished() {
    let (dir, mut ada, mut bob) = pair("--allow-files", "");
    for (number, folder) in (1..).zip(["kept", "changed"]) {
        fs::create_dir(dir.path(folder)).expect("made");
        dir.file(&format!("{folder}/a"), "a", 0o600);
        ada.done("send_file", &[("nick", "bob"), ("path", &dir.path(folder))]);
        assert_eq!(reaches(&mut bob, number, "offered").text("cause"), "a folder");
    }
    until("the records", || (entries(&dir.path("bob/transfers")) == ["0", "1"]).then_some(()));
    drop((ada, bob));
    fs::rename(dir.path("changed/a"), dir.path("changed/b")).expect("renamed");
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let _bob = Node::lasting(
        &dir,
        "bob",
        &["--bootstrap", &ada.addr, "--allow-files", &format!("from {}", ada.peer)],
    );
    for number in ["1", "2"] {
        ctl(&dir, "bob", &["files", "--accept", number]).expect("known");
    }
    reaches(&mut ada, 1, "done");
    assert!(reaches(&mut ada, 2, "failed").text("cause").contains("'a' is left out (it has vanished)"));
    until("no part left", || (entries(&dir.path("in")) == ["changed", "kept"]).then_some(()));
    assert!(tree(&dir.path("in/kept")) == tree(&dir.path("kept")));
}

#[test]
fn many_files_are_one_transfer_or_go_one_by_one() {
    // The second size is too small for all of them together.
    for (size, transfers) in [("", 1), ("1K", 12)] {
        let (dir, _ada, mut bob) = pair("--accept-files", size);
        fs::create_dir(dir.path("out")).expect("made");
        let mut paths: Vec<_> =
            (0..11).map(|n| dir.file(&format!("out/{n}.txt"), noise(200), 0o700)).collect();
        paths.extend([dir.path("missing"), dir.file("0.txt", "namesake", 0o600)]);
        let words: Vec<_> =
            ["send-file", "bob"].into_iter().chain(paths.iter().map(String::as_str)).collect();
        let error = ctl(&dir, "ada", &words).expect_err("one is missing");
        assert!(error.contains("missing") && error.lines().count() == 1, "{error}");
        assert_eq!(bob.done("files", &[]).list("files").len(), transfers);
        assert_eq!(entries(&dir.path("in")).len(), 12);
        assert!(Path::new(&dir.path("in/0-2.txt")).exists());
        assert!((1..11).all(|n| tree(&dir.path(&format!("in/{n}.txt"))) == tree(&paths[n])));
    }
}

#[test]
fn a_sender_is_told_the_order_of_the_arguments_and_why_it_waits() {
    in_virtual_time(|| {
        let (dir, _ada, _bob) = pair("--allow-files", "");
        let (file, socket) = (dir.file("map", "oak", 0o600), dir.path("ada.socket"));
        let error = ctl(&dir, "ada", &["send-file", ".", "bob:"]).expect_err("the order of scp");
        assert!(error.contains("the peer comes first"), "{error}");
        let client =
            Program::start("client", &dir, &["ctl", "--control", &socket, "send-file", "bob", &file]);
        client.until_logged("waiting for the peer to accept it");
    });
}

#[test]
fn a_pipe_and_a_file_without_a_size_are_read_to_their_end() {
    let (dir, _ada, _bob) = pair("--accept-files", "");
    let (socket, bytes) = (dir.path("ada.socket"), noise(PIECE_BYTES + 1));
    let words = ["ctl", "--control", &socket, "send-file", "--name", "dump.sql", "bob", "-"];
    let mut client = Program::start("client", &dir, &words);
    client.write(&bytes);
    client.close_input();
    client.line_with("done");
    assert!(fs::read(dir.path("in/dump.sql")).expect("arrived") == bytes);
    ctl(&dir, "ada", &["send-file", "bob", "/proc/version", "/dev/stdin"]).expect("sent");
    assert_eq!(fs::read(dir.path("in/version")).ok(), fs::read("/proc/version").ok());
    assert_eq!(fs::read(dir.path("in/stdin")).expect("arrived"), b"");
    assert!(ctl(&dir, "ada", &["send-file", "bob", "/dev/zero"]).expect_err("endless").contains("regular"));
}

/// The entry of a file in an archive.
pub(super) fn entry(path: &str, contents: &[u8]) -> Vec<u8> {
    let (size, length) = (contents.len() as u64, path.len() as u16);
    [&[0; 9][..], &size.to_be_bytes(), &length.to_be_bytes(), path.as_bytes(), contents].concat()
}

/// Offers the folder `d`, without prefaces. Expects the first offset, and sends the archive up to the second.
pub(super) fn send_archive(key: &Keypair, bob: &Node, archive: &[u8], mut from: usize, to: usize) -> Client {
    let offer = [&[0; 9][..], &(archive.len() as u64).to_be_bytes(), b"\x01d\x02", &[0; 8]].concat();
    let mut peer = smol::block_on(Silent::dial_as(key, &bob.addr));
    let stream = smol::block_on(peer.open("/warren/file/2.0.0"));
    let mut client = Client(peer, Box::new(stream));
    smol::block_on(client.0.drive(client.1.write_all(&offer))).expect("it reads");
    assert_eq!(client.reply(), Some((SEND, from)));
    while from < to {
        let piece = archive.chunks(PIECE_BYTES).nth(from / PIECE_BYTES).expect("a piece");
        let end = to.min((from / PIECE_BYTES + 1) * PIECE_BYTES);
        let bytes = [&Sha256::digest(piece)[..], &archive[from..end]].concat();
        smol::block_on(client.0.drive(client.1.write_all(&bytes))).expect("it reads");
        from = end;
    }
    client
}

#[test]
fn a_folder_resumes_at_a_checkpoint_of_0_3_and_begins_anew_after_an_empty_one() {
    let contents = noise(2 * PIECE_BYTES);
    let archive = entry("f", &contents);
    let (head, written) = archive[..PIECE_BYTES].split_at(archive.len() - contents.len());
    let numbers = [PIECE_BYTES, written.len(), head.len()].map(|number| (number as u64).to_be_bytes());
    let of_0_3 = [b"warren folder 1\n", numbers.as_flattened(), head, &archive[PIECE_BYTES..][..5]].concat();
    for (checkpoint, offset) in [(of_0_3, PIECE_BYTES + 5), (Vec::new(), 0)] {
        let dir = Arc::new(Dir::new());
        let (key, rule) = named(&dir);
        fs::create_dir_all(dir.path("in/.warren-1-0.part")).expect("made");
        dir.file("in/.warren-1-0.part/f", written, 0o600);
        dir.file("in/.warren-1-0.hashes", checkpoint, 0o600);
        let bob = Node::lasting(&dir, "bob", &["--accept-files", &rule]);
        assert_eq!(send_archive(&key, &bob, &archive, offset, archive.len()).reply(), Some((DONE, 0)));
        assert!(fs::read(dir.path("in/d/f")).expect("arrived") == contents);
    }
}

#[test]
fn a_folder_resumes_at_the_byte_of_a_cut_and_at_its_checkpoint_after_a_crash() {
    let dir = Arc::new(Dir::new());
    let (key, rule) = named(&dir);
    let contents = noise(2 * PIECE_BYTES);
    let archive = entry("f", &contents);
    let send = |bob: &Node, from, to| send_archive(&key, bob, &archive, from, to);
    let bob = Node::lasting(&dir, "bob", &["--accept-files", &rule]);
    let mut client = send(&bob, 0, PIECE_BYTES + 100);
    smol::block_on(client.0.drive(client.1.close())).expect("closed");
    assert_eq!(client.reply(), None);
    let mut client = send(&bob, PIECE_BYTES + 100, 2 * PIECE_BYTES);
    let is_written =
        || fs::metadata(dir.path("in/.warren-1-0.part/f")).is_ok_and(|f| f.len() > PIECE_BYTES as u64);
    until("the second piece", || {
        smol::block_on(client.0.drive(smol::future::yield_now()));
        is_written().then_some(())
    });
    drop(bob);
    let bob = Node::lasting(&dir, "bob", &["--accept-files", &rule]);
    assert_eq!(send(&bob, PIECE_BYTES + 100, archive.len()).reply(), Some((DONE, 0)));
    assert!(fs::read(dir.path("in/d/f")).expect("arrived") == contents);
    assert_eq!(entries(&dir.path("in")), ["d"]);
}

#[test]
fn a_directory_that_cannot_be_written_is_reported_at_the_start_and_at_a_reload() {
    let dir = Arc::new(Dir::new());
    let (_, rule) = named(&dir);
    let config = dir.file("config", format!("accept-files {rule}/box"), 0o600);
    dir.file("in", "a file is in the way", 0o600);
    let mut bob = Node::lasting(&dir, "bob", &["--config", &config]);
    bob.program.until_logged(&format!("no files can be received in '{}'", dir.path("in/box")));
    dir.file("config", format!("accept-files {rule}/other\naccept-files {rule}2/later"), 0o600);
    bob.done("reload", &[]);
    bob.wait("the report", |event| event.text("message").contains("in/other'"));
    assert!(!bob.program.log().contains("later") && !Path::new(&dir.path("in2")).exists());
}

#[test]
#[cfg(all(feature = "quic", feature = "relay-server"))]
fn a_file_passes_a_relay_with_small_circuits_which_it_leaves_for_an_ample_one() {
    const QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";
    let dir = Arc::new(Dir::new());
    let start = |mode: &str, name: &str, options: &[&str]| {
        let words = [mode, "--no-discovery", "--state-dir", &dir.path(name)];
        Node::start_in(dir.clone(), name, &[&words, options].concat())
    };
    let [(small, [small_tcp, small_quic]), (ample, [ample_tcp, ample_quic])] = ["1", "64"].map(|mib| {
        let options = ["--listen", crate::net::LOOPBACK, "--listen", QUIC, "--circuit-mib", mib];
        let mut relay = start("relay", mib, &options);
        let addrs = ["/tcp/", "/udp/"].map(|kind| {
            let addr = until(kind, || {
                relay.done("whoami", &[]).texts("listening").into_iter().find(|addr| addr.contains(kind))
            });
            format!("{addr}/p2p/{}", relay.peer)
        });
        (relay, addrs)
    });
    // Without a common transport there is no direct path.
    let mut ada = start("run", "ada", &["--tcp-only", "--listen", crate::net::LOOPBACK, "--room", "a"]);
    let rule = format!("from {}", ada.peer);
    let options = [
        "--quic-only",
        "--listen",
        QUIC,
        "--accept-files",
        &rule,
        "--relay",
        &small_quic,
        "--relay",
        &ample_quic,
    ];
    let mut bob = start("run", "bob", &options);
    until("two reservations", || (bob.done("nat", &[]).texts("relays").len() == 2).then_some(()));
    ada.done("connect", &[("addr", &format!("{small_tcp}/p2p-circuit/p2p/{}", bob.peer))]);
    assert!(ada.event_of("peer_connected", &bob.peer).text("addr").contains(&small.peer));
    let bytes = noise(3 << 20);
    let path = dir.file("f", &bytes, 0o600);
    ada.done("send_file", &[("peerId", &bob.peer), ("path", &path)]);
    ada.wait("the reason", |event| {
        event.text("cause").contains("relay cuts each connection after 1048576 bytes")
    });
    assert!(fs::read(reaches(&mut bob, 1, "done").text("path")).expect("arrived") == bytes);
    ada.done("connect", &[("addr", &ample_tcp)]);
    // A connected peer counts as a relay only when it has identified itself, which also shows its agent.
    until("the ample relay's agent", || {
        let peers = ada.done("peers", &[]).list("peers");
        peers.into_iter().find(|peer| peer.text("peerId") == ample.peer && peer.has("agent"))
    });
    ada.done("send_file", &[("peerId", &bob.peer), ("path", &path)]);
    reaches(&mut ada, 2, "done");
    let peers = ada.done("peers", &[]).list("peers");
    let addrs = peers.iter().find(|peer| peer.text("peerId") == bob.peer).expect("connected").texts("addrs");
    assert!(addrs.iter().all(|addr| addr.contains(&ample.peer)), "{addrs:?}");
}
