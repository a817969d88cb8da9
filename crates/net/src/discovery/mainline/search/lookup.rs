//! The lookup stage of a [`Search`], which iteratively finds the nodes closest to a slot.
//!
//! A lookup asks the closest nodes that it knows, and their answers name closer nodes, which it asks in turn.
//! Distance is the XOR of two IDs, so a closer node shares more leading bits with the slot.
//!
//! This module decides which nodes to trust, what to do about late nodes, whose answers are overdue, and
//! whether the lookup has reached the nodes closest to the slot. A lookup that has not is *far*.

use std::{net::SocketAddr, time::Instant};

use super::{Candidate, FARTHEST, Search, Selection, Stage, State};
use crate::discovery::mainline::{
    Urgency,
    contacts::{Contacts, Prospect, SendDatagram},
    krpc::{Answer, Query, Transaction},
    limits,
    node_id::{self, Id},
};

/// A lookup that finds fewer holders than this searches a wider area around the slot.
const MAINLINE_WIDEN_BELOW: u8 = 6;

/// Number of queries with which a lookup searches a wider area.
const MAINLINE_WIDENING_QUERIES: usize = 3;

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

/// A node that answers with a changed ID that shares this many bits with the slot is treated as a crawler, a
/// program that surveys the DHT. One in 1,024 of the nodes that take a new ID comes this close by chance.
const MAINLINE_CHANGED_BITS: u32 = 10;

impl Search {
    /// Starts a lookup from the current holders, the closest known nodes and the hosts.
    pub(in super::super) fn look_up(&mut self, contacts: &Contacts, now: Instant) {
        // Keep the holders, which have a write token, and the nodes whose answers are outstanding: a late
        // answer has to be compared with the ID under which its node was named.
        self.candidates.retain(|node| node.token.is_some() || matches!(node.state, State::Asked(_)));
        self.begin_stage(Stage::Lookup, Selection::All, now);
        self.candidates.retain(|node| node.state != State::Done);
        for node in &mut self.candidates {
            node.has_answered = false;
            node.was_sent_find_node = false;
            node.was_sent_value = false;
        }
        self.verified_seq = None;
        self.widening_queries = None;
        self.attempts += 1;
        contacts.for_each_seed(now, &mut |id, addr| {
            if !contacts.hosts.contains(&addr) {
                self.add(Some(id), addr, limits::MAINLINE_SEEDS);
            }
        });
        for host in &contacts.hosts {
            self.add(None, *host, usize::MAX);
        }
    }

    /// Continues a lookup after the closest nodes were asked, and returns whether it has finished.
    /// `expects_answers` is the result of [`Self::ask_closest`].
    pub(super) fn step_lookup(
        &mut self,
        expects_answers: bool,
        is_resolving_hosts: bool,
        contacts: &mut Contacts,
        now: Instant,
        send: SendDatagram<'_>,
    ) -> bool {
        self.send_find_node_to_late(contacts, now, send);
        let is_far = !self.has_reached_slot();
        let needs_wider_area = is_far || self.useful_answers < MAINLINE_WIDEN_BELOW;
        if needs_wider_area && !expects_answers && self.widening_queries.is_none() {
            self.widen(contacts, now, send);
        }
        let is_expected_soon =
            |query: &Transaction| contacts.prospect_of_query(*query, now) == Prospect::Soon;
        let awaits_widening = self.widening_queries.iter().flatten().any(is_expected_soon);
        // Only a lookup with a poor result waits for late nodes, or for further hosts.
        let is_poor = is_far || usize::from(self.useful_answers) < limits::MAINLINE_QUORUM;
        let awaits_stragglers = is_poor && (is_resolving_hosts || self.has_late_node(contacts, now));
        let is_waiting = expects_answers || awaits_widening || awaits_stragglers;
        if !is_waiting || self.is_stage_exhausted(now) {
            self.finish_lookup(is_far, contacts);
            return true;
        }
        if self.urgency == Urgency::Now && self.looked_up_at.is_none() {
            self.store_early(contacts, now, send);
        }
        false
    }

