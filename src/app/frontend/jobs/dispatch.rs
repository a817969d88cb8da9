//! Passes the calls of a service to the local program that serves them, such as `warren serve`.
//!
//! The program asks for each call by sending one byte, when it has an idle worker, and then receives the
//! call's socket together with the caller's peer ID. Until then the call waits in the node. The callers of
//! `warren exec` and `warren ask --any` wait at several nodes at once, and `pooled` offers them idle workers.

mod board;
pub(super) mod exchange;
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

use self::{
    board::{Board, Change},
    exchange::Greeting,
    pooled::{Claimed, PooledCalls},
};
use crate::{
    app::frontend::passing,
    base::features::{self, Optional},
    engine::{
        api::{Call, Calls, Failure, Handle, Reason, Refusal, internal::StreamService},
        settings::{Grantee, Service, naming::Naming},
        tunnels::limits::TUNNEL_CHANNELS,
    },
    net::transport::readiness::PolledSocket,
};

/// The frontend of one service. Dropping it withdraws the service, and closes the waiting calls.
pub(in crate::app::frontend) struct Dispatcher {
    handle: Handle,
    /// Whether the calls are jobs.
    is_exec: bool,
    ordinary: Receiver<Call>,
    pooled: Receiver<Call>,
}

/// The node's ends of a dispatcher's two queues.
#[derive(Debug)]
struct Queues {
    ordinary: Sender<Call>,
    pooled: Sender<Call>,
}

/// The calls and the workers of one program.
struct Session {
    ordinary: Pin<Box<Receiver<Call>>>,
    applications: Pin<Box<Receiver<Call>>>,
    /// A pooled call that precedes those in `applications`.
    first: Option<Call>,
    pool: Optional<PooledCalls, { features::EXEC.is_built as usize }>,
    /// Present if the calls are jobs.
    board: Option<Board>,
    idle_workers: usize,
    /// Callers are greeted only once the program has shown that it works, or they might wait for ever.
    has_started: bool,
}

enum Event {
    /// The program asks for one more call.
    Requested,
    /// A peer looks for a free device.
    Applied(Call),
    /// A call is ready for an idle worker.
    Ready(Call),
    Board(Change),
    /// The program or the node is gone.
    Ended,
}

impl Dispatcher {
    /// Offers a service to the peers in `from`, and to those that the configuration allows. See
    /// [`StreamService`] for `namings`.
    pub(in crate::app::frontend) async fn register(
        handle: &Handle,
        service: Service,
        from: Vec<Grantee>,
        namings: Vec<Naming>,
    ) -> Result<Self, Refusal> {
        let (ordinary_sender, ordinary) = async_channel::bounded(TUNNEL_CHANNELS);
        let (pooled_sender, pooled) = async_channel::bounded(TUNNEL_CHANNELS);
        let is_exec = features::EXEC.is_built && service.is_exec();
        let calls = Arc::new(Queues { ordinary: ordinary_sender, pooled: pooled_sender });
        handle.serve_streams(StreamService { service, from, namings, calls }).await?;
        Ok(Dispatcher { handle: handle.clone(), is_exec, ordinary, pooled })
    }

    /// Waits for a pooled call. Returns `None` if the node has ended.
    pub(super) async fn next_pooled(&self) -> Option<Call> {
        self.pooled.recv().await.ok()
    }

    /// Passes calls to the program, until the program or the node is gone.
    pub(in crate::app::frontend) async fn pass_calls(&mut self, program: &PolledSocket) {
        self.pass_calls_from(None, program).await;
    }

