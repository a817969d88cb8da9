//! The file of private rooms in the store.

use super::PrivateRooms;
use crate::{
    base::{
        features, files,
        flat::FlatMap,
        model::Room,
        store::{self, StateFile},
    },
    engine::rooms::{
        Settings,
        private::{Identity, known::Known, stored},
    },
};

/// What is wrong with the file.
#[derive(Default)]
pub(super) struct Damage {
    /// See [`PrivateRooms::doubt`].
    doubt: Option<String>,
    /// The room within which the file is cut.
    cut: Option<Room>,
}

pub(super) fn open(settings: &Settings<'_>, own: &Identity) -> (FlatMap<Room, Known>, StateFile, Damage) {
    // A node with another identity cannot open the rooms of this user, but must not take them for public ones.
    let Some(path) = settings.private_file.filter(|_| features::PRIVATE.is_built && !settings.plain) else {
        return Default::default();
    };
    let (mut file, bytes) = StateFile::open(Some(path), stored::FILE_BYTES);
    let obstacle = file.obstacle().map(String::from);
    if !settings.owns_files {
        file = match settings.state_key {
            // The user did not ask for a temporary identity, and no other node has the key.
            Some(key) if files::open(key).is_err() => {
                StateFile::refusing(format!("this node cannot keep its key in '{}'", key.display()))
            }
            _ => StateFile::default(),
        };
    }
    let (rooms, is_whole, cut) =
        bytes.map_or((FlatMap::default(), true, None), |bytes| stored::decode(&bytes, own));
    if !is_whole {
        file.set_damaged();
        file.write_now(stored::encode(&rooms));
    }
    let damaged = store::damaged_copy(path).or_else(|| (!is_whole).then(|| path.into()));
    let doubt = damaged.map(|damaged| {
        let damaged = damaged.display();
        format!(
            "'{damaged}' is a damaged file of private rooms; restore a backup or get new invitations, then remove it and restart"
        )
    });
    (rooms, file, Damage { doubt: obstacle.or(doubt), cut })
}

impl PrivateRooms {
    /// Why the user may have private rooms that this node does not know, and what to do.
    pub(crate) fn doubt(&self) -> Option<&str> {
        self.damage.doubt.as_deref().filter(|_| features::PRIVATE.is_built)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Room> {
        self.rooms.keys().chain(&self.damage.cut)
    }

    /// Begins to write what has changed, and returns the file.
    pub(crate) fn store(&mut self) -> Option<&StateFile> {
        if !features::PRIVATE.is_built {
            return None;
        }
        if std::mem::take(&mut self.is_unsaved) {
            (self.has_sightings, self.sightings_due) = (false, None);
            self.file.write(stored::encode(&self.rooms));
        }
        Some(&self.file)
    }

    /// A client waits until its invitation is stored. It gets that answer before it hears that the room has opened.
    pub(crate) fn open_when_stored(&mut self) {
        if !features::PRIVATE.is_built {
            return;
        }
        self.storing = Some(self.file.written());
    }

    /// Writes the file, if that is not done.
    pub async fn save(&mut self) {
        self.is_unsaved |= self.has_sightings;
        self.store();
        self.file.flush().await;
    }
}
