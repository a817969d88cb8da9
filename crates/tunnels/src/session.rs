//! The protocol `/warren/tunnel/1.0.0`, which multiplexes channels over a stream that may be replaced. This
//! module does no I/O: the driver moves the bytes between a [`Session`], the stream and the sockets.
//!
//! Each end writes one sequence of frames, and keeps its bytes in a [`SendLog`] until the other end has
//! acknowledged them. Each new stream begins with a hello in both directions, and continues with the first
//! byte that the other end lacks, even in the middle of a frame. Only the initiator of the tunnel opens
//! channels. Numbers are big-endian, and counts of bytes wrap at 2^32.
//!
//! ```text
//! hello   session: 8   random; a new value means that the sender has restarted. 0: no permission
//!         other: 8     the session of the other end, as far as the sender knows it
//!         received: 4  bytes of that session that the sender has; without permission, 11 if one has expired
//! frame   kind: 1, channel: 4, value: 4
//!         0 data       `value` bytes follow, within the channel's credit, which begins at 16,384
//!         1 open       from the initiator; the name of a service follows, `value` bytes
//!         2 accept     data may flow; only a request does not wait for this
//!         3 credit     for `value` more bytes
//!         4 finish     the sender has no more data
//!         5 reset      the channel ends; `value` is a `Reason`
//!         6 poll       requests an acknowledgement
//!         7 ack        the sender has `value` bytes
//!         8 end        of the tunnel
//!         9 release    the sender is idle, and gives up `value` bytes of credit
//!         16 places    the sender accepts `value` channels, with names of up to max(64, `channel`) bytes;
//!                      a tunnel that begins with another frame is ended
//!         17 extra     as open, but credit begins at 2,048
//!         18 denial    as reset, with a `Reason` that refines the `Denied` of the reset that follows
//! ```
//! Frames of other kinds are ignored, and have no payload.

mod express;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod places;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub(crate) use self::places::Admission;
use self::{express::CopyCounters, places::PlaceCounts};
use crate::{
    channel::Reason,
    limits::{self, CHANNEL_NAME_BYTES},
};

/// Credit is returned, and acknowledgements are requested, in steps of `min(window / 4, TUNNEL_STEP_BYTES)`.
/// The window limits the bytes that are unacknowledged in the log, or granted and unread in a channel.
const TUNNEL_STEP_BYTES: usize = 128 * 1024;

/// Up to `max(TUNNEL_QUEUE_BYTES, bytes in flight / 4)` bytes may wait to be written to a tunnel's stream.
/// 32 KiB take 26 ms at 10 Mbit/s.
const TUNNEL_QUEUE_BYTES: usize = 32 * 1024;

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
const DENIAL: u8 = 18;

/// Length of a frame's header.
const HEADER_BYTES: usize = 9;

/// The encoded hello, in the format that the module's documentation shows.
pub(crate) type TunnelHello = [u8; 20];

/// The hello that refuses a peer without any permission.
pub(crate) const REFUSAL: TunnelHello = [0; 20];

/// The hello that refuses a peer whose last permission has expired.
pub(crate) const EXPIRED: TunnelHello = {
    let mut hello = REFUSAL;
    hello[19] = Reason::Expired as u8;
    hello
};

type SessionId = [u8; 8];

/// The protocol state of one end of a tunnel. `E` is the driver's data for a channel, such as its socket.
pub(crate) struct Session<E> {
    is_initiator: bool,
    id: SessionId,
    /// The session of the other end, once its hello has arrived.
    peer_session: Option<SessionId>,
    pub log: SendLog,
    pub channels: Vec<(Channel, Option<E>)>,
    /// The number of channels that each end accepts at once.
    places: PlaceCounts,
    latest_channel_id: u32,
    /// The number of bytes received from the other end's current session.
    received: u32,
    /// The bytes of an incomplete header, and of the service name that follows it.
    partial_frame: Vec<u8>,
    /// The data frame whose payload is being received.
    data_frame: DataFrame,
}

/// A data frame whose header has arrived.
#[derive(Clone, Copy, Default)]
struct DataFrame {
    channel: u32,
    /// How much of the payload has yet to arrive. With 0, the next byte belongs to a header.
    missing_bytes: usize,
}

