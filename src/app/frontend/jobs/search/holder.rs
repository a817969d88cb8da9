//! Keeps a hold alive on behalf of `warren hold`: sends heartbeats, returns after the board's reboot, and releases
//! the board once the command has stopped.
//!
//! ```text
//! client                    node
//!                      <-   ok, with the token in `hold`, and with `leftMs`
//! any byte             ->
//!                      <-   ok, with `leftMs`: how long the command may still run
//!                      <-   ok, with the reason in `lost`, if the command must stop
//! closes its side      ->   the command has stopped; the node releases the board, and closes the connection
//! ```

use std::{
    net::Shutdown,
    pin::pin,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use smol::future::or;
use warren_base::{delay::Delay, mutex::Mutex, timeout::timeout};
use warren_engine::{
    api::Handle,
    settings::jobs::{ABSENCE, STOP_TIME},
};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_tunnels::{Reason, Service};

use super::{
    answer,
    call::{OpenCall, read_byte},
    lease::{Cause, Lease},
    write,
};
use crate::app::frontend::{
    jobs::dispatch::exchange::{HEARTBEAT, RELEASE, Request},
    json::Object,
};

/// Interval between heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// How long the board may take for an answer before the call is replaced.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// Pause between two calls at a board that is away.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How long a board that has not been away may deny its holder. It does so while its runner restarts. After a
/// reboot it may also wait for its clock to be set, and so has all of [`ABSENCE`].
const DENIAL: Duration = Duration::from_secs(60);

/// How long a client whose command has stopped is kept waiting for each answer of the board, which may be away.
const FAREWELL_TIME: Duration = Duration::from_secs(2);

pub(super) struct Holder {
    handle: Handle,
    board: PeerId,
    id: u64,
    /// `None` while the board is away.
    call: Option<OpenCall>,
    /// Since when the board has denied each call.
    denied_since: Option<Instant>,
}

/// The end of a hold before that of its command.
struct Loss {
    cause: Cause,
    /// Whether the board is free already, so that the command gets no time to clean up.
    is_board_free: bool,
}

impl Holder {
    pub(super) fn without_call(handle: Handle, board: PeerId, id: u64) -> Self {
        Holder { handle, board, id, call: None, denied_since: None }
    }

    /// Answers a board's offer with this hold. Returns `None` unless the board confirms it.
    pub(super) async fn take(&mut self, call: OpenCall) -> Option<Lease> {
        let lease = Lease::new(call.greeting.hold_limit());
        call.request(Request::Hold(self.id));
        if !is_answered(&call).await {
            return None;
        }
        self.call = Some(call);
        Some(lease)
    }

    /// Confirms the hold to the client, and keeps the board until the client has closed its side of the connection.
    pub(super) async fn serve(mut self, mut lease: Lease, client: &PolledSocket, confirmation: Object) {
        write(client, confirmation.number("leftMs", lease.left().as_millis()).line());
        let lease = Mutex::new(lease);
        let loss = or(answer_client(&lease, client), async { Some(self.keep(&lease).await) }).await;
        if let Some(loss) = loss {
            loss.report(client);
            while read_byte(client).await.is_some() {}
        } else if let Some(loss) = self.find_unnoticed_loss(&lease).await {
            loss.report(client);
        }
        let mut release = pin!(self.release());
        let is_released = timeout(FAREWELL_TIME, &mut release).await.is_some();
        // The client waits for this, and may be gone.
        let _ = client.get_ref().shutdown(Shutdown::Both);
        if !is_released {
            release.await;
        }
    }

    /// Tells the board that the command has stopped, until it greets without the hold. A closed call proves nothing,
    /// because the last job of a hold may have rebooted the board.
    pub(super) async fn release(&mut self) {
        let attempts = async {
            if let Some(call) = self.call.take() {
                send_release(call).await;
            }
            let mut pause = Duration::ZERO;
            while let Some(call) = self.call_board().await
                && call.greeting.kept_hold() == Some(self.id)
            {
                Delay::new(pause).await;
                call.request(Request::Resume(self.id, Duration::ZERO));
                send_release(call).await;
                pause = RETRY_PAUSE;
            }
        };
        // By then a board that runs has freed itself.
        timeout(ABSENCE + STOP_TIME, attempts).await;
    }

    /// Renews the lease until the board refuses that. This may be cancelled at any time.
    async fn keep(&mut self, lease: &Mutex<Lease>) -> Loss {
        loop {
            if let Some(call) = &self.call {
                // The wait ends early if the call closes, or if the board asks for its release.
                while timeout(HEARTBEAT_INTERVAL, read_byte(&call.socket)).await.is_none() {
                    let sent_at = lease.lock().age();
                    call.send(&[HEARTBEAT]);
                    if !is_answered(call).await {
                        break;
                    }
                    lease.lock().renew(sent_at, call.greeting.hold_limit());
                }
            }
            if let Err(loss) = self.resume(lease).await {
                return loss;
            }
        }
    }

    /// Asks a board that has been out of reach whether it still has the hold, which decides the exit code.
    async fn find_unnoticed_loss(&mut self, lease: &Mutex<Lease>) -> Option<Loss> {
        let silence = lease.lock().silence();
        if self.call.is_some() && silence < ANSWER_TIME {
            return None;
        }
        if let Some(resumed) = timeout(FAREWELL_TIME, self.resume(lease)).await {
            return resumed.err();
        }
        // A board that is away counts as rebooting, but one that keeps denying its holder does not.
        let is_denied = self.denied_since.is_some_and(|since| since.elapsed() >= ANSWER_TIME);
        is_denied.then_some(Loss { cause: Cause::Denied, is_board_free: false })
    }

    /// Replaces the call, and renews the lease over the new one.
    async fn resume(&mut self, lease: &Mutex<Lease>) -> Result<(), Loss> {
        self.call = None;
        loop {
            let call = self.call_board().await.ok_or(Loss { cause: Cause::Denied, is_board_free: false })?;
            let limit = call.greeting.hold_limit();
            lease.lock().on_greeting(limit);
            if call.greeting.hold != Some(self.id) {
                let is_board_free = call.greeting.ending_hold != Some(self.id);
                let cause = if is_board_free { Cause::Forgotten } else { Cause::Released };
                return Err(Loss { cause: lease.lock().limit_or(cause), is_board_free });
            }
            let sent_at = lease.lock().age();
            call.request(Request::Resume(self.id, sent_at));
            if is_answered(&call).await {
                lease.lock().renew(sent_at, limit);
                self.call = Some(call);
                return Ok(());
            }
            Delay::new(RETRY_PAUSE).await;
        }
    }

    /// Calls the board until it greets. Returns `None` if it has withdrawn this node's permission.
    async fn call_board(&mut self) -> Option<OpenCall> {
        let began_at = Instant::now();
        let mut was_away = false;
        while was_away || began_at.elapsed() < DENIAL {
            let answer = timeout(ANSWER_TIME, OpenCall::open(&self.handle, self.board, Service::Exec)).await;
            let denied_since = self.denied_since.take();
            match answer {
                Some(Ok(call)) => return Some(call),
                Some(Err(Reason::Denied | Reason::Expired | Reason::Unsupported)) => {
                    self.denied_since = Some(denied_since.unwrap_or_else(Instant::now));
                }
                Some(Err(_)) | None => was_away = true,
            }
            Delay::new(RETRY_PAUSE).await;
        }
        None
    }
}

impl Loss {
    fn report(&self, client: &PolledSocket) {
        let line = answer()
            .text("lost", &self.cause.explain())
            .flag_if("timedOut", matches!(self.cause, Cause::TimeLimit(_)))
            .flag_if("free", self.is_board_free);
        write(client, line.line());
    }
}

/// Answers the client's questions until it closes its side of the connection, or the lease runs out.
async fn answer_client(lease: &Mutex<Lease>, client: &PolledSocket) -> Option<Loss> {
    loop {
        let left = lease.lock().left();
        if left.is_zero() {
            return Some(Loss { cause: lease.lock().limit_or(Cause::Absent), is_board_free: false });
        }
        // A timer stands still while the machine is suspended, and a lower limit shortens the lease.
        if let Some(question) = timeout(left.min(HEARTBEAT_INTERVAL), read_byte(client)).await {
            question?;
            write(client, answer().number("leftMs", lease.lock().left().as_millis()).line());
        }
    }
}

/// Releases the board, and waits until it closes the call.
async fn send_release(call: OpenCall) {
    call.send(&[RELEASE]);
    // The answer to an earlier request may come first.
    let closed = async { while read_byte(&call.socket).await.is_some() {} };
    timeout(ANSWER_TIME, closed).await;
}

async fn is_answered(call: &OpenCall) -> bool {
    timeout(ANSWER_TIME, read_byte(&call.socket)).await == Some(Some(HEARTBEAT))
}
