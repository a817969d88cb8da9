//! Locates the configuration and the state of a user's node, as a shell or the user's systemd sees them.
//!
//! A user's systemd does not read the shell's profile. If their directories differ, `warren up` passes those
//! of the shell to the service in a drop-in (a file that extends a unit). Other commands read the drop-in to
//! find the service's files.

use std::{
    env,
    path::{Path, PathBuf},
};

use warren_base::{files::os_text, store, text_input};
use warren_engine::settings::{IdentitySource, Kept};

use crate::app::{cli::Line, limits::CONFIG_FILE_BYTES};

/// Path of the drop-in, relative to a unit directory. Its name sorts before the `override.conf` of
/// `systemctl edit`, which therefore takes precedence.
pub(crate) const DROP_IN: &str = "warren.service.d/10-warren-up.conf";

/// The base directories of the XDG specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UserDirs {
    pub(crate) home: PathBuf,
    pub(crate) config: PathBuf,
    pub(crate) state: PathBuf,
}

/// The paths of a user's node, with the options of its configuration file applied.
pub(crate) struct NodeFiles {
    pub(crate) key: PathBuf,
    /// The paths of the state files.
    pub(crate) kept: Kept,
    /// The control socket, if the configuration file names one.
    pub(crate) control: Option<PathBuf>,
}

/// Environment variables. The last assignment of a name counts.
#[derive(Clone, Default)]
pub(crate) struct Variables(Vec<(String, PathBuf)>);

impl UserDirs {
    /// Returns the directories of this process, or `None` if it has no home directory.
    pub(crate) fn of_process() -> Option<Self> {
        Variables::of_process().dirs()
    }

    /// Returns the directories that apply when no XDG variable is set.
    pub(crate) fn in_home(home: &Path) -> Self {
        UserDirs { home: home.into(), config: home.join(".config"), state: home.join(".local/state") }
    }

    /// Returns the directories of the service of the user with this home directory, without asking systemd.
    pub(crate) fn of_service(home: &Path) -> Self {
        let drop_in = read(&home.join(".config/systemd/user").join(DROP_IN));
        Variables::default().with_drop_in(&drop_in).dirs().unwrap_or_else(|| Self::in_home(home))
    }

    pub(crate) fn config_file(&self) -> PathBuf {
        self.config.join("warren/warren.conf")
    }

    pub(crate) fn usual_key(&self) -> PathBuf {
        self.state.join("warren/identity.key")
    }

    /// Returns the node's paths according to the configuration file. Unrelated lines need not be valid.
    pub(crate) fn node_files(&self) -> NodeFiles {
        let text = read(&self.config_file());
        let option = |name: &str| {
            let lines = text_input::entries(&text).map(|(_, line)| Line::new(line));
            lines.filter(|line| line.name == name).filter_map(|line| line.value).last()
        };
        let named_dir = option("state-dir").map(|value| self.resolve(value));
        let dir = named_dir.clone().unwrap_or_else(|| self.state.join("warren"));
        let named_key = option("identity").map(|value| self.resolve(value));
        let kept = named_key.clone().and_then(|key| Kept::new(&IdentitySource::File(key), named_dir));
        NodeFiles {
            key: named_key.unwrap_or_else(|| dir.join("identity.key")),
            kept: kept.unwrap_or_else(|| Kept::in_dir(&dir)),
            control: option("control").filter(|value| *value != "off").map(|value| self.resolve(value)),
        }
    }

    /// Resolves a path of the configuration as the service does, whose working directory is the home directory.
    fn resolve(&self, value: &str) -> PathBuf {
        let in_home = ["~/", "$HOME/", "${HOME}/"].iter().find_map(|prefix| value.strip_prefix(prefix));
        self.home.join(in_home.unwrap_or(value))
    }
}

impl Variables {
    pub(crate) fn of_process() -> Self {
        Variables(env::vars_os().map(|(name, value)| (os_text::encode(name), value.into())).collect())
    }

