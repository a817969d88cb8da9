//! The subsystem for file transfers.
//!
//! [`Transfers`] keeps the list of transfers, each in a [`Slot`]. It handles the commands of frontends and
//! the offers of peers, and starts a [`Worker`] thread for each job that blocks. Rules from the configuration
//! decide which peers may send files, and whether the user has to accept them.
//!
//! The sender *offers* a file, again after each interruption, and the receiver replies with a *verdict*. The
//! data travels in *pieces*, which the receiver verifies one by one.

mod saved;
mod slot;

use std::{io, path::Path, sync::Arc, task::Poll, time::Instant};

use async_channel::{Receiver, Sender};
use futures::FutureExt;
use libp2p::{PeerId, Stream};
use smol::future;
use warren_base::{
    delay::Delay,
    errands::Errands,
    faults::FaultList,
    flat::FlatMap,
    limits::{ERRAND_PATIENCE, STORE_RETRY_MOST},
    memory::{self, Pressure},
    on_thread,
    rate_limit::{self, Bucket, Rate},
};
use warren_model::{
    event::{self, Route, Transfer, TransferState as State},
    features, file_name,
    grantee::Grantee,
};
use warren_net::internal::{
    CircuitLimit,
    connections::table::ConnectionTable,
    protocols::{Protocol, StreamEvent, Streams},
};
use warren_rooms::{EventBus, Rooms};

use self::{
    saved::PendingRecords,
    slot::{CommandError, Lane, Slot, StreamProgress, Wait},
};
use super::{
    inboxes::Inboxes,
    limits,
    record::{NOT_ALLOWED, Record},
    wire::{Offer, OfferStatus, Version},
    worker::{Job, Report, Worker},
};
use crate::{
    api::{Answer, FileCommand, Refusal, UploadDetails, obstacle, reply, route::describe_throttling},
    directory::Directory,
    files::{archive, os_text, traits::Kind},
    limits::{FILE_BYTES, FILE_PATH_BYTES},
    logs,
    settings::FileRule,
};

const NO_STATE_DIR: &str = "this node has no state directory for the file; start it with --state-dir";

/// The rate limit for a peer's new offers that need acceptance.
const OFFER_RATE: Rate = Rate { burst: limits::FILE_OFFER_BURST, interval: limits::FILE_OFFER_INTERVAL };

/// All file transfers of a node.
pub(crate) struct Transfers {
    /// The listener for each version of the protocol.
    protocols: [(Protocol<()>, Version); 2],
    streams: Streams,
    event_bus: EventBus,
    rules: Vec<FileRule>,
    /// `None` if the node has no state directory.
    dirs: Option<Dirs>,
    /// At most [`limits::TRANSFERS`] transfers. A slot that is reused for another transfer keeps its index,
    /// and the file in which its record is saved.
    slots: Vec<Slot>,
    /// The saved records that have no slot yet, because their file or their disk is not available.
    pending: PendingRecords,
    /// Inbound streams of permitted peers whose offers are being read or refused.
    callers: Vec<(PeerId, Wait)>,
    /// Each peer's bucket for [`OFFER_RATE`].
    offer_buckets: FlatMap<PeerId, Bucket>,
    /// Cloned for each worker, whose reports arrive in `reports`.
    reporter: Sender<Box<Report>>,
    reports: Receiver<Box<Report>>,
    /// The number of changes that have been reported to frontends.
    change_count: u64,
    faults: FaultList,
    /// Runs the checks of the rules' directories off the node's thread.
    errands: Arc<Errands>,
    inboxes: Inboxes,
}

/// The directories of transfers within the state directory, as absolute paths.
struct Dirs {
    /// Has the saved records.
    records: String,
    /// Gets the received files, unless a rule names another directory.
    received: String,
}

/// The terms on which a peer may send a file.
struct Permission<'a> {
    /// The directory for the file, or `None` for the default one.
    dir: Option<&'a String>,
    /// Whether the file is accepted without asking the user.
    is_automatic: bool,
}

