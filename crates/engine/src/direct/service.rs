//! The subsystem for direct messages, which the code calls direct messages.
//!
//! [`Mail`] handles the commands of frontends, and ensures that nothing is confirmed or shown before it is on
//! disk: such actions wait as an [`Effect`] until the journal is written. `sending` offers direct messages to
//! peers, and `receiving` answers the requests of peers.

mod receiving;
mod sending;

use std::{
    io,
    path::Path,
    pin::Pin,
    time::{Duration, Instant},
};

use async_channel::Sender;
use libp2p::{PeerId, Stream, identity::Keypair};
use prost::Message as _;
use smol::future;
use warren_base::{
    faults::{FaultList, Kind, faults},
    flat::FlatMap,
    rate_limit::{Bucket, Rate},
};
use warren_model::{
    PeerName,
    envelope::{self, Body, Envelope},
    event::{Direct, Event, MailEvent, MailState},
    limits::TEXT_BYTES,
    removed,
};
use warren_net::internal::{
    protocols::{Caller, Protocol, StreamEvent, Streams},
    resolved::Resolution,
};
use warren_peers::Connections;
use warren_rooms::{EventBus, RoomError, Rooms};

use self::sending::ActiveRoute;
use super::{
    journal::Journal,
    limits,
    store::{Store, StoredMessage},
    wire::{self, Card, Request, Verdict},
};
use crate::{
    api::{Answer, MailCommand, Refusal, reply},
    directory::{Directory, Seen, SeenPeer, leaves::LeafList},
    limits::{MAIL_CONTACTS, MAILBOX_OWNERS},
    logs,
    settings::MailConfig,
};

/// Maximum size of a *card*, by which a peer names its mailbox: a key, a signature and an address. The card
/// is part of the announcement by which the peer tells its rooms that it is online.
const MAIL_CARD_BYTES: usize = 512;

/// Minimum interval between two writes to the journal that only announcements cause, because any member can
/// make up announcements.
const MAIL_CARD_WRITE: Duration = Duration::from_secs(60 * 60);

/// A node's direct messages, and the streams that carry them.
pub(crate) struct Mail {
    key: Keypair,
    config: MailConfig,
    /// Whether a user or a program is at standard input and output, so that a direct message counts as read
    /// when it is shown.
    is_attended: bool,
    store: Store,
    journal: Journal,
    /// The actions that wait for the journal, in order.
    effects: Vec<Effect>,
    /// How many of the first `effects` wait for the write in progress. The others wait for the next write.
    effects_in_write: usize,
    /// Whether the journal needs a write.
    is_unsaved: bool,
    /// The routes to the recipients and mailboxes for which direct messages are waiting.
    routes: Vec<ActiveRoute>,
    /// The number of the latest request. Wraps.
    latest_attempt: u32,
    rates: MailRates,
    /// When [`Self::poll`] next has work to do.
    due: Option<Instant>,
    protocol: Protocol<Outcome>,
    streams: Streams,
    event_bus: EventBus,
    faults: FaultList,
}

/// The token buckets of the rate limits.
#[derive(Default)]
struct MailRates {
    /// For the direct messages from each peer.
    messages: FlatMap<PeerId, Bucket>,
    /// For the typing notifications from each peer.
    typing_in: FlatMap<PeerId, Bucket>,
    /// For the typing notifications to each peer.
    typing_out: FlatMap<PeerId, Bucket>,
    /// For the writes that changed mailbox cards cause.
    card_writes: Option<Bucket>,
}

/// An action that is deferred until the journal has all changes so far.
enum Effect {
    /// Shows a direct message to the frontends.
    Show(Direct),
    /// Answers the client that has sent direct messages.
    Answer {
        answer: Sender<Result<Answer, Refusal>>,
        sent: Vec<Direct>,
        /// Whether all recipients are online, in which case a failed write is no reason to refuse.
        are_online: bool,
    },
    /// Acknowledges a direct message to the peer that delivered it.
    Acknowledge(Caller, Box<Stream>),
}

