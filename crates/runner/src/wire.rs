//! The protocol between the caller of a job and the runner.
//!
//! A frame has one byte for its [`Kind`], the length of its payload in four bytes (big-endian), and the payload.
//! Frames of unknown kinds are skipped.
//!
//! ```text
//! caller                               runner
//! Job                             ->
//!                                 <-   Abilities and Missing, unless all files are cached
//! FileData or Compressed ...      ->
//!                                 <-   MissingOfProject, unless all files of the listing are cached
//! FileData or Compressed ...      ->
//!                                 <-   Received, after an upload
//! Confirmed                       ->
//!                                 <-   Started, or else Declined
//! Input ..., Signal ...           <->  Output ..., Errors ..., InputTaken ...
//!                                 <-   for each result file: Result, FileData ..., ResultEnd
//!                                 <-   Exit
//! ```
//!
//! A tunnel outlasts an outage of minutes, which is too long to keep a board busy for a caller that may be dead.
//! So both ends send heartbeats, and give up after [`SILENCE`].

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, BufReader, Read, Write},
    net::Shutdown,
    os::unix::{ffi::OsStrExt, net::UnixStream},
    path::Path,
    sync::Arc,
    time::Duration,
};

use async_channel::Sender;
use ring::digest::{Context, SHA256};
use rustix::process::Signal;
use smol::future::block_on;
use warren_base::{mutex::Mutex, on_thread, timeout::timeout};

/// Time without any byte after which the other end counts as dead. A change of networks takes less.
pub const SILENCE: Duration = Duration::from_secs(15);

/// Interval between heartbeats. Several may be delayed before [`SILENCE`] is reached.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum size of a piece of a stream or a result.
pub const CHUNK_BYTES: usize = 64 * 1024;

/// Maximum size of a piece of an upload. Each is compressed by itself, so it is several times DEFLATE's window.
pub const PIECE_BYTES: usize = 256 * 1024;

pub const LIBRARY_PATH: &str = "LD_LIBRARY_PATH";

/// Maximum number of [`Kind::Input`] frames that the program has not taken yet. The runner buffers these, so
/// that signals and the end of the connection never wait behind input.
pub const INPUT_WINDOW: usize = 16;

/// Maximum number of files and folders in a job.
pub const JOB_FILES: usize = 10_000;

/// Maximum size of a payload. A job with [`JOB_FILES`] files and paths of usual length fits.
pub const PAYLOAD_BYTES: usize = 4 * 1024 * 1024;

/// The signals that a caller forwards. They travel by name, because their numbers depend on the architecture.
pub const SIGNALS: [(&str, async_signal::Signal, Signal); 6] = [
    ("HUP", async_signal::Signal::Hup, Signal::HUP),
    ("INT", async_signal::Signal::Int, Signal::INT),
    ("QUIT", async_signal::Signal::Quit, Signal::QUIT),
    ("TERM", async_signal::Signal::Term, Signal::TERM),
    ("USR1", async_signal::Signal::Usr1, Signal::USR1),
    ("USR2", async_signal::Signal::Usr2, Signal::USR2),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Heartbeat = 0,
    /// A [`Job`].
    Job = 1,
    /// One byte for each file of the job, which is 1 if the runner needs the file's content.
    Missing = 2,
    /// A piece of the current file.
    FileData = 3,
    /// A text that says why the board cannot run the job. The program has not started.
    Declined = 4,
    /// A [`Terminal`] if the program has one, and otherwise empty.
    Started = 5,
    /// A piece of standard input. An empty piece ends the input.
    Input = 6,
    /// The program has taken one piece of its input.
    InputTaken = 7,
    /// A name from [`SIGNALS`].
    Signal = 8,
    Output = 9,
    Errors = 10,
    /// The path of a result file, whose content follows.
    Result = 11,
    ResultEnd = 12,
    /// A text that says why a result is missing. It also cancels a result file that has begun.
    ResultError = 13,
    /// An [`Exit`].
    Exit = 14,
    /// Says that the runner accepts [`Kind::Compressed`], and starts no job before [`Kind::Confirmed`].
    Abilities = 15,
    /// A piece of the current file, compressed by DEFLATE.
    Compressed = 16,
    /// Like [`Kind::Missing`], for the entries of the job's [`Listing`].
    MissingOfProject = 17,
    /// The runner has all files.
    Received = 18,
    /// Lets the job start. A caller that has not sent this knows that the program has not run.
    Confirmed = 19,
    /// A [`Terminal`] with a new size.
    Resize = 20,
}

