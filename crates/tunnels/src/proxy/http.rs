//! The messages of an HTTP proxy (RFC 9110 and 9112). This module does no I/O.
//!
//! Only CONNECT and requests in absolute form are proxied. A web page cannot make a browser send either to a port
//! that is not its proxy, so a page that addresses the port gets nothing but the auto-configuration file.

use std::net::IpAddr;

use httparse::{Header, Status};

use super::{Rejection, Request, named_service, socks::Code};
use crate::settings::Service;

/// Maximum length of a request's or response's head. Browsers send the cookies of all programs on localhost along.
pub(super) const HEAD_BYTES: usize = 32 * 1024;

/// Maximum number of header fields in a request. Apache allows as many.
const HEADER_FIELDS: usize = 100;

/// The response to a CONNECT that has succeeded.
pub(super) const CONNECTED: &str = "HTTP/1.0 200 Connection established\r\n\r\n";

/// The header fields that concern only one connection, and so are not passed on (RFC 9110, section 7.6.1).
const HOP_FIELDS: [&str; 5] =
    ["connection", "keep-alive", "proxy-authorization", "proxy-connection", "upgrade"];

/// The end of each head that is passed on. A client's next request may be for another host, so it needs another
/// connection.
const CLOSING: &[u8] = b"Connection: close\r\n\r\n";

/// A request as the server gets it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Outgoing {
    pub(super) head: Vec<u8>,
    pub(super) body: Body,
}

/// How the end of a request's body shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Body {
    Bytes(u64),
    Chunked,
}

/// Whether lines end with an empty one, as a head and the last chunk of a body do.
pub(super) fn is_whole_head(bytes: &[u8]) -> bool {
    bytes.ends_with(b"\n\r\n") || bytes.ends_with(b"\n\n")
}

/// Parses the head of a request, which has arrived at the address `local`.
pub(super) fn request(head: &[u8], local: IpAddr) -> Result<Request, Rejection> {
    let mut headers = [httparse::EMPTY_HEADER; HEADER_FIELDS];
    let mut parsed = httparse::Request::new(&mut headers);
    let (Ok(Status::Complete(_)), Some(method), Some(target), Some(version)) =
        (parsed.parse(head), parsed.method, parsed.path, parsed.version)
    else {
        return Err(bad_request());
    };
    if method == "CONNECT" {
        return destination(without_login(target), None).map(Request::Connect);
    }
    if method == "GET" && target.starts_with('/') {
        return check_own_host(parsed.headers, local).map(|()| Request::Autoconfig);
    }
    let Some((_, url)) = target.split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("http"))
    else {
        return Err(bad_request());
    };
    let (authority, path) = url.split_at(url.find(['/', '?', '#']).unwrap_or(url.len()));
    let authority = without_login(authority);
    let service = destination(authority, Some(80))?;
    let root = if path.starts_with('/') { "" } else { "/" };
    // The target overrides the client's `Host` (RFC 9112, section 3.2.2).
    let start = format!("{method} {root}{path} HTTP/1.{version}\r\nHost: {authority}\r\n");
    Ok(Request::Plain(service, outgoing(start.into(), parsed.headers).ok_or_else(bad_request)?))
}

/// Removes `USER:PASSWORD@` from a URL's authority. The server must not get it (RFC 9110, section 4.2.4), and the
/// client answers the server's challenge by itself.
fn without_login(authority: &str) -> &str {
    authority.rsplit_once('@').map_or(authority, |(_login, host)| host)
}

/// Parses `HOST[:PORT]`.
fn destination(authority: &str, default_port: Option<u16>) -> Result<Service, Rejection> {
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()),
        _ => (authority, default_port),
    };
    named_service(host, port.ok_or_else(bad_request)?).map_err(|why| rejection(Code::NotAllowed, why))
}

