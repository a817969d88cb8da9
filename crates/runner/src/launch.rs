//! Turns a job into the instructions for its init: the program's path, its variables, and what it sees.

use std::{collections::BTreeMap, env, os::unix::ffi::OsStringExt};

use crate::{
    Account,
    folder::JobDir,
    init::Launch,
    layout::Layout,
    places::{HOME, TEMPORARY, under},
    plan::Plan,
    processes::JOB_VARIABLE,
    wire::{Job, LIBRARY_PATH, bytes_of, path_of},
};

/// The variables that a job inherits from the runner. Others may hold the node's secrets.
const INHERITED: [&str; 4] = ["PATH", "LANG", "TZ", "QEMU_LD_PREFIX"];

const SHELL: &str = "/bin/sh";

/// The `PATH` of a job whose runner has none.
const DEFAULT_PATH: &str = "/usr/local/bin:/usr/bin:/bin";

/// Describes the start of a job whose files are in `dir`. Without a `layout`, the job is not confined.
pub(crate) fn describe(
    job: &Job,
    plan: &Plan,
    dir: &JobDir,
    peer: &str,
    account: Option<&Account>,
    layout: Option<Layout>,
) -> Launch {
    let is_confined = layout.is_some();
    // A job that is not confined finds its files in its folder, where they keep their places relative to each other.
    let root = if is_confined { "/".into() } else { dir.root() };
    let seen_at = |place: &[u8]| bytes_of(&under(&root, path_of(place)));
    let work_dir = seen_at(&bytes_of(plan.work_dir()));
    let program = match job.files.first() {
        _ if job.is_shell => SHELL.into(),
        Some(file) if job.program.is_empty() => seen_at(&plan.place_of(file)),
        _ => seen_at(&job.program),
    };
    let mut variables = variables(job, &work_dir, &seen_at);
    if !is_confined && !job.library_dirs.is_empty() {
        // The paths in the programs' own search paths do not exist here.
        let mut dirs = Vec::from_iter(variables.remove(LIBRARY_PATH.as_bytes()));
        dirs.extend(job.library_dirs.iter().map(|dir| seen_at(dir)));
        variables.insert(LIBRARY_PATH.into(), dirs.join(&b':'));
    }
    variables.extend(account.map(|account| ("USER".into(), account.name.clone().into())));
    variables.insert("WARREN_PEER".into(), peer.into());
    variables.insert(JOB_VARIABLE.into(), work_dir.clone());
    Launch {
        program,
        arguments: job.arguments.clone(),
        variables: variables.into_iter().map(|(name, value)| [name, value].join(&b'=')).collect(),
        work_dir,
        account: account.cloned(),
        has_terminal: job.terminal.is_some(),
        layout,
    }
}

/// Returns the variables that the board and the caller give a job. `seen_at` gives the job's path for a place.
fn variables(job: &Job, work_dir: &[u8], seen_at: &dyn Fn(&[u8]) -> Vec<u8>) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut variables = BTreeMap::from([("PATH".into(), DEFAULT_PATH.into())]);
    for name in INHERITED {
        variables.extend(env::var_os(name).map(|value| (name.into(), value.into_vec())));
    }
    variables.insert("HOME".into(), seen_at(HOME.as_bytes()));
    variables.insert("TMPDIR".into(), seen_at(TEMPORARY.as_bytes()));
    for variable in &job.path_variables {
        let paths: Vec<Vec<u8>> = variable.places.iter().map(|place| seen_at(place)).collect();
        variables.insert(variable.name.clone(), paths.join(&b':'));
    }
    for variable in &job.variables {
        match variable.iter().position(|byte| *byte == b'=') {
            Some(at) => _ = variables.insert(variable[..at].into(), variable[at + 1..].into()),
            None => _ = variables.entry(variable.clone()).or_insert(work_dir.into()),
        }
    }
    variables
}
