//! The stand-in for `tls.rs` in a build without QUIC, and thus without rustls. Such a build rejects the TLS
//! options, so `accept` is never called.

use warren_net::internal::transport::{ServerConfig, Unsecured};

pub(super) fn accept(_: Unsecured, config: &ServerConfig) -> std::io::Result<Unsecured> {
    match *config {}
}
