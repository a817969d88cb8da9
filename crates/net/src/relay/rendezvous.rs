//! The server of libp2p's rendezvous protocol, which a relay offers: peers register their signed addresses in
//! a namespace, and others discover them there. It does no I/O: the caller passes in requests and sends the
//! responses.
//!
//! ```proto
//! message Message {
//!   uint32 type = 1;  // 0 to 4; the body is the field below whose tag is type + 2
//!   Register         { string ns = 1; bytes record = 2; uint64 ttl = 3; }               = 2;
//!   RegisterResponse { uint32 status = 1; uint64 ttl = 3; }                             = 3;
//!   Unregister       { string ns = 1; }                                                 = 4;
//!   Discover         { string ns = 1; uint64 limit = 2; bytes cookie = 3; }             = 5;
//!   DiscoverResponse { repeated Register all = 1; bytes cookie = 2; uint32 status = 3; } = 6;
//! }
//! ```
//! A cookie lets a later discovery continue where a response has ended. It is the number of the next
//! registration to send, in 8 bytes, followed by the namespace. rust-libp2p expects that form.
//!
//! Source: libp2p/specs, rendezvous/README.md.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use libp2p::{
    PeerId, StreamProtocol,
    core::{PeerRecord, SignedEnvelope},
};
use warren_base::{
    flat::FlatMap,
    protobuf::{Fields, write_bytes, write_number},
    rate_limit::{Bucket, Rate},
};

use super::limits;
use crate::{protocols::Caller, scope::Prefix, shares::has_slot};

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/rendezvous/1.0.0");

/// The message types of requests. The type of a response is that of its request plus one.
pub(super) const REGISTER: u64 = 0;
pub(super) const UNREGISTER: u64 = 2;
pub(super) const DISCOVER: u64 = 3;

/// Maximum number of namespaces in which one peer is registered. A program uses one for each of its topics.
const REGISTRATIONS_PER_PEER: usize = 32;

/// Default lifetime of a registration in seconds, as the specification recommends.
const REGISTRATION_SECONDS: u64 = 2 * 60 * 60;

/// Maximum lifetime of a registration in seconds, as the specification recommends.
const REGISTRATION_SECONDS_MOST: u64 = 72 * 60 * 60;

/// Maximum length of a namespace in bytes, as the specification recommends.
const NAMESPACE_BYTES: usize = 255;

/// Maximum size of a signed peer record in bytes: enough for an RSA key and two dozen relayed addresses.
const PEER_RECORD_BYTES: usize = 4096;

/// Size in bytes at which a response gets no further record. It holds about a hundred; the cookie leads to
/// the rest.
const DISCOVERY_BYTES: usize = 32 * 1024;

/// Rate limit for one peer's requests: a burst for all its registrations and a discovery for each, then one a
/// second.
const RENDEZVOUS_PEER: Rate =
    Rate { burst: 2 * REGISTRATIONS_PER_PEER as u32, interval: Duration::from_secs(1) };

/// Rate limit for the requests of an IPv4 /24 or IPv6 /48. Full responses at this rate make 2.6 Mbit/s.
const RENDEZVOUS_OWNER: Rate =
    Rate { burst: 2 * limits::RELAY_BURST_PER_OWNER, interval: Duration::from_millis(100) };

/// The registrations and rate limits of a rendezvous point.
#[derive(Default)]
pub struct RendezvousPoint {
    /// The registrations, in the order of their numbers.
    registrations: Vec<Registration>,
    /// The number of the first registration. It is random, so that a cookie from before a restart hides no
    /// registration.
    first_number: u64,
    /// The number of the next registration.
    next_number: u64,
    /// The token buckets of the rate limit per peer.
    peers: FlatMap<PeerId, Bucket>,
    /// The token buckets of the rate limit per network (IPv4 /24 or IPv6 /48).
    owners: FlatMap<Prefix, Bucket>,
    /// Numbers of registrations and of discoveries that were rejected by a limit. They wrap around.
    refused: [u32; 2],
}

struct Registration {
    /// The position in the order of all registrations, to which cookies refer.
    number: u64,
    /// The registered peer, and the IP address under which it counts for the limits per network.
    caller: Caller,
    namespace: Box<[u8]>,
    /// The signed peer record, as received.
    record: Box<[u8]>,
    /// Whether the record is signed with rust-libp2p's own domain string, instead of that of go-libp2p and
    /// js-libp2p.
    is_legacy: bool,
    expires_at: Instant,
}

