//! The protocol by which peers ask each other for bodies: one question on each stream.
//!
//! ```text
//! asker    topic, proof                  each behind a length u8; the proof is that of a comparison of histories
//! holder   proof
//! asker    0, body, has_hashes u8        or    1, then for each body: body, time u64, rank u8
//! holder   status u8, hashes                   a status u8 for each
//! asker    a piece's number u16          as often as it likes, and without waiting; 65535: it has all
//! holder   the piece
//! ```
//! Each of these stands behind its length, a u16. Numbers are big-endian, and `body` is a size u32 and a hash. No body is named
//! before both proofs are right.
//!
//! The second kind of question is an offer. A keeper cannot read references, so it learns from offers what to fetch: the size, the
//! hash of the encrypted pieces, the time that the frame shows anyway, and whether the value is retained or replaced. Any other peer
//! only answers, which tells a publisher when it may leave.

use std::{
    collections::VecDeque,
    io,
    sync::Weak,
    time::{Duration, Instant},
};

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::StreamProtocol;
use smol::future;

use super::{
    cache::{Draft, Rank},
    limits,
};
use crate::{
    base::{
        model::{
            Room, Timestamp,
            large::{BodyId, read_short, write_short},
        },
        timeout::io_timeout,
    },
    engine::{api::Pieces, rooms::history::Pass},
};

pub(super) const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/body/1.0.0");

/// The statuses of a body at a peer.
pub(super) const LACKS: u8 = 0;
pub(super) const FETCHES: u8 = 1;
pub(super) const HOLDS: u8 = 2;

const HAS_ALL: [u8; 2] = [u8::MAX; 2];

/// Both directions of a stream.
pub(super) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

pub(super) enum Question {
    Get { id: BodyId, has_hashes: bool },
    Offer(Vec<Offered>),
}

pub(super) struct Offered {
    pub(super) id: BodyId,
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
            Question::Offer(bodies) => bodies.iter().for_each(|body| body.write(&mut bytes)),
        }
        bytes
    }

    /// Any input gives a question or `None`.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        match bytes.split_off_first()? {
            0 => Some(Question::Get { id: BodyId::read(&mut bytes)?, has_hashes: *bytes.first()? != 0 }),
            1 => {
                let mut bodies = Vec::new();
                while !bytes.is_empty() && bodies.len() < limits::BODY_OFFERED {
                    bodies.push(Offered::read(&mut bytes)?);
                }
                Some(Question::Offer(bodies))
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
        let id = BodyId::read(bytes)?;
        let time = Timestamp::from_bits(u64::from_be_bytes(*bytes.split_off(..8)?.first_chunk()?));
        Some(Offered { id, time, rank: Rank::of(*bytes.split_off_first()?)? })
    }
}

/// The topic and the proof in an asker's first message.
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

/// Adds pieces to a draft until it is whole, or the holder's turn is over.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`]: the holder has lied. [`io::ErrorKind::StorageFull`]: the draft's file cannot be written.
pub(super) async fn pull(stream: &mut dyn Duplex, draft: &mut Draft) -> io::Result<()> {
    let mut window = Window::default();
    let end = Instant::now() + limits::BODY_TURN;
    loop {
        let now = Instant::now();
        while now < end && draft.count + window.asked.len() < draft.pieces.count() && window.has_room() {
            send(stream, &((draft.count + window.asked.len()) as u16).to_be_bytes()).await?;
            window.on_asked(now);
        }
        if window.asked.is_empty() {
            break;
        }
        let piece = receive(stream).await?;
        window.on_piece(Instant::now());
        if !draft.pieces.has(draft.count, &piece) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        draft.add(&piece).await.map_err(|e| io::Error::new(io::ErrorKind::StorageFull, e))?;
        future::yield_now().await;
    }
    send(stream, if draft.count == draft.pieces.count() { &HAS_ALL } else { &[] }).await?;
    // The holder has freed its slot when the stream ends, so the next question displaces no other one of this node.
    receive(stream).await.map(drop).or(Ok(()))
}

/// Sends the pieces that are asked for, unless the body is evicted meanwhile. Returns whether the asker has all.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`]: the body's file is damaged.
pub(super) async fn serve(stream: &mut dyn Duplex, body: &Weak<Pieces>) -> io::Result<bool> {
    loop {
        let asked = receive(stream).await?;
        let number = asked.first_chunk().map_or(usize::MAX, |number| u16::from_be_bytes(*number).into());
        let piece = match body.upgrade().filter(|body| number < body.count()) {
            Some(body) => body.piece(number).await?,
            None => return Ok(asked == HAS_ALL),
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
    io_timeout(limits::BODY_SILENCE, write).await.map_err(of_stream)
}

pub(super) async fn receive(stream: &mut dyn Duplex) -> io::Result<Vec<u8>> {
    let read = async {
        let mut length = [0; 2];
        stream.read_exact(&mut length).await?;
        let mut message = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut message).await.map(|()| message)
    };
    io_timeout(limits::BODY_SILENCE, read).await.map_err(of_stream)
}

/// No error of a transport may pass for one about a body.
fn of_stream(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::InvalidData { io::ErrorKind::ConnectionAborted.into() } else { error }
}

/// How many pieces are asked for at once: what the path carries in a round trip and [`limits::BODY_QUEUE`]. Pure.
pub(super) struct Window {
    /// When each piece that is under way was asked for, and how many were under way with it.
    asked: VecDeque<(Instant, usize)>,
    size: usize,
    /// The least time that a piece has taken.
    fastest: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Window { asked: VecDeque::new(), size: 1, fastest: limits::BODY_SILENCE }
    }
}

impl Window {
    pub(super) fn has_room(&self) -> bool {
        self.asked.len() < self.size
    }

    pub(super) fn on_asked(&mut self, now: Instant) {
        self.asked.push_back((now, self.asked.len() + 1));
    }

    pub(super) fn on_piece(&mut self, now: Instant) {
        let Some((asked, under_way)) = self.asked.pop_front() else { return };
        let time = now - asked;
        self.fastest = self.fastest.min(time);
        let micros = |time: Duration| time.as_micros() as u64;
        let allowed = micros(self.fastest + limits::BODY_QUEUE);
        let fitting = (under_way as u64 * allowed).div_ceil(micros(time).max(1));
        self.size = (self.size + 1).min(fitting.min(limits::BODY_WINDOW as u64) as usize);
    }
}
