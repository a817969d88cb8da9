//! The client in a DHT of eight million nodes, of which half are dead, on a line that loses one query in twenty.

use std::{
    collections::{HashMap, HashSet},
    net::{IpAddr, Ipv4Addr},
};

use fastrand::Rng;

use super::{dht::Node, node_id::Id, *};

/// A node's number is the beginning of its ID, and has so many bits.
const BITS: u32 = 23;

/// The nodes follow from their numbers, and exist once they are asked.
pub(super) struct Millions {
    seed: u64,
    random: Rng,
    asked: HashMap<u32, Node>,
    /// The share of the live nodes that ignore a get.
    deaf: f32,
    /// The share of all nodes that are crawlers, and the bytes that their claimed IDs have in common with the target.
    crawlers: (f32, usize),
}

/// Nodes with close IDs are in different networks.
fn address(number: u32) -> SocketAddr {
    let [_, high, middle, low] = number.to_be_bytes();
    (Ipv4Addr::new(45, middle, low, high), 6881).into()
}

fn number_at(addr: SocketAddr) -> u32 {
    let IpAddr::V4(ip) = addr.ip() else { panic!("{addr} is not of IPv4") };
    let [_, middle, low, high] = ip.octets();
    u32::from_be_bytes([0, high, middle, low])
}

fn number_of(&[a, b, c, d, ..]: &Id) -> u32 {
    u32::from_be_bytes([a, b, c, d]) >> (32 - BITS)
}

fn id_of(number: u32) -> Id {
    let mut id = [0x55; 20];
    id[..4].copy_from_slice(&(number << (32 - BITS)).to_be_bytes());
    id
}

impl Millions {
    /// With its round trip.
    pub(super) fn answer(
        &mut self,
        to: SocketAddr,
        query: Value<'_>,
        from: SocketAddr,
    ) -> Option<(Duration, Vec<u8>)> {
        let target: Id = query.get("a").get("target").string()?.try_into().ok()?;
        let (number, wanted) = (number_at(to), number_of(&target));
        let mut traits = Rng::with_seed(self.seed << 32 | u64::from(number));
        let delay = Duration::from_millis(traits.u64(30..130) << traits.u32(..3));
        let is_host = to.ip() == IpAddr::from([45, 1, 0, 1]);
        let kind = match (traits.bool(), traits.f32() < self.deaf) {
            _ if is_host => Kind::Deaf,
            (true, _) => Kind::Dead,
            (_, true) => Kind::Deaf,
            _ => Kind::Full,
        };
        let mut new = Node { id: id_of(number), addr: to, kind, items: HashMap::new(), table: Vec::new() };
        // Numbers beyond the DHT's are those of crawlers that only crawlers name.
        if number >> BITS != 0 || !is_host && traits.f32() < self.crawlers.0 {
            let claimed = |number: u32| {
                std::array::from_fn(|at| if at < self.crawlers.1 { target[at] } else { number as u8 })
            };
            let others = (0..8).map(|_| 1 << BITS | traits.u32(..1 << BITS));
            new.table = others.map(|other| (claimed(other), address(other))).collect();
            (new.id, new.kind) = (claimed(number), Kind::Full);
            return Some((delay, new.answer(query, from)?));
        }
        let node = self.asked.entry(number).or_insert(new);
        let table: Vec<u32> = match (number ^ wanted).max(1).ilog2() {
            _ if is_host => (0..8).map(|_| self.random.u32(..1 << BITS)).collect(),
            ..=3 => (0..16).map(|low| wanted ^ low).filter(|other| *other != number).collect(),
            free => (0..8)
                .map(|eighth| wanted >> free << free | eighth << (free - 3) | traits.u32(..1 << (free - 3)))
                .collect(),
        };
        node.table = table.into_iter().map(|other| (id_of(other), address(other))).collect();
        (self.random.u8(..20) > 0).then(|| Some((delay, node.answer(query, from)?)))?
    }
}

fn millions(seed: u8, deaf: f32, crawlers: (f32, usize)) -> Dht {
    let (seed, asked) = (seed.into(), HashMap::new());
    let mut dht = Dht::new(1, seed, false);
    dht.millions = Some(Millions { seed, random: Rng::with_seed(seed), asked, deaf, crawlers });
    dht
}

fn usual(seed: u8) -> Dht {
    millions(seed, 0.25, (0.0, 0))
}

