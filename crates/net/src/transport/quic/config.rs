//! Builds the configuration of quinn-proto, and gives the reason for each value that differs from its
//! defaults.
//!
//! A transport has one [`Setup`], from which its sockets get their keys and server configuration, and each
//! dial gets its client configuration.
//!
//! Each end offers a `Rhythm` through the idle timeout in its handshake; see `rhythm.rs`.

use std::{
    fmt,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use libp2p::{PeerId, identity::Keypair};
use quinn_proto::{
    AckFrequencyConfig, ClientConfig, ConnectionIdGenerator, EndpointConfig, HashedConnectionIdGenerator,
    IdleTimeout, MtuDiscoveryConfig, ServerConfig, TimeSource, TransportConfig, VarInt,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use ring::{hkdf, hmac};
use warren_base::{memory, mutex::Mutex, random};

use super::{Error, WebTransport, congestion::Factory, rhythm::Rhythm, tls, webtransport};
use crate::{
    features,
    limits::UNREAD_BYTES,
    transport::{handshakes::Handshakes, limits},
    unread::Budget,
};

/// Size of quinn-proto's buffer for received QUIC datagrams (RFC 9221), in bytes. A `Carrier` uses them for
/// forwarded UDP. The buffer only has to hold the datagrams of one packet, because they are taken out at
/// once.
const CARRIER_PACKET_BYTES: usize = 8 * 1024;

/// Interval between searches for a larger MTU. On a link with a small MTU, each search loses several full
/// datagrams.
const QUIC_MTU_SEARCH: Duration = Duration::from_secs(6 * 60 * 60);

/// Number of packets for which a slow machine (one without AES instructions) asks for one acknowledgement,
/// instead of the usual two. It equals the smallest burst of pacing.
const QUIC_ACK_PACKETS: u32 = 10;

/// How long a slow machine lets its peer delay the acknowledgement of fewer packets. It is half of the
/// shortest queueing delay that congestion control aims at.
const QUIC_ACK_DELAY: Duration = Duration::from_millis(2);

/// Number of round trips after which a packet counts as lost if later packets have arrived, however many
/// those are.
///
/// Bonded links deliver packets out of order. TCP learns by how much (RFC 8985), but quinn-proto's thresholds
/// are fixed. The more delay this value tolerates, the later each real loss is repaired.
pub(super) const LOSS_ROUND_TRIPS: f32 = 1.5;

/// The configuration that all sockets of a transport share: the node's identity, and the limits of a
/// connection.
pub(super) struct Setup {
    pub(super) keys: Keys,
    credentials: tls::Credentials,
    server: Arc<ServerConfig>,
    /// Creates the congestion controller of each path.
    congestion: Arc<Factory>,
    /// The state shared with the other transports, which includes the settings for keep-alives.
    pub(super) handshakes: Handshakes,
    /// Limits the bytes that this node has not read.
    pub(super) budget: Arc<Budget>,
}

impl Setup {
    pub(super) fn new(key: &Keypair, budget: Arc<Budget>, handshakes: Handshakes) -> Result<Self, Error> {
        Ok(Setup { budget, ..Setup::with_keys(key, Keys::new(key)?, handshakes)? })
    }

    pub(super) fn with_keys(key: &Keypair, keys: Keys, handshakes: Handshakes) -> Result<Self, Error> {
        let credentials = tls::Credentials::new(key).map_err(Error::tls)?;
        let congestion = Arc::default();
        // Only `add_webtransport` turns HTTP/3 on.
        let has_http3 = false;
        let server = Arc::new(server_config(
            credentials.server_config().map_err(Error::tls)?,
            &keys,
            &congestion,
            listeners_offer(&handshakes),
            has_http3,
        )?);
        let budget = Budget::new(UNREAD_BYTES);
        Ok(Setup { keys, credentials, server, congestion, handshakes, budget })
    }

    /// Makes the server configuration accept WebTransport too, with its ALPN and its certificates.
    pub(super) fn add_webtransport(&mut self, key: &Keypair) -> Result<Arc<WebTransport>, Error> {
        // A browser presents no certificate.
        let is_client_certificate_optional = true;
        let has_http3 = true;
        let mut tls =
            self.credentials.server_config_with(is_client_certificate_optional).map_err(Error::tls)?;
        let server = Arc::new(WebTransport::new(key, self.handshakes.clone(), tls.cert_resolver));
        tls.cert_resolver = server.clone();
        tls.alpn_protocols.push(webtransport::ALPN.to_vec());
        self.server = Arc::new(server_config(
            tls,
            &self.keys,
            &self.congestion,
            listeners_offer(&self.handshakes),
            has_http3,
        )?);
        Ok(server)
    }

    pub(super) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }

    /// Returns the configuration for a dial of the peer `expected`, or of any peer.
    pub(super) fn client(&self, expected: Option<PeerId>) -> Result<DialConfig, Error> {
        let tls = self.credentials.client_config(expected).map_err(Error::tls)?;
        let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).map_err(Error::tls)?));
        let offer = match expected {
            _ if self.handshakes.is_metered() => Rhythm::Metered,
            // The node has chosen to offer this peer rare keep-alives.
            Some(peer) if self.handshakes.offers_rare_keep_alives(&peer) => Rhythm::Punched,
            _ => Rhythm::Usual,
        };
        config.transport_config(Arc::new(transport_config(offer, &self.congestion, tls::has_aes())));
        Ok(DialConfig { quic: config, offer })
    }
}

