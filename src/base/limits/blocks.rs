//! Limits of finding, and punching through, NATs that take random ports from a block.

use std::time::Duration;

/// The largest block. Unit: ports. Two of these meet in 58 % of all searches, two of twice the size in 20 %.
pub const BLOCK_PORTS: u16 = 4096;

/// Ports of a block that the node's other connections and dials are assumed to hold. Unit: ports.
pub const BLOCK_RESERVE: usize = 40;

/// How long the mappings of a punch count against later ones if each may hold a port. Unit: time. RFC 4787, REQ-5.
pub const BLOCK_PORT_LIFE: Duration = Duration::from_secs(120);

/// The same if the NAT reuses ports, as Linux does, which forgets an unanswered mapping after this. Unit: time.
pub const BLOCK_ENTRY_LIFE: Duration = Duration::from_secs(30);

/// Sockets of a survey's first round, each with two requests. Eight random ports are in order once in 20,000 times.
pub const SURVEY_FIRST_SOCKETS: usize = 4;

/// Sockets of each later round. The requests of two nodes at once fit a relay's [`super::DATAGRAM_QUEUE`].
pub const SURVEY_SOCKETS: usize = 16;

/// Ports that a whole survey expects to see twice if the NAT reuses them: it sees none once in 1,100 times.
pub const SURVEY_COLLISIONS: u16 = 7;

/// How long a round waits for its responses. Unit: time. Longer than a round trip by a geostationary satellite.
pub const SURVEY_PATIENCE: Duration = Duration::from_secs(1);

/// How long it waits for the others once it has most of them. Unit: time. The requests left together.
pub const SURVEY_STRAGGLERS: Duration = Duration::from_millis(100);

/// The pause after a survey that failed. Unit: time. It ends before the second UDP punch to a peer.
pub const SURVEY_RETRY: Duration = Duration::from_secs(30);

/// Interval at which a round reads its sockets. Unit: time. Short beside a round trip.
pub const SURVEY_POLL: Duration = Duration::from_millis(5);

/// Further answers at once of a STUN server to a host from which a peer is connected: a survey of the largest block,
/// 24 kB. They are restored at one a second.
pub const SURVEY_ANSWERS: u32 = 340;

/// Hosts that can use all of [`SURVEY_ANSWERS`] at once; a usual survey takes a quarter of them or less. Unit: hosts.
pub const SURVEY_HOSTS: u32 = 16;

/// Probes of a peer in a search of two blocks. Unit: datagrams, each an entry in its NAT's table. Two blocks of 2,048
/// ports meet in 97 % of all searches, and with those of DCUtR fewer than 4,000 packets go to the peer.
pub const PUNCH_SEARCH: usize = 3800;

/// Sockets of a search, each of which sends once to each port: all probes for a block of 60 ports. Unit: sockets.
pub const PUNCH_SEARCH_SOCKETS: usize = 64;

/// How long a search waits for a slower peer after its last probe. Unit: pauses of [`super::PUNCH_PACE`].
pub const PUNCH_SEARCH_LINGER: usize = 75;

/// How long a peer, and searches at its IP address, are backed off after a search that missed. Unit: time. Longer
/// than all attempts for a connection.
pub const PUNCH_SEARCH_BACKOFF: Duration = Duration::from_secs(15 * 60);

/// Sockets that a peer behind a block opens for each [`super::PUNCH_PROBES`] ports of it, if the other peer probes
/// that block only: the probes miss all of them less than once in 1,000 times. Unit: sockets.
pub const PUNCH_BLOCK_SOCKETS: usize = 8;

/// What a search leaves for punches to easier peers if each mapping may hold a port. Unit: mappings. Three punches.
pub const PUNCH_SEARCH_RESERVE: usize = 3 * PUNCH_BLOCK_SOCKETS;

const _: () = assert!(2 * (SURVEY_COLLISIONS * BLOCK_PORTS).isqrt() as u32 <= SURVEY_ANSWERS);
// A hello has 12 bits for the size.
const _: () = assert!(BLOCK_PORTS <= 1 << 12);
