//! ECDSA with the nonces of RFC 6979. ring's own signatures are random, so it only multiplies the point here.

use ring::{
    agreement::{ECDH_P256, EphemeralPrivateKey},
    digest::{SHA256, digest},
    hmac,
};

use crate::scalar::Scalar;

/// The base point times a number, without compression. `None`: the number is zero or not below the order.
pub(crate) fn times_base(number: &[u8; 32]) -> Option<[u8; 65]> {
    // ring takes a secret without its public key only from a source of random numbers.
    #[expect(deprecated)]
    let source = ring::test::rand::FixedSliceRandom { bytes: number };
    let key = EphemeralPrivateKey::generate(&ECDH_P256, &source).ok()?;
    key.compute_public_key().ok()?.as_ref().try_into().ok()
}

/// The signature of the SHA-256 of `message`, in DER.
pub(crate) fn sign(secret: &[u8; 32], message: &[u8]) -> Vec<u8> {
    let hash = Scalar::new(digest(&SHA256, message).as_ref());
    // Section 3.2, steps b to g.
    let (mut key, mut nonce) = ([0; 32], [1; 32]);
    for round in 0..2 {
        key = mac(&key, &[&nonce, &[round], secret, &hash.to_bytes()]);
        nonce = mac(&key, &[&nonce]);
    }
    // Step h.
    loop {
        nonce = mac(&key, &[&nonce]);
        if let Some(point) = times_base(&nonce) {
            let r = Scalar::new(&point[1..33]);
            let s = r.times(&Scalar::new(secret)).plus(&hash).times(&Scalar::new(&nonce).inverse());
            if let (Some(r), Some(s)) = (integer(r), integer(s)) {
                return [&[0x30, (r.len() + s.len()) as u8][..], &r, &s].concat();
            }
        }
        key = mac(&key, &[&nonce, &[0]]);
        nonce = mac(&key, &[&nonce]);
    }
}

fn mac(key: &[u8; 32], parts: &[&[u8]]) -> [u8; 32] {
    let mut tag = [0; 32];
    tag.copy_from_slice(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), &parts.concat()).as_ref());
    tag
}

/// DER's `INTEGER`. `None` for zero, which is no part of a signature.
fn integer(number: Scalar) -> Option<Vec<u8>> {
    let bytes = number.to_bytes();
    let digits = &bytes[bytes.iter().position(|&byte| byte != 0)?..];
    let sign: &[u8] = if digits[0] < 0x80 { &[] } else { &[0] };
    Some([&[0x02, (sign.len() + digits.len()) as u8], sign, digits].concat())
}
