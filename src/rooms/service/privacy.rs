//! A name that was private never becomes a public room by accident: not when its key is lost, and not by a slip of the finger.

use async_channel::Sender;

use super::{Context, Rooms};
use crate::{
    api::current::{Answer, Event, Refusal},
    model::{Room, names::look},
    store::StateFile,
};

/// The file that has what a command changes.
#[derive(Clone, Copy)]
pub(crate) enum Stored {
    PrivateRooms,
    Muted,
}

impl Rooms {
    /// Whether only invited peers read a room.
    pub fn is_private(&self, room: &Room) -> bool {
        self.private.has(room)
            || self.names.is_private(room) == Some(true)
            || self.joined.get(room).is_some_and(|state| state.is_private)
    }

    /// Whether a room counts as private although this node has nothing that could open it.
    pub(crate) fn is_keyless(&self, room: &Room) -> bool {
        self.is_private(room) && !self.private.has(room)
    }

    /// Why a name that is not known to be private must not be taken for a public room either.
    pub(super) fn check_public(&self, room: &Room) -> Result<(), Refusal> {
        match self.private.doubt().filter(|_| self.names.is_private(room).is_none()) {
            Some(why) => {
                Err(Refusal::NotAdmitted(format!("'{room}' may be a private room, and stays closed: {why}")))
            }
            None => Ok(()),
        }
    }

    /// Why nothing can be said in a private room.
    pub(super) fn why_closed(&self, room: &Room) -> Refusal {
        if !self.is_keyless(room) {
            return self
                .private
                .why_refused(room)
                .map_or(Refusal::Closed(room.clone()), Refusal::NotAdmitted);
        }
        self.check_public(room).err().unwrap_or_else(|| {
            let remedy = "join it with a new invitation, or leave it to forget that it is private";
            let why = self.private.doubt().unwrap_or(remedy);
            Refusal::NotAdmitted(format!("this node has no key for the private room '{room}': {why}"))
        })
    }

    /// Keeps the place of a room that the configuration names and that cannot be joined, so that what is typed for it does not
    /// go to the next one.
    pub(crate) fn hold(&mut self, room: &Room, why: Refusal, cx: &mut Context<'_>) -> Result<(), Refusal> {
        self.report(why.to_string());
        match self.joined.contains_key(room) || self.private.has(room) {
            true => self.join_room(room.clone(), cx),
            false => self.enter(room.clone(), None, true, cx),
        }
    }

    /// Warns of each public room of this node whose name looks like that of a private one. `new` is one of the two.
    pub(super) fn warn_of_twins(&mut self, new: &Room) {
        let (new_look, mut warning) = (look(new.as_str()), None);
        for other in self.names.private().chain(&self.order) {
            if self.is_private(other) != self.is_private(new) && look(other.as_str()) == new_look {
                let (public, private) = if self.is_private(new) { (other, new) } else { (new, other) };
                warning = Some(format!(
                    "'{public}' is a public room that anybody can read; your private room is '{private}'"
                ));
            }
        }
        warning.into_iter().for_each(|warning| self.report(warning));
    }

    /// Tells the faces. They may not have subscribed yet, so the event waits for the next poll.
    pub(crate) fn report(&mut self, problem: String) {
        if self.problems.contains(&problem) {
            return;
        }
        if self.logs_problems {
            log::warn!("{problem}");
        }
        self.problems.push(problem);
    }

    pub(super) fn poll_privacy(&mut self) {
        self.names.save();
        for problem in std::mem::take(&mut self.problems) {
            self.event_bus.emit(Event::Problem(problem));
        }
    }

    /// The user has joined a room, and not only visits it.
    pub(crate) fn note_public(&mut self, room: &Room) {
        if !self.is_private(room) {
            self.names.note(room, false);
        }
    }

    /// Logs if the key of a room that the configuration has just brought does not reach the disk.
    pub(crate) fn warn_unless_stored(&mut self, room: Room) {
        let Some(file) = self.private.store() else { return };
        file.when_written(Box::new(move |failure| {
            if failure.is_some() {
                log::warn!("the key of '{room}' is not stored: give its invitation again at the next start");
            }
        }));
    }

    /// Answers a command when what it has changed is on the disk: success means stored.
    pub(crate) fn answer_when_stored(
        &mut self,
        stored: Stored,
        result: Result<Answer, Refusal>,
        asker: Sender<Result<Answer, Refusal>>,
    ) {
        let none = StateFile::default();
        let file = match stored {
            Stored::PrivateRooms => self.private.store().unwrap_or(&none),
            Stored::Muted => &self.muted.file,
        };
        file.when_written(Box::new(move |failure| {
            // The client may be gone.
            let _ = asker.try_send(failure.map_or(result, |why| Err(Refusal::NotStored(why.into()))));
        }));
    }
}
