//! Checks the limits that have to agree between crates that do not know each other.

use warren_base::limits::FAULTS_OF_KIND;
use warren_gossip::internal::limits::{
    DEAD_LINK, GOSSIP_RPC_BYTES, MESH, STALLED_IF_SLOW, TOPICS, TRANSPORT_WINDOW, served,
};
use warren_model::limits::ROOMS;
use warren_net::internal::{
    connections::limits::ROOM_LINKS,
    discovery::kademlia::limits::DHT_KEYS_PER_PROVIDER,
    limits::YAMUX_WINDOW,
    transport::limits::{
        QUIC_IDLE, QUIC_KEEP_ALIVE_ACCEPTED, QUIC_STREAM_WINDOW, TCP_KEEP_INTERVAL, TCP_UNACKED,
    },
};
use warren_peers::limits::SILENT_CANDIDATE;
use warren_rooms::limits::{PRESENCE_DELAY, PRESENCE_INTERVAL};

// Each room needs one gossip topic and one key in the DHT.
const _: () = assert!(TOPICS == ROOMS && DHT_KEYS_PER_PROVIDER == ROOMS);

// A room has as many connections as there are neighbours to which an author pushes its own messages. `served`
// computes that number from `MESH[0]`, the desired number of mesh peers (gossipsub's D).
const _: () = assert!(served(MESH[0]) == ROOM_LINKS);

// Gossip's idea of how many bytes the transport accepts before the peer reads any is yamux's initial window.
const _: () = assert!(TRANSPORT_WINDOW == YAMUX_WINDOW as usize);

// Gossip waits for a slow peer as long as TCP waits for an acknowledgement.
const _: () = assert!(STALLED_IF_SLOW.as_secs() == TCP_UNACKED.as_secs());

// TCP has to notice a dead link within `DEAD_LINK`, even if data restarts its timer once.
const _: () = assert!(2 * TCP_UNACKED.as_secs() + TCP_KEEP_INTERVAL.as_secs() <= DEAD_LINK.as_secs());

// The window of a QUIC stream holds more than two of the largest gossip RPCs that are buffered whole.
const _: () = assert!(QUIC_STREAM_WINDOW as usize > 2 * GOSSIP_RPC_BYTES);

// QUIC has to notice a dead link within `DEAD_LINK`, too.
const _: () = assert!(QUIC_KEEP_ALIVE_ACCEPTED.as_millis() + QUIC_IDLE.as_millis() < DEAD_LINK.as_millis());

const _: () = assert!(SILENT_CANDIDATE.as_secs() > PRESENCE_INTERVAL.as_secs() + PRESENCE_DELAY.as_secs());

// The limit on a node's reported problems of one kind allows two for each room.
const _: () = assert!(FAULTS_OF_KIND == 2 * ROOMS);
