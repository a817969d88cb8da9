//! The state of one yamux stream: its buffers, the flow control in both directions, and how far it is closed.
//!
//! The connection's `Core` owns one [`StreamState`] for each stream.
//!
//! The argument `is_crowded` means that the budget for unread bytes (`crate::unread`) is scarce, so that
//! windows and queues are kept small.

use std::{collections::VecDeque, mem, task::Waker};

use super::{
    super::frame::{ACK, FIN, HEADER_BYTES, Header, Kind, RST, SYN},
    pieces::Pieces,
};
use crate::{limits::YAMUX_WINDOW, transport::limits, unread::bulk::Demand};

/// Size of the largest data frame that is sent, in bytes.
const FRAME_BYTES: usize = HEADER_BYTES + limits::YAMUX_FRAME_BYTES;

pub(super) struct StreamState {
    /// The data that was received and not read yet.
    unread: Pieces,
    /// The number of bytes that the peer may still send.
    receive_window: u32,
    /// Estimates the window that the reader needs. Only a bulk stream has this.
    pub(super) demand: Option<Demand>,
    /// The window that follows from `demand` and the budget, in bytes. It is 0 for an ordinary stream.
    pub(super) bulk_window: u32,
    pub(super) receiving: Receiving,
    /// The data frames that wait to be sent, each with room for its header.
    unsent: VecDeque<Vec<u8>>,
    /// The number of bytes that the peer still accepts.
    send_window: u32,
    pub(super) sending: Sending,
    /// The flag for this end's first frame, SYN or ACK. It is 0 once that frame is sent.
    opening_flag: u16,
    /// Whether the user has dropped the stream. The state is kept until the remaining frames are sent.
    pub(super) is_dropped: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
}

/// The state of the receiving direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Receiving {
    Open,
    /// The peer sends no more.
    Ended,
    /// This node has discarded unread data, because the budget was exceeded.
    Discarded,
}

/// The state of the sending direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sending {
    Open,
    /// This flag, FIN or RST, is sent after the remaining data.
    Ending(u16),
    Ended,
}

impl StreamState {
    pub(super) fn outbound() -> Self {
        StreamState {
            unread: Pieces::default(),
            receive_window: YAMUX_WINDOW,
            demand: None,
            bulk_window: 0,
            receiving: Receiving::Open,
            unsent: VecDeque::new(),
            send_window: YAMUX_WINDOW,
            sending: Sending::Open,
            opening_flag: SYN,
            is_dropped: false,
            reader: None,
            writer: None,
        }
    }

    pub(super) fn inbound() -> Self {
        StreamState { opening_flag: ACK, ..StreamState::outbound() }
    }

    /// Returns the bytes of memory that this stream takes from the budget: its unread and its unsent data.
    pub(super) fn buffered_bytes(&self) -> usize {
        // The check for an empty queue is for speed: every operation on a stream calls this for all streams,
        // and most have nothing to send.
        let unsent_bytes: usize =
            if self.unsent.is_empty() { 0 } else { self.unsent.iter().map(Vec::capacity).sum() };
        self.unread.memory() + unsent_bytes
    }

    /// Returns how many bytes beyond the usual window the peer can make this stream hold.
    pub(super) fn excess_window(&self) -> usize {
        (self.receive_window as usize + self.unread.len()).saturating_sub(YAMUX_WINDOW as usize)
    }

    /// Deducts the length of a new data frame from the receive window. If the frame is too long, returns the
    /// remaining window as the error.
    pub(super) fn begin_data(&mut self, length: u32) -> Result<(), u32> {
        self.receive_window = self.receive_window.checked_sub(length).ok_or(self.receive_window)?;
        Ok(())
    }

    /// Buffers a part of a data frame's payload, unless the stream no longer receives.
    pub(super) fn receive(&mut self, bytes: &[u8]) {
        if self.receiving != Receiving::Open || self.is_dropped {
            return;
        }
        self.unread.push(bytes);
    }

    /// Moves unread data to `buf`, and returns the number of bytes. Returns 0 if there is no data.
    pub(super) fn read(&mut self, buf: &mut [u8]) -> usize {
        self.unread.read(buf)
    }

    /// Discards all buffered and future data, and resets the stream.
    pub(super) fn discard(&mut self) {
        self.unread = Pieces::default();
        self.unsent = VecDeque::new();
        self.receiving = Receiving::Discarded;
        self.sending = Sending::Ending(RST);
    }

