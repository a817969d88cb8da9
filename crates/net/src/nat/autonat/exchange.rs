//! Sends and receives the messages of AutoNAT v2, for both client and server. The callers apply timeouts.
//!
//! A client asks a server to dial one of the client's addresses. The server proves that this *dial-back*
//! arrived by returning the client's nonce over the new connection. Before it dials an IP address other than
//! the client's, the server demands *dial data*: padding that makes it expensive to aim dials at others. The
//! parent module shows the sequence.

use std::{
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    pin::Pin,
    task::{Context, Poll},
};

use futures::{
    AsyncRead, AsyncWrite, AsyncWriteExt,
    future::{Either, poll_fn, select},
};
use libp2p::{
    Multiaddr, PeerId,
    core::{
        StreamMuxer,
        muxing::{StreamMuxerBox, StreamMuxerExt, SubstreamBox},
        upgrade::Version,
    },
};
use multistream_select::{Negotiated, dialer_select_proto};
use warren_base::{logs, timeout::timeout};

use super::{
    DIAL_BACK,
    client::TestOutcome,
    limits,
    server::{DialPolicy, DialTarget},
    v1::DialBackError,
    wire::{
        DialBack, DialBackResponse, DialDataRequest, DialDataResponse, DialRequest, DialResponse, Message,
        Part, dial_status, invalid, read, status,
    },
};
use crate::protocols::frame::write;

/// Requests a dial of `addr`, and sends up to `allowance` bytes if the server requires data. Returns the outcome, and
/// how many bytes were sent.
pub async fn request_dial(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    addr: &Multiaddr,
    nonce: u64,
    allowance: u32,
) -> (TestOutcome, u32) {
    let mut sent = 0;
    let outcome = exchange(stream, addr, nonce, allowance, &mut sent).await.unwrap_or_else(|e| {
        logs::debug!("the test of {addr} failed: {e}");
        TestOutcome::Failed
    });
    (outcome, sent)
}

/// Does the work of `request_dial`. `sent` is set to the amount of dial data, even if a later step fails.
async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    addr: &Multiaddr,
    nonce: u64,
    allowance: u32,
    sent: &mut u32,
) -> io::Result<TestOutcome> {
    let request = DialRequest { addrs: vec![addr.to_vec()], nonce };
    write(&mut stream, &Message { part: Some(Part::Request(request)) }).await?;
    // The request has one address, so the only index is 0. The server may require data once.
    let response = match read::<Message>(&mut stream).await?.part {
        Some(Part::DataRequest(DialDataRequest { index: 0, bytes })) if *sent == 0 => {
            let bytes = match u32::try_from(bytes) {
                Ok(bytes) if bytes <= limits::AUTONAT_DATA_MOST => bytes,
                _ => return Err(invalid("a request for more data than the specification allows")),
            };
            if bytes > allowance {
                // Dropping the stream resets it, which declines the request for data.
                return Ok(TestOutcome::Declined);
            }
            *sent = bytes;
            send_data(&mut stream, bytes).await?;
            read::<Message>(&mut stream).await?.part
        }
        other => other,
    };
    // Close the stream, since dropping it would reset it. No more messages follow, so an error does not
    // matter.
    let _ = stream.close().await;
    let Some(Part::Response(DialResponse { status, index, dial_status })) = response else {
        return Err(invalid("a message that is not a response"));
    };
    match (status, index, dial_status) {
        (status::OK, 0, dial_status::OK) => Ok(TestOutcome::Reached),
        (status::OK, 0, dial_status::NO_CONNECTION) => Ok(TestOutcome::Unreached),
        // The server connected, but could not return the nonce: another host may have the address.
        (status::OK, 0, dial_status::NO_DIAL_BACK) | (status::REFUSED, ..) => Ok(TestOutcome::Declined),
        (status::REJECTED, ..) => Ok(TestOutcome::Busy),
        _ => Err(invalid("a response with an invalid status")),
    }
}

