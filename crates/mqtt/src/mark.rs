//! Encodes the mark by which brokers recognise a device that moves between them (see `broker/wills.rs`).
//!
//! The mark is the first property of a message in the room. It is a user property, since brokers drop a
//! message with an unknown property. Its name is `warren`, and its value is a [`MarkKind`] and 16 hexadecimal
//! digits. Clients neither receive a mark nor can set one.

/// The start of a mark in MQTT's encoding: 0x26 for a user property, the length and the text of its name, and
/// the length of its value (0x11, or 17 bytes).
const HEAD: &[u8] = b"\x26\0\x06warren\0\x11";

/// The hexadecimal digits that identify a device.
pub(crate) type DeviceId = [u8; 16];

#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum MarkKind {
    /// The device has published the message.
    Alive = b'+',
    /// The message is the device's will.
    Gone = b'-',
}

/// Returns `properties` with a mark in front.
pub(crate) fn add(kind: MarkKind, id: &DeviceId, properties: &[u8]) -> Vec<u8> {
    [HEAD, &[kind as u8], id, properties].concat()
}

/// Splits valid properties into the two parts of their mark, and the remaining properties. Returns `None` if
/// they do not begin with a mark.
pub(crate) fn split(properties: &[u8]) -> Option<(MarkKind, &DeviceId, &[u8])> {
    let (first, rest) = properties.strip_prefix(HEAD)?.split_first()?;
    let kind = [MarkKind::Alive, MarkKind::Gone].into_iter().find(|kind| *kind as u8 == *first)?;
    rest.split_first_chunk().map(|(id, rest)| (kind, id, rest))
}

/// Returns valid properties without their leading marks.
pub(crate) fn strip(mut properties: &[u8]) -> &[u8] {
    while let Some((.., rest)) = split(properties) {
        properties = rest;
    }
    properties
}
