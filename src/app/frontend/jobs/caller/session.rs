//! The caller's side of one job on one board.
//!
//! The calling thread reads the runner's frames. Further threads send the files, standard input and signals, so
//! that none of these waits for another.

use std::{io, os::unix::net::UnixStream, thread, time::Duration};

use async_channel::{Receiver, Sender};
use prost::Message;
use rustix::{
    event::{PollFd, PollFlags},
    io::Errno,
};
use warren_base::on_thread;
use warren_runner::wire::{self, CHUNK_BYTES, Exit, FrameReader, FrameWriter, INPUT_WINDOW, Kind, Terminal};

use super::{
    manifest::Manifest,
    notices,
    outputs::Outputs,
    results::Results,
    signals,
    terminal::{self, SavedSettings, is_in_background},
    upload::Upload,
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
    stage: Stage,
    /// Whether the runner has sent [`Kind::Abilities`].
    has_abilities: bool,
    upload: Option<Upload>,
    terminal: Option<SavedSettings>,
}

/// The progress of the program's start, as far as this process knows it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The runner lacks the job, or some of its files.
    Sending,
    /// The runner may start the program at any moment.
    Released,
    Started,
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
            stage: Stage::Sending,
            has_abilities: false,
            upload: None,
            terminal: None,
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
        self.terminal = None;
        let is_uploaded = match self.upload.map(Upload::finish).transpose() {
            Ok(is_uploaded) => is_uploaded == Some(true),
            Err(why) => return Ending::Failed(format!("{why}; the program has not started")),
        };
        // A runner that asks for no confirmation starts the program as soon as it has the files.
        let may_have_run = self.stage != Stage::Sending || (is_uploaded && !self.has_abilities);
        match ending {
            Ok(ending) => ending,
            Err(e) if e.kind() == io::ErrorKind::BrokenPipe => Ending::OutputClosed,
            Err(e) if may_have_run => {
                Ending::Failed(format!("{e}; the program may have run, so it is not repeated"))
            }
            Err(e) => Ending::Declined(format!("{e} before the program could start")),
        }
    }

    fn exchange(
        &mut self,
        reader: &mut FrameReader,
        writer: &FrameWriter,
        is_attached: bool,
    ) -> io::Result<Ending> {
        writer.send(Kind::Job, &self.manifest.job.encode_to_vec())?;
        self.stage = Stage::Released;
        // The input's thread adds an entry for each piece, and so blocks while the window is full.
        let (window, pieces_in_flight): (_, Receiver<()>) = async_channel::bounded(INPUT_WINDOW);
        loop {
            let (kind, payload) = reader.next_frame()?;
            let text = || String::from_utf8_lossy(payload).into_owned();
            match (kind, self.stage == Stage::Started) {
                (Kind::Abilities, false) => self.has_abilities = true,
                (Kind::Missing | Kind::MissingOfProject, false) => self.upload(kind, payload, writer)?,
                (Kind::Received, false) => {
                    self.stage = Stage::Released;
                    writer.send(Kind::Confirmed, &[])?;
                }
                (Kind::Declined, false) => return Ok(Ending::Declined(text())),
                (Kind::Started, false) => self.attach(payload, is_attached, writer, &window)?,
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

    /// Starts to send the files that a frame of this `kind` asks for.
    fn upload(&mut self, kind: Kind, is_missing: &[u8], writer: &FrameWriter) -> io::Result<()> {
        self.stage = Stage::Sending;
        let uploads = &self.manifest.uploads;
        let sources = if kind == Kind::Missing { &uploads.of_job } else { &uploads.of_project };
        let upload = match self.upload.take() {
            Some(upload) => upload,
            None => Upload::begin(self.manifest, writer)?,
        };
        self.upload.insert(upload).send(sources, is_missing, self.has_abilities)
    }

    /// Connects the program, which has just started, to this process. Until now, the input was left for another
    /// board, and a signal would have ended this process.
    fn attach(
        &mut self,
        terminal: &[u8],
        is_attached: bool,
        writer: &FrameWriter,
        window: &Sender<()>,
    ) -> io::Result<()> {
        self.stage = Stage::Started;
        if let Some(upload) = &mut self.upload {
            upload.stop_watching();
        }
        let has_input = is_attached && self.manifest.has_input;
        if is_attached {
            signals::forward(writer.clone())?;
        }
        self.terminal =
            terminal::hand_over(&Terminal::decode(terminal).map_err(|_| wire::violation())?, has_input);
        forward_input(has_input, writer.clone(), window.clone())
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
        notices::print(&format!("cannot fetch from {}: {why}", self.board));
    }
}

/// Starts to send standard input. Without `has_input`, or if reading the terminal would stop this process, the
/// program's input is empty.
fn forward_input(has_input: bool, writer: FrameWriter, window: Sender<()>) -> io::Result<()> {
    if !has_input || is_in_background() {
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
