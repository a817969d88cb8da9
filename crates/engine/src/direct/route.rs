//! The route of the direct messages from one peer to another over one next hop, with its retry timers. It
//! does no I/O and takes the time as an argument.
//!
//! A route carries one direct message at a time, so direct messages arrive in order. A mailbox has a separate
//! route for each sender, so a sender that has used up its share of the recipient's inbox does not hold up
//! the others.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::backoff::Backoff;
use warren_model::event::MailState;

use super::{limits, store::StoredMessage};

/// The pauses between failed offers.
const RETRY: Backoff = Backoff::with_doublings(limits::MAIL_RETRY, MAIL_RETRY_DOUBLINGS);

/// How often [`limits::MAIL_RETRY`] doubles: up to 256 s.
const MAIL_RETRY_DOUBLINGS: u32 = 10;

/// Number of consecutive failed attempts after which the user is notified. They take 1.75 s, longer than
/// [`limits::MAIL_INTERVAL`].
const MAIL_QUIET_FAILURES: u32 = 4;

/// How long the node keeps dialling a recipient after a direct message to it was written, this node has
/// started, or the recipient has announced itself. After that, the node waits until it sees the recipient.
const MAIL_SEARCH: Duration = Duration::from_secs(60 * 60);

pub(super) struct MailRoute {
    pub(super) from: PeerId,
    pub(super) to: PeerId,
    /// The peer to which the direct messages are offered: the recipient, or its mailbox.
    pub(super) hop: PeerId,
    /// When the pause after a failure ends.
    pub(super) retry_at: Option<Instant>,
    /// Until when the hop is dialled.
    pub(super) dial_until: Option<Instant>,
    /// The number of failed attempts since the last success.
    pub(super) failures: u32,
    /// How often the pause has doubled since the last success or [`Self::wake`].
    doublings: u32,
}

impl MailRoute {
    pub(super) fn new(message: &StoredMessage, hop: PeerId, now: Instant) -> Self {
        let dial_until = Some(now + MAIL_SEARCH);
        MailRoute {
            from: message.from,
            to: message.to,
            hop,
            retry_at: None,
            dial_until,
            failures: 0,
            doublings: 0,
        }
    }

    /// Whether a direct message still has to be sent over this route. A direct message that a mailbox holds
    /// is still offered to its recipient, but not to the mailbox again.
    pub(super) fn carries(&self, message: &StoredMessage) -> bool {
        let needs_sending =
            if self.hop == self.to { message.is_pending() } else { message.state == MailState::Sent };
        needs_sending && message.from == self.from && message.to == self.to
    }

    /// Resets the back-off and resumes dialling, because the hop was seen or the user wrote again.
    pub(super) fn wake(&mut self, now: Instant) {
        self.retry_at = None;
        self.dial_until = Some(now + MAIL_SEARCH);
        self.doublings = 0;
    }

    pub(super) fn on_success(&mut self) {
        self.failures = 0;
        self.doublings = 0;
    }

    /// Records a failed attempt. Returns whether to notify the user, which happens once until the next
    /// success.
    pub(super) fn on_failure(&mut self, now: Instant) -> bool {
        self.retry_at = Some(now + RETRY.nth(self.doublings));
        self.doublings = self.doublings.saturating_add(1);
        self.failures = self.failures.saturating_add(1);
        self.failures == MAIL_QUIET_FAILURES
    }

    /// Clears the timers that have expired, and returns when to call this again.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Instant> {
        self.retry_at.take_if(|end| *end <= now);
        self.dial_until.take_if(|end| *end <= now);
        self.retry_at.or(self.dial_until)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_route_backs_off_reports_once_and_ends_idle() {
        let (now, bob) = (Instant::now(), PeerId::random());
        let mut route =
            MailRoute::new(&StoredMessage::new(PeerId::random(), bob, MailState::Sent, vec![1]), bob, now);
        assert_eq!((0..40).filter(|_| route.on_failure(now)).count(), 1);
        assert_eq!(route.poll(now), Some(now + Duration::from_secs(256)));
        route.wake(now);
        route.on_failure(now);
        assert_eq!(route.poll(now), Some(now + limits::MAIL_RETRY));
        assert_eq!(route.poll(now + MAIL_SEARCH), None);
    }
}
