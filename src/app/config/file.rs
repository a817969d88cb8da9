//! Reads the configuration file, which has the options of the command line, one per line, and the file of
//! `--room-file`. Errors name the line that has caused them.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

use warren_base::{
    files::os_text,
    store,
    text_input::{self, entries, without_comment},
};
use warren_engine::{
    backup::OptionFiles,
    settings::{ConfigError, rooms::named_rooms},
};
use warren_model::{Room, error_stream::print_error, features, limits::ROOM_NAME_BYTES};

use super::check;
use crate::app::{
    cli::{Line, Mode, NodeOptions, Values},
    limits,
};

/// The environment file of this process's service, if it was blank at the start. The service manager reads that file
/// only then, so a reload must not see a later repair.
pub(super) static BLANK_ENVIRONMENT_FILE: OnceLock<String> = OnceLock::new();

/// The path and text of a configuration file. The default value stands for no file.
#[derive(Default)]
pub(in crate::app) struct ConfigFile {
    path: PathBuf,
    text: String,
}

impl ConfigFile {
    /// Reads the file that a command line names, and returns it with its options. Each line is validated by
    /// itself, so that an error has a line number.
    pub(in crate::app) fn read(given: &NodeOptions) -> Result<(Self, NodeOptions), ConfigError> {
        let mut file = ConfigFile::default();
        let mut values = Values::new();
        if let Some(path) = &given.config {
            file.path = os_text::decode(path);
            file.text = read_text(&file.path).map_err(|why| ConfigError::File { file: path.into(), why })?;
        }
        for (number, line) in option_lines(&file.text) {
            let added = match line.name.as_str() {
                "config" => Err("'config' cannot be in a file; put all options into one file".into()),
                "check" => Err("'check' cannot be in a file; use it on the command line".into()),
                _ => line.add(given.mode, &mut values, &check_single_line),
            };
            if let Some(value) = added.map_err(|why| file.error_at(number, why))? {
                let why = format!(
                    "all of '{value}' is one value; if that is meant, put it in quotes. A comment begins with ' # ', and \
                     several values take a line each"
                );
                // Logging is not set up yet.
                print_error(&file.error_at(number, why).to_string());
            }
        }
        Ok((file, NodeOptions::given(given.mode, &values)))
    }

    /// Adds a line number to an error from validating all options together. It picks the last line with an
    /// option that the message names, unless the command line has that option too.
    pub(super) fn locate_error(&self, error: ConfigError, given: &NodeOptions) -> ConfigError {
        let why = error.to_string();
        let is_in_message = |name: &str| {
            let mut words = why.split([' ', ',', ';', ':']);
            words.any(|word| word.strip_prefix("--") == Some(name))
        };
        // A message that begins with an option and its value is about that option alone.
        let sole_option = why
            .split_once(" '")
            .and_then(|(word, _)| word.strip_prefix("--"))
            .filter(|word| !word.contains(' '));
        let is_blamed = |name: &str| {
            let is_about_other_option = sole_option.is_some_and(|option| option != name);
            !is_about_other_option && is_in_message(name) && !given.has(name)
        };
        match entries(&self.text).filter(|(_, line)| is_blamed(&Line::new(line).name)).last() {
            Some((number, _)) => self.error_at(number, why),
            None => error,
        }
    }

    /// Whether the file is a regular one without even a comment, as after a failed write. `/dev/null` is
    /// empty on purpose.
    pub(super) fn is_blank(&self) -> bool {
        self.text.trim().is_empty() && self.path.is_file()
    }

    /// Returns an error for a line of this file.
    fn error_at(&self, line: usize, why: String) -> ConfigError {
        ConfigError::Line { file: self.path.clone(), line, why }
    }
}

/// Whether a path leads to a regular file without even a comment, as after a power cut.
pub(in crate::app) fn is_blank(path: &Path) -> bool {
    // The size of an empty file tells enough, even if this user may not read the file.
    let has_no_text =
        || store::read(path, limits::CONFIG_FILE_BYTES).is_ok_and(|bytes| text_input::has_no_text(&bytes));
    path.metadata().is_ok_and(|about| about.is_file() && (about.len() == 0 || has_no_text()))
}

/// Checks the environment file that belongs to a configuration file: `warren.env` beside `warren.conf`, from which the
/// system service gets `--no-public-rooms`.
pub(in crate::app) fn note_environment_file(config: &Path) {
    let path = config.with_extension("env");
    if config.ends_with("warren.conf") && is_blank(&path) {
        BLANK_ENVIRONMENT_FILE.get_or_init(|| os_text::encode(path));
    }
}

/// Reads a file of options or rooms. A blank one is no error, since the node may be the only way to its machine.
fn read_text(path: &Path) -> Result<String, String> {
    text_input::read(path, limits::CONFIG_FILE_BYTES)
        .or_else(|why| if is_blank(path) { Ok(String::new()) } else { Err(why) })
}

/// Whether the text of a configuration file sets `--no-public-rooms`, or has an invalid line that seems meant
/// to. The other lines need not be valid, since an error in them may be the reason why no node is running.
pub(in crate::app) fn forbids_public_rooms(text: &str) -> bool {
    let mut values = Values::new();
    // The error for a misspelt option suggests the option that is meant.
    let is_misspelt = option_lines(text).any(|(_, line)| {
        line.add(Mode::Run, &mut values, &|_| Ok(())).is_err_and(|why| why.contains("public-room"))
    });
    is_misspelt || NodeOptions::given(Mode::Run, &values).no_public_rooms
}

