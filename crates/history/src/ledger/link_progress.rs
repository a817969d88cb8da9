//! The progress of the links between a hub and its leaves. Each end copies messages from the other's log.
//!
//! Each end remembers how far it has stored the other's log, and how far the other has acknowledged its own,
//! so that a new link continues where the previous one has stopped. If messages may have been lost in
//! between, as after a crash, the new link begins with a gap.
//!
//! `crates/engine/src/leaves` updates this state. It is a part of the room's ledger, so that one commit stores it
//! together with the messages.

use warren_base::hash::sha256;
use warren_model::{
    Mask,
    cursor::{Author, Mark},
    dating::Steady,
    leaf,
    provenance::{Epoch, Source},
};

use super::{Ledger, late_commands::LateCommands, prefixes::UsedPrefixes, sources::Sources};

/// The link state of one room, at a hub or at a leaf. Other members use only `sources`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeafLinkStates {
    /// The state for each leaf, or for the hub, sorted by peer.
    #[prost(message, repeated, tag = "1")]
    pub links: Vec<LinkProgress>,
    /// Envelopes whose messages are not in the log yet. After a crash, the next start publishes them.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub staged: Vec<Vec<u8>>,
    /// At a hub: the subject prefixes that members use. `None`: the hub has not begun to track them.
    #[prost(message, optional, tag = "3")]
    pub prefixes: Option<UsedPrefixes>,
    /// This node's latest run whose last messages may be lost, or 0. The other end of a link has to get a
    /// gap, however long it is away. The file `runs` cannot ensure that, since it forgets a run after a few
    /// more starts.
    #[prost(uint64, tag = "4")]
    pub cut_run: u64,
    /// The run that stands for this node's latest restore from a backup, or 0. It is kept here for the same
    /// reason.
    #[prost(uint64, tag = "5")]
    pub restore_run: u64,
    /// At a hub: the offsets of the commands that arrived after later messages of their authors, if there
    /// were any.
    #[prost(message, optional, tag = "6")]
    pub late: Option<LateCommands>,
    /// The messages that have crossed a link, and reached this node.
    #[prost(message, required, tag = "7")]
    pub sources: Sources,
    /// When this node began to run after its latest restore.
    #[prost(message, optional, tag = "8")]
    pub restored: Option<Moment>,
    /// At a hub: the run and number of the latest command of its own that it passes on.
    #[prost(message, required, tag = "9")]
    pub own_command: Source,
}

/// A moment by both clocks of this node, and by its log.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Moment {
    #[prost(sint64, tag = "1")]
    pub steady: Steady,
    /// Milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    /// The length of the log.
    #[prost(uint64, tag = "3")]
    pub length: u64,
    /// The [ID](Ledger::id) of the node's start.
    #[prost(fixed64, tag = "4")]
    pub start: u64,
}

