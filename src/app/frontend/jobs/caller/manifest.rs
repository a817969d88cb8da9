//! Builds the description of a job from the command line, and hashes the job's files.

use std::{
    fs::{self, File},
    io::{self, Seek},
    os::unix::{ffi::OsStrExt, fs::PermissionsExt},
    path::{Component, Path, PathBuf},
    time::Duration,
};

use prost::Message;

use super::environment;
use crate::{
    app::{
        cli::Exec,
        frontend::{
            ctl::CtlError,
            jobs::{
                executable::Executable,
                wire::{self, FileEntry, JOB_FILES, Job, PAYLOAD_BYTES},
            },
        },
    },
    base::{
        files::{self, os_text},
        flat::FlatMap,
        standard_streams::print_error,
    },
};

pub(super) struct Manifest {
    pub(super) job: Job,
    /// The local path of each entry of `job.files`.
    pub(super) sources: Vec<PathBuf>,
    /// The tag that a board needs to run the program.
    pub(super) architecture: Option<&'static str>,
    /// The index of each path in `job.files`.
    indices: FlatMap<Vec<u8>, usize>,
}

impl Manifest {
    /// Describes a job. A `timeout` of zero means none.
    pub(super) fn new(args: &Exec, timeout: Duration) -> Result<Self, CtlError> {
        let Some((program, arguments)) = args.program.split_first() else {
            return Err(CtlError::Usage("the program is missing: warren exec PROGRAM ARGUMENTS...".into()));
        };
        let mut job = Job {
            files: Vec::new(),
            arguments: arguments.iter().map(|word| bytes_of(&os_text::decode(word))).collect(),
            variables: environment::variables(&args.env)?,
            timeout_ms: timeout.as_millis() as u64,
            results: Vec::new(),
        };
        for word in &args.fetch {
            job.results.push(result_path(word)?);
        }
        let mut manifest =
            Manifest { job, sources: Vec::new(), architecture: None, indices: FlatMap::default() };
        manifest.add_program(&os_text::decode(program)).map_err(|e| {
            let hint = if e.kind() == io::ErrorKind::NotFound {
                "; give the path of a program on this machine"
            } else {
                ""
            };
            CtlError::Failed(format!("cannot send '{program}': {e}{hint}"))
        })?;
        for word in &args.send {
            manifest.add_data(&os_text::decode(word))?;
        }
        if manifest.job.encoded_len() > PAYLOAD_BYTES {
            return Err(CtlError::Failed(
                "the job's arguments and paths are too long; send an archive instead".into(),
            ));
        }
        Ok(manifest)
    }

    fn add_program(&mut self, source: &Path) -> io::Result<()> {
        let mut file = files::open(source)?;
        self.architecture = Executable::read(&file)?.architecture;
        file.rewind()?;
        self.add(source, Path::new(source.file_name().unwrap_or_default()), Some(&file))
    }

    /// Adds a file or folder of `--send`. A path below the current directory stays as it is. Of any other path,
    /// the job gets only the last name.
    fn add_data(&mut self, source: &Path) -> Result<(), CtlError> {
        let failed =
            |path: &Path, e| CtlError::Failed(format!("cannot send '{}': {e}", os_text::encode(path)));
        let current_dir = std::env::current_dir().unwrap_or_default();
        let relative = source.strip_prefix(current_dir).unwrap_or(source);
        let target = inner_path(relative).or_else(|| source.file_name().map(PathBuf::from));
        let target =
            target.ok_or_else(|| failed(source, io::Error::other("give a path that ends with a name")))?;
        let parents: Vec<&Path> = target.ancestors().skip(1).collect();
        for parent in parents.into_iter().rev() {
            self.add(parent, parent, None).map_err(|e| failed(source, e))?;
        }
        let mut pending = vec![(source.to_owned(), target)];
        while let Some((source, target)) = pending.pop() {
            self.add_entry(&source, &target, &mut pending).map_err(|e| failed(&source, e))?;
        }
        Ok(())
    }

    /// Adds a file, or adds a folder and appends its entries to `pending`.
    fn add_entry(
        &mut self,
        source: &Path,
        target: &Path,
        pending: &mut Vec<(PathBuf, PathBuf)>,
    ) -> io::Result<()> {
        files::secrets::check(source)?;
        if !source.is_dir() {
            return self.add(source, target, Some(&files::open(source)?));
        }
        self.add(source, target, None)?;
        for entry in fs::read_dir(source)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            // A link could give the board a file that the user did not mean to send.
            if kind.is_file() || kind.is_dir() {
                pending.push((entry.path(), target.join(entry.file_name())));
            } else {
                let path = os_text::encode(entry.path());
                print_error(&format!(
                    "'{path}' is a link or a special file, and is sent only if --send names it"
                ));
            }
        }
        Ok(())
    }

    /// Adds one entry, which is a folder if there is no `file`. The working directory itself needs no entry.
    fn add(&mut self, source: &Path, target: &Path, file: Option<&File>) -> io::Result<()> {
        let mut entry = FileEntry { path: bytes_of(target), ..FileEntry::default() };
        if let Some(file) = file {
            (entry.hash, entry.size) = wire::hash(file)?;
            entry.is_executable = file.metadata()?.permissions().mode() & 0o100 != 0;
        }
        match self.indices.get(&entry.path) {
            _ if entry.path.is_empty() => {}
            Some(&index) if self.job.files[index].hash == entry.hash => {}
            Some(_) => return Err(io::Error::other("the job has another file of that name")),
            None if self.sources.len() >= JOB_FILES => {
                return Err(io::Error::other(format!(
                    "a job has at most {JOB_FILES} files; send an archive instead"
                )));
            }
            None => {
                self.indices.insert(entry.path.clone(), self.sources.len());
                self.sources.push(source.into());
                self.job.files.push(entry);
            }
        }
        Ok(())
    }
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

fn bytes_of(path: &Path) -> Vec<u8> {
    path.as_os_str().as_bytes().to_vec()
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
