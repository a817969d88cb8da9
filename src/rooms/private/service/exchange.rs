//! The protocol by which peers hand on notices.

use std::{io, sync::Arc, time::Instant};

use futures::AsyncWriteExt;
use libp2p::{PeerId, Stream, StreamProtocol};
use sha2::{Digest, Sha256};

use super::{Known, PrivateRooms};
use crate::{
    limits,
    protocols::{Caller, StreamEvent, frame},
    rate_limit::{self, Rate},
    rooms::{
        Room,
        private::{RoomId, keys::random, notice::Revision},
    },
    timeout::io_timeout,
};

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/notice/1.0.0");

/// Bytes of a message with two notices.
const ANSWER_BYTES: usize = 2 * limits::NOTICE_BYTES + 512;

/// Questions of one peer.
const PACE: Rate = Rate { burst: limits::NOTICE_BURST, interval: limits::NOTICE_PACE };

/// An event of the protocol.
pub type Incoming = StreamEvent<Exchanged>;

/// The result of a task.
pub enum Exchanged {
    /// A peer asks.
    Asked(Caller, Message, Stream),
    /// A peer has handed on a notice.
    Pushed(RoomId, Message),
    Answered(NoticeAnswer),
    Nothing,
}

/// What a peer has answered.
pub struct NoticeAnswer {
    peer: PeerId,
    room: Room,
    result: io::Result<Message>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Message {
    #[prost(bytes = "vec", tag = "1")]
    salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    room: Vec<u8>,
    #[prost(uint32, tag = "3")]
    epoch: u32,
    #[prost(fixed64, tag = "4")]
    time: u64,
    #[prost(bytes = "vec", tag = "5")]
    sender: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    pub(super) notice: Vec<u8>,
    #[prost(bytes = "vec", tag = "7")]
    pub(super) proof: Vec<u8>,
    /// The sender has a notice that lost against the present one, and owners should know it.
    #[prost(bool, tag = "8")]
    has_lost: bool,
    #[prost(bytes = "vec", tag = "9")]
    pub(super) lost: Vec<u8>,
}

impl Message {
    fn new(Revision { epoch, time, sender }: Revision, room: Vec<u8>, proof: Vec<u8>) -> Self {
        Message { room, epoch, time, sender, proof, ..Message::default() }
    }

    fn revision(&self) -> Revision {
        Revision { epoch: self.epoch, time: self.time, sender: self.sender.clone() }
    }
}

/// A peer that knows the room can tell that a message is about it. `role`: that of the sender, so that no peer can send it back.
fn hash(role: &[u8], salt: &[u8], room: &RoomId) -> Vec<u8> {
    Sha256::new_with_prefix(role).chain_update(salt).chain_update(room).finalize().to_vec()
}

impl PrivateRooms {
    /// Asks a peer for a newer notice, and hands on a newer one.
    pub(super) fn ask(&mut self, name: Room, peer: PeerId) {
        let Some(known) = self.rooms.get_mut(&name).filter(|known| known.is_joined) else { return };
        let Ok(salt) = random::<16>() else { return };
        known.asked += 1;
        let (ours, id) = (known.revision().clone(), *known.id());
        let notice = known.access().map(|access| access.notice().clone());
        let proof = known.access().map(|access| access.pass(&self.own.peer, &peer).proof().to_vec());
        let room = hash(b"ask", &salt, &id);
        let has_lost = known.access().is_some_and(|access| access.lost().is_some());
        let ask = Message {
            salt: salt.to_vec(),
            has_lost,
            ..Message::new(ours.clone(), room, proof.unwrap_or_default())
        };
        let stream = self.protocol.open(peer);
        self.protocol.spawn(async move {
            let expected = hash(b"answer", &salt, &id);
            let exchange = exchange(stream, &ask, &expected, &ours, notice);
            let result = io_timeout(limits::NOTICE_TIMEOUT, exchange).await;
            Exchanged::Answered(NoticeAnswer { peer, room: name, result })
        });
    }

    pub fn on_event(&mut self, event: Incoming) {
        match event {
            StreamEvent::Inbound(caller, mut stream) => {
                let Some(pace) = PACE.take(self.paces.get(&caller.peer).copied(), Instant::now()) else {
                    return;
                };
                rate_limit::store(&mut self.paces, limits::CONNECTIONS as usize, caller.peer, pace);
                let read = async move {
                    let ask = frame::read(&mut stream, limits::NOTICE_ASK_BYTES);
                    match io_timeout(limits::NOTICE_TIMEOUT, ask).await {
                        Ok(ask) => Exchanged::Asked(caller, ask, *stream),
                        Err(_) => Exchanged::Nothing,
                    }
                };
                self.protocol.serve(caller, read, Exchanged::Nothing);
            }
            StreamEvent::Done(Exchanged::Asked(caller, ask, stream)) => self.answer(caller, &ask, stream),
            StreamEvent::Done(Exchanged::Pushed(id, push)) => self.on_notice(&id, &push.notice),
            StreamEvent::Done(Exchanged::Answered(NoticeAnswer { peer, room, result })) => {
                self.on_answer(peer, &room, result);
            }
            StreamEvent::Done(Exchanged::Nothing) => {}
        }
    }

    fn answer(&mut self, caller: Caller, ask: &Message, mut stream: Stream) {
        let is_it =
            |(_, known): &(&Room, &Known)| known.is_joined && ask.room == hash(b"ask", &ask.salt, known.id());
        let Some((name, known)) = self.rooms.iter().find(is_it) else { return };
        let Some(access) = known.access() else { return };
        let (ours, theirs, id) = (access.revision().clone(), ask.revision(), *access.id());
        let proof = access.pass(&self.own.peer, &caller.peer).proof().to_vec();
        let mut answer = Message::new(ours.clone(), hash(b"answer", &ask.salt, &id), proof);
        if theirs < ours {
            answer.notice = access.notice().to_vec();
        }
        let lost = access.lost().filter(|_| access.is_other_owner(&caller.peer));
        answer.lost = lost.map(|lost| lost.to_vec()).unwrap_or_default();
        let asks_back = ask.has_lost && access.is_owner();
        let name = name.clone();
        let respond = async move {
            let exchange = async {
                frame::write(&mut stream, &answer).await?;
                match theirs > ours {
                    true => frame::read(&mut stream, ANSWER_BYTES).await.map(Some),
                    false => stream.close().await.map(|()| None),
                }
            };
            match io_timeout(limits::NOTICE_TIMEOUT, exchange).await {
                Ok(Some(push)) => Exchanged::Pushed(id, push),
                _ => Exchanged::Nothing,
            }
        };
        self.protocol.serve(caller, respond, Exchanged::Nothing);
        self.on_proof(&caller.peer, &name, &ask.proof);
        if asks_back {
            self.queue.push_back((name, caller.peer));
        }
    }
}

/// The caller's part. `expected`: what only a peer that knows the room can answer.
async fn exchange(
    stream: impl Future<Output = io::Result<Stream>>,
    ask: &Message,
    expected: &[u8],
    ours: &Revision,
    notice: Option<Arc<[u8]>>,
) -> io::Result<Message> {
    let mut stream = stream.await?;
    frame::write(&mut stream, ask).await?;
    let answer: Message = frame::read(&mut stream, ANSWER_BYTES).await?;
    if answer.room != expected {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    if let Some(notice) = notice.filter(|_| answer.revision() < *ours) {
        let push = Message { notice: notice.to_vec(), ..Message::default() };
        frame::write(&mut stream, &push).await?;
    }
    stream.close().await?;
    Ok(answer)
}
