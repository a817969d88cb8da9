//! Applies the terms of a board to its calls, answers its holder, and limits the time of a job.
//!
//! The node owns the terms, and ends a hold whose holder is silent (see `warren_engine::boards`).

use std::{
    io::Read,
    net::Shutdown,
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use libp2p::PeerId;
use socket2::Socket;
use warren_base::{delay::Delay, logs};
use warren_engine::api::{BoardEvent, Handle, Hold, Terms};

use super::{
    exchange::{Greeting, HEARTBEAT, RELEASE},
    pooled::{Admission, HolderCall},
};

/// How long after its time limit a job is ended. The caller, whose clock may have started a moment later, then
/// knows that the limit was the reason.
const LIMIT_SLACK: Duration = Duration::from_secs(1);

pub(super) struct Board {
    handle: Handle,
    terms: Terms,
    holder: Option<Box<HolderCall>>,
    /// The caller and the socket of the running job. The runner kills a job whose socket is shut down.
    job: Option<(PeerId, Socket)>,
    job_timer: Delay,
}

/// An event for [`Board::on_change`].
pub(super) enum Change {
    TermsOutdated,
    Heartbeat(Hold),
    Released(Hold),
    /// A caller begins or resumes a hold over this call.
    Holder(Box<HolderCall>, BoardEvent),
}

impl Board {
    /// Returns `None` if the node has ended.
    pub(super) async fn new(handle: Handle) -> Option<Self> {
        let terms = stored_terms(&handle).await?;
        Some(Board { handle, terms, holder: None, job: None, job_timer: Delay::never() })
    }

    pub(super) fn admission(&self) -> Admission {
        let Terms { hold, is_hold_ending, is_drained, .. } = self.terms;
        Admission { hold, is_hold_ending, is_drained }
    }

    pub(super) fn greeting(&self, caller: PeerId, tags: Vec<String>) -> Greeting {
        let Terms { hold, is_hold_ending, is_drained, limits, .. } = self.terms;
        let mut greeting = Greeting { tags, limits: Some(limits), is_drained, ..Greeting::default() };
        let id = hold.filter(|hold| hold.holder == caller).map(|hold| hold.id);
        if is_hold_ending {
            greeting.ending_hold = id;
        } else {
            greeting.hold = id;
        }
        greeting
    }

    pub(super) async fn on_job_started(&mut self, caller: PeerId, socket: Socket) {
        self.job = Some((caller, socket));
        self.job_timer.set(self.terms.limits.job.map(|limit| Instant::now() + limit + LIMIT_SLACK));
        self.handle.report_board_event(BoardEvent::JobStarted(caller)).await;
    }

    pub(super) async fn on_job_ended(&mut self) {
        self.job = None;
        self.job_timer.set(None);
        self.handle.report_board_event(BoardEvent::JobEnded).await;
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Change> {
        if self.job.is_some()
            && Pin::new(&mut self.job_timer).poll(cx).is_ready()
            && let Some((caller, socket)) = self.job.take()
        {
            logs::info!("the job of {caller} has reached --max-job-time");
            // The caller may have closed the socket already.
            let _ = socket.shutdown(Shutdown::Both);
        }
        if Pin::new(&mut self.terms.outdated).poll(cx).is_ready() {
            return Poll::Ready(Change::TermsOutdated);
        }
        let Some(HolderCall { hold, socket, .. }) = self.holder.as_deref() else { return Poll::Pending };
        let mut byte = [0];
        match (socket.poll_read(cx, |socket| socket.as_ref().read(&mut byte)), byte) {
            (Poll::Ready(Ok(1)), [HEARTBEAT]) => return Poll::Ready(Change::Heartbeat(*hold)),
            (Poll::Ready(Ok(1)), [RELEASE]) => return Poll::Ready(Change::Released(*hold)),
            (Poll::Ready(_), _) => self.holder = None,
            (Poll::Pending, _) => {}
        }
        Poll::Pending
    }

    /// Returns `None` if the node has ended.
    pub(super) async fn on_change(&mut self, change: Change) -> Option<()> {
        match change {
            Change::TermsOutdated => {
                self.update_terms().await?;
                if self.terms.is_hold_ending {
                    self.answer_holder();
                }
            }
            Change::Heartbeat(hold) => {
                self.handle.report_board_event(BoardEvent::HoldRenewed(hold)).await;
                self.answer_holder();
            }
            Change::Released(hold) => {
                self.handle.report_board_event(BoardEvent::HoldReleased(hold)).await;
                self.update_terms().await?;
            }
            Change::Holder(call, event) => {
                self.holder = Some(call);
                self.handle.report_board_event(event).await;
                self.update_terms().await?;
                self.answer_holder();
            }
        }
        // The holder calls again, and learns the new limit from the greeting.
        self.holder.take_if(|call| call.known_limit != self.terms.limits.hold);
        Some(())
    }

    async fn update_terms(&mut self) -> Option<()> {
        self.terms = stored_terms(&self.handle).await?;
        self.holder.take_if(|call| self.terms.hold != Some(call.hold));
        Some(())
    }

    fn answer_holder(&self) {
        if let Some(call) = &self.holder {
            let answer = if self.terms.is_hold_ending { RELEASE } else { HEARTBEAT };
            // If the socket has failed, reading it reports that.
            let _ = call.socket.get_ref().send(&[answer]);
        }
    }
}

/// Returns the terms once they are stored. A power cut could otherwise lose a hold that its holder relies on, or
/// bring one back after another caller's job.
async fn stored_terms(handle: &Handle) -> Option<Terms> {
    let mut terms = handle.board_terms().await.ok()?;
    // The node reports a failed write as a fault, and the board works on without the file.
    let _ = (&mut terms.stored).await;
    Some(terms)
}