/// The statuses other than OK.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rejection {
    /// The namespace is too long or not UTF-8, or a registration has none.
    Namespace = 100,
    /// The signed peer record is too long or invalid.
    Record = 101,
    /// The requested lifetime is too long.
    Ttl = 102,
    /// The cookie is malformed, or belongs to another namespace.
    Cookie = 103,
    /// Another peer than the caller has signed the record.
    NotAuthorized = 200,
    /// A rate limit, or a limit on the number of registrations, is reached.
    Unavailable = 400,
}

impl RendezvousPoint {
    pub fn new(random: u32) -> Self {
        // Different random values start at least 2^31 numbers apart, and all below 2^63, far from an
        // overflow.
        let first_number = u64::from(random) << 31;
        RendezvousPoint { first_number, next_number: first_number, ..Self::default() }
    }

    /// Returns the number of unexpired registrations.
    pub fn registrations(&self, now: Instant) -> usize {
        self.registrations.iter().filter(|entry| now < entry.expires_at).count()
    }

    /// Returns how many registrations and how many discoveries were rejected by a limit.
    pub fn refused(&self) -> [u32; 2] {
        self.refused
    }

    /// Handles a request, and returns the encoded response, which is empty if none is to be sent.
    /// `max_registrations` is the limit for all peers together.
    pub fn on_request(
        &mut self,
        caller: Caller,
        bytes: &[u8],
        max_registrations: usize,
        now: Instant,
    ) -> Vec<u8> {
        self.registrations.retain(|entry| now < entry.expires_at);
        // `Fields` reads protobuf fields by their tags, which the module's header lists.
        let kind = Fields(bytes).number(1).unwrap_or(REGISTER);
        let request = Fields(Fields(bytes).bytes(kind.saturating_add(2)));
        let mut response = Vec::new();
        let result = match kind {
            REGISTER => self.register(caller, request, max_registrations, &mut response, now),
            DISCOVER => self.discover(caller, request, &mut response, now),
            UNREGISTER => {
                let namespace = request.bytes(1);
                self.remove(&caller.peer, namespace);
                return Vec::new();
            }
            _ => return Vec::new(),
        };
        if result == Err(Rejection::Unavailable) {
            let [registrations, discoveries] = &mut self.refused;
            let refused = if kind == REGISTER { registrations } else { discoveries };
            *refused = refused.wrapping_add(1);
        }
        let status_tag = if kind == REGISTER { 1 } else { 3 };
        let status = match result {
            Ok(()) => 0,
            Err(rejection) => rejection as u64,
        };
        write_number(&mut response, status_tag, status);
        message(kind + 1, &response)
    }

    /// Adds or renews a registration, and writes its lifetime to `response`.
    fn register(
        &mut self,
        caller: Caller,
        request: Fields<'_>,
        max_registrations: usize,
        response: &mut Vec<u8>,
        now: Instant,
    ) -> Result<(), Rejection> {
        self.admit(caller, now)?;
        let namespace = namespace(request)?;
        let record = request.bytes(2);
        if namespace.is_empty() {
            return Err(Rejection::Namespace);
        }
        let ttl = match request.number(3).unwrap_or(0) {
            0 => REGISTRATION_SECONDS,
            ttl @ ..=REGISTRATION_SECONDS_MOST => ttl,
            _ => return Err(Rejection::Ttl),
        };
        let (signer, is_legacy) = verify(record).ok_or(Rejection::Record)?;
        if signer != caller.peer {
            return Err(Rejection::NotAuthorized);
        }
        let others = || self.registrations.iter().filter(|entry| !entry.matches(&caller.peer, namespace));
        let held_by_peer = others().filter(|entry| entry.caller.peer == caller.peer).count();
        // A renewal from the same address always fits. Any other registration needs a free slot. `has_slot`
        // grants one only while more slots are free than the caller's network already holds.
        let is_renewal = self
            .registrations
            .iter()
            .any(|entry| entry.matches(&caller.peer, namespace) && entry.caller.origin == caller.origin);
        let fits = is_renewal
            || has_slot(caller.origin, max_registrations, others().map(|entry| entry.caller.origin));
        if held_by_peer >= REGISTRATIONS_PER_PEER || !fits {
            return Err(Rejection::Unavailable);
        }
        self.remove(&caller.peer, namespace);
        self.registrations.push(Registration {
            number: self.next_number,
            caller,
            namespace: namespace.into(),
            record: record.into(),
            is_legacy,
            expires_at: now + Duration::from_secs(ttl),
        });
        self.next_number += 1;
        write_number(response, 3, ttl);
        Ok(())
    }