/// Checks that a request addresses the proxy by its IP address or as localhost. A web page could make its own name
/// resolve to the proxy, and would then read the home's networks.
fn check_own_host(headers: &[Header<'_>], local: IpAddr) -> Result<(), Rejection> {
    for header in headers.iter().filter(|header| header.name.eq_ignore_ascii_case("host")) {
        let host = String::from_utf8_lossy(header.value).to_ascii_lowercase();
        let is_own = match destination(&host, Some(80)) {
            Ok(Service::Port(port)) => port.addr.ip().is_loopback() || port.addr.ip() == local,
            _ => host.split(':').next() == Some("localhost"),
        };
        if !is_own {
            let why = "the proxy's configuration is served only at its IP address or at localhost";
            return Err(rejection(Code::NotAllowed, why));
        }
    }
    Ok(())
}

/// Appends to `head` the fields that are meant for the server. Returns `None` if the body's length is ambiguous, since
/// the server could then take a part of the body for another request (RFC 9112, section 6.3).
fn outgoing(mut head: Vec<u8>, headers: &[Header<'_>]) -> Option<Outgoing> {
    let mut body = None;
    for Header { name, value } in headers {
        let is = |other: &str| name.eq_ignore_ascii_case(other);
        if is("host") || is_hop_field(name.as_bytes()) {
            continue;
        }
        let framing = if is("content-length") {
            Some(Body::Bytes(str::from_utf8(value).ok().filter(|text| !text.starts_with('+'))?.parse().ok()?))
        } else if is("transfer-encoding") {
            Some(value.eq_ignore_ascii_case(b"chunked").then_some(Body::Chunked)?)
        } else {
            None
        };
        if let Some(framing) = framing
            && body.replace(framing).is_some()
        {
            return None;
        }
        for part in [name.as_bytes(), b": ", value, b"\r\n"] {
            head.extend_from_slice(part);
        }
    }
    head.extend_from_slice(CLOSING);
    Some(Outgoing { head, body: body.unwrap_or(Body::Bytes(0)) })
}

fn is_hop_field(name: &[u8]) -> bool {
    HOP_FIELDS.iter().any(|field| name.eq_ignore_ascii_case(field.as_bytes()))
}

/// Whether a response's head is followed by another one, as after `100 Continue`.
pub(super) fn is_interim(head: &[u8]) -> bool {
    head.get("HTTP/1.1".len()..).is_some_and(|status| status.starts_with(b" 1"))
}

/// Returns the head of a server's response as the client gets it. The fields are not validated, since browsers bear
/// the mistakes of the small servers in a home's devices.
pub(super) fn incoming(head: &[u8]) -> Vec<u8> {
    let mut passed = Vec::new();
    for line in head.split_inclusive(|byte| *byte == b'\n') {
        let name = line.split(|byte| *byte == b':').next().unwrap_or_default();
        if !matches!(line, b"\r\n" | b"\n") && !is_hop_field(name.trim_ascii_end()) {
            passed.extend_from_slice(line);
        }
    }
    passed.extend_from_slice(CLOSING);
    passed
}

fn bad_request() -> Rejection {
    rejection(
        Code::UnknownCommand,
        "a client has sent neither a valid CONNECT nor a valid request for an http URL",
    )
}

/// Returns the response to a request that has failed. Its text is the explanation.
pub(super) fn rejection(code: Code, why: &str) -> Rejection {
    let status = match code {
        Code::UnknownCommand | Code::UnknownAddressType => "400 Bad Request",
        Code::NotAllowed => "403 Forbidden",
        Code::HostUnreachable | Code::Refused => "502 Bad Gateway",
        Code::Failure => "503 Service Unavailable",
        Code::NetworkUnreachable => "504 Gateway Timeout",
    };
    Rejection { reply: response(status, "text/plain", &format!("{why}\n")), why: why.into() }
}

/// Returns a response of the proxy itself. With `nosniff`, no web page can run it as a script to read its variables.
pub(super) fn response(status: &str, content_type: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!(
        "HTTP/1.0 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\n\
         Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n\r\n{body}"
    )
    .into_bytes()
}