/// The configuration of one dial.
pub(super) struct DialConfig {
    pub(super) quic: ClientConfig,
    /// The keep-alive schedule that `quic` offers to the peer.
    pub(super) offer: Rhythm,
}

/// Returns the keep-alive schedule that a listener offers. It is never the usual one, which applies if either
/// end offers it. So the dialler decides whether the usual schedule applies.
pub(super) fn listeners_offer(handshakes: &Handshakes) -> Rhythm {
    if handshakes.is_metered() { Rhythm::Metered } else { Rhythm::Punched }
}

impl fmt::Debug for Setup {
    /// Omits the keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setup").finish_non_exhaustive()
    }
}

/// Returns the transport parameters of a connection. `has_fast_cpu` means that the processor has instructions
/// for AES, which small routers lack.
pub(super) fn transport_config(
    offer: Rhythm,
    congestion: &Arc<Factory>,
    has_fast_cpu: bool,
) -> TransportConfig {
    let mut config = TransportConfig::default();
    let mut mtu_search = MtuDiscoveryConfig::default();
    mtu_search.interval(QUIC_MTU_SEARCH);
    config
        .max_concurrent_bidi_streams(limits::QUIC_STREAMS.into())
        // libp2p uses no unidirectional streams. Datagrams are for forwarded UDP ports.
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(features::DATAGRAMS.then_some(CARRIER_PACKET_BYTES))
        .datagram_send_buffer_size(limits::CARRIER_QUEUE_BYTES)
        .stream_receive_window(stream_window().into())
        .receive_window(limits::QUIC_WINDOW.into())
        .send_window(limits::QUIC_SEND_WINDOW)
        .congestion_controller_factory(congestion.clone())
        .time_threshold(LOSS_ROUND_TRIPS)
        // Losses are detected by time alone, since any fixed number of packets may be reordered.
        .packet_threshold(u32::MAX)
        .crypto_buffer_size(limits::QUIC_CRYPTO_BUFFER)
        .max_idle_timeout(Some(IdleTimeout::from(VarInt::from_u32(millis(offer.offer())))))
        .mtu_discovery_config(Some(mtu_search))
        .ack_frequency_config((!has_fast_cpu).then(few_acknowledgements));
    // Defaults that are kept: an initial round-trip time of 333 ms (RFC 9002, section 6.2.2), MTU discovery up
    // to 1452 bytes.
    config
}

/// Returns the receive window of each stream, in bytes. With a memory budget below 48 MiB, it is a 48th of
/// that budget, because each peer can make a small machine hold this many unread bytes on its gossip stream.
pub(super) fn stream_window() -> u32 {
    match memory::budget() {
        budget @ ..memory::limits::AMPLE_BYTES => (budget / memory::limits::STREAM_PART) as u32,
        _ => limits::QUIC_BULK_STREAM_WINDOW,
    }
}

/// Returns the request for fewer acknowledgements that a slow machine sends to peers which support
/// draft-ietf-quic-ack-frequency. Receiving an acknowledgement costs a router more than sending the two
/// packets that it acknowledges.
fn few_acknowledgements() -> AckFrequencyConfig {
    let mut config = AckFrequencyConfig::default();
    config.ack_eliciting_threshold((QUIC_ACK_PACKETS - 1).into()).max_ack_delay(Some(QUIC_ACK_DELAY));
    config
}

fn server_config(
    tls: rustls::ServerConfig,
    keys: &Keys,
    congestion: &Arc<Factory>,
    offer: Rhythm,
    has_http3: bool,
) -> Result<ServerConfig, Error> {
    let crypto = Arc::new(QuicServerConfig::try_from(tls).map_err(Error::tls)?);
    let token_key = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(&keys.token);
    let mut config = ServerConfig::new(crypto, Arc::new(token_key));
    let mut transport = transport_config(offer, congestion, tls::has_aes());
    transport.receive_window(limits::QUIC_WINDOW_ACCEPTED.into());
    if has_http3 {
        // The parameters are chosen before the ALPN is known, so all clients get what HTTP/3 needs.
        transport
            .max_concurrent_uni_streams(limits::WEBTRANSPORT_UNI_STREAMS.into())
            .datagram_receive_buffer_size(Some(
                limits::WEBTRANSPORT_DATAGRAM_BYTES.max(CARRIER_PACKET_BYTES),
            ));
    }
    let time_source: Arc<TokenClock> = Arc::clone(&keys.token_clock);
    config
        .transport_config(Arc::new(transport))
        .migration(true)
        .time_source(time_source)
        // The transport's state machine (`core`) decides about each handshake at once, so neither handshakes
        // nor their next packets are queued.
        .max_incoming(1)
        .incoming_buffer_size(0)
        .incoming_buffer_size_total(0);
    Ok(config)
}

