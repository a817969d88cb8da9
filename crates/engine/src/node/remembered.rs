//! The file `remembered`, which stores the user's choices for the next start: the answer about the mainline
//! DHT, and with [`Config::remembers`] also the nickname and the rooms.
//!
//! ```text
//! warren remembered 1
//! mainline on
//! nick Ada L.
//! room family
//! room den
//! inviter den 16Uiu2HAm...
//! ```
//!
//! `mainline used` is not an answer of the user. It records that an option had turned the DHT on, so the
//! rooms may need it.
//!
//! The line `room lobby` appears twice if the user has joined the lobby explicitly.

use libp2p::PeerId;
use warren_base::{store::StateFile, text_input};
use warren_model::{DEFAULT_ROOM, Nick, Room, features, is_lobby, limits};

use crate::{files, limits::REMEMBERED_FILE_BYTES, settings::Config};

const HEADER: &str = "warren remembered 1";

/// The contents of the file, and the file itself.
#[derive(Default)]
pub struct Remembered {
    file: StateFile,
    /// The current contents of the file. An unchanged text is not written again, to spare the flash.
    file_text: String,
    /// The user's answer about the mainline DHT. `None` if there is none yet.
    mainline: Option<bool>,
    /// Whether the node has run with `--mainline` while the user had not answered.
    has_used_mainline: bool,
    nick: Option<Nick>,
    /// A room stays in this list until the user leaves it, even if a start names other rooms.
    rooms: Vec<Room>,
    /// Whether the lobby is among the rooms by the user's choice, and not by default.
    is_lobby_named: bool,
    /// For some public rooms, the inviter that can be found in the mainline DHT. Nothing else leads to such a
    /// room through the DHT.
    inviters: Vec<(Room, PeerId)>,
    /// Whether the nickname and the rooms are remembered. If not, the stored ones are neither used nor
    /// changed.
    remembers_nick_and_rooms: bool,
    /// Whether a person types into this node's terminal.
    is_interactive: bool,
}

impl Remembered {
    pub(super) fn open(config: &Config) -> Self {
        if !features::MAINLINE.is_built && !features::HISTORY.is_built {
            return Remembered::default();
        }
        let path = config.kept.as_ref().map(|kept| kept.named("remembered"));
        if let Some(path) = &path {
            files::remove_leftovers(path);
        }
        let (file, bytes) = StateFile::open(path.as_deref(), REMEMBERED_FILE_BYTES, &config.faults);
        let (this, is_valid) = Self::parse(bytes.as_deref());
        if !is_valid {
            file.set_damaged();
        }
        Remembered {
            file,
            remembers_nick_and_rooms: config.remembers,
            is_interactive: config.is_interactive,
            ..this
        }
    }

    /// Parses a file, and also returns whether all of it was understood.
    pub fn parse(bytes: Option<&[u8]>) -> (Self, bool) {
        let text = bytes.map_or(HEADER.into(), text_input::decode);
        let mut this = Remembered { file_text: text, ..Remembered::default() };
        let is_valid = this.read();
        (this, is_valid)
    }

    /// Reads the file if it has just become readable, and returns whether it has. Choices since the start win
    /// over those in the file.
    pub(super) fn take_recovered(&mut self) -> bool {
        let Some(bytes) = self.file.take_recovered() else { return false };
        let (mut stored, is_valid) = Self::parse(bytes.as_deref());
        if !is_valid {
            self.file.set_damaged();
        }
        // Unless the user joined the lobby explicitly, it was only a substitute for the rooms that could not
        // be read.
        self.rooms.retain(|room| {
            let is_substitute = !self.is_lobby_named && is_lobby(room);
            !stored.rooms.contains(room) && !is_substitute
        });
        stored.rooms.append(&mut self.rooms);
        stored.rooms.truncate(limits::ROOMS);
        self.inviters.append(&mut stored.inviters);
        self.rooms = stored.rooms;
        self.file_text = stored.file_text;
        self.nick = self.nick.take().or(stored.nick);
        self.mainline = self.mainline.or(stored.mainline);
        self.has_used_mainline |= stored.has_used_mainline;
        self.is_lobby_named |= stored.is_lobby_named;
        self.save();
        true
    }

    /// Parses the valid lines of `file_text`, and returns whether all lines were valid.
    fn read(&mut self) -> bool {
        let text = std::mem::take(&mut self.file_text);
        let mut is_valid = text.starts_with(HEADER);
        for line in text.lines().filter(|line| *line != HEADER && !line.is_empty()) {
            if self.read_line(line).is_none() {
                is_valid = false;
            }
        }
        self.file_text = text;
        is_valid
    }

