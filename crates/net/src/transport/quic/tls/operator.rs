//! A TLS 1.3 server configuration with a certificate that the node's administrator supplies in PEM files.
//!
//! It is for clients that are not libp2p peers, such as those of MQTT. Only P-256 keys are supported, because
//! other kinds of keys would add their code to the program.

use std::sync::Arc;

use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, alg_id},
    server::NoServerSessionStorage,
    sign::CertifiedKey,
    version::TLS13,
};
use warren_base::base64;

use super::{
    SingleCertificate,
    der::{self, INTEGER, Malformed, OCTET_STRING, Reader, SEQUENCE},
    own::P256,
    provider,
};

/// A server's certificate with a P-256 key, followed by the certificates of its issuers.
#[derive(Default)]
pub struct Chain {
    certificates: Vec<CertificateDer<'static>>,
    public_key: Vec<u8>,
}

impl Chain {
    /// Parses the certificates in a PEM text. Returns `None` if there are none, if they are malformed, or if
    /// the first one has no P-256 key.
    pub fn read(pem: &str) -> Option<Self> {
        let mut rest = pem;
        let mut certificates = Vec::new();
        while rest.contains("-----BEGIN CERTIFICATE") {
            certificates.push(CertificateDer::from(block(&mut rest, "CERTIFICATE-----")?));
        }
        let public_key = public_key(certificates.first()?).ok()?.to_vec();
        Some(Chain { certificates, public_key })
    }

    /// Builds the server configuration with the private key in `pem`. Returns `None` if the text does not
    /// contain the key of the first certificate, or contains it encrypted.
    pub fn with_key(self, mut pem: &str) -> Option<Arc<ServerConfig>> {
        let key =
            P256::from_parts(secret_key(&block(&mut pem, "PRIVATE KEY-----")?).ok()?, &self.public_key)?;
        let certified = Arc::new(CertifiedKey::new(self.certificates, Arc::new(key)));
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider::provider()))
            .with_protocol_versions(&[&TLS13])
            .ok()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertificate(certified)));
        // Where AES is slower than ChaCha20, this server chooses the cipher instead of the client.
        config.ignore_client_order = !provider::has_aes();
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Some(Arc::new(config))
    }
}

/// Consumes and decodes the next PEM block (RFC 7468) whose first and last line end with `label`.
fn block(text: &mut &str, label: &str) -> Option<Vec<u8>> {
    let (_, after_first_line) = text.split_once(label)?;
    let (inside, rest) = after_first_line.split_once(label)?;
    *text = rest;
    // `inside` ends with the start of the last line, `-----END`.
    let (encoded, _) = inside.split_once('-')?;
    let mut digits = String::from(encoded);
    digits.retain(|digit| !digit.is_ascii_whitespace());
    base64::decode(&digits)
}

/// Extracts the P-256 public key from a certificate (RFC 5280, section 4.1).
fn public_key(certificate: &[u8]) -> Result<&[u8], Malformed> {
    let mut body = Reader::new(certificate).inside(SEQUENCE)?.inside(SEQUENCE)?;
    // The version, which may be absent.
    body.optional(der::context(0))?;
    // Serial number, algorithm, issuer, dates and subject.
    for tag in [INTEGER, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE] {
        body.contents(tag)?;
    }
    let mut key = body.inside(SEQUENCE)?;
    if key.contents(SEQUENCE)? == &*alg_id::ECDSA_P256 { key.bits() } else { Err(Malformed) }
}

/// Extracts the secret from an `ECPrivateKey` (RFC 5915), which may be wrapped in PKCS #8.
fn secret_key(encoded: &[u8]) -> Result<&[u8], Malformed> {
    let mut key = Reader::new(encoded).inside(SEQUENCE)?;
    // Both formats begin with a version. In PKCS #8, the algorithm follows, and then the wrapped key.
    key.contents(INTEGER)?;
    if key.optional(SEQUENCE)?.is_some() {
        key = key.inside(OCTET_STRING)?.inside(SEQUENCE)?;
        key.contents(INTEGER)?;
    }
    key.contents(OCTET_STRING)
}