/// An event from [`Transfers::next`], to be passed to [`Transfers::on_event`].
pub(crate) enum Event {
    /// A peer has opened a stream.
    Inbound(PeerId, Box<Stream>, Version),
    /// An offer has been read from such a stream.
    Offer(PeerId, Box<(Stream, Offer)>, Version),
    Report(Box<Report>),
    /// A slot has changed without needing further input.
    Changed,
}

/// The channel on which a client receives the answer to its command.
type ReplySender = Sender<Result<Answer, Refusal>>;

impl Transfers {
    /// Loads the saved transfers, which resume after [`Self::configure`]. `dirs` has the directories for the
    /// records and for received files.
    pub(crate) fn new(
        dirs: Option<[&Path; 2]>,
        streams: &Streams,
        event_bus: &EventBus,
        faults: &FaultList,
    ) -> Self {
        let dirs = dirs.and_then(|[records, received]| {
            Some(Dirs { records: absolute(records)?, received: absolute(received)? })
        });
        let (slots, pending) =
            dirs.as_ref().map(|dirs| saved::read(&dirs.records, faults)).unwrap_or_default();
        let (reporter, reports) = async_channel::bounded(limits::TRANSFER_THREADS);
        // The protocols run no tasks, so their limit of 1 is unused. With `false`, they accept no streams
        // until `configure` offers them.
        Transfers {
            protocols: Version::ALL
                .map(|version| (Protocol::new(streams, version.protocol(), 1, false), version)),
            streams: streams.clone(),
            event_bus: event_bus.clone(),
            rules: Vec::new(),
            inboxes: Inboxes::new(
                dirs.as_ref().map(|dirs| os_text::decode(&dirs.records).join("disks")),
                faults,
            ),
            dirs,
            slots,
            pending,
            callers: Vec::new(),
            offer_buckets: FlatMap::default(),
            reporter,
            reports,
            change_count: 0,
            faults: faults.clone(),
            errands: Errands::new(ERRAND_PATIENCE),
        }
    }

    /// Applies new rules, also to running transfers, and reports any of their directories that cannot be
    /// written.
    pub(crate) fn configure(&mut self, rules: &[FileRule], rooms: &Rooms) {
        for old in std::mem::replace(&mut self.rules, rules.to_vec()) {
            if let Some(dir) = &old.dir
                && rules.iter().all(|rule| rule.dir != old.dir)
            {
                self.inboxes.forget(&os_text::decode(dir));
            }
        }
        for (protocol, _) in &mut self.protocols {
            // Accept inbound streams only if some peer could be allowed to send.
            protocol.offer(features::PAIRING.is_built || !rules.is_empty());
        }
        for (index, rule) in rules.iter().enumerate() {
            if let Some(dir) = &rule.dir
                && rules[..index].iter().all(|earlier| earlier.dir != rule.dir)
            {
                let dir = dir.clone();
                let inboxes = self.inboxes.clone();
                let event_bus = self.event_bus.clone();
                self.errands.run(Box::new(move || warn_unless_writable(&dir, &inboxes, &event_bus)));
            }
        }
        self.advance(rooms);
    }

    /// Resumes the transfers whose records could not be read at the start, and have become readable.
    pub(crate) fn take_recovered(&mut self, rooms: &Rooms) {
        while let Some(slot) = self.pending.take_recovered(&self.slots, &self.faults) {
            self.slots.push(slot);
            self.advance(rooms);
        }
    }

    /// Reports the offers from earlier runs that wait to be accepted.
    pub(crate) fn repeat_offers(&mut self, rooms: &Rooms) {
        let is_waiting = |slot: &&mut Slot| slot.record.transfer.is_inbound && slot.state() == State::Offered;
        for slot in self.slots.iter_mut().filter(is_waiting) {
            slot.reported_state = None;
        }
        self.advance(rooms);
    }

