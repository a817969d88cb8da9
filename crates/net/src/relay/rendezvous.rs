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
//! A *cookie* lets a later discovery continue where a response has ended. It is the number of the next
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
    first: u64,
    /// The number of the next registration.
    next: u64,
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
    until: Instant,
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
        let first = u64::from(random) << 31;
        RendezvousPoint { first, next: first, ..Self::default() }
    }

    /// Returns the number of unexpired registrations.
    pub fn registrations(&self, now: Instant) -> usize {
        self.registrations.iter().filter(|entry| now < entry.until).count()
    }

    /// Returns how many registrations and how many discoveries were rejected by a limit.
    pub fn refused(&self) -> [u32; 2] {
        self.refused
    }

    /// Handles a request, and returns the encoded response, which is empty if none is to be sent. `most` is
    /// the maximum total number of registrations.
    pub fn on_request(&mut self, caller: Caller, bytes: &[u8], most: usize, now: Instant) -> Vec<u8> {
        self.registrations.retain(|entry| now < entry.until);
        // `Fields` reads protobuf fields by their tags, which the module's header lists.
        let kind = Fields(bytes).number(1).unwrap_or(REGISTER);
        let request = Fields(Fields(bytes).bytes(kind.saturating_add(2)));
        let mut response = Vec::new();
        let (result, status_tag, refused) = match kind {
            REGISTER => (self.register(caller, request, most, &mut response, now), 1, &mut self.refused[0]),
            DISCOVER => (self.discover(caller, request, &mut response, now), 3, &mut self.refused[1]),
            UNREGISTER => {
                self.remove(&caller.peer, request.bytes(1));
                return Vec::new();
            }
            _ => return Vec::new(),
        };
        if result == Err(Rejection::Unavailable) {
            *refused = refused.wrapping_add(1);
        }
        write_number(&mut response, status_tag, result.map_or_else(|rejection| rejection as u64, |()| 0));
        message(kind + 1, &response)
    }

    fn register(
        &mut self,
        caller: Caller,
        request: Fields<'_>,
        most: usize,
        response: &mut Vec<u8>,
        now: Instant,
    ) -> Result<(), Rejection> {
        self.admit(caller, now)?;
        let namespace = namespace(request)?;
        let record = request.bytes(2);
        let ttl = match request.number(3).unwrap_or(0) {
            _ if namespace.is_empty() => return Err(Rejection::Namespace),
            0 => REGISTRATION_SECONDS,
            ttl @ ..=REGISTRATION_SECONDS_MOST => ttl,
            _ => return Err(Rejection::Ttl),
        };
        let (signer, is_legacy) = verify(record).ok_or(Rejection::Record)?;
        if signer != caller.peer {
            return Err(Rejection::NotAuthorized);
        }
        let others = || self.registrations.iter().filter(|entry| !entry.matches(&caller.peer, namespace));
        let own = others().filter(|entry| entry.caller.peer == caller.peer).count();
        // A renewal from the same address always fits. Any other registration needs one of the `most` slots.
        // `has_slot` grants one only while more slots are free than the caller's network already holds.
        let has_room = self
            .registrations
            .iter()
            .any(|entry| entry.matches(&caller.peer, namespace) && entry.caller.origin == caller.origin)
            || has_slot(caller.origin, most, others().map(|entry| entry.caller.origin));
        if own >= REGISTRATIONS_PER_PEER || !has_room {
            return Err(Rejection::Unavailable);
        }
        self.remove(&caller.peer, namespace);
        self.registrations.push(Registration {
            number: self.next,
            caller,
            namespace: namespace.into(),
            record: record.into(),
            is_legacy,
            until: now + Duration::from_secs(ttl),
        });
        self.next += 1;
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
        let mut next = match cookie.split_first_chunk() {
            Some((number, rest)) if rest.is_empty() || rest == namespace => u64::from_be_bytes(*number),
            None if cookie.is_empty() => self.first,
            _ => return Err(Rejection::Cookie),
        };
        // This server has not issued such a number since it started, so begin with the first registration.
        if next > self.next {
            next = self.first;
        }
        let mut left = request.number(2).filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        // rust-libp2p rejects a whole response if one record is signed with the other domain string. So a
        // caller whose own record is a legacy one gets only legacy records.
        let needs_legacy =
            self.registrations.iter().any(|entry| entry.caller.peer == caller.peer && entry.is_legacy);
        for entry in self.registrations.iter().filter(|entry| entry.is_legacy || !needs_legacy) {
            if left == 0 || response.len() >= DISCOVERY_BYTES {
                break;
            }
            if entry.number >= next && (namespace.is_empty() || *entry.namespace == *namespace) {
                write_bytes(
                    response,
                    1,
                    &register(&entry.namespace, &entry.record, (entry.until - now).as_secs().max(1)),
                );
                next = entry.number + 1;
                left -= 1;
            }
        }
        write_bytes(response, 2, &[&next.to_be_bytes(), namespace].concat());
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
    let readers = [PeerRecord::from_signed_envelope, PeerRecord::from_signed_envelope_interop];
    readers.iter().zip([true, false]).find_map(|(read, is_legacy)| {
        Some((read(SignedEnvelope::from_protobuf_encoding(record).ok()?).ok()?.peer_id(), is_legacy))
    })
}