/// The result of a task on a stream.
pub(crate) enum Outcome {
    /// A peer has sent a request, and waits for the verdict, which says whether its direct message is taken.
    Requested(Caller, Box<Stream>, Request),
    /// The attempt with this number to offer a direct message has finished.
    Offered(u32, io::Result<Verdict>),
    /// The node that is configured as this node's mailbox refuses that role.
    MailboxRefused,
    /// The node that is configured as this node's mailbox confirms that role.
    MailboxConfirmed,
    /// The task has left nothing to do.
    Nothing,
}

/// A task on an inbound stream. Boxing gives all of them one type, which keeps the binary small.
type Exchange = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// An event from [`Mail::next`], to be passed to [`Mail::on_input`].
pub(crate) enum Input {
    Stream(Box<StreamEvent<Outcome>>),
    /// A write of the journal has finished.
    Written(io::Result<()>),
}

/// The part of the configuration that concerns direct messages.
pub(crate) struct MailSettings<'a> {
    pub config: &'a MailConfig,
    pub file: Option<&'a Path>,
    /// Whether a user or a program is at standard input and output.
    pub(crate) is_attended: bool,
    pub faults: &'a FaultList,
}

impl Mail {
    /// Creates the subsystem, and loads the saved direct messages and seen peers from `file`.
    pub(crate) fn new(
        MailSettings { config, file, is_attended, faults }: MailSettings<'_>,
        seen: &mut Seen,
        key: &Keypair,
        streams: &Streams,
        event_bus: &EventBus,
    ) -> Self {
        let mut store = Store { local: key.public().to_peer_id(), messages: Vec::new() };
        let journal = Journal::open(file, &mut store, seen, faults);
        Mail {
            key: key.clone(),
            config: config.clone(),
            is_attended,
            faults: faults.clone(),
            store,
            journal,
            effects: Vec::new(),
            effects_in_write: 0,
            is_unsaved: false,
            routes: Vec::new(),
            latest_attempt: 0,
            rates: MailRates::default(),
            due: Some(Instant::now()),
            protocol: Protocol::new(streams, wire::PROTOCOL, limits::MAIL_EXCHANGES, !config.is_off),
            streams: streams.clone(),
            event_bus: event_bus.clone(),
        }
    }

    /// Handles a successful dial of a host name. If it was the mailbox's, this node's [`Card`] is announced
    /// with the IP address, because senders do not look up names that a peer reports.
    pub(crate) fn on_resolved(&self, resolution: &Resolution, rooms: &mut Rooms, now: Instant) {
        if self.config.mailbox.as_ref() == Some(&resolution.named)
            && let Some(card) = Card::new(&self.key, &resolution.answered)
        {
            rooms.set_card(card.encode_to_vec());
            rooms.membership_mut().joined_mut().announce_soon(now);
        }
    }

    /// Sets this node's mailbox card, and reports the number of unread direct messages. Must be called once,
    /// after the frontends have subscribed and before the first announcement.
    pub(crate) fn begin(&self, rooms: &mut Rooms) {
        if let Some(card) = self.card() {
            rooms.set_card(card.encode_to_vec());
        }
        let is_unread = |message: &&StoredMessage| {
            message.state == MailState::Unread && !rooms.membership().moderation().is_silenced(&message.from)
        };
        if let count @ 1.. = self.store.messages.iter().filter(is_unread).count() {
            self.publish(MailEvent::Unread(count));
        }
    }

    /// Loads the journal if it could not be read at the start, and has become readable.
    pub(crate) fn take_recovered(&mut self, seen: &mut Seen, now: Instant) {
        if self.journal.take_recovered(&mut self.store, seen) {
            self.is_unsaved = true;
            self.due = Some(now);
        }
    }

