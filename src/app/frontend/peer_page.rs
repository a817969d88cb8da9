//! The member page: a single HTML file with which a browser joins rooms as a peer of its own.
//!
//! The file is installed beside the program or built into it. This module loads it, inserts the node's
//! addresses, and builds the links that open it.

use std::{
    env,
    io::{self, Read},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use warren_base::files;
use warren_engine::api::Handle;
use warren_model::{Invitation, Role};
use warren_net::internal::transport;

use super::{json, limits};

/// Maximum number of URLs that are printed for a page that listens on all interfaces.
const WEB_URLS: usize = 4;

/// Placeholder in the HTML that is replaced by the configuration.
const CONFIG_PLACEHOLDER: &str = "<!--config-->";

/// Paths at which the file is looked for, relative to the program's directory: in its installation prefix, in
/// a distribution's package, and in a source checkout.
const SEARCH_PATHS: [&str; 3] =
    ["../share/warren/peer.html", "/usr/share/warren/peer.html", "../../browser/peer.html"];

/// The page as prepared by `build.rs`.
#[cfg(feature = "member-page")]
const BUILT_IN: Option<&str> = Some(include_str!(concat!(env!("OUT_DIR"), "/peer.html")));
#[cfg(not(feature = "member-page"))]
const BUILT_IN: Option<&str> = None;

pub(super) struct PeerPage {
    html: String,
    /// Byte offset of [`CONFIG_PLACEHOLDER`] in `html`.
    placeholder_offset: usize,
}

impl PeerPage {
    /// Loads the page from `$WARREN_PAGE`, or else from [`BUILT_IN`], or else from the first of
    /// [`SEARCH_PATHS`] that exists.
    pub(super) fn load() -> Result<Self, String> {
        let explicit_path = env::var_os("WARREN_PAGE").filter(|path| !path.is_empty()).map(PathBuf::from);
        // The built-in page takes precedence, since an installed file may be from an older version.
        if explicit_path.is_none()
            && let Some(html) = BUILT_IN
        {
            return Self::new(html.into())
                .map_err(|e| format!("the built-in client for browsers is unusable: {e}"));
        }
        // Without /proc the program's path is unknown, so assume that it is installed from a package.
        let program = env::current_exe().unwrap_or_else(|_| "/usr/bin/warren".into());
        let mut places = SEARCH_PATHS.iter().map(|place| program.with_file_name(place));
        let path = explicit_path
            .or_else(|| places.find(|path| path.exists()))
            .unwrap_or_else(|| SEARCH_PATHS[1].into());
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
        let placeholder_offset =
            html.find(CONFIG_PLACEHOLDER).ok_or_else(|| io::Error::other("it lacks <!--config-->"))?;
        Ok(PeerPage { html, placeholder_offset })
    }

    /// Returns the HTML with the node's addresses, and optionally an invitation, embedded as JSON.
    pub(super) fn configured(&self, addrs: &[&str], invitation: Option<&str>) -> String {
        // Escape `<`, so that no text in the JSON can end the script element.
        let config = json::page_config(addrs, invitation).replace('<', "\\u003c");
        let before = &self.html[..self.placeholder_offset];
        let after = &self.html[self.placeholder_offset + CONFIG_PLACEHOLDER.len()..];
        [before, r#"<script type="application/json" id="config">"#, &config, "</script>", after].concat()
    }
}

/// Returns a link with which a browser accepts an invitation. Returns `None` if the node does not serve the
/// member page to other machines, or if the invitation is for a leaf or a keeper.
pub(super) fn link(invitation: &Invitation, node: &Handle) -> Option<String> {
    // The web server sets `pages` to its address, and to the origin of its first host name if it has one.
    let (addr, origin) = node.pages.get()?;
    if invitation.secret.as_ref().is_some_and(|secret| secret.is_leaf || secret.role == Role::Keeper) {
        return None;
    }
    // The node serves the page only if it can be loaded.
    PeerPage::load().ok()?;
    // Prefer a host name: a browser stores its key per origin, and a name outlasts an IP address.
    let origin = match origin {
        Some(origin) => origin.clone(),
        None => {
            let addrs = external_addrs(*addr);
            format!("http://{}", addrs.first().filter(|addr| !addr.ip().is_loopback())?)
        }
    };
    Some(format!("{origin}/peer#{invitation}"))
}

/// Returns the addresses at which other machines can open a page that listens at `addr`. For an unspecified
/// address, these are the addresses of this machine. If it has none, returns the loopback address, since
/// browsers may refuse to open 0.0.0.0.
pub(super) fn external_addrs(addr: SocketAddr) -> Vec<SocketAddr> {
    if !addr.ip().is_unspecified() {
        return vec![addr];
    }
    let is_usable = |ip: &IpAddr| !ip.is_loopback() && (ip.is_ipv4() || addr.is_ipv6());
    // If listing the interfaces fails, the user has to know the address.
    let own = transport::local_networks().unwrap_or_default().into_iter().map(|(ip, _)| ip).filter(is_usable);
    let own: Vec<_> = own.take(WEB_URLS).map(|ip| SocketAddr::new(ip, addr.port())).collect();
    let loopback = if addr.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    if own.is_empty() { vec![SocketAddr::new(loopback, addr.port())] } else { own }
}
