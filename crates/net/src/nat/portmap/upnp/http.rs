//! A minimal HTTP/1.1 client for UPnP gateways: one request per connection (RFC 9112). Redirects are errors.
//!
//! Gateways often announce a wrong length, and leave the connection open. So a response counts as complete
//! when its XML document is, or when no more data arrives.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Instant,
};

use futures::{AsyncReadExt, AsyncWriteExt};
use warren_base::{logs, timeout::timeout};

use super::{head, xml};
use crate::{nat::limits, transport::tcp};

/// An `http` URL at the gateway.
///
/// The host in the gateway's URLs is ignored, since it may be a name, the address of another interface, or
/// wrong. This also ensures that no other host is contacted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Url {
    /// The local address from which requests are sent. A gateway opens its firewall only for the address that
    /// asks.
    own: IpAddr,
    host: SocketAddr,
    /// Starts with a slash. Only printable ASCII, so that it cannot break out of the request line.
    path: String,
}

impl Url {
    /// Parses an absolute URL, and replaces its host by the IP address of the gateway `host`.
    pub(super) fn on(own: IpAddr, mut host: SocketAddr, text: &str) -> Option<Self> {
        let (scheme, rest) = text.trim().split_at_checked("http://".len())?;
        if !scheme.eq_ignore_ascii_case("http://") {
            return None;
        }
        let (name, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        // In an IPv6 address without a port, such as `[fe80::1]`, the last colon is part of the address.
        let port = match name.rsplit_once(':') {
            Some((_, port)) if !port.ends_with(']') => port.parse().ok().filter(|port| *port != 0)?,
            _ => 80,
        };
        host.set_port(port);
        Self::new(own, host, path)
    }

    /// Parses another URL at the gateway, either absolute or relative to this one.
    pub(super) fn join(&self, text: &str) -> Option<Self> {
        let text = text.trim();
        if text.contains("://") {
            return Self::on(self.own, self.host, text);
        }
        if text.starts_with('/') {
            return Self::new(self.own, self.host, text);
        }
        let path_without_query = self.path.split('?').next().unwrap_or_default();
        let mut dir = path_without_query.rsplit_once('/').map_or("", |(dir, _)| dir);
        let mut rest = text;
        // Remove leading dot segments, which is all of RFC 3986, section 5.2.4, that gateways need.
        loop {
            if let Some(after) = rest.strip_prefix("./") {
                rest = after;
            } else if let Some(after) = rest.strip_prefix("../") {
                rest = after;
                dir = dir.rsplit_once('/').map_or("", |(dir, _)| dir);
            } else {
                return Self::new(self.own, self.host, &format!("{dir}/{rest}"));
            }
        }
    }

    /// Returns the URL `/` of the same server.
    pub(super) fn root(&self) -> Self {
        Self { own: self.own, host: self.host, path: "/".into() }
    }

    /// Percent-encodes the path. Returns `None` if it has a control character or is too long.
    fn new(own: IpAddr, host: SocketAddr, path: &str) -> Option<Self> {
        use std::fmt::Write;

        let mut encoded = String::from(if path.starts_with('/') { "" } else { "/" });
        for byte in path.bytes() {
            match byte {
                _ if byte.is_ascii_graphic() => encoded.push(byte.into()),
                _ if byte.is_ascii_control() => return None,
                // Writing to a string does not fail.
                _ => drop(write!(encoded, "%{byte:02X}")),
            }
        }
        (encoded.len() <= limits::UPNP_URL_BYTES).then_some(Self { own, host, path: encoded })
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("no response in time")]
    Timeout,
    #[error("the response is not HTTP")]
    Malformed,
    #[error("HTTP status {0}")]
    Status(u16),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) body: String,
}

