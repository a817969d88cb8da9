//! The protocol `/warren/tunnel/1.0.0`. Pure.
//!
//! Each end writes one sequence of frames, and keeps its bytes until the other end has acknowledged them. Each stream begins with a
//! hello in both directions, and goes on with the first byte that the other end lacks, also in the middle of a frame. Numbers are
//! big-endian, and counts of bytes wrap at 2^32.
//!
//! ```text
//! hello   session: 8   random; another one than before means that the sender has restarted. 0: the peer has no right here
//!         other: 8     the session of the other end, as far as the sender knows it
//!         received: 4  bytes of that session that the sender has
//! frame   kind: 1, channel: 4, value: 4
//!         0 data       `value` bytes follow, within the channel's credit, which begins at 16,384
//!         1 open       from the initiator; the name of a service follows, `value` bytes
//!         2 accept     data may flow
//!         3 credit     for `value` more bytes
//!         4 finish     the sender has no more data
//!         5 reset      the channel ends; `value` is a `Reason`
//!         6 poll       requests an acknowledgement
//!         7 ack        the sender has `value` bytes
//!         8 end        of the tunnel
//!         9 release    the sender is idle, and gives up `value` bytes of credit
//!         16 places    the first frame: the sender takes `value` channels, and datagrams outside the stream
//!         17 extra     as open, but credit begins at 2,048; only to an end that has sent its places
//! ```
//! Frames of other kinds are ignored, and nothing follows them.

mod express;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod places;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub(super) use self::places::Standing;
use self::{express::Progress, places::Places};
use super::limits;
use crate::engine::{api::Reason, limits::SERVICE_NAME_BYTES};

const DATA: u8 = 0;
const OPEN: u8 = 1;
const ACCEPT: u8 = 2;
const CREDIT: u8 = 3;
const FINISH: u8 = 4;
const RESET: u8 = 5;
const POLL: u8 = 6;
const ACK: u8 = 7;
const END: u8 = 8;
const RELEASE: u8 = 9;
const PLACES: u8 = 16;
const OPEN_EXTRA: u8 = 17;

const HEADER_BYTES: usize = 9;

pub(super) type TunnelHello = [u8; 20];

/// The hello for a peer without any right.
pub(super) const REFUSAL: TunnelHello = [0; 20];

type SessionId = [u8; 8];

/// One end of a tunnel. `E` is what the driver keeps with a channel.
pub(super) struct Session<E> {
    is_initiator: bool,
    id: SessionId,
    other: Option<SessionId>,
    pub(super) log: Log,
    pub(super) channels: Vec<(Channel, Option<E>)>,
    places: Places,
    next_channel: u32,
    received: u32,
    /// The received part of a header, and of the name behind it.
    frame: Vec<u8>,
    /// The channel of the data that is being received, and how many bytes are missing.
    data: (u32, usize),
}

/// The bytes of this end that the other one has not acknowledged.
#[derive(Default)]
pub(super) struct Log {
    bytes: VecDeque<u8>,
    /// The number of bytes before them.
    acknowledged: u32,
    /// How many of them the present stream has taken.
    written: usize,
    /// How many were added since the last request for an acknowledgement.
    unpolled: usize,
    /// The greatest window of the log and of each channel, by the memory that is left.
    share: usize,
    /// For the [`express`] stream, and the number by which they name this tunnel.
    pub(super) copies: Vec<u8>,
    tunnel: u32,
}

/// One byte stream in each direction.
#[derive(Default)]
pub(super) struct Channel {
    pub(super) id: u32,
    pub(super) service: String,
    pub(super) standing: Standing,
    /// Its first and smallest window.
    pub(super) least: usize,
    pub(super) is_accepted: bool,
    pub(super) has_sent_all: bool,
    pub(super) has_received_all: bool,
    /// Nothing more is sent or received. What is unread can still be read.
    pub(super) reset: Option<Reason>,
    unread: VecDeque<u8>,
    /// Bytes that this end may send.
    credit: usize,
    /// Bytes that the other end may send.
    granted: usize,
    /// What `granted` and `unread` may be together. Grows with the data, faster than in TCP's slow start.
    window: usize,
    progress: Progress,
}

impl<E> Session<E> {
    pub(super) fn new(is_initiator: bool, random: u64) -> Self {
        Session {
            is_initiator,
            id: random.max(1).to_be_bytes(),
            other: None,
            log: Log { share: limits::TUNNEL_WINDOW, ..Log::default() },
            channels: Vec::new(),
            places: Places::default(),
            next_channel: 0,
            received: 0,
            frame: Vec::new(),
            data: (0, 0),
        }
    }

