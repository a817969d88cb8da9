//! The local port of `warren forward`. Each TCP connection gets a channel, and so does each sender of datagrams.

use std::{
    io::{self, Read},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use async_channel::Receiver;
use futures::StreamExt;
use rustix::net::RecvFlags;
use socket2::{Domain, Socket, Type};
use warren_timer::Delay;

use crate::{
    api::current::{Answer, Refusal},
    config::Port,
    limits,
    transport::readiness::PolledSocket,
};

type Answers = Receiver<Result<Answer, Refusal>>;

pub(super) struct Listener {
    /// With the number that the system chose for 0.
    pub(super) port: Port,
    socket: PolledSocket,
    /// The open channels. That of the sender that was silent longest is the first.
    channels: Vec<(Pin<Box<Answers>>, Option<Flow>)>,
    /// For one datagram.
    buffer: Vec<u8>,
    /// Nothing is accepted before it fires.
    pause: Option<Delay>,
}

/// A socket that needs a channel.
pub(super) struct Accepted {
    pub(super) socket: Socket,
    pub(super) flow: Option<Flow>,
}

/// A sender of datagrams, and this end of the pair of sockets whose other end its channel has.
pub(super) struct Flow {
    sender: SocketAddr,
    socket: PolledSocket,
}

impl Listener {
    pub(super) fn bind(mut port: Port) -> io::Result<Self> {
        let socket = Socket::new(
            Domain::for_address(port.addr),
            if port.is_udp { Type::DGRAM } else { Type::STREAM },
            None,
        )?;
        socket.set_reuse_address(!port.is_udp)?;
        socket.bind(&port.addr.into())?;
        if !port.is_udp {
            socket.listen(limits::TCP_LISTEN_BACKLOG)?;
        }
        port.addr = socket.local_addr()?.as_socket().unwrap_or(port.addr);
        let buffer = vec![0; if port.is_udp { limits::TUNNEL_READ_BYTES } else { 0 }];
        Ok(Listener {
            port,
            socket: PolledSocket::new(Arc::new(socket))?,
            channels: Vec::new(),
            buffer,
            pause: None,
        })
    }

    /// The channel for what [`Self::poll`] returned is being opened.
    pub(super) fn add(&mut self, answers: Answers, flow: Option<Flow>) {
        if flow.is_some() && self.channels.len() >= limits::UDP_FLOWS {
            self.channels.remove(0);
        }
        self.channels.push((Box::pin(answers), flow));
    }

    /// Passes datagrams on. Ready with a new client, or with the reason why one was not served.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Accepted, Refusal>> {
        let mut at = 0;
        while let Some((answers, flow)) = self.channels.get_mut(at) {
            if let Some(flow) = flow {
                flow.poll_replies(self.socket.get_ref(), &mut self.buffer, cx);
            }
            match answers.poll_next_unpin(cx) {
                Poll::Ready(Some(answer)) => drop(answer?),
                Poll::Ready(None) => drop(self.channels.remove(at)),
                Poll::Pending => at += 1,
            }
        }
        if let Some(pause) = &mut self.pause {
            ready!(Pin::new(pause).poll(cx));
            self.pause = None;
        }
        for _ in 0..limits::TUNNEL_CALLS {
            match ready!(self.poll_accept(cx)) {
                Ok(Some(accepted)) => return Poll::Ready(Ok(accepted)),
                Ok(None) => {}
                Err(e) => {
                    self.pause = Some(Delay::at(Instant::now() + limits::TCP_ACCEPT_PAUSE));
                    return Poll::Ready(Err(Refusal::Tunnel(format!(
                        "a client of '{}' is lost: {e}",
                        self.port
                    ))));
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// `None`: a datagram of a sender that has a channel.
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Accepted>>> {
        let (mut accepted, mut sender) = (None, None);
        let length = ready!(self.socket.poll_read(cx, &mut |socket| {
            if !self.port.is_udp {
                accepted = Some(Accepted { socket: socket.accept()?.0, flow: None });
                return Ok(0);
            }
            let (length, _, from) = rustix::net::recvfrom(socket, &mut *self.buffer, RecvFlags::empty())?;
            sender = from.and_then(|from| from.try_into().ok());
            Ok(length)
        }))?;
        Poll::Ready(sender.map_or(Ok(accepted), |sender| self.on_datagram(sender, length)))
    }

    fn on_datagram(&mut self, sender: SocketAddr, length: usize) -> io::Result<Option<Accepted>> {
        // A flow whose queue is full loses the datagram, as at any router.
        let send = |flow: &Flow| drop(flow.socket.get_ref().send(&self.buffer[..length]));
        if let Some(at) =
            self.channels.iter().position(|(_, flow)| flow.as_ref().is_some_and(|flow| flow.sender == sender))
        {
            let channel = self.channels.remove(at);
            channel.1.iter().for_each(send);
            self.channels.push(channel);
            return Ok(None);
        }
        let (ours, socket) = Socket::pair(Domain::UNIX, Type::DGRAM, None)?;
        let flow = Flow { sender, socket: PolledSocket::new(Arc::new(ours))? };
        send(&flow);
        Ok(Some(Accepted { socket, flow: Some(flow) }))
    }
}

impl Flow {
    /// The channel runs on the same thread, so no more comes than its queue has now.
    fn poll_replies(&mut self, listener: &Socket, buffer: &mut [u8], cx: &mut Context<'_>) {
        while let Poll::Ready(Ok(length)) = self.socket.poll_read(cx, &mut |mut socket| socket.read(buffer)) {
            // An error loses one datagram, as UDP may.
            let _ = listener.send_to(&buffer[..length], &self.sender.into());
        }
    }
}
