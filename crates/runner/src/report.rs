//! Sends a job's outputs, its result files and its exit status to the caller, on a thread of its own. That
//! thread may outlast the job's processes, if the caller reads slowly.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, PipeReader, PipeWriter, Read, Write},
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use prost::Message;
use rustix::{
    event::{PollFd, PollFlags, Timespec},
    fs::OFlags,
    io::Errno,
};
use warren_base::{files, on_thread};

use crate::{
    folder::{JobDir, SPARE_PREFIX},
    places::under,
    space::HistoryLock,
    wire::{self, CHUNK_BYTES, Exit, FrameWriter, Kind},
    workspace::Spare,
};

/// Maximum number of bytes that are read from an output after the job's end. No pipe holds more, by default.
const LAST_OUTPUT_BYTES: usize = 1 << 20;

/// The runner's handle to the reporting thread. It is a pipe, so that the thread can wait for it together with
/// the job's outputs.
pub(crate) struct Report(PipeWriter);

pub(crate) struct Reporter {
    pub writer: FrameWriter,
    pub dir: JobDir,
    /// The place of the working directory.
    pub work_dir: PathBuf,
    /// The user of the job, if that is not the runner's.
    pub owner: Option<u32>,
    /// The slot that gets the folder afterwards, if it is to be kept.
    pub(crate) spare: Option<Spare>,
    /// It is the last field, so that it is dropped after the folder.
    pub(crate) _history_lock: Option<HistoryLock>,
}

impl Report {
    /// Starts to send the outputs. `results` are the paths that the caller wants afterwards.
    pub(crate) fn begin(
        reporter: Reporter,
        outputs: Vec<(Kind, File)>,
        results: Vec<Vec<u8>>,
    ) -> io::Result<Self> {
        let (ended, handle) = io::pipe()?;
        on_thread::detach(move || {
            let writer = reporter.writer.clone();
            // Usually the caller is gone. If not, it must not wait for a status that never comes.
            if reporter.run(&outputs, &ended, &results).is_err() {
                writer.shut_down();
            }
        })?;
        Ok(Report(handle))
    }

    /// Notifies the thread that the job has no process left.
    pub(crate) fn finish(mut self, exit: Exit) {
        // The pipe has space for these few bytes.
        let _ = self.0.write_all(&exit.encode_length_delimited_to_vec());
    }
}

impl Reporter {
    fn run(
        mut self,
        outputs: &[(Kind, File)],
        mut ended: &PipeReader,
        results: &[Vec<u8>],
    ) -> io::Result<()> {
        let sent = self.send_outputs(outputs, ended);
        // The folder has to stay until the processes are gone, even if the caller is gone first.
        let mut bytes = Vec::new();
        ended.read_to_end(&mut bytes)?;
        let exit = Exit::decode_length_delimited(&bytes[..]).map_err(|_| wire::violation())?;
        sent?;
        self.dir.close()?;
        for path in results {
            self.send_result(path)?;
        }
        let Some(spare) = self.spare.take() else {
            drop(self.dir);
            return self.writer.send(Kind::Exit, &exit.encode_to_vec());
        };
        let renamed = self.dir.rename(SPARE_PREFIX);
        self.writer.send(Kind::Exit, &exit.encode_to_vec())?;
        // The caller need not wait for the tidying, but the next job does.
        let mut slot = spare.lock();
        if renamed.and_then(|()| self.dir.tidy()).is_ok() {
            *slot = Some(self.dir);
        }
        Ok(())
    }