/// The bytes that this end has queued, and that the other end has not acknowledged.
///
/// ```text
///  ...acknowledged | in flight (`written`) | the queue, not written yet |
///                  |<---------------------- `bytes` ------------------->|
/// ```
#[derive(Default)]
pub(crate) struct SendLog {
    bytes: VecDeque<u8>,
    /// The number of bytes that came before `bytes`.
    acknowledged: u32,
    /// How many of `bytes` have been written to the current stream.
    written: usize,
    /// How many of `bytes` lead up to the end of the latest bulk data, which [`express`] copies overtake.
    bulk_bytes: usize,
    /// The number of bytes added since the last request for an acknowledgement.
    bytes_since_ack_request: usize,
    /// The maximum window of the log and of each channel, which depends on the free memory.
    max_window: usize,
    /// The copies of small writes that wait for the [`express`] stream, on which they overtake bulk data.
    pub copies: Vec<u8>,
    /// The number by which those copies identify this tunnel.
    tunnel: u32,
}

/// A flow-controlled byte stream in each direction.
#[derive(Default)]
pub(crate) struct Channel {
    pub id: u32,
    pub service: String,
    /// Whether the channel is open or waits for a place, and whether it is extra.
    pub admission: Admission,
    /// The channel's initial and minimum window.
    pub(crate) min_window: usize,
    pub is_accepted: bool,
    /// Whether data may follow the opening at once. The other end holds it until it accepts the channel.
    pub(crate) is_eager: bool,
    /// Whether the channel has sent any data.
    has_sent: bool,
    pub(crate) has_sent_all: bool,
    pub(crate) has_received_all: bool,
    /// Set once the channel is reset. Nothing more is sent or received, but unread bytes can still be read.
    pub(crate) reset: Option<Reason>,
    /// The received bytes that have not been passed to the socket yet.
    unread: VecDeque<u8>,
    /// The number of bytes that this end may send.
    credit: usize,
    /// The number of bytes that the other end may send.
    granted: usize,
    /// The limit on the sum of `granted` and `unread`. It grows with the data, faster than in TCP's slow
    /// start.
    window: usize,
    /// The window that is granted as soon as data moves again in either direction, or 0. So an idle channel holds no
    /// memory, and still does not start slowly.
    window_after_pause: usize,
    /// The number of bytes that were read since the other end last released its credit.
    burst_bytes: usize,
    /// The counts of bytes for the copies on the express stream.
    counters: CopyCounters,
}

impl<E> Session<E> {
    /// Creates an end that accepts `places` channels at once.
    pub(crate) fn new(is_initiator: bool, random: u64, places: usize) -> Self {
        let mut session = Session {
            is_initiator,
            id: random.max(1).to_be_bytes(),
            peer_session: None,
            log: SendLog { max_window: limits::TUNNEL_WINDOW, ..SendLog::default() },
            channels: Vec::new(),
            places: PlaceCounts::new(places),
            latest_channel_id: 0,
            received: 0,
            partial_frame: Vec::new(),
            data_frame: DataFrame::default(),
        };
        session.announce();
        session
    }

    /// Returns the hello for a new stream. Nothing from the old stream may be received after this.
    pub(crate) fn hello(&self) -> TunnelHello {
        let mut hello = REFUSAL;
        hello[..8].copy_from_slice(&self.id);
        hello[8..16].copy_from_slice(&self.peer_session.unwrap_or_default());
        hello[16..].copy_from_slice(&self.received.to_be_bytes());
        hello
    }

    /// Handles the other end's hello, and returns whether the stream can be used. A stream that a later one
    /// has overtaken cannot, because it asks for bytes that are gone.
    pub(crate) fn on_hello(&mut self, hello: &TunnelHello) -> Result<bool, Reason> {
        let denial = if *hello == EXPIRED { Reason::Expired } else { Reason::Denied };
        let id = *hello.first_chunk().filter(|id| **id != [0; 8]).ok_or(denial)?;
        if self.peer_session.replace(id).is_some_and(|known| known != id) {
            self.on_restart();
        }
        // Everything that the other end has not acknowledged is written again on the new stream.
        self.log.written = 0;
        self.log.tunnel = number(&id[4..]) ^ number(&self.id[4..]);
        // The hello's count of received bytes is valid only if it refers to this end's present session.
        let knows_this_session = hello[8..16] == self.id;
        let received = if knows_this_session { number(&hello[16..]) } else { 0 };
        Ok(self.log.acknowledge(received, self.log.bytes.len()))
    }

