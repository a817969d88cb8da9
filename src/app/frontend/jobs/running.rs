//! Implements `warren runner`: reads its options, and attaches a [`Runner`] to its node.

use std::{
    env, io,
    os::fd::AsFd,
    path::{self, PathBuf},
};

use warren_base::files::os_text;
use warren_model::{error_stream::print_error, spelling};
use warren_runner::{Account, INIT_ARGUMENT, Runner, RunnerSettings, default_confined_user};
use warren_tunnels::local_ports::JOB_INIT_ARGUMENT;

use super::{
    dir_in_variable,
    runners::{OWN_RUNNER_VARIABLE, parse_settings},
    user_cache_dir,
};
use crate::app::{
    cli::Runner as Options,
    frontend::{
        ctl::{CtlError, client::ControlClient, forward::reconnect, sockets::connect},
        json::Object,
    },
};

// The node's ports recognise a job by the command line of its init.
const _: () = assert!(matches!(INIT_ARGUMENT.as_bytes(), JOB_INIT_ARGUMENT));

/// Default size of the cache. It holds the debug builds of the tests of a large workspace.
const CACHE_BYTES: u64 = 1 << 30;

/// Runs jobs until a signal arrives or, for a node's own runner, until that node stops.
pub(crate) fn run_jobs(options: Options) -> Result<(), CtlError> {
    let mut runner = runner_of(&options)?;
    if let Ok(settings) = env::var(OWN_RUNNER_VARIABLE) {
        let node = io::stdin().as_fd().try_clone_to_owned().map_err(CtlError::Stdio)?;
        // A failure is reported with each job.
        let _ = runner.open();
        runner.serve(&node.into(), &parse_settings(&settings));
        return Ok(());
    }
    let user = runner.user().unwrap_or(rustix::process::geteuid().as_raw());
    let shared = options.share_with_jobs.iter().map(|path| path::absolute(os_text::decode(path)));
    let shared: Vec<PathBuf> =
        shared.collect::<Result<_, _>>().map_err(|e| CtlError::Usage(format!("--share-with-jobs: {e}")))?;
    let confined_user = runner.user().unwrap_or_else(default_confined_user);
    let mut settings = RunnerSettings::default();
    let attach = |settings: &mut RunnerSettings| -> Result<ControlClient, CtlError> {
        let mut client = connect(options.control.clone())?;
        let upgrade = Object::new().text("upgrade", "runner").number("user", user);
        let upgrade = upgrade.number("confinedUser", confined_user);
        *settings = parse_settings(&client.upgrade_to(upgrade)?.line);
        settings.shared.extend_from_slice(&shared);
        Ok(client)
    };
    runner.open().map_err(|e| CtlError::Failed(e.to_string()))?;
    let mut next_client = Some(attach(&mut settings)?);
    print_error(&format!("running jobs in '{}'", os_text::encode(runner.dir())));
    while let Some(client) = next_client {
        runner.serve(&client.into_stream()?.into_inner(), &settings);
        next_client = reconnect(&mut || attach(&mut settings), &|| false);
    }
    Ok(())
}

fn runner_of(options: &Options) -> Result<Runner, CtlError> {
    let cache_bytes = match &options.cache {
        Some(value) => spelling::size(value, 0)
            .ok_or_else(|| CtlError::Usage(format!("--cache '{value}' is not a size, as 500M or 2G")))?,
        None => CACHE_BYTES,
    };
    let account = options.user.as_deref().map(Account::find).transpose().map_err(CtlError::Usage)?;
    let dir = options.dir.as_ref().map(os_text::decode).or_else(default_dir);
    let dir = dir.and_then(|dir| path::absolute(dir).ok());
    let dir = dir.ok_or_else(|| CtlError::Usage("there is no directory for jobs; give --dir".into()))?;
    Runner::new(dir, cache_bytes, account).map_err(|e| CtlError::Failed(format!("cannot run jobs: {e}")))
}

fn default_dir() -> Option<PathBuf> {
    let base =
        if rustix::process::geteuid().is_root() { Some("/var/cache".into()) } else { user_cache_dir() };
    dir_in_variable("CACHE_DIRECTORY").or_else(|| Some(base?.join("warren-runner")))
}
