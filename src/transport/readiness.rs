//! Waits for a socket, with a single wake-up for each event.

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker, ready},
};

use async_io::{Async, ReadableOwned, WritableOwned};
use futures::task::AtomicWaker;
use socket2::Socket;

/// Ready when a socket may be ready: wraps one of `async_io`'s futures for that.
///
/// Those are made for a reactor that the waiting thread drives itself. If another thread was already in epoll when they
/// were armed, they take the event for an old one, arm themselves again, and are woken a second time, so each packet at
/// an idle node would wake both threads twice. Here the wake-up itself counts. It may be wrong, so the caller has to
/// ask the kernel, and make a new `Readiness` if there was nothing.
///
/// Keep it and poll it; a new one at each poll would lose the armed event.
#[derive(Debug)]
pub(super) struct Readiness<F> {
    armed: F,
    event: Arc<Event>,
    waker: Waker,
}

#[derive(Debug, Default)]
struct Event {
    happened: AtomicBool,
    task: AtomicWaker,
}

impl<F> Readiness<F> {
    pub(super) fn new(armed: F) -> Self {
        let event = Arc::new(Event::default());
        let waker = Waker::from(Arc::clone(&event));
        Readiness { armed, event, waker }
    }
}

impl<F: Future<Output = io::Result<()>> + Unpin> Future for Readiness<F> {
    type Output = io::Result<()>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Readiness { armed, event, waker } = &mut *self;
        // Registered first, or an event in between would wake no task.
        event.task.register(cx.waker());
        if event.happened.load(Ordering::Acquire) {
            return Poll::Ready(Ok(()));
        }
        Pin::new(armed).poll(&mut Context::from_waker(waker))
    }
}

/// An executor polls its main future whenever any task is woken, so each packet of a tunnel would make the node ask all of
/// its subsystems for events. After a run of polls that it has not asked for, this future gets only one in [`Self::RUN`].
pub(crate) struct WhenWoken<F>(Readiness<F>, u32);

impl<F> WhenWoken<F> {
    const RUN: u32 = 32;

    pub(crate) fn new(future: F) -> Self {
        WhenWoken(Readiness::new(future), 0)
    }
}

impl<F: Future + Unpin> Future for WhenWoken<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let WhenWoken(Readiness { armed, event, waker }, unasked) = &mut *self;
        event.task.register(cx.waker());
        *unasked = if event.happened.swap(false, Ordering::AcqRel) { 0 } else { unasked.wrapping_add(1) };
        if *unasked > Self::RUN && !unasked.is_multiple_of(Self::RUN) {
            return Poll::Pending;
        }
        Pin::new(armed).poll(&mut Context::from_waker(waker))
    }
}

impl Wake for Event {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.happened.store(true, Ordering::Release);
        self.task.wake();
    }
}

/// One of many sockets of a task: after a call has blocked, the next one is made only when the socket has had an event.
///
/// `Async::poll_readable` cannot do that. While the reactor's thread is back in epoll before the task runs, it takes each event
/// for an old one, which was seen to last for seconds.
pub(crate) struct PolledSocket {
    socket: Arc<Async<Arc<Socket>>>,
    readable: Option<Readiness<ReadableOwned<Arc<Socket>>>>,
    writable: Option<Readiness<WritableOwned<Arc<Socket>>>>,
}

/// A system call that reads or writes.
type SocketCall<'a> = &'a mut dyn FnMut(&Socket) -> io::Result<usize>;

impl PolledSocket {
    /// Makes the socket non-blocking.
    pub(crate) fn new(socket: Arc<Socket>) -> io::Result<Self> {
        Ok(PolledSocket { socket: Arc::new(Async::new(socket)?), readable: None, writable: None })
    }

    pub(crate) fn get_ref(&self) -> &Socket {
        self.socket.get_ref()
    }

    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        call: SocketCall<'_>,
    ) -> Poll<io::Result<usize>> {
        poll_call(&self.socket, &mut self.readable, Async::readable_owned, cx, call)
    }

    pub(crate) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        call: SocketCall<'_>,
    ) -> Poll<io::Result<usize>> {
        poll_call(&self.socket, &mut self.writable, Async::writable_owned, cx, call)
    }
}

fn poll_call<F: Future<Output = io::Result<()>> + Unpin>(
    socket: &Arc<Async<Arc<Socket>>>,
    blocked: &mut Option<Readiness<F>>,
    arm: fn(Arc<Async<Arc<Socket>>>) -> F,
    cx: &mut Context<'_>,
    call: SocketCall<'_>,
) -> Poll<io::Result<usize>> {
    loop {
        if let Some(readiness) = blocked {
            let event = ready!(Pin::new(readiness).poll(cx));
            *blocked = None;
            event?;
        }
        match call(socket.get_ref()) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                *blocked = Some(Readiness::new(arm(socket.clone())))
            }
            result => return Poll::Ready(result),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        net::UdpSocket,
        sync::atomic::{AtomicUsize, Ordering},
        thread,
        time::Duration,
    };

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn an_event_wakes_once_even_when_the_reactor_waited_before() {
        let socket = || UdpSocket::bind("127.0.0.1:0").expect("a port");
        let (sender, receiver) = (socket(), Async::new(socket()).expect("a reactor"));
        let to = receiver.get_ref().local_addr().expect("bound");
        let receiver = Arc::new(receiver);
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let mut cx = Context::from_waker(&waker);
        for round in 1..=10 {
            let mut empty = Readiness::new(Arc::clone(&receiver).readable_owned());
            assert!(Pin::new(&mut empty).poll(&mut cx).is_pending());
            // Only to be sure: the reactor's thread is back in epoll long before.
            thread::sleep(Duration::from_millis(2));
            sender.send_to(b"x", to).expect("loopback");
            while wakes.0.load(Ordering::SeqCst) < round {
                thread::yield_now();
            }
            assert!(Pin::new(&mut empty).poll(&mut cx).is_ready());
            assert_eq!(receiver.get_ref().recv(&mut [0; 1]).expect("a datagram"), 1);
            assert_eq!(wakes.0.load(Ordering::SeqCst), round);
        }
    }
}
