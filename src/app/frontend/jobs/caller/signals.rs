//! Forwards this process's signals to the program of a job. A second request to stop ends the job instead, since
//! the program may ignore the first one, or may have exited while its results are still being fetched.

use std::{
    io,
    sync::atomic::{AtomicBool, AtomicU8, Ordering},
};

use futures::StreamExt;
use prost::Message;
use rustix::process::Signal;
use smol::future::block_on;

use super::terminal;
use crate::{
    app::frontend::jobs::wire::{FrameWriter, Kind, SIGNALS},
    base::{files, on_thread},
};

/// Whether this process has received SIGINT during a job.
static WAS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// The number of the signal that has made this process abandon its job, or 0.
static ABANDONING_SIGNAL: AtomicU8 = AtomicU8::new(0);

pub(crate) fn was_interrupted() -> bool {
    WAS_INTERRUPTED.load(Ordering::Relaxed)
}

pub(super) fn abandoning_signal() -> Option<u8> {
    Some(ABANDONING_SIGNAL.load(Ordering::Relaxed)).filter(|number| *number != 0)
}

/// Starts to send this process's signals to the program.
pub(super) fn forward(writer: FrameWriter) -> io::Result<()> {
    // `nohup` has the process ignore SIGHUP, which is the lowest bit of this mask and the first of `SIGNALS`.
    let status = files::system_text("/proc/self/status");
    let last_digit =
        files::system_field(&status, "SigIgn:").and_then(|mask| mask.chars().next_back()?.to_digit(16));
    let caught = &SIGNALS[last_digit.unwrap_or(0) as usize & 1..];
    let mut numbers: Vec<_> = caught.iter().map(|(_, signal, _)| *signal).collect();
    numbers.push(async_signal::Signal::Winch);
    let mut signals = async_signal::Signals::new(numbers.as_slice())?;
    on_thread::detach(move || {
        let mut was_asked_to_stop = false;
        while let Some(Ok(received)) = block_on(signals.next()) {
            let Some(&(name, _, signal)) = caught.iter().find(|(_, signal, _)| *signal == received) else {
                // The window has a new size. The reader notices a broken connection.
                let _ = writer.send(Kind::Resize, &terminal::size().encode_to_vec());
                continue;
            };
            WAS_INTERRUPTED.fetch_or(signal == Signal::INT, Ordering::Relaxed);
            if matches!(signal, Signal::INT | Signal::TERM) && std::mem::replace(&mut was_asked_to_stop, true)
            {
                ABANDONING_SIGNAL.store(signal.as_raw() as u8, Ordering::Relaxed);
                return writer.shut_down();
            }
            // The reader notices a broken connection.
            let _ = writer.send(Kind::Signal, name.as_bytes());
        }
    })
}
