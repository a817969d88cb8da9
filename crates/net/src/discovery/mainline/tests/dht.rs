//! A DHT in memory and in virtual time, and homes that use it.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    time::{Duration, Instant},
};

use super::super::{
    Event,
    bencode::{Value, put_seq, put_string},
    client::Client,
    node_id::{self, Id},
};
use super::millions::Millions;

/// Each way.
const DELAY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// As libtorrent.
    Full,
    Dead,
    /// Answers a get with an error.
    Refusing,
    /// Answers only `find_node`.
    Deaf,
}

pub(super) struct Node {
    pub(super) id: Id,
    pub(super) addr: SocketAddr,
    pub(super) kind: Kind,
    /// By target: `seq`, the signature and the bencoded value.
    pub(super) items: HashMap<Id, (i64, Vec<u8>, Vec<u8>)>,
    /// Up to 8 for each length of the common prefix.
    pub(super) table: Vec<(Id, SocketAddr)>,
}

pub(super) struct Home {
    pub(super) client: Client,
    /// As the DHT sees it.
    pub(super) addr: SocketAddr,
    pub(super) has_random_ports: bool,
    pub(super) is_offline: bool,
    pub(super) events: Vec<Event>,
    pub(super) sent: Vec<(Instant, SocketAddr, Vec<u8>)>,
    due: Option<Instant>,
}

/// Replaces the answer of a node.
pub(super) type Lie = Box<dyn FnMut(&Node, Value<'_>) -> Option<Vec<u8>>>;

pub(super) struct Dht {
    pub(super) now: Instant,
    /// The first is the host.
    pub(super) nodes: Vec<Node>,
    pub(super) homes: [Home; 2],
    pub(super) lie: Lie,
    /// Answers in the place of `nodes`.
    pub(super) millions: Option<Millions>,
    /// When, to which home, from where.
    answers: Vec<(Instant, usize, SocketAddr, Vec<u8>)>,
}

impl Dht {
    /// 30 % of the nodes are dead, and 10 % know no BEP 44. They are in networks of 20.
    pub(super) fn new(count: usize, seed: u64, is_ipv6: bool) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let address = |network: usize, host: usize| match is_ipv6 {
            true => IpAddr::from(Ipv6Addr::new(0x2001, 0xdb8, network as u16, host as u16, 0, 0, 0, 1)),
            false => IpAddr::from([45, 1, network as u8, host as u8]),
        };
        let node = |n: usize| {
            let addr = SocketAddr::new(address(n / 20, n % 20 + 1), 6881);
            let id = std::array::from_fn(|_| random.u8(..));
            let kind = match n % 20 {
                0 => Kind::Deaf,
                1..=6 => Kind::Dead,
                7 => Kind::Refusing,
                _ => Kind::Full,
            };
            let id = if n.is_multiple_of(3) { id } else { node_id::bound_to(addr.ip(), id) };
            Node { id, addr, kind, items: HashMap::new(), table: Vec::new() }
        };
        let mut nodes: Vec<Node> = (0..count).map(node).collect();
        let mut all: Vec<_> = nodes.iter().map(|node| (node.id, node.addr)).collect();
        for node in &mut nodes {
            random.shuffle(&mut all);
            let mut buckets = [0; 33];
            for (id, addr) in all.iter().filter(|(_, addr)| *addr != node.addr) {
                let [a, b, c, d, ..] = node_id::distance(*id, &node.id);
                let bucket = &mut buckets[u32::from_be_bytes([a, b, c, d]).leading_zeros() as usize];
                *bucket += 1;
                node.table.extend((*bucket <= 8).then_some((*id, *addr)));
            }
        }
        let homes = [1, 2].map(|n| {
            let mut client = Client::new([n; 20]);
            client.add_hosts(&[nodes[0].addr]);
            let addr = SocketAddr::new(address(255, n.into()), 4001);
            let (events, sent) = (Vec::new(), Vec::new());
            Home { client, addr, has_random_ports: false, is_offline: false, events, sent, due: None }
        });
        Dht {
            now: Instant::now(),
            nodes,
            homes,
            lie: Box::new(|_, _| None),
            millions: None,
            answers: Vec::new(),
        }
    }

    /// Runs until `is_done`, or for `most`.
    pub(super) fn run(&mut self, most: Duration, is_done: impl Fn(&Dht) -> bool) {
        let end = self.now + most;
        loop {
            let now = self.now;
            for (_, home, from, bytes) in self.answers.extract_if(.., |(at, ..)| *at <= now) {
                self.homes[home].client.on_datagram(from, &bytes, now);
            }
            (0..self.homes.len()).for_each(|home| self.step(home));
            if is_done(self) || now == end {
                return;
            }
            let due =
                self.homes.iter().filter_map(|home| home.due).chain(self.answers.iter().map(|(at, ..)| *at));
            self.now = due.fold(end, Instant::min);
        }
    }

    fn step(&mut self, at: usize) {
        let (home, now) = (&mut self.homes[at], self.now);
        let before = home.sent.len();
        home.due = home.client.step(now, &mut |bytes, to| {
            home.sent.push((now, to, bytes.to_vec()));
            true
        });
        home.events.extend(home.client.events.drain(..));
        for (_, to, query) in home.sent[before..].iter().filter(|_| !home.is_offline) {
            if let Some(millions) = &mut self.millions {
                let answer = millions.answer(*to, Value(query), home.addr);
                self.answers.extend(answer.map(|(delay, answer)| (now + delay, at, *to, answer)));
                continue;
            }
            let Some(n) = self.nodes.iter().position(|node| node.addr == *to) else { continue };
            let port = home.addr.port() + if home.has_random_ports { n as u16 } else { 0 };
            let (node, from) = (&mut self.nodes[n], SocketAddr::new(home.addr.ip(), port));
            let answer = (self.lie)(node, Value(query)).or_else(|| node.answer(Value(query), from));
            self.answers.extend(answer.map(|answer| (now + 2 * DELAY, at, *to, answer)));
        }
    }
}

