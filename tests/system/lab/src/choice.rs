//! Words of a command line that choose among named things.

use std::fmt::Display;

use anyhow::Result;

/// The thing that is displayed as `word`. `what` says what such a thing is called.
pub fn named<T: Display>(what: &str, word: &str, all: impl IntoIterator<Item = T>) -> Result<T, String> {
    let mut all: Vec<T> = all.into_iter().collect();
    let names: Vec<String> = all.iter().map(T::to_string).collect();
    let found = names.iter().position(|name| name == word).map(|at| all.swap_remove(at));
    found.ok_or_else(|| format!("`{word}` is no {what}: use one of {}", names.join(", ")))
}

/// The entries that `words` name, or all entries without words. An unknown word is an error.
pub fn chosen<T: Copy>(
    what: &str,
    words: &[String],
    all: &[(&'static str, T)],
) -> Result<Vec<(&'static str, T)>> {
    for word in words {
        named(what, word, all.iter().map(|(name, _)| name)).map_err(anyhow::Error::msg)?;
    }
    Ok(all
        .iter()
        .copied()
        .filter(|(name, _)| words.is_empty() || words.iter().any(|word| word == name))
        .collect())
}
