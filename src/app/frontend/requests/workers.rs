//! The local processes that serve names, and the choice of an idle worker among them.
//!
//! A process writes one byte to its control connection for each worker that lacks a socket. After the upgrade `serve`,
//! it gets the socket of a call. After `answer`, it gets a *lane*: a socket on which the node passes it one request
//! after the other. A process that closes its side of the control connection gets nothing new, and can finish the
//! requests that it has.

use std::{
    fmt,
    future::poll_fn,
    io::Read,
    os::fd::AsFd,
    sync::Arc,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use futures::channel::oneshot;
use libp2p::PeerId;
use socket2::Socket;
use warren_base::{mutex::Mutex, timeout::timeout};
use warren_engine::{
    Failures,
    api::{Handle, Refusal, StreamService},
    requests::{Framed, WORKER_START},
};
use warren_model::{grantee::Grantee, naming::Naming};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_runner::passing;
use warren_tunnels::{Call, Calls, Duplex, Failure, Reason, Service, limits::TUNNEL_CHANNELS};

/// Maximum number of idle workers of one process that count. It is far more than a machine has cores.
const IDLE_WORKERS: usize = 1024;

/// The longest rest of a process that has failed, while the others are busy.
const LONGEST_REST: Duration = Duration::from_secs(5);

/// Interval at which a waiting call looks again, since a rest ends without an event.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The processes at one control socket.
pub(in crate::app::frontend) struct Workers {
    state: Mutex<State>,
    calls: Sender<Incoming>,
}

/// A call that a peer has opened.
pub(super) struct Incoming {
    pub(super) peer: PeerId,
    pub(super) service: Service,
    pub(super) duplex: Duplex,
    pub(super) handle: Handle,
}

#[derive(Default)]
struct State {
    /// The process that has waited longest for work comes first.
    processes: Vec<Arc<Process>>,
    /// The calls that wait for a worker, oldest first. Dropping a sender tells its call that the service is gone.
    waiting: Vec<(Need, oneshot::Sender<Worker>)>,
    failures: Failures,
}

struct Process {
    /// A random ID, under which `Failures` knows the process.
    id: PeerId,
    service: Service,
    uses_lanes: bool,
    workers: Arc<Workers>,
    handle: Handle,
    state: Mutex<ProcessState>,
}

#[derive(Default)]
struct ProcessState {
    /// The peers that the process admits, of those that can call at present.
    callers: Vec<PeerId>,
    /// The idle workers. The last one was used most recently.
    idle: Vec<Slot>,
    busy: usize,
    /// Set once the process gets nothing new: until when its callers wait for a successor.
    awaited_until: Option<Instant>,
}

/// The way to an idle worker.
enum Slot {
    /// The worker waits for a socket on this control connection.
    Control(Arc<Socket>),
    Lane(Framed),
}

/// A worker that is reserved for one call. Dropping it makes it idle again, if it still has its slot.
pub(super) struct Worker {
    process: Arc<Process>,
    slot: Option<Slot>,
}

/// The workers that a call can use.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Need {
    pub(super) service: Service,
    pub(super) caller: PeerId,
    /// Whether the node has read a part of the call, so that its socket cannot be passed on.
    pub(super) needs_lane: bool,
}

/// Why a call gets no worker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shortage {
    Busy,
    /// No process serves the name to this caller.
    Gone,
}

impl Workers {
    /// Also returns the receiver of the calls that peers open.
    pub(super) fn new() -> (Arc<Self>, Receiver<Incoming>) {
        let (calls, receiver) = async_channel::bounded(TUNNEL_CHANNELS);
        (Arc::new(Workers { state: Mutex::default(), calls }), receiver)
    }

