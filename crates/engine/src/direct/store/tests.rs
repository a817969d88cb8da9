use libp2p::identity::Keypair;
use warren_model::{Timestamp, limits::TEXT_BYTES};

use super::*;
use crate::direct::wire;

fn store() -> Store {
    Store { local: PeerId::random(), messages: Vec::new() }
}

/// Adds short direct messages while they fit, and returns their number.
fn fill(store: &mut Store, from: PeerId, to: PeerId, ip: Option<[u8; 4]>) -> usize {
    let state = if to == store.local { MailState::Unread } else { MailState::Sent };
    let message =
        || StoredMessage { origin: ip.map(Into::into), ..StoredMessage::new(from, to, state, vec![1]) };
    let before = store.messages.len();
    while store.has_space_for(&message()) {
        store.messages.push(message());
    }
    store.trim();
    store.messages.len() - before
}

#[test]
fn a_peer_gets_a_quarter_of_the_inbox_and_a_network_half() {
    let mut store = store();
    let local = store.local;
    let ips = [
        [203, 0, 113, 1],
        [203, 0, 113, 2],
        [203, 0, 113, 3],
        [192, 0, 2, 1],
        [192, 0, 2, 2],
        [198, 51, 100, 1],
    ];
    assert_eq!(ips.map(|ip| fill(&mut store, PeerId::random(), local, Some(ip))), [64, 64, 0, 64, 64, 0]);
}

#[test]
fn each_owner_of_a_mailbox_has_its_own_box_beside_the_outbox() {
    let mut store = store();
    let (local, bob) = (store.local, PeerId::random());
    assert_eq!([(); 5].map(|()| fill(&mut store, PeerId::random(), bob, None)), [64, 64, 64, 64, 0]);
    assert_eq!([(); 5].map(|()| fill(&mut store, local, PeerId::random(), None)), [64, 64, 64, 64, 0]);
    assert_eq!(fill(&mut store, bob, PeerId::random(), None), 64);
}

#[test]
fn a_flood_pushes_out_only_its_own_messages_and_ids() {
    let mut store = store();
    let (local, eve) = (store.local, PeerId::random());
    store.messages.push(StoredMessage::new(PeerId::random(), local, MailState::Read, b"ada".to_vec()));
    store.messages.extend(
        (0..1200u32).map(|n| StoredMessage::new(eve, local, MailState::Read, n.to_be_bytes().into())),
    );
    store.trim();
    assert_eq!(store.messages[0].data, b"ada");
    assert_eq!(
        store.messages.len(),
        limits::MAIL_IDS + limits::MAIL_ARCHIVE_BYTES / limits::MAIL_LEAST_BYTES
    );
    assert!(store.find(&sha256(500u32.to_be_bytes()), &local).is_some_and(|message| message.data.is_empty()));
}

#[test]
fn only_a_message_that_is_in_the_way_and_that_a_mailbox_holds_expires() {
    let mut store = store();
    let (key, nick) = (Keypair::generate_ed25519(), "ada".parse().expect("a nickname"));
    let (local, bob, then) = (store.local, PeerId::random(), Timestamp::from_ms(1 << 40));
    let message = |to| {
        let data = wire::sign(&key, &to, &nick, then, "x".repeat(TEXT_BYTES)).expect("signed");
        StoredMessage::new(local, to, MailState::Sent, data)
    };
    store.messages.extend([PeerId::random(), bob, bob, bob].map(message));
    assert!(!store.has_space_for(&message(bob)));
    store.messages[0].set_state(MailState::Held);
    assert_eq!(store.expire_for(&message(bob)), None);
    store.messages[2].set_state(MailState::Held);
    assert_eq!(store.expire_for(&message(bob)), Some(2));
    assert!(store.has_space_for(&message(bob)));
}
