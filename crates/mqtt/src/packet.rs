//! Reads and writes the fields of MQTT packets, for versions 3.1 to 5, without copying them.
//!
//! `mqttbytes-core-next` provides the framing, the lengths and the rules for strings. Section numbers refer
//! to the MQTT 5 specification.

use mqttbytes_core::primitives::{self, Error};
use warren_model::limits::SUBJECT_BYTES;

use crate::limits;

/// Maximum size of a SUBSCRIBE or UNSUBSCRIBE: 500 filters of 128 bytes.
const MQTT_FILTERS_BYTES: usize = 64 * 1024;

// The first byte of each packet type, with the flags that it must have (2.1.2). The flags of PUBLISH vary.
pub(crate) const CONNECT: u8 = 0x10;
pub(crate) const CONNACK: u8 = 0x20;
pub(crate) const PUBLISH: u8 = 0x30;
pub(crate) const PUBACK: u8 = 0x40;
pub(crate) const PUBREC: u8 = 0x50;
pub(crate) const PUBREL: u8 = 0x62;
pub(crate) const PUBCOMP: u8 = 0x70;
pub(crate) const SUBSCRIBE: u8 = 0x82;
pub(crate) const SUBACK: u8 = 0x90;
pub(crate) const UNSUBSCRIBE: u8 = 0xa2;
pub(crate) const UNSUBACK: u8 = 0xb0;
pub(crate) const PINGREQ: u8 = 0xc0;
pub(crate) const PINGRESP: u8 = 0xd0;
pub(crate) const DISCONNECT: u8 = 0xe0;

// Properties (2.2.2.2).
const PAYLOAD_FORMAT: u8 = 0x01;
pub(crate) const MESSAGE_EXPIRY: u8 = 0x02;
const CONTENT_TYPE: u8 = 0x03;
pub(crate) const RESPONSE_TOPIC: u8 = 0x08;
const CORRELATION_DATA: u8 = 0x09;
pub(crate) const SUBSCRIPTION_ID: u8 = 0x0b;
pub(crate) const SESSION_EXPIRY: u8 = 0x11;
pub(crate) const ASSIGNED_ID: u8 = 0x12;
const AUTHENTICATION_METHOD: u8 = 0x15;
const REQUEST_PROBLEM: u8 = 0x17;
pub(crate) const WILL_DELAY: u8 = 0x18;
const REQUEST_RESPONSE: u8 = 0x19;
const REASON_STRING: u8 = 0x1f;
pub(crate) const RECEIVE_MAXIMUM: u8 = 0x21;
const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
const TOPIC_ALIAS: u8 = 0x23;
pub(crate) const USER_PROPERTY: u8 = 0x26;
pub(crate) const MAXIMUM_PACKET: u8 = 0x27;
pub(crate) const SHARED_AVAILABLE: u8 = 0x2a;

// The properties that each kind of packet may have, apart from user properties. PUBLISH has those of a will
// except the first, `WILL_DELAY`.
pub(crate) const PUBLISH_PROPERTIES: &[u8] = WILL_PROPERTIES.split_at(1).1;
pub(crate) const WILL_PROPERTIES: &[u8] =
    &[WILL_DELAY, PAYLOAD_FORMAT, MESSAGE_EXPIRY, CONTENT_TYPE, RESPONSE_TOPIC, CORRELATION_DATA];
pub(crate) const CONNECT_PROPERTIES: &[u8] = &[
    SESSION_EXPIRY,
    RECEIVE_MAXIMUM,
    MAXIMUM_PACKET,
    TOPIC_ALIAS_MAXIMUM,
    REQUEST_PROBLEM,
    REQUEST_RESPONSE,
];
pub(crate) const DISCONNECT_PROPERTIES: &[u8] = &[SESSION_EXPIRY, REASON_STRING];

/// Why a connection is closed. The discriminant is the reason code (2.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Reason {
    /// The client has closed the connection.
    Closed = 0,
    /// The client's message was refused or could not be stored, and no receipt can say so.
    NotStored = 0x80,
    Malformed = 0x81,
    Protocol = 0x82,
    Version = 0x84,
    ClientId = 0x85,
    Password = 0x86,
    /// A reload has removed the client's user or password.
    Revoked = 0x87,
    Unavailable = 0x88,
    Stopping = 0x8b,
    /// The client asks for an authentication method, and none is supported.
    Method = 0x8c,
    /// The client has sent nothing for too long.
    Silent = 0x8d,
    TakenOver = 0x8e,
    Topic = 0x90,
    /// The client has exceeded the server's Receive Maximum.
    InFlight = 0x93,
    /// The client uses a topic alias, which is not supported.
    Alias = 0x94,
    TooLarge = 0x95,
    Quota = 0x97,
}

