//! `warren run` at a terminal beside the user's running node, and the bell.

use std::{fs, sync::Arc};

use crate::{
    home::RUN,
    net::{Dir, Node, finish, quiet, until, warren},
    pty::{Pty, terminal},
};

const PROMPT: &str = "family (private)> ";

fn service(dir: &Arc<Dir>, options: &[&str]) -> Node {
    Node::at_home(dir, "ada", &[&["--no-stdin", "--remember", "--nick", "ada"], options].concat())
}

/// ada's service, and bob in her private room.
fn family() -> (Node, Node) {
    let mut ada = service(&Arc::new(Dir::new()), &[]);
    let invitation = finish(&ada.dir, &["invite", "--private", "family"]).stdout;
    let mut bob = Node::beside(&ada, "bob", &["--nick", "bob", "--room", invitation.trim()]);
    bob.learn_nick_of(&ada.peer);
    ada.learn_nick_of(&bob.peer);
    (ada, bob)
}

fn code(mut chat: Pty) -> Option<i32> {
    until("the chat's end", || chat.child.try_wait().expect("a child")).code()
}

#[test]
fn a_terminal_chats_as_the_service_and_leaves_it_running() {
    let (mut ada, mut bob) = family();
    bob.say("good night, ada");
    bob.done("direct", &[("nick", "ada"), ("text", "psst")]);
    ada.hear("good night, ada");
    ada.event("direct");
    let mut chat = terminal(&ada.dir, &[&RUN[..], &["--nick", "countess"]].concat());
    chat.shows("ignored, because your node runs already: --nick");
    let before = chat.shows("unread direct messages: 1");
    assert!(
        before.contains("good night, ada") && before.contains(PROMPT) && !before.contains('\x07'),
        "{before}"
    );
    chat.press("b\tgood morning\r/quit\r");
    assert_eq!(bob.hear("bob: good morning").text("peerId"), ada.peer);
    assert_eq!(code(chat), Some(0));
    let mut chat = terminal(&ada.dir, &[&RUN[..], &["--room", "den"]].concat());
    chat.shows("den (public)> ");
    chat.press("\x04");
    assert_eq!(code(chat), Some(0));
    assert!(finish(&ada.dir, &["ctl", "rooms"]).stdout.contains("den"));
    let typed = fs::read_to_string(ada.dir.path("state/warren/history.typed")).unwrap_or_default();
    assert!(!typed.contains("morning"), "{typed}");
}

#[test]
fn lines_and_the_room_outlast_a_restart_of_the_service() {
    let (ada, mut bob) = family();
    let (mut chat, dir) = (terminal(&ada.dir, &RUN), ada.dir.clone());
    chat.shows(PROMPT);
    drop(ada);
    chat.shows("[node stopped] ");
    chat.press("meanwhile\rhalf a ");
    chat.shows("half a ");
    let ada = service(&dir, &["--room", "lobby", "--bootstrap", &bob.addr]);
    assert_eq!(bob.hear("meanwhile").text("room"), "family");
    chat.press("line\r");
    bob.hear("half a line");
    drop(ada);
    chat.shows("the node has stopped");
    chat.press("too late\r/quit\r");
    chat.shows("not sent: too late");
    assert_eq!(code(chat), Some(1));
}

#[test]
fn a_service_that_has_lost_the_private_room_gets_no_line_for_it() {
    let (ada, _bob) = family();
    let (mut chat, other) = (terminal(&ada.dir, &RUN), Arc::new(Dir::new()));
    let (dir, key, socket) =
        (ada.dir.clone(), ada.dir.path("state/warren/identity.key"), ada.dir.path("state/warren/control"));
    chat.shows(PROMPT);
    drop(ada);
    chat.shows("[node stopped] ");
    chat.press("a secret\r");
    chat.shows("a secret\r\n");
    let _ada = service(&other, &["--identity", &key, "--control", &socket, "--room", "family"]);
    chat.shows("not sent: a secret");
    chat.shows("no longer has the private room 'family'");
    assert_eq!(finish(&dir, &["ctl", "outbox"]).stdout, "no line waits\n");
}

#[test]
fn paths_are_those_of_the_terminal() {
    let ((ada, _bob), here) = (family(), Dir::new());
    here.file("list.txt", "wine", 0o600);
    let mut command = warren(&ada.dir);
    command.args(quiet(&RUN)).current_dir(here.path(""));
    let mut chat = Pty::start(command);
    chat.shows(PROMPT);
    chat.press("/attach list.txt\r");
    chat.shows("attached in family");
    fs::remove_file(here.path("list.txt")).expect("a file");
    chat.press("/save\r");
    chat.shows("saved as");
    assert_eq!(fs::read_to_string(here.path("list.txt")).expect("saved"), "wine");
}

#[test]
fn a_pipe_and_another_key_get_nodes_of_their_own() {
    let ada = service(&Arc::new(Dir::new()), &[]);
    assert!(finish(&ada.dir, &RUN).stderr.contains("temporary identity"));
    let shown =
        terminal(&ada.dir, &[&RUN[..], &["--state-dir", &ada.dir.path("other")]].concat()).shows("peer ID");
    assert!(!shown.contains("attached") && !shown.contains("you are ada"), "{shown}");
}

#[test]
fn a_mention_and_a_direct_message_ring_the_bell() {
    for is_attached in [false, true] {
        let (dir, mut bob) = (Arc::new(Dir::new()), Node::called("bob", &[]));
        let _service = is_attached.then(|| service(&dir, &[]));
        let mut chat = terminal(&dir, &RUN);
        chat.shows("lobby (public)> ");
        chat.press(&format!("/nick Lina\r/connect {}\r", bob.addr));
        chat.shows("is in lobby");
        bob.wait("her name", |event| event.text("nick") == "Lina");
        bob.say("Carolina is far \x07");
        bob.say("lina, come down");
        assert_eq!(chat.shows("come down\x07").matches('\x07').count(), 1);
        bob.done("direct", &[("nick", "Lina"), ("text", "psst")]);
        chat.shows("psst\x07");
        chat.press("/inbox\r");
        chat.shows("[to you] bob");
    }
}

#[test]
fn a_terminal_is_told_when_there_are_more_earlier_lines_than_it_shows() {
    let (mut ada, mut bob) = family();
    let most = warren::internal::limits::HISTORY_JOINED;
    for count in 1..=most + 1 {
        let text = format!("line {count}.");
        bob.say(&text);
        ada.hear(&text);
        if count >= most {
            let shown = terminal(&ada.dir, &RUN).shows("is in family");
            assert!(shown.contains("line 2.") && shown.contains(&text), "{shown}");
            assert_eq!(shown.contains("earlier lines are not shown"), count > most, "{shown}");
        }
    }
}
