//! Limits of relays: of a node that uses them, and of one that is one.

use std::time::Duration;

use warren_base::rate_limit::Rate;

use crate::limits::{ADDRESS_BYTES, ADDRESSES, YAMUX_STREAMS};

/// Established connections, in both directions. At about 80 kB each: 8 MB. For one more, the youngest of the network with
/// most makes way.
pub const CONNECTIONS: u32 = 100;

/// Inbound streams of one connection still negotiating their protocol.
pub const NEGOTIATING_STREAMS: usize = 16;

const _: () = assert!(NEGOTIATING_STREAMS < YAMUX_STREAMS);

/// How long a relay may take to attest a peer's address. Unit: time. A punch waits for that, and NAT mappings expire.
pub const ATTESTATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Bytes of an attestation request. Unit: bytes. A peer ID of 40 and an address of 16.
pub const ATTESTATION_BYTES: usize = 64;

/// Attestation requests that a relay answers at once. Unit: requests, each a stream and a task.
pub const ATTESTATIONS_AT_ONCE: usize = 32;

/// Reservations of a node that other peers cannot dial. Unit: relays. One may fail.
pub const RESERVATIONS: usize = 2;

/// Relays that are remembered. Unit: relays, of about 160 bytes: all that the operator can name, and the others in use.
pub const RELAYS: usize = ADDRESSES + RESERVATIONS;

/// A reservation is renewed after this. Unit: time.
///
/// Relays usually grant an hour; ours do too. The second try still comes in time.
pub const RELAY_RENEW: Duration = Duration::from_secs(25 * 60);

/// A failed renewal is tried again after half of the remaining lifetime, but after this at least. Unit: time.
pub const RELAY_RENEW_LEAST: Duration = Duration::from_secs(10);

/// Plausible lifetimes of a reservation. Unit: time. With any other one, our clock or the relay's is wrong.
pub const RELAY_LIFETIMES: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(60)..=Duration::from_secs(24 * 60 * 60);

/// Addresses that a relay lists in a reservation. Unit: addresses. Two transports, two IP families and a few networks.
pub const RELAY_ADDRESSES: usize = 16;

/// Reservations that are held or requested, including those whose listeners are being closed. Unit: reservations.
pub const CIRCUIT_LISTENERS: usize = 4 * RESERVATIONS;

/// Queued requests for circuits and reservations. Unit: requests, a few words each.
pub const CIRCUIT_REQUESTS: usize = 64;

/// Inbound circuits that are not yet accepted. Unit: circuits, for each relay.
pub const CIRCUIT_BACKLOG: usize = 16;

/// Inbound circuits of one relay in negotiation. Unit: circuits, each a stream with at most one message.
pub const CIRCUITS_OFFERED: usize = 16;

/// A message to or from a relay. Unit: bytes. Source: libp2p/specs, relay/circuit-v2.md, which says 4 KiB.
pub const CIRCUIT_MESSAGE_BYTES: usize = 4096;

/// How long a relay may take to answer. Unit: time. It has to ask the other peer, which may be twice around the world.
pub const CIRCUIT_TIMEOUT: Duration = Duration::from_secs(10);

/// After a relay was lost it is dialled again after this; the delay doubles each time ...
pub const RELAY_RETRY_FIRST: Duration = Duration::from_secs(1);

/// ... up to this. Unit: time. Dialling a dead QUIC port costs 6 kB.
pub const RELAY_RETRY_MOST: Duration = Duration::from_secs(15 * 60);

// These limits of `warren relay` suit a machine with 64 MB of RAM. `warren-bench relay-load` measures what each of
// them costs: docs/results/performance.md has the figures.

/// A relay has [`RELAY_RESERVATIONS`] and [`RELAY_CIRCUITS`] for each so many bytes of its memory budget, as that machine has.
pub(crate) const RELAY_BUDGET_BYTES: usize = warren_base::memory::limits::LEAST_BYTES;

/// Peers that can be reached through `warren relay`. Unit: reservations, each a connection.
pub const RELAY_RESERVATIONS: u64 = 256;

