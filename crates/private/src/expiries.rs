//! Decides when a private room's invitations have expired at this node, so that no owner has to be online for
//! it. The holders of an ephemeral invitation are members only until it expires. This module does no I/O and
//! takes the time as an argument.
//!
//! The system clock may be unset or wrong, and may step in either direction. An invitation therefore ends for
//! good only when elapsed time or a confirmed clock shows that it is over. A clock that starts or jumps
//! beyond the end merely suspends the invitation, until that clock is corrected. An owner closes only an
//! invitation that has ended for good.

use std::time::Duration;

use warren_model::{
    Timestamp,
    dating::{Steady, millis},
    invitation::terms::Lifetime,
};

use crate::notice::{InvitationEntry, State};

/// How much earlier than by elapsed time a running clock may reach the end of an invitation, in milliseconds.
/// The two are not read at the same instant, and NTP adjusts the clock.
const CLOCK_DRIFT_MS: i64 = 2000;

/// The status of each open invitation of one room, unless it never expires.
#[derive(Default)]
pub struct Expiries(Vec<TrackedInvitation>);

/// One reading of this node's clocks.
#[derive(Clone, Copy)]
pub struct ClockReading {
    /// The time of day, as far as this node knows it.
    pub time: Timestamp,
    /// The later of `time` and this node's latest timestamp. It does not fall back when the system clock
    /// loses its time.
    pub latest: Timestamp,
    /// Whether NTP or a neighbour agrees with the system clock.
    pub is_confirmed: bool,
    /// Elapsed time, which nobody can set.
    pub steady: Steady,
}

/// The result of [`Expiries::review`].
#[derive(Default)]
pub struct Review {
    /// The status of an invitation has changed, and has to be stored and applied.
    pub has_changed: bool,
    /// A suspended invitation is valid again.
    pub(crate) has_resumed: bool,
    /// An invitation has just ended for good.
    pub has_ended: bool,
    /// The time until the next invitation expires.
    pub(crate) next_expiry_in: Option<Duration>,
}

/// An expired invitation in the file of private rooms.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StoredExpiry {
    #[prost(fixed32, tag = "1")]
    invitation: u32,
    #[prost(fixed32, tag = "2")]
    expires: u32,
    /// The invitation has ended, and is not merely suspended.
    #[prost(bool, tag = "3")]
    is_final: bool,
}

/// The state of one invitation.
struct TrackedInvitation {
    /// The number that identifies the invitation.
    invitation: u32,
    /// The invitation's end, in seconds since 1970.
    expires: u32,
    status: Status,
    /// True for a stored entry until the first review.
    is_ephemeral: bool,
    /// When the invitation's whole lifetime will have passed since this process first saw it. This deadline
    /// and the next two are in elapsed time, so that no step of the system clock moves them.
    lifetime_end: Option<Steady>,
    /// When the invitation expires, according to the first confirmed reading of the clock. Later readings do
    /// not count, since neighbours also confirm a jump that they share.
    confirmed_end: Option<Steady>,
    /// When the invitation expires, according to the latest reading of the clock, confirmed or not. `None`
    /// unless the invitation was valid at that reading.
    expected_end: Option<Steady>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Valid,
    /// An unconfirmed clock is past the end. The invitation becomes valid again if the clock is corrected.
    Suspended,
    /// The invitation has expired for good.
    Ended,
}

impl Expiries {
    pub fn decode(stored: &[StoredExpiry]) -> Self {
        let restore = |stored: &StoredExpiry| {
            let status = if stored.is_final { Status::Ended } else { Status::Suspended };
            TrackedInvitation::new(stored.invitation, stored.expires, status)
        };
        Expiries(stored.iter().map(restore).collect())
    }

    pub fn encode(&self) -> Vec<StoredExpiry> {
        let store = |tracked: &TrackedInvitation| StoredExpiry {
            invitation: tracked.invitation,
            expires: tracked.expires,
            is_final: tracked.status == Status::Ended,
        };
        self.0.iter().filter(|tracked| tracked.status != Status::Valid).map(store).collect()
    }

    /// Whether the ephemeral invitation with this number has expired. Returns `None` for any other
    /// invitation, and before the first review.
    pub fn has_expired(&self, invitation: u32) -> Option<bool> {
        let tracked = self.0.iter().find(|tracked| tracked.invitation == invitation)?;
        tracked.is_ephemeral.then_some(tracked.status != Status::Valid)
    }

