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
    event::{PollFd, PollFlags},
    fs::OFlags,
    io::Errno,
};

use super::workspace::JobDir;
use crate::{
    app::frontend::jobs::wire::{self, CHUNK_BYTES, Exit, FrameWriter, Kind},
    base::{files, on_thread},
};

/// The runner's handle to the reporting thread. It is a pipe, so that the thread can wait for it together with
/// the job's outputs.
pub(super) struct Report(PipeWriter);

struct Reporter {
    writer: FrameWriter,
    dir: JobDir,
    /// The user of the job, if that is not the runner's.
    owner: Option<u32>,
}

impl Report {
    /// Starts to send the outputs. `results` are the paths that the caller wants afterwards.
    pub(super) fn begin(
        writer: FrameWriter,
        outputs: [PipeReader; 2],
        dir: JobDir,
        results: Vec<Vec<u8>>,
        owner: Option<u32>,
    ) -> io::Result<Self> {
        let (ended, handle) = io::pipe()?;
        let reporter = Reporter { writer, dir, owner };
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
    pub(super) fn finish(mut self, exit: Exit) {
        // The pipe has space for these few bytes.
        let _ = self.0.write_all(&exit.encode_length_delimited_to_vec());
    }
}

impl Reporter {
    fn run(self, outputs: &[PipeReader; 2], mut ended: &PipeReader, results: &[Vec<u8>]) -> io::Result<()> {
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
        drop(self.dir);
        self.writer.send(Kind::Exit, &exit.encode_to_vec())
    }

    /// Sends the outputs until the job has `ended`. It does not wait for their ends, because a job can pass them
    /// to a process that the runner cannot kill.
    fn send_outputs(&self, outputs: &[PipeReader; 2], ended: &PipeReader) -> io::Result<()> {
        let mut open = vec![(Kind::Output, &outputs[0]), (Kind::Errors, &outputs[1])];
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let mut polled = vec![PollFd::new(ended, PollFlags::IN)];
            polled.extend(open.iter().map(|(_, pipe)| PollFd::new(*pipe, PollFlags::IN)));
            match rustix::event::poll(&mut polled, None) {
                Err(Errno::INTR) => continue,
                result => result?,
            };
            if !polled[0].revents().is_empty() {
                break;
            }
            for at in (0..open.len()).rev() {
                let (kind, mut pipe) = open[at];
                if !polled[at + 1].revents().is_empty() {
                    match pipe.read(&mut buffer)? {
                        0 => _ = open.remove(at),
                        length => self.writer.send(kind, &buffer[..length])?,
                    }
                }
            }
        }
        for (kind, mut pipe) in open {
            let mut remaining = rustix::io::ioctl_fionread(pipe)? as usize;
            while remaining > 0 {
                let chunk = &mut buffer[..remaining.min(CHUNK_BYTES)];
                pipe.read_exact(chunk)?;
                self.writer.send(kind, chunk)?;
                remaining -= chunk.len();
            }
        }
        Ok(())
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
        for entry in fs::read_dir(self.dir.work().join(folder))? {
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
        let mut file = File::open(self.dir.work())?;
        for name in path {
            file = files::open_in(&file, name.as_bytes(), OFlags::RDONLY).map_err(|e| match e {
                Errno::LOOP => io::Error::other("it is a link, or behind one"),
                e => e.into(),
            })?;
        }
        Ok(file)
    }
}
