//! What things weigh on the wire.

use anyhow::{Result, anyhow};
use libp2p::Multiaddr;
use warren::internal::Timestamp;
use warren::internal::envelope;
use warren::internal::envelope::Body;
use warren::internal::{Nick, Room};
use warren_gossip::RawMessage;

use super::MessageId;
use super::ROOM;

/// Around the bytes of a stream in one packet: IPv4 20, UDP 8, QUIC's short header with an ID of 8 bytes and a
/// number of 2 (11), its tag 16, the head of the stream frame 6; and a second packet for every other one that
/// acknowledges, of 28 + 27 + 6 = 61 bytes. Unit: bytes.
const PACKET: u64 = 61 + 61 / 2;

/// Bytes of a stream that one packet carries.
const PAYLOAD: usize = 1200;

/// A dial of a node of the DHT with one question or record, as `limits::DHT_PROVIDE_FIRST` has it: 60 kB for eight of
/// them. Other dials are counted likewise. Unit: bytes, both ways.
pub(crate) const DIAL: u64 = 60_000 / 8;

/// A question over a connection that is there, and an answer with 32 providers at two addresses. Unit: bytes, both ways.
pub(crate) const ANSWER: u64 = 2_400;

/// Bytes of what nodes say: of real envelopes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    text: usize,
    here: usize,
}

impl Sizes {
    /// Of a text of `size` bytes, and of an announcement with four addresses.
    pub(crate) fn new(size: usize) -> Result<Self> {
        let key = warren::internal::identity::from_seed(1);
        let room: Room = ROOM.parse().map_err(|e| anyhow!("{e:?}"))?;
        let nick: Nick = "node-1234".parse().map_err(|e| anyhow!("{e:?}"))?;
        let addrs: Vec<Multiaddr> = [
            "/ip4/192.0.2.7/udp/40321/quic-v1",
            "/ip4/192.0.2.7/tcp/40321",
            "/ip6/2001:db8:1:2:3:4:5:6/udp/40321/quic-v1",
            "/ip6/2001:db8:1:2:3:4:5:6/tcp/40321",
        ]
        .iter()
        .map(|addr| addr.parse())
        .collect::<std::result::Result<_, _>>()?;
        let time = Timestamp::from_ms(1_800_000_000_000);
        let length =
            |body: Body| Ok::<_, anyhow::Error>(envelope::seal(&key, &room, &nick, time, &body)?.len());
        Ok(Sizes {
            text: length(Body::text("x".repeat(size)))?,
            here: length(Body::Here(addrs, Vec::new()))?,
        })
    }

    /// What stands for an envelope: the number of the message, and as many bytes as an envelope has.
    pub(crate) fn data(&self, number: MessageId, is_text: bool) -> Vec<u8> {
        let mut data = number.to_be_bytes().to_vec();
        data.resize(if is_text { self.text } else { self.here }, 0);
        data
    }
}

/// The number of the message with this data.
pub(crate) fn number(data: &[u8]) -> Option<MessageId> {
    data.first_chunk().map(|number| MessageId::from_be_bytes(*number))
}

/// The numbers of the messages among the bytes that a router sends.
pub(crate) fn messages(bytes: &[u8]) -> impl Iterator<Item = MessageId> {
    RawMessage::read_all(bytes).filter_map(|message| number(message.data))
}

/// What so many bytes of a stream take on the wire. Unit: bytes.
pub(crate) fn on_wire(bytes: usize) -> u64 {
    bytes as u64 + PACKET * bytes.div_ceil(PAYLOAD) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_weighs_what_its_text_does_and_its_proof() {
        let (empty, long) = (Sizes::new(1).expect("signed"), Sizes::new(101).expect("signed"));
        assert!(long.text - empty.text >= 100 && long.text - empty.text <= 103, "{empty:?} {long:?}");
        assert!(empty.text > 37 + 64 && empty.here > empty.text + 4 * 8);
        assert_eq!(empty.data(7, true).len(), empty.text);
        assert_eq!(number(&empty.data(7, false)), Some(7));
    }
}