/// Sends `bytes` zeros as dial data, in several messages.
async fn send_data(stream: &mut (impl AsyncWrite + Unpin), bytes: u32) -> io::Result<()> {
    let mut left = bytes as usize;
    while left > 0 {
        let data = vec![0; left.min(limits::AUTONAT_DATA_PIECE)];
        left -= data.len();
        write(stream, &Message { part: Some(Part::Data(DialDataResponse { data })) }).await?;
    }
    Ok(())
}

/// Reads the nonce that a server returns.
pub async fn read_nonce(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<u64> {
    Ok(read::<DialBack>(stream).await?.nonce)
}

/// Confirms the nonce to the server. Status 0 means OK.
pub async fn confirm_nonce(mut stream: impl AsyncWrite + Unpin) -> io::Result<()> {
    write(&mut stream, &DialBackResponse { status: 0 }).await?;
    stream.close().await
}

/// The server's side of a request whose client waits for the result.
pub struct PendingRequest<S> {
    stream: S,
    target: DialTarget,
    nonce: u64,
}

impl<S: AsyncRead + AsyncWrite + Unpin> PendingRequest<S> {
    /// Reads a request, and demands `data_size` bytes of dial data if the address is not the client's own.
    /// Returns `None`, after sending a refusal, if no address may be dialled.
    ///
    /// # Errors
    /// If the client closes the stream or violates the protocol.
    pub async fn receive(stream: S, policy: &DialPolicy, data_size: u32) -> io::Result<Option<Self>> {
        Self::receive_by(stream, policy, data_size, has_route).await
    }

    /// Like [`Self::receive`], with a replaceable route check for tests.
    async fn receive_by(
        mut stream: S,
        policy: &DialPolicy,
        data_size: u32,
        has_route: impl Fn(IpAddr) -> bool,
    ) -> io::Result<Option<Self>> {
        let Some(Part::Request(request)) = read::<Message>(&mut stream).await?.part else {
            return Err(invalid("a message that is not a request"));
        };
        let Some(target) = policy.choose(&request.addrs, has_route) else {
            respond(stream, DialResponse { status: status::REFUSED, index: 0, dial_status: 0 }).await?;
            return Ok(None);
        };
        if target.needs_data {
            let data_request = DialDataRequest { index: target.index, bytes: data_size.into() };
            write(&mut stream, &Message { part: Some(Part::DataRequest(data_request)) }).await?;
            receive_data(&mut stream, data_size).await?;
        }
        Ok(Some(PendingRequest { stream, target, nonce: request.nonce }))
    }

    /// The address to dial.
    pub fn addr(&self) -> &Multiaddr {
        &self.target.addr
    }

    /// Awaits `dial`, sends the nonce over the new connection, and reports the result to the client. Returns
    /// whether the client was reached.
    ///
    /// # Errors
    /// If the client does not receive the result.
    pub async fn serve<E>(
        self,
        client: PeerId,
        dial: impl Future<Output = Result<(PeerId, StreamMuxerBox), E>>,
    ) -> io::Result<bool> {
        let connection = timeout(limits::AUTONAT_DIAL, dial).await.and_then(Result::ok);
        // Reaching a different peer at that address counts as a failure.
        let dial_status = match connection.filter(|(peer, _)| *peer == client) {
            None => dial_status::NO_CONNECTION,
            Some((_, muxer)) => {
                match timeout(limits::AUTONAT_HANDOVER, return_nonce(muxer, self.nonce)).await.flatten() {
                    Some(()) => dial_status::OK,
                    None => dial_status::NO_DIAL_BACK,
                }
            }
        };
        let response = DialResponse { status: status::OK, index: self.target.index, dial_status };
        respond(self.stream, response).await?;
        Ok(dial_status == dial_status::OK)
    }
}

/// Awaits a dial for AutoNAT v1, and returns `addr` if the dial reached the client.
pub(super) async fn reach<E>(
    client: PeerId,
    addr: Multiaddr,
    dial: impl Future<Output = Result<(PeerId, StreamMuxerBox), E>>,
) -> Result<Multiaddr, DialBackError> {
    let (peer, muxer) = dial.await.map_err(|_| DialBackError::Unreached)?;
    // An orderly close, so that the client sees no error. It does not matter if this fails.
    let _ = muxer.close().await;
    if peer == client { Ok(addr) } else { Err(DialBackError::Unreached) }
}

/// Rejects a request because the server is overloaded.
pub async fn reject(stream: impl AsyncWrite + Unpin) -> io::Result<()> {
    respond(stream, DialResponse { status: status::REJECTED, index: 0, dial_status: 0 }).await
}

async fn respond(mut stream: impl AsyncWrite + Unpin, response: DialResponse) -> io::Result<()> {
    write(&mut stream, &Message { part: Some(Part::Response(response)) }).await?;
    stream.close().await
}

/// Reads and discards at least `data_size` bytes of dial data.
async fn receive_data(stream: &mut (impl AsyncRead + Unpin), data_size: u32) -> io::Result<()> {
    let mut received = 0;
    for _ in 0..limits::AUTONAT_DATA_MESSAGES {
        match read::<Message>(stream).await?.part {
            Some(Part::Data(DialDataResponse { data })) => received += data.len(),
            _ => return Err(invalid("a message without the requested data")),
        }
        if received >= data_size as usize {
            return Ok(());
        }
    }
    Err(invalid("the requested data in too many messages"))
}

/// Whether this machine has a route to an address. Asks the kernel, and sends nothing.
fn has_route(ip: IpAddr) -> bool {
    let any: IpAddr = if ip.is_ipv4() { [0; 4].into() } else { [0; 16].into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0));
    // Connecting a UDP socket only looks up the route. Any port would do; 9 is that of the discard service.
    socket.is_ok_and(|socket| socket.connect(SocketAddr::new(ip, 9)).is_ok())
}

