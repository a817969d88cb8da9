//! Limits of the client of BitTorrent's mainline DHT.

use std::time::Duration;

use crate::transport::limits::DATAGRAM_QUEUE;

/// Maximum number of bootstrap host addresses. The latest are kept.
pub(crate) const MAINLINE_HOSTS: usize = 32;

/// Interval between DNS lookups of the hosts while the DHT is silent.
pub(crate) const MAINLINE_RESOLVE: Duration = Duration::from_secs(15);

/// Maximum size of a bencoded value (BEP 44).
pub(crate) const MAINLINE_VALUE_BYTES: usize = 1000;

/// Maximum size of a write token. Known programs use 4 to 20 bytes.
pub(crate) const MAINLINE_TOKEN_BYTES: usize = 64;

/// Number of nodes per IP family that store a value, and that an answer names: `K` of BEP 5.
pub(crate) const MAINLINE_CLOSEST: usize = 8;

/// Number of nodes that is enough to rely on. A lookup with fewer waits for late nodes, and is repeated
/// sooner. If this many nodes have an ID that matches their address (BEP 42), at most this many others are
/// used.
pub(crate) const MAINLINE_ENOUGH: usize = MAINLINE_CLOSEST / 2;

/// A lookup that finds fewer nodes with BEP 44 searches a wider area around the slot.
pub(crate) const MAINLINE_FEW: u8 = 6;

/// Number of queries with which a lookup searches a wider area.
pub(crate) const MAINLINE_WIDER: usize = 3;

/// Number of closest answering nodes by which a lookup is judged. Closer nodes that stay silent are asked a
/// second time.
pub(crate) const MAINLINE_WITNESSES: usize = 3;

/// How many fewer bits the last of the [`MAINLINE_WITNESSES`] may share with the slot than the eighth closest
/// named node does. This allows for a DHT in which one node in twenty stores values.
pub(crate) const MAINLINE_SLACK_BITS: u32 = 3;

/// A node whose ID shares this many bits with a slot is assumed to have chosen it, and is ignored. Among 16
/// million nodes, one slot in 256 has such a node by chance, and does without it.
pub(crate) const MAINLINE_CHOSEN_BITS: u32 = 32;

/// A node that answers with a changed ID that shares this many bits with the slot is treated as a crawler.
/// One in 1,024 of the nodes that take a new ID comes this close by chance.
pub(crate) const MAINLINE_CHANGED_BITS: u32 = 10;

/// Number of holders after the two closest through which polls rotate. A poll asks one of these, and one of
/// the two closest, which every writer finds.
pub(crate) const MAINLINE_POLL_TURNS: usize = 4;

/// Maximum number of concurrent queries to new nodes per lookup and IP family, not counting late ones.
pub(crate) const MAINLINE_PARALLEL: usize = 4;

/// Maximum number of queries in a lookup. Among ten million nodes, a lookup takes about 60 in each IP family.
pub(crate) const MAINLINE_LOOKUP_QUERIES: u8 = 160;

/// Maximum number of nodes per IP family that a lookup has yet to ask.
pub(crate) const MAINLINE_CANDIDATES: usize = 24;

/// Maximum number of nodes per IP family that a lookup takes from earlier lookups. They may all be dead,
/// which delays it by three rounds of late queries.
pub(crate) const MAINLINE_SEEDS: usize = 12;

/// Maximum number of concurrent lookups. Polls do not count.
pub(crate) const MAINLINE_LOOKUPS: usize = 6;

/// Maximum number of NAT entries up to which a lookup that is not urgent may start. A carrier's NAT may allow
/// a whole home as few as 1,000.
pub(crate) const MAINLINE_FLOWS: usize = 340;

/// Number of NAT entries reserved for each lookup.
pub(crate) const MAINLINE_LOOKUP_FLOWS: usize = 60;

/// How long NAT entries stay reserved after an urgent lookup, for the call and the answer that may follow it.
pub(crate) const MAINLINE_RESERVE: Duration = Duration::from_secs(20);

/// How long Linux keeps the NAT entry of a short exchange, and of a long one.
pub(crate) const MAINLINE_FLOW_AGE: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(120)];

/// Duration above which an exchange counts as long.
pub(crate) const MAINLINE_FLOW_SHORT: Duration = Duration::from_secs(2);

/// Interval between checks of lookups that wait for NAT entries to expire.
pub(crate) const MAINLINE_FLOW_TICK: Duration = Duration::from_secs(1);

/// Maximum number of idle slots whose closest nodes are remembered, at about 2 kB each.
pub(crate) const MAINLINE_SLOTS: usize = 32;

