//! Exchanges whose connection is replaced, or breaks.

use std::{
    fs,
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    thread,
};

use futures::{AsyncWriteExt, StreamExt};
use libp2p::{
    Multiaddr, PeerId, StreamProtocol, Swarm,
    identity::Keypair,
    swarm::{self, ConnectionId, SwarmEvent, dial_opts::DialOpts},
};
use smol::{Timer, future};
use warren::transport::{self, TransportSet};
use warren_sim::in_virtual_time;

use crate::net::{Node, PATIENCE, until};

type Peer = Swarm<libp2p_stream::Behaviour>;

/// The next connection that is established (`true`) or closed.
async fn next_change(peer: &mut Peer) -> (ConnectionId, bool) {
    loop {
        match peer.select_next_some().await {
            SwarmEvent::ConnectionEstablished { connection_id, .. } => return (connection_id, true),
            SwarmEvent::ConnectionClosed { connection_id, .. } => return (connection_id, false),
            _ => {}
        }
    }
}

async fn connect(peer: &mut Peer, node: &Node) -> ConnectionId {
    let dial = DialOpts::from(node.addr.parse::<Multiaddr>().expect("an address"));
    let id = dial.connection_id();
    peer.dial(dial).expect("dials");
    assert_eq!(next_change(peer).await, (id, true));
    id
}

#[test]
fn a_replaced_connection_is_closed_only_after_its_exchange() {
    in_virtual_time(|| {
        let (mut node, key) = (Node::start("ada", &[]), Keypair::generate_ed25519());
        let (ada, local): (PeerId, _) = (node.peer.parse().expect("an ID"), key.public().to_peer_id());
        assert!(ada > local, "the end with the greater ID closes connections");
        let config = swarm::Config::with_executor(|task| smol::spawn(task).detach());
        let transport = transport::build(&key, TransportSet::Tcp).expect("a transport").transport;
        let peer = &mut Peer::new(
            transport,
            Default::default(),
            local,
            config.with_idle_connection_timeout(2 * PATIENCE),
        );
        let scene = async {
            let (busy, mut control) = (connect(peer, &node).await, peer.behaviour().new_control());
            let open = control.open_stream(ada, StreamProtocol::new("/warren/history/1.0.0"));
            let mut stream = open.await.expect("a stream");
            let idle = connect(peer, &node).await;
            connect(peer, &node).await;
            assert_eq!(next_change(peer).await, (idle, false));
            let left = until("the end of the idle connection", || {
                Some(node.done("peers", &[]).list("peers")[0].texts("addrs").len()).filter(|count| *count < 3)
            });
            assert_eq!(left, 2);
            stream.write_all(&[0]).await.expect("the node still waits for the request");
            drop(stream);
            assert_eq!(next_change(peer).await, (busy, false));
        };
        smol::block_on(future::or(scene, async {
            Timer::after(PATIENCE).await;
            panic!("a connection was not closed");
        }));
    });
}

/// An address of a node. The first connection to it breaks as soon as the node has stored a contact.
fn breaking_address(node: &Node) -> String {
    let port: u16 = node.addr.split('/').nth(4).and_then(|port| port.parse().ok()).expect("a TCP port");
    let listener = TcpListener::bind("127.0.0.1:0").expect("binds");
    let addr =
        format!("/ip4/127.0.0.1/tcp/{}/p2p/{}", listener.local_addr().expect("bound").port(), node.peer);
    let contacts = node.dir.path("state/warren/contacts");
    thread::spawn(move || -> io::Result<()> {
        for (count, guest) in listener.incoming().enumerate() {
            let (mut guest, mut host) = (guest?, TcpStream::connect(("127.0.0.1", port))?);
            let (mut from, mut to, mut buffer) = (guest.try_clone()?, host.try_clone()?, [0; 4096]);
            thread::spawn(move || io::copy(&mut from, &mut to));
            while let length @ 1.. = host.read(&mut buffer)?
                && (count > 0 || !fs::exists(&contacts)?)
            {
                guest.write_all(&buffer[..length])?;
            }
            guest.shutdown(Shutdown::Both).and(host.shutdown(Shutdown::Both))?;
        }
        Ok(())
    });
    addr
}

#[test]
fn both_ends_are_paired_although_the_connection_breaks_after_the_host_has_stored_the_contact() {
    let mut pi = Node::called("pi", &["--no-discovery"]);
    let mut ada = Node::called("ada", &["--no-discovery", "--bootstrap", &breaking_address(&pi)]);
    let opened = pi.done("pair", &[("allow", "22"), ("room", "family")]);
    ada.done("pair", &[("code", opened.text("code"))]);
    ada.event_of("peer_disconnected", &pi.peer);
    let [here, there] = [&mut pi, &mut ada].map(|node| {
        let paired = node.event("paired");
        assert!(paired.text("room") == "family" && !paired.has("incomplete"), "{paired:?}");
        let contacts = fs::read_to_string(node.dir.path("state/warren/contacts")).expect("a file");
        let contact = contacts.lines().find(|line| line.starts_with("contact ")).expect("a contact");
        contact.split(' ').nth(3).expect("its secret").to_owned()
    });
    assert_eq!(here, there);
}
