//! Implements `warren send-file`.
//!
//! The node does the transfer. This client gives it either the path of a file or, if the node cannot use the
//! path, a copy that is uploaded over the control socket. It then polls the node's list of transfers to show
//! the progress.
//!
//! The module `obstacle` has the texts by which the node explains why a transfer fails.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::{
        fd::AsFd,
        unix::fs::{FileExt, FileTypeExt},
    },
    time::{Duration, Instant},
};

use rustix::event::{PollFd, PollFlags, Timespec};
use tinyjson::JsonValue;
use warren_base::{base64, files::os_text};
use warren_engine::{
    api::{OFFERED_PARTLY, TOO_LARGE, TOO_MANY},
    files::{
        self,
        archive::name_of,
        exceptions::Reason,
        packer::Packer,
        traits::{FileMetadata, Kind},
    },
    transfers::limits::{TRANSFER_REPORT, TRANSFER_STALL, TRANSFERS_PER_PEER},
};
use warren_model::{PeerName, error_stream::print_error, limits::FILE_NAME_BYTES};

use super::{
    CtlError,
    client::{ControlClient, ReceivedLine},
    fleet::Need,
    job::Job,
    print_progress,
};
use crate::app::frontend::{
    display::{self, count, transfer_state},
    json::{self, Object, Reading},
    limits::LINE_BYTES,
    text,
};

/// Number of a file's bytes in one `upload` command. In base64 they still fit into a line.
const UPLOAD_BYTES: usize = 72 * 1024;

// Base64 turns 3 bytes into 4, and 256 bytes are left for the rest of the command.
const _: () = assert!(UPLOAD_BYTES / 3 * 4 + 256 < LINE_BYTES && FILE_NAME_BYTES <= u8::MAX as usize);

/// Maximum size of a file that `send-file` bundles with others. Bundling saves the round trips of separate
/// transfers, which matter little for a larger file.
const BUNDLED_FILE_BYTES: u64 = 512 * 1024;

/// How long `send-file` waits for the node to scan a folder: enough for a million files on a slow disk.
const FOLDER_SCAN_TIMEOUT: Duration = Duration::from_secs(1800);

/// How long `send-file` waits for the peer before it prints why it waits, if standard error is not a terminal
/// and so shows no progress. A dial through a relay takes less.
const TRANSFER_SILENT_WAIT: Duration = Duration::from_secs(5);

/// Offers files, and waits until the peer has them. A file that fails does not stop the others.
pub(super) fn send(job: &Job<'_>) -> Result<(), CtlError> {
    let peer = job.words("peer").concat();
    let paths = job.words("file");
    if paths.is_empty() || (paths.len() > 1 && job.has("name")) {
        return Err(CtlError::Usage(
            "name a file or folder, or - for standard input; with --name, only one".into(),
        ));
    }
    // Recognizes the order of scp's arguments, `FILE PEER:DIR`.
    if os_text::decode(&peer).exists()
        && paths.last().is_some_and(|last| last.contains(':') && examine(last).is_err())
    {
        return Err(CtlError::Usage(
            "the peer comes first, and chooses the directory: send-file PEER FILE".into(),
        ));
    }
    peer.parse::<PeerName>()?;
    // `queue` has each path with whether the file is small enough for a bundle. It is taken from the end.
    let mut queue = Vec::new();
    let mut small_paths = Vec::new();
    let mut failure = None;
    for path in paths.into_iter().rev() {
        match examine(path) {
            Ok((_, Some(0..=BUNDLED_FILE_BYTES))) if name_of(path).len() <= FILE_NAME_BYTES => {
                small_paths.push(path.into());
                queue.push((path, true));
            }
            Ok(_) => queue.push((path, false)),
            Err(e) => record_failure(&mut failure, failed(path, &e)),
        }
    }
    if queue.is_empty() {
        return failure.map_or(Ok(()), Err);
    }
    // With `--no-wait`, the node must outlive this command, so a temporary node will not do.
    let need = if job.has("no_wait") { Need::Running } else { Need::Contact(&peer) };
    let client = job.node.connect_for(need)?.0;
    let mut sender = Sender {
        job,
        peer: &peer,
        client,
        unfinished: Vec::new(),
        failure,
        last_offer_at: Instant::now(),
        has_explained_wait: false,
        has_reported_throttling: false,
    };
    // Bundle the small files only if they are more than the node transfers to one peer at once.
    if small_paths.len() > TRANSFERS_PER_PEER && sender.send_bundle(small_paths)? {
        queue.retain(|(_, is_small)| !is_small);
    }
    while let Some((path, is_small)) = queue.pop() {
        match sender.offer(path) {
            // Retry the file, since one of this command's transfers will finish and make way for it.
            Err(CtlError::Refused(refused)) if refused.why == TOO_MANY && !sender.unfinished.is_empty() => {
                queue.push((path, is_small));
                sender.poll()?;
            }
            Err(e @ (CtlError::Refused(_) | CtlError::File { .. } | CtlError::Failed(_))) => {
                record_failure(&mut sender.failure, e)
            }
            result => result?,
        }
    }
    sender.wait()?;
    sender.failure.map_or(Ok(()), Err)
}

