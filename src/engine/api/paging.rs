//! How a page of the history is asked for.

/// What a page of the history has beside the messages that its limit counts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Paging {
    /// Attachments are wanted, too.
    pub(crate) has_attachments: bool,
    /// The page ends at its limit, even within a millisecond, because no page before it will be asked for.
    pub(crate) is_exact: bool,
}
