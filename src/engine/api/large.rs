//! How a client publishes and gets large values through its handle.

use std::sync::Arc;

use futures::future::BoxFuture;
use smol::future;

use super::{
    Answer, Command, Handle, Refusal, SendMode,
    body::{Body, BodyCommand, Pieces, cipher},
    limits,
    revising::{LineName, LineWish},
};
use crate::{
    base::{
        features,
        hash::sha256,
        model::{
            Content, Data, Invitation, Room,
            large::Large,
            limits::TEXT_BYTES,
            recovery_code::{CodeGuard, Scanner},
        },
    },
    engine::limits::BODY_PIECE_BYTES,
};

/// What is left for the node when the client's task has done its part of a command.
pub(super) enum Prepared {
    Command(Command),
    /// The node holds the body of a large value, and has yet to publish the data that refers to it.
    Held(Room, Body, Data),
    /// The command is done. Its answer only has to keep its place among the client's answers.
    Answered(Box<Answer>),
}

impl Handle {
    /// Bytes of the largest value that this node publishes or fetches. This does not wait for the node.
    pub(crate) fn largest_value(&self) -> usize {
        if features::HAS_LARGE { self.largest_body.max(TEXT_BYTES) } else { TEXT_BYTES }
    }

    /// The handle of a node that holds bodies of up to so many bytes.
    pub(crate) fn with_largest_body(self, largest_body: usize) -> Self {
        Handle { largest_body, ..self }
    }

