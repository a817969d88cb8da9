//! The protocol by which peers ask each other for large payloads. Each stream carries one question.
//!
//! A large payload is sent in pieces that each have their own hash. A proof shows that a peer has access to
//! the room, and a rank is a large payload's priority against eviction.
//!
//! ```text
//! asker    topic, proof                  each behind a length u8; the proof is that of a comparison of histories
//! holder   proof
//! asker    0, large payload, has_hashes u8        or    1, then for each large payload: large payload, time u64, rank u8
//! holder   status u8, hashes                   a status u8 for each
//! asker    a piece's number u16          as often as it likes, and without waiting; 65535: it has all
//! holder   the piece
//! ```
//! The *asker* opens the stream, and the holder answers. Lines 3 and 4 show the two kinds of question side by
//! side: 0 requests a large payload, and 1 is an offer. Each of these messages is prefixed with its length, a
//! u16. Numbers are big-endian, and `body` is a size u32 and a hash. No large payload is named until both
//! sides have proved their access to the room.
//!
//! An offer lists large payloads. A keeper cannot read references. It learns from offers what to fetch: the
//! size, the hash of the encrypted pieces, the time (which the encrypted message shows anyway), and whether
//! the message is retained or replaced. Any other peer only answers with its statuses, which tell a publisher
//! when it may leave.

use std::{
    collections::VecDeque,
    io,
    sync::Weak,
    time::{Duration, Instant},
};

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::StreamProtocol;
use smol::future;
use warren_base::timeout::io_timeout;
use warren_model::{
    Pass, Room, Timestamp,
    large::{PayloadId, read_short, write_short},
};

use super::{
    cache::{Draft, Rank},
    limits,
};
use crate::api::Pieces;

/// Maximum number of pieces that have been requested and have not arrived. It is enough for 80 Mbit/s at 100
/// ms.
const PAYLOAD_WINDOW: usize = 64;

/// Target for the queueing delay of pieces on the network path. Fewer are requested while they wait longer,
/// because chat messages would wait behind them.
const PAYLOAD_QUEUE: Duration = Duration::from_millis(20);

pub(super) const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/body/1.0.0");

/// The status of a peer that neither has a large payload nor is fetching it.
pub(super) const LACKS: u8 = 0;
/// The status of a peer that is fetching a large payload.
pub(super) const FETCHES: u8 = 1;
/// The status of a peer that has the complete large payload.
pub(super) const HOLDS: u8 = 2;

/// The piece number by which the asker reports that it has the complete large payload.
const HAS_ALL: [u8; 2] = [u8::MAX; 2];

/// A stream that can be both read and written.
pub(super) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

pub(super) enum Question {
    /// Requests a large payload. With `has_hashes`, the asker has the hashes of the pieces already.
    Get { id: PayloadId, has_hashes: bool },
    /// Lists large payloads, and asks for the peer's status for each.
    Offer(Vec<Offered>),
}

/// The description of a large payload in an offer, and in the header of its file.
pub(super) struct Offered {
    pub(super) id: PayloadId,
    /// The timestamp of the latest message that refers to the large payload.
    pub(super) time: Timestamp,
    pub(super) rank: Rank,
}

impl Question {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![u8::from(matches!(self, Question::Offer(_)))];
        match self {
            Question::Get { id, has_hashes } => {
                id.write(&mut bytes);
                bytes.push(u8::from(*has_hashes));
            }
            Question::Offer(payloads) => {
                for payload in payloads {
                    payload.write(&mut bytes);
                }
            }
        }
        bytes
    }

    /// Parses a question, or returns `None` if it is malformed.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        match bytes.split_off_first()? {
            0 => Some(Question::Get { id: PayloadId::read(&mut bytes)?, has_hashes: *bytes.first()? != 0 }),
            1 => {
                let mut payloads = Vec::new();
                while !bytes.is_empty() && payloads.len() < limits::PAYLOAD_OFFERED {
                    payloads.push(Offered::read(&mut bytes)?);
                }
                Some(Question::Offer(payloads))
            }
            _ => None,
        }
    }
}

impl Offered {
    pub(super) fn write(&self, bytes: &mut Vec<u8>) {
        self.id.write(bytes);
        bytes.extend_from_slice(&self.time.bits().to_be_bytes());
        bytes.push(self.rank as u8);
    }

    pub(super) fn read(bytes: &mut &[u8]) -> Option<Self> {
        let id = PayloadId::read(bytes)?;
        let time = Timestamp::from_bits(u64::from_be_bytes(*bytes.split_off(..8)?.first_chunk()?));
        Some(Offered { id, time, rank: Rank::from_byte(*bytes.split_off_first()?)? })
    }
}

/// Parses an asker's first message into the topic and the proof.
pub(super) fn read_hello(mut bytes: &[u8]) -> Option<(Room, &[u8])> {
    Some((str::from_utf8(read_short(&mut bytes)?).ok()?.parse().ok()?, read_short(&mut bytes)?))
}

