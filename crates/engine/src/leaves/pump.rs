//! The task of a link, which moves frames between the link's stream and the node's loop.
//!
//! The task also transfers large payloads. A frame has just a reference to such a payload, whose bytes follow
//! the frame in pieces. A leaf sends only those that a restored hub [asks for](super::returns).

use std::{io, sync::Arc};

use async_channel::Sender;
use futures::{
    AsyncReadExt,
    io::{ReadHalf, WriteHalf},
};
use libp2p::{PeerId, Stream};
use smol::{future, lock::Semaphore};
use warren_base::{mutex::Mutex, timeout::io_timeout};
use warren_model::{Room, Subject, large::Large};
use warren_net::internal::protocols::frame;
use warren_rooms::BridgedMessage;

use super::{
    limits,
    links::LinkOutput,
    wire::{Frame, Greeting, Piece},
};
use crate::{
    api::{Handle, LargePayload, Refusal},
    limits::PAYLOAD_PIECE_BYTES,
    logs,
};

/// Maximum number of large payloads that a hub sends at once. Each needs the buffers of a fast connection.
const CONCURRENT_PAYLOADS: usize = 8;

/// State shared by the tasks of all links.
pub(super) struct Pumps {
    node: Handle,
    /// The channel to the node's loop.
    inputs: Sender<Box<Input>>,
    /// Enforces [`CONCURRENT_PAYLOADS`].
    payload_permits: Semaphore,
    /// At a leaf: the large payload that is being received. It outlasts a stream, so that a download can
    /// resume.
    partial: Mutex<PartialPayload>,
}

/// The hash of a large payload, and the bytes received so far.
#[derive(Default)]
struct PartialPayload {
    hash: [u8; 32],
    bytes: Vec<u8>,
}

/// A message from a link's task to the node's loop.
pub(crate) struct Input {
    pub(super) peer: PeerId,
    /// The number of the link, which tells it apart from earlier links with the same peer.
    pub(super) number: u32,
    /// A frame with the large payloads of its large payloads, or `None` if the stream has closed.
    pub(super) frame: Option<(Frame, Vec<LargePayload>)>,
}

impl Pumps {
    pub(super) fn new(node: Handle, inputs: Sender<Box<Input>>) -> Arc<Self> {
        Arc::new(Pumps {
            node,
            inputs,
            payload_permits: Semaphore::new(CONCURRENT_PAYLOADS),
            partial: Mutex::default(),
        })
    }

    /// Adds the size limit for large payloads and the state of an interrupted download to a leaf's greeting.
    pub(super) fn add_payload_state(&self, greeting: Greeting) -> Greeting {
        let PartialPayload { hash, bytes } = &*self.partial.lock();
        Greeting {
            max_payload_bytes: self.node.largest_value() as u64,
            partial_hash: hash.into(),
            partial_bytes: bytes.len() as u64,
            ..greeting
        }
    }

    /// Runs until the stream or the link closes.
    ///
    /// At a hub, `greetings` are the leaf's greeting and the hub's answer, which is yet to be sent. At a
    /// leaf, it is `None`. The greetings are boxed, since the task would otherwise keep room for several
    /// copies as long as the link lasts.
    pub(super) async fn run(
        self: Arc<Self>,
        peer: PeerId,
        stream: Stream,
        output: LinkOutput,
        greetings: Option<[Box<Greeting>; 2]>,
    ) {
        let (mut reader, mut writer) = stream.split();
        let number = output.number;
        let is_leaf = greetings.is_none();
        // At a hub: the reference to the large payload that it has asked for.
        let wanted = Mutex::<Option<Vec<u8>>>::default();
        let send = async {
            let [mut far_greeting, hub_greeting] = greetings.unwrap_or_default();
            if is_leaf {
                // A hub asks for no payload that is too large for it.
                far_greeting.max_payload_bytes = u64::MAX;
            } else {
                frame::write(&mut writer, &*hub_greeting).await?;
            }
            drop(hub_greeting);
            while let Ok(frame) = output.frames.recv().await {
                if let Some(setting) = &frame.wanted {
                    *wanted.lock() = Some(setting.large.clone());
                }
                frame::write(&mut writer, &*frame).await?;
                let messages = frame.messages.iter().filter(|message| !is_leaf || message.has_payload);
                for large in messages.filter_map(|message| Large::decode(&message.large)) {
                    Box::pin(self.send_payload(&mut writer, &output.room, large, &mut far_greeting)).await?;
                }
            }
            io::Result::Ok(())
        };
        let receive = async {
            loop {
                let mut frame: Frame = frame::read(&mut reader, limits::FRAME_BYTES).await?;
                let mut payloads = Vec::new();
                for message in frame.messages.iter_mut().filter(|message| !message.large.is_empty()) {
                    if !is_leaf && !message.has_payload {
                        continue;
                    }
                    if !is_leaf && wanted.lock().take().as_ref() != Some(&message.large) {
                        return Err(frame::malformed());
                    }
                    let upload = Mutex::default();
                    let partial = if is_leaf { &self.partial } else { &upload };
                    match Box::pin(self.receive_payload(&mut reader, &output.room, message, partial)).await? {
                        Some(payload) => payloads.push(payload),
                        None if is_leaf => message.lost = Some(1),
                        // Without its proof, the setting is dropped.
                        None => message.voucher = Some(Default::default()),
                    }
                }
                let input = Box::new(Input { peer, number, frame: Some((frame, payloads)) });
                self.inputs.send(input).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
            }
        };
        if let Err(e) = future::or(send, receive).await {
            logs::debug!("the stream of the link with {peer} has ended: {e}");
        }
        // The node may have shut down.
        let _ = self.inputs.send(Box::new(Input { peer, number, frame: None })).await;
    }