const KINDS: [Kind; 20] = [
    Kind::Job,
    Kind::Missing,
    Kind::FileData,
    Kind::Declined,
    Kind::Started,
    Kind::Input,
    Kind::InputTaken,
    Kind::Signal,
    Kind::Output,
    Kind::Errors,
    Kind::Result,
    Kind::ResultEnd,
    Kind::ResultError,
    Kind::Exit,
    Kind::Abilities,
    Kind::Compressed,
    Kind::MissingOfProject,
    Kind::Received,
    Kind::Confirmed,
    Kind::Resize,
];

#[derive(prost::Message)]
#[prost(skip_debug)]
pub struct Job {
    /// The files and folders. The first file is the program, and a folder precedes its files.
    #[prost(message, repeated, tag = "1")]
    pub files: Vec<FileEntry>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub arguments: Vec<Vec<u8>>,
    /// Environment variables as `NAME=VALUE`. A bare `NAME` gets the path of the working directory.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub variables: Vec<Vec<u8>>,
    /// The time after which the program is killed, or 0.
    #[prost(uint64, tag = "4")]
    pub timeout_ms: u64,
    /// The paths of the files to return. A path that ends with a slash means all files in a folder.
    #[prost(bytes = "vec", repeated, tag = "5")]
    pub results: Vec<Vec<u8>>,
    /// The place of the working directory. See `places` for this word.
    #[prost(bytes = "vec", tag = "6")]
    pub work_dir: Vec<u8>,
    /// The place by which the program is started. It can be that of a link to the first file.
    #[prost(bytes = "vec", tag = "7")]
    pub program: Vec<u8>,
    /// Whether the program is the board's `/bin/sh` instead.
    #[prost(bool, tag = "8")]
    pub is_shell: bool,
    /// Links and empty folders. Each gives way to any other entry at its place.
    #[prost(message, repeated, tag = "9")]
    pub links: Vec<FileEntry>,
    #[prost(message, repeated, tag = "10")]
    pub path_variables: Vec<PathVariable>,
    /// The places of the folders that have the job's shared libraries.
    #[prost(bytes = "vec", repeated, tag = "11")]
    pub library_dirs: Vec<Vec<u8>>,
    /// The terminal that is the program's standard output.
    #[prost(message, optional, tag = "12")]
    pub terminal: Option<Terminal>,
    /// Whether standard error is the same pipe as standard output.
    #[prost(bool, tag = "13")]
    pub is_merged: bool,
    /// Whether the caller answers [`Kind::Received`].
    #[prost(bool, tag = "14")]
    pub can_confirm: bool,
}

/// A file, a folder or a link.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub struct FileEntry {
    /// The path relative to the working directory. A runner that knows no places needs one for each of
    /// [`Job::files`], and so declines a job that it could not run faithfully.
    #[prost(bytes = "vec", tag = "1")]
    pub path: Vec<u8>,
    /// The SHA-256 of the content. It is empty for a folder or a link.
    #[prost(bytes = "vec", tag = "2")]
    pub hash: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub size: u64,
    #[prost(bool, tag = "4")]
    pub is_executable: bool,
    /// The entry's place, if `path` does not lead to it.
    #[prost(bytes = "vec", tag = "5")]
    pub place: Vec<u8>,
    /// The target, if the entry is a link.
    #[prost(bytes = "vec", tag = "6")]
    pub target: Vec<u8>,
    /// Whether the content is a [`Listing`], which the job does not see as a file.
    #[prost(bool, tag = "7")]
    pub is_listing: bool,
}

