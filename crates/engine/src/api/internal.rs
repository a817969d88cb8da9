//! Requests that only code in this process makes.
//!
//! They share the queue of [`Command`](super::Command)s, and so keep their order with a client's commands. No
//! user input is parsed into such a request, so the node checks no permissions for them.

use std::sync::Arc;

use async_channel::Receiver;
use futures::channel::oneshot;
use libp2p::PeerId;
use warren_history::Walk;
use warren_model::{Room, event::Direct, grantee::Grantee, naming::Naming};
use warren_rooms::{LogPage, LogRequest, Retained, RoomError, Search, SendMode};
use warren_tunnels::{Calls, Duplex, Failure, OpenChannel, Reason, Service};

use super::{
    Answer, AnswerSender, Handle, Refusal,
    boards::{BoardEvent, Candidates, Scope, Suspect, Terms},
    payload::PayloadCommand,
    reply,
};

/// A request with the sender for its result. A variant without a comment is described at the method of
/// [`Handle`] with the same name.
///
/// A request has an [`AnswerSender`] if the node handles it with the same code as some command.
#[derive(Debug)]
pub enum InternalRequest {
    /// The client has disconnected.
    Disconnected(AnswerSender),
    /// Returns an answer that the client's own task has computed, in order with the client's other answers.
    Echo(Box<Answer>, AnswerSender),
    /// Fetches, stores or publishes a large payload.
    LargePayload(PayloadCommand, SendMode, AnswerSender),
    /// Continues a search with the next slice of the history.
    Scan(Box<Search>, AnswerSender),
    /// Joins a private room, and creates it first if it does not exist.
    CreatePrivate(Room, AnswerSender),
    OpenStream(OpenChannel<Duplex>, Arc<Failure>, AnswerSender),
    ServeStreams(Box<StreamService>, Responder<()>),
    CheckNamedRoom(Room, Responder<()>),
    HasPrivateRoom(Room, Responder<bool>),
    IsNewcomer(Responder<bool>),
    IsOnline(PeerId, Responder<Option<bool>>),
    TakeUnread(Responder<Option<Direct>>),
    /// Lists the retained messages of a room.
    Retained(Room, Option<Box<Walk>>, Responder<Retained>),
    /// Returns the retained payloads for these hashes of subjects.
    Payloads(Room, Vec<u64>, Responder<Vec<Vec<u8>>>),
    LogPage(Room, Box<LogRequest>, Responder<LogPage>),
    Ready(Responder<()>),
    Board(Box<BoardRequest>),
}

/// A request about tags and jobs.
#[derive(Debug)]
pub enum BoardRequest {
    Candidates(Scope, Responder<Candidates>),
    OwnTags(Responder<Vec<String>>),
    Terms(Responder<Terms>),
    Suspects(Service, Responder<Vec<Suspect>>),
    Report(BoardEvent),
}

/// The sender for the result of one [`InternalRequest`].
#[derive(Debug)]
pub struct Responder<T>(oneshot::Sender<Result<T, Refusal>>);

/// A service that code in this process offers to peers.
#[derive(Debug)]
pub struct StreamService {
    pub service: Service,
    /// The peers and rooms that may use the service.
    pub from: Vec<Grantee>,
    /// For peers that were allowed by their name in a private room's member list, those names. Such a peer is
    /// served only while it has that name.
    pub namings: Vec<Naming>,
    /// The receiver of the calls.
    pub calls: Arc<dyn Calls>,
}

impl InternalRequest {
    /// Fails the request without handling it.
    pub fn refuse(self, refusal: Refusal) {
        match self {
            Self::Disconnected(answer)
            | Self::Echo(_, answer)
            | Self::LargePayload(.., answer)
            | Self::Scan(_, answer)
            | Self::CreatePrivate(_, answer)
            | Self::OpenStream(.., answer) => reply(&answer, Err(refusal)),
            Self::ServeStreams(_, responder)
            | Self::CheckNamedRoom(_, responder)
            | Self::Ready(responder) => responder.send(Err(refusal)),
            Self::HasPrivateRoom(_, responder) | Self::IsNewcomer(responder) => responder.send(Err(refusal)),
            Self::IsOnline(_, responder) => responder.send(Err(refusal)),
            Self::TakeUnread(responder) => responder.send(Err(refusal)),
            Self::Retained(.., responder) => responder.send(Err(refusal)),
            Self::Payloads(.., responder) => responder.send(Err(refusal)),
            Self::LogPage(.., responder) => responder.send(Err(refusal)),
            // Dropping a responder reports that the node has ended.
            Self::Board(_) => {}
        }
    }
}

impl<T> Responder<T> {
    pub fn send(self, result: Result<T, Refusal>) {
        // The client may be gone.
        let _ = self.0.send(result);
    }

    /// Sends a result of the rooms.
    pub(crate) fn pass_on(self, result: Result<T, RoomError>) {
        self.send(result.map_err(Refusal::from));
    }

    /// Whether the client has stopped waiting.
    pub fn is_closed(&self) -> bool {
        self.0.is_canceled()
    }
}

impl Handle {
    /// Notifies the node that this client has disconnected. That ends the client's pairing, and its visits to
    /// the rooms that the node has joined only for this client.
    pub async fn disconnected(&self) {
        // The node may have ended.
        let _ = self.ask_internal(InternalRequest::Disconnected).await;
    }

