//! The protocol by which peers hand on notices.

use std::{io, sync::Arc, time::Instant};

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::{PeerId, Stream, StreamProtocol};
use sha2::{Digest, Sha256};

use super::PrivateRooms;
use crate::{
    base::{
        features,
        model::{Room, invitation::secret::RoomId},
        rate_limit::Rate,
        timeout::io_timeout,
    },
    engine::rooms::private::{Access, access::News, keys::random, known::Known, limits, notice::Revision},
    net::{
        protocols::{Caller, StreamEvent, frame},
        relay::limits::CONNECTIONS,
    },
};

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/notice/1.0.0");

/// Bytes of a message with two notices and a lineage.
const ANSWER_BYTES: usize = 2 * limits::NOTICE_BYTES + limits::LINEAGE_BYTES + 512;

/// Questions of one peer.
const PACE: Rate = Rate { burst: limits::NOTICE_BURST, interval: limits::NOTICE_PACE };

/// An event of the protocol.
pub type Incoming = StreamEvent<Exchanged>;

/// The result of a task.
pub enum Exchanged {
    /// A peer asks.
    Asked(Caller, Message, Stream),
    /// A peer has handed on a notice.
    Pushed(PeerId, RoomId, Message),
    Answered(NoticeAnswer),
    Nothing,
}

/// What a peer has answered.
pub struct NoticeAnswer {
    peer: PeerId,
    room: Room,
    result: io::Result<Message>,
}

/// The caller's side of one exchange.
pub(super) struct Question {
    pub(super) peer: PeerId,
    pub(super) room: Room,
    pub(super) ask: Message,
    /// What only a peer that knows the room can answer.
    expected: Vec<u8>,
    /// `None`: the room has never opened.
    notice: Option<Arc<[u8]>>,
    lineage: Vec<u8>,
    forks: Vec<Vec<u8>>,
}

/// The other side.
pub(super) struct Reply {
    pub(super) room: RoomId,
    pub(super) answer: Message,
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
    /// Of the sender's lineage and forks. Nodes with 0.2 or 0.3 send none, and use the two fields above for one fork.
    #[prost(bytes = "vec", tag = "10")]
    pub(super) digest: Vec<u8>,
    #[prost(bytes = "vec", tag = "11")]
    lineage: Vec<u8>,
    /// Only to members.
    #[prost(bytes = "vec", repeated, tag = "12")]
    forks: Vec<Vec<u8>>,
    /// As an owner, the sender honours the terms of invitations. Nodes before 0.5 do not.
    #[prost(bool, tag = "13")]
    pub(super) knows_terms: bool,
}

impl Message {
    fn new(Revision { epoch, time, sender }: Revision, room: Vec<u8>, proof: Vec<u8>) -> Self {
        Message { room, epoch, time, sender, proof, knows_terms: true, ..Message::default() }
    }

    /// `None`: it has none.
    pub(super) fn news<'a>(&'a self, from: &'a PeerId) -> Option<News<'a>> {
        let Message { notice, lineage, forks, .. } = self;
        (!notice.is_empty()).then_some(News { notice, lineage, forks, from: Some(from), settled: 0 })
    }

    /// Whether both senders know of lineages, and differ in theirs or in their forks.
    fn differs_from(&self, other: &Message) -> bool {
        !self.digest.is_empty() && !other.digest.is_empty() && self.digest != other.digest
    }

    /// Whether its sender is to get the notice of another one.
    fn lacks(&self, other: &Message) -> bool {
        self.revision() < other.revision() || self.differs_from(other)
    }

    fn revision(&self) -> Revision {
        Revision { epoch: self.epoch, time: self.time, sender: self.sender.clone() }
    }
}

/// A peer that knows the room can tell that a message is about it. `role`: that of the sender, so that no peer can send it back.
fn hash(role: &[u8], salt: &[u8], room: &RoomId) -> Vec<u8> {
    Sha256::new_with_prefix(role).chain_update(salt).chain_update(room).finalize().to_vec()
}

/// As many forks as have the size of one notice. The others get their turn in later exchanges.
fn forks_for(access: &Access, peer: &PeerId) -> Vec<Vec<u8>> {
    let (mut forks, mut bytes) = (if access.lists(peer) { access.encode_forks() } else { Vec::new() }, 0);
    fastrand::shuffle(&mut forks);
    forks.retain(|fork| {
        bytes += fork.len();
        bytes == fork.len() || bytes <= limits::NOTICE_BYTES
    });
    forks
}

impl PrivateRooms {
    /// `None`: this node has left the room.
    pub(super) fn question(&self, peer: PeerId, name: &Room) -> Option<Question> {
        let known = self.rooms.get(name).filter(|known| known.is_joined)?;
        let (salt, access) = (random::<16>().ok()?, known.access());
        let proof = access.map(|access| access.pass(&self.own.peer, &peer).proof().to_vec());
        let room = hash(b"ask", &salt, known.id());
        let ask = Message {
            salt: salt.to_vec(),
            has_lost: access.is_some_and(|access| access.lost().is_some()),
            digest: known.last_access().map_or(vec![0], Access::digest),
            ..Message::new(known.revision().clone(), room, proof.unwrap_or_default())
        };
        let (expected, notice) = (hash(b"answer", &salt, known.id()), known.notice().cloned());
        let lineage = known.last_access().map(Access::encode_lineage).unwrap_or_default();
        let forks = access.map(|access| forks_for(access, &peer)).unwrap_or_default();
        Some(Question { peer, room: name.clone(), ask, expected, notice, lineage, forks })
    }

