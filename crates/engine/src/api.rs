//! The interface between a running node and its frontends, such as the terminal, the control socket and MQTT.
//!
//! A frontend holds a [`Handle`], through which it sends [`Command`]s, receives one [`Answer`] for each, and
//! subscribes to [`Event`]s. It has no other access to the node. Each handle is one client of the node.
//!
//! Code that needs the content of an answer calls a typed method of [`Handle`]. The methods for commands are in
//! [`typed`], and the methods for requests that no user can give are in [`internal`].

pub(crate) mod advice;
mod attachments;
mod authority;
pub(crate) mod boards;
mod broker;
mod command;
mod contacts;
pub(crate) mod devices;
pub(crate) mod directions;
pub(crate) mod internal;
mod large;
pub mod limits;
mod mail;
mod mainline;
mod pairing;
mod part;
mod payload;
mod proxies;
mod refusal;
mod requests;
pub(crate) mod room_client;
pub(crate) mod roster;
pub(crate) mod route;
mod scanning;
#[cfg_attr(not(feature = "metrics"), path = "api/inert/snapshot.rs")]
pub(crate) mod snapshot;
mod status;
pub(crate) mod transfers;
mod tunnels;
pub(crate) mod typed;

use std::{
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
};

use async_channel::{Receiver, Sender};
use warren_base::{
    faults::FaultList,
    on_thread,
    store::{StateFile, Written},
};
use warren_model::{Nick, Room, event::Event, features, leaf::LeafRoom, space::BrokerStorage};
use warren_rooms::{
    EventBus, EventReader,
    limits::{CONTROL_EVENT_BYTES, EVENT_BYTES},
};

use self::large::Prepared;
pub use self::{
    advice::{Forwarding, NOTHING_TO_DO, Picture, remedy},
    authority::Authority,
    boards::{
        BoardCommand, BoardEvent, Candidate, Candidates, Exclusion, Hold, HoldStatus, Presence, Scope,
        Suspect, Terms,
    },
    command::{Answer, ClientTask, Command, RoomLinks, Storage, Visit},
    contacts::{ContactCommand, Holder},
    devices::{DeviceFault, DeviceRole, DeviceStatus, Granted, LeafAlerts, NoLeaf, PeerAccess},
    directions::bootstrap_option,
    internal::{InternalRequest, StreamService},
    mail::MailCommand,
    mainline::MainlineStatus,
    pairing::PairRequest,
    part::{Part, Upload},
    payload::{LargePayload, PayloadCommand},
    refusal::Refusal,
    requests::{Queued, Requests},
    room_client::{Reply, RoomClient},
    roster::{
        DroppedCommands, IssuedInvitation, LeafAccess, LeafDevice, LeafState, OtherRoom, Recovery, Removal,
        RemovalEffects, RemoveOptions, RosterAnswer, RosterChange, RosterCommand,
    },
    route::{Pong, WhyRelayed, describe_throttling},
    snapshot::*,
    status::{Diagnosis, PeerInfo},
    transfers::{
        FileCommand, UploadDetails,
        obstacle::{self, OFFERED_PARTLY, TOO_LARGE, TOO_MANY},
    },
    tunnels::{ForwardCommand, Session, TunnelCommand},
    typed::{Joined, MainlineChoice, SentMessages},
};
pub(crate) use self::{
    authority::Origin,
    command::{HAS_REMOVAL, Neglected},
    payload::Pieces,
    requests::Request,
};

/// The channel for the answer to a command.
pub(crate) type AnswerSender = Sender<Result<Answer, Refusal>>;

/// A frontend's handle to the node. It is cheap to clone, and each clone counts as a separate client.
#[derive(Clone)]
pub struct Handle {
    requests: requests::RequestSender,
    /// Stops the node. This is a separate channel, because requests may wait behind a message for a slow peer.
    stop: Sender<()>,
    /// Requests metrics. This is a separate channel, because metrics matter most while requests are blocked.
    snapshots: SnapshotSender,
    event_bus: EventBus,
    changes: Arc<AtomicUsize>,
    /// The active faults. The list outlives the node.
    pub faults: FaultList,
    authority: Authority,
    /// Maximum size in bytes of a large payload that the node holds.
    max_large_payload_bytes: usize,
    /// The address at which the node serves its pages, and the origin of the first `--web-host`.
    pub pages: Arc<OnceLock<(SocketAddr, Option<String>)>>,
}

