//! `/warren/throttled/1.0.0`: a relay notifies both ends of a circuit that it is throttling the circuit.
//!
//! Circuit relay v2 has no such message, and an end cannot tell a throttled circuit from a slow link. The
//! relay repeats the notice every [`limits::THROTTLE_NOTICE_INTERVAL`] while it holds data back, so an end
//! knows that the throttling is over when the notices stop.
//!
//! ```text
//!   relay                                     end of a circuit
//!     1: which quota is used up,
//!     2: the peer at the other end ──▶
//! ```
//! The message is a protobuf, prefixed with its length as a varint. There is no response.

use std::io;

use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::{PeerId, StreamProtocol};
use warren_base::{logs, timeout::io_timeout};

use super::limits;
use crate::protocols::{Protocol, StreamEvent, Streams, frame};

const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/throttled/1.0.0");

/// The hourly quota that a circuit has used up. Each has another remedy. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaKind {
    /// The configurable quota of a public relay.
    Public = 0,
    /// The fixed quota of an ordinary node that relays for its members.
    Members = 1,
    /// The quota for peers that have an invitation, and are not members yet.
    Invited = 2,
}

/// The relay server's report that it is throttling a circuit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThrottledCircuit {
    /// The source and the target.
    pub ends: [PeerId; 2],
    pub quota: QuotaKind,
}

/// A relay's notice that it is throttling a circuit of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThrottleNotice {
    pub relay: PeerId,
    /// The other end of the circuit. Without it, the notice applies to all circuits through the relay.
    pub peer: Option<PeerId>,
    pub quota: QuotaKind,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Notice {
    #[prost(uint32, tag = "1")]
    quota: u32,
    #[prost(bytes = "vec", tag = "2")]
    peer: Vec<u8>,
}

/// Sends and receives the notices.
pub struct ThrottleNotices(Protocol<Option<ThrottleNotice>>);

impl ThrottleNotices {
    pub fn new(streams: &Streams) -> Self {
        ThrottleNotices(Protocol::new(streams, PROTOCOL, limits::THROTTLE_NOTICES_AT_ONCE, true))
    }

    /// Waits for the next notice. Any peer can send one, so the caller has to check that the sender relays a
    /// connection of this node.
    pub async fn next(&mut self) -> ThrottleNotice {
        loop {
            match self.0.next().await {
                StreamEvent::Inbound(caller, stream) => {
                    let task = async move {
                        let (quota, peer) = io_timeout(limits::CIRCUIT_TIMEOUT, read(stream)).await.ok()?;
                        Some(ThrottleNotice { relay: caller.peer, peer, quota })
                    };
                    self.0.serve(caller, task, None);
                }
                StreamEvent::Done(Some(notice)) => return notice,
                StreamEvent::Done(None) => {}
            }
        }
    }

    /// Notifies both ends of a circuit. If too many notices are under way, an end has to wait for the next
    /// report about its circuit.
    pub fn send(&mut self, circuit: ThrottledCircuit) {
        let [source, target] = circuit.ends;
        for (peer, other_end) in [(source, target), (target, source)] {
            if !self.0.has_room() {
                return;
            }
            let stream = self.0.open(peer);
            self.0.spawn(async move {
                let send = async { write(stream.await?, circuit.quota, other_end).await };
                if let Err(e) = io_timeout(limits::CIRCUIT_TIMEOUT, send).await {
                    logs::debug!("{peer} was not notified that its circuit is throttled: {e}");
                }
                None
            });
        }
    }
}

async fn write(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    quota: QuotaKind,
    other_end: PeerId,
) -> io::Result<()> {
    frame::write(&mut stream, &Notice { quota: quota as u32, peer: other_end.to_bytes() }).await?;
    stream.close().await?;
    // A reset could overtake the notice, so wait until the peer has dropped the stream.
    let _ = stream.read(&mut [0]).await;
    Ok(())
}

/// Reads a notice. A quota that only a later version knows counts as that of a public relay.
async fn read(mut stream: impl AsyncRead + Unpin) -> io::Result<(QuotaKind, Option<PeerId>)> {
    let notice: Notice = frame::read(&mut stream, limits::THROTTLE_NOTICE_BYTES).await?;
    let quota = match notice.quota {
        1 => QuotaKind::Members,
        2 => QuotaKind::Invited,
        _ => QuotaKind::Public,
    };
    Ok((quota, PeerId::from_bytes(&notice.peer).ok()))
}

#[cfg(test)]
mod tests {
    use futures::{future, io::Cursor};
    use proptest::prelude::*;

    use super::*;
    use crate::tests::{duplex, peer};

    #[test]
    fn each_kind_of_quota_arrives() {
        for quota in [QuotaKind::Public, QuotaKind::Members, QuotaKind::Invited] {
            let (relay, end) = duplex();
            let (sent, received) = smol::block_on(future::join(write(relay, quota, peer(1)), read(end)));
            sent.expect("a sent notice");
            assert_eq!(received.expect("a notice"), (quota, Some(peer(1))));
        }
    }

    #[test]
    fn unknown_quotas_and_fields_are_accepted() {
        let read_bytes = |wire: &[u8]| smol::block_on(read(Cursor::new(wire))).ok();
        assert_eq!(read_bytes(&[2, 0x08, 9]), Some((QuotaKind::Public, None)));
        assert_eq!(read_bytes(&[4, 0x08, 1, 0x18, 5]), Some((QuotaKind::Members, None)));
        assert_eq!(read_bytes(&[]), None);
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_notice_or_an_error(bytes: Vec<u8>) {
            let _ = smol::block_on(read(Cursor::new(bytes)));
        }
    }
}
