//! Values as people type and paste them. Options, files, UCI, the terminal and JSON share the one reader of each kind
//! that is here. The wire and state files have one form, and do not come here. Pure.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use libp2p::{Multiaddr, PeerId};

use super::{limits, unprintable};

/// The port of a peer whose address has none.
pub(crate) const PEER_PORT: u16 = 4001;

/// The names of each unit, without the `s` of a plural, and its bytes or milliseconds.
const SIZES: &[(&str, u64)] = &[
    ("b byte", 1),
    ("k ki kb kib kbyte kilobyte kibibyte", 1 << 10),
    ("m mi mb mib mbyte megabyte mebibyte", 1 << 20),
    ("g gi gb gib gbyte gigabyte gibibyte", 1 << 30),
    ("t ti tb tib tbyte terabyte tebibyte", 1 << 40),
];
const TIMES: &[(&str, u64)] = &[
    ("ms msec millisecond", 1),
    ("s sec second", 1000),
    ("m min minute", 60_000),
    ("h hr hour", 3_600_000),
    ("d day", 86_400_000),
    ("w wk week", 7 * 86_400_000),
    ("y yr year", 365 * 86_400_000),
];

pub(crate) fn is_quote(c: char) -> bool {
    matches!(c, '"' | '\'' | '`' | '«' | '»' | '‘'..='‟' | '‹' | '›' | '「' | '」')
}

/// A value without invisible characters, and without the blanks, quotes, brackets, Markdown and full stop around it.
pub(crate) fn bare(text: &str) -> String {
    let mut visible = String::new();
    text.chars().filter(|c| c.is_control() || !is_invisible(*c)).for_each(|c| visible.push(c));
    let mut text = visible.as_str();
    let is_edge = |c: char| c.is_whitespace() || is_quote(c);
    loop {
        text = text.trim_start_matches(is_edge).trim_end_matches(|c| is_edge(c) || ".,;".contains(c));
        let inside = text.get(1..text.len().max(1) - 1).unwrap_or_default();
        text = match text.as_bytes() {
            [b'<', .., b'>'] | [b'(', .., b')'] | [b'*', .., b'*'] | [b'_', .., b'_'] => inside,
            [b'[', .., b']'] if inside.parse::<Ipv6Addr>().is_err() => inside,
            _ => return text.into(),
        };
    }
}

/// A [`bare`] word in small letters.
pub(crate) fn keyword(text: &str) -> String {
    bare(text).to_ascii_lowercase()
}

/// What an error quotes of a value. The beginning of an oversized one is too short to give a secret away.
pub(crate) fn shortened(text: &str) -> String {
    match text.len() > limits::COMMAND_WORD_BYTES {
        true => [&text[..text.floor_char_boundary(16)], "…"].concat(),
        false => text.into(),
    }
}

/// Bytes, as `64M`, `1.5 GB` or `512 KiB`. All units are powers of 1024. `unit`: the bytes of a number without one.
/// If that is 0, only a number that is too large for kilobytes or megabytes counts as bytes.
pub(crate) fn size(text: &str, unit: u64) -> Option<u64> {
    quantity(text, SIZES, unit).or_else(|| bare(text).parse().ok().filter(|bytes| *bytes >= 1 << 20))
}

/// A time, as `72h`, `1.5 hours` or `1h30m`. `unit_ms`: what a number without a unit counts; 0 if it needs one.
pub(crate) fn time(text: &str, unit_ms: u64) -> Option<Duration> {
    let text = bare(text);
    let text = text.strip_suffix("ago").unwrap_or(&text);
    quantity(text, TIMES, unit_ms).filter(|_| !may_be_months(text)).map(Duration::from_millis)
}

/// The end of an error about a size or time, if the value has two readings.
pub(crate) fn ambiguity(text: &str) -> &'static str {
    match text.contains(',') {
        true => "; a comma before three digits has two meanings, so write 1500 or 1.5",
        false => "",
    }
}

/// Whether a size or time begins as `1.000` does, which is a thousand to many people. Here it is one.
pub(crate) fn may_be_thousands(text: &str) -> bool {
    let text = bare(text);
    let (whole, fraction) =
        take(&text, |c| c.is_ascii_digit() || c == '.').0.split_once('.').unwrap_or_default();
    fraction.len() == 3 && (1..=3).contains(&whole.len()) && whole != "0"
}

/// The [`ambiguity`] of a time.
pub(crate) fn ambiguity_of_time(text: &str) -> &'static str {
    if may_be_months(text) { "; M may be minutes or months, so write min or d" } else { ambiguity(text) }
}

fn may_be_months(text: &str) -> bool {
    matches!(text.trim().strip_suffix('M').map(|number| number.trim().parse::<u64>()), Some(Ok(1..=12)))
}

