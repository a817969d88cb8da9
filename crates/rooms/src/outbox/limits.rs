//! Limits of the outbox. A question asks a neighbour for receipts.

use std::time::Duration;

use warren_base::rate_limit::Rate;
use warren_history::limits::HISTORY_PACE_PER_OWNER;

/// Maximum number of waiting messages in all rooms: more than a person types while the others are on holiday.
pub(crate) const MESSAGES: usize = 1000;

/// The pause after an attempt to send a message was refused, so that the node does not spin.
pub(crate) const RETRY: Duration = Duration::from_secs(2);

/// Delay from sending a message to asking for its receipt. Gossip usually arrives first, so one question is
/// enough.
pub(crate) const FIRST_QUESTION_DELAY: Duration = Duration::from_millis(300);

/// Rate limit for questions. Each is an exchange of histories. Questions use half the rate of exchanges that
/// a neighbour allows, which leaves the rest for fetching missed messages.
pub(crate) const QUESTIONS: Rate = Rate { burst: 16, interval: HISTORY_PACE_PER_OWNER.saturating_mul(2) };

/// Number of exchanges without a receipt after which a neighbour evidently does not accept a message's
/// envelope. Normally one exchange delivers the envelope, and the next brings the receipt.
pub(crate) const EXCHANGES_WITHOUT_RECEIPT: u32 = 3;
