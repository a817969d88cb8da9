//! Replaces QR codes in a build without them.

use std::borrow::Cow;

pub(super) fn code(_: &str) -> Option<String> {
    None
}

pub(super) fn fitted(text: &str) -> Cow<'_, str> {
    text.into()
}

pub(super) fn rows(_: &str) -> Option<Vec<String>> {
    None
}
