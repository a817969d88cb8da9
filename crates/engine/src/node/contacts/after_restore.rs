//! Keeps a restore from undoing a `warren remove` that the members of a private room still know of.
//!
//! A backup lacks the later removals, but those that took a device out of a room are in that room's roster. So a
//! restored node shuts out each device whose removal from a roster its backup did not know.
//!
//! The removed device itself may connect first, and show the roster of the backup. So a member is *doubted*, and has no
//! permissions, until each of its rooms has had an *informant*: another member that is online with this node's key.
//! A removal changes the key, so an informant knows of none that this node has not learnt.
//!
//! The doubts have to end even without an informant. A removed device whose fellow members are away presents the same
//! key, to the same state, as the owner's last device does, so every rule that admits one admits the other. The wait
//! goes on, because this node's clock cannot tell which removals have preceded the restore.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::flat::FlatSet;
use warren_model::{Room, features};

use super::{Contacts, Context};
use crate::logs;

/// How long a restored node doubts members, from the first connection of a doubted one on. That is enough to
/// find the informants that are online, also in the mainline DHT. Then the doubts end, since a doubted device may be
/// the owner's only way in.
const INFORMANT_PATIENCE: Duration = Duration::from_mins(5);

/// Interval at which the node looks for informants during that time.
const INFORMANT_TICK: Duration = Duration::from_millis(100);

/// Interval at which the node looks for informants afterwards, which may be for ever.
const LATE_INFORMANT_TICK: Duration = Duration::from_secs(10);

/// A restored node's wait for informants.
#[derive(Default)]
pub(super) struct Wait {
    /// The members that have been online in a room since the start.
    informants: FlatSet<(Room, PeerId)>,
    deadline: Option<Instant>,
    pub(super) next_review: Option<Instant>,
}

impl Wait {
    /// Returns the members of a room that lack an informant. The only other member has to be its own.
    fn uninformed(&self, room: &Room, members: &[PeerId]) -> Vec<PeerId> {
        let mut informants = members.iter().filter(|peer| self.informants.contains(&(room.clone(), **peer)));
        match (informants.next(), informants.next()) {
            (None, _) => members.to_vec(),
            (Some(only), None) if members.len() > 1 => vec![*only],
            _ => Vec::new(),
        }
    }
}

impl Contacts {
    /// Starts the time of the wait when a doubted member connects, and runs the reviews that are due from then on.
    pub(super) fn poll_restore(&mut self, cx: &mut Context<'_>, now: Instant) {
        if !features::PRIVATE.is_built {
            return;
        }
        let is_connected = |peer| cx.connections.table.has(peer);
        if self.wait.deadline.is_none() && self.removed().doubted.iter().any(is_connected) {
            logs::access(format_args!(
                "this node was restored, so a member has no permissions until another member shows that it was not \
                 removed, for at most {} minutes; 'warren allow' lets one in at once",
                INFORMANT_PATIENCE.as_secs() / 60
            ));
            self.wait.deadline = Some(now + INFORMANT_PATIENCE);
            self.wait.next_review = Some(now);
        }
        if self.wait.next_review.take_if(|due| *due <= now).is_some() {
            self.review_restore(cx, now);
        }
    }

    /// Shuts out the devices whose removal a restore has undone, and updates the doubts. Call it whenever a roster may
    /// have changed, and before the first one does.
    pub(in crate::node) fn review_restore(&mut self, cx: &mut Context<'_>, now: Instant) {
        if !features::PRIVATE.is_built || !self.removed().is_restored() {
            return;
        }
        let removals = cx.rooms.roster_removals();
        if self.shut_out.list.note_backup(&removals) {
            self.shut_out.save();
        }
        for (peer, time) in removals {
            if self.removed().has_forgotten(&peer, time) && self.shut_out(peer, time, cx) {
                cx.cut_off(peer);
                logs::warn!(
                    "{peer} was removed from a room after this node's backup, so it gets nothing from this node; \
                     'warren allow {peer} PERMISSION' or a pairing lets it in again"
                );
            }
        }
        if self.removed().is_waiting() {
            self.review_doubts(cx, now);
        }
    }

    fn review_doubts(&mut self, cx: &mut Context<'_>, now: Instant) {
        let rooms = cx.rooms.listed_members();
        let mut doubted = Vec::new();
        for (room, members) in &rooms {
            for peer in members {
                if cx.rooms.is_online_with_current_key(room, peer) {
                    self.wait.informants.insert((room.clone(), *peer));
                }
            }
            doubted.append(&mut self.wait.uninformed(room, members));
        }
        // A start without a private room learns nothing, so the wait goes on at the next one.
        let has_all_informants = doubted.is_empty() && !rooms.is_empty();
        if self.wait.deadline.take_if(|deadline| *deadline <= now).is_some() {
            self.shut_out.list.begin_trusting();
            self.shut_out.save();
        }
        if has_all_informants {
            self.shut_out.list.end_wait(cx.rooms.latest_time());
            self.shut_out.save();
            self.wait = Wait::default();
        } else if self.removed().is_trusting() {
            self.wait.next_review = Some(now + LATE_INFORMANT_TICK);
            doubted.clear();
        } else if self.wait.deadline.is_some() {
            self.wait.next_review = Some(now + INFORMANT_TICK);
        }
        doubted.retain(|peer| !self.removed().was_let_in(peer));
        let doubted = FlatSet::from_iter(doubted);
        if doubted != self.removed().doubted {
            self.shut_out.list.doubted = doubted;
            self.apply_removed(cx);
        }
    }
}
