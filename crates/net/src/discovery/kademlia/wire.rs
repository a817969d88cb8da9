//! Encodes and decodes the messages of libp2p's Kademlia. Messages are parsed as they arrive and only the
//! wanted parts are kept, because even a legitimate response can have megabytes.
//!
//! ```text
//!   message Message { Type type = 1; bytes key = 2; repeated Peer closer = 8; repeated Peer providers = 9; }
//!   message Peer    { bytes id = 1; repeated bytes addrs = 2; }
//! ```
//! Each message is a protobuf, prefixed by its length as a varint.

use std::{io, mem};

use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::{Multiaddr, PeerId};
use warren_base::protobuf::{write_bytes, write_varint};

use super::{
    addresses::{BestAddresses, Contact},
    limits,
};
use crate::{limits::ADDRESS_BYTES, protocols::frame::malformed, scope::Networks};

/// Maximum size of a received response, as in go-libp2p, whose peers have dozens of addresses each.
///
/// A response is never held in memory: only [`limits::DHT_CLOSER`] nodes and [`limits::DHT_PROVIDERS_PER_KEY`] providers are
/// kept, with [`limits::DHT_ADDRESSES`] each, which is 60 kB at most.
const DHT_ANSWER_BYTES: usize = 4 * 1024 * 1024;

/// Maximum size of a received request. It has at most one peer, for which go-libp2p sends up to 8 KiB and
/// rust-libp2p up to 16 KiB.
const DHT_REQUEST_BYTES: usize = 64 * 1024;

/// Maximum size of a sent message. rust-libp2p reads no more than 16 KiB.
const DHT_SENT_BYTES: usize = 16_000;

/// The values of `Message.type`. The missing 0 is `PUT_VALUE`: this node stores no values.
pub(super) const GET_VALUE: u8 = 1;
pub(super) const ADD_PROVIDER: u8 = 2;
pub(super) const GET_PROVIDERS: u8 = 3;
pub(super) const FIND_NODE: u8 = 4;
pub(super) const PING: u8 = 5;

/// The field number of `Message.type`.
const TYPE: usize = 1;
/// The field number of `Message.key`.
const KEY: usize = 2;
/// The field number of `Message.closerPeers`.
const CLOSER: usize = 8;
/// The field number of `Message.providerPeers`.
const PROVIDERS: usize = 9;
/// The field number of `Peer.id`.
const ID: usize = 1;
/// The field number of `Peer.addrs`.
const ADDRESS: usize = 2;

/// A request or an answer.
#[derive(Default)]
pub struct Message {
    pub(super) kind: u8,
    /// An overlong key is truncated to just over [`ADDRESS_BYTES`], so it is still rejected as too long.
    pub(super) key: Vec<u8>,
    pub(super) closer: Vec<Contact>,
    pub(super) providers: Vec<Contact>,
}

impl Message {
    /// Encodes the message with its length prefix. Peers that would exceed [`DHT_SENT_BYTES`] are
    /// omitted; providers take priority.
    pub(super) fn encode(&self) -> Vec<u8> {
        // A protobuf key is 8 times the field number, plus the wire type, which is 0 for a varint.
        let mut body = vec![8 * TYPE as u8, self.kind];
        write_bytes(&mut body, KEY as u64, &self.key);
        for (tag, peers) in [(PROVIDERS, &self.providers), (CLOSER, &self.closer)] {
            for (peer, addrs) in peers {
                let mut fields = Vec::new();
                write_bytes(&mut fields, ID as u64, &peer.to_bytes());
                for addr in addrs {
                    write_bytes(&mut fields, ADDRESS as u64, addr.as_ref());
                }
                if body.len() + fields.len() < DHT_SENT_BYTES {
                    write_bytes(&mut body, tag as u64, &fields);
                }
            }
        }
        let mut frame = Vec::new();
        write_varint(&mut frame, body.len() as u64);
        frame.extend_from_slice(&body);
        frame
    }
}

/// Selects which peers of a message are kept.
pub enum Wanted {
    /// For a request: only the record of the sender, which cannot speak for other peers.
    Sender(PeerId),
    /// For a response: any peer, with the addresses that may be dialled from these networks.
    Dialable(Networks),
}

