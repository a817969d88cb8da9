//! The methods of [`PrivateRooms`] for owners, who change a room by issuing a new signed notice, and for the
//! holder of the room's recovery code.

use libp2p::PeerId;
use warren_model::{
    Room, Timestamp, features,
    recovery_code::{Head, RecoveryCode},
};

use super::PrivateRooms;
use crate::{
    Access, Amendment, Change, Denied,
    access::NoticeBundle,
    error::PrivateError,
    keys::{CodeKeys, random},
    known::{ClosedRoom, KnownRoom},
    limits,
    roster::Roster,
};

/// Number of successions that owners leave unused, so that they can still end a dispute. A room allows only a
/// limited number of them.
const SPARE_SUCCESSIONS: usize = 4;

/// A function that applies changes to the next notice.
type Edit<'a> = &'a mut dyn FnMut(&mut Amendment<'_>) -> Result<(), Denied>;

impl PrivateRooms {
    /// Changes a room as an owner, unless there is nothing to change.
    pub fn amend(&mut self, name: &Room, change: &Change, time: Timestamp) -> Result<(), PrivateError> {
        self.edit(name, time, &mut |amendment| amendment.apply(change, None))
    }

    /// Like [`Self::amend`], for several changes in one notice.
    pub fn edit(&mut self, name: &Room, time: Timestamp, edit: Edit<'_>) -> Result<(), PrivateError> {
        self.owner_access(name)?;
        self.issue(name, time, edit)
    }

    /// Stores a recovery code with the room's keys, until [`Self::confirm_code`] gets it. A thief of this node
    /// gains nothing by that, since it could make the first code of a room that has none.
    pub fn keep_code(&mut self, name: &Room, code: RecoveryCode) {
        if let Some(known) = self.rooms.get_mut(name) {
            known.waiting_code = Some(code);
            self.file.on_change();
        }
    }

    /// Returns the code of [`Self::keep_code`] if it is still the room's current one. Otherwise draws a first
    /// recovery code, which has no effect before [`Self::confirm_code`].
    pub fn propose_code(&self, name: &Room) -> Result<RecoveryCode, PrivateError> {
        if let Some(code) = self.known(name).and_then(|known| known.waiting_code.as_ref())
            && self.check_code(name, code).is_ok()
        {
            return Ok(code.clone());
        }
        let (code, _) = new_code(self.access_without_code(name)?).map_err(refusal)?;
        Ok(code)
    }

    /// Makes `code` the room's first recovery code, and returns whether it is new. A code that is in effect
    /// already leaves the stored state.
    pub fn confirm_code(
        &mut self,
        name: &Room,
        code: &RecoveryCode,
        time: Timestamp,
    ) -> Result<bool, PrivateError> {
        if self.check_code(name, code).is_ok() {
            if self.rooms.get_mut(name).and_then(|known| known.waiting_code.take()).is_some() {
                self.file.on_change();
            }
            return Ok(false);
        }
        let access = self.access_without_code(name)?;
        if code.room != *access.id() {
            return Err(PrivateError::Denied(format!("that code is of another room than '{name}'")));
        }
        let keys = bound_keys(code, access).map_err(refusal)?;
        self.issue(name, time, &mut |amendment| amendment.set_code(&keys, None))?;
        Ok(true)
    }

    /// Returns an owner's access to a room that has no recovery code yet.
    fn access_without_code(&self, name: &Room) -> Result<&Access, PrivateError> {
        let access = self.owner_access(name)?;
        if access.lineage.code().is_some() || access.recovery_key().is_some() {
            return Err(PrivateError::Denied(format!(
                "'{name}' has a recovery code already, and only that code can replace itself, with 'warren recover --new-code'"
            )));
        }
        Ok(access)
    }

    /// Returns, for each known room, the first digits that all its recovery codes share.
    pub fn code_heads(&self) -> Vec<Head> {
        self.rooms
            .iter()
            .filter(|(_, known)| !known.is_lost())
            .map(|(_, known)| Head::of(known.id()))
            .collect()
    }

    /// Checks a recovery code. If this node has never been able to read the code's room, it asks peers for
    /// the room instead, since it has nothing to check the code against.
    pub fn open_by_code(&mut self, name: &Room, code: &RecoveryCode) -> Result<(), PrivateError> {
        let local_name = self.rooms.names_of(&|known| *known.id() == code.room).pop();
        if let Some(other) = local_name
            && other != *name
        {
            return Err(PrivateError::Denied(format!(
                "the room of that code is called '{other}' here; give that name, or forget '{other}' with 'warren leave --delete'"
            )));
        }
        let known = self.known(name);
        if known.and_then(KnownRoom::last_access).is_some_and(|access| !access.is_keeper()) {
            return self.check_code(name, code).map(drop);
        }
        if known.is_some_and(|known| *known.id() != code.room && !known.is_lost()) {
            return Err(PrivateError::Denied(format!("that code is of another room than '{name}'")));
        }
        self.add_closed(
            name,
            ClosedRoom::from_recovery_code(code.room, &CodeKeys::new(code).map_err(|e| refusal(e.into()))?),
        )
    }

    /// Makes this node an owner with the recovery code. `removed_and_readmitted` has the devices to remove,
    /// and the removed devices to admit again. If `renews_code`, it also replaces the code, and returns the
    /// new one.
    pub fn recover(
        &mut self,
        name: &Room,
        code: &RecoveryCode,
        removed_and_readmitted: [&[PeerId]; 2],
        renews_code: bool,
        time: Timestamp,
    ) -> Result<Option<RecoveryCode>, PrivateError> {
        let (access, current_keys) = self.check_code(name, code)?;
        let replacement = if renews_code { Some(new_code(access).map_err(refusal)?) } else { None };
        self.issue(name, time, &mut |amendment| match &replacement {
            Some((_, keys)) => {
                amendment.set_code(keys, Some(&current_keys))?;
                amendment.recover(keys, removed_and_readmitted)
            }
            None => amendment.recover(&current_keys, removed_and_readmitted),
        })?;
        Ok(replacement.map(|(code, _)| code))
    }

    /// Whether a code is bound: its key for opening notices is derived from the room's first owners' key too,
    /// so that a peer who claims another first key cannot make a notice that the code opens. The first codes
    /// that warren made are not bound.
    pub fn is_code_bound(&self, name: &Room, code: &RecoveryCode) -> bool {
        let Some(access) = self.known(name).and_then(KnownRoom::last_access) else { return false };
        let Ok(keys) = CodeKeys::new(code) else { return false };
        access.lineage.bound_root(&keys.reader_seed).is_some()
    }

    /// Returns the roster that [`Self::recover`] would produce.
    pub fn roster_after_recovery(
        &self,
        name: &Room,
        code: &RecoveryCode,
        removed_and_readmitted: [&[PeerId]; 2],
        time: Timestamp,
    ) -> Result<Roster, PrivateError> {
        let (_, keys) = self.check_code(name, code)?;
        let (known, mut amendment) = self.begin_amendment(name, time)?;
        amendment.recover(&keys, removed_and_readmitted).map_err(refusal)?;
        Ok(self.with_presence(amendment.roster(name, &known.sightings)))
    }

    /// Returns the access to a room, if this node may change the room as an owner.
    pub fn owner_access(&self, name: &Room) -> Result<&Access, PrivateError> {
        if !features::PRIVATE.is_built {
            return Err(PrivateError::NotPrivate(name.clone()));
        }
        match self.get(name).filter(|access| access.is_owner()) {
            Some(access) if access.may_amend(&self.own.peer) => Ok(access),
            Some(_) => Err(PrivateError::NotAdmitted(format!(
                "another owner has taken '{name}' from this node; 'warren recover' with the recovery code takes it back"
            ))),
            None => Err(PrivateError::NotOwner(format!("only an owner of '{name}' can do that"))),
        }
    }

    /// Whether enough changes of the owners' shared key are left to remove an owner without the recovery
    /// code. Each such removal replaces that key.
    pub fn may_replace_owner_key(&self, name: &Room) -> bool {
        self.get(name).is_some_and(|access| access.lineage.free_successions() > SPARE_SUCCESSIONS)
    }

    /// Checks that `code` is the room's current code, and returns its keys. They are derived anew from the
    /// code, so a recovery repairs the room's record of the code if that has a wrong X25519 key.
    fn check_code(&self, name: &Room, code: &RecoveryCode) -> Result<(&Access, CodeKeys), PrivateError> {
        let access = self
            .known(name)
            .and_then(KnownRoom::last_access)
            .ok_or_else(|| PrivateError::Closed(name.clone()))?;
        let is_current =
            |keys: &CodeKeys| access.lineage.code().is_some_and(|current| current.to == keys.key);
        let keys = CodeKeys::new(code).ok().filter(is_current).ok_or_else(|| {
            PrivateError::NotAdmitted(format!(
                "that is not the recovery code that this node knows for '{name}'; give the room's latest code, or connect to a \
                 member that has heard of it"
            ))
        })?;
        // If the room records the unbound key, use that. Otherwise bind the code to the owners' key that
        // yields the recorded key, or else to the room's first one. See `is_code_bound`.
        if access.lineage.claimed_seal_key() == Some(&keys.seal_key) {
            return Ok((access, keys));
        }
        let root = access.lineage.bound_root(&keys.reader_seed).unwrap_or(&access.lineage.root);
        Ok((access, keys.bind(root).map_err(|e| refusal(e.into()))?))
    }

    /// Starts the next notice of a room, from the state that this node could last read.
    fn begin_amendment(
        &self,
        name: &Room,
        time: Timestamp,
    ) -> Result<(&KnownRoom, Amendment<'_>), PrivateError> {
        let known = self.known(name).ok_or_else(|| PrivateError::NotPrivate(name.clone()))?;
        let access = known.last_access().ok_or_else(|| PrivateError::Closed(name.clone()))?;
        Ok((known, access.amend(&self.own, time, &|peer| known.sightings.nick(peer)).map_err(refusal)?))
    }

    /// Issues a notice with the changes of `edit`, applies it to the room, and offers it to the peers.
    fn issue(&mut self, name: &Room, time: Timestamp, edit: Edit<'_>) -> Result<(), PrivateError> {
        let (_, mut amendment) = self.begin_amendment(name, time)?;
        edit(&mut amendment).map_err(refusal)?;
        let Some(issued) = amendment.issue().map_err(refusal)? else { return Ok(()) };
        if issued.notice.len() > limits::NOTICE_BYTES {
            return Err(PrivateError::Denied(format!(
                "the roster of '{name}' is too large; revoke its invitations"
            )));
        }
        let notice = &issued.notice;
        let lineage = &issued.lineage;
        let settled = issued.settled;
        if let Some(event) =
            self.update(name, NoticeBundle { notice, lineage, settled, ..NoticeBundle::default() })
        {
            self.on_update(name, event, None);
        }
        Ok(())
    }
}

/// Draws a random recovery code, and derives its keys for the room.
fn new_code(access: &Access) -> Result<(RecoveryCode, CodeKeys), Denied> {
    let code = RecoveryCode { room: *access.id(), seed: random::<16>()?.into() };
    let keys = bound_keys(&code, access)?;
    Ok((code, keys))
}

fn bound_keys(code: &RecoveryCode, access: &Access) -> Result<CodeKeys, Denied> {
    Ok(CodeKeys::new(code)?.bind(&access.lineage.root)?)
}

fn refusal(denied: Denied) -> PrivateError {
    PrivateError::Denied(denied.to_string())
}
