//! Measures the throughput of a path by sending many pings at once, which every libp2p peer echoes.
//!
//! Such a measurement is a probe. This is the I/O behind the decisions in `trial.rs`.

use std::{
    future::poll_fn,
    io,
    pin::pin,
    task::{Poll, ready},
    time::{Duration, Instant},
};

use futures::{AsyncRead, AsyncWrite, FutureExt, future::BoxFuture};
use libp2p::{
    Multiaddr, PeerId, Transport,
    core::{
        Endpoint,
        transport::{DialOpts, PortUse},
        upgrade::Version,
    },
    identity::Keypair,
    swarm::ConnectionId,
};
use multistream_select::dialer_select_proto;
use smol::future;
use warren_base::{logs, timeout::timeout};
use warren_net::internal::{
    connections::upkeep::PING,
    nat::autonat::exchange::DrivenConnection,
    protocols::Streams,
    transport::{self, Authenticated, Outbound, TransportSet, Unsecured, limits::SLOW_RATE},
};

use super::{limits, trial::Measure};

/// Number of bytes that a probe sends and gets back. That is more than the burst of a throttle, and takes
/// four round trips on a new connection.
const PROBE_BYTES: usize = 48 * 1024;

/// Number of bytes that a probe sends at first. That doubles with each round trip, so a slow link is not
/// filled for long. Three rounds send 1 + 2 + 4 sevenths of `PROBE_BYTES`.
const PROBE_FIRST_BYTES: usize = PROBE_BYTES / 7;

const _: () = assert!(PROBE_BYTES as u64 / limits::PROBE_DURATION.as_secs() < SLOW_RATE as u64);

/// A measurement is discarded if this node is stalled for this long, since that could make a good path seem
/// slow.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);

/// Timeout for the handshake of a probe. Both transports send their first packet three times within this.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(4);

/// Number of bytes in the last probe of a connection that has returned nothing so far. That probe only tests
/// whether a full-size packet passes.
const LAST_PROBE_BYTES: usize = 2048;

/// The measurements of one trial.
pub(super) struct Probes {
    pub(super) streams: Streams,
    /// The peer and the connection on trial, unless that is closed already.
    pub(super) suspect: (PeerId, Option<ConnectionId>),
    pub(super) witness: Option<Witness>,
    pub(super) outbound: Outbound,
}

/// A host that this node can dial by both transports, to compare them.
pub(super) struct Witness {
    pub(super) quic: Multiaddr,
    pub(super) tcp: Multiaddr,
    /// Whether QUIC has reached the host before, so that a failed handshake counts against QUIC.
    pub(super) has_quic: bool,
}

impl Measure for Probes {
    async fn suspect_rate(&mut self, duration: Duration) -> u32 {
        let (peer, Some(connection)) = self.suspect else { return 0 };
        let stream = self.streams.open_on(peer, connection, PING);
        let rate = rate(stream.map(|stream| stream.map(Unsecured::new)).boxed(), duration).await;
        logs::debug!("{peer} returns {rate} bytes a second");
        rate
    }

    async fn witness_rates(&mut self) -> Option<(u32, u32)> {
        let Witness { quic, tcp, has_quic } = self.witness.take()?;
        // Use a new key, or the witness would take these connections for replacements of the existing one.
        let (mut transport, driver) =
            transport::beside_node(&Keypair::generate_ed25519(), TransportSet::All, &self.outbound).ok()?;
        self.streams.spawn(driver);
        let both = future::zip(
            measure_new_connection(&mut transport, quic),
            measure_new_connection(&mut transport, tcp),
        );
        let (quic, tcp) = unless_stalled(both).await?;
        // A failed QUIC connection counts as the rate 0 if QUIC has worked before. After any other failure,
        // there is nothing to compare.
        let quic = quic.or(has_quic.then_some(0))?;
        let tcp = tcp?;
        logs::debug!("the witness returns {quic} bytes a second by QUIC, and {tcp} by TCP");
        Some((quic, tcp))
    }
}

/// Runs a measurement, but returns `None` if this node was stalled meanwhile. A stall would count against
/// whichever transport had not finished.
async fn unless_stalled<T>(measuring: impl Future<Output = T>) -> Option<T> {
    let mut measuring = pin!(measuring);
    loop {
        // A short timeout that fires much too late shows that this task has not been running.
        let began = Instant::now();
        match timeout(STALL_THRESHOLD / 4, &mut measuring).await {
            _ if began.elapsed() > STALL_THRESHOLD => return None,
            None => {}
            done => return done,
        }
    }
}

/// Dials a new connection and measures its rate. Returns `None` if the connection fails.
fn measure_new_connection(transport: &mut Authenticated, addr: Multiaddr) -> BoxFuture<'static, Option<u32>> {
    let dial = transport.dial(addr, DialOpts { role: Endpoint::Dialer, port_use: PortUse::New });
    Box::pin(async move {
        let (_, muxer) = timeout(HANDSHAKE_TIMEOUT, dial.ok()?).await?.ok()?;
        let mut connection = DrivenConnection(muxer);
        // A new connection permits a stream at once.
        let stream = poll_fn(|cx| connection.poll_open(cx)).now_or_never()?.ok()?;
        let stream = dialer_select_proto(stream, std::iter::once(PING), Version::V1)
            .map(|agreed| Ok(Unsecured::new(agreed.map_err(io::Error::other)?.1)));
        future::or(rate(stream.boxed(), limits::PROBE_DURATION).map(Some), connection.map(|()| None)).await
    })
}

/// Returns the bytes per second that are echoed within `duration`. A peer that does not support pings gets
/// `u32::MAX`, so that it never counts as slow.
async fn rate(stream: BoxFuture<'static, io::Result<Unsecured>>, duration: Duration) -> u32 {
    let began = Instant::now();
    let mut sent_bytes = 0;
    let mut echoed_bytes = 0;
    let total_bytes = if duration == limits::LAST_PROBE_DURATION { LAST_PROBE_BYTES } else { PROBE_BYTES };
    let exchange = async {
        let mut stream = pin!(stream.await?);
        let mut bytes = [0; 1024];
        poll_fn(|cx| {
            while echoed_bytes < total_bytes {
                // Each echoed byte allows two more to be sent, which doubles the amount with each round trip.
                let send_limit = total_bytes.min(PROBE_FIRST_BYTES + 2 * echoed_bytes);
                while sent_bytes < send_limit
                    && let Poll::Ready(count @ 1..) =
                        stream.as_mut().poll_write(cx, &bytes[..bytes.len().min(send_limit - sent_bytes)])?
                {
                    sent_bytes += count;
                }
                // Reading must go on while the flush is pending.
                let _ = stream.as_mut().poll_flush(cx)?;
                match ready!(stream.as_mut().poll_read(cx, &mut bytes))? {
                    0 => break,
                    count => echoed_bytes += count,
                }
            }
            io::Result::Ok(()).into()
        })
        .await
    };
    match timeout(duration, exchange).await {
        Some(Err(e)) if e.kind() == io::ErrorKind::Unsupported => u32::MAX,
        _ => echoed_bytes as u32 * 1000 / (began.elapsed().as_millis() as u32).max(1),
    }
}
