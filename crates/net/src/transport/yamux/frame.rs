//! Encodes and decodes the header of a yamux frame.
//!
//! Its 12 bytes are version, type, flags, stream ID and length, in big-endian order. Only data frames have a
//! payload.

use super::Error;

/// Size of a header, in bytes.
pub(super) const HEADER_BYTES: usize = 12;

/// Opens a stream, or marks a ping that requires an answer.
pub(super) const SYN: u16 = 1;
/// Accepts a stream, or marks the answer to a ping.
pub(super) const ACK: u16 = 2;
/// The sender of this frame sends no more data.
pub(super) const FIN: u16 = 4;
/// Closes both directions at once.
pub(super) const RST: u16 = 8;

/// The code in a GoAway frame for an orderly close.
pub(super) const NORMAL: u32 = 0;
/// The code in a GoAway frame for a violation of the protocol.
pub(super) const PROTOCOL_ERROR: u32 = 1;

/// The type of a frame, which determines the meaning of the header's `length`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// `length` bytes of payload follow the header.
    Data,
    /// The sender of this frame accepts `length` more bytes.
    WindowUpdate,
    /// `length` is a value that the answer repeats.
    Ping,
    /// The connection is closed, and `length` is the code for the reason.
    GoAway,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) kind: Kind,
    pub(super) flags: u16,
    /// The stream's ID, or 0 for the connection itself.
    pub(super) stream: u32,
    pub(super) length: u32,
}

impl Header {
    /// Returns the header of a frame that concerns the whole connection.
    pub(super) fn of_connection(kind: Kind, flags: u16, length: u32) -> Self {
        Header { kind, flags, stream: 0, length }
    }

    pub(super) fn encode(self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[1] = self.kind as u8;
        bytes[2..4].copy_from_slice(&self.flags.to_be_bytes());
        bytes[4..8].copy_from_slice(&self.stream.to_be_bytes());
        bytes[8..].copy_from_slice(&self.length.to_be_bytes());
        bytes
    }

    /// Parses a header.
    ///
    /// # Errors
    /// If the version is not 0, or the type is unknown.
    pub(super) fn decode(bytes: [u8; HEADER_BYTES]) -> Result<Self, Error> {
        let [version, kind, f0, f1, s0, s1, s2, s3, l0, l1, l2, l3] = bytes;
        if version != 0 {
            return Err(Error::Version(version));
        }
        let kind = match kind {
            0 => Kind::Data,
            1 => Kind::WindowUpdate,
            2 => Kind::Ping,
            3 => Kind::GoAway,
            _ => return Err(Error::Kind(kind)),
        };
        Ok(Header {
            kind,
            flags: u16::from_be_bytes([f0, f1]),
            stream: u32::from_be_bytes([s0, s1, s2, s3]),
            length: u32::from_be_bytes([l0, l1, l2, l3]),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_header_is_decoded_as_it_was_encoded(bytes: [u8; HEADER_BYTES]) {
            match Header::decode(bytes) {
                Ok(header) => prop_assert_eq!(header.encode(), bytes),
                Err(Error::Version(version)) => prop_assert!(version != 0 && version == bytes[0]),
                Err(Error::Kind(kind)) => prop_assert!(kind > 3 && kind == bytes[1]),
                Err(error) => prop_assert!(false, "{}", error),
            }
        }

        #[test]
        fn every_header_can_be_decoded(kind in 0..4_u8, flags: u16, stream: u32, length: u32) {
            let kind = [Kind::Data, Kind::WindowUpdate, Kind::Ping, Kind::GoAway][usize::from(kind)];
            let header = Header { kind, flags, stream, length };
            prop_assert_eq!(Header::decode(header.encode()).expect("a header"), header);
        }
    }
}
