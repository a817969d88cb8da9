//! Asynchronous line input and output, for the standard streams and for the sockets of clients.
//!
//! The reactor waits for terminals and pipes. They are not made non-blocking, because that flag belongs to
//! the open file, which the shell and other programs share. Instead, standard output is opened a second time
//! to get a non-blocking file of this process's own, where the system allows that. Regular files and
//! `/dev/null` are always ready.

use std::{
    future::poll_fn,
    io,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
    sync::Arc,
};

use rustix::{
    event::{PollFd, PollFlags, Timespec},
    fs::{FileType, Mode, OFlags},
    io::Errno,
};
use warren_base::{
    delay::Delay,
    errands::Errands,
    limits::{ERRAND_PATIENCE, LINES_READ_BYTES},
    text_input::{Splitter, as_text},
};
use warren_model::features;
use warren_net::internal::transport::readiness::Polled;

use super::limits;
use crate::app::standard_streams;

/// Bytes of an overlong line that unthrottled input skips between two pauses: some milliseconds of work.
const LINE_SKIP_BURST_BYTES: usize = 8 * 1024 * 1024;

/// Reads lines from a file, such as standard input or a socket.
pub struct Lines {
    file: File,
    /// Buffers the input, and splits it into lines.
    splitter: Splitter,
    /// Bytes that count towards the next pause. Negative after [`Self::exempt_from_throttling`].
    bytes_since_pause: isize,
    /// Whether all input is throttled by pauses, as for one of several clients. Otherwise only input that has
    /// no command is throttled: blank lines, and the rest of a line that is too long.
    is_throttled: bool,
}

/// A line of input.
#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// The text of the line, without the newline.
    Text(String),
    /// The line had more than [`limits::LINE_BYTES`] bytes and was skipped.
    TooLong,
    /// The line was in an unsupported encoding, or had a NUL.
    NotText,
}

/// Writes to a file, such as standard output or a socket.
pub(crate) struct Output {
    file: File,
    /// Maximum size of a write that does not block once the file is ready.
    max_write_bytes: usize,
    /// A queue with a thread, which does the writing in the background if standard output is a regular file,
    /// whose disk may hang.
    background_writer: Option<Arc<Errands>>,
}

/// A file with or without support for polling.
enum File {
    Polled(Polled<OwnedFd>),
    /// A client's non-blocking socket, which the input and the output share. No other program has it, so a
    /// read or write can simply be tried.
    Client(Arc<Polled<UnixStream>>),
    /// The file cannot be polled, and counts as always ready.
    Direct(OwnedFd),
}

/// A pipe that is ready accepts this much without blocking (POSIX `PIPE_BUF` on Linux).
const WRITE_BYTES: usize = 4096;

/// The major number of `/dev/tty`, `/dev/console` and `/dev/ptmx`. Opening one of them again may give another terminal.
const TERMINAL_ALIAS_MAJOR: u32 = 5;

/// Bytes read at once.
const READ_BYTES: usize = 16 * 1024;

impl Lines {
    /// Reads from this process's standard input.
    pub fn stdin() -> io::Result<Self> {
        Ok(Self::new(io::stdin().as_fd().try_clone_to_owned()?))
    }

    /// Reads from any open file.
    pub fn new(fd: OwnedFd) -> Self {
        Self::of_file(File::new(fd))
    }

    fn of_file(file: File) -> Self {
        Self { file, splitter: Splitter::new(limits::LINE_BYTES), bytes_since_pause: 0, is_throttled: false }
    }

    /// Reads from one of several clients. Pauses slow down a client that writes without end.
    pub fn throttled(fd: OwnedFd) -> Self {
        Self { is_throttled: true, ..Self::new(fd) }
    }

    /// Like [`Self::throttled`], for a client of the control socket.
    pub(super) fn of_client(socket: Arc<Polled<UnixStream>>) -> Self {
        Self { is_throttled: true, ..Self::of_file(File::Client(socket)) }
    }

    /// Exempts the input so far, and one more line, from throttling.
    pub(super) fn exempt_from_throttling(&mut self) {
        self.bytes_since_pause = -limits::LINE_BYTES.cast_signed();
    }

    /// Whether the next line is buffered already.
    pub(super) fn has_line(&self) -> bool {
        self.splitter.has_line()
    }

    /// Whether the input is a terminal.
    pub fn is_terminal(&self) -> bool {
        rustix::termios::isatty(self.file.fd())
    }

    /// Waits for input and returns the available bytes, without regard to lines. The result is empty at the
    /// end of the input.
    pub async fn bytes(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; WRITE_BYTES];
        let read = self.file.read(&mut bytes).await?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Returns the next line, or `None` at the end of the input. The future can be dropped while it waits for
    /// a terminal, without losing input.
    pub async fn next(&mut self) -> io::Result<Option<Line>> {
        loop {
            if let Some(line) = self.splitter.next() {
                return Ok(Some(match line.map(|place| as_text(self.splitter.line(place))) {
                    Ok(Some(text)) => Line::Text(text.into()),
                    Ok(None) => Line::NotText,
                    Err(_) => Line::TooLong,
                }));
            }
            if self.splitter.has_ended() {
                return Ok(None);
            }
            let is_fast_skipping = self.splitter.is_skipping() && !self.is_throttled;
            let max_read_bytes = if is_fast_skipping { LINES_READ_BYTES } else { READ_BYTES };
            let burst = if is_fast_skipping { LINE_SKIP_BURST_BYTES } else { READ_BYTES };
            let (read, is_blank) = self.fill(max_read_bytes).await?;
            // Input without commands gets no answers, so there is no backpressure on it. So sleep after each
            // `burst` bytes. Yielding is not enough: the executor runs a task that is always ready many times
            // before the node runs again.
            if self.is_throttled || is_fast_skipping || is_blank {
                self.bytes_since_pause += read.cast_signed();
            }
            if self.bytes_since_pause >= burst.cast_signed() {
                self.bytes_since_pause = 0;
                Delay::new(limits::READ_PAUSE).await;
            }
        }
    }

