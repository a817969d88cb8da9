//! Files between two peers: who may send them, where they arrive, and what cuts, restarts and hostile senders come to.

mod exceptions;
mod folders;
mod latin1;

use std::{fs, os::unix::fs::FileExt, path::PathBuf, sync::Arc};

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::identity::Keypair;
use sha2::{Digest, Sha256};
use warren::internal::limits::{self, PIECE_BYTES};

use crate::{
    home::reaches,
    net::{Dir, LOOPBACK, Node, Program, finish, until},
    streams::Silent,
};

/// Verdicts on the wire.
const SEND: u8 = 0;
const DONE: u8 = 1;
const NOT_ALLOWED: u8 = 3;
const TOO_LARGE: u8 = 4;
const BUSY: u8 = 5;
const FAILED: u8 = 6;

fn noise(size: usize) -> Vec<u8> {
    let mut bytes = vec![0; size];
    fastrand::fill(&mut bytes);
    bytes
}

/// The names in a directory, in order.
fn entries(dir: &str) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.map(|entry| entry.file_name().to_string_lossy().into()).collect();
    names.sort();
    names
}

/// The output of `warren ctl`, or its error.
fn ctl(dir: &Dir, name: &str, words: &[&str]) -> Result<String, String> {
    let ended = finish(dir, &[&["ctl", "--control", &dir.path(&format!("{name}.socket"))], words].concat());
    if ended.code == Some(0) { Ok(ended.stdout) } else { Err(ended.stderr) }
}

trait Duplex: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

/// A sender that is written by hand.
struct Client(Silent, Box<dyn Duplex>);

impl Client {
    fn offer(to: &Node, key: &Keypair, token: u64, name: &[u8], size: u64) -> Self {
        let mut peer = smol::block_on(Silent::dial_as(key, &to.addr));
        let stream = smol::block_on(peer.open("/warren/file/2.0.0"));
        let mut client = Client(peer, Box::new(stream));
        client.write(token, name, size);
        client
    }

    /// Another offer on the same connection.
    fn again(&mut self, token: u64, name: &[u8], size: u64) -> &mut Self {
        self.1 = Box::new(smol::block_on(self.0.open("/warren/file/2.0.0")));
        self.write(token, name, size);
        self
    }

    fn write(&mut self, token: u64, name: &[u8], size: u64) {
        let head = [&[0][..], &token.to_be_bytes(), &size.to_be_bytes(), &[name.len() as u8]].concat();
        // An ordinary file, without a time.
        let offer = [&head[..], name, b"\0\x80", &[0; 7]].concat();
        // The node may have refused already.
        let _ = smol::block_on(self.0.drive(self.1.write_all(&offer)));
    }

    fn piece(&mut self, hashed: &[u8], data: &[u8]) {
        let piece = [&Sha256::digest(hashed)[..], data].concat();
        smol::block_on(self.0.drive(self.1.write_all(&piece))).expect("it reads");
    }

    /// The verdict and the offset; `None` if the stream ends.
    fn reply(&mut self) -> Option<(u8, usize)> {
        let mut reply = [0; 9];
        smol::block_on(self.0.drive(self.1.read_exact(&mut reply))).ok()?;
        let [verdict, offset @ ..] = reply;
        Some((verdict, u64::from_be_bytes(offset) as usize))
    }
}

/// A key, and a rule that names it.
fn named(dir: &Dir) -> (Keypair, String) {
    let key = Keypair::generate_ed25519();
    let rule = format!("from {} to {}", key.public().to_peer_id(), dir.path("in"));
    (key, rule)
}

