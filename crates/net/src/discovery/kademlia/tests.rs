//! One node among servers that are played, in virtual time.

use futures::io::Cursor;
use warren_base::flat::FlatSet;

use super::{wire::Wanted, *};
use crate::{
    tests::{Loop, addr},
    transport::limits::STREAM_BURST,
};

/// The rest of the node, and the network.
#[derive(Default)]
struct Outside {
    connected: FlatSet<PeerId>,
    /// The online members of the room of [`key`].
    fellows: FlatSet<PeerId>,
    dials: Vec<Contact>,
    /// Those that have not ended yet.
    dialling: Vec<PeerId>,
    requests: Vec<(Ticket, Vec<u8>)>,
    own: Vec<Multiaddr>,
}

impl Network for Outside {
    fn is_connected(&self, peer: &PeerId) -> bool {
        self.connected.contains(peer)
    }

    fn is_fellow(&self, peer: &PeerId, room: Option<RoomKey>) -> bool {
        room.is_none_or(|room| room == key()) && self.fellows.contains(peer)
    }

    fn dial(&mut self, contact: Contact) -> bool {
        self.dialling.push(contact.0);
        self.dials.push(contact);
        true
    }

    fn send(&mut self, ticket: Ticket, frame: Vec<u8>, _: &Networks) -> bool {
        self.requests.push((ticket, frame));
        true
    }

    fn addresses(&self, _: bool) -> Vec<Multiaddr> {
        self.own.clone()
    }
}

struct Scene {
    node: Kademlia,
    outside: Outside,
    now: Instant,
    /// The peers at which a dial succeeds. Other dials never end.
    alive: Vec<Contact>,
    /// The requests that got no answer.
    ignored: Vec<Ticket>,
}

/// A peer in a network of its own.
fn contact(n: usize) -> Contact {
    (crate::tests::peer(n + 1), vec![addr(&format!("/ip4/8.{}.{}.1/tcp/1", n / 256, n % 256))])
}

fn key() -> RoomKey {
    RoomKey(warren_base::hash::sha256(b"warren-room:den"))
}

fn distance(peer: &PeerId) -> u64 {
    table::hash(&peer.to_bytes()) ^ table::hash(&key().multihash())
}

fn decode(frame: Vec<u8>) -> Message {
    let (mut stream, wanted) = (Loop(Cursor::new(frame)), Wanted::Dialable(Networks::default()));
    smol::block_on(wire::exchange(&mut stream, Vec::new(), wanted)).expect("reads").expect("a message")
}

fn naming(closer: &[Contact], providers: &[Contact]) -> Option<Message> {
    Some(Message { closer: closer.to_vec(), providers: providers.to_vec(), ..Message::default() })
}

impl Scene {
    fn new(known: &[Contact]) -> Self {
        let node = Kademlia::new(crate::tests::peer(0), DhtNetwork::Private);
        let outside = Outside { own: vec![addr("/ip4/192.0.2.1/tcp/1")], ..Outside::default() };
        let mut scene = Scene { node, outside, now: Instant::now(), alive: Vec::new(), ignored: Vec::new() };
        known.iter().for_each(|contact| scene.meet(contact));
        scene
    }

    fn meet(&mut self, (peer, addrs): &Contact) {
        self.outside.connected.insert(*peer);
        self.node.on_identified(*peer, Some(addrs), None, &mut self.outside, self.now);
    }

    /// Runs a query to its end, and returns the members that it found and whether it succeeded.
    fn run(
        &mut self,
        query: DhtQuery,
        mut answer: impl FnMut(PeerId, Message) -> Option<Message>,
    ) -> (Vec<PeerId>, bool) {
        self.node.start(query, self.now);
        let mut found = Vec::new();
        loop {
            self.node.poll(&mut self.outside, self.now);
            for event in self.node.events.drain(..) {
                match event {
                    Event::Found(_, peers) => found.extend(peers.into_iter().map(|(peer, _)| peer)),
                    Event::Done(_, succeeded) => return (found, succeeded),
                }
            }
            for peer in
                self.outside.dialling.drain(..).filter(|peer| self.alive.iter().any(|it| it.0 == *peer))
            {
                self.outside.connected.insert(peer);
                self.node.on_connected(&peer, self.now);
            }
            for (ticket, frame) in self.outside.requests.drain(..) {
                match answer(ticket.peer, decode(frame)) {
                    Some(message) => self.node.on_answer(ticket, Some(message), self.now),
                    None => self.ignored.push(ticket),
                }
            }
            self.now = self.node.next_timeout().expect("a query has a deadline");
        }
    }

