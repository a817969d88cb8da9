//! One end of the link between a hub and a leaf, for as long as their stream lasts. Both ends use this type.
//!
//! A link reads messages from the room's log and sends them in frames as far as its window allows. It buffers
//! received messages until `Links` stores them in one round, and then acknowledges them. The state that
//! outlasts a stream is the `LinkProgress`, which the rooms' [`Bridge`] stores with the history.
//!
//! `far_end.is_hub()` describes the other end, so it is true at a leaf and false at a hub.

use std::{
    collections::VecDeque,
    mem,
    ops::Range,
    time::{Duration, Instant},
};

use async_channel::Sender;
use warren_history::Summary as MissingMessages;
use warren_model::{
    Subject,
    cursor::Mark,
    dating::{self, Steady, millis},
    leaf,
    limits::TEXT_BYTES,
    provenance::{Epoch, Source},
};
use warren_rooms::{Arrival, Bridge, BridgedMessage, FarEnd, Progress, Read};

use super::{
    fault_kinds::FaultKinds,
    handover::{COMMANDS_PER_PROBE, Handover},
    limits,
    numbering::Numbering,
    transit::Transit,
    wire::Frame,
};
use crate::{api::LargePayload, logs};

/// Maximum number of frames queued for a stream. A window has fewer messages, so only a peer that does not
/// read reaches this limit.
const QUEUED_FRAMES: usize = 1024;

/// Maximum number of log entries that one link reads in a turn of the node's loop.
const READS_PER_TURN: usize = 256;

/// Delay of an acknowledgement that the sender is not waiting for. Acknowledging each value that a sensor
/// reports would double a leaf's traffic.
const ACKNOWLEDGEMENT_DELAY: Duration = Duration::from_secs(60);

/// Age from which a message counts as part of a backlog, and is acknowledged without delay.
const BACKLOG_AGE_MS: u64 = 2000;

/// Seconds for which a link usually outlasts its far end: QUIC's keep-alive interval plus its idle timeout.
const DETECTION_SECS: u32 = 30;

pub(super) struct Link {
    /// The other end of the link.
    pub(super) far_end: FarEnd,
    /// Distinguishes this link's frames from those of an earlier stream with the same peer.
    pub(super) number: u32,
    /// The frames for the task that writes to the stream.
    output: Sender<Box<Frame>>,
    sending: SendState,
    receiving: ReceiveState,
    numbering: Numbering,
}

/// The state of the sending direction.
#[derive(Default)]
struct SendState {
    /// The log offset at which to continue reading.
    offset: u64,
    /// Messages that have been read from the log, and wait for room in the window.
    unsent: VecDeque<BridgedMessage>,
    /// When the `unsent` messages were read. Their `age_ms` refers to that time.
    read_at: Steady,
    /// At a hub: when it last sent its clock.
    clock_sent_at: Steady,
    /// At a hub: the [`Frame::missing`] that the leaf knows.
    reported_missing: Option<MissingMessages>,
    /// Messages that are sent but not acknowledged.
    in_flight: VecDeque<InFlight>,
    /// The offset up to which an immediate acknowledgement is wanted, for example by a waiting client.
    awaited_offset: Option<u64>,
    /// Whether the link waits for a commit that records it, before which no message may be sent.
    ///
    /// The far end keeps a mark, the position in this node's log up to which it has stored the messages. The
    /// mark refers to one start of this node. Without the commit, a crash and many restarts could make this
    /// node forget that start.
    awaits_commit: bool,
    /// The state of probing, if the far end is a leaf without a disk. A hub sends commands to such a leaf
    /// only after it has answered a probe, which shows that the link is alive.
    handover: Option<Handover>,
    /// The offsets that are still to be searched for retained messages that a renamed or restored far end lacks.
    setting_search_range: Option<Range<u64>>,
    /// At a leaf: its unsent [`Frame::restore_run`], and the length of the log in that backup.
    restore: Option<(u64, u64)>,
    /// At a leaf: the epoch of the hub that gets those settings, or 0 if it may need them again.
    hub_epoch: Epoch,
    /// At a leaf: the faults that the hub knows of.
    reported_faults: FaultKinds,
    /// The encoded tags and jobs that this leaf has last reported to its hub.
    reported_profile: Vec<u8>,
}

/// A sent message that is not acknowledged yet. See [`BridgedMessage`] for the fields.
struct InFlight {
    /// The log offset just after the message.
    end: u64,
    /// The bytes that the message counts against the window.
    cost: u32,
    /// Whether it is a command with a QoS above 0. Those wait for the leaf and count in
    /// `LinkProgress::commands`, but a device that replaces the leaf would not get them.
    is_queued_command: bool,
}

