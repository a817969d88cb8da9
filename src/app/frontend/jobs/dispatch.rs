//! Passes the jobs of `warren exec` to the runner.
//!
//! The runner asks for each call by sending one byte, when it has an idle worker, and then receives the call's
//! socket together with the caller's peer ID. Callers wait at several nodes at once, and `pooled` offers them idle
//! workers.

mod board;
pub(in crate::app::frontend) mod exchange;
mod pooled;

use std::{
    future::poll_fn,
    io::Read,
    os::fd::AsFd,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use async_channel::{Receiver, Sender};
use futures::StreamExt;
use warren_engine::api::{Handle, Refusal, StreamService};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_runner::passing;
use warren_tunnels::{
    Call, Calls, Failure, Reason, Service, limits::TUNNEL_CHANNELS, local_ports::RunningJob,
};

use self::{
    board::{Board, Change},
    pooled::{Claimed, PooledCalls},
};

/// The frontend of the jobs. Dropping it withdraws the service, and closes the waiting calls.
pub(super) struct Dispatcher {
    handle: Handle,
    calls: Receiver<Call>,
}

/// The node's end of a dispatcher's queue.
#[derive(Debug)]
struct Queue(Sender<Call>);

/// The calls and the workers of one runner.
struct Session {
    applications: Pin<Box<Receiver<Call>>>,
    /// A call that precedes those in `applications`.
    first: Option<Call>,
    pool: PooledCalls,
    board: Board,
    idle_workers: usize,
    /// Callers are greeted only once the runner has shown that it works, or they might wait for ever.
    has_started: bool,
}

enum Event {
    /// The runner asks for one more call.
    Requested,
    /// A peer looks for a free device.
    Applied(Call),
    /// A call is ready for an idle worker.
    Ready(Call),
    Board(Change),
    /// The runner or the node is gone.
    Ended,
}

impl Dispatcher {
    /// Offers the service for jobs. Only permissions from the configuration and the stored list apply to it.
    pub(super) async fn register(handle: &Handle) -> Result<Self, Refusal> {
        let (sender, calls) = async_channel::bounded(TUNNEL_CHANNELS);
        let queue = Arc::new(Queue(sender));
        let service =
            StreamService { service: Service::Exec, from: Vec::new(), namings: Vec::new(), calls: queue };
        handle.serve_streams(service).await?;
        Ok(Dispatcher { handle: handle.clone(), calls })
    }

    /// Waits for a call. Returns `None` if the node has ended.
    pub(super) async fn next_call(&self) -> Option<Call> {
        self.calls.recv().await.ok()
    }

    /// Passes calls to the runner, until the runner or the node is gone. `first` is a result of [`Self::next_call`].
    /// `job_users` are the possible users of the runner's jobs, or `None` if the jobs are not confined.
    /// Returns whether the runner was busy with a job when it ended.
    pub(super) async fn pass_calls(
        &mut self,
        first: Option<Call>,
        runner: &PolledSocket,
        job_users: Option<&[u32]>,
    ) -> bool {
        let Some(board) = Board::new(self.handle.clone()).await else { return false };
        let applications = Box::pin(self.calls.clone());
        let pool = PooledCalls::new();
        let mut session = Session { applications, first, pool, board, idle_workers: 0, has_started: false };
        let mut has_job = false;
        let mut confined_job: Option<RunningJob> = None;
        loop {
            let event = poll_fn(|cx| session.poll(runner, cx)).await;
            let has_job_ended =
                matches!(event, Event::Requested | Event::Ended) && std::mem::take(&mut has_job);
            if has_job_ended {
                session.board.on_job_ended().await;
            }
            match event {
                Event::Requested => {
                    // A runner asks only when its last job has no process left.
                    if let Some(job) = confined_job.take() {
                        job.end();
                    }
                    session.has_started = true;
                    session.idle_workers = session.idle_workers.saturating_add(1);
                }
                Event::Applied(call) => {
                    let tags = self.handle.own_tags().await.unwrap_or_default();
                    let greeting = session.board.greeting(call.peer, tags);
                    session.pool.greet(call, &greeting);
                }
                // If passing fails, the caller sees its channel close.
                Event::Ready(Call { peer, socket, .. }) => {
                    let id = peer.to_base58();
                    confined_job = job_users.map(RunningJob::begin);
                    if passing::pass(runner.get_ref().as_fd(), id.as_bytes(), std::slice::from_ref(&socket))
                        .is_ok()
                    {
                        session.idle_workers -= 1;
                        has_job = true;
                        session.board.on_job_started(peer, socket).await;
                    }
                }
                Event::Board(change) => {
                    if session.on_board_change(change).await.is_none() {
                        return false;
                    }
                }
                Event::Ended => return has_job_ended,
            }
        }
    }
}

impl Session {
    fn poll(&mut self, runner: &PolledSocket, cx: &mut Context<'_>) -> Poll<Event> {
        if let Poll::Ready(read) = runner.poll_read(cx, |socket| socket.as_ref().read(&mut [0])) {
            return Poll::Ready(if matches!(read, Ok(1)) { Event::Requested } else { Event::Ended });
        }
        if let Poll::Ready(change) = self.board.poll(cx) {
            return Poll::Ready(Event::Board(change));
        }
        if !self.has_started {
            return Poll::Pending;
        }
        if let Poll::Ready(claimed) =
            self.pool.poll(self.idle_workers, self.board.admission(), Instant::now(), cx)
        {
            return Poll::Ready(match claimed {
                Claimed::Worker(call) => Event::Ready(call),
                Claimed::Board(call, event) => Event::Board(Change::Holder(call, event)),
            });
        }
        let call = match self.first.take() {
            Some(call) => Some(call),
            None => ready!(self.applications.poll_next_unpin(cx)),
        };
        Poll::Ready(call.map_or(Event::Ended, Event::Applied))
    }

    /// Returns `None` if the node has ended.
    async fn on_board_change(&mut self, change: Change) -> Option<()> {
        let before = self.board.admission();
        self.board.on_change(change).await?;
        let admission = self.board.admission();
        if admission != before {
            self.pool.dismiss(admission);
        }
        Some(())
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        // The waiting calls would otherwise stay queued for as long as the node holds the sender.
        self.calls.close();
        while self.calls.try_recv().is_ok() {}
    }
}

impl Calls for Queue {
    fn is_open(&self) -> bool {
        self.0.is_open()
    }

    fn takes_pooled_calls(&self) -> bool {
        true
    }

    fn offer(&self, call: Call) -> Result<Option<Arc<Failure>>, Reason> {
        self.0.offer(call)
    }
}
