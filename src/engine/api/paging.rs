//! Options of `Command::History` that shape a page of the history.

/// Selects what a page of the history contains besides the messages that its limit counts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Paging {
    /// Whether attachments are included.
    pub(crate) has_attachments: bool,
    /// Whether the page ends exactly at its limit, even within a millisecond. This is for clients that will not
    /// request the preceding page.
    pub(crate) is_exact: bool,
}