/// The state of the receiving direction.
#[derive(Default)]
struct ReceiveState {
    /// The ID of the far end's log.
    log: u64,
    /// Messages that wait for a round.
    messages: Vec<WaitingMessage>,
    /// The total cost of `messages` in bytes.
    cost: usize,
    /// At a leaf whose hub sends its clock: measures how long frames were delayed.
    transit: Option<Transit>,
    /// Whether a frame has seemed so late that its commands with QoS 0 were stale.
    has_late_frame: bool,
    /// The large payloads that the node must not drop before it has stored their messages.
    payloads: Vec<LargePayload>,
    /// The number of messages in the round that is under way.
    staged_count: u32,
    /// The number of messages that are stored but not acknowledged yet.
    unacknowledged_count: u32,
    /// When to acknowledge the stored messages.
    acknowledgement_due: Option<Instant>,
    /// Whether the far end waits for the acknowledgement of all its messages.
    is_urgent: bool,
    /// Whether the hub waits for the answer to a probe.
    owes_probe_answer: bool,
    /// The offsets just after the large payloads that the leaf lacks. See [`Progress::missed`].
    missed: Vec<u64>,
    /// The number of gaps among all messages of the far end. See [`Progress::gaps`].
    gaps: u32,
    /// See [`Frame::holds_offer`].
    holds_offer: bool,
    /// The [`Frame::wanted`] of the next frame.
    wanted: Option<Box<BridgedMessage>>,
}

/// A received message that waits for a round.
struct WaitingMessage {
    /// The message, and when it was written, in milliseconds since 1970.
    arrival: Arrival,
    /// The time on this node's steady clock to which the message's `age_ms` refers.
    age_measured_at: Steady,
}

impl SendState {
    /// Removes and returns the next message, unless it has to wait for a commit or a probe.
    fn next_message(&mut self) -> Option<BridgedMessage> {
        let next = self.unsent.front()?;
        if self.awaits_commit || self.handover.as_ref().is_some_and(|handover| handover.must_wait(next)) {
            return None;
        }
        self.unsent.pop_front()
    }

    /// Records that the far end needs nothing more from the part of the log that has been read.
    fn on_all_acknowledged(&mut self, far_end: &FarEnd, bridge: &mut Bridge<'_>) {
        bridge.record_stored_up_to(far_end, self.offset);
        if self.setting_search_range.take_if(|offsets| offsets.is_empty()).is_some()
            && let Some(progress) = bridge.link_progress(far_end)
        {
            progress.is_renamed = false;
            progress.lacks_own_values = false;
            progress.hub_epoch = self.hub_epoch;
        }
    }

    /// Returns whether to send a probe now. A probe waits for a pending commit, since its answer needs a
    /// commit of its own.
    fn begin_probe(&mut self) -> bool {
        match (&mut self.handover, self.unsent.front()) {
            (Some(handover), Some(next)) => !self.awaits_commit && handover.begin_probe(next),
            _ => false,
        }
    }
}

impl Link {
    /// Creates a link that sends this node's log from `offset` on. `log` is the ID of the far end's log.
    pub(super) fn new(
        far_end: FarEnd,
        number: u32,
        output: Sender<Box<Frame>>,
        log: u64,
        offset: u64,
    ) -> Self {
        Link {
            far_end,
            number,
            output,
            sending: SendState { offset, ..SendState::default() },
            receiving: ReceiveState { log, ..ReceiveState::default() },
            numbering: Numbering::default(),
        }
    }

    /// Notes this node's steady clock at the greetings, and the clock in the far end's greeting.
    pub(super) fn set_clocks(&mut self, own_clock: Steady, far_clock: Option<Steady>) {
        self.sending.read_at = own_clock;
        self.sending.clock_sent_at = own_clock;
        if self.far_end.is_hub() {
            self.receiving.transit = far_clock.map(|far_clock| Transit::new(far_clock, own_clock));
        }
    }

    /// Whether the link should be replaced by a new one, whose greetings compare the clocks again. A frame
    /// also seems late if the hub's clock has stood still, and then all further frames would seem late, too.
    pub(super) fn needs_new_greeting(&self) -> bool {
        self.receiving.has_late_frame
            && self.receiving.messages.is_empty()
            && self.receiving.staged_count == 0
    }