    /// Parses one line. Returns `None` if the line is invalid.
    fn read_line(&mut self, line: &str) -> Option<()> {
        match line.split_once(' ')? {
            ("mainline", word @ ("on" | "off")) => self.mainline = Some(word == "on"),
            ("mainline", "used") => self.has_used_mainline = true,
            ("nick", word) => self.nick = Some(word.parse().ok()?),
            ("room", DEFAULT_ROOM) if self.rooms.iter().any(is_lobby) => self.is_lobby_named = true,
            ("room", word) if self.rooms.len() < limits::ROOMS => self.rooms.push(word.parse().ok()?),
            ("inviter", words) if words.len() <= limits::ROOM_NAME_BYTES + 1 + limits::PEER_ID_CHARS => {
                let (room, peer) = words.split_once(' ')?;
                self.inviters.push((room.parse().ok()?, peer.parse().ok()?));
            }
            _ => return None,
        }
        Some(())
    }

    fn remembers_nick_and_rooms(&self) -> bool {
        features::HISTORY.is_built && self.remembers_nick_and_rooms
    }

    pub(super) fn file(&self) -> &StateFile {
        &self.file
    }

    #[cfg(any(test, feature = "fuzzing"))]
    pub(super) fn text(&self) -> &str {
        &self.file_text
    }

    /// Returns the user's answer about the mainline DHT, if there is one.
    pub(super) fn mainline(&self) -> Option<bool> {
        self.mainline
    }

    pub(super) fn is_interactive(&self) -> bool {
        self.is_interactive
    }

    pub(super) fn nick(&self) -> Option<Nick> {
        if self.remembers_nick_and_rooms() { self.nick.clone() } else { None }
    }

    pub(super) fn rooms(&self) -> Vec<Room> {
        if self.remembers_nick_and_rooms() { self.rooms.clone() } else { Vec::new() }
    }

    pub(super) fn is_lobby_named(&self) -> bool {
        self.remembers_nick_and_rooms() && self.is_lobby_named
    }

    pub(super) fn set_lobby_named(&mut self, is_named: bool) {
        if self.remembers_nick_and_rooms() && self.is_lobby_named != is_named {
            self.is_lobby_named = is_named;
            self.save();
        }
    }

    /// Whether the node relies on this file for its rooms, and has no prompt that shows a person which room
    /// it is in.
    pub(super) fn is_unattended(&self) -> bool {
        self.remembers_nick_and_rooms() && !self.is_interactive
    }

    pub(super) fn inviters(&self) -> Vec<(Room, PeerId)> {
        if self.remembers_nick_and_rooms() && features::MAINLINE.is_built {
            self.inviters.clone()
        } else {
            Vec::new()
        }
    }

    pub(super) fn set_inviter(&mut self, room: &Room, peer: PeerId) {
        if self.remembers_nick_and_rooms() && self.rooms.contains(room) {
            self.inviters.retain(|(other, _)| other != room);
            self.inviters.push((room.clone(), peer));
            self.save();
        }
    }

    pub(super) fn set_mainline(&mut self, is_on: bool) {
        self.mainline = Some(is_on);
        self.save();
    }

    /// Records whether `--mainline` turns the DHT on. Unlike an answer, the option holds only for one start.
    ///
    /// Returns whether this start lacks the option that an earlier start had, so that the user should be
    /// asked. Returns `None` if the user has answered already, or if nothing is remembered.
    pub(super) fn on_mainline_option(&mut self, is_on: bool) -> Option<bool> {
        if !self.remembers_nick_and_rooms() || self.mainline.is_some() {
            return None;
        }
        if is_on {
            self.has_used_mainline = true;
            self.save();
        }
        Some(self.has_used_mainline && !is_on)
    }

    pub(super) fn set_nick(&mut self, nick: Option<&Nick>) {
        if self.remembers_nick_and_rooms() {
            self.nick = nick.cloned();
            self.save();
        }
    }

