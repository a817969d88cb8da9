//! A hub's invitations and leaves, the rules for admitting a new leaf, and the state file `leaves`.
//!
//! A device calls the hub with a greeting that presents the seed of an invitation, and the hub enrols it as a
//! leaf.
//!
//! Here, a fleet is the set of leaves of one room. It is identified by the room's meeting point. So another
//! room of the same name has other leaves. The file has this format:
//!
//! ```text
//! warren leaves 1
//! invitation FLEET ID GROUP open|once|closed HASH EXPIRES
//! leaf       FLEET ID GROUP NAME PEER VERSION                 ID: that of its invitation
//! removed    FLEET ID GROUP NAME PEER VERSION
//! former     FLEET ID GROUP NAME PEER VERSION                 a leaf before it was renamed
//! ```
//!
//! The line of a leaf that the user has renamed or approved ends with the time of that decision.

use std::{collections::VecDeque, fmt::Write, path::Path};

use libp2p::PeerId;
use warren_base::{
    base64,
    faults::FaultList,
    flat::FlatMap,
    hash::sha256,
    memory,
    store::{StateFile, Written},
    text_input,
};
use warren_model::{
    Nick, Room,
    cursor::{Author, author_of},
    invitation::terms::InvitationId,
    label, leaf,
    limits::PEER_ID_CHARS,
};
use warren_tunnels::ports;

use super::{limits, wire::Greeting};
use crate::api::roster::LeafState;

/// Bytes of the memory budget that a leaf needs, most of them for its connection.
const LEAF_BYTES: usize = 96 * 1024;

/// Maximum number of enrolled and removed leaves together. A removal never expires, so a hub that reaches
/// this number enrols no more leaves.
const MAX_LEAF_RECORDS: usize = 4 * limits::LEAVES;

/// Maximum number of former names of renamed leaves that a hub withholds from new devices. When the list is
/// full, the oldest name becomes free.
const FORMER_NAMES: usize = limits::LEAVES;

/// Maximum size of the file `leaves`. No line has more than 256 bytes.
const REGISTRY_BYTES: u64 = 256 * (MAX_LEAF_RECORDS + FORMER_NAMES + limits::INVITATIONS + 1) as u64;

/// Maximum number of devices that wait for approval. The one whose latest call is oldest is evicted, and
/// returns with its next call.
const MAX_APPLICANTS: usize = 64;

/// Maximum number of replaced leaves in the proof of a name, which has to fit into a greeting. A restored hub makes
/// any further one wait for approval.
const MAX_REPLACED: usize = 32;

const HEADER: &str = "warren leaves 1";

#[derive(Default)]
pub struct Registry {
    pub(super) file: StateFile,
    /// The invitations, the oldest first.
    pub(super) invitations: Vec<LeafInvitation>,
    /// The leaves, including removed ones.
    pub(super) leaves: FlatMap<PeerId, Box<Enrolment>>,
    /// The enrolments that leaves had before they were renamed or moved, the oldest first. Only the hub's
    /// user can give those names out again.
    former: VecDeque<(PeerId, Enrolment)>,
    /// Devices that wait for approval by the hub's user. They are not stored, since they call again.
    pub(super) waiting: VecDeque<Applicant>,
    /// Leaves that have just lost their name other than by a command, each with the fleet that it has left, if any.
    pub(super) moved: Vec<(PeerId, Option<Room>)>,
    /// Whether there are changes that have not been written to the file.
    is_unsaved: bool,
    /// Counts the reads and writes of the file.
    revision: u64,
    /// The number of enrolments since the start.
    enrolment_count: u64,
    /// The leaves whose enrolments may not be on disk yet, each with the value of `enrolment_count` that its
    /// enrolment produced.
    unstored_enrolments: FlatMap<PeerId, u64>,
}

