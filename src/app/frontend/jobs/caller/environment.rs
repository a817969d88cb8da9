//! Selects the environment variables that a job gets from its caller.
//!
//! The lists have whole names, and never a prefix, because `CARGO_REGISTRY_TOKEN` and its like are secrets.

use std::{env, os::unix::ffi::OsStrExt};

use crate::{app::frontend::ctl::CtlError, base::files::os_text};

/// The variables that cargo and nextest set for a test, and those that Rust's test harness reads.
const PASSED: &str = "CARGO_PKG_AUTHORS CARGO_PKG_DESCRIPTION CARGO_PKG_HOMEPAGE CARGO_PKG_LICENSE \
    CARGO_PKG_LICENSE_FILE CARGO_PKG_NAME CARGO_PKG_README CARGO_PKG_REPOSITORY CARGO_PKG_RUST_VERSION \
    CARGO_PKG_VERSION CARGO_PKG_VERSION_MAJOR CARGO_PKG_VERSION_MINOR CARGO_PKG_VERSION_PATCH CARGO_PKG_VERSION_PRE \
    NEXTEST NEXTEST_ATTEMPT NEXTEST_BINARY_ID NEXTEST_EXECUTION_MODE NEXTEST_PROFILE NEXTEST_RUN_ID \
    NEXTEST_TEST_GROUP NEXTEST_TEST_NAME NEXTEST_TOTAL_ATTEMPTS \
    RUST_BACKTRACE RUST_LIB_BACKTRACE RUST_MIN_STACK RUST_TEST_NOCAPTURE RUST_TEST_THREADS";

/// The variable in which cargo gives a test its working directory. The board replaces its value.
const MANIFEST_DIR: &str = "CARGO_MANIFEST_DIR";

/// Returns the job's variables. `named` are the values of `--env`, which come last and so take precedence.
pub(super) fn variables(named: &[String]) -> Result<Vec<Vec<u8>>, CtlError> {
    let mut variables: Vec<Vec<u8>> = PASSED.split(' ').filter_map(assignment).collect();
    if env::var_os(MANIFEST_DIR).is_some() {
        variables.push(MANIFEST_DIR.into());
    }
    for word in named {
        match word.split_once('=') {
            _ if word.is_empty() || word.starts_with('=') => {
                return Err(CtlError::Usage(format!("--env '{word}' is not like NAME or NAME=VALUE")));
            }
            Some(_) => variables.push(os_text::decode(word).as_os_str().as_bytes().to_vec()),
            // A variable that is not set here stays unset.
            None => variables.extend(assignment(word)),
        }
    }
    Ok(variables)
}

/// Returns `NAME=VALUE` for a variable of this process.
fn assignment(name: &str) -> Option<Vec<u8>> {
    Some([name.as_bytes(), b"=", env::var_os(name)?.as_bytes()].concat())
}
