//! Keeps a hold alive on behalf of `warren hold`: sends heartbeats, returns after the board's reboot, and releases
//! the board. The node does this, so that it can also release the board of a command that was killed.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::call::{OpenCall, read_byte};
use crate::{
    app::frontend::jobs::dispatch::exchange::{HEARTBEAT, RELEASE, Request},
    base::{delay::Delay, timeout::timeout},
    engine::{
        api::{Handle, Reason},
        settings::{Service, jobs::has_passed},
    },
};

/// How long a held board may be away. Writing an image and booting it takes less.
pub(super) const ABSENCE: Duration = Duration::from_secs(10 * 60);

/// Interval between heartbeats. Several may be lost before the board ends the hold.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// How long the board may take for an answer before the call is replaced. The board waits twice as long.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// Pause between two calls at a board that is away.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How long a board may deny its holder. It does so after a reboot until its runner has started, and waits no
/// longer than this for the holder.
const DENIAL: Duration = Duration::from_secs(60);

pub(super) struct Holder {
    handle: Handle,
    board: PeerId,
    id: u64,
    began_at: Instant,
    /// `None` while the board is away.
    call: Option<OpenCall>,
}

/// Why a hold has ended before its command.
pub(super) enum Loss {
    TimeLimit(Duration),
    Forgotten,
    Denied,
    Absent,
}

impl Holder {
    /// Answers a board's offer with a new hold. Returns `None` unless the board confirms it.
    pub(super) async fn take(handle: Handle, board: PeerId, call: OpenCall) -> Option<Self> {
        let id = fastrand::u64(..);
        let began_at = Instant::now();
        call.request(Request::Hold(id));
        is_answered(&call).await.then(|| Holder { handle, board, id, began_at, call: Some(call) })
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// Keeps the hold until it is lost. This may be cancelled at any time.
    pub(super) async fn keep(&mut self) -> Loss {
        loop {
            if let Some(call) = &self.call {
                // The board says nothing unasked, so the wait ends early only if the call closes.
                while timeout(HEARTBEAT_INTERVAL, read_byte(&call.socket)).await.is_none() {
                    call.send(&[HEARTBEAT]);
                    if !is_answered(call).await {
                        break;
                    }
                }
            }
            self.call = None;
            match self.resume().await {
                Ok(call) => self.call = Some(call),
                Err(loss) => return loss,
            }
        }
    }

    /// Releases the board if it is there, and waits until it closes the call.
    pub(super) async fn release(&mut self) {
        let Some(call) = self.call.take() else { return };
        call.send(&[RELEASE]);
        // The answer to a heartbeat may come first.
        let closed = async { while read_byte(&call.socket).await.is_some() {} };
        timeout(HEARTBEAT_INTERVAL, closed).await;
    }

    /// Calls the board once more, and releases it if it still has the hold. A closed call proves nothing, because
    /// the last job of a hold may have rebooted the board.
    pub(super) async fn release_on_return(mut self) {
        self.call = self.resume().await.ok();
        self.release().await;
    }

    /// Calls the board until it answers.
    async fn resume(&self) -> Result<OpenCall, Loss> {
        let absent_since = Instant::now();
        let mut denied_since = None;
        while absent_since.elapsed() < ABSENCE {
            match timeout(ANSWER_TIME, OpenCall::open(&self.handle, self.board, Service::Exec)).await {
                Some(Ok(call)) if call.greeting.hold == Some(self.id) => {
                    call.request(Request::Resume(self.id, self.began_at.elapsed()));
                    if is_answered(&call).await {
                        return Ok(call);
                    }
                }
                Some(Ok(call)) => {
                    let limit = call.greeting.limits.and_then(|limits| limits.hold);
                    let reached = limit.filter(|limit| has_passed(*limit, self.began_at));
                    return Err(reached.map_or(Loss::Forgotten, Loss::TimeLimit));
                }
                Some(Err(Reason::Denied | Reason::Expired | Reason::Unsupported)) => {
                    if denied_since.get_or_insert_with(Instant::now).elapsed() >= DENIAL {
                        return Err(Loss::Denied);
                    }
                }
                Some(Err(_)) | None => denied_since = None,
            }
            Delay::new(RETRY_PAUSE).await;
        }
        Err(Loss::Absent)
    }
}

impl Loss {
    /// Completes the sentence "the hold has ended, because ...".
    pub(super) fn explain(&self) -> String {
        match self {
            Loss::TimeLimit(limit) => {
                format!("it took longer than the board's --max-hold-time of {} s", limit.as_secs())
            }
            Loss::Forgotten => "the board had lost contact with this node, or has lost its state".into(),
            Loss::Denied => "the board runs no jobs for this node any more".into(),
            Loss::Absent => format!("the board has not answered for {} minutes", ABSENCE.as_secs() / 60),
        }
    }
}

async fn is_answered(call: &OpenCall) -> bool {
    timeout(ANSWER_TIME, read_byte(&call.socket)).await == Some(Some(HEARTBEAT))
}
