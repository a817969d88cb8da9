//! The options that shape a page of the history.

use warren_model::{Content, Pattern};

/// Selects what a page of the history contains besides the messages that its limit counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Paging {
    /// Whether attachments are included.
    pub has_attachments: bool,
    /// Whether the page ends exactly at its limit. Otherwise it may exceed the limit to include all messages
    /// of its oldest millisecond, since the preceding page is requested by time. So this is for clients that
    /// will not request that page.
    pub is_exact: bool,
}

/// Selects which messages of the history a frontend wants.
#[derive(Clone, Debug)]
pub enum Earlier {
    /// Chat messages.
    Conversation,
    /// Data under these subjects.
    Data(Pattern),
    /// The retained message of each of these subjects.
    Retained(Pattern),
}

impl Earlier {
    pub fn includes(&self, content: &Content) -> bool {
        match (self, content.data()) {
            (Earlier::Conversation, data) => data.is_none(),
            (Earlier::Data(pattern), Some(data)) => pattern.matches(data.subject.as_str()),
            // An empty payload deletes the retained message.
            (Earlier::Retained(pattern), Some(data)) => {
                !data.bytes.is_empty() && pattern.matches(data.subject.as_str())
            }
            (_, None) => false,
        }
    }
}
