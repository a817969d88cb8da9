//! Applies a [`Sieve`] to the rows of one query: by the index of `subjects.rs`, or by the words of each envelope.

use warren_model::{large::ATTACHMENT, words::Words};

use super::{
    View,
    failure::Result,
    rows::{NOT_CHAT, RoomId, UNNUMBERED},
    subjects::Lookup,
};
use crate::{
    Entry,
    sieve::{Codec, Sieve, Wanted},
};

pub(super) enum RowSieve<'a> {
    Subjects { lookup: Lookup<'a>, wants_attachments: bool },
    Words(&'a dyn Codec, &'a Words),
}

impl<'a> RowSieve<'a> {
    pub(super) fn new(room: RoomId, Sieve { codec, wanted }: &'a Sieve) -> Self {
        match wanted {
            Wanted::Subjects { patterns, has_attachments } => RowSieve::Subjects {
                lookup: Lookup::new(room, &**codec, patterns),
                wants_attachments: *has_attachments
                    || patterns.iter().any(|pattern| pattern.matches(ATTACHMENT)),
            },
            Wanted::Words(words) => RowSieve::Words(&**codec, words),
        }
    }

    /// Whether a message with this value of the column `kind` may be wanted. An unnumbered one may count as
    /// chat only because it has arrived before its key.
    pub(super) fn may_want_kind(&self, kind: i64) -> bool {
        kind & (NOT_CHAT | UNNUMBERED) != 0
            || !matches!(self, RowSieve::Subjects { wants_attachments: false, .. })
    }

    /// Whether [`Self::rules_out`] needs the column `data`.
    pub(super) fn needs_data(&self) -> bool {
        matches!(self, RowSieve::Words(..))
    }

    /// Whether a message is certainly unwanted. Adds the bytes that it has looked at to `read_bytes`.
    pub(super) fn rules_out(
        &self,
        view: &View<'_, '_>,
        seq: i64,
        data: Option<&[u8]>,
        read_bytes: &mut usize,
    ) -> Result<bool> {
        match (self, data) {
            (RowSieve::Subjects { lookup, .. }, _) => Ok(lookup.unwanted(view, seq, read_bytes)?.is_some()),
            (RowSieve::Words(codec, words), Some(data)) => {
                *read_bytes += data.len();
                Ok(codec.lacks_words(data, words))
            }
            (RowSieve::Words(..), None) => Ok(false),
        }
    }

    /// Returns the stub for an unwanted message. The first message of a run has none, since a follower needs
    /// its envelope to enter the run.
    pub(super) fn stub(&self, view: &View<'_, '_>, seq: i64, offset: u64) -> Result<Option<Entry>> {
        let RowSieve::Subjects { lookup, .. } = self else { return Ok(None) };
        let unwanted = lookup.unwanted(view, seq, &mut 0)?;
        Ok(unwanted.filter(|listed| !listed.is_first_of_run()).map(|listed| listed.stub_at(offset)))
    }
}
