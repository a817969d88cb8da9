//! The interface of a node. A frontend sends [`Command`]s, receives one [`Answer`] to each, and subscribes to [`Event`]s.
//! That is its only way to a running node.
//!
//! Code that reads an answer calls a method of [`Handle`] that returns its type. Those for commands are in [`typed`], and
//! those for requests that no user can give are in [`internal`].

pub(crate) mod advice;
mod attachments;
mod body;
mod broker;
mod command;
mod contacts;
pub(crate) mod devices;
pub(crate) mod directions;
mod event;
pub(crate) mod event_bus;
pub(crate) mod feed;
pub(crate) mod internal;
mod large;
pub(crate) mod limits;
pub(crate) mod log_page;
mod mail;
mod mainline;
pub(crate) mod monitoring;
mod outbox;
mod paging;
mod pairing;
mod part;
pub(super) mod queue;
mod refusal;
mod requests;
pub(crate) mod revising;
pub(crate) mod roster;
mod scanning;
pub(crate) mod search;
#[cfg_attr(not(feature = "metrics"), path = "api/inert/snapshot.rs")]
pub(crate) mod snapshot;
pub(crate) mod start_point;
mod status;
pub(crate) mod transfers;
mod tunnels;
pub(crate) mod typed;
mod unpacking;
mod values;
pub(crate) mod walk;

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use async_channel::{Receiver, Sender};

pub use self::{
    advice::{Forwarding, Picture},
    event_bus::{EventBus, EventReader},
    mail::{Direct, MailCommand, MailEvent, MailState},
    requests::Requests,
    snapshot::*,
    transfers::{FileCommand, Transfer, TransferState},
    tunnels::{Call, OpenChannel, TunnelCommand},
};
pub(crate) use self::{
    body::{Body, BodyCommand, Pieces},
    command::Chore,
    contacts::{ContactCommand, Holder},
    event::WholeEnvelope,
    mainline::MainlineStatus,
    outbox::{LineState, OutboxLine},
    paging::Paging,
    pairing::{PairOutcome, PairWish},
    part::{Part, Upload},
    queue::Item,
    requests::{Line, Queued, Request},
    transfers::{UploadDetails, obstacle},
    tunnels::{Calls, Failure, Reason},
    values::line_id,
};
pub use self::{
    command::Earlier,
    status::{Diagnosis, PeerInfo, RoomInfo, Stats, WhoAmI},
};
pub(crate) use self::{
    command::{Answer, Command, Neglected, RoomLinks, SendMode, Start, Storage},
    event::{Departure, Event},
    refusal::Refusal,
};
use self::{internal::InternalRequest, large::Prepared};
use crate::{
    base::{
        faults::FaultList,
        features,
        model::{Nick, Room, leaf::LeafRoom},
        store::StateFile,
    },
    engine::limits::CONTROL_EVENT_BYTES,
};

/// The channel for the answer to a command.
pub(crate) type AnswerSender = Sender<Result<Answer, Refusal>>;

/// A frontend's handle of the node. Cheap to clone; a clone is another client.
#[derive(Clone)]
pub struct Handle {
    requests: requests::RequestSender,
    /// Separate from the requests, which may wait behind a message for a slow peer.
    stop: Sender<()>,
    /// Separate for the same reason: metrics are of interest just then.
    snapshots: SnapshotSender,
    event_bus: EventBus,
    /// The standing faults, which outlast the node.
    pub(crate) faults: FaultList,
    /// Its client is an operator, which may do less than the page.
    is_operator: bool,
    /// Its client is a page that may pair and grant rights.
    may_grant: bool,
    /// Its client may have got its rights under 0.2, which let it neither grant rights nor download files.
    is_limited: bool,
    /// Its client may edit, delete and take back the node's lines. No right from before 0.4 includes that.
    may_edit: bool,
    /// Bytes of the largest body that the node holds.
    largest_body: usize,
    /// The address at which the node serves its pages, and the origin of the first `--web-host`.
    pub(crate) pages: Arc<OnceLock<(SocketAddr, Option<String>)>>,
}

