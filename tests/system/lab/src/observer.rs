//! Keeps account of a node's output as it is read, for more messages than could be queued as events.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::Deserialize;

use crate::node::{Handled, Tap};

/// A ledger that is shared by the thread that reads a node's output and the one that asks.
#[derive(Default)]
pub struct Observer<L>(Arc<Mutex<L>>);

/// What somebody wants to know of a node's output.
pub trait Ledger: Send + 'static {
    fn take(&mut self, output: &Output<'_>) -> Handled;
}

/// The parts of a line of output that ledgers look at. Those that a line lacks are empty.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Output<'a> {
    pub event: &'a str,
    pub cmd: &'a str,
    pub peer_id: &'a str,
    pub message_id: &'a str,
    #[serde(borrow)]
    pub text: Cow<'a, str>,
    pub missed: u64,
    pub id: Option<u64>,
    /// All of the line.
    #[serde(skip)]
    pub line: &'a str,
}

impl<L: Ledger> Observer<L> {
    pub fn of(ledger: L) -> Self {
        Observer(Arc::new(Mutex::new(ledger)))
    }

    /// Gives the ledger each line that is JSON.
    pub fn tap(&self) -> Tap {
        let observer = self.clone();
        Box::new(move |line| {
            let line = str::from_utf8(line).unwrap_or_default().trim_end();
            serde_json::from_str(line)
                .map_or(Handled::No, |output| observer.account().take(&Output { line, ..output }))
        })
    }

    pub fn account(&self) -> MutexGuard<'_, L> {
        lock(&self.0)
    }
}

impl<L> Clone for Observer<L> {
    fn clone(&self) -> Self {
        Observer(Arc::clone(&self.0))
    }
}

impl Output<'_> {
    /// Drops the line, unless it is one that the driver waits for: the node's name, its addresses, or a numbered reply.
    pub fn unless_awaited(&self) -> Handled {
        let is_awaited = matches!(self.event, "started" | "listening") || self.id.is_some();
        if is_awaited { Handled::No } else { Handled::Yes }
    }
}

pub(crate) fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    // Whoever panicked did so between two entries.
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
