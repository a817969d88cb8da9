//! Listening sockets that are retried in the background until they can be opened.
//!
//! A configured address may only become usable after the start: DHCP may not have assigned it yet, or another
//! program may still use the port. The node then runs without that server in the meantime, and reports a
//! fault.

use std::{fmt::Display, sync::Arc};

use smol::future;
use warren_base::{
    backoff::Backoff,
    delay::Delay,
    faults::{FaultList, Kind, faults},
    logs,
    mutex::Mutex,
    on_thread,
};
use warren_engine::api::Handle;
use warren_model::limits::{NAMED_RETRY_FIRST, NAMED_RETRY_MOST};

/// Delays between attempts to open a socket.
const RETRY: Backoff = Backoff { first: NAMED_RETRY_FIRST, most: NAMED_RETRY_MOST };

/// A server that is either open, or will be opened as soon as that succeeds.
pub(super) struct PendingServer<T> {
    /// The server, if the first attempt has opened it.
    opened: Option<T>,
    /// Makes another attempt, and reports its result.
    open: Box<dyn FnMut() -> Option<T> + Send>,
}

impl<T: Send + 'static> PendingServer<T> {
    pub(super) fn new(opened: Option<T>, open: impl FnMut() -> Option<T> + Send + 'static) -> Self {
        Self { opened, open: Box::new(open) }
    }

    /// Makes the first attempt to open the server. `option` names the setting that asks for the server, for
    /// use in messages. While attempts fail, a fault for that setting is active.
    ///
    /// # Errors
    /// Returns the error of the first attempt if `is_permanent` is true for it.
    pub(super) fn open<E: Display>(
        option: String,
        open: impl Fn() -> Result<T, E> + Send + 'static,
        is_permanent: impl Fn(&E) -> bool,
        faults: &FaultList,
    ) -> Result<Self, E> {
        let opened = match open() {
            Ok(opened) => Ok(opened),
            Err(e) if is_permanent(&e) => return Err(e),
            Err(e) => Err(e.to_string()),
        };
        report(&option, opened.as_ref().err(), faults);
        let faults = faults.clone();
        Ok(Self::new(opened.ok(), move || {
            let opened = open().map_err(|e| e.to_string());
            report(&option, opened.as_ref().err(), &faults);
            opened.inspect(|_| logs::info!("{option} works now")).ok()
        }))
    }

    /// Waits until the server is open. Returns `None` if the node stops first.
    pub(super) async fn opened(self, node: &Handle) -> Option<T> {
        let PendingServer { opened, mut open } = self;
        if opened.is_some() {
            return opened;
        }
        // `retry` is not generic, so an attempt passes the server back through this slot.
        let slot = Arc::new(Mutex::new(None));
        let slot_of_attempt = slot.clone();
        let attempt = move || {
            let Some(server) = open() else { return false };
            *slot_of_attempt.lock() = Some(server);
            true
        };
        retry(Box::new(attempt), node).await;
        slot.lock().take()
    }
}

/// Repeats `attempt` until it returns `true` or the node stops.
async fn retry(attempt: Box<dyn FnMut() -> bool + Send>, node: &Handle) {
    let attempt = Arc::new(Mutex::new(attempt));
    let mut delay = RETRY.first;
    let succeeded = async {
        loop {
            Delay::new(RETRY.advance(&mut delay)).await;
            // Use a thread, since a Unix socket's path may be on a disk that hangs. If no thread can be
            // spawned, the attempt counts as failed.
            let attempt = attempt.clone();
            if on_thread::run(move || attempt.lock()()).await.unwrap_or(false) {
                return;
            }
        }
    };
    future::or(succeeded, node.ended()).await;
}

/// Raises the fault that `option` is not listening, or clears the fault if `why` is `None`.
fn report(option: &str, why: Option<&String>, faults: &FaultList) {
    let message = |why| format!("{option} does not work yet ({why}): free that address, or give another one");
    faults!(faults, Kind::NotListening).set(&option, why.map(message));
}
