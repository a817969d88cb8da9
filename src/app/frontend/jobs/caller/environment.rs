//! Selects the environment variables that a job gets from its caller.
//!
//! The lists have whole names, because `CARGO_REGISTRY_TOKEN` and its like are secrets. The only prefixes are those
//! of a crate's programs, and such a variable is passed only if it names a file.

use std::{
    env,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use warren_base::files::os_text;

use crate::app::{cli::Exec, frontend::ctl::CtlError};

/// The variables that cargo, nextest and meson set for a test, and those that Rust's test harness reads.
const PASSED: &str = "CARGO_PKG_AUTHORS CARGO_PKG_DESCRIPTION CARGO_PKG_HOMEPAGE CARGO_PKG_LICENSE \
    CARGO_PKG_LICENSE_FILE CARGO_PKG_NAME CARGO_PKG_README CARGO_PKG_REPOSITORY CARGO_PKG_RUST_VERSION \
    CARGO_PKG_VERSION CARGO_PKG_VERSION_MAJOR CARGO_PKG_VERSION_MINOR CARGO_PKG_VERSION_PATCH CARGO_PKG_VERSION_PRE \
    NEXTEST NEXTEST_ATTEMPT NEXTEST_BINARY_ID NEXTEST_EXECUTION_MODE NEXTEST_PROFILE NEXTEST_RUN_ID \
    NEXTEST_TEST_GROUP NEXTEST_TEST_NAME NEXTEST_TOTAL_ATTEMPTS \
    ASAN_OPTIONS MALLOC_PERTURB_ MESON_TEST_ITERATION MSAN_OPTIONS UBSAN_OPTIONS \
    RUST_BACKTRACE RUST_LIB_BACKTRACE RUST_MIN_STACK RUST_TEST_NOCAPTURE RUST_TEST_THREADS";

/// The variables in which cargo and nextest give a test a path.
const PATHS: [&str; 4] = [MANIFEST_DIR, "CARGO_MANIFEST_PATH", "NEXTEST_WORKSPACE_ROOT", "OUT_DIR"];

/// The beginnings of the variables that have the paths of a crate's programs.
const PROGRAM_PREFIXES: [&str; 2] = ["CARGO_BIN_EXE_", "NEXTEST_BIN_EXE_"];

/// The variable in which cargo gives a test its package's folder, which is also the test's working directory.
pub(super) const MANIFEST_DIR: &str = "CARGO_MANIFEST_DIR";

/// The name that rustdoc gives a program of doctests.
const DOCTEST_PROGRAM: &str = "rust_out";

/// Makes such a program start a process for each doctest. rustdoc sets this variable only if there is no runner.
const DOCTEST_VARIABLE: &str = "RUSTDOC_DOCTEST_BIN_PATH=/proc/self/exe";

/// Returns the job's variables. The values of `--env` come last, and so take precedence.
pub(super) fn variables(args: &Exec, has_terminal: bool) -> Result<Vec<Vec<u8>>, CtlError> {
    let mut variables: Vec<Vec<u8>> = PASSED.split(' ').filter_map(assignment).collect();
    if env::var_os(MANIFEST_DIR).is_some() {
        variables.push(MANIFEST_DIR.into());
    }
    if args.program.first().is_some_and(|program| Path::new(program).ends_with(DOCTEST_PROGRAM)) {
        variables.push(DOCTEST_VARIABLE.into());
    }
    if has_terminal {
        variables.extend(["TERM", "COLORTERM", "NO_COLOR"].into_iter().filter_map(assignment));
    }
    for word in &args.env {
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

/// Returns the variables that name the programs of the test's crate, each with its path.
pub(super) fn crate_programs() -> Vec<(Vec<u8>, PathBuf)> {
    let mut programs = Vec::new();
    for (name, value) in env::vars_os() {
        let name = name.as_bytes();
        if PROGRAM_PREFIXES.iter().any(|prefix| name.starts_with(prefix.as_bytes()))
            && Path::new(&value).is_file()
        {
            programs.push((name.to_vec(), value.into()));
        }
    }
    programs
}

/// Returns the other variables that give the test an absolute path, each with that path.
pub(super) fn paths() -> Vec<(Vec<u8>, PathBuf)> {
    let path = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    PATHS.into_iter().filter_map(|name| Some((name.into(), path(name)?))).collect()
}

/// Returns cargo's folder for the temporary files of tests, whose path is compiled into them as
/// `CARGO_TARGET_TMPDIR`.
pub(super) fn scratch_dir(program: &Path) -> Option<PathBuf> {
    env::var_os(MANIFEST_DIR)?;
    Some(profile_dir(program)?.with_file_name("tmp")).filter(|dir| dir.is_dir())
}

/// Returns the folder `PROFILE` of a test's program. Depending on the version of cargo, the program is
/// `PROFILE/build/PACKAGE/HASH/out/NAME` or `PROFILE/deps/NAME`.
fn profile_dir(program: &Path) -> Option<&Path> {
    let dir = program.parent()?;
    dir.ancestors().nth(if dir.ends_with("out") { 4 } else { 1 })
}

/// Returns `NAME=VALUE` for a variable of this process.
fn assignment(name: &str) -> Option<Vec<u8>> {
    Some([name.as_bytes(), b"=", env::var_os(name)?.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_of_a_test_is_found_in_each_layout_of_cargo() {
        let profile = Some(Path::new("app/target/debug"));
        assert_eq!(profile_dir(Path::new("app/target/debug/deps/app-1f")), profile);
        assert_eq!(profile_dir(Path::new("app/target/debug/build/app/1f/out/app-1f")), profile);
        let this_test = env::current_exe().expect("this program");
        assert!(profile_dir(&this_test).is_some_and(|dir| dir.join("build").is_dir()));
    }
}
