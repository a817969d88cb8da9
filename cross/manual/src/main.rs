//! Writes warren's man page from its tables of options and commands. The result is in the repository, for packages; a
//! test here says when it is not current.

mod man;

use std::{fs, process::ExitCode};

const USAGE: &str = "usage: warren-manual man, or warren-manual --write, which updates the repository";

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/pages/warren.1");

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let result = match words[..] {
        ["-h" | "--help"] => {
            println!("{USAGE}");
            Ok(())
        }
        ["--write"] => fs::write(PATH, man::page()).map_err(|e| format!("cannot write '{PATH}': {e}")),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_packages_take_is_current() {
        let there = fs::read_to_string(PATH).unwrap_or_default();
        assert!(there == man::page(), "{PATH} is old; run cargo run -p warren-manual -- --write");
    }
}
