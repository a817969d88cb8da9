//! A hub's invitations and leaves, and their file. A fleet is named by its room's meeting point, so another room of the same
//! name has other leaves.
//!
//! ```text
//! warren leaves 1
//! invitation FLEET ID GROUP open|once|closed HASH EXPIRES
//! leaf       FLEET ID GROUP NAME PEER VERSION                 ID: that of its invitation
//! removed    FLEET ID GROUP NAME PEER VERSION
//! ```

use std::{collections::VecDeque, fmt::Write, path::Path};

use libp2p::PeerId;

use super::{limits, wire::Greeting};
use crate::base::{
    base64,
    faults::FaultList,
    flat::FlatMap,
    hash::sha256,
    memory,
    model::{Nick, Room, invitation::terms::InvitationId, label, leaf, limits::PEER_ID_CHARS},
    store::StateFile,
    text_input,
};

const HEADER: &str = "warren leaves 1";

#[derive(Default)]
pub(crate) struct Registry {
    pub(super) file: StateFile,
    /// The oldest first.
    pub(super) invitations: Vec<LeafInvitation>,
    /// Also the removed ones.
    pub(super) leaves: FlatMap<PeerId, Box<Enrolment>>,
    /// Boards that need the operator's approval. They are not stored, since they ask again.
    pub(super) waiting: VecDeque<(PeerId, Enrolment)>,
    is_unsaved: bool,
}

pub(super) struct LeafInvitation {
    pub(super) fleet: Room,
    pub(super) id: InvitationId,
    pub(super) group: Nick,
    pub(super) is_open: bool,
    pub(super) is_once: bool,
    /// The hash of its secret.
    pub(super) hash: String,
    /// In seconds since 1970.
    pub(super) expires: u32,
}

#[derive(Clone)]
pub(super) struct Enrolment {
    pub(super) fleet: Room,
    pub(super) invitation: InvitationId,
    pub(super) group: Nick,
    pub(super) name: Nick,
    pub(super) version: String,
    pub(super) is_removed: bool,
}

impl Registry {
    pub(super) fn open(path: Option<&Path>, faults: &FaultList) -> Self {
        let (file, bytes) = StateFile::open(path, limits::REGISTRY_BYTES, faults);
        let mut registry = Registry { file, ..Registry::default() };
        registry.load(bytes);
        registry
    }

    pub(super) fn load(&mut self, bytes: Option<Vec<u8>>) {
        if bytes.is_some_and(|bytes| !self.read(&bytes)) {
            self.file.set_damaged();
            // A lost line may have been a removal.
            self.close_invitations(&|_| true);
        }
    }

    /// Adds the lines of a file. Returns whether all of it was understood.
    pub(crate) fn read(&mut self, bytes: &[u8]) -> bool {
        text_input::read_lines(bytes, HEADER, &mut |line| self.read_line(line))
    }

    fn read_line(&mut self, line: &str) -> Option<()> {
        let [kind, fleet, id, group, first, second, third] = Vec::from_iter(line.split_whitespace())[..]
        else {
            return None;
        };
        let (fleet, id, group) = (fleet.parse().ok()?, InvitationId::parse(id)?, group.parse().ok()?);
        match (kind, first) {
            ("invitation", "open" | "once" | "closed") => self.invitations.push(LeafInvitation {
                fleet,
                id,
                group,
                is_open: first != "closed",
                is_once: first == "once",
                hash: second.into(),
                expires: third.parse().ok()?,
            }),
            ("leaf" | "removed", name) if second.len() <= PEER_ID_CHARS && leaf::check_name(name).is_ok() => {
                let (name, version, is_removed) = (name.parse().ok()?, version(third), kind == "removed");
                self.leaves.insert(
                    second.parse().ok()?,
                    Box::new(Enrolment { fleet, invitation: id, group, name, version, is_removed }),
                );
            }
            _ => return None,
        }
        Some(())
    }

    pub(super) fn text(&self) -> String {
        let mut text = format!("{HEADER}\n");
        // Writing to a string cannot fail.
        for LeafInvitation { fleet, id, group, is_open, is_once, hash, expires } in &self.invitations {
            let state = match (is_open, is_once) {
                (false, _) => "closed",
                (_, true) => "once",
                _ => "open",
            };
            let _ = writeln!(text, "invitation {fleet} {id} {group} {state} {hash} {expires}");
        }
        for (peer, enrolment) in self.leaves.iter() {
            let Enrolment { fleet, invitation, group, name, version, is_removed } = &**enrolment;
            let kind = if *is_removed { "removed" } else { "leaf" };
            let _ = writeln!(text, "{kind} {fleet} {invitation} {group} {name} {peer} {version}");
        }
        text
    }

    pub(super) fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    /// Begins to write the file if it has changed, and returns it.
    pub(super) fn save(&mut self) -> &StateFile {
        if std::mem::take(&mut self.is_unsaved) {
            self.file.write(self.text().into_bytes());
        }
        &self.file
    }

    /// The enrolment of a leaf that is not removed.
    pub(super) fn present(&self, peer: &PeerId) -> Option<&Enrolment> {
        self.leaves.get(peer).map(|one| &**one).filter(|one| !one.is_removed)
    }

