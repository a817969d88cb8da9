//! The roster of a private room: listing and naming its devices, removing them, and regaining the room by its recovery code.

use libp2p::PeerId;

use super::{Context, Rooms};
use crate::{
    base::{
        logs,
        model::{Role, Room, recovery_code::RecoveryCode, roster_name::RosterName},
    },
    engine::{
        api::{
            Answer, Event, Refusal,
            roster::{Device, OwnersChanged, Roster, if_private},
        },
        rooms::private::{FrameError, OwnershipChange},
    },
};

impl Rooms {
    /// For a room that has shut this node out, it is the last one that the node could read.
    pub(crate) fn roster(&self, room: &Room) -> Result<Roster, Refusal> {
        let mut roster = self.privacy.keys.roster(room).ok_or_else(|| self.why_no_roster(room))?;
        self.add_presence(&mut roster);
        roster.trouble =
            self.exclusion(room).map(|why| why.why(room)).or(self.privacy.keys.why_refused(room));
        Ok(roster)
    }

    /// The roster that [`Self::recover`] would make. `devices`: those to remove, and those to keep.
    pub(crate) fn roster_after_recovery(
        &mut self,
        room: &Room,
        code: &RecoveryCode,
        devices: [&[PeerId]; 2],
    ) -> Result<Roster, Refusal> {
        let mut roster = self.privacy.keys.roster_after_recovery(room, code, devices, self.clock.tick())?;
        self.add_presence(&mut roster);
        Ok(roster)
    }

    pub(crate) fn is_code_bound(&self, room: &Room, code: &RecoveryCode) -> bool {
        self.privacy.keys.is_code_bound(room, code)
    }

    /// Tells the user of each change of owners.
    pub(super) fn tell_of_owners(&mut self) {
        while let Some((room, change)) = self.privacy.keys.next_ownership_change() {
            let Some(roster) = self.privacy.keys.roster(&room) else { continue };
            self.outlet.faces().emit(match change {
                OwnershipChange::Owners { added, removed, is_recovery } => {
                    let changed = OwnersChanged::new(&roster, added, removed, is_recovery);
                    logs::info!("{}", changed.message);
                    Event::OwnersChanged(if_private(changed))
                }
                OwnershipChange::DisputeEnded => Event::Problem(format!("the dispute over '{room}' has ended at this node; check its members")),
                OwnershipChange::RivalRefused => Event::Problem(format!(
                    "somebody has used a replaced recovery code of '{room}'; this node ignores that, but members \
                     that report a dispute need a new invitation"
                )),
            });
        }
    }

    fn add_presence(&self, roster: &mut Roster) {
        let members = self.members(&roster.room);
        for device in &mut roster.devices {
            device.is_online |= members.is_some_and(|members| members.member(&device.peer).is_some());
            if device.is_local {
                device.nick = Some(self.nick().clone());
            }
        }
    }

    fn why_no_roster(&self, room: &Room) -> Refusal {
        match self.is_private(room) {
            true if self.privacy.is_kept(room) => Refusal::NotAdmitted(FrameError::Keeper.to_string()),
            true => self.privacy.why_closed(room),
            false => Refusal::NotPrivate(room.clone()),
        }
    }

    pub(crate) fn roster_name(&self, room: &Room, peer: &PeerId) -> Option<&RosterName> {
        self.privacy.keys.get(room)?.name_of(peer)
    }

    pub(crate) fn rename(&mut self, room: &Room, peer: &PeerId, name: &RosterName) -> Result<(), Refusal> {
        let roster = self.roster(room)?;
        let nick = &present(&roster, peer)?.nick;
        self.check_name(room, name, Some(peer))?;
        self.privacy.keys.edit(room, self.clock.tick(), &mut |amendment| {
            amendment.name(peer, name, nick.clone());
            Ok(())
        })
    }

    /// Refuses the name of a device if any but `holder` has it.
    pub(super) fn check_name(
        &self,
        room: &Room,
        name: &RosterName,
        holder: Option<&PeerId>,
    ) -> Result<(), Refusal> {
        let has_it = |peer: &PeerId| {
            self.roster_name(room, peer).is_some_and(|other| other.looks_like(name.whole().as_str()))
        };
        match self.listed(room).iter().flatten().any(|peer| Some(peer) != holder && has_it(peer)) {
            true => Err(Refusal::Private(format!(
                "'{name}' is in '{room}' already; remove that device first, or choose another name"
            ))),
            false => Ok(()),
        }
    }

