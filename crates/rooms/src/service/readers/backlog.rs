//! The backlog collects earlier messages of a room, which `Readers` then shows in one piece in frontends for
//! people, such as the terminal. It does no I/O.

use warren_history::limits::RETAINED_SUBJECTS;
use warren_model::{Message, Timestamp, features, limits::CLOCK_FOLLOWED};

use crate::{limits::CONTROL_EVENT_BYTES, service::presentation::fill_quotes_from_page};

/// Maximum bytes of earlier messages that a terminal or a page gets at once, in addition to retained values.
const EARLIER_BYTES: usize = CONTROL_EVENT_BYTES / 4;

/// Messages from before the node joined, or from long ago, sorted by time. Only the latest are kept, since a
/// person reads them.
#[derive(Default)]
pub(super) struct Backlog {
    messages: Vec<Message>,
    /// Bytes of the messages that were added since the last [`Self::trim`].
    bytes_since_trim: usize,
}

impl Backlog {
    /// Replaces a message with its later `version`, and removes the quotes of that message, which have its
    /// earlier text. A correction is replaced too, if `version` has the same time and corrects the same
    /// message.
    pub(super) fn replace(&mut self, version: &Message) {
        for message in &mut self.messages {
            let corrects = |message: &Message| message.links.as_ref()?.corrects;
            let is_same_correction = message.time_ms == version.time_ms
                && corrects(version).is_some()
                && corrects(message) == corrects(version);
            let is_same = message.id == version.id || is_same_correction;
            if is_same && message.author == version.author && message.revision() < version.revision() {
                *message = version.clone();
            } else if let Some(links) = &mut message.links {
                links.quote.take_if(|quote| quote.id == version.id);
            }
        }
    }

    /// Adds each message of a message.
    pub(super) fn push(&mut self, message: &Message, now: Timestamp) {
        message.unpack(&mut |single| self.push_message(single, now));
    }

    /// Returns two lists: the chat, and all other messages.
    pub(super) fn finish(mut self, now: Timestamp) -> [Vec<Message>; 2] {
        self.trim(now);
        if features::HAS_EDITING {
            fill_quotes_from_page(&mut self.messages);
        }
        self.messages.into_iter().partition(|message| message.content.is_conversation()).into()
    }

    /// Inserts a message by its time, and trims the backlog once enough bytes were added.
    fn push_message(&mut self, message: &Message, now: Timestamp) {
        let at = self.messages.partition_point(|other| other.time_ms <= message.time_ms);
        self.messages.insert(at, message.clone());
        self.bytes_since_trim += size(message);
        if self.bytes_since_trim > EARLIER_BYTES {
            self.trim(now);
        }
    }

    /// Keeps the latest chat, the latest data, and retained values. Messages dated in the future get half as
    /// many bytes.
    fn trim(&mut self, now: Timestamp) {
        // Each kind of message has a byte budget of its own. Up to `retained_allowance` retained values may
        // stay beyond those budgets.
        let mut past_chat_budget = EARLIER_BYTES;
        let mut future_chat_budget = EARLIER_BYTES / 2;
        let mut past_data_budget = EARLIER_BYTES;
        let mut future_data_budget = EARLIER_BYTES / 2;
        let mut retained_allowance = RETAINED_SUBJECTS;
        // The latest messages use the budgets first.
        self.messages.reverse();
        self.messages.retain(|message| {
            let is_chat = message.content.is_conversation();
            let is_future = message.time_ms > now.ahead(CLOCK_FOLLOWED).ms();
            let budget = match (is_chat, is_future) {
                (true, false) => &mut past_chat_budget,
                (true, true) => &mut future_chat_budget,
                (false, false) => &mut past_data_budget,
                (false, true) => &mut future_data_budget,
            };
            *budget = budget.saturating_sub(size(message));
            if *budget > 0 {
                return true;
            }
            if !message.content.data().is_some_and(|data| data.is_retained) {
                return false;
            }
            retained_allowance = retained_allowance.saturating_sub(1);
            retained_allowance > 0
        });
        self.messages.reverse();
        self.bytes_since_trim = 0;
    }
}

/// Estimates the bytes of memory that a message takes.
fn size(message: &Message) -> usize {
    size_of::<Message>() + message.content.size()
}
