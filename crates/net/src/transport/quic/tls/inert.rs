//! Replaces `browser.rs`, which generates the certificates for WebTransport, in a build without the feature
//! `web`.

use rustls::sign::CertifiedKey;

pub(in crate::transport::quic) fn certificate(_: &[u8; 32], _: u64, _: u64) -> Option<CertifiedKey> {
    None
}