/// The state of one invocation of `warren send-file`.
struct Sender<'a> {
    job: &'a Job<'a>,
    peer: &'a str,
    client: ControlClient,
    /// The numbers of the unfinished transfers, each with the path that the user gave.
    unfinished: Vec<(u64, String)>,
    /// The latest failure. Earlier ones have been printed.
    failure: Option<CtlError>,
    /// When a transfer last began.
    last_offer_at: Instant,
    /// Whether a long wait has been reported. That happens once, and only if standard error is not a
    /// terminal.
    has_explained_wait: bool,
    has_reported_throttling: bool,
}

impl Sender<'_> {
    /// Sends many small files as one transfer. Returns `false` if they have to go one by one.
    fn send_bundle(&mut self, paths: Vec<String>) -> Result<bool, CtlError> {
        let name = format!("{} files", paths.len());
        let metadata = FileMetadata { kind: Kind::Bundle, modified: None };
        match self.upload(&name, &name, metadata, None, &mut Packer::bundle(paths)) {
            Err(CtlError::Refused(_) | CtlError::File { .. }) => return Ok(false),
            result => result?,
        }
        // Set an earlier failure aside, to see whether the bundle itself fails.
        let earlier = self.failure.take();
        self.wait()?;
        match std::mem::replace(&mut self.failure, earlier) {
            Some(CtlError::File { why, .. }) if why.contains(TOO_LARGE) => {
                return Ok(false);
            }
            Some(e) => record_failure(&mut self.failure, e),
            None => {}
        }
        Ok(true)
    }

    /// Starts the transfer of one file or folder, by its path if possible, and otherwise by uploading a copy.
    fn offer(&mut self, given: &str) -> Result<(), CtlError> {
        let failed = |e: io::Error| failed(given, &e);
        let (metadata, size) = examine(given).map_err(failed)?;
        let job = self.job;
        let is_folder = metadata.kind == Kind::Folder;
        // Paths of open descriptors mean something else to the node.
        let is_descriptor_path = given.starts_with("/dev/fd/") || given.starts_with("/proc/");
        let node_can_read = (is_folder || size.is_some()) && !is_descriptor_path;
        let wants_copy = job.has("copy") || job.has("name");
        if node_can_read && !wants_copy {
            let path = std::env::current_dir().unwrap_or_default().join(os_text::decode(given));
            let command = Object::command("send_file").text("path", &os_text::encode(path));
            let answer_timeout = self.client.answer_timeout;
            self.client.answer_timeout = if is_folder { FOLDER_SCAN_TIMEOUT } else { answer_timeout };
            let answer = self.client.ask(&command.text("nick", self.peer));
            self.client.answer_timeout = answer_timeout;
            let answer = answer.map_err(suggest_copy)?;
            self.on_offered(given, &answer)?;
            return match answer.value.list("files").first().map(|transfer| transfer.text("cause")) {
                Some(cause) if job.has("no_wait") && cause.starts_with(OFFERED_PARTLY) => {
                    Err(CtlError::Failed(format!("'{given}' is {cause}")))
                }
                _ => Ok(()),
            };
        }
        let name = job
            .words("name")
            .pop()
            .map_or_else(|| name_of(if given == "-" { STDIN } else { given }), String::from);
        if is_folder {
            let mut packer = Packer::folder(os_text::decode(given)).map_err(failed)?;
            self.upload(given, &name, metadata, None, &mut packer)?;
            let skipped = packer.skipped();
            if !skipped.is_empty() {
                print_error(&skipped);
            }
            if !packer.exceptions.is_empty() {
                // `exceptions` are the entries that could not be packed.
                let why = format!("'{given}' is {}{}", OFFERED_PARTLY, packer.exceptions);
                return Err(CtlError::Failed(why));
            }
            return Ok(());
        }
        let file = match given {
            "-" | STDIN => io::stdin().as_fd().try_clone_to_owned().map(File::from),
            _ => File::open(os_text::decode(given)),
        };
        self.upload(given, &name, metadata, size, &mut Input(file.map_err(failed)?))
    }

    /// Uploads a copy to the node: `remaining_bytes` or, if that is `None`, everything up to the end of
    /// `source`. `given` is the path as the user gave it, for messages, and `name` is the name for the peer.
    fn upload(
        &mut self,
        given: &str,
        name: &str,
        metadata: FileMetadata,
        mut remaining_bytes: Option<u64>,
        source: &mut dyn Read,
    ) -> Result<(), CtlError> {
        let command = Object::command("send_copy").text("nick", self.peer).text("name", name);
        let command =
            command.text("fileType", metadata.kind.word()).maybe("modifiedNs", metadata.modified.as_ref());
        let mut answer = self.client.ask(&match remaining_bytes {
            Some(size) => command.number("size", size),
            None => command.flag("more", true),
        })?;
        let number = transfer_number(&answer);
        let mut buffer = vec![0; UPLOAD_BYTES];
        while remaining_bytes != Some(0) {
            let read_limit = remaining_bytes.unwrap_or(u64::MAX).min(buffer.len() as u64) as usize;
            let count = match source.read(&mut buffer[..read_limit]) {
                Ok(0) if remaining_bytes.is_none() => {
                    remaining_bytes = Some(0);
                    Ok(0)
                }
                Ok(0) => Err(files::archive::changed()),
                // An empty part shows the node that the upload is still alive.
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(0),
                result => result,
            };
            let command = |name| Object::command(name).number("transfer", number);
            let count = count.map_err(|e| {
                // If this fails, the node abandons the upload by itself.
                let _ = self.client.ask(&command("cancel_file"));
                failed(given, &e)
            })?;
            remaining_bytes = remaining_bytes.map(|remaining_bytes| remaining_bytes - count as u64);
            let command = command("upload").text("bytes", &base64::encode(&buffer[..count]));
            answer = self.client.ask(&command.flag_if("more", remaining_bytes.is_none()))?;
        }
        self.on_offered(given, &answer)
    }

    /// Records a transfer that the node has accepted. With `--no-wait`, also prints it.
    fn on_offered(&mut self, given: &str, answer: &ReceivedLine) -> Result<(), CtlError> {
        self.unfinished.push((transfer_number(answer), given.into()));
        self.last_offer_at = Instant::now();
        if !self.job.has("no_wait") {
            return Ok(());
        }
        match answer.value.list("files").first() {
            Some(_) if self.job.is_json => print_progress(&answer.line),
            Some(transfer) => print_progress(&display::transfer(transfer)),
            None => Ok(()),
        }
    }

    /// Waits until all transfers have finished, unless `--no-wait` was given.
    fn wait(&mut self) -> Result<(), CtlError> {
        while !self.unfinished.is_empty() && !self.job.has("no_wait") {
            self.poll()?;
        }
        Ok(())
    }

    /// Reports the finished transfers, and shows the progress of the oldest unfinished one.
    fn poll(&mut self) -> Result<(), CtlError> {
        // Poll instead of following events, which a lagging client loses. The pause grows with the elapsed
        // time, so it adds little to a transfer.
        let pause = (self.last_offer_at.elapsed() / 32).clamp(TRANSFER_REPORT / 50, TRANSFER_REPORT);
        std::thread::sleep(pause);
        let answer = self.client.ask(&Object::command("files"))?;
        let mut progress = None;
        let mut is_running = false;
        show_progress("");
        for (number, given) in std::mem::take(&mut self.unfinished) {
            let listed =
                answer.value.list("files").iter().find(|transfer| count(transfer, "transfer") == number);
            let Some(transfer) = listed else {
                record_failure(&mut self.failure, failed(&given, &"the node does not list it any more"));
                continue;
            };
            match transfer.text("state") {
                "failed" if transfer.has("partial") => {
                    if self.job.is_json && !self.job.has("no_wait") {
                        print_progress(&answer.line)?;
                    }
                    let mut why = format!("'{given}' {}", transfer.text("cause"));
                    if transfer.has("path") && why.contains(Reason::Unreadable.words()) {
                        why += USE_COPY;
                    }
                    record_failure(&mut self.failure, CtlError::Failed(why));
                }
                "cancelled" | "failed" => {
                    record_failure(&mut self.failure, failed(&given, &transfer_state(transfer)))
                }
                "done" if self.job.has("no_wait") => {}
                "done" if self.job.is_json => print_progress(&answer.line)?,
                "done" => print_progress(&display::transfer(transfer))?,
                state => {
                    progress.get_or_insert_with(|| match (state, transfer.text("cause")) {
                        ("running", "") => {
                            text::bar(count(transfer, "offset"), count(transfer, "size"))
                                + &display::transfer_pace(transfer)
                        }
                        ("offered", _) => "waiting for the peer to accept it".into(),
                        ("waiting", "") => "waiting until the peer can be reached".into(),
                        _ => transfer_state(transfer),
                    });
                    is_running |= state == "running";
                    self.report_throttling(transfer);
                    self.unfinished.push((number, given));
                }
            }
        }
        let is_stuck = !is_running && self.last_offer_at.elapsed() > TRANSFER_SILENT_WAIT;
        if let Some(text) = &progress
            && is_stuck
            && !rustix::termios::isatty(io::stderr().as_fd())
            && !self.has_explained_wait
        {
            self.has_explained_wait = true;
            print_error(text);
        }
        show_progress(&progress.unwrap_or_default());
        Ok(())
    }

    /// Reports once that a relay throttles a transfer. The progress line is too short for that, and only a
    /// terminal shows it.
    fn report_throttling(&mut self, transfer: &JsonValue) {
        if let Some(connection) = json::value::field(transfer, "connection")
            && connection.has("throttled")
            && !self.has_reported_throttling
        {
            self.has_reported_throttling = true;
            print_error(&format!(
                "the connection to {} is slow: {}",
                self.peer,
                connection.text("throttled")
            ));
        }
    }
}

