//! What `tests/fuzz` gives the recipient of direct messages.

use libp2p::{Multiaddr, PeerId, identity::Keypair, multiaddr::Protocol};
use prost::Message as _;
use warren_model::{Timestamp, event::MailState};
use warren_net::internal::protocols::frame;
use warren_private::sealed;

use super::{
    journal, limits,
    store::{Store, StoredMessage},
    wire::{self, Card, Request},
};
use crate::directory::Seen;

/// Reads the input as a stream of requests, as a card and as a journal. Then it changes a valid direct
/// message and a valid deposit: each three bytes are a position and the bits to flip there.
///
/// # Panics
/// If a reader panics, a forged direct message or token is taken, or the journal loses a direct message.
pub fn mail(input: &[u8]) {
    let [Ok(ada), Ok(bob), Ok(pi)] = [1, 2, 3].map(|seed| Keypair::ed25519_from_bytes([seed; 32])) else {
        return;
    };
    let [from, to, mailbox] = [&ada, &bob, &pi].map(|key| key.public().to_peer_id());
    let Some((message, deposit)) = valid(&ada, &bob, mailbox) else { panic!("the keys cannot sign") };
    let direct = Request { message: message.clone(), ..Request::default() };
    let mut streams = vec![input.to_vec()];
    for request in [&direct, &deposit] {
        let mut bytes = request.encode_length_delimited_to_vec();
        for [high, low, bits] in input.as_chunks().0 {
            let at = usize::from(u16::from_be_bytes([*high, *low])) % bytes.len();
            bytes[at] ^= bits;
        }
        streams.push(bytes);
    }
    let mut store = Store { local: to, messages: Vec::new() };
    let seen = &mut Seen::default();
    let mut verified = 0;
    for mut stream in streams.iter().map(Vec::as_slice) {
        while let Ok(request) =
            smol::future::block_on(frame::read::<Request>(&mut stream, limits::MAIL_REQUEST_BYTES))
        {
            if let Ok(owner) = PeerId::from_bytes(&request.owner) {
                assert!(
                    !wire::is_valid_token(&request.token, &owner, &mailbox)
                        || owner != to
                        || request.token == deposit.token
                );
            }
            let data = sealed::open(&bob, &request.message).unwrap_or(request.message);
            if let Some(envelope) = wire::verify(&data, &to) {
                assert!(envelope.author != from || data == message, "a forged message");
                verified += 1;
            }
            let new = StoredMessage::new(from, to, MailState::Unread, data);
            if store.find(&new.id, &to).is_none() && store.has_space_for(&new) {
                store.messages.push(new);
            }
        }
    }
    assert!(verified == 2 || input.len() >= 3);
    let mut restored = Store { local: to, messages: Vec::new() };
    assert_eq!(journal::decode(&journal::encode(&mut store, seen, true), &mut restored, seen), 0);
    assert!(
        store
            .messages
            .iter()
            .all(|message| restored.find(&message.id, &to).is_some_and(|same| same.data == message.data))
    );
    journal::decode(input, &mut restored, seen);
    if let Some((card, ..)) = Card::read(input) {
        card.deposit(&ada, &to, &message);
    }
}

/// A direct message, and the request that deposits it.
fn valid(from: &Keypair, to: &Keypair, mailbox: PeerId) -> Option<(Vec<u8>, Request)> {
    let recipient = to.public().to_peer_id();
    let message = wire::sign(from, &recipient, &"ada".parse().ok()?, Timestamp::default(), "hello".into())?;
    let deposit =
        Card::new(to, &Multiaddr::from(Protocol::P2p(mailbox)))?.deposit(from, &recipient, &message)?;
    Some((message, deposit))
}

#[cfg(test)]
mod tests {
    #[test]
    fn damaged_requests_do_no_harm() {
        let mut random = fastrand::Rng::with_seed(1);
        for length in (0..10).chain([40, 400]).cycle().take(120) {
            super::mail(&(0..length).map(|_| random.u8(..)).collect::<Vec<_>>());
        }
    }
}
