//! Counts the bytes that streams carry, for each connected peer and in total.
//!
//! The transport wraps the multiplexer of each connection to do so. Headers, handshakes and datagrams are not
//! counted; [`meter`](super::meter) estimates the bytes on the wire.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{AsyncRead, AsyncWrite};
use libp2p::{
    PeerId,
    core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, StreamMuxerExt, SubstreamBox},
};
use warren_base::mutex::Mutex;

/// The bytes received and the bytes sent.
pub type Bytes = [u64; 2];

/// The index of the received bytes in [`Bytes`].
const RECEIVED: usize = 0;

/// The index of the sent bytes in [`Bytes`].
const SENT: usize = 1;

/// The counters of one peer, which its connections and streams share.
type Meter = Arc<Mutex<PeerBytes>>;

#[derive(Default)]
struct PeerBytes {
    direct: Bytes,
    /// The bytes on relayed connections. They are also counted as direct bytes of the relay.
    relayed: Bytes,
}

/// A shared handle to the counters of all peers. Only builds with the feature `web` count anything.
#[derive(Clone, Default)]
pub struct Traffic(Arc<Mutex<Meters>>);

#[derive(Default)]
struct Meters {
    peers: Vec<(PeerId, Meter)>,
    /// The direct bytes of the peers whose counters were removed.
    removed_bytes: Bytes,
}

/// A connection or one of its streams, whose bytes are added to a [`Meter`].
struct Counted<T> {
    inner: T,
    meter: Meter,
    is_relayed: bool,
}

impl Traffic {
    /// Wraps a connection so that the bytes of its streams are counted.
    pub(super) fn count(&self, peer: PeerId, inner: StreamMuxerBox, is_relayed: bool) -> StreamMuxerBox {
        StreamMuxerBox::new(Counted { inner, meter: self.meter(peer), is_relayed })
    }

    /// Returns the bytes exchanged with the peer `wanted` since it connected. With `None`, returns the total
    /// since the start, in which relayed bytes count only once.
    pub fn of(&self, wanted: Option<&PeerId>) -> Bytes {
        let Meters { peers, removed_bytes } = &*self.0.lock();
        let mut sum = if wanted.is_some() { [0; 2] } else { *removed_bytes };
        for (_, meter) in peers.iter().filter(|(peer, _)| wanted.is_none_or(|wanted| wanted == peer)) {
            let PeerBytes { direct, relayed } = &*meter.lock();
            add(&mut sum, direct);
            if wanted.is_some() {
                add(&mut sum, relayed);
            }
        }
        sum
    }

    /// Returns the counters of `peer`, and creates them if needed. Also removes the counters that no
    /// connection or stream uses any more.
    fn meter(&self, peer: PeerId) -> Meter {
        let Meters { peers, removed_bytes } = &mut *self.0.lock();
        for (_, meter) in peers.extract_if(.., |(_, meter)| Arc::strong_count(meter) == 1) {
            add(removed_bytes, &meter.lock().direct);
        }
        if let Some((_, meter)) = peers.iter().find(|(other, _)| *other == peer) {
            return meter.clone();
        }
        let meter = Meter::default();
        peers.push((peer, meter.clone()));
        meter
    }
}

impl<T> Counted<T> {
    fn stream(&self, inner: SubstreamBox) -> Counted<SubstreamBox> {
        Counted { inner, meter: self.meter.clone(), is_relayed: self.is_relayed }
    }

    /// Counts the bytes of a read or a write, and passes the result on.
    fn record(&self, direction: usize, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(count)) = result {
            let mut meter = self.meter.lock();
            let bytes = if self.is_relayed { &mut meter.relayed } else { &mut meter.direct };
            bytes[direction] += count as u64;
        }
        result
    }
}

impl StreamMuxer for Counted<StreamMuxerBox> {
    type Substream = Counted<SubstreamBox>;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Self::Substream>> {
        self.inner.poll_inbound_unpin(cx).map_ok(|stream| self.stream(stream))
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Self::Substream>> {
        self.inner.poll_outbound_unpin(cx).map_ok(|stream| self.stream(stream))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_close_unpin(cx)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        self.inner.poll_unpin(cx)
    }
}

impl AsyncRead for Counted<SubstreamBox> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_read(cx, buf);
        self.record(RECEIVED, result)
    }
}

impl AsyncWrite for Counted<SubstreamBox> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.record(SENT, result)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

fn add(sum: &mut Bytes, bytes: &Bytes) {
    *sum = [sum[0] + bytes[0], sum[1] + bytes[1]];
}
