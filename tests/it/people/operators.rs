//! An operator gets neither an owner's powers nor further permissions.

use super::*;
use crate::control::Client;

/// A connection over which an operator controls another node.
pub(super) struct Remote(Client);

impl Remote {
    pub(super) fn open(operator: &Node, node: &Node) -> Self {
        until("the operator's permission", || {
            (run(operator, &format!("status --peer {}", node.peer)).code == Some(0)).then_some(())
        });
        let mut client = Client::new(&operator.dir.path("state/warren/control"));
        client
            .write(format!("{{\"upgrade\":\"open\",\"peer\":\"{}\",\"service\":\"/control\"}}\n", node.peer));
        client.until(|answer| answer.text("cmd") == "upgrade" && answer.text("event") == "ok");
        Remote(client)
    }

    pub(super) fn ask(&mut self, fields: &[(&str, &str)]) -> Json {
        self.0.write(object(&[fields, &[("id", "it")]].concat()));
        self.0.until(|answer| answer.text("id") == "it")
    }

    #[track_caller]
    fn assert_refused(&mut self, fields: &[(&str, &str)]) {
        let answer = self.ask(fields);
        assert!(answer.text("message").contains("on the node's machine"), "{fields:?}: {answer:?}");
    }
}

#[test]
fn an_operator_invites_members_but_no_owner() {
    let mut pi = Node::called("pi", &[]);
    let desk = admit(&mut pi, "desk", "--private");
    output(&pi, &format!("allow {} operator", desk.peer));
    let mut remote = Remote::open(&desk, &pi);
    for room in ["family", "new"] {
        remote.assert_refused(&[("cmd", "invite"), ("room", room), ("role", "owner")]);
    }
    assert_eq!(remote.ask(&[("cmd", "invite"), FAMILY, ("role", "member")]).text("event"), "ok");
}

#[test]
fn an_operator_cannot_bring_back_the_permissions_of_a_room_that_the_user_has_left() {
    for grantee in ["room family", "bob/desk"] {
        let mut pi = Node::called("pi", &[]);
        let desk = admit(&mut pi, "desk", "--private --as bob");
        output(&pi, &format!("allow {} operator", desk.peer));
        pi.done("allow", &[("peer", grantee), ("rights", "22")]);
        let mut remote = Remote::open(&desk, &pi);
        let invitation = output(&pi, "invite family");
        pi.done("leave", &[FAMILY]);
        let renamed = invitation.replace("warren:family", "warren:other");
        for room in ["family", "warren:family", &invitation, &renamed] {
            remote.assert_refused(&[("cmd", "join"), ("room", room)]);
        }
        remote.assert_refused(&[("cmd", "visit"), FAMILY]);
        remote.assert_refused(&[("slash", "/private family")]);
        assert!(!pi.done("whoami", &[]).texts("rooms").contains(&"family".into()));
    }
}

#[test]
fn the_other_end_of_a_pairing_cannot_bring_them_back_either() {
    let mut owner = Node::called("owner", &[]);
    let mut pi = admit(&mut owner, "pi", "--private");
    pi.done("allow", &[("peer", "room family"), ("rights", "22")]);
    pi.done("leave", &[FAMILY]);
    let opened = owner.done("pair", &[FAMILY]);
    pi.done("connect", &[("addr", &owner.addr)]);
    pi.done("pair", &[("code", opened.text("code"))]);
    let outcome = pi.event("paired");
    assert!(outcome.has("incomplete") && outcome.text("message").contains("have permissions"), "{outcome:?}");
    assert!(!pi.done("whoami", &[]).texts("rooms").contains(&"family".into()));
}
