//! The service that keeps a node running, and the commands of its manager.

use std::{
    env, fs, io,
    os::fd::{AsFd, BorrowedFd},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{WaitOptions, geteuid, waitpid};

use super::{CtlError, Spawn, limits};
use crate::{
    base::{files, standard_streams::print_error},
    engine::settings::{
        name_notes::{SERVICE_SOCKETS, SERVICE_STATE_DIRS},
        user_file_path, usual_state_dir,
    },
};

pub(super) const INIT_SCRIPT: &str = "/etc/init.d/warren";

/// Where Debian's package has the options of its service, and the program.
const SYSTEM_FILE: &str = "/etc/warren/warren.conf";
const PACKAGED_PROGRAM: &str = "/usr/bin/warren";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// That of OpenWrt's package, whose init script keeps the options in UCI.
    Procd,
    /// That of Debian's package.
    System,
    /// A unit of the user's own systemd.
    User,
    /// No manager runs.
    None,
}

pub(super) struct Service {
    pub(super) kind: Kind,
    spawn: Spawn,
}

impl Service {
    /// The service that this user can have on this machine.
    pub(super) fn find(spawn: Spawn) -> Self {
        let has = |path| Path::new(path).exists();
        let kind = if has("/sbin/procd") && has(INIT_SCRIPT) {
            Kind::Procd
        } else if !has("/run/systemd/system") {
            Kind::None
        } else if geteuid().is_root() && has(SYSTEM_FILE) && has(PACKAGED_PROGRAM) {
            Kind::System
        } else {
            Kind::User
        };
        Service { kind, spawn }
    }

    /// What a command for this service begins with.
    pub(super) fn command(&self) -> &'static str {
        if self.kind == Kind::System { "sudo warren" } else { "warren" }
    }

    /// Fails if sudo, or the lack of it, would make a second node beside the one that the user has.
    pub(super) fn check_owner(&self) -> Result<(), CtlError> {
        let own = match self.kind {
            Kind::System => Some(SERVICE_STATE_DIRS[0].into()),
            Kind::User => usual_state_dir(),
            _ => return Ok(()),
        };
        let is_used = |dir: PathBuf| ["contacts", "remembered"].iter().any(|name| dir.join(name).exists());
        let why = if own.is_some_and(|dir| dir.join("identity.key").exists()) {
            return Ok(());
        } else if geteuid().is_root()
            && sudo_users_home().is_some_and(|home| is_used(home.join(".local/state/warren")))
        {
            "you have a node of your own, so leave out sudo; for a second one, run this in root's own login, as by 'sudo su -'"
        } else if self.is_beside_system() {
            "the machine's service runs here, so use sudo; for a second node of your own, run 'warren id' first"
        } else {
            return Ok(());
        };
        Err(CtlError::Failed(why.into()))
    }

    /// Whether this is a user's service, and the machine's runs too.
    pub(super) fn is_beside_system(&self) -> bool {
        self.kind == Kind::User && Path::new(SERVICE_SOCKETS[0]).exists()
    }

    /// The configuration file, except under procd.
    pub(super) fn file(&self) -> Result<PathBuf, CtlError> {
        let file = if self.kind == Kind::System { Some(SYSTEM_FILE.into()) } else { user_file_path() };
        file.ok_or_else(|| {
            CtlError::Failed(
                "there is no place for the configuration; set $HOME, and use the full build".into(),
            )
        })
    }

    /// Where the manager has the node listen.
    pub(super) fn socket(&self) -> Option<PathBuf> {
        match self.kind {
            Kind::System => Some(SERVICE_SOCKETS[0].into()),
            Kind::Procd => Some(SERVICE_SOCKETS[1].into()),
            Kind::User => Some((runtime_dir() + "/warren/control").into()),
            Kind::None => None,
        }
    }

    /// Writes a user's unit for a program that no package has installed. Returns its path, unless there is one already.
    pub(super) fn install(&self) -> Result<Option<PathBuf>, CtlError> {
        let (program, mut unit) = (files::own_program(), self.file()?);
        unit.pop();
        unit.set_file_name("systemd/user/warren.service");
        let is_packaged =
            program == PACKAGED_PROGRAM && Path::new("/usr/lib/systemd/user/warren.service").exists();
        if self.kind != Kind::User || is_packaged || unit.exists() {
            return Ok(None);
        }
        if program.contains(|c: char| !c.is_alphanumeric() && !"/.-_+@".contains(c)) {
            return Err(CtlError::Failed(format!(
                "a unit cannot name '{program}'; move the program to /usr/local/bin"
            )));
        }
        let text = include_str!("warren.service").replace(PACKAGED_PROGRAM, &program);
        files::write_atomically(&unit, text.as_bytes()).map_err(|e| cannot_write(&unit, e))?;
        Ok(Some(unit))
    }

    /// Has the user's systemd run from each boot on, and waits until it answers.
    pub(super) fn linger(&self) {
        let user = geteuid().as_raw().to_string();
        match self.run(&["loginctl", "--no-ask-password", "enable-linger", &user], io::stderr().as_fd()) {
            Ok(()) => {
                _ = until(limits::UP_START, &mut || fs::metadata(runtime_dir() + "/systemd/private").is_ok())
            }
            Err(_) => print_error(&format!(
                "the node runs only while you are logged in; 'sudo loginctl enable-linger {user}' changes that"
            )),
        }
    }

    pub(super) fn systemctl(&self, verb: &str) -> Result<(), CtlError> {
        let scope = if self.kind == Kind::User { "--user" } else { "--system" };
        self.run(
            &["systemctl", scope, "--quiet", "--no-ask-password", verb, "warren.service"],
            io::stderr().as_fd(),
        )
    }

    /// Runs a program to its end. It has no input, and prints its own errors.
    pub(super) fn run(&self, words: &[&str], output: BorrowedFd<'_>) -> Result<(), CtlError> {
        // sudo, su and cron leave out the variable by which systemctl finds the user's systemd.
        let (variable, command) = (
            format!("XDG_RUNTIME_DIR={}", runtime_dir()),
            Vec::from_iter(words.iter().map(|word| word.to_string())),
        );
        let child = fs::File::open("/dev/null")
            .and_then(|null| (self.spawn)(&command, &variable, [null.as_fd(), output]))
            .map_err(|e| CtlError::Failed(format!("cannot run '{}': {e}", words[0])))?;
        match waitpid(Some(child), WaitOptions::empty()) {
            Ok(Some((_, status))) if status.exit_status() == Some(0) => Ok(()),
            _ => Err(CtlError::Failed(format!(
                "'{}' has failed; mend that, and repeat this command",
                words.join(" ")
            ))),
        }
    }
}

/// The home directory of the user who has typed `sudo`.
fn sudo_users_home() -> Option<PathBuf> {
    let (user, users) = (env::var("SUDO_USER").ok()? + ":", fs::read_to_string("/etc/passwd").ok()?);
    users.lines().find(|line| line.starts_with(user.as_str()))?.split(':').nth(5).map(PathBuf::from)
}

pub(super) fn cannot_write(path: &Path, why: io::Error) -> CtlError {
    CtlError::Failed(format!("cannot write '{}': {why}", path.display()))
}

fn runtime_dir() -> String {
    format!("/run/user/{}", geteuid().as_raw())
}

/// Waits until a condition holds. Returns whether it did within that time.
pub(super) fn until(most: Duration, is_so: &mut dyn FnMut() -> bool) -> bool {
    let began = Instant::now();
    while !is_so() {
        if began.elapsed() > most {
            return false;
        }
        thread::sleep(limits::NODE_RETRY);
    }
    true
}
