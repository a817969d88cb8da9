//! Prevents `pub` and `sub` from entering a public room when the user means a private room of the same name.
//!
//! That could happen if the private room belongs to a local node that the command does not reach, because the
//! node is stopped, still starting, or inaccessible to this user. So this module reads that node's files: its
//! [`NameNotes`] (lists of room names), its state directory, and the invitations in its configuration.
//!
//! If such a node has private rooms, a name that it does not know may be one of theirs with a typing error.
//! The commands then refuse the name, as that node would. So they do if that node was restored, or a file of its
//! options is blank, and no node has the name on record as public. With `--no-public-rooms`, the commands stay out of
//! all public rooms.

use std::{
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use libp2p::Multiaddr;
use warren_base::{
    files::{expanded, os_text},
    spelling, store, text_input,
};
use warren_engine::{
    api::Refusal,
    settings::{
        self,
        name_notes::{SERVICE_SOCKETS, SERVICE_STATE_DIRS, notes_dir},
    },
};
use warren_model::{Invitation, Room};
use warren_rooms::{NameNotes, RoomError};

use super::{
    CtlError,
    client::ControlClient,
    existing_sockets,
    own_node::{self, OwnNode, Start},
    sockets::{self, other_node},
};
use crate::app::{
    cli::Line,
    config::file::{forbids_public_rooms, is_blank},
    frontend::json::{Object, Reading},
    limits,
};

/// The configurations of the services on Debian and OpenWrt.
const SERVICE_FILES: [&str; 3] = ["/etc/warren/warren.conf", "/etc/warren/warren.env", "/etc/config/warren"];

/// The kind of room that the command line asks for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum RoomKind {
    /// `--no-public-rooms` was given.
    Private,
    /// `--public` was given, or the room as an invitation with an address and without a key.
    Public,
    /// The room was given only by its name.
    Either,
}

impl RoomKind {
    /// `addrs` are the addresses of the invitation that names the room, if there is one.
    pub(super) fn new(no_public_rooms: bool, public: bool, addrs: &[Multiaddr]) -> Result<Self, CtlError> {
        match (no_public_rooms, public) {
            (true, true) => Err(CtlError::Usage("give one of --public and --no-public-rooms".into())),
            (true, false) => Ok(RoomKind::Private),
            (false, false) if addrs.is_empty() => Ok(RoomKind::Either),
            (false, _) => Ok(RoomKind::Public),
        }
    }
}

/// The result of searching this machine's files for the name of a room.
struct Findings<'a> {
    room: &'a Room,
    /// A file that lists the room as private.
    listed_as_private_in: Option<PathBuf>,
    /// The names in all of those files, each with whether it is private.
    names: Vec<(Room, bool)>,
    /// Why a file that might list the room as private cannot be read.
    read_failure: Option<String>,
    /// The refusal of a node that was restored, or whose options are lost.
    doubt: Option<Refusal>,
    /// Whether a node has the room on record as a public one. That an option names the room does not count.
    is_recorded: bool,
}

/// Like [`open`](crate::app::frontend::ctl::own_node::open), but fails if the client would end up in a public
/// room by mistake, or against the configuration. Also returns whether the node is a temporary one, which
/// this command has started.
pub(super) fn open(
    room: &Room,
    room_kind: RoomKind,
    control: Option<String>,
    own: OwnNode,
    start: Start<'_>,
) -> Result<(ControlClient, bool), CtlError> {
    // Only a bare name can have been meant for a service that does not run.
    let service_files =
        if room_kind == RoomKind::Either && own.identity.is_none() { &SERVICE_FILES[..] } else { &[] };
    let (mut client, is_temporary) = match room_kind {
        RoomKind::Public => own_node::open(control, own, start)?,
        _ => open_by_name(room, room_kind, control, own, start)?,
    };
    if room_kind == RoomKind::Private {
        visit_private(&mut client, room)?;
    } else if is_temporary {
        // A temporary node has to obey a configuration that forbids public rooms: that of this user, of the
        // user who invoked `sudo`, or of a service.
        let own_file = settings::user_file();
        let sudo_dirs = if service_files.is_empty() { None } else { other_node::sudo_users_dirs() };
        let sudo_file = sudo_dirs.map(|dirs| os_text::encode(dirs.config_file()));
        let user_files = own_file.iter().chain(&sudo_file).map(String::as_str);
        let mut files = user_files.chain(service_files.iter().copied());
        let forbids = |file: &&str| forbids_public_rooms(&to_config_format(&read(&os_text::decode(file))));
        if let Some(file) = files.find(forbids) {
            visit_private(&mut client, room).map_err(|e| {
                CtlError::Failed(format!("this command uses no running node, and follows '{file}': {e}"))
            })?;
        }
    }
    Ok((client, is_temporary))
}