/// Writes `frame` and reads the next message, without reading past it. Returns `None` if the peer closes the
/// stream instead.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the message is malformed or too long; otherwise those of the
/// stream.
pub async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    frame: Vec<u8>,
    wanted: Wanted,
) -> io::Result<Option<Message>> {
    stream.write_all(&frame).await?;
    drop(frame);
    match wanted {
        Wanted::Sender(_) => stream.flush().await?,
        // This node sends only one request on each stream.
        Wanted::Dialable(_) => stream.close().await?,
    }
    let mut reader = Reader::new(wanted);
    let mut chunk = [0; 512];
    while reader.remaining > 0 {
        let max_len = reader.remaining.min(chunk.len());
        match stream.read(&mut chunk[..max_len]).await? {
            0 if reader.part == Part::MessageLength && reader.shift == 0 => return Ok(None),
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => reader.push(&chunk[..count])?,
        }
    }
    Ok(Some(reader.message))
}

/// The element of the encoding that the next byte belongs to.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    /// The length prefix of the message.
    MessageLength,
    /// The key of a field: its number and wire type.
    Tag,
    /// The value of a varint field.
    Number,
    /// The length of a length-delimited field.
    FieldLength,
    /// The contents of a length-delimited or fixed-size field.
    Bytes,
}

/// Reads one message, byte by byte.
///
/// Protobuf nests here only one level deep: a field of the message may be a `Peer`, which has fields of its
/// own. The same states parse both levels, and `open_peer` tells them apart.
struct Reader {
    wanted: Wanted,
    message: Message,
    part: Part,
    /// Remaining bytes of the message; 1 while its length is unknown.
    remaining: usize,
    /// The value of the varint read so far. In [`Part::Bytes`], the remaining bytes of the field.
    number: usize,
    /// Number of bits of the varint read so far.
    shift: u32,
    /// The number of the field.
    tag: usize,
    /// The beginning of the field's bytes.
    bytes: Vec<u8>,
    /// While a `Peer` is being read: its field number, and the value of `remaining` at which it ends.
    open_peer: Option<(usize, usize)>,
    /// The index at which the current peer is stored among the kept peers.
    peer_index: usize,
    /// The ID of the `Peer` that is being read.
    id: Option<PeerId>,
    /// The best addresses of that peer so far.
    addrs: BestAddresses,
    /// Numbers of closer peers and of providers seen so far.
    seen: [usize; 2],
}

impl Reader {
    fn new(wanted: Wanted) -> Self {
        Reader {
            wanted,
            message: Message::default(),
            part: Part::MessageLength,
            remaining: 1,
            number: 0,
            shift: 0,
            tag: 0,
            bytes: Vec::new(),
            open_peer: None,
            peer_index: 0,
            id: None,
            addrs: BestAddresses::default(),
            seen: [0; 2],
        }
    }