/// Maximum number of slots with work in progress. Further work fails.
pub(crate) const MAINLINE_BUSY_SLOTS: usize = 128;

/// Maximum number of attempts of a get or put that does not get near its slot, or of a put that loses against
/// another writer.
pub(crate) const MAINLINE_TRIES: u8 = 3;

/// How long the closest nodes of a slot are used before the next lookup, like a bucket refresh in BEP 5. A
/// lookup costs about 10 kB.
pub(crate) const MAINLINE_MEMORY: Duration = Duration::from_secs(15 * 60);

/// Replaces [`MAINLINE_MEMORY`] if a slot has too few holders, or [`MAINLINE_LOSSES`] of them have died.
pub(crate) const MAINLINE_SHORT_MEMORY: Duration = Duration::from_secs(30);

/// Number of dead holders after which a lookup replaces them. Each loss moves the polls further from the
/// slot.
pub(crate) const MAINLINE_LOSSES: u8 = 2;

/// Initial delay before repeating a lookup that did not get near its slot. It doubles up to
/// [`MAINLINE_MEMORY`].
pub(crate) const MAINLINE_FAR_MEMORY: Duration = Duration::from_secs(1);

/// Bounds on the time after which a query is late, which is twice the average round trip. Other nodes are
/// then asked.
pub(crate) const MAINLINE_LATE: [Duration; 2] = [Duration::from_millis(300), Duration::from_millis(1500)];

/// Timeout after which a query counts as lost.
pub(crate) const MAINLINE_LOST: Duration = Duration::from_millis(2500);

/// Maximum duration of a stage, such as a lookup or the puts after it. The stage then finishes with the
/// results so far.
pub(crate) const MAINLINE_STAGE: Duration = Duration::from_secs(15);

/// Interval between checks of work in progress.
pub(crate) const MAINLINE_TICK: Duration = Duration::from_millis(50);

/// Time without any answer after which the DHT counts as silent.
pub(crate) const MAINLINE_SILENCE: Duration = Duration::from_secs(6);

/// Maximum burst of queries to one IP address. With [`MAINLINE_NODE_PACE`], this allows 25 in 10 s;
/// libtorrent bans at 50.
pub(crate) const MAINLINE_NODE_BURST: u32 = 15;

/// Interval between queries to one IP address once the burst is spent.
pub(crate) const MAINLINE_NODE_PACE: Duration = Duration::from_secs(1);

/// Maximum burst of queries to all nodes, chosen so that their answers fit the socket's queue.
pub(crate) const MAINLINE_BURST: u32 = DATAGRAM_QUEUE as u32;

/// Interval between queries once [`MAINLINE_BURST`] is spent.
pub(crate) const MAINLINE_PACE: Duration = Duration::from_millis(20);

/// Maximum number of remembered nodes that have answered, and of those that have not. Each takes 80 bytes.
pub(crate) const MAINLINE_CONTACTS: usize = 192;

/// Initial back-off for a node that has never answered. It doubles with each lost query, up to an hour.
pub(crate) const MAINLINE_DEAD: Duration = Duration::from_secs(60);

/// Initial back-off for a node that has answered before. It applies from the second consecutive lost query.
pub(crate) const MAINLINE_PAUSE: Duration = Duration::from_secs(4);

/// Maximum back-off for a node.
pub(crate) const MAINLINE_PAUSE_MOST: Duration = Duration::from_secs(3600);

/// Back-off for a host that has lost several queries in a row. It is short, since hosts are the last resort.
pub(crate) const MAINLINE_HOST_PAUSE: Duration = Duration::from_secs(10);

/// Number of latest voters on the external address. More than half of them must agree.
pub(crate) const MAINLINE_VOTERS: usize = 5;

/// How long a vote counts: the time of several slow polls.
pub(crate) const MAINLINE_VOTE_AGE: Duration = Duration::from_secs(5 * 60);

/// Maximum number of nodes saved for the next start.
pub(crate) const MAINLINE_SAVED: usize = 32;

/// Maximum size of the file, with the hosts' names and the nodes.
pub(crate) const MAINLINE_FILE_BYTES: u64 = 16 * 1024;

/// Minimum interval between writes of the file, to spare flash memory.
pub(crate) const MAINLINE_SAVE: Duration = Duration::from_secs(12 * 3600);

const _: () = assert!(MAINLINE_NODE_BURST as u64 + 10 / MAINLINE_NODE_PACE.as_secs() <= 25);

const _: () = assert!(2 + MAINLINE_POLL_TURNS <= MAINLINE_CLOSEST && MAINLINE_SEEDS <= MAINLINE_CANDIDATES);

const _: () = assert!(MAINLINE_LATE[1].as_millis() < MAINLINE_LOST.as_millis());
