//! Knows which rooms are private, and holds their keys, for `Membership`. It also decodes messages, which in
//! a private room need the key.
//!
//! A name that was private never becomes a public room by accident: not when its key is lost, and not by a
//! typing error.

pub(super) mod entry;
mod rosters;

use std::time::Instant;

use libp2p::{PeerId, identity::Keypair};
use warren_base::{
    logs,
    store::{StateFile, Written},
};
use warren_history::Entry;
use warren_model::{
    Room, Timestamp,
    batch::{Batch, Origin},
    envelope::{self, Envelope, OpenError, Unverified},
    features, is_lobby,
    names::look,
    recovery_code::CodeGuard,
};
use warren_net::internal::protocols::Streams;
use warren_private::{
    Access, Admission, FrameError, Opened, PrivateError, PrivateEvent, PrivateRooms, Source,
};

use super::clocks::Clocks;
use crate::{Settings, error::RoomError, known_names::KnownNames, noted_names::NotedNames};

/// The private rooms, and the names that are known to be private or public.
pub struct Privacy {
    /// The keys and members of the private rooms.
    pub(super) private_rooms: PrivateRooms,
    /// Whether a private room has had an event since the last [`Self::take_roster_changed`].
    has_list_change: bool,
    /// Whether the faults of the rooms may have changed since the last [`Self::take_needs_fault_review`].
    needs_fault_review: bool,
    /// The stored list of which names are private and which are public.
    names: KnownNames,
    /// The names of the private rooms as they are noted in files outside the state directory, for commands
    /// that cannot ask the node. They can outlast the keys.
    noted_names: NotedNames,
    /// Joined rooms that were private when this node joined them. They include each joined room that has keys
    /// or an invitation, since a public room has to be left before its name can become private.
    joined_as_private: Vec<Room>,
    /// The room of the MQTT server, unless it may be public. No public room of that name is ever joined.
    never_public: Option<Room>,
    /// Whether this node refuses to join any public room.
    forbids_public: bool,
    /// Whether an option or a `join` has chosen the lobby explicitly, so that the user means to write there.
    is_lobby_named: bool,
    /// The file of options that is blank, if there is one.
    blank_file: Option<String>,
    /// The rooms that are listed as closed until the user chooses them. See [`entry`].
    withheld: Vec<Room>,
}

impl Privacy {
    pub(super) fn new(settings: &Settings<'_>, key: &Keypair, streams: &Streams) -> Self {
        let private_rooms = PrivateRooms::from_settings(&settings.private(), key, streams);
        let mut names = KnownNames::open(settings.private_file, settings.owns_files, &settings.faults);
        for name in private_rooms.names() {
            names.note(name, true);
        }
        let never_public = settings.never_public.cloned();
        let noted_names = NotedNames::open(&settings.name_notes, settings.owns_files, |name| {
            names.is_private(name).is_some()
        });
        let mut privacy = Privacy {
            private_rooms,
            has_list_change: false,
            needs_fault_review: false,
            names,
            noted_names,
            joined_as_private: Vec::new(),
            never_public,
            forbids_public: settings.forbids_public,
            is_lobby_named: false,
            blank_file: settings.blank_file.map(Into::into),
            withheld: Vec::new(),
        };
        // That a node was in the lobby by default must not lead it back there once it has a private room.
        if !privacy.has_any() && !privacy.is_in_doubt() {
            privacy.names.disregard(is_lobby);
        }
        privacy
    }

    /// Checks that a command which names no room may use the first of the `joined` rooms. A user who has a
    /// private room, and has never asked for the lobby, does not mean to write to the strangers there.
    pub(super) fn check_default(&self, joined: &[Room]) -> Result<(), RoomError> {
        let is_in_lobby = joined.first().is_some_and(|room| is_lobby(room) && !self.is_private(room));
        if !is_in_lobby || self.is_lobby_named || !self.has_any() {
            return Ok(());
        }
        let mut list = Vec::new();
        for room in joined {
            list.push(format!("'{room}' ({})", if self.is_private(room) { "private" } else { "public" }));
        }
        for room in self.names.private().chain(&self.noted_names.lost).filter(|room| !joined.contains(room)) {
            list.push(format!("'{room}' (private, not joined)"));
        }
        Err(RoomError::WhichRoom(list.join(", ")))
    }

    /// Records whether an option or a `join` has chosen the lobby explicitly.
    pub(super) fn set_lobby_named(&mut self, is_named: bool) {
        self.is_lobby_named = is_named;
    }

    pub(super) fn on_joined(&mut self, room: &Room, is_private: bool, now: Instant) {
        if is_private {
            self.joined_as_private.push(room.clone());
        }
        self.private_rooms.on_joined(room, now);
        self.needs_fault_review = true;
    }

