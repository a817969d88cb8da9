//! How many channels a tunnel has, and which of them wait. Pure.
//!
//! Each end begins with the frame `places`. One that does not is of 0.2, and has 128. A service may take a place while it has
//! fewer than 16 times as many as are left, so some always remain for other services. A channel without a place waits at the
//! initiator, and so does one to a port that the other end has refused as busy.
//!
//! The first channels of a service are as in 0.2. Further ones are *extra*. If both ends know of that, their windows begin
//! small, and stay so while memory is scarce: a thousand of them fit a router.

use std::time::Instant;

use super::{Channel, Log, OPEN, OPEN_EXTRA, PLACES, Session};
use crate::engine::{
    api::Reason,
    limits::{SERVICE_CHANNELS, TUNNEL_PLACES},
    tunnels::limits,
};

/// A service takes no more than so many times the places that are left.
const SHARE: usize = 16;

#[derive(Default)]
pub(super) struct Places {
    /// What this end has announced.
    ours: Option<usize>,
    /// What the other end has.
    pub(super) theirs: Option<usize>,
    /// A frame of the other end has arrived, so `theirs` is known.
    pub(super) is_known: bool,
    /// When to ask again for channels that were refused.
    retry: Option<Instant>,
}

/// Where a channel stands.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::engine::tunnels) enum Standing {
    Waiting,
    /// It waits, and not only for a place.
    Refused,
    #[default]
    Ordinary,
    Extra,
}

impl<E> Session<E> {
    /// Before any other frame.
    pub(in crate::engine::tunnels) fn announce(&mut self, places: usize) {
        self.places = Places { ours: Some(places), ..Places::default() };
        self.log.push(PLACES, 0, places as u32);
    }

    /// The other end has restarted, and may be of another version.
    pub(super) fn announce_again(&mut self) {
        if let Some(places) = std::mem::take(&mut self.places).ours {
            self.announce(places);
        }
    }

    /// The numbers by which datagrams outside the stream name this end and the other one, if that takes them.
    pub(in crate::engine::tunnels) fn tags(&self) -> (u32, Option<u32>) {
        (super::number(&self.id[4..]), self.places.theirs.and(self.other).map(|id| super::number(&id[4..])))
    }

    /// Whether the other end may not open another channel.
    pub(super) fn is_full(&self) -> bool {
        self.channels.len() >= self.places.ours.unwrap_or(limits::TUNNEL_CHANNELS)
    }

    /// Opens the channels for which there are places. Returns whether some go on waiting for one, and when to call this again.
    pub(in crate::engine::tunnels) fn admit(&mut self, now: Instant) -> (bool, Option<Instant>) {
        let Session { channels, places, log, .. } = self;
        let mut retries = if places.retry.take_if(|at| *at <= now).is_some() { SERVICE_CHANNELS } else { 0 };
        let taken = channels.iter().filter(|(channel, _)| !channel.is_waiting()).count();
        let most = places.theirs.unwrap_or(limits::TUNNEL_CHANNELS).min(TUNNEL_PLACES);
        let mut left = most.saturating_sub(taken);
        let mut blocked = Vec::new();
        for at in 0..channels.len() {
            let channel = &channels[at].0;
            let is_same = |other: &Channel| other.service == channel.service;
            match channel.standing {
                Standing::Refused if retries == 0 => {
                    _ = places.retry.get_or_insert(now + limits::TUNNEL_REOPEN)
                }
                _ if !channel.is_waiting() || channel.reset.is_some() => {}
                _ if blocked.iter().any(|other: &usize| is_same(&channels[*other].0)) => {}
                standing => {
                    let has =
                        channels.iter().filter(|(other, _)| !other.is_waiting() && is_same(other)).count();
                    let is_extra = has >= SERVICE_CHANNELS;
                    if has >= SHARE * left || is_extra && !places.is_known {
                        blocked.push(at);
                        continue;
                    }
                    left = left - 1;
                    retries = retries - usize::from(standing == Standing::Refused);
                    let channel = &mut channels[at].0;
                    let is_narrow = is_extra && places.theirs.is_some();
                    channel.place(is_extra, is_narrow);
                    log.push_bytes(
                        if is_narrow { OPEN_EXTRA } else { OPEN },
                        channel.id,
                        channel.service.as_bytes(),
                    );
                }
            }
        }
        (!blocked.is_empty() || places.retry.is_some(), places.retry)
    }
}

impl Channel {
    /// Gives it its first window in both directions.
    pub(super) fn place(&mut self, is_extra: bool, is_narrow: bool) {
        self.standing = if is_extra { Standing::Extra } else { Standing::Ordinary };
        self.least = if is_narrow { limits::EXTRA_WINDOW } else { limits::TUNNEL_WINDOW };
        self.credit = self.least;
        self.granted = self.least;
        self.window = self.least;
    }

    /// The other end does not know it, or no longer.
    pub(super) fn wait(&mut self, standing: Standing) {
        self.standing = standing;
        self.least = 0;
        self.credit = 0;
        self.granted = 0;
    }

    pub(in crate::engine::tunnels) fn is_waiting(&self) -> bool {
        matches!(self.standing, Standing::Waiting | Standing::Refused)
    }

    /// The other end has reset it. Callers of a named service learn that its queue is full.
    pub(super) fn on_reset(&mut self, reason: Reason, is_initiator: bool) {
        let is_port = self.service.starts_with(|first: char| first.is_ascii_digit() || first == '[');
        match reason {
            Reason::Busy if is_initiator && is_port && !self.is_accepted => self.wait(Standing::Refused),
            _ => self.reset = Some(reason),
        }
    }

    /// Its greatest window now.
    pub(super) fn share(&self, log: &Log) -> usize {
        if log.share < limits::EXTRA_SHARE && self.least < limits::TUNNEL_WINDOW {
            self.least
        } else {
            log.share
        }
    }
}