    /// Sends the outputs until the job has `ended`. It does not wait for their ends, because a job can pass them
    /// to a process that the runner cannot kill.
    fn send_outputs(&self, outputs: &[(Kind, File)], ended: &PipeReader) -> io::Result<()> {
        let mut open = Vec::from_iter(outputs);
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let mut polled = vec![PollFd::new(ended, PollFlags::IN)];
            polled.extend(open.iter().map(|(_, file)| PollFd::new(file, PollFlags::IN)));
            match rustix::event::poll(&mut polled, None) {
                Err(Errno::INTR) => continue,
                result => result?,
            };
            if !polled[0].revents().is_empty() {
                break;
            }
            let is_ready: Vec<bool> = polled[1..].iter().map(|file| !file.revents().is_empty()).collect();
            for at in (0..open.len()).rev() {
                if is_ready[at] && self.send_piece(open[at], &mut buffer)? == 0 {
                    open.remove(at);
                }
            }
        }
        for output in open {
            let mut sent = 0;
            while sent < LAST_OUTPUT_BYTES && is_readable(&output.1)? {
                match self.send_piece(output, &mut buffer)? {
                    0 => break,
                    length => sent += length,
                }
            }
        }
        Ok(())
    }

    /// Sends what an output has ready, and returns its length, which is 0 at the output's end.
    fn send_piece(&self, (kind, file): &(Kind, File), buffer: &mut [u8]) -> io::Result<usize> {
        let length = match rustix::io::retry_on_intr(|| rustix::io::read(file, &mut *buffer)) {
            // A terminal ends with this error.
            Ok(0) | Err(Errno::IO) => return Ok(0),
            length => length?,
        };
        self.writer.send(*kind, &buffer[..length]).map(|()| length)
    }

    /// Sends one file or, if the path ends with a slash, all files in a folder. A file that cannot be read is
    /// reported to the caller.
    fn send_result(&self, named: &[u8]) -> io::Result<()> {
        let path = PathBuf::from(OsStr::from_bytes(named.strip_suffix(b"/").unwrap_or(named)));
        let mut pending = vec![(path, named.ends_with(b"/"))];
        while let Some((path, is_folder)) = pending.pop() {
            let sent = if is_folder { self.list(&path, &mut pending) } else { self.send_file(&path) };
            if let Err(e) = sent {
                self.writer.send(Kind::ResultError, format!("'{}': {e}", path.display()).as_bytes())?;
            }
        }
        Ok(())
    }

    /// Appends the entries of a folder to `pending`, each with whether it is a folder too.
    fn list(&self, folder: &Path, pending: &mut Vec<(PathBuf, bool)>) -> io::Result<()> {
        self.open(folder)?;
        for entry in fs::read_dir(under(&self.dir.root(), &self.work_dir).join(folder))? {
            let entry = entry?;
            pending.push((folder.join(entry.file_name()), entry.file_type()?.is_dir()));
        }
        Ok(())
    }

    fn send_file(&self, path: &Path) -> io::Result<()> {
        let file = self.open(path)?;
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(io::Error::other("it is a folder; end its name with a slash"));
        }
        // With a hard link, a job could have root read a file that the job's user may not.
        if !metadata.is_file() || self.owner.is_some_and(|owner| owner != metadata.uid()) {
            return Err(io::Error::other("it is not a regular file of the job's user"));
        }
        self.writer.send(Kind::Result, path.as_os_str().as_bytes())?;
        wire::read_chunks(&file, &mut |chunk| self.writer.send(Kind::FileData, chunk))?;
        self.writer.send(Kind::ResultEnd, &[])
    }

    /// Opens a path in the working directory, without following any link.
    fn open(&self, path: &Path) -> io::Result<File> {
        let mut file = File::open(self.dir.root())?;
        for name in self.work_dir.iter().skip(1).chain(path) {
            file = files::open_in(&file, name.as_bytes(), OFlags::RDONLY).map_err(|e| match e {
                Errno::LOOP => io::Error::other("it is a link, or behind one"),
                e => e.into(),
            })?;
        }
        Ok(file)
    }
}

fn is_readable(file: &File) -> io::Result<bool> {
    let poll = || rustix::event::poll(&mut [PollFd::new(file, PollFlags::IN)], Some(&Timespec::default()));
    Ok(rustix::io::retry_on_intr(poll)? > 0)
}