/// The entries of a project. A runner caches it like a file, so an unchanged project costs one hash.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub struct Listing {
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<FileEntry>,
}

/// A variable whose value is the paths at which the job sees these places, with colons between them.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub struct PathVariable {
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub places: Vec<Vec<u8>>,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
pub struct Terminal {
    #[prost(uint32, tag = "1")]
    pub rows: u32,
    #[prost(uint32, tag = "2")]
    pub columns: u32,
    /// Whether the terminal is also standard input.
    #[prost(bool, tag = "3")]
    pub has_input: bool,
    /// Whether the terminal is also standard error.
    #[prost(bool, tag = "4")]
    pub has_errors: bool,
    /// Whether the caller's terminal passes all bytes unchanged, so that this one has to end the lines.
    #[prost(bool, tag = "5")]
    pub is_raw: bool,
}

impl FileEntry {
    pub fn is_file(&self) -> bool {
        !self.hash.is_empty()
    }

    pub(crate) fn is_folder(&self) -> bool {
        self.hash.is_empty() && self.target.is_empty()
    }
}

/// How a job has ended.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub struct Exit {
    #[prost(uint32, tag = "1")]
    pub code: u32,
    /// The number of the signal that has ended the program, or 0.
    #[prost(uint32, tag = "2")]
    pub signal: u32,
    #[prost(bool, tag = "3")]
    pub is_timed_out: bool,
    /// Whether the runner has killed the program because the caller was gone or silent.
    #[prost(bool, tag = "4")]
    pub is_abandoned: bool,
    /// Whether the runner has stopped the job because it took the disk space of the board's history. `signal` is
    /// then SIGKILL.
    #[prost(bool, tag = "5")]
    pub is_out_of_space: bool,
    /// Whether the job has seen only a part of the board's files, which may be why it has failed.
    #[prost(bool, tag = "6")]
    pub was_confined: bool,
}

impl Exit {
    /// Whether the runner has ended the job, as opposed to the program or a signal.
    pub fn was_stopped(&self) -> bool {
        self.is_timed_out || self.is_abandoned || self.is_out_of_space
    }
}

pub struct FrameReader {
    socket: BufReader<UnixStream>,
    payload: Vec<u8>,
}

/// The sending half of a connection. Heartbeats are sent for as long as any clone exists.
#[derive(Clone)]
pub struct FrameWriter {
    half: Arc<SendingHalf>,
    _keeps_beating: Sender<()>,
}

struct SendingHalf {
    socket: UnixStream,
    /// Held while a frame is written. Closing the socket does not wait for it.
    writing: Mutex<()>,
}

/// Splits a connection into its halves, and starts its heartbeats.
pub fn open(socket: UnixStream) -> io::Result<(FrameReader, FrameWriter)> {
    socket.set_read_timeout(Some(SILENCE))?;
    let sending_half = Arc::new(SendingHalf { socket: socket.try_clone()?, writing: Mutex::new(()) });
    let (_keeps_beating, stopped) = async_channel::bounded(1);
    let beating_half = sending_half.clone();
    on_thread::detach(move || {
        while block_on(timeout(HEARTBEAT_INTERVAL, stopped.recv())).is_none() {
            // The reader notices a broken connection.
            let _ = write_frame(&beating_half, Kind::Heartbeat, &[]);
        }
    })?;
    let reader = FrameReader { socket: BufReader::new(socket), payload: Vec::new() };
    Ok((reader, FrameWriter { half: sending_half, _keeps_beating }))
}