    /// Parses the next bytes, of which there must be at most `remaining`.
    fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        for byte in bytes {
            self.remaining -= usize::from(self.part != Part::MessageLength);
            if self.part == Part::Bytes {
                self.number -= 1;
                if self.bytes.len() <= ADDRESS_BYTES {
                    self.bytes.push(*byte);
                }
            } else {
                self.on_varint_byte(*byte)?;
            }
            if self.part == Part::Bytes && self.number == 0 {
                self.on_bytes();
            }
            // Check for the end of the current `Peer`, or else of the message (`end` is then 0). Neither may
            // end in the middle of a field.
            let (tag, end) = self.open_peer.unwrap_or_default();
            if self.remaining == end {
                if self.part != Part::Tag || self.shift > 0 {
                    return Err(malformed());
                }
                self.on_peer_end(tag);
            }
        }
        Ok(())
    }

    /// Adds a byte to the current varint. After its last byte, acts on the value and selects the next part.
    fn on_varint_byte(&mut self, byte: u8) -> io::Result<()> {
        // Each byte of a varint has 7 bits of the value, and a varint has at most 10 bytes.
        match (self.shift, usize::from(byte & 0x7f)) {
            (0..28, bits) => self.number |= bits << self.shift,
            (70.., _) => return Err(malformed()),
            // No number that matters here has more than 28 bits, so any higher bit just sets bit 28.
            (_, bits) => self.number |= bits.min(1) << 28,
        }
        self.shift += 7;
        if byte >= 0x80 {
            return Ok(());
        }
        let number = self.number;
        self.number = 0;
        self.shift = 0;
        match mem::replace(&mut self.part, Part::Tag) {
            Part::MessageLength => {
                let (limit, complaint) = match self.wanted {
                    Wanted::Sender(_) => (DHT_REQUEST_BYTES, "its request has more than 64 KiB"),
                    Wanted::Dialable(_) => (DHT_ANSWER_BYTES, "its answer has more than 4 MiB"),
                };
                if number > limit {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, complaint));
                }
                self.remaining = number;
            }
            Part::Tag => {
                // The key is 8 times the field number, plus the wire type: 0 varint, 2 length-delimited,
                // 1 and 5 fixed size.
                (self.tag, self.part, self.number) = match number % 8 {
                    0 => (number / 8, Part::Number, 0),
                    2 => (number / 8, Part::FieldLength, 0),
                    // Numbers of a fixed size, which no known field has.
                    1 => (0, Part::Bytes, 8),
                    5 => (0, Part::Bytes, 4),
                    _ => return Err(malformed()),
                };
            }
            // A `Peer` that is to be kept begins, so its fields are parsed. Any other `Peer` is skipped by
            // the next arm, like an unknown field.
            Part::FieldLength
                if self.open_peer.is_none()
                    && matches!(self.tag, CLOSER | PROVIDERS)
                    && self.choose_index() =>
            {
                self.open_peer = Some((self.tag, self.remaining.checked_sub(number).ok_or_else(malformed)?));
            }
            Part::FieldLength => {
                self.part = Part::Bytes;
                self.number = number;
                self.bytes.reserve_exact(number.min(ADDRESS_BYTES + 1));
            }
            _ if self.open_peer.is_none() && self.tag == TYPE => self.message.kind = number.min(255) as u8,
            _ => {}
        }
        Ok(())
    }

    /// Handles a field whose contents are complete.
    fn on_bytes(&mut self) {
        self.part = Part::Tag;
        let bytes = mem::take(&mut self.bytes);
        match (self.open_peer, self.tag) {
            (None, KEY) => self.message.key = bytes,
            (Some(_), ID) => self.id = PeerId::from_bytes(&bytes).ok(),
            // Addresses of other transports may be longer, or unknown here.
            (Some(_), ADDRESS) if bytes.len() <= ADDRESS_BYTES => {
                match (Multiaddr::try_from(bytes), &self.wanted) {
                    (Ok(addr), Wanted::Dialable(networks)) if !networks.may_dial_peer(&addr) => {}
                    (Ok(addr), _) => self.addrs.add(&addr),
                    (Err(_), _) => {}
                }
            }
            _ => {}
        }
    }

    /// Chooses the index for the next peer, and returns whether that peer is kept.
    ///
    /// When the list is full, peers without an address are replaced first. Otherwise all peers have equal
    /// chances (reservoir sampling), so that different servers and later lookups yield different peers.
    fn choose_index(&mut self) -> bool {
        let (peers, limit, seen) = match self.tag {
            CLOSER => (&self.message.closer, limits::DHT_CLOSER, &mut self.seen[0]),
            _ => (&self.message.providers, limits::DHT_PROVIDERS_PER_KEY, &mut self.seen[1]),
        };
        *seen += 1;
        self.peer_index = match peers.iter().position(|(_, addrs)| addrs.is_empty()) {
            _ if peers.len() < limit => peers.len(),
            Some(without_addresses) => without_addresses,
            None => fastrand::usize(..*seen),
        };
        self.peer_index < limit
    }

    /// Stores the `Peer` that has just ended in the list with the field number `tag`.
    fn on_peer_end(&mut self, tag: usize) {
        self.open_peer = None;
        let addrs = mem::take(&mut self.addrs).finish();
        let Some(peer) = self.id.take() else { return };
        let peers = if tag == CLOSER { &mut self.message.closer } else { &mut self.message.providers };
        let is_of_other_peer = matches!(self.wanted, Wanted::Sender(sender) if sender != peer);
        if is_of_other_peer || peers.iter().any(|(other, _)| *other == peer) {
            return;
        }
        match peers.get_mut(self.peer_index) {
            None => peers.push((peer, addrs)),
            Some(kept) if !addrs.is_empty() => *kept = (peer, addrs),
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests;
