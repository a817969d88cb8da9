//! The rooms' side of the link between a hub and a leaf. Each end reads messages from its own log, and the
//! other end publishes them as its own. `crates/engine/src/leaves.rs` decides who is at the other end, and when messages
//! cross.
//!
//! For each far end, the room's ledger stores a [`LinkProgress`]: how far that end has acknowledged this
//! node's log, and where its first waiting command is. When a link opens, the far end sends its mark, the ID
//! of this node's log and the offset up to which it has the messages. This node continues from there, and
//! sends a gap if some may be lost. After a restore, the marks can make messages cross again, which the
//! receiver [drops](inbound).

mod inbound;
mod index;
mod outbound;
mod prefixes;

use std::{collections::VecDeque, ops::Range};

use async_channel::Receiver;
use warren_history::{Ledger, LinkProgress, NewValue, scope_hash};
use warren_model::{
    Room,
    cursor::{Author, Mark, author_of},
    dating::Steady,
    large::Large,
    leaf,
    space::Cost,
};

pub(super) use self::outbound::Outbound;
pub use self::outbound::Read;
pub use super::bridged_message::BridgedMessage;
use super::{
    sending::{Arrival, Outcome, Progress, Sending, swap_marks},
    shared::Shared,
};
use crate::{answer::RoomAnswer, error::RoomError, limits};

/// The other end of a link: a leaf of this node, or this node's hub.
#[derive(Clone)]
pub struct FarEnd {
    pub room: Room,
    pub peer: Author,
    /// The name of the leaf, whichever end that is.
    pub name: String,
    /// The hashes of the scopes that the far end gets, the leaf's own first. A leaf gets `to/NAME` and `all`,
    /// and the hub gets `NAME`.
    scopes: Vec<u32>,
    /// Whether the far end is a leaf that gets back the retained messages which it has published.
    gets_own_values: bool,
}

/// The parts of the rooms that a link borrows.
pub struct Bridge<'a> {
    pub(super) shared: &'a mut Shared,
    pub(super) sending: &'a mut Sending,
    pub(super) outbound: &'a mut Outbound,
}

impl FarEnd {
    /// Describes a leaf of this node.
    pub fn leaf(room: Room, peer: Author, name: &str) -> Self {
        FarEnd {
            room,
            peer,
            name: name.into(),
            scopes: vec![scope_hash(&leaf::scope_to(name)), scope_hash(leaf::ALL)],
            gets_own_values: false,
        }
    }

    /// Describes the hub of this node, which is the leaf `own_name`.
    pub fn hub(room: Room, own_name: &str) -> Self {
        FarEnd {
            room,
            peer: LinkProgress::HUB,
            name: own_name.into(),
            scopes: vec![scope_hash(own_name)],
            gets_own_values: false,
        }
    }

    pub fn is_hub(&self) -> bool {
        self.peer == LinkProgress::HUB
    }

    /// Returns the hash of the scope that is for this far end alone, as opposed to `all`.
    fn own_scope(&self) -> u32 {
        self.scopes[0]
    }

    /// Whether the hub sends the messages of a subject to the leaf.
    pub fn is_for_leaf(&self, subject: &str) -> bool {
        leaf::scope(subject) == leaf::ALL || leaf::scope(subject).strip_prefix("to/") == Some(&self.name)
    }