impl FrameReader {
    /// Returns the next frame that is not a heartbeat.
    pub fn next_frame(&mut self) -> io::Result<(Kind, &[u8])> {
        loop {
            let mut head = [0; 5];
            self.socket.read_exact(&mut head).map_err(explain)?;
            let [number, length @ ..] = head;
            let length = u32::from_be_bytes(length) as usize;
            if length > PAYLOAD_BYTES {
                return Err(violation());
            }
            self.payload.resize(length, 0);
            self.socket.read_exact(&mut self.payload).map_err(explain)?;
            if let Some(kind) = KINDS.into_iter().find(|kind| *kind as u8 == number) {
                return Ok((kind, &self.payload));
            }
        }
    }

    /// Closes the connection in both directions, which also wakes a thread that is blocked in a write.
    pub fn shut_down(&self) {
        // The connection may be closed already.
        let _ = self.socket.get_ref().shutdown(Shutdown::Both);
    }
}

impl FrameWriter {
    pub fn send(&self, kind: Kind, payload: &[u8]) -> io::Result<()> {
        write_frame(&self.half, kind, payload)
    }

    /// Closes the connection in both directions, which also wakes the reader.
    pub fn shut_down(&self) {
        // The connection may be closed already.
        let _ = self.half.socket.shutdown(Shutdown::Both);
    }
}

fn write_frame(half: &SendingHalf, kind: Kind, payload: &[u8]) -> io::Result<()> {
    let frame = [&[kind as u8][..], &(payload.len() as u32).to_be_bytes(), payload].concat();
    let _writing = half.writing.lock();
    (&half.socket).write_all(&frame).map_err(explain)
}

/// Returns the error for a frame that the protocol does not allow here.
pub fn violation() -> io::Error {
    io::Error::other("the other end does not follow the protocol of warren exec")
}

fn explain(error: io::Error) -> io::Error {
    io::Error::other(match error.kind() {
        io::ErrorKind::WouldBlock => format!("nothing has arrived for {} s", SILENCE.as_secs()),
        _ => "the connection was closed".into(),
    })
}

/// Whether a path stays inside the directory that it is relative to, provided that no link is followed.
pub fn is_inner_path(path: &[u8]) -> bool {
    path.split(|byte| *byte == b'/').all(|name| !matches!(name, b"" | b"." | b"..") && !name.contains(&0))
}

pub fn bytes_of(path: &Path) -> Vec<u8> {
    path.as_os_str().as_bytes().to_vec()
}

pub fn path_of(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Passes the rest of a file to `on_chunk`, piece by piece.
pub(crate) fn read_chunks(
    mut file: &File,
    on_chunk: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(()),
            length => on_chunk(&buffer[..length])?,
        }
    }
}

/// Returns the SHA-256 and the size of a file.
pub fn hash(file: &File) -> io::Result<(Vec<u8>, u64)> {
    let mut digest = Context::new(&SHA256);
    let mut size = 0;
    read_chunks(file, &mut |chunk| {
        digest.update(chunk);
        size += chunk.len() as u64;
        Ok(())
    })?;
    Ok((digest.finish().as_ref().to_vec(), size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_and_unknown_frames_are_skipped_and_an_oversized_frame_is_refused() {
        let (ours, mut theirs) = UnixStream::pair().expect("sockets");
        let (mut reader, _writer) = open(ours).expect("a thread");
        theirs.write_all(b"\0\0\0\0\0\xc8\0\0\0\x01x\x09\0\0\0\x02hi\x09\xff\xff\xff\xff").expect("written");
        assert_eq!(reader.next_frame().expect("a frame"), (Kind::Output, &b"hi"[..]));
        assert!(reader.next_frame().is_err_and(|e| e.to_string().contains("protocol")));
    }

    #[test]
    fn no_path_leads_out_of_its_directory() {
        for path in ["a", "a/b", ".a/..b", "a b/\u{e4}"] {
            assert!(is_inner_path(path.as_bytes()), "{path}");
        }
        for path in ["", "/a", "a/", "a//b", ".", "..", "a/../..", "a/./b", "a\0"] {
            assert!(!is_inner_path(path.as_bytes()), "{path}");
        }
    }
}