    /// Handles a restart of the other end, which has lost its channels. Channels that it had not accepted
    /// are opened again, unless they have sent data.
    fn on_restart(&mut self) {
        self.log = SendLog { max_window: self.log.max_window, ..SendLog::default() };
        self.received = 0;
        self.data_frame = DataFrame::default();
        self.partial_frame.clear();
        self.announce();
        for (channel, _) in &mut self.channels {
            if self.is_initiator && !channel.is_accepted && !channel.has_sent && channel.reset.is_none() {
                channel.wait(Admission::Waiting);
            } else {
                channel.reset.get_or_insert(Reason::Lost);
            }
        }
    }

    /// Adds a channel to a service. The other end learns of it when [`Self::admit`] opens it.
    pub(crate) fn open(&mut self, service: String, endpoint: E) {
        self.latest_channel_id = self.latest_channel_id.wrapping_add(1);
        let channel = Channel {
            id: self.latest_channel_id,
            service,
            admission: Admission::Waiting,
            ..Channel::default()
        };
        self.channels.push((channel, Some(endpoint)));
    }

    /// Handles bytes from the stream. A channel that the other end opens is added without an `E`.
    ///
    /// # Errors
    /// The reason for which the tunnel must end.
    pub(crate) fn receive(&mut self, mut bytes: &[u8]) -> Result<(), Reason> {
        while let [byte, ..] = bytes {
            let DataFrame { channel: id, missing_bytes } = self.data_frame;
            // Take the rest of a data frame's payload in one piece, and anything else byte by byte.
            let (taken, rest) = bytes.split_at(missing_bytes.min(bytes.len()).max(1));
            self.received = self.received.wrapping_add(taken.len() as u32);
            bytes = rest;
            if missing_bytes == 0 {
                self.partial_frame.push(*byte);
                self.handle_frame()?;
                continue;
            }
            self.data_frame.missing_bytes -= taken.len();
            if let Some(channel) = find(&mut self.channels, id) {
                // Skip the bytes that have already arrived as a copy on the express stream.
                let new = channel.counters.on_data(taken);
                channel.buffer_received(new)?;
            }
        }
        // Only a peer that sends requests and never acknowledges can fill the log this far. `Unsupported`
        // also stands for a violation of the protocol.
        if self.log.bytes.len() > limits::TUNNEL_LOG_BYTES { Err(Reason::Unsupported) } else { Ok(()) }
    }

