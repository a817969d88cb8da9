//! The standard output of a program. A thread reads it, so that the program never waits for the test.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Instant;

use crate::observer::lock;

/// Bytes of one read. A paused reader holds no more than these, so that the pipe fills up as without a reader.
const READ_BYTES: usize = 8 * 1024;

/// The lines of a program, each parsed into a `T`.
pub struct Output<T> {
    unread: Receiver<T>,
    /// The lines that were read past while waiting for another.
    passed_over: VecDeque<T>,
    is_paused: Arc<(Mutex<bool>, Condvar)>,
}

impl<T: Send + 'static> Output<T> {
    /// Starts reading. `parse` gets each line with its line end, and returns `None` to drop it.
    pub fn read(
        source: impl Read + Send + 'static,
        mut parse: impl FnMut(&[u8]) -> Option<T> + Send + 'static,
    ) -> Self {
        let (sender, unread) = channel();
        let is_paused = Arc::new((Mutex::new(false), Condvar::new()));
        let gate = Arc::clone(&is_paused);
        std::thread::spawn(move || {
            let mut source = BufReader::with_capacity(READ_BYTES, source);
            let mut line = Vec::new();
            loop {
                drop(gate.1.wait_while(lock(&gate.0), |is_paused| *is_paused));
                line.clear();
                // An error is the end, too: the program was killed.
                if !matches!(source.read_until(b'\n', &mut line), Ok(1..)) {
                    return;
                }
                if parse(&line).is_some_and(|item| sender.send(item).is_err()) {
                    return;
                }
            }
        });
        Output { unread, passed_over: VecDeque::new(), is_paused }
    }

    /// Returns the next line that has not been read yet.
    pub fn next_before(&mut self, deadline: Instant) -> Result<T, RecvTimeoutError> {
        self.unread.recv_timeout(deadline.saturating_duration_since(Instant::now()))
    }

    /// Takes the first line that fits, among those passed over before and those still to come.
    pub fn wait(
        &mut self,
        deadline: Instant,
        mut fits: impl FnMut(&T) -> bool,
    ) -> Result<T, RecvTimeoutError> {
        if let Some(line) = self.take(&mut fits) {
            return Ok(line);
        }
        loop {
            let line = self.next_before(deadline)?;
            if fits(&line) {
                return Ok(line);
            }
            self.passed_over.push_back(line);
        }
    }

    /// Passes over all lines that have come by now.
    pub fn pass_over_all(&mut self) {
        self.passed_over.extend(self.unread.try_iter());
    }

    pub fn passed_over(&self) -> &VecDeque<T> {
        &self.passed_over
    }

    /// Takes the first of the lines passed over that fits.
    pub fn take(&mut self, fits: impl FnMut(&T) -> bool) -> Option<T> {
        let at = self.passed_over.iter().position(fits)?;
        self.passed_over.remove(at)
    }

    /// Takes all of the lines passed over that fit.
    pub fn take_all(&mut self, fits: impl FnMut(&T) -> bool) -> Vec<T> {
        let (taken, kept) = self.passed_over.drain(..).partition::<Vec<T>, _>(fits);
        self.passed_over = kept.into();
        taken
    }

    /// Stops or resumes reading, so that the program's pipe fills up.
    pub fn pause(&self, is_paused: bool) {
        *lock(&self.is_paused.0) = is_paused;
        self.is_paused.1.notify_all();
    }
}