    /// Sends a large payload in pieces, or one empty piece if the payload is gone or too large for the far end.
    async fn send_payload(
        &self,
        writer: &mut WriteHalf<Stream>,
        room: &Room,
        large: Large,
        far_greeting: &mut Greeting,
    ) -> io::Result<()> {
        let _permit = self.payload_permits.acquire().await;
        let payload = if large.size as u64 <= far_greeting.max_payload_bytes {
            Some(self.node.payload(room.clone(), &large).await)
        } else {
            None
        };
        let payload = match payload {
            Some(Ok(payload)) => payload,
            None | Some(Err(Refusal::NoPayload(_) | Refusal::TooLarge { .. })) => {
                return io_timeout(limits::IO_TIMEOUT, frame::write(writer, &Piece::default())).await;
            }
            Some(Err(refusal)) => return Err(io::Error::other(refusal.to_string())),
        };
        // The leaf's greeting says how much it has of an interrupted download. `take` clears the hash, so
        // only the first payload that is sent on this stream can be resumed.
        let is_resumed = std::mem::take(&mut far_greeting.partial_hash) == large.hash
            && far_greeting.partial_bytes < large.size as u64;
        let start = if is_resumed { far_greeting.partial_bytes as usize } else { 0 };
        for offset in (start..large.size).step_by(PAYLOAD_PIECE_BYTES) {
            let piece =
                Piece { offset: offset as u64, bytes: payload.read(offset, PAYLOAD_PIECE_BYTES).await? };
            io_timeout(limits::IO_TIMEOUT, frame::write(writer, &piece)).await?;
        }
        Ok(())
    }

    /// Receives and stores the large payload of a message. Returns `None` if the payload is unavailable, too
    /// large, or not the one that the message refers to.
    async fn receive_payload(
        &self,
        reader: &mut ReadHalf<Stream>,
        room: &Room,
        message: &BridgedMessage,
        partial: &Mutex<PartialPayload>,
    ) -> io::Result<Option<LargePayload>> {
        let large = Large::decode(&message.large).ok_or_else(frame::malformed)?;
        let Large { size, hash, .. } = large;
        let bytes = loop {
            let Piece { offset, bytes } = frame::read(reader, limits::FRAME_BYTES).await?;
            if bytes.is_empty() || size > self.node.largest_value() {
                logs::warn!(
                    "the value of '{}' with {size} bytes is gone at its sender, or exceeds half of --keep-bytes",
                    message.subject.escape_debug()
                );
                return Ok(None);
            }
            let mut partial = partial.lock();
            if offset == 0 {
                *partial = PartialPayload { hash, bytes: Vec::with_capacity(size) };
            }
            let received = partial.bytes.len();
            if partial.hash != hash || received as u64 != offset || received + bytes.len() > size {
                return Err(frame::malformed());
            }
            partial.bytes.extend_from_slice(&bytes);
            if partial.bytes.len() == size {
                break std::mem::take(&mut partial.bytes);
            }
        };
        let subject: Subject = message.subject.parse().map_err(|_| frame::malformed())?;
        let retained_subject = if message.is_retained { subject.hash() } else { 0 };
        match self.node.store_copy(room, &large, bytes, retained_subject).await {
            Ok(payload) => Ok(payload),
            Err(Refusal::TooLarge { .. }) => Ok(None),
            Err(refusal) => Err(io::Error::other(refusal.to_string())),
        }
    }
}
