//! Parses a peer's X.509 certificate, and makes the checks that libp2p's TLS specification requires.
//!
//! The certificate has a key of its own, with which it is self-signed. In libp2p's extension, the host key
//! signs that key. `verifier.rs` calls this module during each handshake.

use std::ops::RangeInclusive;

use libp2p::{PeerId, identity::PublicKey};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use warren_base::calendar::days_since_1970;

use super::{
    CertificateError, EXTENSION, PREFIX,
    der::{self, Malformed, Reader},
    provider::SIGNATURES,
};
use crate::{features, transport::limits};

/// A parsed certificate. Nothing in it is trusted before [`verify`](Self::verify).
#[derive(Debug)]
pub(super) struct Certificate<'a> {
    signed: Signed<'a>,
    key: CertificateKey<'a>,
    /// The period of validity, in seconds since 1970.
    valid: RangeInclusive<i64>,
    /// The content of libp2p's extension.
    host: SignedKey<'a>,
}

/// The part that the certificate's own key signed, the algorithm, and the signature.
#[derive(Debug)]
struct Signed<'a> {
    body: &'a [u8],
    /// The contents of the `AlgorithmIdentifier`.
    algorithm: &'a [u8],
    signature: &'a [u8],
}

/// The certificate's own key.
#[derive(Debug)]
struct CertificateKey<'a> {
    /// The whole `SubjectPublicKeyInfo`, as the host key signed it.
    spki: &'a [u8],
    /// The contents of the `AlgorithmIdentifier`.
    algorithm: &'a [u8],
    /// The public key itself.
    bits: &'a [u8],
}

/// `SignedKey` of the specification: the host key in libp2p's protobuf form, and its signature.
#[derive(Debug)]
struct SignedKey<'a> {
    key: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    /// Parses the only certificate of a chain, and fails if the chain has a different length.
    pub(super) fn only(chain: &'a [CertificateDer<'_>]) -> Result<Self, CertificateError> {
        match chain {
            [certificate] => Certificate::read(certificate),
            _ => Err(CertificateError::Count(chain.len())),
        }
    }

    /// Parses a certificate (RFC 5280, section 4.1), without verifying it.
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self, CertificateError> {
        if bytes.len() > limits::QUIC_CERTIFICATE_BYTES {
            return Err(CertificateError::TooLong(bytes.len()));
        }
        let signed = signed(bytes).map_err(malformed("outer part"))?;
        let mut fields = Reader::new(signed.body).inside(der::SEQUENCE).map_err(malformed("body"))?;
        let head = head(&mut fields).map_err(malformed("version, serial number, algorithm or name"))?;
        if head.algorithm != signed.algorithm {
            return Err(CertificateError::Malformed("algorithm: it is given twice and differs"));
        }
        let valid = validity(head.validity).ok_or(CertificateError::Malformed("date"))?;
        let key = key(&mut fields).map_err(malformed("public key"))?;
        let host = extensions(fields)?;
        Ok(Certificate { signed, key, valid, host })
    }

    /// Makes all checks that the specification requires, the cheap ones first, and returns the peer's ID.
    pub(super) fn verify(&self, now: UnixTime) -> Result<PeerId, CertificateError> {
        self.verify_validity(now)?;
        let host = self.host_key()?;
        if !host.verify(&[PREFIX, self.key.spki].concat(), self.host.signature) {
            return Err(CertificateError::HostSignature);
        }
        // Both identifiers have to match byte by byte, so only named curves are accepted.
        let algorithm = SIGNATURES
            .all
            .iter()
            .find(|known| {
                *known.signature_alg_id() == *self.signed.algorithm
                    && *known.public_key_alg_id() == *self.key.algorithm
            })
            .ok_or(CertificateError::Algorithm)?;
        algorithm
            .verify_signature(self.key.bits, self.signed.body, self.signed.signature)
            .map_err(|_| CertificateError::SelfSignature)?;
        Ok(host.to_peer_id())
    }

    pub(super) fn peer_id(&self) -> Result<PeerId, CertificateError> {
        Ok(self.host_key()?.to_peer_id())
    }

    pub(super) fn spki(&self) -> SubjectPublicKeyInfoDer<'a> {
        self.key.spki.into()
    }

    fn host_key(&self) -> Result<PublicKey, CertificateError> {
        PublicKey::try_decode_protobuf(self.host.key).map_err(|_| match self.host.key {
            // The protobuf begins with the key type: 0x08 is the tag of field 1, 0 is RSA, and 3 is ECDSA.
            // libp2p's support for these two is compiled in only with the feature `web`.
            [0x08, 0, ..] if !features::WEB => CertificateError::HostKeyType("RSA"),
            [0x08, 3, ..] if !features::WEB => CertificateError::HostKeyType("ECDSA"),
            _ => CertificateError::HostKey,
        })
    }

    /// Checks the dates. See the parent module's [documentation](super) about wrong clocks.
    fn verify_validity(&self, now: UnixTime) -> Result<(), CertificateError> {
        let now = now.as_secs();
        let now_signed = i64::try_from(now).unwrap_or(i64::MAX);
        let from = *self.valid.start();
        let until = *self.valid.end();
        if now_signed > until {
            return Err(CertificateError::Expired { until, now });
        }
        // A clock before `CLOCK_FLOOR` has evidently not been set, so it cannot show that it is too early.
        if now_signed < from && now >= limits::CLOCK_FLOOR {
            return Err(CertificateError::NotYetValid { from, now });
        }
        Ok(())
    }
}

