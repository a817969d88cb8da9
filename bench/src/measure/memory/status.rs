//! Whether a node answers `warren ctl status`, all the time.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use warren_lab::running::Running;

/// Between two questions.
const PAUSE: Duration = Duration::from_millis(500);

/// What has not been answered by then never is.
const LONGEST: Duration = Duration::from_secs(10);

/// Asks until it is over, and returns the slowest answer. Fails if there was none to a question.
pub(super) fn watch(warren: &Path, control: &Path, is_over: &AtomicBool) -> Result<Duration> {
    let mut slowest = Duration::ZERO;
    while !is_over.load(Ordering::Relaxed) {
        slowest = slowest.max(ask(warren, control)?);
        std::thread::sleep(PAUSE);
    }
    Ok(slowest)
}

/// How long `warren ctl status` takes, from its start to its end.
fn ask(warren: &Path, control: &Path) -> Result<Duration> {
    let begun = Instant::now();
    let mut question = Command::new(warren);
    question.arg("ctl").arg("--control").arg(control).arg("status").stdout(Stdio::null());
    let mut question = question.spawn().map(Running).context("cannot start warren ctl")?;
    loop {
        match question.0.try_wait()? {
            Some(status) if status.success() => return Ok(begun.elapsed()),
            Some(status) => return Err(anyhow!("warren ctl status ended with {status}")),
            None if begun.elapsed() > LONGEST => bail!("warren ctl status had no answer for {LONGEST:?}"),
            None => std::thread::sleep(Duration::from_millis(2)),
        }
    }
}