    /// Asks a peer for a newer notice, and hands on a newer one.
    pub(super) fn ask(&mut self, question: Question) {
        #[cfg(test)]
        if let Some(held) = &mut self.held {
            return held.push(question);
        }
        let stream = self.protocol.open(question.peer);
        self.protocol.spawn(async move {
            let result = io_timeout(limits::NOTICE_TIMEOUT, question.exchange(stream)).await;
            Exchanged::Answered(NoticeAnswer { peer: question.peer, room: question.room, result })
        });
    }

    /// Handles an event of [`Self::next`].
    pub(crate) fn on_stream(&mut self, event: Incoming, now: Instant) {
        if !features::PRIVATE.is_built {
            return;
        }
        match event {
            StreamEvent::Inbound(caller, mut stream) => {
                if !self.may_ask(caller.peer, now) {
                    return;
                }
                let read = async move {
                    let ask = frame::read(&mut stream, limits::NOTICE_ASK_BYTES);
                    match io_timeout(limits::NOTICE_TIMEOUT, ask).await {
                        Ok(ask) => Exchanged::Asked(caller, ask, *stream),
                        Err(_) => Exchanged::Nothing,
                    }
                };
                self.protocol.serve(caller, read, Exchanged::Nothing);
            }
            StreamEvent::Done(Exchanged::Asked(caller, ask, stream)) => {
                self.answer(caller, &ask, stream, now)
            }
            StreamEvent::Done(Exchanged::Pushed(peer, id, push)) => self.on_push(&peer, &id, &push, now),
            StreamEvent::Done(Exchanged::Answered(NoticeAnswer { peer, room, result })) => {
                self.on_answer(&peer, &room, result, now);
            }
            StreamEvent::Done(Exchanged::Nothing) => {}
        }
    }

    /// Counts a question of a peer, unless it asks too often.
    pub(super) fn may_ask(&mut self, peer: PeerId, now: Instant) -> bool {
        PACE.admit_key(&mut self.paces, CONNECTIONS as usize, peer, now)
    }

    fn answer(&mut self, caller: Caller, ask: &Message, mut stream: Stream, now: Instant) {
        let Some(Reply { room, answer }) = self.reply(&caller.peer, ask, now) else { return };
        let is_behind = answer.lacks(ask);
        let respond = async move {
            let exchange = async {
                frame::write(&mut stream, &answer).await?;
                match is_behind {
                    true => frame::read(&mut stream, ANSWER_BYTES).await.map(Some),
                    false => stream.close().await.map(|()| None),
                }
            };
            match io_timeout(limits::NOTICE_TIMEOUT, exchange).await {
                Ok(Some(push)) => Exchanged::Pushed(caller.peer, room, push),
                _ => Exchanged::Nothing,
            }
        };
        self.protocol.serve(caller, respond, Exchanged::Nothing);
    }

    /// Handles a question. `None`: this node is not in that room, or cannot read it.
    pub(super) fn reply(&mut self, peer: &PeerId, ask: &Message, now: Instant) -> Option<Reply> {
        let is_it =
            |(_, known): &(&Room, &Known)| known.is_joined && ask.room == hash(b"ask", &ask.salt, known.id());
        let (name, known) = self.rooms.iter().find(is_it)?;
        // A member with another notice may have taken this node back in.
        let is_shut_out = known.access().is_none() && known.notice().is_some();
        if is_shut_out && !ask.proof.is_empty() && ask.revision() != *known.revision() {
            self.questions.ask(peer, name);
        }
        let (name, access, room) = (name.clone(), known.access()?, *known.id());
        let proof = access.pass(&self.own.peer, peer).proof().to_vec();
        let mut answer = Message::new(access.revision().clone(), hash(b"answer", &ask.salt, &room), proof);
        answer.digest = access.digest();
        if ask.lacks(&answer) {
            answer.notice = access.notice().to_vec();
        }
        if ask.differs_from(&answer) {
            (answer.lineage, answer.forks) = (access.encode_lineage(), forks_for(access, peer));
        }
        let lost = access.lost().filter(|_| ask.digest.is_empty() && access.is_other_owner(peer));
        answer.lost = lost.map(|lost| lost.to_vec()).unwrap_or_default();
        let asks_back = ask.has_lost && ask.digest.is_empty() && access.is_owner();
        self.on_proof(peer, &name, &ask.proof, now);
        self.on_seen(&name, peer, ask);
        if asks_back {
            self.questions.ask(peer, &name);
        }
        Some(Reply { room, answer })
    }
}

impl Question {
    /// What the peer gets after its answer: this node's notice, if the peer lacks something.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`], as without an answer: the peer does not know the room.
    pub(super) fn push_after(&self, answer: &Message) -> io::Result<Option<Message>> {
        if answer.room != self.expected {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let notice = self.notice.as_ref().filter(|_| answer.lacks(&self.ask));
        let (lineage, forks) = if answer.differs_from(&self.ask) {
            (self.lineage.clone(), self.forks.clone())
        } else {
            Default::default()
        };
        Ok(notice.map(|notice| Message { notice: notice.to_vec(), lineage, forks, ..Message::default() }))
    }

    async fn exchange(&self, stream: impl Future<Output = io::Result<Stream>>) -> io::Result<Message> {
        let mut stream = stream.await?;
        frame::write(&mut stream, &self.ask).await?;
        let answer: Message = frame::read(&mut stream, ANSWER_BYTES).await?;
        if let Some(push) = self.push_after(&answer)? {
            frame::write(&mut stream, &push).await?;
            // The peer ends the stream in some way when it has read all. Until then the next question would displace this one.
            let _ = stream.read(&mut [0]).await;
        } else {
            stream.close().await?;
        }
        Ok(answer)
    }
}
