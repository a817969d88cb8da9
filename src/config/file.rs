//! A configuration file has the options of the command line, one per line. The command line takes precedence.

use std::path::Path;

use super::{ConfigError, check};
use crate::{
    cli::current::{Mode, NodeOptions, parse_line},
    files, limits,
};

/// Returns the options of a configuration file. Each line is checked by itself, so that an error has a line number.
pub(super) fn read(mode: Mode, file: &Path) -> Result<NodeOptions, ConfigError> {
    let error = |why: String| ConfigError::File { file: file.into(), why };
    let text = files::read_any(file, limits::CONFIG_FILE_BYTES).map_err(|e| error(e.to_string()))?;
    let text = String::from_utf8(text).map_err(|_| error("it is not UTF-8 text".into()))?;
    if text.len() as u64 > limits::CONFIG_FILE_BYTES {
        return Err(error(format!("it has more than {} bytes", limits::CONFIG_FILE_BYTES)));
    }
    let mut from_file = NodeOptions::new(mode);
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let at = |why| ConfigError::Line { file: file.into(), line: number + 1, why };
        match line.trim_start_matches("--").split(|c: char| c.is_whitespace() || c == '=').next() {
            Some("config") => {
                return Err(at("'config' cannot be in a file; put all options into one file".into()));
            }
            Some("check") => {
                return Err(at("'check' cannot be in a file; use it on the command line".into()));
            }
            _ => {}
        }
        let options = parse_line(mode, line).map_err(at)?;
        // A later line takes precedence, as a later argument does.
        let verbose = from_file.verbose.saturating_add(options.verbose);
        from_file.merge(&options);
        from_file.verbose = verbose;
        let options = *options;
        #[cfg(feature = "pairing")]
        let options = super::names::without(options);
        match check(options) {
            // It needs other lines, and is checked with all of them.
            Ok(_) | Err(ConfigError::Mqtt(_)) => {}
            Err(e) => return Err(at(e.to_string())),
        }
    }
    Ok(from_file)
}
