//! The record of a simulation: what nodes have reported and logged, and what the test has done to them.

use std::{
    env,
    hash::{DefaultHasher, Hash, Hasher},
    path::Path,
    time::Duration,
};

/// Longer lines are shortened when they are shown.
const LINE_CHARS: usize = 500;

/// Longer strings of JSON are shortened when they are shown, such as the IDs of messages and padded texts.
const STRING_CHARS: usize = 48;

pub(super) struct Trace {
    lines: Vec<String>,
    /// The directory of the disks, which differs between runs and is left out of all lines.
    directory: String,
    /// Peer IDs, and the names that are shown in their place.
    names: Vec<(String, String)>,
    is_printed: bool,
    hasher: DefaultHasher,
}

impl Trace {
    pub(super) fn new(directory: &Path) -> Self {
        Trace {
            lines: Vec::new(),
            directory: directory.display().to_string(),
            names: Vec::new(),
            is_printed: env::var_os("WARREN_SIM_TRACE").is_some(),
            hasher: DefaultHasher::new(),
        }
    }

    pub(super) fn add(&mut self, time: Duration, source: &str, text: &str) {
        let line = format!("{:9.3} {source:10} {}", time.as_secs_f64(), text.replace(&self.directory, ""));
        // An error can name a temporary file, whose name has the ID of the real process.
        if !line.contains(".tmp") {
            line.hash(&mut self.hasher);
        }
        if self.is_printed {
            print!("{}", self.show(&line));
        }
        self.lines.push(line);
    }

    pub(super) fn name_peer(&mut self, peer_id: &str, name: &str) {
        if self.names.iter().all(|(known, _)| known != peer_id) {
            self.names.push((peer_id.into(), format!("<{name}>")));
        }
    }

    /// Returns the last lines, each with its line break.
    pub(super) fn tail(&self, count: usize) -> String {
        self.lines[self.lines.len().saturating_sub(count)..].iter().map(|line| self.show(line)).collect()
    }

    pub(super) fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    fn show(&self, line: &str) -> String {
        let mut line = line.to_owned();
        for (peer_id, name) in &self.names {
            line = line.replace(peer_id, name);
        }
        let parts = line.split('"').map(|part| match part.char_indices().nth(STRING_CHARS) {
            Some(_) if part.chars().all(|letter| letter.is_ascii_hexdigit()) => format!("{part:.8}…"),
            Some((end, _)) if part.ends_with("xxxx") => format!("{}…", part[..end].trim_end_matches('x')),
            _ => part.to_owned(),
        });
        format!("{:.LINE_CHARS$}\n", parts.collect::<Vec<_>>().join("\""))
    }
}
