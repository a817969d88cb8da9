//! Encodes and decodes STUN Binding messages for the client and the server (RFC 8489, section 5; RFC 5780,
//! section 7).
//!
//! `stun_codec` encodes and decodes the attributes. Three things are done here on the bytes themselves:
//! - FINGERPRINT: the crate computes the checksum of the message as it would encode it, which ignores some of the
//!   received bits, and it allows attributes after the FINGERPRINT.
//! - CHANGE-REQUEST: the crate's decoder reads the wrong bits.
//! - Framing: a malformed message is rejected before anything is allocated for it.

use std::net::SocketAddr;

use bytecodec::{DecodeExt, EncodeExt};
use stun_codec::{
    Message, MessageClass, MessageDecoder, MessageEncoder, define_attribute_enums,
    rfc5389::{
        attributes::{ErrorCode, MappedAddress, UnknownAttributes, XorMappedAddress},
        methods::BINDING,
    },
    rfc5780::attributes::{OtherAddress, ResponseOrigin},
};

use super::ChangeRequest;
use crate::{nat::limits, transport::limits::DATAGRAM_BYTES};

/// The transaction ID, which a request and its response share.
pub(super) type TransactionId = [u8; 12];

/// Length of a STUN message's header: type, length, magic cookie and transaction ID.
const HEADER_BYTES: usize = 20;
/// The magic cookie, which tells STUN from other protocols (RFC 8489, section 5).
const COOKIE: [u8; 4] = [0x21, 0x12, 0xa4, 0x42];

/// The type of the attribute CHANGE-REQUEST.
const CHANGE_REQUEST: u16 = 0x0003;
/// Bytes of a CHANGE-REQUEST with its type and length.
const CHANGE_REQUEST_BYTES: usize = 8;
/// The type of the attribute FINGERPRINT.
const FINGERPRINT: u16 = 0x8028;
/// Bytes of a FINGERPRINT with its type and length.
const FINGERPRINT_BYTES: usize = 8;
/// "STUN", RFC 8489, section 14.7.
const FINGERPRINT_XOR: u32 = 0x5354_554e;

/// Attributes in the responses of RFC 3489 servers, which RFC 8489 only reserves: SOURCE-ADDRESS, CHANGED-ADDRESS,
/// REFLECTED-FROM.
const RFC_3489_ATTRIBUTES: [u16; 3] = [0x0004, 0x0005, 0x000b];

define_attribute_enums!(
    Attribute,
    AttributeDecoder,
    AttributeEncoder,
    [XorMappedAddress, MappedAddress, ErrorCode, UnknownAttributes, ResponseOrigin, OtherAddress]
);

/// Why a message is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecodeError {
    /// The datagram is not STUN, or an attribute is malformed.
    Malformed,
    /// The checksum is wrong, or not at the end.
    Fingerprint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Request,
    Indication,
    Success,
    Error,
}

/// A decoded message. If its method is not Binding, only the header fields are meaningful.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Binding {
    pub(super) class: Class,
    pub(super) is_binding: bool,
    pub(super) id: TransactionId,
    /// XOR-MAPPED-ADDRESS or, from old servers, MAPPED-ADDRESS, which some routers rewrite in transit.
    pub(super) mapped: Option<SocketAddr>,
    /// RESPONSE-ORIGIN: the address from which the server sent the response.
    pub(super) origin: Option<SocketAddr>,
    /// OTHER-ADDRESS: the server's alternate address.
    pub(super) other: Option<SocketAddr>,
    pub(super) change: Option<ChangeRequest>,
    /// The code of an error response.
    pub(super) error: Option<u16>,
    pub(super) has_fingerprint: bool,
    /// Unknown comprehension-required attributes, the first [`limits::STUN_UNKNOWN`].
    pub(super) unknown: Vec<u16>,
}

/// The contents of a success response.
pub(super) struct Success {
    pub(super) id: TransactionId,
    pub(super) mapped: SocketAddr,
    pub(super) origin: Option<SocketAddr>,
    pub(super) other: Option<SocketAddr>,
    /// Whether to append a FINGERPRINT.
    pub(super) fingerprint: bool,
}

