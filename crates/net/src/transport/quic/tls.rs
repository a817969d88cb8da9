//! The libp2p TLS handshake for QUIC, which authenticates both peers, on rustls with ring.
//!
//! It implements the [specification] of 2022. Where that leaves a choice, this is what we chose and why:
//!
//! - **One certificate for all connections** of a process, on a P-256 key of its own: [`Credentials`]. It is valid from
//!   1975 to 4096, for peers with a wrong clock.
//! - **A peer's certificate** must be a single one, of version 3, with a P-256 or Ed25519 key, self-signed
//!   and within its dates. It must carry the libp2p extension once, in which the *host key* (the peer's
//!   identity) has signed the certificate's key, and no other critical extension. `provider.rs` lists what
//!   other signature schemes would cost.
//! - **Host keys** are ed25519 and secp256k1, and with the feature `web` also ECDSA and RSA. Without that
//!   feature, the error for those keys names the type.
//! - **The dates** have to be checked, says the specification, against "the time it is received". They add no
//!   security: the host key signs neither of them, so an attacker with the certificate's key can write
//!   others. Routers without a clock chip boot in 1970 and may have no internet to learn the time from, while
//!   certificates of Go and JavaScript begin an hour before they were made. So if the clock is behind
//!   [`CLOCK_FLOOR`](crate::transport::limits::CLOCK_FLOOR), and thus certainly wrong, no certificate is
//!   rejected as not yet valid. A certificate that expired before such a clock's time is still rejected, and
//!   a clock that may be right is trusted.
//! - **No server name** is sent, and a received one is ignored, as the specification requires.
//! - **No resumption, no tickets, no 0-RTT**: the specification has none. A resumption would save two signature checks
//!   and no round trip, and cost memory for each peer.
//!
//! # What it costs
//!
//! The table shows by how many bytes a program that does whole handshakes in memory is larger than the same
//! program with host keys and Noise only. Both are stripped, for x86_64, with `opt-level = "z"` and fat LTO.
//!
//! | | bytes | xz -9e |
//! |---|---|---|
//! | all of this, with rustls and ring | 839,000 | 401,000 |
//! | of which this module | 13,000 | |
//! | and with `rcgen` to write certificates and `x509-parser` to read them | +232,000 | +80,000 |
//! | and with `x509-cert` to read them | +67,000 | +24,000 |
//! | and with `web`: ECDSA, RSA, or both | +46,000, +60,000, +99,000 | +14,000, +19,000, +34,000 |
//!
//! Of ring's share 152,000 bytes are a table for P-256, which only x86_64 and aarch64 have.
//!
//! [specification]: https://github.com/libp2p/specs/blob/master/tls/tls.md

#[cfg_attr(not(feature = "web"), path = "tls/inert.rs")]
pub(super) mod browser;
mod certificate;
mod der;
mod error;
pub(crate) mod operator;
mod own;
mod provider;
#[cfg(test)]
mod tests;
mod verifier;

use std::sync::Arc;

use libp2p::{PeerId, identity::Keypair};
#[cfg(any(test, feature = "fuzzing"))]
use rustls::pki_types::UnixTime;
use rustls::{
    ClientConfig, ServerConfig, SignatureScheme,
    client::{ResolvesClientCert, Resumption},
    crypto::CryptoProvider,
    pki_types::CertificateDer,
    server::{ClientHello, NoServerSessionStorage, ResolvesServerCert},
    sign::CertifiedKey,
    version::TLS13,
};

pub use self::error::{CertificateError, Error};
pub(super) use self::provider::has_aes;
use self::{certificate::Certificate, verifier::Verifier};

/// The name of libp2p's application protocol (ALPN).
pub const ALPN: &[u8] = b"libp2p";

/// The prefix of the certificate's key in the message that the host key signs.
const PREFIX: &[u8] = b"libp2p-tls-handshake:";

/// The object identifier of libp2p's extension, 1.3.6.1.4.1.53594.1.1.
const EXTENSION: &[u8] = &[0x2b, 0x06, 0x01, 0x04, 0x01, 0x83, 0xa2, 0x5a, 0x01, 0x01];

/// Returns the configuration for dialling `expected`, or any peer. It generates a certificate, so callers
/// that dial more than once should keep [`Credentials`] instead.
pub fn client_config(key: &Keypair, expected: Option<PeerId>) -> Result<ClientConfig, Error> {
    Credentials::new(key)?.client_config(expected)
}

/// Returns the configuration for a listener. It generates a certificate, so callers that also dial should
/// keep [`Credentials`] instead.
pub fn server_config(key: &Keypair) -> Result<ServerConfig, Error> {
    Credentials::new(key)?.server_config()
}

/// Returns the peer's ID from the certificates of a completed handshake.
///
/// It checks no signature, since the handshake has done so. It never fails on a chain that a handshake
/// accepted.
pub fn peer_id(chain: &[CertificateDer<'_>]) -> Result<PeerId, CertificateError> {
    Certificate::only(chain)?.peer_id()
}

/// Parses a certificate and verifies it at a time, as a handshake does.
#[cfg(any(test, feature = "fuzzing"))]
pub(super) fn verify(certificate: &[u8], now: UnixTime) -> Result<PeerId, CertificateError> {
    Certificate::read(certificate)?.verify(now)
}

/// A host's certificate and its key. Made once per process and cheap to clone.
#[derive(Clone, Debug)]
pub struct Credentials {
    certificate: Arc<SingleCertificate>,
    provider: Arc<CryptoProvider>,
}

impl Credentials {
    /// Generates a key and a certificate for it, and signs the key with the host key. This costs two
    /// signatures.
    pub fn new(key: &Keypair) -> Result<Self, Error> {
        let certificate = Arc::new(SingleCertificate(Arc::new(own::certificate(key)?)));
        Ok(Credentials { certificate, provider: Arc::new(provider::provider()) })
    }

    /// Returns the configuration for dialling `expected`, or any peer. It is cheap enough to call for every
    /// dial.
    pub fn client_config(&self, expected: Option<PeerId>) -> Result<ClientConfig, Error> {
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier { expected, is_optional: false }))
            .with_client_cert_resolver(self.certificate.clone());
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    /// Returns the configuration for a listener.
    pub fn server_config(&self) -> Result<ServerConfig, Error> {
        self.server_config_with(false)
    }

    /// Returns the configuration for a listener. With `is_optional`, it also accepts clients without a
    /// certificate, such as browsers that use WebTransport.
    pub(super) fn server_config_with(&self, is_optional: bool) -> Result<ServerConfig, Error> {
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(Verifier { expected: None, is_optional }))
            .with_cert_resolver(self.certificate.clone());
        config.alpn_protocols = vec![ALPN.to_vec()];
        // If AES is slow on this machine, choose ChaCha20 even if the client prefers AES.
        config.ignore_client_order = !has_aes();
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(config)
    }
}

/// Presents the same certificate to every peer.
#[derive(Debug)]
struct SingleCertificate(Arc<CertifiedKey>);

impl ResolvesClientCert for SingleCertificate {
    fn resolve(&self, _authorities: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ResolvesServerCert for SingleCertificate {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }
}
