//! Messages to one peer: they arrive once, whichever node is away or killed, and a hostile peer gets its share at most.
//!
//! Letters of one sender arrive in order, so a later one shows that nothing else came before it. Dropping a node kills it.

use std::{fs, sync::Arc, time::Instant};

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::identity::Keypair;
use prost::Message as _;
use warren::internal::{
    Timestamp,
    direct::{self, Card, Request, Verdict},
    envelope::{Body, seal},
    limits,
};

use crate::{
    home::now_ms,
    hostile::Hostile,
    net::{Dir, Ended, Json, LOOPBACK, Node, Program, finish, pair},
    streams::Silent,
};

/// The files of a node, which outlast it.
struct Home(Arc<Dir>, &'static str);

impl Home {
    fn new(nick: &'static str) -> Self {
        Home(Arc::new(Dir::new()), nick)
    }

    fn start(&self, options: &[&str]) -> Node {
        let (state, control) = (self.0.path("kept"), self.0.path("control"));
        let words = ["run", "--listen", LOOPBACK, "--no-discovery", "--nick", self.1];
        let files = ["--state-dir", &state, "--control", &control];
        Node::start_in(self.0.clone(), self.1, &[&words[..], &files, options].concat())
    }

    fn ctl(&self, words: &[&str]) -> Ended {
        finish(&self.0, &[&["ctl", "--control", &self.0.path("control")], words].concat())
    }
}

fn write(node: &mut Node, to: &str, text: &str) {
    assert_eq!(node.done("direct", &[("nick", to), ("text", text)]).text("state"), "sent");
}

fn until_state(node: &mut Node, text: &str, state: &str) {
    node.wait(state, |event| event.text("text") == text && event.text("state") == state);
}

fn until_named(node: &mut Node, nick: &str) {
    node.wait(nick, |event| event.text("nick") == nick);
}

fn until_problem(node: &mut Node, part: &str) {
    node.wait(part, |event| event.text("message").contains(part));
}

fn next_text(node: &mut Node) -> String {
    node.event("direct").text("text").into()
}

/// A client that sends whatever a test wants.
struct Eve(Keypair, Silent);

impl Eve {
    fn stranger(node: &Node) -> Self {
        let key = Keypair::generate_ed25519();
        let connection = smol::block_on(Silent::dial_as(&key, &node.addr));
        Eve(key, connection)
    }

    fn join(&self, node: &mut Node) -> Hostile {
        let neighbour = Hostile::meet(&node.addr);
        neighbour.say(&self.envelope("lobby", &Body::Here(Vec::new(), Vec::new())));
        until_named(node, "eve");
        neighbour
    }

    fn envelope(&self, room: &str, body: &Body) -> Vec<u8> {
        let now = Timestamp::from_ms(now_ms());
        seal(&self.0, &room.parse().expect("a room"), &"eve".parse().expect("a nickname"), now, body)
            .expect("signed")
    }

    fn letter(&self, to: &str, text: &str) -> Request {
        Request { message: self.envelope(to, &Body::Direct(text.into())), ..Request::default() }
    }

    fn ask(&mut self, request: &Request) -> Option<Verdict> {
        let mut stream = smol::block_on(self.1.open(direct::PROTOCOL.as_ref()));
        smol::block_on(self.1.drive(async {
            let mut verdict = [0];
            stream.write_all(&request.encode_length_delimited_to_vec()).await.ok()?;
            stream.flush().await.ok()?;
            stream.read_exact(&mut verdict).await.ok()?;
            Some(verdict[0].into())
        }))
    }
}

#[test]
fn a_terminal_writes_to_a_member_that_is_no_neighbour() {
    let (mut hub, mut bob) = pair();
    let dir = Dir::new();
    let words = [
        "run",
        "--piped-commands",
        "--listen",
        LOOPBACK,
        "--no-discovery",
        "--nick",
        "cy",
        "--bootstrap",
        &hub.addr,
    ];
    let mut cy = Program::start("cy", &dir, &words);
    cy.line_with("bob (");
    cy.write("/msg bob for you\n");
    cy.line_with("[from you, sent] to bob");
    cy.line_with("[from you, delivered] to bob");
    assert_eq!(next_text(&mut bob), "for you");
    write(&mut bob, "cy", "\x1b[2Jthanks");
    assert!(cy.line_with("[to you] bob").ends_with("\u{fffd}[2Jthanks"));
    cy.write("/inbox bob\n");
    cy.line_with("for you");
    assert!(hub.done("inbox", &[]).list("messages").is_empty());
}

#[test]
fn letters_outlast_a_killed_sender_and_a_lost_receipt_shows_none_twice() {
    let (adas, bobs) = (Home::new("ada"), Home::new("bob"));
    let mut ada = adas.start(&[]);
    let bob = bobs.start(&["--bootstrap", &ada.addr]);
    until_named(&mut ada, "bob");
    drop(bob);
    ada.event("member_left");
    write(&mut ada, "bob", "one");
    let waited = adas.ctl(&["msg", "--wait", "0", "bob", "two"]);
    assert_eq!((waited.code, &*waited.stdout), (Some(4), "sent\n"));
    drop(ada);
    let undelivered = fs::read(adas.0.path("kept/mail")).expect("a journal");

    let mut ada = adas.start(&[]);
    let mut bob = bobs.start(&["--bootstrap", &ada.addr]);
    assert_eq!([next_text(&mut bob), next_text(&mut bob)], ["one", "two"]);
    until_state(&mut ada, "two", "delivered");
    drop((ada, bob));

    // The power failed while the first receipt was written.
    fs::write(adas.0.path("kept/mail"), [&undelivered[..], b"\x01\x10torn"].concat()).expect("written");
    let mut ada = adas.start(&[]);
    let mut bob = bobs.start(&["--bootstrap", &ada.addr]);
    until_state(&mut ada, "two", "delivered");
    assert_eq!(adas.ctl(&["msg", "--wait", "30", "bob", "three"]).stdout, "sent\ndelivered\n");
    assert_eq!(next_text(&mut bob), "three");
    drop(ada);
    assert_eq!(adas.start(&[]).done("inbox", &[]).list("messages").len(), 3);
}

#[test]
fn a_mailbox_hands_over_what_it_cannot_read_when_the_sender_is_gone() {
    let (adas, bobs, pis) = (Home::new("ada"), Home::new("bob"), Home::new("pi"));
    let owner = bobs.start(&[]).peer.clone();
    let as_mailbox = ["--room", "shed", "--mailbox-for", &owner];
    let (mut ada, pi) = (adas.start(&[]), pis.start(&as_mailbox));
    let bob = bobs.start(&["--bootstrap", &ada.addr, "--mailbox", &pi.addr]);
    until_named(&mut ada, "bob");
    drop(bob);
    ada.done("quit", &[]);
    drop(ada);
    let mut ada = adas.start(&[]);
    write(&mut ada, "bob", "under the pot");
    until_state(&mut ada, "under the pot", "held");
    drop((ada, pi));
    let held = fs::read(pis.0.path("kept/mail")).expect("a journal");
    assert!(!String::from_utf8_lossy(&held).contains("under the pot"));

    let pi = pis.start(&as_mailbox);
    let mut bob = bobs.start(&["--mailbox", &pi.addr]);
    assert_eq!(next_text(&mut bob), "under the pot");
    let mut ada = adas.start(&["--bootstrap", &bob.addr]);
    until_state(&mut ada, "under the pot", "delivered");
    write(&mut ada, "bob", "found it?");
    assert_eq!(next_text(&mut bob), "found it?");
    until_problem(&mut Node::start("cy", &["--mailbox", &pi.addr]), "--mailbox-for");
}

#[test]
fn a_removed_device_cannot_write_through_a_mailbox() {
    let [key, pi, lost, member] = [(); 4].map(|()| Keypair::generate_ed25519());
    let mailbox = format!("/ip4/127.0.0.1/tcp/1/p2p/{}", pi.public().to_peer_id());
    let dir = Dir::new();
    let identity = dir.file("key", key.to_protobuf_encoding().expect("a key"), 0o600);
    let mut bob = Node::start("bob", &["--identity", &identity, "--mailbox", &mailbox]);
    bob.done("remove", &[("peerId", &lost.public().to_peer_id().to_string())]);
    let mut eve = Eve(pi.clone(), smol::block_on(Silent::dial_as(&pi, &bob.addr)));
    // In the lobby, anybody may be a member.
    for (author, text) in [(lost, "of a thief"), (member, "of a member")] {
        eve.0 = author;
        let letter = eve.letter(&bob.peer, text).message;
        let card = Card::new(&key, &mailbox.parse().expect("an address")).expect("a card");
        let request = card.deposit(&pi, &key.public().to_peer_id(), &letter).expect("sealed");
        assert_eq!(eve.ask(&request), Some(Verdict::Taken));
    }
    assert_eq!(next_text(&mut bob), "of a member");
}

#[test]
fn a_mailbox_takes_nothing_for_a_device_that_it_has_removed() {
    let bob = Keypair::generate_secp256k1();
    let owner = bob.public().to_peer_id();
    let mut pi = Node::start("pi", &["--mailbox-for", &owner.to_string()]);
    let card = Card::new(&bob, &pi.addr.parse().expect("an address")).expect("a card");
    let mut eve = Eve::stranger(&pi);
    let deposit = card.deposit(&eve.0, &owner, b"sealed").expect("sealed");
    assert_eq!(eve.ask(&deposit), Some(Verdict::Taken));
    pi.done("remove", &[("peerId", &owner.to_string())]);
    assert_eq!(eve.ask(&deposit), Some(Verdict::Refused));
}

#[cfg(feature = "dns")]
#[test]
fn a_sender_reaches_a_mailbox_that_its_owner_knows_by_name() {
    let [adas, bobs, pis] = ["ada", "bob", "pi"].map(Home::new);
    let owner = bobs.start(&[]).peer.clone();
    let pi = pis.start(&["--room", "shed", "--mailbox-for", &owner]);
    let named = pi.addr.replace("/ip4/127.0.0.1/", "/dns4/localhost/");
    let mut bob = bobs.start(&["--mailbox", &named]);
    bob.event_of("peer_connected", &pi.peer);
    let mut ada = adas.start(&["--bootstrap", &bob.addr]);
    until_named(&mut ada, "bob");
    drop(bob);
    write(&mut ada, "bob", "under the pot");
    until_state(&mut ada, "under the pot", "held");
}

#[test]
fn a_mailbox_takes_a_share_from_peers_with_the_token_of_an_owner() {
    let bob = Keypair::generate_secp256k1();
    let owner = bob.public().to_peer_id();
    let pi = Node::start("pi", &["--mailbox-for", &owner.to_string()]);
    let mut eve = Eve::stranger(&pi);
    let own = eve.0.clone();
    let count = std::cell::Cell::new(0);
    let mut deposit = |key: &Keypair, mailbox: &str, to| {
        let card = Card::new(key, &mailbox.parse().expect("an address")).expect("a card");
        eve.ask(&card.deposit(&own, &to, &[count.replace(count.get() + 1); 20 * 800]).expect("sealed"))
            .expect("a verdict")
    };
    assert_eq!(deposit(&own, &pi.addr, owner), Verdict::Refused);
    assert_eq!(deposit(&own, &pi.addr, own.public().to_peer_id()), Verdict::Refused);
    assert_eq!(deposit(&bob, &format!("/p2p/{owner}"), owner), Verdict::Refused, "for another mailbox");
    assert_eq!([(); 4].map(|()| deposit(&bob, &pi.addr, owner)), [Verdict::Taken; 4]);
    assert_eq!(deposit(&bob, &pi.addr, owner), Verdict::Full);
    count.set(count.get() - 2);
    assert_eq!(deposit(&bob, &pi.addr, owner), Verdict::Taken, "a repeat takes no room");
}

#[test]
fn a_stranger_gets_nothing_and_a_member_its_share_until_it_is_muted() {
    let home = Home::new("bob");
    let mut bob = home.start(&["--no-stdin"]);
    let (mut eve, to) = (Eve::stranger(&bob), bob.peer.clone());
    assert_eq!(eve.ask(&eve.letter(&to, "of a stranger")), Some(Verdict::Refused));
    assert_eq!(eve.ask(&Request::default()), Some(Verdict::Refused));

    let _neighbour = eve.join(&mut bob);
    let mut ada = Node::beside(&bob, "ada", &[]);
    let mut forged = eve.letter(&to, "forged");
    *forged.message.last_mut().expect("a signature") ^= 1;
    let owner = to.parse::<libp2p::PeerId>().expect("a peer ID").to_bytes();
    for request in [
        forged,
        eve.letter(&ada.peer, "to another peer"),
        Eve::stranger(&bob).letter(&to, "of another author"),
        Request { message: eve.envelope(&to, &Body::text("said in a room")), ..Request::default() },
        Request { owner, ..eve.letter(&to, "as its mailbox") },
    ] {
        assert_eq!(eve.ask(&request), Some(Verdict::Refused));
    }
    assert_eq!(eve.ask(&eve.letter(&to, &"x".repeat(2 * limits::TEXT_BYTES))), None);

    let mut flood = |n: usize| eve.ask(&eve.letter(&to, &format!("{n:16000}"))).expect("a verdict");
    assert_eq!((0..10).filter(|n| flood(*n) == Verdict::Taken).count(), 4);
    write(&mut ada, &to, "honest");
    until_state(&mut ada, "honest", "delivered");
    assert_eq!(home.ctl(&["inbox"]).stdout.matches("[to you, new]").count(), 5);
    assert_eq!(flood(10), Verdict::Taken, "read letters make room");
    home.ctl(&["mute", "eve"]);
    assert_eq!(flood(11), Verdict::Refused);
    assert_eq!(Json::parse(home.ctl(&["--json", "inbox"]).stdout.trim()).list("messages").len(), 1);
}

/// Starts a stranger to `recipient`, whose outbox has no space for one more of the returned text.
fn ada_with_full_outbox(recipient: &Node) -> (Node, String) {
    let mut ada = Node::beside(recipient, "ada", &[]);
    let long = "x".repeat(limits::TEXT_BYTES);
    (0..3).for_each(|_| write(&mut ada, &recipient.peer, &long));
    (ada, long)
}

#[test]
fn a_sender_learns_of_refusals_and_of_a_full_outbox() {
    let bob = Node::start("bob", &["--room", "den"]);
    let (mut ada, long) = ada_with_full_outbox(&bob);
    let (own, longer) = (ada.peer.clone(), long.clone() + "x");
    for (to, text, part) in [
        (&*bob.peer, &*long, "outbox is full"),
        (&bob.peer, &longer, "16385 bytes"),
        (&bob.peer, "", "empty"),
        (&own, "hi", "itself"),
        ("zed", "hi", "'zed'"),
    ] {
        let refusal = ada.ask("direct", &[("nick", to), ("text", text)]);
        assert!(refusal.text("message").contains(part), "{refusal:?}");
    }
    until_problem(&mut ada, "takes none");
    ada.done("join", &[("room", "den")]);
    until_state(&mut ada, &long, "delivered");
}

#[test]
fn removing_a_stranger_frees_its_part_of_the_outbox() {
    let bob = Node::start("bob", &["--room", "den"]);
    let (mut ada, long) = ada_with_full_outbox(&bob);
    let refusal = ada.ask("direct", &[("nick", &bob.peer), ("text", &long)]);
    assert!(refusal.text("message").contains("'warren remove'"), "{refusal:?}");
    let answer = ada.ask("remove", &[("peerId", &bob.peer)]);
    assert!(format!("{answer:?}").contains("dropped 3 undelivered direct messages"), "{answer:?}");
    let refusal = ada.ask("direct", &[("nick", &bob.peer), ("text", &long)]);
    assert!(refusal.text("message").contains("was removed"), "{refusal:?}");
    ada.done("allow", &[("peer", &bob.peer), ("rights", "9")]);
    write(&mut ada, &bob.peer, &long);
}

#[test]
fn typing_marks_are_spaced_and_can_be_switched_off() {
    let mut bob = Node::start("bob", &[]);
    let (to, begun) = (bob.peer.clone(), Instant::now());
    let typists = [&["--no-typing"][..], &[]].map(|options| {
        let mut typist = Node::beside(&bob, "typist", options);
        for text in ["one", "two", "three", "four"] {
            typist.done("typing", &[("peerId", &to)]);
            write(&mut typist, &to, text);
            until_state(&mut typist, text, "delivered");
        }
        typist
    });
    assert_eq!(bob.event("typing").text("peerId"), typists[1].peer);
    let allowed = begun.elapsed().as_secs() / limits::TYPING_INTERVAL.as_secs();
    bob.done("quit", &[]);
    let more =
        std::iter::from_fn(|| bob.next_event()).filter(|event| event.text("event") == "typing").count();
    assert!(more as u64 <= allowed, "{more} more marks");
}

#[test]
fn a_letter_is_not_confirmed_before_the_disk_has_it_and_damage_spares_later_ones() {
    let home = Home::new("bob");
    let mut bob = home.start(&["--no-stdin"]);
    let (mut eve, path) = (Eve::stranger(&bob), home.0.path("kept/mail"));
    let _neighbour = eve.join(&mut bob);
    fs::create_dir(&path).expect("in the way");
    let letter = eve.letter(&bob.peer, "one");
    assert_eq!([(); 2].map(|()| eve.ask(&letter)), [Some(Verdict::Full); 2]);
    fs::remove_dir(&path).expect("removed");
    assert_eq!(eve.ask(&letter), Some(Verdict::Taken));
    assert!(fs::read(&path).expect("a journal").len() > letter.message.len());
    assert_eq!(eve.ask(&eve.letter(&bob.peer, "two")), Some(Verdict::Taken));
    drop(bob);

    let mut bytes = fs::read(&path).expect("a journal");
    bytes[20] ^= 1;
    fs::write(&path, &bytes).expect("written");
    assert_eq!(home.start(&[]).done("inbox", &[]).list("messages")[0].text("text"), "two");
    assert_eq!(fs::read(path + ".damaged").expect("a copy"), bytes);
}

#[test]
fn only_a_new_letter_of_the_user_displaces_a_held_one() {
    let bobs = Home::new("bob");
    let pi = Node::start("pi", &["--room", "shed", "--mailbox-for", &bobs.start(&[]).peer]);
    let mut ada = Node::start("ada", &[]);
    let bob = bobs.start(&["--bootstrap", &ada.addr, "--mailbox", &pi.addr]);
    until_named(&mut ada, "bob");
    drop(bob);
    let text = |n: usize| format!("{n:x>15000}");
    for n in 0..4 {
        write(&mut ada, "bob", &text(n));
        until_state(&mut ada, &text(n), "held");
    }
    for nick in ["cy", "di"] {
        let mut member = Node::beside(&ada, nick, &[]);
        (10..13).for_each(|n| write(&mut member, &ada.peer, &text(n)));
        until_state(&mut member, &text(12), "delivered");
    }
    write(&mut ada, "bob", &text(4));
    until_state(&mut ada, &text(0), "expired");
}

#[test]
fn made_up_authors_behind_a_mailbox_have_one_share() {
    let (home, pi) = (Home::new("bob"), Keypair::generate_ed25519());
    let key = Keypair::generate_ed25519();
    let identity = home.0.file("key", key.to_protobuf_encoding().expect("encoded"), 0o600);
    let mailbox = format!("/ip4/127.0.0.1/tcp/1/p2p/{}", pi.public().to_peer_id());
    let bob = home.start(&["--no-stdin", "--identity", &identity, "--mailbox", &mailbox]);
    let mut eve = Eve(pi.clone(), smol::block_on(Silent::dial_as(&pi, &bob.addr)));
    let is_taken = |n: &usize| {
        eve.0 = Keypair::generate_ed25519();
        let letter = eve.letter(&bob.peer, &format!("{n:16000}")).message;
        let card = Card::new(&key, &mailbox.parse().expect("an address")).expect("a card");
        eve.ask(&card.deposit(&pi, &key.public().to_peer_id(), &letter).expect("sealed"))
            == Some(Verdict::Taken)
    };
    assert_eq!((0..10).filter(is_taken).count(), 8);
}

#[cfg(feature = "private")]
#[test]
fn only_present_members_of_private_rooms_write_through_a_mailbox() {
    let [pi, key, member, former, answered, made_up] = [(); 6].map(|()| Keypair::generate_ed25519());
    let start = |nick, key: &Keypair, options: &[&str]| {
        let home = Home::new(nick);
        let identity = home.0.file("key", key.to_protobuf_encoding().expect("encoded"), 0o600);
        home.start(&[&["--identity", &identity], options].concat())
    };
    let id = |key: &Keypair| key.public().to_peer_id().to_string();
    let mailbox = format!("/ip4/127.0.0.1/tcp/1/p2p/{}", id(&pi));
    let mut bob = start("bob", &key, &["--mailbox", &mailbox]);
    let invitation = bob.invitation("family");
    bob.done("leave", &[("room", "lobby")]);
    for key in [&member, &former, &answered] {
        let mut guest = start("guest", key, &["--room", &invitation]);
        bob.event_of("member_joined", &id(key));
        guest.done("quit", &[]);
        bob.event_of("member_left", &id(key));
    }
    write(&mut bob, &id(&answered), "are you there?");
    for key in [&former, &answered] {
        bob.done("remove", &[("room", "family"), ("nick", &id(key))]);
    }

    let mut eve = Eve(pi.clone(), smol::block_on(Silent::dial_as(&pi, &bob.addr)));
    let mut hand_over = |author: &Keypair, text| {
        eve.0 = author.clone();
        let letter = eve.letter(&id(&key), text).message;
        let card = Card::new(&key, &mailbox.parse().expect("an address")).expect("a card");
        let request = card.deposit(&pi, &key.public().to_peer_id(), &letter).expect("sealed");
        assert_eq!(eve.ask(&request), Some(Verdict::Taken), "the mailbox must not keep '{text}'");
    };
    for (author, text) in
        [(&former, "former"), (&answered, "answered"), (&made_up, "made up"), (&member, "member")]
    {
        hand_over(author, text);
    }
    assert_eq!(next_text(&mut bob), "member");
    bob.done("join", &[("room", "lobby")]);
    hand_over(&former, "former");
    hand_over(&made_up, "of the lobby");
    assert_eq!(next_text(&mut bob), "of the lobby");
}

#[test]
fn a_service_prints_no_text() {
    let (mut ada, dir) = (Node::start("ada", &["--nick", "ada"]), Dir::new());
    let words = [
        "run",
        "--listen",
        LOOPBACK,
        "--no-discovery",
        "--no-stdin",
        "--nick",
        "cy",
        "--bootstrap",
        &ada.addr,
    ];
    let mut cy = Program::start("cy", &dir, &words);
    until_named(&mut ada, "cy");
    write(&mut ada, "cy", "secret");
    assert!(!cy.line_with("a direct message from ada").contains("secret"));
}
