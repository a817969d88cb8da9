//! Detects and controls the service that keeps a node running, for `warren up` and `warren down`.
//!
//! The service is managed by OpenWrt's procd, by the system's systemd, or by the user's systemd. This module
//! runs `systemctl`, `loginctl` and the init script as child processes.

mod user_unit;

use std::{
    env, fs,
    io::{self, Read},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixStream,
    },
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, WaitOptions, geteuid, waitpid};
use warren_base::files;
use warren_engine::settings::{
    Config,
    name_notes::{SERVICE_SOCKETS, SERVICE_STATE_DIRS},
    user_file_path,
};
use warren_model::{error_stream::print_error, features};

use self::user_unit::{PACKAGED_PROGRAM, UserUnit};
use super::{
    CtlError, Spawn, limits,
    sockets::{
        other_node::{self, OtherNode},
        user_dirs::{UserDirs, Variables, read},
    },
};

/// The init script of OpenWrt's package.
pub(super) const INIT_SCRIPT: &str = "/etc/init.d/warren";

/// The files in which Debian's package has the options of its service: the configuration file, and the
/// environment file, which may set `WARREN_OPTIONS`.
const SYSTEM_FILE: &str = "/etc/warren/warren.conf";
const SYSTEM_VARIABLES: &str = "/etc/warren/warren.env";

/// The unit and the program of the system service that `install.sh` installs.
const LOCAL_UNIT: &str = "/usr/local/lib/systemd/system/warren.service";
const LOCAL_PROGRAM: &str = "/usr/local/bin/warren";

/// The kind of service, by its manager.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The service of OpenWrt's package, whose init script keeps the options in UCI.
    Procd,
    /// The system-wide systemd service of Debian's package or of `install.sh`.
    System,
    /// A unit of the user's own systemd.
    User,
    /// No supported service manager is running.
    None,
}

pub(super) struct Service {
    kind: Kind,
    /// The function that starts a child process.
    spawn: Spawn,
}

impl Service {
    /// Detects which kind of service this user can have on this machine.
    pub(super) fn find(spawn: Spawn) -> Result<Self, CtlError> {
        let exists = |path| Path::new(path).exists();
        // A node that root has set up as a user's service stays in use beside the service of `install.sh`.
        let has_own_node = || UserDirs::of_process().is_some_and(|dirs| dirs.config_file().exists());
        let is_installed_for_system = || exists(PACKAGED_PROGRAM) || (exists(LOCAL_UNIT) && !has_own_node());
        let kind = if exists("/sbin/procd") && exists(INIT_SCRIPT) {
            Kind::Procd
        } else if !features::ROOMS.is_built {
            return Err(needs_package());
        } else if !exists("/run/systemd/system") {
            Kind::None
        } else if geteuid().is_root() && exists(SYSTEM_FILE) && is_installed_for_system() {
            Kind::System
        } else {
            Kind::User
        };
        Ok(Service { kind, spawn })
    }

    /// Inlined so that a build without rooms links no code for systemd.
    #[inline(always)]
    pub(super) fn kind(&self) -> Kind {
        if features::ROOMS.is_built { self.kind } else { Kind::Procd }
    }

