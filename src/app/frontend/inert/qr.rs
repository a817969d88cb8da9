//! Replaces QR codes in a build without them.

pub(super) fn code(_: &str) -> Option<String> {
    None
}

pub(super) fn rows(_: &str) -> Option<Vec<String>> {
    None
}