    /// `None`: too many invitations are open.
    pub(super) fn add_invitation(&mut self, new: LeafInvitation, seconds: u32) -> Option<()> {
        if self.invitations.len() >= limits::INVITATIONS {
            self.invitations.remove(self.invitations.iter().position(|old| !old.admits(seconds))?);
        }
        // A recalled invitation is closed. It must not replace a lost file, whose absence protects the backup.
        self.is_unsaved |= new.is_open;
        self.invitations.push(new);
        Some(())
    }

    /// Returns the IDs of those that were open.
    pub(super) fn close_invitations(
        &mut self,
        is_meant: &dyn Fn(&LeafInvitation) -> bool,
    ) -> Vec<InvitationId> {
        let mut closed = Vec::new();
        for invitation in self.invitations.iter_mut().filter(|one| one.is_open && is_meant(one)) {
            (invitation.is_open, self.is_unsaved) = (false, true);
            closed.push(invitation.id);
        }
        closed
    }

    /// The fleet into which a peer's greeting leads, or why it leads nowhere.
    pub(super) fn fleet_of(&self, peer: &PeerId, greeting: &Greeting) -> Result<&Room, String> {
        match (self.leaves.get(peer), self.invitation(greeting)) {
            (Some(known), _) if known.is_removed => {
                Err("this leaf was removed; to enrol again, it needs an empty state directory".into())
            }
            (_, Some(invitation)) => Ok(&invitation.fleet),
            (Some(known), None) => Ok(&known.fleet),
            (None, None) => Err("the hub does not know this invitation; join with a new one".into()),
        }
    }

    /// Returns the name of a leaf, and enrols it first if it is new. `is_member`: whether a member has a name.
    pub(super) fn admit(
        &mut self,
        peer: PeerId,
        greeting: &Greeting,
        seconds: u32,
        is_member: &dyn Fn(&str) -> bool,
    ) -> Result<Nick, String> {
        let (fleet, version) = (self.fleet_of(&peer, greeting)?.clone(), version(&greeting.version));
        if let Some(known) = self.leaves.get_mut(&peer).filter(|known| known.fleet == fleet) {
            self.is_unsaved |= std::mem::replace(&mut known.version, version) != known.version;
            return Ok(known.name.clone());
        }
        let name: Nick = greeting.name.parse().map_err(|_| "that is no nickname")?;
        leaf::check_name(name.as_str())?;
        if is_member(name.as_str()) {
            return Err(format!("a member is called '{name}'; give this node another --nick"));
        }
        let invitation = self.invitation(greeting).ok_or("there is no such invitation")?;
        let (id, group) = (invitation.id, invitation.group.clone());
        let new = Enrolment { fleet, invitation: id, group, name: name.clone(), version, is_removed: false };
        let obstacle = match self.namesakes(&new).is_empty() {
            _ if !invitation.admits(seconds) => "its invitation has expired or is closed",
            false => "another leaf has or had its name, which --nick sets",
            true => {
                self.enrol(peer, new)?;
                self.close_invitations(&|one| one.id == id && one.is_once);
                return Ok(name);
            }
        };
        self.waiting.retain(|(other, _)| *other != peer);
        self.waiting.truncate(limits::WAITING - 1);
        self.waiting.push_front((peer, new));
        Err(format!("{obstacle}; it waits for 'warren approve {name}' at the hub"))
    }

    /// The present and removed leaves that have the name of a new one.
    pub(super) fn namesakes(&self, new: &Enrolment) -> Vec<PeerId> {
        let same = self.leaves.iter().filter(|(_, old)| {
            old.fleet == new.fleet && old.name.as_str().eq_ignore_ascii_case(new.name.as_str())
        });
        same.map(|(peer, _)| *peer).collect()
    }

    pub(super) fn enrol(&mut self, peer: PeerId, new: Enrolment) -> Result<(), String> {
        let most = limits::LEAVES.min(memory::budget() / limits::LEAF_BYTES);
        if self.leaves.values().filter(|one| !one.is_removed).count() >= most
            || self.leaves.len() >= limits::RECORDS
        {
            return Err(format!("the hub is full with up to {most} leaves; remove some, or use another hub"));
        }
        self.waiting.retain(|(other, _)| *other != peer);
        self.leaves.insert(peer, Box::new(new));
        self.is_unsaved = true;
        Ok(())
    }

    /// Removes a leaf, or a board that waits.
    pub(super) fn remove(&mut self, peer: &PeerId) -> Option<&Enrolment> {
        if let Some(at) = self.waiting.iter().position(|(other, _)| other == peer)
            && self.leaves.len() < limits::RECORDS
        {
            let (_, board) = self.waiting.remove(at)?;
            self.leaves.insert(*peer, Box::new(board));
        }
        let removed = self.leaves.get_mut(peer)?;
        (removed.is_removed, self.is_unsaved) = (true, true);
        Some(removed)
    }

    pub(super) fn invitation(&self, greeting: &Greeting) -> Option<&LeafInvitation> {
        let hash = hash_of(&greeting.seed);
        self.invitations.iter().find(|one| one.hash == hash)
    }
}

impl LeafInvitation {
    pub(super) fn admits(&self, seconds: u32) -> bool {
        self.is_open && seconds < self.expires
    }
}

pub(super) fn hash_of(seed: &[u8]) -> String {
    base64::encode_url(&sha256(seed))
}

fn version(told: &str) -> String {
    label::version(told).unwrap_or_else(|| "unknown".into())
}
