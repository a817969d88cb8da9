//! Tab completion of commands, rooms and nicknames. [`Words`] collects names from the node's events, and
//! [`Completions`] is the copy of them that the editor uses.

use libp2p::PeerId;
use warren_model::{Nick, Room, limits::ROOMS};

use crate::app::frontend::commands::chat;

/// Number of recently seen nicknames that the line editor offers as completions.
const COMPLETED_NICKS: usize = 64;

/// The rooms and the members that a chat has seen.
#[derive(Default)]
pub(super) struct Words {
    rooms: Vec<Room>,
    /// The most recently seen member comes first.
    nicks: Vec<(PeerId, Nick)>,
    /// Whether the names or their order have changed since [`Self::take_change`].
    is_changed: bool,
}

/// The names of rooms and members, in the form in which they are typed.
#[derive(Default)]
pub(super) struct Completions {
    pub(super) rooms: Vec<String>,
    pub(super) nicks: Vec<String>,
}

impl Words {
    pub(super) fn learn_room(&mut self, room: &Room) {
        if self.rooms.len() < ROOMS && !self.rooms.contains(room) {
            self.rooms.push(room.clone());
            self.is_changed = true;
        }
    }

    pub(super) fn nick_of(&self, peer: &PeerId) -> Option<&Nick> {
        self.nicks.iter().find(|(other, _)| other == peer).map(|(_, nick)| nick)
    }

    pub(super) fn learn_nick(&mut self, peer: &PeerId, nick: Option<&Nick>) {
        let Some(nick) = nick else { return };
        if self.nicks.first().is_some_and(|(latest, name)| latest == peer && name == nick) {
            return;
        }
        self.is_changed = true;
        self.nicks.retain(|(other, _)| other != peer);
        self.nicks.truncate(COMPLETED_NICKS - 1);
        self.nicks.insert(0, (*peer, nick.clone()));
    }

    /// Returns whether the completions have changed since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    pub(super) fn completions(&self) -> Completions {
        Completions {
            rooms: self.rooms.iter().map(ToString::to_string).collect(),
            nicks: self.nicks.iter().map(|(_, nick)| warren_model::label::name(nick.as_str())).collect(),
        }
    }
}

impl Completions {
    /// Returns the completions of the word that begins at byte `start`: commands, rooms or nicknames,
    /// depending on what precedes it.
    pub(super) fn of(&self, text: &str, start: usize) -> Vec<String> {
        let (before, word) = text.split_at(start);
        let words: Vec<String> = match before.trim() {
            "" if word.starts_with('/') => chat::names(),
            "/join" | "/leave" => self.rooms.clone(),
            // The line addresses a member.
            "" => self.nicks.iter().map(|nick| format!("{nick}: ")).collect(),
            _ => self.nicks.clone(),
        };
        let lowercase = |text: &str| text.chars().flat_map(char::to_lowercase).collect::<String>();
        let word = lowercase(word);
        words.into_iter().filter(|candidate| lowercase(candidate).starts_with(&word)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_line_of_the_same_member_changes_nothing() {
        let (mut words, [dora, emil]) = (Words::default(), warren_base::testing::peers());
        let changes = [(dora, "Dora"), (dora, "Dora"), (emil, "Emil"), (emil, "E.")].map(|(peer, nick)| {
            words.learn_room(&"den".parse().expect("valid"));
            words.learn_nick(&peer, Some(&nick.parse().expect("valid")));
            words.take_change()
        });
        assert_eq!(changes, [true, false, true, true]);
    }

    #[test]
    fn words_are_completed_by_their_place() {
        let mut words = Words::default();
        words.learn_room(&"den".parse().expect("valid"));
        words.learn_nick(&PeerId::random(), Some(&"Dora".parse().expect("valid")));
        assert_eq!(words.completions().of("/j", 0), ["/join "]);
        assert_eq!(words.completions().of("/join d", 6), ["den"]);
        assert_eq!(words.completions().of("do", 0), ["Dora: "]);
        assert_eq!(words.completions().of("hi d", 3), ["Dora"]);
    }
}