    fn request(&mut self, peer: PeerId, kind: u8, providers: &[Contact]) -> Result<Vec<u8>, Refusal> {
        let request =
            Message { kind, key: key().multihash(), providers: providers.to_vec(), closer: Vec::new() };
        self.node.on_request(Caller { peer, origin: None }, request, &self.outside, self.now)
    }
}

#[test]
fn a_single_request_finds_what_a_single_request_has_announced() {
    let (mut scene, host) = (Scene::new(&[]), contact(1));
    let mut ask = |peer, announced| {
        let (caller, request) = (Caller { peer, origin: None }, decode(single::request(key(), announced)));
        let answer = scene.node.on_request(caller, request, &scene.outside, scene.now).expect("it is taken");
        smol::block_on(single::ask(Loop(Cursor::new(answer)), Vec::new(), Networks::default()))
            .expect("reads")
    };
    assert_eq!(ask(PeerId::random(), None), []);
    assert_eq!(ask(host.0, Some(host.clone())), []);
    assert_eq!(ask(PeerId::random(), None), [host]);
}

#[test]
fn an_announcement_reaches_the_closest_of_many_servers() {
    let mut servers: Vec<Contact> = (0..300).map(contact).collect();
    servers.sort_by_key(|(peer, _)| distance(peer));
    let mut scene = Scene::new(&servers[299..]);
    scene.alive = servers.clone();
    let local_peer = scene.node.local_peer;
    let mut keepers = Vec::new();
    let (_, succeeded) = scene.run(DhtQuery::Provide(key()), |peer, request| {
        if request.kind == wire::ADD_PROVIDER {
            assert_eq!(request.providers, [(local_peer, vec![addr("/ip4/192.0.2.1/tcp/1")])]);
            keepers.push(peer);
        }
        // Each knows some that are half as far.
        let at = servers.iter().position(|(other, _)| *other == peer).expect("a server") / 2;
        naming(&servers[at..at + 10], &[])
    });
    assert!(succeeded && scene.outside.dials.len() < 30, "{} dials", scene.outside.dials.len());
    assert!(servers[..limits::DHT_REPLICATION].iter().all(|(peer, _)| keepers.contains(peer)));
    assert!(keepers.len() <= limits::DHT_PATHS * limits::DHT_REPLICATION);
}

#[test]
fn fellow_members_are_not_dialled_for_their_room_nor_for_upkeep() {
    let (mut scene, fellows, stranger) = (Scene::new(&[]), Vec::from_iter((0..66).map(contact)), contact(99));
    for fellow in &fellows {
        scene.outside.fellows.insert(fellow.0);
        scene.meet(fellow);
        scene.outside.connected.remove(&fellow.0);
    }
    assert_eq!(scene.outside.dials, [], "a full bucket casts no doubt on them");
    scene.alive = fellows.iter().chain([&stranger]).cloned().collect();
    let known = scene.node.table.closest(table::hash(&key().multihash()), &scene.node.local_peer);
    scene.outside.connected.insert(known[10].0);
    let stranger = [stranger];
    for query in [DhtQuery::Provide(key()), DhtQuery::Lookup(key())] {
        assert!(scene.run(query, |_, _| naming(&stranger, &[])).1);
    }
    assert_eq!(scene.outside.dials, stranger);
    scene.run(DhtQuery::Lookup(RoomKey(warren_base::hash::sha256(b"warren-room:hall"))), |_, _| {
        naming(&[], &[])
    });
    assert!(scene.outside.dials.len() > 1, "they keep the records of other rooms");
}

#[test]
fn an_announcement_that_no_server_takes_has_failed() {
    let mut scene = Scene::new(&[contact(1), contact(2)]);
    let answer = |_, request: Message| naming(&[], &[]).filter(|_| request.kind == wire::FIND_NODE);
    assert!(!scene.run(DhtQuery::Provide(key()), answer).1);
    assert_eq!(scene.ignored.iter().filter(|ticket| ticket.is_announcement).count(), 2);
    assert!(!scene.run(DhtQuery::Provide(key()), |_, _| None).1);
}

#[test]
fn a_search_that_times_out_still_announces_at_those_that_answered() {
    let [honest, silent] = [contact(1), contact(2)];
    let (mut scene, mut kinds) = (Scene::new(&[honest.clone(), silent]), Vec::new());
    let (_, succeeded) = scene.run(DhtQuery::Provide(key()), |peer, request| {
        kinds.extend((peer == honest.0).then_some(request.kind));
        naming(&[], &[]).filter(|_| peer == honest.0)
    });
    assert_eq!((succeeded, kinds), (true, vec![wire::FIND_NODE, wire::ADD_PROVIDER]));
}

