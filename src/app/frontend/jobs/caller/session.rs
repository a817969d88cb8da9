//! The caller's side of one job on one board.
//!
//! The calling thread reads the runner's frames. Further threads send the files, standard input and signals, so
//! that none of these waits for another.

use std::{
    io::{self, Read},
    os::unix::net::UnixStream,
    path::PathBuf,
    thread,
    time::Duration,
};

use async_channel::{Receiver, Sender};
use futures::channel::oneshot;
use prost::Message;
use rustix::{
    event::{PollFd, PollFlags},
    io::Errno,
};
use smol::future::block_on;

use super::{manifest::Manifest, outputs::Outputs, results::Results, signals};
use crate::{
    app::frontend::jobs::wire::{self, CHUNK_BYTES, Exit, FrameReader, FrameWriter, INPUT_WINDOW, Kind},
    base::{
        files::{self, os_text},
        on_thread,
        standard_streams::print_error,
    },
};

/// How often a job that the user has put in the background checks whether it may read the terminal again.
const BACKGROUND_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Session<'a> {
    manifest: &'a Manifest,
    board: &'a str,
    outputs: Outputs,
    results: Results<'a>,
    /// The path of the result that is being received.
    result_path: String,
    has_all_results: bool,
    has_started: bool,
    /// Receives the result of the thread that uploads the files.
    upload: Option<oneshot::Receiver<Result<(), String>>>,
}

pub(super) enum Ending {
    Exited {
        exit: Exit,
        has_all_results: bool,
    },
    /// The board has not started the program, for this reason.
    Declined(String),
    /// The reader of this process's output has gone.
    OutputClosed,
    Failed(String),
}

impl<'a> Session<'a> {
    pub(super) fn new(
        manifest: &'a Manifest,
        board: &'a str,
        outputs: Outputs,
        results: Results<'a>,
    ) -> Self {
        Session {
            manifest,
            board,
            outputs,
            results,
            result_path: String::new(),
            has_all_results: true,
            has_started: false,
            upload: None,
        }
    }

    /// Runs the job. If it `is_attached`, the program gets this process's input and signals.
    pub(super) fn run(mut self, socket: UnixStream, is_attached: bool) -> Ending {
        let ending = wire::open(socket).and_then(|(mut reader, writer)| {
            let ending = self.exchange(&mut reader, &writer, is_attached);
            reader.shut_down();
            ending
        });
        // A failure here can only repeat one that has been reported.
        let _ = self.outputs.finish();
        match (ending, self.upload.and_then(|upload| block_on(upload).ok())) {
            (_, Some(Err(why))) => Ending::Failed(why),
            (Ok(ending), _) => ending,
            (Err(e), _) if e.kind() == io::ErrorKind::BrokenPipe => Ending::OutputClosed,
            (Err(e), _) => Ending::Failed(format!("{e}; the program may have run, so it is not repeated")),
        }
    }

    fn exchange(
        &mut self,
        reader: &mut FrameReader,
        writer: &FrameWriter,
        is_attached: bool,
    ) -> io::Result<Ending> {
        writer.send(Kind::Job, &self.manifest.job.encode_to_vec())?;
        // The input's thread adds an entry for each piece, and so blocks while the window is full.
        let (window, pieces_in_flight): (_, Receiver<()>) = async_channel::bounded(INPUT_WINDOW);
        loop {
            let (kind, payload) = reader.next()?;
            let text = || String::from_utf8_lossy(payload).into_owned();
            match (kind, self.has_started) {
                (Kind::Missing, false) if self.upload.is_none() => {
                    self.begin_upload(payload, writer.clone())?
                }
                (Kind::Declined, false) => return Ok(Ending::Declined(text())),
                (Kind::Started, false) => {
                    self.has_started = true;
                    // Until now, the input was left for another board, and a signal would have ended this process.
                    if is_attached {
                        signals::forward(writer.clone())?;
                    }
                    forward_input(is_attached, writer.clone(), window.clone())?;
                }
                (Kind::InputTaken, true) => _ = pieces_in_flight.try_recv(),
                (Kind::Output | Kind::Errors, true) => {
                    self.outputs.write(kind == Kind::Errors, payload).map_err(|e| {
                        io::Error::new(e.kind(), format!("cannot write its output on this machine: {e}"))
                    })?
                }
                (Kind::Result | Kind::FileData | Kind::ResultEnd, true) => self.receive_result(kind, payload),
                (Kind::ResultError, true) => {
                    self.results.cancel();
                    self.report_missing_result(&text());
                }
                (Kind::Exit, true) => {
                    let exit = Exit::decode(payload).map_err(|_| wire::violation())?;
                    return Ok(Ending::Exited { exit, has_all_results: self.has_all_results });
                }
                _ => return Err(wire::violation()),
            }
        }
    }

