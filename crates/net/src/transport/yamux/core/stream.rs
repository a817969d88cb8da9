//! The state of one stream.

use std::{collections::VecDeque, mem, task::Waker};

use super::{
    super::frame::{ACK, FIN, HEADER_BYTES, Header, Kind, RST, SYN},
    pieces::Pieces,
};
use crate::{limits::YAMUX_WINDOW, transport::limits, unread::bulk::Demand};

/// Bytes of the largest data frame.
const FRAME_BYTES: usize = HEADER_BYTES + limits::YAMUX_FRAME_BYTES;

pub(super) struct StreamState {
    /// Received and not read yet.
    unread: Pieces,
    /// Bytes that the peer may still send.
    promised: u32,
    /// Only a bulk stream has one.
    pub(super) demand: Option<Demand>,
    /// The window that follows from it. Unit: bytes.
    pub(super) grown: u32,
    pub(super) receiving: Receiving,
    /// Written and not sent yet: data frames, each with room for its header.
    unsent: VecDeque<Vec<u8>>,
    /// Bytes that the peer still accepts.
    credit: u32,
    pub(super) sending: Sending,
    /// SYN or ACK, until the first frame carries it.
    greeting: u16,
    /// The stream was dropped. It stays until the rest is sent.
    pub(super) is_dropped: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Receiving {
    Open,
    /// The peer sends no more.
    Ended,
    /// This node discarded unread data, for want of room.
    Discarded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sending {
    Open,
    /// This flag, FIN or RST, follows the unsent data.
    Ending(u16),
    Ended,
}

impl StreamState {
    pub(super) fn outbound() -> Self {
        StreamState {
            unread: Pieces::default(),
            promised: YAMUX_WINDOW,
            demand: None,
            grown: 0,
            receiving: Receiving::Open,
            unsent: VecDeque::new(),
            credit: YAMUX_WINDOW,
            sending: Sending::Open,
            greeting: SYN,
            is_dropped: false,
            reader: None,
            writer: None,
        }
    }

    pub(super) fn inbound() -> Self {
        StreamState { greeting: ACK, ..StreamState::outbound() }
    }

    /// Memory of the data that this node or the peer has not read. Unit: bytes.
    pub(super) fn unread(&self) -> usize {
        // Each call of each stream asks all of them, and most have nothing to send.
        self.unread.memory()
            + if self.unsent.is_empty() { 0 } else { self.unsent.iter().map(Vec::capacity).sum() }
    }

    /// What the peer can make it hold beyond the usual window. Unit: bytes.
    pub(super) fn beyond_usual(&self) -> usize {
        (self.promised as usize + self.unread.len()).saturating_sub(YAMUX_WINDOW as usize)
    }

    /// A data frame begins. `Err`: the peer may only send so many bytes.
    pub(super) fn begin_data(&mut self, length: u32) -> Result<(), u32> {
        self.promised = self.promised.checked_sub(length).ok_or(self.promised)?;
        Ok(())
    }

    /// Some of the bytes of a data frame.
    pub(super) fn receive(&mut self, bytes: &[u8]) {
        if self.receiving != Receiving::Open || self.is_dropped {
            return;
        }
        self.unread.push(bytes);
    }

    /// Some of the unread data. 0: there is none.
    pub(super) fn read(&mut self, buf: &mut [u8]) -> usize {
        self.unread.read(buf)
    }

    /// Discards the unread data, and everything that follows.
    pub(super) fn discard(&mut self) {
        self.unread = Pieces::default();
        self.unsent = VecDeque::new();
        self.receiving = Receiving::Discarded;
        self.sending = Sending::Ending(RST);
    }

    /// Accepts some of `bytes`. 0: the stream has to wait.
    pub(super) fn write(&mut self, bytes: &[u8], is_crowded: bool) -> usize {
        let frames = if is_crowded { 1 } else { limits::YAMUX_FRAMES };
        let accepted = bytes.len().min(self.credit as usize);
        let mut rest = &bytes[..accepted];
        while !rest.is_empty() {
            let room = self.unsent.back().map_or(0, |frame| FRAME_BYTES - frame.len());
            if room == 0 {
                if self.unsent.len() >= frames {
                    break;
                }
                let mut frame = Vec::with_capacity(FRAME_BYTES.min(HEADER_BYTES + rest.len()));
                frame.extend([0; HEADER_BYTES]);
                self.unsent.push_back(frame);
            } else if let Some(frame) = self.unsent.back_mut() {
                let (taken, others) = rest.split_at(rest.len().min(room));
                frame.extend_from_slice(taken);
                rest = others;
            }
        }
        let count = accepted - rest.len();
        self.credit -= count as u32;
        count
    }

    /// The peer accepts more.
    pub(super) fn add_credit(&mut self, bytes: u32) {
        self.credit = self.credit.saturating_add(bytes);
    }

    /// Sends no other frame.
    pub(super) fn end_sending(&mut self) {
        self.sending = Sending::Ended;
        self.unsent = VecDeque::new();
    }

    /// The user drops the stream: what was written is still sent, and then the peer learns of the end.
    pub(super) fn abandon(&mut self) {
        self.is_dropped = true;
        self.reader = None;
        self.writer = None;
        self.unread = Pieces::default();
        if self.sending == Sending::Open {
            self.sending = match self.receiving {
                _ if self.greeting == SYN && self.unsent.is_empty() => Sending::Ended,
                Receiving::Ended => Sending::Ending(FIN),
                _ => Sending::Ending(RST),
            };
        }
    }

    /// Whether it can be forgotten.
    pub(super) fn is_done(&self) -> bool {
        self.is_dropped && self.sending == Sending::Ended && self.unsent.is_empty()
    }

    /// What the peer should be promised. Not before it is half of the usual window: each promise costs a frame.
    pub(super) fn due(&self, is_crowded: bool) -> u32 {
        if self.receiving != Receiving::Open || self.is_dropped {
            return 0;
        }
        let window = if is_crowded { limits::YAMUX_WINDOW_CROWDED } else { YAMUX_WINDOW };
        let held = self.promised.saturating_add(self.unread.len() as u32);
        let due = window.max(self.grown).saturating_sub(held);
        if due < window / 2 { 0 } else { due }
    }

    /// Whether there is a [`Self::next_frame`].
    pub(super) fn has_frame(&self, is_crowded: bool) -> bool {
        !self.unsent.is_empty() || matches!(self.sending, Sending::Ending(_)) || self.due(is_crowded) > 0
    }

    pub(super) fn next_frame(&mut self, id: u32, is_crowded: bool) -> Vec<u8> {
        let flags = mem::take(&mut self.greeting);
        let length = self.due(is_crowded);
        if length > 0 {
            self.promised += length;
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
