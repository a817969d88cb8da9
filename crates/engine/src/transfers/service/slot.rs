//! The state machine of one transfer in a node's list: what it waits for, and which job it needs next.
//!
//! A slot waits for its peer with a future ([`Wait`]) that the service polls. Anything that blocks is a
//! [`Job`], which the service runs on a worker thread.
//!
//! An *upload* is a file whose bytes a client passes to this node for sending.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};

use async_channel::Sender;
use futures::AsyncWriteExt;
use libp2p::Stream;
use warren_base::{backoff::Backoff, delay::Delay, timeout::timeout};
use warren_model::event::{Pace, Route, Transfer, TransferState as State};
use warren_net::internal::protocols::{Lease, Streams};

use super::ReplySender;
use crate::{
    api::FileCommand,
    files::traits::Kind,
    transfers::{
        limits,
        rate::RateMeter,
        record::Record,
        wire::{Offer, OfferStatus, Reply, Version},
        worker::Job,
    },
};

/// The pauses between the offers of one file.
const RETRY: Backoff = Backoff { first: TRANSFER_RETRY_FIRST, most: TRANSFER_RETRY_MOST };

/// How long a transfer waits for its peer, or for acceptance, before it fails. A restart resets this time.
const TRANSFER_PATIENCE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The pause before an interrupted transfer is offered again. It doubles while no piece gets through.
const TRANSFER_RETRY_FIRST: Duration = Duration::from_millis(100);

/// The longest pause before an interrupted transfer is offered again.
const TRANSFER_RETRY_MOST: Duration = Duration::from_secs(60);

/// One transfer in the node's list.
pub(super) struct Slot {
    /// The part of the transfer's state that survives a restart.
    pub(super) record: Record,
    /// Whether the record has changes that are not on disk.
    pub(super) is_unsaved: bool,
    /// When to save the record again after a failure.
    pub(super) next_save: Option<Delay>,
    /// The state that was last reported to frontends.
    pub(super) reported_state: Option<State>,
    /// Whether the offset has changed since it was last reported to frontends.
    pub(super) has_progress: bool,
    /// The service's count of changes when this slot last changed. When a new transfer has to replace a
    /// finished one, the slot with the lowest count goes first.
    pub(super) last_change_number: u64,
    /// The job that waits for a thread. The job for an inbound stream also waits for acceptance.
    pub(super) job: Option<Job>,
    /// The lane of the running job, and a channel whose closing aborts the job's stream.
    pub(super) worker: Option<(Lane, Sender<()>)>,
    /// The client that waits for a [`Job::Prepare`].
    pub(super) client: Option<ReplySender>,
    /// What the slot waits for while it has no job to run.
    pub(super) wait: Option<Wait>,
    /// Whether this is an upload whose size is not known yet.
    pub(super) has_unknown_size: bool,
    /// A handle that keeps the connection to the peer open. At the sender, it also makes the node dial the
    /// peer.
    pub(super) lease: Option<Arc<Lease>>,
    /// The path to the peer, as of the latest event or command.
    pub(super) route: Option<Route>,
    rate_meter: RateMeter,
    /// The pause before the next offer.
    retry_pause: Duration,
    /// The offset that the receiver last asked for.
    confirmed_offset: u64,
}

/// A kind of job. Each kind has its own [`limits::TRANSFER_THREADS`], so that no job waits for one of another
/// kind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    Disk,
    Inbound,
    Outbound,
}

/// Why a command for a transfer is refused. Each text completes the sentence "transfer 3 ...".
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error("is not in the list of files")]
    NotListed,
    #[error("has ended")]
    Ended,
    #[error("is no offer that waits for acceptance here")]
    NotOffered,
    #[error("is no upload in progress")]
    NotUploading,
    #[error("has failed: wait for each answer, and upload no more than the size")]
    BrokenUpload,
}

/// A future that waits for a peer. Unlike a [`Job`], it occupies no thread. It yields `None` on a timeout.
pub(super) type Wait = Pin<Box<dyn Future<Output = Option<io::Result<StreamProgress>>> + Send>>;

