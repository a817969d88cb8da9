//! Standard input and output without threads, and without blocking the node's loop.
//!
//! The reactor waits for terminals and pipes, which are then read or written in blocking mode. They are not made
//! non-blocking, because that flag belongs to the open file, which the shell and other programs share. Regular files
//! and `/dev/null` are always ready.

use std::{
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
};

use async_io::Async;
use rustix::{
    event::{PollFd, PollFlags, Timespec},
    fs::FileType,
    io::Errno,
};
use warren_timer::Delay;

use crate::limits;

/// Lines of an input, such as standard input.
pub struct Lines {
    file: File,
    /// Bytes that were read.
    buffer: Vec<u8>,
    /// The length of the lines at the start of `buffer` that were returned already.
    taken: usize,
    /// The length of the part of `buffer` that was searched for the end of a line.
    searched: usize,
    /// The rest of a line that is too long is skipped.
    skipping: bool,
    /// The end of the input is reached. The last line may have no newline.
    ended: bool,
    /// Bytes until the next pause.
    until_pause: usize,
    /// Whether every input is throttled, for one of several clients. Otherwise only input that contains no command is:
    /// blank lines, and the rest of a line that is too long.
    is_throttled: bool,
}

/// One line.
#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// Its text, without the newline.
    Text(String),
    /// It had more than [`limits::LINE_BYTES`] bytes and was skipped.
    TooLong,
    /// It was not UTF-8.
    NotText,
}

/// Standard output.
pub struct Output {
    file: File,
}

/// A file with or without support for polling.
enum File {
    Polled(Async<OwnedFd>),
    Direct(OwnedFd),
}

/// A pipe that is ready accepts this much without blocking (POSIX `PIPE_BUF` on Linux).
const WRITE_BYTES: usize = 4096;

/// Bytes read at once.
const READ_BYTES: usize = 16 * 1024;

impl Lines {
    /// Lines of this process's standard input.
    pub fn stdin() -> io::Result<Self> {
        Ok(Self::new(io::stdin().as_fd().try_clone_to_owned()?))
    }

    /// Lines of any open file.
    pub fn new(fd: OwnedFd) -> Self {
        Self {
            file: File::new(fd),
            buffer: Vec::new(),
            taken: 0,
            searched: 0,
            skipping: false,
            ended: false,
            until_pause: READ_BYTES,
            is_throttled: false,
        }
    }

    /// Lines of one of several clients: one that writes without end is slowed down by pauses.
    pub fn throttled(fd: OwnedFd) -> Self {
        Self { is_throttled: true, ..Self::new(fd) }
    }

    /// Whether the input is a terminal.
    pub fn is_terminal(&self) -> bool {
        rustix::termios::isatty(self.file.fd())
    }

    /// Returns what can be read now, whole lines or not; nothing at the end.
    pub async fn bytes(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; WRITE_BYTES];
        let read = self.file.read(&mut bytes).await?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Returns the next line; `None` at the end. It can be dropped while it waits for a terminal, and called again.
    pub async fn next(&mut self) -> io::Result<Option<Line>> {
        loop {
            if let Some(line) = self.take_line() {
                return Ok(Some(line));
            }
            if self.ended {
                return Ok(None);
            }
            // A wait within the read would leave the zeros below in the buffer if it is dropped.
            self.file.wait(PollFlags::IN).await?;
            let length = self.buffer.len();
            self.buffer.resize(length + READ_BYTES, 0);
            let read = self.file.read(&mut self.buffer[length..]).await;
            self.buffer.truncate(length + *read.as_ref().unwrap_or(&0));
            let read = read?;
            self.ended = read == 0;
            let is_blank = self.buffer[length..].trim_ascii().is_empty();
            self.pause(read, is_blank).await;
        }
    }

