//! Gives rustls the X25519 of x25519-dalek, which Noise has anyway. That of ring would be a second one in the program.

use rustls::{
    Error, NamedGroup, PeerMisbehaved,
    crypto::{ActiveKeyExchange, GetRandomFailed, SharedSecret, SupportedKxGroup},
    ffdhe_groups::FfdheGroup,
};
use x25519_dalek::{PublicKey, StaticSecret};
use zeroize::Zeroizing;

use crate::base::random;

#[derive(Debug)]
pub(super) struct X25519;

impl SupportedKxGroup for X25519 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let bytes = Zeroizing::new(random::bytes::<32>().map_err(|_| GetRandomFailed)?);
        let secret = StaticSecret::from(*bytes);
        Ok(Box::new(Exchange { public: PublicKey::from(&secret), secret }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519
    }

    /// The default method would link the primes of all finite fields.
    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }
}

/// The key of one handshake.
struct Exchange {
    secret: StaticSecret,
    public: PublicKey,
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        let share = <[u8; 32]>::try_from(share).map_err(|_| PeerMisbehaved::InvalidKeyShare)?;
        let shared = self.secret.diffie_hellman(&share.into());
        // RFC 8446, section 7.4.2: a secret of zeros ends the handshake.
        if !shared.was_contributory() {
            return Err(PeerMisbehaved::InvalidKeyShare.into());
        }
        Ok(shared.as_bytes().as_slice().into())
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_bytes()
    }

    fn group(&self) -> NamedGroup {
        X25519.name()
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        X25519.ffdhe_group()
    }
}

#[cfg(test)]
mod tests {
    use rustls::crypto::ring::kx_group::X25519 as RING;

    use super::*;

    #[test]
    fn each_handshake_has_a_new_key_and_agrees_with_ring() {
        let [ours, other] = [(); 2].map(|()| X25519.start().expect("a key"));
        assert_ne!(ours.pub_key(), other.pub_key());
        let theirs = RING.start_and_complete(ours.pub_key()).expect("a valid share");
        assert_eq!(ours.group(), theirs.group);
        let secret = ours.complete(&theirs.pub_key).expect("a valid share");
        assert_eq!(secret.secret_bytes(), theirs.secret.secret_bytes());
    }

    #[test]
    fn shares_of_small_order_or_another_length_are_refused_as_by_ring() {
        let one: [u8; 32] = std::array::from_fn(|at| u8::from(at == 0));
        for share in [&[0; 32][..], &one, &[9; 31], &[9; 33], &[]] {
            for group in [&X25519, RING] {
                assert_eq!(
                    group.start_and_complete(share).err(),
                    Some(PeerMisbehaved::InvalidKeyShare.into())
                );
            }
        }
    }
}