#[test]
fn members_in_an_answer_after_the_end_of_the_lookup_are_found() {
    let (mut scene, member) = (Scene::new(&[contact(1)]), [contact(2)]);
    assert_eq!(scene.run(DhtQuery::Lookup(key()), |_, _| None), (Vec::new(), false));
    scene.node.on_answer(scene.ignored[0], naming(&[], &member), scene.now);
    assert!(matches!(&scene.node.events[..], [Event::Found(_, peers)] if *peers == member));
}

#[test]
fn a_lookup_that_waits_for_its_only_server_asks_the_next_one_that_connects() {
    let (mut scene, next) = (Scene::new(&[contact(1)]), contact(2));
    scene.node.start(DhtQuery::Lookup(key()), scene.now);
    scene.node.poll(&mut scene.outside, scene.now);
    scene.meet(&next);
    scene.node.poll(&mut scene.outside, scene.now);
    assert!(matches!(scene.outside.requests[..], [_, (ticket, _)] if ticket.peer == next.0));
}

#[test]
fn a_liar_misleads_only_its_own_path() {
    let mut all: Vec<Contact> = (0..400).map(contact).collect();
    all.sort_by_key(|(peer, _)| distance(peer));
    let [member, keeper, liar, honest] = [396, 397, 398, 399].map(|at| all[at].clone());
    let mut scene = Scene::new(&[liar.clone(), honest.clone()]);
    // All accomplices are closer than the keeper, which they name at a wrong address.
    scene.alive = [&all[..20], &all[397..398]].concat();
    let lies = [&all[..19], &[(keeper.0, all[100].1.clone())]].concat();
    let (found, _) = scene.run(DhtQuery::Lookup(key()), |peer, _| match peer {
        _ if peer == honest.0 => naming(&all[397..398], &[]),
        _ if peer == keeper.0 => naming(&[], &all[396..397]),
        _ => naming(&lies, &[]),
    });
    assert_eq!(found, [member.0]);
    assert!(
        scene.outside.dials.iter().any(|(peer, addrs)| *peer == keeper.0 && addrs.contains(&keeper.1[0]))
    );
}

#[test]
fn dials_have_a_budget_and_go_to_no_foreign_network() {
    let (mut scene, mut count) = (Scene::new(&[contact(0)]), 0);
    let start = scene.now;
    for _ in 0..30 {
        let mut named: Vec<Contact> = (count..count + 20).map(contact).collect();
        named.iter_mut().for_each(|(_, addrs)| addrs.push(addr("/ip4/10.0.0.1/tcp/1")));
        (scene.alive, count) = (named.clone(), count + 20);
        scene.run(DhtQuery::Lookup(key()), |_, _| naming(&named, &[]));
    }
    assert_eq!((scene.outside.dials.len(), scene.now), (limits::DHT_DIALS.into(), start));
    assert!(scene.outside.dials.iter().all(|(_, addrs)| addrs.len() == 1));
}

#[test]
fn a_new_server_is_asked_for_others_within_the_small_budget() {
    let mut scene = Scene::new(&[contact(0)]);
    scene.now = scene.node.next_timeout().expect("a refresh");
    scene.node.poll(&mut scene.outside, scene.now);
    let requests = std::mem::take(&mut scene.outside.requests);
    assert_eq!(decode(requests[0].1.clone()).key, scene.node.local_peer.to_bytes());
    for (n, (ticket, _)) in requests.into_iter().enumerate() {
        scene.node.on_answer(
            ticket,
            naming(&(20 * n..20 * n + 20).map(contact).collect::<Vec<_>>(), &[]),
            scene.now,
        );
    }
    for _ in 0..3 {
        scene.node.poll(&mut scene.outside, scene.now);
        scene.now += query::DHT_PATIENCE;
    }
    assert_eq!(scene.outside.dials.len(), limits::DHT_UPKEEP_DIALS.into());
    assert!(scene.node.events.is_empty());
}

#[test]
fn one_prefix_cannot_fill_the_table() {
    let mut scene = Scene::new(&[]);
    (0..200).for_each(|n| scene.meet(&(PeerId::random(), vec![addr(&format!("/ip4/203.0.113.{n}/tcp/1"))])));
    assert_eq!(scene.node.routes(), limits::DHT_PER_PREFIX);
    (0..200).for_each(|n| scene.meet(&contact(n)));
    // Each remaining half of the key space has one bucket.
    assert!((3 * limits::DHT_BUCKET..8 * limits::DHT_BUCKET).contains(&scene.node.routes()));
}