/// Asks the node to enter a room, and fails unless the room is private.
fn visit_private(client: &mut ControlClient, room: &Room) -> Result<(), CtlError> {
    // The counter is restored below, since --json prints the IDs of the command's own requests.
    let sent_commands = client.sent_commands;
    client
        .ask(&Object::command("visit").show("room", room).flag("sendOnly", true).flag("privateOnly", true))?;
    client.sent_commands = sent_commands;
    Ok(())
}

/// Converts the options in OpenWrt's UCI format and in `WARREN_OPTIONS` to lines of a configuration file.
/// Other lines are unchanged.
///
/// A typing error in such an option may be why the service does not run, so the conversion also accepts what
/// the service would reject: any white space, quotes and dashes, and the syntax of a shell.
fn to_config_format(text: &str) -> String {
    let mut lines = Vec::new();
    // Whether the value of `WARREN_OPTIONS` continues, after a backslash or within quotes.
    let mut is_continued = false;
    let mut is_in_quotes = false;
    for (_, line) in text_input::entries(text).filter(|(_, line)| !line.starts_with(';')) {
        let words = plain_words(text_input::without_comment(line));
        let variable_at = words.iter().take(2).position(|word| word == "WARREN_OPTIONS");
        if is_continued || variable_at.is_some() {
            let options = &words[variable_at.map_or(0, |at| at + 1)..];
            lines.push(options.join(" ").replace(" -", "\n-"));
            is_in_quotes ^= line.matches(spelling::is_quote).count() % 2 == 1;
            is_continued = is_in_quotes || line.ends_with('\\');
        } else if let Some(option) = words.join(" ").strip_prefix("option ") {
            lines.push(option.replace("enabled", "on").replace("disabled", "off"));
        } else {
            lines.push(line.into());
        }
    }
    lines.join("\n")
}

/// Splits a line at white space, quotes, backslashes and `=`. Drops invisible characters, and gives a word that
/// begins with any kind of dash the two dashes of an option.
fn plain_words(line: &str) -> Vec<String> {
    let is_separator = |c: char| c.is_whitespace() || spelling::is_quote(c) || matches!(c, '=' | '\\');
    // The hyphens, dashes and the minus sign that word processors and web pages put in place of `-`.
    let line = line.replace(|c| matches!(c, '\u{2010}'..='\u{2015}' | '\u{2212}'), "-");
    let words = line.split(is_separator).map(|word| word.replace(spelling::is_invisible, ""));
    let as_option = |word: String| {
        if word.starts_with('-') { format!("--{}", word.trim_start_matches('-')) } else { word }
    };
    words.filter(|word| !word.is_empty()).map(as_option).collect()
}

/// Returns the text of a configuration file, or an empty text if it cannot be read.
fn read(path: &Path) -> String {
    text_input::decode(&store::read(path, limits::CONFIG_FILE_BYTES).unwrap_or_default())
}

/// Connects to a node, unless that node would treat the name of a private room as a public one.
fn open_by_name(
    room: &Room,
    room_kind: RoomKind,
    control: Option<String>,
    own: OwnNode,
    start: Start<'_>,
) -> Result<(ControlClient, bool), CtlError> {
    let mut findings = Findings {
        room,
        listed_as_private_in: None,
        names: Vec::new(),
        read_failure: None,
        doubt: None,
        is_recorded: false,
    };
    // A socket that the user has set explicitly selects that node, so other nodes' files do not matter.
    let control = control.or_else(sockets::socket_from_environment);
    // An identity named `identity.key` is taken for the key of a state directory, whose private rooms are
    // searched, unless it has a file of private rooms of its own. Other identities need no search.
    match own.identity.as_deref().map(os_text::decode).as_deref() {
        Some(key)
            if key.ends_with("identity.key")
                && !store::exists(&store::with_suffix(key, ".private-rooms")) =>
        {
            findings.read_state(&key.with_file_name("private-rooms"));
        }
        None if control.is_none() => findings.search()?,
        _ => {}
    }
    let Some(refusal) = findings.refusal() else {
        return match findings.check_public() {
            Err(refusal) if room_kind == RoomKind::Either => open_for_new_name(room, &refusal, control, own),
            _ => own_node::open(control, own, start),
        };
    };
    // The room is or may be private, so only a running node will do.
    let Some(mut client) = open_running(control, own)? else { return Err(refusal) };
    let sent_commands = client.sent_commands;
    // The answering node may not be the one that has the private room. If the node is not in the room yet,
    // enter it, and check which kind of room the node takes it for.
    if findings.listed_as_private_in.is_some() && is_private_at(&mut client, room)?.is_none() {
        client.enable_room_warnings(room);
        client.ask(&Object::command("visit").show("room", room))?;
        if is_private_at(&mut client, room)? != Some(true) {
            return Err(refusal);
        }
    }
    // Restore the counter, since --json prints the IDs of the command's own requests.
    client.sent_commands = sent_commands;
    Ok((client, false))
}

