//! The table of commands gives each command to the shell, the chat and programs.

use crate::{
    control::steered,
    net::{Dir, Json, finish},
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