    /// Handles the buffered frame if it is complete.
    fn handle_frame(&mut self) -> Result<(), Reason> {
        let Some((header, name)) = self.partial_frame.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(());
        };
        let id = number(&header[1..]);
        let value = number(&header[5..]);
        let length = value as usize;
        let is_full = self.is_full();
        let is_extra = header[0] == OPEN_EXTRA;
        let kind = if is_extra { OPEN } else { header[0] };
        match (kind, find(&mut self.channels, id)) {
            (PLACES, _) => {
                self.places.theirs = Some(length);
                self.places.their_name_bytes = id as usize;
            }
            _ if self.places.theirs.is_none() => return Err(Reason::Unsupported),
            (DATA, _) => self.data_frame = DataFrame { channel: id, missing_bytes: length },
            // Only the initiator may open a channel, with an unused ID and a name of a valid length.
            (OPEN, known) if self.is_initiator || known.is_some() || length > CHANNEL_NAME_BYTES => {
                return Err(Reason::Unsupported);
            }
            // The name has not arrived completely.
            (OPEN, _) if name.len() < length => return Ok(()),
            (OPEN, _) if is_full => self.log.push(RESET, id, Reason::Busy as u32),
            (OPEN, _) => {
                let mut channel =
                    Channel { id, service: String::from_utf8_lossy(name).into(), ..Channel::default() };
                channel.take_place(is_extra);
                self.channels.push((channel, None));
            }
            (ACCEPT, Some(channel)) => channel.is_accepted |= self.is_initiator,
            (CREDIT, Some(channel)) => channel.credit = channel.credit.saturating_add(length),
            (RELEASE, Some(channel)) => {
                channel.granted = channel.granted.saturating_sub(length);
                // A burst like the last one is likely, and smaller ones halve what an earlier burst has earned.
                let needed = std::mem::take(&mut channel.burst_bytes).saturating_mul(3);
                let earned = channel.window.min(needed.max(channel.window / 2));
                channel.window_after_pause = if earned > 2 * channel.min_window { earned } else { 0 };
                channel.window = channel.min_window;
            }
            (FINISH, Some(channel)) => {
                channel.has_received_all = true;
                channel.granted = 0;
            }
            (RESET | DENIAL, Some(channel)) => channel.on_reset(Reason::of(value), self.is_initiator),
            (POLL, _) => self.log.push(ACK, 0, self.received),
            // A hello may have overtaken this acknowledgement, so an outdated one is no error.
            (ACK, _) => drop(self.log.acknowledge(value, self.log.written)),
            (END, _) => return Err(Reason::Lost),
            _ => {}
        }
        self.partial_frame.clear();
        Ok(())
    }

    /// Frees the unused capacity of the log, and requests an acknowledgement so that it can shrink further.
    pub(crate) fn trim(&mut self) {
        self.log.request_ack();
        self.log.bytes.shrink_to_fit();
    }
}

impl SendLog {
    /// Sets the maximum window from `free`, the part of `TUNNEL_BYTES` (8 MiB for all tunnels) that is
    /// unused. The window is `max(free - 4 MiB, (free - 2 MiB) / 16)`, within its fixed bounds. So large
    /// windows share the first half of the total, small ones the next quarter, and the rest is for new
    /// channels.
    pub(crate) fn set_window_from_free_bytes(&mut self, free: usize) {
        let small_window = free.saturating_sub(limits::TUNNEL_BYTES / 4) / 16;
        let large_window = free.saturating_sub(limits::TUNNEL_BYTES / 2);
        self.max_window =
            small_window.max(large_window).clamp(limits::TUNNEL_WINDOW, limits::TUNNEL_WINDOW_MOST);
    }

