//! The client in a DHT with round trips of 100 ms, dead nodes, and nodes without BEP 44.

mod dht;
mod millions;
mod sockets;

use std::{net::SocketAddr, time::Duration};

use libp2p::identity::Keypair;
use warren_base::testing::TestDir;

use self::dht::{Dht, Kind};
use super::{
    Event, ExternalAddress, Outcome, Slot, Urgency,
    bencode::{Value, put_string},
    contacts::Contacts,
    limits, node_id,
    saved::NodeCache,
};

const SECOND: Duration = Duration::from_secs(1);

fn signer() -> Keypair {
    Keypair::ed25519_from_bytes([7; 32]).expect("32 bytes")
}

fn slot(salt: u8) -> Slot {
    Slot::of(&signer(), &[salt])
}

/// An ID that is closer to a slot than any other in a small DHT, and yet credible.
fn beside(salt: u8) -> node_id::Id {
    let mut id = slot(salt).target();
    id[3] ^= 0x80;
    id
}

fn value(fill: u8) -> Vec<u8> {
    vec![fill; 450]
}

impl Dht {
    /// The first byte of each value that a get finds.
    fn get(&mut self, home: usize, salt: u8) -> Vec<u8> {
        self.homes[home].client.get(&slot(salt), Urgency::Now, self.now);
        self.finish(home).1
    }

    /// How many nodes store it.
    fn put(&mut self, home: usize, salt: u8, fill: u8) -> u8 {
        self.homes[home].client.put(&signer(), &[salt], &value(fill), Urgency::Now, self.now);
        self.finish(home).0
    }

    fn finish(&mut self, home: usize) -> (u8, Vec<u8>) {
        self.run(60 * SECOND, |dht| dht.done(home) > 0);
        let (mut count, mut values) = (None, Vec::new());
        for event in self.homes[home].events.drain(..) {
            match event {
                Event::Value(_, value) => values.push(value[0]),
                Event::Done(outcome) => count = Some(outcome.nodes),
                Event::ExternalAddressChanged => {}
            }
        }
        (count.expect("an end"), values)
    }

    fn done(&self, home: usize) -> usize {
        self.homes[home].events.iter().filter(|event| matches!(event, Event::Done(_))).count()
    }

    fn wait(&mut self, time: Duration) {
        self.run(time, |_| false);
    }

    /// The place of the closest node that knows BEP 44.
    fn closest(&self, salt: u8) -> usize {
        let full = (0..self.nodes.len()).filter(|n| self.nodes[*n].kind == Kind::Full);
        full.min_by_key(|n| node_id::distance(self.nodes[*n].id, &slot(salt).target())).expect("a node")
    }
}

#[test]
fn two_homes_exchange_values_within_seconds_of_a_cold_start() {
    for seed in 0..40 {
        let mut dht = Dht::new(if seed < 36 { 70 } else { 1000 }, seed, seed % 4 == 3);
        assert!(dht.put(0, 1, 10) >= 3, "seed {seed}");
        assert!(dht.get(0, 2).is_empty());
        let start = dht.now;
        assert_eq!(dht.get(1, 1), [10], "seed {seed}");
        assert!(dht.put(1, 2, 20) >= 3, "seed {seed}");
        assert_eq!(dht.get(0, 2), [20], "seed {seed}");
        assert!(dht.put(0, 3, 30) >= 3, "seed {seed}");
        assert!(dht.now - start < 10 * SECOND, "seed {seed}: {:?}", dht.now - start);
    }
}

#[test]
fn each_poll_asks_two_nodes_and_finds_the_latest_value_once() {
    for seed in 0..10 {
        let mut dht = Dht::new(70, seed, false);
        dht.get(0, 1);
        for fill in 1..=6 {
            dht.put(1, 1, fill);
            dht.wait(3 * SECOND);
            let before = dht.homes[0].sent.len();
            assert_eq!(dht.get(0, 1), [fill], "seed {seed}");
            assert_eq!(dht.homes[0].sent.len() - before, 2, "seed {seed}");
        }
        assert!(dht.get(0, 1).is_empty());
        assert!(dht.get(1, 1).is_empty(), "its own value is no news");
    }
}

