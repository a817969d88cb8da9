//! A snapshot of who owns a private room. `KnownRoom::update` compares the snapshots before and after it
//! applies a notice, so that the user can be notified of the changes.
//!
//! A recovery code can name its own successor. If it names two, one of them is a thief's, and the code is
//! *disputed* until this node knows which. The `Lineage` records all this.

use libp2p::PeerId;

use crate::{lineage::Lineage, notice::State};

/// The owners of a room at one moment.
pub(crate) struct Ownership {
    owners: Vec<PeerId>,
    /// The public owners' key that the latest recovery before the notice has introduced, or `None` if there
    /// was no recovery.
    recovery: Option<Vec<u8>>,
    /// Whether this node knows the link of the room's recovery code, or the room has no code. Otherwise the
    /// node may learn of old recoveries later, and must not report them as new.
    knows_code: bool,
    /// Whether a replaced code has named a second successor, which this node knows to be a thief's.
    has_refused_rival: bool,
    is_code_disputed: bool,
}

/// A change in who controls a room, to be reported to the user.
#[derive(Debug, PartialEq, Eq)]
pub enum OwnershipChange {
    /// Owners were added or removed.
    Owners {
        added: Vec<PeerId>,
        removed: Vec<PeerId>,
        /// Whether the recovery code has made the change. Both lists can be empty then.
        is_recovery: bool,
    },
    /// Somebody has used a replaced code. This node ignores that, but other members may stop writing.
    RivalRefused,
    /// The user's invitation or recovery has ended a dispute over the code.
    DisputeEnded,
}

impl Ownership {
    /// Takes a snapshot. `signer` is the owners' key that has signed `state`.
    pub(crate) fn new(state: &State, lineage: &Lineage, signer: &[u8]) -> Self {
        let owners = state.current_members().filter(|member| member.is_owner);
        Ownership {
            owners: owners.filter_map(|owner| owner.peer_id()).collect(),
            recovery: lineage.last_recovery(signer).map(|link| link.to.clone()),
            knows_code: lineage.code().is_some() || state.code_key.is_empty(),
            has_refused_rival: lineage.has_rival() && !lineage.is_code_disputed(),
            is_code_disputed: lineage.is_code_disputed(),
        }
    }

    /// Returns what has changed from the snapshot `before` to this one.
    pub(crate) fn changes_since(&self, before: &Ownership) -> Vec<OwnershipChange> {
        let added = self.owners_not_in(before);
        let removed = before.owners_not_in(self);
        let is_recovery = before.knows_code && self.recovery.is_some() && self.recovery != before.recovery;
        let mut changes = Vec::new();
        if is_recovery || !added.is_empty() || !removed.is_empty() {
            changes.push(OwnershipChange::Owners { added, removed, is_recovery });
        }
        if self.has_refused_rival && !before.has_refused_rival {
            changes.push(if before.is_code_disputed {
                OwnershipChange::DisputeEnded
            } else {
                OwnershipChange::RivalRefused
            });
        }
        changes
    }

    fn owners_not_in(&self, other: &Ownership) -> Vec<PeerId> {
        self.owners.iter().filter(|owner| !other.owners.contains(owner)).copied().collect()
    }
}