/// The sum of numbers with ever smaller units, rounded down.
fn quantity(text: &str, units: &[(&str, u64)], plain: u64) -> Option<u64> {
    let text = keyword(text);
    let mut rest = text.strip_prefix('+').unwrap_or(&text);
    let mut sum = 0u64;
    let mut above = u64::MAX;
    loop {
        let (number, word);
        (number, rest) = take(rest, |c| c.is_ascii_digit() || c == '.' || c == ',');
        (word, rest) = take(rest, |c| c.is_ascii_alphabetic());
        let (whole, fraction) = number.split_once(['.', ',']).unwrap_or((number, ""));
        if number.is_empty() || number.contains(',') && fraction.len() == 3 && whole != "0" {
            return None;
        }
        let singular = word.strip_suffix('s').filter(|singular| singular.len() > 1).unwrap_or(word);
        let mut unit = 1;
        let is_known = units.iter().any(|(names, factor)| {
            unit = *factor;
            names.split(' ').any(|name| name == singular)
        });
        if !is_known {
            let is_alone = word.is_empty() && rest.is_empty() && above == u64::MAX;
            unit = Some(plain).filter(|_| is_alone && (plain > 0 || number == "0"))?;
        }
        let digits: u64 = [whole, fraction].concat().parse().ok().filter(|_| unit < above)?;
        sum = sum.checked_add(digits.checked_mul(unit)? / 10u64.checked_pow(fraction.len() as u32)?)?;
        if rest.is_empty() {
            return Some(sum);
        }
        rest = rest.strip_prefix(", ").unwrap_or(rest);
        rest = rest.strip_prefix("and").unwrap_or(rest).trim_start();
        above = unit;
    }
}

/// The characters of one kind at the beginning of a text, and what follows them and their blanks.
fn take(text: &str, is_of_kind: fn(char) -> bool) -> (&str, &str) {
    let rest = text.trim_start_matches(is_of_kind);
    (&text[..text.len() - rest.len()], rest.trim_start())
}

/// A peer ID: alone, at the end of an address, in the line of `warren id`, or as `NICK (ID)`.
pub(crate) fn peer(text: &str) -> Option<PeerId> {
    let text = bare(text);
    let text = text.trim_end_matches(['/', ')']);
    let (before, id) = text.split_at(text.trim_end_matches(|c: char| c.is_ascii_alphanumeric()).len());
    let before = keyword(before);
    // Behind anything else it may be the last one of a list, whose others would be lost.
    let is_one = ["", "@", "peer id", "peer id:"].contains(&before.as_str())
        || (before.ends_with("p2p/") || before.ends_with("ipfs/")) && !before.contains([' ', ','])
        || before.ends_with('(') && before.len() < limits::NICK_BYTES + 16;
    // The time to decode base58 grows with the square of the length.
    (is_one && id.len() <= limits::PEER_ID_CHARS).then(|| id.parse().ok())?
}

/// `HOST`, `HOST:PORT`, `[IPv6]:PORT`, `:PORT` with an empty host, or a URL without TLS. The port is not read yet.
pub(crate) fn host_and_port(text: &str) -> Option<(String, Option<String>)> {
    let text = bare(text);
    let text = match text.split_once("://") {
        Some((scheme, rest)) => {
            let is_known = ["http", "ws", "tcp", "udp", "quic", "mqtt", "stun"].contains(&&*keyword(scheme));
            rest.split(['/', '#']).next().filter(|_| is_known)?
        }
        None => text.trim_end_matches('/'),
    };
    let is_ipv6 = |host: &str| host.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok());
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, "")) if is_ipv6(host) => (host, None),
        Some((host, port)) if is_ipv6(host) => (host, Some(port.strip_prefix(':')?)),
        _ if is_ipv6(text) => (text, None),
        _ => text.split_once(':').map_or((text, None), |(host, port)| (host.trim(), Some(port))),
    };
    let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    let is_host = host.len() <= limits::HOST_NAME_BYTES && (is_name || host == "*" || is_ipv6(host));
    is_host.then(|| (host.into(), port.map(|port| port.trim().into())))
}

