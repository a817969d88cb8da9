//! Schedules all links of a node: one for each leaf at a hub, or the one to the hub at a leaf.
//!
//! A link begins with a greeting from each end, and then carries frames.
//!
//! Received messages are stored in rounds. A round is one commit to the history, with the messages of several
//! links and their marks. A mark is the position in the log of a link's other end (its *far end*) up to which
//! this node has stored the messages. For sending, the links take turns at reading pages of the room's log
//! from disk. All access to the rooms goes through a [`Bridge`].
//!
//! `far_end.is_hub()` describes the other end of a link, so it is true at a leaf and false at a hub.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use async_channel::Receiver;
use libp2p::PeerId;
use warren_base::{
    faults::{FaultList, Kind, faults},
    flat::{FlatMap, FlatSet},
    rate_limit::{self, Bucket, Rate},
};
use warren_history::{LinkProgress, cost_of_private_value};
use warren_model::{
    Room, Subject,
    cursor::{Mark, author_of},
    features, leaf,
    profile::Profile,
    space::Cost,
};
use warren_rooms::{Arrival, Bridge, FarEnd, Outcome, Read, RoomAnswer, RoomError};

use super::{
    fault_kinds::FaultKinds,
    limits,
    link::Link,
    returns::Returns,
    wire::{Frame, Greeting},
};
use crate::{api::LargePayload, logs};

/// Interval between two rounds while a sender waits for its acknowledgement. The node's own clients publish
/// in between.
const URGENT_ROUND_INTERVAL: Duration = Duration::from_millis(20);

/// A round accepts no further sender once its messages cost this many bytes. That limits a round to about 200
/// signatures.
const ROUND_BYTES: usize = 64 * 1024;

/// Interval at which all links are polled while messages wait for their acknowledgement, or for a disk.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Rate limit for the bytes that a hub accepts from one leaf: 4 KiB/s, with a burst that covers two weeks of
/// one reading every 10 s. All leaves share the hub's part of each history.
const LEAF_RATE: Rate = Rate { burst: 8 * 1024 * 1024, interval: Duration::from_micros(244) };

pub(crate) struct Links {
    links: FlatMap<PeerId, Box<Link>>,
    /// The number of the latest link. It wraps around.
    latest_link_number: u32,
    /// The state of the log of each room that has had a link.
    log_ends: FlatMap<Room, LogEnd>,
    /// The links that have something to do now.
    ready: FlatSet<PeerId>,
    /// The links that wait for a page of the log, in the order of their turns.
    page_queue: VecDeque<PeerId>,
    /// The links whose received messages wait for a round, in the order of their turns.
    round_queue: VecDeque<PeerId>,
    /// The links that may not send before a commit has recorded them. A far end's mark names this node's log
    /// by an ID that is new at each start of the node. Without that commit, a crash could make this node
    /// forget the ID.
    unrecorded: FlatSet<PeerId>,
    /// The commit under way that records links.
    recording: Option<Recording>,
    /// The senders of the round that is under way.
    round_senders: Vec<PeerId>,
    /// When the latest round ended.
    round_ended_at: Instant,
    /// When to start the next round, if messages wait for one.
    round_due: Option<Instant>,
    /// When to poll all links, because some owe an acknowledgement or have unsent messages.
    sweep_due: Option<Instant>,
    /// At a hub: when to poll all links, so that those for which it is due send the hub's clock to the leaf.
    clock_due: Option<Instant>,
    /// When to poll again, unless the rooms wake the node.
    due: Option<Instant>,
    /// The token buckets for [`LEAF_RATE`]. A bucket outlasts its link.
    rate_buckets: FlatMap<PeerId, Bucket>,
    /// At a restored hub: the large payloads that leaves have to return.
    pub(super) returns: Returns,
    /// This node's faults.
    faults: FaultList,
    /// At a leaf: its active faults.
    own_faults: FaultKinds,
    /// At a hub: the faults that each leaf had at its latest contact, if it had any.
    leaf_faults: FlatMap<PeerId, FaultKinds>,
    /// This node's encoded tags and jobs, which a leaf reports to its hub.
    own_profile: Vec<u8>,
    /// The tags and jobs of each leaf that has reported any.
    leaf_profiles: FlatMap<PeerId, Profile>,
    /// The profiles that have arrived since the last call of [`Self::take_new_profiles`].
    new_profiles: FlatMap<PeerId, Profile>,
}

