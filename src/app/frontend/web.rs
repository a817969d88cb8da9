//! The server behind `--web`: a web page that shows and controls a node.
//!
//! The page consists of a few files in this program. Its data comes over a WebSocket at `/ws`, which carries
//! the JSON lines of the other frontends, one object per text frame. `Command::is_allowed_remotely` in
//! `crates/engine/src/api/command.rs` lists what a client may do. That is most of what the node's user can, so the
//! handshake requires a secret token, which is part of the page's URL. A browser must also send the page's
//! own `Origin`, and no foreign `Host`, which guards against DNS rebinding. A client that sends the token as
//! `Authorization`, which a page of another site cannot do, counts as a *program* and skips these two checks.
//!
//! The server also serves the member page at `/peer`, with which a browser joins rooms as a peer of its own.
//! Under a name from `--web-host`, that page connects through a WebSocket at `/`, so a reverse proxy has to
//! forward only one port.

mod sites;
mod socket;
mod token;
mod wording;

use std::{
    convert::Infallible,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    sync::Arc,
};

use async_channel::Sender;
use sha1::{Digest, Sha1};
use smol::Executor;
use warren_base::{base64, faults::FaultList, task};
use warren_engine::{api::Handle, logs, settings::sites::WebHost};
use warren_model::{event::WhoAmI, features};
use warren_net::internal::transport::{handover::BEHIND_PROXY, handshakes::Handshakes};

// For `tests/fuzz`.
#[cfg(any(test, feature = "internal"))]
pub use self::socket::{Frames, Next};
use self::{sites::Sites, token::Token};
use super::{
    http::{HttpServer, Outcome, Request, Response, Upgrade},
    limits,
    peer_page::{PeerPage, external_addrs},
};

/// Expands to a web app manifest, with which a phone can put a page on its home screen.
macro_rules! manifest {
    ($path:literal, $name:literal) => {
        concat!(
            r#"{"name":""#,
            $name,
            r#"","start_url":""#,
            $path,
            r#"","scope":""#,
            $path,
            r##"","display":"standalone","theme_color":"#2e6a4c","background_color":"#f4efe4","##,
            r#""icons":[{"src":"/icon.png","sizes":"512x512","type":"image/png","purpose":"any maskable"}]}"#
        )
        .as_bytes()
    };
}

/// Expands to the bytes that `build.rs` has made of a file in `web/page`.
macro_rules! minified {
    ($name:expr) => {
        include_bytes!(concat!(env!("OUT_DIR"), "/", $name))
    };
}

/// Expands to the entries of [`FILES`]: the fixed files, and one script for each given name.
macro_rules! with_scripts {
    ($($name:literal)*) => {
        &[
            ("/", "text/html; charset=utf-8", minified!("index.html")),
            ("/style.css", "text/css; charset=utf-8", minified!("style.css")),
            ("/devices.css", "text/css; charset=utf-8", minified!("devices.css")),
            ("/icon.svg", "image/svg+xml", include_bytes!("web/page/icon.svg")),
            ("/icon.png", "image/png", include_bytes!("web/page/icon.png")),
            ("/node.webmanifest", "application/manifest+json", manifest!("/", "warren node")),
            ("/member.webmanifest", "application/manifest+json", manifest!("/peer", "warren")),
            $((
                concat!("/", $name, ".js"),
                "text/javascript; charset=utf-8",
                minified!(concat!($name, ".js")),
            )),*
        ]
    };
}

/// The page's files: path, media type, content.
const FILES: &[(&str, &str, &[u8])] = with_scripts!(
    "app" "attachments" "banners" "bytes" "commands" "compose" "contacts" "device-actions" "device-table"
    "device-view" "devices" "direct" "dom" "drafts" "files" "fleet" "invite" "log" "meeting" "menu" "messages"
    "names" "network" "node" "notify" "outbox" "owning" "pairing" "past" "people" "photo" "place" "plot"
    "privacy" "problems" "reach" "readings" "revise" "rooms" "search" "series" "slash" "state" "tray" "worker"
);

/// The subprotocol of the page's WebSocket. The page offers the token as a second subprotocol, `token.HEX`,
/// because a browser lets it add no other header to the handshake.
const PROTOCOL: &str = "warren";

/// The content security policy of an error response.
const DENY_ALL_POLICY: &str = "default-src 'none'; frame-ancestors 'none'";

/// The listening server.
pub(crate) struct WebServer {
    server: HttpServer,
    site: Site,
}

/// The state that all request handlers share.
struct Site {
    /// Where the server listens. The `Host` of a request must have this port.
    addr: SocketAddr,
    /// The token that clients must have.
    token: Token,
    /// The host names of `--web-host`.
    sites: Sites,
    /// Passes the connections of member pages to the node's transport.
    peers: Handshakes,
}