    /// Remembers a room. If the list is full, it first drops the rooms that are not in `joined_rooms`.
    ///
    /// At a terminal the room goes to the front, because typed lines go to this room now, and should after a
    /// restart. Otherwise it goes to the end, because programs rely on the order in which they joined.
    pub(super) fn on_joined(&mut self, room: &Room, joined_rooms: &[Room]) {
        let is_known = self.rooms.contains(room);
        let keeps_position = is_known && !self.is_interactive;
        if !self.remembers_nick_and_rooms() || keeps_position {
            return;
        }
        let is_full = self.rooms.len() >= limits::ROOMS && !is_known;
        self.rooms.retain(|other| other != room && (!is_full || joined_rooms.contains(other)));
        let position = if self.is_interactive { 0 } else { self.rooms.len() };
        self.rooms.insert(position, room.clone());
        self.save();
    }

    pub(super) fn on_left(&mut self, room: &Room) {
        if self.remembers_nick_and_rooms() {
            self.rooms.retain(|other| other != room);
            self.save();
        }
    }

    /// Writes the file, unless its contents would stay the same.
    pub(super) fn save(&mut self) {
        let mut text = format!("{HEADER}\n");
        let mut line = |name: &str, value: &str| text.extend([name, value, "\n"]);
        match self.mainline {
            Some(is_on) => line("mainline ", if is_on { "on" } else { "off" }),
            None if self.has_used_mainline => line("mainline ", "used"),
            None => {}
        }
        if let Some(nick) = &self.nick {
            line("nick ", nick.as_str());
        }
        for room in &self.rooms {
            line("room ", room.as_str());
        }
        if self.is_lobby_named && self.rooms.iter().any(is_lobby) {
            line("room ", DEFAULT_ROOM);
        }
        self.inviters.retain(|(room, _)| self.rooms.contains(room));
        for (room, peer) in &self.inviters {
            line("inviter ", &format!("{room} {peer}"));
        }
        if text != self.file_text {
            self.file.write(text.clone().into_bytes());
            self.file_text = text;
        }
    }
}

#[cfg(feature = "history")]
#[cfg(test)]
mod tests {
    use super::*;

    fn rooms(names: &[&str]) -> Vec<Room> {
        names.iter().map(|name| name.parse().expect("valid")).collect()
    }

    fn read(text: &str) -> (Remembered, bool) {
        let mut read =
            Remembered { file_text: text.into(), remembers_nick_and_rooms: true, ..Remembered::default() };
        let is_valid = read.read();
        (read, is_valid)
    }

    #[test]
    fn a_damaged_line_costs_only_itself_and_is_never_a_yes() {
        let (read, is_valid) =
            read("warren remembered 1\nmainline o\nroom a b\nnick Ada L.\n\u{fffd}\nroom den\n");
        assert!(!is_valid && read.mainline.is_none());
        assert_eq!((read.rooms(), read.nick()), (rooms(&["den"]), "Ada L.".parse().ok()));
    }

    #[test]
    fn a_terminal_returns_to_its_last_room_and_a_service_to_its_first() {
        let joined = rooms(&["den", "attic", "hall"]);
        for (is_interactive, wanted) in [(true, ["attic", "hall", "den"]), (false, ["den", "attic", "hall"])]
        {
            let mut before =
                Remembered { remembers_nick_and_rooms: true, is_interactive, ..Remembered::default() };
            [0, 1, 2, 1].into_iter().for_each(|at| before.on_joined(&joined[at], &joined));
            let (after, is_valid) = read(&before.file_text);
            assert_eq!((after.rooms(), is_valid), (rooms(&wanted), true));
        }
    }

    #[test]
    #[cfg(feature = "mainline")]
    fn the_latest_inviter_is_kept_for_as_long_as_its_room() {
        let (joined, peer) = (rooms(&["den", "attic"]), PeerId::random());
        let mut before = Remembered { remembers_nick_and_rooms: true, ..Remembered::default() };
        for room in &joined {
            before.on_joined(room, &joined);
            before.set_inviter(room, PeerId::random());
        }
        before.set_inviter(&joined[0], peer);
        before.on_left(&joined[1]);
        assert_eq!(read(&before.file_text).0.inviters(), [(joined[0].clone(), peer)]);
    }

    #[test]
    fn rooms_of_earlier_starts_make_way_when_there_are_too_many() {
        let all: Vec<Room> = (0..=limits::ROOMS).map(|n| n.to_string().parse().expect("valid")).collect();
        let mut remembered = Remembered { remembers_nick_and_rooms: true, ..Remembered::default() };
        let joined = &all[limits::ROOMS - 1..];
        all.iter().for_each(|room| remembered.on_joined(room, joined));
        assert_eq!(remembered.rooms(), joined);
    }
}