/// How far a room's log could be sent at the latest poll.
#[derive(Default)]
struct LogEnd {
    /// Whether this node is the leaf in the room, and not the hub.
    is_leaf: bool,
    /// The offset up to which the log could be sent.
    offset: u64,
    missing: warren_history::Summary,
}

/// A commit that records some links, each given by its peer and its number.
struct Recording {
    result: Receiver<Result<RoomAnswer, RoomError>>,
    links: Vec<(PeerId, u32)>,
    began_at: Instant,
}

/// The part of a link that the task of its stream needs.
pub(crate) struct LinkOutput {
    pub number: u32,
    pub room: Room,
    /// The frames to send. The channel is closed when the link closes.
    pub frames: Receiver<Box<Frame>>,
}

impl Links {
    pub(crate) fn new(faults: &FaultList, now: Instant) -> Self {
        Links {
            links: FlatMap::default(),
            latest_link_number: 0,
            log_ends: FlatMap::default(),
            ready: FlatSet::default(),
            page_queue: VecDeque::new(),
            round_queue: VecDeque::new(),
            unrecorded: FlatSet::default(),
            recording: None,
            round_senders: Vec::new(),
            round_ended_at: now,
            round_due: None,
            sweep_due: None,
            clock_due: None,
            due: None,
            rate_buckets: FlatMap::default(),
            returns: Returns::default(),
            faults: faults.clone(),
            own_faults: FaultKinds::default(),
            leaf_faults: FlatMap::default(),
            own_profile: Vec::new(),
            leaf_profiles: FlatMap::default(),
            new_profiles: FlatMap::default(),
        }
    }

    pub(crate) fn has(&self, peer: &PeerId) -> bool {
        self.links.contains_key(peer)
    }

    pub(crate) fn count(&self) -> usize {
        self.links.len()
    }

    /// Returns the faults that a leaf has last reported.
    pub(super) fn faults_of(&self, leaf: &PeerId) -> FaultKinds {
        self.leaf_faults.get(leaf).copied().unwrap_or_default()
    }

    /// Returns the tags and jobs that a leaf has last reported.
    pub(crate) fn profile_of(&self, leaf: &PeerId) -> Profile {
        self.leaf_profiles.get(leaf).cloned().unwrap_or_default()
    }

    /// Returns the profiles that leaves have reported since the last call.
    pub(crate) fn take_new_profiles(&mut self) -> FlatMap<PeerId, Profile> {
        std::mem::take(&mut self.new_profiles)
    }

    /// Sets this node's tags and jobs, and schedules a report to its hub if it has one.
    pub(super) fn report_profile(&mut self, profile: &Profile, hub: Option<PeerId>, now: Instant) {
        self.own_profile = profile.encode(&|caller| hub == Some(*caller));
        if let Some(hub) = hub {
            self.ready.insert(hub);
            self.due = Some(now);
        }
    }

    /// Schedules a report to this leaf's hub if the kinds of the active faults have changed.
    pub(super) fn report_faults(&mut self, hub: PeerId, now: Instant) {
        let active = self.faults.kinds();
        let faults = FaultKinds::select(|kind| active.contains(&kind));
        if faults != self.own_faults {
            self.own_faults = faults;
            self.ready.insert(hub);
            self.due = Some(now);
        }
    }

    /// Closes a peer's link, and returns this node's greeting for the next link. Returns `None` while the
    /// peer's messages are in a round, since the mark is uncertain until that round has finished.
    pub(super) fn greeting(
        &mut self,
        peer: &PeerId,
        far_end: &FarEnd,
        bridge: &mut Bridge<'_>,
    ) -> Option<Greeting> {
        self.close(peer);
        let mark = bridge.open(far_end)?.received();
        let log = bridge.ledger(&far_end.room)?.id;
        let greeting = Greeting {
            log,
            stored_log: mark.log,
            stored_offset: mark.offset,
            stored_gaps: bridge.link_progress(far_end)?.stored_gaps,
            name: far_end.name.clone(),
            missed: bridge.link_progress(far_end)?.missed.clone(),
            clock_ms: (!far_end.is_hub()).then(|| bridge.steady()),
            epoch: if far_end.is_hub() { 0 } else { bridge.ledger(&far_end.room)?.epoch() },
            ..Greeting::default()
        };
        (!self.round_senders.contains(peer)).then_some(greeting)
    }