    /// Cancels the inbound transfers from `grantee` (a peer, or the members of a private room) that are past
    /// acceptance, unless a rule still accepts them automatically. With `cancels_all`, cancels all transfers
    /// from and to `grantee`.
    pub(crate) fn cancel(&mut self, grantee: &Grantee, cancels_all: bool, rooms: &Rooms) {
        for slot in &mut self.slots {
            let Transfer { peer, size, is_inbound, state, .. } = slot.record.transfer;
            let is_automatic = find_permission(&self.rules, &peer, size, rooms)
                .is_some_and(|permission| permission.is_automatic);
            let has_lost_permission = is_inbound && state != State::Offered && !is_automatic;
            if (cancels_all || has_lost_permission) && rooms.membership().privacy().includes(grantee, &peer) {
                slot.end(State::Cancelled, "");
            }
        }
        self.advance(rooms);
    }

    /// Returns the number of transfers from and to a peer that have not ended.
    pub(crate) fn unfinished_count(&self, peer: &PeerId) -> usize {
        self.slots
            .iter()
            .filter(|slot| slot.record.transfer.peer == *peer && !slot.state().has_ended())
            .count()
    }

    pub(crate) async fn next(&mut self) -> Event {
        let Self { protocols: [two, three], slots, pending, callers, reports, .. } = self;
        let step = future::poll_fn(|cx| {
            if let Some(slot) = pending.poll_checked(slots, cx) {
                slots.push(slot);
                return Poll::Ready(Event::Changed);
            }
            for slot in &mut *slots {
                if let Some(due) = &mut slot.next_save
                    && due.poll_unpin(cx).is_ready()
                {
                    slot.next_save = None;
                    slot.is_unsaved = true;
                    return Poll::Ready(Event::Changed);
                }
                if let Some(wait) = &mut slot.wait
                    && let Poll::Ready(step) = wait.as_mut().poll(cx)
                {
                    slot.wait = None;
                    slot.on_step(step);
                    return Poll::Ready(Event::Changed);
                }
            }
            for index in (0..callers.len()).rev() {
                let (_, wait) = &mut callers[index];
                let Poll::Ready(step) = wait.as_mut().poll(cx) else { continue };
                let (peer, _) = callers.swap_remove(index);
                if let Some(Ok(StreamProgress::OfferRead(stream, version, offer))) = step {
                    return Poll::Ready(Event::Offer(peer, Box::new((stream, offer)), version));
                }
            }
            Poll::Pending
        });
        // Neither fallback to `Changed` occurs: this struct holds a sender itself, and the protocols have no
        // tasks.
        let report = async { reports.recv().await.map_or(Event::Changed, Event::Report) };
        let inbound = async |(protocol, version): &mut (Protocol<()>, Version)| match protocol.next().await {
            StreamEvent::Inbound(caller, stream) => Event::Inbound(caller.peer, stream, *version),
            StreamEvent::Done(()) => Event::Changed,
        };
        let inbound = future::or(inbound(three), inbound(two));
        future::or(report, future::or(step, inbound)).await
    }

    pub(crate) fn on_event(&mut self, event: Event, directory: &Directory<'_>) {
        let rooms = directory.rooms;
        match event {
            Event::Inbound(peer, stream, version) => return self.on_inbound(peer, *stream, version, rooms),
            Event::Offer(peer, stream_and_offer, version) => {
                let (stream, offer) = *stream_and_offer;
                match self.on_offer(peer, offer, rooms) {
                    Ok(slot) => {
                        // The sender has abandoned any earlier stream, although this node may not have
                        // noticed its end.
                        slot.abort_stream();
                        slot.job = Some(Job::MovePieces(stream, version));
                    }
                    Err(verdict) => {
                        self.callers.push((peer, slot::reply_and_close(stream, verdict.with_text(""))))
                    }
                }
            }
            Event::Report(report) => {
                let slot = &mut self.slots[report.slot];
                if report.is_finished {
                    slot.worker = None;
                    if report.is_unsaved {
                        slot.next_save = Some(Delay::new(STORE_RETRY_MOST));
                    }
                } else if slot.state() == State::Running {
                    slot.has_progress = true;
                }
                if let Some(record) = report.record {
                    slot.on_report(record, Instant::now());
                }
            }
            Event::Changed => {}
        }
        self.set_leaf_nicks(directory);
        self.advance(rooms);
    }

