//! Files that the driver waits for. With the timers in the same `epoll_wait`, a packet costs one wake-up and no other call.

use std::{
    future::poll_fn,
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    sync::OnceLock,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use rustix::event::{
    EventfdFlags, PollFd, PollFlags, Timespec,
    epoll::{self, EventData, EventFlags},
};

use crate::driver::shared;

/// epoll rounds up to milliseconds. Shorter waits than this, as those that pace packets, are worth a second call to be exact.
const EXACT: Duration = Duration::from_millis(4);

/// It exists from the first [`Watched`] on.
pub(crate) static POLLER: OnceLock<Poller> = OnceLock::new();

pub(crate) struct Poller {
    epoll: OwnedFd,
    /// Another thread ends the driver's wait by it. Each write is an edge, so it is never read.
    bell: OwnedFd,
}

/// What a task waits for.
#[derive(Clone, Copy, Debug)]
pub enum Direction {
    Read,
    Write,
}

/// A file whose calls are made only when they may succeed. One task at a time can wait in each direction.
#[derive(Debug)]
pub struct Watched<T: AsFd> {
    file: T,
    slot: usize,
}

/// What the driver knows of a [`Watched`]. The arrays are by [`Direction`].
#[derive(Default)]
pub(crate) struct Source {
    /// A call would block, and there has been no event since.
    is_blocked: [bool; 2],
    /// The kernel reports its events.
    is_armed: [bool; 2],
    pub(crate) wakers: [Option<Waker>; 2],
    /// The peer writes no more. That has no event of its own if it comes with the last bytes.
    is_closed: bool,
}

impl Poller {
    fn get() -> io::Result<&'static Self> {
        if let Some(poller) = POLLER.get() {
            return Ok(poller);
        }
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let bell = rustix::event::eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        epoll::add(&epoll, &bell, EventData::new_u64(u64::MAX), EventFlags::IN | EventFlags::ET)?;
        let poller = POLLER.get_or_init(|| Poller { epoll, bell });
        // It may be parked.
        shared().rouse_driver();
        Ok(poller)
    }

    pub(crate) fn ring(&self) {
        // It fails after 2^64 writes.
        let _ = rustix::io::write(&self.bell, &1u64.to_ne_bytes());
    }

    /// Waits for events, at most for `time`, and adds the tasks that wait for them to `woken`.
    pub(crate) fn wait(&self, time: Option<Duration>, woken: &mut Vec<Waker>) {
        // Old kernels count milliseconds in 32 bits.
        let mut limit = time.and_then(|time| Timespec::try_from(time.min(Duration::from_secs(86_400))).ok());
        if time.is_some_and(|time| !time.is_zero() && time < EXACT) {
            // If this fails, the caller comes back early.
            let _ = rustix::event::poll(&mut [PollFd::new(&self.epoll, PollFlags::IN)], limit.as_ref());
            limit = Some(Timespec::default());
        }
        let mut events = [std::mem::MaybeUninit::uninit(); 64];
        // A signal has interrupted it.
        let Ok((events, _)) = epoll::wait(&self.epoll, &mut events, limit.as_ref()) else { return };
        let mut shared = shared();
        for &mut epoll::Event { flags, data, .. } in events {
            let Some(Some(source)) = shared.sources.get_mut(data.u64() as usize) else { continue };
            source.is_closed |= flags.intersects(EventFlags::RDHUP | EventFlags::HUP);
            for (at, ready) in [EventFlags::IN, EventFlags::OUT].into_iter().enumerate() {
                if flags.intersects(ready | EventFlags::HUP | EventFlags::ERR) {
                    source.is_blocked[at] = false;
                    woken.extend(source.wakers[at].take());
                }
            }
        }
    }
}

impl<T: AsFd> Watched<T> {
    /// Makes the file non-blocking.
    ///
    /// # Errors
    /// The system's, as for a regular file.
    pub fn new(file: T) -> io::Result<Self> {
        rustix::io::ioctl_fionbio(&file, true)?;
        Self::unchanged(file)
    }

