//! Keeps each private room's record of [`Readings`] up to date, and decides who counts as a *permanent member*:
//! any other device in the roster, except keepers, member pages and ephemeral members.

use libp2p::PeerId;
use warren_base::{
    faults::{Kind, faults},
    limits::HISTORY_AGE,
};
use warren_history::{Ended, Expiry, Readings, limits::GOSSIP_SPREAD_TIME};
use warren_model::{
    Role, Room,
    batch::Batch,
    cursor::author_of,
    dating::{Steady, millis},
    features,
};
use warren_private::Device;

use super::RoomLog;
use crate::service::{clocks::Clocks, membership::Membership};

/// The word that a member page announces in place of a version.
const PAGE_VERSION: &str = "page";

impl RoomLog {
    /// Records a batch that enters the history, if it is a reading of this node. The node may have just written it,
    /// or have got it back after a restore or another loss.
    pub(crate) fn keep_for_members(
        &mut self,
        room: &Room,
        batch: &Batch,
        membership: &Membership,
        clocks: &Clocks,
    ) {
        let is_own_reading = batch.author == self.local
            && batch.message.as_ref().is_some_and(|message| !message.content.is_conversation());
        if !is_own_reading || membership.private().get(room).is_none() || membership.leaf(room).is_some() {
            return;
        }
        let written_at = batch.written.at;
        if self.readings(room).is_none() {
            self.begin_readings(room, Some(written_at), clocks);
            self.update_recipients(room, membership, clocks);
        }
        let Some(ledger) = self.ledger_mut(room) else { return };
        match &mut ledger.undelivered.readings {
            Some(readings) if batch.is_own() => readings.add(written_at),
            Some(readings) => readings.add_returned(written_at, clocks.steady()),
            None => {}
        }
    }

    /// Makes the permanent members in the room's present roster the recipients of this node's readings.
    pub(crate) fn update_recipients(
        &mut self,
        room: &Room,
        membership: &Membership,
        clocks: &Clocks,
    ) -> Option<()> {
        let members = permanent_members(room, membership)?;
        if self.readings(room).is_none() {
            self.begin_readings(room, None, clocks);
        }
        let authors = Vec::from_iter(members.iter().map(|member| author_of(&member.peer)));
        let ledger = self.ledger_mut(room)?;
        ledger.has_unsaved_deliveries |= ledger.undelivered.readings.as_mut()?.set_members(&authors);
        Some(())
    }

    /// Creates the record, if there is a new reading or the history has some. 0.7 has stored no record.
    fn begin_readings(&mut self, room: &Room, written_at: Option<Steady>, clocks: &Clocks) -> Option<()> {
        let local = self.local;
        let expiry = self.expiry(clocks);
        let ledger = self.ledger_mut(room)?;
        let own_runs = ledger.runs().filter(|run| run.author == local && run.bytes[1] > 0);
        let times =
            Vec::from_iter(own_runs.flat_map(|run| [run.began, run.last_written_at]).chain(written_at));
        let mut readings = Readings::new(*times.iter().min()?..=*times.iter().max()?);
        readings.review(expiry, ledger.undelivered.kept_since());
        ledger.undelivered.readings = Some(readings);
        Some(())
    }

    /// Records which readings an exchange has shown the peer to have. Returns whether the peer was sent readings
    /// that it had missed, which only a further exchange can confirm.
    pub(crate) fn confirm_readings(
        &mut self,
        ended: &Ended,
        membership: &Membership,
        clocks: &Clocks,
    ) -> bool {
        let Some(evidence) = ended.evidence_of_readings() else { return false };
        if !membership.is_lasting_member(&ended.room, &ended.peer) || self.is_disk_away() {
            return false;
        }
        let expiry = self.expiry(clocks);
        let Some(ledger) = self.ledger_mut(&ended.room) else { return false };
        let Some(readings) = &mut ledger.undelivered.readings else { return false };
        let Some(before) = readings.on_exchange(author_of(&ended.peer), evidence, expiry) else {
            return false;
        };
        // Any other change can wait for the next commit, since it changes nothing about what expires soon.
        let has_lost_readings = evidence.first_sent.is_some_and(|first| first < before);
        ledger.has_unsaved_deliveries |= has_lost_readings || expiry.is_overdue(before);
        let sent = evidence.first_sent.zip(evidence.offered_until);
        sent.is_some_and(|(first, until)| first < until - millis(GOSSIP_SPREAD_TIME))
    }

