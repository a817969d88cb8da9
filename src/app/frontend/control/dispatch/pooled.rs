//! The queue of the callers that look for any free device. `search.rs` is the other side.
//!
//! Such a caller opens a call at several devices at once. Each device sends a line with its tags, and the byte
//! [`OFFER`] when it has an idle worker for this caller. The caller answers one offer with the byte [`CLAIM`],
//! and closes its other calls. Only a claimed call reaches a worker, so a job or a request runs at most once.
//! A place in the queue ends with its call, so there is no lock to expire.

use std::{
    collections::VecDeque,
    io::Read,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use libp2p::PeerId;

use crate::{
    base::delay::Delay,
    engine::{api::Call, settings::Service, tunnels::limits::TUNNEL_CHANNELS},
    net::transport::readiness::PolledSocket,
};

pub(in crate::app::frontend::control) const OFFER: u8 = b'?';
pub(in crate::app::frontend::control) const CLAIM: u8 = b'!';

/// How long a worker is held for a caller. The caller's node answers at once, so this allows for a round trip
/// and some lost packets.
const OFFER_TIME: Duration = Duration::from_secs(5);

/// The pooled calls of one service, oldest first.
pub(super) struct PooledCalls {
    calls: VecDeque<Waiting>,
    timer: Delay,
}

struct Waiting {
    peer: PeerId,
    service: Service,
    socket: PolledSocket,
    /// When the offer expires, if this call has one.
    offer_ends_at: Option<Instant>,
}

impl PooledCalls {
    pub(super) fn new() -> Self {
        PooledCalls { calls: VecDeque::new(), timer: Delay::never() }
    }

    /// Returns the number of workers that are held for callers.
    pub(super) fn offer_count(&self) -> usize {
        self.calls.iter().filter(|call| call.offer_ends_at.is_some()).count()
    }

    /// Sends this node's tags to a new caller, and queues its call. If the queue is full, the call is closed
    /// after the tags, and the caller tries again later.
    pub(super) fn greet(&mut self, Call { peer, service, socket }: Call, tags: &[String]) {
        let Ok(socket) = PolledSocket::new(Arc::new(socket)) else { return };
        // A new socket has space for the line.
        let is_greeted = socket.get_ref().send((tags.join(" ") + "\n").as_bytes()).is_ok();
        if is_greeted && self.calls.len() < TUNNEL_CHANNELS {
            self.calls.push_back(Waiting { peer, service, socket, offer_ends_at: None });
        }
    }

    /// Offers the idle workers to the oldest calls, and returns a call that was claimed.
    pub(super) fn poll(&mut self, idle_workers: usize, now: Instant, cx: &mut Context<'_>) -> Poll<Call> {
        let mut at = 0;
        while let Some(call) = self.calls.get(at) {
            let mut byte = [0];
            if let Poll::Ready(read) = call.socket.poll_read(cx, |socket| socket.as_ref().read(&mut byte)) {
                // Anything but a claim means that the caller has gone elsewhere.
                let is_claimed = matches!(read, Ok(1)) && byte == [CLAIM] && call.offer_ends_at.is_some();
                let call = self.calls.remove(at);
                if is_claimed && let Some(call) = call.and_then(Waiting::into_call) {
                    return Poll::Ready(call);
                }
                // An ordinary call may wait for the worker that this call has held.
                cx.waker().wake_by_ref();
            } else if call.offer_ends_at.is_some_and(|end| end <= now) {
                // The caller's machine is probably gone, so its other calls would each waste an offer too.
                let peer = call.peer;
                self.calls.retain(|call| call.peer != peer);
                cx.waker().wake_by_ref();
                at = 0;
            } else {
                at += 1;
            }
        }
        let free_workers = idle_workers.saturating_sub(self.offer_count());
        for call in self.calls.iter_mut().filter(|call| call.offer_ends_at.is_none()).take(free_workers) {
            // If the socket has failed, reading it reports that.
            let _ = call.socket.get_ref().send(&[OFFER]);
            call.offer_ends_at = Some(now + OFFER_TIME);
        }
        self.timer.set(self.calls.iter().filter_map(|call| call.offer_ends_at).min());
        if Pin::new(&mut self.timer).poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Waiting {
    fn into_call(self) -> Option<Call> {
        let socket = Arc::into_inner(self.socket.into_inner().ok()?)?;
        socket.set_nonblocking(false).ok()?;
        Some(Call { peer: self.peer, service: self.service, socket })
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Write, os::unix::net::UnixStream, task::Waker};

    use smol::future::{block_on, poll_fn};

    use super::*;
    use crate::tests::peer;

    fn apply(pool: &mut PooledCalls, number: usize) -> UnixStream {
        let (mut caller, socket) = UnixStream::pair().expect("sockets");
        pool.greet(
            Call { peer: peer(number), service: Service::exec(), socket: socket.into() },
            &["a".into()],
        );
        caller.set_nonblocking(true).expect("a socket");
        assert_eq!(received(&mut caller).as_deref(), Some("a\n"));
        caller
    }

    /// Returns the pending bytes, which are empty if the call was closed.
    fn received(caller: &mut UnixStream) -> Option<String> {
        let mut bytes = [0; 16];
        let length = caller.read(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes[..length]).into())
    }

    fn poll(pool: &mut PooledCalls, idle_workers: usize, now: Instant) {
        assert!(pool.poll(idle_workers, now, &mut Context::from_waker(Waker::noop())).is_pending());
    }

    #[test]
    fn one_worker_is_offered_to_one_caller_at_a_time_in_order() {
        let now = Instant::now();
        let mut pool = PooledCalls::new();
        let mut first = apply(&mut pool, 1);
        let mut second = apply(&mut pool, 2);
        poll(&mut pool, 1, now);
        assert_eq!([received(&mut first), received(&mut second)], [Some("?".into()), None]);
        first.write_all(&[CLAIM]).expect("written");
        assert_eq!(block_on(poll_fn(|cx| pool.poll(1, now, cx))).peer, peer(1));
        poll(&mut pool, 0, now);
        assert_eq!(received(&mut second), None);
    }

    #[test]
    fn a_claim_without_an_offer_closes_the_call() {
        let mut pool = PooledCalls::new();
        let mut caller = apply(&mut pool, 1);
        caller.write_all(&[CLAIM]).expect("written");
        poll(&mut pool, 0, Instant::now());
        assert_eq!(received(&mut caller).as_deref(), Some(""));
    }

    #[test]
    fn a_silent_caller_loses_all_its_places_after_one_offer() {
        let now = Instant::now();
        let mut pool = PooledCalls::new();
        let _silent = [apply(&mut pool, 1), apply(&mut pool, 1)];
        let mut other = apply(&mut pool, 2);
        poll(&mut pool, 1, now);
        poll(&mut pool, 1, now + OFFER_TIME);
        assert_eq!(received(&mut other).as_deref(), Some("?"));
    }
}
