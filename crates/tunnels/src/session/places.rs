//! Limits the number of channels in a tunnel, and decides which of them wait. This module does no I/O and
//! takes the time as an argument.
//!
//! Each open channel occupies one place. Each end announces its number of places in its first frame. A
//! service may take a place while its open channels number less than 16 times the free places, so some places
//! always remain for other services. Of 1,280 places, for example, one service gets 1,205. A channel without
//! a place waits at the initiator, and so does a channel to a port that the other end has refused as busy.
//!
//! A service's channels beyond the first 32 are *extra*. Their windows start small, and stay small while
//! memory is scarce, so that a thousand of them fit on a router.

use std::time::Instant;

use super::{Channel, OPEN, OPEN_EXTRA, PLACES, SendLog, Session};
use crate::{
    channel::Reason,
    lan_service::LanService,
    limits::{self, CHANNEL_NAME_BYTES, SERVICE_CHANNELS, SERVICE_NAME_BYTES, TUNNEL_PLACES},
};

/// The initial and minimum window of an extra channel, in bytes. It is part of the protocol. A thousand such
/// channels take 2 MB.
pub(super) const EXTRA_WINDOW: usize = 2048;

/// The windows of extra channels grow only while the free memory allows other channels a window of this many
/// bytes.
const EXTRA_GROWTH_MIN_WINDOW: usize = 512 * 1024;

/// A service gets a further place only while `its open channels < FREE_PLACES_FACTOR * free places`.
const FREE_PLACES_FACTOR: usize = 16;

/// A channel to another device than the peer gets a place only while
/// `all such channels < DEVICE_PLACES_FACTOR * free places`. A subnet has any number of services, which together must
/// not lock out the peer's own ports.
const DEVICE_PLACES_FACTOR: usize = 4 * FREE_PLACES_FACTOR;

/// No channel is opened while this many bytes wait for the stream. Otherwise clients that come and go would
/// fill the log while the peer is away. Data alone never makes the queue this long.
const STALLED_QUEUE_BYTES: usize = limits::TUNNEL_WINDOW_MOST / 4;

/// What one end knows about the places of both ends.
pub(super) struct PlaceCounts {
    /// The number of places that this end has announced.
    ours: usize,
    /// The number of places that the other end has announced.
    pub(super) theirs: Option<usize>,
    /// The length of names that the other end has announced with its places.
    pub(super) their_name_bytes: usize,
    /// When to retry the channels that were refused.
    retry_at: Option<Instant>,
}

impl PlaceCounts {
    pub(super) fn new(ours: usize) -> Self {
        PlaceCounts { ours, theirs: None, their_name_bytes: 0, retry_at: None }
    }
}

/// Whether a channel has a place, and of which kind.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The channel waits for a place.
    Waiting,
    /// The other end has refused the channel as busy. It waits for the next retry, and for a place.
    Refused,
    /// The channel is among the first of its service.
    #[default]
    Ordinary,
    /// The channel is beyond the first [`SERVICE_CHANNELS`] of its service.
    Extra,
}

impl<E> Session<E> {
    /// Announces this end's number of places to a new session of the other end, which has yet to announce its
    /// own. This must precede any other frame.
    pub(super) fn announce(&mut self) {
        self.places = PlaceCounts::new(self.places.ours);
        self.log.push(PLACES, CHANNEL_NAME_BYTES as u32, self.places.ours as u32);
    }

    /// Returns the tags of this end and of the other end. A tag is four bytes of an end's session ID, by
    /// which datagrams that travel outside the tunnel's stream address that end. The second is `None` until
    /// the hello of the other end has arrived.
    pub(crate) fn tags(&self) -> (u32, Option<u32>) {
        let own_tag = super::number(&self.id[4..]);
        (own_tag, self.peer_session.map(|id| super::number(&id[4..])))
    }

    /// Whether the other end may not open another channel.
    pub(super) fn is_full(&self) -> bool {
        self.channels.len() >= self.places.ours
    }

