//! OpenSSH's server on a host of a lab.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::node::PROMPTLY;
use crate::running::{Running, output};
use crate::wait::until;
use crate::{Host, Scratch};

/// Starts `sshd` at this address. Returns it, and the configuration for `ssh -F`, which ends with `more`. Clients keep
/// their `known_hosts` in `files`.
pub fn serve(host: &Host, ip: Ipv4Addr, files: &Scratch, more: &str) -> Result<(Running, PathBuf)> {
    let [key, log, config, known] = ["key", "sshd.log", "ssh", "known_hosts"].map(|name| files.path(name));
    output(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key))?;
    // Debian's sshd needs it, and only its service makes it.
    fs::create_dir_all("/run/sshd")?;
    let (key, known) = (key.display(), known.display());
    let mut command = host.command("/usr/sbin/sshd");
    command.args(["-D", "-f", "/dev/null", "-E"]).arg(&log).arg(format!("-oListenAddress={ip}"));
    command.args([format!("-oHostKey={key}"), format!("-oAuthorizedKeysFile={key}.pub")]);
    let sshd = Running::start(command.args([
        "-oStrictModes=no",
        "-oPidFile=none",
        "-oSubsystem=sftp internal-sftp",
    ]))?;
    let options = "StrictHostKeyChecking accept-new\nBatchMode yes\nLogLevel error";
    fs::write(&config, format!("IdentityFile {key}\nUserKnownHostsFile {known}\n{options}\n{more}"))?;
    let listens = || Ok(fs::read_to_string(&log).is_ok_and(|log| log.contains("listening")));
    until("sshd listens", 3 * PROMPTLY, listens)?;
    Ok((sshd, config))
}
