//! Heap accounting: how many bytes each subsystem holds, for the metrics.
//!
//! Each thread has a current [`Account`], and the program's allocator charges each block to that account
//! until the block is freed. A block that changes hands thus stays with the subsystem that allocated it.
//! Nothing is counted in a build without this crate's feature `accounts`, which warren's feature `metrics`
//! enables, or in a program that embeds a node.

use std::{
    cell::Cell,
    pin::Pin,
    sync::atomic::{AtomicUsize, Ordering},
    task::{Context, Poll},
};

/// Whether this build does heap accounting.
pub(crate) const IS_BUILT: bool = cfg!(feature = "accounts");

/// A subsystem to which allocations are charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Account {
    /// The frontends (terminal, JSON, web pages and metrics), the configuration, and other threads'
    /// allocations.
    Faces,
    Mqtt,
    /// The node's event loop, commands and contacts.
    Node,
    /// Open connections with their buffers, and the circuits of a relay.
    Transport,
    /// The address book, and what is known of each connected peer.
    Connections,
    /// Kademlia and the mainline DHT.
    Discovery,
    /// NAT traversal.
    Nat,
    /// The gossipsub router, with its queues and its message cache.
    Mesh,
    /// Members, keys, and messages that wait to be delivered in order.
    Rooms,
    /// Stored and retained messages, with their indexes.
    History,
    /// The payloads of large messages, which peers fetch separately.
    Payloads,
    /// Direct messages, which go to one peer outside any room.
    Mail,
    /// Files that are sent to one peer, or received from one.
    Transfers,
    /// Forwarded ports.
    Tunnels,
}

/// The accounts' names, in the order of [`Account`].
const NAMES: [&str; Account::Tunnels as usize + 1] = [
    "faces",
    "mqtt",
    "node",
    "transport",
    "connections",
    "discovery",
    "nat",
    "mesh",
    "rooms",
    "history",
    "bodies",
    "mail",
    "transfers",
    "tunnels",
];

/// The bytes that each account holds, in the order of `Account`.
static BYTES: [AtomicUsize; NAMES.len()] = [const { AtomicUsize::new(0) }; _];

thread_local! {
    /// The current account. It is thread-local because the global allocator takes no argument from the code
    /// that allocates. It has no destructor and no lazy initialization, since either would allocate.
    static CURRENT: Cell<Account> = const { Cell::new(Account::Faces) };
}

/// A guard that restores the previous account when it is dropped. It must not be held across an `await`.
#[must_use]
pub struct Entered(Account);

/// A future whose allocations are charged to an account.
pub struct Charged<F>(Account, F);

impl Account {
    /// Returns this thread's current account.
    pub(crate) fn current() -> Self {
        if IS_BUILT { CURRENT.get() } else { Account::Faces }
    }

    /// Makes this the thread's current account until the guard is dropped.
    pub fn enter(self) -> Entered {
        let guard = Entered(Account::current());
        self.switch();
        guard
    }

    /// Makes this the thread's current account until the innermost [`Entered`] is dropped.
    pub fn switch(self) {
        if IS_BUILT {
            CURRENT.set(self);
        }
    }

    /// Wraps a future so that its allocations, and those of the tasks that it spawns, are charged to this
    /// account.
    pub fn charging<F: Future + Unpin>(self, future: F) -> Charged<F> {
        Charged(self, future)
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        self.0.switch();
    }
}

impl<F: Future + Unpin> Future for Charged<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let _entered = self.0.enter();
        Pin::new(&mut self.1).poll(cx)
    }
}

/// Adds `bytes` to the account with the given number, or else to the current account, and returns the
/// account's number, which is its position in [`Account`]. The addition wraps, so the allocator credits a
/// freed block by passing that number and the block's negated size.
pub fn charge(number: Option<u8>, bytes: usize) -> u8 {
    let number = number.unwrap_or_else(|| Account::current() as u8);
    if let Some(total) = BYTES.get(usize::from(number)) {
        total.fetch_add(bytes, Ordering::Relaxed);
    }
    number
}

/// Returns the name of each account, and the bytes that it has allocated and not freed.
pub fn totals() -> impl Iterator<Item = (&'static str, usize)> {
    NAMES.into_iter().zip(&BYTES).map(|(name, bytes)| (name, bytes.load(Ordering::Relaxed)))
}

#[cfg(feature = "accounts")]
#[cfg(test)]
mod tests {
    use smol::{Executor, block_on};

    use super::*;
    use crate::task;

    #[test]
    fn a_task_works_for_the_account_that_spawned_it() {
        let (executor, (sender, seen)) = (Executor::new(), async_channel::unbounded());
        let task = {
            let _entered = Account::Mail.enter();
            task::spawn(&executor, async move {
                sender.try_send(Account::current()).expect("open");
                Account::Nat.switch();
                smol::future::yield_now().await;
                sender.try_send(Account::current()).expect("open");
            })
        };
        block_on(executor.run(task));
        assert_eq!([seen.try_recv(), seen.try_recv()], [Ok(Account::Mail); 2]);
        assert_eq!(Account::current(), Account::Faces);
    }

    #[test]
    fn a_block_goes_back_to_the_account_that_paid() {
        let mail = || totals().find(|(name, _)| *name == "mail").map(|(_, bytes)| bytes);
        let number = {
            let _entered = Account::Mail.enter();
            charge(None, 700)
        };
        assert_eq!(mail(), Some(700));
        charge(Some(number), 200_usize.wrapping_neg());
        assert_eq!(mail(), Some(500));
    }
}
