//! Stubs for the QR codes in a build without the `terminal` feature. They never produce a code.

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
