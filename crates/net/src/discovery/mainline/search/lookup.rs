//! The lookup stage of a [`Search`], which iteratively finds the nodes closest to a slot.
//!
//! It decides which nodes to trust, what to do about silent ones, and whether the lookup got near the slot. A
//! *slot* is a location in the DHT that holds one signed value. A *holder* is a node that can store values,
//! and a *host* is a bootstrap node. A node is *named* when another node's answer lists it.

use std::{net::SocketAddr, time::Instant};

use super::{Candidate, FARTHEST, Search, Stage, State};
use crate::discovery::mainline::{
    contacts::{Contacts, Prospect, SendDatagram},
    krpc::{Answer, Query},
    limits,
    node_id::{self, Id},
};

/// Number of queries with which a lookup searches a wider area.
const MAINLINE_WIDER: usize = 3;

/// Number of closest answering nodes by which a lookup is judged. Closer nodes that stay silent are asked a
/// second time.
const MAINLINE_WITNESSES: usize = 3;

/// How much further from the slot the last of the [`MAINLINE_WITNESSES`] may be than the eighth closest named
/// node, in leading bits shared with the slot. If that node shares 20 bits, the witness needs 17. This allows
/// for a DHT in which one node in twenty stores values.
const MAINLINE_SLACK_BITS: u32 = 3;

/// A node whose ID shares this many bits with a slot is assumed to have chosen it, and is ignored. Among 16
/// million nodes, one slot in 256 has such a node by chance, and does without it.
const MAINLINE_CHOSEN_BITS: u32 = 32;

/// A node that answers with a changed ID that shares this many bits with the slot is treated as a crawler.
/// One in 1,024 of the nodes that take a new ID comes this close by chance.
const MAINLINE_CHANGED_BITS: u32 = 10;

impl Search {
    /// Starts a lookup from the current holders, the closest known nodes and the hosts.
    pub(in super::super) fn look_up(&mut self, contacts: &Contacts, now: Instant) {
        // Keep the holders, which have a write token, and the nodes whose answers are outstanding: a late
        // answer has to be compared with the ID under which its node was named.
        self.near.retain(|near| near.token.is_some() || matches!(near.state, State::Asked(_)));
        self.begin(Stage::Lookup, now, &|_, _, _| true);
        self.near.retain(|near| near.state != State::Done);
        for near in &mut self.near {
            near.is_alive = false;
            near.is_probed = false;
            near.has_value = false;
        }
        self.found = None;
        self.wider = None;
        self.tries += 1;
        contacts.for_each_seed(now, &mut |id, addr| {
            if !contacts.hosts.contains(&addr) {
                self.add(Some(id), addr, limits::MAINLINE_SEEDS);
            }
        });
        for host in &contacts.hosts {
            self.add(None, *host, usize::MAX);
        }
    }

    /// Adds a node to a running lookup, which keeps the `most` closest nodes that it has not asked yet. A
    /// host has no `id`.
    pub(in super::super) fn add(&mut self, id: Option<Id>, addr: SocketAddr, most: usize) {
        let is_chosen = id.is_some_and(|id| self.shared_bits(id) >= MAINLINE_CHOSEN_BITS);
        if self.stage != Stage::Lookup || is_chosen || self.near.iter().any(|near| near.addr == addr) {
            return;
        }
        let state = State::Due;
        // A *guide* is only asked for other nodes, and never for the value.
        let is_guide = id.is_none();
        let near = Candidate {
            distance: FARTHEST,
            addr,
            state,
            token: None,
            is_guide,
            is_bound: false,
            is_alive: false,
            is_probed: false,
            is_neighbour: false,
            has_value: false,
        };
        self.insert(near, id);
        let mut count = 0;
        self.near.retain(|near| {
            let is_new = near.state == State::Due && near.token.is_none() && !near.is_guide;
            let is_counted = is_new && near.addr.is_ipv6() == addr.is_ipv6();
            count += usize::from(is_counted);
            !is_counted || count <= most
        });
    }

    /// Removes a node that answers like a crawler: with an ID next to the requested slot, instead of the ID
    /// under which it was named. Returns whether the node was removed. A crawler stores no values, and names
    /// only other crawlers.
    pub(in super::super) fn drop_crawler(&mut self, from: SocketAddr, id: Id) -> bool {
        let distance = node_id::distance(id, &self.target);
        let has_moved =
            |near: &Candidate| near.addr == from && ![distance, FARTHEST].contains(&near.distance);
        if let Some(at) = self.near.iter().position(has_moved)
            && self.shared_bits(id) >= MAINLINE_CHANGED_BITS
        {
            self.near.remove(at);
            return true;
        }
        false
    }

