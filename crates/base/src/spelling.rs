//! Lenient parsers for hosts and addresses that people type or paste, which may come with quotes, invisible
//! characters or a URL around them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use libp2p::{Multiaddr, multiaddr::Error};

use crate::limits;

/// The default port of a peer's address.
pub const PEER_PORT: u16 = 4001;

pub fn is_quote(c: char) -> bool {
    matches!(c, '"' | '\'' | '`' | '«' | '»' | '‘'..='‟' | '‹' | '›' | '「' | '」')
}

/// Removes invisible characters from a value, and strips the white space, quotes, brackets, Markdown and
/// final punctuation around it.
pub fn bare(text: &str) -> String {
    // Control characters stay, although they count as invisible.
    let visible: String = text.chars().filter(|c| c.is_control() || !is_invisible(*c)).collect();
    let mut text = visible.as_str();
    let is_edge = |c: char| c.is_whitespace() || is_quote(c);
    loop {
        text = text.trim_start_matches(is_edge).trim_end_matches(|c| is_edge(c) || ".,;".contains(c));
        // The text without its first and last byte.
        let inside = text.get(1..text.len().max(1) - 1).unwrap_or_default();
        text = match text.as_bytes() {
            [b'<', .., b'>'] | [b'(', .., b')'] | [b'*', .., b'*'] | [b'_', .., b'_'] => inside,
            // The brackets around an IPv6 address belong to it.
            [b'[', .., b']'] if inside.parse::<Ipv6Addr>().is_err() => inside,
            _ => return text.into(),
        };
    }
}

/// Returns the [`bare`] text in ASCII lower case.
pub fn keyword(text: &str) -> String {
    bare(text).to_ascii_lowercase()
}

/// Splits `HOST`, `HOST:PORT`, `[IPv6]:PORT`, `:PORT` or a URL without TLS into host and port. The host may
/// be empty, and the port is not validated.
pub fn host_and_port(text: &str) -> Option<(String, Option<String>)> {
    let text = bare(text);
    let text = match text.split_once("://") {
        Some((scheme, rest)) => {
            let is_known = ["http", "ws", "tcp", "udp", "quic", "mqtt", "stun"].contains(&&*keyword(scheme));
            if !is_known {
                return None;
            }
            rest.split(['/', '#']).next()?
        }
        None => text.trim_end_matches('/'),
    };
    // An IPv6 address may end with a zone, as in `fe80::1%eth0`.
    let is_ipv6 = |host: &str| host.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok());
    let bracketed_and_rest = text.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let (host, port) = match bracketed_and_rest {
        Some((host, "")) if is_ipv6(host) => (host, None),
        Some((host, rest)) if is_ipv6(host) => (host, Some(rest.strip_prefix(':')?)),
        _ if is_ipv6(text) => (text, None),
        _ => match text.split_once(':') {
            Some((host, port)) => (host.trim(), Some(port)),
            None => (text, None),
        },
    };
    let is_name_or_ipv4 = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    let has_valid_form = is_name_or_ipv4 || host == "*" || is_ipv6(host);
    if host.len() > limits::HOST_NAME_BYTES || !has_valid_form {
        return None;
    }
    Some((host.into(), port.map(|port| port.trim().into())))
}

/// Decodes percent-encoding. Returns `None` if the result is not UTF-8, or if an escape is incomplete, as in a link
/// that was cut off.
pub fn decode_percent(word: &str) -> Option<String> {
    let has_digits = |escape: &str| escape.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !word.split('%').skip(1).all(has_digits) {
        return None;
    }
    percent_encoding::percent_decode_str(word).decode_utf8().ok().map(String::from)
}

/// Parses an IP address. `localhost` is the IPv4 loopback address, and `*` or an empty host is `0.0.0.0`.
pub fn ip(host: &str) -> Option<IpAddr> {
    match &*keyword(host) {
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        "" | "*" => Some(Ipv4Addr::UNSPECIFIED.into()),
        _ => host.parse().ok(),
    }
}

