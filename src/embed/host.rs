//! The start of a node, for the program and for [`Builder`](super::Builder) alike.

use std::{
    fs::File,
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::Poll,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use libp2p::identity::Keypair;
use smol::{Executor, future};

use super::limits;
use crate::{
    base::{accounts::Account, bell::WhenWoken, delay::Delay, random},
    engine::{
        api::Handle,
        limits::GOODBYE,
        node::{Node, StartFault},
        settings::Config,
        state_dir::{self, NoKey},
    },
};

/// What a node needs for as long as it runs.
pub(crate) struct Host {
    /// For the tasks of the node, and of its frontends.
    pub(crate) executor: Arc<Executor<'static>>,
    pub(crate) key: Keypair,
    /// Keeps a second node from using the same peer ID and files.
    _lock: Option<File>,
}

impl Host {
    /// Loads the key that `config` names, and locks it. `patience`: how long another node may take to release it.
    pub(crate) fn open(config: &mut Config, patience: Duration) -> Result<Self, NoKey> {
        state_dir::open_directory(config, patience).map(|(key, lock)| Self::new(key, lock))
    }

    /// For a key without a file. The files of `config` belong to another identity, so the node gets none.
    pub(crate) fn with_key(config: &mut Config, key: Keypair) -> Self {
        config.kept = None;
        Self::new(key, None)
    }

    fn new(key: Keypair, lock: Option<File>) -> Self {
        Host { executor: Arc::new(Executor::new()), key, _lock: lock }
    }

    pub(crate) fn start(&self, config: &Config) -> Result<(Node, Handle), StartFault> {
        let _entered = Account::Node.enter();
        seed_this_thread();
        Node::from_config(config, self.key.clone(), self.executor.clone())
    }

    /// Runs `work` and all tasks on this thread. It is on the heap, since a move of a node over the stack would touch half
    /// a megabyte of that, which stays resident.
    pub(crate) fn run(&self, mut work: Pin<Box<dyn Future<Output = ()> + '_>>) {
        seed_this_thread();
        // `Executor::run` would pause only after 200 tasks, and until then the node would have no turn.
        let tasks = async {
            loop {
                self.executor.tick().await;
                let until = Instant::now() + limits::TASKS_AT_ONCE;
                while self.executor.try_tick() {
                    if Instant::now() > until {
                        future::yield_now().await;
                        break;
                    }
                }
            }
        };
        // While `async_io::block_on` runs, the reactor's thread polls: it wakes about ten times after each event.
        future::block_on(in_turns([WhenWoken::new(work.as_mut()), WhenWoken::new(pin!(tasks))]));
    }

    /// Lets the tasks of a node that has ended close their sockets, for a process that goes on.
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
        thread::Builder::new().name("warren".into()).stack_size(limits::NODE_STACK_BYTES).spawn(work)
    }
}

/// Seeds `fastrand`, which draws the IDs that tell the starts of a node apart. By itself it takes its seed from the time since
/// the boot, and on a board with a coarse clock two boots can agree on that.
fn seed_this_thread() {
    // Without random numbers the node can make no connection either, and reports that.
    if let Ok(seed) = random::bytes() {
        fastrand::seed(u64::from_ne_bytes(seed));
    }
}

/// Polls two futures until one ends. While both have work, they get equal time. On a router, one turn of the node or of a task
/// can take a hundred times as long as the next, so turn by turn either would starve the other.
fn in_turns(mut sides: [WhenWoken<'_, ()>; 2]) -> impl Future<Output = ()> {
    let mut spent = [Duration::ZERO; 2];
    future::poll_fn(move |cx| {
        let mut clock = None;
        loop {
            let (own, other) = match (sides[0].is_woken(cx), sides[1].is_woken(cx)) {
                (false, false) => return Poll::Pending,
                (true, has_rival) if !has_rival || spent[0] <= spent[1] => (0, 1),
                _ => (1, 0),
            };
            // A side that is idle saves up no time.
            spent[other] = spent[other].max(spent[own]);
            let began = clock.unwrap_or_else(Instant::now);
            if Pin::new(&mut sides[own]).poll(cx).is_ready() {
                return Poll::Ready(());
            }
            spent[own] += (*clock.insert(Instant::now()) - began).min(limits::LONGEST_TURN);
        }
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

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
            future::block_on(in_turns(sides));
            assert!(turns.get() > 20, "{turns:?}");
        }
    }
}
