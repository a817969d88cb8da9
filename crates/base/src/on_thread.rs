//! Runs blocking work, such as disk I/O, on a thread of its own.
//!
//! smol's crate for this, `blocking`, keeps its last thread forever and wakes it twice a second, which is
//! more than everything else that an idle node does.

use std::{io, sync::Once, thread, time::Duration};

use async_channel::{Receiver, bounded};
use async_io::Async;
use futures::channel::oneshot;

/// Stack size of a thread for blocking work. A stack counts in full against the data limit, which is 24 MiB
/// for OpenWrt's service: eight transfers with the usual 2 MiB would take two thirds of that.
const THREAD_STACK_BYTES: usize = 256 * 1024;

/// Stack size of the threads of async-io and futures-timer: the default of std.
const REACTOR_STACK_BYTES: usize = 2 * 1024 * 1024;

/// Runs `work` on a new thread. The receiver gets the result once. Fails if the system refuses another thread.
pub fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<Receiver<T>> {
    let (sender, receiver) = bounded(1);
    let work = move || {
        // The receiver may be gone.
        let _ = sender.try_send(work());
    };
    detach(work)?;
    Ok(receiver)
}

/// Like [`on_thread`], but returns a future of the result.
pub fn begin<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<oneshot::Receiver<T>> {
    let (sender, receiver) = oneshot::channel();
    // The receiver may be gone.
    detach(move || drop(sender.send(work()))).map(|()| receiver)
}

/// Runs `work` on a new thread, and awaits its result.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    begin(work)?.await.map_err(io::Error::other)
}

/// Runs `work` on a new thread, without waiting for it.
pub fn detach(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    start(Box::new(work), THREAD_STACK_BYTES).map(drop)
}

/// Runs `work` on a new thread with the given stack size, and returns the handle to join it.
pub fn start(work: Box<dyn FnOnce() + Send>, stack_bytes: usize) -> io::Result<thread::JoinHandle<()>> {
    thread::Builder::new().name("on_thread".into()).stack_size(stack_bytes).spawn(work)
}

/// Starts the threads of async-io and futures-timer. These crates start them on first use, and panic if that
/// fails. So this first tests that three threads can be created: those two, and one for [`on_thread`].
///
/// # Errors
/// The system refuses threads or descriptors: a limit of the user, the container or the memory is reached.
pub fn start_reactor() -> io::Result<()> {
    static STARTED: Once = Once::new();
    if STARTED.is_completed() {
        return Ok(());
    }
    // The test threads all exist at once, since each blocks until this channel is closed.
    let (stop_sender, stop_receiver) = bounded::<()>(1);
    let start_test_thread = |stack_bytes| {
        let stop_receiver = stop_receiver.clone();
        start(Box::new(move || _ = stop_receiver.recv_blocking()), stack_bytes)
    };
    let test_threads = [
        start_test_thread(REACTOR_STACK_BYTES)?,
        start_test_thread(REACTOR_STACK_BYTES)?,
        start_test_thread(THREAD_STACK_BYTES)?,
    ];
    drop(stop_sender);
    for thread in test_threads {
        // It cannot panic.
        let _ = thread.join();
    }
    // async-io also panics if it cannot have its three descriptors, so test that three can be opened.
    let (file, _) = io::pipe()?;
    drop([file.try_clone()?, file.try_clone()?, file.try_clone()?]);
    Async::new_nonblocking(file)?;
    // The first `Delay` starts the thread of futures-timer, as the first `Async` above starts async-io's.
    STARTED.call_once(|| drop(futures_timer::Delay::new(Duration::ZERO)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_is_received_once() {
        let receiver = on_thread(|| 6 * 7).expect("a thread");
        assert_eq!(smol::block_on(receiver.recv()), Ok(42));
        assert!(smol::block_on(receiver.recv()).is_err(), "the thread has ended");
    }
}
