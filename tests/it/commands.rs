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

#[test]
fn the_library_of_0_2_writes_commands_as_it_reads_them() {
    for line in [
        r#"{"cmd":"send","id":7,"room":"den","kind":"action","text":"a \"b\"\nü"}"#,
        r#"{"cmd":"send","id":7,"subject":"a/b","bytes":"/wA=","retain":true}"#,
        r#"{"cmd":"history","id":7,"limit":3,"before":9,"subject":"+/temp","retained":true}"#,
        r#"{"cmd":"invite","id":7,"room":"den","role":"owner"}"#,
        r#"{"cmd":"listen","id":7,"own":true}"#,
        r#"{"cmd":"unmute","id":7,"nick":"ada"}"#,
        r#"{"cmd":"quit","id":7}"#,
    ] {
        let parsed = warren::face::json::parse(line).expect(line);
        assert_eq!(warren::face::json::command(&parsed.command, 7), line);
    }
}

#[test]
fn the_library_of_0_2_gives_the_commands_of_ctl() {
    use warren::{
        cli::{self, Subcommand},
        face::ctl::{self, CtlError},
    };

    let (mut ada, path) = steered("ada", &[]);
    let run = |words: &[&str]| {
        let words = [&["ctl", "--control", &path], words].concat();
        match cli::parse(&words.into_iter().map(String::from).collect::<Vec<_>>()).expect("valid").command {
            Some(Subcommand::Ctl(args)) => ctl::run(args.0),
            other => panic!("{other:?}"),
        }
    };
    run(&["join", "--json", "--", "-den"]).expect("it joins");
    assert_eq!(ada.done("whoami", &[]).texts("rooms"), ["lobby", "-den"]);
    assert!(matches!(run(&["leave", "a b"]), Err(CtlError::Name(_))));
    assert!(matches!(run(&["history", "--count", "x"]), Err(CtlError::Number { option: "count", .. })));
    assert!(matches!(run(&["send", "--room", "attic", "hi"]), Err(CtlError::Refused(_))));
}
