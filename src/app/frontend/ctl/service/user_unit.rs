//! Generates the systemd unit and drop-in with which `warren up` installs a user's service.
//!
//! The unit is that of Debian's package, changed to run this program. The drop-in sets environment variables,
//! so that the service uses the same configuration and state as this shell. The user's own edits are kept.

use std::path::{Path, PathBuf};

use warren_base::files::os_text;

use super::super::{
    CtlError,
    sockets::user_dirs::{DROP_IN, UserDirs, Variables, read, unquote},
};

/// The unit of Debian's package, and the program that it names.
const TEMPLATE: &str = include_str!("../warren.service");
pub(super) const PACKAGED_PROGRAM: &str = "/usr/bin/warren";

/// The parts of the template's `ExecStart` that all releases have. A line without them was written by the
/// user.
const START_PREFIX: &str = "ExecStart=/bin/sh -c 'key=";
const START_OPTIONS: &str = " run --no-stdin --remember'";

/// The directories in which packages and administrators install units for all users, in systemd's order.
const SHARED_UNIT_DIRS: [&str; 3] =
    ["/etc/systemd/user", "/usr/local/lib/systemd/user", "/usr/lib/systemd/user"];

/// The environment of a user's systemd, and the directory from which it reads that user's units.
pub(super) struct UserUnit {
    /// The environment variables of the manager, the systemd instance that runs this user's services.
    manager: Variables,
    dir: PathBuf,
}

impl UserUnit {
    /// Finds the unit directory from `unit_path`, the manager's property `UnitPath`. The manager's variables
    /// are not reliable for this, since a session can change them after its start.
    pub(super) fn new(manager: Variables, unit_path: &str) -> Option<Self> {
        // The first directory in `UnitPath` is normally `CONFIG/systemd/user.control`.
        let first = unquote(unit_path.trim());
        let config = match first.split_once("/systemd/user.control") {
            Some((config, _)) => config.into(),
            None => manager.dirs()?.config,
        };
        Some(UserUnit { manager, dir: config.join("systemd/user") })
    }

    /// Fails if the service would lose its key or its configuration by moving to the directories `wanted`.
    /// That happens when a variable is set in only some of a user's shells.
    pub(super) fn check_move(&self, wanted: &UserDirs) -> Result<(), CtlError> {
        let setup_files = ["warren.service", DROP_IN, "default.target.wants/warren.service"];
        let is_set_up = setup_files.iter().any(|name| self.dir.join(name).exists());
        let Some(current) = self.current_variables().dirs() else { return Ok(()) };
        for (used, new) in
            [(current.config_file(), wanted.config_file()), (current.usual_key(), wanted.usual_key())]
        {
            if is_set_up && used.exists() && used.canonicalize().ok() != new.canonicalize().ok() {
                return Err(CtlError::Failed(format!(
                    "your service uses '{used}', but this shell's variables lead to '{}'; to keep that node, type: \
                     XDG_CONFIG_HOME={} XDG_STATE_HOME={} warren up; to give it up, move '{used}' away",
                    new.display(),
                    shell_word(&current.config),
                    shell_word(&current.state),
                    used = used.display(),
                )));
            }
        }
        Ok(())
    }

    /// Returns the path and the text of the drop-in to write, or `None` if the service already gets these
    /// directories.
    pub(super) fn drop_in(
        &self,
        wanted: &UserDirs,
        runtime_dir: &Path,
    ) -> Result<Option<(PathBuf, String)>, CtlError> {
        let path = self.dir.join(DROP_IN);
        let key = wanted.node_files().key;
        let wants_defaults = *wanted == UserDirs::in_home(&wanted.home) && key == wanted.usual_key();
        let manager_agrees = self.manager.dirs().as_ref() == Some(wanted)
            && self.manager.path("XDG_RUNTIME_DIR").is_none_or(|dir| dir == runtime_dir);
        // The manager's agreement alone is not enough, since a session may have given the manager a variable
        // that it will lack after a reboot.
        if wants_defaults && manager_agrees && !path.exists() {
            return Ok(None);
        }
        let mut text = String::from(
            "# 'warren up' writes this file. For settings of your own: systemctl --user edit warren\n[Service]\n",
        );
        // Before it starts the node, the unit waits until no other process locks `WARREN_AWAITED_KEY`.
        for (name, value) in [
            ("HOME", wanted.home.as_path()),
            ("XDG_CONFIG_HOME", &wanted.config),
            ("XDG_STATE_HOME", &wanted.state),
            ("XDG_RUNTIME_DIR", runtime_dir),
            ("WARREN_AWAITED_KEY", &key),
        ] {
            // Normalise the path, so that a trailing slash does not change the text.
            let value = os_text::encode(PathBuf::from_iter(value.components()));
            text += &format!("Environment=\"{name}={}\"\n", escape(&value)?);
        }
        Ok((text != read(&path)).then_some((path, text)))
    }

