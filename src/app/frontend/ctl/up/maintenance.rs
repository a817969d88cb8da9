//! Implements `warren restart` and `warren logs`, for the service that `warren up` has set up.
//!
//! Both commands choose the service as `up` does: OpenWrt's under procd, or that of the system's or the user's
//! systemd.

use std::{
    io,
    os::fd::AsFd,
    path::Path,
    time::{Duration, Instant},
};

use super::{
    super::{
        CtlError, Spawn,
        client::ControlClient,
        limits, print_progress,
        pubsub::number,
        service::{INIT_SCRIPT, Kind, Service, poll_until},
    },
    Setup,
};
use crate::app::{
    cli::{Logs, NodeOptions, Restart, Up},
    frontend::json::{Object, Reading},
    standard_streams::waiting,
};

/// Number of lines that `warren logs` prints by default. They include the node's latest start on a quiet day.
const LOG_LINES: usize = 50;

/// Number of log lines that `warren restart` prints if the node does not start. The cause is among the last.
const FAILURE_LOG_LINES: usize = 10;

/// Implements `warren restart`.
pub(crate) fn restart(Restart { state_dir, json }: Restart, spawn: Spawn) -> Result<(), CtlError> {
    let setup = find_service(state_dir, spawn, "end the node with 'warren quit', and run it again")?;
    let service = &setup.service;
    let warren = service.command();
    let socket = if service.kind() == Kind::Procd {
        service.socket().unwrap_or_default()
    } else {
        // A restart would also start a unit that was never set up, whose node would join the public lobby.
        if service.systemctl("is-enabled").is_err() && !is_running(service) {
            return Err(CtlError::Failed(format!("the service is switched off; '{warren} up' starts it")));
        }
        // An invalid file fails here, so the node that works keeps running.
        setup.socket(&setup.config_with(NodeOptions::default())?)?
    };
    let wait = waiting(&"the node to start");
    let began = Instant::now();
    let restarted = match service.kind() {
        Kind::Procd => service.run(&[INIT_SCRIPT, "restart"], io::stderr().as_fd()),
        _ => service.systemctl("restart"),
    };
    let mut uptime = None;
    if restarted.is_ok() {
        poll_until(limits::UP_START, &mut || {
            uptime = ask_uptime(&socket);
            uptime.is_some() || !is_running(service)
        });
    }
    drop(wait);
    match uptime {
        None => {
            let words = log_command(service.kind(), FAILURE_LOG_LINES, false);
            // The error below is reported even if the log cannot be read.
            let _ = service.run(&Vec::from_iter(words.iter().map(String::as_str)), io::stderr().as_fd());
            Err(CtlError::Failed(format!(
                "the node has not started; '{warren} logs' shows why, and '{warren} up' switches the service on"
            )))
        }
        Some(uptime) if uptime > began.elapsed() => Err(CtlError::Failed(
            "a node that was started by hand still runs; the service takes over when you end it".into(),
        )),
        Some(_) if json => print_progress(&Object::event("ok").line()),
        Some(_) => print_progress("the service was restarted, and its node answers"),
    }
}

/// Implements `warren logs`: returns the command that prints the log, which is to replace this process.
pub(crate) fn logs_command(args: Logs, spawn: Spawn) -> Result<Vec<String>, CtlError> {
    let lines = match &args.lines {
        Some(lines) => number("lines", lines)?,
        None => LOG_LINES,
    };
    let setup = find_service(args.state_dir, spawn, "the node logs to the standard error of 'warren run'")?;
    Ok(log_command(setup.service.kind(), lines, args.follow))
}

/// Finds the service. Fails with the advice `otherwise` if there is no service manager, or if `state_dir`
/// belongs to another node than the service's.
fn find_service(state_dir: Option<String>, spawn: Spawn, otherwise: &str) -> Result<Setup, CtlError> {
    let setup = Setup::new(Up { state_dir, ..Up::default() }, spawn)?;
    if setup.service.kind() == Kind::None {
        return Err(CtlError::Failed(format!("no service manager runs here; {otherwise}")));
    }
    if let Some(dir) = &setup.args.state_dir
        && setup.config_with(NodeOptions::default())?.kept != setup.config_with(setup.options())?.kept
    {
        return Err(CtlError::Failed(format!("the node in '{dir}' is not the service; {otherwise}")));
    }
    Ok(setup)
}

/// Whether the service manager has a running process for the service.
fn is_running(service: &Service) -> bool {
    match service.kind() {
        Kind::Procd => service.run(&[INIT_SCRIPT, "running"], io::stderr().as_fd()).is_ok(),
        _ => service.systemctl("is-active").is_ok(),
    }
}

/// Returns for how long the node at `socket` has been running, or `None` if no node answers there.
fn ask_uptime(socket: &Path) -> Option<Duration> {
    let stats = ControlClient::connect(socket.into()).ok()?.ask(&Object::command("stats")).ok()?;
    Some(Duration::from_millis(stats.value.number("uptimeMs")? as u64))
}

/// Returns the command that prints the last `lines` of the service's log, and with `follows` all later ones.
fn log_command(kind: Kind, lines: usize, follows: bool) -> Vec<String> {
    if kind == Kind::Procd {
        // logread's own option for a number of lines also counts the lines of other programs.
        let follow = if follows { " && exec logread -f -e warren" } else { "" };
        let script = format!(
            r#"log=$(logread -e warren) || exit; [ -z "$log" ] || printf '%s\n' "$log" | tail -n {lines}{follow}"#
        );
        return vec!["sh".into(), "-c".into(), script];
    }
    let unit = if kind == Kind::User { "--user-unit=warren.service" } else { "--unit=warren.service" };
    let mut words = vec!["journalctl".into(), "--no-pager".into(), unit.into(), format!("--lines={lines}")];
    if follows {
        words.push("--follow".into());
    }
    words
}