/// The most that an operator may set. Each takes a file descriptor, and networks are counted one by one.
pub const RELAY_RESERVATIONS_MOST: u64 = 4096;

/// How long a reservation lasts. Unit: time. An hour, as is usual.
pub const RELAY_RESERVATION: Duration = Duration::from_secs(60 * 60);

/// Circuits through `warren relay`. Unit: circuits.
///
/// One that carries chat buffers nothing. One with more data than its target reads, or than the relay can encrypt,
/// fills the windows of its streams (`UNREAD_BYTES_OF_CIRCUIT`) until [`RELAY_STALL`]: all of these at once would be
/// 32 MB, and the half that one hostile network can get, in one direction, 8 MB.
pub const RELAY_CIRCUITS: u64 = 64;

/// The most that an operator may set. Likewise.
pub const RELAY_CIRCUITS_MOST: u64 = 2048;

/// Circuits from one peer, and as many to one. Unit: circuits. A room of eight behind the worst of NATs.
pub const RELAY_CIRCUITS_PER_PEER: u64 = 16;

/// The most that an operator may set: each is a stream, beside those that a node needs for itself.
pub const RELAY_CIRCUITS_PER_PEER_MOST: u64 = YAMUX_STREAMS as u64 - 8;

/// How long a circuit lasts. Unit: minutes. A conversation; a peer that still needs it opens a new one.
pub const RELAY_CIRCUIT_MINUTES: u64 = 6 * 60;

/// The most that an operator may set. Unit: minutes. A week, which stands for no limit.
pub const RELAY_CIRCUIT_MINUTES_MOST: u64 = 7 * 24 * 60;

/// Data of one circuit in each direction. Unit: MiB. 100,000 chat messages, but no films.
pub const RELAY_CIRCUIT_MIB: u64 = 64;

/// The most that an operator may set. Unit: MiB. A tebibyte, which stands for no limit.
pub const RELAY_CIRCUIT_MIB_MOST: u64 = 1 << 20;

/// Data that the circuits of one network (an IPv4 /24, an IPv6 /48) carry in an hour before they are slow. Unit: MiB.
///
/// 400,000 chat messages, and an occasional file. As a tunnel for strangers, it is 0.3 Mbit/s.
pub const RELAY_NETWORK_MIB: u64 = 128;

/// The most that an operator may set. Unit: MiB. A tebibyte.
pub const RELAY_NETWORK_MIB_MOST: u64 = 1 << 20;

/// Members of the relay's rooms in one network have a budget of their own, which is so many times as large.
pub const RELAY_MEMBER_PART: u32 = 4;

/// Members of its private rooms that can be reached through a node that is no `warren relay`. Unit: reservations. A family.
pub(crate) const MEMBER_RESERVATIONS: usize = 16;

/// Circuits through such a node. Unit: circuits, each with two [`RELAY_BUFFER`]s: half a megabyte in all.
///
/// What their ends do not read counts against `UNREAD_BYTES`, which does not grow for them.
pub(crate) const MEMBER_CIRCUITS: usize = 16;

/// Circuits there from one member, and as many to one. Unit: circuits.
pub(crate) const MEMBER_CIRCUITS_PER_PEER: usize = 8;

/// What they carry for one network in an hour before they are slow. Unit: MiB. Chat, ssh and some photos.
pub(crate) const MEMBER_NETWORK_MIB: u64 = 64;

/// What a slow circuit carries at once ... Unit: KiB. A chat message of the greatest length.
pub const RELAY_SLOW_BURST: u32 = 18;

/// ... and one more after each of these. Unit: time. 4 KiB/s: a dozen chat messages.
pub const RELAY_SLOW_INTERVAL: Duration = Duration::from_millis(250);

/// Requests for circuits that one peer may send at once, and as many for reservations; one more is allowed each time
/// [`RELAY_INTERVAL_PER_PEER`] has passed.
pub const RELAY_BURST_PER_PEER: u32 = 30;

/// See [`RELAY_BURST_PER_PEER`]. Unit: time.
pub const RELAY_INTERVAL_PER_PEER: Duration = Duration::from_secs(10);

