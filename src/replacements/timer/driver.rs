//! [`block_on`], and the one thread of the process that waits for timers and files: the driver.

use std::{
    future::Future,
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    thread,
    time::{Duration, Instant},
};

use parking::Unparker;

use crate::{
    table::{Key, TimerTable},
    watch::{POLLER, Source},
};

/// How long a driver that always has work goes without asking for events. Asking at each turn would double the system calls.
const BUSY: Duration = Duration::from_micros(250);

/// All timers and files of the process that are waited for, and the thread that wakes them.
static SHARED: Mutex<Shared> =
    Mutex::new(Shared { table: TimerTable::new(), sources: Vec::new(), driver: ThreadState::None });

pub(crate) struct Shared {
    table: TimerTable,
    /// By slot.
    pub(crate) sources: Vec<Option<Source>>,
    driver: ThreadState,
}

/// The state of the thread that wakes the timers of the process.
enum ThreadState {
    /// There is no such thread. The next timer that is inserted starts one.
    None,
    /// It runs, and will read the table before it sleeps.
    Awake,
    /// It sleeps, until this time if there is one. A timer that is due earlier has to wake it.
    Asleep(Option<Instant>, Waker),
}

/// Wakes a thread in [`block_on`].
struct Sleeper {
    unparker: Unparker,
    /// It is in epoll, or about to be.
    is_polling: AtomicBool,
}

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.unparker.unpark()
            && self.is_polling.load(Ordering::SeqCst)
            && let Some(poller) = POLLER.get()
        {
            poller.ring();
        }
    }
}

/// Runs a future to completion. Between two polls the thread sleeps, and wakes the timers and files of the whole
/// process, unless another thread does so already.
///
/// Do not call this inside of a future that it runs: the outer call wakes the timers, and it cannot do so before
/// the inner call returns.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let (mut future, mut output) = (pin!(future), None);
    run(&mut |cx| future.as_mut().poll(cx).map(|it| output = Some(it)), DriverGuard::take());
    output.unwrap_or_else(|| unreachable!("it returns when the future is ready"))
}

/// Not generic, so that a program has it once.
fn run(poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>, guard: Option<DriverGuard>) {
    // A wake-up leaves a token in the parker, and `park` returns at once if there is one. So a wake-up between the
    // poll and the sleep is not lost.
    let (parker, unparker) = parking::pair();
    let sleeper = Arc::new(Sleeper { unparker, is_polling: AtomicBool::new(false) });
    let waker = Waker::from(sleeper.clone());
    let (mut woken, mut asked) = (Vec::new(), Instant::now());
    while poll(&mut Context::from_waker(&waker)).is_pending() {
        if guard.is_none() {
            parker.park();
            continue;
        }
        let mut now = Instant::now();
        let time = shared().before_sleep(&waker).map(|until| until.saturating_duration_since(now));
        match (POLLER.get(), time) {
            (Some(poller), _) => {
                // Set first: a wake-up that leaves its token too late rings.
                sleeper.is_polling.store(true, Ordering::SeqCst);
                let is_busy = parker.park_timeout(Duration::ZERO);
                if !is_busy || now > asked + BUSY {
                    poller.wait(if is_busy { Some(Duration::ZERO) } else { time }, &mut woken);
                    now = Instant::now();
                    asked = now;
                }
                sleeper.is_polling.store(false, Ordering::SeqCst);
            }
            (None, Some(time)) => {
                parker.park_timeout(time);
                now = Instant::now();
            }
            (None, None) => parker.park(),
        }
        shared().after_sleep(now, &mut woken);
        // Outside of the lock: a waker may do anything, such as dropping another timer.
        woken.drain(..).for_each(Waker::wake);
        // The next poll answers all wake-ups so far.
        parker.park_timeout(Duration::ZERO);
    }
}

/// Registers a waker, to be woken at `due`.
pub(crate) fn insert(due: Instant, waker: Waker) -> Key {
    let mut shared = shared();
    let key = shared.table.insert(due, waker);
    shared.need_driver();
    if matches!(shared.driver, ThreadState::Asleep(until, _) if until.is_none_or(|until| due < until)) {
        shared.rouse_driver();
    }
    key
}

pub(crate) fn remove(key: &Key) {
    let waker = shared().table.remove(key);
    // Outside of the lock: this may drop a task, whose own timers are then removed.
    drop(waker);
}

#[cfg(test)]
pub(crate) fn is_waited_for(key: &Key) -> bool {
    shared().table.contains(key)
}

impl Shared {
    /// Returns until when the driver may sleep.
    fn before_sleep(&mut self, waker: &Waker) -> Option<Instant> {
        let until = self.table.next_due();
        // Set under the lock: a timer that is inserted from here on, and due earlier, leaves a token.
        self.driver = ThreadState::Asleep(until, waker.clone());
        until
    }

    fn after_sleep(&mut self, now: Instant, woken: &mut Vec<Waker>) {
        self.driver = ThreadState::Awake;
        woken.append(&mut self.table.due(now));
    }

    pub(crate) fn rouse_driver(&mut self) {
        if let ThreadState::Asleep(_, waker) = &self.driver {
            waker.wake_by_ref();
            self.driver = ThreadState::Awake;
        }
    }

    /// That of a slot which is in use.
    pub(crate) fn source(&mut self, slot: usize) -> &mut Source {
        self.sources[slot].get_or_insert_default()
    }

    /// Without a driver, starts a thread that is nothing else. It never ends.
    pub(crate) fn need_driver(&mut self) {
        let ThreadState::None = self.driver else { return };
        let thread = thread::Builder::new().name("timers".into());
        // If the system refuses a thread, the next timer tries again.
        self.driver = match thread.spawn(|| run(&mut |_| Poll::Pending, Some(DriverGuard))) {
            Ok(_) => ThreadState::Awake,
            Err(_) => ThreadState::None,
        };
    }
}

/// Held by the driver. If timers or files still wait when it is dropped, a new thread takes over.
struct DriverGuard;

impl DriverGuard {
    /// `None`: another thread is the driver.
    fn take() -> Option<Self> {
        let mut shared = shared();
        matches!(shared.driver, ThreadState::None).then(|| {
            shared.driver = ThreadState::Awake;
            DriverGuard
        })
    }
}

impl Drop for DriverGuard {
    fn drop(&mut self) {
        let mut shared = shared();
        shared.driver = ThreadState::None;
        let is_awaited = |source: &Source| source.wakers.iter().any(Option::is_some);
        if shared.table.next_due().is_some() || shared.sources.iter().flatten().any(is_awaited) {
            shared.need_driver();
        }
    }
}

pub(crate) fn shared() -> MutexGuard<'static, Shared> {
    // No code under the lock can panic halfway through a change.
    SHARED.lock().unwrap_or_else(PoisonError::into_inner)
}
