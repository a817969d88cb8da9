//! Encrypts one key to many recipients with X25519, as in a sealed box. A private room's notice distributes
//! its secrets in this way. Each recipient finds its own *box* by a tag, and cannot see whom the others are
//! for.

use ring::aead::{Aad, LessSafeKey};
use warren_model::derivation::{Derivation, KeyBytes, cipher, nonce};
use zeroize::Zeroizing;

use crate::keys::{public_x25519, shared};

/// An X25519 public key to which a box can be encrypted.
pub(crate) type Recipient = [u8; 32];

/// Bytes of the tag by which a recipient finds its box.
const TAG_BYTES: usize = 8;

/// Bytes of one box: its tag, the encrypted key, and the authentication tag.
pub(crate) const BOX_BYTES: usize = TAG_BYTES + 32 + 16;

/// Whether a box can be encrypted to a key, which is impossible for a key of small order.
pub(crate) fn is_recipient(key: &Recipient) -> bool {
    // Any secret key serves for the test: with a key of small order, every shared secret is zero.
    shared(&[1; 32], key).is_some()
}

/// The kind of a box's content. Each kind uses other keys, even for the same recipient.
#[derive(Clone, Copy)]
pub(crate) enum BoxContent {
    /// The secret of an epoch.
    Epoch,
    /// The topic, for a keeper.
    Topic,
    /// The secret of the owners' key.
    Owner,
}

/// Encrypts `secret` to each recipient that passes [`is_recipient`]. `sender` must be a random secret that is
/// used for nothing else. Its public half has to be sent with the boxes.
pub(crate) fn seal(
    content: BoxContent,
    secret: &KeyBytes,
    sender: &KeyBytes,
    recipients: &[Recipient],
) -> Vec<[u8; BOX_BYTES]> {
    let public = public_x25519(sender);
    let boxed = |recipient: &Recipient| {
        let (tag, key) = derive(content, sender, recipient, &public, recipient)?;
        let mut sealed = secret.to_vec();
        key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut sealed).ok()?;
        [&tag[..], &sealed].concat().try_into().ok()
    };
    recipients.iter().filter_map(boxed).collect()
}

/// Finds and decrypts the box for the secret key `own`. Returns `None` if there is none.
pub(crate) fn open(
    content: BoxContent,
    boxes: &[[u8; BOX_BYTES]],
    sender: &[u8; 32],
    own: &KeyBytes,
) -> Option<KeyBytes> {
    let public = public_x25519(own);
    let (tag, key) = derive(content, own, sender, sender, &public)?;
    let mut found = boxes.iter().filter(|boxed| boxed[..TAG_BYTES] == tag);
    found.find_map(|boxed| {
        let mut sealed = Zeroizing::new(boxed[TAG_BYTES..].to_vec());
        let opened = key.open_in_place(nonce(), Aad::empty(), &mut sealed).ok()?;
        KeyBytes::try_from(&*opened).ok()
    })
}

/// Derives the tag and the key of one box from the shared secret and both public keys. `own` is the caller's
/// secret key, and `other` is the other party's public key, which is either `sender` or `recipient`.
fn derive(
    content: BoxContent,
    own: &KeyBytes,
    other: &[u8; 32],
    sender: &[u8; 32],
    recipient: &Recipient,
) -> Option<([u8; TAG_BYTES], LessSafeKey)> {
    let keys = Derivation::new(b"warren-box", &*shared(own, other)?);
    let derived = keys.bytes::<{ TAG_BYTES + 32 }>(&[&[content as u8], sender, recipient]).ok()?;
    Some((*derived.first_chunk()?, cipher(derived.last_chunk()?).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(seed: u8) -> KeyBytes {
        [seed; 32]
    }

    #[test]
    fn each_recipient_opens_its_own_box_and_nobody_else_any() {
        let sender = secret(1);
        let members: Vec<KeyBytes> = (10..40).map(secret).collect();
        let recipients: Vec<Recipient> = members.iter().map(public_x25519).collect();
        let boxes = seal(BoxContent::Epoch, &[7; 32], &sender, &recipients);
        let public = public_x25519(&sender);
        assert!(members.iter().all(|own| open(BoxContent::Epoch, &boxes, &public, own) == Some([7; 32])));
        assert_eq!(open(BoxContent::Epoch, &boxes, &public, &secret(9)), None);
        assert_eq!(open(BoxContent::Topic, &boxes, &public, &members[0]), None);
        let mut changed = boxes.clone();
        changed.iter_mut().for_each(|boxed| boxed[TAG_BYTES] ^= 1);
        assert_eq!(open(BoxContent::Epoch, &changed, &public, &members[0]), None);
    }

    #[test]
    fn a_key_of_small_order_is_no_recipient() {
        assert!(
            seal(BoxContent::Epoch, &[7; 32], &secret(1), &[[0; 32]]).is_empty() && !is_recipient(&[0; 32])
        );
        assert_eq!(open(BoxContent::Epoch, &[[0; BOX_BYTES]], &[0; 32], &secret(1)), None);
    }
}