    pub(crate) fn on_command(
        &mut self,
        command: MailCommand,
        answer: Sender<Result<Answer, Refusal>>,
        rooms: &mut Rooms,
        leaves: &dyn LeafList,
        seen: &mut Seen,
    ) {
        let now = Instant::now();
        self.due = Some(now);
        let result = match command {
            MailCommand::Send(name, text) => {
                let mut sent = Vec::new();
                match self.send_to_all(&name, &text, &mut sent, rooms, leaves, seen) {
                    Ok(()) => {
                        let are_online =
                            sent.iter().all(|direct| rooms.membership().joined().has_member(&direct.peer));
                        self.defer(Effect::Answer { answer, sent: sent.clone(), are_online });
                    }
                    Err(refusal) => reply(&answer, Err(refusal)),
                }
                for direct in sent {
                    self.defer(Effect::Show(direct));
                }
                return;
            }
            MailCommand::Typing(name) => match Directory::new(rooms, leaves, seen).recipients(&name) {
                Ok(peers) => {
                    for peer in peers {
                        self.send_typing(peer, now);
                    }
                    Ok(Answer::Done)
                }
                Err(refusal) => Err(refusal),
            },
            MailCommand::Inbox { peer, peek } => {
                self.list(peer.as_ref(), peek, &Directory::new(rooms, leaves, seen))
            }
        };
        // The client may be gone.
        reply(&answer, result);
    }

    /// Handles a member's announcement, which has the [`Card`] of its mailbox.
    pub(crate) fn on_address_record(&mut self, known: &mut SeenPeer, card: &[u8], now: Instant) {
        const WRITES: Rate = Rate { burst: MAILBOX_OWNERS as u32, interval: MAIL_CARD_WRITE };
        if known.card != card && card.len() <= MAIL_CARD_BYTES {
            known.card = card.to_vec();
            known.is_changed = true;
            // If the rate limit is reached, the card is written with the next direct message, or at shutdown.
            if WRITES.admit(&mut self.rates.card_writes, now) {
                self.is_unsaved = true;
                self.due = Some(now);
            }
        }
        self.retry_routes_to(&known.peer, now);
    }

    pub(crate) async fn next(&mut self) -> Input {
        let Self { journal, protocol, .. } = self;
        let written = async { Input::Written(journal.written().await) };
        future::or(written, async { Input::Stream(Box::new(protocol.next().await)) }).await
    }