/// Decodes `%20`.
pub(crate) fn decode_percent(word: &str) -> Option<String> {
    let mut parts = word.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let byte = part.get(..2).filter(|hex| hex.bytes().all(|digit| digit.is_ascii_hexdigit()))?;
        bytes.push(u8::from_str_radix(byte, 16).ok()?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    String::from_utf8(bytes).ok()
}

/// An IP address and a port. Without a host it is on loopback, so that nothing is opened by mistake.
pub(crate) fn socket(text: &str) -> Option<SocketAddr> {
    // Only this form has the number of a zone.
    text.parse().ok().or_else(|| {
        let (host, port) = host_and_port(text)?;
        let (host, port) = port.as_ref().map_or(("", &host), |port| (&host, port));
        Some(SocketAddr::new(ip(if host.is_empty() { "localhost" } else { host })?, port.parse().ok()?))
    })
}

fn ip(host: &str) -> Option<IpAddr> {
    match &*keyword(host) {
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        "" | "*" => Some(Ipv4Addr::UNSPECIFIED.into()),
        _ => host.parse().ok(),
    }
}

/// A multiaddr in any letter case, or what [`host_and_port`] takes, perhaps with `/p2p/PEER` behind it. The latter is
/// TCP unless its scheme says otherwise, and a port alone is on all interfaces.
///
/// # Errors
/// The cause, without the value.
pub(crate) fn multiaddr(text: &str) -> Result<Multiaddr, String> {
    if text.len() > limits::COMMAND_WORD_BYTES {
        return Err(format!("it has more than {} bytes", limits::COMMAND_WORD_BYTES));
    }
    let mut text = bare(text);
    if let Ok(addr) = text.parse() {
        return Ok(addr);
    }
    let (host, peer) = text.split_at(text.to_ascii_lowercase().find("/p2p/").unwrap_or(text.len()));
    if let Some(host) = spelled_out(host)? {
        text = host + peer;
    }
    let mut addr = String::new();
    let mut has_case = false;
    for part in text.split('/').map(str::trim).filter(|part| !part.is_empty()) {
        let part = if has_case { part.into() } else { part.to_ascii_lowercase() };
        has_case = ["p2p", "ipfs", "certhash", "ip6zone"].contains(&part.as_str());
        addr = addr + "/" + &part;
    }
    if addr.is_empty() { "/" } else { &addr }.parse().map_err(|e| format!("{e}"))
}

/// The multiaddr of a host and a port. `None`: the text is something else.
fn spelled_out(text: &str) -> Result<Option<String>, &'static str> {
    let Some((host, port)) = host_and_port(text).filter(|_| !text.is_empty()) else { return Ok(None) };
    let is_number = |word: &str| word.parse::<u16>().is_ok();
    let (host, port) = match (port, host.rsplit_once(':')) {
        (Some(port), _) => (host.as_str(), port),
        (None, _) if is_number(&host) => ("", host.clone()),
        (None, Some((ip, end)))
            if !text.contains('[') && is_number(end) && ip.parse::<Ipv6Addr>().is_ok() =>
        {
            return Err("its last number may be a port; put the IPv6 address in [ ]");
        }
        (None, _) if host.contains(['.', ':']) || ip(&host).is_some() => {
            (host.as_str(), PEER_PORT.to_string())
        }
        // More likely the name of a room or a peer.
        (None, _) => return Err("a name without a dot needs its port"),
    };
    let (host, zone) = host.split_once('%').unwrap_or((host, ""));
    let host = match ip(host) {
        Some(ip) => Multiaddr::from(ip).to_string(),
        None if host.rsplit('.').next().is_some_and(is_number) => return Err("it has no valid IP address"),
        None => ["/dns/", host].concat(),
    };
    let [before, after] = match keyword(text).split_once("://") {
        Some(("udp" | "quic", _)) => ["/udp/", "/quic-v1"],
        Some(("ws", _)) => ["/tcp/", "/ws"],
        _ => ["/tcp/", ""],
    };
    Ok(Some([if zone.is_empty() { "" } else { "/ip6zone/" }, zone, &host, before, &port, after].concat()))
}

/// A warning if a name looks like another one, which may be meant. Somebody may be in a room of either name, so it stays.
pub(crate) fn doubt(what: &str, name: &str) -> Option<String> {
    let mut meant = String::new();
    // An emoji has a selector, which is invisible.
    let plain = if name.contains('\u{fe0f}') { name.into() } else { bare(name) };
    for c in plain.trim_start_matches('#').chars() {
        let letter = meant.chars().next_back().and_then(|letter| composed(letter, c));
        if letter.is_some() {
            meant.pop();
        }
        meant.push(letter.or(narrow(c)).unwrap_or(c));
    }
    let has_accents =
        |name: &str| name.contains(|c| matches!(c, '\u{300}'..='\u{36f}' | '\u{3099}' | '\u{309a}'));
    let why = if has_accents(name) { ", with accents as characters of their own" } else { "" };
    let (other, advice) = match has_accents(&meant) {
        true => ("the name as keyboards write it".into(), "type it anew"),
        false if meant.is_empty() || meant == name => return None,
        false => (["'", &meant, "'"].concat(), "write it so"),
    };
    Some(format!("the {what} '{name}' is used as written{why}; if you mean {other}, {advice}"))
}

/// The ASCII for a letter or digit of full width, as keyboards for Chinese and Japanese write them.
fn narrow(c: char) -> Option<char> {
    char::from_u32(u32::from(c).checked_sub(0xfee0)?).filter(char::is_ascii_alphanumeric)
}

/// The one character of Latin-1 for a letter and the accent behind it.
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
    Some(char::from(small as u8 - if letter.is_ascii_uppercase() { 0x20 } else { 0 }))
}

/// Unicode's `Default_Ignorable_Code_Point`, control characters, and the empty Braille pattern.
pub fn is_invisible(c: char) -> bool {
    let is_ignorable = matches!(
        c,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}'
            | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1bca0}'..='\u{1bca3}'
            | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}'
    );
    is_ignorable || unprintable(c) || c == '\u{2800}'
}

#[cfg(test)]
mod tests;
