//! Runs the jobs of a transfer that block: saving its record, preparing the file to send, and sending or
//! receiving pieces.
//!
//! The service starts a thread for each job, so that neither a slow disk nor hashing delays the node. A
//! transfer has one job at a time, so its files have one writer. The worker changes its own copy of the
//! record, and reports that back.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::FileExt,
    pin::Pin,
    task::{Context, Poll},
    time::Instant,
};

use async_channel::{Receiver, Sender};
use futures::{AsyncRead, AsyncWrite, AsyncWriteExt, FutureExt, io::AllowStdIo};
use libp2p::Stream;
use rustix::io::Errno;
use smol::future;
use warren_base::{
    faults::{self, faults},
    files::space::check_space,
    hash::sha256,
    store::Watch,
    timeout::timeout,
};
use warren_model::event::{Transfer, TransferState as State};

use super::{
    inboxes::Inboxes,
    limits, listing,
    part::{self, PartialFile},
    record::Record,
    wire::{self, HASH_BYTES, OfferStatus, PIECE, Preface, Reply, Version},
};
use crate::{
    api::obstacle,
    files::{
        self,
        archive::changed,
        os_text,
        packer::Packer,
        traits::{FileMetadata, Kind},
    },
};

pub(super) enum Job {
    /// Save the record.
    Save,
    /// Append these bytes to an upload, and examine the file to send once it is complete.
    Prepare {
        bytes: Vec<u8>,
        /// Whether the client will pass more bytes. If so, the upload is incomplete even if it has reached
        /// its declared size.
        has_more: bool,
    },
    /// Send or receive pieces.
    MovePieces(Stream, Version),
}

/// A worker's report on the transfer in a slot.
pub(crate) struct Report {
    pub(super) slot: usize,
    /// The worker's copy of the record, or `None` if the job does not change the record.
    pub(super) record: Option<Record>,
    /// Whether the job has finished.
    pub(super) is_finished: bool,
    /// Whether the worker failed to save the record.
    pub(super) is_unsaved: bool,
}

/// The state of the thread that runs one job.
pub(super) struct Worker {
    /// The index of the transfer's slot.
    pub(super) slot: usize,
    pub(super) record: Record,
    pub(super) reports: Sender<Box<Report>>,
    /// Is closed when the job should abort its stream.
    pub(super) stop: Receiver<()>,
    /// Checks that the disk of the destination directory is mounted.
    pub(super) inboxes: Inboxes,
    /// The earliest time for the next report of progress.
    pub(super) next_report: Instant,
    /// The offset in the latest report of progress.
    pub(super) reported_offset: Option<u64>,
    /// Whether the worker has failed to save the record.
    pub(super) is_unsaved: bool,
}

/// Why a job has stopped early.
pub(super) enum JobError {
    /// The stream has failed. Another stream will resume the transfer.
    Interrupted(io::Error),
    /// A file operation has failed. The transfer fails too, unless it [can wait](Worker::can_wait).
    Disk(io::Error),
}

impl From<io::Error> for JobError {
    fn from(error: io::Error) -> Self {
        JobError::Disk(error)
    }
}

impl Worker {
    /// Runs a job to its end, and sends the final report.
    pub(super) fn run(mut self, job: Job) {
        let result = match job {
            Job::Save => {
                if self.record.transfer.state.has_ended() {
                    self.record.remove_temporary_files();
                }
                self.is_unsaved = self.record.save().is_some();
                return self.report(None, true);
            }
            Job::Prepare { bytes, has_more } => self.prepare(&bytes, has_more).map_err(JobError::Disk),
            Job::MovePieces(mut stream, version) => {
                // Give the stream a lower priority than the connection's other streams, and a larger window.
                warren_net::internal::unread::bulk::mark_bulk(&mut stream);
                let mut stream = BlockingStream { stream, stop: self.stop.clone(), blocked_since: None };
                let buffer = &mut vec![0; HASH_BYTES + limits::PIECE_BYTES];
                if self.record.transfer.is_inbound {
                    self.receive(&mut stream, buffer, version).map(|()| {
                        // A sender that misses the verdict offers the transfer again, so a failed write does
                        // not matter.
                        let _ = stream.write_all(&self.record.verdict());
                        stream.stream.close().now_or_never();
                    })
                } else {
                    self.send(&mut stream, buffer, version)
                }
            }
        };
        match result {
            Ok(()) => {}
            Err(JobError::Interrupted(e)) => {
                self.record.set_state(State::Waiting, &format!("interrupted: {e}"))
            }
            Err(JobError::Disk(e)) => {
                let state = if self.can_wait(&e) { State::Waiting } else { State::Failed };
                self.record.set_state(state, &format!("'{}': {e}", self.record.source().display()))
            }
        }
        self.report(Some(&self.record), true);
    }