    /// Parses the output of `systemctl show-environment`.
    pub(crate) fn of_manager(output: &str) -> Self {
        let assignments = output.lines().filter_map(|line| line.split_once('='));
        Variables(assignments.map(|(name, value)| (name.into(), unquote(value).into())).collect())
    }

    /// Adds the assignments of a drop-in that `warren up` has written.
    pub(crate) fn with_drop_in(mut self, text: &str) -> Self {
        for word in text.lines().filter_map(|line| line.strip_prefix("Environment=")) {
            // A unit file writes a literal `%` as `%%`.
            if let Some((name, value)) = unquote(word).replace("%%", "%").split_once('=') {
                self.0.push((name.into(), value.into()));
            }
        }
        self
    }

    /// Sets `HOME`, unless it is set.
    pub(crate) fn or_home(mut self, home: &Path) -> Self {
        if self.path("HOME").is_none() {
            self.0.push(("HOME".into(), home.into()));
        }
        self
    }

    /// Returns the value of a variable if it is an absolute path. The XDG specification ignores relative
    /// paths.
    pub(crate) fn path(&self, name: &str) -> Option<&Path> {
        let (_, value) = self.0.iter().rfind(|(other, _)| other == name)?;
        value.is_absolute().then_some(value)
    }

    /// Returns the directories that these variables select, or `None` without `HOME`.
    pub(crate) fn dirs(&self) -> Option<UserDirs> {
        let usual = UserDirs::in_home(self.path("HOME")?);
        Some(UserDirs {
            config: self.path("XDG_CONFIG_HOME").map_or(usual.config, PathBuf::from),
            state: self.path("XDG_STATE_HOME").map_or(usual.state, PathBuf::from),
            home: usual.home,
        })
    }
}

/// Returns the text of a small file, or an empty text if the file cannot be read.
pub(crate) fn read(path: &Path) -> String {
    text_input::decode(&store::read(path, CONFIG_FILE_BYTES).unwrap_or_default())
}

/// Removes the quotes and backslashes with which systemd writes a word, as `$'it\'s'` or `"a \"b\""`.
pub(crate) fn unquote(word: &str) -> String {
    let Some(inner) = word.strip_prefix("$'").or_else(|| word.strip_prefix('"')) else {
        return word.into();
    };
    let closing = if word.starts_with('"') { '"' } else { '\'' };
    let mut text = String::new();
    let mut chars = inner.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => text.extend(chars.next()),
            _ if c == closing => break,
            _ => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use warren_base::{files, testing::TestDir};

    use super::*;

    #[test]
    fn the_managers_variables_are_read_with_their_quotes() {
        let output = "HOME=/srv/ada\nXDG_STATE_HOME=$'/srv/ada\\'s $tate'\nXDG_CONFIG_HOME=relative\n";
        let dirs = Variables::of_manager(output).dirs().expect("a home");
        assert_eq!(dirs.state, Path::new("/srv/ada's $tate"));
        assert_eq!(dirs.config, Path::new("/srv/ada/.config"));
    }

    #[test]
    fn the_configuration_moves_the_files_of_a_node() {
        let home = TestDir::new();
        let dirs = UserDirs::in_home(&home.0.join("ada"));
        assert_eq!(dirs.node_files().key, dirs.usual_key());
        for (text, key, contacts, control) in [
            ("state-dir ~/node\ncontrol off", "node/identity.key", "node/contacts", None),
            ("rooom\nidentity = \"a key\"\ncontrol socket", "a key", "a key.contacts", Some("socket")),
        ] {
            files::write_atomically(&dirs.config_file(), text.as_bytes()).expect("writes");
            let found = dirs.node_files();
            assert_eq!(found.key, dirs.home.join(key));
            assert_eq!(found.kept.contacts(), dirs.home.join(contacts));
            assert_eq!(found.control, control.map(|name| dirs.home.join(name)));
        }
    }
}
