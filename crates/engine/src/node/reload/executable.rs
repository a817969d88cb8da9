//! Notices that the file of the running program was replaced or deleted, as by an upgrade that has not
//! restarted the node.
//!
//! The node reports that as a fault.

use std::{
    env,
    path::{Path, PathBuf},
};

use warren_base::faults::{FaultList, Kind, faults};
use warren_model::features;

use crate::{
    files,
    settings::{Config, source::REPLACED_PROGRAM_FAULT},
};

/// The path that the program had at its start. `None` if the program is not watched, or the fault was
/// reported already.
pub(super) struct Executable(Option<PathBuf>);

impl Executable {
    /// Watches the `warren` program, but not another program that embeds a node.
    pub(super) fn new(config: &Config) -> Self {
        let is_watched = features::CONTROL.is_built && config.source.options.is_some();
        Executable(if is_watched { env::current_exe().ok() } else { None })
    }

    /// Begins the fault if the path no longer leads to the running program.
    ///
    /// The kernel's link to the program follows a rename, and gets a suffix when the file is unlinked.
    /// Reading that link touches no disk. Comparing inodes would, and would raise false alarms on the overlay
    /// file system of a container.
    pub(super) fn review(&mut self, faults: &FaultList) {
        if !features::CONTROL.is_built {
            return;
        }
        if let Some(path) = self.0.take_if(|path| env::current_exe().is_ok_and(|now| now != *path)) {
            let message = format!(
                "'{}' was replaced or deleted, and this node still runs the old program; {}",
                path.display(),
                remedy()
            );
            faults!(faults, Kind::Configuration).begin(&REPLACED_PROGRAM_FAULT, message);
        }
    }
}

/// Returns advice on how to restart the node, with the command of its service manager if it has one.
fn remedy() -> String {
    // The control group alone does not show a systemd unit: a node that was started by hand can be in a
    // service's group too, such as that of cron.
    let is_unit = env::var_os("NOTIFY_SOCKET").is_some();
    let command = if is_unit {
        systemctl(&files::system_text("/proc/self/cgroup"))
    } else {
        let is_of_procd = files::system_text("/proc/self/cgroup").contains("/services/warren/");
        is_of_procd.then(|| "service warren restart".into())
    };
    match command {
        Some(command) => format!("to use the new one, type: {command}"),
        None => "restart the node to use the new one".into(),
    }
}

/// Returns the command that restarts the unit in the text of `/proc/self/cgroup`.
fn systemctl(groups: &str) -> Option<String> {
    let group = groups.lines().rfind(|line| line.ends_with(".service"))?;
    let unit = Path::new(group).file_stem()?.display();
    let command = if group.contains("/user@") { "systemctl --user" } else { "sudo systemctl" };
    Some(format!("{command} restart {unit}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_names_the_unit_and_its_manager() {
        for (groups, command) in [
            ("0::/system.slice/warren-relay.service\n", Some("sudo systemctl restart warren-relay")),
            (
                "2:cpu:/\n0::/user.slice/user-1000.slice/user@1000.service/app.slice/warren.service\n",
                Some("systemctl --user restart warren"),
            ),
            ("0::/\n", None),
        ] {
            assert_eq!(systemctl(groups).as_deref(), command);
        }
    }
}
