//! Repairs invitations that another program has treated as URLs, by percent-encoding them or by putting
//! slashes around the room's name.
//!
//! In percent-encoding, `%3a` is `:`, `%3f` is `?`, `%3d` is `=`, `%26` is `&`, and `%25` is `%`.

use super::{SCHEME, decode_percent};

/// The possible beginnings of encoded parameters. `%3f` alone is not enough, since a room's name may contain
/// a `?`.
const ENCODED_PARAMETERS: [&str; 8] =
    ["%3fp%", "%3fp&", "%3fp#", "%3fp=", "%3fa%3d", "%3fa=", "%3fm%3d", "%3fm="];

/// Whether a text begins with `warren:` whose colon is encoded once (`%3a`) or repeatedly (`%253a`). The
/// latter is not decoded, but must not be taken for the name of a room.
pub(super) fn has_encoded_scheme(text: &str) -> bool {
    let Some((start, rest)) = text.split_at_checked("warren%".len()) else { return false };
    // Each further layer of encoding puts another `25` after the `%`.
    let escape = rest.trim_start_matches("25");
    start.eq_ignore_ascii_case("warren%") && matches!(escape.as_bytes(), [b'3', b'a' | b'A', ..])
}

/// Removes one layer of percent-encoding from the first invitation in a text that has such a layer.
pub(super) fn decoded(mut text: String) -> String {
    let lower = text.to_ascii_lowercase();
    if let Some((at, _)) = lower.match_indices("warren").find(|(at, _)| is_encoded(&lower[*at..]))
        && let Some(link) = decode_link(&text[at..])
    {
        text.replace_range(at.., &link);
    }
    text
}

/// Strips a URL's slashes from a room's name. Slashes that belong to the name are percent-encoded by warren.
pub(super) fn without_slashes(name: &str, has_parameters: bool) -> &str {
    if has_parameters || name.starts_with("//") { name.trim_matches('/') } else { name }
}

/// Whether `link`, which must be in lower case, starts with a percent-encoded invitation.
fn is_encoded(link: &str) -> bool {
    let Some(rest) = link.strip_prefix(SCHEME) else { return has_encoded_scheme(link) };
    let (word, rest_of_link) = split_word(rest);
    // The scheme is plain, but the parameters may be encoded. If a plain `?` follows, they are not, and any
    // `%3f` before it belongs to the room's name.
    !rest_of_link.starts_with('?')
        && (word.ends_with("%3fp") || ENCODED_PARAMETERS.iter().any(|start| word.contains(start)))
}

/// Decodes the invitation at the start of `link`.
fn decode_link(link: &str) -> Option<String> {
    let (word, rest_of_link) = split_word(link);
    if rest_of_link.starts_with('?') {
        // The parameters are plain, so only the scheme and the name are decoded.
        return Some(decode_percent(word)? + rest_of_link);
    }
    // The invitation may be a parameter of an outer URL, and then ends at the first plain `&`. That `&`
    // belongs to the outer URL if the invitation's own ones are encoded (`%26`), or if it does not begin one
    // of the invitation's parameters.
    let belongs_to_outer_url = |at: &usize| {
        let has_encoded_ampersand = link[..*at].contains("%26");
        let begins_own_parameter = ["&a=", "&m=", "&amp;"].iter().any(|own| link[*at..].starts_with(own));
        has_encoded_ampersand || !begins_own_parameter
    };
    let end = link.find('&').filter(belongs_to_outer_url).unwrap_or(link.len());
    decode_percent(&link[..end])
}

/// Splits a text before its first question mark or colon.
fn split_word(text: &str) -> (&str, &str) {
    text.split_at(text.find(['?', ':']).unwrap_or(text.len()))
}