    /// Notes the current path of each unfinished transfer. The node calls this before it passes on an event or
    /// a command.
    pub(crate) fn update_routes(&mut self, table: &ConnectionTable, directory: &Directory<'_>) {
        let now = Instant::now();
        for slot in self.slots.iter_mut().filter(|slot| !slot.state().has_ended()) {
            slot.route =
                Route::find(table, &slot.record.transfer.peer, None, &|peer| directory.name_of(peer), now);
        }
    }

    /// Sets the nicknames of leaves in their transfers. A leaf is no member, so the rooms do not know its
    /// name.
    fn set_leaf_nicks(&mut self, directory: &Directory<'_>) {
        for slot in &mut self.slots {
            slot.record.transfer.nick = directory.leaf_name(&slot.record.transfer.peer);
        }
    }

    /// Handles a new inbound stream. Nothing is read from a peer that may not offer files, and no state is
    /// kept for it.
    fn on_inbound(&mut self, peer: PeerId, mut stream: Stream, version: Version, rooms: &Rooms) {
        let streams_of_peer = self.callers.iter().filter(|(caller, _)| *caller == peer).count();
        // With the size 0, this asks whether the peer may send any file at all.
        if find_permission(&self.rules, &peer, 0, rooms).is_none() {
            logs::debug!("refused a file from {peer}, which --allow-files does not name");
            OfferStatus::NotAllowed.send_and_close(stream);
        } else if streams_of_peer >= limits::TRANSFERS_PER_PEER
            || self.callers.len() >= limits::TRANSFERS_OPEN
        {
            OfferStatus::Busy.send_and_close(stream);
        } else {
            let read = async move {
                Offer::read(&mut stream).await.map(|offer| StreamProgress::OfferRead(stream, version, offer))
            };
            self.callers.push((peer, slot::with_timeout(limits::TRANSFER_STALL, Box::pin(read))));
        }
    }

    /// Returns the slot of an offered transfer, which is added if it is new, or else the verdict that refuses
    /// the offer.
    fn on_offer(&mut self, peer: PeerId, offer: Offer, rooms: &Rooms) -> Result<&mut Slot, OfferStatus> {
        let matches_offer = |Slot { record: Record { transfer, token, .. }, .. }: &Slot| {
            let is_same_file =
                *token == offer.token && transfer.size == offer.size && transfer.name == offer.name;
            transfer.is_inbound && transfer.peer == peer && is_same_file
        };
        if self.pending.is_checking(peer, offer.token) {
            return Err(OfferStatus::Busy);
        }
        let known = self.slots.iter().position(matches_offer);
        if offer.is_withdrawn {
            if let Some(index) = known {
                self.slots[index].end(State::Cancelled, "by the peer");
            }
            return Err(OfferStatus::Cancelled);
        }
        if let Some(index) = known {
            return Ok(&mut self.slots[index]);
        }
        if rooms.membership().moderation().is_silenced(&peer) {
            return Err(OfferStatus::NotAllowed);
        }
        let Permission { dir, is_automatic } =
            find_permission(&self.rules, &peer, offer.size, rooms).ok_or(OfferStatus::TooLarge)?;
        let dir = dir.or(self.dirs.as_ref().map(|dirs| &dirs.received));
        let path = dir.map(|dir| format!("{dir}/{}", offer.name)).unwrap_or_default();
        let (state, cause) = match (dir, is_automatic) {
            (None, _) => (State::Failed, NO_STATE_DIR),
            (_, true) => (State::Waiting, ""),
            (_, false) => (State::Offered, ""),
        };
        // Only offers that are not accepted automatically count against the rate limit. The bucket is stored
        // only once the transfer has been added.
        let bucket = match state {
            State::Waiting => None,
            _ => Some(
                OFFER_RATE
                    .after_taking(self.offer_buckets.get(&peer).copied(), Instant::now())
                    .ok_or(OfferStatus::Busy)?,
            ),
        };
        let index = self.add(peer, true, offer, path).ok_or(OfferStatus::Busy)?;
        if let Some(bucket) = bucket {
            rate_limit::store(&mut self.offer_buckets, limits::TRANSFERS, peer, bucket);
        }
        let slot = &mut self.slots[index];
        slot.record.set_state(state, cause);
        slot.is_unsaved = true;
        Ok(slot)
    }