#[test]
fn waiting_costs_less_than_half_of_twenty_megabytes_a_day() {
    let mut dht = Dht::new(300, 1, false);
    let start = dht.now;
    for poll in 0..2 * 180 {
        if poll % 180 == 0 {
            (0..12).for_each(|salt| assert!(dht.put(0, salt, 1) > 0));
        }
        dht.get(0, 0);
        dht.wait((start + (poll + 1) * 20 * SECOND).saturating_duration_since(dht.now));
    }
    let counts = dht.homes[0].client.contacts.counts();
    let a_day = 12 * (counts.bytes + 28 * (counts.queries + counts.answers));
    assert!(a_day < 10_000_000, "{a_day}");
    let to_host = dht.homes[0].sent.iter().filter(|(_, to, _)| *to == dht.nodes[0].addr);
    assert!(to_host.count() <= 4);
}

#[test]
fn many_puts_at_once_keep_the_rate_of_each_node() {
    let mut dht = Dht::new(50, 2, false);
    for salt in 0..16 {
        dht.homes[0].client.put(&signer(), &[salt], &value(salt), Urgency::Now, dht.now);
    }
    dht.run(15 * SECOND, |dht| dht.done(0) == 16);
    let stored =
        dht.homes[0].events.iter().filter(|event| matches!(event, Event::Done(Outcome { nodes: 6.., .. })));
    assert_eq!(stored.count(), 16);
    let sent = &dht.homes[0].sent;
    for (from, node, _) in sent {
        let within =
            sent.iter().filter(|(at, to, _)| to == node && (*from..=*from + 10 * SECOND).contains(at));
        assert!(within.count() <= 25, "{node}");
    }
}

#[test]
fn a_put_that_loses_a_race_is_repeated() {
    let mut dht = Dht::new(70, 3, false);
    for home in 0..2 {
        dht.get(home, 1);
    }
    dht.wait(5 * SECOND);
    for home in 0..2 {
        dht.homes[home].client.put(&signer(), &[1], &value(home as u8), Urgency::Now, dht.now);
    }
    assert!(dht.finish(0).0 > 0);
    let (nodes, values) = dht.finish(1);
    assert!(nodes > 0);
    assert_eq!(values, [0], "the loser learns the other value");
    assert_eq!(dht.get(0, 1), [1]);
}

#[test]
fn a_later_put_replaces_one_that_waits() {
    let mut dht = Dht::new(70, 4, false);
    dht.homes[0].client.put(&signer(), &[1], &value(1), Urgency::Now, dht.now);
    dht.put(0, 1, 2);
    assert_eq!(dht.get(1, 1), [2]);
    assert_eq!(dht.nodes[dht.closest(1)].items[&slot(1).target()].0, 1);
}

#[test]
fn a_value_is_found_after_one_with_a_greater_number_has_expired() {
    let mut dht = Dht::new(70, 5, false);
    (1..=3).for_each(|fill| assert!(dht.put(0, 1, fill) > 0));
    dht.nodes.iter_mut().for_each(|node| node.items.clear());
    dht.put(1, 1, 9);
    assert_eq!((0..7).flat_map(|_| dht.get(0, 1)).collect::<Vec<_>>(), [9]);
}

#[test]
fn a_get_finds_other_nodes_when_its_own_have_died() {
    let mut dht = Dht::new(200, 6, false);
    dht.put(0, 1, 1);
    dht.nodes.iter_mut().filter(|node| !node.items.is_empty()).for_each(|node| node.kind = Kind::Dead);
    dht.put(1, 1, 2);
    dht.put(1, 1, 3);
    assert_eq!(dht.get(0, 1), [3]);
}

#[test]
fn forged_stale_and_oversized_values_change_nothing() {
    let signed = |seq: i64, signed_seq: i64, bytes: &[u8]| {
        let (mut value, mut body) = (Vec::new(), format!("3:seqi{seq}e5:token1:t").into_bytes());
        put_string(&mut value, "", bytes);
        put_string(
            &mut body,
            "3:sig",
            &signer().sign(&slot(1).signed_bytes(signed_seq, &value)).expect("signed"),
        );
        [&body[..], b"1:v", &value].concat()
    };
    for body in [signed(i64::MAX, 1, b"forged"), signed(1, 1, b"stale"), signed(9, 9, &[0; 1000])] {
        let mut dht = Dht::new(70, 7, false);
        dht.put(1, 1, 1);
        dht.put(1, 1, 2);
        assert_eq!(dht.get(0, 1), [2]);
        let (liar, home) = (dht.nodes[dht.closest(1)].addr, dht.homes[0].addr);
        dht.lie = Box::new(move |node, query| (node.addr == liar).then(|| node.response(query, home, &body)));
        assert!((0..6).all(|_| dht.get(0, 1).is_empty()));
        dht.put(1, 1, 3);
        assert_eq!((0..3).flat_map(|_| dht.get(0, 1)).collect::<Vec<_>>(), [3]);
    }
}

