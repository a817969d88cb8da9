//! Forwards this process's signals to the program of a job. A second request to stop ends the job instead, since
//! the program may ignore the first one, or may have exited while its results are still being fetched.

use std::{
    io,
    sync::atomic::{AtomicU8, Ordering},
};

use futures::StreamExt;
use prost::Message;
use rustix::process::Signal;
use smol::future::block_on;
use warren_base::on_thread;
use warren_runner::wire::{FrameWriter, Kind, SIGNALS};

use super::terminal;
use crate::app::{frontend::jobs::WAS_INTERRUPTED, signals::is_ignored};

/// The number of the signal that has made this process abandon its job, or 0.
static ABANDONING_SIGNAL: AtomicU8 = AtomicU8::new(0);

pub(super) fn abandoning_signal() -> Option<u8> {
    Some(ABANDONING_SIGNAL.load(Ordering::Relaxed)).filter(|number| *number != 0)
}

/// Starts to send this process's signals to the program.
pub(super) fn forward(writer: FrameWriter) -> io::Result<()> {
    // SIGHUP, the first of `SIGNALS`, stays ignored under `nohup`.
    let caught = &SIGNALS[usize::from(is_ignored(Signal::HUP))..];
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