/// The node's end of the channels that all handles share.
#[derive(Debug)]
pub struct Inbox {
    /// The commands and internal requests of all clients.
    pub requests: Requests,
    /// Receives the signal of `Handle::stop`.
    pub stop: Receiver<()>,
    /// Receives the requests for metrics.
    pub snapshots: SnapshotReceiver,
    /// See [`Handle::changes`].
    pub changes: Arc<AtomicUsize>,
}

impl Handle {
    /// Creates the first handle, and the inbox from which the node reads.
    pub fn new(event_bus: EventBus) -> (Self, Inbox) {
        let (requests, requests_in) = requests::queue(limits::SENDS);
        let (stop, stop_in) = async_channel::bounded(1);
        let (snapshots, snapshots_in) = snapshot_channel();
        let changes = Arc::<AtomicUsize>::default();
        let inbox =
            Inbox { requests: requests_in, stop: stop_in, snapshots: snapshots_in, changes: changes.clone() };
        (
            Self {
                requests,
                stop,
                snapshots,
                event_bus,
                changes,
                faults: warren_model::redaction::fault_list(),
                authority: Authority::Local,
                max_large_payload_bytes: 0,
                pages: Arc::default(),
            },
            inbox,
        )
    }

    /// Stops the node now, unlike `Command::Quit`, which waits until earlier commands are done.
    pub fn stop(&self) {
        // A full channel means that the node was stopped before.
        let _ = self.stop.try_send(());
    }

    /// Counts the events that may have changed the node's state. While the count stays the same, so does the peer that
    /// a name means.
    pub fn changes(&self) -> usize {
        self.changes.load(Ordering::Relaxed)
    }

    /// Waits until the node has ended.
    pub async fn ended(&self) {
        self.requests.closed().await;
    }

    /// Returns a joined room (by default the first), and whether it is private. This does not wait for the node.
    pub fn room(&self, room: Option<&Room>) -> Option<(Room, bool)> {
        self.event_bus.room(room)
    }

    /// Checks whether a command that names no room may use the first joined room, and returns the refusal if
    /// not. This does not wait for the node.
    pub fn check_default(&self) -> Result<(), Refusal> {
        Ok(self.event_bus.check_default()?)
    }

    /// Whether the node is in a private room of this name.
    pub fn is_private(&self, room: &Room) -> bool {
        matches!(self.room(Some(room)), Some((_, true)))
    }

    /// Returns the latest state of the history for the MQTT server. This does not wait for the node.
    pub fn broker_storage(&self) -> Option<BrokerStorage> {
        self.event_bus.broker_storage()
    }

    /// Returns the node's state as a leaf of `room`, if it is one. This does not wait for the node.
    pub fn leaf(&self, room: &Room) -> Option<LeafRoom> {
        self.event_bus.leaf().filter(|leaf| leaf.room == *room)
    }

    /// Returns how many texts of `--publish` the node has sent, even after it has ended.
    pub fn configured_texts_sent(&self) -> usize {
        self.event_bus.configured_texts_sent()
    }

    /// Returns a handle for one of the node's own tasks. That handle does not keep the node running: the node
    /// stops when all other handles are dropped.
    pub fn internal(&self) -> Self {
        // The node runs for as long as a sender of its `stop` channel exists, so this handle gets a dummy.
        let (dummy_stop, _) = async_channel::bounded(1);
        Handle { stop: dummy_stop, ..self.clone() }
    }

    /// Returns the user's nickname, and the user's name in the roster of a private room. This does not wait
    /// for the node.
    pub fn own_names(&self) -> [Option<Nick>; 2] {
        self.event_bus.own_names()
    }

    /// Subscribes to all events from now on.
    pub fn subscribe(&self) -> EventReader {
        self.subscribe_limited(EVENT_BYTES)
    }

    /// Like [`Self::subscribe`], but queues at most `bytes` bytes of events. Use it for one of many readers.
    pub fn subscribe_limited(&self, bytes: usize) -> EventReader {
        self.event_bus.subscribe(bytes, self.requests.client())
    }

    /// Like [`Self::subscribe_limited`], but the queue does not grow when the client follows a room.
    pub fn subscribe_with_fixed_limit(&self, bytes: usize) -> EventReader {
        let events = self.subscribe_limited(bytes);
        events.0.lock().queue.has_fixed_limit = true;
        events
    }
}

impl Handle {
    /// Sets what the client of this handle and of its clones may do.
    pub fn with_authority(self, authority: Authority) -> Self {
        Handle { authority, ..self }
    }