/// Why a hub does not accept a device as a leaf. The text is sent to the device.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum AdmissionError {
    #[error("the hub is not in the room")]
    NotInRoom,
    #[error("the hub runs without its history on disk")]
    NoHistory,
    #[error("at the hub, {0}")]
    RoomUnavailable(&'static str),
    #[error("this leaf was removed; to enrol again, it needs an empty state directory")]
    Removed,
    #[error("the hub does not know this invitation; join with a new one")]
    UnknownInvitation,
    #[error("there is no such invitation")]
    NoInvitation,
    #[error("that is no nickname")]
    InvalidNickname,
    #[error("{0}")]
    InvalidName(String),
    #[error("a member is called '{0}', or looks like it; give this node another --nick")]
    NameOfMember(Nick),
    /// The hub's user has to approve the device. `target` is the name or the short peer ID for that command.
    #[error("{reason}; it waits for 'warren approve {target}' at the hub, and --nick sets its name")]
    NeedsApproval { reason: String, target: String },
    /// The hub has reached its limit, which is this number of leaves.
    #[error("the hub is full with up to {0} leaves; remove some, or use another hub")]
    Full(usize),
}

/// A device that waits for approval.
pub(super) struct Applicant {
    pub(super) peer: PeerId,
    pub(super) enrolment: Enrolment,
    /// Why the device needs approval. The text is shown both at the hub and at the device.
    pub(super) reason: String,
}

/// How the members of a room use a name that a new leaf asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NameUse {
    Unused,
    /// A member or a person has the name.
    Member,
    /// Members publish on subjects that begin with the name, where a leaf of that name could write too.
    Prefix,
    /// The hub is still searching its history.
    Unknown,
}

/// An invitation with which devices enrol as leaves.
pub(super) struct LeafInvitation {
    pub(super) fleet: Room,
    pub(super) id: InvitationId,
    /// The group that the enrolled leaves get.
    pub(super) group: Nick,
    pub(super) is_open: bool,
    /// Whether the invitation closes after one enrolment.
    pub(super) is_once: bool,
    /// The hash of the invitation's seed.
    pub(super) hash: String,
    /// The time of expiry, in seconds since 1970.
    pub(super) expires: u32,
}

/// A hub's record of one device.
#[derive(Clone)]
pub(super) struct Enrolment {
    pub(super) fleet: Room,
    pub(super) invitation: InvitationId,
    pub(super) group: Nick,
    pub(super) name: Nick,
    /// The [`leaf::name_key`] of `name`, which is equal for names that look alike.
    pub(super) key: u64,
    /// The version of warren that the device has last reported.
    pub(super) version: String,
    pub(super) is_removed: bool,
    /// When the user has renamed or approved the device, in seconds since 1970, or else 0. It rises with each
    /// such decision, whatever the clock shows.
    pub(super) named_at: u32,
}

impl Registry {
    pub(super) fn open(path: Option<&Path>, faults: &FaultList) -> Self {
        let (file, bytes) = StateFile::open(path, REGISTRY_BYTES, faults);
        let mut registry = Registry { file, ..Registry::default() };
        registry.load(bytes);
        registry
    }

    /// Adds the content of the file. If the file is damaged, all invitations are closed.
    pub(super) fn load(&mut self, bytes: Option<Vec<u8>>) {
        self.revision += 1;
        if bytes.is_some_and(|bytes| !self.read(&bytes)) {
            self.file.set_damaged();
            // A lost line may have been a removal, and an open invitation would let that leaf enrol again.
            self.close_invitations(&|_| true);
        }
    }

    /// Parses a file and adds its entries. Returns whether every line was valid.
    pub fn read(&mut self, bytes: &[u8]) -> bool {
        text_input::read_lines(bytes, HEADER, &mut |line| self.read_line(line))
    }