/// The reply to a request.
enum Reply {
    Ready(Outcome),
    /// The member page, which needs the node's current addresses.
    PeerPage(Handle, Arc<Site>),
}

/// Counts the open WebSockets. The server and each WebSocket hold a clone of this sender. Nothing is ever
/// sent.
type Slots = Sender<Infallible>;

impl WebServer {
    /// Listens at `addr`, and logs the URL of the page. `token` is the file that keeps the access token
    /// across restarts. Problems with that file go to `faults`.
    ///
    /// # Errors
    /// The address is in use or not of this machine, or there are no random numbers for a token.
    pub(crate) fn open(addr: SocketAddr, token: Option<&Path>, faults: &FaultList) -> io::Result<Self> {
        let server = HttpServer::bind(addr)?;
        let addr = server.local_addr()?;
        let token = Token::load(token, faults)?;
        for addr in external_addrs(addr) {
            // A browser does not send the part after '#'. The URL ends the log line, so it is easy to copy.
            logs::page_url(format_args!(
                "whoever has this URL controls the node; the page is at http://{addr}/#token={token}"
            ));
        }
        Ok(Self { server, site: Site { addr, token, sites: Sites::default(), peers: Handshakes::default() } })
    }

    /// Serves requests until the node has stopped and all pages have received the last events.
    ///
    /// `hosts` are the names of `--web-host`. `peers` gets the connections of member pages.
    pub(crate) async fn serve_pages(
        self,
        hosts: Vec<WebHost>,
        peers: Handshakes,
        executor: Arc<Executor<'static>>,
        handle: Handle,
    ) {
        let Self { server, site, .. } = self;
        let site = Site { sites: Sites::new(&hosts, site.addr), peers, ..site };
        // Tell the rest of the node where the pages are served: the address, and the first `--web-host`.
        handle.pages.get_or_init(|| (site.addr, site.sites.origins().next().map(Into::into)));
        for origin in site.sites.origins() {
            logs::page_url(format_args!(
                "whoever has this URL controls the node; the page is also at {origin}/#token={}",
                site.token
            ));
        }
        let (slots, closed) = async_channel::bounded(1);
        // The `Arc` makes the server count as one sender, however many connections it has.
        let slots: Arc<Slots> = Arc::new(slots);
        let site = Arc::new(site);
        let spawner = executor.clone();
        let node = handle.clone();
        let handler = move |request: Request| {
            // The member page has to ask the node, so its response is built in the future. All others are ready.
            let answer = if site.wants_peer_page(&request) {
                Reply::PeerPage(handle.clone(), site.clone())
            } else {
                Reply::Ready(site.answer(&request, &slots, &handle, &spawner))
            };
            async move {
                match answer {
                    Reply::Ready(outcome) => outcome,
                    Reply::PeerPage(node, site) => peer_page(node.who_am_i().await.ok(), &site.sites),
                }
            }
        };
        smol::future::or(node.ended(), server.run(executor, handler)).await;
        // Wait until all WebSockets have ended. The channel closes when the last clone of `slots` is dropped.
        let _: Result<Infallible, _> = closed.recv().await;
    }
}

impl Site {
    /// Whether this is a valid request for the member page. That page needs no token, since it contains only
    /// addresses that any peer can learn through libp2p's identify protocol.
    fn wants_peer_page(&self, request: &Request) -> bool {
        features::HAS_BROWSERS
            && request.path() == "/peer"
            && matches!(request.method(), "GET" | "HEAD")
            && (authority(request, self.addr.port()).is_some() || self.sites.has_host(request))
    }