    /// Adds a node to a running lookup. Of the new nodes that it has yet to ask, the lookup keeps the closest
    /// `max_unasked` of each IP family. A host has no `id`.
    pub(in super::super) fn add(&mut self, id: Option<Id>, addr: SocketAddr, max_unasked: usize) {
        let has_chosen_id = id.is_some_and(|id| self.shared_bits(id) >= MAINLINE_CHOSEN_BITS);
        if self.stage != Stage::Lookup || has_chosen_id {
            return;
        }
        if self.candidates.iter().any(|node| node.addr == addr) {
            return;
        }
        let is_host = id.is_none();
        // `insert` sets the distance and `has_matching_id` from the ID.
        let node = Candidate {
            distance: FARTHEST,
            addr,
            state: State::ToAsk,
            token: None,
            is_routing_only: is_host,
            has_matching_id: false,
            has_answered: false,
            was_sent_find_node: false,
            has_named_further_node: false,
            was_sent_value: false,
        };
        self.insert(node, id);
        let mut unasked = 0;
        self.candidates.retain(|node| {
            let is_new = node.state == State::ToAsk && node.token.is_none() && !node.is_routing_only;
            if !is_new || node.addr.is_ipv6() != addr.is_ipv6() {
                return true;
            }
            unasked += 1;
            unasked <= max_unasked
        });
    }

    /// Removes a node that answers like a crawler: with an ID next to the requested slot, instead of the ID
    /// under which it was named. Returns whether the node was removed. A crawler stores no values, and names
    /// only other crawlers.
    pub(in super::super) fn drop_crawler(&mut self, from: SocketAddr, id: Id) -> bool {
        let distance = node_id::distance(id, &self.target);
        // A host, which is at `FARTHEST`, was not named under any ID.
        let has_changed_id =
            |node: &Candidate| node.addr == from && node.distance != distance && node.distance != FARTHEST;
        if let Some(index) = self.candidates.iter().position(has_changed_id)
            && self.shared_bits(id) >= MAINLINE_CHANGED_BITS
        {
            self.candidates.remove(index);
            return true;
        }
        false
    }

    /// Sends `find_node` to the closest nodes whose answers are late. Some nodes ignore a get, but still name
    /// closer nodes.
    fn send_find_node_to_late(&mut self, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) {
        // For IPv4 and IPv6, the number of closer nodes that have answered. The candidates are sorted by
        // distance.
        let mut answered_by_family = [0; 2];
        for node in &mut self.candidates {
            let answered = &mut answered_by_family[usize::from(node.addr.is_ipv6())];
            if node.has_answered {
                *answered += 1;
                continue;
            }
            // The first query to a routing-only node was `find_node` already.
            let has_had_find_node = node.was_sent_find_node || node.is_routing_only;
            if *answered >= MAINLINE_WITNESSES || has_had_find_node {
                continue;
            }
            let State::Asked(query) = node.state else { continue };
            if contacts.prospect_of_query(query, now) == Prospect::Late && contacts.may_repeat(node.addr, now)
            {
                node.was_sent_find_node =
                    contacts.ask(node.addr, &Query::FindNode(self.target), self.target, now, send).is_some();
            }
        }
    }

    /// Handles an answer to a query other than the one that this search waits for. A node that answers the
    /// extra `find_node` is sent its get again, since the first get may just have been lost.
    pub(super) fn on_other_answer(&mut self, from: SocketAddr, answer: &Answer<'_>) {
        let Some(node) = self.candidates.iter_mut().find(|node| node.addr == from) else { return };
        if node.has_answered {
            return;
        }
        node.has_answered = true;
        if node.was_sent_find_node && self.stage == Stage::Lookup {
            node.state = State::ToAsk;
            node.has_named_further_node = node.names_further_node(answer, &self.target);
        }
    }