/// The step that a [`Wait`] has completed on its stream.
pub(crate) enum StreamProgress {
    OfferRead(Stream, Version, Offer),
    OfferWritten(Stream, Version),
    ReplyRead(Stream, Version, Reply),
    /// The final reply is written, and the stream is closed.
    Ended,
}

/// Adds a timeout to a step.
pub(super) fn with_timeout(
    time: Duration,
    step: Pin<Box<dyn Future<Output = io::Result<StreamProgress>> + Send>>,
) -> Wait {
    Box::pin(timeout(time, step))
}

/// Writes a reply and closes the stream. This is a future, because on a busy connection even a few bytes have
/// to wait.
pub(super) fn reply_and_close(mut stream: Stream, reply: Vec<u8>) -> Wait {
    let write = async move {
        stream.write_all(&reply).await?;
        stream.close().await.map(|()| StreamProgress::Ended)
    };
    with_timeout(limits::TRANSFER_STALL, Box::pin(write))
}

impl Slot {
    pub(super) fn new(record: Record) -> Self {
        Slot {
            record,
            is_unsaved: false,
            next_save: None,
            reported_state: None,
            has_progress: false,
            last_change_number: 0,
            job: None,
            worker: None,
            client: None,
            wait: None,
            has_unknown_size: false,
            lease: None,
            route: None,
            rate_meter: RateMeter::default(),
            retry_pause: Duration::ZERO,
            confirmed_offset: 0,
        }
    }

    pub(super) fn state(&self) -> State {
        self.record.transfer.state
    }

    /// Returns the rate and the path, which are empty unless the transfer is running.
    pub(super) fn pace(&self, now: Instant) -> Pace {
        if self.state() != State::Running {
            return Pace::default();
        }
        Pace { bytes_per_second: self.rate_meter.rate(now), route: self.route.clone() }
    }

    /// Whether the slot may be reused for another transfer.
    pub(super) fn is_free(&self) -> bool {
        self.state().has_ended() && self.worker.is_none() && !self.is_unsaved
    }

    /// Ends the transfer with this state, unless it has ended already.
    pub(super) fn end(&mut self, state: State, cause: &str) {
        if !self.state().has_ended() {
            self.record.set_state(state, cause);
            self.on_ended();
        }
    }

    /// Stops the worker of a transfer that has ended, and withdraws the offer if this node was sending and
    /// the file has not arrived. A receiver that misses the withdrawal gives up after its own timeout.
    fn on_ended(&mut self) {
        self.abort_stream();
        self.is_unsaved = true;
        let must_withdraw = !self.record.transfer.is_inbound && !self.record.has_arrived();
        self.wait = match self.lease.take() {
            Some(lease) if must_withdraw => Some(self.withdraw(lease)),
            _ => None,
        };
    }

    /// Makes the worker abort its stream.
    pub(super) fn abort_stream(&self) {
        if let Some((_, stop)) = &self.worker {
            stop.close();
        }
    }

    /// Runs a command that concerns this transfer. `has_more` is whether more bytes of an upload will follow.
    pub(super) fn on_command(
        &mut self,
        command: FileCommand,
        has_more: bool,
    ) -> Result<&mut Self, CommandError> {
        let Transfer { state, is_inbound, size, offset, .. } = self.record.transfer;
        match command {
            _ if state.has_ended() => return Err(CommandError::Ended),
            FileCommand::Accept(_) if is_inbound && state == State::Offered => {
                self.record.set_state(State::Waiting, "");
                self.is_unsaved = true;
            }
            FileCommand::Accept(_) => return Err(CommandError::NotOffered),
            FileCommand::Upload(_, bytes) => {
                if state != State::Preparing {
                    return Err(CommandError::NotUploading);
                }
                // `client` is set while the previous bytes are still being written.
                let is_too_early = self.client.is_some();
                if is_too_early || !self.has_unknown_size && bytes.len() as u64 > size - offset {
                    // Later bytes would be written at the wrong offset.
                    self.end(State::Failed, "a broken upload");
                    return Err(CommandError::BrokenUpload);
                }
                if self.has_unknown_size {
                    self.record.transfer.size = offset + bytes.len() as u64;
                    self.has_unknown_size = has_more;
                }
                self.job = Some(Job::Prepare { bytes, has_more: self.has_unknown_size });
            }
            // The only other command for one transfer is `Cancel`.
            _ => self.end(State::Cancelled, ""),
        }
        Ok(self)
    }