impl Node {
    pub(super) fn answer(&mut self, query: Value<'_>, from: SocketAddr) -> Option<Vec<u8>> {
        assert_eq!(query.get("ro").number(), Some(1));
        let (method, arguments) = (query.get("q").string()?, query.get("a"));
        let target: Id = arguments.get("target").string()?.try_into().ok()?;
        let (token, seq) = (compact(SocketAddr::new(from.ip(), 0)), arguments.get("seq").number());
        let mut body = Vec::new();
        match (self.kind, method) {
            (Kind::Dead, _) | (Kind::Deaf, b"get") => return None,
            (Kind::Refusing, b"get") => return Some(error(query)),
            (Kind::Full, b"put") => {
                let old = self.items.get(&target).map(|(seq, ..)| *seq);
                if seq < old || arguments.get("token").string()? != token {
                    return Some(error(query));
                }
                if seq > old {
                    let signature = arguments.get("sig").string()?.to_vec();
                    self.items.insert(target, (seq?, signature, arguments.get("v").0.to_vec()));
                }
            }
            (_, b"put") => panic!("a put to a node without BEP 44"),
            _ => {
                self.table.sort_by_key(|(id, _)| node_id::distance(*id, &target));
                body = nodes(&self.table[..self.table.len().min(8)]);
                if method == b"get" {
                    put_string(&mut body, "5:token", &token);
                }
                if let Some((stored, signature, value)) = self.items.get(&target) {
                    put_seq(&mut body, *stored);
                    if Some(*stored) > seq {
                        put_string(&mut body, "3:sig", signature);
                        body.extend([b"1:v", &value[..]].concat());
                    }
                }
            }
        }
        Some(self.response(query, from, &body))
    }

    pub(super) fn response(&self, query: Value<'_>, from: SocketAddr, body: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        put_string(&mut out, "d2:ip", &compact(from));
        put_string(&mut out, "1:rd2:id", &self.id);
        [&out, body, b"e1:t", query.get("t").0, b"1:y1:re"].concat()
    }
}

/// The key `nodes` or `nodes6` with its value.
pub(super) fn nodes(nodes: &[(Id, SocketAddr)]) -> Vec<u8> {
    let list: Vec<u8> = nodes.iter().flat_map(|(id, addr)| [id.to_vec(), compact(*addr)].concat()).collect();
    let mut out = Vec::new();
    put_string(
        &mut out,
        if nodes.iter().any(|(_, addr)| addr.is_ipv6()) { "6:nodes6" } else { "5:nodes" },
        &list,
    );
    out
}

fn error(query: Value<'_>) -> Vec<u8> {
    [b"d1:eli204e7:refusede1:t", query.get("t").0, b"1:y1:ee"].concat()
}

fn compact(addr: SocketAddr) -> Vec<u8> {
    let ip = match addr.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    [&ip[..], &addr.port().to_be_bytes()].concat()
}