/// The progress of the link to one leaf, or to the hub.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LinkProgress {
    #[prost(fixed64, tag = "1")]
    pub peer: Author,
    /// This node's mark, its position in the other end's log: the ID of that log, and the offset up to which
    /// this node has stored its messages.
    #[prost(fixed64, tag = "2")]
    log: u64,
    #[prost(uint64, tag = "3")]
    offset: u64,
    /// The offset in this node's log up to which the other end has acknowledged its messages.
    #[prost(uint64, tag = "4")]
    pub acknowledged_offset: u64,
    /// At a hub: the offset from which on the log has commands that the leaf has not acknowledged.
    #[prost(uint64, optional, tag = "5")]
    pub first_unacknowledged_command: Option<u64>,
    /// At a hub: the hash of `to/NAME`, the prefix of the subjects that are meant for this leaf.
    #[prost(fixed32, tag = "6")]
    pub scope: u32,
    /// The time of the latest contact, in seconds since 1970.
    #[prost(uint32, tag = "7")]
    pub last_contact_secs: u32,
    /// The number of messages that the other end had yet to send at that time.
    #[prost(uint64, tag = "8")]
    pub backlog: u64,
    /// The offsets just after the latest large values (payloads that are fetched separately) for which the
    /// leaf got a gap.
    #[prost(uint64, repeated, tag = "9")]
    pub missed: Vec<u64>,
    /// At a leaf: the current hub.
    #[prost(fixed64, tag = "10")]
    pub hub: Author,
    /// At a leaf: the offset of the first message that is for the current hub.
    #[prost(uint64, tag = "11")]
    pub first_offset_for_hub: u64,
    /// The latest run that a crash or a restore has cut short, and for which the other end has got a gap.
    #[prost(uint64, tag = "12")]
    pub cut_run: u64,
    /// The two starts of this node to which the other end's mark can refer. This node's log gets a new ID at
    /// each start, and each field is the lower half of such an ID. `greeted_start` is from the mark in the
    /// other end's latest greeting. `linked_start` is the start that received this greeting. The ledger
    /// remembers where both ended.
    #[prost(fixed32, tag = "13")]
    greeted_start: u32,
    #[prost(fixed32, tag = "14")]
    linked_start: u32,
    /// At a hub: the number of commands that the leaf has not acknowledged, without retained ones and those
    /// with QoS 0.
    #[prost(uint32, tag = "15")]
    pub commands: u32,
    /// At a hub: whether commands were kept for the leaf even before it first connected, so that `cut_run`
    /// applies from then on.
    #[prost(bool, tag = "16")]
    pub is_expected: bool,
    /// At a hub: whether the leaf has a new name, and lacks the retained values for that name.
    #[prost(bool, tag = "17")]
    pub is_renamed: bool,
    /// At a hub: whether the leaf is owed a gap, for commands to its former name or for commands that it may
    /// have had before a restart.
    #[prost(bool, tag = "18")]
    pub has_dropped_commands: bool,
    /// At a hub: the offset up to which commands may have reached a leaf without a disk.
    #[prost(uint64, tag = "19")]
    pub maybe_delivered_offset: u64,
    /// The gap with which the latest link began, until the other end is known to have stored it.
    #[prost(message, optional, tag = "20")]
    unconfirmed_gap: Option<ReportedGap>,
    /// The number of gaps from the other end that this node has stored.
    #[prost(uint32, tag = "21")]
    pub stored_gaps: u32,
    /// The form in which a private room stores `scope`.
    #[prost(fixed64, optional, tag = "22")]
    masked_scope: Option<u64>,
    /// At a leaf, until it is imported into [`LeafLinkStates::sources`].
    #[prost(message, optional, tag = "23")]
    pub commands_of_0_7: Option<LatestCommands>,
    /// At a leaf: the latest epoch of its hub in which the hub is known to have all settings of the leaf.
    #[prost(fixed32, tag = "24")]
    pub hub_epoch: Epoch,
    /// At a hub: whether the leaf's history may have begun after this hub's backup, because the leaf has no disk
    /// or the backup lacks the leaf. Its record of sources then says nothing of the commands in between.
    #[prost(bool, tag = "25")]
    pub has_partial_record: bool,
    /// At a hub: the run that stands for the latest restore that the leaf has reported, or 0.
    #[prost(uint64, tag = "26")]
    pub leaf_restore_run: u64,
    /// At a hub: whether that restore may have cost the leaf retained messages that it has published itself.
    #[prost(bool, tag = "27")]
    pub lacks_own_values: bool,
    /// At a hub: whether the log has a command for the leaf that was written after this hub's latest restore.
    #[prost(bool, tag = "28")]
    pub has_new_command: bool,
    /// At a leaf: the latest reading that it has sent.
    #[prost(message, optional, tag = "29")]
    sent: Option<SentReading>,
    /// At a leaf: the latest reading that it had sent when it learnt of its hub's present epoch.
    #[prost(message, optional, tag = "30")]
    sent_before_epoch: Option<SentReading>,
}

/// The place of a reading in a leaf's log.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct SentReading {
    /// The offset just after the reading.
    #[prost(uint64, tag = "1")]
    end: u64,
    /// The run of the reading's [`Source`].
    #[prost(fixed64, tag = "2")]
    run: u64,
}

/// The latest command of each run, as a leaf of 0.7 has stored it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LatestCommands {
    #[prost(message, repeated, tag = "1")]
    pub latest: Vec<Source>,
}

