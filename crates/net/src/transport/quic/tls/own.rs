//! Generates this node's self-signed certificate for libp2p's TLS.
//!
//! The certificate has one fixed form, so it is written directly as DER. `browser.rs` and `operator.rs` reuse
//! the encoding and the signing key type.
//!
//! The certificate has a key of its own. The host key signs that key in an extension of the certificate.

use std::sync::Arc;

use libp2p::identity::Keypair;
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use rustls::{
    SignatureAlgorithm, SignatureScheme,
    pki_types::alg_id,
    sign::{CertifiedKey, Signer, SigningKey, public_key_to_spki},
};
use warren_base::random;

use super::{EXTENSION, Error, PREFIX, der};

/// The certificate is always valid, since this node's or a peer's clock may be wrong. The dates are those of
/// libp2p's test vectors.
const VALID_FROM: &[u8] = b"19750101000000Z";
const VALID_UNTIL: &[u8] = b"40960101000000Z";

/// Generates a certificate for this host key, together with the new key that signs it.
///
/// That key is P-256 and not Ed25519: every libp2p implementation accepts P-256, and BoringSSL rejects
/// Ed25519 by default.
pub(super) fn certificate(host: &Keypair) -> Result<CertifiedKey, Error> {
    let key = P256::generate()?;
    let spki = public_key_to_spki(&alg_id::ECDSA_P256, key.0.public_key());
    let mut serial: [u8; 8] = random::bytes().map_err(|_| Error::Random)?;
    // The serial number must be positive, and have no leading zeros. So its top two bits are set to `01`.
    serial[0] = serial[0] & 0x3f | 0x40;

    // Dates before 2050 have to be UTCTime, which omits the century.
    let from = der::write(der::UTC_TIME, &[&VALID_FROM[2..]]);
    let until = der::write(der::GENERALIZED_TIME, &[VALID_UNTIL]);
    let body = body(&serial, [&from, &until], &spki, &extension(host, &spki)?);
    Ok(signed(&body, &key.sign(&body)?, key))
}

/// Assembles a certificate from its body and its signature, and pairs it with its key.
pub(super) fn signed(body: &[u8], signature: &[u8], key: P256) -> CertifiedKey {
    // A bit string begins with the number of unused bits in its last byte, here 0.
    let signature = der::write(der::BIT_STRING, &[&[0], signature]);
    let certificate = der::write(der::SEQUENCE, &[body, &algorithm(), &signature]);
    CertifiedKey::new(vec![certificate.into()], Arc::new(key))
}

/// A P-256 signing key. rustls could load it, but only together with the code for P-384, which has 37 kB
/// (x86_64).
#[derive(Clone, Debug)]
pub(super) struct P256(Arc<EcdsaKeyPair>);

impl P256 {
    pub(super) fn from_parts(secret: &[u8], public: &[u8]) -> Option<Self> {
        let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::from_private_key_and_public_key(algorithm, secret, public, &random).ok()?;
        Some(P256(Arc::new(key)))
    }

    fn generate() -> Result<Self, Error> {
        let random = SystemRandom::new();
        let encoded = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random)
            .map_err(|_| Error::Random)?;
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, encoded.as_ref(), &random)
            .map(|key| P256(Arc::new(key)))
            .map_err(|_| Error::Random)
    }
}

impl SigningKey for P256 {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| -> Box<dyn Signer> { Box::new(self.clone()) })
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P256 {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature = self.0.sign(&SystemRandom::new(), message);
        signature
            .map(|signature| signature.as_ref().to_vec())
            .map_err(|_| rustls::Error::FailedToGetRandomBytes)
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP256_SHA256
    }
}

/// Encodes `ecdsa-with-SHA256` as an `AlgorithmIdentifier`.
fn algorithm() -> Vec<u8> {
    der::write(der::SEQUENCE, &[&alg_id::ECDSA_SHA256])
}

/// Encodes the `TBSCertificate` (RFC 5280, section 4.1), with an empty issuer and subject.
pub(super) fn body(serial: &[u8], dates: [&[u8]; 2], spki: &[u8], extension: &[u8]) -> Vec<u8> {
    let no_name = der::write(der::SEQUENCE, &[]);
    let version_3 = der::write(der::context(0), &[&der::write(der::INTEGER, &[&[2]])]);
    der::write(
        der::SEQUENCE,
        &[
            &version_3,
            &der::write(der::INTEGER, &[serial]),
            &algorithm(),
            &no_name,
            &der::write(der::SEQUENCE, &dates),
            &no_name,
            spki,
            &der::write(der::context(3), &[&der::write(der::SEQUENCE, &[extension])]),
        ],
    )
}

/// Encodes libp2p's extension, in which the host key signs `spki`. It is not marked critical, so that other
/// programs can read the certificate.
fn extension(host: &Keypair, spki: &[u8]) -> Result<Vec<u8>, Error> {
    let signature = host.sign(&[PREFIX, spki].concat()).map_err(|e| Error::Sign(e.to_string()))?;
    let signed_key = der::write(
        der::SEQUENCE,
        &[
            &der::write(der::OCTET_STRING, &[&host.public().encode_protobuf()]),
            &der::write(der::OCTET_STRING, &[&signature]),
        ],
    );
    let identifier = der::write(der::OBJECT_IDENTIFIER, &[EXTENSION]);
    Ok(der::write(der::SEQUENCE, &[&identifier, &der::write(der::OCTET_STRING, &[&signed_key])]))
}
