//! Builds and checks the HTTP messages that open a WebSocket (RFC 6455, section 4).
//!
//! It also decides, by the `Origin` header, which web pages may connect. It does no I/O; the parent module
//! sends and receives the messages.

use std::net::{IpAddr, SocketAddr};

use httparse::{EMPTY_HEADER, Header, Status};
use sha1::{Digest, Sha1};
use warren_base::base64;

use crate::{debug_as_display, scope, transport::limits};

const UPGRADE: &str = "Upgrade: websocket\r\nConnection: Upgrade\r\n";

/// The protocol that a port serves inside its WebSockets.
pub(super) struct Service {
    /// The names of the protocol in `Sec-WebSocket-Protocol`.
    protocols: &'static [&'static str],
    /// The text for a request that is no WebSocket handshake, as when somebody opens the port in a browser.
    hint: &'static str,
}

pub(super) const LIBP2P: Service = Service {
    protocols: &[],
    hint: "this port is for libp2p over WebSocket; the page is at the port of --web",
};

pub(super) const MQTT: Service =
    Service { protocols: &["mqtt", "mqttv3.1"], hint: "this port is for MQTT, also over WebSocket" };

/// A request that was accepted.
pub(super) struct Accepted {
    /// The value of `Sec-WebSocket-Accept`, followed by the header line `Sec-WebSocket-Protocol` if a
    /// subprotocol was chosen.
    proof: String,
    /// Whether the request has an `Origin` header.
    pub(super) is_browser: bool,
}

/// A request that was refused, with the HTTP status and the reason for the response.
pub(super) struct UpgradeRefusal {
    status: u16,
    pub(super) why: String,
}

/// A server's response that does not accept the request. Holds the response's status line.
#[derive(thiserror::Error)]
#[error("it opens no WebSocket, and answers {0:?}")]
pub(super) struct NotAccepted(String);

debug_as_display!(NotAccepted);

impl Accepted {
    pub(super) fn response(&self) -> String {
        format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}Sec-WebSocket-Accept: {}\r\n\r\n", self.proof)
    }
}

impl UpgradeRefusal {
    pub(super) fn response(&self) -> String {
        let UpgradeRefusal { status, why } = self;
        format!(
            "HTTP/1.1 {status} Refused\r\nSec-WebSocket-Version: 13\r\nContent-Type: text/plain\r\n\
             Connection: close\r\n\r\n{why}\n"
        )
    }
}

/// Builds a client's request.
pub(super) fn request(host: SocketAddr, key: &str) -> String {
    format!(
        "GET / HTTP/1.1\r\nHost: {host}\r\n{UPGRADE}Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\r\n"
    )
}

/// Checks that the server's response accepts the request that had this `key`.
pub(super) fn check_response(head: &[u8], key: &str) -> Result<(), NotAccepted> {
    let head = String::from_utf8_lossy(head);
    let (status, rest) = head.split_once('\n').unwrap_or_default();
    let mut fields = [EMPTY_HEADER; limits::WEBSOCKET_FIELDS];
    let is_accepted = status.starts_with("HTTP/1.1 101")
        && httparse::parse_headers(rest.as_bytes(), &mut fields).is_ok()
        && field(&fields, "sec-websocket-accept") == Some(&proof(key));
    if is_accepted { Ok(()) } else { Err(NotAccepted(shorten(status).into())) }
}

/// Decides whether to accept a client's request. `allowed` lists the origins that may connect in addition to
/// those of [`is_trusted_origin`]; `None` allows all.
pub(super) fn answer(
    head: &[u8],
    allowed: Option<&[String]>,
    service: &Service,
) -> Result<Accepted, UpgradeRefusal> {
    let refuse = |status, why: &str| Err(UpgradeRefusal { status, why: why.into() });
    let mut fields = [EMPTY_HEADER; limits::WEBSOCKET_FIELDS];
    let mut request = httparse::Request::new(&mut fields);
    match request.parse(head) {
        Ok(Status::Complete(_)) if request.method == Some("GET") => {}
        Ok(Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
            return refuse(431, "the header of the request is too long");
        }
        _ => return refuse(400, "this is not a GET request of HTTP"),
    }
    let field_text = |name| field(request.headers, name).unwrap_or_default();
    let key = field_text("sec-websocket-key");
    let asks_for_websocket = field_text("upgrade").eq_ignore_ascii_case("websocket");
    let is_version_supported = field_text("sec-websocket-version") == "13";
    // A key is 16 bytes in base64, which makes 24 characters.
    let has_key = key.len() == 24;
    if !(asks_for_websocket && is_version_supported && has_key) {
        return refuse(426, service.hint);
    }
    let mut proof = proof(key);
    let mut offered = field_text("sec-websocket-protocol").split(',').map(str::trim);
    if let Some(protocol) = offered.find(|name| service.protocols.contains(name)) {
        proof = proof + "\r\nSec-WebSocket-Protocol: " + protocol;
    }
    let is_allowed = |origin| allowed.is_none_or(|allowed| allowed.iter().any(|other| other == origin));
    match field(request.headers, "origin") {
        Some(origin) if !is_trusted_origin(origin, field_text("host")) && !is_allowed(origin) => {
            refuse(403, &format!("pages from {:?} may not connect; see --allow-origin", shorten(origin)))
        }
        origin => Ok(Accepted { proof, is_browser: origin.is_some() }),
    }
}

/// Whether a page comes from the browser's machine, from a local network, or from the IP address that it
/// dials.
///
/// Any other page could reach into a home network through its visitor's browser. A host name proves nothing
/// (DNS rebinding), nor does the origin `null`, which any site can send from a sandboxed frame.
fn is_trusted_origin(origin: &str, host: &str) -> bool {
    let Some(authority) = origin.strip_prefix("http://").or(origin.strip_prefix("https://")) else {
        return false;
    };
    let name = without_port(authority);
    match name.parse::<IpAddr>() {
        Ok(ip) => ip.is_loopback() || scope::is_local(ip) || name == without_port(host),
        Err(_) => name == "localhost",
    }
}

/// Returns the host of `HOST:PORT` or `[IPV6]:PORT`, without brackets. The port may be absent.
fn without_port(authority: &str) -> &str {
    let (rest, terminator) = match authority.strip_prefix('[') {
        Some(rest) => (rest, ']'),
        None => (authority, ':'),
    };
    rest.split_once(terminator).map_or(rest, |(name, _)| name)
}

/// Returns the value of the first header field with this name. A value that is not UTF-8 is returned as
/// empty.
fn field<'a>(fields: &[Header<'a>], name: &str) -> Option<&'a str> {
    let field = fields.iter().find(|field| field.name.eq_ignore_ascii_case(name))?;
    Some(str::from_utf8(field.value).unwrap_or_default())
}

/// Shortens a text from the peer for an error message.
fn shorten(text: &str) -> &str {
    text[..text.floor_char_boundary(80)].trim()
}

/// Computes the value of `Sec-WebSocket-Accept` (RFC 6455, section 4.2.2).
fn proof(key: &str) -> String {
    base64::encode(
        &Sha1::new().chain_update(key).chain_update("258EAFA5-E914-47DA-95CA-C5AB0DC85B11").finalize(),
    )
}
