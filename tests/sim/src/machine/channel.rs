//! The simulation's end of a pipe or a socket whose other end belongs to a process.

use std::{collections::VecDeque, os::fd::OwnedFd, time::Duration};

use rustix::{
    event::{PollFd, PollFlags},
    io::{self, Errno},
};

/// The most bytes that are read at once.
const READ_BYTES: usize = 64 << 10;

/// A reader with a limited rate reads once in this time.
const READ_INTERVAL: Duration = Duration::from_millis(250);

/// Buffers both directions, so that the simulation never blocks.
pub(crate) struct Channel {
    /// `None` once either end has closed.
    file: Option<OwnedFd>,
    is_readable: bool,
    pub(crate) received: Vec<u8>,
    unsent: VecDeque<u8>,
    closes_when_sent: bool,
    /// The bytes per second that are read, if that is limited.
    rate: Option<usize>,
    /// When a reader with a limited rate may read again.
    next_read: Option<Duration>,
}

impl Channel {
    pub(super) fn new(file: OwnedFd, is_readable: bool) -> Self {
        io::ioctl_fionbio(&file, true).expect("an open file");
        Channel {
            file: Some(file),
            is_readable,
            received: Vec::new(),
            unsent: VecDeque::new(),
            closes_when_sent: false,
            rate: None,
            next_read: None,
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.file.is_some()
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.unsent.extend(bytes);
        self.flush();
    }

    /// Closes the channel as soon as the process has taken all that was sent.
    pub(crate) fn finish(&mut self) {
        self.closes_when_sent = true;
        self.flush();
    }

    pub(crate) fn close(&mut self) {
        self.file = None;
    }

    pub(crate) fn set_rate(&mut self, bytes_per_second: Option<usize>) {
        self.rate = bytes_per_second;
        self.next_read = None;
    }

    /// Reads all that an ended process has left. Its last line counts without a line break, unless a signal has cut it off.
    pub(crate) fn read_to_end(&mut self, was_killed: bool, now: Duration) {
        self.set_rate(None);
        self.on_ready(now);
        if !was_killed && self.received.last().is_some_and(|last| *last != b'\n') {
            self.received.push(b'\n');
        }
    }

    /// Takes the next complete line that was received.
    pub(crate) fn take_line(&mut self) -> Option<String> {
        let end = self.received.iter().position(|byte| *byte == b'\n')?;
        let line = String::from_utf8_lossy(&self.received[..end]).into_owned();
        self.received.drain(..=end);
        Some(line)
    }

    pub(super) fn next_read(&self) -> Option<Duration> {
        self.file.as_ref().and(self.next_read)
    }

    /// Returns the events that the channel waits for.
    pub(super) fn interest(&self) -> Option<PollFd<'_>> {
        let mut events = PollFlags::empty();
        events.set(PollFlags::IN, self.wants_to_read());
        events.set(PollFlags::OUT, !self.unsent.is_empty());
        if events.is_empty() { None } else { Some(PollFd::new(self.file.as_ref()?, events)) }
    }

    /// Ends the pause of a reader with a limited rate, if that is due.
    pub(super) fn on_time(&mut self, now: Duration) {
        self.next_read.take_if(|due| *due <= now);
    }

    /// Writes and reads what the file takes and has.
    pub(super) fn on_ready(&mut self, now: Duration) {
        self.flush();
        while self.wants_to_read()
            && let Some(file) = &self.file
        {
            let mut count = READ_BYTES;
            if let Some(rate) = self.rate {
                count = (rate * READ_INTERVAL.as_millis() as usize).div_ceil(1000);
                self.next_read = Some(now + READ_INTERVAL);
            }
            let mut bytes = Vec::with_capacity(count);
            match io::read(file, rustix::buffer::spare_capacity(&mut bytes)) {
                Ok(1..) => self.received.extend(bytes),
                Err(Errno::AGAIN) => return,
                Ok(0) | Err(_) => self.close(),
            }
        }
    }

    fn wants_to_read(&self) -> bool {
        self.is_readable && self.rate != Some(0) && self.next_read.is_none()
    }

    fn flush(&mut self) {
        let Some(file) = &self.file else { return };
        while !self.unsent.is_empty() {
            match io::write(file, self.unsent.as_slices().0) {
                Ok(count) => drop(self.unsent.drain(..count)),
                Err(Errno::AGAIN) => return,
                // The process has closed its end. What it has written before can still be read.
                Err(_) => self.unsent.clear(),
            }
        }
        if self.closes_when_sent {
            self.close();
        }
    }
}