    /// For a new stream. Nothing of the old one may be received after this.
    pub(super) fn hello(&self) -> TunnelHello {
        let mut hello = REFUSAL;
        hello[..8].copy_from_slice(&self.id);
        hello[8..16].copy_from_slice(&self.other.unwrap_or_default());
        hello[16..].copy_from_slice(&self.received.to_be_bytes());
        hello
    }

    /// Returns whether the stream can be used: one that a later stream has overtaken asks for bytes that are gone.
    pub(super) fn on_hello(&mut self, hello: &TunnelHello) -> Result<bool, Reason> {
        let id = *hello.first_chunk().filter(|id| **id != [0; 8]).ok_or(Reason::Denied)?;
        if self.other.replace(id).is_some_and(|other| other != id) {
            self.on_restart();
        }
        self.log.written = 0;
        self.log.tunnel = number(&id[4..]) ^ number(&self.id[4..]);
        Ok(self.log.acknowledge(
            if hello[8..16] == self.id { number(&hello[16..]) } else { 0 },
            self.log.bytes.len(),
        ))
    }

    /// The other end has lost its channels. Those that it had not accepted have sent no data, and are opened again.
    fn on_restart(&mut self) {
        self.log = Log { share: self.log.share, ..Log::default() };
        self.received = 0;
        self.data = (0, 0);
        self.frame.clear();
        self.announce_again();
        for (channel, _) in &mut self.channels {
            match self.is_initiator && !channel.is_accepted && channel.reset.is_none() {
                true => channel.wait(Standing::Waiting),
                false => channel.reset = channel.reset.or(Some(Reason::Lost)),
            }
        }
    }

    /// Adds a channel to a service. It waits for [`Self::admit`].
    pub(super) fn open(&mut self, service: String, endpoint: E) {
        self.next_channel = self.next_channel.wrapping_add(1);
        let channel =
            Channel { id: self.next_channel, service, standing: Standing::Waiting, ..Channel::default() };
        self.channels.push((channel, Some(endpoint)));
    }

    /// Takes bytes of the stream. A channel that the other end opens has no `E` yet.
    ///
    /// # Errors
    /// The tunnel ends.
    pub(super) fn receive(&mut self, mut bytes: &[u8]) -> Result<(), Reason> {
        while let [byte, ..] = bytes {
            let (id, missing) = self.data;
            let (taken, rest) = bytes.split_at(missing.min(bytes.len()).max(1));
            self.received = self.received.wrapping_add(taken.len() as u32);
            bytes = rest;
            if missing == 0 {
                self.frame.push(*byte);
                self.parse()?;
                continue;
            }
            self.data.1 -= taken.len();
            if let Some(channel) = find(&mut self.channels, id) {
                let new = channel.progress.on_data(taken);
                channel.take(new)?;
            }
        }
        if self.log.bytes.len() > limits::TUNNEL_LOG_BYTES { Err(Reason::Unsupported) } else { Ok(()) }
    }

    /// Handles the frame if it is complete.
    fn parse(&mut self) -> Result<(), Reason> {
        let Some((header, name)) = self.frame.split_first_chunk::<HEADER_BYTES>() else { return Ok(()) };
        let id = number(&header[1..]);
        let value = number(&header[5..]);
        let length = value as usize;
        let is_full = self.is_full();
        let is_extra = header[0] == OPEN_EXTRA;
        self.places.is_known = true;
        match (if is_extra { OPEN } else { header[0] }, find(&mut self.channels, id)) {
            (DATA, _) => self.data = (id, length),
            (OPEN, known) if self.is_initiator || known.is_some() || length > SERVICE_NAME_BYTES => {
                return Err(Reason::Unsupported);
            }
            (OPEN, _) if name.len() < length => return Ok(()),
            (OPEN, _) if is_full => self.log.push(RESET, id, Reason::Busy as u32),
            (OPEN, _) => {
                let mut channel =
                    Channel { id, service: String::from_utf8_lossy(name).into(), ..Channel::default() };
                channel.place(is_extra, is_extra);
                self.channels.push((channel, None));
            }
            (PLACES, _) => self.places.theirs = Some(length),
            (ACCEPT, Some(channel)) => channel.is_accepted |= self.is_initiator,
            (CREDIT, Some(channel)) => channel.credit = channel.credit.saturating_add(length),
            (RELEASE, Some(channel)) => {
                (channel.granted, channel.window) = (channel.granted.saturating_sub(length), channel.least)
            }
            (FINISH, Some(channel)) => (channel.has_received_all, channel.granted) = (true, 0),
            (RESET, Some(channel)) => channel.on_reset(Reason::of(value), self.is_initiator),
            (POLL, _) => self.log.push(ACK, 0, self.received),
            // A hello may have overtaken it.
            (ACK, _) => drop(self.log.acknowledge(value, self.log.written)),
            (END, _) => return Err(Reason::Lost),
            _ => {}
        }
        self.frame.clear();
        Ok(())
    }