    /// Sets the number of gaps that were received and stored on earlier links.
    pub(super) fn set_stored_gaps(&mut self, gaps: u32) {
        self.receiving.gaps = gaps;
    }

    /// Queues a gap of unknown size as the link's first message.
    pub(super) fn begin_with_gap(&mut self) {
        self.sending.unsent.push_back(BridgedMessage::gap(0, self.sending.offset));
        self.sending.awaited_offset = Some(self.sending.offset);
    }

    /// Makes a hub's link go on with the retained messages before the offset `end` that a renamed or restored
    /// leaf lacks.
    pub(super) fn send_owed_values(&mut self, end: u64) {
        self.sending.setting_search_range = Some(0..end);
    }

    /// Makes a leaf's link report a restore, whose backup had a log of `length` messages.
    pub(super) fn report_restore(&mut self, run: u64, length: u64) {
        self.sending.restore = Some((run, length));
        self.await_offset(length);
    }

    /// Makes a leaf's link start with the settings in its log of `length` messages, since the hub has a new
    /// epoch.
    pub(super) fn begin_with_settings(&mut self, hub_epoch: Epoch, length: u64) {
        self.sending.setting_search_range = Some(0..length);
        self.sending.hub_epoch = hub_epoch;
    }

    /// Makes the link probe the leaf before each batch of commands.
    pub(super) fn set_diskless(&mut self) {
        self.sending.handover = Some(Handover::default());
    }

    /// Sets whether a commit has recorded this link. Until then, it sends only acknowledgements.
    pub(super) fn set_recorded(&mut self, is_recorded: bool) {
        self.sending.awaits_commit = !is_recorded;
    }

    /// Returns whether messages wait for the commit that records this link.
    pub(super) fn needs_commit(&self) -> bool {
        self.sending.awaits_commit && !self.sending.unsent.is_empty()
    }

    /// Notes the large payloads that the leaf has `missed`, and queues `resendable`, those that a hub can
    /// send again. Each gets the link's current offset as its `end`, so that the leaf's mark does not move
    /// back, and keeps its original one in `first_end`.
    pub(super) fn begin_with_missed(&mut self, missed: Vec<u64>, resendable: Vec<BridgedMessage>) {
        self.receiving.missed = missed;
        for message in resendable.into_iter().filter(|message| message.end <= self.sending.offset) {
            self.sending.unsent.push_back(BridgedMessage {
                first_end: Some(message.end),
                end: self.sending.offset,
                ..message
            });
        }
    }

    /// Notes that this hub needs the large payload of a setting that the leaf has returned.
    pub(super) fn hold_offer(&mut self) {
        self.receiving.holds_offer = true;
    }

    /// Asks the leaf to return a setting again, with its large payload.
    pub(super) fn ask_for_payload(&mut self, setting: BridgedMessage) {
        self.receiving.wanted = Some(Box::new(setting));
    }

    /// Returns the log offset at which the link continues reading.
    pub(super) fn offset(&self) -> u64 {
        self.sending.offset
    }

    /// Returns the cost in bytes of the received messages that wait for a round.
    pub(super) fn waiting_cost(&self) -> usize {
        self.receiving.cost
    }

    /// Whether the far end waits for the acknowledgement of all its messages.
    pub(super) fn is_urgent(&self) -> bool {
        self.receiving.is_urgent
    }

    pub(super) fn owes_acknowledgement(&self) -> bool {
        self.receiving.acknowledgement_due.is_some()
    }

    /// Asks the far end to acknowledge the messages before `offset` without delay.
    pub(super) fn await_offset(&mut self, offset: u64) {
        self.sending.awaited_offset = Some(offset);
    }