    /// Sends `find_node` to the closest nodes whose answers are late. Some nodes ignore a get, but still name
    /// closer nodes.
    pub(super) fn probe(&mut self, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) {
        // For IPv4 and IPv6, the number of closer nodes that have answered. `near` is sorted by distance.
        let mut alive = [0; 2];
        for near in &mut self.near {
            let closer = &mut alive[usize::from(near.addr.is_ipv6())];
            *closer += usize::from(near.is_alive);
            if *closer < MAINLINE_WITNESSES
                && !(near.is_alive || near.is_probed || near.is_guide)
                && matches!(near.state, State::Asked(query) if contacts.prospect_of(query, now) == Prospect::Late)
                && contacts.may_repeat(near.addr, now)
            {
                near.is_probed =
                    contacts.ask(near.addr, &Query::FindNode(self.target), self.target, now, send).is_some();
            }
        }
    }

    /// Handles an answer to a query other than the one that this search waits for. A probed node is asked
    /// again, since its get may just have been lost.
    pub(super) fn on_other_answer(&mut self, from: SocketAddr, answer: &Answer<'_>) {
        if let Some(near) = self.near.iter_mut().find(|near| near.addr == from)
            && !std::mem::replace(&mut near.is_alive, true)
            && near.is_probed
            && self.stage == Stage::Lookup
        {
            near.state = State::Due;
            near.is_neighbour = near.names_further(answer, &self.target);
        }
    }

    /// Searches a wider area, since all nodes name the same closest nodes, which may be dead. The next
    /// closest are found around IDs that differ from the target in one bit, at the end of the prefix that the
    /// closest nodes share with it.
    pub(super) fn widen(&mut self, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) {
        let Some(edge) = self.near.iter().take(limits::MAINLINE_ENOUGH).next_back() else { return };
        let mut bit = (node_id::shared_bits(&edge.distance) as usize).max(MAINLINE_WIDER - 1);
        for near in self.near.iter().cycle().take(self.near.len() * MAINLINE_WIDER) {
            if contacts.is_good(near.addr) && contacts.prospect(near.addr, now) == Prospect::Ready {
                let mut around = self.target;
                around[bit / 8] ^= 0x80 >> (bit % 8);
                let wider = self.wider.get_or_insert_default();
                wider.extend(contacts.ask(near.addr, &Query::FindNode(around), self.target, now, send));
                if wider.len() == MAINLINE_WIDER {
                    return;
                }
                bit = bit.saturating_sub(1);
            }
        }
    }

    /// Sends the value to the closest holders as they are found, since a lookup spends its last seconds
    /// waiting for dead nodes. [`Stage::Store`] sends it again, with a greater `seq` if necessary.
    pub(super) fn store_early(&mut self, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) {
        let Some(put) = &mut self.put else { return };
        for near in self.near.iter_mut().filter(|near| near.token.is_some()).take(limits::MAINLINE_ENOUGH) {
            if let Some(token) = &near.token
                && near.is_alive
                && near.is_neighbour
                && !std::mem::replace(&mut near.has_value, true)
                && put.sign(&self.slot, self.seq)
            {
                contacts.ask(near.addr, &put.query(&self.slot, token), self.target, now, send);
            }
        }
    }

    /// Whether the lookup has come near the slot, in each IP family that answers.
    ///
    /// The number of answers says nothing, since the nodes along the way answer too. But a node that is far
    /// from the slot names only closer ones, whatever the size of the DHT. So a lookup is near if one of the
    /// eight closest nodes that it has heard of names a node further away than itself (`is_neighbour`), and
    /// the closest holders are not much further away than those eight.
    pub(super) fn is_near(&self) -> bool {
        [false, true].into_iter().all(|is_ipv6| {
            let mut named = 0;
            // The number of bits that the last of the eight closest nodes shares with the slot.
            let mut edge = 0;
            let mut holders = 0;
            let mut has_arrived = false;
            for near in self.near.iter().filter(|near| near.addr.is_ipv6() == is_ipv6) {
                let bits = node_id::shared_bits(&near.distance);
                named += 1;
                if named <= limits::MAINLINE_CLOSEST {
                    edge = bits;
                    has_arrived = has_arrived || near.is_alive && near.is_neighbour;
                } else if near.is_alive && (!has_arrived || bits + MAINLINE_SLACK_BITS < edge) {
                    return false;
                }
                holders += usize::from(near.is_alive && near.token.is_some());
                if holders == MAINLINE_WITNESSES {
                    break;
                }
            }
            true
        })
    }

    /// Records the result of a lookup. If it stayed far from the slot, the next one asks the silent nodes
    /// again.
    pub(super) fn finish_lookup(&mut self, is_far: bool, contacts: &mut Contacts) {
        self.far_lookups = if is_far { self.far_lookups.saturating_add(1) } else { 0 };
        if is_far {
            for near in self.near.iter().filter(|near| !near.is_alive) {
                contacts.clear_back_off(near.addr);
            }
        }
    }

    fn shared_bits(&self, id: Id) -> u32 {
        node_id::shared_bits(&node_id::distance(id, &self.target))
    }
}