    /// Adds a transfer, and returns the index of its slot, or `None` if too many transfers are open. In a
    /// full list, it replaces the finished transfer that has been unchanged longest.
    fn add(&mut self, peer: PeerId, is_inbound: bool, offer: Offer, path: String) -> Option<usize> {
        let is_of_peer = |slot: &&Slot| slot.record.transfer.is_inbound && slot.record.transfer.peer == peer;
        let has_many_of_peer =
            self.slots.iter().filter(is_of_peer).count() >= limits::TRANSFERS_LISTED_PER_PEER;
        let mut open_count = 0;
        let mut open_with_peer = 0;
        let mut number = 1;
        let mut replaceable = None;
        for (index, slot) in self.slots.iter().enumerate() {
            let transfer = &slot.record.transfer;
            number = transfer.number.saturating_add(1).max(number);
            if !transfer.state.has_ended() && transfer.is_inbound == is_inbound {
                open_count += 1;
                open_with_peer += usize::from(transfer.peer == peer);
            }
            // The free slot with the lowest `eviction_order` is replaced. If the peer has many inbound
            // transfers, one of its own goes first, so that it cannot push out those of other peers.
            let is_protected = has_many_of_peer && !is_of_peer(&slot);
            let eviction_order = (is_protected, slot.last_change_number, transfer.number);
            if slot.is_free() && replaceable.is_none_or(|(_, oldest)| eviction_order < oldest) {
                replaceable = Some((index, eviction_order));
            }
        }
        if open_count >= limits::TRANSFERS_OPEN || open_with_peer >= limits::TRANSFERS_PER_PEER {
            return None;
        }
        let has_space = self.slots.len() + self.pending.len() < limits::TRANSFERS;
        let index = if has_space { self.slots.len() } else { replaceable.map(|(index, _)| index)? };
        let Offer { token, size, name, traits, .. } = offer;
        let skipped = String::new();
        let state = State::Preparing;
        let cause = String::new();
        let file = self.file_of(index).unwrap_or_default();
        let transfer =
            Transfer { number, peer, nick: None, is_inbound, name, size, offset: 0, state, path, cause };
        let slot = Slot::new(Record {
            transfer,
            token,
            source_version: 0,
            traits,
            skipped,
            list: None,
            has_begun: false,
            first_number: None,
            file,
            faults: self.faults.clone(),
        });
        match self.slots.get_mut(index) {
            Some(old) => *old = slot,
            None => self.slots.push(slot),
        }
        Some(index)
    }

    /// Returns the path of the record for a slot. A new slot gets the first file that is not in use.
    fn file_of(&self, index: usize) -> Option<String> {
        let dir = &self.dirs.as_ref()?.records;
        let is_unused = |file: &String| self.slots.iter().all(|slot| slot.record.file != *file);
        match self.slots.get(index) {
            Some(slot) => Some(slot.record.file.clone()),
            None => (0..limits::TRANSFERS)
                .filter(|number| !self.pending.has(*number))
                .map(|number| format!("{dir}/{number}"))
                .find(is_unused),
        }
    }