    /// For a file that is non-blocking already, or must stay blocking.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn unchanged(file: T) -> io::Result<Self> {
        Ok(Watched { slot: add(file.as_fd())?, file })
    }

    pub fn get_ref(&self) -> &T {
        &self.file
    }

    /// Whether the last call has blocked, and there has been no event since.
    pub fn is_blocked(&self, direction: Direction) -> bool {
        shared().source(self.slot).is_blocked[direction as usize]
    }

    /// Repeats `call` after each event until it neither blocks nor is interrupted. It returns a number of bytes. For a TCP
    /// stream, `wanted` is how many it asks for: fewer show that the next call would block. For other files it is 0.
    pub fn poll(
        &self,
        direction: Direction,
        cx: &mut Context<'_>,
        wanted: usize,
        call: &mut dyn FnMut() -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        poll_call(self.file.as_fd(), self.slot, direction as usize, cx, wanted, call)
    }

    /// The same as a future, for a call with any result.
    pub fn call<R>(
        &self,
        direction: Direction,
        mut call: impl FnMut(&T) -> io::Result<R>,
    ) -> impl Future<Output = io::Result<R>> {
        poll_fn(move |cx| {
            let mut result = None;
            ready!(
                self.poll(direction, cx, 0, &mut || call(&self.file).map(|it| result = Some(it)).map(|()| 0))
            )?;
            Poll::Ready(result.ok_or(io::ErrorKind::Other.into()))
        })
    }

    /// After a call has blocked: waits until the next one may succeed.
    pub fn ready(&self, direction: Direction) -> impl Future<Output = io::Result<()>> {
        poll_fn(move |cx| poll_event(self.file.as_fd(), self.slot, direction as usize, cx))
    }
}

impl<T: AsFd> Drop for Watched<T> {
    fn drop(&mut self) {
        remove(self.file.as_fd(), self.slot);
    }
}

fn add(fd: BorrowedFd<'_>) -> io::Result<usize> {
    let poller = Poller::get()?;
    let sources = &mut shared().sources;
    let slot = sources.iter().position(Option::is_none).unwrap_or(sources.len());
    epoll::add(&poller.epoll, fd, EventData::new_u64(slot as u64), EventFlags::ET)?;
    sources.resize_with(sources.len().max(slot + 1), || None);
    sources[slot] = Some(Source::default());
    Ok(slot)
}

fn remove(fd: BorrowedFd<'_>, slot: usize) {
    // Closing is not enough for a file that has another descriptor. It fails for no file that was added.
    let _ = POLLER.get().map(|poller| epoll::delete(&poller.epoll, fd));
    let source = shared().sources[slot].take();
    // Outside of the lock: a waker may be all that is left of a task.
    drop(source);
}

fn poll_call(
    fd: BorrowedFd<'_>,
    slot: usize,
    at: usize,
    cx: &mut Context<'_>,
    wanted: usize,
    call: &mut dyn FnMut() -> io::Result<usize>,
) -> Poll<io::Result<usize>> {
    loop {
        ready!(poll_event(fd, slot, at, cx))?;
        let result = match call() {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => continue,
            result => result,
        };
        let is_short = matches!(result, Ok(count) if count > 0 && count < wanted);
        let mut shared = shared();
        let source = shared.source(slot);
        source.is_blocked[at] &= is_short && !source.is_closed;
        if !result.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::Interrupted) {
            return Poll::Ready(result);
        }
    }
}

/// Takes the event before the call is made, so that one which comes during the call is not lost.
fn poll_event(fd: BorrowedFd<'_>, slot: usize, at: usize, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    let mut shared = shared();
    let source = shared.source(slot);
    let must_wait = std::mem::replace(&mut source.is_blocked[at], true);
    // Room for writing is reported only while it is awaited: each packet that leaves would be an event.
    let is_armed = must_wait || source.is_armed[at] && at == Direction::Read as usize;
    if std::mem::replace(&mut source.is_armed[at], is_armed) != is_armed {
        let mut flags = EventFlags::ET;
        flags.set(EventFlags::IN | EventFlags::RDHUP, source.is_armed[Direction::Read as usize]);
        flags.set(EventFlags::OUT, source.is_armed[Direction::Write as usize]);
        POLLER
            .get()
            .map(|it| epoll::modify(&it.epoll, fd, EventData::new_u64(slot as u64), flags))
            .transpose()?;
    }
    if !must_wait {
        return Poll::Ready(Ok(()));
    }
    if !source.wakers[at].as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
        let former = source.wakers[at].replace(cx.waker().clone());
        shared.need_driver();
        drop(shared);
        drop(former);
    }
    Poll::Pending
}

#[cfg(test)]
mod tests;
