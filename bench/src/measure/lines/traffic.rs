//! What is sent through a way: a stream as fast as it goes, or keystrokes.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use warren_lab::table::median;
use warren_lab::wait::eventually;

use super::hosts::Hosts;

const CHUNK: usize = 128 * 1024;
const KEYSTROKES: Duration = Duration::from_millis(30);
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// Between two looks at the clock while a socket blocks.
const LOOK: Duration = Duration::from_millis(50);

/// Both ends of one connection from the client to the server.
pub(super) struct Stream {
    near: TcpStream,
    far: TcpStream,
}

impl Stream {
    /// Waits until the way leads there. The client connects to `ip`, and the server listens on all its addresses.
    pub(super) fn open(hosts: &Hosts, ip: Ipv4Addr, port: u16) -> Result<Self> {
        let listener = hosts.server.host.on(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?))?;
        listener.set_nonblocking(true)?;
        let connect =
            || hosts.client.host.on(|| Ok(TcpStream::connect_timeout(&(ip, port).into(), PATIENCE)?));
        let mut near = eventually(PATIENCE, connect).context("nothing listens at the client")?;
        // Some ways connect to the server only at the first byte.
        near.write_all(b"!")?;
        let mut far =
            eventually(PATIENCE, || Ok(listener.accept()?.0)).context("nothing connects to the server")?;
        for end in [&near, &far] {
            end.set_nodelay(true)?;
            end.set_read_timeout(Some(PATIENCE))?;
        }
        far.read_exact(&mut [0])?;
        Ok(Stream { near, far })
    }

    pub(super) fn with_cubic(self) -> Result<Self> {
        rustix::net::sockopt::set_tcp_congestion(&self.near, "cubic").context("this kernel has no CUBIC")?;
        Ok(self)
    }

    /// Sends until `end`, and returns the bytes that arrived between `from` and then.
    pub(super) fn fill(self, from: Duration, end: Duration) -> Result<u64> {
        let (began, mut chunk, mut bytes) = (Instant::now(), vec![0; CHUNK], 0);
        self.far.set_read_timeout(Some(LOOK))?;
        std::thread::scope(|scope| {
            let sender = scope.spawn(|| self.send(end));
            while began.elapsed() < end {
                match (&self.far).read(&mut chunk) {
                    Ok(0) => break,
                    Ok(length) if began.elapsed() >= from => bytes += length as u64,
                    Err(error) if error.kind() != ErrorKind::WouldBlock => break,
                    _ => {}
                }
            }
            ensure!(began.elapsed() >= end, "the stream was cut after {:.1?}", began.elapsed());
            sender.join().ok().context("a thread has panicked")?
        })?;
        // It fails only if the way has closed it already.
        let _ = self.far.shutdown(Shutdown::Both);
        Ok(bytes)
    }

    /// Sends until `end` to a server that does not read, so no bytes arrive.
    pub(super) fn clog(self, end: Duration) -> Result<u64> {
        self.send(end).map(|()| 0)
    }

    fn send(&self, end: Duration) -> Result<()> {
        let (began, chunk) = (Instant::now(), vec![0; CHUNK]);
        self.near.set_write_timeout(Some(LOOK))?;
        while began.elapsed() < end {
            if let Err(error) = (&self.near).write(&chunk) {
                ensure!(error.kind() == ErrorKind::WouldBlock, "the stream was cut: {error}");
            }
        }
        Ok(())
    }

    /// The median time that a byte takes there and back, between `from` and `end`.
    pub(super) fn echo_ms(&mut self, from: Duration, end: Duration) -> Result<f64> {
        let (began, mut times, mut byte) = (Instant::now(), Vec::new(), [0]);
        std::thread::sleep(from);
        while times.is_empty() || began.elapsed() < end {
            let typed = Instant::now();
            self.near.write_all(&byte)?;
            self.far.read_exact(&mut byte)?;
            self.far.write_all(&byte)?;
            self.near.read_exact(&mut byte)?;
            times.push(typed.elapsed().as_secs_f64() * 1e3);
            std::thread::sleep(KEYSTROKES);
        }
        Ok(median(&times))
    }
}
