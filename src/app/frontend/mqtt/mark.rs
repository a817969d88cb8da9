//! The mark by which brokers know a device that moves between them. Pure.
//!
//! It is the first property of a message in the room: a user property, since older brokers drop a message with an unknown one.
//! Its name is `warren`, and its value is a [`Sign`] and 16 hexadecimal digits. Clients neither get it nor can give it.

/// The property's identifier, its name, and the length of its value.
const HEAD: &[u8] = b"\x26\0\x06warren\0\x11";

/// The digits that stand for a device.
pub(super) type DeviceId = [u8; 16];

#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Sign {
    /// The device has published the message.
    Alive = b'+',
    /// The message is the device's will.
    Gone = b'-',
}

/// Properties with a mark before them.
pub(super) fn add(sign: Sign, id: &DeviceId, properties: &[u8]) -> Vec<u8> {
    [HEAD, &[sign as u8], id, properties].concat()
}

/// The mark of valid properties, and the other ones.
pub(super) fn split(properties: &[u8]) -> Option<(Sign, &DeviceId, &[u8])> {
    let (first, rest) = properties.strip_prefix(HEAD)?.split_first()?;
    let sign = [Sign::Alive, Sign::Gone].into_iter().find(|sign| *sign as u8 == *first)?;
    rest.split_first_chunk().map(|(id, rest)| (sign, id, rest))
}

/// Valid properties without any mark.
pub(super) fn strip(mut properties: &[u8]) -> &[u8] {
    while let Some((.., rest)) = split(properties) {
        properties = rest;
    }
    properties
}
