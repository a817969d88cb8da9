//! Hides secrets in the command line from other users.
//!
//! Every user of a machine can list the arguments of all programs. So a warren that was given an invitation
//! to a private room executes itself again with the secret masked. The real arguments are passed in the
//! environment, which only the same user can read.

use std::{env, os::unix::process::CommandExt as _, process::Command};

use warren::entry::hide_keys;

use super::os_text::{decode, encode};

/// The environment variable with the real arguments.
const VARIABLE: &str = "WARREN_HIDDEN_ARGUMENTS";
/// Separates the arguments in [`VARIABLE`]. It is a control character that ordinary text does not have.
const SEPARATOR: char = '\u{1e}';

/// Returns the real arguments, with their secrets. If `args` still show a secret, it first executes the
/// program again with masked arguments. This call then returns only if that fails.
pub(crate) fn hide(args: Vec<String>) -> Vec<String> {
    let mask = |args: &[String]| -> Vec<String> { args.iter().map(|arg| hide_keys(arg)).collect() };
    if let Some(real_args) = env::var_os(VARIABLE).map(encode) {
        let real_args: Vec<String> = real_args.split(SEPARATOR).map(str::to_owned).collect();
        // If the masked form of `real_args` differs from `args`, the variable is not meant for this process:
        // it was inherited from another warren that has started this one.
        if mask(&real_args) == args {
            return real_args;
        }
    }
    let masked_args = mask(&args);
    if masked_args == args || args.iter().any(|arg| arg.contains(SEPARATOR)) {
        return args;
    }
    if let Ok(program) = env::current_exe() {
        let error = Command::new(program)
            .arg0(env::args_os().next().unwrap_or_default())
            .args(masked_args.iter().map(decode))
            .env(VARIABLE, decode(args.join(&SEPARATOR.to_string())))
            .exec();
        // SAFETY: this installs no handler. The failed `exec` has reset SIGPIPE to its default action, which
        // would end warren at a closed pipe.
        unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
        // `exec` returns only if it fails. The invitation still works then.
        log::log!(log::Level::Debug, "the arguments are not hidden: {error}");
    }
    args
}