    /// Adopts the worker's copy of the record.
    pub(super) fn on_report(&mut self, record: Record, now: Instant) {
        // A cancelled transfer stays cancelled, unless the file was complete before that.
        if !self.state().has_ended() || record.has_arrived() {
            self.record = record;
            if self.state() == State::Running {
                self.rate_meter.record(self.record.transfer.offset, now);
            }
            if self.state().has_ended() {
                self.on_ended();
            }
        }
    }

    /// Handles the result of [`Self::wait`].
    pub(super) fn on_step(&mut self, step: Option<io::Result<StreamProgress>>) {
        match step {
            _ if self.state().has_ended() => {}
            None if self.state() == State::Preparing => {
                self.end(State::Failed, "the upload to this node has stopped; send the file again")
            }
            None => self.end(State::Failed, "it has waited too long"),
            Some(Ok(StreamProgress::OfferWritten(mut stream, version))) => {
                if !self.record.has_begun {
                    self.record.set_state(State::Offered, "");
                }
                let read = async move {
                    let reply = Reply::read(&mut stream).await?;
                    Ok(StreamProgress::ReplyRead(stream, version, reply))
                };
                self.wait = Some(with_timeout(TRANSFER_PATIENCE, Box::pin(read)));
            }
            Some(Ok(StreamProgress::ReplyRead(stream, version, reply))) => {
                self.on_reply(stream, version, &reply)
            }
            Some(Err(e)) if e.kind() == io::ErrorKind::Unsupported => {
                self.on_verdict(OfferStatus::NotAllowed, "")
            }
            // This node refuses the peer, and the error says why.
            Some(Err(e)) if e.kind() == io::ErrorKind::PermissionDenied => {
                let cause = e.to_string();
                if self.record.has_begun {
                    // What has arrived is kept, and the rest follows when the refusal has ended.
                    self.record.set_state(State::Waiting, &cause);
                } else {
                    self.lease = None;
                    self.end(State::Failed, &cause);
                }
            }
            // The stream has broken. `advance` then starts the next offer.
            Some(_) => self.record.transfer.state = State::Waiting,
        }
    }

    /// Handles the receiver's reply to an offer. If it asks for data, this queues the job that sends the
    /// data.
    fn on_reply(&mut self, stream: Stream, version: Version, reply: &Reply) {
        let verdict = reply.verdict;
        let offset = reply.offset;
        let size = self.record.transfer.size;
        if verdict != OfferStatus::Send || offset > size {
            return self.on_verdict(verdict, &reply.exceptions);
        }
        let has_advanced = offset > self.confirmed_offset;
        self.confirmed_offset = offset;
        if has_advanced || !self.record.has_begun {
            // The transfer makes progress. The next interruption may only be a relay's limit, and no reason
            // to pause.
            self.retry_pause = Duration::ZERO;
            if let Some(lease) = &self.lease {
                lease.on_progress();
            }
        }
        self.record.transfer.offset = offset;
        if !self.record.has_begun {
            self.record.has_begun = true;
            self.is_unsaved = true;
        }
        self.job = Some(Job::MovePieces(stream, version));
    }

    /// Handles any other reply. `exceptions` names the entries of a folder that were left out or renamed.
    fn on_verdict(&mut self, verdict: OfferStatus, exceptions: &str) {
        self.record.on_verdict(verdict, exceptions);
        if self.state().has_ended() {
            // The receiver needs no withdrawal.
            self.lease = None;
            self.on_ended();
        }
    }

