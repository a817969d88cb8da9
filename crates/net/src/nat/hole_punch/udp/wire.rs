//! Encodes the messages by which two peers negotiate a UDP punch (`/warren/punch/1.0.0`). Each message is
//! prefixed with its length as one byte.
//!
//! Each peer sends a hello, which describes how its NAT assigns external ports. The initiator then sends
//! `go`, and both begin to send datagrams that contain the hello's token, which identifies the punch.
//!
//! ```text
//! hello: kind (1 endpoint-independent, 2 sequential, 3 random), IPv4 address (4), port (2, big-endian),
//!        step (2, big-endian, signed), token (16)
//! go:    empty
//! ```
//! Kinds 1 and 3 use `step` for other purposes:
//! - kind 1: bit 0 is always set, and says that the node restricts its probes to the peer's block. Bit 1 says
//!   that the mapping is unknown;
//! - kind 3: a nonzero step holds the [`Block`]'s offset (high 4 bits) and its size minus one (low 12 bits),
//!   and port is the block's first port. The offset is the number of bits by which ports are rotated left
//!   before they are compared with the block.

use std::net::{Ipv4Addr, SocketAddrV4};

use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{Error, Nat, PunchToken};
use crate::nat::stun::block::Block;

/// One side's NAT, and the token of the punch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PunchHello {
    pub(super) nat: Nat,
    pub(super) token: PunchToken,
}

/// Length of an encoded hello: the sum of its fields.
const HELLO_BYTES: usize = 1 + 4 + 2 + 2 + 16;

/// The `kind` of both [`Nat::EndpointIndependent`] and [`Nat::Unknown`] in a hello.
const ENDPOINT_INDEPENDENT: u8 = 1;

/// The `kind` of [`Nat::Sequential`] in a hello.
const SEQUENTIAL: u8 = 2;

/// The `kind` of both [`Nat::Random`] and [`Nat::Block`] in a hello.
const RANDOM: u8 = 3;

/// The bit of `step` which says that the node restricts its probes to the peer's block.
const PROBES_BLOCKS: i16 = 1;

/// The bit of `step` that marks [`Nat::Unknown`].
const IS_UNKNOWN: i16 = 2;

/// Number of low bits of `step` that hold a block's size minus one. The bits above hold its offset.
const SIZE_BITS: u32 = 12;

impl Nat {
    /// Encodes kind, address, port and step, as in a hello.
    pub fn to_bytes(self) -> [u8; 9] {
        let (kind, port, step) = match self {
            Nat::EndpointIndependent { addr } => (ENDPOINT_INDEPENDENT, addr.port(), PROBES_BLOCKS),
            Nat::Unknown { addr } => (ENDPOINT_INDEPENDENT, addr.port(), PROBES_BLOCKS | IS_UNKNOWN),
            Nat::Sequential { last, step } => (SEQUENTIAL, last.port(), step),
            Nat::Random { .. } => (RANDOM, 0, 0),
            Nat::Block { block, .. } => {
                let offset_and_size = u16::from(block.offset) << SIZE_BITS | (block.size - 1);
                (RANDOM, block.first, offset_and_size.cast_signed())
            }
        };
        let [a, b, c, d] = self.ip().octets();
        let [p0, p1] = port.to_be_bytes();
        let [s0, s1] = step.to_be_bytes();
        [kind, a, b, c, d, p0, p1, s0, s1]
    }

    /// Decodes the result of [`Self::to_bytes`]. Returns `None` for invalid bytes, including all zeros.
    pub fn from_bytes([kind, a, b, c, d, p0, p1, s0, s1]: [u8; 9]) -> Option<Self> {
        let ip = Ipv4Addr::new(a, b, c, d);
        let port = u16::from_be_bytes([p0, p1]);
        let step = i16::from_be_bytes([s0, s1]);
        let addr = SocketAddrV4::new(ip, port);
        let size_minus_one = step.cast_unsigned() & ((1 << SIZE_BITS) - 1);
        Some(match kind {
            ENDPOINT_INDEPENDENT if port == 0 => return None,
            ENDPOINT_INDEPENDENT if step & IS_UNKNOWN != 0 => Nat::Unknown { addr },
            ENDPOINT_INDEPENDENT => Nat::EndpointIndependent { addr },
            SEQUENTIAL => Nat::Sequential { last: addr, step },
            RANDOM if size_minus_one != 0 => {
                let offset = (step.cast_unsigned() >> SIZE_BITS) as u8;
                let block = Block { offset, first: port, size: size_minus_one + 1, reuses_ports: false };
                Nat::Block { ip, block }
            }
            RANDOM => Nat::Random { ip },
            _ => return None,
        })
    }
}

