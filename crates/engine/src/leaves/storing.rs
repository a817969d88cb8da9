//! Delays a hub's answers to new leaves until their enrolments are on disk, so that a crash cannot make the
//! hub forget a leaf that it has accepted. One write serves all calls that arrived before it.

use std::{io, mem};

use libp2p::Stream;
use smol::future;
use warren_base::store::Written;
use warren_net::internal::protocols::Caller;

use super::{registry::Registry, wire::Greeting};

/// A leaf's greeting, and the stream on which it waits for the answer.
pub(crate) struct Call {
    pub(super) caller: Caller,
    pub(super) stream: Stream,
    pub(super) greeting: Greeting,
}

/// The calls that wait for a write of the registry.
#[derive(Default)]
pub(super) struct HeldCalls {
    /// At most one call for each enrolled leaf.
    calls: Vec<Call>,
    /// The number of the latest enrolment in the write that is under way, and that write.
    write: Option<(u64, Written)>,
}

impl HeldCalls {
    pub(super) fn hold(&mut self, call: Call) {
        self.calls.retain(|earlier| earlier.caller.peer != call.caller.peer);
        self.calls.push(call);
    }

    /// Starts a write if calls are waiting and none is under way.
    pub(super) fn poll(&mut self, registry: &mut Registry) {
        if self.write.is_none() && !self.calls.is_empty() {
            self.write = Some(registry.store_enrolments());
        }
    }

    /// Waits until the write has finished, and returns the number of the latest enrolment that it has stored.
    pub(super) async fn written(&mut self) -> io::Result<u64> {
        let Some((enrolments, written)) = &mut self.write else { return future::pending().await };
        let enrolments = *enrolments;
        let result = written.await.unwrap_or_else(|cancelled| Err(io::Error::other(cancelled)));
        self.write = None;
        result.map(|()| enrolments)
    }

    pub(super) fn take(&mut self) -> Vec<Call> {
        mem::take(&mut self.calls)
    }
}
