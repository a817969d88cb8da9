//! Limits of the outbox.

use std::time::Duration;

use crate::{base::rate_limit::Rate, engine::rooms::history::limits::HISTORY_PACE_PER_OWNER};

/// Lines that wait in all rooms: more than a person types during a holiday of the others.
pub(crate) const LINES: usize = 1000;

/// Bytes of their texts. An edit writes the whole file.
pub(crate) const BYTES: usize = 512 * 1024;

/// The file has a text twice once it is signed. A deletion, which has the most signatures, takes less than 16 kB.
/// Half of the file may be outdated.
pub(super) const FILE_BYTES: u64 = 2 * (2 * BYTES + 16 * 1024 * LINES) as u64;

/// The pause after the publisher has refused a line, so that the node does not spin.
pub(crate) const RETRY: Duration = Duration::from_secs(2);

/// From sending a line to asking for its receipt. Gossip usually arrives first, and then one question is enough.
pub(crate) const FIRST_QUESTION: Duration = Duration::from_millis(300);

/// The interval doubles with each question that brings no receipt, up to five minutes.
pub(crate) const DOUBLINGS: u32 = 10;

/// Questions without a receipt after which the user is told, which is about 9 s after the line.
pub(crate) const QUIET_QUESTIONS: u32 = 5;

/// A question is an exchange of histories. Half of what a neighbour allows is left for fetching missed messages.
pub(crate) const QUESTIONS: Rate = Rate { burst: 16, interval: HISTORY_PACE_PER_OWNER.saturating_mul(2) };

/// Exchanges after which a neighbour evidently does not take an envelope. One brings it, and the next has the receipt.
pub(crate) const MISSES: u32 = 3;

/// How long new lines wait for the receipts of older ones when a member returns. It covers [`MISSES`] exchanges.
pub(crate) const ORDER_PATIENCE: Duration = Duration::from_secs(20);