/// Connects to a running node for a name that the files of this machine's nodes lack. Fails with `refusal`
/// unless that node is in the room, or has private rooms and so checks the name itself.
fn open_for_new_name(
    room: &Room,
    refusal: &Refusal,
    control: Option<String>,
    own: OwnNode,
) -> Result<(ControlClient, bool), CtlError> {
    if let Some(mut client) = open_running(control, own)? {
        let sent_commands = client.sent_commands;
        let me = client.ask(&Object::command("whoami"))?.value;
        client.sent_commands = sent_commands;
        if me.texts("rooms").contains(&room.as_str())
            || !me.texts("privateRooms").is_empty()
            || me.has("needsRoom")
        {
            return Ok((client, false));
        }
    }
    Err(CtlError::Failed(refusal.to_string()))
}

/// Connects to a running node, or returns `None` if the command would need a temporary one.
fn open_running(control: Option<String>, own: OwnNode) -> Result<Option<ControlClient>, CtlError> {
    match own_node::open(control, own, &|_| Err(String::new())) {
        Ok((client, _)) => Ok(Some(client)),
        Err(CtlError::Start(_)) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Returns whether the room is private at the node, or `None` if the node is not in the room.
fn is_private_at(client: &mut ControlClient, room: &Room) -> Result<Option<bool>, CtlError> {
    let me = client.ask(&Object::command("whoami"))?.value;
    let is_in = |list| me.texts(list).contains(&room.as_str());
    Ok(is_in("rooms").then(|| is_in("privateRooms")))
}

impl Findings<'_> {
    /// Searches the files of this user's nodes, of the user who invoked `sudo`, and of the system services.
    fn search(&mut self) -> Result<(), CtlError> {
        for dir in [
            sockets::state_dir().map(os_text::decode),
            settings::usual_state_dir(),
            settings::home_state_dir(),
        ]
        .into_iter()
        .flatten()
        {
            self.read_state(&dir.join("private-rooms"));
        }
        // Ignore errors so far: a temporary node reads the user's keys itself, and can judge damage better.
        self.read_failure = None;
        for note in notes_dir().into_iter().flat_map(fs::read_dir).flatten().flatten() {
            // A file with an extension is a mark or an unfinished write, and a broken link has expired.
            if note.path().extension().is_none() && note.path().exists() {
                self.read_names(&note.path());
            }
        }
        for file in settings::user_file().as_deref().into_iter().chain(SERVICE_FILES) {
            self.read_configuration(&os_text::decode(file));
        }
        if let Some(dirs) = other_node::sudo_users_dirs() {
            self.read_state(&dirs.node_files().kept.private_rooms);
            self.read_invitations(&dirs.config_file());
        }
        let has_note = |socket: &Path| store::exists(&NameNotes::beside(socket));
        let failure_before_services = self.read_failure.clone();
        for dir in SERVICE_STATE_DIRS {
            self.read_state(&Path::new(dir).join("private-rooms"));
        }
        if let Some(socket) = SERVICE_SOCKETS.map(Path::new).into_iter().find(|socket| has_note(socket)) {
            // The list of room names beside the service's socket stands in for a state directory that this
            // user cannot read.
            self.read_failure = failure_before_services;
            self.read_names(&NameNotes::beside(socket));
        }
        // A socket that this user may not open, and that has no such list, may hide a node with the room.
        for socket in existing_sockets(None)?.into_iter().filter(|socket| !has_note(socket)) {
            if let Err(e) = rustix::fs::access(&socket, rustix::fs::Access::WRITE_OK) {
                self.on_error(&socket, &e.into());
            }
        }
        Ok(())
    }

    /// Searches a list of room names, and returns whether it has the room, be it as private or as public.
    fn read_names(&mut self, path: &Path) -> bool {
        if store::exists(&warren_rooms::known_names::restore_mark(path)) {
            self.doubt =
                Some(Refusal::from(RoomError::Withheld { room: self.room.clone(), blank_file: None }));
        }
        let found =
            warren_rooms::noted_names::is_private(path, self.room).inspect_err(|e| self.on_error(path, e));
        if let Ok((names, _)) = warren_rooms::noted_names::read(path) {
            self.names.extend(names);
        }
        match found {
            Ok(Some(true)) => self.listed_as_private_in = Some(path.into()),
            Ok(Some(false)) => self.is_recorded = true,
            _ => {}
        }
        matches!(found, Ok(Some(_)))
    }

    /// Searches the list of room names beside `keys`, which is a node's file of private rooms.
    fn read_state(&mut self, keys: &Path) {
        let names = NameNotes::beside(keys);
        // The list may be incomplete if it is missing beside existing keys, or if the keys were damaged.
        let lacks_list = store::exists(keys) && !store::exists(&names);
        let may_be_incomplete = lacks_list || store::damaged_copy(keys).is_some();
        if self.read_names(&names) {
            return;
        }
        // A replaced file may be damaged, as the reason for its restore, so its errors are ignored.
        let read_failure = self.read_failure.take();
        let is_recorded = self.is_recorded;
        for replaced in NameNotes::replaced_by_restores(keys) {
            self.read_names(&replaced);
        }
        self.read_failure = read_failure;
        self.is_recorded = is_recorded;
        if may_be_incomplete {
            self.on_error(keys, &io::Error::other("not all of its rooms are listed"));
        }
    }

    /// Searches a configuration file and the files that it names. The file need not be valid, since an error
    /// in it may be why its node is not running.
    fn read_configuration(&mut self, path: &Path) {
        let text = self.read_invitations(path);
        let options = to_config_format(&text);
        for line in text_input::entries(&options).map(|(_, line)| Line::new(line)) {
            if line.name == "room"
                && let Some(Ok(room)) = line.value.map(Room::read)
            {
                self.names.push((room, false));
            }
            let Some(value) = line.value.map(|value| os_text::decode(expanded(value))) else { continue };
            match line.name.as_str() {
                "room-file" => _ = self.read_invitations(&value),
                "state-dir" => self.read_state(&value.join("private-rooms")),
                "identity" => self.read_state(&store::with_suffix(&value, ".private-rooms")),
                _ => {}
            }
        }
    }

    /// Searches a file for an invitation to the room, and returns its text. Errors are ignored: if this user
    /// cannot read the file, the state of its node is unreadable too, and that sets `read_failure`.
    fn read_invitations(&mut self, path: &Path) -> String {
        if is_blank(path) {
            let blank_file = Some(path.display().to_string());
            self.doubt = Some(Refusal::from(RoomError::Withheld { room: self.room.clone(), blank_file }));
        }
        let text = read(path);
        for room in text_input::entries(&text).filter_map(|(_, line)| Invitation::private_room(line)) {
            if room == *self.room {
                self.listed_as_private_in = Some(path.into());
            }
            self.names.push((room, true));
        }
        text
    }

    /// Records that a file could not be read, unless the error only means that the file does not exist.
    fn on_error(&mut self, path: &Path, error: &io::Error) {
        if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) {
            self.read_failure = Some(format!("'{}': {error}", path.display()));
        }
    }

    /// Fails if a node of this machine would not take the name for that of a public room without being asked.
    fn check_public(&self) -> Result<(), Refusal> {
        match &self.doubt {
            Some(refusal) if !self.is_recorded => Err(refusal.clone()),
            _ => Ok(warren_rooms::known_names::refuse_new_public(self.room, &self.names)?),
        }
    }

    /// Returns the error to report if the room is or may be private.
    fn refusal(&self) -> Option<CtlError> {
        let (verb, source) = match &self.listed_as_private_in {
            Some(path) => ("is", format!("see '{}'", path.display())),
            None => ("may be", self.read_failure.clone()?),
        };
        Some(CtlError::Failed(format!(
            "'{}' {verb} a private room of a node that this command does not reach ({source}); start that node, {} sudo, or \
             name its socket with --control. For the public room of that name, give --identity with a new file",
            self.room,
            if other_node::check_sudo().is_ok() { "use" } else { "leave out" }
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_found_in_the_format_of_each_service() {
        for text in [
            "rooom\nno-public-rooms",
            "public_rooms: No",
            "\toption public_rooms '0'",
            "no-pubic-rooms",
            "no-public-rooms = ja",
            "WARREN_OPTIONS=\"--nick pi --no-public-rooms --no-mdns\"",
            "WARREN_OPTIONS=--nick pi\u{a0}--no-public-rooms",
            "WARREN_OPTIONS=--no-public-rooms\u{a0}--nick\tpi",
            "WARREN_OPTIONS\u{a0}= “--nick pi \u{200b}–no‑public‑rooms” # private",
            "export WARREN_OPTIONS='--nick pi\t--no-public-rooms'",
            "WARREN_OPTIONS=--nick pi \\\n--no-mdns --no-public-rooms",
            "WARREN_OPTIONS=\"--nick pi\n--no-mdns --no-public-rooms\"",
            "option\u{a0}public_rooms  “0” # private",
        ] {
            assert!(forbids_public_rooms(&to_config_format(text)), "{text}");
        }
        for text in [
            "publish no-public-rooms",
            "option public_rooms enabled",
            "#WARREN_OPTIONS=--no-public-rooms",
            "; no-public-rooms",
            "WARREN_OPTIONS=--nick pi # --no-public-rooms",
            "no-public-rooms = off",
            "option public_rooms '1'",
        ] {
            assert!(!forbids_public_rooms(&to_config_format(text)), "{text}");
        }
    }
}