    /// Handles a received frame. Returns `None` if the far end has violated the protocol.
    pub(super) fn on_frame(
        &mut self,
        frame: Frame,
        payloads: Vec<LargePayload>,
        bridge: &mut Bridge<'_>,
    ) -> Option<()> {
        let now = bridge.steady();
        let time_ms = bridge.time_ms();
        let length = bridge.ledger(&self.far_end.room)?.counts.length;
        let progress = bridge.link_progress(&self.far_end)?;
        progress.backlog = frame.backlog;
        if !self.far_end.is_hub() && ![0, progress.leaf_restore_run].contains(&frame.restore_run) {
            progress.leaf_restore_run = frame.restore_run;
            progress.lacks_own_values = true;
            self.send_owed_values(length);
        }
        // The frame acknowledges that many of the oldest messages in flight.
        if let Some(last_acknowledged) = (frame.acknowledged_count as usize).checked_sub(1) {
            if !self.far_end.is_hub() {
                progress.missed = frame.missed;
                progress.missed.truncate(limits::MISSED_PAYLOADS);
                self.receiving.missed.clone_from(&progress.missed);
            }
            let end = self.sending.in_flight.get(last_acknowledged)?.end;
            progress.on_gap_stored();
            let commands = self
                .sending
                .in_flight
                .drain(..=last_acknowledged)
                .filter(|message| message.is_queued_command)
                .count();
            progress.commands = progress.commands.saturating_sub(commands as u32);
            // Record that the far end has acknowledged this node's log up to `end`.
            bridge.record_stored_up_to(&self.far_end, end);
        }
        if frame.is_probe {
            self.on_probe(bridge)?;
        }
        if frame.holds_offer {
            self.sending.hub_epoch = 0;
        }
        if self.far_end.is_hub() {
            bridge.on_missing_messages(&self.far_end.room, frame.missing.unwrap_or_default());
            if let Some(setting) = frame.wanted {
                let end = self.sending.offset;
                self.sending.unsent.push_back(BridgedMessage { end, has_payload: true, ..*setting });
                self.await_offset(end);
            }
        }
        let delay_ms = match (&mut self.receiving.transit, frame.clock_ms) {
            (Some(transit), Some(hub_clock)) => transit.delay_ms(hub_clock, now),
            _ => 0,
        };
        if u128::from(delay_ms) >= leaf::COMMAND_LIFETIME.as_millis() {
            self.receiving.has_late_frame = true;
        }
        for mut message in frame.messages {
            // The delay includes the download of a large payload, which must be possible on a slow link.
            if message.large.is_empty() {
                message.age_ms = message.age_ms.saturating_add(delay_ms);
            }
            let written_at_ms = time_ms.saturating_sub(message.age_ms);
            self.receiving.cost += message.cost();
            if !self.far_end.is_hub() {
                let stored_before = |source| bridge.number_before(&self.far_end.room, source);
                self.numbering.complete(&mut message, self.far_end.peer, &stored_before);
            } else if let Some(Source { number, skipped, .. }) = &mut message.source {
                // A command must not follow a later one of its run, so all earlier numbers are over.
                *skipped = *number;
            }
            let message = self.convert_for_room(message)?;
            self.receiving
                .messages
                .push(WaitingMessage { arrival: (message, written_at_ms), age_measured_at: now });
        }
        self.receiving.payloads.extend(payloads);
        self.receiving.is_urgent |= frame.is_urgent;
        (self.receiving.cost <= limits::FRAME_BYTES).then_some(())
    }

    /// Handles a hub's probe, or a leaf's answer.
    fn on_probe(&mut self, bridge: &mut Bridge<'_>) -> Option<()> {
        if self.far_end.is_hub() {
            self.receiving.owes_probe_answer = true;
        } else if let Some(handover) = self.sending.handover.as_mut().filter(|handover| handover.is_probing())
        {
            let end = bridge.skip_commands(&self.far_end, self.sending.offset, COMMANDS_PER_PROBE);
            handover.release(end);
            let progress = bridge.link_progress(&self.far_end)?;
            progress.maybe_delivered_offset = progress.maybe_delivered_offset.max(end);
            // The hub must still know after a crash that it has released these commands. So the link sends
            // nothing until a commit has stored that.
            self.sending.awaits_commit = true;
        }
        Some(())
    }

    /// Converts a received message to the form in which it is published in the room. A message that the room
    /// cannot accept becomes a gap, since it would otherwise be resent for ever. Returns `None` if the far
    /// end may not use the subject.
    pub(super) fn convert_for_room(&mut self, mut message: BridgedMessage) -> Option<BridgedMessage> {
        // At a leaf, track which large payloads are missing: a gap in place of one adds it to `missed`, and
        // its later arrival removes it.
        if !message.large.is_empty() && self.far_end.is_hub() {
            let missed = &mut self.receiving.missed;
            let end = message.first_end.unwrap_or(message.end);
            missed.retain(|other| *other != end);
            if message.lost.is_some() {
                missed.insert(0, end);
                missed.truncate(limits::MISSED_PAYLOADS);
            }
        }
        if message.lost.is_none() {
            message.subject = self.far_end.subject_in_room(&message)?;
            let fits = message.subject.len() + message.bytes.len() <= TEXT_BYTES;
            // A leaf can only return large payloads.
            let is_payload_allowed =
                message.large.is_empty() || self.far_end.is_hub() || !message.is_reading();
            if fits && is_payload_allowed && message.subject.parse::<Subject>().is_ok() {
                return Some(message);
            }
        }
        Some(self.far_end.gap(message.lost.unwrap_or(1), message.end))
    }