#[test]
fn a_rule_says_who_sends_how_much_and_where_to() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let rule = format!("300K from {} to {}", ada.peer, dir.path("in box"));
    let bob = Node::lasting(&dir, "bob", &["--bootstrap", &ada.addr, "--accept-files", &rule]);
    ada.wait("bob", |event| event.text("nick") == "bob");
    for (size, switch, name) in
        [(300 << 10, "--", "a.tar.gz"), (PIECE_BYTES, "--copy", "a-2.tar.gz"), (0, "--copy", "a-3.tar.gz")]
    {
        let bytes = noise(size);
        let said = ctl(&dir, "ada", &["send-file", switch, "bob", &dir.file("a.tar.gz", &bytes, 0o600)]);
        assert!(said.expect("sent").ends_with(&format!("{size} bytes: done\n")));
        assert!(fs::read(dir.path(&format!("in box/{name}"))).expect("arrived") == bytes);
    }
    let large = dir.file("large", noise((300 << 10) + 1), 0o600);
    assert!(ctl(&dir, "ada", &["send-file", "bob", &large]).expect_err("large").contains("only smaller"));
    assert!(
        ctl(&dir, "bob", &["send-file", &ada.peer, &large]).expect_err("unnamed").contains("--allow-files")
    );
    assert_eq!(entries(&dir.path("in box")).len(), 3);
    until("no upload left", || (entries(&dir.path("ada/transfers")) == ["0", "1", "2", "3"]).then_some(()));
    for path in ["/dev/zero", "/no/such/file", "/proc/version", "/"] {
        let refused = ada.ask("send_file", &[("peerId", &bob.peer), ("path", path)]);
        assert!(refused.text("message").contains(&format!("'{path}'")), "{refused:?}");
    }
    for rule in ["from bob".into(), format!("9 from {}", ada.peer), format!("from {} to here", ada.peer)] {
        let ended = finish(&dir, &["run", "--check", "--allow-files", &rule]);
        assert!(ended.code == Some(2) && ended.stderr.contains(&rule), "{ended:?}");
    }
}

#[test]
fn offers_outlast_restarts_and_are_accepted_declined_or_withdrawn() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let rule = format!("from {}", ada.peer);
    let mut bob = Node::lasting(&dir, "bob", &["--bootstrap", &ada.addr, "--allow-files", &rule]);
    for (number, name) in (1..).zip(["wanted", "declined", "withdrawn", "changed"]) {
        ada.done("send_file", &[("peerId", &bob.peer), ("path", &dir.file(name, name, 0o600))]);
        assert_eq!(reaches(&mut bob, number, "offered").text("name"), name);
    }
    until("the records", || (entries(&dir.path("bob/transfers")) == ["0", "1", "2", "3"]).then_some(()));
    assert!(ctl(&dir, "ada", &["files", "--accept", "1"]).is_err(), "only the receiver accepts");
    assert!(entries(&dir.path("bob/files")).is_empty());
    drop((ada, bob));
    dir.file("changed", "CHANGED", 0o600);
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let mut bob = Node::lasting(&dir, "bob", &["--bootstrap", &ada.addr, "--allow-files", &rule]);
    for (name, option, number) in [
        ("bob", "--accept", "1"),
        ("bob", "--cancel", "2"),
        ("ada", "--cancel", "3"),
        ("bob", "--accept", "4"),
    ] {
        ctl(&dir, name, &["files", option, number]).expect("known");
    }
    reaches(&mut ada, 1, "done");
    reaches(&mut ada, 2, "cancelled");
    reaches(&mut bob, 3, "cancelled");
    assert!(reaches(&mut ada, 4, "failed").text("cause").contains("has changed"));
    reaches(&mut bob, 4, "cancelled");
    until("no part left", || (entries(&dir.path("bob/files")) == ["wanted"]).then_some(()));
}

#[test]
fn a_terminal_accepts_and_sends() {
    let dir = Arc::new(Dir::new());
    let config = dir.file("config", "", 0o600);
    let mut ada = Node::lasting(&dir, "ada", &["--config", &config]);
    let words = [
        "run",
        "--piped-commands",
        "--listen",
        LOOPBACK,
        "-b",
        &ada.addr,
        "--allow-files",
        &format!("from {}", ada.peer),
    ];
    let mut bob = Program::start("bob", &dir, &words);
    let peer = ada.event("peer_connected").text("peerId").to_owned();
    ada.done("send_file", &[("peerId", &peer), ("path", &dir.file("my map", "north", 0o600))]);
    bob.line_with("'my map', 5 bytes: offered; /accept 1");
    bob.write("/accept 1\n");
    let saved = bob.line_with("saved as ");
    dir.file("config", format!("accept-files from {peer}"), 0o600);
    assert_eq!(ada.done("reload", &[]).texts("changed"), ["accept-files"]);
    bob.write(format!("/send {} {}\n", ada.peer, saved.split_once("saved as ").expect("a path").1));
    assert_eq!(fs::read(reaches(&mut ada, 2, "done").text("path")).expect("arrived"), b"north");
}

