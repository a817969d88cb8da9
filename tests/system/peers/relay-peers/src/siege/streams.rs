//! What a hostile peer does to the streams of a connection.

use std::time::Duration;

use anyhow::Result;
use libp2p::identity::Keypair;
use tokio::time::sleep;

use super::raw::{self, FIN, Link, RST, SYN, WINDOW};
use super::{Done, Site};
use crate::meshsub::{field, length};

/// Streams of one connection: a node gives 32, and opens some itself.
const STREAMS: usize = 24;

/// Frames of one byte for each stream, before the next stream has its turn.
const AT_ONCE: u32 = 512;

/// Streams that are opened and ended before the node has answered: more could end the connection.
const BURST: u32 = STREAMS as u32;

/// The first line of a negotiation.
const MULTISTREAM: &str = "/multistream/1.0.0\n";

/// Asks for the protocols, until the answers fill the window that this peer never opens again. From then on
/// the node does not read either.
const QUESTIONS: usize = 2000;

/// Streams that are negotiated and never read, or that wait for their turn, full of frames of one byte.
pub(super) async fn frames(site: &Site, done: &Done) -> Result<()> {
    let opening = [line(MULTISTREAM), line("ls\n").repeat(QUESTIONS)].concat();
    fill(site, STREAMS, &opening, done).await
}

/// One stream whose pongs are never read, likewise.
pub(super) async fn pings(site: &Site, done: &Done) -> Result<()> {
    fill(site, 1, &[line(MULTISTREAM), line("/ipfs/ping/1.0.0\n")].concat(), done).await
}

/// Keeps `most` streams open, writes `opening` to each, and then zeros for as long as the node gives credit;
/// everything in frames of one byte.
async fn fill(site: &Site, most: usize, opening: &[u8], done: &Done) -> Result<()> {
    let mut link = Link::new(site.address(), site.tcp, &Keypair::generate_ed25519()).await?;
    let mut next = 1;
    loop {
        let mut frames = Vec::new();
        {
            let mut streams = link.streams();
            while streams.open.keys().filter(|id| *id % 2 == 1).count() < most {
                frames.extend(raw::frame(WINDOW, SYN, next, 0));
                streams.open.insert(next, raw::Stream::default());
                next += 2;
            }
            for (id, stream) in &mut streams.open {
                // What the node opened is negotiated already.
                let opening = if id % 2 == 1 { opening } else { &[] };
                for _ in 0..stream.credit.min(AT_ONCE) {
                    let byte = opening.get(stream.written).copied().unwrap_or(0);
                    frames.extend(raw::data(0, *id, &[byte]));
                    stream.written += 1;
                    stream.credit -= 1;
                    done.add(1);
                }
            }
        }
        if frames.is_empty() {
            sleep(Duration::from_millis(20)).await;
        }
        link.write(&frames).await?;
    }
}

/// Opens streams and resets them.
pub(super) async fn resets(site: &Site, done: &Done) -> Result<()> {
    let stream = |id| [raw::frame(WINDOW, SYN, id, 0), raw::frame(WINDOW, RST, id, 0)].concat();
    endless(site, &Keypair::generate_ed25519(), stream, done).await
}

/// Pushes identify messages, each with other addresses and protocols.
pub(super) async fn pushes(site: &Site, done: &Done) -> Result<()> {
    let key = Keypair::generate_ed25519();
    let public = key.public().encode_protobuf();
    let stream = |id: u32| {
        let [_, a, b, c] = id.to_be_bytes();
        // /ip4/45.A.B.C/tcp/4001
        let addrs = (0..8).flat_map(|port| field(2, &[4, 45, a, b, c, 6, 15, port]));
        let protocols = (0..40).flat_map(|number| field(3, format!("/made-up/{id}/{number}").as_bytes()));
        let message: Vec<u8> = field(1, &public).into_iter().chain(addrs).chain(protocols).collect();
        let push =
            [line(MULTISTREAM), line("/ipfs/id/push/1.0.0\n"), length(message.len()), message].concat();
        raw::data(SYN | FIN, id, &push)
    };
    endless(site, &key, stream, done).await
}

/// Writes the frames of one stream after the other.
async fn endless(site: &Site, key: &Keypair, stream: impl Fn(u32) -> Vec<u8>, done: &Done) -> Result<()> {
    let mut link = Link::new(site.address(), site.tcp, key).await?;
    for first in (1..).step_by(2 * BURST as usize) {
        let frames: Vec<u8> = (0..BURST).flat_map(|number| stream(first + 2 * number)).collect();
        link.write(&frames).await?;
        link.ping().await?;
        done.add(BURST.into());
    }
    Ok(())
}

/// A line of a negotiation, behind its length.
fn line(text: &str) -> Vec<u8> {
    [length(text.len()), text.as_bytes().to_vec()].concat()
}