    /// Removes the buffered messages for a round, and returns them with the mark that follows them. A leaf
    /// omits stale commands, and only acknowledges them.
    pub(super) fn take_messages(&mut self, now: Steady) -> Option<(Vec<Arrival>, Progress)> {
        let receiving = &mut self.receiving;
        let (last_message, _) = &receiving.messages.last()?.arrival;
        let mark = Mark { log: receiving.log, offset: last_message.end };
        receiving.staged_count = receiving.messages.len() as u32;
        receiving.cost = 0;
        let mut messages = Vec::new();
        for WaitingMessage { arrival: (mut message, written_at_ms), age_measured_at } in
            mem::take(&mut receiving.messages)
        {
            message.age_ms = message.age_ms.saturating_add(dating::age(age_measured_at, now));
            receiving.gaps = receiving.gaps.saturating_add(message.lost.is_some().into());
            if self.far_end.is_hub() && message.is_stale() {
                logs::debug!(
                    "a command for '{}' is dropped, since it has QoS 0 and is late",
                    message.subject
                );
            } else {
                messages.push((message, written_at_ms));
            }
        }
        Some((
            messages,
            Progress {
                peer: self.far_end.peer,
                mark,
                missed: receiving.missed.clone(),
                gaps: receiving.gaps,
            },
        ))
    }

    /// Notes that the messages of the round are stored, and schedules their acknowledgement.
    pub(super) fn on_stored(&mut self, now: Instant) {
        let receiving = &mut self.receiving;
        receiving.unacknowledged_count += mem::take(&mut receiving.staged_count);
        receiving.acknowledgement_due.get_or_insert(now + ACKNOWLEDGEMENT_DELAY);
        if receiving.messages.is_empty() {
            receiving.payloads.clear();
        }
    }

    /// Sends what the window allows, and the acknowledgement if it is due. Returns why reading the log
    /// stopped.
    ///
    /// `faults` are this node's active faults, and `profile` its encoded tags and jobs. A leaf reports both to
    /// its hub.
    pub(super) fn poll(
        &mut self,
        bridge: &mut Bridge<'_>,
        faults: FaultKinds,
        profile: &[u8],
        now: Instant,
    ) -> Read {
        let mut frame = Frame { wanted: self.receiving.wanted.take(), ..Frame::default() };
        let read = self.fill_frame(&mut frame, bridge);
        let Link { far_end, sending, receiving, .. } = self;
        if sending.in_flight.is_empty() && sending.unsent.is_empty() {
            sending.on_all_acknowledged(far_end, bridge);
        }
        if let Some((run, length)) = sending.restore
            && bridge.link_progress(far_end).is_some_and(|progress| progress.acknowledged_offset >= length)
        {
            frame.restore_run = run;
            sending.restore = None;
        }
        // A leaf answers a probe, and a hub begins one.
        frame.is_probe = mem::take(&mut receiving.owes_probe_answer) || sending.begin_probe();
        if far_end.is_hub() && sending.reported_faults != faults {
            sending.reported_faults = faults;
            frame.faults = Some(faults.to_report());
        }
        if far_end.is_hub() && sending.reported_profile != profile {
            sending.reported_profile = profile.to_vec();
            frame.profile = Some(profile.to_vec());
        }
        if sending.unsent.is_empty() && sending.awaited_offset.is_some_and(|end| end <= sending.offset) {
            sending.awaited_offset = None;
            frame.is_urgent = true;
        }
        if receiving.acknowledgement_due.take_if(|due| *due <= now || receiving.is_urgent).is_some() {
            frame.acknowledged_count = mem::take(&mut receiving.unacknowledged_count);
            frame.holds_offer = receiving.holds_offer;
            if far_end.is_hub()
                && let Some(progress) = bridge.link_progress(far_end)
            {
                frame.missed.clone_from(&progress.missed);
            }
        }
        if receiving.staged_count == 0 && receiving.messages.is_empty() {
            receiving.is_urgent = false;
        }
        let steady = bridge.steady();
        let missing = bridge.missing_messages(&far_end.room);
        // With the clock, a frame is sent even if nothing is missing any more.
        let is_clock_due = sending.reported_missing.replace(missing) != Some(missing)
            || steady - sending.clock_sent_at >= millis(limits::CLOCK_INTERVAL);
        // A perishable message is a command that the leaf drops if it is late. The leaf needs the hub's clock
        // to tell.
        if !far_end.is_hub() && (is_clock_due || frame.messages.iter().any(BridgedMessage::is_perishable)) {
            frame.clock_ms = Some(steady);
            sending.clock_sent_at = steady;
        }
        if frame != Frame::default() {
            frame.missing = (!far_end.is_hub() && missing != MissingMessages::default()).then_some(missing);
            // A leaf tells its hub how many messages it has yet to send. `true` says that this node is the
            // leaf.
            if far_end.is_hub() && !sending.unsent.is_empty() {
                frame.backlog = bridge.sendable_end(&far_end.room, true).saturating_sub(sending.offset)
                    + sending.unsent.len() as u64;
            }
            // A far end that does not read its frames loses the link.
            if self.output.len() >= QUEUED_FRAMES || self.output.try_send(Box::new(frame)).is_err() {
                self.output.close();
            }
        }
        self.note_open(bridge);
        read
    }