    pub(super) fn on_left(&mut self, room: &Room) {
        self.joined_as_private.retain(|other| other != room);
        self.withheld.retain(|other| other != room);
        self.private_rooms.on_left(room);
        self.needs_fault_review = true;
    }

    /// Takes the next event of a private room. After an event, the room's members and faults may have
    /// changed.
    #[inline]
    pub(super) fn next_event(&mut self) -> Option<(Room, PrivateEvent)> {
        let event = self.private_rooms.next_event()?;
        self.has_list_change = true;
        self.needs_fault_review = true;
        Some(event)
    }

    /// Returns whether the member list of a private room may have changed since the last call.
    pub fn take_roster_changed(&mut self) -> bool {
        features::PRIVATE.is_built && std::mem::take(&mut self.has_list_change)
    }

    /// Returns whether a room was joined or left, or has had an event, since the last call.
    pub fn take_needs_fault_review(&mut self) -> bool {
        std::mem::take(&mut self.needs_fault_review)
    }

    /// In the rooms that this node owns, adds newcomers to the roster and closes expired invitations. It
    /// shortens invitations only once NTP or a neighbour has confirmed this node's clock.
    pub(super) fn tidy(&mut self, clocks: &Clocks) {
        self.private_rooms.tidy(clocks.time());
        if features::PRIVATE.is_built && clocks.hybrid().is_confirmed() {
            self.private_rooms.shorten_invitations(clocks.time());
        }
    }

    /// Whether this node is in a room that was private when it joined.
    pub(super) fn was_private(&self, room: &Room) -> bool {
        self.joined_as_private.contains(room)
    }

    /// Returns the private rooms whose keys this node has, but which it has not joined.
    pub fn unjoined(&self) -> Vec<Room> {
        self.private_rooms.names().filter(|room| !self.was_private(room)).cloned().collect()
    }

    /// Whether this node has recorded a name as private or as public. That says nothing about having a key.
    pub(super) fn is_name_recorded(&self, room: &Room) -> bool {
        self.names.is_private(room).is_some()
    }

    /// Whether a room that this node has no key for may be private, so that its key may come back from a
    /// backup. A name of unknown privacy counts if the file of private rooms is unreadable or damaged, or if
    /// only a note outside the state directory still lists the name (`noted_names.lost`).
    pub(super) fn may_be_lost(&self, room: &Room) -> bool {
        if self.private_rooms.get(room).is_some() {
            return false;
        }
        match self.names.is_private(room) {
            Some(is_private) => is_private,
            None => self.private_rooms.lost_rooms_warning().is_some() || self.noted_names.lost.contains(room),
        }
    }

    /// Whether this node has a private room, or may have had one.
    pub fn has_any(&self) -> bool {
        self.names.private().chain(&self.noted_names.lost).next().is_some()
            || self.private_rooms.lost_rooms_warning().is_some()
    }

    /// Remembers that a room is private, after this node has got a key or an invitation for it.
    pub(super) fn note_private(&mut self, room: &Room) {
        self.noted_names.forget(room);
        self.names.note(room, true);
    }

    /// Handles the user's command to leave a room, which keeps the keys of a private room. A public room is a
    /// new one again, since the user may have joined it by mistake.
    pub(super) fn on_left_by_user(&mut self, room: &Room, was_joined: bool) {
        if self.private_rooms.get(room).is_some() || self.private_rooms.has_foreign_keys(room) {
            self.private_rooms.on_left_by_user(room, was_joined);
        } else if !self.is_private(room) {
            self.names.forget(room);
        }
    }

    /// Whether this node has no more than the name of a private room, or an invitation that has never opened
    /// it. Keys that only another identity can use are more than that.
    pub(super) fn has_never_opened(&self, room: &Room) -> bool {
        let is_closed = self.private_rooms.has(room) && self.private_rooms.get(room).is_none();
        let has_keys = self.private_rooms.roster(room).is_some() || self.private_rooms.has_foreign_keys(room);
        self.is_keyless(room) || (is_closed && !has_keys)
    }

    /// Forgets a private room, unless this node owns it. Returns whether the room is forgotten.
    pub(super) fn forget(&mut self, room: &Room) -> bool {
        if self.noted_names.forget(room) {
            // Record the name as public. Otherwise the next start would take it from the notes again.
            self.names.note(room, false);
            return true;
        }
        // The name stays private for as long as this node has a key or an invitation for the room.
        let has_no_key = self.private_rooms.delete(room) || self.is_keyless(room);
        has_no_key && self.names.delete(room)
    }

