//! Runs blocking work, such as disk I/O, on a thread of its own.
//!
//! smol's crate for that, `blocking`, keeps its last thread for ever and wakes it twice a second: more than everything
//! else that an idle node does. The work here happens about once in half an hour.

use std::{io, thread};

use async_channel::{Receiver, bounded};
use async_io::Async;

use crate::limits;

/// Runs `work` on a new thread. The receiver gets the result once. Fails if the system refuses another thread.
pub fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<Receiver<T>> {
    let (sender, receiver) = bounded(1);
    let work = move || {
        // The receiver may be gone.
        let _ = sender.try_send(work());
    };
    detach(Box::new(work))?;
    Ok(receiver)
}

/// The same with a result in a box. The code of a channel is 1.5 kB for each size of its items, and all boxes have one.
pub(crate) fn boxed<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Receiver<Box<T>>> {
    on_thread(move || Box::new(work()))
}

/// Not generic, so that the binary has it once.
pub(crate) fn detach(work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
    start(work, limits::THREAD_STACK_BYTES).map(drop)
}

fn start(work: Box<dyn FnOnce() + Send>, stack_bytes: usize) -> io::Result<thread::JoinHandle<()>> {
    thread::Builder::new().name("on_thread".into()).stack_size(stack_bytes).spawn(work)
}

/// Finds out at the start whether the system allows a thread for [`on_thread`].
pub(crate) fn try_thread() -> io::Result<()> {
    detach(Box::new(|| ()))
}

/// Starts the thread of `async_io`, which waits for the library's streams. That crate starts it when it is first used, and
/// panics if the system refuses it, so two threads are tried before: that one, and one for [`on_thread`].
///
/// # Errors
/// The system refuses threads: a limit of the user, the container or the memory is reached.
pub fn start_reactor() -> io::Result<()> {
    let (end, ended) = bounded::<()>(1);
    let attempt = |stack_bytes| {
        let ended = ended.clone();
        // It returns when the channel is closed.
        start(Box::new(move || _ = ended.recv_blocking()), stack_bytes)
    };
    let attempts = [attempt(limits::REACTOR_STACK_BYTES)?, attempt(limits::THREAD_STACK_BYTES)?];
    drop(end);
    for thread in attempts {
        // It cannot panic.
        let _ = thread.join();
    }
    Async::new_nonblocking(io::pipe()?.0).map(drop)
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
