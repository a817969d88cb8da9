//! Every user of a machine can list the arguments of all programs. So a warren that was given an invitation to a private room
//! executes itself again, with its true arguments in its environment, which only its own user can read.

use std::{env, os::unix::process::CommandExt as _, process::Command};

use warren::entry::Invitation;

use super::os_text::{decode, encode};

/// The true arguments, each before a separator that no text has.
const VARIABLE: &str = "WARREN_HIDDEN_ARGUMENTS";
const SEPARATOR: char = '\u{1e}';

/// Returns the arguments with their secrets. Replaces this process if others could read one.
pub(crate) fn hide(args: Vec<String>) -> Vec<String> {
    let show =
        |args: &[String]| -> Vec<String> { args.iter().map(|arg| Invitation::hide_secrets(arg)).collect() };
    if let Some(hidden) = env::var_os(VARIABLE).map(encode) {
        let hidden: Vec<String> = hidden.split(SEPARATOR).map(str::to_owned).collect();
        // Otherwise it is that of an earlier warren, which has started this one.
        if show(&hidden) == args {
            return hidden;
        }
    }
    let shown = show(&args);
    if shown == args || args.iter().any(|arg| arg.contains(SEPARATOR)) {
        return args;
    }
    if let Ok(program) = env::current_exe() {
        let error = Command::new(program)
            .arg0(env::args_os().next().unwrap_or_default())
            .args(shown.iter().map(decode))
            .env(VARIABLE, decode(args.join(&SEPARATOR.to_string())))
            .exec();
        // SAFETY: this installs no handler. `exec` has restored the default, which would end warren at a closed pipe.
        unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
        // It returns only if it fails. Then the invitation still works.
        log::log!(target: "warren::hidden_arguments", log::Level::Debug, "the arguments are not hidden: {error}");
    }
    args
}
