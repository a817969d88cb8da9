//! Builds the description of a job from the command line.
//!
//! - `contents`: the list of the job's files, and their places.
//! - `hashes`: remembers the hashes of unchanged files between calls.
//! - `libraries`: finds a program's shared libraries.
//! - `project`: lists the files of `--project`.

mod contents;
mod hashes;
mod libraries;
mod project;

use std::{
    env, io,
    path::{Component, Path, PathBuf},
    time::Duration,
};

use prost::Message;
use warren_base::files::os_text;
use warren_runner::{
    Executable,
    places::place_of,
    wire::{Job, PAYLOAD_BYTES, PathVariable, bytes_of},
};

pub(super) use self::contents::{Source, Uploads};
use self::{contents::Contents, libraries::Libraries};
use super::{environment, notices, terminal};
use crate::app::{
    cli::Exec,
    frontend::ctl::{CtlError, pubsub::seconds},
};

/// Time limit of an upload, unless `--wait` and `--timeout` together bound the call. It suffices for 200 MB at
/// 1 Mbit/s.
const UPLOAD_TIME: Duration = Duration::from_secs(30 * 60);

/// The script of `--shell` without a command.
const OPEN_SHELL: &str = "[ -x /bin/bash ] && exec /bin/bash; exec /bin/sh";

pub(super) struct Manifest {
    pub(super) job: Job,
    pub(super) uploads: Uploads,
    /// The tag that a board needs to run the program.
    pub(super) architecture: Option<&'static str>,
    /// Whether the program gets this process's standard input.
    pub(super) has_input: bool,
    pub(super) upload_time: Duration,
}

impl Manifest {
    /// Describes a job. A `timeout` of zero means none.
    pub(super) fn new(args: &Exec, timeout: Duration) -> Result<Self, CtlError> {
        if args.program.is_empty() && !args.shell {
            return Err(CtlError::Usage("the program is missing: warren exec PROGRAM ARGUMENTS...".into()));
        }
        let words: Vec<Vec<u8>> = args.program.iter().map(|word| bytes_of(&os_text::decode(word))).collect();
        let mut job = Job {
            terminal: terminal::wanted(args)?,
            is_merged: terminal::are_outputs_one_file(),
            timeout_ms: timeout.as_millis() as u64,
            is_shell: args.shell,
            can_confirm: true,
            ..Job::default()
        };
        job.variables = environment::variables(args, job.terminal.is_some())?;
        for word in &args.fetch {
            job.results.push(result_path(word)?);
        }
        let upload_time = match seconds("wait", args.wait.as_deref())? {
            Some(wait) if !timeout.is_zero() => wait.saturating_add(timeout),
            _ => UPLOAD_TIME,
        };
        let mut contents = Contents::new()
            .map_err(|e| CtlError::Failed(format!("the current directory cannot be used: {e}")))?;
        let mut architecture = None;
        if args.shell {
            job.arguments = shell_arguments(words);
        } else {
            job.arguments = words[1..].to_vec();
            architecture = add_programs(&args.program[0], &mut job, &mut contents)?;
        }
        for word in &args.send {
            add_data(word, &mut contents)?;
        }
        if args.project {
            project::list(contents.current_dir())
                .and_then(|paths| contents.add_project(paths))
                .map_err(|e| CtlError::Failed(format!("cannot send the project: {e}")))?;
        }
        let uploads = contents.finish(&mut job);
        if job.encoded_len() > PAYLOAD_BYTES {
            return Err(CtlError::Failed(
                "the job's arguments and paths are too long; send an archive instead".into(),
            ));
        }
        let has_input = !args.no_stdin;
        Ok(Manifest { job, uploads, architecture, has_input, upload_time })
    }
}

