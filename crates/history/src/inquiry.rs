//! The protocol by which a writer asks its neighbours for the version of a subject's retained value. A writer
//! that may lack the current value needs that version to publish a greater one. `crates/rooms/src/service/writers.rs`
//! decides when to ask.
//!
//! ```text
//!   one stream of /warren/version/1.0.0 for each question
//!
//!   ── Question ──▶   behind its length as a varint
//!   ◀── version ───   8 bytes, big-endian; 0 if there is no value
//!
//!   message Question { string room = 1; fixed64 subject = 2; bytes proof = 3; }
//! ```
//! `subject` is the subject's hash. `room` and `proof` are those of a [`Hello`](super::sync::Hello).
//!
//! `proof` shows that the writer may read the room.

use std::io;

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::{PeerId, Stream, StreamProtocol};
use warren_base::timeout::io_timeout;
use warren_model::Version;
use warren_net::internal::protocols::{Caller, Protocol, StreamEvent, Streams, frame};

use crate::limits;

/// Maximum number of questions that are served at once. cron starts the jobs of many machines in the same
/// second.
const MAX_SERVED_QUESTIONS: usize = 16;

/// Maximum bytes of a question, with a topic and a proof.
const INQUIRY_BYTES: usize = 1024;

const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/version/1.0.0");

/// Sends questions to peers, and serves theirs.
pub struct Inquiries {
    protocol: Protocol<Option<Step>>,
    /// The event that [`Self::wait`] has received, until the caller takes it.
    pub step: Option<Step>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Question {
    #[prost(string, tag = "1")]
    pub room: String,
    #[prost(fixed64, tag = "2")]
    pub subject: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub proof: Vec<u8>,
}

/// An event of the protocol.
pub enum Step {
    /// A peer has sent a question. Pass the stream to [`Inquiries::answer`].
    Asked(Caller, Question, Box<Stream>),
    /// A peer's answer to this node's question about a subject, or the reason why there is none.
    Answered(PeerId, u64, io::Result<Version>),
}

impl Inquiries {
    /// `is_offered`: whether this node keeps retained values, and so answers questions.
    pub fn new(streams: &Streams, is_offered: bool) -> Self {
        Inquiries { protocol: Protocol::new(streams, PROTOCOL, MAX_SERVED_QUESTIONS, is_offered), step: None }
    }

    /// Waits until [`Self::step`] holds an event.
    pub async fn wait(&mut self) {
        while self.step.is_none() {
            match self.protocol.next().await {
                StreamEvent::Done(step) => self.step = step,
                StreamEvent::Inbound(caller, mut stream) => {
                    let read = async move {
                        let question = frame::read(&mut *stream, INQUIRY_BYTES);
                        let question = io_timeout(limits::INQUIRY_PATIENCE, question).await.ok()?;
                        Some(Step::Asked(caller, question, stream))
                    };
                    self.protocol.serve(caller, read, None);
                }
            }
        }
    }

    /// Sends a question. The result arrives as [`Step::Answered`].
    pub fn ask(&mut self, peer: PeerId, question: Question) {
        let stream = self.protocol.open(peer);
        let subject = question.subject;
        let ask = async move {
            let mut stream = stream.await?;
            let mut version = [0; 8];
            frame::write(&mut stream, &question).await?;
            stream.read_exact(&mut version).await?;
            Ok(Version(u64::from_be_bytes(version)))
        };
        self.protocol.spawn(async move {
            Some(Step::Answered(peer, subject, io_timeout(limits::INQUIRY_PATIENCE, ask).await))
        });
    }

    pub fn answer(&mut self, caller: Caller, mut stream: Box<Stream>, version: Version) {
        let write = async move {
            stream.write_all(&version.0.to_be_bytes()).await?;
            stream.close().await
        };
        let task = async move {
            // If the write fails, the peer continues without an answer.
            let _ = io_timeout(limits::INQUIRY_PATIENCE, write).await;
            None
        };
        self.protocol.serve(caller, task, None);
    }
}