    /// Queues as much of `bytes` as the peer's window and the queue allow, and returns the number of bytes.
    /// With 0, the writer has to wait. `is_crowded` means that the budget is scarce.
    pub(super) fn write(&mut self, bytes: &[u8], is_crowded: bool) -> usize {
        let max_frames = if is_crowded { 1 } else { limits::YAMUX_FRAMES };
        let accepted = bytes.len().min(self.send_window as usize);
        let mut rest = &bytes[..accepted];
        while !rest.is_empty() {
            let free_bytes = self.unsent.back().map_or(0, |frame| FRAME_BYTES - frame.len());
            if free_bytes == 0 {
                if self.unsent.len() >= max_frames {
                    break;
                }
                let mut frame = Vec::with_capacity(FRAME_BYTES.min(HEADER_BYTES + rest.len()));
                frame.extend([0; HEADER_BYTES]);
                self.unsent.push_back(frame);
            } else if let Some(frame) = self.unsent.back_mut() {
                let (taken, remaining) = rest.split_at(rest.len().min(free_bytes));
                frame.extend_from_slice(taken);
                rest = remaining;
            }
        }
        let count = accepted - rest.len();
        self.send_window -= count as u32;
        count
    }

    /// Handles a window update from the peer.
    pub(super) fn grow_send_window(&mut self, bytes: u32) {
        self.send_window = self.send_window.saturating_add(bytes);
    }

    /// Closes the sending direction without a FIN or RST, and discards the unsent data.
    pub(super) fn end_sending(&mut self) {
        self.sending = Sending::Ended;
        self.unsent = VecDeque::new();
    }

    /// Handles that the user has dropped the stream. Written data is still sent. If the sending direction is
    /// still open, FIN follows if the peer has finished too, and otherwise RST. Neither is sent if the peer
    /// has never heard of the stream and nothing was written to it.
    pub(super) fn abandon(&mut self) {
        self.is_dropped = true;
        self.reader = None;
        self.writer = None;
        self.unread = Pieces::default();
        if self.sending == Sending::Open {
            self.sending = match self.receiving {
                _ if self.opening_flag == SYN && self.unsent.is_empty() => Sending::Ended,
                Receiving::Ended => Sending::Ending(FIN),
                _ => Sending::Ending(RST),
            };
        }
    }

    /// Whether the stream is dropped and has nothing left to send, so that it can be removed.
    pub(super) fn is_done(&self) -> bool {
        self.is_dropped && self.sending == Sending::Ended && self.unsent.is_empty()
    }

    /// Returns the size of the window update that is due, in bytes. Returns 0 while that is less than half of
    /// the ordinary window (the smaller one if `is_crowded`), because each update costs a frame.
    pub(super) fn window_update(&self, is_crowded: bool) -> u32 {
        if self.receiving != Receiving::Open || self.is_dropped {
            return 0;
        }
        let window = if is_crowded { limits::YAMUX_WINDOW_CROWDED } else { YAMUX_WINDOW };
        // What the peer may still send, and what it has sent but is unread, both use up the window.
        let committed_bytes = self.receive_window.saturating_add(self.unread.len() as u32);
        let window_update = window.max(self.bulk_window).saturating_sub(committed_bytes);
        if window_update < window / 2 { 0 } else { window_update }
    }

    /// Whether [`Self::next_frame`] has something to send.
    pub(super) fn has_frame(&self, is_crowded: bool) -> bool {
        !self.unsent.is_empty()
            || matches!(self.sending, Sending::Ending(_))
            || self.window_update(is_crowded) > 0
    }

    /// Returns the next frame to send: a window update, else data, else the closing flag.
    pub(super) fn next_frame(&mut self, id: u32, is_crowded: bool) -> Vec<u8> {
        let flags = mem::take(&mut self.opening_flag);
        let length = self.window_update(is_crowded);
        if length > 0 {
            self.receive_window += length;
            return Header { kind: Kind::WindowUpdate, flags, stream: id, length }.encode().into();
        }
        let mut header = Header { kind: Kind::Data, flags, stream: id, length: 0 };
        let Some(mut frame) = self.unsent.pop_front() else {
            if let Sending::Ending(flag) = self.sending {
                header.flags |= flag;
                self.sending = Sending::Ended;
            }
            return header.encode().into();
        };
        header.length = (frame.len() - HEADER_BYTES) as u32;
        frame[..HEADER_BYTES].copy_from_slice(&header.encode());
        frame
    }
}