    /// Frees the memory that holds no bytes.
    pub(super) fn trim(&mut self) {
        self.log.poll();
        self.log.bytes.shrink_to_fit();
    }
}

impl Log {
    /// `free`: the bytes that are left for all tunnels. Large windows share the first half of all, small ones the next quarter,
    /// and the rest is for new channels.
    pub(super) fn set_free(&mut self, free: usize) {
        self.share = (free.saturating_sub(limits::TUNNEL_BYTES / 4) / 16)
            .max(free.saturating_sub(limits::TUNNEL_BYTES / 2))
            .clamp(limits::TUNNEL_WINDOW, limits::TUNNEL_WINDOW_MOST);
    }

    /// The memory of the process allows one `window`, and all tunnels hold `held` bytes. They may have two such windows, and
    /// beyond those an eighth for each channel.
    pub(super) fn limit(&mut self, window: usize, held: usize) {
        let left = window.saturating_mul(2).saturating_sub(held).clamp(window / 8, window);
        self.share = self.share.min(left.max(limits::TUNNEL_WINDOW));
        release(&mut self.bytes, window);
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The number of all bytes so far.
    fn position(&self) -> u32 {
        self.acknowledged.wrapping_add(self.len() as u32)
    }

    /// How many more bytes may wait for the stream. They are few, since all later frames wait for them.
    pub(super) fn queue_room(&self) -> usize {
        limits::TUNNEL_QUEUE_BYTES.max(self.written / 4).saturating_sub(self.len() - self.written)
    }

    /// Whether so little is in flight that the queue has its least size.
    pub(super) fn is_queue_short(&self) -> bool {
        self.written / 4 <= limits::TUNNEL_QUEUE_BYTES
    }

    /// The next bytes for the stream.
    pub(super) fn unwritten(&mut self) -> &[u8] {
        if self.unpolled >= limits::TUNNEL_STEP_BYTES.min(self.share / 4) {
            self.poll();
        }
        match self.bytes.as_slices() {
            (first, _) if self.written < first.len() => &first[self.written..],
            (first, second) => &second[self.written - first.len()..],
        }
    }

    pub(super) fn on_written(&mut self, bytes: usize) {
        self.written += bytes;
    }

    pub(super) fn end(&mut self) {
        self.push(END, 0, 0);
    }

    /// Requests an acknowledgement if that frees much: otherwise two ends would acknowledge each other for ever.
    fn poll(&mut self) {
        if self.unpolled >= limits::TUNNEL_WINDOW / 4 {
            self.push(POLL, 0, 0);
            self.unpolled = 0;
        }
    }

    /// The other end has `received` bytes. Returns whether these end within the first `most` of the log.
    fn acknowledge(&mut self, received: u32, most: usize) -> bool {
        let new = received.wrapping_sub(self.acknowledged) as usize;
        if new <= most {
            self.bytes.drain(..new);
            self.acknowledged = received;
            self.written = self.written.saturating_sub(new);
        }
        new <= most
    }

    fn push(&mut self, kind: u8, channel: u32, value: u32) {
        self.extend(&[kind]);
        self.extend(&channel.to_be_bytes());
        self.extend(&value.to_be_bytes());
    }

    fn push_bytes(&mut self, kind: u8, channel: u32, bytes: &[u8]) {
        self.push(kind, channel, bytes.len() as u32);
        self.extend(bytes);
    }

    fn extend(&mut self, bytes: &[u8]) {
        append(&mut self.bytes, bytes);
        self.unpolled += bytes.len();
    }
}

impl Channel {
    pub(super) fn accept(&mut self, log: &mut Log) {
        self.is_accepted = true;
        log.push(ACCEPT, self.id, 0);
    }