    /// Starts to send the files for which `is_missing` has a 1.
    fn begin_upload(&mut self, is_missing: &[u8], writer: FrameWriter) -> io::Result<()> {
        let mut files: Vec<(PathBuf, u64)> = Vec::new();
        for (at, entry) in self.manifest.job.files.iter().enumerate() {
            if is_missing.get(at) == Some(&1) && !entry.hash.is_empty() {
                files.push((self.manifest.sources[at].clone(), entry.size));
            }
        }
        self.upload =
            Some(on_thread::begin(move || upload(&files, &writer).inspect_err(|_| writer.shut_down()))?);
        Ok(())
    }

    fn receive_result(&mut self, kind: Kind, payload: &[u8]) {
        let written = match kind {
            Kind::Result => {
                self.result_path = String::from_utf8_lossy(payload).into();
                self.results.begin(payload)
            }
            Kind::FileData => self.results.write(payload),
            _ => self.results.finish(),
        };
        if let Err(e) = written {
            self.report_missing_result(&format!("'{}': {e}", self.result_path));
        }
    }

    fn report_missing_result(&mut self, why: &str) {
        self.has_all_results = false;
        print_error(&format!("cannot fetch from {}: {why}", self.board));
    }
}

/// Sends files, each with the size that the job states. Only a failure to read one is an error, because the
/// reading thread explains a broken connection.
fn upload(files: &[(PathBuf, u64)], writer: &FrameWriter) -> Result<(), String> {
    let mut buffer = vec![0; CHUNK_BYTES];
    for (path, size) in files {
        let failed = |e| format!("cannot send '{}', which may have changed: {e}", os_text::encode(path));
        let mut file = files::open(path).map_err(failed)?;
        let mut remaining = *size;
        while remaining > 0 {
            let chunk = &mut buffer[..remaining.min(CHUNK_BYTES as u64) as usize];
            file.read_exact(chunk).map_err(failed)?;
            if writer.send(Kind::FileData, chunk).is_err() {
                return Ok(());
            }
            remaining -= chunk.len() as u64;
        }
    }
    Ok(())
}

/// Starts to send standard input. If the job is not attached, or reading the terminal would stop this process,
/// the program's input is empty.
fn forward_input(is_attached: bool, writer: FrameWriter, window: Sender<()>) -> io::Result<()> {
    if !is_attached || is_in_background() {
        // The job may have ended already. Otherwise the reader notices a broken connection.
        let _ = writer.send(Kind::Input, &[]);
        return Ok(());
    }
    on_thread::detach(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while window.send_blocking(()).is_ok() {
            let length = read_input(&mut buffer);
            if writer.send(Kind::Input, &buffer[..length]).is_err() || length == 0 {
                return;
            }
        }
    })
}

/// Whether standard input is a terminal that another process group has. Reading it would stop this process.
fn is_in_background() -> bool {
    rustix::termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group != rustix::process::getpgrp())
}

/// Reads from standard input. An error counts as its end.
fn read_input(buffer: &mut [u8]) -> usize {
    loop {
        // If the wait fails, the read does too.
        let _ = rustix::event::poll(&mut [PollFd::new(&io::stdin(), PollFlags::IN)], None);
        if is_in_background() {
            thread::sleep(BACKGROUND_PAUSE);
            continue;
        }
        match rustix::io::read(io::stdin(), &mut *buffer) {
            Err(Errno::AGAIN | Errno::INTR) => {}
            length => return length.unwrap_or(0),
        }
    }
}