    /// Whether a room is private, so that only invited peers read it.
    pub(super) fn is_private(&self, room: &Room) -> bool {
        self.private_rooms.has(room)
            || self.names.is_private(room) == Some(true)
            || self.was_private(room)
            || self.noted_names.lost.contains(room)
    }

    /// Whether a room counts as private although this node has neither a key nor an invitation for it.
    pub fn is_keyless(&self, room: &Room) -> bool {
        self.is_private(room) && !self.private_rooms.has(room)
    }

    /// Returns the refusal for writing in a closed room.
    pub(super) fn why_closed(&self, room: &Room) -> RoomError {
        if !self.is_keyless(room) {
            return self
                .private_rooms
                .why_refused(room)
                .map_or(RoomError::from(PrivateError::Closed(room.clone())), |why| {
                    PrivateError::NotAdmitted(why).into()
                });
        }
        if self.is_withheld(room)
            && let Err(refusal) = self.check_entry(room, entry::Intent::Named)
        {
            return refusal;
        }
        self.check_undamaged(room).err().unwrap_or_else(|| {
            let remedy = "join it with a new invitation, or forget it with 'warren leave --delete'";
            let why = self.private_rooms.lost_rooms_warning().unwrap_or(remedy);
            RoomError::from(PrivateError::NotAdmitted(format!(
                "this node has no key for the private room '{room}': {why}"
            )))
        })
    }

    /// Returns the refusal for a command that needs the roster of a room which has none.
    pub(super) fn why_no_roster(&self, room: &Room) -> RoomError {
        if !self.is_private(room) {
            RoomError::from(PrivateError::NotPrivate(room.clone()))
        } else if self.is_keeper_of(room) {
            RoomError::from(PrivateError::NotAdmitted(FrameError::Keeper.to_string()))
        } else {
            self.why_closed(room)
        }
    }

    /// Returns a warning if the name of a public room looks like the name of a private room. `new` is one of
    /// the two.
    pub(super) fn lookalike_warning(&self, new: &Room, joined: &[Room]) -> Option<String> {
        let new_look = look(new.as_str());
        let mut warning = None;
        for other in self.names.private().chain(joined) {
            if self.is_private(other) != self.is_private(new) && look(other.as_str()) == new_look {
                let (public, private) = if self.is_private(new) { (other, new) } else { (new, other) };
                warning = Some(format!(
                    "'{public}' is a public room that anybody can read; your private room is '{private}'"
                ));
            }
        }
        warning
    }

    /// Remembers that a room is public, unless it is private. Call it when the user has joined the room, and
    /// not for a visit.
    pub fn note_public(&mut self, room: &Room) {
        if !self.is_private(room) {
            self.names.note(room, false);
        }
    }

    /// Returns the name of a room on the wire, or `None` if the room is private and closed.
    pub(super) fn topic(&self, room: &Room) -> Option<Room> {
        // A room whose key is gone does not become a public one.
        if self.is_keyless(room) { None } else { self.private_rooms.topic(room) }
    }

    /// Returns the name under which members of a room find each other in the DHT. The name does not change
    /// with the key.
    pub fn meeting_point(&self, room: &Room) -> Room {
        self.private_rooms.meeting_point(room).unwrap_or_else(|| room.clone())
    }

    /// Returns the name under which a keeper lists a room. It does not reveal what the members call the room.
    pub fn name_at_keeper(&self, room: &Room) -> Room {
        let short: String = self.meeting_point(room).as_str().chars().take(8).collect();
        format!("kept-{short}").parse().unwrap_or_else(|_| room.clone())
    }

    /// Whether neighbours in a room have to prove that they are members. That is so in a private room, except
    /// at a keeper.
    pub(super) fn is_confidential(&self, room: &Room) -> bool {
        self.private_rooms.has(room) && !self.is_keeper_of(room)
    }

    /// Whether this node is a keeper of a room.
    pub fn is_keeper_of(&self, room: &Room) -> bool {
        self.private_rooms.get(room).is_some_and(Access::is_keeper)
    }

    /// Whether a text contains a recovery code.
    pub(super) fn has_code(&self, text: &str) -> bool {
        features::PRIVATE.is_built && CodeGuard::has_code(text.as_bytes(), &self.private_rooms.code_heads())
    }

    /// Decodes a message of a room, without checking its signature. Also returns its author's proof of an
    /// invitation, if it has one.
    pub(super) fn read(
        &self,
        room: &Room,
        data: &[u8],
        source: Source,
    ) -> Result<(Unverified, Option<Admission>), OpenError> {
        read(&self.private_rooms, room, data, source)
    }

