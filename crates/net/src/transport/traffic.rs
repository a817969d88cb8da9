//! Counts the bytes that streams carry, for each connected peer and in all. Headers, handshakes and datagrams are left out.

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

/// Bytes in, and bytes out.
pub type Bytes = [u64; 2];

/// Of a peer: over direct connections, and over relayed ones, whose bytes also count as those of the relay.
type Meter = Arc<Mutex<[Bytes; 2]>>;

/// The meters of the peers, and the direct bytes of those that are gone. Only a build with the page counts.
#[derive(Clone, Default)]
pub struct Traffic(Arc<Mutex<Meters>>);

type Meters = (Vec<(PeerId, Meter)>, Bytes);

/// A connection, or one of its streams.
struct Counted<T> {
    inner: T,
    meter: Meter,
    is_relayed: bool,
}

impl Traffic {
    pub(super) fn count(&self, peer: PeerId, inner: StreamMuxerBox, is_relayed: bool) -> StreamMuxerBox {
        StreamMuxerBox::new(Counted { inner, meter: self.meter(peer), is_relayed })
    }

    /// Of a peer since it is connected, or else of all since the start.
    pub fn of(&self, wanted: Option<&PeerId>) -> Bytes {
        let (meters, gone) = &*self.0.lock();
        let mut sum = if wanted.is_some() { [0; 2] } else { *gone };
        for (_, meter) in meters.iter().filter(|(peer, _)| wanted.is_none_or(|wanted| wanted == peer)) {
            meter
                .lock()
                .iter()
                .take(1 + usize::from(wanted.is_some()))
                .for_each(|bytes| add(&mut sum, bytes));
        }
        sum
    }

    fn meter(&self, peer: PeerId) -> Meter {
        let (meters, gone) = &mut *self.0.lock();
        for (_, meter) in meters.extract_if(.., |(_, meter)| Arc::strong_count(meter) == 1) {
            add(gone, &meter.lock()[0]);
        }
        let known = meters.iter().find(|(other, _)| *other == peer).map(|(_, meter)| meter.clone());
        known.unwrap_or_else(|| {
            let meter = Meter::default();
            meters.push((peer, meter.clone()));
            meter
        })
    }
}

impl<T> Counted<T> {
    fn stream(&self, inner: SubstreamBox) -> Counted<SubstreamBox> {
        Counted { inner, meter: self.meter.clone(), is_relayed: self.is_relayed }
    }

    fn note(&self, way: usize, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(count)) = result {
            self.meter.lock()[usize::from(self.is_relayed)][way] += count as u64;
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
        self.note(0, result)
    }
}

impl AsyncWrite for Counted<SubstreamBox> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.note(1, result)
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
