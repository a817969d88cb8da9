//! The task of a link, which moves frames between the link's stream and the node's loop.
//!
//! The task also transfers large payloads, which only a hub sends. A frame has just a reference to such a
//! payload, whose bytes follow the frame in pieces.

use std::{io, sync::Arc};

use async_channel::Sender;
use futures::{
    AsyncReadExt,
    io::{ReadHalf, WriteHalf},
};
use libp2p::{PeerId, Stream};
use smol::{future, lock::Semaphore};

use super::{
    limits,
    links::LinkOutput,
    wire::{Frame, Greeting, Piece},
};
use crate::{
    base::{
        logs,
        model::{Data, Room, large::Large},
        mutex::Mutex,
        timeout::io_timeout,
    },
    engine::{
        api::{Command, Handle, LargePayload, Refusal},
        limits::PAYLOAD_PIECE_BYTES,
        rooms::BridgedMessage,
    },
    net::protocols::frame,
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
        let send = async {
            let [mut leaf_greeting, hub_greeting] = greetings.unwrap_or_default();
            if !is_leaf {
                frame::write(&mut writer, &*hub_greeting).await?;
            }
            drop(hub_greeting);
            while let Ok(frame) = output.frames.recv().await {
                frame::write(&mut writer, &*frame).await?;
                if is_leaf {
                    continue;
                }
                for large in frame.messages.iter().filter_map(|message| Large::decode(&message.large)) {
                    Box::pin(self.send_payload(&mut writer, &output.room, large, &mut leaf_greeting)).await?;
                }
            }
            io::Result::Ok(())
        };
        let receive = async {
            loop {
                let mut frame: Frame = frame::read(&mut reader, limits::FRAME_BYTES).await?;
                let mut payloads = Vec::new();
                for message in
                    frame.messages.iter_mut().filter(|message| is_leaf && !message.large.is_empty())
                {
                    payloads
                        .extend(Box::pin(self.receive_payload(&mut reader, &output.room, message)).await?);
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

    /// Sends a large payload in pieces, or one empty piece if the payload is gone or too large for the leaf.
    async fn send_payload(
        &self,
        writer: &mut WriteHalf<Stream>,
        room: &Room,
        large: Large,
        leaf_greeting: &mut Greeting,
    ) -> io::Result<()> {
        let _permit = self.payload_permits.acquire().await;
        let payload = if large.size as u64 <= leaf_greeting.max_payload_bytes {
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
        let is_resumed = std::mem::take(&mut leaf_greeting.partial_hash) == large.hash
            && leaf_greeting.partial_bytes < large.size as u64;
        let start = if is_resumed { leaf_greeting.partial_bytes as usize } else { 0 };
        for offset in (start..large.size).step_by(PAYLOAD_PIECE_BYTES) {
            let piece =
                Piece { offset: offset as u64, bytes: payload.read(offset, PAYLOAD_PIECE_BYTES).await? };
            io_timeout(limits::IO_TIMEOUT, frame::write(writer, &piece)).await?;
        }
        Ok(())
    }

    /// Receives and stores the large payload of a message, and points the message to the stored copy. If the
    /// payload is unavailable or too large, the message becomes a gap.
    async fn receive_payload(
        &self,
        reader: &mut ReadHalf<Stream>,
        room: &Room,
        message: &mut BridgedMessage,
    ) -> io::Result<Option<LargePayload>> {
        let Large { size, hash, media_type, name, .. } =
            Large::decode(&message.large).ok_or_else(frame::malformed)?;
        // The message counts as lost until its payload is stored.
        message.lost = Some(1);
        let bytes = loop {
            let Piece { offset, bytes } = frame::read(reader, limits::FRAME_BYTES).await?;
            if bytes.is_empty() || size > self.node.largest_value() {
                logs::warn!(
                    "the value of '{}' with {size} bytes is gone at the hub, or exceeds half of --keep-bytes",
                    message.subject.escape_debug()
                );
                return Ok(None);
            }
            let mut partial = self.partial.lock();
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
        let data =
            Data::new(message.subject.parse().map_err(|_| frame::malformed())?, bytes, message.is_retained);
        match self
            .node
            .store_as_payload(Command::SendLarge {
                room: Some(room.clone()),
                data,
                media_type,
                name,
                is_original: true,
            })
            .await
        {
            Ok(Some((payload, data))) => {
                message.large = data.large().ok_or_else(frame::malformed)?.encode();
                message.lost = None;
                Ok(Some(payload))
            }
            Ok(None) | Err(Refusal::TooLarge { .. }) => Ok(None),
            Err(refusal) => Err(io::Error::other(refusal.to_string())),
        }
    }
}
