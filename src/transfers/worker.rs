//! The jobs that block: each runs on a thread of its own, so that neither a slow disk nor hashing delays the node. A transfer has
//! one job at a time, so its files have one writer.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::{FileExt, MetadataExt},
    path::Path,
    pin::Pin,
    task::{Context, Poll},
    time::Instant,
};

use async_channel::{Receiver, Sender};
use futures::{AsyncRead, AsyncWrite};
use libp2p::Stream;
use rustix::io::Errno;
use smol::future;

use super::{
    part::{self, PartialFile},
    record::Record,
    wire::{self, HASH_BYTES, OfferStatus, Reply},
};
use crate::{api::TransferState as State, files, limits, timeout::io_timeout};

pub(super) enum Job {
    /// Save the record.
    Save,
    /// Append these bytes to an upload, and examine the file to send when it is complete.
    Prepare(Vec<u8>),
    /// Send or receive pieces.
    Carry(Stream),
}

/// What a worker reports about the transfer in a slot.
pub(crate) struct Report {
    pub(super) slot: usize,
    /// `None`: the job does not change it.
    pub(super) record: Option<Record>,
    /// The job has ended.
    pub(super) is_last: bool,
}

pub(super) struct Worker {
    pub(super) slot: usize,
    pub(super) record: Record,
    pub(super) reports: Sender<Box<Report>>,
    /// Closes when the stream is not wanted any more.
    pub(super) stop: Receiver<()>,
    pub(super) next_report: Instant,
}

/// Why a job ends early.
enum Fault {
    /// Another stream resumes the transfer.
    Cut(io::Error),
    /// The transfer fails, unless it [can wait](Worker::can_wait).
    Disk(io::Error),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Fault::Disk(error)
    }
}

impl Worker {
    pub(super) fn run(mut self, job: Job) {
        let result = match job {
            Job::Save => {
                if self.record.transfer.state.has_ended() {
                    self.record.clean();
                }
                self.record.save();
                return self.report(None, true);
            }
            Job::Prepare(bytes) => self.prepare(&bytes).map_err(Fault::Disk),
            Job::Carry(mut stream) => {
                crate::protocols::mark_bulk(&mut stream);
                let stream = Blocking { stream, stop: self.stop.clone() };
                let buffer = &mut vec![0; HASH_BYTES + limits::PIECE_BYTES];
                if self.record.transfer.is_inbound {
                    self.receive(stream, buffer)
                } else {
                    self.send(stream, buffer)
                }
            }
        };
        match result {
            Ok(()) => {}
            Err(Fault::Cut(e)) => self.record.set(State::Waiting, &format!("interrupted: {e}")),
            Err(Fault::Disk(e)) => {
                let state = if self.can_wait(&e) { State::Waiting } else { State::Failed };
                self.record.set(state, &format!("'{}': {e}", self.record.source()))
            }
        }
        self.report(Some(&self.record), true);
    }

    /// Whether an error may pass, and a failure would throw away pieces that have arrived.
    fn can_wait(&self, error: &io::Error) -> bool {
        const PASSING: [Errno; 7] =
            [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE, Errno::NOENT, Errno::IO, Errno::ROFS];
        let record = &self.record;
        let has_pieces = if record.transfer.is_inbound {
            fs::metadata(record.beside("part")).is_ok_and(|part| part.len() > 0)
        } else {
            record.has_begun && record.transfer.offset > 0
        };
        has_pieces && Errno::from_io_error(error).is_some_and(|errno| PASSING.contains(&errno))
    }

    fn prepare(&mut self, bytes: &[u8]) -> io::Result<()> {
        let record = &mut self.record;
        let source = record.source();
        if record.transfer.path.is_empty() {
            if record.transfer.offset == 0 {
                // This makes the directory, and has the upload removed after a crash.
                record.save();
            }
            let (file, transfer) = (part::create(&source)?, &mut record.transfer);
            part::check_space(&file, transfer.size - transfer.offset)?;
            file.write_all_at(bytes, transfer.offset)?;
            transfer.offset += bytes.len() as u64;
            if transfer.offset < transfer.size {
                return Ok(());
            }
            file.set_len(transfer.size)?;
            file.sync_all()?;
        }
        let file = files::open(Path::new(&source))?;
        (record.transfer.size, record.modified) = version(&file)?;
        // Files in /proc claim to be empty.
        if file.read_at(&mut [0], record.transfer.size)? > 0 {
            return Err(changed());
        }
        record.transfer.offset = 0;
        record.set(State::Waiting, "");
        record.transfer.cause = record.save().unwrap_or_default();
        Ok(())
    }

