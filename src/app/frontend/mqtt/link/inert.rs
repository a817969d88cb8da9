//! Replaces TLS in a build without QUIC, which refuses the options for it.

use crate::net::transport::{ServerConfig, Unsecured};

pub(super) fn accept(_: Unsecured, config: &ServerConfig) -> std::io::Result<Unsecured> {
    match *config {}
}
