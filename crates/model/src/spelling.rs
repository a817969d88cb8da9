//! Lenient parsers for values that people type and paste: sizes, durations, peer IDs and socket addresses.
//!
//! Options, configuration files, OpenWrt's UCI, the terminal and JSON all use these parsers. The wire format
//! and state files have one exact form, and do not.

use std::{net::SocketAddr, time::Duration};

use libp2p::PeerId;
pub use warren_base::spelling::*;

use crate::{limits, redaction::excerpt};

/// The units of size: their names without a plural `s`, and their value in bytes.
const SIZES: &[(&str, u64)] = &[
    ("b byte", 1),
    ("k ki kb kib kbyte kilobyte kibibyte", 1 << 10),
    ("m mi mb mib mbyte megabyte mebibyte", 1 << 20),
    ("g gi gb gib gbyte gigabyte gibibyte", 1 << 30),
    ("t ti tb tib tbyte terabyte tebibyte", 1 << 40),
];
/// The units of time: their names without a plural `s`, and their value in milliseconds.
const TIMES: &[(&str, u64)] = &[
    ("ms msec millisecond", 1),
    ("s sec second", 1000),
    ("m min minute", 60_000),
    ("h hr hour", 3_600_000),
    ("d day", 86_400_000),
    ("w wk week", 7 * 86_400_000),
    ("y yr year", 365 * 86_400_000),
];

/// Returns a value as an error should quote it: without secrets, and only its beginning if it is oversized.
pub fn shortened(text: &str) -> String {
    excerpt(text, if text.len() > limits::COMMAND_WORD_BYTES { 16 } else { limits::COMMAND_WORD_BYTES })
}

/// Parses a size in bytes, such as `64M`, `1.5 GB` or `512 KiB`. All units are powers of 1024.
///
/// `unit` is the factor for a number without a unit. If `unit` is 0, such a number counts as bytes, and is
/// accepted only if it is 0 or at least 1048576 (1 MiB), which is too large to mean kilobytes or megabytes.
pub fn size(text: &str, unit: u64) -> Option<u64> {
    quantity(text, SIZES, unit).or_else(|| bare(text).parse().ok().filter(|bytes| *bytes >= 1 << 20))
}

/// Parses a duration such as `72h`, `1.5 hours` or `1h30m`. `unit_ms` is the factor for a number without a
/// unit, or 0 if a unit is required.
pub fn time(text: &str, unit_ms: u64) -> Option<Duration> {
    let text = bare(text);
    let text = text.strip_suffix("ago").unwrap_or(&text);
    if may_be_months(text) {
        return None;
    }
    quantity(text, TIMES, unit_ms).map(Duration::from_millis)
}

/// Returns a hint to append to an error about an ambiguous size or duration, or an empty string.
pub fn ambiguity(text: &str) -> &'static str {
    if text.contains(',') {
        "; a comma before three digits has two meanings, so write 1500 or 1.5"
    } else {
        ""
    }
}

/// Whether a size or duration starts like `1.000`, which means a thousand to many people but is parsed as
/// one.
pub fn may_be_thousands(text: &str) -> bool {
    let text = bare(text);
    let (number, _) = split_leading(&text, |c| c.is_ascii_digit() || c == '.');
    let (whole, fraction) = number.split_once('.').unwrap_or_default();
    fraction.len() == 3 && (1..=3).contains(&whole.len()) && whole != "0"
}

/// Like [`ambiguity`], but also covers the `M` that may mean minutes or months.
pub fn ambiguity_of_time(text: &str) -> &'static str {
    if may_be_months(text) { "; M may be minutes or months, so write min or d" } else { ambiguity(text) }
}

/// Whether a duration is a number from 1 to 12 with a capital `M`.
fn may_be_months(text: &str) -> bool {
    matches!(text.trim().strip_suffix('M').map(|number| number.trim().parse::<u64>()), Some(Ok(1..=12)))
}

/// Parses a sum of numbers with decreasing units, such as `1h30m`, and rounds it down. `default_unit` is the
/// factor for a single number without a unit.
fn quantity(text: &str, units: &[(&str, u64)], default_unit: u64) -> Option<u64> {
    let text = keyword(text);
    let mut rest = text.strip_prefix('+').unwrap_or(&text);
    let mut sum = 0u64;
    let mut previous_unit = u64::MAX;
    loop {
        let (number, word);
        (number, rest) = split_leading(rest, |c| c.is_ascii_digit() || c == '.' || c == ',');
        (word, rest) = split_leading(rest, |c| c.is_ascii_alphabetic());
        let (whole, fraction) = number.split_once(['.', ',']).unwrap_or((number, ""));
        // `1,500` is refused, since it may mean 1500 or 1.5.
        let is_ambiguous = number.contains(',') && fraction.len() == 3 && whole != "0";
        if number.is_empty() || is_ambiguous {
            return None;
        }
        let singular = word.strip_suffix('s').filter(|singular| singular.len() > 1).unwrap_or(word);
        let is_single_bare_number = word.is_empty() && rest.is_empty() && previous_unit == u64::MAX;
        let unit = match units.iter().find(|(names, _)| names.split(' ').any(|name| name == singular)) {
            Some((_, factor)) => *factor,
            None if is_single_bare_number && (default_unit > 0 || number == "0") => default_unit,
            None => return None,
        };
        if unit >= previous_unit {
            return None;
        }
        // Integer arithmetic: `1.5` is computed as `15 * unit / 10`.
        let digits: u64 = [whole, fraction].concat().parse().ok()?;
        let term = digits.checked_mul(unit)? / 10u64.checked_pow(fraction.len() as u32)?;
        sum = sum.checked_add(term)?;
        if rest.is_empty() {
            return Some(sum);
        }
        rest = rest.strip_prefix(", ").unwrap_or(rest);
        rest = rest.strip_prefix("and").unwrap_or(rest).trim_start();
        previous_unit = unit;
    }
}

