//! The state of one Kademlia query: the known nodes closest to its key, and which of them to ask next.
//!
//! A query has disjoint paths (S/Kademlia): each node is asked on behalf of one path, and only that path
//! learns the nodes in its response. A malicious node can thus mislead only one path.

use std::time::Instant;

use libp2p::PeerId;

use super::{
    addresses::Contact,
    limits,
    table::{Hash, hash},
    wire::{self, Message},
};
use crate::discovery::dht_query::DhtQuery;

/// A bit for each path.
const ALL_PATHS: u8 = (1 << limits::DHT_PATHS) - 1;

pub(super) struct Query {
    /// Identifies the query in the tickets of its requests.
    pub(super) id: u32,
    /// `None` if the query refreshes the routing table.
    pub(super) purpose: Option<DhtQuery>,
    /// The request sent to each node. An announcement first searches with [`wire::FIND_NODE`], and then sends
    /// [`wire::ADD_PROVIDER`].
    pub(super) request: Message,
    pub(super) deadline: Instant,
    target: Hash,
    /// The closest first.
    pub(super) nodes: Vec<Near>,
}

/// A node that the query knows.
pub(super) struct Near {
    pub(super) contact: Contact,
    pub(super) state: State,
    distance: Hash,
    /// Bit mask of the paths that know this node.
    paths: u8,
    /// Bit of the path that asks this node; 0 until it is chosen.
    asker: u8,
    /// When the path stops waiting for this node. A later response still counts.
    pub(super) patience: Instant,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum State {
    Known,
    /// Selected to be asked.
    Chosen,
    Dialled,
    Asked,
    Answered,
    Failed,
}

impl Near {
    pub(super) fn is_pending(&self) -> bool {
        matches!(self.state, State::Chosen | State::Dialled | State::Asked)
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

    pub(super) fn find(&mut self, peer: &PeerId) -> Option<&mut Near> {
        self.nodes.iter_mut().find(|near| near.contact.0 == *peer)
    }

    pub(super) fn has_answer(&self) -> bool {
        self.nodes.iter().any(|near| near.state == State::Answered)
    }

    /// Adds the nodes from the response of `source`, or from the routing table if `source` is `None`.
    pub(super) fn learn(&mut self, contacts: Vec<Contact>, source: Option<&PeerId>) {
        let paths = match source.and_then(|peer| self.find(peer)) {
            Some(near) => {
                near.state = State::Answered;
                near.asker
            }
            None => ALL_PATHS,
        };
        for contact in contacts {
            if let Some(near) = self.find(&contact.0) {
                // Another path may have been told wrong addresses.
                if near.paths & paths == 0 {
                    for addr in contact.1 {
                        if !near.contact.1.contains(&addr) {
                            near.contact.1.push(addr);
                        }
                    }
                }
                near.paths |= paths;
                continue;
            }
            let distance = hash(&contact.0.to_bytes()) ^ self.target;
            let at = self.nodes.iter().take_while(|near| near.distance < distance).count();
            let near =
                Near { contact, state: State::Known, distance, paths, asker: 0, patience: self.deadline };
            self.nodes.insert(at, near);
        }
        let mut count = 0;
        self.nodes.retain_mut(|near| {
            if near.state == State::Known && near.paths & paths != 0 {
                count += 1;
                if count > limits::DHT_KNOWN {
                    near.paths &= !paths;
                }
            }
            near.paths != 0
        });
    }

    /// Chooses the next nodes to ask, for each path in turn. Returns whether the query has to continue, which
    /// it does until the `k` closest nodes of each path have answered.
    pub(super) fn choose(&mut self, k: usize, now: Instant) -> bool {
        let is_awaited = |near: &Near| near.is_pending() && now < near.patience;
        if self.request.kind == wire::ADD_PROVIDER {
            let is_stored = self.has_answer();
            return self
                .nodes
                .iter()
                .any(|near| if is_stored { is_awaited(near) } else { near.is_pending() });
        }
        let mut is_open = false;
        for turn in 0..limits::DHT_PATHS * limits::DHT_PATH_REQUESTS {
            let path = 1 << (turn % limits::DHT_PATHS);
            let asked = self.nodes.iter().filter(|near| near.asker == path && is_awaited(near)).count();
            let mut wanted = k;
            let mut has_late = false;
            for near in
                self.nodes.iter_mut().filter(|near| near.paths & path != 0 && near.state != State::Failed)
            {
                if near.state == State::Known && asked < limits::DHT_PATH_REQUESTS {
                    near.state = State::Chosen;
                    near.asker = path;
                    near.patience = now + limits::DHT_PATIENCE;
                    is_open = true;
                    break;
                }
                let is_late = near.is_pending() && !is_awaited(near);
                has_late |= is_late;
                is_open |= !is_late && near.state != State::Answered;
                wanted -= usize::from(!is_late);
                if wanted == 0 {
                    break;
                }
            }
            is_open |= has_late && wanted > 0;
        }
        is_open
    }

    /// Ends the search, and prepares to send `record` to the `k` closest nodes of each path that have
    /// answered.
    pub(super) fn store(&mut self, id: u32, record: Contact, k: usize, now: Instant) {
        self.id = id;
        self.deadline = now + limits::DHT_QUERY_TIMEOUT;
        self.request.kind = wire::ADD_PROVIDER;
        self.request.providers = vec![record];
        for path in 0..limits::DHT_PATHS {
            let mut wanted = k;
            for near in self.nodes.iter_mut().filter(|near| near.paths & (1 << path) != 0) {
                if wanted > 0 && near.state == State::Answered {
                    near.asker = ALL_PATHS;
                    wanted -= 1;
                }
            }
        }
        self.nodes.retain_mut(|near| {
            near.state = State::Chosen;
            near.patience = now + limits::DHT_PATIENCE;
            near.asker == ALL_PATHS
        });
    }
}