/// Whether a datagram is a response, judged by the high bit of its class (RFC 8489, section 5).
pub(super) fn is_response(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|first| first & 1 == 1)
}

pub(super) fn decode(bytes: &[u8]) -> Result<Binding, DecodeError> {
    let frame = frame(bytes)?;
    let message = MessageDecoder::<Attribute>::new().decode_from_bytes(bytes);
    let message = message.map_err(|_| DecodeError::Malformed)?.map_err(|_| DecodeError::Malformed)?;
    let class = match message.class() {
        MessageClass::Request => Class::Request,
        MessageClass::Indication => Class::Indication,
        MessageClass::SuccessResponse => Class::Success,
        MessageClass::ErrorResponse => Class::Error,
    };
    let is_response = matches!(class, Class::Success | Class::Error);
    let unknown = message.unknown_attributes().map(|raw| stun_codec::Attribute::get_type(raw).as_u16());
    let unknown = unknown.filter(|kind| {
        let is_known = if is_response { RFC_3489_ATTRIBUTES.contains(kind) } else { *kind == CHANGE_REQUEST };
        // Types below 0x8000 are comprehension-required: a receiver must not ignore them.
        *kind < 0x8000 && !is_known
    });
    let xor_mapped = message.get_attribute::<XorMappedAddress>().map(XorMappedAddress::address);
    let plain_mapped = || message.get_attribute::<MappedAddress>().map(MappedAddress::address);
    Ok(Binding {
        class,
        is_binding: message.method() == BINDING,
        id: *message.transaction_id().as_bytes(),
        mapped: xor_mapped.or_else(plain_mapped),
        origin: message.get_attribute::<ResponseOrigin>().map(ResponseOrigin::address),
        other: message.get_attribute::<OtherAddress>().map(OtherAddress::address),
        change: frame.change,
        error: message.get_attribute::<ErrorCode>().map(ErrorCode::code),
        has_fingerprint: frame.has_fingerprint,
        unknown: unknown.take(limits::STUN_UNKNOWN).collect(),
    })
}

/// Encodes a binding request with a fingerprint: 28 bytes, or 36 with a CHANGE-REQUEST.
pub(super) fn request(id: TransactionId, change: Option<ChangeRequest>) -> Option<Vec<u8>> {
    let mut bytes = encode(MessageClass::Request, id, vec![])?;
    if let Some(ChangeRequest { ip, port }) = change {
        // RFC 5780, section 7.2: the flag "change IP" (A) has the value 4, and "change port" (B) the value 2.
        append(&mut bytes, CHANGE_REQUEST, u32::from(ip) << 2 | u32::from(port) << 1);
    }
    append_fingerprint(&mut bytes);
    Some(bytes)
}

/// Whether a request has the form that [`request`] produces in all versions of warren: a fingerprint, an
/// optional CHANGE-REQUEST, and nothing else.
pub(super) fn has_warren_form(request: &Binding, bytes: &[u8]) -> bool {
    let change_bytes = if request.change.is_some() { CHANGE_REQUEST_BYTES } else { 0 };
    request.has_fingerprint && bytes.len() == HEADER_BYTES + FINGERPRINT_BYTES + change_bytes
}

/// Encodes a success response. It contains the client's address in both forms (RFC 5780, section 6.1).
pub(super) fn success(success: &Success) -> Option<Vec<u8>> {
    let mut attributes =
        vec![XorMappedAddress::new(success.mapped).into(), MappedAddress::new(success.mapped).into()];
    attributes.extend(success.origin.map(|addr| ResponseOrigin::new(addr).into()));
    attributes.extend(success.other.map(|addr| OtherAddress::new(addr).into()));
    let mut bytes = encode(MessageClass::SuccessResponse, success.id, attributes)?;
    if success.fingerprint {
        append_fingerprint(&mut bytes);
    }
    Some(bytes)
}