#[test]
fn damaged_pieces_are_sent_again_and_a_file_arrives_once() {
    let dir = Arc::new(Dir::new());
    let (key, rule) = named(&dir);
    let start = || Node::lasting(&dir, "bob", &["--accept-files", &rule]);
    let bytes = noise(2 * PIECE_BYTES + 3);
    let (pieces, size) = (bytes.chunks(PIECE_BYTES).collect::<Vec<_>>(), bytes.len() as u64);
    let bob = start();
    let mut client = Client::offer(&bob, &key, 7, b"f", size);
    assert_eq!(client.reply(), Some((SEND, 0)));
    client.piece(pieces[0], pieces[0]);
    client.piece(pieces[1], pieces[1]);
    client.piece(b"one", b"two");
    assert_eq!(client.reply(), None);
    assert_eq!(client.again(7, b"f", size).reply(), Some((SEND, 2 * PIECE_BYTES)));

    // A power cut has damaged the second piece.
    drop(bob);
    let (part, whole) = (dir.path("in/.warren-1-7.part"), dir.path("in/f"));
    let file = fs::File::options().write(true).open(&part).expect("the part");
    file.write_all_at(&[0; 512], PIECE_BYTES as u64 + 4096).expect("written");
    let bob = start();
    let mut client = Client::offer(&bob, &key, 7, b"f", size);
    assert_eq!(client.reply(), Some((SEND, PIECE_BYTES)));
    pieces[1..].iter().for_each(|piece| client.piece(piece, piece));
    assert_eq!(client.reply(), Some((DONE, 0)));
    assert!(fs::read(&whole).expect("arrived") == bytes);

    drop(bob);
    assert_eq!(Client::offer(&start(), &key, 7, b"f", size).reply(), Some((DONE, 0)));
    assert_eq!(entries(&dir.path("in")), ["f"]);
    // As FAT is after a power cut between the renaming and the sync.
    for name in ["in/f", "in/.warren-1-7.hashes"] {
        dir.file(name, "", 0o600);
    }
    assert_eq!(Client::offer(&start(), &key, 7, b"f", size).reply(), Some((SEND, 0)));
    fs::remove_file(dir.path("in/.warren-1-7.hashes")).expect("there");
    // As if the node had ended between its record and the renaming.
    fs::rename(&whole, &part).expect("renamed");
    assert_eq!(Client::offer(&start(), &key, 7, b"f", size).reply(), Some((SEND, 0)));
}

#[test]
fn names_are_data() {
    let dir = Arc::new(Dir::new());
    let (key, rule) = named(&dir);
    fs::create_dir(dir.path("in")).expect("made");
    std::os::unix::fs::symlink(dir.path("outside"), dir.path("in/link")).expect("a link");
    let mut bob = Node::lasting(&dir, "bob", &["--accept-files", &rule]);
    let mut client = Client::offer(&bob, &key, 0, b"huge", u64::MAX);
    assert_eq!(client.reply(), Some((TOO_LARGE, 0)));
    assert_eq!(client.again(0, b"more than the disk", limits::FILE_BYTES).reply(), None);
    assert_eq!(client.again(0, b"more than the disk", limits::FILE_BYTES).reply(), Some((FAILED, 0)));
    let names: [(&[u8], &str); 9] = [
        (b"../outside", "_._outside"),
        (b"/etc/passwd", "_etc_passwd"),
        (b"..", "_."),
        (b"", "_"),
        (b".profile", "_profile"),
        (b"-rf", "_rf"),
        ("a\0\n\x1b[2J\u{202e}".as_bytes(), "a___[2J_"),
        (&[0xff; 255], &"\u{fffd}".repeat(80)),
        (b"link", "link-2"),
    ];
    for (number, (name, safe)) in (2..).zip(names) {
        assert_eq!(client.again(1, name, 1).reply(), Some((SEND, 0)));
        client.piece(b"x", b"x and more");
        assert_eq!(client.reply(), Some((DONE, 0)));
        let path = dir.path(&format!("in/{safe}"));
        assert_eq!(reaches(&mut bob, number, "done").text("path"), path);
        assert_eq!(fs::read(path).expect("arrived"), b"x");
    }
    assert_eq!(entries(&dir.path("in")).len(), names.len() + 1);
    assert!(!PathBuf::from(dir.path("outside")).exists());
}