    /// Removes a member of a private room.
    pub(crate) fn expel(&mut self, room: &Room, peer: &PeerId) -> Result<Answer, Refusal> {
        self.remove_devices(room, &[*peer], false)
    }

    /// The answer is about the first one. `is_forced`: also if older nodes stay behind with a removed owner.
    pub(crate) fn remove_devices(
        &mut self,
        room: &Room,
        peers: &[PeerId],
        is_forced: bool,
    ) -> Result<Answer, Refusal> {
        let access = self.privacy.keys.get(room).ok_or_else(|| self.why_no_roster(room))?;
        let (&peer, mut companions) = (peers.first().unwrap_or(&self.local), Vec::new());
        for removed in peers {
            let others = access.companions(removed).filter(|_| *removed != self.local);
            for other in others.ok_or(Refusal::NotAMember(*removed))? {
                if !peers.contains(&other) && !companions.contains(&other) {
                    companions.push(other);
                }
            }
        }
        self.privacy.keys.owned(room)?;
        if let Some(owner) = peers.iter().find(|peer| access.is_other_owner(peer)) {
            if !self.privacy.keys.may_succeed(room) {
                return Err(Refusal::IsOwner(*owner));
            }
            check_versions(&self.roster(room)?, peers, is_forced)?;
        }
        self.privacy.keys.edit(room, self.clock.tick(), &mut |amendment| {
            peers.iter().for_each(|peer| amendment.remove(peer));
            Ok(())
        })?;
        Ok(Answer::Removed { peer, companions })
    }

    pub(crate) fn make_recovery_code(&mut self, room: &Room) -> Result<RecoveryCode, Refusal> {
        self.roster(room)?;
        self.privacy.keys.make_code(room, self.clock.tick())
    }

    /// Joins the room of a recovery code.
    pub(crate) fn open_by_code(
        &mut self,
        name: &Room,
        code: &RecoveryCode,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        self.check_private(name).map_err(|refusal| match refusal {
            Refusal::NameTaken(_) => {
                Refusal::Private(format!("this node is in a public room '{name}'; leave that first"))
            }
            refusal => refusal,
        })?;
        let was_keyless = self.is_keyless(name);
        self.privacy.keys.open_by_code(name, code)?;
        // The nickname may become a part of the name of this device.
        self.privacy.keys.on_heard(name, &self.local, &self.nick().clone());
        self.join_private(name, was_keyless, cx)
    }

    /// Makes this node an owner, and overrules all others. Returns the next code, if it `renews_code`.
    pub(crate) fn recover(
        &mut self,
        room: &Room,
        code: &RecoveryCode,
        remove: &[PeerId],
        keep: &[PeerId],
        renews_code: bool,
        is_forced: bool,
    ) -> Result<Option<RecoveryCode>, Refusal> {
        let roster = self.roster(room)?;
        let is_known = |peer: &PeerId| {
            roster.devices.iter().any(|device| device.peer == *peer && device.role != Role::Keeper)
        };
        if let Some(wrong) = remove
            .iter()
            .chain(keep)
            .find(|peer| !is_known(peer))
            .or(remove.iter().find(|peer| **peer == self.local))
        {
            return Err(Refusal::NotAMember(*wrong));
        }
        check_versions(&roster, remove, is_forced)?;
        self.privacy.keys.recover(room, code, [remove, keep], renews_code, self.clock.tick())
    }
}

fn present<'a>(roster: &'a Roster, peer: &PeerId) -> Result<&'a Device, Refusal> {
    let is_it = |device: &&Device| device.peer == *peer && !device.is_removed && device.role != Role::Keeper;
    roster.devices.iter().find(is_it).ok_or(Refusal::NotAMember(*peer))
}

/// Names the devices that cannot follow a new owners' key.
fn check_versions(roster: &Roster, removed: &[PeerId], is_forced: bool) -> Result<(), Refusal> {
    let mut old = Vec::new();
    for device in roster
        .devices
        .iter()
        .filter(|device| device.is_old && !device.is_removed && !removed.contains(&device.peer))
    {
        let name = device.name.as_ref().map(RosterName::whole).or(device.nick.as_ref());
        old.push(name.map_or_else(|| device.peer.to_string(), ToString::to_string));
    }
    if is_forced || old.is_empty() {
        return Ok(());
    }
    Err(Refusal::Private(format!(
        "these devices run warren 0.3 or earlier, and would stay in a room with the removed owner until they are upgraded: {}; \
         upgrade them first, or give --force",
        old.join(", ")
    )))
}