    /// Writes the registrations of a namespace, starting at the request's cookie. An empty namespace matches
    /// all.
    fn discover(
        &mut self,
        caller: Caller,
        request: Fields<'_>,
        response: &mut Vec<u8>,
        now: Instant,
    ) -> Result<(), Rejection> {
        self.admit(caller, now)?;
        let namespace = namespace(request)?;
        let cookie = request.bytes(3);
        let mut resume_at = match cookie.split_first_chunk() {
            Some((number, rest)) if rest.is_empty() || rest == namespace => u64::from_be_bytes(*number),
            None if cookie.is_empty() => self.first_number,
            _ => return Err(Rejection::Cookie),
        };
        // This server has not issued such a number since it started, so begin with the first registration.
        if resume_at > self.next_number {
            resume_at = self.first_number;
        }
        let mut records_left = request.number(2).filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        // rust-libp2p rejects a whole response if one record is signed with the other domain string. So a
        // caller whose own record is a legacy one gets only legacy records.
        let needs_legacy =
            self.registrations.iter().any(|entry| entry.caller.peer == caller.peer && entry.is_legacy);
        for entry in self.registrations.iter().filter(|entry| entry.is_legacy || !needs_legacy) {
            if records_left == 0 || response.len() >= DISCOVERY_BYTES {
                break;
            }
            if entry.number >= resume_at && (namespace.is_empty() || *entry.namespace == *namespace) {
                let ttl = (entry.expires_at - now).as_secs().max(1);
                write_bytes(response, 1, &register(&entry.namespace, &entry.record, ttl));
                resume_at = entry.number + 1;
                records_left -= 1;
            }
        }
        let next_cookie = [&resume_at.to_be_bytes(), namespace].concat();
        write_bytes(response, 2, &next_cookie);
        Ok(())
    }

    /// Counts a request against the rate limits of its peer and of its network.
    fn admit(&mut self, Caller { peer, origin }: Caller, now: Instant) -> Result<(), Rejection> {
        let is_admitted = RENDEZVOUS_PEER.admit_key(&mut self.peers, limits::RELAY_OWNERS, peer, now)
            && origin.is_none_or(|ip| {
                RENDEZVOUS_OWNER.admit_key(&mut self.owners, limits::RELAY_OWNERS, Prefix::of_owner(ip), now)
            });
        if is_admitted { Ok(()) } else { Err(Rejection::Unavailable) }
    }

    fn remove(&mut self, peer: &PeerId, namespace: &[u8]) {
        self.registrations.retain(|entry| !entry.matches(peer, namespace));
    }
}

impl Registration {
    fn matches(&self, peer: &PeerId, namespace: &[u8]) -> bool {
        self.caller.peer == *peer && *self.namespace == *namespace
    }
}

/// Encodes the outer `Message` around a request or response.
pub(super) fn message(kind: u64, inner: &[u8]) -> Vec<u8> {
    let mut message = Vec::new();
    write_number(&mut message, 1, kind);
    write_bytes(&mut message, kind + 2, inner);
    message
}

/// Encodes a `Register` message.
pub(super) fn register(namespace: &[u8], record: &[u8], ttl: u64) -> Vec<u8> {
    let mut register = Vec::new();
    write_bytes(&mut register, 1, namespace);
    write_bytes(&mut register, 2, record);
    write_number(&mut register, 3, ttl);
    register
}

/// Returns the validated namespace of a request.
fn namespace(request: Fields<'_>) -> Result<&[u8], Rejection> {
    let name = request.bytes(1);
    if name.len() <= NAMESPACE_BYTES && str::from_utf8(name).is_ok() {
        Ok(name)
    } else {
        Err(Rejection::Namespace)
    }
}

/// Verifies a signed peer record. Returns the signer, and whether the record uses the legacy domain.
fn verify(record: &[u8]) -> Option<(PeerId, bool)> {
    if record.len() > PEER_RECORD_BYTES {
        return None;
    }
    let envelope = || SignedEnvelope::from_protobuf_encoding(record).ok();
    if let Ok(legacy) = PeerRecord::from_signed_envelope(envelope()?) {
        return Some((legacy.peer_id(), true));
    }
    let standard = PeerRecord::from_signed_envelope_interop(envelope()?).ok()?;
    Some((standard.peer_id(), false))
}
