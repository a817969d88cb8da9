//! The state of one Kademlia query: the known nodes closest to its key, and which of them to ask next.
//!
//! A query has disjoint paths (S/Kademlia): each node is asked on behalf of one path, and only that path
//! learns the nodes in its response. A malicious node can thus mislead only one path.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{
    addresses::Contact,
    limits,
    table::{Hash, hash},
    wire::{self, Message},
};
use crate::{discovery::dht_query::DhtQuery, limits::PENDING_OUTBOUND};

/// Maximum number of nodes that one path of a query knows and has not asked yet. It is twice the size of a
/// response, since half of the nodes may be offline.
const DHT_UNASKED_NODES: usize = 2 * limits::DHT_CLOSER;

/// Maximum number of requests that one path of a query waits for at once.
const DHT_PATH_REQUESTS: usize = 2;

const _: () =
    assert!(limits::DHT_QUERIES * limits::DHT_PATHS * DHT_PATH_REQUESTS < PENDING_OUTBOUND as usize);

/// How long a path waits for a node before it also asks another one. A dial and a request take five round
/// trips.
pub(super) const DHT_PATIENCE: Duration = Duration::from_secs(3);

/// A bit for each path.
const ALL_PATHS: u8 = (1 << limits::DHT_PATHS) - 1;

pub(super) struct Query {
    /// Identifies the query, so that the results of its requests can be matched to it.
    pub(super) id: u32,
    /// `None` if the query refreshes the routing table.
    pub(super) purpose: Option<DhtQuery>,
    /// The request sent to each node. An announcement first searches with [`wire::FIND_NODE`], and then sends
    /// [`wire::ADD_PROVIDER`].
    pub(super) request: Message,
    pub(super) deadline: Instant,
    /// The position of the key in the DHT.
    target: Hash,
    /// The closest first.
    pub(super) nodes: Vec<Candidate>,
}

/// A node that the query knows.
pub(super) struct Candidate {
    pub(super) contact: Contact,
    pub(super) state: State,
    distance: Hash,
    /// Bit mask of the paths that know this node.
    paths: u8,
    /// Bit of the path that asks this node; 0 until it is chosen.
    asking_path: u8,
    /// When the path stops waiting for this node. A later response still counts.
    pub(super) late_at: Instant,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum State {
    /// Not selected yet.
    Known,
    /// Selected to be asked.
    Chosen,
    /// The request waits for a connection to the node.
    Dialled,
    Asked,
    Answered,
    Failed,
}

impl Candidate {
    pub(super) fn peer(&self) -> PeerId {
        self.contact.0
    }

    /// Whether the node was chosen, and has neither answered nor failed.
    pub(super) fn is_pending(&self) -> bool {
        matches!(self.state, State::Chosen | State::Dialled | State::Asked)
    }

    /// Whether the node is pending and not late yet.
    fn is_awaited(&self, now: Instant) -> bool {
        self.is_pending() && now < self.late_at
    }
}

impl Query {
    pub(super) fn new(id: u32, purpose: Option<DhtQuery>, key: Vec<u8>, now: Instant) -> Self {
        let is_lookup = matches!(purpose, Some(DhtQuery::Lookup(_)));
        let kind = if is_lookup { wire::GET_PROVIDERS } else { wire::FIND_NODE };
        let target = hash(&key);
        let deadline = now + limits::DHT_QUERY_TIMEOUT;
        Query {
            id,
            purpose,
            request: Message { kind, key, ..Message::default() },
            deadline,
            target,
            nodes: Vec::new(),
        }
    }

    pub(super) fn find(&mut self, peer: &PeerId) -> Option<&mut Candidate> {
        self.nodes.iter_mut().find(|node| node.peer() == *peer)
    }

    /// Whether the search has ended, and the query is sending this node's record.
    pub(super) fn is_announcing(&self) -> bool {
        self.request.kind == wire::ADD_PROVIDER
    }

    pub(super) fn has_answer(&self) -> bool {
        self.nodes.iter().any(|node| node.state == State::Answered)
    }