    fn read_line(&mut self, line: &str) -> Option<()> {
        let words = Vec::from_iter(line.split_whitespace());
        let (&[kind, fleet, id, group, first, second, third], rest) = words.split_first_chunk()?;
        let named_at = match rest {
            [] => 0,
            [time] => time.parse().ok()?,
            _ => return None,
        };
        let fleet = fleet.parse().ok()?;
        let id = InvitationId::parse(id)?;
        let group = group.parse().ok()?;
        // The meaning of the last three fields depends on the kind of line.
        match (kind, [first, second, third]) {
            ("invitation", [state @ ("open" | "once" | "closed"), hash, expires]) => {
                self.invitations.push(LeafInvitation {
                    fleet,
                    id,
                    group,
                    is_open: state != "closed",
                    is_once: state == "once",
                    hash: hash.into(),
                    expires: expires.parse().ok()?,
                })
            }
            ("leaf" | "removed" | "former", [name, peer, reported_version])
                if peer.len() <= PEER_ID_CHARS && leaf::check_name(name).is_ok() =>
            {
                let enrolment = Enrolment {
                    fleet,
                    invitation: id,
                    group,
                    name: name.parse().ok()?,
                    key: leaf::name_key(name),
                    version: version(reported_version),
                    is_removed: kind != "leaf",
                    named_at,
                };
                let peer = peer.parse().ok()?;
                if kind == "former" {
                    self.former.push_back((peer, enrolment));
                } else {
                    self.leaves.insert(peer, Box::new(enrolment));
                }
            }
            _ => return None,
        }
        Some(())
    }