impl Response {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// Fetches a document.
pub(super) async fn fetch(url: &Url) -> Result<String, Error> {
    let response = exchange(url, &format!("GET {} HTTP/1.1\r\n{}\r\n", url.path, fields(url))).await?;
    if response.is_success() { Ok(response.body) } else { Err(Error::Status(response.status)) }
}

/// Calls a SOAP action. Returns the response with any status.
pub(super) async fn post(url: &Url, action: &str, body: &str) -> Result<Response, Error> {
    let path = &url.path;
    let fields = fields(url);
    let len = body.len();
    let request = format!(
        "POST {path} HTTP/1.1\r\n{fields}SOAPAction: {action}\r\nContent-Type: text/xml; charset=\"utf-8\"\r\n\
         Content-Length: {len}\r\n\r\n{body}"
    );
    exchange(url, &request).await
}

/// Returns the header fields that all requests have.
fn fields(url: &Url) -> String {
    // Without the scope ID, which only this machine understands.
    let host = SocketAddr::new(url.host.ip(), url.host.port());
    format!("Host: {host}\r\nConnection: close\r\nUser-Agent: warren UPnP/1.1\r\n")
}

/// Sends a request on a new connection, and reads the response as far as it arrives in time.
async fn exchange(url: &Url, request: &str) -> Result<Response, Error> {
    let deadline = Instant::now() + limits::UPNP_HTTP;
    let send_request = async {
        let mut stream = tcp::Stream::connect(url.host, Some(url.own))?;
        stream.write_all(request.as_bytes()).await?;
        Ok::<_, io::Error>(stream)
    };
    let mut stream = timeout(limits::UPNP_HTTP, send_request).await.ok_or(Error::Timeout)??;
    let mut bytes = Vec::new();
    let mut buffer = [0; 2048];
    let mut progress = Progress::Incomplete;
    while progress != Progress::Complete && bytes.len() < limits::UPNP_HTTP_BYTES {
        let time_left = deadline.saturating_duration_since(Instant::now());
        // Once the announced length is reached, wait only briefly for the rest of the document.
        let wait =
            if progress == Progress::Incomplete { time_left } else { time_left.min(limits::UPNP_HTTP_REST) };
        match timeout(wait, stream.read(&mut buffer)).await {
            Some(Ok(len)) if len > 0 => bytes.extend(&buffer[..len]),
            Some(Err(error)) if bytes.is_empty() => return Err(error.into()),
            None if bytes.is_empty() => return Err(Error::Timeout),
            // The connection has ended, failed or timed out. What has arrived is parsed below.
            _ => break,
        }
        progress = parse(&bytes).map_or(Progress::Incomplete, |(_, progress)| progress);
    }
    if bytes.len() >= limits::UPNP_HTTP_BYTES {
        logs::debug!("only {} bytes of the gateway's response are read", limits::UPNP_HTTP_BYTES);
    }
    parse(&bytes).map(|(response, _)| response).ok_or(Error::Malformed)
}

/// How much of a response has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Incomplete,
    /// The body has its announced length, but the XML document is incomplete.
    LengthReached,
    Complete,
}

/// Parses a possibly partial response. Returns `None` if it has no complete, valid head.
pub(super) fn parse(mut bytes: &[u8]) -> Option<(Response, Progress)> {
    loop {
        let (head, rest) = bytes.split_at(head::length(bytes)?);
        let status = head::status(head)?;
        if (100..200).contains(&status) {
            // An interim response: the final one follows (RFC 9110, section 15.2).
            bytes = rest;
            continue;
        }
        let coding = head::field(head, "Transfer-Encoding").unwrap_or_default();
        let length = head::field(head, "Content-Length").and_then(|length| length.parse::<usize>().ok());
        let (content, is_length_reached) = if coding.to_ascii_lowercase().contains("chunked") {
            read_chunks(rest)
        } else {
            (rest.to_vec(), length.is_some_and(|length| rest.len() >= length))
        };
        let body = String::from_utf8_lossy_owned(content);
        let progress = match (xml::is_complete(&body), is_length_reached) {
            (true, _) => Progress::Complete,
            (false, true) => Progress::LengthReached,
            (false, false) => Progress::Incomplete,
        };
        return Some((Response { status, body }, progress));
    }
}

