//! Remembers this node's own status in one private room, so that `Membership` can tell when a new notice
//! changes that status. A hold is a state in which writing is unsafe, such as a dispute between owners.

use std::time::Instant;

use warren_gossip::internal::limits::PUBLISH_PATIENCE;

/// The hold and the invitation that this node had at the room's latest event.
#[derive(Default)]
pub(crate) struct OwnStatus {
    /// When the current hold began.
    held_since: Option<Instant>,
    /// The number of the invitation that this node's messages have so far shown as proof of membership.
    /// `None` if they need no such proof, because an owner has listed the node.
    invitation: Option<u32>,
}

impl OwnStatus {
    /// Records whether the room is on hold. Returns whether a hold has just begun.
    pub(crate) fn set_held(&mut self, is_held: bool, now: Instant) -> bool {
        let has_begun = is_held && self.held_since.is_none();
        self.held_since = is_held.then_some(self.held_since.unwrap_or(now));
        has_begun
    }

    /// Whether the room is on a hold that is so recent that a message still waits for the hold to end.
    pub(crate) fn has_recent_hold(&self, now: Instant) -> bool {
        self.held_since.is_some_and(|since| now < since + PUBLISH_PATIENCE)
    }

    /// Records the invitation that this node's messages show as proof. Returns whether it replaces another
    /// one.
    pub(crate) fn set_invitation(&mut self, invitation: Option<u32>) -> bool {
        let before = std::mem::replace(&mut self.invitation, invitation);
        before.zip(invitation).is_some_and(|(before, after)| before != after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_hold_is_reported_once_and_stops_being_recent() {
        let mut status = OwnStatus::default();
        let start = Instant::now();
        let later = start + PUBLISH_PATIENCE;
        assert!(status.set_held(true, start) && status.has_recent_hold(start));
        assert!(!status.set_held(true, later) && !status.has_recent_hold(later));
    }

    #[test]
    fn a_second_hold_begins_anew() {
        let mut status = OwnStatus::default();
        let start = Instant::now();
        let later = start + PUBLISH_PATIENCE;
        status.set_held(true, start);
        assert!(!status.set_held(false, start) && !status.has_recent_hold(start));
        assert!(status.set_held(true, later) && status.has_recent_hold(later));
    }

    #[test]
    fn only_a_move_from_one_invitation_to_another_is_a_change() {
        let mut status = OwnStatus::default();
        let changes = [Some(1), Some(1), Some(2), None, Some(3)].map(|number| status.set_invitation(number));
        assert_eq!(changes, [false, false, true, false, false]);
    }
}