#[test]
fn an_answer_counts_once_and_only_from_the_node_that_was_asked() {
    let mut dht = Dht::new(20, 8, false);
    dht.homes[0].client.get(&slot(1), Urgency::Now, dht.now);
    dht.run(SECOND, |_| true);
    let (home, host) = (&mut dht.homes[0], &dht.nodes[0]);
    let answer = host.response(Value(&home.sent[0].2), home.addr, b"");
    let unasked = host.response(Value(b"d1:t4:abcde"), home.addr, b"");
    let mut takes = |from, bytes: &[u8]| home.client.on_datagram(from, bytes, dht.now);
    assert!(!takes(dht.nodes[1].addr, &answer) && !takes(host.addr, &unasked));
    assert!((0..answer.len()).all(|len| !takes(host.addr, &answer[..len])));
    assert!(takes(host.addr, &answer) && !takes(host.addr, &answer));
}

#[test]
fn a_liar_cannot_aim_the_client_at_others() {
    let mut dht = Dht::new(70, 9, false);
    let (liar, home, mut port) = (dht.nodes[dht.closest(1)].addr, dht.homes[0].addr, 0);
    dht.lie = Box::new(move |node, query| {
        let ips = [[203, 0, 113, 1], [203, 0, 113, 2], [10, 0, 0, 1], [127, 0, 0, 1], [224, 0, 0, 1], [0; 4]];
        port += 1;
        let made_up = ips.map(|ip| (beside(1), SocketAddr::from((ip, port))));
        (node.addr == liar)
            .then(|| node.response(query, home, &[&dht::nodes(&made_up)[..], b"5:token1:t"].concat()))
    });
    for _ in 0..55 {
        assert!(dht.put(0, 1, 1) >= 6);
        dht.wait(60 * SECOND);
    }
    let sent = dht.homes[0].sent.iter().map(|(_, to, _)| to.to_string());
    let others: Vec<_> = sent.filter(|to| !to.starts_with("45.")).collect();
    assert!((1..=10).contains(&others.len()) && others.iter().all(|to| to.starts_with("203.")), "{others:?}");
}

#[test]
fn another_home_is_not_asked_although_nodes_name_it() {
    let mut dht = Dht::new(70, 15, false);
    dht.put(1, 1, 1);
    let (.., query) = dht.homes[1].sent.last().expect("a query");
    let id = Value(query).get("a").get("id").string().expect("an ID").try_into().expect("20 bytes");
    let (home, other) = (dht.homes[0].addr, dht.homes[1].addr);
    dht.lie = Box::new(move |node, query| Some(node.response(query, home, &dht::nodes(&[(id, other)]))));
    dht.get(0, 1);
    assert!(dht.homes[0].sent.iter().all(|(_, to, _)| *to == dht.nodes[0].addr));
}

#[test]
fn nodes_with_chosen_ids_cannot_take_all_places() {
    let mut dht = Dht::new(200, 10, false);
    dht.get(0, 2);
    let mut sybils = Vec::new();
    for (n, node) in dht.nodes.iter_mut().filter(|node| node.kind == Kind::Full).take(12).enumerate() {
        node.id = beside(1);
        node.id[19] = n as u8;
        sybils.push((node.id, node.addr));
    }
    let (entry, home, named) = (dht.nodes[dht.closest(1)].addr, dht.homes[0].addr, sybils.clone());
    dht.lie = Box::new(move |node, query| {
        let is_sybil = named.iter().any(|(_, addr)| *addr == node.addr);
        is_sybil.then(|| node.response(query, home, &[&dht::nodes(&named)[..], b"5:token1:t"].concat()))
    });
    let id = dht.nodes[dht.closest(1)].id;
    dht.homes[0].client.contacts.restore(id, entry, dht.now);
    dht.put(0, 1, 1);
    assert!(
        dht.homes[0].sent.iter().filter(|(_, to, _)| sybils.iter().any(|(_, addr)| addr == to)).count() > 4
    );
    assert!(dht.nodes.iter().filter(|node| !node.items.is_empty()).count() >= limits::MAINLINE_QUORUM);
}