    /// Waits for input, and reads up to `max_bytes` into the buffer. Returns the number of bytes, and whether
    /// all of them were white space.
    async fn fill(&mut self, max_bytes: usize) -> io::Result<(usize, bool)> {
        let Lines { file, splitter, .. } = self;
        if features::CONTROL.is_built
            && let File::Client(socket) = file
        {
            let mut read = |socket: &UnixStream| match splitter.read(socket.as_fd(), max_bytes)? {
                (0, _) if !splitter.has_ended() => Err(io::ErrorKind::WouldBlock.into()),
                read => Ok(read),
            };
            return poll_fn(|cx| socket.poll_read(cx, &mut read)).await;
        }
        file.wait(PollFlags::IN).await?;
        splitter.read(file.fd(), max_bytes)
    }
}

impl Output {
    /// Writes to this process's standard output.
    pub(crate) fn stdout() -> io::Result<Self> {
        let mut fd = io::stdout().as_fd().try_clone_to_owned()?;
        let stat = rustix::fs::fstat(&fd)?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        // Reopen the file as non-blocking, since readiness is not enough: a terminal may have room for only
        // one byte, and the log may fill a pipe after it was polled.
        let is_reopenable_terminal =
            || rustix::termios::isatty(&fd) && rustix::fs::major(stat.st_rdev as _) != TERMINAL_ALIAS_MAJOR;
        if kind == FileType::Fifo || is_reopenable_terminal() {
            let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
            fd = rustix::fs::open(c"/proc/self/fd/1", flags, Mode::empty()).unwrap_or(fd);
        }
        let background_writer = (kind == FileType::RegularFile).then(|| Errands::new(ERRAND_PATIENCE));
        Ok(Self { background_writer, ..Self::new(fd) })
    }

    /// Writes to any open file.
    pub(crate) fn new(fd: OwnedFd) -> Self {
        let file = File::new(fd);
        Self {
            max_write_bytes: if matches!(file, File::Direct(_)) { usize::MAX } else { WRITE_BYTES },
            file,
            background_writer: None,
        }
    }

    /// Writes to a file that is in non-blocking mode, so that writes need not be split.
    pub(super) fn non_blocking(fd: OwnedFd) -> Self {
        Self { max_write_bytes: usize::MAX, ..Self::new(fd) }
    }

    /// Writes to a client of the control socket.
    pub(super) fn of_client(socket: Arc<Polled<UnixStream>>) -> Self {
        Self { file: File::Client(socket), max_write_bytes: usize::MAX, background_writer: None }
    }

    /// Whether the output is a terminal.
    pub(crate) fn is_terminal(&self) -> bool {
        rustix::termios::isatty(self.file.fd())
    }

    /// Writes all bytes, and waits while the reader is slow.
    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        if let Some(background_writer) = &self.background_writer {
            let bytes = bytes.to_vec();
            return background_writer
                .fetch(move || standard_streams::write(bytes))
                .await
                .map_err(io::Error::other)?;
        }
        while !bytes.is_empty() {
            let chunk = &bytes[..bytes.len().min(self.max_write_bytes)];
            let written = self.file.write(chunk).await?;
            bytes = &bytes[written..];
        }
        Ok(())
    }
}

/// Redirects standard output to `/dev/null`, for service managers that cannot do so themselves.
pub(crate) fn discard_output() -> io::Result<()> {
    Ok(rustix::stdio::dup2_stdout(rustix::fs::open(c"/dev/null", OFlags::WRONLY, Mode::empty())?)?)
}

impl File {
    fn new(fd: OwnedFd) -> Self {
        // epoll refuses regular files. It also fails if the system is out of memory, and then blocking I/O still works.
        let polled = match rustix::fs::fstat(&fd).map(|stat| FileType::from_raw_mode(stat.st_mode)) {
            Ok(FileType::RegularFile) | Err(_) => None,
            Ok(_) => fd.try_clone().ok().and_then(|fd| Polled::unchanged(fd).ok()),
        };
        polled.map_or(Self::Direct(fd), Self::Polled)
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Polled(file) => file.get_ref().as_fd(),
            Self::Client(socket) => socket.get_ref().as_fd(),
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
        if features::CONTROL.is_built
            && let Self::Client(socket) = self
        {
            return poll_fn(|cx| socket.poll_write(cx, |socket| Ok(rustix::io::write(socket, bytes)?))).await;
        }
        loop {
            self.wait(PollFlags::OUT).await?;
            match rustix::io::write(self.fd(), bytes) {
                Err(Errno::AGAIN | Errno::INTR) => {}
                result => return Ok(result?),
            }
        }
    }

    /// Waits until a read or a write does not block. The kernel is asked after each event, because another program may
    /// share the file, and a blocking call would stop the whole node.
    async fn wait(&self, flags: PollFlags) -> io::Result<()> {
        let Self::Polled(file) = self else { return Ok(()) };
        // `AGAIN` makes the reactor wait for the next event.
        let check = |_: &OwnedFd| self.is_ready(flags)?.then_some(()).ok_or(Errno::AGAIN.into());
        let is_read = flags.contains(PollFlags::IN);
        poll_fn(|cx| if is_read { file.poll_read(cx, check) } else { file.poll_write(cx, check) }).await
    }

    /// Polls the file without waiting.
    fn is_ready(&self, flags: PollFlags) -> io::Result<bool> {
        let fd = self.fd();
        let mut fds = [PollFd::new(&fd, flags)];
        Ok(rustix::event::poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))? > 0)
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
