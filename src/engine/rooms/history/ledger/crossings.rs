//! How far lines have crossed between a hub and its leaves. The ledger has this, so that a commit stores it with the lines.

use super::prefixes::UsedPrefixes;
use crate::base::{
    hash::sha256,
    model::{
        cursor::{Author, Mark},
        leaf,
    },
};

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Crossings {
    /// One for each leaf, or one for the hub. They are sorted by their peers.
    #[prost(message, repeated, tag = "1")]
    pub(crate) all: Vec<Crossing>,
    /// Sealed envelopes with received lines that are not in the log yet. A start after a crash publishes them.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(crate) staged: Vec<Vec<u8>>,
    /// At a hub: the subject prefixes that members use. `None`: the hub has not begun to track them.
    #[prost(message, optional, tag = "3")]
    pub(crate) prefixes: Option<UsedPrefixes>,
    /// This node's latest run whose last lines may be lost, or 0. The file `runs` forgets a run after a few more starts, but
    /// a far end has to get its gap however long it is away.
    #[prost(uint64, tag = "4")]
    pub(crate) cut_run: u64,
    /// The run that stands for this node's latest restore, or 0. It is kept here for the same reason.
    #[prost(uint64, tag = "5")]
    pub(crate) restore_run: u64,
}

/// This node's positions towards one other end.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Crossing {
    #[prost(fixed64, tag = "1")]
    pub(crate) peer: Author,
    /// The point in the other end's log up to which this node has stored the lines.
    #[prost(fixed64, tag = "2")]
    log: u64,
    #[prost(uint64, tag = "3")]
    offset: u64,
    /// The offset in this node's log up to which the other end has acknowledged its lines.
    #[prost(uint64, tag = "4")]
    pub(crate) passed: u64,
    /// At a hub: the offset from which on the log has commands that the leaf has not acknowledged.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) due: Option<u64>,
    /// At a hub: the hash of the scope `to/NAME`.
    #[prost(fixed32, tag = "6")]
    pub(crate) scope: u32,
    /// The latest contact, in seconds since 1970.
    #[prost(uint32, tag = "7")]
    pub(crate) seen: u32,
    /// The lines that waited at the other end then.
    #[prost(uint64, tag = "8")]
    pub(crate) backlog: u64,
    /// The offsets just after the latest large values that the leaf got a gap for.
    #[prost(uint64, repeated, tag = "9")]
    pub(crate) missed: Vec<u64>,
    /// At a leaf: the present hub, and the offset of the first line that is for this hub.
    #[prost(fixed64, tag = "10")]
    pub(crate) hub: Author,
    #[prost(uint64, tag = "11")]
    pub(crate) first: u64,
    /// The latest run that a crash or a restore has cut short, and for which the other end has a gap.
    #[prost(uint64, tag = "12")]
    pub(crate) cut_run: u64,
    /// The two starts of this node that the other end's mark can name: the one in its latest greeting, and the one that
    /// received this greeting. The ledger remembers where they ended. Each is the lower half of a ledger's ID.
    #[prost(fixed32, tag = "13")]
    greeted_start: u32,
    #[prost(fixed32, tag = "14")]
    linked_start: u32,
    /// At a hub: the number of commands that the leaf has not acknowledged, without retained ones and those with QoS 0.
    #[prost(uint32, tag = "15")]
    pub(crate) commands: u32,
    /// At a hub: the leaf has been owed its commands since before its first call, so `cut_run` holds from then on.
    #[prost(bool, tag = "16")]
    pub(crate) is_expected: bool,
    /// At a hub: the leaf has a new name, and lacks the retained values for that name.
    #[prost(bool, tag = "17")]
    pub(crate) is_renamed: bool,
    /// At a hub: commands for the leaf's former name may have waited when it was renamed, so it is owed a gap.
    #[prost(bool, tag = "18")]
    pub(crate) has_dropped_commands: bool,
}

impl Crossings {
    pub(crate) fn get(&self, peer: Author) -> Option<&Crossing> {
        self.all.get(self.find(peer).ok()?)
    }

    pub(crate) fn get_mut(&mut self, peer: Author) -> Option<&mut Crossing> {
        self.find(peer).ok().map(|at| &mut self.all[at])
    }

    /// The crossing of a peer, which may be new.
    pub(crate) fn entry(&mut self, peer: Author) -> &mut Crossing {
        let at = self.find(peer).unwrap_or_else(|at| {
            self.all.insert(at, Crossing { peer, ..Crossing::default() });
            at
        });
        &mut self.all[at]
    }

    /// Notes a command at an offset, for the leaves of a scope or else for all. `is_counted`: see [`Crossing::commands`].
    pub(crate) fn on_command(&mut self, offset: u64, scope: Option<u32>, is_counted: bool) {
        for crossing in
            self.all.iter_mut().filter(|crossing| scope.is_none_or(|scope| scope == crossing.scope))
        {
            crossing.due.get_or_insert(offset);
            crossing.commands = crossing.commands.saturating_add(is_counted.into());
        }
    }

    /// Notes the latest cut run and the run of the latest restore. A 0 leaves the earlier value. Returns whether one is new.
    pub(crate) fn note_cuts(&mut self, cut_run: u64, restore_run: u64) -> bool {
        let mut has_changed = false;
        for (known, run) in [(&mut self.cut_run, cut_run), (&mut self.restore_run, restore_run)] {
            if run != 0 && run != *known {
                *known = run;
                has_changed = true;
            }
        }
        has_changed
    }

    /// Returns whether the mark of some far end can name the start of this node that has the ID `log`.
    pub(crate) fn needs_start(&self, log: u64) -> bool {
        self.all
            .iter()
            .any(|crossing| [crossing.greeted_start, crossing.linked_start].contains(&(log as u32)))
    }

    pub(crate) fn has_leaves(&self) -> bool {
        self.all.iter().any(|one| one.peer != Crossing::HUB)
    }

    /// Whether this node is a hub, and a subject goes down to some leaf.
    pub(crate) fn has_leaf_for(&self, subject: &str) -> bool {
        let scope = (leaf::scope(subject) != leaf::ALL).then(|| scope_hash(subject));
        leaf::is_downward(subject) && self.all.iter().any(|one| scope.is_none_or(|scope| scope == one.scope))
    }

    fn find(&self, peer: Author) -> Result<usize, usize> {
        self.all.binary_search_by_key(&peer, |crossing| crossing.peer)
    }
}

impl Crossing {
    /// Stands for the hub at a leaf, whichever peer that is.
    pub(crate) const HUB: Author = 1;

    pub(crate) fn received(&self) -> Mark {
        Mark { log: self.log, offset: self.offset }
    }

    pub(crate) fn set_received(&mut self, mark: Mark) {
        (self.log, self.offset) = (mark.log, mark.offset);
    }

    /// Notes a new link. The other end's mark names the start `greeted`, until it stores a line of the start `present`.
    pub(crate) fn on_linked(&mut self, greeted: u64, present: u64) {
        self.greeted_start = greeted as u32;
        self.linked_start = present as u32;
    }
}

/// The hash of a [scope](leaf::scope). A collision costs only a read in vain.
pub(crate) fn scope_hash(subject: &str) -> u32 {
    sha256(leaf::scope(subject)).first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
}
