//! The lasting forwards and proxies of a node: those of the configuration (`--forward`, `--socks`), and those that
//! `warren forward --save` has stored. `forward_rule.rs` has the format of their file.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod networks;
mod port;

use std::{
    fmt::Debug,
    net::Ipv4Addr,
    path::PathBuf,
    sync::Arc,
    task::{Context, Poll},
};

use libp2p::PeerId;
use warren_base::{faults::FaultList, logs, store::StateFile};
use warren_model::{Nick, Port, limits::GRANTS};

use self::{
    networks::KnownNetworks,
    port::{LocalPort, PortContext},
};
use crate::{
    channel::OpenChannel, endpoint::Reply, error::TunnelError, forward_rule::ForwardRule, proxy::ProxyNode,
};

/// Maximum size of the file. A line with the longest name of a host has less than 512 bytes.
const FILE_BYTES: u64 = GRANTS as u64 * 512;

pub struct Forwards {
    configured: Vec<ForwardRule>,
    /// At most [`GRANTS`] rules. One whose port the configuration has too does not apply.
    saved: Vec<ForwardRule>,
    file: StateFile,
    /// The peers that were removed while the file could not be read. Their rules are removed when it is loaded.
    removed_while_unreadable: Vec<PeerId>,
    /// Whether the node opens the ports. The temporary node of a command leaves them free for the service.
    may_listen: bool,
    ports: Vec<LocalPort>,
    networks: KnownNetworks,
    context: PortContext,
}

impl Forwards {
    /// Loads the saved rules. Their ports are opened by [`Self::configure`].
    pub fn open(
        path_of: &dyn Fn(&str) -> Option<PathBuf>,
        may_listen: bool,
        node: Arc<dyn ProxyNode>,
        faults: &FaultList,
    ) -> Self {
        let path = path_of("forwards");
        let (file, bytes) = StateFile::open(path.as_deref(), FILE_BYTES, faults);
        Forwards {
            configured: Vec::new(),
            saved: read(&file, bytes),
            file,
            removed_while_unreadable: Vec::new(),
            may_listen,
            ports: Vec::new(),
            networks: KnownNetworks::open(path_of("proxy-networks").as_deref(), faults),
            context: PortContext { node, faults: faults.clone() },
        }
    }

    /// Replaces the rules of the configuration.
    pub fn configure(&mut self, rules: &[ForwardRule]) {
        self.configured = rules.to_vec();
        self.update_ports();
    }