/// The node's side of all handles.
#[derive(Debug)]
pub struct Inbox {
    pub requests: Requests,
    pub stop: Receiver<()>,
    pub snapshots: SnapshotReceiver,
}

impl Handle {
    /// Returns a handle, and the node's side of it.
    pub fn new(event_bus: EventBus) -> (Self, Inbox) {
        let (requests, requests_in) = requests::queue(limits::SENDS);
        let (stop, stop_in) = async_channel::bounded(1);
        let (snapshots, snapshots_in) = snapshot_channel();
        let inbox = Inbox { requests: requests_in, stop: stop_in, snapshots: snapshots_in };
        (
            Self {
                requests,
                stop,
                snapshots,
                event_bus,
                faults: crate::base::fault_list(),
                is_operator: false,
                may_grant: false,
                is_limited: false,
                may_edit: true,
                largest_body: 0,
                pages: Arc::default(),
            },
            inbox,
        )
    }

    /// The handle of a page or an operator that has only the rights of 0.2, if `is_limited`.
    pub(crate) fn limited(self, is_limited: bool) -> Self {
        Handle { is_limited, ..self }
    }

    /// Stops the node now. `Command::Quit` waits until earlier commands are done.
    pub fn stop(&self) {
        // A full channel means that the node was stopped before.
        let _ = self.stop.try_send(());
    }

    /// Waits until the node has ended.
    pub async fn ended(&self) {
        self.requests.closed().await;
    }

    /// A room that the node is in, or the first one, with whether it is private. This does not wait for the node.
    pub(crate) fn room(&self, room: Option<&Room>) -> Option<(Room, bool)> {
        self.event_bus.room(room)
    }

    /// Whether a command that names no room may use the first one. This does not wait for the node.
    pub(crate) fn check_default(&self) -> Result<(), Refusal> {
        self.event_bus.check_default()
    }

    /// Whether the node is in a private room of this name.
    pub(crate) fn is_private(&self, room: &Room) -> bool {
        matches!(self.room(Some(room)), Some((_, true)))
    }

    /// What the node is in a room, if it is a leaf there. This does not wait for the node.
    pub(crate) fn leaf(&self, room: &Room) -> Option<LeafRoom> {
        self.event_bus.leaf().filter(|leaf| leaf.room == *room)
    }

    /// A handle for a task of the node itself. The node ends when all other handles are gone.
    pub(crate) fn internal(&self) -> Self {
        Handle { stop: async_channel::bounded(1).0, ..self.clone() }
    }

    /// The names by which members know this node's user. This does not wait for the node.
    pub(crate) fn own_names(&self) -> [Option<Nick>; 2] {
        self.event_bus.own_names()
    }

    /// Subscribes to all events from now on.
    pub fn subscribe(&self) -> EventReader {
        self.subscribe_limited(limits::EVENT_BYTES)
    }

    /// The same with a lower limit, for one of several readers: at most `bytes` bytes of events wait for it.
    pub fn subscribe_limited(&self, bytes: usize) -> EventReader {
        self.event_bus.subscribe(bytes, self.requests.client())
    }
}

impl Handle {
    /// The handle of an operator on another machine, as its clones are.
    pub(crate) fn for_operator(self) -> Self {
        Handle { is_operator: true, may_edit: false, ..self }
    }

    /// The handle of a page that may change the node's lines only if `may_edit`.
    pub(crate) fn editing(self, may_edit: bool) -> Self {
        Handle { may_edit, ..self }
    }

    /// The handle of a page that may pair and grant rights, if `may_grant` or if it could before.
    pub(crate) fn granting(self, may_grant: bool) -> Self {
        Handle { may_grant: self.may_grant || may_grant && !self.is_limited, ..self }
    }

    /// Readers that subscribe from now on do without [`Event::History`], or not, until their client says otherwise.
    pub(crate) fn set_live_default(&self, is_live: bool) {
        self.event_bus.set_live_default(is_live);
    }