/// A gap that was sent, but is not confirmed yet. A gap takes no offset, so a mark cannot show whether the
/// other end has stored it. The other end's count of gaps does.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct ReportedGap {
    /// The other end's [`LinkProgress::stored_gaps`] before this gap.
    #[prost(uint32, tag = "1")]
    gaps_before: u32,
    /// The value that [`LinkProgress::cut_run`] gets once the gap is confirmed.
    #[prost(uint64, tag = "2")]
    cut_run: u64,
}

impl Ledger {
    /// Returns this node's epoch in the room. It changes with each new history, restore and loss of commits.
    pub fn epoch(&self) -> Epoch {
        let parts = [self.id >> 32, self.leaf_links.cut_run, self.leaf_links.restore_run];
        let hash = sha256(parts.map(u64::to_be_bytes).as_flattened());
        hash.first_chunk().map_or(0, |bytes| Epoch::from_be_bytes(*bytes)).max(1)
    }

    /// Records the latest run that was cut short, and the run of the latest restore. A 0 keeps the earlier
    /// value. Returns whether a value has changed.
    pub fn note_cuts(&mut self, cut_run: u64, restore_run: u64, restored: Option<Moment>) -> bool {
        let links = &mut self.leaf_links;
        if ![0, links.restore_run].contains(&restore_run) {
            links.restored = restored;
            for link in &mut links.links {
                link.has_new_command = false;
            }
            if let Some(readings) = &mut self.undelivered.readings {
                readings.forget_confirmations();
                self.has_unsaved_deliveries = true;
            }
        }
        let mut has_changed = false;
        for (known, run) in [(&mut links.cut_run, cut_run), (&mut links.restore_run, restore_run)] {
            if run != 0 && run != *known {
                *known = run;
                has_changed = true;
            }
        }
        has_changed
    }
}

impl LeafLinkStates {
    pub fn get(&self, peer: Author) -> Option<&LinkProgress> {
        self.links.get(self.find(peer).ok()?)
    }

    pub fn get_mut(&mut self, peer: Author) -> Option<&mut LinkProgress> {
        self.find(peer).ok().map(|at| &mut self.links[at])
    }

    /// Returns the state for a peer, and creates it if necessary.
    pub fn entry(&mut self, peer: Author) -> &mut LinkProgress {
        let at = self.find(peer).unwrap_or_else(|at| {
            self.links.insert(at, LinkProgress { peer, ..LinkProgress::default() });
            at
        });
        &mut self.links[at]
    }

    /// Returns the states of the leaves with a scope, or else of all leaves.
    pub fn addressed(&mut self, scope: Option<u32>) -> impl Iterator<Item = &mut LinkProgress> {
        self.links.iter_mut().filter(move |link| scope.is_none_or(|scope| scope == link.scope))
    }

    /// Records a command at an offset, for the leaves with this scope or else for all leaves. `is_counted` is
    /// false for the commands that [`LinkProgress::commands`] leaves out.
    pub fn on_command(&mut self, offset: u64, scope: Option<u32>, is_counted: bool) {
        for link in self.addressed(scope) {
            link.first_unacknowledged_command.get_or_insert(offset);
            link.commands = link.commands.saturating_add(is_counted.into());
        }
    }

    /// Whether the mark of some linked peer can name the start of this node that has the ID `log`.
    pub(crate) fn needs_start(&self, log: u64) -> bool {
        self.links.iter().any(|link| [link.greeted_start, link.linked_start].contains(&(log as u32)))
    }

    pub fn has_leaves(&self) -> bool {
        self.links.iter().any(|link| link.peer != LinkProgress::HUB)
    }

    /// Whether this node is a hub, and a message with this subject goes down to one of its leaves.
    pub fn has_leaf_for(&self, subject: &str) -> bool {
        let scope = (leaf::scope(subject) != leaf::ALL).then(|| scope_hash(subject));
        leaf::is_downward(subject)
            && self.links.iter().any(|link| scope.is_none_or(|scope| scope == link.scope))
    }

    /// Converts the hashes of prefixes to their stored form.
    pub(super) fn apply_mask(&mut self, mask: Mask) {
        for link in self.links.iter_mut().filter(|link| link.scope != 0) {
            link.masked_scope = Some(mask.apply(link.scope.into()));
            link.scope = 0;
        }
        if let Some(prefixes) = &mut self.prefixes {
            prefixes.apply_mask(mask);
        }
    }