fn malformed(part: &'static str) -> impl Fn(Malformed) -> CertificateError {
    move |Malformed| CertificateError::Malformed(part)
}

/// Splits a certificate into its body, its signature algorithm and its signature.
fn signed(bytes: &[u8]) -> Result<Signed<'_>, Malformed> {
    let mut reader = Reader::new(bytes);
    let mut parts = reader.inside(der::SEQUENCE)?;
    reader.end()?;
    let body = parts.element(der::SEQUENCE)?.whole;
    let algorithm = parts.contents(der::SEQUENCE)?;
    let signature = parts.bits()?;
    parts.end()?;
    Ok(Signed { body, algorithm, signature })
}

/// The fields before the key.
struct Head<'a> {
    algorithm: &'a [u8],
    validity: Reader<'a>,
}

/// Parses the fields before the key. Subject and issuer are ignored.
fn head<'a>(fields: &mut Reader<'a>) -> Result<Head<'a>, Malformed> {
    let mut version = fields.inside(der::context(0))?;
    // Version 3, the only one with extensions.
    if version.contents(der::INTEGER)? != [2] {
        return Err(Malformed);
    }
    version.end()?;
    let _serial = fields.contents(der::INTEGER)?;
    let algorithm = fields.contents(der::SEQUENCE)?;
    let _issuer = fields.contents(der::SEQUENCE)?;
    let validity = fields.inside(der::SEQUENCE)?;
    let _subject = fields.contents(der::SEQUENCE)?;
    Ok(Head { algorithm, validity })
}

fn key<'a>(fields: &mut Reader<'a>) -> Result<CertificateKey<'a>, Malformed> {
    let spki = fields.element(der::SEQUENCE)?;
    let mut parts = Reader::new(spki.contents);
    let algorithm = parts.contents(der::SEQUENCE)?;
    let bits = parts.bits()?;
    parts.end()?;
    Ok(CertificateKey { spki: spki.whole, algorithm, bits })
}

