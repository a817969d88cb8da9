//! Generates the self-signed certificates for WebTransport.
//!
//! A browser accepts such a certificate by its hash, if it has a P-256 key, is of version 3, and is valid for
//! at most 14 days.

use libp2p::identity::ecdsa::{Keypair, SecretKey};
use rustls::{
    pki_types::alg_id,
    sign::{CertifiedKey, public_key_to_spki},
};
use warren_base::calendar;

use super::{der, own};

/// The `basicConstraints` extension of a certificate that is not a CA. Chromium rejects a certificate without
/// extensions.
const EXTENSION: &[u8] = &[0x30, 0x09, 0x06, 0x03, 0x55, 0x1d, 0x13, 0x04, 0x02, 0x30, 0x00];

/// Returns the certificate for a secret key, valid from the start of day `from` to the start of day `until`,
/// both counted from 1970.
///
/// The same arguments always produce the same bytes. Returns `None` if the secret is not a valid P-256 key,
/// which happens for one secret in 2^32.
pub(in crate::transport::quic) fn certificate(
    secret: &[u8; 32],
    from: u64,
    until: u64,
) -> Option<CertifiedKey> {
    // This key type signs deterministically (RFC 6979). The signatures of ring are random, and would change
    // the hash at each start.
    let key = Keypair::from(SecretKey::try_from_bytes(secret).ok()?);
    let public = key.public().to_bytes();
    let spki = public_key_to_spki(&alg_id::ECDSA_P256, &public);
    // The first argument is the certificate's serial number.
    let body = own::body(&[1], [&midnight(from), &midnight(until)], &spki, EXTENSION);
    Some(own::signed(&body, &key.sign(&body), own::P256::from_parts(secret, &public)?))
}

/// Encodes the start of a day as the time of a certificate (RFC 5280, section 4.1.2.5).
fn midnight(days: u64) -> Vec<u8> {
    let (year, month, day) = calendar::date(days.cast_signed());
    let time = format!("{year:04}{month:02}{day:02}000000Z");
    // `UTCTime` has a year of two digits, so the century is skipped.
    let (tag, start) = if year < 2050 { (der::UTC_TIME, 2) } else { (der::GENERALIZED_TIME, 0) };
    der::write(tag, &[&time.as_bytes()[start..]])
}
