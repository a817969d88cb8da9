//! Honest peers that come while a node is besieged, each from a network of its own, and what they ask of it.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use argh::FromArgs;
use futures::future::join_all;
use futures::io::{AsyncReadExt, AsyncWriteExt};
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId, StreamProtocol};
use serde_json::{Map, json};
use tokio::time::{Instant, sleep, timeout};

use crate::meshsub::{field, length};
use crate::peer::Peer;
use crate::say;

/// Come one after the other, and say how many got an answer to a ping in time.
#[derive(FromArgs)]
#[argh(subcommand, name = "newcomers")]
pub(crate) struct Newcomers {
    /// the node, with its peer ID
    #[argh(option)]
    node: Multiaddr,
    /// where the first one is; each further one is in the next IPv4 /24
    #[argh(option)]
    from: Ipv4Addr,
    /// how many
    #[argh(option)]
    count: u32,
    /// seconds in which they come
    #[argh(option)]
    seconds: f64,
}

/// Ask for each service of a node, and say which of them answer. Each line on standard input is one visit.
#[derive(FromArgs)]
#[argh(subcommand, name = "visitor")]
pub(crate) struct Visitor {
    /// the node, with its peer ID
    #[argh(option)]
    node: Multiaddr,
    /// where it is; at each further visit in the next IPv4 /24
    #[argh(option)]
    from: Ipv4Addr,
    /// a room of the node
    #[argh(option)]
    room: String,
}

const PING: StreamProtocol = StreamProtocol::new("/ipfs/ping/1.0.0");

/// Protocols that answer a request, of which a node serves only so many at once.
pub(crate) const SERVICES: [StreamProtocol; 4] = [
    StreamProtocol::new("/warren/history/1.0.0"),
    StreamProtocol::new("/warren/witness/1.0.0"),
    StreamProtocol::new("/libp2p/autonat/2/dial-request"),
    StreamProtocol::new("/libp2p/circuit/relay/0.2.0/hop"),
];

/// A newcomer or a request that takes longer was not served.
const PATIENCE: Duration = Duration::from_secs(5);

/// Between two tries of a newcomer.
const RETRY: Duration = Duration::from_millis(500);

pub(crate) async fn come(args: Newcomers) -> Result<()> {
    let node = peer_of(&args.node)?;
    let visits = (0..args.count).map(|number| {
        let (addr, from) = (args.node.clone(), place(args.from, number));
        async move {
            sleep(Duration::from_secs_f64(args.seconds * f64::from(number) / f64::from(args.count))).await;
            let begun = Instant::now();
            let served = timeout(PATIENCE, async {
                while ping(from, &addr, node).await.is_err() {
                    sleep(RETRY).await;
                }
            });
            served.await.is_ok().then(|| begun.elapsed().as_millis() as u64)
        }
    });
    let served: Vec<u64> = join_all(visits).await.into_iter().flatten().collect();
    say(json!({
        "event": "newcomers", "count": args.count, "served": served.len(), "worstMs": served.iter().max(),
    }));
    Ok(())
}

/// Connects and has a ping answered.
async fn ping(from: IpAddr, addr: &Multiaddr, node: PeerId) -> Result<()> {
    let mut peer = Peer::new(from, false)?;
    peer.connect(addr.clone(), node).await?;
    let mut stream = peer.control.open_stream(node, PING).await?;
    stream.write_all(&[7; 32]).await?;
    stream.flush().await?;
    let mut pong = [0; 32];
    stream.read_exact(&mut pong).await?;
    ensure!(pong == [7; 32], "another pong");
    Ok(())
}

pub(crate) async fn visit(args: Visitor) -> Result<()> {
    let (node, mut lines, mut number) = (peer_of(&args.node)?, crate::crowd::lines(), 0);
    while lines.next_line().await?.is_some() {
        let mut peer = Peer::new(place(args.from, number), true)?;
        number += 1;
        peer.connect(args.node.clone(), node).await?;
        let mut answers = Map::new();
        for service in &SERVICES {
            let answered = timeout(PATIENCE, ask(&mut peer, node, service, &args.room)).await;
            answers.insert(service.to_string(), matches!(answered, Ok(Ok(()))).into());
        }
        say(json!({"event": "answers", "answers": answers}));
    }
    std::process::exit(0);
}

/// Sends a valid request and waits for the first byte of the answer.
async fn ask(peer: &mut Peer, node: PeerId, service: &StreamProtocol, room: &str) -> Result<()> {
    let framed = |message: Vec<u8>| [length(message.len()), message].concat();
    let request = match service.as_ref() {
        "/warren/history/1.0.0" => {
            // The room, a nonce, and a time from which on this peer remembers messages.
            framed([field(1, room.as_bytes()), field(2, &[7; 16]), vec![0x19; 9]].concat())
        }
        "/warren/witness/1.0.0" => framed([field(1, &peer.id.to_bytes()), field(2, &[45, 0, 0, 1])].concat()),
        // DialRequest: an address that is not this peer's, and a nonce.
        "/libp2p/autonat/2/dial-request" => {
            let request =
                [field(1, &[4, 46, 0, 0, 1, 6, 15, 161]), vec![0x11, 1, 2, 3, 4, 5, 6, 7, 8]].concat();
            framed(field(1, &request))
        }
        // RESERVE
        _ => framed(vec![0x08, 0]),
    };
    let mut stream = peer.control.open_stream(node, service.clone()).await?;
    stream.write_all(&request).await?;
    stream.flush().await?;
    stream.read_exact(&mut [0]).await.context("no answer")?;
    Ok(())
}

fn place(first: Ipv4Addr, number: u32) -> IpAddr {
    Ipv4Addr::from_bits(first.to_bits() + (number << 8)).into()
}

fn peer_of(addr: &Multiaddr) -> Result<PeerId> {
    match addr.iter().last() {
        Some(Protocol::P2p(peer)) => Ok(peer),
        _ => bail!("{addr} names no peer"),
    }
}