    /// Starts the next step if it needs no thread, and otherwise returns the lane of the next job.
    pub(super) fn advance(&mut self, streams: &Streams) -> Option<Lane> {
        let Transfer { peer, state, is_inbound, .. } = self.record.transfer;
        if self.worker.is_some() {
            return None;
        }
        if self.is_unsaved {
            return Some(Lane::Disk);
        }
        if state.has_ended() {
            let job = self.job.take();
            if is_inbound && let Some(Job::MovePieces(stream, _)) = job {
                self.wait = Some(reply_and_close(stream, self.record.verdict()));
            }
            return None;
        }
        // The sender dials; the receiver only keeps the connection from being pruned.
        let new_lease = || Arc::new(if is_inbound { streams.keep(peer) } else { streams.lease(peer) });
        let lease = match state {
            State::Preparing => None,
            _ => Some(self.lease.get_or_insert_with(new_lease).clone()),
        };
        let lane = self.next_lane();
        if lane.is_some() {
            self.wait = None;
        } else if self.wait.is_none() {
            self.wait = Some(match lease {
                Some(lease) if !is_inbound => self.offer(lease),
                // Wait for the sender, or for acceptance.
                Some(_) => with_timeout(TRANSFER_PATIENCE, Box::pin(std::future::pending())),
                // Wait for the next bytes of an upload.
                None => with_timeout(limits::TRANSFER_STALL, Box::pin(std::future::pending())),
            });
        }
        lane
    }

    /// Returns the lane of the waiting job, if that job is ready to run.
    pub(super) fn next_lane(&self) -> Option<Lane> {
        let Transfer { state, is_inbound, .. } = self.record.transfer;
        if state.has_ended() {
            return None;
        }
        match self.job.as_ref()? {
            Job::MovePieces(..) if is_inbound => (state != State::Offered).then_some(Lane::Inbound),
            Job::MovePieces(..) => Some(Lane::Outbound),
            _ => Some(Lane::Disk),
        }
    }

    /// Offers the file after `retry_pause`, and lengthens that pause for the next offer.
    fn offer(&mut self, lease: Arc<Lease>) -> Wait {
        let offer = self.as_offer();
        let pause = RETRY.advance(&mut self.retry_pause);
        let write = async move {
            let (stream, version) = open_and_offer(&lease, &offer, pause).await?;
            Ok(StreamProgress::OfferWritten(stream, version))
        };
        with_timeout(TRANSFER_PATIENCE, Box::pin(write))
    }

    /// Withdraws the offer, and retries until the receiver has read the withdrawal or the time is up.
    fn withdraw(&self, lease: Arc<Lease>) -> Wait {
        let withdrawal = self.as_offer();
        let write = async move {
            let mut pause = Duration::ZERO;
            loop {
                let sent = match open_and_offer(&lease, &withdrawal, pause).await {
                    Err(e)
                        if matches!(
                            e.kind(),
                            io::ErrorKind::Unsupported | io::ErrorKind::PermissionDenied
                        ) =>
                    {
                        return Err(e);
                    }
                    sent => sent,
                };
                if let Ok((mut stream, version)) = sent
                    && let Ok(reply) = Reply::read(&mut stream).await
                    && reply.verdict != OfferStatus::Busy
                {
                    return Ok(StreamProgress::ReplyRead(stream, version, reply));
                }
                pause = RETRY.after(pause);
            }
        };
        with_timeout(limits::TRANSFER_STALL, Box::pin(write))
    }

    fn as_offer(&self) -> Offer {
        let Record { transfer: Transfer { state, size, name, .. }, token, traits, .. } = &self.record;
        Offer {
            is_withdrawn: state.has_ended(),
            token: *token,
            size: *size,
            name: name.clone(),
            traits: *traits,
        }
    }
}

/// After a pause, opens a stream and writes an offer.
async fn open_and_offer(lease: &Lease, offer: &Offer, pause: Duration) -> io::Result<(Stream, Version)> {
    Delay::new(pause).await;
    let version = if offer.traits.kind == Kind::Folder { Version::Three } else { Version::Two };
    let mut stream = lease.open(version.protocol()).await?;
    // Errors are ignored, because a receiver that refuses does not read the offer. Its reply says so, and any
    // other error shows when the reply is read.
    let _ = stream.write_all(&offer.encode()).await;
    let _ = stream.flush().await;
    Ok((stream, version))
}
