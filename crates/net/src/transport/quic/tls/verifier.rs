//! The callbacks with which rustls verifies the other peer, as client and as server.
//!
//! They replace the usual check against certificate authorities by the checks in `certificate.rs`.

use libp2p::PeerId;
use rustls::{
    DigitallySignedStruct, DistinguishedName, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::verify_tls13_signature_with_raw_key,
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use super::{CertificateError, certificate::Certificate, provider::SIGNATURES};

/// Verifies the other peer's certificate, on both sides.
#[derive(Debug)]
pub(super) struct Verifier {
    /// The ID that the peer must have. `None` accepts any peer.
    pub(super) expected: Option<PeerId>,
    /// Whether a client may come without a certificate, as a browser does. [`super::peer_id`] then fails.
    pub(super) is_optional: bool,
}

impl Verifier {
    /// Verifies `leaf`, the peer's own certificate. Fails unless `others`, the number of further certificates
    /// in its chain, is 0.
    fn verify(&self, leaf: &[u8], others: usize, now: UnixTime) -> Result<(), CertificateError> {
        if others > 0 {
            return Err(CertificateError::Count(others + 1));
        }
        let found = Certificate::read(leaf)?.verify(now)?;
        match self.expected {
            Some(expected) if expected != found => {
                Err(CertificateError::Peer { expected: expected.into(), found: found.into() })
            }
            _ => Ok(()),
        }
    }
}

/// Verifies that the other peer has the key of the certificate, which was verified before.
fn verify_handshake(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    let spki = Certificate::read(certificate)?.spki();
    verify_tls13_signature_with_raw_key(message, &spki, signed, &SIGNATURES)
}

/// TLS 1.2 is neither offered nor accepted, so rustls never calls this.
fn no_tls12() -> Result<HandshakeSignatureValid, rustls::Error> {
    Err(rustls::Error::General("TLS 1.2 was never offered".into()))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(leaf, others.len(), now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        no_tls12()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_handshake(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SIGNATURES.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify(leaf, others.len(), now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        no_tls12()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_handshake(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SIGNATURES.supported_schemes()
    }
}
