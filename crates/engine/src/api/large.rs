//! Publishes and fetches large payloads on behalf of a client.
//!
//! A payload that does not fit a message is stored as a [`LargePayload`], and the message carries a reference
//! to it. The client's own task encrypts and hashes the large payload, so that the node is not blocked. Other
//! commands that need several steps, such as edits, are prepared here in the same way.

use std::{io, sync::Arc};

use futures::future::BoxFuture;
use smol::future;
use warren_base::{hash::sha256, on_thread};
use warren_model::{
    Content, Data, Invitation, Room, features,
    large::{ATTACHMENT, Large, PayloadId},
    limits::TEXT_BYTES,
    recovery_code::{CodeGuard, Scanner},
};
use warren_rooms::{MessageSelector, ReviseRequest, RoomError, SendMode};

use super::{
    Answer, Command, Handle, Refusal, limits,
    payload::{LargePayload, PayloadCommand, Pieces, cipher},
};
use crate::{files::photo, limits::PAYLOAD_PIECE_BYTES};

/// The work that remains for the node after the client's task has prepared a command.
pub(super) enum Prepared {
    /// The node has to carry out this command.
    Command(Command),
    /// The node holds the large payload, and has yet to publish the data that refers to it.
    Held(Room, LargePayload, Data),
    /// The command is done. Its answer only has to stay in order with the client's other answers.
    Answered(Box<Answer>),
}

impl Handle {
    /// Returns the maximum size of a payload that this node publishes or fetches. This does not wait for the node.
    pub fn largest_value(&self) -> usize {
        if features::HAS_LARGE { self.max_large_payload_bytes.max(TEXT_BYTES) } else { TEXT_BYTES }
    }

    /// Sets the maximum size of a large payload, in bytes.
    pub(crate) fn set_largest_payload(&mut self, bytes: usize) {
        self.max_large_payload_bytes = bytes;
    }