    /// Lowers the maximum window to what the process can afford. `window` is the size of one window that its
    /// memory allows, and all tunnels hold `total_bytes`. The limit is what is left of two such windows,
    /// `2 * window - total_bytes`, but at least `window / 8` and at most `window`.
    pub(crate) fn limit_window(&mut self, window: usize, total_bytes: usize) {
        let left = window.saturating_mul(2).saturating_sub(total_bytes).clamp(window / 8, window);
        self.max_window = self.max_window.min(left.max(limits::TUNNEL_WINDOW));
        shrink_to_window(&mut self.bytes, window);
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the number of bytes that have ever been added.
    fn position(&self) -> u32 {
        self.acknowledged.wrapping_add(self.len() as u32)
    }

    /// Returns how many more bytes may be queued for the stream. The queue is short, because all later frames
    /// wait behind it.
    pub(crate) fn queue_space(&self) -> usize {
        let max_queued_bytes = TUNNEL_QUEUE_BYTES.max(self.written / 4);
        let queued_bytes = self.len() - self.written;
        max_queued_bytes.saturating_sub(queued_bytes)
    }

    /// Whether so little is in flight that the queue has its minimum size.
    pub(crate) fn is_queue_short(&self) -> bool {
        self.written / 4 <= TUNNEL_QUEUE_BYTES
    }

    /// Returns the next bytes to write to the stream.
    pub(crate) fn unwritten(&mut self) -> &[u8] {
        if self.bytes_since_ack_request >= TUNNEL_STEP_BYTES.min(self.max_window / 4) {
            self.request_ack();
        }
        match self.bytes.as_slices() {
            (first, _) if self.written < first.len() => &first[self.written..],
            (first, second) => &second[self.written - first.len()..],
        }
    }

    pub(crate) fn on_written(&mut self, bytes: usize) {
        self.written += bytes;
    }

    /// Queues the frame that ends the tunnel.
    pub(crate) fn end(&mut self) {
        self.push(END, 0, 0);
    }

    /// Requests an acknowledgement, but only if that frees many bytes. Otherwise two ends would acknowledge
    /// each other for ever.
    fn request_ack(&mut self) {
        if self.bytes_since_ack_request >= limits::TUNNEL_WINDOW / 4 {
            self.push(POLL, 0, 0);
            self.bytes_since_ack_request = 0;
        }
    }

    /// Drops the bytes up to the count `received`, which the other end has. Returns `false` and does nothing
    /// if those would be more than `max_bytes`.
    fn acknowledge(&mut self, received: u32, max_bytes: usize) -> bool {
        let newly_acknowledged = received.wrapping_sub(self.acknowledged) as usize;
        if newly_acknowledged > max_bytes {
            return false;
        }
        self.bytes.drain(..newly_acknowledged);
        self.acknowledged = received;
        self.written = self.written.saturating_sub(newly_acknowledged);
        self.bulk_bytes = self.bulk_bytes.saturating_sub(newly_acknowledged);
        true
    }

    /// Queues the header of a frame.
    fn push(&mut self, kind: u8, channel: u32, value: u32) {
        self.extend(&[kind]);
        self.extend(&channel.to_be_bytes());
        self.extend(&value.to_be_bytes());
    }

    /// Queues a frame with a payload.
    fn push_bytes(&mut self, kind: u8, channel: u32, bytes: &[u8]) {
        self.push(kind, channel, bytes.len() as u32);
        self.extend(bytes);
    }

    fn extend(&mut self, bytes: &[u8]) {
        append(&mut self.bytes, bytes);
        self.bytes_since_ack_request += bytes.len();
    }
}

impl Channel {
    pub(crate) fn accept(&mut self, log: &mut SendLog) {
        self.is_accepted = true;
        log.push(ACCEPT, self.id, 0);
    }

    /// Returns how many bytes may be sent now.
    pub(crate) fn sendable_bytes(&self, log: &SendLog) -> usize {
        let is_open = (self.is_accepted || self.is_eager) && !self.has_sent_all && self.reset.is_none();
        let mut sendable_bytes = log.max_window.saturating_sub(log.len()).min(log.queue_space());
        // A channel that sends little may exceed the limits by one small write, so that it is not held up by
        // the bulk data of other channels.
        if self.counters.is_sparse(log) && log.len() < log.max_window + log.max_window / 8 {
            sendable_bytes = sendable_bytes.max(limits::TUNNEL_COPY_BYTES);
        }
        if is_open { self.credit.min(sendable_bytes) } else { 0 }
    }

    /// Queues bytes for the other end. They must be no more than [`Self::sendable_bytes`] allows.
    pub(crate) fn send(&mut self, bytes: &[u8], log: &mut SendLog) {
        self.credit -= bytes.len();
        self.has_sent = true;
        // These bytes may be a request, whose response should not have to wait for credit.
        if self.window_after_pause > 0 {
            self.consume(0, log);
        }
        // Also queue a copy for the express stream, if the bytes qualify.
        self.queue_copy(bytes, log);
        log.push_bytes(DATA, self.id, bytes);
    }

    /// Buffers received bytes. Fails if the other end has exceeded its credit.
    fn buffer_received(&mut self, bytes: &[u8]) -> Result<(), Reason> {
        self.granted = self.granted.checked_sub(bytes.len()).ok_or(Reason::Unsupported)?;
        append(&mut self.unread, bytes);
        Ok(())
    }

    /// Frees the memory of an idle channel at both ends.
    pub(crate) fn trim(&mut self, log: &mut SendLog) {
        self.unread.shrink_to_fit();
        if self.credit > self.min_window && self.reset.is_none() {
            log.push(RELEASE, self.id, (self.credit - self.min_window) as u32);
            self.credit = self.min_window;
        }
    }

    /// Whether the channel is half-closed, and its open direction is not waiting for a slow reader. The
    /// program at its socket may then be gone without any sign, so such a channel needs a timeout.
    pub(crate) fn is_lingering(&self) -> bool {
        let is_waiting_for_socket = self.has_received_all && self.credit > 0;
        self.unread.is_empty() && (self.has_sent_all || is_waiting_for_socket)
    }