    /// Opens a link, and resumes sending at the position in the far end's greeting.
    pub(super) fn open(
        &mut self,
        peer: PeerId,
        far_end: FarEnd,
        greeting: &Greeting,
        bridge: &mut Bridge<'_>,
    ) -> Option<LinkOutput> {
        let log = bridge.ledger(&far_end.room)?.id;
        let progress = bridge.link_progress(&far_end)?;
        if far_end.is_hub() {
            progress.set_hub(author_of(&peer));
        }
        progress.on_linked(greeting.stored(), greeting.stored_gaps, log);
        let LinkProgress { is_renamed, lacks_own_values, stored_gaps, hub_epoch, .. } = *progress;
        // The log ID 0 means that there is no mark yet.
        let is_first_link = progress.received().log == 0;
        if is_first_link {
            progress.set_received(Mark { log: greeting.log, offset: 0 });
        }
        if !far_end.is_hub() {
            progress.has_partial_record |=
                greeting.is_diskless || (is_first_link && greeting.stored_log != 0);
            progress.missed = greeting.missed.iter().take(limits::MISSED_PAYLOADS).copied().collect();
        }
        let missed = progress.missed.clone();
        // The large payloads that the leaf has missed, and that the hub can send again.
        let resendable = bridge.missed_values(&far_end, &missed, greeting.max_payload_bytes);
        // Set if messages for the far end may have been lost, for example in a crash or by a restore. The far
        // end is then owed a gap.
        let gap = bridge.owed_gap(&far_end, greeting.stored());
        let begins_with_gap = bridge.link_progress(&far_end)?.report_gap(gap, greeting.stored_gaps);
        let (output, frames) = async_channel::unbounded();
        let mut offset = bridge.resume_offset(&far_end, greeting.stored())?;
        let room = far_end.room.clone();
        bridge.record_stored_up_to(&far_end, offset);
        // The leaf's mark may be beyond settings that it lacks, so it is offered all of them again.
        if gap.is_some() && !far_end.is_hub() {
            offset = 0;
            bridge.record_stored_up_to(&far_end, offset);
        }
        self.latest_link_number = self.latest_link_number.wrapping_add(1);
        self.log_ends.get_or_insert(room.clone(), LogEnd::default()).is_leaf = far_end.is_hub();
        let mut link = Box::new(Link::new(far_end, self.latest_link_number, output, greeting.log, offset));
        link.set_clocks(bridge.steady(), greeting.clock_ms);
        link.note_contact(bridge);
        // If the far end has stored messages that this node sent since it last started, an earlier link was
        // already recorded.
        link.set_recorded(greeting.stored_log == log && greeting.stored_offset > 0);
        link.set_stored_gaps(stored_gaps);
        if begins_with_gap {
            link.begin_with_gap();
        }
        if greeting.is_diskless {
            link.set_diskless();
        }
        let ledger = bridge.ledger(&room)?;
        if is_renamed || lacks_own_values {
            link.send_owed_values(if lacks_own_values { ledger.counts.length } else { offset });
        }
        if let Some(restored) = ledger.leaf_links.restored
            && link.far_end.is_hub()
        {
            link.report_restore(ledger.leaf_links.restore_run, restored.length);
        }
        // A hub of 0.7 has no epoch, and accepts no settings.
        if link.far_end.is_hub() && ![0, hub_epoch].contains(&greeting.epoch) {
            link.begin_with_settings(greeting.epoch, ledger.counts.length);
            bridge.link_progress(&link.far_end)?.on_new_epoch();
        }
        link.begin_with_missed(missed, resendable);
        self.leaf_faults.remove(&peer);
        self.leaf_profiles.remove(&peer);
        self.links.insert(peer, link);
        self.ready.insert(peer);
        Some(LinkOutput { number: self.latest_link_number, room, frames })
    }

    pub(super) fn close(&mut self, peer: &PeerId) {
        self.links.remove(peer);
    }

    /// Closes the link of a removed leaf, and forgets its faults and tags.
    pub(super) fn forget(&mut self, leaf: &PeerId) {
        self.close(leaf);
        self.leaf_faults.remove(leaf);
        self.leaf_profiles.remove(leaf);
    }

