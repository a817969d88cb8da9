//! The queue of the callers that look for any free device. `exchange` has the protocol, and `search.rs` is the
//! other side. A place in the queue ends with its call, so there is no lock to expire.

use std::{
    collections::VecDeque,
    io::Read,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::delay::Delay;
use warren_engine::api::{BoardEvent, Hold};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_runner::wire::SILENCE;
use warren_tunnels::{Call, Service, limits::TUNNEL_CHANNELS};

use super::exchange::{Greeting, OFFER, OFFER_TIME, REQUEST_BYTES, Request};

/// The pooled calls of one service, oldest first.
pub(super) struct PooledCalls {
    calls: VecDeque<Waiting>,
    timer: Delay,
}

struct Waiting {
    peer: PeerId,
    service: Service,
    socket: PolledSocket,
    stage: Stage,
    /// The hold that the caller's job belongs to.
    hold: Option<Hold>,
    /// The time limit for holds in the call's greeting.
    known_limit: Option<Duration>,
    /// The beginning of the caller's next request.
    received: String,
}

/// The progress of a call in the queue. Each time is that of the call's offer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Queued,
    /// A worker is held for the caller.
    Offered(Instant),
    /// The offer has expired, but a slow caller may have answered it. Such a caller sends its job with the claim. If
    /// the call were closed, it could not know that the job has not run, and would fail.
    Expired(Instant),
    /// The caller has claimed an expired offer, and gets the next worker that is not held.
    ClaimedLate(Instant),
}

impl Stage {
    fn holds_worker(self) -> bool {
        matches!(self, Stage::Offered(_))
    }

    /// Returns when the stage ends by itself.
    fn ends_at(self) -> Option<Instant> {
        match self {
            Stage::Queued => None,
            Stage::Offered(offered_at) => Some(offered_at + OFFER_TIME),
            // A caller waits this long for the runner, and its job must not start after it has given up.
            Stage::Expired(offered_at) | Stage::ClaimedLate(offered_at) => Some(offered_at + SILENCE),
        }
    }
}

/// Which callers get a worker. The default admits all.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Admission {
    /// The hold whose jobs are the only ones that may run.
    pub(super) hold: Option<Hold>,
    /// Whether the hold is over, so that no jobs run at all.
    pub(super) is_hold_ending: bool,
    /// Whether callers outside the hold get no further offers.
    pub(super) is_drained: bool,
}

/// A call that has left the queue.
pub(super) enum Claimed {
    Worker(Call),
    /// The caller begins or resumes a hold, as the event says.
    Board(Box<HolderCall>, BoardEvent),
}

/// The call over which a holder sends its heartbeats.
pub(super) struct HolderCall {
    pub(super) hold: Hold,
    /// The time limit for holds in the call's greeting.
    pub(super) known_limit: Option<Duration>,
    pub(super) socket: PolledSocket,
}

impl PooledCalls {
    pub(super) fn new() -> Self {
        PooledCalls { calls: VecDeque::new(), timer: Delay::never() }
    }

    /// Greets a new caller, and queues its call. If the queue is full, the call is closed after the greeting, and
    /// the caller tries again later.
    pub(super) fn greet(&mut self, Call { peer, service, socket }: Call, greeting: &Greeting) {
        let Ok(socket) = PolledSocket::new(Arc::new(socket)) else { return };
        // A new socket has space for the line.
        let is_greeted = socket.get_ref().send(greeting.encode().as_bytes()).is_ok();
        // Those who wait for the end of a hold must not keep its holder out.
        let places = if greeting.kept_hold().is_some() { 2 * TUNNEL_CHANNELS } else { TUNNEL_CHANNELS };
        if is_greeted && self.calls.len() < places {
            let received = String::new();
            self.calls.push_back(Waiting {
                peer,
                service,
                socket,
                stage: Stage::Queued,
                hold: None,
                known_limit: greeting.hold_limit(),
                received,
            });
        }
    }

    /// Closes the calls that can expect no offer after a change of the admission. Their callers call again, and
    /// learn the reason from the greeting.
    pub(super) fn dismiss(&mut self, admission: Admission) {
        self.calls.retain(|call| match call.hold {
            Some(_) => call.hold == admission.hold && !admission.is_hold_ending,
            None => !admission.is_drained || call.stage.holds_worker(),
        });
    }