    /// Handles any other request: serves a file, or checks and accepts a WebSocket handshake.
    fn answer(
        &self,
        request: &Request,
        slots: &Arc<Slots>,
        handle: &Handle,
        executor: &Arc<Executor<'static>>,
    ) -> Outcome {
        let is_program = self.is_program(request);
        let host = authority(request, self.addr.port());
        if host.is_none() && !is_program && !self.sites.has_host(request) {
            return refuse(
                421,
                "this page is opened by an IP address or as localhost, with its own port; for a host name or a \
                 proxy, start the node with --web-host\n",
            );
        }
        if !matches!(request.method(), "GET" | "HEAD") {
            let response = Response::text(405, "only GET and HEAD are supported\n");
            return Outcome::Response(with_policy(
                response.with("allow", "GET, HEAD"),
                DENY_ALL_POLICY.into(),
            ));
        }
        match request.path() {
            // The rest of this function checks the handshake of the node's own page, or of a program.
            "/ws" => {}
            "/" if request.header("sec-websocket-key").is_some() => return self.admit_member(request),
            path => return self.file(path, host, is_program),
        }
        let mut protocols = elements(request, "sec-websocket-protocol");
        let has_token_as_protocol =
            protocols.any(|word| word.strip_prefix("token.").is_some_and(|word| self.token.is(word)));
        if !is_program && !has_token_as_protocol {
            return refuse(401, "the token is missing or wrong; open the URL in the node's log\n");
        }
        if slots.sender_count() > limits::WEB_CLIENTS {
            return refuse(503, "the page is open in too many browsers; close one\n");
        }
        let origin = request.header("origin").unwrap_or_default();
        let has_own_origin = host.is_some_and(|host| origin.eq_ignore_ascii_case(&format!("http://{host}")));
        if !is_program && !has_own_origin && !self.sites.has_origin(request) {
            return refuse(
                403,
                "only the node's own page can connect; its Origin is http:// and the Host, or is in --web-host\n",
            );
        }
        let trusts_loopback = self.sites.trusts_loopback(request);
        match accept(request) {
            Ok(response) => {
                let slot = Slots::clone(slots);
                let mut handle = handle.clone();
                let executor = executor.clone();
                let upgrade: Upgrade = Box::new(move |stream, early| {
                    let is_local =
                        stream.get_ref().peer_addr().is_ok_and(|addr| addr.ip().to_canonical().is_loopback());
                    // Only a local user's page may pair and grant permissions by default.
                    if is_local && trusts_loopback {
                        handle.let_page_grant();
                    }
                    task::spawn(&executor, socket::serve(stream, early, handle, slot)).detach();
                });
                Outcome::Upgrade(response, upgrade)
            }
            Err((status, why)) => refuse(status, why),
        }
    }

    /// Serves a static file, or a list of the server's addresses. `host` is the IP address and port by which
    /// the page was opened.
    fn file(&self, path: &str, host: Option<&str>, is_program: bool) -> Outcome {
        let mut list = String::new();
        let response = match path {
            // The page builds its links for phones from these addresses, even if it was opened as localhost.
            // It can fetch them, since a page may send `Authorization` to its own origin.
            "/hosts" if is_program => {
                for addr in external_addrs(self.addr) {
                    list += &format!("{addr} ");
                }
                Response::text(200, &list)
            }
            "/sites" if is_program => {
                for origin in self.sites.origins() {
                    list += &format!("{origin} ");
                }
                Response::text(200, &list)
            }
            _ => match FILES.iter().find(|(known, ..)| *known == path) {
                Some((_, media_type, content)) => Response::new(200, media_type, *content),
                None => return refuse(404, "only the page and /ws are served\n"),
            },
        };
        Outcome::Response(with_policy(response, self.policy(host)))
    }

    /// Returns the content security policy. The page may load only its own files and connect only to its own
    /// node, and no other page may embed it.
    fn policy(&self, host: Option<&str>) -> String {
        // Older browsers do not count WebSockets as 'self'.
        let mut sockets = host.map_or_else(String::new, |host| format!(" ws://{host}"));
        for origin in self.sites.origins() {
            // This turns `http://NAME` into `ws://NAME`, and `https://NAME` into `wss://NAME`.
            sockets = sockets + " ws" + origin.strip_prefix("http").unwrap_or_default();
        }
        format!(
            "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; manifest-src 'self'; \
             connect-src 'self'{sockets}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
             require-trusted-types-for 'script'; trusted-types worker"
        )
    }

    /// Accepts the WebSocket of a member page, which then is a peer like any other.
    fn admit_member(&self, request: &Request) -> Outcome {
        if !self.sites.has_origin(request) {
            return refuse(403, "only a member page whose Origin is in --web-host can connect here\n");
        }
        let peers = self.peers.clone();
        let is_proxied = self.sites.may_be_proxied(request);
        // A client sends nothing before the response (RFC 6455, section 4.1).
        let upgrade: Upgrade = Box::new(move |stream, _| {
            // If either call fails, the client is gone.
            if let (Ok(from), Ok(socket)) = (stream.get_ref().peer_addr(), stream.into_inner()) {
                let ip = from.ip().to_canonical();
                // All browsers behind a proxy get one reserved address. With the proxy's loopback address,
                // they would be exempt from the connection limits like a local peer.
                let ip = if is_proxied || ip.is_loopback() { BEHIND_PROXY.into() } else { ip };
                peers.hand_over(socket, SocketAddr::new(ip, from.port()));
            }
        });
        match accept(request) {
            Ok(response) => Outcome::Upgrade(response, upgrade),
            Err((status, why)) => refuse(status, why),
        }
    }

    /// Whether a request has the token as `Authorization: Bearer HEX`, which no page of another site can send.
    fn is_program(&self, request: &Request) -> bool {
        let token = request.header("authorization").and_then(|value| value.split_once(' '));
        let token = token.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, token)| token);
        token.is_some_and(|token| self.token.is(token))
    }
}