    /// Handles a frame from a link's stream, or the end of that stream if `frame` is `None`.
    pub(crate) fn on_frame(
        &mut self,
        peer: PeerId,
        number: u32,
        frame: Option<(Frame, Vec<LargePayload>)>,
        bridge: &mut Bridge<'_>,
    ) {
        let Some(link) = self.links.get_mut(&peer).filter(|link| link.number == number) else { return };
        if frame.is_some() {
            link.note_contact(bridge);
        } else {
            link.note_open(bridge);
        }
        match frame.as_ref().and_then(|(frame, _)| frame.faults.as_ref()).map(FaultKinds::from_report) {
            Some(faults) if faults.is_empty() => _ = self.leaf_faults.remove(&peer),
            Some(faults) => self.leaf_faults.insert(peer, faults),
            None => {}
        }
        if let Some(profile) = frame.as_ref().and_then(|(frame, _)| frame.profile.as_ref()) {
            let profile = Profile::decode(profile);
            if features::EXEC.is_built {
                self.new_profiles.insert(peer, profile.clone());
            }
            self.leaf_profiles.insert(peer, profile);
        }
        if let Some((frame, _)) = &frame
            && !link.far_end.is_hub()
        {
            self.returns.on_frame(peer, link, frame, bridge);
        }
        // The link ends with its stream, or if the far end violates the protocol.
        let is_alive =
            frame.is_some_and(|(frame, payloads)| link.on_frame(frame, payloads, bridge).is_some());
        if !is_alive {
            logs::debug!("the link with {peer} has ended");
            return self.close(&peer);
        }
        self.ready.insert(peer);
        if link.waiting_cost() > 0 {
            let interval = if link.is_urgent() { URGENT_ROUND_INTERVAL } else { limits::ROUND_INTERVAL };
            let due = self.round_ended_at + interval;
            self.round_due = Some(self.round_due.map_or(due, |earlier| earlier.min(due)));
            if !self.round_queue.contains(&peer) {
                self.round_queue.push_back(peer);
            }
        }
    }

