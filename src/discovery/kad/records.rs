//! Provider records: those that this node keeps for others, and its own.

use std::{
    borrow::Cow,
    collections::{HashMap, hash_map::Entry},
    iter,
    time::Instant,
};

use libp2p::{
    PeerId,
    kad::{
        ProviderRecord, Record, RecordKey,
        store::{Error, RecordStore, Result},
    },
};

use crate::{
    limits,
    net::scope::Prefix,
    shares::{Origin, displaced},
    sort,
};

/// Provider records, limited by count in every direction; value records are not kept at all.
///
/// An attacker that fills the store displaces its own records first: beyond its limit, a provider replaces its own
/// oldest record. In a full key, and in a full store, the network that has most makes way, or else the oldest record of the
/// new one's own network. Providers renew their records, so those of an honest one are never the oldest for long.
pub(super) struct Records {
    me: PeerId,
    by_key: HashMap<RecordKey, Vec<StoredRecord>>,
    /// Number of records of each provider.
    by_provider: HashMap<PeerId, usize>,
    /// Keys that this node provides.
    own: Vec<ProviderRecord>,
    /// Records in `by_key`.
    count: usize,
    /// Number of records that were ever received: their order, since several may arrive within one instant.
    clock: u32,
}

struct StoredRecord {
    record: ProviderRecord,
    /// Where the provider is.
    origin: Origin,
    /// When it was received or renewed, by [`Records::clock`].
    since: u32,
}

impl Records {
    pub(super) fn new(me: PeerId) -> Self {
        Records {
            me,
            by_key: HashMap::new(),
            by_provider: HashMap::new(),
            own: Vec::new(),
            count: 0,
            clock: 0,
        }
    }

    /// Records kept for other nodes.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.count
    }

    /// Stores a record of another node, or renews it.
    pub(super) fn add(&mut self, mut record: ProviderRecord, origin: Origin) {
        record.addresses.retain(|addr| addr.len() <= limits::ADDRESS_BYTES);
        record.addresses.truncate(limits::DHT_ADDRESSES);
        if record.provider == self.me || record.key.as_ref().len() > limits::DHT_KEY_BYTES {
            return;
        }
        self.clock = self.clock.wrapping_add(1);
        let mut of_key = self.by_key.get_mut(&record.key).into_iter().flatten();
        if let Some(kept) = of_key.find(|kept| kept.record.provider == record.provider) {
            *kept = StoredRecord { record, origin, since: self.clock };
            return;
        }
        self.make_room(&record.key, &record.provider, origin);
        *self.by_provider.entry(record.provider).or_default() += 1;
        self.count += 1;
        let of_key = self.by_key.entry(record.key.clone()).or_default();
        of_key.push(StoredRecord { record, origin, since: self.clock });
    }

    /// Makes room for one more record of `provider`, which is at `origin`, under `key`.
    fn make_room(&mut self, key: &RecordKey, provider: &PeerId, origin: Origin) {
        if self.by_provider.get(provider).is_some_and(|n| *n >= limits::DHT_KEYS_PER_PROVIDER) {
            self.drop_oldest(&|kept| kept.record.provider == *provider);
        }
        if self.by_key.get(key).is_some_and(|kept| kept.len() >= limits::DHT_PROVIDERS_PER_KEY) {
            self.displace(origin, &|kept| kept.record.key == *key);
        }
        if self.count >= limits::DHT_RECORDS {
            self.drop_expired(Instant::now());
        }
        if self.count >= limits::DHT_RECORDS {
            self.displace(origin, &|_| true);
        }
    }

    /// Drops one of these records for a new one from `origin`.
    fn displace(&mut self, origin: Origin, of: &dyn Fn(&StoredRecord) -> bool) {
        let all = self.by_key.values().flatten().filter(|kept| of(kept));
        if let Some(since) = displaced((origin, 1), all.map(|kept| (kept.since, kept.origin, 1))) {
            return self.drop_oldest(&|kept| kept.since == since);
        }
        let own = origin.map(Prefix::of_owner);
        let is_own = |kept: &StoredRecord| kept.origin.map(Prefix::of_owner) == own;
        let has_own = self.by_key.values().flatten().any(|kept| of(kept) && is_own(kept));
        self.drop_oldest(&|kept| of(kept) && (is_own(kept) || !has_own));
    }

    fn drop_oldest(&mut self, of: &dyn Fn(&StoredRecord) -> bool) {
        let all = self.by_key.values().flatten().filter(|kept| of(kept));
        // Wrapping: the distance from the newest is compared.
        let oldest = all.max_by_key(|kept| self.clock.wrapping_sub(kept.since));
        if let Some((key, provider)) = oldest.map(|kept| (kept.record.key.clone(), kept.record.provider)) {
            self.remove_provider(&key, &provider);
        }
    }

    fn drop_expired(&mut self, now: Instant) {
        let all = self.by_key.values().flatten().map(|kept| &kept.record);
        let expired = all.filter(|record| record.is_expired(now));
        let expired: Vec<_> = expired.map(|record| (record.key.clone(), record.provider)).collect();
        for (key, provider) in expired {
            self.remove_provider(&key, &provider);
        }
    }
}

