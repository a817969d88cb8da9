//! Forwards the data of one relayed circuit: copies bytes between the stream of the source, which requested
//! the circuit, and that of the target, within the circuit's limits. The handler of the source's connection
//! runs this.
//!
//! The circuit's `Meter` charges its data to an hourly budget, and throttles it once that budget is spent.

use std::{
    cell::RefCell,
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll},
};

use futures::io::{AsyncRead, AsyncWrite};
use warren_base::delay::Delay;

use super::budget::Meter;
use crate::relay::{RelayLimits as Limits, limits};

thread_local! {
    /// The read buffer that all circuits share. Bytes that cannot be written at once are copied out of it. It
    /// is never borrowed twice, since polling a circuit's streams does not poll another circuit.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; limits::RELAY_BUFFER]);
}

/// Why a circuit ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("both ends have finished")]
    Finished,
    #[error("it reached its limit of bytes")]
    ByteLimit,
    #[error("it reached its limit of time")]
    TimeLimit,
    #[error("one end accepted no bytes for {} s", limits::RELAY_STALL.as_secs())]
    Stalled,
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Forwards bytes in both directions until the circuit ends. Returns the total number of bytes, and why it
/// ended.
///
/// Bytes on their way are in the streams' own windows, and up to [`limits::RELAY_BUFFER`] are held here in each
/// direction while one end reads less than the other one writes. An idle circuit has no buffer.
pub(super) async fn forward(
    source: impl AsyncRead + AsyncWrite + Unpin,
    target: impl AsyncRead + AsyncWrite + Unpin,
    limits: &Limits,
    meter: Meter,
) -> (u64, CloseReason) {
    let mut source = source;
    let mut target = target;
    let mut meter = meter;
    let mut to_target = Direction::default();
    let mut to_source = Direction::default();
    let mut timer = limits.time_limit().map_or_else(Delay::never, Delay::new);
    let reason = poll_fn(|cx| {
        let results = BUFFER.with_borrow_mut(|buffer| {
            [
                to_target.poll(&mut source, &mut target, buffer, &mut meter, cx),
                to_source.poll(&mut target, &mut source, buffer, &mut meter, cx),
            ]
        });
        let mut is_finished = true;
        for result in results {
            match result {
                Poll::Ready(Err(reason)) => return Poll::Ready(reason),
                Poll::Ready(Ok(())) => {}
                Poll::Pending => is_finished = false,
            }
        }
        if limits.byte_limit().is_some_and(|most| to_target.forwarded.max(to_source.forwarded) > most) {
            return Poll::Ready(CloseReason::ByteLimit);
        }
        if is_finished {
            return Poll::Ready(CloseReason::Finished);
        }
        Pin::new(&mut timer).poll(cx).map(|()| CloseReason::TimeLimit)
    })
    .await;
    (to_target.forwarded + to_source.forwarded, reason)
}

/// The state of forwarding in one direction.
#[derive(Default)]
struct Direction {
    /// Bytes that were read and could not be written yet, from `offset` on.
    buffered: Vec<u8>,
    offset: usize,
    /// Whether bytes were written since the last flush.
    needs_flush: bool,
    /// Whether the stream that is read has reached its end.
    is_eof: bool,
    /// Whether the destination has been closed after that end.
    is_closed: bool,
    /// The timer that runs while the destination accepts no bytes.
    stall: Option<Delay>,
    /// The number of bytes read so far.
    forwarded: u64,
}

