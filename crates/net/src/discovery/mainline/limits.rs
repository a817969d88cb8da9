//! Limits of the client of BitTorrent's mainline DHT.

use std::time::Duration;

use crate::transport::limits::DATAGRAM_QUEUE;

/// Addresses of the hosts by which a node enters that are kept, the latest.
pub(crate) const MAINLINE_HOSTS: usize = 32;

/// Between two resolutions of the hosts' names while the DHT is silent.
pub(crate) const MAINLINE_RESOLVE: Duration = Duration::from_secs(15);

/// Bytes of a bencoded value, BEP 44.
pub(crate) const MAINLINE_VALUE_BYTES: usize = 1000;

/// Bytes of a token. Known programs have 4 to 20.
pub(crate) const MAINLINE_TOKEN_BYTES: usize = 64;

/// Nodes of one IP family that store a value, and that an answer names: `K` of BEP 5.
pub(crate) const MAINLINE_CLOSEST: usize = 8;

/// Nodes that are enough to rely on. A lookup with fewer waits for the late ones, and is repeated sooner. Where so many have
/// an ID that fits their address (BEP 42), only so many others are used.
pub(crate) const MAINLINE_ENOUGH: usize = MAINLINE_CLOSEST / 2;

/// A lookup that finds fewer nodes with BEP 44 looks further around the slot, ...
pub(crate) const MAINLINE_FEW: u8 = 6;

/// ... by so many queries.
pub(crate) const MAINLINE_WIDER: usize = 3;

/// A lookup is judged by so many of the closest nodes that answer. Closer ones that stay silent are asked a second time.
pub(crate) const MAINLINE_WITNESSES: usize = 3;

/// The last of those may share so many bits less with the slot than the eighth closest node that was named. That allows for
/// a DHT in which one node of twenty stores values.
pub(crate) const MAINLINE_SLACK_BITS: u32 = 3;

/// An ID that shares so many bits with a slot was chosen for it. Among 16 million nodes, one slot in 256 has such a node by
/// chance, and does without it.
pub(crate) const MAINLINE_CHOSEN_BITS: u32 = 32;

/// The same for a node that was named under another ID. One in 1,024 of those that take a new ID comes so close.
pub(crate) const MAINLINE_CHANGED_BITS: u32 = 10;

/// A poll asks one of the two closest nodes, which each writer finds, and one of the next so many, in rotation.
pub(crate) const MAINLINE_POLL_TURNS: usize = 4;

/// Queries of a lookup to new nodes at once in one IP family, without the late ones.
pub(crate) const MAINLINE_PARALLEL: usize = 4;

/// Queries of a lookup. One among ten million nodes takes about 60 in each IP family.
pub(crate) const MAINLINE_LOOKUP_QUERIES: u8 = 160;

/// Nodes of one IP family that a lookup has yet to ask.
pub(crate) const MAINLINE_CANDIDATES: usize = 24;

/// Of those, the nodes that it takes from earlier lookups. They may all be dead, which delays it by three late rounds.
pub(crate) const MAINLINE_SEEDS: usize = 12;

/// Lookups at once. Polls do not count.
pub(crate) const MAINLINE_LOOKUPS: usize = 6;

/// A lookup that can wait begins only if it keeps the entries in the NAT below this. A carrier's NAT may allow a whole home
/// as few as 1,000.
pub(crate) const MAINLINE_FLOWS: usize = 340;

/// The entries that are set aside for each lookup.
pub(crate) const MAINLINE_LOOKUP_FLOWS: usize = 60;

/// How long entries stay set aside after an urgent lookup, for the call and the answer that may follow it.
pub(crate) const MAINLINE_RESERVE: Duration = Duration::from_secs(20);

/// How long Linux keeps the entry of a short exchange, and of a longer one ...
pub(crate) const MAINLINE_FLOW_AGE: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(120)];

/// ... which is one that lasts for more than this.
pub(crate) const MAINLINE_FLOW_SHORT: Duration = Duration::from_secs(2);

/// Between two looks at lookups that wait for entries to expire.
pub(crate) const MAINLINE_FLOW_TICK: Duration = Duration::from_secs(1);

/// Slots whose closest nodes are remembered. Unit: slots, of about 2 kB.
pub(crate) const MAINLINE_SLOTS: usize = 32;

/// Slots with work at once. Further work fails.
pub(crate) const MAINLINE_BUSY_SLOTS: usize = 128;

