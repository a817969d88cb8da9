//! Finds the parts of URLs and variables in which people put passwords and tokens.
//!
//! A message is examined value by value. A value is a text in single quotes, or else one word.

/// The parts of URLs and the values of variables that warren's own messages have.
const OWN_PARTS: [&str; 5] = ["USER:PASSWORD", "PORT", "VALUE", "metrics", "proxy.pac"];

/// The beginning of the variables that name a user's folders, which warren's own messages tell the user to set.
const FOLDER_VARIABLES: &str = "XDG_";

/// The characters that end the host and port of a URL.
const AFTER_AUTHORITY: [char; 3] = ['/', '?', '#'];

/// The punctuation that may follow a value in a sentence.
const PUNCTUATION: [char; 5] = ['.', ',', ';', ':', ')'];

/// Sets the flag of each byte in a login, a path or a query of a URL, or in the value of a variable.
pub(super) fn mark(text: &str, is_hidden: &mut [bool]) {
    let mut rest = text;
    while !rest.is_empty() {
        let (value, after) = first_value(rest);
        for part in private_parts_of_url(value).into_iter().chain(assigned(value)) {
            if !OWN_PARTS.contains(&part)
                && let Some(range) = text.substr_range(part)
            {
                is_hidden[range].fill(true);
            }
        }
        rest = after;
    }
}

/// Splits off the first value of a text, without the quotes or punctuation around it.
fn first_value(text: &str) -> (&str, &str) {
    if let Some(quoted) = text.trim_start_matches('(').strip_prefix('\'') {
        // A password may contain a quote, too.
        let is_closing = |after: &str| {
            after.trim_start_matches(PUNCTUATION).chars().next().is_none_or(char::is_whitespace)
        };
        let end = quoted.match_indices('\'').find(|(at, _)| is_closing(&quoted[at + 1..]));
        return end.map_or((quoted, ""), |(at, _)| (&quoted[..at], &quoted[at + 1..]));
    }
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    (word.trim_end_matches(PUNCTUATION), rest)
}

/// Returns the slices of a value that are not shown if it is a URL. Any of them may be empty.
fn private_parts_of_url(value: &str) -> [&str; 3] {
    // A URL has lost a slash if it was taken for a path, and its scheme if it was taken for `PEER:PORT`.
    let after_scheme = ["://", "http:/", "https:/"].iter().find_map(|start| Some(value.split_once(start)?.1));
    let Some(url) = after_scheme.or(value.strip_prefix("//")) else {
        // Without a scheme, `ada@pi` is a user at a peer, `/srv/ada@example.org` a path, and `why?` no query.
        let (login, host) = value.rsplit_once('@').unwrap_or_default();
        let is_login = login.contains(':') || (host.contains(['.', ':']) && !login.contains(['/', ' ']));
        let (_path, query) = value.split_once('?').unwrap_or_default();
        return [if is_login { login } else { "" }, if query.contains('=') { query } else { "" }, ""];
    };
    let (login, address) = url.rsplit_once('@').unwrap_or(("", url));
    if login.contains(AFTER_AUTHORITY) {
        // The `@` may end a password or be a part of the path, so either side of it may be secret.
        return [url, "", ""];
    }
    let (authority, path) = address.split_once(AFTER_AUTHORITY).unwrap_or((address, ""));
    // In a URL that has lost its `@`, the password stands where the port should.
    let after_ipv6 = authority.rsplit(']').next().unwrap_or(authority);
    let (_host, port) = after_ipv6.split_once(':').unwrap_or_default();
    [login, path, if port.bytes().all(|byte| byte.is_ascii_digit()) { "" } else { port }]
}

/// Returns what follows the first `NAME=` whose name is written like that of a variable, and unlike an option or a tag.
fn assigned(value: &str) -> Option<&str> {
    value.match_indices('=').find_map(|(at, _)| {
        let name = value[..at].rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '_').next()?;
        let is_in_capitals = name.contains(|c: char| c.is_ascii_uppercase())
            && !name.contains(|c: char| c.is_ascii_lowercase());
        let is_variable = at == 0 || is_in_capitals || name.contains('_');
        let rest = &value[at + 1..];
        (is_variable && !name.starts_with(FOLDER_VARIABLES) && !rest.starts_with(' ')).then_some(rest)
    })
}
