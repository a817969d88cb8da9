//! What hostile peers do to the services that a node has for others.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use futures::future::join_all;
use futures::io::{AsyncReadExt, AsyncWriteExt};
use libp2p::StreamProtocol;
use tokio::net::UdpSocket;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::{Done, Site};
use crate::from;
use crate::meshsub::{field, length};
use crate::peer::{Peer, TALK};
use crate::visitors::SERVICES;

const KAD: StreamProtocol = StreamProtocol::new("/warren/kad/1.0.0");

/// Silent streams of one peer.
const SILENT: usize = 8;

/// What takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(5);

/// Bytes of one write into a circuit.
const PIECE: usize = 64 * 1024;

/// How long a connection is held that asks for nothing.
const HTTP_HOLD: Duration = Duration::from_secs(1);

/// Keeps eight streams of one protocol open on which nothing is said; each task has its own protocol.
pub(super) async fn silence(number: u32, site: &Site, done: &Done) -> Result<()> {
    let protocol = &SERVICES[number as usize % SERVICES.len()];
    let mut peer = Peer::new(site.address(), false)?;
    peer.connect(site.addr.clone(), site.node).await?;
    let streams = (0..SILENT).map(|_| {
        let (mut control, node) = (peer.control.clone(), site.node);
        async move {
            while let Ok(mut stream) = control.open_stream(node, protocol.clone()).await {
                done.add(1);
                // Until the node has enough of it.
                let _ = stream.read(&mut [0]).await;
            }
        }
    });
    join_all(streams).await;
    Ok(())
}

/// Announces a new peer as provider of the key, at an address that never answers.
///
/// ```text
///   message Message { MessageType type = 1; bytes key = 2; repeated Peer providerPeers = 9; }
///   message Peer    { bytes id = 1; repeated bytes addrs = 2; }
/// ```
pub(super) async fn provide(site: &Site, done: &Done) -> Result<()> {
    // ADD_PROVIDER
    const TYPE: [u8; 2] = [0x08, 2];
    // One machine has all of them.
    let mut peer = Peer::new(site.from.into(), false)?;
    peer.connect(site.addr.clone(), site.node).await?;
    let addrs = site.targets.iter().flat_map(|target| field(2, &multiaddr(*target)));
    let provider: Vec<u8> = field(1, &peer.id.to_bytes()).into_iter().chain(addrs).collect();
    let message = [&TYPE[..], &field(2, &site.key), &field(9, &provider)].concat();
    let mut stream =
        timeout(PATIENCE, peer.control.open_stream(site.node, KAD)).await.context("no stream")??;
    stream.write_all(&[length(message.len()), message].concat()).await?;
    stream.close().await?;
    done.add(1);
    // The node reads it before the connection is closed.
    sleep(Duration::from_millis(500)).await;
    Ok(())
}

fn multiaddr(addr: SocketAddr) -> Vec<u8> {
    let mut bytes = libp2p::Multiaddr::from(addr.ip()).to_vec();
    bytes.push(6);
    bytes.extend(addr.port().to_be_bytes());
    bytes
}

/// STUN requests at a pace, each from another address: most were forged if this were the Internet.
pub(super) async fn stun(site: &Site, done: &Done) -> Result<()> {
    let mut pace = interval(Duration::from_secs(1) / site.rate);
    pace.set_missed_tick_behavior(MissedTickBehavior::Burst);
    loop {
        pace.tick().await;
        let socket = UdpSocket::bind((site.address(), 0)).await?;
        // A binding request: its type, no attributes, the magic cookie, and a number.
        let mut request = [0, 1, 0, 0, 0x21, 0x12, 0xa4, 0x42, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        fastrand::Rng::new().fill(&mut request[8..]);
        socket.send_to(&request, site.tcp).await?;
        done.add(1);
    }
}

/// Connects to a server and asks for nothing; each task has its own target.
pub(super) async fn http(number: u32, site: &Site, done: &Done) -> Result<()> {
    let target = site.targets.get(number as usize % site.targets.len().max(1)).context("no target")?;
    loop {
        let mut stream = from::connect(site.address(), *target).await?;
        done.add(1);
        // Until the node has enough of it.
        let _ = timeout(HTTP_HOLD, tokio::io::AsyncReadExt::read(&mut stream, &mut [0])).await;
    }
}

/// Two peers that the relay does not know send each other what its circuits carry, one circuit after the
/// other.
pub(super) async fn tunnel(site: &Site, done: &Done) -> Result<()> {
    let (mut source, mut target) = (Peer::new(site.address(), false)?, Peer::new(site.address(), false)?);
    let mut streams = target.control.accept(TALK)?;
    target.reserve(&site.addr).await?;
    let receive = async {
        while let Some((_, mut stream)) = streams.next().await {
            let mut bytes = vec![0; PIECE];
            while let Ok(count @ 1..) = stream.read(&mut bytes).await {
                done.add(count as u64);
            }
        }
    };
    let send = async {
        let bytes = vec![0x5a; PIECE];
        loop {
            let mut stream = source.talk(&site.addr, target.id).await?;
            while stream.write_all(&bytes).await.is_ok() {}
        }
    };
    tokio::select! {
        () = receive => Ok(()),
        ended = send => ended,
    }
}