    /// Opens the waiting channels for which there are places. Returns whether any are still waiting, and when
    /// to call this again.
    pub(crate) fn admit(&mut self, now: Instant) -> (bool, Option<Instant>) {
        let Session { channels, places, log, .. } = self;
        // The number of refused channels that this call may open again: none until the retry is due.
        let mut retries_left =
            if places.retry_at.take_if(|at| *at <= now).is_some() { SERVICE_CHANNELS } else { 0 };
        let used_places = channels.iter().filter(|(channel, _)| !channel.is_waiting()).count();
        let max_channels = places.theirs.unwrap_or(limits::TUNNEL_CHANNELS).min(TUNNEL_PLACES);
        let mut free_places = max_channels.saturating_sub(used_places);
        let mut device_channels =
            channels.iter().filter(|(channel, _)| !channel.is_waiting() && channel.is_for_device()).count();
        // The index of one channel of each service that gets no more places in this call.
        let mut blocked = Vec::new();
        for at in 0..channels.len() {
            if log.len() - log.written > STALLED_QUEUE_BYTES {
                break;
            }
            let (channel, _) = &channels[at];
            let admission = channel.admission;
            if admission == Admission::Refused && retries_left == 0 {
                places.retry_at.get_or_insert(now + limits::TUNNEL_REOPEN);
                continue;
            }
            if !channel.is_waiting() || channel.reset.is_some() {
                continue;
            }
            // The other end would end the tunnel for a name that is longer than it has announced.
            if channel.service.len() > places.their_name_bytes.max(SERVICE_NAME_BYTES) {
                if places.theirs.is_some() {
                    channels[at].0.reset = Some(Reason::Unsupported);
                }
                continue;
            }
            let has_same_service = |other: &Channel| other.service == channel.service;
            if blocked.iter().any(|other: &usize| has_same_service(&channels[*other].0)) {
                continue;
            }
            let open_count =
                channels.iter().filter(|(other, _)| !other.is_waiting() && has_same_service(other)).count();
            let is_extra = open_count >= SERVICE_CHANNELS;
            let has_used_its_share = open_count >= FREE_PLACES_FACTOR * free_places
                || channel.is_for_device() && device_channels >= DEVICE_PLACES_FACTOR * free_places;
            if has_used_its_share {
                blocked.push(at);
                continue;
            }
            free_places -= 1;
            device_channels += usize::from(channel.is_for_device());
            if admission == Admission::Refused {
                retries_left -= 1;
            }
            let (channel, _) = &mut channels[at];
            channel.take_place(is_extra);
            let kind = if is_extra { OPEN_EXTRA } else { OPEN };
            log.push_bytes(kind, channel.id, channel.service.as_bytes());
        }
        let has_waiting_channels = !blocked.is_empty() || places.retry_at.is_some();
        (has_waiting_channels, places.retry_at)
    }
}

impl Channel {
    /// Gives the channel a place, and its initial window in both directions.
    pub(super) fn take_place(&mut self, is_extra: bool) {
        self.admission = if is_extra { Admission::Extra } else { Admission::Ordinary };
        self.min_window = if is_extra { EXTRA_WINDOW } else { limits::TUNNEL_WINDOW };
        self.credit = self.min_window;
        self.granted = self.min_window;
        self.window = self.min_window;
    }

    /// Makes the channel wait again, because the other end does not know it.
    pub(super) fn wait(&mut self, admission: Admission) {
        self.admission = admission;
        self.min_window = 0;
        self.credit = 0;
        self.granted = 0;
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.admission, Admission::Waiting | Admission::Refused)
    }

    /// Whether the service is a port. Its name then begins with an IP address, or has the name of a host.
    pub(crate) fn is_for_port(&self) -> bool {
        self.service.starts_with(|first: char| first.is_ascii_digit() || first == '[')
            || LanService::host_and_port(&self.service).is_some()
    }

    /// Whether the service is a port that is not on the peer's loopback.
    fn is_for_device(&self) -> bool {
        self.is_for_port() && !self.service.starts_with("127.") && !self.service.starts_with("[::1]")
    }

    /// Handles a reset from the other end. A channel to a port that is refused as busy waits and retries. A
    /// channel to any other service fails, so that its caller learns that the service's queue is full.
    pub(super) fn on_reset(&mut self, reason: Reason, is_initiator: bool) {
        match reason {
            Reason::Busy if is_initiator && self.is_for_port() && !self.is_accepted => {
                self.wait(Admission::Refused)
            }
            _ => self.reset = Some(reason),
        }
    }

    /// Returns the channel's current maximum window. That is `log.max_window`, except that a channel which
    /// began with the small window keeps it while memory is scarce.
    pub(super) fn max_window(&self, log: &SendLog) -> usize {
        if log.max_window < EXTRA_GROWTH_MIN_WINDOW && self.min_window < limits::TUNNEL_WINDOW {
            self.min_window
        } else {
            log.max_window
        }
    }
}