/// Decodes the chunks received so far (RFC 9112, section 7.1). Also returns whether the last chunk was among
/// them.
fn read_chunks(mut rest: &[u8]) -> (Vec<u8>, bool) {
    if !rest.first().is_none_or(u8::is_ascii_hexdigit) {
        // The body is not chunked, despite the header.
        return (rest.to_vec(), false);
    }
    let mut content = Vec::new();
    while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
        let line = String::from_utf8_lossy(&rest[..end]);
        match usize::from_str_radix(line.split(';').next().unwrap_or_default().trim(), 16) {
            Ok(0) => return (content, true),
            Ok(size) => {
                let after = &rest[end + 1..];
                let (chunk, after) = after.split_at(size.min(after.len()));
                content.extend(chunk);
                rest = after.strip_prefix(b"\r").unwrap_or(after);
                rest = rest.strip_prefix(b"\n").unwrap_or(rest);
            }
            Err(_) => break,
        }
    }
    (content, false)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn on_gateway(text: &str) -> Option<Url> {
        Url::on([192, 168, 1, 2].into(), ([192, 168, 1, 1], 0).into(), text)
    }

    fn url(text: &str) -> Option<String> {
        on_gateway(text).map(|url| format!("{}{}", url.host, url.path))
    }

    #[test]
    fn every_address_is_one_of_the_gateway() {
        for (text, expected) in [
            ("http://192.168.1.1:5000/root.xml", "192.168.1.1:5000/root.xml"),
            (" HTTP://192.168.1.1", "192.168.1.1:80/"),
            ("http://192.168.1.2/", "192.168.1.1:80/"),
            ("http://127.0.0.1:8080?a=b", "192.168.1.1:8080/?a=b"),
            ("http://[fe80::1]/", "192.168.1.1:80/"),
            ("http://[fe80::1]:81/", "192.168.1.1:81/"),
            ("http://router.lan:49152/My Router\u{e9}", "192.168.1.1:49152/My%20Router%C3%A9"),
        ] {
            assert_eq!(url(text).as_deref(), Some(expected), "{text}");
        }
        for bad in [
            "https://192.168.1.1/",
            "http://192.168.1.1:0/",
            "http://192.168.1.1:99999/",
            "http://192.168.1.1/a\r\nb",
            "http:/",
            "\u{fc}rl:///",
            "",
        ] {
            assert_eq!(url(bad), None, "{bad}");
        }
        assert_eq!(url(&format!("http://192.168.1.1/{}", "a".repeat(limits::UPNP_URL_BYTES))), None);
    }

    #[test]
    fn relative_addresses_stay_on_the_gateway() {
        let base = on_gateway("http://192.168.1.1:5000/igd/root.xml?/x").expect("a good address");
        let join = |text| base.join(text).map(|url| format!("{}{}", url.host, url.path));
        for (text, expected) in [
            ("/ctl", "192.168.1.1:5000/ctl"),
            ("ctl", "192.168.1.1:5000/igd/ctl"),
            ("./ctl", "192.168.1.1:5000/igd/ctl"),
            ("../../../ctl", "192.168.1.1:5000/ctl"),
            ("http://192.168.1.1:80/ctl", "192.168.1.1:80/ctl"),
            ("http://198.51.100.1/ctl", "192.168.1.1:80/ctl"),
            ("//198.51.100.1/ctl", "192.168.1.1:5000//198.51.100.1/ctl"),
        ] {
            assert_eq!(join(text).as_deref(), Some(expected), "{text}");
        }
        assert_eq!(join("/a\nb"), None);
    }

    fn read(text: &str) -> Option<(u16, String, Progress)> {
        parse(text.as_bytes()).map(|(response, progress)| (response.status, response.body, progress))
    }

    #[test]
    fn a_response_is_complete_when_its_document_is() {
        use Progress::{Complete, Incomplete, LengthReached};

        let chunks = "Transfer-Encoding: Chunked\r\nContent-Length: 1\r\n\r\n";
        for (text, body, progress) in [
            ("Content-Length: 7\r\n\r\n<a></a>".into(), "<a></a>", Complete),
            ("Content-Length: 99\r\n\r\n<a></a>".into(), "<a></a>", Complete),
            ("\r\n<a></a>\r\n".into(), "<a></a>\r\n", Complete),
            ("Content-Length: 3\r\n\r\n<a></".into(), "<a></", LengthReached),
            ("Content-Length: 0\r\n\r\n".into(), "", LengthReached),
            ("Content-Length: -1\r\n\r\n<a>".into(), "<a>", Incomplete),
            (format!("{chunks}3;a=b\r\n<a>\r\n4\r\n</a>\r\n0\r\n\r\n"), "<a></a>", Complete),
            (format!("{chunks}3\n<a>\n4\n</a>"), "<a></a>", Complete),
            (format!("{chunks}3\r\n<a>\r\n9\r\n</a"), "<a></a", Incomplete),
            (format!("{chunks}2\r\nhi\r\n0\r\n\r\n"), "hi", LengthReached),
            (format!("{chunks}ffffffffffffffffffff\r\n"), "", Incomplete),
            (format!("{chunks}<a>\n</a>"), "<a>\n</a>", Complete),
        ] {
            let response = format!("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n{text}");
            assert_eq!(read(&response), Some((200, body.into(), progress)), "{text}");
        }
        for text in ["", "HTTP/1.1 200 OK\r\n", "SSH-2.0-x\r\n\r\n", "HTTP/1.1 abc\r\n\r\n"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed(bytes: Vec<u8>, body in "[0-9a-f;\r\n]{0,40}") {
            let _ = parse(&bytes);
            let _ = read(&format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{body}"));
            let _ = on_gateway(&String::from_utf8_lossy(&bytes));
        }
    }
}
