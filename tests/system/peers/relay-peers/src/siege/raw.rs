//! A connection whose yamux frames are written by hand, so that a hostile peer can write what no library
//! would.
//!
//! ```text
//!   frame: version (1 byte, 0), kind (1), flags (2), stream (4), length or credit (4), data
//! ```
//! Streams that the node opens get their own bytes back: that is how a peer accepts a protocol, and answers a
//! ping.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, bail};
use futures::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use libp2p::core::upgrade::OutboundConnectionUpgrade;
use libp2p::identity::Keypair;
use libp2p::noise;
use libp2p::tcp::tokio::TcpStream;
use multistream_select::{Negotiated, Version, dialer_select_proto};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::JoinHandle;

use crate::from;

type Secured = Negotiated<noise::Output<Negotiated<TcpStream>>>;

/// Kinds of frames.
pub(super) const DATA: u8 = 0;
pub(super) const WINDOW: u8 = 1;
const PING: u8 = 2;
const GO_AWAY: u8 = 3;

/// Flags of frames.
pub(super) const SYN: u16 = 1;
pub(super) const ACK: u16 = 2;
pub(super) const FIN: u16 = 4;
pub(super) const RST: u16 = 8;

/// Bytes that may be written to a new stream.
const CREDIT: u32 = 256 * 1024;

/// The connection. It is closed when this is dropped.
pub(super) struct Link {
    writer: WriteHalf<Secured>,
    streams: Arc<Mutex<Streams>>,
    /// Answers to [`Link::ping`].
    pongs: Receiver<()>,
    reader: JoinHandle<()>,
}

#[derive(Default)]
pub(super) struct Streams {
    pub(super) open: BTreeMap<u32, Stream>,
    /// Frames that answer the node.
    answers: Vec<u8>,
}

#[derive(Clone, Copy)]
pub(super) struct Stream {
    /// Bytes that may still be written.
    pub(super) credit: u32,
    /// Bytes that were written.
    pub(super) written: usize,
}

impl Default for Stream {
    fn default() -> Self {
        Stream { credit: CREDIT, written: 0 }
    }
}

impl Link {
    pub(super) async fn new(from: IpAddr, to: SocketAddr, key: &Keypair) -> Result<Self> {
        let (reader, writer) = secure(from, to, key).await?.split();
        let streams = Arc::new(Mutex::new(Streams::default()));
        let (ponged, pongs) = channel(1);
        let read = read(reader, Arc::clone(&streams), ponged);
        // The next write notices the end.
        let reader = tokio::spawn(async move { drop(read.await) });
        Ok(Link { writer, streams, pongs, reader })
    }

    pub(super) fn streams(&self) -> MutexGuard<'_, Streams> {
        lock(&self.streams)
    }

    /// Writes frames, and before them what the node waits for.
    pub(super) async fn write(&mut self, frames: &[u8]) -> Result<()> {
        let answers = std::mem::take(&mut self.streams().answers);
        self.writer.write_all(&answers).await?;
        self.writer.write_all(frames).await?;
        Ok(self.writer.flush().await?)
    }

    /// Waits until the node has read all frames before this.
    pub(super) async fn ping(&mut self) -> Result<()> {
        self.write(&frame(PING, SYN, 0, 0)).await?;
        self.pongs.recv().await.context("the node has closed the connection")
    }

    /// Keeps the connection for as long as the node does.
    pub(super) async fn hold(mut self) -> Result<()> {
        while !self.reader.is_finished() {
            self.write(&[]).await?;
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        Ok(())
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// TCP, Noise, and the agreement on yamux.
pub(super) async fn secure(from: IpAddr, to: SocketAddr, key: &Keypair) -> Result<Secured> {
    let stream = TcpStream(from::connect(from, to).await?);
    let (name, stream) = dialer_select_proto(stream, ["/noise"], Version::V1).await?;
    let (_, stream) = noise::Config::new(key)?.upgrade_outbound(stream, name).await?;
    Ok(dialer_select_proto(stream, ["/yamux/1.0.0"], Version::V1).await?.1)
}

pub(super) fn frame(kind: u8, flags: u16, stream: u32, length: u32) -> [u8; 12] {
    let mut frame = [0; 12];
    frame[1] = kind;
    frame[2..4].copy_from_slice(&flags.to_be_bytes());
    frame[4..8].copy_from_slice(&stream.to_be_bytes());
    frame[8..].copy_from_slice(&length.to_be_bytes());
    frame
}

/// A frame of data.
pub(super) fn data(flags: u16, stream: u32, bytes: &[u8]) -> Vec<u8> {
    [&frame(DATA, flags, stream, bytes.len() as u32), bytes].concat()
}

fn lock(streams: &Mutex<Streams>) -> MutexGuard<'_, Streams> {
    streams.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn read(mut reader: ReadHalf<Secured>, streams: Arc<Mutex<Streams>>, pongs: Sender<()>) -> Result<()> {
    loop {
        let mut head = [0; 12];
        reader.read_exact(&mut head).await?;
        let [_, kind, flags, more_flags, a, b, c, d, rest @ ..] = head;
        let (flags, id, length) = (
            u16::from_be_bytes([flags, more_flags]),
            u32::from_be_bytes([a, b, c, d]),
            u32::from_be_bytes(rest),
        );
        let mut body = vec![0; if kind == DATA { length as usize } else { 0 }];
        reader.read_exact(&mut body).await?;
        let mut streams = lock(&streams);
        let is_theirs = id.is_multiple_of(2);
        match kind {
            PING if flags & SYN != 0 => streams.answers.extend(frame(PING, ACK, 0, length)),
            // Only one is waited for.
            PING => drop(pongs.try_send(())),
            GO_AWAY => bail!("the node has enough"),
            _ => {
                if flags & SYN != 0 {
                    streams.open.insert(id, Stream::default());
                    streams.answers.extend(frame(WINDOW, ACK, id, 0));
                }
                if let Some(stream) = streams.open.get_mut(&id) {
                    stream.credit += if kind == WINDOW { length } else { 0 };
                    if is_theirs && !body.is_empty() && stream.credit as usize > body.len() {
                        stream.credit -= body.len() as u32;
                        streams.answers.extend(data(0, id, &body));
                    }
                }
                if flags & (RST | FIN) != 0 {
                    streams.open.remove(&id);
                }
            }
        }
    }
}