    /// Waits until the node has a large payload. This neither blocks nor waits for other commands.
    ///
    /// # Errors
    /// [`Refusal::TooLarge`] if the large payload exceeds this node's budget, and [`Refusal::NoPayload`] if
    /// no reachable member has it.
    pub fn payload(&self, room: Room, large: &Large) -> BoxFuture<'static, Result<LargePayload, Refusal>> {
        let may_fetch = true;
        self.find_payload(room, large, may_fetch)
    }

    /// Like [`Self::payload`], but unless `may_fetch`, fails at once if the node lacks the large payload.
    pub fn find_payload(
        &self,
        room: Room,
        large: &Large,
        may_fetch: bool,
    ) -> BoxFuture<'static, Result<LargePayload, Refusal>> {
        if !features::HAS_LARGE {
            return Box::pin(future::ready(Err(Refusal::NotBuilt("large values"))));
        }
        // A clone is a separate client, so its request does not wait behind a message of this client.
        let node = self.clone();
        let key = large.key;
        let command = PayloadCommand::Get(room, large.clone(), may_fetch);
        Box::pin(async move { Ok(LargePayload { key, ..node.request_payload(command).await? }) })
    }

    /// Does the client's part of a command that needs preparation, and returns what remains for the node.
    pub(super) fn prepare(
        &self,
        command: Command,
        mode: SendMode,
    ) -> BoxFuture<'_, Result<Prepared, Refusal>> {
        match command {
            Command::ClientTask(task) => self.run_client_task(task),
            Command::Revise(request) => self.revise(request, mode),
            command => self.hold_as_payload(command),
        }
    }

    /// Replies to, edits or deletes a message in two requests: the node first finds the message, and then sends
    /// the change.
    fn revise(
        &self,
        mut request: Box<ReviseRequest>,
        mode: SendMode,
    ) -> BoxFuture<'_, Result<Prepared, Refusal>> {
        Box::pin(async move {
            let found = loop {
                match (self.request_unprepared(Command::Revise(request.clone())).await, &request.selector) {
                    (Ok(Answer::Found(found)), _) => break found,
                    // No message has the whole word, so search again for any part of a text.
                    (
                        Err(Refusal::Room(RoomError::NoSuchMessage(..))),
                        MessageSelector::Word(word, phrase),
                    ) => {
                        request.selector = MessageSelector::Part(word.clone(), phrase.clone());
                    }
                    // An error, or the message was still in the outbox and has been changed there.
                    (answer, _) => return Ok(Prepared::Answered(answer?.into())),
                }
            };
            let original = request.found.insert(found).message.words();
            let answer = self.request_unprepared(Command::Revise(request).in_mode(mode)).await?.into();
            Ok(Prepared::Answered(Answer::Revised { answer, original }.into()))
        })
    }

    /// Like [`Self::hold_as_payload`], but also stores the large payload, for a client that sends the
    /// reference in a message of its own. Returns the large payload and the data that refers to it, or `None`
    /// if the payload fits into a message.
    pub fn store_as_payload(
        &self,
        command: Command,
    ) -> BoxFuture<'_, Result<Option<(LargePayload, Data)>, Refusal>> {
        Box::pin(async move {
            let Prepared::Held(room, payload, data) = self.hold_as_payload(command).await? else {
                return Ok(None);
            };
            self.request_payload(PayloadCommand::Store(room, payload.clone())).await?;
            Ok(Some((payload, data)))
        })
    }

    /// Stores the plaintext of a large payload from another node, so that the same reference is valid here. Returns
    /// `None` if the bytes do not match the reference. For `retained_subject`, see [`PayloadCommand::Hold`].
    pub(crate) async fn store_copy(
        &self,
        room: &Room,
        large: &Large,
        bytes: Vec<u8>,
        retained_subject: u64,
    ) -> Result<Option<LargePayload>, Refusal> {
        let checks_for_secrets = false;
        let payload = seal(bytes, large.key, checks_for_secrets).await?;
        if payload.pieces.id != large.id() {
            return Ok(None);
        }
        let payload =
            self.request_payload(PayloadCommand::Hold(room.clone(), payload, retained_subject)).await?;
        self.request_payload(PayloadCommand::Store(room.clone(), payload.clone())).await?;
        Ok(Some(payload))
    }

    /// Converts the payload of a sending command to a large payload that the node holds, and returns
    /// what remains to be published. This runs in the client's own task, so that no other client waits for it.
    pub(super) fn hold_as_payload(&self, command: Command) -> BoxFuture<'_, Result<Prepared, Refusal>> {
        Box::pin(async move {
            let (room, mut data, media_type, name, is_original) = match command {
                Command::Send { room, content: Content::Data(data) } => {
                    (room, data, String::new(), String::new(), false)
                }
                Command::SendLarge { room, data, media_type, name, is_original } => {
                    (room, data, media_type, name, is_original)
                }
                other => return Ok(Prepared::Command(other)),
            };
            let size = data.bytes.len();
            let most = self.max_large_payload_bytes;
            // An empty payload has no large payload, and deletes a retained message.
            if size == 0 || data.is_large() {
                return Ok(Prepared::Command(Command::Send { room, content: Content::Data(data) }));
            }
            if size > most {
                // `Refused` only counts the rejection. It has no answer, so the result is always an error.
                let _ = self.request_payload(PayloadCommand::Refused).await;
                return Err(Refusal::TooLarge { size, most });
            }
            if media_type.len().max(name.len()) > limits::LARGE_LABEL_BYTES {
                return Err(
                    RoomError::Publish("its media type or its name has more than 255 bytes".into()).into()
                );
            }
            if features::HAS_LARGE && data.subject.as_str() == ATTACHMENT && !is_original {
                data.bytes = without_location(data.bytes, name.clone(), media_type.clone()).await?;
            }
            // Wait for this client's earlier commands, which may join the room that is looked up below. The
            // node answers `WhoAmI` after them, and the answer itself is not needed.
            self.request_unprepared(Command::WhoAmI).await?;
            if room.is_none() {
                self.check_default()?;
            }
            let (room, is_private) = self.room(room.as_ref()).ok_or_else(|| {
                room.map_or(Refusal::from(RoomError::NoRoom), |why| RoomError::NotInRoom(why).into())
            })?;
            // A payload for a public room is searched for secrets, unless it comes from the MQTT server,
            // whose messages form a series.
            let checks_for_secrets = !is_private && data.series.is_empty();
            if features::PRIVATE.is_built && checks_for_secrets {
                reject_recovery_code(&data.bytes).await?;
            }
            let key = if is_private { Some(cipher::key()?) } else { None };
            let payload = seal(std::mem::take(&mut data.bytes), key, checks_for_secrets).await?;
            let PayloadId { size, hash } = payload.pieces.id;
            let large = Large { size, hash, media_type, name, key };
            let subject_hash = if data.is_retained { data.subject.hash() } else { 0 };
            data.bytes = large.to_bytes();
            let payload =
                self.request_payload(PayloadCommand::Hold(room.clone(), payload, subject_hash)).await?;
            Ok(Prepared::Held(room, LargePayload { key, ..payload }, data))
        })
    }

    /// Sends a command straight to the node, without preparing it, and waits for the answer.
    async fn request_unprepared(&self, command: Command) -> Result<Answer, Refusal> {
        let (answer, receiver) = async_channel::bounded(1);
        let (command, mode) = command.take_mode();
        self.requests.send(command, mode, answer).await?;
        receiver.recv().await.unwrap_or(Err(Refusal::Ended))
    }
}