/// Returns the arguments for the board's `/bin/sh`. A single word is a command line, and several words are a
/// command with its arguments, which the shell does not interpret.
fn shell_arguments(words: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut arguments = vec![b"-c".to_vec()];
    match words.len() {
        0 => arguments.push(OPEN_SHELL.into()),
        1 => {}
        _ => arguments.extend([r#"exec "$@""#.into(), "sh".into()]),
    }
    arguments.extend(words);
    arguments
}

/// Adds the program, the programs of its crate, and the libraries of them all. Returns the program's architecture.
fn add_programs(
    word: &str,
    job: &mut Job,
    contents: &mut Contents,
) -> Result<Option<&'static str>, CtlError> {
    let mut libraries = Libraries::new(contents.current_dir());
    let path = contents.absolute(&os_text::decode(word));
    let executable = Executable::open(&path).map_err(|e| {
        let hint = match e.kind() {
            io::ErrorKind::NotFound => {
                "; give the path of a program on this machine, or --shell for one of the board"
            }
            _ => "",
        };
        CtlError::Failed(format!("cannot send '{word}': {e}{hint}"))
    })?;
    job.program = bytes_of(&place_of(&path));
    if let Some(dir) = environment::scratch_dir(&path) {
        contents.add_empty_folder(&dir);
    }
    let architecture = executable.architecture;
    let mut programs = vec![(path, Some(executable))];
    for (name, path) in environment::crate_programs() {
        let path = contents.absolute(&path);
        job.path_variables.push(PathVariable { name, places: vec![bytes_of(&place_of(&path))] });
        let executable = Executable::open(&path).ok();
        programs.push((path, executable));
    }
    for (path, executable) in programs {
        let file = contents.add_program(&path).map_err(|e| cannot_send(&path, &e))?;
        let Some(executable) = executable else { continue };
        for library in libraries.needed_by(&file, executable) {
            contents.add_library(&library).map_err(|e| cannot_send(&library, &e))?;
        }
    }
    job.path_variables.extend(libraries.search_path());
    job.library_dirs = libraries.dirs();
    for (name, path) in environment::paths() {
        job.path_variables.push(PathVariable { name, places: vec![bytes_of(&place_of(&path))] });
    }
    Ok(architecture)
}

/// Adds a file or folder of `--send`.
fn add_data(word: &str, contents: &mut Contents) -> Result<(), CtlError> {
    let path = contents.absolute(&os_text::decode(word));
    // One runner serves all crates of a workspace, each in its own directory.
    if env::var_os(environment::MANIFEST_DIR).is_some() && !path.try_exists().unwrap_or(true) {
        notices::print(&format!("'{word}' is not sent, because this crate has no such file"));
        return Ok(());
    }
    contents.add_data(&path).map_err(|(path, e)| cannot_send(&path, &e))
}

fn cannot_send(path: &Path, error: &io::Error) -> CtlError {
    CtlError::Failed(format!("cannot send '{}': {error}", os_text::encode(path)))
}

/// Parses a value of `--fetch`. The result ends with a slash if the value does.
fn result_path(word: &str) -> Result<Vec<u8>, CtlError> {
    let mut path = inner_path(&os_text::decode(word)).map(|path| bytes_of(&path)).unwrap_or_default();
    if path.is_empty() {
        return Err(CtlError::Usage(format!(
            "--fetch '{word}' is not inside the working directory; give a path such as report.xml or logs/"
        )));
    }
    if word.ends_with('/') {
        path.push(b'/');
    }
    Ok(path)
}

/// Returns a path without any `.`, or `None` if it is absolute or has a `..`.
fn inner_path(path: &Path) -> Option<PathBuf> {
    let mut inner = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => inner.push(name),
            Component::CurDir => {}
            _ => return None,
        }
    }
    Some(inner)
}

/// Resolves `path` from the absolute folder `base`, to a path without `.` and `..`. Links stay in the result,
/// because the job's programs know the path with them.
fn resolve(base: &Path, path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in base.join(path).components() {
        if component != Component::ParentDir {
            resolved.push(component);
            continue;
        }
        if resolved.is_symlink()
            && let Ok(target) = resolved.canonicalize()
        {
            resolved = target;
        }
        resolved.pop();
    }
    resolved
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_inside_the_working_directory() {
        for (word, path) in [("a", "a"), ("./a//b", "a/b"), ("logs/", "logs/")] {
            assert_eq!(result_path(word).ok(), Some(path.into()));
        }
        for word in ["", ".", "./", "/etc/passwd", "../a", "a/../../b"] {
            assert!(result_path(word).is_err_and(|e| e.to_string().contains(&format!("'{word}'"))), "{word}");
        }
    }
}