    /// See [`Link::await_offset`].
    pub(super) fn await_offset(&mut self, peer: PeerId, offset: u64) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.await_offset(offset);
        }
        self.ready.insert(peer);
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        match &self.recording {
            // That time has passed, so the node polls at once.
            Some(recording) if recording.has_ended() => Some(recording.began_at),
            _ => self.due,
        }
    }

    /// Finishes and starts commits, lets the links send, and closes the links of rooms that cannot be
    /// written.
    pub(crate) fn poll(&mut self, bridge: &mut Bridge<'_>, now: Instant) {
        if let Some(outcome) = bridge.take_outcome() {
            self.end_round(outcome, now);
        }
        let mut has_log_grown = false;
        self.log_ends.retain(|room, end| {
            let offset = bridge.sendable_end(room, end.is_leaf);
            let missing = bridge.missing_messages(room);
            if offset != end.offset || missing != end.missing {
                end.missing = missing;
                end.offset = offset;
                has_log_grown = true;
            }
            let is_usable = bridge.obstacle(room).is_none();
            if !is_usable {
                self.links.retain(|_, link| link.far_end.room != *room);
            }
            is_usable
        });
        let is_clock_due = self.clock_due.take_if(|due| *due <= now).is_some();
        let is_sweep_due = self.sweep_due.take_if(|due| *due <= now).is_some();
        if is_sweep_due || has_log_grown || is_clock_due {
            self.ready = self.links.keys().copied().collect();
        }
        self.end_recording();
        if let Some(leaf) = self.returns.poll(&mut self.links, bridge, now) {
            self.ready.insert(leaf);
        }
        self.poll_links(bridge, now);
        self.begin_recording(bridge, now);
        // To stage is to hand a round's messages to the rooms, which store and then publish them.
        if bridge.can_stage() && self.round_due.take_if(|due| *due <= now).is_some() {
            self.begin_round(bridge, now);
        }
        // A round can finish at once, if its messages cannot be signed and encrypted.
        let has_round_ended = !self.round_senders.is_empty() && bridge.can_stage();
        let can_request_page = !self.page_queue.is_empty() && !bridge.awaits_page();
        let has_work = has_round_ended || !self.ready.is_empty() || can_request_page;
        let round_due = if bridge.can_stage() { self.round_due } else { None };
        let turn_due = self.returns.next_timeout();
        let timeouts = [has_work.then_some(now), round_due, self.sweep_due, self.clock_due, turn_due];
        self.due = timeouts.into_iter().flatten().min();
    }

    /// Starts one commit for all links of one room that wait to be recorded.
    fn begin_recording(&mut self, bridge: &mut Bridge<'_>, now: Instant) {
        if self.recording.is_some() {
            return;
        }
        let mut room = None;
        let mut links = Vec::new();
        for peer in std::mem::take(&mut self.unrecorded).iter() {
            let Some(link) = self.links.get(peer) else { continue };
            // The first link determines the room. The links of other rooms wait for the next commit.
            if *room.get_or_insert(&link.far_end.room) == &link.far_end.room {
                links.push((*peer, link.number));
            } else {
                self.unrecorded.insert(*peer);
            }
        }
        self.recording =
            room.map(|room| Recording { result: bridge.commit_ledger(room), links, began_at: now });
    }

    /// Allows the links of a commit to send once it has finished. They may also send if it has failed, so
    /// that a leaf with a broken disk can deliver the messages in its memory.
    fn end_recording(&mut self) {
        let Some(recording) = self.recording.take_if(|recording| recording.has_ended()) else { return };
        for (peer, number) in recording.links {
            if let Some(link) = self.links.get_mut(&peer).filter(|link| link.number == number) {
                link.set_recorded(true);
                self.unrecorded.remove(&peer);
                self.ready.insert(peer);
            }
        }
    }

    /// Polls the links that are ready or wait for a page. All waiting links try the present page before the
    /// first of them asks for another.
    fn poll_links(&mut self, bridge: &mut Bridge<'_>, now: Instant) {
        let page_queue =
            if bridge.awaits_page() { VecDeque::new() } else { std::mem::take(&mut self.page_queue) };
        for peer in page_queue.iter().chain(std::mem::take(&mut self.ready).iter()) {
            let Some(link) = self.links.get_mut(peer) else { continue };
            if link.needs_new_greeting() {
                self.close(peer);
                continue;
            }
            if !link.far_end.is_hub() {
                self.clock_due.get_or_insert(now + limits::CLOCK_INTERVAL);
            }
            match link.poll(bridge, self.own_faults, &self.own_profile, now) {
                Read::ContinueAt(_) => _ = self.ready.insert(*peer),
                Read::NeedsPage if !self.page_queue.contains(peer) => self.page_queue.push_back(*peer),
                Read::NeedsPage | Read::End => {}
            }
            if link.needs_commit() {
                self.unrecorded.insert(*peer);
            }
            if link.owes_acknowledgement()
                || link.offset() < bridge.sendable_end(&link.far_end.room, link.far_end.is_hub())
            {
                self.sweep_due.get_or_insert(now + SWEEP_INTERVAL);
            }
        }
        if let Some(link) = self.page_queue.front().and_then(|peer| self.links.get(peer))
            && bridge.request_page(&link.far_end.room, link.offset())
        {
            self.page_queue.rotate_left(1);
        }
    }

    /// Starts a round with the messages of the first senders in the queue that are in the same room.
    fn begin_round(&mut self, bridge: &mut Bridge<'_>, now: Instant) {
        let mut room = None;
        let mut messages = Vec::new();
        let mut marks = Vec::new();
        let mut cost = 0;
        let mut retained_cost = Cost::default();
        let mut pause = limits::ROUND_INTERVAL;
        for peer in std::mem::take(&mut self.round_queue) {
            let Some(link) = self.links.get_mut(&peer) else { continue };
            if !bridge.can_sift(&link.far_end) {
                self.round_queue.push_back(peer);
                continue;
            }
            // Only a hub limits the rate.
            let rate_limited_bytes = if link.far_end.is_hub() { 0 } else { link.waiting_cost() as u32 };
            let Some(bucket) =
                LEAF_RATE.take_many(self.rate_buckets.get(&peer).copied(), rate_limited_bytes, now)
            else {
                self.round_queue.push_back(peer);
                continue;
            };
            // The first sender determines the room. The senders of other rooms wait for the next round.
            if cost >= ROUND_BYTES || *room.get_or_insert(link.far_end.room.clone()) != link.far_end.room {
                self.round_queue.push_back(peer);
                pause = URGENT_ROUND_INTERVAL;
                continue;
            }
            cost += link.waiting_cost();
            let Some((mut sender_messages, mark)) = link.take_messages(bridge.steady()) else { continue };
            rate_limit::store(&mut self.rate_buckets, limits::LEAVES, peer, bucket);
            bridge.sift(&link.far_end, &mut sender_messages, &messages);
            // No commit is needed. If a later link delivers the messages again, they are dropped again.
            if sender_messages.is_empty() {
                bridge.pass(&link.far_end.room, mark);
                link.on_stored(now);
                self.ready.insert(peer);
                continue;
            }
            if !link.far_end.is_hub() {
                limit_retained(&mut sender_messages, &link.far_end, &mut retained_cost, bridge, &self.faults);
            }
            messages.append(&mut sender_messages);
            marks.push(mark);
            self.round_senders.push(peer);
        }
        self.round_due = (!self.round_queue.is_empty()).then_some(now + pause);
        if let Some(room) = room
            && !messages.is_empty()
        {
            bridge.stage(&room, &messages, marks);
        }
    }

    /// Finishes a round. If its messages were not published, the links of their senders are closed.
    fn end_round(&mut self, outcome: Outcome, now: Instant) {
        self.round_ended_at = now;
        self.round_due = self.round_due.map(|due| due.max(now + URGENT_ROUND_INTERVAL));
        for peer in std::mem::take(&mut self.round_senders) {
            match (outcome, self.links.get_mut(&peer)) {
                (Outcome::Published, Some(link)) => link.on_stored(now),
                // The next link resumes at the stored mark.
                _ => self.close(&peer),
            }
            self.ready.insert(peer);
        }
    }
}