    /// Lets the client pair and grant permissions, if it is an [`Authority::Page`].
    pub fn let_page_grant(&mut self) {
        if let Authority::Page { may_grant, .. } = &mut self.authority {
            *may_grant = true;
        }
    }

    /// Sets whether new readers skip [`Event::History`], until their client chooses otherwise.
    pub fn set_live_default(&self, is_live: bool) {
        self.event_bus.set_live_default(is_live);
    }

    /// Creates a new client that is subscribed to the events that `wants` selects. The client receives the
    /// messages of a room only if it follows that room (`Command::Follow`). Its queue of events has the same
    /// limit as that of a client of the control socket.
    pub fn subscribe_to(&self, wants: fn(&Event) -> bool) -> (Handle, EventReader) {
        let client = self.clone();
        let events = self.event_bus.subscribe_to(CONTROL_EVENT_BYTES, client.requests.client(), Some(wants));
        (client, events)
    }

    /// Closes the event streams from [`Self::subscribe_to`] that follow `room`.
    pub fn end_followers(&self, room: &Room) {
        self.event_bus.end_followers(room);
    }

    /// Sends a command and waits for its answer. Waits, too, while the queue of commands is full: this back-pressure
    /// paces a publisher.
    pub async fn request(&self, command: Command) -> Result<Answer, Refusal> {
        let answer = self.enqueue(command).await?;
        answer.recv().await.unwrap_or(Err(Refusal::Ended))
    }

    /// Queues a command and returns the receiver of its answer, so that a frontend can pipeline commands.
    /// Answers arrive in the order of the commands.
    pub async fn enqueue(&self, command: Command) -> Result<Receiver<Result<Answer, Refusal>>, Refusal> {
        let (answer, receiver) = async_channel::bounded(1);
        let (command, mode) = command.take_mode();
        let prepared = match self.authority.admit(&command) {
            // Some commands need slow work first, such as hashing a large payload. This client's task does
            // that work, so that the node is not blocked.
            Ok(origin) if features::HAS_LARGE && command.needs_preparation() => {
                self.prepare(command, mode).await.map(|prepared| (prepared, origin))
            }
            admitted => admitted.map(|origin| (Prepared::Command(command), origin)),
        };
        let client = self.requests.client();
        let queued = match prepared {
            Ok((Prepared::Command(command), origin)) => {
                Queued::Command(Request { command, mode, answer, client, origin })
            }
            Ok((Prepared::Held(room, payload, data), _)) => {
                let send = PayloadCommand::Send(room, payload, data);
                Queued::Internal(InternalRequest::LargePayload(send, mode, answer), client)
            }
            Ok((Prepared::Answered(done), _)) => {
                Queued::Internal(InternalRequest::Echo(done, answer), client)
            }
            Err(refusal) => {
                reply(&answer, Err(refusal));
                return Ok(receiver);
            }
        };
        self.requests.push(queued).await?;
        Ok(receiver)
    }
}

/// Sends the answer to a command. The answer is dropped if the client is gone.
pub(crate) fn reply(to: &AnswerSender, result: Result<Answer, Refusal>) {
    let _ = to.try_send(result);
}

/// Sends an answer once all pending writes to `file` are on disk, or a refusal if writing has failed.
pub(crate) fn reply_when_stored(to: AnswerSender, answer: Answer, file: &StateFile) {
    file.when_written(Box::new(move |failure| {
        reply(&to, failure.map_or(Ok(answer), |why| Err(Refusal::NotStored(why.into()))));
    }));
}

/// Wraps a client's channel, so that the answer waits until the `writes` have ended. With `reports_failure`, a
/// failed write turns a success into a refusal.
pub(crate) fn after_writes(
    writes: Vec<Written>,
    reports_failure: bool,
    client: AnswerSender,
) -> AnswerSender {
    let undelayed = client.clone();
    let (sender, receiver) = async_channel::bounded(1);
    let wait = move || {
        let mut result = receiver.recv_blocking().unwrap_or(Err(Refusal::Ended));
        for written in writes {
            match smol::future::block_on(written) {
                _ if !reports_failure || result.is_err() => {}
                Ok(Ok(())) => {}
                Ok(Err(why)) => result = Err(Refusal::NotStored(why.to_string())),
                Err(_) => result = Err(Refusal::Ended),
            }
        }
        reply(&client, result);
    };
    match on_thread::detach(wait) {
        Ok(()) => {}
        Err(why) if reports_failure => reply(&undelayed, Err(Refusal::NotStored(why.to_string()))),
        Err(_) => return undelayed,
    }
    sender
}
