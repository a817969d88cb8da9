//! What the page's token allows after an upgrade.

use super::{Client, served};
use crate::net::Dir;

#[test]
fn a_token_of_0_2_gains_no_rights_and_a_later_one_loses_none() {
    let rights = |dir: &Dir, options: &[&str]| {
        let (mut node, page) = served("ada", &[&["--state-dir", &dir.path("")], options].concat());
        node.done("mainline", &[("state", "off")]);
        let mut client = Client::of_page(&page);
        client.say(r#"{"cmd":"pair","allow":"22"}"#);
        let may_pair = client.until(|event| event.text("cmd") == "pair").has("code");
        client.say(r#"{"cmd":"download","transfer":1}"#);
        [
            may_pair,
            !client.until(|event| event.text("cmd") == "download").text("message").contains("no permission"),
        ]
    };
    let (old, later) = (Dir::new(), Dir::new());
    let [token, _] = [&old, &later].map(|dir| dir.file("web-token", "a".repeat(40), 0o600));
    later.file("remembered", "warren remembered 1\n", 0o600);
    assert_eq!([rights(&old, &[]), rights(&old, &[])], [[false; 2]; 2]);
    assert_eq!([rights(&later, &[]), rights(&old, &["--web-grants"])], [[true; 2]; 2]);
    std::fs::remove_file(token).expect("removed");
    assert_eq!([rights(&old, &[]), rights(&old, &[])], [[true; 2]; 2]);
}

#[test]
fn only_a_token_of_0_4_changes_lines() {
    let dir = Dir::new();
    let errors = || {
        let (_node, page) = served("ada", &["--state-dir", &dir.path(""), "--web-grants"]);
        let mut client = Client::of_page(&page);
        ["reply", "edit", "delete", "unsend"].map(|cmd| {
            client.say(&format!(r#"{{"cmd":"{cmd}","match":"pizza","text":"pasta"}}"#));
            client.until(|event| event.text("cmd") == cmd).text("error").to_owned()
        })
    };
    let token = dir.file("web-token", "a".repeat(40), 0o600);
    dir.file("remembered", "warren remembered 1\n", 0o600);
    let refused = ["no_such_message", "not_changeable", "not_changeable", "not_changeable"];
    assert_eq!([errors(), errors()], [refused; 2]);
    std::fs::remove_file(token).expect("removed");
    let allowed = ["no_such_message", "no_such_message", "no_such_message", "not_waiting"];
    assert_eq!([errors(), errors()], [allowed; 2]);
}

#[test]
fn a_page_that_may_grant_permissions_cannot_invite_an_owner() {
    let (mut node, page) = served("ada", &["--web-grants"]);
    node.invitation("family");
    let mut client = Client::of_page(&page);
    for (fields, event) in [
        (r#""role":"owner""#, "error"),
        (r#""role":"owner","as":"eve""#, "error"),
        (r#""role":"member","as":"eve""#, "ok"),
    ] {
        client.say(&format!(r#"{{"cmd":"invite","room":"family",{fields}}}"#));
        assert_eq!(client.until(|event| event.text("cmd") == "invite").text("event"), event, "{fields}");
    }
}

#[test]
#[cfg(feature = "exec")]
fn a_page_that_may_grant_permissions_cannot_let_a_peer_run_jobs() {
    let (mut node, page) = served("ada", &["--allow-exec", "room lab"]);
    node.invitation("lab");
    let other = libp2p::PeerId::random();
    let mut client = Client::of_page(&page);
    let mut ask = |fields: &str| {
        client.say(&format!("{{{fields},\"id\":\"it\"}}"));
        client.until(|event| event.text("id") == "it")
    };
    assert_eq!(ask(&format!(r#""cmd":"allow","peer":"{}","rights":"22""#, other)).text("event"), "ok");
    for fields in [
        &format!(r#""cmd":"allow","peer":"{}","rights":"23 exec""#, other),
        r#""slash":"/pair --allow exec""#,
        r#""slash":"/pair --room lab""#,
        r#""cmd":"invite","room":"lab","role":"member""#,
        r#""cmd":"invite","room":"lab","role":"member","as":"eve""#,
        r#""cmd":"recovery_code","room":"lab""#,
        // The first room is the lobby, but this command means the first private one.
        r#""cmd":"recovery_code""#,
    ] {
        let answer = ask(fields);
        assert!(answer.text("message").contains("on the node's machine"), "{fields}: {answer:?}");
    }
    assert_eq!(ask(r#""upgrade":"any","service":"/exec""#).text("event"), "error");
}