    /// Returns the subject under which a message of the log is sent, if the message is for the far end.
    /// `has_crossed` is whether this node has got the message over a link.
    fn subject_on_wire<'s>(&self, subject: &'s str, has_crossed: bool) -> Option<&'s str> {
        if self.is_hub() {
            // The leaf's name is cut off, and the hub puts the enrolled one back: `NAME/temp` is sent as
            // `/temp`. Any name is accepted, since messages from before the enrolment may have an earlier
            // one.
            (!leaf::is_downward(subject) && !has_crossed).then(|| &subject[leaf::scope(subject).len()..])
        } else {
            let is_own = has_crossed && self.gets_own_values && leaf::scope(subject) == self.name;
            (self.is_for_leaf(subject) || is_own).then_some(subject)
        }
    }

    /// Returns the subject under which a received message is published, if the far end may send it.
    pub fn subject_in_room(&self, message: &BridgedMessage) -> Option<String> {
        let on_wire = message.subject.as_str();
        if self.is_hub() || message.voucher.is_some() {
            let is_own = self.is_hub() && message.voucher.is_some() && leaf::scope(on_wire) == self.name;
            (self.is_for_leaf(on_wire) || is_own).then(|| on_wire.into())
        } else {
            leaf::scope(on_wire).is_empty().then(|| [&self.name, on_wire].concat())
        }
    }

    /// Returns the message with which this node publishes a gap of `lost` messages of the far end.
    pub fn gap(&self, lost: u32, end: u64) -> BridgedMessage {
        let scope = if self.is_hub() { leaf::scope_to(&self.name) } else { self.name.clone() };
        let subject = format!("{scope}/{}", leaf::GAP);
        BridgedMessage { subject, bytes: lost.to_string().into(), ..BridgedMessage::gap(lost, end) }
    }
}