impl Reason {
    /// Returns the text for the log, which follows the client's name.
    pub fn text(self) -> &'static str {
        match self {
            Reason::Closed | Reason::Stopping => "has disconnected",
            Reason::Malformed | Reason::Protocol | Reason::Alias => {
                "is disconnected: it violates the protocol, or speaks TLS without --mqtt-cert"
            }
            Reason::NotStored => {
                "is disconnected, because one of its messages was refused or could not be stored"
            }
            Reason::Version => "is refused: use MQTT 3.1, 3.1.1 or 5",
            Reason::ClientId => "is refused: its identifier is empty or too long",
            Reason::Password | Reason::Method => "is refused: wrong user or password",
            Reason::Revoked => "is disconnected: its user or password is gone",
            Reason::Unavailable => "is refused: the room is not open",
            Reason::Silent => "is disconnected: it was silent for too long",
            Reason::TakenOver => "is disconnected: another connection has its identifier",
            Reason::Topic => "is disconnected: a topic has 1 to 256 bytes, and no wildcards",
            Reason::TooLarge => "is disconnected: its packet is larger than 16 kB",
            Reason::InFlight => "is disconnected: too many messages in flight",
            Reason::Quota => "is disconnected: too many subscriptions, connections or incomplete packets",
        }
    }

    /// Returns the corresponding return code for a CONNACK of MQTT 3.1.1, if there is one.
    pub(crate) fn return_code(self) -> Option<u8> {
        match self {
            Reason::Version => Some(1),
            Reason::ClientId => Some(2),
            Reason::Unavailable | Reason::Stopping | Reason::Quota => Some(3),
            Reason::Password => Some(4),
            _ => None,
        }
    }
}

/// Reads fields from the front of a packet, and holds the unread rest.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(pub &'a [u8]);

/// Encoded properties that have been validated, without their length prefix.
#[derive(Clone, Copy, Default)]
pub(crate) struct Properties<'a>(pub &'a [u8]);

/// Finds the first packet in `input`, or returns `None` if it is incomplete.
///
/// Returns the packet's body, the number of bytes that it occupies in `input`, and the number of bytes that
/// are missing. Bytes are missing only from a large PUBLISH, of which just the beginning is returned.
pub(crate) fn frame(input: &[u8]) -> Result<Option<(Reader<'_>, usize, usize)>, Reason> {
    let header = match primitives::parse_fixed_header(input.iter()) {
        Ok(header) => header,
        Err(Error::InsufficientBytes(_)) => return Ok(None),
        Err(_) => return Err(Reason::Malformed),
    };
    let max = match header.byte1 {
        SUBSCRIBE | UNSUBSCRIBE => MQTT_FILTERS_BYTES,
        _ => limits::MQTT_PACKET_BYTES,
    };
    let length = header.frame_length();
    if length > max && header.byte1 & 0xf0 != PUBLISH {
        return Err(Reason::TooLarge);
    }
    let end = length.min(max);
    Ok(input.get(length - header.remaining_len..end).map(|body| (Reader(body), end, length - end)))
}

impl<'a> Reader<'a> {
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], Reason> {
        self.0.split_off(..count).ok_or(Reason::Malformed)
    }

    /// Reads a big-endian number of up to four bytes.
    pub(crate) fn number(&mut self, bytes: usize) -> Result<u32, Reason> {
        Ok(self.take(bytes)?.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte)))
    }

    /// Reads a variable byte integer.
    fn variable(&mut self) -> Result<usize, Reason> {
        let (bytes, number) = primitives::length(self.0.iter()).map_err(|_| Reason::Malformed)?;
        self.take(bytes).map(|_| number)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Reason> {
        Ok(self.number(1)? as u8)
    }

    pub(crate) fn short(&mut self) -> Result<u16, Reason> {
        Ok(self.number(2)? as u16)
    }

    /// Reads a packet identifier, which must not be 0.
    pub(crate) fn id(&mut self) -> Result<u16, Reason> {
        match self.short()? {
            0 => Err(Reason::Protocol),
            id => Ok(id),
        }
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], Reason> {
        let length = self.short()?;
        self.take(length.into())
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, Reason> {
        primitives::validate_mqtt_string(self.bytes()?).map_err(|_| Reason::Malformed)
    }

    /// Reads a string that will be forwarded. It rejects characters that could make a subscriber disconnect
    /// (1.5.4).
    fn printable(&mut self) -> Result<&'a str, Reason> {
        let text = self.text()?;
        if is_printable(text) { Ok(text) } else { Err(Reason::Malformed) }
    }

    /// Reads and validates the properties. Before MQTT 5 there are none, and nothing is read.
    pub(crate) fn properties(&mut self, is_v5: bool, allowed: &[u8]) -> Result<Properties<'a>, Reason> {
        let length = if is_v5 { self.variable()? } else { 0 };
        Properties::new(self.take(length)?, allowed)
    }

    /// Reads one property. Returns its identifier, and its value if that is a number, or else 0.
    fn property(&mut self) -> Result<(u8, u32), Reason> {
        let id = self.byte()?;
        let value = match id {
            PAYLOAD_FORMAT | REQUEST_PROBLEM | REQUEST_RESPONSE => self.number(1),
            RECEIVE_MAXIMUM | TOPIC_ALIAS_MAXIMUM => self.number(2),
            MESSAGE_EXPIRY | SESSION_EXPIRY | WILL_DELAY | MAXIMUM_PACKET => self.number(4),
            SUBSCRIPTION_ID => self.variable().map(|id| id as u32),
            CONTENT_TYPE | REASON_STRING => self.printable().map(|_| 0),
            RESPONSE_TOPIC => is_topic_name(self.text()?).then_some(0).ok_or(Reason::Protocol),
            CORRELATION_DATA => self.bytes().map(|_| 0),
            USER_PROPERTY => self.printable().and(self.printable()).map(|_| 0),
            TOPIC_ALIAS => Err(Reason::Alias),
            AUTHENTICATION_METHOD => Err(Reason::Method),
            _ => Err(Reason::Malformed),
        };
        match (id, value?) {
            (PAYLOAD_FORMAT | REQUEST_PROBLEM | REQUEST_RESPONSE, 2..)
            | (RECEIVE_MAXIMUM | MAXIMUM_PACKET | SUBSCRIPTION_ID, 0) => Err(Reason::Protocol),
            property => Ok(property),
        }
    }
}