    pub(crate) fn on_input(&mut self, input: Input, directory: &mut Directory<'_>) {
        let now = Instant::now();
        match input {
            Input::Written(result) => self.on_written(result),
            Input::Stream(event) => match *event {
                StreamEvent::Inbound(caller, stream) => return self.accept(caller, stream),
                StreamEvent::Done(Outcome::Requested(caller, stream, request)) => {
                    return self.on_request(caller, stream, request, directory, now);
                }
                StreamEvent::Done(Outcome::Offered(attempt, result)) => {
                    self.on_offered(attempt, result, directory, now)
                }
                StreamEvent::Done(Outcome::MailboxRefused) => {
                    let why = format!(
                        "the node at --mailbox holds no mail for this one; start it with --mailbox-for {}",
                        self.store.local
                    );
                    faults!(self.faults, Kind::Configuration)
                        .shown_in_chat(self.is_attended)
                        .begin(&"--mailbox", why.clone());
                    self.event_bus.emit(Event::Problem(why));
                }
                StreamEvent::Done(Outcome::MailboxConfirmed) => {
                    return faults!(self.faults, Kind::Configuration).end(&"--mailbox");
                }
                StreamEvent::Done(Outcome::Nothing) => return,
            },
        }
        self.due = Some(now);
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Writes what has changed, and offers the direct messages that are due.
    pub(crate) fn poll(&mut self, connections: &mut Connections, seen: &mut Seen, now: Instant) {
        if std::mem::take(&mut seen.is_unsaved) {
            self.is_unsaved = true;
            self.due = Some(now);
        }
        if self.due.take_if(|due| *due <= now).is_some() {
            self.save(seen);
            self.update_routes(connections, seen, now);
            self.dispatch(connections, seen, now);
        }
    }

    /// Writes all changes before the node shuts down, and warns of direct messages that will be lost.
    pub(crate) async fn end(&mut self, seen: &mut Seen) {
        self.is_unsaved = true;
        self.save(seen);
        while self.journal.is_writing() {
            let result = self.journal.written().await;
            self.on_written(result);
            self.save(seen);
        }
        let is_waiting =
            |message: &&StoredMessage| matches!(message.state, MailState::Sent | MailState::Unread);
        let lost = self.store.messages.iter().filter(is_waiting).count();
        if lost > 0 && !self.journal.is_persistent() {
            self.report(format!(
                "{lost} undelivered or unread direct messages end with this run; --state-dir keeps them"
            ));
        }
    }

    /// Expires this node's undelivered direct messages to the peers that `is_selected` selects, and returns
    /// their number.
    pub(crate) fn expire_messages_to(
        &mut self,
        is_selected: &dyn Fn(&PeerId) -> bool,
        directory: &Directory<'_>,
    ) -> usize {
        let mut count = 0;
        for at in 0..self.store.messages.len() {
            let message = &mut self.store.messages[at];
            if message.is_pending() && message.from == self.store.local && is_selected(&message.to) {
                message.set_state(MailState::Expired);
                self.save_and_show(at, directory);
                self.due = Some(Instant::now());
                count += 1;
            }
        }
        count
    }

    /// Sends a text to a peer, or to each of a person's devices that is not muted, denied or removed, and adds the
    /// direct messages to `sent`. A failure for one device does not stop the others.
    fn send_to_all(
        &mut self,
        name: &PeerName,
        text: &str,
        sent: &mut Vec<Direct>,
        rooms: &mut Rooms,
        leaves: &dyn LeafList,
        seen: &mut Seen,
    ) -> Result<(), Refusal> {
        match text.len() {
            0 => return Err(RoomError::EmptyText.into()),
            1..=TEXT_BYTES => {}
            bytes => return Err(RoomError::TooLong(bytes).into()),
        }
        let peers = Directory::new(rooms, leaves, seen).recipients(name)?;
        let mut result = Ok(());
        let is_skipped = |peer: &PeerId, rooms: &Rooms| {
            rooms.membership().moderation().is_silenced(peer) || rooms.membership().is_shut_out(peer)
        };
        let has_recipient = peers.iter().any(|peer| !is_skipped(peer, rooms));
        for to in peers {
            match self.send(to, text.into(), rooms, leaves, seen, Instant::now()) {
                Ok(direct) => sent.push(direct),
                // A silenced device is skipped without an error, unless all devices are silenced.
                Err(_) if has_recipient && is_skipped(&to, rooms) => {}
                Err(refusal) => result = Err(refusal),
            }
        }
        result.map_err(|refusal| match sent.len() {
            0 => refusal,
            count => Refusal::from(RoomError::Undelivered(format!(
                "{refusal}. It is sent to {count} of the devices of '{name}'"
            ))),
        })
    }

    /// Signs a text as a direct message, and puts it into the outbox.
    fn send(
        &mut self,
        to: PeerId,
        text: String,
        rooms: &mut Rooms,
        leaves: &dyn LeafList,
        seen: &mut Seen,
        now: Instant,
    ) -> Result<Direct, Refusal> {
        let time = rooms.clocks_mut().tick();
        let directory = Directory::new(rooms, leaves, seen);
        let refusal = |why: &str| Refusal::Mail(format!("cannot write to {to}: {why}"));
        if to == self.store.local {
            return Err(Refusal::Itself(to));
        }
        if rooms.membership().moderation().is_silenced(&to) {
            return Err(refusal("it is muted or denied, and could not answer"));
        }
        if rooms.membership().is_shut_out(&to) {
            return Err(refusal(removed::REFUSAL));
        }
        let invalid = || refusal("it is not the peer ID of a key");
        let data = wire::sign_with_header(
            &self.key,
            &to,
            rooms.membership().nick(),
            (time, &rooms.clocks().header_at(time)),
            text,
        )
        .ok_or_else(invalid)?;
        let message = StoredMessage::new(self.store.local, to, MailState::Sent, data);
        while !self.store.has_space_for(&message) {
            let advice = "or drop those to a device that is gone with 'warren remove'";
            let full = || refusal(&format!("{}, {advice}", RoomError::OUTBOX_FULL));
            let expired = self.store.expire_for(&message).ok_or_else(full)?;
            self.save_and_show(expired, &directory);
        }
        directory.seen.mark_addressed(to, rooms.membership().names().nick_of(&to));
        let direct = self.to_direct(&message, &directory).ok_or_else(invalid)?;
        self.store.messages.push(message);
        self.retry_routes_to(&to, now);
        Ok(direct)
    }

    /// Lists the direct messages exchanged with `name`, or with all peers. Unless `peek` is set, they are
    /// marked as read.
    fn list(
        &mut self,
        name: Option<&PeerName>,
        peek: bool,
        directory: &Directory<'_>,
    ) -> Result<Answer, Refusal> {
        let peers = name.map(|name| directory.recipients(name)).transpose()?;
        let mut listed = Vec::new();
        for at in 0..self.store.messages.len() {
            let message = &self.store.messages[at];
            if peers.as_ref().is_some_and(|peers| !peers.contains(message.peer())) {
                continue;
            }
            if let Some(direct) = self.to_direct(message, directory) {
                listed.push(direct);
            }
            if !peek && message.state == MailState::Unread {
                self.store.messages[at].set_state(MailState::Read);
                self.is_unsaved = true;
            }
        }
        Ok(Answer::Inbox(listed))
    }

    /// Returns the oldest unread direct message, and marks it as read.
    pub(crate) fn take_unread(&mut self, directory: &Directory<'_>) -> Option<Direct> {
        let messages = self.store.messages.iter().enumerate();
        let mut unread = messages.filter(|(_, message)| message.state == MailState::Unread);
        let (at, direct) =
            unread.find_map(|(at, message)| Some((at, self.to_direct(message, directory)?)))?;
        self.store.messages[at].set_state(MailState::Read);
        self.is_unsaved = true;
        self.due = Some(Instant::now());
        Some(direct)
    }

    /// Converts a direct message for the frontends. Returns `None` if it is between two other peers, its peer
    /// is muted, or only its ID is left.
    fn to_direct(&self, message: &StoredMessage, directory: &Directory<'_>) -> Option<Direct> {
        let peer = *message.peer();
        let state = message.state;
        let is_between_others = !state.is_received() && message.from != self.store.local;
        if directory.rooms.membership().moderation().is_silenced(&peer) || is_between_others {
            return None;
        }
        let read = envelope::read(&message.data).ok()?;
        // The lead is the time by which the direct message's timestamp is ahead of the time that the user is
        // shown.
        let lead = read.header().lead;
        let Envelope { nick, time, body: Body::Direct(text), .. } = read.trust() else {
            return None;
        };
        let nick = if state.is_received() {
            directory
                .rooms
                .membership()
                .names()
                .contact_name(&peer)
                .or_else(|| directory.leaf_name(&peer))
                .or_else(|| Some(directory.rooms.membership().names().shown_in_any_room(&peer, nick)))
        } else {
            directory.nick_of(&peer)
        };
        Some(Direct { peer, nick, state, text, time_ms: time.shown_ms(lead), id: message.id })
    }

    /// Returns this node's card, if it has a mailbox.
    fn card(&self) -> Option<Card> {
        Card::new(&self.key, self.config.mailbox.as_ref()?)
    }

    /// Saves the new or changed direct message at index `at`, and then shows it.
    fn save_and_show(&mut self, at: usize, directory: &Directory<'_>) {
        self.is_unsaved = true;
        if let Some(direct) = self.to_direct(&self.store.messages[at], directory) {
            self.defer(Effect::Show(direct));
        }
    }

    /// Queues an action that runs after the next write of the journal.
    fn defer(&mut self, effect: Effect) {
        self.effects.push(effect);
        self.is_unsaved = true;
    }

    /// Starts a write if one is needed and none is in progress. If there is nothing to write, the effects run
    /// at once.
    fn save(&mut self, seen: &mut Seen) {
        if self.journal.is_writing() || !self.is_unsaved {
            return;
        }
        self.is_unsaved = false;
        self.effects_in_write = self.effects.len();
        self.journal.write(&mut self.store, seen);
        if !self.journal.is_writing() {
            self.run_effects(self.journal.file.obstacle());
        }
    }

    /// Handles the end of a write. The node keeps working if the disk fails, but may then tell senders to
    /// keep their copies: see [`Self::verdict_after_write`].
    fn on_written(&mut self, result: io::Result<()>) {
        let failure = result.err().map(|e| e.to_string());
        let is_new_failure = self.journal.on_written(failure.is_none());
        if is_new_failure && let Some(why) = &failure {
            self.event_bus.emit(Event::Problem(format!("{why}; direct messages end with this run")));
            // The state file retries only a write of the whole file, so request one.
            self.is_unsaved = true;
        }
        self.run_effects(failure);
    }

    /// Runs the effects that waited for the latest write. `failure` is the error message if that write
    /// failed.
    fn run_effects(&mut self, failure: Option<String>) {
        for _ in 0..std::mem::take(&mut self.effects_in_write) {
            match self.effects.remove(0) {
                Effect::Show(direct) => self.publish(MailEvent::Direct(direct)),
                Effect::Answer { answer, mut sent, are_online } => {
                    let result = match &failure {
                        Some(why) if !are_online => Err(Refusal::NotStored(why.clone())),
                        _ => Ok(Answer::Direct(Box::new(sent.remove(0)), sent)),
                    };
                    // The client may be gone.
                    reply(&answer, result);
                }
                Effect::Acknowledge(caller, stream) => {
                    self.reply(caller, stream, self.verdict_after_write(&caller.peer))
                }
            }
        }
    }

    /// Returns the verdict for a direct message that was accepted from `hop`, which is its author or this
    /// node's mailbox. While the disk fails, the verdict is `Full`, so that the hop keeps its copy. That
    /// lasts until the hop's direct messages are read here or, if this node holds them as a mailbox, handed
    /// to their recipient.
    fn verdict_after_write(&self, hop: &PeerId) -> Verdict {
        let is_at_risk = |message: &StoredMessage| match message.state {
            MailState::Unread => message.from == *hop || self.config.is_mailbox(hop),
            MailState::Sent => message.from == *hop,
            _ => false,
        };
        if self.journal.has_failed() && self.store.messages.iter().any(is_at_risk) {
            Verdict::Full
        } else {
            Verdict::Taken
        }
    }

    fn publish(&self, event: MailEvent) {
        self.event_bus.emit(Event::Mail(Box::new(event)));
    }

    /// Reports a problem to the user.
    fn report(&self, problem: String) {
        // An attended node shows the event, so it needs no log line.
        if !self.is_attended {
            logs::warn!("{problem}");
        }
        self.event_bus.emit(Event::Problem(problem));
    }
}

/// Counts one event against a peer's rate limit, and returns whether the limit allows the event.
fn admit(buckets: &mut FlatMap<PeerId, Bucket>, rate: &Rate, peer: PeerId, now: Instant) -> bool {
    rate.admit_key(buckets, MAIL_CONTACTS, peer, now)
}