    /// Whether the transfer should wait rather than fail: the error may be temporary, and failing would
    /// discard pieces that have arrived.
    fn can_wait(&self, error: &io::Error) -> bool {
        const TEMPORARY: [Errno; 7] =
            [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE, Errno::NOENT, Errno::IO, Errno::ROFS];
        let record = &self.record;
        let has_pieces = if record.transfer.is_inbound {
            // A folder's progress is in its checkpoint.
            let progress_file =
                if record.traits.kind.is_archive() { record.resume_path() } else { record.partial_path() };
            fs::metadata(progress_file).is_ok_and(|metadata| metadata.len() > 0)
        } else {
            record.has_begun && record.transfer.offset > 0
        };
        has_pieces && Errno::from_io_error(error).is_some_and(|errno| TEMPORARY.contains(&errno))
    }

    /// Runs a [`Job::Prepare`]. Once the source is complete, this determines its size and saves the record.
    fn prepare(&mut self, bytes: &[u8], has_more: bool) -> io::Result<()> {
        let watch = self.watch();
        let record = &mut self.record;
        let source = record.source();
        // An empty path means an upload.
        if record.transfer.path.is_empty() {
            if record.transfer.offset == 0 {
                // Saving creates the directory, and ensures that the upload is removed after a crash.
                record.save();
            }
            let file = part::create(&source)?;
            let transfer = &mut record.transfer;
            check_space(&file, transfer.size - transfer.offset)?;
            file.write_all_at(bytes, transfer.offset)?;
            transfer.offset += bytes.len() as u64;
            if has_more || transfer.offset < transfer.size {
                return Ok(());
            }
            file.set_len(transfer.size)?;
            files::durable::settle(&file, &source)?;
        } else {
            record.traits = FileMetadata::of(&fs::metadata(&source)?);
        }
        // Listing a large folder takes long even on a healthy disk, so it is not watched.
        drop(watch);
        let mut notes = Vec::new();
        // A change of `source_version` reveals a changed source. It is the modification time of a file, or a
        // hash of the list of a folder's entries.
        let (size, source_version) = if needs_packing(record) {
            let summary = listing::make(record)?;
            if !summary.exceptions.is_empty() {
                notes.push(format!("{}{}", obstacle::OFFERED_PARTLY, summary.exceptions));
            }
            (summary.size, summary.fingerprint)
        } else {
            let file = files::open(files::secrets::check(&source)?)?;
            let (size, time) = size_and_time(&file)?;
            // Try to read past the stated size. Files in /proc claim to be empty, but have contents.
            if file.read_at(&mut [0], size)? > 0 {
                return Err(changed());
            }
            (size, time)
        };
        record.transfer.size = size;
        record.source_version = source_version;
        record.transfer.offset = 0;
        record.set_state(State::Waiting, "");
        if let Some(failure) = record.save() {
            self.is_unsaved = true;
            notes.push(failure);
        }
        record.transfer.cause = notes.join("; ");
        Ok(())
    }

