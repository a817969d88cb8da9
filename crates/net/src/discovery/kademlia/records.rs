//! Stores the provider records that other nodes announce to this DHT server.
//!
//! Records are charged to the network from which they came: its IPv4 /24 or IPv6 /48.

use std::time::Instant;

use warren_base::logs;

use super::{
    addresses::Contact,
    limits,
    table::{Hash, hash},
};
use crate::{
    scope::Prefix,
    shares::{Origin, displaced},
};

/// Provider records, the oldest first. Their number is limited per provider, per key and in total.
///
/// An attacker that fills the store evicts its own records first. A provider at its limit replaces its own
/// oldest record. When a key or the store is full, the network with the most records loses one; failing that,
/// the oldest record of the newcomer's network is evicted. Providers renew their records, so those of an
/// honest provider never stay the oldest for long.
#[derive(Default)]
pub struct Records(Vec<Record>);

struct Record {
    key: Hash,
    provider: Contact,
    /// The IP address to which the record is charged.
    origin: Origin,
    expires: Instant,
}

impl Records {
    /// Stores a record, or renews it.
    pub fn add(&mut self, key: &[u8], provider: Contact, origin: Origin, now: Instant) {
        let key = hash(key);
        let peer = provider.0;
        self.0.retain(|record| record.expires > now && (record.key != key || record.provider.0 != peer));
        self.evict_if_full(limits::DHT_KEYS_PER_PROVIDER, origin, &|record| record.provider.0 == peer);
        self.evict_if_full(limits::DHT_PROVIDERS_PER_KEY, origin, &|record| record.key == key);
        self.evict_if_full(limits::DHT_RECORDS, origin, &|_| true);
        self.0.push(Record { key, provider, origin, expires: now + limits::DHT_RECORD_TTL });
    }

    /// Evicts one of the records for which `is_counted` holds, if there are `limit` of them, in favour of a
    /// new one from `origin`.
    fn evict_if_full(&mut self, limit: usize, origin: Origin, is_counted: &dyn Fn(&Record) -> bool) {
        // The index, the origin and the size of each matching record. All records count as size 1.
        let counted = self
            .0
            .iter()
            .enumerate()
            .filter(|(_, record)| is_counted(record))
            .map(|(at, record)| (at, record.origin, 1));
        if counted.clone().count() < limit {
            return;
        }
        let owner = origin.map(Prefix::of_owner);
        let oldest_of_same_network =
            counted.clone().find(|(_, other, _)| other.map(Prefix::of_owner) == owner);
        let oldest = oldest_of_same_network.or(counted.clone().next()).map(|(at, _, _)| at);
        // `displaced` picks a record of the network with the most, if that has more than the newcomer's
        // network would have with the new record.
        if let Some(at) = displaced((origin, 1), counted).or(oldest) {
            let (peer, _) = self.0.remove(at).provider;
            logs::debug!("a record of {peer} in the DHT makes way for a newer one");
        }
    }

    /// Returns the providers of `key`. A response has space for only some, so they are ordered in rounds: the
    /// newest of each network, then the second newest, and so on.
    pub fn providers(&self, key: &[u8], now: Instant) -> Vec<Contact> {
        let key = hash(key);
        let mut by_round: Vec<(usize, &Record)> = Vec::new();
        for record in self.0.iter().rev().filter(|record| record.key == key && record.expires > now) {
            let owner = record.origin.map(Prefix::of_owner);
            let newer_of_same_network =
                by_round.iter().filter(|(_, newer)| newer.origin.map(Prefix::of_owner) == owner);
            // A record without an origin, as from a local network, is exempt: it is in the first round.
            by_round.push((if owner.is_some() { newer_of_same_network.count() } else { 0 }, record));
        }
        by_round.sort_by_key(|(round, _)| *round);
        by_round.iter().map(|(_, record)| record.provider.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use libp2p::PeerId;

    use super::*;

    /// The longest pause between two announcements of a warren node.
    const DHT_PROVIDE_MOST: std::time::Duration = std::time::Duration::from_secs(20 * 60);

    fn add(records: &mut Records, key: u32, peer: PeerId, ip: &str) {
        records.add(&key.to_be_bytes(), (peer, Vec::new()), ip.parse().ok(), Instant::now());
    }

    fn providers(records: &Records, key: u32) -> Vec<PeerId> {
        records.providers(&key.to_be_bytes(), Instant::now()).into_iter().map(|(peer, _)| peer).collect()
    }

    #[test]
    fn one_provider_cannot_fill_the_store() {
        let (mut records, honest, greedy) = (Records::default(), PeerId::random(), PeerId::random());
        add(&mut records, 1, honest, "a neighbour");
        (0..3000).for_each(|key| add(&mut records, key, greedy, "a neighbour"));
        assert_eq!(records.0.len(), 1 + limits::DHT_KEYS_PER_PROVIDER);
        assert_eq!(providers(&records, 1), [honest]);
    }

    #[test]
    fn a_key_keeps_its_newest_providers() {
        let (mut records, first) = (Records::default(), PeerId::random());
        for n in 0..2 * limits::DHT_PROVIDERS_PER_KEY {
            if n % 8 == 0 {
                add(&mut records, 1, first, "a neighbour");
            }
            add(&mut records, 1, PeerId::random(), "a neighbour");
        }
        let providers = providers(&records, 1);
        assert_eq!(providers.len(), limits::DHT_PROVIDERS_PER_KEY);
        assert_eq!(providers.iter().filter(|peer| **peer == first).count(), 1, "a renewed record stays");
    }

    #[test]
    fn one_network_displaces_no_honest_provider_and_does_not_fill_an_answer() {
        let (mut records, honest) = (Records::default(), [(); 3].map(|()| PeerId::random()));
        add(&mut records, 1, honest[0], "192.0.2.1");
        add(&mut records, 1, honest[1], "a neighbour");
        let flood = |records: &mut Records, key: u32| {
            (0..40).for_each(|host| add(records, key, PeerId::random(), &format!("203.0.113.{host}")));
        };
        flood(&mut records, 1);
        add(&mut records, 1, honest[2], "198.51.100.1");
        flood(&mut records, 1);
        let all = providers(&records, 1);
        assert_eq!(all.len(), limits::DHT_PROVIDERS_PER_KEY);
        assert!(honest.iter().all(|peer| all[..limits::DHT_REPLICATION].contains(peer)));
        // The same for the whole store.
        (2..70).for_each(|key| flood(&mut records, key));
        assert_eq!(records.0.len(), limits::DHT_RECORDS);
        assert!(honest.iter().all(|peer| providers(&records, 1).contains(peer)));
    }

    #[test]
    fn a_record_expires_unless_it_is_renewed() {
        let (mut records, now) = (Records::default(), Instant::now());
        let [once, twice] = [(); 2].map(|()| (PeerId::random(), Vec::new()));
        records.add(b"key", once, None, now);
        records.add(b"key", twice.clone(), None, now);
        records.add(b"key", twice.clone(), None, now + DHT_PROVIDE_MOST);
        assert_eq!(records.providers(b"key", now + limits::DHT_RECORD_TTL), [twice]);
    }
}