/// Exchanges proofs, asks a question, and returns the answer.
pub(super) async fn ask(
    stream: &mut dyn Duplex,
    topic: &Room,
    pass: &Pass,
    question: &[u8],
) -> io::Result<Vec<u8>> {
    let mut hello = Vec::new();
    write_short(topic.as_str().as_bytes(), &mut hello);
    write_short(pass.proof(), &mut hello);
    send(stream, &hello).await?;
    if !pass.accepts(&receive(stream).await?) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    send(stream, question).await?;
    receive(stream).await
}

/// Adds pieces to a draft (an incomplete large payload) until it is complete, or [`limits::PAYLOAD_TURN`] has
/// passed.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if a piece does not match its hash, and [`io::ErrorKind::StorageFull`] if
/// the draft's file cannot be written.
pub(super) async fn pull(stream: &mut dyn Duplex, draft: &mut Draft) -> io::Result<()> {
    let mut window = Window::default();
    let deadline = Instant::now() + limits::PAYLOAD_TURN;
    loop {
        let now = Instant::now();
        while now < deadline && window.has_capacity() {
            let next_piece = draft.piece_count + window.outstanding.len();
            if next_piece >= draft.pieces.count() {
                break;
            }
            send(stream, &(next_piece as u16).to_be_bytes()).await?;
            window.on_asked(now);
        }
        if window.outstanding.is_empty() {
            break;
        }
        let piece = receive(stream).await?;
        window.on_piece(Instant::now());
        if !draft.pieces.verify_piece(draft.piece_count, &piece) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        draft.add(&piece).await.map_err(|e| io::Error::new(io::ErrorKind::StorageFull, e))?;
        future::yield_now().await;
    }
    // An empty message tells the holder that this node stops without the complete large payload.
    send(stream, if draft.piece_count == draft.pieces.count() { &HAS_ALL } else { &[] }).await?;
    // Wait for the end of the stream. The holder serves only a few streams of each peer, and has freed this
    // one's slot by then. So this node's next question does not make the holder close another stream of this
    // node.
    receive(stream).await.map(drop).or(Ok(()))
}

/// Sends the requested pieces, unless the large payload is evicted meanwhile. Returns whether the asker has
/// the complete large payload.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the large payload's file is damaged.
pub(super) async fn serve(stream: &mut dyn Duplex, payload: &Weak<Pieces>) -> io::Result<bool> {
    loop {
        let request = receive(stream).await?;
        // A request that names no piece of the large payload, such as `HAS_ALL` or an empty one, ends the
        // stream.
        let number = request.first_chunk().map_or(usize::MAX, |number| u16::from_be_bytes(*number).into());
        let piece = match payload.upgrade().filter(|payload| number < payload.count()) {
            Some(payload) => payload.piece(number).await?,
            None => return Ok(request == HAS_ALL),
        };
        send(stream, &piece).await?;
        future::yield_now().await;
    }
}

pub(super) async fn send(stream: &mut dyn Duplex, message: &[u8]) -> io::Result<()> {
    let bytes = [&(message.len() as u16).to_be_bytes(), message].concat();
    let write = async {
        stream.write_all(&bytes).await?;
        stream.flush().await
    };
    io_timeout(limits::PAYLOAD_SILENCE, write).await.map_err(mask_invalid_data)
}

pub(super) async fn receive(stream: &mut dyn Duplex) -> io::Result<Vec<u8>> {
    let read = async {
        let mut length = [0; 2];
        stream.read_exact(&mut length).await?;
        let mut message = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut message).await.map(|()| message)
    };
    io_timeout(limits::PAYLOAD_SILENCE, read).await.map_err(mask_invalid_data)
}

/// Maps a transport's `InvalidData` to another kind, so that it is not mistaken for a damaged large payload.
fn mask_invalid_data(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::InvalidData { io::ErrorKind::ConnectionAborted.into() } else { error }
}

/// Limits the number of outstanding requests for pieces to what the path carries in one round trip plus
/// [`PAYLOAD_QUEUE`].
pub(super) struct Window {
    /// For each outstanding piece, when it was requested, and how many were then outstanding including it.
    outstanding: VecDeque<(Instant, usize)>,
    /// The current limit on outstanding pieces.
    size: usize,
    /// The shortest time that a piece has taken.
    fastest: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Window { outstanding: VecDeque::new(), size: 1, fastest: limits::PAYLOAD_SILENCE }
    }
}

impl Window {
    pub(super) fn has_capacity(&self) -> bool {
        self.outstanding.len() < self.size
    }

    pub(super) fn on_asked(&mut self, now: Instant) {
        self.outstanding.push_back((now, self.outstanding.len() + 1));
    }

    pub(super) fn on_piece(&mut self, now: Instant) {
        let Some((asked_at, under_way)) = self.outstanding.pop_front() else { return };
        let time = now - asked_at;
        self.fastest = self.fastest.min(time);
        let micros = |time: Duration| time.as_micros() as u64;
        let allowed = micros(self.fastest + PAYLOAD_QUEUE);
        // `under_way` pieces took `time`, so `fitting` pieces would take `allowed`. The window shrinks to
        // that at once, but grows by at most one for each piece.
        let fitting = (under_way as u64 * allowed).div_ceil(micros(time).max(1));
        self.size = (self.size + 1).min(fitting.min(PAYLOAD_WINDOW as u64) as usize);
    }
}
