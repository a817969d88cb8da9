//! What a connection took along when it died is heard afterwards, and the next connection abridges messages again.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
};

use warren_sim::in_virtual_time;

use crate::net::{LOOPBACK, Node, until};

/// Carries TCP between a port of its own and another one, until it does not.
struct Link {
    port: u16,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    /// What is sent into it gets nowhere, and nobody notices.
    is_dead: AtomicBool,
    /// Only the bytes to the dialler get nowhere.
    is_dialler_deaf: AtomicBool,
    /// Bytes that got nowhere, from the dialler and to it.
    swallowed: [AtomicUsize; 2],
    /// Bytes from the dialler.
    sent: AtomicUsize,
    streams: Mutex<Vec<TcpStream>>,
}

/// A message of a room is longer than this, and a keep-alive shorter.
const MESSAGE_BYTES: usize = 100;

impl Link {
    fn new(to: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let state = Arc::new(State::default());
        let link = Link { port, state: state.clone() };
        thread::spawn(move || {
            for dialler in listener.incoming().map_while(Result::ok) {
                let listener = TcpStream::connect(("127.0.0.1", to)).expect("somebody listens");
                let ways = [(&dialler, &listener), (&listener, &dialler)];
                for (way, (from, to)) in ways.into_iter().enumerate() {
                    let (mut from, mut to) = (from.try_clone().expect("open"), to.try_clone().expect("open"));
                    let state = state.clone();
                    thread::spawn(move || {
                        let mut buf = [0; 4096];
                        while let Ok(count @ 1..) = from.read(&mut buf) {
                            state.sent.fetch_add(if way == 0 { count } else { 0 }, Ordering::SeqCst);
                            if state.is_dead.load(Ordering::SeqCst)
                                || way == 1 && state.is_dialler_deaf.load(Ordering::SeqCst)
                            {
                                state.swallowed[way].fetch_add(count, Ordering::SeqCst);
                            } else if to.write_all(&buf[..count]).is_err() {
                                return;
                            }
                        }
                        // The other way ends, too; it may have already.
                        let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
                    });
                }
                state.streams.lock().expect("no panics").extend([dialler, listener]);
            }
        });
        link
    }

    fn die(&self) {
        self.state.is_dead.store(true, Ordering::SeqCst);
    }

    /// Waits until something was said into it from both ends, closes what there is, and carries the next connection.
    fn come_back(&self) {
        let is_enough = |bytes: &AtomicUsize| bytes.load(Ordering::SeqCst) >= MESSAGE_BYTES;
        until("words into the void", || self.state.swallowed.iter().all(is_enough).then_some(()));
        for stream in self.state.streams.lock().expect("no panics").drain(..) {
            // It may have ended by itself.
            let _ = stream.shutdown(Shutdown::Both);
        }
        self.state.is_dead.store(false, Ordering::SeqCst);
    }
}

/// ada, and bob, who has dialled her through the link.
fn linked(options: &[&str]) -> (Node, Node, Link) {
    let quiet = [&["--tcp-only", "--no-discovery"], options].concat();
    let mut ada = Node::start("ada", &quiet);
    let port = ada.addr.split('/').nth(4).and_then(|port| port.parse().ok()).expect("/ip4/IP/tcp/PORT");
    let link = Link::new(port);
    let addr = format!("/ip4/127.0.0.1/tcp/{}/p2p/{}", link.port, ada.peer);
    let words = [&["run", "--listen", LOOPBACK, "--bootstrap", &addr], &quiet[..]].concat();
    let mut bob = Node::with_words("bob", &words);
    ada.meets(&bob);
    bob.meets(&ada);
    (ada, bob, link)
}

#[test]
#[cfg(feature = "default")]
fn a_member_that_sends_but_receives_nothing_has_failed_and_its_lines_do_not_bring_it_back() {
    in_virtual_time(|| {
        let (mut ada, mut bob, link) = linked(&["--offline-after", "2s"]);
        // The announcement with the nickname also says that a member has a pulse.
        for node in [&mut ada, &mut bob] {
            until("the other's announcement", || {
                let rooms = node.done("rooms", &[]);
                rooms.list("rooms")[0].list("members").iter().any(|member| member.has("nick")).then_some(())
            });
        }
        link.state.is_dialler_deaf.store(true, Ordering::SeqCst);
        assert_eq!(ada.event_of("member_left", &bob.peer).text("reason"), "failure");
        assert!(ada.peers().contains(&bob.peer), "the connection has not ended yet");
        bob.say("still sending");
        ada.hear("still sending");
        assert!(ada.done("rooms", &[]).list("rooms")[0].list("members").is_empty());
    });
}

#[test]
fn messages_lost_in_a_dead_connection_are_recovered() {
    let (mut ada, mut bob, link) = linked(&[]);
    ada.say("before");
    bob.hear("before");

    link.die();
    ada.say("from ada");
    bob.say("from bob");
    link.come_back();
    ada.event_of("peer_disconnected", &bob.peer);
    bob.event_of("peer_disconnected", &ada.peer);
    assert!(ada.other_messages().is_empty() && bob.other_messages().is_empty(), "the link was dead");
    bob.hear("from ada");
    ada.hear("from bob");
    assert_eq!((ada.stat("delivered"), bob.stat("delivered")), (1.0, 2.0), "once each");
}

#[test]
#[cfg(feature = "private")]
fn private_lines_are_abridged_also_under_a_new_key_and_on_a_new_connection() {
    let (mut ada, mut bob, link) = linked(&[]);
    let invited = ada.done("invite", &[("room", "den"), ("role", "member")]);
    // Her addresses would lead around the link.
    let (_, secret) = invited.text("invitation").split_once('#').expect("a secret");
    bob.done("join", &[("room", &format!("warren:den?p#{secret}"))]);
    bob.wait("ada in den", |event| event.text("event") == "member_joined" && event.text("room") == "den");
    let mut texts = (0..).map(|number| format!("line {number}"));
    // Other protocols share the connection now and then. A whole frame has more than 700 bytes.
    let mut until_abridged = |ada: &mut Node, bob: &mut Node| {
        until("a line of less than 300 bytes", || {
            let (text, before) = (texts.next()?, link.state.sent.load(Ordering::SeqCst));
            bob.done("send", &[("room", "den"), ("text", &text)]);
            ada.hear(&text);
            (200..300).contains(&(link.state.sent.load(Ordering::SeqCst) - before)).then_some(())
        });
    };
    until_abridged(&mut ada, &mut bob);
    ada.done("revoke", &[("room", "den")]);
    ada.done("send", &[("room", "den"), ("text", "new key")]);
    bob.hear("new key");
    until_abridged(&mut ada, &mut bob);

    link.die();
    ada.done("send", &[("room", "den"), ("text", "from ada")]);
    bob.done("send", &[("room", "den"), ("text", "from bob")]);
    link.come_back();
    bob.hear("from ada");
    ada.hear("from bob");
    until_abridged(&mut ada, &mut bob);
}