    /// Polls for a new client of a forwarded port. Returns the channel to open for it, and where to send the answers
    /// about that channel.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<(OpenChannel, Reply)> {
        if let Some(bytes) = self.file.take_recovered() {
            self.saved = read(&self.file, bytes);
            for peer in std::mem::take(&mut self.removed_while_unreadable) {
                self.forget(peer);
            }
            self.update_ports();
        }
        for at in 0..self.ports.len() {
            if let ready @ Poll::Ready(_) = self.ports[at].poll(&self.context, cx) {
                // Move the port to the end, so that a flood at one port does not shut the others out.
                let last = self.ports.len() - 1;
                self.ports.swap(at, last);
                return ready;
            }
        }
        Poll::Pending
    }

    /// Removes the saved rules that lead to a peer, and its known networks. Returns the number of those rules.
    pub fn forget(&mut self, peer: PeerId) -> usize {
        if self.file.is_unreadable() && !self.removed_while_unreadable.contains(&peer) {
            self.removed_while_unreadable.push(peer);
        }
        self.networks.set(peer, "");
        let count = self.saved.extract_if(.., |rule| rule.peer == peer).count();
        if count > 0 {
            logs::info!("the saved forwards to {peer} are removed with it");
            self.update_ports();
            self.write();
        }
        count
    }

    /// Closes all ports for good.
    pub fn end(&mut self) {
        self.may_listen = false;
        self.ports.clear();
    }

    /// Waits until the files are written.
    pub async fn flush(&mut self) {
        self.file.flush().await;
        self.networks.file.flush().await;
    }

    /// Returns the file, so that a caller can wait until a change is stored.
    pub fn file(&self) -> &StateFile {
        &self.file
    }

    /// See [`ProxyNode::known_networks`].
    pub fn networks(&mut self, router: PeerId, reported: Option<&str>) -> &str {
        if let Some(reported) = reported {
            self.networks.set(router, reported);
        }
        self.networks.get(&router)
    }

    /// Describes all rules, without the names of their peers.
    pub fn list(&self) -> Vec<ForwardStatus> {
        let mut all = Vec::new();
        for (rules, is_saved) in [(&self.configured, false), (&self.saved, true)] {
            all.extend(rules.iter().map(|rule| self.status(rule.clone(), is_saved)));
        }
        all
    }

    /// Adds a rule, in place of a saved one with the same port. Changes nothing if the port cannot be bound.
    pub fn save(&mut self, rule: ForwardRule) -> Result<ForwardStatus, TunnelError> {
        self.check_file()?;
        let listen = rule.ends.listen;
        if listen.addr.port() == 0 {
            return Err(TunnelError::Failed("a saved forward needs a local port other than 0".into()));
        }
        self.check_not_configured(listen)?;
        let before = self.saved.clone();
        let count = before.len();
        match self.saved.iter_mut().find(|other| other.ends.listen == listen) {
            Some(other) => *other = rule.clone(),
            None if count < GRANTS => self.saved.push(rule.clone()),
            None => {
                return Err(TunnelError::Failed("there are too many saved forwards; undo some first".into()));
            }
        }
        self.update_ports();
        let Some(why) = self.port_of(&rule).and_then(LocalPort::error) else {
            self.write();
            return Ok(self.status(rule, true));
        };
        let refusal = TunnelError::Failed(why.into());
        self.saved = before;
        self.update_ports();
        Err(refusal)
    }

    /// Removes the saved rule of a port. The port needs no address if only one rule fits it.
    pub fn remove(&mut self, listen: Port) -> Result<ForwardStatus, TunnelError> {
        self.check_file()?;
        let mut position = self.saved.iter().position(|rule| rule.ends.listen == listen);
        if position.is_none() {
            self.check_not_configured(listen)?;
            let fits = |rule: &ForwardRule| {
                let saved = rule.ends.listen;
                saved.addr.port() == listen.addr.port() && (saved.is_udp || !listen.is_udp)
            };
            let has_default_address = listen.addr.ip() == Ipv4Addr::LOCALHOST;
            if has_default_address && self.saved.iter().filter(|rule| fits(rule)).count() == 1 {
                position = self.saved.iter().position(fits);
            }
        }
        let why = || {
            TunnelError::Failed(format!(
                "no saved forward has the port '{listen}'; 'warren forward' lists them"
            ))
        };
        let rule = self.saved.remove(position.ok_or_else(why)?);
        self.update_ports();
        self.write();
        Ok(ForwardStatus { rule, name: None, is_saved: true, error: None })
    }

    /// Fails if the node has no file, or has not read it. A change would then not last.
    fn check_file(&self) -> Result<(), TunnelError> {
        if self.file.is_on_disk() {
            return Ok(());
        }
        let why = self.file.obstacle().unwrap_or_else(|| "this node has no state directory".into());
        Err(TunnelError::Failed(format!("not stored, and nothing was changed: {why}")))
    }

    fn check_not_configured(&self, listen: Port) -> Result<(), TunnelError> {
        if self.configured.iter().all(|rule| rule.ends.listen != listen) {
            return Ok(());
        }
        Err(TunnelError::Failed(format!(
            "the configuration has the port '{listen}'; change it there, and reload"
        )))
    }

    /// Makes the open ports match the rules. A rule that remains keeps its port.
    fn update_ports(&mut self) {
        if !self.may_listen {
            return;
        }
        let mut rules = self.configured.clone();
        rules.extend(
            self.saved.iter().filter(|rule| self.check_not_configured(rule.ends.listen).is_ok()).cloned(),
        );
        for port in self.ports.extract_if(.., |port| !rules.contains(&port.rule)) {
            port.close(&self.context);
        }
        for rule in rules {
            if self.port_of(&rule).is_none() {
                self.ports.push(LocalPort::bind(rule, &self.context));
            }
        }
    }

    fn port_of(&self, rule: &ForwardRule) -> Option<&LocalPort> {
        self.ports.iter().find(|port| port.rule == *rule)
    }

    fn status(&self, rule: ForwardRule, is_saved: bool) -> ForwardStatus {
        let error = match self.port_of(&rule) {
            Some(port) => port.error(),
            None if self.may_listen => Some("the configuration has this port"),
            None => Some("no node is running; 'warren up' starts one"),
        };
        ForwardStatus { name: None, is_saved, error: error.map(Into::into), rule }
    }

    fn write(&self) {
        self.file.write(ForwardRule::file_text(&self.saved).into_bytes());
    }
}

/// Parses the contents of the file, and marks the file as damaged if they are invalid.
fn read(file: &StateFile, bytes: Option<Vec<u8>>) -> Vec<ForwardRule> {
    let Some(bytes) = bytes else { return Vec::new() };
    let (rules, is_intact) = ForwardRule::parse_file(&bytes);
    if !is_intact {
        file.set_damaged();
    }
    rules
}

/// A lasting forward or proxy, and its state.
#[derive(Clone, Debug)]
pub struct ForwardStatus {
    pub rule: ForwardRule,
    /// The name of the peer.
    pub name: Option<Nick>,
    /// Whether it is saved, and not from the configuration.
    pub is_saved: bool,
    /// Why its port is not open.
    pub error: Option<String>,
}