impl<'a> Properties<'a> {
    /// Validates encoded properties. Apart from user properties, each must be in `allowed`, and may occur
    /// only once.
    pub(crate) fn new(bytes: &'a [u8], allowed: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader(bytes);
        let mut seen = 0_u64;
        while !reader.0.is_empty() {
            let (id, _) = reader.property()?;
            if id != USER_PROPERTY && (!allowed.contains(&id) || seen & 1 << id != 0) {
                return Err(Reason::Protocol);
            }
            seen |= 1 << id;
        }
        Ok(Properties(bytes))
    }

    /// Returns the value of the numeric property with the identifier `wanted`.
    pub(crate) fn number(self, wanted: u8) -> Option<u32> {
        let mut reader = Reader(self.0);
        std::iter::from_fn(|| reader.property().ok()).find(|(id, _)| *id == wanted).map(|(_, value)| value)
    }

    pub(crate) fn response_topic(self) -> Option<&'a str> {
        let mut reader = Reader(self.0);
        while *reader.0.first()? != RESPONSE_TOPIC {
            reader.property().ok()?;
        }
        Reader(&reader.0[1..]).text().ok()
    }

    /// Appends all properties to `out`, except the one with the identifier `unwanted`.
    pub(crate) fn write_without(self, unwanted: u8, out: &mut Vec<u8>) {
        let mut reader = Reader(self.0);
        let mut before = self.0;
        while let Ok((id, _)) = reader.property() {
            if id != unwanted {
                out.extend_from_slice(&before[..before.len() - reader.0.len()]);
            }
            before = reader.0;
        }
    }
}

/// Whether a topic is valid in MQTT, is short enough for a subject, and is accepted by every client.
pub(crate) fn is_topic(topic: &str) -> bool {
    topic.len() <= SUBJECT_BYTES && is_topic_name(topic)
}

/// Whether a topic is valid in MQTT, at any length.
fn is_topic_name(topic: &str) -> bool {
    !topic.is_empty() && !has_wildcard(topic) && is_printable(topic)
}

pub(crate) fn has_wildcard(filter: &str) -> bool {
    filter.bytes().any(|byte| matches!(byte, b'+' | b'#'))
}

/// Whether a text has neither control characters nor Unicode's noncharacters.
fn is_printable(text: &str) -> bool {
    !text
        .chars()
        .map(u32::from)
        .any(|c| matches!(c, ..0x20 | 0x7f..0xa0 | 0xfdd0..0xfdf0) || c & 0xfffe == 0xfffe)
}

/// Appends a packet with the first byte `first` (its type and flags), whose body is the concatenated `parts`.
pub(crate) fn write(out: &mut Vec<u8>, first: u8, parts: &[&[u8]]) {
    write_head(out, first, parts, 0);
}

/// Appends a packet without its last `missing` bytes, which the caller writes later.
pub(crate) fn write_head(out: &mut Vec<u8>, first: u8, parts: &[&[u8]], missing: usize) {
    out.push(first);
    write_variable(out, parts.iter().map(|part| part.len()).sum::<usize>() + missing);
    for part in parts.iter().filter(|part| !part.is_empty()) {
        out.extend_from_slice(part);
    }
}

/// Appends a variable byte integer, which has the same encoding as protobuf's varint.
pub(crate) fn write_variable(out: &mut Vec<u8>, number: usize) {
    prost::encoding::encode_varint(number as u64, out);
}

/// Appends a property that is a number of 1, 2 or 4 bytes.
pub(crate) fn write_property(out: &mut Vec<u8>, id: u8, bytes: usize, value: u32) {
    out.push(id);
    out.extend_from_slice(&value.to_be_bytes()[4 - bytes..]);
}

/// Appends a property that consists of strings. They come from packets and envelopes, which are far shorter
/// than 64 KiB.
pub(crate) fn write_text_property(out: &mut Vec<u8>, id: u8, texts: &[&str]) {
    out.push(id);
    for text in texts {
        out.extend_from_slice(&(text.len() as u16).to_be_bytes());
        out.extend_from_slice(text.as_bytes());
    }
}