    /// Records the present time as the latest contact with the far end.
    pub(super) fn note_contact(&self, bridge: &mut Bridge<'_>) {
        let seconds = (bridge.time_ms() / 1000) as u32;
        if let Some(progress) = bridge.link_progress(&self.far_end) {
            progress.last_contact_secs = seconds;
        }
    }

    /// Records that the link was open until now. That shows only that the far end lived [`DETECTION_SECS`]
    /// ago, but keeps the latest contact of an idle link recent.
    pub(super) fn note_open(&self, bridge: &mut Bridge<'_>) {
        let seconds = ((bridge.time_ms() / 1000) as u32).saturating_sub(DETECTION_SECS);
        if let Some(progress) = bridge.link_progress(&self.far_end) {
            progress.last_contact_secs = progress.last_contact_secs.max(seconds);
        }
    }

    /// Adds messages from the log to `frame` as far as the window allows. Returns why reading stopped.
    fn fill_frame(&mut self, frame: &mut Frame, bridge: &mut Bridge<'_>) -> Read {
        let Link { far_end, sending, numbering, .. } = self;
        let mut cost: usize = sending.in_flight.iter().map(|message| message.cost as usize).sum();
        for _ in 0..READS_PER_TURN {
            while cost < limits::WINDOW_BYTES
                && let Some(mut message) = sending.next_message()
            {
                message.age_ms += dating::age(sending.read_at, bridge.steady());
                if !far_end.is_hub() && message.is_stale() {
                    continue;
                }
                cost += message.cost();
                // A hub always asks for an immediate acknowledgement. A leaf asks only if it has much to
                // send.
                let is_window_half_full = cost >= limits::WINDOW_BYTES / 2;
                let is_backlog = message.age_ms >= BACKLOG_AGE_MS;
                frame.is_urgent |= !far_end.is_hub() || is_window_half_full || is_backlog;
                sending.in_flight.push_back(InFlight {
                    end: message.end,
                    cost: message.cost() as u32,
                    is_queued_command: message.is_queued_command(),
                });
                if far_end.is_hub() {
                    if let Some((progress, source)) =
                        bridge.link_progress(far_end).zip(message.source.as_mut())
                    {
                        progress.on_sending(message.end, source);
                    }
                    numbering.abridge(&mut message);
                } else {
                    bridge.vouch(&far_end.room, &mut message);
                }
                frame.messages.push(message);
            }
            // The window is full, or the next message waits for a commit or a probe.
            if !sending.unsent.is_empty() {
                return Read::End;
            }
            sending.unsent = VecDeque::new();
            sending.read_at = bridge.steady();
            if let Some(offsets) = sending.setting_search_range.as_mut().filter(|offsets| !offsets.is_empty())
            {
                match bridge.read_owed_settings(far_end, offsets.clone(), &mut sending.unsent) {
                    Read::ContinueAt(next) => offsets.start = next,
                    other => return other,
                }
                // The far end's mark must not move, or it would get other messages again, or miss them.
                for message in &mut sending.unsent {
                    message.first_end = Some(mem::replace(&mut message.end, sending.offset));
                }
                continue;
            }
            match bridge.read(far_end, sending.offset, &mut sending.unsent) {
                Read::ContinueAt(offset) => sending.offset = offset,
                other => return other,
            }
        }
        Read::ContinueAt(sending.offset)
    }
}