/// Advice that is appended to an error if the node may lack access to the user's files.
const USE_COPY: &str = "; if the node cannot read your files, use --copy";

const STDIN: &str = "/dev/stdin";

/// Returns the kind and modification time of the file at `path`, and its size if that is reliable. Files in
/// `/proc` and `/sys` report arbitrary sizes, so the size is verified by reading at the end.
fn examine(path: &str) -> io::Result<(FileMetadata, Option<u64>)> {
    files::secrets::check(&os_text::decode(if path == "-" { STDIN } else { path }))?;
    let metadata = match path {
        "-" | STDIN => None,
        _ => Some(fs::metadata(os_text::decode(path))?).filter(|metadata| !metadata.file_type().is_fifo()),
    };
    let Some(metadata) = metadata else { return Ok((FileMetadata::default(), None)) };
    let size = metadata.len();
    // A read of two bytes at the last byte must return exactly one, or none for an empty file.
    let has_size = if metadata.is_dir() {
        false
    } else {
        let read_bytes = files::open(&os_text::decode(path))?.read_at(&mut [0; 2], size.saturating_sub(1))?;
        read_bytes as u64 == size.min(1)
    };
    Ok((FileMetadata::of(&metadata), has_size.then_some(size)))
}

/// A file or a pipe to upload. A read fails with [`io::ErrorKind::WouldBlock`] well before the node would
/// abandon the upload.
struct Input(File);

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wait = Timespec { tv_sec: TRANSFER_STALL.as_secs().cast_signed() / 4, tv_nsec: 0 };
        match rustix::event::poll(&mut [PollFd::new(&self.0, PollFlags::IN)], Some(&wait)) {
            Ok(1..) => self.0.read(buffer),
            _ => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

/// Returns the number of the transfer in an answer.
fn transfer_number(answer: &ReceivedLine) -> u64 {
    answer.value.list("files").first().map_or(0, |transfer| count(transfer, "transfer"))
}

fn failed(path: &str, why: &dyn ToString) -> CtlError {
    CtlError::File { path: path.into(), why: why.to_string() }
}

/// Stores a failure for the exit code, and prints the previous one unless it has the same text. So an unknown
/// peer is reported once, and not for each file.
fn record_failure(latest: &mut Option<CtlError>, failure: CtlError) {
    let text = failure.to_string();
    if let Some(earlier) = latest.replace(failure).map(|e| e.to_string()).filter(|earlier| *earlier != text) {
        print_error(&earlier);
    }
}

/// Suggests `--copy` if the node cannot find or read a file that this process can. A service runs as another
/// user, and sees other directories.
fn suggest_copy(mut error: CtlError) -> CtlError {
    // Error 2 is ENOENT, and 13 is EACCES.
    if let CtlError::Refused(refused) = &mut error
        && (refused.why.ends_with("(os error 2)") || refused.why.ends_with("(os error 13)"))
    {
        refused.why += USE_COPY;
    }
    error
}

/// Replaces the progress line on a terminal. A long text is cut off, since a wrapped line would not be
/// erased.
fn show_progress(text: &str) {
    if rustix::termios::isatty(io::stderr().as_fd()) {
        // The escapes erase the line, and turn wrapping off and on again. The transfer does not depend on
        // this output.
        let _ = io::stderr().write_all(format!("\r\x1b[K\x1b[?7l{text}\x1b[?7h").as_bytes());
    }
}
