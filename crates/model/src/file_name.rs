//! Chooses the names of received files in the download directory. Files inside a received folder keep their
//! names if the file system accepts them. This module does no I/O.

use warren_base::spelling::is_invisible;

use crate::limits;

/// Maximum length of an extension, with its dot, that is preserved when a name is shortened or numbered.
const FILE_EXTENSION_BYTES: usize = 24;

/// Maximum length of the stem in a [`plain`] name. With its prefix, number and extension, the name then fits
/// in the 143 bytes that eCryptfs allows.
const PLAIN_STEM_BYTES: usize = 80;

/// Sanitizes a file name that a peer has sent.
///
/// The result is a single path component that is valid even on FAT, is not hidden, cannot be mistaken for a
/// command-line option, and has no deceptive characters. Offending characters become `_`. A name that is too
/// long is shortened, but keeps its extension.
pub fn safe(name: &str) -> String {
    let mut safe = String::new();
    let mut previous = ' ';
    for c in name.chars() {
        let is_deceptive = is_invisible(c) && !belongs_to_spelling(c, previous);
        let is_forbidden_on_fat = "/\\:*?\"<>|".contains(c);
        let is_bad_start = safe.is_empty() && ".- ".contains(c);
        previous = if is_deceptive || is_forbidden_on_fat || is_bad_start { '_' } else { c };
        safe.push(previous);
    }
    let (stem, extension) = split(if safe.is_empty() { "_" } else { &safe });
    let stem_bytes = stem.floor_char_boundary(limits::FILE_NAME_BYTES - extension.len());
    [&stem[..stem_bytes], extension].concat()
}

/// Whether an invisible character is needed after `previous`.
///
/// Joiners, variation selectors and tags belong to the spelling of Persian, Indic and Mongolian words, and of
/// emoji. So they are kept after a non-ASCII character, and U+FE0F also in a keycap emoji, where it follows
/// `#` or a digit.
fn belongs_to_spelling(c: char, previous: char) -> bool {
    let is_joiner = matches!(c, '\u{200c}' | '\u{200d}');
    let is_selector_or_tag =
        matches!(c, '\u{180b}'..='\u{180f}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0020}'..='\u{e01ef}');
    let is_in_keycap = c == '\u{fe0f}' && matches!(previous, '#' | '0'..='9');
    (is_joiner || is_selector_or_tag) && (!previous.is_ascii() || is_in_keycap)
}

/// Returns a short ASCII form of a [safe] name, for a file system that rejects even the safe name.
pub fn plain(name: &str) -> String {
    let name = name.trim_end_matches('.').replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "_");
    let (stem, extension) = split(&name);
    // The leading `_` avoids the names that Windows reserves, such as `aux.c`.
    ["_", &stem[..stem.len().min(PLAIN_STEM_BYTES)], extension].concat()
}

/// Splits a name into its stem and an extension such as `.pdf` or `.tar.gz`.
pub fn split(name: &str) -> (&str, &str) {
    let dot = name.rfind('.').filter(|dot| name.len() - dot <= FILE_EXTENSION_BYTES);
    let stem = &name[..dot.unwrap_or(name.len())];
    name.split_at(stem.strip_suffix(".tar").unwrap_or(stem).len())
}

/// Returns the path to try in the search for an unused name. Attempts count from 1, and later attempts add
/// their number to the stem.
pub fn numbered(dir: &str, (stem, extension): (&str, &str), attempt: u32) -> String {
    let number = if attempt == 1 { String::new() } else { format!("-{attempt}") };
    format!("{dir}/{stem}{number}{extension}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_its_script() {
        for name in [
            "отчёт.pdf",
            "報告書.docx",
            "تقرير.txt",
            "می\u{200c}خواهم.txt",
            "Cafe\u{301}.jpg",
            "👨\u{200d}👩\u{200d}👧 ❤\u{fe0f} 1\u{fe0f}\u{20e3}.png",
            "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}",
        ] {
            assert_eq!(safe(name), name);
        }
        assert_eq!(safe("\u{200d}a\u{200d}b я\u{202e}fdp.exe"), "_a_b я_fdp.exe");
    }

    #[test]
    fn a_name_keeps_its_extension() {
        assert_eq!(safe(&("я".repeat(200) + ".tar.gz")), "я".repeat(116) + ".tar.gz");
        assert_eq!(safe(&("a.".to_owned() + &"b".repeat(300))).len(), limits::FILE_NAME_BYTES);
        assert_eq!(split("Dr. Who 1.2.mkv"), ("Dr. Who 1.2", ".mkv"));
        assert_eq!(split("README"), ("README", ""));
    }
}
