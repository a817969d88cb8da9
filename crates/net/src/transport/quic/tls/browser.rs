//! Certificates for WebTransport, which a browser accepts by their hash: on P-256, of version 3, valid for 14 days at most.

use libp2p::identity::ecdsa::{Keypair, SecretKey};
use rustls::{
    pki_types::alg_id,
    sign::{CertifiedKey, public_key_to_spki},
};
use warren_base::calendar;

use super::{der, own};

/// `basicConstraints` of a certificate that is no authority. Chromium refuses a certificate without extensions.
const EXTENSION: &[u8] = &[0x30, 0x09, 0x06, 0x03, 0x55, 0x1d, 0x13, 0x04, 0x02, 0x30, 0x00];

/// The certificate of a secret key, valid between two midnights, in days since 1970. The same arguments make the same
/// bytes. `None`: the secret is no key, as one in 2^32.
pub(in crate::transport::quic) fn certificate(
    secret: &[u8; 32],
    from: u64,
    until: u64,
) -> Option<CertifiedKey> {
    // It signs by RFC 6979. The signatures of ring are random, and would change the hash at each start.
    let key = Keypair::from(SecretKey::try_from_bytes(secret).ok()?);
    let public = key.public().to_bytes();
    let spki = public_key_to_spki(&alg_id::ECDSA_P256, &public);
    let body = own::body(&[1], [&midnight(from), &midnight(until)], &spki, EXTENSION);
    Some(own::signed(&body, &key.sign(&body), own::P256::from_parts(secret, &public)?))
}

/// RFC 5280, section 4.1.2.5.
fn midnight(days: u64) -> Vec<u8> {
    let (year, month, day) = calendar::date(days);
    let time = format!("{year:04}{month:02}{day:02}000000Z");
    let (tag, start) = if year < 2050 { (der::UTC_TIME, 2) } else { (der::GENERALIZED_TIME, 0) };
    der::write(tag, &[&time.as_bytes()[start..]])
}