/// Serves the member page with the node's addresses. The file has its own content security policy.
fn peer_page(me: Option<WhoAmI>, sites: &Sites) -> Outcome {
    let Some(me) = me else { return refuse(503, "the node has ended\n") };
    let mut addrs: Vec<String> = me.browsers.iter().map(ToString::to_string).collect();
    for addr in sites.addrs(me.peer) {
        addrs.push(addr);
    }
    let addrs: Vec<&str> = addrs.iter().map(String::as_str).collect();
    match PeerPage::load() {
        Ok(page) => {
            let response = Response::new(200, "text/html; charset=utf-8", page.configured(&addrs, None));
            // Cache for a year, so that a phone can open the page while this node is off. The page refreshes
            // its copy at each start.
            let response = response.with("cache-control", "private, max-age=31536000");
            Outcome::Response(cacheable_with_policy(response, "frame-ancestors 'none'".into()))
        }
        Err(why) => refuse(404, &(why + "\n")),
    }
}

/// Returns the response that completes a WebSocket handshake (RFC 6455, section 4.2), or the status and
/// reason of a refusal. Browsers hide why a WebSocket was refused, so the page learns the reason by repeating
/// the request without an upgrade.
fn accept(request: &Request) -> Result<Response, (u16, &'static str)> {
    let has_word = |name, word: &str| elements(request, name).any(|other| other.eq_ignore_ascii_case(word));
    let key = request.header("sec-websocket-key").and_then(base64::decode);
    let Some(key) = key.filter(|key| key.len() == 16) else {
        return Err((426, "this is a WebSocket endpoint\n"));
    };
    let asks_for_upgrade = has_word("upgrade", "websocket") && has_word("connection", "upgrade");
    if !asks_for_upgrade || !has_word("sec-websocket-version", "13") || request.method() != "GET" {
        return Err((426, "this is a WebSocket endpoint, version 13\n"));
    }
    let response = Response::text(101, "")
        .with("upgrade", "websocket")
        .with("connection", "Upgrade")
        .with("sec-websocket-accept", accept_key(&key));
    if has_word("sec-websocket-protocol", PROTOCOL) {
        Ok(response.with("sec-websocket-protocol", PROTOCOL))
    } else {
        Ok(response)
    }
}

/// Returns the elements of a comma-separated header field.
fn elements<'a>(request: &'a Request, name: &str) -> impl Iterator<Item = &'a str> {
    request.header(name).unwrap_or_default().split(',').map(str::trim)
}

/// Returns the `Host` of a request if it is an IP address or `localhost` with this port. That excludes a
/// foreign name which was made to resolve to this machine (DNS rebinding).
fn authority(request: &Request, port: u16) -> Option<&str> {
    let host = request.header("host")?;
    let (name, named_port) = match host.rsplit_once(':') {
        // In `[::1]`, the last colon is part of the address, and no port follows.
        Some((name, word)) if !word.ends_with(']') => (name, word.parse().ok()?),
        _ => (host, 80),
    };
    let is_ip = match name.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse::<Ipv6Addr>().is_ok(),
        None => name.parse::<Ipv4Addr>().is_ok(),
    };
    (named_port == port && (is_ip || name.eq_ignore_ascii_case("localhost"))).then_some(host)
}

fn refuse(status: u16, why: &str) -> Outcome {
    Outcome::Response(with_policy(Response::text(status, why), DENY_ALL_POLICY.into()))
}

/// Adds a content security policy and the other security headers, and forbids caching.
fn with_policy(response: Response, policy: String) -> Response {
    cacheable_with_policy(response, policy).with("cache-control", "no-store")
}

fn cacheable_with_policy(response: Response, policy: String) -> Response {
    response
        .with("content-security-policy", policy)
        .with("x-content-type-options", "nosniff")
        .with("referrer-policy", "no-referrer")
        .with("cross-origin-resource-policy", "same-origin")
}

/// Computes the `Sec-WebSocket-Accept` for a decoded key (RFC 6455, section 4.2.2).
fn accept_key(key: &[u8]) -> String {
    const GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
    base64::encode(&Sha1::new().chain_update(base64::encode(key)).chain_update(GUID).finalize())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_handshake_is_that_of_the_rfc() {
        let key = base64::decode("dGhlIHNhbXBsZSBub25jZQ==").expect("base64");
        assert_eq!(accept_key(&key), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }

    #[test]
    fn a_page_on_all_interfaces_has_the_addresses_of_the_machine() {
        let given: SocketAddr = "192.0.2.1:80".parse().expect("valid");
        assert_eq!(external_addrs(given), [given]);
        let own = external_addrs("0.0.0.0:8080".parse().expect("valid"));
        assert!(!own.is_empty() && own.iter().all(|addr| addr.port() == 8080 && addr.is_ipv4()), "{own:?}");
    }
}
