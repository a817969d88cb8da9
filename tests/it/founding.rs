//! A private room that is founded anew is a new one, or the node says that it is not.

use std::sync::Arc;

use crate::{
    home::RUN,
    net::{Dir, Node, PATIENCE, finish, object},
};

const FOUND: [(&str, &str); 2] = [("room", "family"), ("role", "member")];

fn owner(dir: &Arc<Dir>) -> Node {
    Node::start_in(dir.clone(), "pi", &RUN)
}

#[test]
fn each_interface_says_that_a_room_exists_already() {
    let dir = Arc::new(Dir::new());
    let mut pi = owner(&dir);
    assert!(!pi.done("invite", &FOUND).has("existing"));
    pi.done("leave", &FOUND[..1]);
    assert!(pi.done("invite", &FOUND).has("existing"));
    let ended = finish(&dir, &["invite", "--private", "family"]);
    assert!(ended.code == Some(0) && ended.stderr.contains("not a new room"), "{ended:?}");
    pi.program.write(object(&[("slash", "/private family")]));
    assert!(pi.wait("the words", |event| event.has("shown")).text("shown").contains("not a new room"));
}

#[test]
fn a_room_that_was_left_to_another_owner_is_not_founded_anew_and_the_advice_works() {
    let dir = Arc::new(Dir::new());
    let (mut laptop, mut pi) = (Node::start("laptop", &[]), owner(&dir));
    pi.done("join", &[("room", laptop.done("invite", &[FOUND[0], ("role", "owner")]).text("invitation"))]);
    pi.done("connect", &[("addr", &laptop.addr)]);
    pi.event("room_opened");
    pi.done("leave", &FOUND[..1]);
    pi.done("quit", &[]);
    pi.program.ends_within(PATIENCE);

    let mut pi = owner(&dir);
    for command in ["invite", "pair"] {
        assert!(pi.ask(command, &FOUND).text("message").contains("would not be a new room"), "{command}");
    }
    assert!(!pi.done("invite", &[("room", "family2"), FOUND[1]]).has("existing"));
    assert!(pi.done("join", &FOUND[..1]).has("private") && pi.done("invite", &FOUND).has("existing"));
}