    /// Like [`Self::read`], for a message from a neighbour's history. A key that was only lent counts if the
    /// `supplier` of the message is its author or an owner.
    pub(super) fn read_fetched(
        &self,
        room: &Room,
        data: &[u8],
        supplier: Option<&PeerId>,
    ) -> Result<(Unverified, Option<Admission>), OpenError> {
        let result = self.read(room, data, Source::Neighbour);
        let (Err(OpenError::Unreadable), Some(supplier)) = (&result, supplier) else { return result };
        let (message, admission) = read_opened(room, self.private_rooms.read_borrowed(room, data)?)?;
        let is_owner = self.private_rooms.get(room).is_some_and(|access| access.is_other_owner(supplier));
        if is_owner || message.author() == *supplier { Ok((message, admission)) } else { result }
    }

    /// Returns the error to report for a bad signature. In a private room the message counts as merely
    /// unreadable, since a keeper that forwards it cannot see the signature.
    pub(super) fn signature_error(&self, room: &Room, error: OpenError) -> OpenError {
        if self.private_rooms.has(room) { OpenError::Unreadable } else { error }
    }

    /// Whether an author was allowed to write in a room at `time`.
    pub(super) fn admitted(
        &self,
        room: &Room,
        author: &PeerId,
        admission: Option<&Admission>,
        time: Timestamp,
    ) -> bool {
        let access = self.private_rooms.get(room);
        !self.private_rooms.has(room) || access.is_some_and(|access| access.admitted(author, admission, time))
    }

    /// Loads the files of names and keys that could not be read at the start, but can be now. Returns whether
    /// it has loaded keys.
    pub(super) fn take_recovered(&mut self) -> bool {
        self.names.take_recovered();
        self.private_rooms.take_recovered()
    }

    /// Begins to write the names, if they have changed.
    pub(super) fn save_names(&mut self) {
        self.names.save();
        let is_complete = self.private_rooms.lost_rooms_warning().is_none();
        self.noted_names.save(self.names.all(), is_complete, self.names.is_restored());
    }

    /// Returns a handle that reports when the keys of private rooms are on the disk, or why they are not.
    pub fn keys_written(&mut self) -> Option<Written> {
        self.private_rooms.store().map(StateFile::written)
    }

    /// Logs a warning if the key of a room that the configuration has just added does not reach the disk.
    pub fn warn_unless_stored(&mut self, room: Room) {
        let Some(file) = self.private_rooms.store() else { return };
        file.when_written(Box::new(move |failure| {
            if failure.is_some() {
                logs::warn!("the key of '{room}' is not stored: give its invitation again at the next start");
            }
        }));
    }

    /// Writes the names if they have changed, and waits for the disk.
    pub(super) async fn flush_names(&mut self) {
        self.save_names();
        self.names.file.flush().await;
    }
}

/// Decodes a message of a room. The caller checks the envelope's signature.
fn read(
    private_rooms: &PrivateRooms,
    room: &Room,
    data: &[u8],
    source: Source,
) -> Result<(Unverified, Option<Admission>), OpenError> {
    if !private_rooms.has(room) {
        return Ok((envelope::read(data)?.of_room(room, room)?, None));
    }
    read_opened(room, private_rooms.read(room, data, source)?)
}

/// Decodes the envelope of a decrypted message.
fn read_opened(room: &Room, opened: Opened) -> Result<(Unverified, Option<Admission>), OpenError> {
    let message = envelope::read(&opened.envelope).and_then(|message| message.of_room(&opened.topic, room));
    // A mismatch counts as unreadable and not as invalid, since a keeper that forwards the message sees
    // neither the inner room nor the inner time.
    let message = message.ok().filter(|message| message.time() == opened.time);
    Ok((message.ok_or(OpenError::Unreadable)?, opened.admission))
}

/// Decodes a stored message. Its signature is not checked, since it was valid when it was stored.
pub(super) fn decode_stored(private_rooms: &PrivateRooms, room: &Room, data: &[u8]) -> Option<Envelope> {
    read(private_rooms, room, data, Source::Memory).ok().map(|(message, _)| message.trust())
}

/// Decodes a stored message into a batch.
pub(super) fn decode_batch(
    private_rooms: &PrivateRooms,
    room: &Room,
    entry: &Entry,
    origin: Origin,
) -> Option<Batch> {
    Some(entry.batch(decode_envelope(private_rooms, room, entry)?, origin))
}

/// Decodes the envelope of a stored message.
pub(super) fn decode_envelope(private_rooms: &PrivateRooms, room: &Room, entry: &Entry) -> Option<Envelope> {
    let (message, _) = read(private_rooms, room, entry.data.as_ref()?, Source::Memory).ok()?;
    Some(message.trust())
}