    /// Offers a service to the peers in `from`, calls `on_offered`, and then collects the workers of the process at
    /// `control` until it closes its side. See [`StreamService`] for `namings`.
    pub(in crate::app::frontend) async fn serve_process(
        self: &Arc<Self>,
        control: PolledSocket,
        (service, from, namings): (Service, Vec<Grantee>, Vec<Naming>),
        uses_lanes: bool,
        on_offered: &(dyn Fn() + Sync),
        handle: &Handle,
    ) -> Result<(), Refusal> {
        let process = Arc::new(Process {
            id: PeerId::random(),
            service: service.clone(),
            uses_lanes,
            workers: self.clone(),
            handle: handle.internal(),
            state: Mutex::default(),
        });
        self.state.lock().processes.push(process.clone());
        let _registration = Registration(&process);
        handle.serve_streams(StreamService { service, from, namings, calls: process.clone() }).await?;
        on_offered();
        let read = |socket: &Arc<Socket>| socket.as_ref().read(&mut [0]);
        while let Ok(1) = poll_fn(|cx| control.poll_read(cx, read)).await {
            let mut state = process.state.lock();
            // Workers with a lane are preferred, so a process gets only as many lanes as it needs.
            if state.idle.len() < IDLE_WORKERS {
                state.idle.insert(0, Slot::Control(control.get_ref().clone()));
            }
            drop(state);
            self.assign(&process.service);
        }
        Ok(())
    }

    /// Reserves a worker. Unless `may_wait`, it has to be idle now.
    pub(super) async fn reserve(&self, need: &Need, may_wait: bool) -> Result<Worker, Shortage> {
        let mut assigned = {
            let mut state = self.state.lock();
            match state.choose(need, Instant::now()) {
                Err(Shortage::Busy) if may_wait => {}
                result => return result,
            }
            let (sender, assigned) = oneshot::channel();
            state.waiting.retain(|(_, sender)| !sender.is_canceled());
            state.waiting.push((need.clone(), sender));
            assigned
        };
        loop {
            if let Some(worker) = timeout(LOOK_INTERVAL, &mut assigned).await {
                return worker.or(Err(Shortage::Gone));
            }
            self.assign(&need.service);
        }
    }

    /// Gives the idle workers of a service to the calls that have waited longest, and wakes only those.
    fn assign(&self, service: &Service) {
        loop {
            let Some((sender, worker)) = self.state.lock().next_assignment(service) else { return };
            // This may drop the worker, which locks the state.
            let _ = sender.send(worker);
        }
    }
}

impl State {
    /// Removes the oldest waiting call that gets a worker now, and the earlier ones whose service is gone.
    fn next_assignment(&mut self, service: &Service) -> Option<(oneshot::Sender<Worker>, Worker)> {
        let mut at = 0;
        // Most waiting calls have the same need, which is then tried only once.
        let mut unmet = None;
        loop {
            let (need, sender) = self.waiting.get(at)?;
            if need.service != *service || sender.is_canceled() || unmet.as_ref() == Some(need) {
                at += 1;
                continue;
            }
            let need = need.clone();
            match self.choose(&need, Instant::now()) {
                Ok(worker) => return Some((self.waiting.remove(at).1, worker)),
                Err(Shortage::Gone) => drop(self.waiting.remove(at)),
                Err(Shortage::Busy) => unmet = Some(need),
            }
        }
    }

    /// Gives the processes their turns. One that has just failed rests, because it would always be idle.
    fn choose(&mut self, need: &Need, now: Instant) -> Result<Worker, Shortage> {
        let fits = |process: &Process| {
            process.service == need.service
                && (process.uses_lanes || !need.needs_lane)
                && process.state.lock().callers.contains(&need.caller)
        };
        let suspects = self.failures.suspects(&need.service, now);
        let suspect = |process: &Process| suspects.iter().find(|suspect| suspect.peer == process.id);
        let has_sound_one = self.processes.iter().any(|process| fits(process) && suspect(process).is_none());
        let mut shortage = Shortage::Gone;
        for (at, process) in self.processes.iter().enumerate().filter(|(_, process)| fits(process)) {
            shortage = Shortage::Busy;
            let rested = suspect(process).and_then(|suspect| suspect.resting_for);
            if has_sound_one && rested.is_some_and(|rested| rested < LONGEST_REST) {
                continue;
            }
            let mut state = process.state.lock();
            let Some(slot) = state.idle.pop() else { continue };
            state.busy += 1;
            drop(state);
            let worker = Worker { process: process.clone(), slot: Some(slot) };
            self.processes[at..].rotate_left(1);
            return Ok(worker);
        }
        Err(shortage)
    }
}