/// Splits off the leading characters that match, and trims white space from the start of the rest.
fn split_leading(text: &str, is_of_kind: fn(char) -> bool) -> (&str, &str) {
    let rest = text.trim_start_matches(is_of_kind);
    (&text[..text.len() - rest.len()], rest.trim_start())
}

/// Parses a peer ID: alone, at the end of an address, in the output of `warren id`, or as `NICK (ID)`.
pub fn peer(text: &str) -> Option<PeerId> {
    let text = bare(text);
    let text = text.trim_end_matches(['/', ')']);
    let (prefix, id) = text.split_at(text.trim_end_matches(|c: char| c.is_ascii_alphanumeric()).len());
    let prefix = keyword(prefix);
    let is_label = ["", "@", "peer id", "peer id:"].contains(&prefix.as_str());
    let is_one_address =
        (prefix.ends_with("p2p/") || prefix.ends_with("ipfs/")) && !prefix.contains([' ', ',']);
    let is_nickname = prefix.ends_with('(') && prefix.len() < limits::NICK_BYTES + 16;
    // After any other prefix, the ID may be the last of a list, whose other entries would be lost.
    let is_single_id = is_label || is_one_address || is_nickname;
    // The time to decode base58 grows with the square of the length.
    if is_single_id && id.len() <= limits::PEER_ID_CHARS { id.parse().ok() } else { None }
}

/// Parses an IP address and a port. The host defaults to loopback, so that nothing is exposed by mistake.
pub fn socket(text: &str) -> Option<SocketAddr> {
    // Only the standard parser accepts a numeric IPv6 zone.
    text.parse().ok().or_else(|| {
        let (host, port) = host_and_port(text)?;
        // A text that has only one part is a port.
        let (host, port) = port.as_ref().map_or(("", &host), |port| (&host, port));
        Some(SocketAddr::new(ip(if host.is_empty() { "localhost" } else { host })?, port.parse().ok()?))
    })
}

/// Returns a warning if a name looks like a mistyped or badly pasted form of another name. The name is not
/// corrected, since a room of either name may be in use. `what` is the kind of name, for the warning's text.
pub fn misspelling_warning(what: &str, name: &str) -> Option<String> {
    let mut meant = String::new();
    // An emoji may contain the invisible variation selector U+FE0F, which `bare` would remove.
    let plain = if name.contains('\u{fe0f}') { name.into() } else { bare(name) };
    for c in plain.trim_start_matches('#').chars() {
        let letter = meant.chars().next_back().and_then(|letter| composed(letter, c));
        if letter.is_some() {
            meant.pop();
        }
        meant.push(letter.or(ascii_of_full_width(c)).unwrap_or(c));
    }
    // Combining accents, and the two combining voicing marks of Japanese kana.
    let has_accents =
        |name: &str| name.contains(|c| matches!(c, '\u{300}'..='\u{36f}' | '\u{3099}' | '\u{309a}'));
    let why = if has_accents(name) { ", with accents as characters of their own" } else { "" };
    let (other, advice) = if has_accents(&meant) {
        ("the name as keyboards write it".into(), "type it anew")
    } else if meant.is_empty() || meant == name {
        return None;
    } else {
        (["'", &meant, "'"].concat(), "write it so")
    };
    Some(format!("the {what} '{name}' is used as written{why}; if you mean {other}, {advice}"))
}

/// Returns the Levenshtein distance: the number of bytes that must be inserted, removed or replaced.
pub fn edit_distance(from: &str, to: &str) -> usize {
    // `distances[n]` is the distance between the bytes of `from` that were read so far and `to[..n]`.
    let mut distances: Vec<usize> = (0..=to.len()).collect();
    for (from_index, from_byte) in from.bytes().enumerate() {
        // The distance between the two prefixes that end just before `from_byte` and `to_byte`.
        let mut without_both = std::mem::replace(&mut distances[0], from_index + 1);
        for (to_index, to_byte) in to.bytes().enumerate() {
            let by_replacing = without_both + usize::from(from_byte != to_byte);
            let by_removing = distances[to_index + 1] + 1;
            let by_inserting = distances[to_index] + 1;
            without_both = distances[to_index + 1];
            distances[to_index + 1] = by_replacing.min(by_removing).min(by_inserting);
        }
    }
    distances[to.len()]
}

/// Returns the ASCII form of a full-width letter or digit, as Chinese and Japanese keyboards write them.
fn ascii_of_full_width(c: char) -> Option<char> {
    // Unicode has the full-width forms at a fixed distance from ASCII.
    char::from_u32(u32::from(c).checked_sub(0xfee0)?).filter(char::is_ascii_alphanumeric)
}

/// Returns the Latin-1 character for a letter and a combining accent.
fn composed(letter: char, accent: char) -> Option<char> {
    let (letters, small) = match accent {
        '\u{300}' => ("aeiou", "àèìòù"),
        '\u{301}' => ("aeiouy", "áéíóúý"),
        '\u{302}' => ("aeiou", "âêîôû"),
        '\u{303}' => ("ano", "ãñõ"),
        '\u{308}' => ("aeiou", "äëïöü"),
        '\u{30a}' => ("a", "å"),
        '\u{327}' => ("c", "ç"),
        _ => return None,
    };
    let small = small.chars().nth(letters.find(letter.to_ascii_lowercase())?)?;
    // In Latin-1, a capital letter is 0x20 below its small form.
    Some(char::from(small as u8 - if letter.is_ascii_uppercase() { 0x20 } else { 0 }))
}

#[cfg(test)]
mod tests;