    /// Tells the other end that this end has no more data.
    pub(crate) fn finish(&mut self, log: &mut SendLog) {
        self.has_sent_all = true;
        log.push(FINISH, self.id, 0);
    }

    /// Resets the channel, and drops the unread bytes.
    pub(crate) fn abort(&mut self, reason: Reason, log: &mut SendLog) {
        // The reader must not mistake truncated data for all of it.
        self.has_received_all &= self.unread.is_empty();
        self.unread.clear();
        // The other end does not know a channel that waits.
        if self.reset.is_none() && !self.is_waiting() {
            if matches!(reason, Reason::ForeignName | Reason::Expired) {
                log.push(DENIAL, self.id, reason as u32);
                log.push(RESET, self.id, Reason::Denied as u32);
            } else {
                log.push(RESET, self.id, reason as u32);
            }
        }
        self.reset.get_or_insert(reason);
    }

    /// Returns the next received bytes.
    pub(crate) fn unread(&self) -> &[u8] {
        self.unread.as_slices().0
    }

    /// Removes bytes that were read, and gives the other end new credit.
    pub(crate) fn consume(&mut self, bytes: usize, log: &mut SendLog) {
        self.unread.drain(..bytes);
        self.burst_bytes = self.burst_bytes.saturating_add(bytes);
        let window = self.window.max(std::mem::take(&mut self.window_after_pause));
        self.window = (window + 2 * bytes).min(self.max_window(log));
        shrink_to_window(&mut self.unread, self.window);
        let free = self.window.saturating_sub(self.memory());
        let expects_data = !self.has_received_all && self.reset.is_none();
        if expects_data && free >= TUNNEL_STEP_BYTES.min(self.window / 4) {
            self.granted += free;
            log.push(CREDIT, self.id, free as u32);
        }
    }

    /// Returns how many bytes the other end can make this channel hold.
    pub(crate) fn memory(&self) -> usize {
        self.granted + self.unread.len()
    }

    /// Whether the channel is closed in both directions or reset, and has nothing left to read.
    pub(crate) fn is_closed(&self) -> bool {
        let is_finished = self.has_sent_all && self.has_received_all;
        self.unread.is_empty() && (self.reset.is_some() || is_finished)
    }
}

impl Reason {
    /// Decodes the value of a reset frame. An unknown value counts as `Lost`.
    fn of(value: u32) -> Self {
        let known = [
            Reason::Denied,
            Reason::Refused,
            Reason::Busy,
            Reason::TimedOut,
            Reason::Unreachable,
            Reason::UnknownName,
            Reason::ThisMachine,
            Reason::Broadcast,
            Reason::ForeignName,
            Reason::Expired,
        ];
        known.into_iter().find(|reason| *reason as u32 == value).unwrap_or(Reason::Lost)
    }
}

/// Returns the open channel with this ID. Reset and waiting channels are skipped, because frames for a reset
/// channel may still arrive, and after a restart its ID is used again.
fn find<E>(channels: &mut [(Channel, E)], id: u32) -> Option<&mut Channel> {
    channels
        .iter_mut()
        .map(|(channel, _)| channel)
        .find(|channel| channel.id == id && channel.reset.is_none() && !channel.is_waiting())
}

/// Appends to a ring buffer. A ring cycles through its whole capacity, so spare capacity costs real memory.
/// It therefore grows by a quarter rather than doubling.
fn append(queue: &mut VecDeque<u8>, bytes: &[u8]) {
    if queue.capacity() - queue.len() < bytes.len() {
        queue.reserve_exact(bytes.len().max(queue.len() / 4));
    }
    queue.extend(bytes);
}

/// Shrinks a ring buffer whose window has become much smaller than its capacity.
fn shrink_to_window(queue: &mut VecDeque<u8>, window: usize) {
    if queue.capacity() / 2 > window.max(queue.len()) {
        queue.shrink_to(window);
    }
}

/// Decodes the first four bytes as a big-endian number.
fn number(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
}