    /// Opens a channel as [`TunnelCommand::Open`](super::TunnelCommand::Open) does. If it fails, `failure` has the reason.
    pub async fn open_stream(&self, open: OpenChannel, failure: Arc<Failure>) -> Result<(), Refusal> {
        let open = open.polled().inspect_err(|_| failure.on_refused(Reason::Busy))?;
        self.ask_internal(|answer| InternalRequest::OpenStream(open, failure, answer)).await.map(drop)
    }

    /// Offers a service as [`TunnelCommand::Serve`](super::TunnelCommand::Serve) does, with any receiver of calls.
    pub async fn serve_streams(&self, service: StreamService) -> Result<(), Refusal> {
        self.call(|responder| InternalRequest::ServeStreams(Box::new(service), responder)).await
    }

    /// Fails unless an option or a program may lead the node into a room by its name. Such a caller asks before it
    /// sends [`Command::Join`](super::Command::Join), which stands for the user's own choice.
    pub async fn check_named_room(&self, room: Room) -> Result<(), Refusal> {
        self.call(|responder| InternalRequest::CheckNamedRoom(room, responder)).await
    }

    /// Whether the node has a private room of this name.
    pub async fn has_private_room(&self, room: Room) -> Result<bool, Refusal> {
        self.call(|responder| InternalRequest::HasPrivateRoom(room, responder)).await
    }

    /// Whether the node is in a private room whose owners have yet to list it, so that it has no permissions there.
    pub async fn is_newcomer(&self) -> Result<bool, Refusal> {
        self.call(InternalRequest::IsNewcomer).await
    }

    /// Whether a peer is online in any joined room. Only a member of a private room is known to be offline.
    pub async fn is_online(&self, peer: PeerId) -> Option<bool> {
        self.call(|responder| InternalRequest::IsOnline(peer, responder)).await.ok().flatten()
    }

    /// Returns the oldest unread direct message, and marks it as read.
    pub async fn take_unread(&self) -> Result<Option<Direct>, Refusal> {
        self.call(InternalRequest::TakeUnread).await
    }

    /// Returns the next retained messages and deletions of a walk. If `walk` is `None`, returns the hashes of
    /// the subjects of all retained messages instead.
    pub async fn retained(&self, room: Room, walk: Option<Box<Walk>>) -> Result<Retained, Refusal> {
        self.call(|responder| InternalRequest::Retained(room, walk, responder)).await
    }

    /// Returns the retained payload for each hash of a subject. It is empty if the subject has none.
    pub async fn payloads(&self, room: Room, subjects: Vec<u64>) -> Result<Vec<Vec<u8>>, Refusal> {
        self.call(|responder| InternalRequest::Payloads(room, subjects, responder)).await
    }

    /// Reads the beginning of a range of a room's log again, for a session of the MQTT server that is behind.
    pub async fn log_page(&self, room: Room, request: LogRequest) -> Result<LogPage, Refusal> {
        self.call(|responder| InternalRequest::LogPage(room, request.into(), responder)).await
    }

    /// Succeeds if the node is ready: it may write in its rooms, and has the history that their members keep.
    pub async fn ready(&self) -> Result<(), Refusal> {
        self.call(InternalRequest::Ready).await
    }

    /// Lists the devices that may be given a job or a request.
    pub async fn candidates(&self, scope: Scope) -> Result<Candidates, Refusal> {
        self.call(|responder| InternalRequest::Board(Box::new(BoardRequest::Candidates(scope, responder))))
            .await
    }

    /// Returns this node's tags, including its architectures.
    pub async fn own_tags(&self) -> Result<Vec<String>, Refusal> {
        self.call(|responder| InternalRequest::Board(Box::new(BoardRequest::OwnTags(responder)))).await
    }

    /// Returns whose jobs this node runs. Only one client at a time can watch these terms.
    pub async fn board_terms(&self) -> Result<Terms, Refusal> {
        self.call(|responder| InternalRequest::Board(Box::new(BoardRequest::Terms(responder)))).await
    }

    /// Lists the devices whose latest work for a service has failed at once.
    pub async fn suspects(&self, service: Service) -> Result<Vec<Suspect>, Refusal> {
        self.call(|responder| InternalRequest::Board(Box::new(BoardRequest::Suspects(service, responder))))
            .await
    }

    /// Notifies the node of a change to its runner, its job or its hold, or to the work that it gives to others.
    pub async fn report_board_event(&self, event: BoardEvent) {
        let request = InternalRequest::Board(Box::new(BoardRequest::Report(event)));
        // The node may have ended.
        let _ = self.requests.send_internal(request).await;
    }

    /// Queues a request that has a [`Responder`], and waits for its result.
    async fn call<T>(&self, request: impl FnOnce(Responder<T>) -> InternalRequest) -> Result<T, Refusal> {
        let (sender, receiver) = oneshot::channel();
        self.requests.send_internal(request(Responder(sender))).await?;
        receiver.await.unwrap_or(Err(Refusal::Ended))
    }

    /// Queues a request that has an [`AnswerSender`], and waits for its answer.
    pub(crate) async fn ask_internal(
        &self,
        request: impl FnOnce(AnswerSender) -> InternalRequest,
    ) -> Result<Answer, Refusal> {
        self.enqueue_internal(request).await?.recv().await.unwrap_or(Err(Refusal::Ended))
    }

    /// Queues a request that has an [`AnswerSender`], and returns the receiver of its answer.
    pub(crate) async fn enqueue_internal(
        &self,
        request: impl FnOnce(AnswerSender) -> InternalRequest,
    ) -> Result<Receiver<Result<Answer, Refusal>>, Refusal> {
        let (sender, receiver) = async_channel::bounded(1);
        self.requests.send_internal(request(sender)).await?;
        Ok(receiver)
    }
}