/// Parses a multiaddr in any letter case, or any form that [`host_and_port`] accepts, optionally followed by
/// `/p2p/PEER`. The latter forms mean TCP unless a scheme says otherwise, and a port alone means all
/// interfaces.
///
/// # Errors
/// Why the text is no address. The message does not quote the text.
pub fn multiaddr(text: &str) -> Result<Multiaddr, String> {
    if text.len() > limits::COMMAND_WORD_BYTES {
        return Err(format!("it has more than {} bytes", limits::COMMAND_WORD_BYTES));
    }
    let mut text = bare(text);
    if let Ok(addr) = text.parse() {
        return Ok(addr);
    }
    let peer_start = text.to_ascii_lowercase().find("/p2p/").unwrap_or(text.len());
    let (host, peer) = text.split_at(peer_start);
    if let Some(expanded) = expand_host_and_port(host)? {
        text = expanded + peer;
    }
    let mut addr = String::new();
    let mut is_case_sensitive = false;
    for part in text.split('/').map(str::trim).filter(|part| !part.is_empty()) {
        let part = if is_case_sensitive { part.into() } else { part.to_ascii_lowercase() };
        // The value after one of these protocols keeps its case.
        is_case_sensitive = ["p2p", "ipfs", "certhash", "ip6zone"].contains(&part.as_str());
        addr = addr + "/" + &part;
    }
    // An empty text would parse as the empty multiaddr, whereas `/` gives an error.
    let normalized: &str = if addr.is_empty() { "/" } else { &addr };
    normalized.parse().map_err(|e| match e {
        Error::UnknownProtocolString(_) => "it has an unknown protocol".into(),
        e => e.to_string(),
    })
}

/// Converts a host and a port to the text of a multiaddr, such as `quic://example.org:7` to
/// `/dns/example.org/udp/7/quic-v1`. Returns `None` if the text has another form.
fn expand_host_and_port(text: &str) -> Result<Option<String>, &'static str> {
    if text.is_empty() {
        return Ok(None);
    }
    let Some((host, port)) = host_and_port(text) else { return Ok(None) };
    let is_number = |word: &str| word.parse::<u16>().is_ok();
    // In `fd00::1:4001`, the last group may be a part of the address or a port.
    let may_end_with_port = |host: &str| match host.rsplit_once(':') {
        Some((ip, last_group)) => is_number(last_group) && ip.parse::<Ipv6Addr>().is_ok(),
        None => false,
    };
    let (host, port) = match port {
        Some(port) => (host.as_str(), port),
        // A number alone is a port.
        None if is_number(&host) => ("", host.clone()),
        None if !text.contains('[') && may_end_with_port(&host) => {
            return Err("its last number may be a port; put the IPv6 address in [ ]");
        }
        None if host.contains(['.', ':']) || ip(&host).is_some() => (host.as_str(), PEER_PORT.to_string()),
        // More likely the name of a room or a peer.
        None => return Err("a name without a dot needs its port"),
    };
    let (host, zone) = host.split_once('%').unwrap_or((host, ""));
    let host = match ip(host) {
        Some(ip) => Multiaddr::from(ip).to_string(),
        // No DNS name ends with a number, so this is a mistyped IPv4 address.
        None if host.rsplit('.').next().is_some_and(is_number) => return Err("it has no valid IP address"),
        None => ["/dns/", host].concat(),
    };
    let [before_port, after_port] = match keyword(text).split_once("://") {
        Some(("udp" | "quic", _)) => ["/udp/", "/quic-v1"],
        Some(("ws", _)) => ["/tcp/", "/ws"],
        _ => ["/tcp/", ""],
    };
    let before_zone = if zone.is_empty() { "" } else { "/ip6zone/" };
    Ok(Some([before_zone, zone, &host, before_port, &port, after_port].concat()))
}

/// Whether `c` is [`unprintable`], a Unicode `Default_Ignorable_Code_Point`, or the empty Braille pattern.
pub fn is_invisible(c: char) -> bool {
    let is_ignorable = matches!(
        c,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}'
            | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1bca0}'..='\u{1bca3}'
            | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}'
    );
    is_ignorable || unprintable(c) || c == '\u{2800}'
}

/// Whether `c` could move a terminal's cursor, hide text or reverse it. This covers control characters, and
/// the bidirectional and invisible formatting characters.
pub fn unprintable(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}