#[test]
fn only_a_named_peer_offers_and_only_while_it_is_named() {
    let dir = Arc::new(Dir::new());
    let (key, rule) = named(&dir);
    let public = "accept-files from room lobby";
    let config = dir.file("config", format!("{public}\naccept-files {rule}"), 0o600);
    let mut bob = Node::lasting(&dir, "bob", &["--config", &config]);
    assert_eq!(Client::offer(&bob, &Keypair::generate_ed25519(), 1, b"f", 1).reply(), Some((NOT_ALLOWED, 0)));
    let mut member = Node::beside(&bob, "member", &[]);
    bob.meets(&member);
    member.done("send_file", &[("peerId", &bob.peer), ("path", &config)]);
    assert!(reaches(&mut member, 1, "failed").text("cause").contains("--allow-files"));
    assert!(bob.done("files", &[]).list("files").is_empty());

    let mut client = Client::offer(&bob, &key, 0, b"f", 1);
    for token in 1..=limits::TRANSFERS_PER_PEER as u64 {
        assert_eq!(client.reply(), Some((SEND, 0)));
        client.again(token, b"f", 1);
    }
    assert_eq!(client.reply(), Some((BUSY, 0)));
    assert_eq!(client.again(0, b"f", 1).reply(), Some((SEND, 0)));
    dir.file("config", public, 0o600);
    bob.done("reload", &[]);
    client.piece(b"x", b"x");
    assert_eq!(client.reply(), None);
    assert_eq!(client.again(0, b"f", 1).reply(), Some((NOT_ALLOWED, 0)));
}

#[test]
#[cfg(feature = "pairing")]
fn a_contacts_transfer_ends_with_the_rule_that_has_accepted_it() {
    let dir = Arc::new(Dir::new());
    let (key, rule) = named(&dir);
    fs::create_dir(dir.path("bob")).expect("a folder");
    let contact = format!("contact ada {} {}", key.public().to_peer_id(), "A".repeat(43));
    dir.file("bob/contacts", format!("warren contacts 1\n{contact}\n"), 0o600);
    let config = dir.file("config", format!("accept-files {rule}"), 0o600);
    let mut bob = Node::lasting(&dir, "bob", &["--config", &config]);
    assert_eq!(bob.done("contacts", &[]).list("peers").len(), 1);
    let mut client = Client::offer(&bob, &key, 0, b"f", 1);
    assert_eq!(client.reply(), Some((SEND, 0)));
    dir.file("config", "dance", 0o600);
    bob.ask("reload", &[]);
    reaches(&mut bob, 1, "cancelled");
}

#[test]
#[cfg(feature = "pairing")]
fn a_member_that_allow_files_does_not_list_cannot_offer() {
    let dir = Arc::new(Dir::new());
    let mut bob = Node::lasting(&dir, "bob", &["--config", &dir.file("config", "", 0o600)]);
    let invited = bob.done("invite", &[("room", "den"), ("role", "member")]);
    let mut ada =
        Node::lasting(&dir, "ada", &["--bootstrap", &bob.addr, "--room", invited.text("invitation")]);
    let (peer, path) = (bob.peer.clone(), dir.file("f", "x", 0o600));
    let mut can_offer = |bob: &mut Node| {
        let before = bob.done("files", &[]).list("files").len();
        ada.done("send_file", &[("peerId", &peer), ("path", &path)]);
        until("the offer or its refusal", || {
            let is_refused = ada.done("files", &[]).list("files").last()?.text("state") == "failed";
            let is_listed = bob.done("files", &[]).list("files").len() > before;
            (is_refused || is_listed).then_some(is_listed)
        })
    };
    until("that the owner lists the newcomer", || can_offer(&mut bob).then_some(()));
    for (rule, is_allowed) in [(named(&dir).1, false), ("from room den".into(), true)] {
        dir.file("config", format!("allow-files {rule}"), 0o600);
        bob.done("reload", &[]);
        assert_eq!(can_offer(&mut bob), is_allowed, "{rule}");
    }
}