    /// Sends the pieces from the offset that the receiver has asked for, and reads its verdict.
    fn send(
        &mut self,
        stream: &mut BlockingStream,
        buffer: &mut [u8],
        version: Version,
    ) -> Result<(), JobError> {
        let Record { transfer: Transfer { size, offset: mut sent, .. }, source_version, .. } = self.record;
        let watch = self.watch();
        let mut source = Source::open(&mut self.record)?;
        // The receiver has `sent` bytes, which may end within a piece. `offset` is the start of that piece.
        let mut offset = sent / PIECE * PIECE;
        drop(watch);
        if let Source::Folder(packer) = &mut source {
            // The packer generates the folder's archive. Skip the part that the receiver has.
            packer.advance(offset, &mut [])?;
        }
        while sent < size {
            self.report_progress(sent);
            let piece = wire::piece(buffer, offset, size);
            let watch = self.watch();
            source.read(&mut piece[HASH_BYTES..], offset, (size, source_version))?;
            drop(watch);
            let mut preface = Preface::default();
            if let Source::Folder(packer) = &mut source {
                // The marks point to the files in this piece that have changed or vanished since the offer.
                preface.marks = std::mem::take(&mut packer.marks);
                // A blank piece has only zeros, and is sent as its hash alone.
                preface.is_blank =
                    !preface.marks.is_empty() && piece[HASH_BYTES..].iter().all(|byte| *byte == 0);
            }
            if version == Version::Three {
                stream.write_all(&preface.encode()).map_err(JobError::Interrupted)?;
            }
            let hash = sha256(&piece[HASH_BYTES..]);
            let length = piece.len() - HASH_BYTES;
            // The buffer is the space for a hash, and then the piece. Send the hash of the whole piece and
            // only the bytes that the receiver lacks, in one write: the hash overwrites what precedes those.
            // If the receiver has the first 100 bytes of the piece, for example, the hash goes to
            // `piece[100..132]`, and the 101st byte of the data follows it.
            let rest = &mut piece[(sent - offset) as usize..];
            rest[..HASH_BYTES].copy_from_slice(&hash);
            let mut unwritten: &[u8] = if preface.is_blank { &hash } else { rest };
            offset += length as u64;
            while !unwritten.is_empty() {
                let progress = offset.saturating_sub(unwritten.len() as u64).max(sent);
                self.report_progress(progress);
                unwritten = &unwritten[self.run_reporting(progress, || stream.write(unwritten))?..];
            }
            sent = offset;
        }
        // The last bytes may be under way for long, and until the verdict the file has not arrived.
        let progress = size.saturating_sub(1);
        self.run_reporting(progress, || stream.flush())?;
        let mut first_byte = [0];
        self.run_reporting(progress, || stream.read(&mut first_byte))?;
        let mut reply = AllowStdIo::new(Read::chain(&first_byte[..], stream));
        let reply = future::block_on(Reply::read(&mut reply)).map_err(JobError::Interrupted)?;
        self.record.on_verdict(reply.verdict, &reply.exceptions);
        Ok(())
    }

    /// Receives the missing pieces, and moves the complete file or folder to its final name.
    pub(super) fn receive(
        &mut self,
        stream: &mut (impl Read + Write),
        buffer: &mut [u8],
        version: Version,
    ) -> Result<(), JobError> {
        let watch = self.watch();
        self.inboxes.check_disk(&os_text::decode(self.record.dir()))?;
        let mut part = PartialFile::open(&self.record, buffer)?;
        drop(watch);
        let result = self.receive_pieces(stream, buffer, &mut part, version);
        let _watch = self.watch();
        if let Err(JobError::Interrupted(_)) = result {
            // Keep the incomplete piece, because a relay may cut every connection before a piece is complete.
            part.sync(&buffer[HASH_BYTES..][..part.unverified_bytes])?;
        }
        result?;
        part.finish(&mut self.record)?;
        self.record.remove_temporary_files();
        Ok(())
    }

    fn receive_pieces(
        &mut self,
        stream: &mut (impl Read + Write),
        buffer: &mut [u8],
        part: &mut PartialFile,
        version: Version,
    ) -> Result<(), JobError> {
        let size = self.record.transfer.size;
        let reply = OfferStatus::Send.encode(part.offset + part.unverified_bytes as u64);
        stream.write_all(&reply).map_err(JobError::Interrupted)?;
        self.run_reporting(part.offset + part.unverified_bytes as u64, || stream.flush())?;
        while part.offset < size {
            self.report_progress(part.offset + part.unverified_bytes as u64);
            let (hash, data) = wire::piece(buffer, part.offset, size).split_at_mut(HASH_BYTES);
            let preface = match version {
                Version::Three => Preface::read(stream).map_err(JobError::Interrupted)?,
                Version::Two => Preface::default(),
            };
            stream.read_exact(hash).map_err(JobError::Interrupted)?;
            if preface.is_blank {
                data.fill(0);
                part.unverified_bytes = data.len();
            }
            while part.unverified_bytes < data.len() {
                let progress = part.offset + part.unverified_bytes as u64;
                self.report_progress(progress);
                let missing = &mut data[part.unverified_bytes..];
                // The stream returns an error at its end, never 0.
                part.unverified_bytes += self.run_reporting(progress, || stream.read(missing))?;
            }
            if *hash != sha256(&*data) {
                part.unverified_bytes = 0;
                return Err(JobError::Interrupted(io::Error::other("a piece does not match its hash")));
            }
            let _watch = self.watch();
            part.append(hash, data, &preface.marks)?;
        }
        Ok(())
    }

    /// Returns a guard that reports a fault if the disk stops responding while the guard lives.
    fn watch(&self) -> Watch {
        Watch::new(&self.record.source(), faults!(self.record.faults, faults::Kind::Unavailable))
    }