/// The same for all peers of an IPv4 /24 or IPv6 /48, behind which may be a quarter of a town.
pub const RELAY_BURST_PER_OWNER: u32 = 512;

/// See [`RELAY_BURST_PER_OWNER`]. Unit: time.
pub const RELAY_INTERVAL_PER_OWNER: Duration = Duration::from_millis(500);

/// Networks whose rate is remembered. Unit: networks, about 60 bytes each.
pub const RELAY_OWNERS: usize = 1024;

/// Requests of one connection in progress. Unit: requests, each a stream.
pub const RELAY_REQUESTS: usize = NEGOTIATING_STREAMS;

/// How long each step of negotiating a circuit or a reservation may take. Unit: time. A message through a slow link.
pub const RELAY_STEP_TIMEOUT: Duration = Duration::from_secs(20);

/// Bytes read at once from one end of a circuit. As many are held while the other end does not read.
pub const RELAY_BUFFER: usize = 16 * 1024;

/// Reads of a circuit before other tasks run: 64 KiB, half a millisecond of encryption on a router.
pub const RELAY_READS: usize = 4;

/// A circuit with data for an end that does not read is closed after this. Unit: time.
pub const RELAY_STALL: Duration = Duration::from_secs(30);

/// Registrations at the rendezvous point for each reservation that the relay may give. A usual one has 500 bytes.
pub const REGISTRATIONS_PER_RESERVATION: usize = 4;

/// Namespaces in which one peer is registered. A program has one for each of its topics.
pub(crate) const REGISTRATIONS_PER_PEER: usize = 32;

/// How long a registration lasts unless its peer chooses, as the specification recommends. Unit: seconds.
pub(crate) const REGISTRATION_SECONDS: u64 = 2 * 60 * 60;

/// The longest time that a peer can choose, likewise.
pub(crate) const REGISTRATION_SECONDS_MOST: u64 = 72 * 60 * 60;

/// Bytes of a namespace, as the specification recommends.
pub(crate) const NAMESPACE_BYTES: usize = 255;

/// Bytes of a signed peer record: an RSA key, and two dozen addresses through relays.
pub(crate) const PEER_RECORD_BYTES: usize = 4096;

/// Bytes after which a response has no further record: about a hundred. Its cookie leads to the rest.
pub(crate) const DISCOVERY_BYTES: usize = 32 * 1024;

/// Requests of one peer to the rendezvous point: all of its registrations and a discovery for each, and then one a second.
pub(crate) const RENDEZVOUS_PEER: Rate =
    Rate { burst: 2 * REGISTRATIONS_PER_PEER as u32, interval: Duration::from_secs(1) };

/// The same for an IPv4 /24 or IPv6 /48. Full responses at this rate are 2.6 Mbit/s.
pub(crate) const RENDEZVOUS_OWNER: Rate =
    Rate { burst: 2 * RELAY_BURST_PER_OWNER, interval: Duration::from_millis(100) };

const _: () =
    assert!(RELAY_CIRCUITS_PER_PEER < RELAY_CIRCUITS && RELAY_BURST_PER_PEER < RELAY_BURST_PER_OWNER);

const _: () = assert!(RELAY_CIRCUITS_PER_PEER <= RELAY_CIRCUITS_PER_PEER_MOST);

// The peers that it serves are not pruned.
const _: () = assert!(MEMBER_RESERVATIONS + MEMBER_CIRCUITS <= CONNECTIONS as usize / 3);

const _: () = assert!(RELAY_NETWORK_MIB_MOST * 1024 <= u32::MAX as u64);

const _: () = assert!(RELAY_BURST_PER_OWNER as u64 > RELAY_RESERVATIONS + RELAY_CIRCUITS);

const _: () = assert!(RELAY_ADDRESSES * (ADDRESS_BYTES + 3) + 64 < CIRCUIT_MESSAGE_BYTES);

const _: () = assert!(RELAY_RENEW.as_secs() + RELAY_RETRY_MOST.as_secs() < RELAY_RESERVATION.as_secs());
