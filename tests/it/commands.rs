//! The table of commands gives each command to the shell, the chat and programs.

use crate::{
    control::steered,
    net::{Dir, Json, Node, finish, until},
};

#[test]
fn the_everyday_commands_need_no_ctl() {
    let (ada, path) = steered("ada", &[]);
    let dir = Dir::new();
    let run = |words: &[&str]| finish(&dir, &[words, &["--control", &path]].concat());
    assert_eq!(run(&["join", "den"]).stdout, "in den now\n");
    assert_eq!(Json::parse(run(&["status", "--json"]).stdout.trim_end()).texts("rooms"), ["lobby", "den"]);
    assert!(run(&["status"]).stdout.contains(&ada.peer));
    assert_eq!(run(&["peers"]).stdout, "nobody is connected\n");
    assert_eq!(run(&["leave", "den"]).stdout, "left den\n");
    for (words, code) in [(&["leave", "den"][..], 1), (&["join", "a b"], 2), (&["msg", "nobody", "hi"], 1)] {
        assert_eq!(run(words).code, Some(code), "{words:?}");
    }
}

#[test]
fn whois_names_a_peer_in_each_spelling() {
    let (mut ada, path) = steered("ada", &[]);
    let mut bob = Node::start("bob", &["--nick", "bob", "--bootstrap", &ada.addr]);
    bob.meets(&ada);
    let found = until("bob's name", || {
        Some(ada.ask("whois", &[("nick", "bob")])).filter(|found| found.has("peerId"))
    });
    assert_eq!((found.text("peerId"), found.text("nick")), (bob.peer.as_str(), "bob"));
    let whois = |name| finish(&Dir::new(), &["ctl", "--control", &path, "whois", name]);
    assert_eq!(whois(&bob.peer).stdout, format!("{} bob\n", bob.peer));
    assert_eq!(whois("eve").code, Some(1));
    ada.program.write("{\"slash\":\"/whois bob\"}\n");
    assert_eq!(ada.wait("the words", |event| event.has("shown")).text("shown"), format!("{} bob", bob.peer));
}
