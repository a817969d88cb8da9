//! What is left to compare with a neighbour. Pure.

use std::time::Instant;

use super::window::Terms;
use crate::base::model::Timestamp;

/// What is left to compare with a neighbour.
#[derive(Clone, Copy)]
pub(crate) struct Sweep {
    pub(crate) from: Timestamp,
    /// See [`Window::needed`](super::window::Window::needed).
    pub(crate) needed: Timestamp,
    /// Those of the neighbour, once it has answered. `Some(None)`: it is of 0.2.
    pub(crate) terms: Option<Option<Terms>>,
    /// The neighbour was sent as much as it takes unasked, or the link is slow: it fetches the rest itself.
    pub(crate) has_pushed: bool,
    /// See [`Window::halvings`](super::window::Window::halvings).
    pub(crate) halvings: u8,
    /// It only passes on messages that gossip was still spreading, and is left out if the neighbour has them by then.
    pub(crate) is_optional: bool,
    /// An exchange that the neighbour begins after this replaces it. By default that is when it is due.
    pub(crate) asked: Option<Instant>,
    /// Messages wait for its end, so an exchange that the neighbour begins does not replace it.
    pub(super) is_awaited: bool,
    /// The latest window has brought something new, or was about to.
    pub(super) is_fetching: bool,
    /// Failed exchanges since the last one that succeeded.
    pub(super) failures: u32,
}

impl Sweep {
    /// Of all that was said since a time.
    pub(crate) const fn since(from: Timestamp) -> Self {
        Sweep {
            from,
            needed: Timestamp::END,
            terms: None,
            has_pushed: false,
            halvings: 0,
            is_optional: false,
            asked: None,
            is_awaited: false,
            is_fetching: false,
            failures: 0,
        }
    }

    /// One that messages wait for.
    pub(crate) fn awaited(from: Timestamp, needed: Timestamp) -> Self {
        Sweep { needed, is_awaited: true, ..Sweep::since(from) }
    }

    pub(crate) const ALL: Sweep = Sweep::since(Timestamp::from_bits(0));
}
