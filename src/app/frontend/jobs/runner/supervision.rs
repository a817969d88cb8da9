//! Watches a running job: feeds it the caller's input and signals, and notices when it has to end.

use std::{
    io::{self, PipeReader, PipeWriter, Write},
    process::Command,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use rustix::process::{self, Pid};
use smol::future::{block_on, or};

use super::processes::Processes;
use crate::{
    app::frontend::jobs::wire::{Exit, FrameReader, FrameWriter, INPUT_WINDOW, Kind, SIGNALS},
    base::{delay::Delay, on_thread},
};

/// The runner's ends of a program's standard streams.
pub(super) struct Pipes {
    pub(super) input: PipeWriter,
    /// Standard output and standard error.
    pub(super) outputs: [PipeReader; 2],
}

impl Pipes {
    pub(super) fn connect(command: &mut Command) -> io::Result<Self> {
        let (stdin, input) = io::pipe()?;
        let (output, stdout) = io::pipe()?;
        let (errors, stderr) = io::pipe()?;
        command.stdin(stdin).stdout(stdout).stderr(stderr);
        Ok(Pipes { input, outputs: [output, errors] })
    }
}

/// Waits until the program exits, its time `limit` ends, or its caller is gone. This kills nothing.
///
/// Also returns the queue of the program's input, which keeps that input open. Drop it only when the job is killed,
/// or the program would take the loss of its caller for the end of a complete input.
pub(super) fn supervise(
    program: Pid,
    input: PipeWriter,
    reader: FrameReader,
    writer: FrameWriter,
    limit: Option<Duration>,
    processes: &Processes,
) -> io::Result<(Exit, Sender<Vec<u8>>)> {
    let (piece_sender, pieces) = async_channel::bounded(INPUT_WINDOW);
    let (signal_sender, signals) = async_channel::bounded(1);
    let open_input = piece_sender.clone();
    on_thread::detach(move || feed(&pieces, input, &writer))?;
    on_thread::detach(move || listen(reader, &piece_sender, &signal_sender))?;
    let exited = async {
        let status = processes.wait_for(program).await;
        Exit {
            code: status.exit_status().unwrap_or(0) as u32,
            signal: status.terminating_signal().unwrap_or(0) as u32,
            ..Exit::default()
        }
    };
    let abandoned = async {
        while let Ok(name) = signals.recv().await {
            if let Some((.., signal)) = SIGNALS.iter().find(|(known, ..)| known.as_bytes() == name) {
                // The whole group gets the signal, as at a terminal. It may have just exited.
                let _ = process::kill_process_group(program, *signal);
            }
        }
        Exit { is_abandoned: true, ..Exit::default() }
    };
    let timed_out = async {
        let mut timer = Delay::never();
        timer.set(limit.and_then(|limit| Instant::now().checked_add(limit)));
        timer.await;
        Exit { is_timed_out: true, ..Exit::default() }
    };
    Ok((block_on(or(exited, or(abandoned, timed_out))), open_input))
}

/// Reads the caller's frames until the caller is gone, which may be long after the job has ended: the caller
/// closes the connection only when it has read everything.
fn listen(mut reader: FrameReader, pieces: &Sender<Vec<u8>>, signals: &Sender<Vec<u8>>) {
    loop {
        match reader.next() {
            Ok((Kind::Input, piece)) => {
                // The queue is closed if the program has closed its input, and never full within the window.
                if pieces.try_send(piece.to_vec()).is_err_and(|e| e.is_full()) {
                    break;
                }
            }
            // The job may have ended.
            Ok((Kind::Signal, name)) => _ = signals.send_blocking(name.to_vec()),
            _ => break,
        }
    }
    reader.shut_down();
}

/// Writes the caller's input to the program, until either of them closes it.
fn feed(pieces: &Receiver<Vec<u8>>, mut input: PipeWriter, writer: &FrameWriter) {
    while let Ok(piece) = pieces.recv_blocking() {
        if piece.is_empty() || input.write_all(&piece).is_err() {
            return;
        }
        // If the caller is gone, the supervision notices that.
        let _ = writer.send(Kind::InputTaken, &[]);
    }
}