impl Direction {
    /// Copies bytes from `from` to `to`. Ready once `from` has ended and `to` is closed, or on an error.
    fn poll(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
        buffer: &mut [u8],
        meter: &mut Meter,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), CloseReason>> {
        if self.is_closed {
            return Poll::Ready(Ok(()));
        }
        for _ in 0..limits::RELAY_READS {
            if self.poll_write_buffered(to, cx)?.is_pending() {
                return self.poll_stall(cx);
            }
            if self.is_eof {
                if Pin::new(&mut *to).poll_close(cx)?.is_pending() {
                    return self.poll_stall(cx);
                }
                self.is_closed = true;
                return Poll::Ready(Ok(()));
            }
            // The meter says how many bytes may be read now, and is pending while it throttles the circuit.
            let read = match meter.poll(buffer.len(), cx) {
                Poll::Ready(allowed) => Pin::new(&mut *from).poll_read(cx, &mut buffer[..allowed])?,
                Poll::Pending => Poll::Pending,
            };
            let Poll::Ready(count) = read else {
                // Nothing waits to be written, so the destination is not stalling. Flush what it has.
                self.stall = None;
                if self.needs_flush {
                    self.needs_flush = Pin::new(&mut *to).poll_flush(cx)?.is_pending();
                }
                return Poll::Pending;
            };
            meter.count(count);
            self.forwarded += count as u64;
            self.is_eof = count == 0;
            // Write straight from the shared buffer, and copy only what the destination does not accept.
            let written = match Pin::new(&mut *to).poll_write(cx, &buffer[..count]) {
                _ if count == 0 => 0,
                Poll::Ready(Ok(0)) => {
                    return Poll::Ready(Err(io::Error::from(io::ErrorKind::WriteZero).into()));
                }
                Poll::Ready(Ok(written)) => {
                    self.needs_flush = true;
                    self.stall = None;
                    written
                }
                Poll::Ready(Err(e)) => return Poll::Ready(Err(e.into())),
                Poll::Pending => 0,
            };
            self.buffered.extend_from_slice(&buffer[written..count]);
        }
        // Let other tasks run before the next reads.
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Writes the buffered bytes, and frees their memory.
    fn poll_write_buffered(
        &mut self,
        to: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.offset < self.buffered.len() {
            match Pin::new(&mut *to).poll_write(cx, &self.buffered[self.offset..]) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(written)) => {
                    self.offset += written;
                    self.needs_flush = true;
                    self.stall = None;
                }
                Poll::Ready(Err(e)) => return Poll::Ready(Err(e)),
                Poll::Pending => return Poll::Pending,
            }
        }
        self.buffered = Vec::new();
        self.offset = 0;
        Poll::Ready(Ok(()))
    }

    /// Fails once the destination has accepted no bytes for [`limits::RELAY_STALL`].
    fn poll_stall(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CloseReason>> {
        let stall = self.stall.get_or_insert_with(|| Delay::new(limits::RELAY_STALL));
        Pin::new(stall).poll(cx).map(|()| Err(CloseReason::Stalled))
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::VecDeque, sync::Arc, task::Waker, time::Duration};

    use futures::{
        FutureExt,
        future::join,
        io::{AsyncReadExt, AsyncWriteExt},
    };
    use proptest::prelude::*;

    use super::*;
    use crate::{
        relay::server::budget::{SharedBudgets, Standing},
        tests::effort,
    };
    use warren_base::mutex::Mutex;

    /// The longest message that warren publishes.
    const ENVELOPE_BYTES: usize = 17 * 1024;

    /// One direction of a stream, which holds up to `room` bytes.
    #[derive(Default)]
    struct Pipe {
        bytes: VecDeque<u8>,
        room: usize,
        is_closed: bool,
        wakers: Vec<Waker>,
    }

    /// An end of a stream.
    struct Side {
        reads: Arc<Mutex<Pipe>>,
        writes: Arc<Mutex<Pipe>>,
    }

    fn stream(room: usize) -> (Side, Side) {
        let pipe = || Arc::new(Mutex::new(Pipe { room, ..Pipe::default() }));
        let (a, b) = (pipe(), pipe());
        (Side { reads: a.clone(), writes: b.clone() }, Side { reads: b, writes: a })
    }

    impl Pipe {
        fn wake(&mut self) {
            self.wakers.drain(..).for_each(Waker::wake);
        }
    }

    impl AsyncRead for Side {
        fn poll_read(
            self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buffer: &mut [u8],
        ) -> Poll<io::Result<usize>> {
            let mut pipe = self.reads.lock();
            let count = buffer.len().min(pipe.bytes.len());
            if count == 0 && !pipe.is_closed {
                pipe.wakers.push(cx.waker().clone());
                return Poll::Pending;
            }
            buffer.iter_mut().zip(pipe.bytes.drain(..count)).for_each(|(to, byte)| *to = byte);
            pipe.wake();
            Poll::Ready(Ok(count))
        }
    }

    impl AsyncWrite for Side {
        fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            let mut pipe = self.writes.lock();
            let count = bytes.len().min(pipe.room - pipe.bytes.len());
            if count == 0 && !bytes.is_empty() {
                pipe.wakers.push(cx.waker().clone());
                return Poll::Pending;
            }
            pipe.bytes.extend(&bytes[..count]);
            pipe.wake();
            Poll::Ready(Ok(count))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            let mut pipe = self.writes.lock();
            pipe.is_closed = true;
            pipe.wake();
            Poll::Ready(Ok(()))
        }
    }

    fn unlimited() -> Meter {
        SharedBudgets::new(&Limits::default()).meter(None, Standing::Stranger)
    }

    fn limits(bytes: u64) -> Limits {
        Limits { circuit_bytes: bytes, ..Limits::default() }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(effort(64, 256)))]

        #[test]
        fn both_ends_receive_all_bytes_of_the_other_one(
            of_a in prop::collection::vec(any::<u8>(), 0..20_000),
            of_b in prop::collection::vec(any::<u8>(), 0..1000),
            room in 200usize..50_000,
        ) {
            let ((mut a, at_a), (mut b, at_b)) = (stream(room), stream(room.div_ceil(2)));
            let limits = limits(1 << 20);
            let forwarded = forward(at_a, at_b, &limits, unlimited());
            let (mut end_a, mut end_b) = (Vec::new(), Vec::new());
            // Two tasks at each end, or they would wait for each other.
            let (mut a2, mut b2) = (
                Side { reads: a.reads.clone(), writes: a.writes.clone() },
                Side { reads: b.reads.clone(), writes: b.writes.clone() },
            );
            let write = |side: &mut Side, bytes: Vec<u8>| {
                let (reads, writes) = (side.reads.clone(), side.writes.clone());
                async move {
                    let mut side = Side { reads, writes };
                    side.write_all(&bytes).await.expect("writes");
                    side.close().await.expect("closes");
                }
            };
            let (write_a, write_b) = (write(&mut a2, of_a.clone()), write(&mut b2, of_b.clone()));
            let read = join(a.read_to_end(&mut end_a), b.read_to_end(&mut end_b));
            let ((count, reason), _) = smol::block_on(join(forwarded, join(join(write_a, write_b), read)));
            prop_assert!(matches!(reason, CloseReason::Finished), "{reason}");
            prop_assert_eq!(count, (of_a.len() + of_b.len()) as u64);
            prop_assert!(end_a == of_b && end_b == of_a);
        }
    }

    #[test]
    fn it_ends_at_its_limit_of_bytes_or_of_time() {
        let ((mut a, at_a), (_b, at_b)) = (stream(1000), stream(1000));
        let few = limits(99);
        a.write_all(&[7; 100]).now_or_never().expect("room").expect("writes");
        let (count, reason) = smol::block_on(forward(at_a, at_b, &few, unlimited()));
        assert!(count == 100 && matches!(reason, CloseReason::ByteLimit), "{reason}");
        let ((_a, at_a), (_b, at_b)) = (stream(1), stream(1));
        let short = Limits { circuit_time: Duration::from_millis(1), ..limits(99) };
        let (count, reason) = smol::block_on(forward(at_a, at_b, &short, unlimited()));
        assert!(count == 0 && matches!(reason, CloseReason::TimeLimit), "{reason}");
    }

    #[test]
    fn each_direction_has_the_whole_limit() {
        let ((mut a, at_a), (mut b, at_b)) = (stream(1000), stream(1000));
        for side in [&mut a, &mut b] {
            side.write_all(&[7; 100]).now_or_never().expect("room").expect("writes");
            side.close().now_or_never().expect("at once").expect("closes");
        }
        let (count, reason) = smol::block_on(forward(at_a, at_b, &limits(100), unlimited()));
        assert!(count == 200 && matches!(reason, CloseReason::Finished), "{reason}");
    }

    /// A chat message fits into what a slow circuit carries at once; more has to wait.
    #[test]
    fn a_circuit_without_a_budget_carries_little_and_goes_on() {
        let ((mut a, at_a), (b, at_b)) = (stream(100_000), stream(100_000));
        let little = Limits { network_bytes: 1024, ..limits(1 << 30) };
        let meter = SharedBudgets::new(&little).meter("203.0.113.1".parse().ok(), Standing::Stranger);
        let mut forwarded = std::pin::pin!(forward(at_a, at_b, &little, meter));
        a.write_all(&[7; 100_000]).now_or_never().expect("room").expect("writes");
        assert!(forwarded.as_mut().now_or_never().is_none());
        let arrived = || b.reads.lock().bytes.len();
        let at_once = arrived();
        assert!((ENVELOPE_BYTES..20_000).contains(&at_once), "{at_once}");
        let more = async {
            while arrived() == at_once {
                Delay::new(Duration::from_millis(10)).await;
            }
        };
        smol::block_on(smol::future::or(more, async { drop(forwarded.await) }));
        assert!(arrived() < 30_000, "{}", arrived());
    }

    /// The end that writes more than the other one reads has to wait, and the circuit holds few of its bytes.
    #[test]
    fn an_end_that_does_not_read_makes_the_other_one_wait() {
        let ((mut a, at_a), (b, at_b)) = (stream(1000), stream(2000));
        let limits = limits(1 << 30);
        let mut forwarded = std::pin::pin!(forward(at_a, at_b, &limits, unlimited()));
        let mut written = 0;
        for _ in 0..1000 {
            if let Some(Ok(())) = a.write_all(&[7; 1000]).now_or_never() {
                written += 1000;
            }
            assert!(forwarded.as_mut().now_or_never().is_none());
        }
        assert_eq!(b.reads.lock().bytes.len(), 2000);
        assert!(written <= 1000 + limits::RELAY_BUFFER + 2000 + 1000, "{written}");
        assert!(written > 3000, "{written}");
    }
}
