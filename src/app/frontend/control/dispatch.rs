//! Passes the calls of a service to the local program that serves them, such as `warren serve`.
//!
//! A *call* is a byte stream that a peer has opened. The program asks for each call by sending one byte, when it
//! has an idle worker, and then receives the call's socket together with the caller's peer ID. Until then the
//! call waits in the node. The callers of `warren exec` and `warren ask --any` wait at several nodes at once,
//! and `pooled` offers them idle workers.

pub(super) mod pooled;

use std::{
    future::poll_fn,
    io::Read,
    os::fd::AsFd,
    pin::pin,
    sync::Arc,
    task::{Poll, ready},
    time::Instant,
};

use async_channel::{Receiver, Sender};
use futures::StreamExt;

use self::pooled::PooledCalls;
use super::passing;
use crate::{
    base::features::{self, Optional},
    engine::{
        api::{Call, Calls, Failure, Handle, Reason, Refusal, boards::BoardEvent, internal::StreamService},
        settings::{Grantee, Service, naming::Naming},
        tunnels::limits::TUNNEL_CHANNELS,
    },
    net::transport::readiness::PolledSocket,
};

/// The frontend of one service. Dropping it withdraws the service, and closes the waiting calls.
pub(super) struct Dispatcher {
    handle: Handle,
    /// Whether the calls are jobs, whose callers the node announces.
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

enum Event {
    /// The program asks for one more call.
    Requested,
    /// A peer looks for a free device.
    Applied(Call),
    /// A call is ready for an idle worker.
    Ready(Call),
    /// The program or the node is gone.
    Ended,
}

impl Dispatcher {
    /// Offers a service to the peers in `from`, and to those that the configuration allows. See
    /// [`StreamService`] for `namings`.
    pub(super) async fn register(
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
    pub(super) async fn pass_calls(&mut self, program: &PolledSocket) {
        self.pass_calls_from(None, program).await;
    }

    /// Like [`Self::pass_calls`], but begins with a result of [`Self::next_pooled`]. Returns whether the program
    /// was busy with a call when it ended.
    pub(super) async fn pass_calls_from(&mut self, mut first: Option<Call>, program: &PolledSocket) -> bool {
        let mut ordinary = pin!(self.ordinary.clone());
        let mut applications = pin!(self.pooled.clone());
        let mut pool: Optional<PooledCalls, { features::EXEC.is_built as usize }> =
            Optional::new(PooledCalls::new);
        let mut idle_workers = 0_usize;
        // Callers are greeted only once the program has shown that it works, or they might wait for ever.
        let mut has_started = false;
        let mut has_job = false;
        loop {
            let event = poll_fn(|cx| {
                if let Poll::Ready(read) = program.poll_read(cx, |socket| socket.as_ref().read(&mut [0])) {
                    return Poll::Ready(if matches!(read, Ok(1)) { Event::Requested } else { Event::Ended });
                }
                let promised = pool.get().map_or(0, PooledCalls::offer_count);
                if idle_workers > promised
                    && let Poll::Ready(call) = ordinary.poll_next_unpin(cx)
                {
                    return Poll::Ready(call.map_or(Event::Ended, Event::Ready));
                }
                if !has_started {
                    return Poll::Pending;
                }
                let Some(pool) = pool.get_mut() else { return Poll::Pending };
                if let Poll::Ready(call) = pool.poll(idle_workers, Instant::now(), cx) {
                    return Poll::Ready(Event::Ready(call));
                }
                let call = match first.take() {
                    Some(call) => Some(call),
                    None => ready!(applications.poll_next_unpin(cx)),
                };
                Poll::Ready(call.map_or(Event::Ended, Event::Applied))
            })
            .await;
            let has_job_ended =
                matches!(event, Event::Requested | Event::Ended) && std::mem::take(&mut has_job);
            if has_job_ended {
                self.report(BoardEvent::JobEnded).await;
            }
            match event {
                Event::Requested => {
                    has_started = true;
                    idle_workers = idle_workers.saturating_add(1);
                }
                Event::Applied(call) => {
                    if features::EXEC.is_built
                        && let Some(pool) = pool.get_mut()
                    {
                        pool.greet(call, &self.handle.own_tags().await.unwrap_or_default());
                    }
                }
                // If passing fails, the caller sees its channel close.
                Event::Ready(Call { peer, socket, .. }) => {
                    if passing::pass(program.get_ref().as_fd(), peer.to_base58().as_bytes(), &[socket])
                        .is_ok()
                    {
                        idle_workers -= 1;
                        has_job = true;
                        self.report(BoardEvent::JobStarted(peer)).await;
                    }
                }
                Event::Ended => return has_job_ended,
            }
        }
    }

    async fn report(&self, event: BoardEvent) {
        if features::EXEC.is_built && self.is_exec {
            self.handle.report_board_event(event).await;
        }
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
