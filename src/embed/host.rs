//! Starts a node and drives it on one thread. Both the program and [`Builder`](super::Builder) use this module.
//!
//! A [`Host`] owns the node's key and executor, and divides the thread's time between the node's main loop and the
//! executor's tasks.

use std::{
    fs::File,
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use libp2p::identity::Keypair;
use smol::{Executor, future};
use warren_base::{accounts::Account, bell::WhenWoken, delay::Delay, random};
use warren_engine::{
    api::Handle,
    limits::GOODBYE,
    node::{Node, StartFault},
    settings::Config,
    state_dir::{self, NoKey},
};

use super::reactor;

/// Stack size of a node's thread. It equals that of a main thread, since debug builds need that much.
const NODE_STACK_BYTES: usize = 8 * 1024 * 1024;

/// How long tasks that are always ready, such as those of a download, may run before they yield to the node.
const TASK_TIME_SLICE: Duration = Duration::from_micros(300);

/// Maximum time that `poll_fairly` counts for one poll of the node or the tasks. A longer poll probably means
/// that the process was suspended.
const LONGEST_TURN: Duration = Duration::from_secs(1);

/// The resources that a node needs for as long as it runs.
pub(crate) struct Host {
    /// Runs the tasks of the node and of its frontends.
    pub(crate) executor: Arc<Executor<'static>>,
    pub(crate) key: Keypair,
    /// Keeps a second node from using the same peer ID and files.
    _lock: Option<File>,
}

impl Host {
    /// Loads the key that `config` names, and locks it. Waits up to `patience` for another node to release the lock.
    pub(crate) fn open(config: &mut Config, patience: Duration) -> Result<Self, NoKey> {
        state_dir::open_directory(config, patience).map(|(key, lock)| Self::new(key, lock))
    }

    /// Creates a host for a key that has no file. The state files in `config` belong to another identity, so they are
    /// removed from `config`.
    pub(crate) fn with_key(config: &mut Config, key: Keypair) -> Self {
        config.kept = None;
        Self::new(key, None)
    }

    fn new(key: Keypair, lock: Option<File>) -> Self {
        Host { executor: Arc::new(Executor::new()), key, _lock: lock }
    }

    /// Creates the node and its first handle. The caller then drives the node with [`Self::run`].
    pub(crate) fn start(&self, config: &Config) -> Result<(Node, Handle), StartFault> {
        // Charges the allocations of this function to the node in the memory metrics.
        let _entered = Account::Node.enter();
        seed_this_thread();
        Node::from_config(config, self.key.clone(), self.executor.clone())
    }

    /// Runs `work` and the executor's tasks on this thread until `work` completes. `work` is boxed because moving a
    /// node across the stack would touch half a megabyte of stack, which then stays resident.
    pub(crate) fn run(&self, mut work: Pin<Box<dyn Future<Output = ()> + '_>>) {
        seed_this_thread();
        // `Executor::run` would yield only after 200 tasks, and the node would not be polled in the meantime.
        let tasks = async {
            loop {
                self.executor.tick().await;
                let until = Instant::now() + TASK_TIME_SLICE;
                while self.executor.try_tick() {
                    if Instant::now() > until {
                        future::yield_now().await;
                        break;
                    }
                }
            }
        };
        reactor::block_on(pin!(poll_fairly([WhenWoken::new(work.as_mut()), WhenWoken::new(pin!(tasks))])));
    }

    /// Runs the remaining tasks of a stopped node for up to [`GOODBYE`], so that they close their sockets. This matters
    /// if the process keeps running.
    pub(super) fn finish(self) {
        let finished = async {
            while !self.executor.is_empty() {
                self.executor.tick().await;
            }
        };
        future::block_on(future::or(finished, Delay::new(GOODBYE)));
    }

    /// Starts a thread that can run a node.
    pub(crate) fn thread(work: Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle<()>> {
        thread::Builder::new().name("warren".into()).stack_size(NODE_STACK_BYTES).spawn(work)
    }
}

/// Seeds `fastrand`, which generates the IDs that distinguish the starts of a node. Its default seed comes from the time
/// since boot, which can be equal for two boots on a device with a coarse clock.
fn seed_this_thread() {
    // Without a source of randomness the node cannot make connections either, and reports that error.
    if let Ok(seed) = random::bytes() {
        fastrand::seed(u64::from_ne_bytes(seed));
    }
}

/// Polls two futures until one completes. While both have work, they get equal time. On a router, one poll of the node or
/// of a task can take a hundred times as long as the next, so simply alternating would let one starve the other.
fn poll_fairly(mut sides: [WhenWoken<'_, ()>; 2]) -> impl Future<Output = ()> {
    // `WhenWoken` records whether a future's own waker was woken, and so whether that future has work.
    let mut spent = [Duration::ZERO; 2];
    future::poll_fn(move |cx| {
        // When the previous poll ended. Reusing it saves one reading of the clock per poll.
        let mut previous_end = None;
        let mut worked = Duration::ZERO;
        // The loop notices by itself when a side is woken. Waking the thread as well would make the reactor check for
        // events once more before it waits, which takes five system calls.
        let awake = &mut Context::from_waker(Waker::noop());
        loop {
            let chosen = match (sides[0].is_woken(awake), sides[1].is_woken(awake)) {
                // Registers the thread's waker with both sides. Until then, another thread may have woken one.
                (false, false) if sides.iter().any(|side| side.is_woken(cx)) => continue,
                (false, false) => return Poll::Pending,
                (true, false) => 0,
                (true, true) if spent[0] <= spent[1] => 0,
                _ => 1,
            };
            let other = 1 - chosen;
            // The other side counts as having spent at least as much, so that it cannot save up time while it
            // is idle, and then keep the thread for long.
            spent[other] = spent[other].max(spent[chosen]);
            let began = previous_end.unwrap_or_else(Instant::now);
            if Pin::new(&mut sides[chosen]).poll(awake).is_ready() {
                return Poll::Ready(());
            }
            let now = Instant::now();
            previous_end = Some(now);
            spent[chosen] += (now - began).min(LONGEST_TURN);
            worked += now - began;
            if worked > reactor::WORK_BETWEEN_CHECKS {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use warren_base::bell::Bell;

    use super::*;

    #[test]
    fn two_starts_draw_different_ids_even_if_their_clocks_agree() {
        let draw = || {
            let mut id = 0;
            fastrand::seed(1);
            Host::new(Keypair::generate_ed25519(), None).run(Box::pin(async { id = fastrand::u64(..) }));
            id
        };
        assert_ne!(draw(), draw());
    }

    #[test]
    fn only_a_side_that_is_woken_after_the_poll_wakes_the_thread() {
        let stays_asleep = |side| {
            let thread = Bell::new();
            let has_woken_thread = || thread.poll(&mut Context::from_waker(Waker::noop())).is_ready();
            assert!(has_woken_thread(), "a new bell has rung");
            let (sender, receiver) = async_channel::bounded(1);
            let working = pin!(async {
                future::yield_now().await;
                let _ = receiver.recv().await;
            });
            let idle = pin!(future::pending());
            let mut sides = [WhenWoken::new(working), WhenWoken::new(idle)];
            sides.swap(0, side);
            let mut both = pin!(poll_fairly(sides));
            assert!(both.as_mut().poll(&mut Context::from_waker(&thread.waker)).is_pending());
            if has_woken_thread() {
                return false;
            }
            assert!(sender.try_send(()).is_ok() && has_woken_thread());
            true
        };
        for side in 0..2 {
            // A poll that happens to take long wakes the thread on purpose.
            assert!((0..100).any(|_| stays_asleep(side)));
        }
    }

    #[test]
    fn no_wake_up_from_another_thread_is_lost() {
        let (sender, receiver) = async_channel::bounded(1);
        let sending = thread::spawn(move || (0..20_000).try_for_each(|number| sender.send_blocking(number)));
        let receive = || async { while receiver.recv().await.is_ok() {} };
        future::block_on(poll_fairly([WhenWoken::new(pin!(receive())), WhenWoken::new(pin!(receive()))]));
        assert!(sending.join().is_ok_and(|sent| sent.is_ok()) && receiver.is_empty());
    }

    #[test]
    fn a_long_turn_of_either_side_is_followed_by_many_short_ones() {
        for slow_side in 0..2 {
            let turns = Cell::new(0);
            let quick = pin!(async {
                loop {
                    turns.set(turns.get() + 1);
                    future::yield_now().await;
                }
            });
            let slow = pin!(async {
                for _ in 0..10 {
                    thread::sleep(Duration::from_millis(20));
                    future::yield_now().await;
                }
            });
            let mut sides = [WhenWoken::new(slow), WhenWoken::new(quick)];
            sides.swap(0, slow_side);
            future::block_on(poll_fairly(sides));
            assert!(turns.get() > 20, "{turns:?}");
        }
    }
}
