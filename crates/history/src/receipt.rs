//! Decides what a finished exchange proves about the messages that this node had written when it began.
//!
//! Three parts wait for that proof, and each asks [`Ended::receipt`]. They accept different receipts, because
//! they promise different things:
//!
//! | [`Receipt`] | `pub` at a node that only sends | The outbox | `--queue` |
//! |---|---|---|---|
//! | `Member` | no: it acknowledges by gossip | the messages that it lists | yes |
//! | `Keeper` | yes | yes | yes |
//! | `Page` | if it stays for a moment | yes | no: it keeps too little |
//! | `NoHistory` | like `Page`, unless it acknowledges | if a member was reachable | no |
//! | `Busy` | like `NoHistory` | no | no |
//!
//! The columns are implemented in `confirmations/handover.rs`, `sending/receipts.rs` and
//! `room_log/undelivered.rs` of `crates/rooms/src/service`.

use std::io::ErrorKind;

use warren_model::Timestamp;

use crate::{exchange::Ended, ledger::readings::Evidence};

/// The evidence from an exchange that the peer has this node's messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Receipt {
    /// A member that stays in the room was sent all that it wants.
    Member,
    /// A keeper was sent all that it lacked.
    Keeper,
    /// A member page was sent all that it lacked.
    Page,
    /// The peer does not compare histories. But it has read the request, which was sent after the messages.
    NoHistory,
    /// The peer has dropped the stream, after it has read the request.
    Busy,
}

impl Ended {
    /// Returns `None` if the exchange was incomplete, or the peer only visits the room.
    pub fn receipt(&self) -> Option<Receipt> {
        match self.result.as_ref().map_err(std::io::Error::kind) {
            Err(ErrorKind::Unsupported) => Some(Receipt::NoHistory),
            Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => Some(Receipt::Busy),
            Err(_) => None,
            Ok(()) if !self.has_sent_all_wanted() => None,
            // Visitors want no retained values.
            Ok(()) if self.wants_retained => Some(Receipt::Member),
            Ok(()) => match self.window.terms {
                Some(terms) => terms.is_keeper.then_some(Receipt::Keeper),
                None => Some(Receipt::Page),
            },
        }
    }

    /// Returns what the exchange shows about the readings that the peer has. Only numbers show that.
    pub fn evidence_of_readings(&self) -> Option<Evidence> {
        let outcome = self.by_numbers.as_ref()?;
        let is_complete = self.receipt() == Some(Receipt::Member)
            && !self.window.has_disk_failed
            && !self.window.has_refused;
        Some(Evidence {
            offered_until: is_complete.then_some(outcome.began),
            first_sent: outcome.first_own_reading,
        })
    }

    /// Whether the exchange has reached back to a message with this timestamp. Numbers reach all messages.
    pub fn covers(&self, time: Timestamp) -> bool {
        self.by_numbers.is_some() || self.compared_since.is_some_and(|since| time >= since)
    }

    fn has_sent_all_wanted(&self) -> bool {
        if let Some(outcome) = &self.by_numbers {
            return outcome.has_sent_all_wanted;
        }
        let only_fetches = self.sweep.is_some_and(|sweep| sweep.only_fetches);
        self.until == Timestamp::END && !self.has_reached_send_limit && !only_fetches
    }
}