/// Parses the extensions, and returns the content of libp2p's extension. The deprecated unique identifiers,
/// which may come first, are rejected, as the specification allows.
fn extensions<'a>(mut fields: Reader<'a>) -> Result<SignedKey<'a>, CertificateError> {
    let bad = malformed("extension");
    if fields.is_empty() {
        return Err(CertificateError::NoHostKey);
    }
    let mut outer = fields.inside(der::context(3)).map_err(&bad)?;
    fields.end().map_err(&bad)?;
    let mut list = outer.inside(der::SEQUENCE).map_err(&bad)?;
    outer.end().map_err(&bad)?;
    let mut found = None;
    while !list.is_empty() {
        let (identifier, is_critical, value) = extension_parts(&mut list).map_err(&bad)?;
        if identifier == EXTENSION {
            let signed_key = signed_key(value).map_err(malformed("libp2p extension"))?;
            if found.replace(signed_key).is_some() {
                return Err(CertificateError::Malformed("libp2p extension: there are two"));
            }
        } else if is_critical {
            return Err(CertificateError::Critical);
        }
    }
    found.ok_or(CertificateError::NoHostKey)
}

/// Parses the next extension. Returns its identifier, whether it is critical, and its value.
fn extension_parts<'a>(list: &mut Reader<'a>) -> Result<(&'a [u8], bool, &'a [u8]), Malformed> {
    let mut parts = list.inside(der::SEQUENCE)?;
    let identifier = parts.contents(der::OBJECT_IDENTIFIER)?;
    let is_critical = match parts.optional(der::BOOLEAN)? {
        // DER omits the default value, but some writers do not.
        None | Some([0]) => false,
        Some([0xff]) => true,
        Some(_) => return Err(Malformed),
    };
    let value = parts.contents(der::OCTET_STRING)?;
    parts.end()?;
    Ok((identifier, is_critical, value))
}

fn signed_key(value: &[u8]) -> Result<SignedKey<'_>, Malformed> {
    let mut reader = Reader::new(value);
    let mut parts = reader.inside(der::SEQUENCE)?;
    reader.end()?;
    let key = parts.contents(der::OCTET_STRING)?;
    let signature = parts.contents(der::OCTET_STRING)?;
    parts.end()?;
    Ok(SignedKey { key, signature })
}

fn validity(mut dates: Reader<'_>) -> Option<RangeInclusive<i64>> {
    let from = date(&mut dates)?;
    let until = date(&mut dates)?;
    dates.end().ok()?;
    Some(from..=until)
}

/// Parses a date into seconds since 1970. Its form is `YYMMDDHHMMSSZ` up to 2049, and `YYYYMMDDHHMMSSZ` from
/// then on (RFC 5280, section 4.1.2.5).
fn date(dates: &mut Reader<'_>) -> Option<i64> {
    let (year, rest) = match dates.optional(der::UTC_TIME).ok()? {
        Some(text) => {
            let (year, rest) = text.split_at_checked(2)?;
            let year = number(year)?;
            (if year < 50 { 2000 + year } else { 1900 + year }, rest)
        }
        None => {
            let (year, rest) = dates.contents(der::GENERALIZED_TIME).ok()?.split_at_checked(4)?;
            (number(year)?, rest)
        }
    };
    let fields: &[u8; 10] = rest.strip_suffix(b"Z")?.try_into().ok()?;
    let [month, day, hour, minute, second] = [0, 2, 4, 6, 8].map(|at| number(&fields[at..at + 2]));
    let month = month?;
    let day = day?;
    let hour = hour?;
    let minute = minute?;
    let second = second?;
    let is_date_valid = (1..=12).contains(&month) && (1..=31).contains(&day);
    let is_time_valid = hour <= 23 && minute <= 59 && second <= 59;
    if !is_date_valid || !is_time_valid {
        return None;
    }
    Some(((days_since_1970(year, month, day) * 24 + hour) * 60 + minute) * 60 + second)
}

/// Parses decimal digits. Returns `None` if there is any other byte.
fn number(digits: &[u8]) -> Option<i64> {
    digits
        .iter()
        .try_fold(0, |number, digit| digit.is_ascii_digit().then(|| number * 10 + i64::from(digit - b'0')))
}