    /// Handles a command. The answer is sent at once, or when the file to send has been examined or written.
    pub(crate) fn on_command(
        &mut self,
        command: FileCommand,
        details: UploadDetails,
        client: ReplySender,
        directory: &mut Directory<'_>,
    ) {
        let rooms = directory.rooms;
        self.set_leaf_nicks(directory);
        match self.run_command(command, details, directory) {
            Ok(Some(slot)) if slot.state() == State::Preparing => slot.client = Some(client),
            Ok(Some(slot)) => reply(&client, Ok(Answer::Transfers(vec![describe(slot, rooms)], Vec::new()))),
            Ok(None) => {
                // Each transfer is inserted so that the list stays sorted by number.
                let mut all: Vec<Transfer> = Vec::new();
                let mut paces = Vec::new();
                let now = Instant::now();
                for slot in &self.slots {
                    let earlier =
                        all.iter().filter(|other| other.number < slot.record.transfer.number).count();
                    all.insert(earlier, describe(slot, rooms));
                    paces.insert(earlier, slot.pace(now));
                }
                reply(&client, Ok(Answer::Transfers(all, paces)));
            }
            Err(refusal) => reply(&client, Err(refusal)),
        }
        self.advance(rooms);
    }

    /// Runs a command, and returns the transfer that it concerns, or `None` if it lists all transfers.
    fn run_command(
        &mut self,
        command: FileCommand,
        details: UploadDetails,
        directory: &mut Directory<'_>,
    ) -> Result<Option<&mut Slot>, Refusal> {
        let refuse = |why: &str| Refusal::File(why.into());
        let (peer, name, size, path) = match command {
            FileCommand::List => return Ok(None),
            FileCommand::Accept(number) | FileCommand::Cancel(number) | FileCommand::Upload(number, _) => {
                let slot = self.slots.iter_mut().find(|slot| slot.record.transfer.number == number);
                let done = slot
                    .ok_or(CommandError::NotListed)
                    .and_then(|slot| slot.on_command(command, details.has_more));
                return done.map(Some).map_err(|why| Refusal::File(format!("transfer {number} {why}")));
            }
            FileCommand::SendCopy { .. } if self.dirs.is_none() => return Err(refuse(NO_STATE_DIR)),
            FileCommand::SendCopy { peer, name, size } => {
                // The client uploads the file, so it has no path. With `has_more`, its size is not known yet.
                let size = if details.has_more { 0 } else { size };
                (peer, name, size, String::new())
            }
            FileCommand::Send { peer, path } => {
                let path = absolute(&os_text::decode(path))
                    .ok_or_else(|| refuse("the path is too long, or has a NUL"))?;
                let name = archive::name_of(&path);
                if name.is_empty() {
                    return Err(Refusal::File(format!("cannot send '{path}': name a file or folder in it")));
                }
                (peer, name, 0, path)
            }
        };
        let name = file_name::safe(&name);
        let traits = details.traits;
        let offer = Offer { is_withdrawn: false, token: fastrand::u64(..), size, name, traits };
        let index = self.add(directory.resolve_and_address(&peer)?, false, offer, path);
        let index = index.ok_or_else(|| refuse(obstacle::TOO_MANY))?;
        self.set_leaf_nicks(directory);
        let slot = &mut self.slots[index];
        slot.job = Some(Job::Prepare { bytes: Vec::new(), has_more: details.has_more });
        slot.has_unknown_size = details.has_more;
        Ok(Some(slot))
    }