    /// Subscribes another client, whose handle is returned, to the events that `wants` selects. It gets messages only by
    /// following their room.
    pub(crate) fn subscribe_to(&self, wants: fn(&Event) -> bool) -> (Handle, EventReader) {
        let client = self.clone();
        let events = self.event_bus.subscribe_to(CONTROL_EVENT_BYTES, client.requests.client(), Some(wants));
        (client, events)
    }

    /// Ends the events of those of them that follow a room.
    pub(crate) fn end_followers(&self, room: &Room) {
        self.event_bus.end_followers(room);
    }

    /// Sends a command and waits for its answer. Waits, too, while the queue of commands is full: this back-pressure
    /// paces a publisher.
    pub(crate) async fn request(&self, command: Command) -> Result<Answer, Refusal> {
        let answer = self.enqueue(command).await?;
        answer.recv().await.unwrap_or(Err(Refusal::Ended))
    }

    /// Sends a command and returns the receiver of its answer, so that a frontend can send the next command earlier.
    /// Answers arrive in the order of the commands.
    pub(crate) fn enqueue(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<Receiver<Result<Answer, Refusal>>, Refusal>> {
        self.enqueue_as(command, false)
    }

    /// The same for a frontend whose users may be on other machines: see [`Request::is_remote`].
    pub(crate) async fn enqueue_as(
        &self,
        command: Command,
        is_remote: bool,
    ) -> Result<Receiver<Result<Answer, Refusal>>, Refusal> {
        let (answer, receiver) = async_channel::bounded(1);
        let (command, mode) = command.take_mode();
        let prepared = match self.missing_right(&command) {
            Some(refusal) => Err(refusal),
            None if features::HAS_LARGE && command.is_large() => self.prepare(command, mode, is_remote).await,
            None => Ok(Prepared::Command(command)),
        };
        let client = self.requests.client();
        let queued = match prepared {
            Ok(Prepared::Command(command)) => {
                let is_remote = is_remote && !(self.may_grant && command.grants());
                Queued::Command(Request { command, mode, answer, client, is_remote })
            }
            // Remote clients may publish large values, and `prepare` has refused the chores that they may not do.
            Ok(Prepared::Held(room, body, data)) => {
                let send = BodyCommand::Send(room, body, data);
                Queued::Internal(InternalRequest::Body(send, mode, answer), client)
            }
            Ok(Prepared::Answered(done)) => Queued::Internal(InternalRequest::Echo(done, answer), client),
            Err(refusal) => {
                reply(&answer, Err(refusal));
                return Ok(receiver);
            }
        };
        self.requests.push(queued).await?;
        Ok(receiver)
    }

    /// Why this client may not give a command that is open to other remote clients.
    fn missing_right(&self, command: &Command) -> Option<Refusal> {
        match command {
            Command::Mainline(_) if features::MAINLINE.is_built && self.is_operator => {
                Some(Refusal::Mainline(
                    "operators cannot turn the mainline DHT on or off; do that on the node's machine",
                ))
            }
            Command::Revise(wish) if matches!(wish.deed, revising::Deed::Reply(_)) => None,
            Command::Revise(_) | Command::Unsend { .. } if features::HAS_EDITING && !self.may_edit => {
                let why = if self.is_operator {
                    "operators cannot edit or delete messages; do that on the node's machine"
                } else {
                    "a token from before warren 0.4 cannot edit or delete messages; delete the file web-token, \
                     restart the node, and open the URL that it logs"
                };
                Some(Refusal::NotChangeable(why.into()))
            }
            _ => None,
        }
    }
}

/// Answers a command. Its client may be gone, and that is fine.
pub(crate) fn reply(to: &AnswerSender, result: Result<Answer, Refusal>) {
    let _ = to.try_send(result);
}

/// Sends an answer when the writes to a file so far are on the disk, or else why they are not.
pub(crate) fn reply_when_stored(to: AnswerSender, answer: Answer, file: &StateFile) {
    file.when_written(Box::new(move |failure| {
        reply(&to, failure.map_or(Ok(answer), |why| Err(Refusal::NotStored(why.into()))));
    }));
}
