//! Private rooms that are full, or that do not admit a node.

use std::{fs, path::Path, sync::Arc};

use libp2p::{PeerId, identity::Keypair};
use warren::internal::{
    Role, Timestamp, limits,
    private::{Access, Change, Frame, Identity, Secret, Source, stored_rooms},
};

use super::{Machine, fault, until_sound};
use crate::{
    home::now_ms,
    net::{Dir, finish, until},
};

fn identity(key: Keypair) -> Identity {
    Identity { peer: key.public().to_peer_id(), key }
}

fn now() -> Timestamp {
    Timestamp::from_ms(now_ms())
}

fn change(room: &mut Access, change: &Change, owner: &Identity, time: Timestamp) {
    let notice = room.change(change, owner, time).expect("an owner").expect("a change");
    room.update(&notice, owner).expect("valid");
}

/// The room `den`, with an invitation.
fn found(owner: &Identity, time: Timestamp) -> (Access, Secret) {
    let mut room = Access::found(&"den".parse().expect("a name"), owner, time).expect("founded");
    let secret = room.invitation(Role::Member, time).expect("an owner");
    change(&mut room, &Change::Invite(secret.clone()), owner, time);
    (room, secret)
}

/// Writes the file of private rooms as a node has it after it has joined by an invitation. Returns its path.
fn store(dir: &Dir, room: &Access, secret: &Secret) -> String {
    use prost::encoding::{bytes, uint32};
    let alphabet: String = ('A'..='Z').chain('a'..='z').chain('0'..='9').chain(['-', '_']).collect();
    let digits: Vec<u128> =
        secret.to_string().chars().map(|c| alphabet.find(c).expect("base64") as u128).collect();
    // The seed is bytes 21 to 36 of the secret.
    let seed = digits[28..49].iter().fold(0, |seed, digit| seed << 6 | digit) << 2 | digits[49] >> 4;
    let (mut entry, mut file) = (Vec::new(), b"warren private rooms 1\n".to_vec());
    bytes::encode(1, &b"den".to_vec(), &mut entry);
    bytes::encode(2, &room.notice().to_vec(), &mut entry);
    uint32::encode(3, &(Role::Member as u32), &mut entry);
    bytes::encode(4, &u128::to_be_bytes(seed).to_vec(), &mut entry);
    bytes::encode(1, &entry, &mut file);
    fs::create_dir_all(dir.path("kept")).expect("made");
    dir.file("kept/private-rooms", file, 0o600)
}

/// The owner of the room `den`, all of whose other places belong to members that are away, and one of those.
fn owner_of_full_room() -> (Machine, PeerId) {
    let (dir, time) = (Arc::new(Dir::new()), now());
    finish(&dir, &["id", "--state-dir", &dir.path("kept")]);
    let own =
        identity(warren::internal::identity::load(Path::new(&dir.path("kept/identity.key"))).expect("a key"));
    let (mut room, secret) = found(&own, time);
    let file = store(&dir, &room, &secret);
    let guests: Vec<_> =
        (1..limits::PRIVATE_MEMBERS).map(|_| identity(Keypair::generate_ed25519())).collect();
    for guest in &guests {
        let opened = stored_rooms(Path::new(&file), guest).pop().expect("invited");
        let frame = Frame::read(&opened.seal(time, false, vec![0]).expect("sealed")).expect("a frame");
        let admission = room.read(frame, Source::Memory).expect("readable").admission;
        assert!(room.admits(&guest.peer, admission.as_ref(), time));
    }
    change(&mut room, &Change::Revoke { keepers: false }, &own, time);
    store(&dir, &room, &secret);
    (Machine::start_in(&dir, &["--room", "den"]), guests[0].peer)
}

fn invitation(owner: &mut Machine) -> String {
    owner.node.invitation("den")
}

fn guest_of(owner: &mut Machine) -> Machine {
    let mut guest = Machine::start(&["--room", &invitation(owner), "--bootstrap", &owner.node.addr]);
    guest.node.event("room_opened");
    guest
}

#[test]
fn a_full_room_is_a_fault_at_both_ends_and_pub_fails_until_a_place_is_free() {
    let (mut owner, absent) = owner_of_full_room();
    let mut last = guest_of(&mut owner);
    for words in [&["den/door", "--retain", "open"][..], &["den", "hello"]] {
        let ended = last.run("pub", words);
        assert!(ended.code == Some(1) && ended.stderr.contains("is full"), "{ended:?}");
    }
    assert!(fault(&mut last.node, "room_full", "den").contains("does not admit this node"));
    assert!(fault(&mut owner.node, "room_full", "den").contains("remove a member"));
    owner.node.done("remove", &[("peerId", &absent.to_string())]);
    until_sound(&mut last.node);
    assert_eq!(last.run("pub", &["den", "at last"]).code, Some(0));
    owner.node.hear("at last");
    owner.node.done("revoke", &[]);
    until_sound(&mut owner.node);
}

#[test]
fn a_newcomer_takes_the_place_of_a_removed_member() {
    let (mut owner, absent) = owner_of_full_room();
    owner.node.done("remove", &[("peerId", &absent.to_string())]);
    let last = guest_of(&mut owner);
    assert_eq!(last.run("pub", &["den", "hello"]).code, Some(0));
    owner.node.hear("hello");
    owner.node.meets(&last.node);
    let again = owner.node.ask("remove", &[("room", "den"), ("peerId", &absent.to_string())]);
    assert_eq!(again.text("event"), "error");
}

#[test]
fn a_removed_member_has_a_fault_and_cannot_join_until_it_is_invited_again() {
    let mut owner = Machine::start(&[]);
    let mut bob = guest_of(&mut owner);
    let removal = [("room", "den"), ("peerId", &*bob.node.peer)];
    until("bob is removed", || (owner.node.ask("remove", &removal).text("event") == "ok").then_some(()));
    bob.node.wait("the removal", |event| event.text("message").contains("not a member"));
    for ended in [bob.run("join", &["den"]), bob.run("pub", &["den/door", "--retain", "open"])] {
        assert!(ended.code == Some(1) && ended.stderr.contains("not a member"), "{ended:?}");
    }
    let why = fault(&mut bob.node, "room_closed", "den");
    assert_eq!(bob.node.program.log().matches(&why).count(), 1);
    assert_eq!(bob.run("join", &[&invitation(&mut owner)]).code, Some(0));
    bob.node.event("room_opened");
    until_sound(&mut bob.node);
}

#[test]
fn pub_fails_when_the_invitation_has_expired_before_an_owner_came() {
    let dir = Arc::new(Dir::new());
    let (room, secret) =
        found(&identity(Keypair::generate_ed25519()), now().back(2 * limits::INVITATION_AGE));
    store(&dir, &room, &secret);
    let mut late = Machine::start_in(&dir, &["--room", "den"]);
    let ended = late.run("pub", &["den/door", "--retain", "open"]);
    assert!(ended.code == Some(1) && ended.stderr.contains("expired"), "{ended:?}");
    fault(&mut late.node, "room_closed", "den");
    late.node.done("leave", &[("room", "den")]);
    until_sound(&mut late.node);
}