#[test]
fn a_member_of_a_private_room_sends_more_files_than_the_list_holds() {
    let dir = Arc::new(Dir::new());
    let mut bob = Node::lasting(&dir, "bob", &["--accept-files", "from room den"]);
    let invited = bob.done("invite", &[("room", "den"), ("role", "member")]);
    let mut ada =
        Node::lasting(&dir, "ada", &["--bootstrap", &bob.addr, "--room", invited.text("invitation")]);
    bob.wait("ada", |event| event.text("room") == "den" && event.text("nick") == "ada");
    let (peer, path) = (bob.peer.clone(), dir.file("f", "x", 0o600));
    let fields = [("peerId", peer.as_str()), ("path", &path)];
    until("that the owner lists the newcomer", || ctl(&dir, "ada", &["send-file", &peer, &path]).ok());
    let (tries, count) = (ada.done("files", &[]).list("files").len() as u32, limits::TRANSFERS as u32 + 2);
    for first in (tries + 1..=tries + count).step_by(6) {
        (0..6).for_each(|_| drop(ada.done("send_file", &fields)));
        (first..first + 6).for_each(|number| drop(reaches(&mut ada, number, "done")));
    }
    assert_eq!(entries(&dir.path("bob/files")).len(), 1 + count as usize);
    assert_eq!(bob.done("files", &[]).list("files").len(), limits::TRANSFERS);
    bob.done("remove", &[("room", "den"), ("peerId", &ada.peer)]);
    ada.done("send_file", &fields);
    reaches(&mut ada, tries + count + 1, "failed");
}

#[test]
#[cfg(feature = "mail")]
fn a_file_does_not_go_to_a_member_that_took_the_name_of_its_peer() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let (rule, path) = (format!("from {}", ada.peer), dir.file("f", "x", 0o600));
    let bob = Node::lasting(&dir, "bob", &["--bootstrap", &ada.addr, "--accept-files", &rule]);
    ada.wait("bob", |event| event.text("nick") == "bob");
    ctl(&dir, "ada", &["send-file", "bob", &path]).expect("sent");
    drop(bob);
    ada.event("member_left");
    ctl(&dir, "ada", &["send-file", "--no-wait", "bob", &path]).expect("it waits");
    let eve = Node::beside(&ada, "eve", &["--nick", "bob", "--accept-files", &rule]);
    ada.wait("eve", |event| event.text("peerId") == eve.peer && event.text("nick") == "bob");
    assert!(ctl(&dir, "ada", &["send-file", "bob", &path]).expect_err("ambiguous").contains("several"));
}

#[test]
fn a_full_disk_keeps_what_has_arrived() {
    let dir = Arc::new(Dir::new());
    let (key, rule) = named(&dir);
    fs::create_dir(dir.path("in")).expect("made");
    let piece = noise(PIECE_BYTES);
    dir.file("in/.warren-1-7.part", &piece, 0o600);
    dir.file("in/.warren-1-7.hashes", Sha256::digest(&piece), 0o600);
    let mut bob = Node::lasting(&dir, "bob", &["--accept-files", &rule]);
    let mut client = Client::offer(&bob, &key, 7, b"f", limits::FILE_BYTES);
    assert_eq!(client.reply(), None);
    assert_eq!(client.again(7, b"f", limits::FILE_BYTES).reply(), None);
    assert!(bob.done("files", &[]).list("files")[0].text("cause").contains("space"));
    assert_eq!(entries(&dir.path("in")).len(), 2);
}

#[test]
#[cfg(feature = "terminal")]
fn offers_have_a_rate_and_muting_stops_them() {
    let dir = Arc::new(Dir::new());
    let (key, rule) = named(&dir);
    let mut bob = Node::lasting(&dir, "bob", &["--allow-files", &rule]);
    let mut client = Client::offer(&bob, &key, 0, b"f", u64::MAX);
    assert_eq!(client.reply(), Some((TOO_LARGE, 0)));
    let is_busy = |token: u64| {
        client.again(token, b"f", 1);
        let mut other = smol::block_on(client.0.open("/warren/file/2.0.0"));
        if token <= limits::FILE_OFFER_BURST.into() {
            reaches(&mut bob, token as u32, "offered");
        }
        let withdrawal = [&[1][..], &token.to_be_bytes(), &1u64.to_be_bytes(), b"\x01f", &[0; 9]].concat();
        smol::block_on(client.0.drive(other.write_all(&withdrawal))).expect("it reads");
        client.reply() == Some((BUSY, 0))
    };
    assert!((1..2 * u64::from(limits::FILE_OFFER_BURST)).any(is_busy));
    ctl(&dir, "bob", &["mute", &key.public().to_peer_id().to_string()]).expect("muted");
    assert_eq!(client.again(0, b"f", 1).reply(), Some((NOT_ALLOWED, 0)));
}