    /// Runs an operation on the stream, and reports `offset` while it blocks. The latest report may be from
    /// before a burst, after which a slow stream can block for a minute.
    fn run_reporting<T>(
        &mut self,
        offset: u64,
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> Result<T, JobError> {
        loop {
            match operation() {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => self.report_progress(offset),
                result => return result.map_err(JobError::Interrupted),
            }
        }
    }

    /// Records the offset, and reports it unless it was reported already, or the last report was too recent.
    fn report_progress(&mut self, offset: u64) {
        self.record.transfer.offset = offset;
        let now = Instant::now();
        if now >= self.next_report && self.reported_offset != Some(offset) {
            self.next_report = now + limits::TRANSFER_REPORT;
            self.reported_offset = Some(offset);
            self.record.set_state(State::Running, "");
            self.report(Some(&self.record), false);
        }
    }

    fn report(&self, record: Option<&Record>, is_finished: bool) {
        // The node may have shut down.
        let _ = self.reports.send_blocking(Box::new(Report {
            slot: self.slot,
            record: record.cloned(),
            is_finished,
            is_unsaved: self.is_unsaved,
        }));
    }
}

/// The file or folder that is being sent.
enum Source {
    File(File),
    Folder(Box<Packer>),
}

impl Source {
    fn open(record: &mut Record) -> io::Result<Self> {
        if !needs_packing(record) {
            return files::open(warren_history::locked::check(&record.source())?).map(Source::File);
        }
        Ok(Source::Folder(Box::new(listing::open(record)?)))
    }

    /// Reads the next piece. A file's size and time are checked after the read, so that the receiver never
    /// completes a mix of two versions.
    fn read(&mut self, data: &mut [u8], offset: u64, (size, source_version): (u64, u64)) -> io::Result<()> {
        match self {
            Source::File(file) => {
                let read = file.read_exact_at(data, offset);
                if size_and_time(file)? == (size, source_version) { read } else { Err(changed()) }
            }
            Source::Folder(packer) => packer.read_exact(data),
        }
    }
}

/// Whether the node has to pack what it sends. An uploaded folder is an archive already.
fn needs_packing(record: &Record) -> bool {
    record.traits.kind == Kind::Folder && !record.transfer.path.is_empty()
}

/// Returns the size and the modification time of a file.
fn size_and_time(file: &File) -> io::Result<(u64, u64)> {
    let metadata = file.metadata()?;
    Ok((metadata.len(), FileMetadata::of(&metadata).modified.unwrap_or_default().cast_unsigned()))
}

/// Blocking access to a stream, for a worker thread. The node's thread drives the stream's connection.
struct BlockingStream {
    stream: Stream,
    stop: Receiver<()>,
    /// When the present operation was first tried, if it has been interrupted since.
    blocked_since: Option<Instant>,
}

type Operation<'a> = &'a mut dyn FnMut(Pin<&mut Stream>, &mut Context<'_>) -> Poll<io::Result<usize>>;

impl BlockingStream {
    /// Blocks until the operation completes, the stream stalls, or the job is stopped. The end of the stream
    /// is an error.
    ///
    /// So that the caller can report progress, the wait ends with [`io::ErrorKind::Interrupted`] after each
    /// [`limits::TRANSFER_REPORT`]. `read_exact` and `write_all` then try again by themselves.
    fn wait(&mut self, operation: Operation<'_>) -> io::Result<usize> {
        let began = self.blocked_since.take().unwrap_or_else(Instant::now);
        let stopped = async {
            // Nothing is ever sent, so this returns when the channel is closed.
            let _ = self.stop.recv().await;
            Err(io::ErrorKind::ConnectionAborted.into())
        };
        let done = future::poll_fn(|cx| operation(Pin::new(&mut self.stream), cx));
        match future::block_on(timeout(limits::TRANSFER_REPORT, future::or(stopped, done))) {
            Some(Ok(0)) => Err(io::ErrorKind::ConnectionReset.into()),
            Some(result) => result,
            None if began.elapsed() >= limits::TRANSFER_STALL => Err(io::ErrorKind::TimedOut.into()),
            None => {
                self.blocked_since = Some(began);
                Err(io::ErrorKind::Interrupted.into())
            }
        }
    }
}

impl Read for BlockingStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.wait(&mut |stream, cx| stream.poll_read(cx, buffer))
    }
}

impl Write for BlockingStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.wait(&mut |stream, cx| stream.poll_write(cx, bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        // The count 1 stands for success, since `wait` takes 0 for the end of the stream.
        self.wait(&mut |stream, cx| stream.poll_flush(cx).map_ok(|()| 1)).map(drop)
    }
}
