//! Decides what a connection sends while its peer is silent.
//!
//! An established connection sends the keep-alives of its [`Rhythm`]: QUIC pings and nudges (see
//! `rhythm.rs`).
//!
//! A dial of a silent address sends only what its [`Restraint`] allows (see `core/silent.rs`).

use std::time::Instant;

use quinn_proto::{ConnectionError, Transmit, VarInt, coding::Codec};

use super::ConnectionState;
use crate::{
    scope,
    transport::{
        limits,
        quic::{
            core::silent::{KnockHeader, Restraint, SilentAddresses},
            rhythm::{Due, KeepAlive, Rhythm},
        },
    },
};

/// The ID of the transport parameter `max_idle_timeout` (RFC 9000, section 18.2).
const MAX_IDLE_TIMEOUT: u64 = 1;

/// The state of a connection's keep-alives and knocks.
pub(in crate::transport::quic::core) struct Silence {
    /// The keep-alive schedule that this end has offered.
    offer: Rhythm,
    /// Restricts what is sent until the peer answers.
    restraint: Option<Restraint>,
    /// `None` during the handshake.
    keep_alive: Option<KeepAlive>,
    /// The number of frames that had arrived when the peer was last heard.
    frames_seen: u64,
    /// The number of PATH_CHALLENGE frames that had arrived by then.
    challenges_seen: u64,
    /// Whether a nudge waits to be sent.
    is_nudge_waiting: bool,
    /// Whether the peer's offer shows that it is a warren node, which answers knocks.
    answers_knocks: bool,
    /// The start of a packet that was sent to such a peer, from which later dials can make knocks.
    knock_header: Option<KnockHeader>,
}

impl Silence {
    pub(in crate::transport::quic::core) fn new(offer: Rhythm, restraint: Option<Restraint>) -> Self {
        Silence {
            offer,
            restraint,
            keep_alive: None,
            frames_seen: 0,
            challenges_seen: 0,
            is_nudge_waiting: false,
            answers_knocks: false,
            knock_header: None,
        }
    }
}

impl ConnectionState {
    /// Starts the keep-alive timers when the handshake is complete, on the schedule that follows from both
    /// offers.
    pub(super) fn begin_keep_alive(&mut self) {
        let peer_offer = self.offered_idle_ms().map_or(Rhythm::Usual, Rhythm::of_offer);
        let has_public_ipv4 = self.quic.local_ip().is_some_and(|ip| ip.is_ipv4() && scope::is_public(ip));
        // Any other address may be behind a NAT, or with IPv6 behind a firewall.
        let has_nat = !has_public_ipv4;
        let rhythm = self.silence.offer.agree(peer_offer);
        let is_dialler = self.quic.side().is_client();
        self.silence.answers_knocks = peer_offer != Rhythm::Usual;
        self.silence.keep_alive = Some(KeepAlive::new(rhythm, is_dialler, has_nat, self.last_received_at));
    }

    /// Returns the idle timeout that the peer has offered, in milliseconds. quinn-proto exposes the peer's
    /// parameters only in encoded form, so they are parsed here.
    fn offered_idle_ms(&self) -> Option<u64> {
        let mut bytes = Vec::new();
        self.quic.crypto_session().transport_parameters().ok()??.write(&mut bytes);
        let read_varint = |bytes: &mut &[u8]| VarInt::decode(bytes).ok().map(VarInt::into_inner);
        let mut rest = &bytes[..];
        // Each parameter is an ID, a length and a value.
        loop {
            let id = read_varint(&mut rest)?;
            let length = read_varint(&mut rest)?;
            if id == MAX_IDLE_TIMEOUT {
                return read_varint(&mut rest);
            }
            rest = rest.get(length as usize..)?;
        }
    }

    /// Lifts any restraint and updates the keep-alive timers after a datagram was handled. Anybody on the
    /// path can forge a datagram, so only newly decrypted frames prove that the peer is alive.
    pub(super) fn on_peer_datagram(&mut self, now: Instant) {
        let Silence { keep_alive, frames_seen, challenges_seen, restraint, .. } = &mut self.silence;
        *restraint = None;
        if let Some(keep_alive) = keep_alive
            && keep_alive.is_update_due(now)
        {
            let received = self.quic.stats().frame_rx;
            let frame_count = received.acks + received.ping + received.stream + received.datagram;
            if *frames_seen != frame_count {
                *frames_seen = frame_count;
                keep_alive.on_heard(now);
            }
            if *challenges_seen != received.path_challenge {
                // A path challenge means that the peer has seen this end at a new address.
                *challenges_seen = received.path_challenge;
                keep_alive.on_moved(now);
            }
        }
    }