impl Recording {
    fn has_ended(&self) -> bool {
        !self.result.is_empty() || self.result.is_closed()
    }
}

/// Returns the subject of a hub's faults about one of its leaves.
pub(super) fn fault_subject(name: &str) -> String {
    format!("leaf {name}")
}

/// Clears the retain flag of the messages for which the hub has no space, and reports them by a fault
/// and by a gap to all readers of the room. `pending` is the cost of the retained messages of this round so far.
///
/// A leaf keeps to its quota, but one without a disk forgets at a restart how much it has used. So the quota
/// is enforced only when space gets short.
fn limit_retained(
    messages: &mut Vec<Arrival>,
    far_end: &FarEnd,
    pending: &mut Cost,
    bridge: &mut Bridge<'_>,
    faults: &FaultList,
) {
    let mut retained = None;
    let mut unretained_count: u32 = 0;
    // Once loaded, `retained` has the subject's hash and the size of each retained message of this leaf.
    for (message, _) in messages.iter_mut().filter(|(message, _)| message.is_retained && message.is_reading())
    {
        let retained = retained.get_or_insert_with(|| bridge.retained_value_sizes(far_end));
        let subject = message.subject.parse().map_or(0, |subject: Subject| subject.hash());
        let size = if message.bytes.is_empty() { 0 } else { message.bytes.len() + message.properties.len() };
        let others = retained.iter().filter(|(other, bytes)| *other != subject && *bytes > 0);
        let used: usize = others.map(|(_, bytes)| leaf::retained_cost(*bytes)).sum();
        let is_within_quota = used + leaf::retained_cost(size) <= leaf::RETAINED_BYTES;
        let needs_space = retained.iter().all(|(other, bytes)| *other != subject || *bytes < size);
        let cost = cost_of_private_value(message.subject.len() + size, false);
        // An empty payload deletes the retained message, which is always allowed.
        message.is_retained = message.bytes.is_empty()
            || !needs_space
            || bridge.may_retain(&far_end.room, (subject, cost), *pending, is_within_quota);
        if message.is_retained {
            *pending = *pending + cost;
            retained.retain(|(other, _)| *other != subject);
            retained.push((subject, size));
        } else {
            unretained_count += 1;
        }
    }
    if unretained_count > 0
        && let Some((last, written_at_ms)) = messages.last()
    {
        let gap = far_end.gap(unretained_count, last.end);
        messages.push((gap, *written_at_ms));
        bridge.on_value_dropped(&far_end.room);
        let why = format!(
            "there is no space for further retained values of the leaf '{}'; delete some, or raise --keep-bytes",
            far_end.name
        );
        faults!(faults, Kind::OverBudget).report_intermittent(&fault_subject(&far_end.name), why);
    }
}
