//! Writes warren's man page and its completions for bash, zsh and fish, all from the one table of options in
//! `src/cli/`. The results are in the repository, for packages and for `warren completions`; a test here says when they
//! are not current.

mod bash;
mod fish;
mod man;
mod table;
mod zsh;

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use table::Command;

const USAGE: &str =
    "usage: warren-manual man|bash|zsh|fish, or warren-manual --write, which updates the repository";

/// A page: how it is asked for, its place in the repository, and what writes it.
type Page = (&'static str, &'static str, fn(&Command) -> String);

const PAGES: [Page; 4] = [
    ("man", "cross/manual/pages/warren.1", man::page),
    ("bash", "src/cli/completions/warren.bash", bash::page),
    ("zsh", "src/cli/completions/_warren", zsh::page),
    ("fish", "src/cli/completions/warren.fish", fish::page),
];

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let result = match words[..] {
        ["-h" | "--help"] => {
            println!("{USAGE}");
            Ok(())
        }
        ["--write"] => write(),
        [kind] => print(kind),
        _ => Err(USAGE.into()),
    };
    if let Err(message) = result {
        eprintln!("warren-manual: {message}");
        return ExitCode::from(2);
    }
    ExitCode::SUCCESS
}

fn print(kind: &str) -> Result<(), String> {
    let (_, _, page) =
        PAGES.iter().find(|(name, ..)| *name == kind).ok_or(format!("no page '{kind}'; {USAGE}"))?;
    print!("{}", page(&Command::warren()));
    Ok(())
}

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file)
}

fn write() -> Result<(), String> {
    let warren = Command::warren();
    for (_, file, page) in PAGES {
        let path = path(file);
        fs::write(&path, page(&warren)).map_err(|e| format!("cannot write '{}': {e}", path.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_packages_take_is_current() {
        let warren = Command::warren();
        for (_, file, page) in PAGES {
            let there = fs::read_to_string(path(file)).unwrap_or_default();
            let remedy = "cargo run -p warren-manual -- --write";
            assert!(there == page(&warren), "{file} is old; run {remedy}");
        }
    }
}