/// Converts a duration to whole milliseconds. The callers' constants are far below the limit of 49 days.
const fn millis(duration: Duration) -> u32 {
    duration.as_millis() as u32
}

/// The secrets of a transport, or of one of its sockets.
#[derive(Clone)]
pub(super) struct Keys {
    /// Signs stateless resets (RFC 9000, section 10.3), and distinguishes our connection IDs from noise. Derived from
    /// the identity, so that a restarted node resets its former peers' connections before they time out.
    reset: [u8; 32],
    /// Encrypts Retry tokens, which are valid for seconds.
    token: [u8; 32],
    /// The seed for quinn-proto's random numbers, which is set only in tests. Those numbers provide the
    /// nonces of Retry tokens, so each real endpoint seeds itself from the system.
    seed: Option<[u8; 32]>,
    pub(super) token_clock: Arc<TokenClock>,
}

impl Keys {
    fn new(key: &Keypair) -> Result<Self, Error> {
        let fresh = || random::bytes().map_err(|_| Error::Random);
        // Not every kind of key supports derivation (RSA does not); then the peers wait for the timeout.
        let reset = key.derive_secret(b"warren quic stateless reset").map_or_else(fresh, Ok)?;
        Ok(Keys { reset, token: fresh()?, seed: None, token_clock: Arc::default() })
    }

    #[cfg(any(test, feature = "fuzzing"))]
    pub(super) fn from_seed(seed: u8) -> Self {
        let [reset, token, seed] = [0, 1, 2].map(|n| [seed + n; 32]);
        Keys { reset, token, seed: Some(seed), token_clock: Arc::default() }
    }

    /// Derives the keys of one socket. If two sockets had the same key, an attacker that sees a connection ID
    /// on one could reset the connection by sending the ID to the other (RFC 9000, section 21.11).
    pub(super) fn of_socket(&self, addr: SocketAddr) -> Self {
        Keys { reset: derive(&self.reset, addr.to_string().as_bytes()), ..self.clone() }
    }

    pub(super) fn connection_ids(&self) -> HashedConnectionIdGenerator {
        HashedConnectionIdGenerator::from_key(self.connection_id_key())
    }

    pub(super) fn endpoint_config(&self) -> Arc<EndpointConfig> {
        let mut config = EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, &self.reset)));
        let key = self.connection_id_key();
        config
            .cid_generator(move || -> Box<dyn ConnectionIdGenerator> {
                Box::new(HashedConnectionIdGenerator::from_key(key))
            })
            .rng_seed(self.seed);
        Arc::new(config)
    }

    fn connection_id_key(&self) -> u64 {
        let secret = derive(&self.reset, b"connection ids");
        secret.iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
    }
}

/// Derives a secret that reveals nothing about the original one.
fn derive(secret: &[u8; 32], purpose: &[u8]) -> [u8; 32] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), purpose);
    let mut derived = [0; 32];
    derived.copy_from_slice(tag.as_ref());
    derived
}

/// The clock for Retry tokens, which the transport's state machine (`core`) advances. It counts from the
/// first time that was set.
///
/// The wall clock is unsuitable: on a router it jumps by decades when NTP sets it, which would make recent
/// tokens look old.
#[derive(Debug, Default)]
pub(super) struct TokenClock(Mutex<TokenTime>);

#[derive(Debug, Default)]
struct TokenTime {
    /// The first time that was set.
    start: Option<Instant>,
    /// The time from `start` to the latest time that was set.
    elapsed: Duration,
}

impl TokenClock {
    pub(super) fn set(&self, now: Instant) {
        let mut clock = self.0.lock();
        let start = *clock.start.get_or_insert(now);
        clock.elapsed = now.saturating_duration_since(start);
    }
}

impl TimeSource for TokenClock {
    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.0.lock().elapsed
    }
}

#[cfg(test)]
mod tests {
    use quinn_proto::ConnectionIdGenerator;

    use super::*;

    #[test]
    fn connection_ids_are_valid_after_a_restart_but_not_on_other_sockets() {
        let key = Keypair::generate_ed25519();
        let addr = |port| SocketAddr::from(([0, 0, 0, 0], port));
        let ids = |port| Keys::new(&key).expect("randomness").of_socket(addr(port)).connection_ids();
        let id = ids(4001).generate_cid();
        assert!(ids(4001).validate(&id).is_ok());
        assert!(ids(4002).validate(&id).is_err());
    }
}
