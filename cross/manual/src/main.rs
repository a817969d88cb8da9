//! Writes warren's man page and the manual's references of commands and options from the tables of the
//! command line. The results are in the repository, for packages; a test here says when they are not current.

mod man;
mod options;
mod reference;

use std::{fs, process::ExitCode};

const USAGE: &str = "usage: warren-manual man, or warren-manual --write, which updates the repository";

const MAN_PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/pages/warren.1");
const REFERENCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md");
const OPTIONS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/options.md");

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let result = match words[..] {
        ["-h" | "--help"] => {
            println!("{USAGE}");
            Ok(())
        }
        ["--write"] => pages().into_iter().try_for_each(|(path, text)| {
            fs::write(path, text).map_err(|e| format!("cannot write '{path}': {e}"))
        }),
        ["man"] => {
            print!("{}", man::page());
            Ok(())
        }
        _ => Err(USAGE.into()),
    };
    if let Err(message) = result {
        eprintln!("warren-manual: {message}");
        return ExitCode::from(2);
    }
    ExitCode::SUCCESS
}

/// The path and the text of each generated page.
fn pages() -> [(&'static str, String); 3] {
    [(MAN_PAGE, man::page()), (REFERENCE, reference::page()), (OPTIONS, options::page())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_packages_take_is_current() {
        for (path, text) in pages() {
            let there = fs::read_to_string(path).unwrap_or_default();
            assert!(there == text, "{path} is old; run cargo run -p warren-manual -- --write");
        }
    }
}
