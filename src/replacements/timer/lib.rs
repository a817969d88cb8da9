#![doc = include_str!("README.md")]
#![forbid(unsafe_code)]

mod driver;
mod table;
mod watch;

use std::{
    fmt,
    future::Future,
    pin::Pin,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use self::table::Key;
pub use self::{
    driver::block_on,
    watch::{Direction, Watched},
};

/// A future that is ready at a time, and at each poll after it.
pub struct Delay {
    /// `None`: never.
    due: Option<Instant>,
    /// Its key in the table of timers, from the first poll on.
    entry: Option<Key>,
    /// The waker of the last poll. A [`reset`](Self::reset) registers it again.
    waker: Option<Waker>,
}

impl Delay {
    /// Ready `duration` from now. A time that the clock cannot hold is never.
    pub fn new(duration: Duration) -> Self {
        Self::until(Instant::now().checked_add(duration))
    }

    /// Ready at `due`.
    pub fn at(due: Instant) -> Self {
        Self::until(Some(due))
    }

    /// Not ready until it is reset.
    pub fn never() -> Self {
        Self::until(None)
    }

    /// Ready `duration` from now instead. The task of the last poll is woken then, even if the timer was ready
    /// before and has not been polled since. `futures-timer` wakes nothing in that case.
    pub fn reset(&mut self, duration: Duration) {
        self.set(Instant::now().checked_add(duration));
    }

    /// As [`reset`](Self::reset), with a time; `None` is never.
    ///
    /// The same time as before costs nothing, so callers need not remember it.
    pub fn set(&mut self, due: Option<Instant>) {
        if due == self.due {
            return;
        }
        self.deregister();
        self.due = due;
        self.register();
    }

    fn until(due: Option<Instant>) -> Self {
        Self { due, entry: None, waker: None }
    }

    fn register(&mut self) {
        if let (Some(due), Some(waker)) = (self.due, &self.waker) {
            self.entry = Some(driver::insert(due, waker.clone()));
        }
    }

    fn deregister(&mut self) {
        if let Some(key) = self.entry.take() {
            driver::remove(&key);
        }
    }
}

impl Future for Delay {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.due.is_some_and(|due| due <= Instant::now()) {
            self.deregister();
            return Poll::Ready(());
        }
        let known = self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker()));
        if self.entry.is_none() || !known {
            self.deregister();
            self.waker = Some(cx.waker().clone());
            self.register();
        }
        Poll::Pending
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        self.deregister();
    }
}

