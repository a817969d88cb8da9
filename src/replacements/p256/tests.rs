use proptest::{prelude::*, test_runner::RngSeed};

use crate::{
    NistP256,
    ecdsa::{
        Signature, SigningKey, VerifyingKey,
        signature::{Signer, Verifier},
    },
    elliptic_curve::{SecretKey, sec1::Sec1Point},
    scalar::Scalar,
};

/// RFC 6979, appendix A.2.5.
const SECRET: &str = "c9afa9d845ba75166b5c215767b1d6934e50c3db36e89b127b8a622b120f6721";
const PUBLIC: &str = "0460fed4ba255a9d31c961eb74c6356d68c049b8923b61fa6ce669622e60f29fb6\
                      7903fe1008b8bc99a41ae9e95628bc64f2f1b20c2d7e9f5177a3c294d4462299";
const ORDER: &str = "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551";

fn hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("hex")).collect()
}

#[test]
fn keys_and_signatures_are_those_of_rfc_6979() {
    let key = SigningKey::from_slice(&hex(SECRET)).expect("a key");
    assert_eq!(VerifyingKey::from(&key).to_sec1_point(false).as_bytes(), hex(PUBLIC));
    let sample = "3046022100efd48b2aacb6a8fd1140dd9cd45e81d69d2c877b56aaf991c34d0ea84eaf3716\
                  022100f7cb1c942d657c41d436c7a1b6e29f65f3e900dbb9aff4064dc4ab2f843acda8";
    let test = "3045022100f1abb023518351cd71d881567b1ea663ed3efcf6c5132b354f28d3b0b7d38367\
                0220019f4113742a2b14bd25926b49c649155f267e60d3814b4c0cc84250e46f0083";
    assert_eq!(key.sign(b"sample").as_bytes(), hex(sample));
    assert_eq!(key.sign(b"test").as_bytes(), hex(test));
}

#[test]
fn zero_and_numbers_from_the_order_up_are_no_keys() {
    for secret in [vec![0; 32], hex(ORDER), vec![0xff; 32], vec![1; 31]] {
        assert!(SigningKey::from_slice(&secret).is_err(), "{secret:x?}");
    }
}

#[test]
fn numbers_wrap_at_the_order() {
    let mut minus_one = hex(ORDER);
    minus_one[31] -= 1;
    let (minus_one, one) = (Scalar::new(&minus_one), Scalar::new(&[1]));
    assert_eq!(Scalar::new(&hex(ORDER)).to_bytes(), [0; 32]);
    assert_eq!(minus_one.plus(&one).to_bytes(), [0; 32]);
    assert_eq!(minus_one.times(&minus_one).to_bytes(), one.to_bytes());
    assert_eq!(minus_one.inverse().to_bytes(), minus_one.to_bytes());
    let rest = hex("00000000ffffffff00000000000000004319055258e8617b0c46353d039cdaae");
    assert_eq!(Scalar::new(&[0xff; 32]).to_bytes()[..], rest);
}

#[test]
fn a_point_beside_the_curve_verifies_nothing() {
    let signature = SigningKey::from_slice(&hex(SECRET)).expect("a key").sign(b"sample");
    let mut point = hex(PUBLIC);
    point[64] ^= 1;
    let key =
        VerifyingKey::from_sec1_point(&Sec1Point::from_bytes(&point).expect("65 bytes")).expect("a key");
    assert!(key.verify(b"sample", &signature).is_err());
    assert!(Sec1Point::from_bytes(&point[..33]).is_err());
}

#[test]
fn a_secret_comes_back_from_der() {
    let der =
        SecretKey::<NistP256>::from_bytes(&hex(SECRET)).and_then(|key| key.to_sec1_der()).expect("a key");
    assert!(der.ends_with(&hex(PUBLIC)));
    assert_eq!(SecretKey::from_sec1_der(&der).expect("a key").to_bytes()[..], hex(SECRET));
    assert!(SecretKey::from_sec1_der(&der[..50]).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// So many cases that some signatures have a zero as the first byte of `r` or `s`.
    #[test]
    fn ring_accepts_a_signature_for_its_message_alone(secret: [u8; 32], message: Vec<u8>) {
        let key = SigningKey::from_bytes(&secret).expect("a key");
        let signature: Signature = key.sign(&message);
        let public = VerifyingKey::from(&key);
        prop_assert!(public.verify(&message, &signature).is_ok());
        prop_assert!(public.verify(&[&message[..], b"!"].concat(), &signature).is_err());
    }
}