/// Tries of a get or put that does not come near its slot, and of a put that loses against another writer.
pub(crate) const MAINLINE_TRIES: u8 = 3;

/// The closest nodes of a slot are looked up again after this, as BEP 5 refreshes a bucket. A lookup costs about 10 kB.
pub(crate) const MAINLINE_MEMORY: Duration = Duration::from_secs(15 * 60);

/// The same if they are not [enough](MAINLINE_ENOUGH), or [several](MAINLINE_LOSSES) have died.
pub(crate) const MAINLINE_SHORT_MEMORY: Duration = Duration::from_secs(30);

/// Holders that die before a lookup replaces them. Polls move away from the slot with each.
pub(crate) const MAINLINE_LOSSES: u8 = 2;

/// A lookup that did not come near its slot is repeated after this. The pause doubles up to [`MAINLINE_MEMORY`].
pub(crate) const MAINLINE_FAR_MEMORY: Duration = Duration::from_secs(1);

/// A query is late after twice the usual round trip, within these bounds. Then others are asked.
pub(crate) const MAINLINE_LATE: [Duration; 2] = [Duration::from_millis(300), Duration::from_millis(1500)];

/// A query is lost after this.
pub(crate) const MAINLINE_LOST: Duration = Duration::from_millis(2500);

/// A lookup, or the puts after it, end after this with what they have.
pub(crate) const MAINLINE_STAGE: Duration = Duration::from_secs(15);

/// Between two looks at work that is under way.
pub(crate) const MAINLINE_TICK: Duration = Duration::from_millis(50);

/// The DHT is silent if nobody answers for so long.
pub(crate) const MAINLINE_SILENCE: Duration = Duration::from_secs(6);

/// Queries at once to one IP address, and one more after [`MAINLINE_NODE_PACE`]: 25 in 10 s. libtorrent bans at 50.
pub(crate) const MAINLINE_NODE_BURST: u32 = 15;

/// See [`MAINLINE_NODE_BURST`].
pub(crate) const MAINLINE_NODE_PACE: Duration = Duration::from_secs(1);

/// Queries at once to all nodes. Their answers fit the socket's queue.
pub(crate) const MAINLINE_BURST: u32 = DATAGRAM_QUEUE as u32;

/// ... and one more after this.
pub(crate) const MAINLINE_PACE: Duration = Duration::from_millis(20);

/// Nodes that are remembered because they have answered, and as many because they have not. Unit: nodes, of 80 bytes.
pub(crate) const MAINLINE_CONTACTS: usize = 192;

/// A node that never answered is not asked again for so long. The pause doubles with each miss, up to an hour.
pub(crate) const MAINLINE_DEAD: Duration = Duration::from_secs(60);

/// The same for a node that has answered before, from its second miss in a row on.
pub(crate) const MAINLINE_PAUSE: Duration = Duration::from_secs(4);

/// The longest pause of a node.
pub(crate) const MAINLINE_PAUSE_MOST: Duration = Duration::from_secs(3600);

/// The pause of a host after [`MAINLINE_TRIES`] misses in a row. It ends soon, since hosts are the last resort.
pub(crate) const MAINLINE_HOST_PAUSE: Duration = Duration::from_secs(10);

/// The latest nodes whose word on the external address counts. More than half of them decide.
pub(crate) const MAINLINE_VOTERS: usize = 5;

/// Their word counts for so long: several slow polls.
pub(crate) const MAINLINE_VOTE_AGE: Duration = Duration::from_secs(5 * 60);

/// Nodes that are saved for the next start.
pub(crate) const MAINLINE_SAVED: usize = 32;

/// Bytes of that file: the hosts' names and the nodes.
pub(crate) const MAINLINE_FILE_BYTES: u64 = 16 * 1024;

/// Between two writes of it, to spare flash memory.
pub(crate) const MAINLINE_SAVE: Duration = Duration::from_secs(12 * 3600);

const _: () = assert!(MAINLINE_NODE_BURST as u64 + 10 / MAINLINE_NODE_PACE.as_secs() <= 25);

const _: () = assert!(2 + MAINLINE_POLL_TURNS <= MAINLINE_CLOSEST && MAINLINE_SEEDS <= MAINLINE_CANDIDATES);

const _: () = assert!(MAINLINE_LATE[1].as_millis() < MAINLINE_LOST.as_millis());