pub(super) async fn write(stream: &mut (impl AsyncWrite + Unpin), hello: &PunchHello) -> Result<(), Error> {
    let bytes = [&[HELLO_BYTES as u8][..], &hello.nat.to_bytes(), &hello.token].concat();
    stream.write_all(&bytes).await?;
    Ok(stream.flush().await?)
}

pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<PunchHello, Error> {
    let mut bytes = [0; 1 + HELLO_BYTES];
    stream.read_exact(&mut bytes).await?;
    let [length, kind, a, b, c, d, p0, p1, s0, s1, token @ ..] = bytes;
    if usize::from(length) != HELLO_BYTES {
        return Err(Error::Malformed);
    }
    let nat = Nat::from_bytes([kind, a, b, c, d, p0, p1, s0, s1]).ok_or(Error::Malformed)?;
    Ok(PunchHello { nat, token })
}

pub(super) async fn write_go(stream: &mut (impl AsyncWrite + Unpin)) -> Result<(), Error> {
    stream.write_all(&[0]).await?;
    Ok(stream.flush().await?)
}

pub(super) async fn read_go(stream: &mut (impl AsyncRead + Unpin)) -> Result<(), Error> {
    let mut length = [0];
    stream.read_exact(&mut length).await?;
    if length == [0] { Ok(()) } else { Err(Error::Malformed) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_survives_encoding_and_decoding() {
        let (ip, addr) = (Ipv4Addr::new(203, 0, 113, 9), "203.0.113.9:4001".parse().expect("valid"));
        for nat in [
            Nat::EndpointIndependent { addr },
            Nat::Unknown { addr },
            Nat::Sequential { last: addr, step: -3 },
            Nat::Random { ip },
        ] {
            let hello = PunchHello { nat, token: [7; 16] };
            let mut wire = Vec::new();
            smol::block_on(write(&mut wire, &hello)).expect("writes");
            assert_eq!(wire.len(), 1 + HELLO_BYTES);
            assert_eq!(smol::block_on(read(&mut &wire[..])).expect("reads"), hello);
        }
    }

    #[test]
    fn a_block_has_the_kind_of_random_ports() {
        let block = Block { offset: 4, first: 0xab01, size: 4096, reuses_ports: false };
        let hello = PunchHello { nat: Nat::Block { ip: Ipv4Addr::new(192, 0, 2, 1), block }, token: [5; 16] };
        let mut wire = Vec::new();
        smol::block_on(write(&mut wire, &hello)).expect("writes");
        assert_eq!(wire[..10], [25, 3, 192, 0, 2, 1, 0xab, 1, 0x4f, 0xff]);
        assert_eq!(smol::block_on(read(&mut &wire[..])).expect("reads"), hello);
    }

    #[test]
    fn a_hello_has_these_bytes() {
        let nat = Nat::Sequential { last: "192.0.2.1:258".parse().expect("valid"), step: 2 };
        let mut wire = Vec::new();
        smol::block_on(write(&mut wire, &PunchHello { nat, token: [5; 16] })).expect("writes");
        assert_eq!(wire[..10], [25, 2, 192, 0, 2, 1, 1, 2, 0, 2]);
        assert_eq!(wire[10..], [5; 16]);
        let addr = "192.0.2.1:258".parse().expect("valid");
        assert_eq!(Nat::EndpointIndependent { addr }.to_bytes(), [1, 192, 0, 2, 1, 1, 2, 0, 1]);
        assert_eq!(Nat::Unknown { addr }.to_bytes(), [1, 192, 0, 2, 1, 1, 2, 0, 3]);
    }
}