    /// Searches a wider area, since all nodes name the same closest nodes, which may be dead. The next
    /// closest are found around IDs that differ from the target in one bit, at the end of the prefix that the
    /// closest nodes share with it.
    ///
    /// For example, if the fourth closest node shares 20 bits with the target, the three queries ask for the
    /// target with bit 20, 19 or 18 flipped, where bit 0 is the most significant.
    fn widen(&mut self, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) {
        // The fourth closest node, or the last one if there are fewer.
        let Some(edge) = self.candidates.iter().take(limits::MAINLINE_QUORUM).next_back() else { return };
        let mut bit = (node_id::shared_bits(&edge.distance) as usize).max(MAINLINE_WIDENING_QUERIES - 1);
        // If few nodes are responsive, one node gets several of the queries.
        for node in self.candidates.iter().cycle().take(self.candidates.len() * MAINLINE_WIDENING_QUERIES) {
            if contacts.is_good(node.addr) && contacts.prospect(node.addr, now) == Prospect::Ready {
                let mut nearby_id = self.target;
                nearby_id[bit / 8] ^= 0x80 >> (bit % 8);
                let sent = self.widening_queries.get_or_insert_default();
                sent.extend(contacts.ask(node.addr, &Query::FindNode(nearby_id), self.target, now, send));
                if sent.len() == MAINLINE_WIDENING_QUERIES {
                    return;
                }
                bit = bit.saturating_sub(1);
            }
        }
    }

    /// Sends the value to the closest holders as they are found, since a lookup spends its last seconds
    /// waiting for dead nodes. [`Stage::Store`] sends it again, with a greater `seq` if necessary.
    fn store_early(&mut self, contacts: &mut Contacts, now: Instant, send: SendDatagram<'_>) {
        let Some(put) = &mut self.put else { return };
        for node in
            self.candidates.iter_mut().filter(|node| node.token.is_some()).take(limits::MAINLINE_QUORUM)
        {
            let Some(token) = &node.token else { continue };
            let is_close_to_slot = node.has_answered && node.has_named_further_node;
            if !is_close_to_slot || node.was_sent_value {
                continue;
            }
            node.was_sent_value = true;
            if put.sign(&self.slot, self.latest_seq) {
                contacts.ask(node.addr, &put.query(&self.slot, token), self.target, now, send);
            }
        }
    }

    /// Whether the lookup has reached the nodes closest to the slot, in each IP family that answers.
    fn has_reached_slot(&self) -> bool {
        [false, true].into_iter().all(|is_ipv6| self.has_reached_slot_in_family(is_ipv6))
    }

    /// Judges the lookup in one IP family.
    ///
    /// The number of answers says nothing, since the nodes along the way answer too. But a node that is far
    /// from the slot names only closer ones, whatever the size of the DHT. So the lookup has arrived if one
    /// of the eight closest nodes that it has heard of has named a node further away than itself.
    ///
    /// This walks outwards from the slot until it has passed [`MAINLINE_WITNESSES`] holders. If it meets a
    /// responsive node beyond those eight on the way, the lookup must have arrived, and that node must not be
    /// much further away than the eighth.
    fn has_reached_slot_in_family(&self, is_ipv6: bool) -> bool {
        // The number of bits that the last of the eight closest nodes shares with the slot.
        let mut edge_bits = 0;
        let mut holders = 0;
        let mut has_arrived = false;
        for (rank, node) in self.candidates.iter().filter(|node| node.addr.is_ipv6() == is_ipv6).enumerate() {
            let bits = node_id::shared_bits(&node.distance);
            if rank < limits::MAINLINE_CLOSEST {
                edge_bits = bits;
                has_arrived |= node.has_answered && node.has_named_further_node;
            } else if node.has_answered {
                let is_too_far = bits + MAINLINE_SLACK_BITS < edge_bits;
                if !has_arrived || is_too_far {
                    return false;
                }
            }
            holders += usize::from(node.has_answered && node.token.is_some());
            if holders == MAINLINE_WITNESSES {
                break;
            }
        }
        true
    }

    /// Records the result of a lookup. If it stayed far from the slot, the next one asks the silent nodes
    /// again.
    fn finish_lookup(&mut self, is_far: bool, contacts: &mut Contacts) {
        self.far_lookups = if is_far { self.far_lookups.saturating_add(1) } else { 0 };
        if is_far {
            for node in self.candidates.iter().filter(|node| !node.has_answered) {
                contacts.clear_back_off(node.addr);
            }
        }
    }

    /// Returns the number of leading bits that `id` shares with the slot, up to 32.
    fn shared_bits(&self, id: Id) -> u32 {
        node_id::shared_bits(&node_id::distance(id, &self.target))
    }
}