    /// Pauses after input that contains no command, since no answer slows the client down.
    ///
    /// Yielding is not enough: the executor runs a task that is always ready many times before the node runs again.
    async fn pause(&mut self, read: usize, is_blank: bool) {
        if !self.is_throttled && !self.skipping && !is_blank {
            return;
        }
        self.until_pause = self.until_pause.saturating_sub(read);
        if self.until_pause == 0 {
            self.until_pause = READ_BYTES;
            Delay::new(limits::READ_PAUSE).await;
        }
    }

    /// Takes a line from the buffer.
    fn take_line(&mut self) -> Option<Line> {
        loop {
            let end =
                self.buffer[self.searched..].iter().position(|b| *b == b'\n').map(|i| self.searched + i);
            let (end, next) = match end {
                Some(end) => (end, end + 1),
                // The last line, without a newline.
                None if self.ended && self.taken < self.buffer.len() => {
                    (self.buffer.len(), self.buffer.len())
                }
                None if self.buffer.len() - self.taken > limits::LINE_BYTES => {
                    self.buffer.clear();
                    (self.taken, self.searched) = (0, 0);
                    if !std::mem::replace(&mut self.skipping, true) {
                        return Some(Line::TooLong);
                    }
                    return None;
                }
                None => {
                    // Remove all returned lines from the buffer at once.
                    self.buffer.drain(..std::mem::take(&mut self.taken));
                    self.searched = self.buffer.len();
                    return None;
                }
            };
            let line = &self.buffer[self.taken..end];
            (self.taken, self.searched) = (next, next);
            if std::mem::take(&mut self.skipping) {
                continue;
            }
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            return Some(match std::str::from_utf8(line) {
                _ if line.len() > limits::LINE_BYTES => Line::TooLong,
                Ok(text) => Line::Text(text.into()),
                Err(_) => Line::NotText,
            });
        }
    }
}

impl Output {
    /// This process's standard output.
    pub fn stdout() -> io::Result<Self> {
        Ok(Self { file: File::new(io::stdout().as_fd().try_clone_to_owned()?) })
    }

    /// Any open file.
    pub fn new(fd: OwnedFd) -> Self {
        Self { file: File::new(fd) }
    }

    /// Whether the output is a terminal.
    pub fn is_terminal(&self) -> bool {
        rustix::termios::isatty(self.file.fd())
    }

    /// Writes all bytes, and waits while the reader is slow.
    pub async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let chunk = &bytes[..bytes.len().min(WRITE_BYTES)];
            let written = self.file.write(chunk).await?;
            bytes = &bytes[written..];
        }
        Ok(())
    }
}