    /// Returns when the next knock or keep-alive action is due.
    pub(super) fn silence_deadline(&self) -> Option<Instant> {
        match self.silence.restraint {
            Some(Restraint::Knocks { next_knock_at, .. }) => Some(next_knock_at),
            _ => Some(self.silence.keep_alive.as_ref()?.next_timeout(self.quic.rtt())),
        }
    }

    /// Performs the keep-alive action that is due, if any.
    pub(super) fn poll_keep_alive(&mut self, now: Instant) {
        if self.end_reason.is_some() {
            return;
        }
        let Some(keep_alive) = &mut self.silence.keep_alive else { return };
        match keep_alive.poll(now, self.quic.rtt()) {
            Some(Due::Nudge) => self.silence.is_nudge_waiting = true,
            Some(Due::Ping) => self.quic.ping(),
            Some(Due::Lost) => {
                // As after QUIC's own idle timeout, the peer is not notified.
                self.silence.restraint = Some(Restraint::Nothing);
                self.on_lost(ConnectionError::TimedOut);
                self.close();
            }
            None => {}
        }
    }

    /// Writes the next QUIC datagrams, a nudge or a knock into `buf`, which must be empty.
    pub(super) fn next_datagrams(
        &mut self,
        now: Instant,
        segments: usize,
        buf: &mut Vec<u8>,
    ) -> Option<Transmit> {
        let Silence { restraint, keep_alive, is_nudge_waiting, answers_knocks, knock_header, .. } =
            &mut self.silence;
        let size = match restraint {
            Some(Restraint::Knocks { knock_header, dial_began_at, next_knock_at })
                if *next_knock_at <= now && self.end_reason.is_none() =>
            {
                // The next pause is the whole time since `dial_began_at` and a second more, so the pauses
                // double.
                *next_knock_at = now + (now - *dial_began_at) + limits::QUIC_PING_AGAIN;
                buf.extend_from_slice(knock_header);
                limits::QUIC_KNOCK_BYTES
            }
            Some(Restraint::Knocks { .. } | Restraint::Nothing) => return None,
            _ if *is_nudge_waiting => {
                *is_nudge_waiting = false;
                limits::QUIC_NUDGE_BYTES
            }
            _ => {
                let transmit = self.quic.poll_transmit(now, segments, buf)?;
                // `Restraint::OneDatagram` is used up by this transmission.
                if restraint.is_some() {
                    *restraint = Some(Restraint::Nothing);
                }
                if let Some(keep_alive) = keep_alive {
                    keep_alive.on_sent(now);
                }
                if *answers_knocks && knock_header.is_none() {
                    // Only a packet with a short header is suitable. Its first bit is 0 (RFC 9000, 17.3).
                    let has_short_header = |start: &KnockHeader| start[0] & 0x80 == 0;
                    *knock_header = buf.first_chunk().copied().filter(has_short_header);
                }
                return Some(transmit);
            }
        };
        // A nudge is all zeros, and a knock is padded with zeros.
        buf.resize(size, 0);
        Some(Transmit {
            destination: self.remote,
            ecn: None,
            size,
            segment_size: None,
            src_ip: self.quic.local_ip(),
        })
    }

    /// Lifts the restraint because the address has answered. Returns whether this is a dial that has waited
    /// for that.
    pub(in crate::transport::quic::core) fn end_restraint(&mut self) -> bool {
        self.end_reason.is_none() && self.silence.restraint.take().is_some()
    }

    /// Records in `silent` how the connection has ended, for later dials of the same address.
    pub(in crate::transport::quic::core) fn record_end(&self, silent: &mut SilentAddresses) {
        let has_received_nothing = self.last_datagram_bytes == 0;
        let has_timed_out = matches!(self.end_reason, Some(ConnectionError::TimedOut));
        let is_unanswered = self.quic.side().is_client() && has_received_nothing && has_timed_out;
        silent.on_ended(self.remote, self.silence.knock_header, is_unanswered);
    }
}