    /// Whether the invitation with this number is suspended or has ended, whether it is ephemeral or not.
    pub(crate) fn is_invalid(&self, invitation: u32) -> bool {
        self.0.iter().any(|tracked| tracked.invitation == invitation && tracked.status != Status::Valid)
    }

    /// Whether an invitation has ended for good, so that an owner may close it. `now`, in seconds since 1970,
    /// decides only before the invitation's first review.
    pub fn has_ended(&self, invitation: &InvitationEntry, now: u32) -> bool {
        let is_same = |tracked: &&TrackedInvitation| {
            tracked.invitation == invitation.number() && tracked.expires == invitation.expires
        };
        match self.0.iter().find(is_same) {
            Some(tracked) => tracked.status == Status::Ended,
            None => invitation.has_expired(now),
        }
    }

    pub(crate) fn has_any_expired(&self) -> bool {
        self.0.iter().any(|tracked| tracked.status != Status::Valid)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Updates the status of each invitation that is open in `state`, and forgets all others.
    pub fn review(&mut self, state: &State, clock: ClockReading) -> Review {
        let mut review = Review::default();
        let had_any_expired = self.has_any_expired();
        self.0.retain(|tracked| state.open_invitations().any(|open| open.number() == tracked.invitation));
        review.has_changed = had_any_expired != self.has_any_expired();
        for invitation in state.open_invitations().filter(|invitation| invitation.expires != 0) {
            let known_index = self.0.iter().position(|tracked| tracked.invitation == invitation.number());
            let index = known_index.unwrap_or(self.0.len());
            if known_index.is_none() {
                self.0.push(TrackedInvitation::new(invitation.number(), invitation.expires, Status::Valid));
            }
            let tracked = &mut self.0[index];
            let before = tracked.status;
            tracked.update(invitation, clock);
            review.has_changed |= tracked.status != before;
            review.has_resumed |= tracked.status == Status::Valid && before != Status::Valid;
            review.has_ended |= tracked.status == Status::Ended && before != Status::Ended;
            review.next_expiry_in =
                review.next_expiry_in.into_iter().chain(tracked.time_left(clock.steady)).min();
        }
        review
    }
}

impl TrackedInvitation {
    fn new(invitation: u32, expires: u32, status: Status) -> Self {
        TrackedInvitation {
            invitation,
            expires,
            status,
            is_ephemeral: true,
            lifetime_end: None,
            confirmed_end: None,
            expected_end: None,
        }
    }

    /// Updates the status from a reading of the clocks.
    fn update(&mut self, invitation: &InvitationEntry, clock: ClockReading) {
        if invitation.expires > self.expires {
            // An owner has signed a later end.
            *self = TrackedInvitation::new(self.invitation, invitation.expires, Status::Valid);
        } else if invitation.expires < self.expires {
            self.confirmed_end = None;
        }
        self.expires = invitation.expires;
        self.is_ephemeral = invitation.is_ephemeral;
        if self.status == Status::Ended {
            return;
        }
        let lifetime = Lifetime::new(invitation.lifetime.into()).unwrap_or_default().seconds();
        let lifetime = Duration::from_secs(lifetime.into());
        let end = Timestamp::from_ms(u64::from(self.expires) * 1000);
        // This is `end` in elapsed time: now, plus the time that is left according to the clock.
        let end_by_clock = clock.steady + end.ms().cast_signed() - clock.time.ms().cast_signed();
        self.lifetime_end.get_or_insert(clock.steady + millis(lifetime));
        if clock.is_confirmed {
            self.confirmed_end.get_or_insert(end_by_clock);
        }
        let has_passed = |deadline: Option<Steady>| deadline.is_some_and(|deadline| deadline <= clock.steady);
        // The clock has reached the end by running, and not by a jump, if the time that was left at the
        // previous reading has also elapsed.
        let has_run_out = clock.time >= end && has_passed(self.expected_end.map(|end| end - CLOCK_DRIFT_MS));
        let has_ended = has_run_out || has_passed(self.lifetime_end) || has_passed(self.confirmed_end);
        let made_at = end.back(lifetime);
        let is_clock_within_lifetime = (made_at..end).contains(&clock.latest);
        self.status = if has_ended {
            Status::Ended
        } else if clock.is_confirmed && clock.time >= end {
            Status::Suspended
        } else if clock.is_confirmed || is_clock_within_lifetime {
            Status::Valid
        } else if clock.latest >= end {
            Status::Suspended
        } else {
            // The clock shows a time before the invitation was made, so it is wrong and decides nothing.
            self.status
        };
        self.expected_end = (self.status == Status::Valid).then_some(end_by_clock);
    }