/// Begins a put at the first home, and runs until its lookup has asked a node that shares so many bits with the slot.
fn put_until(dht: &mut Dht, salt: u8, bits: u32) {
    dht.homes[0].client.put(&signer(), &[salt], &value(1), Urgency::Now, dht.now);
    let wanted = number_of(&slot(salt).target());
    dht.run(60 * SECOND, |dht| {
        dht.homes[0].sent.iter().any(|(_, to, _)| (number_at(*to) ^ wanted) >> (BITS - bits) == 0)
    });
}

#[test]
fn a_value_reaches_its_slot_although_the_line_fails_during_the_lookup() {
    for seed in 0..24 {
        let mut dht = usual(seed);
        put_until(&mut dht, seed, [6, 12, 17][usize::from(seed % 3)]);
        dht.homes[0].is_offline = true;
        dht.wait(SECOND * [3, 5][usize::from(seed % 2)]);
        dht.homes[0].is_offline = false;
        dht.finish(0);
        assert_eq!(dht.get(1, seed), [1], "seed {seed}");
    }
}

#[test]
fn a_put_that_stays_far_from_its_slot_says_so() {
    let mut dht = usual(1);
    let wanted = number_of(&slot(1).target());
    let asked = &mut dht.millions.as_mut().expect("millions").asked;
    for number in (0..1024).map(|low| wanted ^ low) {
        let (id, addr) = (id_of(number), address(number));
        asked.insert(number, Node { id, addr, kind: Kind::Dead, items: HashMap::new(), table: Vec::new() });
    }
    for (salt, expected) in [(1, false), (2, true)] {
        dht.homes[0].client.put(&signer(), &[salt], &value(1), Urgency::Now, dht.now);
        dht.wait(60 * SECOND);
        let end = dht.homes[0].events.pop();
        assert!(
            matches!(end, Some(Event::Done(Outcome { nodes: 1.., has_reached_slot, .. })) if has_reached_slot == expected),
            "{end:?}"
        );
    }
}

#[test]
fn crawlers_that_claim_an_id_beside_the_slot_get_no_value() {
    for seed in 0..16 {
        let mut dht = millions(seed, 0.25, (0.1, [3, 15][usize::from(seed % 2)]));
        dht.put(0, seed, 1);
        assert_eq!(dht.get(1, seed), [1], "seed {seed}");
        assert!(dht.homes[0].sent.iter().all(|(_, to, _)| number_at(*to) >> BITS == 0), "seed {seed}");
    }
}

#[test]
fn nodes_that_ignore_a_get_lead_further() {
    for seed in 0..12 {
        let mut dht = millions(seed, 0.7, (0.0, 0));
        dht.put(0, seed, 1);
        assert_eq!(dht.get(1, seed), [1], "seed {seed}");
    }
}

#[test]
fn a_host_that_ignores_a_get_stays_alive() {
    let mut dht = Dht::new(1, 1, false);
    dht.get(0, 1);
    dht.wait(5 * SECOND);
    assert!(dht.homes[0].client.contacts.is_good(dht.nodes[0].addr));
}

#[test]
fn polls_stay_near_the_slot_although_some_are_lost() {
    for seed in 0..6 {
        let mut dht = usual(seed);
        for _ in 0..300 {
            dht.get(0, seed);
            dht.wait(2 * SECOND);
        }
        dht.put(1, seed, 1);
        let glance = |_| {
            dht.homes[0].client.get_from_one(&slot(seed), dht.now);
            dht.finish(0).1
        };
        assert_eq!((0..3).flat_map(glance).collect::<Vec<_>>(), [1], "seed {seed}");
    }
}

#[test]
fn work_that_can_wait_spares_the_nat_and_lets_urgent_work_pass() {
    let mut dht = usual(2);
    dht.put(1, 99, 1);
    (0..24).for_each(|salt| dht.homes[0].client.put(&signer(), &[salt], &value(1), Urgency::Later, dht.now));
    dht.wait(20 * SECOND);
    assert!(!dht.homes[0].client.is_silent(dht.now));
    dht.homes[0].client.get(&slot(99), Urgency::Now, dht.now);
    dht.wait(6 * SECOND);
    assert!(dht.homes[0].events.contains(&Event::Value(slot(99), value(1))));
    dht.run(240 * SECOND, |dht| dht.done(0) == 25);
    assert_eq!(dht.done(0), 25);
    let sent = &dht.homes[0].sent;
    for (from, ..) in sent.iter().step_by(20) {
        let within = sent.iter().filter(|(at, ..)| (*from..*from + 30 * SECOND).contains(at));
        assert!(within.map(|(_, to, _)| to).collect::<HashSet<_>>().len() <= 400);
    }
}