/// Returns the paths of the files that options name.
pub(in crate::app) fn named_files(options: &NodeOptions) -> OptionFiles {
    let NodeOptions { config, room_file, mqtt_users, mqtt_acl, mqtt_cert, mqtt_key, .. } = options;
    [config, room_file, mqtt_users, mqtt_acl, mqtt_cert, mqtt_key]
        .map(|path| path.as_deref().map(os_text::decode))
}

/// Like [`named_files`], for the text of a configuration file.
pub(in crate::app) fn files_named_in(text: &str) -> OptionFiles {
    // An invalid line must not hide the files of the others.
    named_files(&valid_options(text, Mode::Run, &|_| Ok(())).0)
}

/// Returns the options of the lines that can be parsed and pass `check`, and the other lines as `name value`.
pub(super) fn valid_options(
    text: &str,
    mode: Mode,
    check: &dyn Fn(NodeOptions) -> Result<(), String>,
) -> (NodeOptions, Vec<String>) {
    let mut values = Values::new();
    let mut invalid = Vec::new();
    for (_, line) in option_lines(text) {
        if line.add(mode, &mut values, check).is_err() {
            invalid.push(format!("{} {}", line.name, line.value.unwrap_or_default()));
        }
    }
    (NodeOptions::given(mode, &values), invalid)
}

/// Returns the names of the options in a file, as the user has written them.
pub(in crate::app) fn option_names(bytes: &[u8]) -> Vec<String> {
    option_lines(&text_input::decode(bytes)).map(|(_, line)| line.name).collect()
}

/// Reads the rooms and invitations in the file of `--room-file`.
pub(crate) fn room_file(path: &str) -> Result<Vec<String>, ConfigError> {
    let error = |why: String| ConfigError::RoomFile { file: path.into(), why };
    let text = read_text(&os_text::decode(path)).map_err(error)?;
    let mut rooms = Vec::new();
    for (number, line) in entries(&text) {
        let room = without_comment(line).to_owned();
        // This call only validates the room, so that an error has its line number.
        named_rooms(std::slice::from_ref(&room), &[]).map_err(|e| error(format!("line {number}: {e}")))?;
        // `room=den` and `den,attic` are taken as one name each, which is probably not what the user means.
        let looks_like_option = room.starts_with("room=") || room.starts_with("room:");
        if (looks_like_option || room.contains(',')) && room.len() <= ROOM_NAME_BYTES {
            print_error(&format!("'{path}', line {number}: all of '{room}' is one room; give each a line"));
        }
        rooms.push(room);
    }
    Ok(rooms)
}

/// Returns the rooms that a node without private rooms enters as public ones, given the texts of its configuration
/// file and its file of rooms.
pub(in crate::app) fn public_rooms_in(config: &str, room_file: &str) -> Vec<Room> {
    let mut values = Values::new();
    let is_valid =
        option_lines(config).all(|(_, line)| line.add(Mode::Run, &mut values, &|_| Ok(())).is_ok());
    let mut options = NodeOptions::given(Mode::Run, &values);
    if !is_valid || options.no_public_rooms {
        return Vec::new();
    }
    options.room.extend(entries(room_file).map(|(_, line)| without_comment(line).to_owned()));
    if options.mqtt_public {
        options.room.extend(options.mqtt_room.take());
    }
    let mut named = named_rooms(&options.room, &[]).unwrap_or_default();
    named.rooms.retain(|room| named.secrets.iter().all(|(private, _)| private != room));
    named.rooms
}

/// Whether a file has comments and nothing else, and so is empty on purpose.
pub(super) fn has_only_comments(path: &str) -> bool {
    let text = text_input::read(&os_text::decode(path), limits::CONFIG_FILE_BYTES);
    text.is_ok_and(|text| !text.trim().is_empty() && entries(&text).next().is_none())
}

/// Returns the lines that have options, with their line numbers.
fn option_lines(text: &str) -> impl Iterator<Item = (usize, Line<'_>)> {
    // Skip comments in the style of other formats, the start of a YAML document, and the fences of a copied
    // example.
    let is_option =
        |line: &str| ![";", "//", "```"].iter().any(|mark| line.starts_with(mark)) && line != "---";
    entries(text).filter(move |(_, line)| is_option(line)).map(|(number, line)| (number, Line::new(line)))
}

/// Validates the options of a single line, and ignores the errors that other lines may resolve.
fn check_single_line(mut options: NodeOptions) -> Result<(), String> {
    super::without_rooms::leave_out(&mut options);
    if features::WEB.is_built {
        // `web-host` needs `web`, which may be in another line or on the command line, so `true` pretends
        // that `web` is given. The check of all options reports if it is missing.
        warren_engine::settings::sites::web_hosts(&std::mem::take(&mut options.web_host), true)
            .map_err(|e| e.to_string())?;
    }
    // Names of contacts cannot be resolved yet, since another line may say where the contacts are stored.
    let options = if features::PAIRING.is_built { super::names::remove_names(options) } else { options };
    match check(options) {
        // The MQTT options depend on each other, so they are checked with all lines together.
        Ok(_) | Err(ConfigError::Mqtt(_)) => Ok(()),
        Err(e) => Err(e.to_string()),
    }
}
