//! `warren up` and `warren down` where no service manager runs. cross/debian/homes tries them under systemd.

use std::{fs, process::Command, sync::Arc};

use crate::net::{Dir, Ended, LOOPBACK, Node, PATIENCE, finish_command, warren};

/// Runs a command on a host called `attic`, whose `/run` shows no systemd.
fn on_host(dir: &Dir, words: &[&str]) -> Ended {
    let (inner, mut command) = (warren(dir), Command::new("unshare"));
    command.args([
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
    finish_command(dir, command)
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
        "--bootstrap=/dns/a\noperator x/tcp/1",
    ] {
        assert_eq!(on_host(&dir, &["up", word]).code, Some(2), "{word}");
        assert_eq!(fs::read_to_string(&file).expect("a file"), own_lines());
    }
}