    /// Returns how the user invokes warren for this service.
    pub(super) fn command(&self) -> &'static str {
        if self.kind() == Kind::System { "sudo warren" } else { "warren" }
    }

    /// Fails if sudo, or the lack of it, would create a second node beside the one that the user has.
    pub(super) fn check_owner(&self, config: &Config) -> Result<(), CtlError> {
        // Index 0 of `SERVICE_STATE_DIRS` and of `SERVICE_SOCKETS` is for the system-wide systemd service,
        // and index 1 is for OpenWrt.
        match self.kind() {
            Kind::Procd => Ok(()),
            Kind::System if Path::new(SERVICE_STATE_DIRS[0]).join("identity.key").exists() => Ok(()),
            Kind::System => other_node::check_sudo(),
            Kind::User | Kind::None => match other_node::check_persistent(config) {
                // `Moved` means that the service keeps its key in another directory than this shell would
                // use. That is no error here: `down` stops the service wherever its files are, and `up`
                // checks the directories later, in `user_unit`.
                Err(OtherNode::Moved(_)) if self.kind() == Kind::User => Ok(()),
                checked => checked,
            },
        }
        .map_err(|other| CtlError::Failed(other.to_string()))
    }

    /// Changes to the service's working directory, so that relative paths in the configuration mean the same
    /// files here.
    pub(super) fn enter_directory(&self) {
        let dir = match self.kind() {
            Kind::System => Some("/".into()),
            Kind::User => env::home_dir(),
            Kind::Procd | Kind::None => None,
        };
        if let Some(dir) = dir {
            // Without a home directory, there is no configuration either.
            let _ = env::set_current_dir(dir);
        }
    }

    /// Whether this is a user's service, and the system service is running too.
    pub(super) fn is_beside_system(&self) -> bool {
        self.kind() == Kind::User && Path::new(SERVICE_SOCKETS[0]).exists()
    }

    /// Returns the path of the configuration file. It does not apply under procd.
    pub(super) fn file(&self) -> Result<PathBuf, CtlError> {
        let file = if self.kind() == Kind::System { Some(SYSTEM_FILE.into()) } else { user_file_path() };
        file.ok_or_else(|| {
            CtlError::Failed(
                "there is no place for the configuration; set $HOME, and use the full build".into(),
            )
        })
    }

    /// Returns the path of the service's control socket.
    pub(super) fn socket(&self) -> Option<PathBuf> {
        match self.kind() {
            Kind::System => Some(SERVICE_SOCKETS[0].into()),
            Kind::Procd => Some(SERVICE_SOCKETS[1].into()),
            Kind::User => Some((runtime_dir() + "/warren/control").into()),
            Kind::None => None,
        }
    }

    /// Prepares the installation of a user's unit, and checks that the unit can run the node with the
    /// directories that this shell's environment selects. Returns `None` for the other kinds of service.
    pub(super) fn user_unit(&self) -> Result<Option<Installation>, CtlError> {
        if self.kind() != Kind::User {
            return Ok(None);
        }
        self.linger();
        let no_home = || CtlError::Failed("there is no place for the service's unit; set $HOME".into());
        let manager_variables = Variables::of_manager(&self.query(&["show-environment"])?);
        let manager_variables = manager_variables.or_home(&env::home_dir().ok_or_else(no_home)?);
        let home = manager_variables.path("HOME").ok_or_else(no_home)?;
        let dirs = Variables::of_process().or_home(home).dirs().ok_or_else(no_home)?;
        let unit_path = self.query(&["show", "--value", "--property=UnitPath"])?;
        let unit = UserUnit::new(manager_variables, &unit_path).ok_or_else(no_home)?;
        unit.check_move(&dirs)?;
        let program = files::own_program();
        // These two calls only generate the texts, so that a path that no unit can name is refused before
        // anything is written.
        unit.unit(&program)?;
        unit.drop_in(&dirs, runtime_dir().as_ref())?;
        Ok(Some(Installation { unit, dirs, program }))
    }

    /// Warns if the system service runs another program than this one, which may be of another version.
    pub(super) fn warn_of_other_program(&self) {
        let program = if Path::new(LOCAL_UNIT).exists() { LOCAL_PROGRAM } else { PACKAGED_PROGRAM };
        if self.kind() == Kind::System && fs::canonicalize(program).ok() != env::current_exe().ok() {
            print_error(&format!("the machine's service runs '{program}', and not this program"));
        }
    }

    /// Returns whether the running system service has options that a new start would not give it.
    pub(super) fn is_outdated(&self) -> Result<bool, CtlError> {
        if self.kind() != Kind::System {
            return Ok(false);
        }
        let pid = self.query(&["show", "--value", "--property=MainPID", "warren.service"])?;
        let Ok(variables) = fs::read(format!("/proc/{}/environ", pid.trim())) else { return Ok(false) };
        let running_options = options_in(&String::from_utf8_lossy(&variables).replace('\0', "\n"));
        Ok(running_options != options_in(&read(SYSTEM_VARIABLES.as_ref())))
    }

    /// Enables lingering, so that the user's systemd runs from boot, and waits until that systemd is up.
    fn linger(&self) {
        let user = geteuid().as_raw().to_string();
        match self.run(&["loginctl", "--no-ask-password", "enable-linger", &user], io::stderr().as_fd()) {
            Ok(()) => {
                _ = poll_until(limits::UP_START, &mut || {
                    fs::metadata(runtime_dir() + "/systemd/private").is_ok()
                })
            }
            Err(_) => print_error(&format!(
                "the node runs only while you are logged in; 'sudo loginctl enable-linger {user}' changes that"
            )),
        }
    }

    /// Runs a command of `systemctl` for the unit.
    pub(super) fn systemctl(&self, verb: &str) -> Result<(), CtlError> {
        self.run(&self.systemctl_with(&[verb, "warren.service"]), io::stderr().as_fd())
    }

    /// Runs `systemctl`, and returns its output.
    fn query(&self, arguments: &[&str]) -> Result<String, CtlError> {
        let words = self.systemctl_with(arguments);
        let (mut ours, theirs) = UnixStream::pair().map_err(CtlError::Stdio)?;
        let child = self.start(&words, theirs.as_fd())?;
        drop(theirs);
        let mut output = Vec::new();
        ours.read_to_end(&mut output).map_err(CtlError::Stdio)?;
        wait(child, &words)?;
        Ok(String::from_utf8_lossy_owned(output))
    }

    fn systemctl_with<'a>(&self, arguments: &[&'a str]) -> Vec<&'a str> {
        let scope = if self.kind() == Kind::User { "--user" } else { "--system" };
        [&["systemctl", scope, "--quiet", "--no-ask-password"], arguments].concat()
    }

    /// Runs a program and waits for it to exit. The program gets no input, and prints its own errors.
    pub(super) fn run(&self, words: &[&str], output: BorrowedFd<'_>) -> Result<(), CtlError> {
        wait(self.start(words, output)?, words)
    }

    fn start(&self, words: &[&str], output: BorrowedFd<'_>) -> Result<Pid, CtlError> {
        // sudo, su and cron leave out the variable by which systemctl finds the user's systemd.
        let variable = format!("XDG_RUNTIME_DIR={}", runtime_dir());
        let command = Vec::from_iter(words.iter().map(|word| word.to_string()));
        fs::File::open("/dev/null")
            .and_then(|null| (self.spawn)(&command, &variable, [null.as_fd(), output]))
            .map_err(|e| CtlError::Failed(format!("cannot run '{}': {e}", words[0])))
    }
}