/// Ends the service of a process when it is dropped.
struct Registration<'a>(&'a Arc<Process>);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let Process { service, uses_lanes, workers, state, .. } = &**self.0;
        workers.state.lock().processes.retain(|other| !Arc::ptr_eq(other, self.0));
        let mut state = state.lock();
        state.idle = Vec::new();
        state.awaited_until = Some(Instant::now() + if *uses_lanes { WORKER_START } else { Duration::ZERO });
        drop(state);
        workers.assign(service);
    }
}

impl Worker {
    pub(super) fn uses_lanes(&self) -> bool {
        self.process.uses_lanes
    }

    /// Gives the worker the socket of a call. If that fails, the caller sees its channel close.
    pub(super) fn pass(mut self, caller: PeerId, socket: Socket) -> Option<()> {
        let Some(Slot::Control(control)) = self.slot.take() else { return None };
        passing::pass(control.as_fd(), caller.to_base58().as_bytes(), &[socket]).ok()
    }

    /// Takes the worker's lane, or makes one. The worker is idle again only after [`Self::finish`].
    pub(super) fn take_lane(&mut self) -> Option<Framed> {
        let lane = match self.slot.take()? {
            Slot::Lane(lane) => lane,
            Slot::Control(control) => {
                let Some((lane, theirs)) = Framed::pair() else {
                    self.slot = Some(Slot::Control(control));
                    return None;
                };
                passing::pass(control.as_fd(), b"\n", &[theirs]).ok()?;
                lane
            }
        };
        let Process { id, service, workers, .. } = &*self.process;
        workers.state.lock().failures.on_given(service.clone(), *id, Instant::now());
        Some(lane)
    }

    /// Whether the worker has been given nothing, and can serve another call.
    pub(super) fn is_unused(&self) -> bool {
        self.slot.is_some()
    }

    /// Records the outcome of a request. `lane` is given back if it can carry another one.
    pub(super) fn finish(mut self, lane: Option<Framed>, has_failed: bool) {
        let Process { id, service, workers, .. } = &*self.process;
        workers.state.lock().failures.on_ended(service, *id, has_failed);
        self.slot = lane.map(Slot::Lane);
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let mut state = self.process.state.lock();
        state.busy -= 1;
        if state.awaited_until.is_none() {
            state.idle.extend(self.slot.take());
        }
        drop(state);
        self.process.workers.assign(&self.process.service);
    }
}

impl Calls for Process {
    fn is_open(&self) -> bool {
        self.state.lock().awaited_until.is_none()
    }

    fn is_used(&self) -> bool {
        let state = self.state.lock();
        state.busy > 0 || state.awaited_until.is_none_or(|end| Instant::now() < end)
    }

    fn is_shared(&self) -> bool {
        true
    }

    fn set_callers(&self, callers: Vec<PeerId>) {
        self.state.lock().callers = callers;
    }

    fn on_successor(&self) {
        if let Some(end) = &mut self.state.lock().awaited_until {
            *end = Instant::now();
        }
    }

    fn takes_pooled_calls(&self) -> bool {
        true
    }

    fn offer_in_memory(&self, peer: PeerId, service: &Service) -> Option<Result<Duplex, Reason>> {
        let wants_socket = |other: &Arc<Process>| other.service == self.service && !other.uses_lanes;
        if self.workers.state.lock().processes.iter().any(wants_socket) {
            return None;
        }
        let [ours, theirs] = Duplex::pair();
        Some(self.enqueue(peer, service.clone(), ours).map(|()| theirs))
    }

    fn offer(&self, Call { peer, service, socket }: Call) -> Result<Option<Arc<Failure>>, Reason> {
        let socket = PolledSocket::new(Arc::new(socket)).map_err(|_| Reason::Busy)?;
        self.enqueue(peer, service, Duplex::Socket(socket)).map(|()| None)
    }
}

impl Process {
    fn enqueue(&self, peer: PeerId, service: Service, duplex: Duplex) -> Result<(), Reason> {
        let is_waiting = |(need, sender): &&(Need, oneshot::Sender<Worker>)| {
            need.service == self.service && !sender.is_canceled()
        };
        let waiting = self.workers.state.lock().waiting.iter().filter(is_waiting).count();
        if waiting + self.workers.calls.len() >= TUNNEL_CHANNELS {
            return Err(Reason::Busy);
        }
        let call = Incoming { peer, service, duplex, handle: self.handle.clone() };
        self.workers.calls.try_send(call).map_err(|_| Reason::Busy)
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Process")
    }
}