    /// How many bytes may be sent now.
    pub(super) fn room(&self, log: &Log) -> usize {
        let is_open = self.is_accepted && !self.has_sent_all && self.reset.is_none();
        let mut room = log.share.saturating_sub(log.len()).min(log.queue_room());
        if self.progress.is_sparse(log) && log.len() < log.share + log.share / 8 {
            room = room.max(limits::TUNNEL_COPY_BYTES);
        }
        if is_open { self.credit.min(room) } else { 0 }
    }

    /// Sends at most [`Self::room`] bytes.
    pub(super) fn send(&mut self, bytes: &[u8], log: &mut Log) {
        self.credit -= bytes.len();
        self.copy(bytes, log);
        log.push_bytes(DATA, self.id, bytes);
    }

    /// Takes received bytes, if the other end has the credit.
    fn take(&mut self, bytes: &[u8]) -> Result<(), Reason> {
        self.granted = self.granted.checked_sub(bytes.len()).ok_or(Reason::Unsupported)?;
        append(&mut self.unread, bytes);
        Ok(())
    }

    /// The channel is idle: frees its memory at both ends.
    pub(super) fn trim(&mut self, log: &mut Log) {
        self.unread.shrink_to_fit();
        if self.credit > self.least && self.reset.is_none() {
            log.push(RELEASE, self.id, (self.credit - self.least) as u32);
            self.credit = self.least;
        }
    }

    /// One direction has ended, and the other one does not wait for a slow reader. Its socket may be gone without a sign.
    pub(super) fn is_lingering(&self) -> bool {
        self.unread.is_empty() && (self.has_sent_all || self.has_received_all && self.credit > 0)
    }

    pub(super) fn finish(&mut self, log: &mut Log) {
        self.has_sent_all = true;
        log.push(FINISH, self.id, 0);
    }

    /// Ends the channel, and drops what is unread.
    pub(super) fn abort(&mut self, reason: Reason, log: &mut Log) {
        // The reader must not take what it has for all.
        self.has_received_all &= self.unread.is_empty();
        self.unread.clear();
        if self.reset.is_none() {
            self.reset = Some(reason);
            log.push(RESET, self.id, reason as u32);
        }
    }

    /// The next received bytes.
    pub(super) fn unread(&self) -> &[u8] {
        self.unread.as_slices().0
    }

    /// So many of them were read, which gives the other end credit.
    pub(super) fn consume(&mut self, bytes: usize, log: &mut Log) {
        self.unread.drain(..bytes);
        self.window = (self.window + 2 * bytes).min(self.share(log));
        release(&mut self.unread, self.window);
        let free = self.window.saturating_sub(self.memory());
        if free >= limits::TUNNEL_STEP_BYTES.min(self.window / 4)
            && !self.has_received_all
            && self.reset.is_none()
        {
            self.granted += free;
            log.push(CREDIT, self.id, free as u32);
        }
    }

    /// The bytes that the other end can make this channel hold.
    pub(super) fn memory(&self) -> usize {
        self.granted + self.unread.len()
    }

    pub(super) fn is_over(&self) -> bool {
        self.unread.is_empty() && (self.reset.is_some() || self.has_sent_all && self.has_received_all)
    }
}

impl Reason {
    fn of(value: u32) -> Self {
        let known = [Reason::Lost, Reason::Denied, Reason::Refused, Reason::Busy, Reason::TimedOut];
        known.get(value as usize).copied().unwrap_or(Reason::Lost)
    }
}

/// Frames for a channel that was reset may still arrive, and after a restart its number is used again.
fn find<E>(channels: &mut [(Channel, E)], id: u32) -> Option<&mut Channel> {
    channels
        .iter_mut()
        .map(|(channel, _)| channel)
        .find(|channel| channel.id == id && channel.reset.is_none() && !channel.is_waiting())
}

/// A ring touches all of its memory, so it grows by a quarter rather than twofold.
fn append(queue: &mut VecDeque<u8>, bytes: &[u8]) {
    if queue.capacity() - queue.len() < bytes.len() {
        queue.reserve_exact(bytes.len().max(queue.len() / 4));
    }
    queue.extend(bytes);
}

/// Frees the memory of a ring whose window has become much smaller.
fn release(queue: &mut VecDeque<u8>, window: usize) {
    if queue.capacity() / 2 > window.max(queue.len()) {
        queue.shrink_to(window);
    }
}

fn number(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
}