    /// Waits until the node has the body of a large value. No other command waits for that, nor the other way round.
    ///
    /// # Errors
    /// [`Refusal::TooLarge`]: it is beyond this node's budget. [`Refusal::NoBody`]: no member that the node reaches has it.
    pub(crate) fn body(&self, room: Room, large: &Large) -> BoxFuture<'static, Result<Body, Refusal>> {
        self.find_body(room, large, true)
    }

    /// The same. Unless the node `may_fetch` the body, it refuses at once if it lacks it.
    pub(crate) fn find_body(
        &self,
        room: Room,
        large: &Large,
        may_fetch: bool,
    ) -> BoxFuture<'static, Result<Body, Refusal>> {
        if !features::HAS_LARGE {
            return Box::pin(future::ready(Err(Refusal::NotBuilt("large values"))));
        }
        // A clone is another client, so it does not wait behind a message of this one.
        let node = self.clone();
        let key = large.key;
        let command = BodyCommand::Get(room, large.clone(), may_fetch);
        Box::pin(async move { Ok(Body { key, ..node.ask_bodies(command).await? }) })
    }

    /// Does the client's own part of a [large](Command::is_large) command, and returns what is left for the node.
    pub(super) fn prepare(
        &self,
        command: Command,
        mode: SendMode,
        is_remote: bool,
    ) -> BoxFuture<'_, Result<Prepared, Refusal>> {
        match command {
            Command::Chore(chore) => self.do_chore(chore, is_remote),
            Command::Revise(wish) => self.revise(wish, mode),
            command => self.hold(command),
        }
    }

    /// Has the node find the line of a wish, and then fulfil the wish. Only the answer is left.
    fn revise(&self, mut wish: Box<LineWish>, mode: SendMode) -> BoxFuture<'_, Result<Prepared, Refusal>> {
        Box::pin(async move {
            let found = loop {
                match (self.ask_node(Command::Revise(wish.clone())).await, &wish.name) {
                    (Ok(Answer::Found(found)), _) => break found,
                    (Err(Refusal::NoSuchMessage(..)), LineName::Word(word, phrase)) => {
                        wish.name = LineName::Part(word.clone(), phrase.clone());
                    }
                    // The line had not left the outbox, and is changed there.
                    (answer, _) => return Ok(Prepared::Answered(answer?.into())),
                }
            };
            let original = wish.found.insert(found).message.words();
            let answer = self.ask_node(mode.apply(Command::Revise(wish))).await?.into();
            Ok(Prepared::Answered(Answer::Revised { answer, original }.into()))
        })
    }

    /// [`Self::hold`] for a client that sends the reference in a message of its own making, so the body is stored first.
    /// Returns the body and the data that refers to it, or `None` if the value needs no body.
    pub(crate) fn stow(&self, command: Command) -> BoxFuture<'_, Result<Option<(Body, Data)>, Refusal>> {
        Box::pin(async move {
            let Prepared::Held(room, body, data) = self.hold(command).await? else { return Ok(None) };
            self.ask_bodies(BodyCommand::Store(room, body.clone())).await?;
            Ok(Some((body, data)))
        })
    }

    /// Has the node hold the bytes of a [large](Command::is_large) command, and returns what is left to publish. This
    /// is work of the client's own task, so that no other client waits for it.
    pub(super) fn hold(&self, command: Command) -> BoxFuture<'_, Result<Prepared, Refusal>> {
        Box::pin(async move {
            let (room, mut data, media_type, name) = match command {
                Command::Send { room, content: Content::Data(data) } => {
                    (room, data, String::new(), String::new())
                }
                Command::SendLarge { room, data, media_type, name } => (room, data, media_type, name),
                other => return Ok(Prepared::Command(other)),
            };
            let size = data.bytes.len();
            let most = self.largest_body;
            // An empty value has no body, and deletes a retained one.
            if size == 0 || data.is_large() {
                return Ok(Prepared::Command(Command::Send { room, content: Content::Data(data) }));
            }
            if size > most {
                // It has no answer.
                let _ = self.ask_bodies(BodyCommand::Refused).await;
                return Err(Refusal::TooLarge { size, most });
            }
            if media_type.len().max(name.len()) > limits::LARGE_LABEL_BYTES {
                return Err(Refusal::Publish("its media type or its name has more than 255 bytes".into()));
            }
            // Earlier commands of this client may join the room, so the node is asked once before the hashing, too.
            self.ask_node(Command::WhoAmI).await?;
            if room.is_none() {
                self.check_default()?;
            }
            let (room, is_private) =
                self.room(room.as_ref()).ok_or_else(|| room.map_or(Refusal::NoRoom, Refusal::NotInRoom))?;
            if features::PRIVATE.is_built && !is_private && data.series.is_empty() {
                check_for_code(&data.bytes).await?;
            }
            let key = if is_private { Some(cipher::key()?) } else { None };
            let mut bytes = std::mem::take(&mut data.bytes);
            let mut hashes = Vec::new();
            bytes.shrink_to_fit();
            for (number, piece) in bytes.chunks_mut(BODY_PIECE_BYTES).enumerate() {
                let text = piece.utf8_chunks().next().map_or("", |chunk| chunk.valid());
                // As for a small value. One that begins in a piece and ends in the next one is not found.
                if !is_private && data.series.is_empty() && Invitation::has_secret(text) {
                    return Err(Refusal::Publish(
                        "it has an invitation to a private room, and this room is public".into(),
                    ));
                }
                cipher::apply(key.as_ref(), number, piece);
                hashes.extend_from_slice(&sha256(piece));
                future::yield_now().await;
            }
            let large = Large { size, hash: sha256(&hashes), media_type, name, key };
            let body = Body { pieces: Arc::new(Pieces { id: large.id(), hashes, bytes, file: None }), key };
            let subject = if data.is_retained { data.subject.hash() } else { 0 };
            data.bytes = large.to_bytes();
            let body = self.ask_bodies(BodyCommand::Hold(room.clone(), body, subject)).await?;
            Ok(Prepared::Held(room, Body { key, ..body }, data))
        })
    }

    async fn ask_node(&self, command: Command) -> Result<Answer, Refusal> {
        let (answer, receiver) = async_channel::bounded(1);
        let (command, mode) = command.take_mode();
        self.requests.send(command, mode, answer).await?;
        receiver.recv().await.unwrap_or(Err(Refusal::Ended))
    }
}

/// Refuses a body that has a recovery code.
async fn check_for_code(bytes: &[u8]) -> Result<(), Refusal> {
    if CodeGuard::is_note_with_code(&[bytes]) {
        return Err(Refusal::RecoveryCode);
    }
    let mut scanner = Scanner::new();
    for piece in bytes.chunks(BODY_PIECE_BYTES).chain([&b"\n"[..]]) {
        if !scanner.feed(piece, &[]).is_empty() {
            return Err(Refusal::RecoveryCode);
        }
        future::yield_now().await;
    }
    Ok(())
}

impl Command {
    /// Whether it has a value that needs a body, reads or writes a file, or names a line that has to be found.
    pub(super) fn is_large(&self) -> bool {
        match self {
            Command::Send { content: content @ Content::Data(data), .. } => {
                content.size() > TEXT_BYTES && !data.is_batch()
            }
            Command::Chore(_) | Command::Revise(_) => true,
            command => matches!(command, Command::SendLarge { .. }),
        }
    }
}