impl RecordStore for Records {
    type RecordsIter<'a> = iter::Empty<Cow<'a, Record>>;
    type ProvidedIter<'a> =
        iter::Map<std::slice::Iter<'a, ProviderRecord>, fn(&'a ProviderRecord) -> Cow<'a, ProviderRecord>>;

    fn get(&self, _: &RecordKey) -> Option<Cow<'_, Record>> {
        None
    }

    fn put(&mut self, _: Record) -> Result<()> {
        Err(Error::MaxRecords)
    }

    fn remove(&mut self, _: &RecordKey) {}

    fn records(&self) -> Self::RecordsIter<'_> {
        iter::empty()
    }

    /// For this node's own records; those of others are for [`Self::add`].
    fn add_provider(&mut self, record: ProviderRecord) -> Result<()> {
        if record.provider != self.me {
            self.add(record, None);
        } else if !self.own.contains(&record) {
            self.own.push(record);
        }
        Ok(())
    }

    fn providers(&self, key: &RecordKey) -> Vec<ProviderRecord> {
        let own = self.own.iter().filter(|record| record.key == *key);
        // A response has room for only some of them: one of each network, then a second one, the newest first.
        let mut kept: Vec<&StoredRecord> = self.by_key.get(key).into_iter().flatten().collect();
        sort::by_key(&mut kept, |kept| self.clock.wrapping_sub(kept.since));
        let mut in_turn: Vec<(usize, &ProviderRecord)> = Vec::with_capacity(kept.len());
        for (at, StoredRecord { record, origin, .. }) in kept.iter().enumerate() {
            let owner = origin.map(Prefix::of_owner);
            let is_same =
                |newer: &&&StoredRecord| owner.is_some() && newer.origin.map(Prefix::of_owner) == owner;
            in_turn.push((kept[..at].iter().filter(is_same).count(), record));
        }
        sort::by_key(&mut in_turn, |(turn, _)| *turn);
        own.chain(in_turn.into_iter().map(|(_, record)| record)).cloned().collect()
    }

    fn provided(&self) -> Self::ProvidedIter<'_> {
        self.own.iter().map(Cow::Borrowed)
    }

    fn remove_provider(&mut self, key: &RecordKey, provider: &PeerId) {
        if *provider == self.me {
            return self.own.retain(|record| record.key != *key);
        }
        let Entry::Occupied(mut of_key) = self.by_key.entry(key.clone()) else { return };
        let before = of_key.get().len();
        of_key.get_mut().retain(|kept| kept.record.provider != *provider);
        if of_key.get().len() == before {
            return;
        }
        self.count -= 1;
        if of_key.get().is_empty() {
            of_key.remove();
        }
        if let Entry::Occupied(mut of_provider) = self.by_provider.entry(*provider) {
            match of_provider.get() {
                1 => drop(of_provider.remove()),
                _ => *of_provider.get_mut() -= 1,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    fn key(n: u32) -> RecordKey {
        RecordKey::new(&n.to_be_bytes())
    }

    fn record(n: u32, provider: PeerId) -> ProviderRecord {
        let expires = Some(Instant::now() + Duration::from_secs(3600));
        ProviderRecord { key: key(n), provider, expires, addresses: Vec::new() }
    }

    fn records() -> Records {
        Records::new(PeerId::random())
    }

    #[test]
    fn one_provider_cannot_fill_the_store() {
        let (mut records, honest, greedy) = (records(), PeerId::random(), PeerId::random());
        records.add_provider(record(1, honest)).expect("taken");
        for n in 0..10_000 {
            records.add_provider(record(n, greedy)).expect("taken");
        }
        assert_eq!(records.len(), 1 + limits::DHT_KEYS_PER_PROVIDER);
        assert_eq!(records.providers(&key(1)).len(), 1, "the honest one's");
    }

    #[test]
    fn a_key_keeps_its_newest_providers() {
        let mut records = records();
        let first = PeerId::random();
        records.add_provider(record(1, first)).expect("taken");
        for n in 0..2 * limits::DHT_PROVIDERS_PER_KEY {
            if n % 8 == 0 {
                records.add_provider(record(1, first)).expect("renewed");
            }
            records.add_provider(record(1, PeerId::random())).expect("taken");
        }
        let providers = records.providers(&key(1));
        assert_eq!(providers.len(), limits::DHT_PROVIDERS_PER_KEY);
        assert!(providers.iter().any(|record| record.provider == first), "renewed records stay");
    }

    #[test]
    fn one_network_displaces_no_honest_provider_and_does_not_fill_a_response() {
        let origin = |ip: &str| Some(ip.parse().expect("valid"));
        let (mut records, honest) = (records(), [PeerId::random(), PeerId::random(), PeerId::random()]);
        records.add(record(1, honest[0]), origin("192.0.2.1"));
        records.add(record(1, honest[1]), None);
        let flood = |records: &mut Records, n: u32| {
            for host in 0..40 {
                records.add(record(n, PeerId::random()), origin(&format!("203.0.113.{host}")));
            }
        };
        flood(&mut records, 1);
        records.add(record(1, honest[2]), origin("198.51.100.1"));
        flood(&mut records, 1);
        let providers = records.providers(&key(1));
        assert_eq!(providers.len(), limits::DHT_PROVIDERS_PER_KEY);
        let in_response = &providers[..limits::DHT_REPLICATION];
        assert!(honest.iter().all(|peer| in_response.iter().any(|record| record.provider == *peer)));
        // The same for the whole store.
        (2..70).for_each(|n| flood(&mut records, n));
        assert_eq!(records.len(), limits::DHT_RECORDS);
        let providers = records.providers(&key(1));
        assert!(honest.iter().all(|peer| providers.iter().any(|record| record.provider == *peer)));
    }

    #[test]
    fn own_records_are_separate() {
        let mut records = records();
        let me = records.me;
        records.add_provider(record(1, me)).expect("taken");
        records.add_provider(record(1, me)).expect("taken");
        assert_eq!((records.len(), records.provided().count(), records.providers(&key(1)).len()), (0, 1, 1));
        records.remove_provider(&key(1), &me);
        assert_eq!(records.provided().count(), 0);
    }

    #[test]
    fn addresses_are_limited_and_values_refused() {
        let mut records = records();
        let mut long = record(1, PeerId::random());
        long.addresses = vec!["/ip4/192.0.2.1/tcp/1".parse().expect("valid"); 100];
        records.add_provider(long).expect("taken");
        assert_eq!(records.providers(&key(1))[0].addresses.len(), limits::DHT_ADDRESSES);
        let value = Record::new(key(1), vec![0; 10]);
        assert!(records.put(value).is_err());
        let long = ProviderRecord::new(vec![0; limits::DHT_KEY_BYTES + 1], PeerId::random(), Vec::new());
        records.add_provider(long).expect("ignored");
        assert_eq!(records.len(), 1);
    }

    proptest! {
        #[test]
        fn the_counts_are_true(steps in prop::collection::vec((0u32..40, 0usize..40, any::<bool>()), 0..600)) {
            let peers: Vec<PeerId> = (0..40).map(|_| PeerId::random()).collect();
            let mut records = records();
            for (n, peer, add) in steps {
                match add {
                    true => records.add_provider(record(n, peers[peer])).expect("taken"),
                    false => records.remove_provider(&key(n), &peers[peer]),
                }
            }
            let all: usize = records.by_key.values().map(Vec::len).sum();
            prop_assert_eq!(all, records.len());
            prop_assert_eq!(all, records.by_provider.values().sum::<usize>());
            prop_assert!(records.by_key.values().all(|kept| !kept.is_empty()));
        }
    }
}
