//! Replaces the crate `p256`, with which libp2p-identity signs and verifies by ECDSA keys (see `[patch.crates-io]` in
//! the root manifest). It has the part of the interface that libp2p-identity uses, on the curve that ring has for TLS.
//!
//! Signatures are those of RFC 6979, as the original's are, so a certificate for WebTransport has the same hash with
//! either crate. Unlike the original, it reads no compressed points, which libp2p's keys never have, and a point that
//! is not on the curve is refused only when it verifies.
#![forbid(unsafe_code)]

mod scalar;
mod signing;

/// The curve.
pub struct NistP256;

/// Signatures and keys, as the original names them.
pub mod ecdsa {
    pub use signature::{self, Error};

    use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
    use signature::{Signer, Verifier};
    use zeroize::Zeroize;

    use crate::{
        NistP256,
        elliptic_curve::{Generate, sec1::Sec1Point},
        signing,
    };

    /// A signature in DER, which is parsed when it is verified.
    pub struct Signature(Vec<u8>);

    pub type DerSignature = Signature;

    /// A secret key.
    #[derive(Clone)]
    pub struct SigningKey {
        secret: [u8; 32],
        public: VerifyingKey,
    }

    /// A public key.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub struct VerifyingKey([u8; 65]);

    impl Signature {
        /// # Errors
        /// None.
        pub fn from_der(bytes: &[u8]) -> Result<Self, Error> {
            Ok(Self(bytes.to_vec()))
        }

        pub fn as_bytes(&self) -> &[u8] {
            &self.0
        }
    }

    impl SigningKey {
        /// From 32 bytes, a number in big-endian order.
        ///
        /// # Errors
        /// The length is not 32 bytes, or the number is zero or not below the order of the curve.
        pub fn from_slice(bytes: &[u8]) -> Result<Self, Error> {
            Self::from_bytes(bytes.try_into().map_err(|_| Error::new())?)
        }

        /// # Errors
        /// The number is zero or not below the order of the curve.
        pub fn from_bytes(secret: &[u8; 32]) -> Result<Self, Error> {
            let public = VerifyingKey(signing::times_base(secret).ok_or_else(Error::new)?);
            Ok(Self { secret: *secret, public })
        }

        pub fn to_bytes(&self) -> [u8; 32] {
            self.secret
        }
    }

    impl Drop for SigningKey {
        fn drop(&mut self) {
            self.secret.zeroize();
        }
    }

    impl Generate for SigningKey {
        fn generate_from_rng(rng: &mut impl rand_core::CryptoRng) -> Self {
            let mut bytes = [0; 32];
            loop {
                rng.fill_bytes(&mut bytes);
                // One number in 2^32 is too large.
                if let Ok(key) = Self::from_bytes(&bytes) {
                    return key;
                }
            }
        }
    }

    impl Signer<Signature> for SigningKey {
        fn try_sign(&self, bytes: &[u8]) -> Result<Signature, Error> {
            Ok(Signature(signing::sign(&self.secret, bytes)))
        }
    }

    impl VerifyingKey {
        /// # Errors
        /// None.
        pub fn from_sec1_point(point: &Sec1Point<NistP256>) -> Result<Self, Error> {
            Ok(Self(point.0))
        }

        /// Never compressed.
        pub fn to_sec1_point(&self, _is_compressed: bool) -> Sec1Point<NistP256> {
            Sec1Point(self.0, NistP256)
        }
    }

    impl From<&SigningKey> for VerifyingKey {
        fn from(key: &SigningKey) -> Self {
            key.public.clone()
        }
    }

    impl Verifier<Signature> for VerifyingKey {
        fn verify(&self, bytes: &[u8], signature: &Signature) -> Result<(), Error> {
            let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &self.0);
            key.verify(bytes, &signature.0).map_err(|_| Error::new())
        }
    }
}

/// The part that is not specific to ECDSA.
pub mod elliptic_curve {
    use signature::Error;

    use crate::{NistP256, signing};

    /// A type that can be generated at random.
    pub trait Generate: Sized {
        fn generate_from_rng(rng: &mut impl rand_core::CryptoRng) -> Self;
    }

    /// A secret key on its way to or from DER.
    pub struct SecretKey<Curve>([u8; 32], Curve);

    /// What follows the length of an `ECPrivateKey` (RFC 5915): its version, and the head of the secret.
    const BEFORE_SECRET: [u8; 5] = [0x02, 0x01, 0x01, 0x04, 0x20];

    impl SecretKey<NistP256> {
        /// # Errors
        /// The length is not 32 bytes.
        pub fn from_bytes(secret: &[u8]) -> Result<Self, Error> {
            Ok(Self(secret.try_into().map_err(|_| Error::new())?, NistP256))
        }

        /// The curve and the public key that may follow the secret are not read.
        ///
        /// # Errors
        /// The bytes are no `ECPrivateKey` with a secret of 32 bytes.
        pub fn from_sec1_der(der: &[u8]) -> Result<Self, Error> {
            let body = match der {
                [0x30, length, body @ ..] if usize::from(*length) == body.len() => body,
                _ => return Err(Error::new()),
            };
            let secret = body.strip_prefix(&BEFORE_SECRET).and_then(|rest| rest.get(..32));
            Self::from_bytes(secret.ok_or_else(Error::new)?)
        }

        /// With the curve and the public key.
        ///
        /// # Errors
        /// The secret is zero or not below the order of the curve.
        pub fn to_sec1_der(&self) -> Result<Vec<u8>, Error> {
            const CURVE: [u8; 12] = [0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
            const BEFORE_PUBLIC: [u8; 5] = [0xa1, 0x44, 0x03, 0x42, 0x00];
            let public = signing::times_base(&self.0).ok_or_else(Error::new)?;
            Ok([&[0x30, 0x77][..], &BEFORE_SECRET, &self.0, &CURVE, &BEFORE_PUBLIC, &public].concat())
        }

        pub fn to_bytes(&self) -> [u8; 32] {
            self.0
        }
    }

    /// Encodings of SEC 1.
    pub mod sec1 {
        use signature::Error;

        use crate::NistP256;

        /// A point without compression: section 2.3.3.
        pub struct Sec1Point<Curve>(pub(crate) [u8; 65], pub(crate) Curve);

        impl Sec1Point<NistP256> {
            /// # Errors
            /// The bytes have another encoding.
            pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
                match <[u8; 65]>::try_from(bytes) {
                    Ok(point @ [4, ..]) => Ok(Self(point, NistP256)),
                    _ => Err(Error::new()),
                }
            }

            pub fn as_bytes(&self) -> &[u8] {
                &self.0
            }
        }
    }
}

#[cfg(test)]
mod tests;