    /// Returns the time until the earliest deadline, or `None` if there is none or the invitation has ended.
    fn time_left(&self, now: Steady) -> Option<Duration> {
        if self.status == Status::Ended {
            return None;
        }
        let end = [self.lifetime_end, self.confirmed_end, self.expected_end].into_iter().flatten().min()?;
        Some(Duration::from_millis((end - now).max(1).cast_unsigned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MADE: u64 = 1_800_000_000;
    const LIFETIME: u64 = 3600;
    const END: u64 = MADE + LIFETIME;
    const YEAR: u64 = 365 * 24 * 3600;

    /// Seconds since the node's start, seconds on its system clock, whether that clock is confirmed, and whether the invitation
    /// has to count as expired then.
    type Step = (i64, u64, bool, bool);

    fn state(expires: u64) -> State {
        let invitation = InvitationEntry {
            signing_key: vec![0; 32],
            expires: expires as u32,
            lifetime: LIFETIME as u32,
            is_ephemeral: true,
            ..InvitationEntry::default()
        };
        State { invitations: vec![invitation], ..State::default() }
    }

    fn reading(uptime: i64, seconds: u64, is_confirmed: bool) -> ClockReading {
        let time = Timestamp::from_ms(seconds * 1000);
        ClockReading { time, latest: time, is_confirmed, steady: uptime * 1000 }
    }

    /// Plays the runs of a node, which keeps only its file from one run to the next.
    #[track_caller]
    fn play(runs: &[&[Step]]) -> Expiries {
        let mut expiries = Expiries::default();
        for steps in runs {
            expiries = Expiries::decode(&expiries.encode());
            for &(uptime, seconds, is_confirmed, has_expired) in *steps {
                expiries.review(&state(END), reading(uptime, seconds, is_confirmed));
                assert_eq!(expiries.has_expired(0), Some(has_expired), "after {uptime} s, at {seconds}");
            }
        }
        expiries
    }

    #[test]
    fn no_clock_and_no_restart_revives_an_invitation_that_has_run_out() {
        for is_confirmed in [false, true] {
            play(&[
                &[
                    (0, END - 9, is_confirmed, false),
                    (9, END, is_confirmed, true),
                    (10, END - 60, true, true),
                ],
                &[(0, 0, false, true), (1, END - 60, true, true)],
            ]);
        }
    }

    #[test]
    fn a_clock_that_steps_back_before_the_end_does_not_postpone_it() {
        play(&[&[(0, END - 9, true, false), (1, MADE, false, false), (9, MADE + 8, false, true)]]);
    }

    #[test]
    fn a_clock_that_is_unset_or_slow_admits_for_one_lifetime() {
        for start in [0, MADE - YEAR] {
            play(&[&[
                (0, start, false, false),
                (3599, start + 3599, false, false),
                (3600, start + 3600, false, true),
            ]]);
        }
    }

    #[test]
    fn a_clock_that_jumps_ahead_suspends_the_invitation_until_it_is_corrected() {
        play(&[
            &[(0, MADE, true, false), (1, MADE + YEAR, false, true), (2, MADE + 2, false, false)],
            &[(0, MADE + YEAR, false, true)],
            &[(0, 0, false, true), (1, MADE + 60, false, false)],
        ]);
    }

    #[test]
    fn a_jump_that_neighbours_share_only_suspends_the_invitation() {
        play(&[&[(0, MADE, true, false), (1, MADE + YEAR, true, true), (2, MADE + 2, true, false)]]);
    }

    #[test]
    fn a_later_end_that_an_owner_has_signed_counts() {
        let mut expiries = play(&[&[(0, END, true, true)]]);
        let review = expiries.review(&state(END + 60), reading(1, END + 1, true));
        assert!(review.has_resumed && !expiries.has_any_expired());
        assert_eq!(review.next_expiry_in, Some(Duration::from_secs(59)));
    }
}