/// Encrypts and hashes the pieces of a large payload.
async fn seal(
    mut bytes: Vec<u8>,
    key: Option<[u8; 32]>,
    checks_for_secrets: bool,
) -> Result<LargePayload, Refusal> {
    let mut hashes = Vec::new();
    bytes.shrink_to_fit();
    for (number, piece) in bytes.chunks_mut(PAYLOAD_PIECE_BYTES).enumerate() {
        let text = piece.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        // Refuse to leak an invitation, as for small payloads. One that spans two pieces is not detected.
        if checks_for_secrets && Invitation::has_secret(text) {
            return Err(RoomError::Publish(
                "it has an invitation to a private room, and this room is public".into(),
            )
            .into());
        }
        cipher::apply(key.as_ref(), number, piece);
        hashes.extend_from_slice(&sha256(piece));
        future::yield_now().await;
    }
    let id = PayloadId { size: bytes.len(), hash: sha256(&hashes) };
    Ok(LargePayload { pieces: Arc::new(Pieces { id, hashes, bytes, file: None }), key })
}

/// Cleans an attachment. That reads all of it, which takes a router a while, so it runs on a thread.
async fn without_location(bytes: Vec<u8>, name: String, media_type: String) -> Result<Vec<u8>, Refusal> {
    on_thread::run(move || photo::remove_location(bytes, &name, &media_type))
        .await
        .map_err(no_thread)?
        .map_err(|why| Refusal::File(format!("cannot attach the file: {why}")))
}

pub(super) fn no_thread(why: io::Error) -> Refusal {
    Refusal::File(format!("cannot start a thread: {why}; try again later"))
}

/// Rejects a large payload that contains a recovery code.
async fn reject_recovery_code(bytes: &[u8]) -> Result<(), Refusal> {
    if CodeGuard::is_note_with_code(&[bytes]) {
        return Err(RoomError::RecoveryCode.into());
    }
    let mut scanner = Scanner::default();
    // The scanner may detect a code at the very end only when a separator follows, so append a newline.
    for piece in bytes.chunks(PAYLOAD_PIECE_BYTES).chain([&b"\n"[..]]) {
        if !scanner.feed(piece, &[]).is_empty() {
            return Err(RoomError::RecoveryCode.into());
        }
        future::yield_now().await;
    }
    Ok(())
}

impl Command {
    /// Whether the client's task must prepare the command: it has a payload that needs a large payload, is a
    /// `ClientTask`, or names a message that must be looked up.
    pub(super) fn needs_preparation(&self) -> bool {
        match self {
            Command::Send { content: content @ Content::Data(data), .. } => {
                content.size() > TEXT_BYTES && !data.is_batch()
            }
            Command::ClientTask(_) | Command::Revise(_) => true,
            command => matches!(command, Command::SendLarge { .. }),
        }
    }
}