    /// Adds the nodes from the response of `source`, or from the routing table if `source` is `None`.
    pub(super) fn learn(&mut self, contacts: Vec<Contact>, source: Option<&PeerId>) {
        // The paths that learn these nodes: the one that has asked `source`, or all of them.
        let paths = match source.and_then(|peer| self.find(peer)) {
            Some(node) => {
                node.state = State::Answered;
                node.asking_path
            }
            None => ALL_PATHS,
        };
        for (peer, addrs) in contacts {
            if let Some(node) = self.find(&peer) {
                // If the node is new to this path, add its addresses: the path that knew it first may have
                // been told wrong ones.
                if node.paths & paths == 0 {
                    let (_, known_addrs) = &mut node.contact;
                    for addr in addrs {
                        if !known_addrs.contains(&addr) {
                            known_addrs.push(addr);
                        }
                    }
                }
                node.paths |= paths;
                continue;
            }
            let distance = hash(&peer.to_bytes()) ^ self.target;
            let at = self.nodes.iter().take_while(|node| node.distance < distance).count();
            let node = Candidate {
                contact: (peer, addrs),
                state: State::Known,
                distance,
                paths,
                asking_path: 0,
                late_at: self.deadline,
            };
            self.nodes.insert(at, node);
        }
        // These paths forget their unasked nodes beyond the closest `DHT_UNASKED_NODES`. A node that no path
        // knows any more is dropped.
        let mut unasked = 0;
        self.nodes.retain_mut(|node| {
            if node.state == State::Known && node.paths & paths != 0 {
                unasked += 1;
                if unasked > DHT_UNASKED_NODES {
                    node.paths &= !paths;
                }
            }
            node.paths != 0
        });
    }

    /// Chooses the next nodes to ask, for each path in turn. Returns whether the query has to continue, which
    /// it does until the `k` closest nodes of each path have answered.
    pub(super) fn choose_next_nodes(&mut self, k: usize, now: Instant) -> bool {
        // While a record is being stored, no more nodes are chosen. Late nodes are waited for only until one
        // node has stored it.
        if self.is_announcing() {
            let is_stored = self.has_answer();
            return self
                .nodes
                .iter()
                .any(|node| if is_stored { node.is_awaited(now) } else { node.is_pending() });
        }
        // The paths take turns, so that the first one does not get all of the closest nodes.
        let mut is_unfinished = false;
        for turn in 0..limits::DHT_PATHS * DHT_PATH_REQUESTS {
            let path = 1 << (turn % limits::DHT_PATHS);
            is_unfinished |= self.choose_for_path(path, k, now);
        }
        is_unfinished
    }

    /// Walks the nodes of the path with the bit `path` from the closest, and chooses at most one. Returns
    /// whether the path is unfinished.
    ///
    /// A late node does not count towards `k`, and is waited for only if the path has fewer than `k` other
    /// nodes.
    fn choose_for_path(&mut self, path: u8, k: usize, now: Instant) -> bool {
        let awaited =
            self.nodes.iter().filter(|node| node.asking_path == path && node.is_awaited(now)).count();
        let mut still_needed = k;
        let mut has_late_node = false;
        let mut has_unanswered_node = false;
        for node in self.nodes.iter_mut().filter(|node| node.paths & path != 0 && node.state != State::Failed)
        {
            if node.state == State::Known && awaited < DHT_PATH_REQUESTS {
                node.state = State::Chosen;
                node.asking_path = path;
                node.late_at = now + DHT_PATIENCE;
                return true;
            }
            if node.is_pending() && !node.is_awaited(now) {
                has_late_node = true;
            } else {
                has_unanswered_node |= node.state != State::Answered;
                still_needed -= 1;
            }
            if still_needed == 0 {
                break;
            }
        }
        has_unanswered_node || (has_late_node && still_needed > 0)
    }

    /// Ends the search, and prepares to send `record` to the `k` closest nodes of each path that have
    /// answered.
    pub(super) fn begin_announcing(&mut self, id: u32, record: Contact, k: usize, now: Instant) {
        self.id = id;
        self.deadline = now + limits::DHT_QUERY_TIMEOUT;
        self.request.kind = wire::ADD_PROVIDER;
        self.request.providers = vec![record];
        for path in 0..limits::DHT_PATHS {
            let mut still_needed = k;
            for node in self.nodes.iter_mut().filter(|node| node.paths & (1 << path) != 0) {
                if still_needed > 0 && node.state == State::Answered {
                    // No single path has this value, so it marks the nodes that are kept below.
                    node.asking_path = ALL_PATHS;
                    still_needed -= 1;
                }
            }
        }
        self.nodes.retain_mut(|node| {
            node.state = State::Chosen;
            node.late_at = now + DHT_PATIENCE;
            node.asking_path == ALL_PATHS
        });
    }
}
