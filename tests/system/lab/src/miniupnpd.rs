//! miniupnpd, as the daemon of a gateway whose uplink is `wan`. It needs the chain `miniupnpd` in the table `inet filter`.

use std::fs::{self, File};
use std::process::Stdio;

use anyhow::{Context, Result};

use crate::running::Running;
use crate::{Host, Scratch};

/// Starts it for the interface `lan`, with more lines of its configuration. It writes `log` and `leases` in `files`.
pub fn start(gateway: &Host, lan: &str, files: &Scratch, settings: &str) -> Result<Running> {
    let config = files.path("miniupnpd.conf");
    let text = format!(
        "ext_ifname=wan\nlistening_ip={lan}\n{settings}\n\
         min_lifetime=2\nmax_lifetime=86400\nsecure_mode=yes\nsystem_uptime=no\n\
         lease_file={}\nuuid=00000000-0000-0000-0000-000000000000\n\
         allow 1024-65535 192.168.1.0/24 1024-65535\ndeny 0-65535 0.0.0.0/0 0-65535\n",
        files.path("leases").display(),
    );
    fs::write(&config, text)?;
    let mut command = gateway.command("unshare");
    // Without syslog it logs to the console, too, and a serial one delays each response by seconds.
    let quiet = "mount --bind /dev/null /dev/console; exec miniupnpd \"$@\"";
    command.args(["--mount", "sh", "-c", quiet, "sh"]);
    command.args(["-d", "-f"]).arg(&config).arg("-P").arg(files.path("pid"));
    let log = File::create(files.path("log"))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    command.spawn().map(Running).context("cannot start miniupnpd")
}