    fn send(&mut self, mut stream: Blocking, buffer: &mut [u8]) -> Result<(), Fault> {
        let file = files::open(Path::new(&self.record.source()))?;
        let (size, mut offset) = (self.record.transfer.size, self.record.transfer.offset);
        while offset < size {
            self.progress(offset);
            let piece = wire::piece(buffer, offset, size);
            let (hash, data) = piece.split_at_mut(HASH_BYTES);
            let read = file.read_exact_at(data, offset);
            // After the read, so that the receiver never has pieces of two versions.
            if version(&file)? != (size, self.record.modified) {
                return Err(changed().into());
            }
            read?;
            hash.copy_from_slice(&wire::hash(data));
            offset += data.len() as u64;
            stream.write_all(piece).map_err(Fault::Cut)?;
        }
        let mut reply = Reply::default();
        stream.flush().and_then(|()| stream.read_exact(&mut reply)).map_err(Fault::Cut)?;
        self.record.on_verdict(OfferStatus::decode(&reply).0);
        Ok(())
    }

    fn receive(&mut self, mut stream: Blocking, buffer: &mut [u8]) -> Result<(), Fault> {
        let mut part = PartialFile::open(&self.record, buffer)?;
        let size = self.record.transfer.size;
        stream
            .write_all(&OfferStatus::Send.encode(part.offset))
            .and_then(|()| stream.flush())
            .map_err(Fault::Cut)?;
        while part.offset < size {
            self.progress(part.offset);
            let piece = wire::piece(buffer, part.offset, size);
            stream.read_exact(piece).map_err(Fault::Cut)?;
            let (hash, data) = piece.split_at(HASH_BYTES);
            if *hash != wire::hash(data) {
                return Err(Fault::Cut(io::Error::other("a piece does not match its hash")));
            }
            part.append(hash, data)?;
        }
        part.finish(&mut self.record)?;
        self.record.clean();
        OfferStatus::Done.end(stream.stream);
        Ok(())
    }

    fn progress(&mut self, offset: u64) {
        self.record.transfer.offset = offset;
        let now = Instant::now();
        if now >= self.next_report {
            self.next_report = now + limits::TRANSFER_REPORT;
            self.record.set(State::Running, "");
            self.report(Some(&self.record), false);
        }
    }

    fn report(&self, record: Option<&Record>, is_last: bool) {
        // The node may have ended.
        let _ = self.reports.send_blocking(Box::new(Report {
            slot: self.slot,
            record: record.cloned(),
            is_last,
        }));
    }
}

/// The size of a file, and when it was last modified.
fn version(file: &File) -> io::Result<(u64, u64)> {
    let about = file.metadata()?;
    Ok((
        about.len(),
        about.mtime().wrapping_mul(1_000_000_000).wrapping_add(about.mtime_nsec()).cast_unsigned(),
    ))
}

fn changed() -> io::Error {
    io::Error::other("it has changed meanwhile; send it again, or a copy of it")
}

/// A stream for a thread. The node's thread drives its connection.
struct Blocking {
    stream: Stream,
    stop: Receiver<()>,
}

type Operation<'a> = &'a mut dyn FnMut(Pin<&mut Stream>, &mut Context<'_>) -> Poll<io::Result<usize>>;

impl Blocking {
    fn wait(&mut self, operation: Operation<'_>) -> io::Result<usize> {
        let stopped = async {
            // Nothing is ever sent.
            let _ = self.stop.recv().await;
            Err(io::ErrorKind::ConnectionAborted.into())
        };
        let done = future::poll_fn(|cx| operation(Pin::new(&mut self.stream), cx));
        match future::block_on(io_timeout(limits::TRANSFER_STALL, future::or(stopped, done))) {
            Ok(0) => Err(io::ErrorKind::ConnectionReset.into()),
            result => result,
        }
    }
}

impl Read for Blocking {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.wait(&mut |stream, cx| stream.poll_read(cx, buffer))
    }
}

impl Write for Blocking {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.wait(&mut |stream, cx| stream.poll_write(cx, bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.wait(&mut |stream, cx| stream.poll_flush(cx).map_ok(|()| 1)).map(drop)
    }
}