    /// Starts the next step of each transfer, and reports changes to the frontends.
    fn advance(&mut self, rooms: &Rooms) {
        for index in 0..self.slots.len() {
            let slot = &mut self.slots[index];
            let Transfer { peer, size, is_inbound, state, .. } = slot.record.transfer;
            // If the peer has lost its permission, the transfer is interrupted, but stays in the list.
            let is_receiving = is_inbound && !state.has_ended();
            if is_receiving && find_permission(&self.rules, &peer, size, rooms).is_none() {
                slot.abort_stream();
                if let Some(Job::MovePieces(stream, _)) = slot.job.take() {
                    OfferStatus::NotAllowed.send_and_close(stream);
                }
            }
            if let Some(lane) = slot.advance(&self.streams)
                && let Err(e) = self.start_job(index, lane)
            {
                self.slots[index].end(State::Failed, &format!("cannot start a thread: {e}"));
            }
            self.report_changes(index, rooms);
        }
    }

    /// Starts the next job of a slot, unless its lane is full. Running jobs count towards the lane's limit of
    /// threads, and so do the waiting jobs of earlier transfers. Each running transfer holds a piece of its
    /// file in memory, so fewer run when memory is short.
    fn start_job(&mut self, index: usize, lane: Lane) -> io::Result<()> {
        let number = self.slots[index].record.transfer.number;
        let is_in_lane = |slot: &&Slot| match &slot.worker {
            Some((other, _)) => *other == lane,
            None => slot.record.transfer.number < number && slot.next_lane() == Some(lane),
        };
        let max_threads = match memory::usage(Instant::now()).map(|usage| usage.pressure()) {
            Some(Pressure::Full) if lane != Lane::Disk => 1,
            _ => limits::TRANSFER_THREADS,
        };
        if self.slots.iter().filter(is_in_lane).count() >= max_threads {
            return Ok(());
        }
        let slot = &mut self.slots[index];
        let job = if slot.is_unsaved { Job::Save } else { slot.job.take().unwrap_or(Job::Save) };
        let (stopper, stop) = async_channel::bounded(1);
        let record = slot.record.clone();
        let reports = self.reporter.clone();
        let worker = Worker {
            slot: index,
            record,
            reports,
            stop,
            inboxes: self.inboxes.clone(),
            next_report: Instant::now(),
            reported_offset: None,
            is_unsaved: false,
        };
        on_thread::detach(move || worker.run(job))?;
        slot.worker = Some((lane, stopper));
        slot.is_unsaved = false;
        Ok(())
    }

    /// Answers the client that waits for a slot, and reports the slot's changes to the frontends.
    fn report_changes(&mut self, index: usize, rooms: &Rooms) {
        let slot = &mut self.slots[index];
        let state = slot.state();
        // An upload stays in `Preparing` between its parts. Its client is answered whenever a part is
        // written.
        let is_idle = slot.job.is_none() && slot.worker.is_none();
        let is_prepared = state != State::Preparing || is_idle;
        if is_prepared && let Some(client) = slot.client.take() {
            let transfer = describe(slot, rooms);
            if state == State::Failed {
                reply(&client, Err(Refusal::File(format!("cannot send {}", transfer.cause))));
                // Other clients need not learn of a mistyped path, so the failure counts as shown.
                slot.reported_state.get_or_insert(state);
            } else {
                reply(&client, Ok(Answer::Transfers(vec![transfer], Vec::new())));
            }
        }
        let is_progress = std::mem::take(&mut slot.has_progress);
        if is_prepared && (slot.reported_state != Some(state) || is_progress) {
            slot.reported_state = Some(state);
            self.change_count += 1;
            slot.last_change_number = self.change_count;
            let transfer = Box::new(describe(slot, rooms));
            if !is_progress {
                logs::info!(
                    "file '{}' with {}: {} {}",
                    transfer.name,
                    transfer.peer,
                    state.word(),
                    transfer.cause
                );
            }
            let pace = Box::new(slot.pace(Instant::now()));
            self.event_bus.emit(event::Event::Transfer { transfer, is_progress, pace });
        }
    }
}