    /// Offers the idle workers to the oldest calls that are admitted, and returns a call that was claimed.
    pub(super) fn poll(
        &mut self,
        idle_workers: usize,
        admission: Admission,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Poll<Claimed> {
        self.calls
            .retain(|call| call.stage.holds_worker() || call.stage.ends_at().is_none_or(|end| now < end));
        let mut at = 0;
        while let Some(call) = self.calls.get_mut(at) {
            if matches!(call.stage, Stage::ClaimedLate(_)) {
                // The bytes after a claim are for the worker.
                at += 1;
            } else if let Poll::Ready(request) = call.poll_request(cx) {
                if let Stage::Expired(offered_at) = call.stage
                    && request == Some(Request::Claim)
                {
                    call.stage = Stage::ClaimedLate(offered_at);
                    continue;
                }
                if let Some(Request::Join(id)) = request
                    && call.hold.is_none()
                    && !admission.is_hold_ending
                    && admission.hold == Some(Hold { holder: call.peer, id })
                {
                    call.hold = admission.hold;
                    continue;
                }
                if let Some(claimed) = self.calls.remove(at).and_then(|call| call.claim(request?, admission))
                {
                    return Poll::Ready(claimed);
                }
            } else if let Stage::Offered(offered_at) = call.stage
                && offered_at + OFFER_TIME <= now
            {
                call.stage = Stage::Expired(offered_at);
                // The caller's machine is probably gone, so its other calls would each waste an offer too.
                let peer = call.peer;
                self.calls.retain(|call| call.peer != peer || call.stage != Stage::Queued);
                cx.waker().wake_by_ref();
                at = 0;
            } else {
                at += 1;
            }
        }
        let offers = self.calls.iter().filter(|call| call.stage.holds_worker()).count();
        let free_workers = idle_workers.saturating_sub(offers);
        if free_workers > 0
            && let Some(call) = self.take_late_claim(admission)
        {
            return Poll::Ready(Claimed::Worker(call));
        }
        let is_due = |call: &&mut Waiting| call.stage == Stage::Queued && call.is_admitted(admission);
        for call in self.calls.iter_mut().filter(is_due).take(free_workers) {
            // If the socket has failed, reading it reports that.
            let _ = call.socket.get_ref().send(&[OFFER]);
            call.stage = Stage::Offered(now);
        }
        self.timer.set(self.calls.iter().filter_map(|call| call.stage.ends_at()).min());
        if Pin::new(&mut self.timer).poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Removes the oldest admitted call that has claimed an expired offer.
    fn take_late_claim(&mut self, admission: Admission) -> Option<Call> {
        let is_due =
            |call: &Waiting| matches!(call.stage, Stage::ClaimedLate(_)) && call.is_admitted(admission);
        let at = self.calls.iter().position(is_due)?;
        self.calls.remove(at)?.into_call()
    }
}

impl Waiting {
    fn is_admitted(&self, admission: Admission) -> bool {
        self.hold == admission.hold && (self.hold.is_some() || !admission.is_drained)
    }

    /// Reads the caller's next request, and no byte beyond it. `None` means that the caller has gone elsewhere.
    fn poll_request(&mut self, cx: &mut Context<'_>) -> Poll<Option<Request>> {
        while !Request::is_complete(&self.received) {
            let mut byte = [0];
            let read = ready!(self.socket.poll_read(cx, |socket| socket.as_ref().read(&mut byte)));
            if !matches!(read, Ok(1)) || self.received.len() >= REQUEST_BYTES {
                return Poll::Ready(None);
            }
            self.received.push(byte[0].into());
        }
        Poll::Ready(Request::parse(&std::mem::take(&mut self.received)))
    }

    /// Returns what a request entitles the caller to. Otherwise the call is closed.
    fn claim(self, request: Request, admission: Admission) -> Option<Claimed> {
        let has_turn = self.stage.holds_worker() && self.hold == admission.hold;
        let holder = self.peer;
        let known_limit = self.known_limit;
        match request {
            Request::Claim if has_turn => self.into_call().map(Claimed::Worker),
            Request::Hold(id) if has_turn && admission.hold.is_none() => {
                let hold = Hold { holder, id };
                let call = Box::new(HolderCall { hold, known_limit, socket: self.socket });
                Some(Claimed::Board(call, BoardEvent::HoldTaken { hold, known_limit }))
            }
            Request::Resume(id, age) if admission.hold == Some(Hold { holder, id }) => {
                let hold = Hold { holder, id };
                let call = Box::new(HolderCall { hold, known_limit, socket: self.socket });
                Some(Claimed::Board(call, BoardEvent::HoldResumed { hold, age, known_limit }))
            }
            _ => None,
        }
    }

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
    use warren_base::testing::peer;

    use super::*;

    fn apply(pool: &mut PooledCalls, number: usize) -> UnixStream {
        let (mut caller, socket) = UnixStream::pair().expect("sockets");
        pool.greet(
            Call { peer: peer(number), service: Service::Exec, socket: socket.into() },
            &Greeting::parse("a"),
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
        assert!(
            pool.poll(idle_workers, Admission::default(), now, &mut Context::from_waker(Waker::noop()))
                .is_pending()
        );
    }

    #[test]
    fn one_worker_is_offered_to_one_caller_at_a_time_in_order() {
        let now = Instant::now();
        let mut pool = PooledCalls::new();
        let mut first = apply(&mut pool, 1);
        let mut second = apply(&mut pool, 2);
        poll(&mut pool, 1, now);
        assert_eq!([received(&mut first), received(&mut second)], [Some("?".into()), None]);
        first.write_all(b"!").expect("written");
        let claimed = block_on(poll_fn(|cx| pool.poll(1, Admission::default(), now, cx)));
        assert!(matches!(claimed, Claimed::Worker(call) if call.peer == peer(1)));
        poll(&mut pool, 0, now);
        assert_eq!(received(&mut second), None);
    }

    #[test]
    fn a_claim_without_an_offer_closes_the_call() {
        let mut pool = PooledCalls::new();
        let mut caller = apply(&mut pool, 1);
        caller.write_all(b"!").expect("written");
        poll(&mut pool, 0, Instant::now());
        assert_eq!(received(&mut caller).as_deref(), Some(""));
    }

    #[test]
    fn only_the_holder_with_the_permission_id_joins_or_resumes_a_hold() {
        let admission = Admission {
            hold: Some(Hold { holder: peer(1), id: 7 }),
            is_hold_ending: false,
            is_drained: true,
        };
        let cases = [
            (1, "join 7\n", Some("?")),
            (1, "", None),
            (1, "join 8\n", Some("")),
            (2, "join 7\n", Some("")),
            (2, "resume 7 0\n", Some("")),
            (1, "hold 8\n", Some("")),
        ];
        for (number, request, answer) in cases {
            let mut pool = PooledCalls::new();
            let mut caller = apply(&mut pool, number);
            caller.write_all(request.as_bytes()).expect("written");
            let polled = pool.poll(1, admission, Instant::now(), &mut Context::from_waker(Waker::noop()));
            assert!(polled.is_pending());
            assert_eq!(received(&mut caller).as_deref(), answer, "{request}");
        }
    }

    #[test]
    fn a_late_claim_gets_the_next_worker_that_is_not_held() {
        let now = Instant::now();
        let later = now + OFFER_TIME;
        let mut pool = PooledCalls::new();
        let mut callers = [apply(&mut pool, 1), apply(&mut pool, 2)];
        poll(&mut pool, 1, now);
        poll(&mut pool, 1, later);
        for caller in &mut callers {
            assert_eq!(received(caller).as_deref(), Some("?"));
            caller.write_all(b"!").expect("written");
        }
        for number in [2, 1] {
            let claimed = block_on(poll_fn(|cx| pool.poll(1, Admission::default(), later, cx)));
            assert!(matches!(claimed, Claimed::Worker(call) if call.peer == peer(number)));
        }
    }

    #[test]
    fn a_call_with_an_expired_offer_is_closed_before_its_caller_gives_up() {
        let now = Instant::now();
        let mut pool = PooledCalls::new();
        let mut caller = apply(&mut pool, 1);
        for (time, answer) in [(now, Some("?")), (now + OFFER_TIME, None), (now + SILENCE, Some(""))] {
            poll(&mut pool, 1, time);
            assert_eq!(received(&mut caller).as_deref(), answer);
        }
    }

    #[test]
    fn a_silent_caller_loses_its_other_places_after_one_offer() {
        let now = Instant::now();
        let mut pool = PooledCalls::new();
        let _silent = [apply(&mut pool, 1), apply(&mut pool, 1)];
        let mut other = apply(&mut pool, 2);
        poll(&mut pool, 1, now);
        poll(&mut pool, 1, now + OFFER_TIME);
        assert_eq!(received(&mut other).as_deref(), Some("?"));
    }
}
