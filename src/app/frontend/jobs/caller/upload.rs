//! Sends the files that a board lacks. One thread reads and compresses them, and another one watches the time.

use std::{
    io::{self, IsTerminal, Read},
    sync::Arc,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use futures::channel::oneshot;
use smol::future::block_on;
use warren_base::{
    files::{self, os_text},
    mutex::Mutex,
    on_thread,
    timeout::timeout,
};
use warren_model::error_stream::write_error;
use warren_runner::wire::{FrameWriter, Kind, PIECE_BYTES};

use super::manifest::{Manifest, Source};

/// The level of DEFLATE. Higher levels take much longer, and shrink a test program by only a few per cent.
const COMPRESSION_LEVEL: u8 = 2;

/// Number of pieces that are sent as they are after one that did not shrink, as of a file that is compressed already.
const PLAIN_PIECES: usize = 15;

/// Interval between updates of the progress. An upload that is quicker shows none.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// The uploads of one job to one board.
pub(super) struct Upload {
    state: Arc<Mutex<State>>,
    writer: FrameWriter,
    /// Closing this channel stops the watching thread.
    watching: Sender<()>,
    watcher: Option<oneshot::Receiver<()>>,
    senders: Vec<oneshot::Receiver<()>>,
}

#[derive(Default)]
struct State {
    sent_bytes: u64,
    total_bytes: u64,
    /// Why this process has given up.
    failure: Option<String>,
}

/// The thread that shows the progress, and enforces the time limit.
struct Watcher {
    state: Arc<Mutex<State>>,
    writer: FrameWriter,
    limit: Duration,
}

impl Upload {
    pub(super) fn begin(manifest: &Manifest, writer: &FrameWriter) -> io::Result<Self> {
        let state = Arc::<Mutex<State>>::default();
        let (watching, stopped) = async_channel::bounded(1);
        let watcher = Watcher { state: state.clone(), writer: writer.clone(), limit: manifest.upload_time };
        let watcher = Some(on_thread::begin(move || watcher.run(&stopped))?);
        Ok(Upload { state, writer: writer.clone(), watching, watcher, senders: Vec::new() })
    }

    /// Starts to send the sources for which `is_missing` has a 1.
    pub(super) fn send(
        &mut self,
        sources: &[Source],
        is_missing: &[u8],
        may_compress: bool,
    ) -> io::Result<()> {
        let missing = sources.iter().zip(is_missing).filter(|(_, flag)| **flag == 1);
        let sources: Vec<Source> = missing.map(|(source, _)| source.clone()).collect();
        self.state.lock().total_bytes += sources.iter().map(Source::size).sum::<u64>();
        let state = self.state.clone();
        let writer = self.writer.clone();
        self.senders.push(on_thread::begin(move || {
            if let Err(why) = send_all(&sources, may_compress, &writer, &state) {
                state.lock().failure = Some(why);
                writer.shut_down();
            }
        })?);
        Ok(())
    }

    /// Ends the time limit, and removes the progress from the terminal.
    pub(super) fn stop_watching(&mut self) {
        self.watching.close();
        self.watcher.take().map(block_on);
    }

    /// Returns whether everything was sent, or the reason if this process has given up. Call it when the connection
    /// is closed.
    pub(super) fn finish(mut self) -> Result<bool, String> {
        self.stop_watching();
        for sender in self.senders {
            // The result is in the state.
            let _ = block_on(sender);
        }
        let mut state = self.state.lock();
        state.failure.take().map_or(Ok(state.sent_bytes == state.total_bytes), Err)
    }
}

impl Watcher {
    fn run(self, stopped: &Receiver<()>) {
        let began = Instant::now();
        let mut line = ProgressLine::default();
        while block_on(timeout(PROGRESS_INTERVAL, stopped.recv())).is_none() {
            if began.elapsed() >= self.limit {
                self.state.lock().failure =
                    Some(format!("the upload took longer than {} s", self.limit.as_secs()));
                self.writer.shut_down();
                break;
            }
            let State { sent_bytes, total_bytes, .. } = *self.state.lock();
            line.show(sent_bytes, total_bytes);
        }
        line.clear();
    }
}

/// The last line of the terminal, while it shows the progress.
#[derive(Default)]
struct ProgressLine {
    is_shown: bool,
}

impl ProgressLine {
    fn show(&mut self, sent_bytes: u64, total_bytes: u64) {
        if io::stderr().is_terminal() {
            let [sent, total] = [sent_bytes, total_bytes].map(|bytes| bytes.div_ceil(1000));
            let percent = 100 * sent / total.max(1);
            // The cursor returns to the start of the line, so that a notice overwrites the progress.
            write_error(format!("\rwarren: uploading, {percent} % ({sent} of {total} kB)\x1b[K\r"));
            self.is_shown = true;
        }
    }

    fn clear(&mut self) {
        if std::mem::take(&mut self.is_shown) {
            write_error("\r\x1b[K".into());
        }
    }
}

/// Sends each source with the size that the job states. Only a failure to read one is an error, because the
/// reading thread explains a broken connection.
fn send_all(
    sources: &[Source],
    may_compress: bool,
    writer: &FrameWriter,
    state: &Mutex<State>,
) -> Result<(), String> {
    let mut buffer = vec![0; PIECE_BYTES];
    for source in sources {
        let (mut content, name): (io::Result<Box<dyn Read>>, String) = match source {
            Source::File { path, .. } => {
                (files::open(path).map(|file| Box::new(file) as _), os_text::encode(path))
            }
            Source::Memory(bytes) => (Ok(Box::new(&bytes[..])), String::new()),
            Source::None => continue,
        };
        let failed = |e: &io::Error| format!("cannot send '{name}', which may have changed: {e}");
        let content = content.as_mut().map_err(|e| failed(e))?;
        let mut plain_pieces = if may_compress { 0 } else { usize::MAX };
        let mut remaining = source.size();
        while remaining > 0 {
            let piece = &mut buffer[..remaining.min(PIECE_BYTES as u64) as usize];
            content.read_exact(piece).map_err(|e| failed(&e))?;
            if send_piece(piece, &mut plain_pieces, writer).is_err() {
                return Ok(());
            }
            remaining -= piece.len() as u64;
            state.lock().sent_bytes += piece.len() as u64;
        }
    }
    Ok(())
}

/// Sends a piece of a file. It is compressed if `plain_pieces` has been counted down.
fn send_piece(piece: &[u8], plain_pieces: &mut usize, writer: &FrameWriter) -> io::Result<()> {
    if *plain_pieces > 0 {
        *plain_pieces -= 1;
        return writer.send(Kind::FileData, piece);
    }
    let compressed = miniz_oxide::deflate::compress_to_vec(piece, COMPRESSION_LEVEL);
    if compressed.len() < piece.len() {
        return writer.send(Kind::Compressed, &compressed);
    }
    *plain_pieces = PLAIN_PIECES;
    writer.send(Kind::FileData, piece)
}