/// Sends the nonce on a new stream of the dial-back connection, and closes both. Returns `Some` if the client
/// confirmed it.
async fn return_nonce(muxer: StreamMuxerBox, nonce: u64) -> Option<()> {
    let mut connection = DrivenConnection(muxer);
    let stream = poll_fn(|cx| connection.poll_open(cx)).await.ok()?;
    let returned = async {
        let protocols = std::iter::once(DIAL_BACK);
        let negotiated = dialer_select_proto(stream, protocols, Version::V1).await;
        let (_, mut stream): (_, Negotiated<SubstreamBox>) = negotiated.map_err(io::Error::other)?;
        write(&mut stream, &DialBack { nonce }).await?;
        read::<DialBackResponse>(&mut stream).await?;
        // The client closes the stream, too, and then the connection is closed.
        let _ = stream.close().await;
        io::Result::Ok(())
    };
    let returned = match select(std::pin::pin!(returned), &mut connection).await {
        Either::Left((returned, _)) => {
            returned.inspect_err(|e| logs::debug!("a nonce was not confirmed: {e}")).ok()
        }
        Either::Right(((), _)) => None,
    };
    // An orderly close, so that the client sees no error. It does not matter if this fails.
    let _ = connection.0.close().await;
    returned
}

/// A connection outside the swarm. As a future, it drives the connection until it fails, and drops inbound
/// streams.
pub struct DrivenConnection(pub StreamMuxerBox);

impl DrivenConnection {
    /// Opens an outbound stream, and drives the connection meanwhile.
    pub fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<SubstreamBox>> {
        match self.0.poll_outbound_unpin(cx) {
            Poll::Pending => match Pin::new(self).poll(cx) {
                Poll::Ready(()) => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
                Poll::Pending => Poll::Pending,
            },
            ready => ready,
        }
    }
}

impl Future for DrivenConnection {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            match self.0.poll_unpin(cx) {
                // The address of the other side has changed.
                Poll::Ready(Ok(_)) => continue,
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Pending => {}
            }
            match Pin::new(&mut self.0).poll_inbound(cx) {
                Poll::Ready(Ok(stream)) => drop(stream),
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

#[cfg(test)]
mod tests;
