//! The client with which a browser is a peer: one HTML file beside the program or inside it, into which a node writes its
//! addresses.

use std::{
    env,
    io::{self, Read},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use super::{json, limits};
use crate::{
    base::{
        files,
        model::{Invitation, Role},
    },
    engine::api::Handle,
    net::transport,
};

/// What the configuration replaces.
const MARK: &str = "<!--config-->";

/// Where the file is, from the directory of the program: in its prefix, in a package, in a checkout.
const SEARCH_PATHS: [&str; 3] =
    ["../share/warren/peer.html", "/usr/share/warren/peer.html", "../../browser/peer.html"];

/// The file as `build.rs` has made it.
#[cfg(feature = "member-page")]
const BUILT_IN: Option<&str> = Some(include_str!(concat!(env!("OUT_DIR"), "/peer.html")));
#[cfg(not(feature = "member-page"))]
const BUILT_IN: Option<&str> = None;

pub(super) struct PeerPage {
    html: String,
    /// Where [`MARK`] begins.
    mark: usize,
}

impl PeerPage {
    /// Reads the file at `$WARREN_PAGE`, or else takes [`BUILT_IN`], or else reads the first one of [`SEARCH_PATHS`].
    pub(super) fn load() -> Result<Self, String> {
        let named = env::var_os("WARREN_PAGE").filter(|path| !path.is_empty()).map(PathBuf::from);
        // Before the places, where the file of an older version may lie.
        if named.is_none()
            && let Some(html) = BUILT_IN
        {
            return Self::new(html.into())
                .map_err(|e| format!("the built-in client for browsers is unusable: {e}"));
        }
        // Without /proc, only the absolute place is left.
        let program = env::current_exe().unwrap_or_else(|_| "/usr/bin/warren".into());
        let mut places = SEARCH_PATHS.iter().map(|place| program.with_file_name(place));
        let path =
            named.or_else(|| places.find(|path| path.exists())).unwrap_or_else(|| SEARCH_PATHS[1].into());
        Self::read(&path).map_err(|e| {
            format!(
                "cannot read the client for browsers at '{}': {e}; install peer.html there, name it by $WARREN_PAGE, \
                 or build warren with the feature member-page",
                path.display()
            )
        })
    }

    fn read(path: &Path) -> io::Result<Self> {
        let mut html = String::new();
        let length = files::open(path)?.take(limits::PAGE_BYTES + 1).read_to_string(&mut html)?;
        if length as u64 > limits::PAGE_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Self::new(html)
    }

    fn new(html: String) -> io::Result<Self> {
        let mark = html.find(MARK).ok_or_else(|| io::Error::other("it lacks <!--config-->"))?;
        Ok(PeerPage { html, mark })
    }

    pub(super) fn configured(&self, addrs: &[&str], invitation: Option<&str>) -> String {
        let config = json::page_config(addrs, invitation).replace('<', "\\u003c");
        let before = &self.html[..self.mark];
        let after = &self.html[self.mark + MARK.len()..];
        [before, r#"<script type="application/json" id="config">"#, &config, "</script>", after].concat()
    }
}

/// The link by which a phone follows an invitation, if the node serves the member page to other machines.
pub(super) fn link(invitation: &Invitation, node: &Handle) -> Option<String> {
    let (addr, origin) = node.pages.get()?;
    if invitation.secret.as_ref().is_some_and(|secret| secret.is_leaf || secret.role == Role::Keeper) {
        return None;
    }
    PeerPage::load().ok()?;
    // A browser keeps its key for one origin, and a name outlasts an IP address.
    let by_ip =
        || Some(format!("http://{}", external_addrs(*addr).first().filter(|addr| !addr.ip().is_loopback())?));
    Some(format!("{}/peer#{invitation}", origin.clone().or_else(by_ip)?))
}

/// The addresses at which other machines can open the page that listens at `addr`: those of this machine if it listens
/// at all interfaces. A machine without any gets its loopback address, since browsers may refuse to open 0.0.0.0.
pub(super) fn external_addrs(addr: SocketAddr) -> Vec<SocketAddr> {
    if !addr.ip().is_unspecified() {
        return vec![addr];
    }
    let is_usable = |ip: &IpAddr| !ip.is_loopback() && (ip.is_ipv4() || addr.is_ipv6());
    // If the kernel does not list them, the operator knows the address.
    let own = transport::local_networks().unwrap_or_default().into_iter().map(|(ip, _)| ip).filter(is_usable);
    let own: Vec<_> = own.take(limits::WEB_URLS).map(|ip| SocketAddr::new(ip, addr.port())).collect();
    let loopback = if addr.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    if own.is_empty() { vec![SocketAddr::new(loopback, addr.port())] } else { own }
}