/// A user's unit to install, with the program and the directories that it should use.
pub(super) struct Installation {
    unit: UserUnit,
    dirs: UserDirs,
    program: String,
}

impl Installation {
    /// Writes the unit and its drop-in, each only if its file differs. Returns the paths of the written
    /// files.
    pub(super) fn write(&self, service: &Service) -> Result<Vec<PathBuf>, CtlError> {
        let Installation { unit, dirs, program } = self;
        let mut written = Vec::new();
        // The drop-in comes first, so that an interruption leaves no unit that starts without it.
        for (path, text) in unit.drop_in(dirs, runtime_dir().as_ref())?.into_iter().chain(unit.unit(program)?)
        {
            files::write_atomically(&path, text.as_bytes()).map_err(|e| cannot_write(&path, e))?;
            written.push(path);
        }
        if !written.is_empty() {
            service.query(&["daemon-reload"])?;
        }
        if let Some(path) = unit.foreign_unit(program) {
            print_error(&format!(
                "'{}' has a command of your own, which stays; to run '{program}', delete it and repeat this command",
                path.display()
            ));
        }
        Ok(written)
    }
}

fn wait(child: Pid, words: &[&str]) -> Result<(), CtlError> {
    match waitpid(Some(child), WaitOptions::empty()) {
        Ok(Some((_, status))) if status.exit_status() == Some(0) => Ok(()),
        _ => Err(CtlError::Failed(format!(
            "'{}' has failed; fix that, and repeat this command",
            words.join(" ")
        ))),
    }
}

/// Returns the words of `WARREN_OPTIONS` in lines of the form `NAME=VALUE`, without any quotes.
fn options_in(variables: &str) -> String {
    let joined = variables.replace("\\\n", "");
    let value = joined.lines().filter_map(|line| line.trim().strip_prefix("WARREN_OPTIONS=")).next_back();
    value.unwrap_or_default().trim().replace(['"', '\'', '\\'], "")
}

pub(super) fn needs_package() -> CtlError {
    CtlError::Failed(
        "this build can do that only as OpenWrt's package; use 'warren run', or the full build".into(),
    )
}

pub(super) fn cannot_write(path: &Path, why: io::Error) -> CtlError {
    CtlError::Failed(format!("cannot write '{}': {why}", path.display()))
}

fn runtime_dir() -> String {
    format!("/run/user/{}", geteuid().as_raw())
}

/// Polls until a condition holds. Returns `false` if it still does not after `timeout`.
pub(super) fn poll_until(timeout: Duration, condition: &mut dyn FnMut() -> bool) -> bool {
    let began = Instant::now();
    while !condition() {
        if began.elapsed() > timeout {
            return false;
        }
        thread::sleep(limits::NODE_RETRY);
    }
    true
}