impl fmt::Debug for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delay").field("due", &self.due).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, sync::mpsc, thread};

    use smol::future::{or, pending, poll_once};

    use super::*;

    /// Runs a test in a thread that wakes the timers itself, and in one that leaves them to another thread.
    fn each_way(test: impl AsyncFn()) {
        block_on(test());
        smol::block_on(test());
    }

    const FAR: Duration = Duration::from_secs(3600);

    #[test]
    fn timers_fire_in_order_and_not_early() {
        each_way(async || {
            let start = Instant::now();
            let (late, soon) = (Delay::new(Duration::from_millis(60)), Delay::new(Duration::from_millis(20)));
            let late = async {
                late.await;
                panic!("the late one was first");
            };
            or(late, soon).await;
            assert!(start.elapsed() >= Duration::from_millis(20));
        });
    }

    #[test]
    fn an_earlier_timer_wakes_the_driver() {
        each_way(async || {
            let mut long = Delay::new(FAR);
            assert!(poll_once(&mut long).await.is_none());
            Delay::new(Duration::from_millis(10)).await;
        });
    }

    #[test]
    fn a_timer_set_by_another_thread_wakes_the_driver() {
        let (done, is_done) = smol::channel::bounded::<()>(1);
        let sleeper = thread::spawn(move || {
            block_on(async {
                let mut long = Delay::new(FAR);
                assert!(poll_once(&mut long).await.is_none());
                is_done.recv().await.expect("a word");
            });
        });
        // The sleeper wakes the timers, or a thread of another test does.
        smol::block_on(Delay::new(Duration::from_millis(10)));
        done.try_send(()).expect("it waits");
        sleeper.join().expect("it wakes");
    }

    #[test]
    fn the_timers_of_a_driver_that_ended_go_on() {
        let mut delay = Delay::new(Duration::from_millis(20));
        block_on(async { assert!(poll_once(&mut delay).await.is_none()) });
        smol::block_on(delay);
    }

    #[test]
    fn a_wake_up_from_another_thread_is_never_lost() {
        for _ in 0..2_000 {
            let (parker, unparker) = parking::pair();
            let (send, receive) = mpsc::channel::<Waker>();
            let waking = thread::spawn(move || {
                let waker = receive.recv().expect("a waker");
                unparker.unpark();
                waker.wake();
            });
            let mut first = true;
            block_on(poll_fn(|cx| {
                if std::mem::take(&mut first) {
                    send.send(cx.waker().clone()).expect("it waits");
                    parker.park();
                    return Poll::Pending;
                }
                Poll::Ready(())
            }));
            waking.join().expect("no panic");
        }
    }

    #[test]
    fn timers_of_many_threads_all_fire() {
        let threads = (0..8).map(|n| {
            thread::spawn(move || {
                each_way(async || {
                    for i in 0..50 {
                        Delay::new(Duration::from_micros((n * 37 + i * 91) % 1500)).await;
                    }
                });
            })
        });
        threads.collect::<Vec<_>>().into_iter().for_each(|thread| thread.join().expect("no panic"));
    }

    #[test]
    fn a_timer_can_be_reset_and_polled_after_its_end() {
        each_way(async || {
            let mut delay = Delay::new(FAR);
            assert!(poll_once(&mut delay).await.is_none());
            delay.reset(Duration::from_millis(5));
            (&mut delay).await;
            (&mut delay).await;
            delay.reset(FAR);
            assert!(poll_once(&mut delay).await.is_none());
        });
    }

    #[test]
    fn a_reset_wakes_the_task_of_the_last_poll() {
        each_way(async || {
            let mut delay = Delay::new(Duration::from_millis(5));
            let mut rounds = 0;
            // Others poll a timer only when they are woken, and not after a reset.
            poll_fn(|cx| {
                if Pin::new(&mut delay).poll(cx).is_ready() {
                    rounds += 1;
                    delay.reset(Duration::from_millis(5));
                }
                if rounds == 3 { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
        });
    }

    #[test]
    fn a_timer_without_a_time_is_not_ready_until_it_is_set() {
        each_way(async || {
            let mut delay = Delay::never();
            assert!(poll_once(&mut delay).await.is_none());
            delay.set(Some(Instant::now() + Duration::from_millis(5)));
            (&mut delay).await;
            delay.set(None);
            assert!(poll_once(&mut delay).await.is_none());
        });
    }

    #[test]
    fn a_dropped_timer_leaves_the_table() {
        each_way(async || {
            let mut delay = Delay::new(FAR * 2);
            assert!(poll_once(&mut delay).await.is_none());
            let key = delay.entry.expect("registered");
            drop(delay);
            assert!(!driver::is_waited_for(&key));
        });
    }

    #[test]
    fn the_longest_duration_does_not_panic() {
        let mut delay = Delay::new(Duration::MAX);
        assert!(smol::block_on(poll_once(&mut delay)).is_none());
    }

    #[test]
    fn a_future_that_panics_leaves_the_timers_to_others() {
        let panicking = thread::spawn(|| {
            block_on(async {
                Delay::new(Duration::from_millis(1)).await;
                panic!("as it should");
            })
        });
        assert!(panicking.join().is_err());
        smol::block_on(or(Delay::new(Duration::from_millis(5)), pending()));
    }
}
