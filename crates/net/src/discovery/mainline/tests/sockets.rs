//! The driver on a socket of QUIC, with one node on the loopback interface.

use std::{
    net::UdpSocket,
    time::{Duration, Instant},
};

use async_io::Async;
use libp2p::{Transport as _, core::transport::ListenerId};
use smol::future::or;
use warren_base::timeout::timeout;

use super::{super::Mainline, Dht, Event, Kind, Outcome, Urgency, Value, signer, slot, value};
use crate::transport::{self, TransportSet};

#[test]
fn a_value_goes_through_the_socket_of_quic_and_back() {
    let socket = Async::<UdpSocket>::bind(([127, 0, 0, 1], 0)).expect("a socket");
    let host = socket.get_ref().local_addr().expect("an address").to_string().parse().expect("a host");
    let mut node = Dht::new(1, 1, false).nodes.remove(0);
    node.kind = Kind::Full;
    let serve = async {
        let mut bytes = [0; 1500];
        loop {
            let (len, from) = socket.recv_from(&mut bytes).await.expect("a query");
            let answer = node.answer(Value(&bytes[..len]), from).expect("an answer");
            socket.send_to(&answer, from).await.expect("sent");
        }
    };
    let mut built = transport::build(&signer(), TransportSet::Quic).expect("a transport");
    let listen = "/ip4/127.0.0.1/udp/0/quic-v1".parse().expect("an address");
    built.transport.listen_on(ListenerId::next(), listen).expect("listening");
    let mut mainline = Mainline::new(built.side.as_ref(), &[host], None, &Default::default());
    let client = async {
        mainline.put(&signer(), &[1], value(9), Urgency::Now, Instant::now());
        assert_eq!(
            mainline.next().await,
            Event::Done(Outcome { key: slot(1).key, nodes: 1, has_reached_slot: true })
        );
        mainline.stop();
        mainline.get(&slot(1), Urgency::Now, Instant::now());
        assert_eq!(mainline.next().await, Event::Value(slot(1), value(9)));
    };
    smol::block_on(timeout(Duration::from_secs(60), or(client, or(serve, built.driver)))).expect("in time");
}