impl File {
    fn new(fd: OwnedFd) -> Self {
        // epoll refuses regular files. It also fails if the system is out of memory, and then blocking I/O still works.
        let polled = match rustix::fs::fstat(&fd).map(|stat| FileType::from_raw_mode(stat.st_mode)) {
            Ok(FileType::RegularFile) | Err(_) => None,
            Ok(_) => fd.try_clone().ok().and_then(|fd| Async::new_nonblocking(fd).ok()),
        };
        polled.map_or(Self::Direct(fd), Self::Polled)
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Polled(file) => file.get_ref().as_fd(),
            Self::Direct(file) => file.as_fd(),
        }
    }

    async fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            self.wait(PollFlags::IN).await?;
            match rustix::io::read(self.fd(), &mut *buffer) {
                Err(Errno::AGAIN | Errno::INTR) => {}
                result => return Ok(result?),
            }
        }
    }

    async fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            self.wait(PollFlags::OUT).await?;
            match rustix::io::write(self.fd(), bytes) {
                Err(Errno::AGAIN | Errno::INTR) => {}
                result => return Ok(result?),
            }
        }
    }

    /// Waits until a read or a write does not block. The kernel is asked each time, because the reactor's state may be
    /// out of date, and a blocking call would stop the whole node.
    async fn wait(&self, flags: PollFlags) -> io::Result<()> {
        let Self::Polled(file) = self else { return Ok(()) };
        while !self.is_ready(flags)? {
            match flags.contains(PollFlags::IN) {
                true => file.readable().await?,
                false => file.writable().await?,
            }
        }
        Ok(())
    }

    /// Polls the file without waiting.
    fn is_ready(&self, flags: PollFlags) -> io::Result<bool> {
        let fd = self.fd();
        let mut fds = [PollFd::new(&fd, flags)];
        match rustix::event::poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })) {
            Ok(ready) => Ok(ready > 0),
            Err(Errno::INTR) => Ok(false),
            Err(e) => Err(e.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn lines(input: &[u8]) -> Vec<Line> {
        let (reader, mut writer) = io::pipe().expect("pipe");
        let input = input.to_vec();
        let feeder = std::thread::spawn(move || writer.write_all(&input));
        let lines = smol::block_on(async {
            let mut lines = Lines::new(reader.into());
            let mut all = Vec::new();
            while let Some(line) = lines.next().await.expect("reads") {
                all.push(line);
            }
            all
        });
        feeder.join().expect("feeder").expect("writes");
        lines
    }

    fn text(text: &str) -> Line {
        Line::Text(text.into())
    }

    #[test]
    fn lines_are_read_as_they_were_written() {
        assert_eq!(lines(b"one\ntwo\r\n\nlast"), [text("one"), text("two"), text(""), text("last")]);
        assert_eq!(lines(b""), []);
    }

    #[test]
    fn a_line_that_is_too_long_is_skipped_and_the_next_one_read() {
        let mut input = vec![b'x'; 3 * limits::LINE_BYTES];
        input.extend(b"\nnext\n");
        assert_eq!(lines(&input), [Line::TooLong, text("next")]);
    }

    /// Checks that another task runs ten times while these lines are read.
    fn does_not_starve_others(lines: &mut Lines) {
        let reader = async {
            loop {
                let line = lines.next().await.expect("reads");
                assert_eq!(line, Some(text("")), "nothing else is in it");
            }
        };
        let others = async {
            for _ in 0..10 {
                Delay::new(limits::READ_PAUSE).await;
            }
        };
        smol::block_on(smol::future::or(reader, others));
    }

    #[test]
    fn a_line_without_end_does_not_starve_others() {
        let mut lines = Lines::new(std::fs::File::open("/dev/zero").expect("is there").into());
        assert_eq!(smol::block_on(lines.next()).expect("reads"), Some(Line::TooLong));
        does_not_starve_others(&mut lines);
    }

    #[test]
    fn empty_lines_without_end_do_not_starve_others() {
        let (reader, mut writer) = io::pipe().expect("pipe");
        // Ends when the pipe has no reader any more.
        let feeder = std::thread::spawn(move || while writer.write_all(&[b'\n'; READ_BYTES]).is_ok() {});
        let mut lines = Lines::new(reader.into());
        does_not_starve_others(&mut lines);
        drop(lines);
        feeder.join().expect("feeder");
    }

    #[test]
    fn the_longest_line_is_read_whole() {
        let mut input = vec![b'x'; limits::LINE_BYTES];
        input.push(b'\n');
        assert_eq!(lines(&input), [text(&"x".repeat(limits::LINE_BYTES))]);
    }

    #[test]
    fn a_line_that_is_not_utf_8_is_reported() {
        assert_eq!(lines(b"a\n\xff\xfe\nb\n"), [text("a"), Line::NotText, text("b")]);
    }

    #[test]
    fn a_regular_file_is_read_too() {
        let path = std::env::temp_dir().join(format!("warren-lines-{}", std::process::id()));
        std::fs::write(&path, "a\nb\n").expect("writes");
        let file = std::fs::File::open(&path).expect("opens");
        std::fs::remove_file(&path).expect("removes");
        smol::block_on(async {
            let mut lines = Lines::new(file.into());
            assert_eq!(lines.next().await.expect("reads"), Some(text("a")));
            assert_eq!(lines.next().await.expect("reads"), Some(text("b")));
            assert_eq!(lines.next().await.expect("reads"), None);
        });
    }
}