    /// Returns the content of the file.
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
        let leaves = self.leaves.iter().map(|(peer, enrolment)| {
            (if enrolment.is_removed { "removed" } else { "leaf" }, peer, &**enrolment)
        });
        let former = self.former.iter().map(|(peer, enrolment)| ("former", peer, enrolment));
        for (kind, peer, enrolment) in leaves.chain(former) {
            let Enrolment { fleet, invitation, group, name, version, named_at, .. } = enrolment;
            let _ = write!(text, "{kind} {fleet} {invitation} {group} {name} {peer} {version}");
            let _ = if *named_at == 0 { writeln!(text) } else { writeln!(text, " {named_at}") };
        }
        text
    }

    pub(super) fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    /// Starts to write the file if it has changed, and returns it.
    pub(super) fn save(&mut self) -> &StateFile {
        if std::mem::take(&mut self.is_unsaved) {
            self.revision += 1;
            self.file.write(self.text().into_bytes());
        }
        &self.file
    }

    /// Returns a number that changes when leaves are loaded, and when changes to them are saved.
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Starts to store all enrolments so far. Returns the number to pass to [`Self::on_stored`] if the write
    /// succeeds.
    pub(super) fn store_enrolments(&mut self) -> (u64, Written) {
        (self.enrolment_count, self.save().written())
    }

    /// Notes that the enrolments up to a number are on disk.
    pub(super) fn on_stored(&mut self, enrolments: u64) {
        self.unstored_enrolments.retain(|_, number| *number > enrolments);
    }

    /// Whether a crash could make the hub forget the enrolment of a leaf.
    pub(super) fn is_unstored(&self, peer: &PeerId) -> bool {
        self.unstored_enrolments.contains_key(peer)
    }

    /// Returns the enrolment of a leaf, unless the leaf was removed.
    pub(super) fn enrolled_leaf(&self, peer: &PeerId) -> Option<&Enrolment> {
        self.leaves.get(peer).map(|enrolment| &**enrolment).filter(|enrolment| !enrolment.is_removed)
    }

    /// Adds an invitation. Returns `None` if too many invitations are open. `unix_seconds` is the present
    /// time.
    pub(super) fn add_invitation(&mut self, new: LeafInvitation, unix_seconds: u32) -> Option<()> {
        if self.invitations.len() >= limits::INVITATIONS {
            self.invitations.remove(self.invitations.iter().position(|old| !old.admits(unix_seconds))?);
        }
        // Only an open invitation counts as a change. A closed one is added when the hub recognises the seed
        // of an invitation that it has forgotten, as after the loss of its file. That must not create a new,
        // nearly empty file: as long as the file is missing, `warren backup` notices the loss, and keeps an
        // earlier backup that has the file.
        self.is_unsaved |= new.is_open;
        self.invitations.push(new);
        Some(())
    }

    /// Closes the invitations for which `predicate` holds, and returns the IDs of those that were open.
    pub(super) fn close_invitations(
        &mut self,
        predicate: &dyn Fn(&LeafInvitation) -> bool,
    ) -> Vec<InvitationId> {
        let mut closed = Vec::new();
        for invitation in
            self.invitations.iter_mut().filter(|invitation| invitation.is_open && predicate(invitation))
        {
            invitation.is_open = false;
            self.is_unsaved = true;
            closed.push(invitation.id);
        }
        closed
    }

    /// Returns the fleet that a calling peer belongs to or wants to join.
    pub(super) fn fleet_of(&self, peer: &PeerId, greeting: &Greeting) -> Result<&Room, AdmissionError> {
        match (self.leaves.get(peer), self.invitation(greeting)) {
            (Some(known), _) if known.is_removed => Err(AdmissionError::Removed),
            (_, Some(invitation)) => Ok(&invitation.fleet),
            (Some(known), None) => Ok(&known.fleet),
            (None, None) => Err(AdmissionError::UnknownInvitation),
        }
    }

    /// Returns the name of a calling leaf, and enrols the leaf first if it is new. Returns `Ok(None)` if it
    /// is not known yet whether the name is free. `unix_seconds` is the present time, and `look_up_name_use`
    /// looks up how the members use a name.
    pub(super) fn admit(
        &mut self,
        peer: PeerId,
        greeting: &Greeting,
        unix_seconds: u32,
        look_up_name_use: &mut dyn FnMut(&str) -> NameUse,
    ) -> Result<Option<Nick>, AdmissionError> {
        let fleet = self.fleet_of(&peer, greeting)?.clone();
        let version = version(&greeting.version);
        if let Some(known) = self.leaves.get_mut(&peer).filter(|known| known.fleet == fleet) {
            if known.version != version {
                known.version = version;
                self.is_unsaved = true;
            }
            return Ok(Some(known.name.clone()));
        }
        let name: Nick = greeting.name.parse().map_err(|_| AdmissionError::InvalidNickname)?;
        leaf::check_name(name.as_str()).map_err(|e| AdmissionError::InvalidName(e.to_string()))?;
        let name_use = look_up_name_use(name.as_str());
        if name_use == NameUse::Member {
            return Err(AdmissionError::NameOfMember(name));
        }
        let invitation = self.invitation(greeting).ok_or(AdmissionError::NoInvitation)?;
        let new = Enrolment {
            fleet,
            invitation: invitation.id,
            group: invitation.group.clone(),
            name: name.clone(),
            key: leaf::name_key(name.as_str()),
            version,
            is_removed: false,
            named_at: 0,
        };
        let mut reasons = self.reasons_for_approval(&peer, &new, name_use);
        if !invitation.admits(unix_seconds) {
            reasons.insert(0, "its invitation has expired or is closed".into());
        }
        if !reasons.is_empty() {
            return Err(self.add_applicant(Applicant {
                peer,
                enrolment: new,
                reason: reasons.join(", and "),
            }));
        }
        if name_use == NameUse::Unknown {
            return Ok(None);
        }
        self.enrol(peer, new)?;
        Ok(Some(name))
    }

    /// Returns the reasons why the name of a new leaf needs approval.
    fn reasons_for_approval(&self, peer: &PeerId, new: &Enrolment, name_use: NameUse) -> Vec<String> {
        let mut reasons = Vec::new();
        let others = || self.namesakes(new).filter(|(other, _)| *other != peer);
        if others().any(|(_, old)| old.name == new.name) {
            reasons.push("another leaf has or had its name".into());
        } else if let Some((peer, old)) = others().next() {
            let other = label::device(peer, old.name.as_str(), "");
            reasons.push(format!("its name looks like that of the leaf {other}"));
        }
        if leaf::looks_reserved(new.name.as_str()) {
            reasons.push("its name looks like the reserved subject prefix 'all' or 'to'".into());
        }
        if name_use == NameUse::Prefix {
            let prefix = label::name(new.name.as_str());
            reasons.push(format!(
                "members already use the subject prefix '{prefix}', under which it could write"
            ));
        }
        reasons
    }

    /// Lists a device as waiting, and returns the refusal that it gets.
    fn add_applicant(&mut self, applicant: Applicant) -> AdmissionError {
        let name = applicant.enrolment.name.as_str();
        let target = if leaf::is_easy_to_type(name) { name.into() } else { label::short(&applicant.peer) };
        let refusal = AdmissionError::NeedsApproval { reason: applicant.reason.clone(), target };
        self.waiting.retain(|other| other.peer != applicant.peer);
        self.waiting.truncate(MAX_APPLICANTS - 1);
        self.waiting.push_front(applicant);
        refusal
    }

    /// Returns the enrolled and removed leaves whose present or former names look like that of a new leaf.
    fn namesakes(&self, new: &Enrolment) -> impl Iterator<Item = (&PeerId, &Enrolment)> {
        let all = self.leaves.iter().map(|(peer, old)| (peer, &**old));
        let former = self.former.iter().map(|(peer, old)| (peer, old));
        all.chain(former).filter(move |(_, old)| old.key == new.key && old.fleet == new.fleet)
    }

    /// Returns the leaves that an approved device would replace, because they have exactly its name.
    pub(super) fn leaves_replaced_by(&self, new: &Enrolment) -> Vec<PeerId> {
        let replaced = self.namesakes(new).filter(|(_, old)| !old.is_removed && old.name == new.name);
        replaced.map(|(peer, _)| *peer).collect()
    }

    /// Enrols a device as a leaf, and closes its invitation if that is for a single use.
    pub(super) fn enrol(&mut self, peer: PeerId, new: Enrolment) -> Result<(), AdmissionError> {
        let max_leaves = limits::LEAVES.min(memory::budget() / LEAF_BYTES).min(ports::max_served_peers());
        let enrolled_count = self.leaves.values().filter(|enrolment| !enrolment.is_removed).count();
        if enrolled_count >= max_leaves || self.leaves.len() >= MAX_LEAF_RECORDS {
            return Err(AdmissionError::Full(max_leaves));
        }
        self.waiting.retain(|other| other.peer != peer);
        self.close_invitations(&|invitation| invitation.id == new.invitation && invitation.is_once);
        // A device that is enrolled already is moving here from another fleet.
        if let Some(old) = self.enrolled_leaf(&peer).cloned() {
            self.moved.push((peer, Some(old.fleet.clone())));
            self.add_former(peer, old);
        }
        self.store(peer, new);
        Ok(())
    }

    /// Gives a leaf the name and the group of `new`.
    pub(super) fn rename(&mut self, peer: PeerId, new: Enrolment) {
        // The user gives the name out again, so it is no longer withheld as a former name.
        self.former.retain(|(_, old)| old.key != new.key || old.fleet != new.fleet);
        if let Some(old) = self.enrolled_leaf(&peer).filter(|old| old.key != new.key).cloned() {
            self.add_former(peer, old);
        }
        self.store(peer, new);
    }

    /// Returns the [`Enrolment::named_at`] for a decision at the time `unix_seconds`.
    pub(super) fn next_named_at(&self, unix_seconds: u32) -> u32 {
        self.leaves.values().map(|leaf| leaf.named_at.saturating_add(1)).fold(unix_seconds, u32::max)
    }

    /// Returns the removed leaves that have had the present or a former name of a leaf.
    pub(super) fn predecessors(&self, peer: &PeerId, leaf: &Enrolment) -> Vec<Author> {
        let former = self.former.iter().filter(|(other, _)| other == peer).map(|(_, old)| old);
        let mut predecessors = Vec::new();
        for own in former.chain([leaf]) {
            for (other, old) in self.leaves.iter() {
                if old.is_removed && old.key == own.key && old.fleet == own.fleet {
                    predecessors.push(author_of(other));
                }
            }
        }
        predecessors.truncate(MAX_REPLACED);
        predecessors
    }

    /// Repeats a forgotten decision on a device, unless there is a later one on the device or its name. Returns
    /// the leaves among `predecessors`, which the caller has to remove.
    ///
    /// A device that the backup lacks returns only to take the place of a leaf, since it may have been stolen.
    pub(super) fn recall(
        &mut self,
        peer: PeerId,
        new: Enrolment,
        predecessors: &[Author],
    ) -> Option<Vec<PeerId>> {
        let own = self.enrolled_leaf(&peer).filter(|own| own.fleet == new.fleet);
        if self.namesakes(&new).map(|(_, old)| old).chain(own).any(|old| old.named_at >= new.named_at) {
            return None;
        }
        let mut replaced = Vec::new();
        let mut holders = Vec::new();
        for (other, old) in self.leaves.iter().filter(|(other, old)| **other != peer && !old.is_removed) {
            if predecessors.contains(&author_of(other)) {
                replaced.push(*other);
            } else if old.key == new.key && old.fleet == new.fleet {
                holders.push(*other);
            }
        }
        let is_known = self.former.iter().any(|(other, _)| *other == peer);
        if let Some(own) = own {
            if own.name != new.name || own.group != new.group {
                self.moved.push((peer, None));
            }
            self.rename(peer, new);
        } else if is_known || !replaced.is_empty() || !holders.is_empty() {
            self.enrol(peer, new).ok()?;
        }
        // Such a leaf has got another name since the backup. It returns with its own proof, or waits for approval.
        for holder in holders {
            let old = *self.leaves.remove(&holder)?;
            self.moved.push((holder, Some(old.fleet.clone())));
            self.add_former(holder, old);
        }
        Some(replaced)
    }

    fn add_former(&mut self, peer: PeerId, old: Enrolment) {
        if self.former.len() >= FORMER_NAMES {
            self.former.pop_front();
        }
        self.former.push_back((peer, Enrolment { is_removed: true, ..old }));
    }

    /// Sets the enrolment of a leaf, whose calls then wait until the enrolment is on disk.
    fn store(&mut self, peer: PeerId, enrolment: Enrolment) {
        self.leaves.insert(peer, Box::new(enrolment));
        self.is_unsaved = true;
        if self.file.is_on_disk() {
            self.enrolment_count += 1;
            self.unstored_enrolments.insert(peer, self.enrolment_count);
        }
    }

    /// Marks a leaf or a waiting device as removed, and returns its enrolment.
    pub(super) fn remove(&mut self, peer: &PeerId) -> Option<&Enrolment> {
        if let Some(at) = self.waiting.iter().position(|other| other.peer == *peer)
            && self.leaves.len() < MAX_LEAF_RECORDS
        {
            let applicant = self.waiting.remove(at)?;
            self.leaves.insert(*peer, Box::new(applicant.enrolment));
        }
        let removed = self.leaves.get_mut(peer)?;
        removed.is_removed = true;
        self.is_unsaved = true;
        Some(removed)
    }

    /// Returns all enrolled leaves, removed leaves and waiting devices.
    pub(super) fn devices(&self) -> impl Iterator<Item = (&PeerId, &Enrolment, LeafState)> + Clone {
        let enrolled = self.leaves.iter().map(|(peer, enrolment)| {
            (peer, &**enrolment, if enrolment.is_removed { LeafState::Removed } else { LeafState::Enrolled })
        });
        enrolled.chain(
            self.waiting.iter().map(|applicant| (&applicant.peer, &applicant.enrolment, LeafState::Waiting)),
        )
    }

    pub(super) fn applicant(&self, peer: &PeerId) -> Option<&Applicant> {
        self.waiting.iter().find(|applicant| applicant.peer == *peer)
    }

    /// Returns the invitation whose seed a greeting presents.
    pub(super) fn invitation(&self, greeting: &Greeting) -> Option<&LeafInvitation> {
        let hash = hash_of(&greeting.seed);
        self.invitations.iter().find(|invitation| invitation.hash == hash)
    }
}

impl LeafInvitation {
    /// Whether the invitation is open and has not expired at the time `unix_seconds`.
    pub(super) fn admits(&self, unix_seconds: u32) -> bool {
        self.is_open && unix_seconds < self.expires
    }
}

pub(super) fn hash_of(seed: &[u8]) -> String {
    base64::encode_url(&sha256(seed))
}

/// Returns a version that a device has reported, or "unknown" if the text is not a valid version.
fn version(reported: &str) -> String {
    label::version(reported).unwrap_or_else(|| "unknown".into())
}