    /// Returns the time from which on a peer may lack this node's readings, unless it is ephemeral. An
    /// unknown peer may be a new member.
    pub(crate) fn lacked_from(&self, room: &Room, peer: &PeerId, membership: &Membership) -> Option<Steady> {
        let access = membership.private().get(room)?;
        if access.is_listed_or_ephemeral(peer) && !access.lists(peer) {
            return None;
        }
        self.readings(room)?.lacked_from(author_of(peer))
    }

    /// Whether a member may lack readings that are kept for it, and that only this node will soon have.
    pub fn is_overdue(&self, room: &Room, peer: &PeerId, membership: &Membership, clocks: &Clocks) -> bool {
        let expiry = self.expiry(clocks);
        let is_recipient =
            self.readings(room).is_some_and(|readings| readings.has_recipient(author_of(peer)));
        let lacked_from = self.lacked_from(room, peer, membership);
        is_recipient && !expiry.is_age_set && lacked_from.is_some_and(|from| expiry.is_overdue(from))
    }

    /// Returns the members that may lack readings which were written up to a time. A member that is online has
    /// most likely got them by gossip, so it counts only once it is overdue.
    pub fn awaited_members(
        &self,
        room: &Room,
        written_until: Steady,
        membership: &Membership,
        clocks: &Clocks,
    ) -> Vec<Device> {
        let Some(readings) = self.readings(room) else { return Vec::new() };
        let mut members = permanent_members(room, membership).unwrap_or_default();
        members.retain(|Device { peer, .. }| {
            let is_online = membership.members(room).is_some_and(|online| online.member(peer).is_some());
            readings.lacked_from(author_of(peer)).is_some_and(|from| from <= written_until)
                && (!is_online || self.is_overdue(room, peer, membership, clocks))
        });
        members
    }

    /// Reports as a fault that a full memory has evicted readings for which a member is awaited. A full disk
    /// reports every eviction itself.
    pub(crate) fn report_dropped_readings(&mut self, membership: &Membership, clocks: &Clocks) {
        while let Some((room, written_at)) = self.history.take_dropped_reading() {
            if !self.has_disk() && !self.awaited_members(&room, written_at, membership, clocks).is_empty() {
                let message = format!(
                    "messages of '{room}' were dropped before all members had them; raise --keep-bytes"
                );
                faults!(self.faults, Kind::OverBudget)
                    .report_intermittent(&format_args!("readings of {room}"), message);
            }
        }
    }

    pub(super) fn expiry(&self, clocks: &Clocks) -> Expiry {
        let age = self.keep().age;
        // The database remembers the `--keep` of an earlier start.
        let is_age_set = self.is_age_given || age != HISTORY_AGE;
        Expiry { now: clocks.steady(), age_limit_ms: millis(age), is_age_set }
    }

    fn readings(&self, room: &Room) -> Option<&Readings> {
        if features::PRIVATE.is_built { self.undelivered(room)?.readings.as_ref() } else { None }
    }
}

impl Membership {
    /// Whether a room is private and has permanent members. A node that lacks the roster has been invited by one.
    pub(crate) fn has_permanent_members(&self, room: &Room) -> bool {
        self.knows_private_room(room)
            && permanent_members(room, self).is_none_or(|members| !members.is_empty())
    }
}

/// Returns `None` unless this node knows the room's roster. A leaf leaves the members to its hub.
fn permanent_members(room: &Room, membership: &Membership) -> Option<Vec<Device>> {
    if membership.leaf(room).is_some() {
        return Some(Vec::new());
    }
    let mut devices = membership.private().roster(room)?.devices;
    devices.retain(|device| {
        let is_page = device.version.as_deref() == Some(PAGE_VERSION);
        !(device.is_local
            || device.is_removed
            || device.is_ephemeral
            || device.role == Role::Keeper
            || is_page)
    });
    Some(devices)
}
