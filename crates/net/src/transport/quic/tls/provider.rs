//! The cryptographic algorithms for TLS, as a rustls `CryptoProvider`.
//!
//! It selects only the part of rustls' support for ring that libp2p peers use, which keeps the program small.

use std::sync::Arc;

use libp2p::identity::ed25519;
use rustls::{
    NamedGroup, PeerMisbehaved, SignatureScheme, SupportedCipherSuite,
    crypto::{
        ActiveKeyExchange, CryptoProvider, GetRandomFailed, KeyProvider, SecureRandom, SharedSecret,
        SupportedKxGroup, WebPkiSupportedAlgorithms,
        ring::{
            cipher_suite::{TLS13_AES_128_GCM_SHA256, TLS13_CHACHA20_POLY1305_SHA256},
            kx_group::SECP256R1,
        },
    },
    pki_types::{
        AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm, alg_id,
    },
    sign::SigningKey,
};
use warren_base::random;
use webpki::ring::ECDSA_P256_SHA256;
use x25519_dalek::{PublicKey, StaticSecret};

/// The accepted keys and signatures of a certificate.
///
/// TLS 1.3 requires P-256, and all of libp2p uses it, except jvm-libp2p, which may use Ed25519. The specification
/// allows more; P-384 would cost 37 kB and RSA 10 kB at least (x86_64), without a peer that needs them.
pub(super) static SIGNATURES: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[ECDSA_P256_SHA256, &Ed25519],
    mapping: &[
        (SignatureScheme::ECDSA_NISTP256_SHA256, &[ECDSA_P256_SHA256]),
        (SignatureScheme::ED25519, &[&Ed25519]),
    ],
};

/// Verifies Ed25519 with libp2p's implementation for identity keys, which is in the program anyway. That of
/// ring would add 63 kB (x86_64).
#[derive(Debug)]
struct Ed25519;

impl SignatureVerificationAlgorithm for Ed25519 {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let key = ed25519::PublicKey::try_from_bytes(key).map_err(|_| InvalidSignature)?;
        if key.verify(message, signature) { Ok(()) } else { Err(InvalidSignature) }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ED25519
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ED25519
    }
}

/// X25519 with the implementation that Noise uses. That of ring would add 9 kB packed (armv7).
#[derive(Debug)]
struct X25519;

impl SupportedKxGroup for X25519 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, rustls::Error> {
        let secret = StaticSecret::from(random::bytes::<32>().map_err(|_| GetRandomFailed)?);
        Ok(Box::new(KeyExchange { public: PublicKey::from(&secret), secret }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

/// This end's keys for one handshake.
struct KeyExchange {
    secret: StaticSecret,
    public: PublicKey,
}

impl ActiveKeyExchange for KeyExchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, rustls::Error> {
        let peer: [u8; 32] = peer.try_into().map_err(|_| PeerMisbehaved::InvalidKeyShare)?;
        let shared = self.secret.diffie_hellman(&peer.into());
        // RFC 8446, section 7.4.2: a key of small order gives a secret of zeros, which must be refused.
        if !shared.was_contributory() {
            return Err(PeerMisbehaved::InvalidKeyShare.into());
        }
        Ok(shared.as_bytes()[..].into())
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_bytes()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

pub(super) fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: cipher_suites(),
        kx_groups: vec![&X25519, SECP256R1],
        signature_verification_algorithms: SIGNATURES,
        secure_random: &Ring,
        key_provider: &Ring,
    }
}

/// Whether AES costs this machine less than ChaCha20.
#[cfg(target_arch = "x86_64")]
pub(crate) fn has_aes() -> bool {
    std::arch::is_x86_feature_detected!("aes") && std::arch::is_x86_feature_detected!("pclmulqdq")
}

/// Whether AES costs this machine less than ChaCha20. True on a Raspberry Pi 5, false on a Pi 4.
#[cfg(target_arch = "aarch64")]
pub(crate) fn has_aes() -> bool {
    std::arch::is_aarch64_feature_detected!("aes") && std::arch::is_aarch64_feature_detected!("pmull")
}

/// Whether AES costs this machine less than ChaCha20. In software it never does.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
pub(crate) fn has_aes() -> bool {
    false
}

/// Returns the cipher suites, with the one that is faster on this machine first.
fn cipher_suites() -> Vec<SupportedCipherSuite> {
    if has_aes() {
        vec![TLS13_AES_128_GCM_SHA256, TLS13_CHACHA20_POLY1305_SHA256]
    } else {
        vec![TLS13_CHACHA20_POLY1305_SHA256, TLS13_AES_128_GCM_SHA256]
    }
}

/// Stands in for the source of random numbers and the key loader of rustls' ring provider. rustls exports
/// those only as part of a provider with all algorithms.
#[derive(Debug)]
struct Ring;

impl SecureRandom for Ring {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), GetRandomFailed> {
        random::fill(buffer).map_err(|_| GetRandomFailed)
    }
}

impl KeyProvider for Ring {
    /// Is never called, because [`super::own`] creates all signing keys without the provider.
    fn load_private_key(&self, _key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, rustls::Error> {
        Err(rustls::Error::General("keys are made, not loaded".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn x25519_agrees_with_ring_and_refuses_bad_keys() {
        let theirs = rustls::crypto::ring::kx_group::X25519.start().expect("a key");
        let ours = X25519.start_and_complete(theirs.pub_key()).expect("a secret");
        let secret = theirs.complete(&ours.pub_key).expect("a secret");
        assert_eq!(ours.secret.secret_bytes(), secret.secret_bytes());
        assert!(X25519.start_and_complete(&[0; 32]).is_err());
        assert!(X25519.start_and_complete(&[9; 31]).is_err());
    }
}
