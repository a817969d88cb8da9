//! Creates the standard streams of a job's program: pipes, and a terminal if the caller wants one.

use std::{
    fs::File,
    io::{self, Write},
    os::{fd::OwnedFd, unix::fs::fchown},
};

use rustix::{
    fs::{Mode, OFlags},
    pty::{self, OpenptFlags},
    termios::{self, OptionalActions, OutputModes, Winsize},
};

use crate::{
    Account,
    wire::{Job, Kind, Terminal},
};

/// Ctrl-D, twice, since the first one may only end an incomplete line.
const END_OF_INPUT: &[u8] = b"\x04\x04";

/// The program's ends of its streams.
pub(crate) struct ProgramStreams {
    pub input: OwnedFd,
    pub output: OwnedFd,
    pub errors: OwnedFd,
}

/// The runner's ends of the streams.
pub(crate) struct Streams {
    pub input: Input,
    /// The outputs, each with the kind of its frames.
    pub outputs: Vec<(Kind, File)>,
    pub terminal: Option<File>,
}

pub(crate) struct Input {
    pub file: File,
    is_terminal: bool,
}

/// Creates the streams that a job asks for.
pub(crate) fn open(job: &Job, owner: Option<&Account>) -> io::Result<(Streams, ProgramStreams)> {
    let (output_source, output) = match &job.terminal {
        Some(terminal) => open_terminal(terminal)?,
        None => pipe()?,
    };
    let is_terminal = job.terminal.as_ref().is_some_and(|terminal| terminal.has_input);
    let (input, file) = if is_terminal {
        (output.try_clone()?, output_source.try_clone()?)
    } else {
        let (reader, writer) = pipe()?;
        (reader.into(), writer.into())
    };
    let terminal = job.terminal.as_ref().map(|_| output_source.try_clone()).transpose()?;
    let mut outputs = vec![(Kind::Output, output_source)];
    // One stream for both outputs keeps their order.
    let errors = if job.terminal.as_ref().map_or(job.is_merged, |terminal| terminal.has_errors) {
        output.try_clone()?
    } else {
        let (source, errors) = pipe()?;
        outputs.push((Kind::Errors, source));
        errors
    };
    if let Some(owner) = owner {
        // Otherwise the program could not open /dev/stdout.
        for stream in [&input, &output, &errors] {
            fchown(stream, Some(owner.user), None)?;
        }
    }
    Ok((
        Streams { input: Input { file, is_terminal }, outputs, terminal },
        ProgramStreams { input, output, errors },
    ))
}

/// Gives a terminal the size of the caller's.
pub(crate) fn resize(terminal: &File, size: &Terminal) {
    let size = Winsize { ws_row: size.rows as u16, ws_col: size.columns as u16, ws_xpixel: 0, ws_ypixel: 0 };
    // The job may have ended.
    let _ = termios::tcsetwinsize(terminal, size);
}

impl Input {
    /// Ends the program's input.
    pub(crate) fn close(mut self) {
        if self.is_terminal {
            // The job may have ended.
            let _ = self.file.write_all(END_OF_INPUT);
        }
    }
}

/// Returns the reading and the writing end of a new pipe.
fn pipe() -> io::Result<(File, OwnedFd)> {
    let (reader, writer) = io::pipe()?;
    Ok((OwnedFd::from(reader).into(), writer.into()))
}

/// Returns the runner's and the program's end of a new terminal.
fn open_terminal(terminal: &Terminal) -> io::Result<(File, OwnedFd)> {
    let ours = File::from(pty::openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?);
    pty::unlockpt(&ours)?;
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let theirs = rustix::fs::open(pty::ptsname(&ours, Vec::new())?, flags, Mode::empty())?;
    resize(&ours, terminal);
    if !terminal.is_raw {
        // The caller's terminal ends the lines.
        let mut settings = termios::tcgetattr(&theirs)?;
        settings.output_modes.remove(OutputModes::OPOST);
        termios::tcsetattr(&theirs, OptionalActions::Now, &settings)?;
    }
    Ok((ours, theirs))
}