/// Encodes error 420, which lists unknown comprehension-required attributes (RFC 8489, section 6.3.1).
pub(super) fn unknown_attributes(id: TransactionId, unknown: &[u16], fingerprint: bool) -> Option<Vec<u8>> {
    // The reason phrase is only for humans; omitting it keeps the response short.
    let code = ErrorCode::new(420, String::new()).ok()?;
    let unknown = UnknownAttributes::new(unknown.iter().copied().map(Into::into).collect());
    let mut bytes = encode(MessageClass::ErrorResponse, id, vec![code.into(), unknown.into()])?;
    if fingerprint {
        append_fingerprint(&mut bytes);
    }
    Some(bytes)
}

/// Builds a message of any type around arbitrary attribute bytes, for tests.
#[cfg(any(test, feature = "fuzzing"))]
pub fn framed(kind: u16, id: TransactionId, attributes: &[u8], fingerprint: bool) -> Vec<u8> {
    let length = attributes.len() as u16;
    let mut bytes = [&kind.to_be_bytes()[..], &length.to_be_bytes(), &COOKIE, &id, attributes].concat();
    if fingerprint {
        append_fingerprint(&mut bytes);
    }
    bytes
}

/// Encodes a message. Never returns `None` in practice, since all messages of this module are short and
/// valid.
fn encode(class: MessageClass, id: TransactionId, attributes: Vec<Attribute>) -> Option<Vec<u8>> {
    let mut message = Message::new(class, BINDING, stun_codec::TransactionId::new(id));
    for attribute in attributes {
        message.add_attribute(attribute);
    }
    MessageEncoder::<Attribute>::new().encode_into_bytes(message).ok()
}

/// Adds an attribute of four bytes and updates the length of the message.
fn append(bytes: &mut Vec<u8>, kind: u16, value: u32) {
    bytes.extend(kind.to_be_bytes().into_iter().chain([0, 4]).chain(value.to_be_bytes()));
    let length = (bytes.len() - HEADER_BYTES) as u16;
    bytes[2..4].copy_from_slice(&length.to_be_bytes());
}

fn append_fingerprint(bytes: &mut Vec<u8>) {
    append(bytes, FINGERPRINT, 0);
    let end = bytes.len() - FINGERPRINT_BYTES;
    let fingerprint = crc32(&bytes[..end]) ^ FINGERPRINT_XOR;
    bytes[end + 4..].copy_from_slice(&fingerprint.to_be_bytes());
}

/// The attributes that [`frame`] parses itself.
struct Frame {
    change: Option<ChangeRequest>,
    has_fingerprint: bool,
}

/// Validates the header, the attribute lengths and the fingerprint.
fn frame(bytes: &[u8]) -> Result<Frame, DecodeError> {
    let (header, mut rest) = bytes.split_at_checked(HEADER_BYTES).ok_or(DecodeError::Malformed)?;
    let length = usize::from(u16::from_be_bytes([header[2], header[3]]));
    // The first two bits of every STUN message are zero.
    let is_stun = header[0] & 0xc0 == 0 && header[4..8] == COOKIE && rest.len() == length;
    if !is_stun || bytes.len() > DATAGRAM_BYTES {
        return Err(DecodeError::Malformed);
    }
    let mut frame = Frame { change: None, has_fingerprint: false };
    for _ in 0..limits::STUN_ATTRIBUTES {
        if rest.is_empty() {
            return Ok(frame);
        }
        let preceding = &bytes[..bytes.len() - rest.len()];
        // An attribute has a type and a length of two bytes each, and a value that is padded to four bytes.
        let (head, tail) = rest.split_at_checked(4).ok_or(DecodeError::Malformed)?;
        let attribute_type = u16::from_be_bytes([head[0], head[1]]);
        let length = usize::from(u16::from_be_bytes([head[2], head[3]]));
        let (padded, tail) =
            tail.split_at_checked(length.next_multiple_of(4)).ok_or(DecodeError::Malformed)?;
        rest = tail;
        let value_as_u32 =
            || padded[..length].try_into().map(u32::from_be_bytes).map_err(|_| DecodeError::Malformed);
        match attribute_type {
            FINGERPRINT => {
                let is_last_attribute = rest.is_empty();
                if !is_last_attribute || value_as_u32()? != crc32(preceding) ^ FINGERPRINT_XOR {
                    return Err(DecodeError::Fingerprint);
                }
                frame.has_fingerprint = true;
            }
            // Only the first of repeated attributes counts (RFC 8489, section 14).
            CHANGE_REQUEST if frame.change.is_none() => {
                let flags = value_as_u32()?;
                frame.change = Some(ChangeRequest { ip: flags & 4 != 0, port: flags & 2 != 0 });
            }
            _ => {}
        }
    }
    if rest.is_empty() { Ok(frame) } else { Err(DecodeError::Malformed) }
}