    /// Like [`Self::pass_calls`], but begins with a result of [`Self::next_pooled`]. Returns whether the program
    /// was busy with a call when it ended.
    pub(super) async fn pass_calls_from(&mut self, first: Option<Call>, program: &PolledSocket) -> bool {
        let mut session = Session {
            ordinary: Box::pin(self.ordinary.clone()),
            applications: Box::pin(self.pooled.clone()),
            first,
            pool: Optional::new(PooledCalls::new),
            board: None,
            idle_workers: 0,
            has_started: false,
        };
        if features::EXEC.is_built && self.is_exec {
            let Some(board) = Board::new(self.handle.clone()).await else { return false };
            session.board = Some(board);
        }
        let mut has_job = false;
        loop {
            let event = poll_fn(|cx| session.poll(program, cx)).await;
            let has_job_ended =
                matches!(event, Event::Requested | Event::Ended) && std::mem::take(&mut has_job);
            if has_job_ended && let Some(board) = session.board() {
                board.on_job_ended().await;
            }
            match event {
                Event::Requested => {
                    session.has_started = true;
                    session.idle_workers = session.idle_workers.saturating_add(1);
                }
                Event::Applied(call) => {
                    if features::EXEC.is_built {
                        session.greet(call, self.handle.own_tags().await.unwrap_or_default());
                    }
                }
                // If passing fails, the caller sees its channel close.
                Event::Ready(Call { peer, socket, .. }) => {
                    let id = peer.to_base58();
                    if passing::pass(program.get_ref().as_fd(), id.as_bytes(), std::slice::from_ref(&socket))
                        .is_ok()
                    {
                        session.idle_workers -= 1;
                        has_job = true;
                        if let Some(board) = session.board() {
                            board.on_job_started(peer, socket).await;
                        }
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
    fn poll(&mut self, program: &PolledSocket, cx: &mut Context<'_>) -> Poll<Event> {
        if let Poll::Ready(read) = program.poll_read(cx, |socket| socket.as_ref().read(&mut [0])) {
            return Poll::Ready(if matches!(read, Ok(1)) { Event::Requested } else { Event::Ended });
        }
        if let Some(board) = self.board()
            && let Poll::Ready(change) = board.poll(cx)
        {
            return Poll::Ready(Event::Board(change));
        }
        let promised = self.pool.get().map_or(0, PooledCalls::offer_count);
        if self.idle_workers > promised
            && let Poll::Ready(call) = self.ordinary.poll_next_unpin(cx)
        {
            return Poll::Ready(call.map_or(Event::Ended, Event::Ready));
        }
        if !self.has_started {
            return Poll::Pending;
        }
        let admission = self.board().map(|board| board.admission()).unwrap_or_default();
        let Some(pool) = self.pool.get_mut() else { return Poll::Pending };
        if let Poll::Ready(claimed) = pool.poll(self.idle_workers, admission, Instant::now(), cx) {
            return Poll::Ready(match claimed {
                Claimed::Worker(call) => Event::Ready(call),
                Claimed::Board(hold, event, socket) => Event::Board(Change::Holder(hold, event, socket)),
            });
        }
        let call = match self.first.take() {
            Some(call) => Some(call),
            None => ready!(self.applications.poll_next_unpin(cx)),
        };
        Poll::Ready(call.map_or(Event::Ended, Event::Applied))
    }

    fn greet(&mut self, call: Call, tags: Vec<String>) {
        let greeting = match self.board() {
            Some(board) => board.greeting(call.peer, tags),
            None => Greeting { tags, ..Greeting::default() },
        };
        self.pool.with(|pool| pool.greet(call, &greeting));
    }

    /// Returns `None` if the node has ended. A device that is no board closes the call of a would-be holder.
    async fn on_board_change(&mut self, change: Change) -> Option<()> {
        let Some(board) = self.board() else { return Some(()) };
        let before = board.admission();
        board.on_change(change).await?;
        let admission = board.admission();
        if admission != before {
            self.pool.with(|pool| pool.dismiss(admission));
        }
        Some(())
    }

    /// Returns the board. A build without jobs does not link its code.
    fn board(&mut self) -> Option<&mut Board> {
        if features::EXEC.is_built { self.board.as_mut() } else { None }
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        // The waiting calls would otherwise stay queued for as long as the node holds the senders.
        for queue in [&self.ordinary, &self.pooled] {
            queue.close();
            while queue.try_recv().is_ok() {}
        }
    }
}

impl Calls for Queues {
    fn is_open(&self) -> bool {
        self.ordinary.is_open()
    }

    fn takes_pooled_calls(&self) -> bool {
        true
    }

    fn offer(&self, call: Call) -> Result<Option<Arc<Failure>>, Reason> {
        if call.service.is_pooled() { self.pooled.offer(call) } else { self.ordinary.offer(call) }
    }
}
