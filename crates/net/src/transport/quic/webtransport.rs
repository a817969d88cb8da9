//! The certificates for [libp2p's WebTransport], which is served on QUIC's sockets to clients that ask for
//! the ALPN `h3`. `session.rs` has the handshake that follows TLS.
//!
//! - Up to the end of TLS, such a connection is an ordinary QUIC connection, with the same limits on
//!   handshakes, windows and unread data.
//! - Time is divided into periods of [`limits::CERTIFICATE_DAYS`]. The certificate of each period is derived
//!   from the node's key, so it is the same after a restart. An address contains the hashes of the current
//!   certificate and the next.
//! - Only a page that knows such a hash can connect, so its `Origin` is not checked.
//! - This node does not dial WebTransport, because each peer that listens for it also has QUIC.
//!
//! [libp2p's WebTransport]: https://github.com/libp2p/specs/blob/master/webtransport/README.md

use std::{collections::HashSet, fmt, sync::Arc, time::SystemTime};

use libp2p::{Multiaddr, identity::Keypair, multiaddr::Protocol, multihash::Multihash};
use rustls::{
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use warren_base::{hash::sha256, mutex::Mutex};

use super::tls;
use crate::transport::{handshakes::Handshakes, limits, noise};

/// Number of future certificates whose hashes a browser learns in the handshake. Each is used for 12 days, so
/// the browser can still connect after 48 days of absence.
const CERTIFICATES_AHEAD: u64 = 4;

pub(super) const ALPN: &[u8] = b"h3";

/// The multihash code of SHA-256.
const SHA_256: u64 = 0x12;

const DAY_SECONDS: u64 = 86_400;

/// The WebTransport certificates of a node. They are renewed on demand, so no timer is needed.
pub struct WebTransport {
    key: Keypair,
    /// The state that the transports share about handshakes. A WebTransport session records there that its
    /// peer is a browser.
    pub(super) handshakes: Handshakes,
    /// Provides the certificate for clients that ask for libp2p's ALPN.
    libp2p_resolver: Arc<dyn ResolvesServerCert>,
    /// The period that was used last, as a cache.
    cached_period: Mutex<Option<Arc<Period>>>,
}

/// The certificate of one period, and what is derived from it.
struct Period {
    /// The number of the period, counted from 1970.
    number: u64,
    certificate: Arc<CertifiedKey>,
    /// The end of this period's address: `/webtransport` and the certificate hashes.
    suffix: Multiaddr,
    /// The Noise configuration, which confirms to the client the hashes of the current certificate, the
    /// previous one, and the next [`CERTIFICATES_AHEAD`].
    noise: Arc<noise::Config>,
}

impl WebTransport {
    pub(super) fn new(
        key: &Keypair,
        handshakes: Handshakes,
        libp2p_resolver: Arc<dyn ResolvesServerCert>,
    ) -> Self {
        WebTransport { key: key.clone(), handshakes, libp2p_resolver, cached_period: Mutex::new(None) }
    }

    /// Returns the part of an address that follows `/quic-v1` at this time:
    /// `/webtransport/certhash/CURRENT/certhash/NEXT`.
    ///
    /// # Errors
    /// Returns the reason why WebTransport is not offered.
    pub fn suffix(&self, now: SystemTime) -> Result<Multiaddr, &'static str> {
        self.period(now).map(|period| period.suffix.clone())
    }

    /// Returns the Noise configuration that authenticates a session at this time.
    pub(super) fn noise(&self, now: SystemTime) -> Result<Arc<noise::Config>, &'static str> {
        self.period(now).map(|period| Arc::clone(&period.noise))
    }

    /// Returns the period that contains `now`, and derives its certificate if it is not the cached one.
    fn period(&self, now: SystemTime) -> Result<Arc<Period>, &'static str> {
        let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        if seconds < limits::CLOCK_FLOOR {
            return Err(
                "no WebTransport: the clock is in the past, and browsers check the dates of a certificate; set it",
            );
        }
        let number = seconds / (limits::CERTIFICATE_DAYS * DAY_SECONDS);
        let mut cached_period = self.cached_period.lock();
        if cached_period.as_ref().is_none_or(|period| period.number != number) {
            *cached_period = self.derive_period(number).map(Arc::new);
        }
        cached_period.clone().ok_or("no WebTransport: no certificate can be derived from this node's key")
    }

    /// Derives the certificate, the address suffix and the Noise configuration of the period `number`.
    fn derive_period(&self, number: u64) -> Option<Period> {
        let (_, previous_hash) = self.certificate(number - 1)?;
        let (certificate, current_hash) = self.certificate(number)?;
        let (_, next_hash) = self.certificate(number + 1)?;
        let suffix = Multiaddr::empty()
            .with(Protocol::WebTransport)
            .with(Protocol::Certhash(current_hash))
            .with(Protocol::Certhash(next_hash));
        let mut confirmed_hashes = HashSet::from([previous_hash, current_hash, next_hash]);
        for ahead in 2..=CERTIFICATES_AHEAD {
            confirmed_hashes.insert(self.certificate(number + ahead)?.1);
        }
        let noise = noise::Config::new(&self.key).ok()?.with_webtransport_certhashes(confirmed_hashes);
        Some(Period { number, certificate, suffix, noise: Arc::new(noise) })
    }

    /// Derives the certificate of a period, and its hash. It is valid for a day more at each end, to allow
    /// for clocks that differ.
    fn certificate(&self, number: u64) -> Option<(Arc<CertifiedKey>, Multihash<64>)> {
        let secret = self.key.derive_secret(format!("warren webtransport {number}").as_bytes())?;
        let start = number * limits::CERTIFICATE_DAYS;
        let certificate =
            tls::browser::certificate(&secret, start - 1, start + limits::CERTIFICATE_DAYS + 1)?;
        let hash = Multihash::wrap(SHA_256, &sha256(certificate.cert.first()?)).ok()?;
        Some((Arc::new(certificate), hash))
    }
}

impl ResolvesServerCert for WebTransport {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if hello.alpn()?.any(|protocol| protocol == tls::ALPN) {
            return self.libp2p_resolver.resolve(hello);
        }
        Some(Arc::clone(&self.period(SystemTime::now()).ok()?.certificate))
    }
}

impl fmt::Debug for WebTransport {
    /// Omits the keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WebTransport")
    }
}