    /// Reverses [`Self::apply_mask`].
    pub(super) fn remove_mask(&mut self, mask: Mask) {
        for link in &mut self.links {
            if let Some(scope) = link.masked_scope.take().and_then(|scope| mask.remove_from_short(scope)) {
                link.scope = scope;
            }
        }
        if let Some(prefixes) = &mut self.prefixes {
            prefixes.remove_mask(mask);
        }
    }

    fn find(&self, peer: Author) -> Result<usize, usize> {
        self.links.binary_search_by_key(&peer, |link| link.peer)
    }
}

impl LinkProgress {
    /// The key under which a leaf stores the state for its hub, whichever peer that is.
    pub const HUB: Author = 1;

    /// Returns the position in the other end's log up to which this node has stored the messages.
    pub fn received(&self) -> Mark {
        Mark { log: self.log, offset: self.offset }
    }

    pub fn set_received(&mut self, mark: Mark) {
        self.log = mark.log;
        self.offset = mark.offset;
    }

    /// Records a new link, with the mark and the count of stored gaps from the other end's greeting. That
    /// end's mark keeps naming the same start until it stores a message of `current_start`, this node's
    /// current start.
    pub fn on_linked(&mut self, mark: Mark, stored_gaps: u32, current_start: u64) {
        if self.unconfirmed_gap.is_some_and(|gap| gap.gaps_before < stored_gaps) {
            self.on_gap_stored();
        }
        // A leaf that has forgotten its mark may already have executed these commands.
        let has_forgotten_mark = mark.log == 0;
        if has_forgotten_mark
            && self.first_unacknowledged_command.is_some_and(|offset| offset < self.maybe_delivered_offset)
        {
            self.first_unacknowledged_command = Some(self.maybe_delivered_offset);
            self.drop_commands();
        }
        self.greeted_start = mark.log as u32;
        self.linked_start = current_start as u32;
    }

    /// Records that a leaf's hub has a new epoch, and so may have forgotten the readings that were sent so far.
    pub fn on_new_epoch(&mut self) {
        self.sent_before_epoch = self.sent;
    }

    /// Records that a leaf sends the reading that ends at an offset, and sets the reading's [`Source::last_run`].
    pub fn on_sending(&mut self, end: u64, source: &mut Source) {
        if self.sent.is_none_or(|sent| sent.end < end) {
            self.sent = Some(SentReading { end, run: source.run });
        }
        source.last_run = self.sent_before_epoch.filter(|sent| end <= sent.end).map_or(0, |sent| sent.run);
    }

    /// Records that a leaf is owed a gap for commands. A gap that was sent before does not cover them.
    pub fn drop_commands(&mut self) {
        self.has_dropped_commands = true;
        self.unconfirmed_gap = None;
    }

    /// Records the current hub of a leaf. A new hub gets only the messages that the former one has not
    /// acknowledged.
    pub fn set_hub(&mut self, hub: Author) {
        if self.hub != hub {
            self.hub = hub;
            self.first_offset_for_hub = self.acknowledged_offset;
            self.unconfirmed_gap = None;
        }
    }

    /// Returns whether a new link has to begin with a gap, and remembers that gap until it is confirmed.
    /// `cut_run`: the run for which a gap is owed. `gaps_before`: the other end's count of stored gaps.
    pub fn report_gap(&mut self, cut_run: Option<u64>, gaps_before: u32) -> bool {
        let is_owed = cut_run.is_some() || self.has_dropped_commands;
        let cut_run = cut_run.unwrap_or(self.cut_run);
        self.unconfirmed_gap = is_owed.then_some(ReportedGap { gaps_before, cut_run });
        is_owed
    }

    /// Records that the other end has stored the first message of the latest link, which confirms a gap if
    /// one was sent.
    pub fn on_gap_stored(&mut self) {
        if let Some(gap) = self.unconfirmed_gap.take() {
            self.cut_run = gap.cut_run;
            self.has_dropped_commands = false;
        }
    }
}

/// Returns the hash of a subject's [scope](leaf::scope). A collision costs only a needless read.
pub fn scope_hash(subject: &str) -> u32 {
    sha256(leaf::scope(subject)).first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
}
