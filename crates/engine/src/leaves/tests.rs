//! Which names a hub admits, and which device an operator means by a name.

use libp2p::PeerId;
use warren_model::label;
use warren_net::internal::fuzzing::key;

use super::{
    registry::{NameUse, Registry, hash_of},
    wire::Greeting,
};
use crate::directory::leaves::matching;

const TWINS: [&str; 6] =
    ["CELLAR", "cellar\u{ad}", "cellar\u{fe0f}", "\u{441}ellar", "\u{ff43}ellar", "ce11ar"];

fn peer(number: usize) -> PeerId {
    key(number as u8).public().to_peer_id()
}

/// Reads a file with an invitation, and with the leaves of these names as the first peers.
fn registry(invitation: &str, names: &[&str]) -> Registry {
    let mut text =
        format!("warren leaves 1\ninvitation den 3fa2c01b sensor {invitation} {} 9\n", hash_of(b"seed"));
    for (number, name) in names.iter().enumerate() {
        text += &format!("leaf den 3fa2c01b sensor {name} {} 0.6\n", peer(number));
    }
    let mut registry = Registry::default();
    assert!(registry.read(text.as_bytes()));
    registry
}

/// Returns whether the device is a leaf now.
fn ask(registry: &mut Registry, number: usize, name: &str, name_use: NameUse) -> Result<bool, String> {
    let greeting = Greeting { name: name.into(), seed: b"seed".into(), ..Greeting::default() };
    let admitted = registry.admit(peer(number), &greeting, 0, &mut |_| name_use);
    admitted.map(|name| name.is_some()).map_err(|e| e.to_string())
}

fn find(registry: &Registry, word: &str) -> Vec<PeerId> {
    let room = "den".parse().expect("a room");
    let found = matching(&registry.entries(&room, &room), &word.parse().expect("a name"));
    found.iter().map(|entry| *entry.peer).collect()
}

#[test]
fn a_twin_of_a_leaf_waits_whichever_came_first() {
    for [first, second] in TWINS.into_iter().flat_map(|twin| [["cellar", twin], [twin, "cellar"]]) {
        let registry = &mut registry("open", &[]);
        assert_eq!(ask(registry, 0, first, NameUse::Unused), Ok(true));
        let refusal = ask(registry, 1, second, NameUse::Unused).expect_err(second);
        assert!(refusal.contains("looks like") && refusal.contains(&label::short(&peer(0))), "{refusal}");
        let advised = refusal.split("'warren approve ").nth(1).and_then(|rest| rest.split('\'').next());
        assert_eq!(find(registry, advised.expect("advice")), [peer(1)], "{refusal}");
    }
}

#[test]
fn stored_twins_stay_leaves_and_are_told_apart_by_id_or_spelling() {
    let registry = &mut registry("open", &TWINS);
    for (number, name) in TWINS.into_iter().enumerate() {
        assert_eq!(ask(registry, number, name, NameUse::Member), Ok(true));
        let id = label::short(&peer(number));
        for word in [name, &format!("sensor/{name}"), &id, &format!("sensor/cellar ({id})")] {
            assert_eq!(find(registry, word), [peer(number)], "{word}");
        }
    }
    assert_eq!(find(registry, "cellar").len(), TWINS.len());
    ask(registry, 9, TWINS[3], NameUse::Unused).expect_err("the name is taken");
    let spare = &registry.applicant(&peer(9)).expect("it waits").enrolment;
    assert_eq!(registry.leaves_replaced_by(spare), [peer(3)]);
}

#[test]
fn a_leaf_that_is_named_like_an_id_does_not_take_that_id() {
    let id = label::short(&peer(0));
    let registry = registry("open", &["cellar", id.trim_start_matches('…')]);
    assert_eq!(find(&registry, &id).len(), 2);
}

#[test]
fn a_used_or_reserved_prefix_waits_and_its_approval_uses_up_the_invitation() {
    let registry = &mut registry("once", &[]);
    assert_eq!(ask(registry, 0, "config", NameUse::Unknown), Ok(false));
    for name in ["ALL", "t0"] {
        assert!(ask(registry, 0, name, NameUse::Unused).is_err_and(|why| why.contains("reserved")), "{name}");
    }
    assert!(ask(registry, 0, "config", NameUse::Prefix).is_err_and(|why| why.contains("prefix 'config'")));
    let approved = registry.applicant(&peer(0)).expect("it waits").enrolment.clone();
    assert_eq!(registry.enrol(peer(0), approved), Ok(()));
    assert_eq!(ask(registry, 0, "config", NameUse::Prefix), Ok(true));
    let refusal = ask(registry, 1, "garden", NameUse::Prefix).expect_err("the invitation is used");
    assert!(refusal.contains("is closed") && refusal.contains("prefix 'garden'"), "{refusal}");
}