impl Bridge<'_> {
    /// Returns the time in milliseconds since 1970.
    pub fn time_ms(&self) -> u64 {
        self.shared.clocks.time().ms()
    }

    /// Returns the time of a clock that nobody can set, and that also runs while the machine sleeps.
    pub fn steady(&self) -> Steady {
        self.shared.clocks.steady()
    }

    /// Makes sure that this hub learns which subject prefixes the members of a room use.
    pub fn track_prefixes(&mut self, room: &Room) {
        self.outbound.prefixes.track(room, self.shared);
    }

    /// Returns whether members publish under a prefix that looks like `name`, or `None` while the history is
    /// being searched.
    pub fn is_prefix_used(&mut self, room: &Room, name: &str) -> Option<bool> {
        self.outbound.prefixes.is_used(room, name, self.shared)
    }

    /// Returns why no message can cross for a room now. If the link waits for a first commit, that commit is
    /// started.
    pub fn obstacle(&mut self, room: &Room) -> Option<&'static str> {
        let Shared { membership, log, clocks, .. } = &*self.shared;
        let can_write = membership.topic_of(room).is_some()
            && membership.knows_private_room(room)
            && !membership.privacy().is_keeper_of(room)
            && membership.exclusion(room, clocks).is_none();
        if !can_write {
            return Some("the node cannot write in the room");
        }
        // A leaf can still send the messages that it has in memory.
        if log.has_failed() && membership.leaf(room).is_none() {
            return Some("the history cannot be written");
        }
        // The log gets a new ID at each start. Until that ID is on the disk, a crash would leave the far end
        // with a position in a log that this node does not know.
        let is_unstored = log.stored_length(room).is_none();
        if is_unstored && !log.has_failed() {
            self.shared.log.schedule_ledger_commit(room, self.shared.clocks.now());
        }
        if let Err(why) = self.shared.check_queue(room) {
            return Some(why);
        }
        is_unstored.then_some("the node waits for its history's disk")
    }

    /// Returns the ledger of a joined room, which also stores the positions towards all far ends.
    pub fn ledger(&self, room: &Room) -> Option<&Ledger> {
        Some(&self.shared.log.logged(room)?.order.ledger)
    }

    /// Returns this node's positions towards a far end. Changes to them are stored with
    /// the next commit, but do not cause a commit.
    pub fn link_progress(&mut self, far: &FarEnd) -> Option<&mut LinkProgress> {
        self.shared.log.ledger_mut(&far.room)?.leaf_links.get_mut(far.peer)
    }

    /// Begins to keep positions towards a far end, unless they exist already. A leaf is owed the commands
    /// from now on.
    pub fn open(&mut self, far: &FarEnd) -> Option<&mut LinkProgress> {
        let room = &far.room;
        let is_first_link = self.ledger(room)?.leaf_links.links.is_empty();
        if is_first_link {
            // A retained value that has outlasted the messages around it is placed at the end of the log
            // without lengthening the log. Lengthen the log now, so that a far end can pass such values.
            let retained_end =
                self.shared.log.history().retained(room).map(|entry| entry.offsets().end).max();
            let counts = &mut self.shared.log.ledger_mut(room)?.counts;
            counts.length = counts.length.max(retained_end.unwrap_or(0));
            // Drop the room's index, so that it is built again below.
            self.outbound.on_left(room);
        }
        let LinkProgress { scope: stored_scope, first_unacknowledged_command, .. } =
            *self.shared.log.ledger_mut(room)?.leaf_links.entry(far.peer);
        let index = self.outbound.index(room, self.ledger(room)?.counts.length, self.shared)?;
        // The link is new, or the leaf has been renamed. Commands that wait for the former name are
        // dropped.
        if stored_scope != far.own_scope() {
            let is_new_link = stored_scope == 0;
            let has_waiting_commands = first_unacknowledged_command
                .is_some_and(|offset| index.next_command(stored_scope, offset).is_some());
            let progress = self.link_progress(far)?;
            progress.scope = far.own_scope();
            if !is_new_link && !far.is_hub() {
                progress.is_renamed = true;
                if has_waiting_commands {
                    progress.drop_commands();
                }
            }
            self.schedule_commit(room);
        }
        self.import_commands(far);
        self.link_progress(far)
    }

    /// Like [`Self::open`], for a leaf that is enrolled but may not connect for a long time.
    pub fn open_in_advance(&mut self, far: &FarEnd) -> Option<&mut LinkProgress> {
        let leaf_links = &self.ledger(&far.room)?.leaf_links;
        let is_new = leaf_links.get(far.peer).is_none();
        let restore_run = leaf_links.restore_run;
        let progress = self.open(far)?;
        if is_new {
            progress.is_expected = true;
            // The new leaf has lost nothing by an earlier restore of this hub, and is owed no gap for it.
            progress.cut_run = restore_run;
        }
        Some(progress)
    }

    /// Commits the ledger of a room at once. The receiver gets the result.
    pub fn commit_ledger(&mut self, room: &Room) -> Receiver<Result<RoomAnswer, RoomError>> {
        self.shared.log.commit_ledger_now(room, self.shared.clocks.now())
    }

    /// Forgets the positions towards a removed leaf.
    pub fn close(&mut self, room: &Room, peer: Author) {
        if let Some(ledger) = self.shared.log.ledger_mut(room) {
            ledger.leaf_links.links.retain(|progress| progress.peer != peer);
        }
    }

    /// Returns the offset at which to continue for a far end that has stored the messages up to a mark.
    pub fn resume_offset(&self, far: &FarEnd, mark: Mark) -> Option<u64> {
        let ledger = self.ledger(&far.room)?;
        let LinkProgress { first_offset_for_hub, acknowledged_offset, .. } =
            *ledger.leaf_links.get(far.peer)?;
        let offset = match ledger.counts_of(mark.log) {
            // The mark is in a log that this node knows. A crash may have shortened that log since.
            Some(counts) => counts.length.min(mark.offset),
            // The leaf needs the retained values, and gets the other messages only from its first
            // unacknowledged command on.
            None if !far.is_hub() => 0,
            None if is_of_other_history(mark, ledger) => acknowledged_offset,
            // A restored hub lacks messages that it has acknowledged.
            None => acknowledged_offset.min(mark.offset),
        };
        Some(offset.max(first_offset_for_hub))
    }

    /// Checks whether a far end has to be sent a gap. Messages for it may have been lost if its mark is from
    /// another history or hub, if this leaf has crashed, or if this node was restored from a backup.
    ///
    /// A crash or a restore is identified by a run. If a gap is owed, returns the latest such run, or 0 if
    /// there is none. The caller sets [`LinkProgress::cut_run`] to that once the far end has stored the gap,
    /// so that each loss is reported once.
    pub fn owed_gap(&mut self, far: &FarEnd, mark: Mark) -> Option<u64> {
        let ledger = self.ledger(&far.room)?;
        let is_of_other_history = is_of_other_history(mark, ledger);
        // A hub stores commands before it sends them, so only its restore counts.
        let gap_run = if far.is_hub() { ledger.leaf_links.cut_run } else { ledger.leaf_links.restore_run };
        let progress = self.link_progress(far)?;
        // A new leaf, whose mark names no log, has missed nothing, unless commands were kept for it in
        // advance.
        if mark.log == 0 && !far.is_hub() && !progress.is_expected {
            progress.cut_run = gap_run;
        }
        let has_unreported_loss = gap_run != 0 && gap_run != progress.cut_run;
        (is_of_other_history || has_unreported_loss).then_some(gap_run)
    }

    /// Returns the offset up to which messages may be sent. `is_leaf` is set if this node is the leaf.
    ///
    /// A message that a crash removes from the log can come back at another offset, and would then cross
    /// twice. Only a leaf's own messages never come back, so a leaf that does not sync need not wait for the
    /// disk.
    pub fn sendable_end(&self, room: &Room, is_leaf: bool) -> u64 {
        let log = &self.shared.log;
        if is_leaf && (!log.stores_before_acknowledging() || log.has_failed()) {
            self.ledger(room).map_or(0, |ledger| ledger.counts.length)
        } else {
            log.stored_length(room).unwrap_or(0)
        }
    }

    /// Reads one step of the log from `offset` on, and adds the messages that are for the far end to
    /// `messages`.
    pub fn read(&mut self, far: &FarEnd, offset: u64, messages: &mut VecDeque<BridgedMessage>) -> Read {
        let end = self.sendable_end(&far.room, far.is_hub());
        match self.outbound.index_shed_values(&far.room, self.shared) {
            Some(wait) => wait,
            None if offset < end => self.outbound.read(far, offset..end, messages, self.shared),
            None => Read::End,
        }
    }

    /// Returns the offset after the next `count` commands for a leaf, or after all commands that may be sent
    /// now.
    pub fn skip_commands(&self, far: &FarEnd, mut offset: u64, count: usize) -> u64 {
        let is_leaf = false;
        let end = self.sendable_end(&far.room, is_leaf);
        for _ in 0..count {
            match self.outbound.next_wanted(far, offset, self.shared) {
                Some(command) if command < end => offset = command + 1,
                _ => break,
            }
        }
        offset
    }

    /// Adds to `messages` the first retained messages within `offsets` that a far end may lack although it has passed
    /// them. A renamed leaf lacks those for its new name, and a restored node those that it has sent to this one.
    pub fn read_owed_settings(
        &mut self,
        far: &FarEnd,
        offsets: Range<u64>,
        messages: &mut VecDeque<BridgedMessage>,
    ) -> Read {
        if !far.is_hub() {
            let Some(progress) = self.link_progress(far) else { return Read::End };
            let mut scopes = Vec::from_iter(progress.is_renamed.then(|| far.own_scope()));
            scopes.extend(progress.lacks_own_values.then(|| scope_hash(&far.name)));
            let owed = FarEnd { scopes, gets_own_values: true, ..far.clone() };
            return self.outbound.read_retained(&owed, offsets, messages, self.shared);
        }
        let this_leaf = FarEnd::leaf(far.room.clone(), 0, &far.name);
        let read = self.outbound.read_retained(&this_leaf, offsets, messages, self.shared);
        let hub = self.link_progress(far).map(|progress| progress.hub);
        messages.retain(|message| message.voucher.as_ref().map(|voucher| voucher.hub) == hub);
        read
    }

    /// Returns the retained large payloads that a leaf lacks, and that have at most `max_bytes` bytes.
    /// `missed` has the offsets just after those values.
    pub fn missed_values(&self, far: &FarEnd, missed: &[u64], max_bytes: u64) -> Vec<BridgedMessage> {
        let messages = missed.iter().filter_map(|end| self.outbound.retained_message(far, *end, self.shared));
        messages
            .filter(|message| {
                Large::decode(&message.large).is_some_and(|large| large.size as u64 <= max_bytes)
            })
            .collect()
    }

    /// Asks for the page of the stored log that [`Self::read`] needs. Returns `false` if another page is on
    /// its way.
    pub fn request_page(&mut self, room: &Room, offset: u64) -> bool {
        self.outbound.request_page(room, offset, self.shared)
    }

    /// Whether a page is on its way. Its arrival wakes the node.
    pub fn awaits_page(&self) -> bool {
        self.outbound.awaits_page()
    }

    /// Records that the far end has stored its messages up to an offset.
    pub fn record_stored_up_to(&mut self, far: &FarEnd, offset: u64) -> Option<()> {
        let first_wanted = self.outbound.next_wanted(far, offset, self.shared);
        let ledger = self.shared.log.ledger_mut(&far.room)?;
        let length = ledger.counts.length;
        let progress = ledger.leaf_links.get_mut(far.peer)?;
        progress.acknowledged_offset = offset;
        if first_wanted.is_none() {
            progress.commands = 0;
        }
        if far.is_hub() {
            // A leaf's messages count as queued until its hub has them.
            ledger.queued = ledger.queued.min(length.saturating_sub(offset));
            ledger.undelivered.on_hub_stored(offset, ledger.queued == 0);
            ledger.has_unsaved_deliveries = true;
            self.shared.log.reset_queue_if_empty(&far.room);
        } else if progress.first_unacknowledged_command != first_wanted {
            progress.first_unacknowledged_command = first_wanted;
            self.schedule_commit(&far.room);
        }
        Some(())
    }

    /// Returns the subject hashes of the retained values under a leaf's name, each with its size in bytes.
    pub fn retained_value_sizes(&mut self, far: &FarEnd) -> Vec<(u64, usize)> {
        let length = self.ledger(&far.room).map_or(0, |ledger| ledger.counts.length);
        self.outbound
            .index(&far.room, length, self.shared)
            .map(|index| index.values(scope_hash(&far.name)).collect())
            .unwrap_or_default()
    }

    /// Whether this hub has space for a leaf's retained value, given by its subject's hash and its cost, beside
    /// the `pending` ones. A value beyond the leaf's quota may use only the first half of the space.
    pub fn may_retain(
        &self,
        room: &Room,
        (subject, cost): (u64, Cost),
        pending: Cost,
        is_within_quota: bool,
    ) -> bool {
        let log = &self.shared.log;
        let value = NewValue { author: author_of(&self.shared.membership.local()), subject, cost };
        (is_within_quota || log.history().is_half_empty(pending + cost))
            && log.history().admits(room, value, log.retained_space(room), pending)
    }

    /// Records that this hub had no space for a leaf's retained value, so that later readers get a gap.
    pub fn on_value_dropped(&mut self, room: &Room) {
        self.shared.log.on_value_dropped(room);
    }

    /// Whether [`Self::stage`] can be called now.
    pub fn can_stage(&self) -> bool {
        !self.sending.is_blocked(self.shared) && !self.shared.log.has_failed()
    }

    /// Stores received messages together with their senders' marks, and then publishes them.
    /// [`Self::take_outcome`] returns the result.
    pub fn stage(&mut self, room: &Room, messages: &[Arrival], marks: Vec<Progress>) {
        self.sending.stage(room, messages, marks, self.shared);
    }

    /// Moves a sender's mark past messages that were all dropped. The next commit stores it.
    pub fn pass(&mut self, room: &Room, mark: Progress) {
        swap_marks(room, &mut [mark], self.shared);
    }

    /// Takes the result of the latest `Self::stage`, once there is one.
    pub fn take_outcome(&mut self) -> Option<Outcome> {
        self.sending.take_outcome()
    }

    /// Schedules a commit of a room's ledger, with a delay so that the changes of many leaves share it.
    fn schedule_commit(&mut self, room: &Room) {
        self.shared.log.schedule_ledger_commit(room, self.shared.clocks.now() + limits::BRIDGE_COMMIT_DELAY);
    }
}

/// Whether a mark belongs to another history than the ledger does.
fn is_of_other_history(mark: Mark, ledger: &Ledger) -> bool {
    // The upper 32 bits of a log's ID identify the history.
    mark.log != 0 && mark.log >> 32 != ledger.id >> 32
}
