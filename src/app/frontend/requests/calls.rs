//! Passes the calls of peers to the workers.
//!
//! The node reads the requests of a kept stream itself, so each of them can go to another process, and the node can
//! tell the caller for certain that a request was not handled.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use async_channel::Receiver;
use futures::{StreamExt, stream::FuturesUnordered};
use smol::future::or;
use warren_base::{optional::run_if, timeout::timeout};
use warren_engine::{
    api::Handle,
    requests::{BUSY, Framed, GONE, Mode, RequestHead, parse_response},
};
use warren_model::features::EXEC;

use super::{
    SMALL_BYTES,
    workers::{Incoming, Need, Shortage, Worker, Workers},
};
use crate::app::frontend::jobs::dispatch::exchange::{CLAIM, Greeting, KEEP, KEPT, OFFER, OFFER_TIME};

/// How long a worker is held for a caller that has not begun its request.
const HEAD_TIME: Duration = Duration::from_secs(30);

/// A peer's channel. Each method returns `None` when the channel has to end.
struct Caller<'a> {
    workers: &'a Workers,
    need: Need,
    /// The peer ID as text, which is slow to compute.
    id: String,
    framed: Framed,
}

/// Serves all calls that arrive. It never completes.
pub(super) async fn serve_all(workers: Arc<Workers>, calls: Receiver<Incoming>) {
    let mut calls = pin!(calls);
    let mut running = FuturesUnordered::new();
    poll_fn(|cx| {
        while let Poll::Ready(Some(call)) = calls.poll_next_unpin(cx) {
            running.push(serve(&workers, call));
        }
        while let Poll::Ready(Some(_)) = running.poll_next_unpin(cx) {}
        Poll::Pending
    })
    .await
}

async fn serve(workers: &Workers, Incoming { peer, service, duplex, handle }: Incoming) -> Option<()> {
    let is_pooled = service.is_pooled();
    let need = Need { service: service.plain(), caller: peer, needs_lane: duplex.socket().is_none() };
    let mut caller = Caller { workers, need, id: peer.to_string(), framed: Framed::over(duplex) };
    let mut worker = if is_pooled {
        run_if(|| EXEC.is_built, caller.offer_worker(&handle)).await??
    } else {
        let may_wait = true;
        workers.reserve(&caller.need, may_wait).await.ok()
    };
    if let Some(worker) = worker.take_if(|worker| !worker.uses_lanes()) {
        return worker.pass(peer, caller.framed.duplex.into_socket()?);
    }
    caller.need.needs_lane = true;
    let mut is_kept = is_pooled && worker.is_none();
    loop {
        let reading = caller.framed.read_line();
        // The caller's node closes a kept stream that is idle.
        let line = if is_kept { reading.await } else { timeout(HEAD_TIME, reading).await? }?;
        match RequestHead::parse(&line) {
            Ok(head) => caller.answer(head, worker.take()).await?,
            Err(why) => return caller.framed.write(format!("error {why}\n").as_bytes()).await,
        }
        is_kept = true;
    }
}

impl Caller<'_> {
    /// Greets a pooled call, and offers it the next idle worker. Returns that worker if the caller claims it, and
    /// none if the caller wants a kept stream instead.
    async fn offer_worker(&mut self, handle: &Handle) -> Option<Option<Worker>> {
        let greeting = Greeting { tags: handle.own_tags().await.ok()?, ..Greeting::default() }.encode();
        self.framed.write(greeting.as_bytes()).await?;
        let may_wait = true;
        let reserved = async { Some(self.workers.reserve(&self.need, may_wait).await) };
        let spoken = async {
            self.framed.readable().await;
            None
        };
        let worker = or(spoken, reserved).await.transpose().ok()?;
        if worker.is_some() {
            self.framed.write(&[OFFER]).await?;
        }
        // Whatever follows a claim belongs to the worker.
        let mut first = [0];
        let reading = poll_fn(|cx| self.framed.duplex.poll_read(cx, &mut first));
        timeout(OFFER_TIME, reading).await?.ok()?;
        if first == CLAIM.as_bytes() {
            return worker.map(Some);
        }
        drop(worker);
        let rest = timeout(OFFER_TIME, self.framed.read_line()).await??;
        (format!("{}{rest}\n", char::from(first[0])) == KEEP).then_some(())?;
        self.framed.write(format!("{KEPT}{greeting}").as_bytes()).await?;
        Some(None)
    }

    /// Passes a request to a worker, and its response back. `reserved` is tried first.
    async fn answer(&mut self, head: RequestHead, mut reserved: Option<Worker>) -> Option<()> {
        let lane_head = format!("{} {}\n", self.id, head.length);
        loop {
            let found = match reserved.take() {
                Some(worker) => Ok(worker),
                None => self.workers.reserve(&self.need, head.mode != Mode::IfIdle).await,
            };
            let mut worker = match found {
                Ok(worker) => worker,
                Err(shortage) => return self.decline(head, shortage).await,
            };
            // The caller may have given up while it waited.
            if self.framed.duplex.has_hung_up() {
                return None;
            }
            // If the worker has ended, it has seen nothing of the request, and another one can have that.
            if let Some(mut lane) = worker.take_lane()
                && let Some(missing) = self.framed.pass_start(&lane_head, head.length, &mut lane).await
            {
                return self.pass_response(head.mode, missing, worker, lane).await;
            }
            // This node has too many open files.
            if worker.is_unused() {
                return self.decline(head, Shortage::Gone).await;
            }
        }
    }

    /// Passes the `missing` bytes of a request to a lane, and the response back. If the caller leaves, the lane is
    /// closed, which tells the worker to stop.
    async fn pass_response(
        &mut self,
        mode: Mode,
        missing: usize,
        worker: Worker,
        mut lane: Framed,
    ) -> Option<()> {
        let stops_at_answer = true;
        let is_whole = self.framed.pass_rest(missing, &mut lane, stops_at_answer).await.is_some();
        let Some(line) = or(async { Some(lane.read_line().await) }, self.framed.closed()).await? else {
            worker.finish(None, true);
            return None;
        };
        let is_kept = is_whole && mode != Mode::Once;
        let length = parse_response(&line);
        let head = match &length {
            Ok(length) => format!("{}{length}\n", if is_kept { "+" } else { "" }),
            Err(why) => format!("{}error {why}\n", if is_kept { "+" } else { "" }),
        };
        let missing = lane.pass_start(&head, *length.as_ref().unwrap_or(&0), &mut self.framed).await?;
        lane.pass_rest(missing, &mut self.framed, !stops_at_answer).await?;
        let is_in_step = is_whole && (length.is_ok() || line.starts_with("error "));
        worker.finish(is_in_step.then_some(lane), length.is_err());
        is_kept.then_some(())
    }

    /// Tells the caller that its request is not handled.
    async fn decline(&mut self, head: RequestHead, shortage: Shortage) -> Option<()> {
        if shortage == Shortage::Busy && head.length <= SMALL_BYTES {
            self.framed.read_payload(head.length).await?;
            return self.framed.write(format!("{BUSY}\n").as_bytes()).await;
        }
        let line = if head.accepts_gone() { GONE } else { "error the service has stopped" };
        self.framed.write(format!("{line}\n").as_bytes()).await.and(None)
    }
}