/// The CRC-32 of ITU V.42.
fn crc32(bytes: &[u8]) -> u32 {
    static CRC: crc::Crc<u32> = crc::Crc::<u32>::new(&crc::CRC_32_ISO_HDLC);
    CRC.checksum(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::tests::from_hex;

    const ID: TransactionId = *b"\xb7\xe7\xa7\x01\xbc\x34\xd6\x86\xfa\x87\xdf\xae";

    /// RFC 5769, section 2.1: SOFTWARE, PRIORITY, ICE-CONTROLLED, USERNAME, MESSAGE-INTEGRITY, FINGERPRINT.
    const SAMPLE_REQUEST: &str = "
        00010058 2112a442 b7e7a701bc34d686fa87dfae 80220010 5354554e207465737420636c69656e74 00240004 6e0001ff
        80290008 932ff9b151263b36 00060009 6576746a3a68367659202020
        00080014 9aeaa70cbfd8cb56781ef2b5b2d3f249c1b571a2 80280004 e57a3bcf";

    /// RFC 5769, section 2.2: SOFTWARE, XOR-MAPPED-ADDRESS, MESSAGE-INTEGRITY, FINGERPRINT.
    const SAMPLE_V4: &str = "
        0101003c 2112a442 b7e7a701bc34d686fa87dfae 8022000b 7465737420766563746f7220 00200008 0001a147e112a643
        00080014 2b91f599fd9e90c38c7489f92af9ba53f06be7d7 80280004 c07d4c96";

    /// RFC 5769, section 2.3.
    const SAMPLE_V6: &str = "
        01010048 2112a442 b7e7a701bc34d686fa87dfae 8022000b 7465737420766563746f7220
        00200014 0002a1470113a9faa5d3f179bc25f4b5bed2b9d9 00080014 a382954e4be67bf11784c97c8292c275bfe3ed41
        80280004 c8fb0b4c";

    #[test]
    fn the_sample_request_of_rfc_5769_is_decoded() {
        let message = decode(&from_hex(SAMPLE_REQUEST)).expect("valid");
        assert_eq!((message.class, message.is_binding, message.id), (Class::Request, true, ID));
        assert!(message.has_fingerprint);
        // PRIORITY, USERNAME and MESSAGE-INTEGRITY are comprehension-required.
        assert_eq!(message.unknown, [0x0024, 0x0006, 0x0008]);
    }

    #[test]
    fn the_sample_responses_of_rfc_5769_are_decoded() {
        let samples =
            [(SAMPLE_V4, "192.0.2.1:32853"), (SAMPLE_V6, "[2001:db8:1234:5678:11:2233:4455:6677]:32853")];
        for (sample, mapped) in samples {
            let message = decode(&from_hex(sample)).expect("valid");
            assert_eq!((message.class, message.id), (Class::Success, ID));
            assert_eq!(message.mapped, Some(mapped.parse().expect("an address")));
            assert!(message.has_fingerprint);
        }
    }

    #[test]
    fn the_fingerprints_are_those_of_the_rfc_5769_samples() {
        for sample in [SAMPLE_REQUEST, SAMPLE_V4, SAMPLE_V6].map(from_hex) {
            let mut encoded = sample[..sample.len() - FINGERPRINT_BYTES].to_vec();
            append_fingerprint(&mut encoded);
            assert_eq!(encoded, sample);
        }
    }

    #[test]
    fn a_change_has_the_bits_of_rfc_5780() {
        for (change, bits) in
            [(ChangeRequest::BOTH, 6), (ChangeRequest::PORT, 2), (ChangeRequest { ip: true, port: false }, 4)]
        {
            let request = request(ID, Some(change)).expect("short");
            assert_eq!(request[20..28], [0, 3, 0, 4, 0, 0, 0, bits]);
            assert_eq!(decode(&request).expect("valid").change, Some(change));
        }
    }

    #[test]
    fn responses_of_rfc_3489_servers_are_decoded() {
        // MAPPED-ADDRESS, SOURCE-ADDRESS, CHANGED-ADDRESS.
        let response = from_hex(
            "01010024 2112a442 b7e7a701bc34d686fa87dfae 00010008 00018055c0000201 00040008 00010d96c0000202
             00050008 00010d97c0000203",
        );
        let message = decode(&response).expect("valid");
        assert_eq!(message.mapped, Some("192.0.2.1:32853".parse().expect("an address")));
        assert!(message.unknown.is_empty());
    }

    #[test]
    fn an_attribute_after_the_fingerprint_is_refused() {
        let mut request = request(ID, None).expect("short");
        append(&mut request, 0x8022, 0);
        assert_eq!(decode(&request), Err(DecodeError::Fingerprint));
    }

    #[test]
    fn the_number_of_attributes_is_limited() {
        let mut many = encode(MessageClass::Request, ID, vec![]).expect("short");
        for _ in 0..limits::STUN_ATTRIBUTES {
            append(&mut many, 0x7fff, 0);
        }
        assert_eq!(decode(&many).expect("valid").unknown.len(), limits::STUN_UNKNOWN);
        append(&mut many, 0x7fff, 0);
        assert_eq!(decode(&many), Err(DecodeError::Malformed));
    }

    fn response() -> Vec<u8> {
        let [mapped, origin, other] =
            ["192.0.2.1:1000", "192.0.2.2:3478", "192.0.2.3:3479"].map(|a| a.parse().expect("an address"));
        success(&Success { id: ID, mapped, origin: Some(origin), other: Some(other), fingerprint: true })
            .expect("short")
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_or_refused(bytes: Vec<u8>) {
            let _ = decode(&bytes);
        }

        #[test]
        fn any_attributes_are_decoded_or_refused(kinds in proptest::collection::vec((0..0x30u16, any::<bool>(), any::<Vec<u8>>()), 0..9)) {
            let mut attributes = Vec::new();
            for (kind, optional, value) in kinds {
                attributes.extend((kind | u16::from(optional) << 15).to_be_bytes());
                attributes.extend((value.len() as u16).to_be_bytes());
                attributes.extend(&value);
                attributes.resize(attributes.len().next_multiple_of(4), 0);
            }
            for fingerprint in [false, true] {
                let _ = decode(&framed(0x0101, ID, &attributes, fingerprint));
            }
        }

        #[test]
        fn a_truncated_message_is_refused(cut in 0..100usize) {
            let response = response();
            prop_assert!(decode(&response[..cut.min(response.len() - 1)]).is_err());
        }

        /// The fingerprint does not cover its own type and length; but if these change, it is no fingerprint.
        #[test]
        fn a_flipped_bit_breaks_the_fingerprint(bit in 0..72 * 8usize) {
            let mut bytes = response();
            let original = decode(&bytes).expect("valid");
            let bit = bit % (bytes.len() * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(decoded) = decode(&bytes) {
                prop_assert!((bytes.len() - 8..bytes.len() - 4).contains(&(bit / 8)), "bit {bit}");
                let unknown = decoded.unknown.clone();
                prop_assert_eq!(decoded, Binding { has_fingerprint: false, unknown, ..original });
            }
        }
    }
}
