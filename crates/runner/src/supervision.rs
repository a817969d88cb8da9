//! Watches a running job: feeds it the caller's input and signals, and notices when it has to end.

use std::{
    fs::File,
    future,
    io::{self, Write},
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use prost::Message;
use rustix::process::Signal;
use smol::future::{block_on, or};
use warren_base::{delay::Delay, on_thread};

use crate::{
    init::Init,
    space::Reserve,
    streams::{self, Input},
    wire::{Exit, FrameReader, FrameWriter, INPUT_WINDOW, Kind, SIGNALS, Terminal},
};

/// How a job's supervision has ended.
pub(crate) struct Ending {
    pub exit: Exit,
    /// Whether the init has reported that the job has no process left.
    pub is_complete: bool,
    /// Keeps the program's input open. Drop it only when the job is killed, or the program would take the loss of
    /// its caller for the end of a complete input.
    _open_input: Sender<Vec<u8>>,
}

/// Waits until the program exits, its time `limit` ends, it reaches the `reserve` of the disk, or its caller is gone.
/// This kills nothing.
pub(crate) fn supervise(
    init: &Init,
    input: Input,
    terminal: Option<File>,
    (reader, writer): (FrameReader, FrameWriter),
    limit: Option<Duration>,
    reserve: Option<&Reserve>,
) -> io::Result<Ending> {
    let (piece_sender, pieces) = async_channel::bounded(INPUT_WINDOW);
    let (signal_sender, signals) = async_channel::bounded(1);
    let _open_input = piece_sender.clone();
    on_thread::detach(move || feed(&pieces, input, &writer))?;
    on_thread::detach(move || listen(reader, &piece_sender, &signal_sender, terminal.as_ref()))?;
    let killed = || Exit { signal: Signal::KILL.as_raw() as u32, ..Exit::default() };
    let exited = async {
        match init.exit().await {
            // The result must not depend on whether a look at the disk has come before the program's end.
            _ if reserve.is_some_and(Reserve::is_reached) => {
                (Exit { is_out_of_space: true, ..killed() }, false)
            }
            Some(exit) => (exit, true),
            None => (killed(), false),
        }
    };
    let abandoned = async {
        while let Ok(name) = signals.recv().await {
            if let Some((.., signal)) = SIGNALS.iter().find(|(known, ..)| known.as_bytes() == name) {
                init.signal(*signal);
            }
        }
        (Exit { is_abandoned: true, ..Exit::default() }, false)
    };
    let timed_out = async {
        let mut timer = Delay::never();
        timer.set(limit.and_then(|limit| Instant::now().checked_add(limit)));
        timer.await;
        (Exit { is_timed_out: true, ..Exit::default() }, false)
    };
    let out_of_space = async {
        match reserve {
            Some(reserve) => reserve.reached().await,
            None => future::pending().await,
        }
        (Exit { is_out_of_space: true, ..killed() }, false)
    };
    let (exit, is_complete) = block_on(or(exited, or(abandoned, or(timed_out, out_of_space))));
    Ok(Ending { exit, is_complete, _open_input })
}

/// Reads the caller's frames until the caller is gone, which may be long after the job has ended: the caller
/// closes the connection only when it has read everything.
fn listen(
    mut reader: FrameReader,
    pieces: &Sender<Vec<u8>>,
    signals: &Sender<Vec<u8>>,
    terminal: Option<&File>,
) {
    loop {
        match reader.next_frame() {
            Ok((Kind::Input, piece)) => {
                // The queue is closed if the program has closed its input, and never full within the window.
                if pieces.try_send(piece.to_vec()).is_err_and(|e| e.is_full()) {
                    break;
                }
            }
            // The job may have ended.
            Ok((Kind::Signal, name)) => _ = signals.send_blocking(name.to_vec()),
            Ok((Kind::Resize, size)) => {
                if let (Some(terminal), Ok(size)) = (terminal, Terminal::decode(size)) {
                    streams::resize(terminal, &size);
                }
            }
            _ => break,
        }
    }
    reader.shut_down();
}

/// Writes the caller's input to the program, until either of them closes it.
fn feed(pieces: &Receiver<Vec<u8>>, mut input: Input, writer: &FrameWriter) {
    while let Ok(piece) = pieces.recv_blocking() {
        if piece.is_empty() {
            return input.close();
        }
        if input.file.write_all(&piece).is_err() {
            return;
        }
        // If the caller is gone, the supervision notices that.
        let _ = writer.send(Kind::InputTaken, &[]);
    }
}