#[test]
fn a_full_bucket_takes_a_newcomer_only_for_a_peer_that_is_gone() {
    let mut scene = Scene::new(&[]);
    let local_peer = table::hash(&scene.node.local_peer.to_bytes());
    let mut far =
        (0..).map(contact).filter(|(peer, _)| (table::hash(&peer.to_bytes()) ^ local_peer) >> 63 == 1);
    let first: Vec<Contact> = far.by_ref().take(limits::DHT_BUCKET).collect();
    first.iter().for_each(|contact| scene.meet(contact));
    let newcomer = far.next().expect("endless");
    scene.meet(&newcomer);
    assert!(scene.outside.dials.is_empty());
    scene.outside.connected.remove(&first[3].0);
    scene.meet(&newcomer);
    assert!(scene.outside.dials == first[3..4] && scene.node.table.get(&newcomer.0).is_none());
    scene.node.on_dial_failure(first[3].0, scene.now);
    assert!(scene.node.table.get(&first[3].0).is_none() && scene.node.table.get(&newcomer.0).is_some());
}

#[test]
fn a_peer_that_is_unreachable_or_no_server_leaves_the_table() {
    let [gone, client] = [contact(1), contact(2)];
    let mut scene = Scene::new(&[gone.clone(), client.clone()]);
    scene.node.on_identified(client.0, None, None, &mut scene.outside, scene.now);
    for _ in 0..limits::DHT_FAILURES {
        assert_eq!(scene.node.routes(), 1);
        scene.node.on_dial_failure(gone.0, scene.now);
    }
    assert_eq!(scene.node.routes(), 0);
}

#[test]
fn a_server_names_providers_and_itself_but_not_the_asker() {
    let [server, member, asker] = [1, 2, 3].map(contact);
    let mut scene = Scene::new(&[server.clone(), asker.clone()]);
    for provider in [&member, &asker] {
        assert_eq!(
            scene.request(provider.0, wire::ADD_PROVIDER, std::slice::from_ref(provider)),
            Ok(Vec::new())
        );
    }
    assert_eq!(scene.run(DhtQuery::Lookup(key()), |_, _| naming(&[], &[])).0, [asker.0, member.0]);
    scene.run(DhtQuery::Provide(key()), |_, _| naming(&[], &[]));
    let own = (scene.node.local_peer, scene.outside.own.clone());
    let answer = decode(scene.request(asker.0, wire::GET_PROVIDERS, &[]).expect("an answer"));
    assert_eq!((answer.closer, answer.providers), (vec![server], vec![own, member.clone()]));
    scene.node.on_left(&key());
    assert_eq!(
        decode(scene.request(asker.0, wire::GET_PROVIDERS, &[]).expect("an answer")).providers,
        [member]
    );
}

#[test]
fn values_and_a_peer_that_is_too_fast_are_refused() {
    let (mut scene, peer) = (Scene::new(&[]), PeerId::random());
    assert_eq!(scene.request(peer, 0, &[]), Err(Refusal::Unsupported));
    assert!((1..STREAM_BURST).all(|_| scene.request(peer, wire::PING, &[]).is_ok()));
    assert_eq!(scene.request(peer, wire::PING, &[]), Err(Refusal::TooFast));
    assert!(scene.request(PeerId::random(), wire::FIND_NODE, &[]).is_ok());
}

#[test]
fn one_circuit_is_announced_for_each_relay_and_family_and_no_kind_displaces_another() {
    let local_peer = PeerId::random();
    let relays = [PeerId::random(), PeerId::random()];
    let circuit = |carrier: &str, relay: usize| addr(&format!("{carrier}/p2p/{}/p2p-circuit", relays[relay]));
    let wanted = [
        circuit("/ip4/192.0.2.1/udp/1/quic-v1", 0),
        circuit("/ip6/2001:db8::1/tcp/1", 0),
        circuit("/ip4/192.0.2.9/tcp/1", 1),
        addr("/ip4/192.168.1.2/tcp/1"),
    ];
    let unwanted = [circuit("/ip4/192.0.2.1/tcp/1", 0), addr("/ip4/127.0.0.1/tcp/1")];
    let mut own = unwanted.to_vec();
    own.extend((0..20).map(|n| addr(&format!("/ip6/2001:db8:1::{n}/tcp/1"))));
    own.extend((0..20).map(|n| addr(&format!("/ip4/172.17.{n}.1/tcp/1"))));
    own.extend(wanted[..3].iter().map(|addr| addr.clone().with_p2p(local_peer).expect("no peer yet")));
    own.push(wanted[3].clone());
    let announced = addresses::announced(own, &Networks::new([([192, 168, 1, 2].into(), 24)], &[]));
    assert!(wanted.iter().all(|addr| announced.contains(addr)), "{announced:?}");
    assert!(
        announced.len() == limits::DHT_ADDRESSES && !unwanted.iter().any(|addr| announced.contains(addr))
    );
}
