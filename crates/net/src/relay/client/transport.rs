//! The relay client's `Transport`, which handles addresses that contain `/p2p-circuit`. It does no networking
//! itself: it sends each dial and listen request over a channel to the behaviour, which talks to the relay.
//!
//! A dial makes a circuit, and listening makes a reservation.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll, Waker},
};

use futures::{
    FutureExt, SinkExt, StreamExt,
    channel::{mpsc, oneshot},
    future::{self, BoxFuture, Ready},
};
use libp2p::{
    Multiaddr, Stream,
    core::transport::{DialOpts, ListenerId, TransportError, TransportEvent},
    multiaddr::Protocol,
};
use warren_base::task::wake;

use super::{Error, ListenerEvent, TransportRequest, parse};
use crate::relay::limits;

/// Dials through relays, and listens at them. Needs its [`Behaviour`](super::Behaviour) in the same swarm.
pub struct Transport {
    requests: mpsc::Sender<TransportRequest>,
    /// Requests that are not sent to the behaviour yet.
    unsent: VecDeque<TransportRequest>,
    /// One listener for each relay.
    listeners: Vec<Listener>,
    waker: Option<Waker>,
}

type Event = TransportEvent<Ready<Result<Stream, Error>>, Error>;

struct Listener {
    id: ListenerId,
    /// Events from the behaviour. `None` once the listener is closed.
    receiver: Option<mpsc::Receiver<ListenerEvent>>,
    events: VecDeque<Event>,
}

impl Transport {
    pub(super) fn new(requests: mpsc::Sender<TransportRequest>) -> Self {
        Transport { requests, unsent: VecDeque::new(), listeners: Vec::new(), waker: None }
    }

    fn poll_requests(&mut self, cx: &mut Context<'_>) {
        while !self.unsent.is_empty() {
            let Poll::Ready(ready) = self.requests.poll_ready(cx) else { return };
            let Some(request) = self.unsent.pop_front() else { return };
            // If the behaviour is gone, the request is dropped, which closes its listener.
            if ready.is_ok() {
                let _ = self.requests.start_send(request);
            }
        }
    }
}

impl libp2p::Transport for Transport {
    type Output = Stream;
    type Error = Error;
    type ListenerUpgrade = Ready<Result<Stream, Error>>;
    type Dial = BoxFuture<'static, Result<Stream, Error>>;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<Error>> {
        let relay = match parse(&addr) {
            None => return Err(TransportError::MultiaddrNotSupported(addr)),
            Some(Ok((relay, None))) => relay,
            Some(Ok((_, Some(_)))) => {
                let why = "ends with a peer ID: to listen at the relay, end the address with /p2p-circuit";
                return Err(TransportError::Other(Error::Address { addr, why }));
            }
            Some(Err(e)) => return Err(TransportError::Other(e)),
        };
        let (event_sender, receiver) = mpsc::channel(limits::CIRCUIT_BACKLOG);
        self.unsent.push_back(TransportRequest::Listen { listener: id, relay, events: event_sender });
        self.listeners.push(Listener { id, receiver: Some(receiver), events: VecDeque::new() });
        wake(&mut self.waker);
        Ok(())
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        let open = |listener: &&mut Listener| listener.id == id && listener.receiver.is_some();
        let mut is_found = false;
        if let Some(listener) = self.listeners.iter_mut().find(open) {
            listener.close(Ok(()));
            is_found = true;
        }
        wake(&mut self.waker);
        is_found
    }

    fn dial(&mut self, addr: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<Error>> {
        // A dial in the listener's role is part of a hole punch, which needs a direct connection.
        if opts.role.is_listener() {
            return Err(TransportError::MultiaddrNotSupported(addr));
        }
        let (relay, peer) = match parse(&addr) {
            None => return Err(TransportError::MultiaddrNotSupported(addr)),
            Some(Ok((relay, Some(peer)))) => (relay, peer),
            Some(Ok((_, None))) => {
                let why = "lacks the peer behind the relay: add /p2p/<peer ID>";
                return Err(TransportError::Other(Error::Address { addr, why }));
            }
            Some(Err(e)) => return Err(TransportError::Other(e)),
        };
        let mut requests = self.requests.clone();
        let dial = async move {
            let (reply, answer) = oneshot::channel();
            requests.send(TransportRequest::Dial { relay, peer, reply }).await.map_err(|_| Error::Closed)?;
            answer.await.unwrap_or(Err(Error::Closed))
        };
        Ok(dial.boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Event> {
        self.poll_requests(cx);
        for n in 0..self.listeners.len() {
            if let Poll::Ready(event) = self.listeners[n].poll(cx) {
                match event {
                    TransportEvent::ListenerClosed { .. } => drop(self.listeners.swap_remove(n)),
                    // Rotate, so that no listener is always polled first.
                    _ => self.listeners.rotate_left(1),
                }
                return Poll::Ready(event);
            }
        }
        self.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Listener {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Poll::Ready(event);
            }
            // A closed listener has returned its `ListenerClosed` above, upon which the transport removes it.
            let Some(receiver) = &mut self.receiver else { return Poll::Pending };
            match std::task::ready!(receiver.poll_next_unpin(cx)) {
                Some(ListenerEvent::Reserved(addrs)) => {
                    let new = |listen_addr| TransportEvent::NewAddress { listener_id: self.id, listen_addr };
                    self.events.extend(addrs.into_iter().map(new));
                }
                Some(ListenerEvent::Circuit { local_addr, peer, stream }) => {
                    self.events.push_back(TransportEvent::Incoming {
                        listener_id: self.id,
                        upgrade: future::ready(Ok(stream)),
                        local_addr,
                        send_back_addr: Protocol::P2p(peer).into(),
                    });
                }
                Some(ListenerEvent::Refused(e)) => self.close(Err(e)),
                None => self.close(Err(Error::Closed)),
            }
        }
    }

    fn close(&mut self, reason: Result<(), Error>) {
        self.receiver = None;
        self.events.push_back(TransportEvent::ListenerClosed { listener_id: self.id, reason });
    }
}
