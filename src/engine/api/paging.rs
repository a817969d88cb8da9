//! Options of `Command::History` that shape a page of the history.

/// Selects what a page of the history contains besides the messages that its limit counts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Paging {
    /// Whether attachments are included.
    pub(crate) has_attachments: bool,
    /// Whether the page ends exactly at its limit. Otherwise it may exceed the limit to include all messages
    /// of its oldest millisecond, since the preceding page is requested by time. So this is for clients that
    /// will not request that page.
    pub(crate) is_exact: bool,
}