#[test]
fn the_external_address_follows_the_majority_of_the_latest_answers() {
    let mut dht = Dht::new(70, 11, false);
    let liar = dht.nodes[dht.closest(1)].addr;
    dht.lie =
        Box::new(move |node, query| (node.addr == liar).then(|| node.response(query, liar, b"5:token1:t")));
    let seen = |dht: &Dht| dht.homes[0].client.external_address(false);
    assert_eq!(seen(&dht), None);
    for (addr, has_random_ports) in [
        ("198.51.100.1:1", false),
        ("198.51.100.2:1", false),
        ("198.51.100.2:2", false),
        ("198.51.100.3:9", true),
    ] {
        let addr: SocketAddr = addr.parse().expect("an address");
        (dht.homes[0].addr, dht.homes[0].has_random_ports) = (addr, has_random_ports);
        (0..3).for_each(|_| drop(dht.get(0, 1)));
        let ExternalAddress { addr: found, is_stable } = seen(&dht).expect("an address");
        assert_eq!((found.ip(), is_stable, found == addr), (addr.ip(), !has_random_ports, !has_random_ports));
    }
    let before = seen(&dht);
    (0..6).for_each(|_| drop(dht.get(0, 1)));
    assert_eq!((seen(&dht), dht.homes[0].client.external_address(true)), (before, None));
}

#[test]
fn a_dht_is_silent_while_the_home_is_offline_and_works_at_once_afterwards() {
    let mut dht = Dht::new(70, 12, false);
    dht.put(1, 1, 1);
    dht.get(0, 1);
    dht.wait(60 * SECOND);
    assert!(!dht.homes[0].client.is_silent(dht.now));
    dht.homes[0].is_offline = true;
    for _ in 0..60 {
        dht.homes[0].client.get(&slot(1), Urgency::Now, dht.now);
        assert_eq!(dht.finish(0).0, 0);
        dht.wait(20 * SECOND);
        assert!(dht.homes[0].client.is_silent(dht.now));
    }
    dht.homes[0].is_offline = false;
    dht.put(1, 1, 2);
    assert_eq!(dht.get(0, 1), [2]);
    assert!(!dht.homes[0].client.is_silent(dht.now));
}

#[test]
fn nothing_is_sent_without_work() {
    let mut dht = Dht::new(70, 13, false);
    dht.wait(60 * SECOND);
    assert!(dht.homes[0].sent.is_empty());
    dht.homes[0].client.put(&signer(), &[1], &value(1), Urgency::Now, dht.now);
    dht.wait(SECOND / 4);
    dht.homes[0].client.stop();
    let before = dht.homes[0].sent.len();
    dht.wait(60 * SECOND);
    assert_eq!((dht.homes[0].sent.len(), dht.done(0)), (before, 0));
}

#[test]
fn saved_nodes_replace_the_same_hosts_only() {
    let mut dht = Dht::new(70, 14, false);
    (1..5).for_each(|salt| assert!(dht.put(0, salt, 1) > 0));
    let dir = TestDir::new();
    let now = dht.now;
    let open = |host: &str, contacts: &mut Contacts| {
        let mut saved =
            NodeCache::new(Some(&dir.0.join("peers")), &[host.parse().expect("a host")], &Default::default());
        saved.load(contacts, now);
        saved
    };
    let mut saved = open("a:1", &mut Contacts::default());
    saved.update(&dht.homes[0].client.contacts, now);
    smol::block_on(saved.file.flush());
    let mut other = Contacts::default();
    open("b:1", &mut other);
    other.for_each_seed(now, &mut |_, addr| panic!("{addr} is of another DHT"));
    open("a:1", &mut dht.homes[1].client.contacts);
    assert_eq!(dht.get(1, 1), [1]);
    assert!(dht.homes[1].sent.iter().all(|(_, to, _)| *to != dht.nodes[0].addr));
}