fn warn_unless_writable(dir: &str, inboxes: &Inboxes, event_bus: &EventBus) {
    if let Err(e) = inboxes.check(&os_text::decode(dir)) {
        let dir = os_text::shown(dir);
        let problem = format!("no files can be received in '{dir}': {e}");
        logs::warn!("{problem}");
        event_bus.emit(event::Event::Problem(problem));
    }
}

/// Returns the terms of the first rule that lets a peer send `size` bytes, or `None` if the peer may not send
/// such a file.
///
/// Without a rule, a contact (a paired peer) or a member of a private room may still offer any file, unless a
/// rule names that peer and so limits the size, or `--allow-files` lists who may send.
fn find_permission<'a>(
    rules: &'a [FileRule],
    peer: &PeerId,
    size: u64,
    rooms: &Rooms,
) -> Option<Permission<'a>> {
    if rooms.membership().private().removed().doubted.contains(peer) {
        return None;
    }
    let mut has_rule_for_peer = false;
    for rule in rules.iter().filter(|rule| rooms.membership().privacy().includes(&rule.from, peer)) {
        if size <= rule.most_bytes {
            return Some(Permission { dir: rule.dir.as_ref(), is_automatic: rule.is_automatic });
        }
        has_rule_for_peer = true;
    }
    let is_member = || {
        rooms
            .membership()
            .room_names()
            .iter()
            .any(|room| rooms.membership().privacy().includes(&Grantee::Room(room.clone()), peer))
    };
    let is_known = features::PAIRING.is_built
        && (rooms.membership().names().contact_name(peer).is_some() || is_member());
    let has_allow_list = rules.iter().any(|rule| !rule.is_automatic);
    if !is_known || has_rule_for_peer || has_allow_list {
        return None;
    }
    (size <= FILE_BYTES).then_some(Permission { dir: None, is_automatic: false })
}

/// Returns a transfer as frontends show it, with the peer's name and with hints added to its cause.
fn describe(slot: &Slot, rooms: &Rooms) -> Transfer {
    let mut transfer = slot.record.transfer.clone();
    transfer.nick = rooms.membership().names().name_of(&transfer.peer).or(transfer.nick);
    if transfer.cause == NOT_ALLOWED {
        let local = rooms.membership().local();
        transfer.cause +=
            &format!("; on that machine, type 'warren allow {local} files', or configure --allow-files");
    }
    let mut note = |text: &str| {
        if !text.is_empty() {
            transfer.cause += if transfer.cause.is_empty() { "" } else { "; " };
            transfer.cause += text;
        }
    };
    note(match (slot.state(), slot.record.traits.kind) {
        (State::Offered, Kind::Folder) => "a folder",
        (State::Offered, Kind::Bundle) => "several files",
        _ => "",
    });
    note(&slot.record.skipped);
    if matches!(slot.state(), State::Running | State::Waiting)
        && let Some(quota) = slot.route.as_ref().and_then(|route| route.throttled)
    {
        note(&describe_throttling(quota));
    }
    let (count, unit) = match slot.lease.as_ref().map(|lease| lease.circuit_limit()).unwrap_or_default() {
        CircuitLimit::Ample => return transfer,
        CircuitLimit::Bytes(bytes) => (bytes, "bytes"),
        CircuitLimit::Seconds(seconds) => (seconds.into(), "s"),
    };
    note(&format!(
        "it is slow because the relay cuts each connection after {count} {unit}; 'warren relay' is faster"
    ));
    transfer
}

/// Returns an absolute path, which stays valid after a restart in another directory, or `None` if it is too
/// long or contains NUL.
fn absolute(path: &Path) -> Option<String> {
    let path = std::env::current_dir().unwrap_or_default().join(path);
    let bytes = path.as_os_str().as_encoded_bytes();
    ((1..=FILE_PATH_BYTES).contains(&bytes.len()) && !bytes.contains(&0)).then(|| os_text::encode(&path))
}