    /// Returns the path and the text of the unit to write for `program`. Returns `None` if the existing unit
    /// already runs that program, or has a command that the user wrote.
    pub(super) fn unit(&self, program: &str) -> Result<Option<(PathBuf, String)>, CtlError> {
        let path = self.dir.join("warren.service");
        let wanted = render(program)?;
        if path.exists() {
            let current = read(&path);
            let text = with_commands_of(&current, &wanted);
            let has_changed = !text.lines().eq(current.lines());
            return Ok(has_changed.then_some((path, text)));
        }
        let mut shared = SHARED_UNIT_DIRS.iter().map(|dir| Path::new(dir).join("warren.service"));
        let is_installed = shared.find(|unit| unit.exists()).is_some_and(|unit| runs(&read(&unit), program));
        Ok((!is_installed).then_some((path, wanted)))
    }

    /// Returns the unit's path if the user wrote its command, and that command does not name `program`.
    pub(super) fn foreign_unit(&self, program: &str) -> Option<PathBuf> {
        let path = self.dir.join("warren.service");
        let text = read(&path);
        let is_written_by_user = !text.is_empty() && !text.lines().any(is_our_start);
        (is_written_by_user && !runs(&text, program)).then_some(path)
    }

    /// Returns the variables with which the service starts now.
    fn current_variables(&self) -> Variables {
        self.manager.clone().with_drop_in(&read(&self.dir.join(DROP_IN)))
    }
}

/// Returns the template with `program` in place of the packaged program.
fn render(program: &str) -> Result<String, CtlError> {
    if program.chars().all(|c| c.is_alphanumeric() || "/.-_+@".contains(c)) {
        return Ok(TEMPLATE.replace(PACKAGED_PROGRAM, program));
    }
    // Pass a path with special characters to the shell as the argument `$0`, so that the shell never parses
    // it. In a unit, `$$` stands for a literal `$`.
    let word = format!("\"{}\"", escape(program)?.replace('$', "$$"));
    let rewrite = |line: &str| match line.split_once(PACKAGED_PROGRAM) {
        Some(("ExecReload=", _)) => format!("ExecReload=/bin/sh -c 'exec \"$$0\" reload' {word}\n"),
        Some((before, after)) => format!("{before}\"$$0\"{after} {word}\n"),
        None => format!("{line}\n"),
    };
    Ok(TEMPLATE.lines().map(rewrite).collect())
}

/// Returns the unit `current` with the commands of `wanted`, if it came from the template. Other lines stay.
fn with_commands_of(current: &str, wanted: &str) -> String {
    if !current.lines().any(is_our_start) {
        return current.into();
    }
    let is_our_reload = |line: &str| {
        line.starts_with("ExecReload=") && (line.ends_with(" reload") || line.contains(" reload' "))
    };
    let mut text = String::new();
    for line in current.lines() {
        let is_counterpart = |other: &&str| {
            (is_our_start(line) && is_our_start(other)) || (is_our_reload(line) && is_our_reload(other))
        };
        text += wanted.lines().find(is_counterpart).unwrap_or(line);
        text.push('\n');
    }
    text
}

/// Whether a line is an `ExecStart` that came from the template.
fn is_our_start(line: &str) -> bool {
    line.starts_with(START_PREFIX) && line.contains(START_OPTIONS)
}

/// Returns whether the `ExecStart` of a unit names a program.
pub(super) fn runs(unit: &str, program: &str) -> bool {
    let mut commands = unit.lines().filter_map(|line| line.strip_prefix("ExecStart="));
    commands.any(|command| command.split(' ').any(|word| word == program))
}

