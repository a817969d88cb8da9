//! What the operator named with an option, and what may be there only later: an address that DHCP assigns after the
//! start, or a port that another program still uses.

use std::{fmt::Display, sync::Arc};

use smol::future;

use crate::{
    base::{
        backoff::Backoff,
        delay::Delay,
        faults::{FaultList, Kind, faults},
        logs,
        mutex::Mutex,
        on_thread,
    },
    engine::{api::Handle, limits},
};

/// Between attempts to open it.
const RETRY: Backoff = Backoff { first: limits::NAMED_RETRY_FIRST, most: limits::NAMED_RETRY_MOST };

/// Opened, or to be opened as soon as that works.
pub(super) struct Named<T> {
    opened: Option<T>,
    /// Makes another attempt, and reports its result.
    open: Box<dyn FnMut() -> Option<T> + Send>,
}

impl<T: Send + 'static> Named<T> {
    pub(super) fn new(opened: Option<T>, open: impl FnMut() -> Option<T> + Send + 'static) -> Self {
        Self { opened, open: Box::new(open) }
    }

    /// Opens it, or reports why that does not work yet.
    ///
    /// # Errors
    /// `is_permanent` is true for the error.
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

    /// Waits until it is open. `None`: the node has ended before.
    pub(super) async fn opened(self, node: &Handle) -> Option<T> {
        let Named { opened: None, mut open } = self else { return self.opened };
        let opened = Arc::new(Mutex::new(None));
        let result = opened.clone();
        retry(Box::new(move || open().map(|server| result.lock().replace(server)).is_some()), node).await;
        opened.lock().take()
    }
}

/// Repeats an attempt until it returns `true`, or the node ends.
async fn retry(attempt: Box<dyn FnMut() -> bool + Send>, node: &Handle) {
    let attempt = Arc::new(Mutex::new(attempt));
    let mut delay = RETRY.first;
    let succeeded = async {
        loop {
            Delay::new(RETRY.advance(&mut delay)).await;
            // A socket may be on a disk that hangs. Without a thread, the next attempt has to do.
            let attempt = attempt.clone();
            if on_thread::run(move || attempt.lock()()).await.unwrap_or(false) {
                return;
            }
        }
    };
    future::or(succeeded, node.ended()).await;
}

/// `why`: it does not work.
fn report(option: &str, why: Option<&String>, faults: &FaultList) {
    let message = |why| format!("{option} does not work yet ({why}): free that address, or give another one");
    faults!(faults, Kind::NotListening).set(&option, why.map(message));
}