/// Escapes a path for use between double quotes in a unit.
fn escape(path: &str) -> Result<String, CtlError> {
    // This also rejects a path that is not UTF-8, since `os_text` marks such bytes with a control character.
    if path.contains(char::is_control) {
        return Err(CtlError::Failed(format!(
            "a systemd unit cannot name '{}'; use a path in UTF-8 without control characters",
            os_text::shown(path).escape_debug()
        )));
    }
    Ok(path.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%"))
}

fn shell_word(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use warren_base::{files, testing::TestDir};

    use super::*;

    const RUNTIME_DIR: &str = "/run/user/7";

    fn unit_in(home: &Path, variables: &str) -> UserUnit {
        UserUnit::new(Variables::of_manager(variables).or_home(home), "").expect("a home")
    }

    fn write(file: Option<(PathBuf, String)>) -> String {
        let (path, text) = file.expect("a file to write");
        files::write_atomically(&path, text.as_bytes()).expect("writes");
        text
    }

    #[test]
    fn units_go_where_the_manager_looks_whatever_a_session_has_told_it() {
        let manager = Variables::of_manager("HOME=/srv/ada\nXDG_CONFIG_HOME=/srv/imported");
        for (unit_path, dir) in [
            ("/srv/ada/.config/systemd/user.control /run/user/7/systemd/user.control\n", "/srv/ada/.config"),
            ("\"/srv/a \\$b/systemd/user.control\" /run/user/7/systemd/user.control\n", "/srv/a $b"),
        ] {
            let unit = UserUnit::new(manager.clone(), unit_path).expect("a directory");
            assert_eq!(unit.dir, Path::new(dir).join("systemd/user"));
        }
    }

    #[test]
    fn the_drop_in_gives_the_service_the_directories_of_the_shell() {
        let dir = TestDir::new();
        let home = dir.0.join("ada");
        let usual = UserDirs::in_home(&home);
        let drop_in = |unit: &UserUnit, dirs: &UserDirs| unit.drop_in(dirs, RUNTIME_DIR.as_ref());
        let unit = unit_in(&home, "");
        assert_eq!(drop_in(&unit, &usual).expect("valid paths"), None);
        for variable in
            ["XDG_STATE_HOME=/srv/state", "XDG_CONFIG_HOME=/srv/config", "XDG_RUNTIME_DIR=/srv/run"]
        {
            assert!(drop_in(&unit_in(&home, variable), &usual).expect("valid paths").is_some(), "{variable}");
        }
        let moved = UserDirs { state: "/srv/100% \"$tate\" \\".into(), ..usual.clone() };
        let text = write(drop_in(&unit, &moved).expect("valid paths"));
        assert!(text.contains(r#"Environment="XDG_STATE_HOME=/srv/100%% \"$tate\" \\""#), "{text}");
        assert_eq!(UserDirs::of_service(&home), moved);
        assert_eq!(drop_in(&unit, &moved).expect("valid paths"), None);
        assert!(drop_in(&unit, &UserDirs { state: "/srv/a\nExecStart=b".into(), ..usual }).is_err());
    }

    #[test]
    fn a_unit_follows_the_program_and_keeps_the_users_lines() {
        let dir = TestDir::new();
        let unit = unit_in(&dir.0.join("ada"), "");
        let path = unit.dir.join("warren.service");
        let first = write(unit.unit("/opt/old/warren").expect("a valid path"));
        write(Some((path.clone(), first + "# mine\n")));
        assert_eq!(unit.unit("/opt/old/warren").expect("a valid path"), None);
        let second = write(unit.unit("/opt/5% $x'/warren").expect("a valid path"));
        assert!(second.contains("exec \"$$0\" run --no-stdin --remember' \"/opt/5%% $$x'/warren\"\n"));
        assert!(second.ends_with("# mine\n") && !second.contains("/opt/old"), "{second}");
        let third = write(unit.unit("/opt/new/warren").expect("a valid path"));
        assert_eq!(third, TEMPLATE.replace(PACKAGED_PROGRAM, "/opt/new/warren") + "# mine\n");

        write(Some((path.clone(), "[Service]\nExecStart=/opt/old/warren run --no-stdin\n".into())));
        assert_eq!(unit.unit("/opt/new/warren").expect("a valid path"), None);
        assert_eq!(unit.foreign_unit("/opt/new/warren"), Some(path));
        assert_eq!(unit.foreign_unit("/opt/old/warren"), None);
    }
}
