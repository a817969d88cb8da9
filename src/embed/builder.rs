//! [`Builder`], which collects the settings of an embedded node and starts the node on its own thread.
//!
//! The settings are validated into the same [`Config`] that the program uses, and a [`Host`] runs the node.

use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use libp2p::identity::{KeyType, Keypair};
use warren_base::{errands, files, limits::DISK_SILENCE, on_thread};
use warren_engine::{
    limits,
    node::Node,
    settings::{
        Config, IdentitySource, Kept,
        common::CommonSettings,
        keep,
        limits::{HISTORY_AGE_LEAST, MIN_KEEP_DISK_BYTES},
        transports::everywhere,
    },
};
use warren_history::limits::HISTORY_BYTES_MOST;
use warren_model::{DiskKeep, Keep, features, identity};
use warren_net::internal::transport::TransportSet;

use super::{Error, ErrorKind, Host, Result, Warren, error::setting_error, warren::ThreadExit};

/// The settings of a node, from [`Warren::builder`]. [`spawn`](Self::spawn) checks them, and starts the node.
///
/// By default a node has a new identity, touches no file, listens at free ports of all interfaces, finds peers in the
/// local network, and asks the home router to open its ports. It contacts no server that you have not named.
///
/// Addresses are [multiaddrs](crate::Multiaddr), given as such or as text: `/ip4/192.0.2.1/tcp/4001`,
/// `/dns4/relay.example.net/udp/4001/quic-v1`.
///
/// ```no_run
/// # async fn example() -> warren::Result<()> {
/// let node = warren::Warren::builder()
///     .nick("pump")
///     .state_dir("/var/lib/pump")
///     .bootstrap("/dns4/relay.example.net/tcp/4001")
///     .spawn()
///     .await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Default)]
#[must_use = "a builder does nothing until `spawn` is awaited"]
pub struct Builder {
    settings: CommonSettings,
    key: Option<Keypair>,
    state_dir: Option<PathBuf>,
    history_dir: Option<PathBuf>,
    /// Maximum age and size in bytes of the history in memory.
    history: Option<(Duration, usize)>,
    disk_bytes: Option<u64>,
    /// The argument of [`Self::history_sync`], if it was called.
    history_sync: Option<bool>,
}

impl Builder {
    /// Sets the nickname that members see: 1 to 32 bytes. It is not authenticated. The default is the end of the peer ID.
    pub fn nick(mut self, nick: impl Into<String>) -> Self {
        self.settings.nick = Some(nick.into());
        self
    }

    /// Stores the identity, the keys of private rooms, known peers and direct messages in a directory, which is created
    /// if it is missing.
    ///
    /// It has the format of the program's `--state-dir`, and the same lock: while another node uses the directory,
    /// [`spawn`](Self::spawn) fails with [`ErrorKind::InUse`]. After a restart, [join](Warren::join) your rooms again
    /// by their names. Without mDNS or a bootstrap peer, two nodes that both restart meet again only if one
    /// [listens](Self::listen) at a fixed port.
    pub fn state_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.state_dir = Some(dir.into());
        self
    }

    /// Uses a key that you store yourself, Ed25519 or secp256k1. It cannot be combined with
    /// [`state_dir`](Self::state_dir), whose files belong to the key in that directory.
    pub fn key(mut self, key: Keypair) -> Self {
        self.key = Some(key);
        self
    }

    /// Listens on this address instead of on all interfaces. Call it once for each address. Port 0 is any free port.
    pub fn listen(mut self, addr: impl ToString) -> Self {
        self.settings.listen.push(addr.to_string());
        self
    }

    /// Listens on 127.0.0.1 only, and neither searches the local network nor asks the router to open ports. This is for
    /// tests, and for nodes on one machine.
    pub fn loopback(self) -> Self {
        self.listen("/ip4/127.0.0.1/tcp/0")
    }

    /// Stays connected to a peer, and finds the members of rooms through it. Nodes in different homes need one that all
    /// can reach, such as `warren relay`. Call it once for each peer.
    pub fn bootstrap(mut self, addr: impl ToString) -> Self {
        self.settings.bootstrap.push(addr.to_string());
        self
    }

    /// Always keeps a reservation at this relay, through which peers can dial this node. The address ends with
    /// `/p2p/PEER`.
    pub fn relay(mut self, addr: impl ToString) -> Self {
        self.settings.relay.push(addr.to_string());
        self
    }

    /// Announces an address at which peers can dial this node, such as a port that you have forwarded.
    pub fn external(mut self, addr: impl ToString) -> Self {
        self.settings.external.push(addr.to_string());
        self
    }

    /// Sets the peer that stores direct messages for this node while it is offline. The address ends with `/p2p/PEER`.
    /// That peer must run with `--mailbox-for` and the ID of this node.
    pub fn mailbox(mut self, addr: impl ToString) -> Self {
        self.settings.mailbox = Some(addr.to_string());
        self
    }

    /// Whether to find peers in the local network by mDNS. The default is `true`.
    pub fn mdns(mut self, is_on: bool) -> Self {
        self.settings.no_mdns = !is_on;
        self
    }

    /// Whether to dial peers that were discovered through mDNS, the DHT or other members. The default is `true`.
    pub fn discovery(mut self, is_on: bool) -> Self {
        self.settings.no_discovery = !is_on;
        self
    }

    /// Whether to ask the home router to open ports, by PCP, NAT-PMP or UPnP. The default is `true`.
    pub fn port_mapping(mut self, is_on: bool) -> Self {
        self.settings.no_portmap = !is_on;
        self
    }

    /// Whether to relay for the members of private rooms while peers can dial this node. The default is `true`.
    pub fn relaying(mut self, is_on: bool) -> Self {
        self.settings.no_relaying = !is_on;
        self
    }

    /// Lets chat messages in `room` that are ready at the same time share one signature, as data always does.
    /// Call it once for each room.
    pub fn batch_texts(mut self, room: impl Into<String>) -> Self {
        self.settings.batch_texts.push(room.into());
        self
    }

    /// Sets how long the node keeps the messages of its rooms, and in how many bytes of memory, up to 256 MiB.
    /// Slow readers and members that were away catch up from this history. The default is 72 hours and a 32nd of the
    /// machine's memory. [`Duration::MAX`] keeps messages for as long as they fit.
    pub fn history(mut self, age: Duration, bytes: usize) -> Self {
        self.history = Some((age, bytes));
        self
    }

    /// Stores the history and retained messages in a directory as well, so that they survive a restart of all members.
    pub fn history_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.history_dir = Some(dir.into());
        self
    }

    /// Sets the maximum size of the history in its [directory](Self::history_dir), at least 1 MiB. Payloads of more than
    /// 16 KiB may use the same amount again. The default is the value of the previous start, or 1 GiB.
    pub fn history_disk(mut self, bytes: u64) -> Self {
        self.disk_bytes = Some(bytes);
        self
    }

    /// Whether each message is written to the [directory](Self::history_dir) before it is acknowledged. Otherwise the node
    /// writes every 10 minutes, to spare flash memory. The default is `true`, except on raw flash and on OpenWrt's overlay.
    pub fn history_sync(mut self, is_on: bool) -> Self {
        self.history_sync = Some(is_on);
        self
    }

    /// Starts the node on its own thread, and returns once it is listening. The node is not in any room yet.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid) for a setting, [`InUse`](ErrorKind::InUse) or [`Storage`](ErrorKind::Storage) for
    /// a directory, and [`Network`](ErrorKind::Network) for an address of [`listen`](Self::listen).
    pub async fn spawn(self) -> Result<Warren> {
        let (result_sender, result) = async_channel::bounded(1);
        let run = move || {
            // Dropped last, so that the directory and the ports are free when `shutdown` sees the channel close.
            let (_running, closed) = async_channel::bounded(1);
            let was_orderly = Arc::new(OnceLock::new());
            match self.start(ThreadExit { closed, was_orderly: was_orderly.clone() }) {
                Ok((host, node, warren)) => {
                    // If the caller has dropped its future, no handle is left, and the node stops at once.
                    drop(result_sender.try_send(Ok(warren)));
                    drop(result_sender);
                    // `run` returns when the node has stopped. `finish` lets its tasks close their sockets.
                    host.run(Box::pin(node.run()));
                    host.finish();
                    was_orderly.get_or_init(|| ());
                }
                // Sending fails only if the caller has dropped its future.
                Err(error) => drop(result_sender.try_send(Err(error))),
            }
        };
        Host::thread(Box::new(run)).map_err(thread_error)?;
        result.recv().await.unwrap_or_else(|_| Err(Error::crashed()))
    }

    /// Creates the node and opens its listeners. Runs on the node's thread.
    fn start(self, exit: ThreadExit) -> Result<(Host, Box<Node>, Warren)> {
        let mut config = self.config()?;
        if let Some(dir) = &self.history_dir {
            // An unusable directory is an error here. The program only warns, since it has a terminal or a log.
            let owned = dir.clone();
            // `within` runs the call on another thread, and returns `None` after the timeout.
            let made = errands::within(DISK_SILENCE, move || files::make_private_dir(&owned));
            // A timeout is no error: if the disk hangs, the node starts without it and reports a fault.
            made.unwrap_or(Ok(())).map_err(|why| {
                let dir = dir.display();
                Error::new(
                    ErrorKind::Storage,
                    format!("history_dir '{dir}' cannot be used: {why}; give another"),
                )
            })?;
        }
        on_thread::start_reactor().map_err(thread_error)?;
        let host = match self.state_dir {
            Some(_) => Host::open(&mut config, limits::KEY_LOCK)?,
            None => Host::with_key(&mut config, self.key.unwrap_or_else(identity::generate)),
        };
        if features::HAS_BACKUPS
            && let Some(kept) = &config.kept
        {
            // Record the path of the history for `warren backup`.
            warren_engine::backup::note(
                kept,
                &config.identity,
                config.history.as_deref(),
                &Default::default(),
                &config.faults,
            );
        }
        let started = host.start(&config).and_then(|(node, handle)| {
            let mut node = Box::new(node);
            // Learns the listeners' addresses. If they were set explicitly, each of them has to work.
            node.settle(config.is_listen_named).map(|()| (node, handle))
        });
        match started {
            Ok((node, handle)) => {
                let warren = Warren::new(host.key.public().to_peer_id(), handle, exit);
                Ok((host, node, warren))
            }
            Err(fault) => {
                host.finish();
                Err(Error::new(ErrorKind::Network, fault))
            }
        }
    }

    /// Validates the settings, and converts them to the node's configuration.
    fn config(&self) -> Result<Config> {
        match &self.key {
            Some(_) if self.state_dir.is_some() => {
                return Err(Error::invalid(
                    "a state directory has its own key; give key or state_dir, not both",
                ));
            }
            Some(key) if !matches!(key.key_type(), KeyType::Ed25519 | KeyType::Secp256k1) => {
                let kind = identity::kind(key);
                return Err(Error::invalid(format!("the key is {kind}; give a secp256k1 or Ed25519 key")));
            }
            _ => {}
        }
        if self.history_dir.is_some() && !features::HISTORY.is_built {
            return Err(Error::not_built(features::HISTORY));
        }
        self.settings.check_built().map_err(|error| setting_error(error.into()))?;
        let state_dir = checked_path("state_dir", self.state_dir.as_ref())?;
        let history = checked_path("history_dir", self.history_dir.as_ref())?;
        // The default listen addresses: all interfaces, at free ports (0).
        let with_ipv6 = true;
        let everywhere = everywhere(0, None, with_ipv6, TransportSet::All);
        let common = self
            .settings
            .check(TransportSet::All, everywhere, Vec::new(), self.history_limits()?)
            .map_err(setting_error)?;
        if history.is_some() && common.keep.bytes == 0 {
            return Err(Error::invalid("history_dir needs a history; give history a size above 0"));
        }
        if history.is_none() && self.history_sync == Some(true) {
            return Err(Error::invalid(
                "history_sync has no effect without a history on disk; give history_dir",
            ));
        }
        if let Some(bytes) = self.disk_bytes
            && bytes < MIN_KEEP_DISK_BYTES
        {
            return Err(Error::invalid(format!(
                "history_disk of {bytes} bytes is too small; give at least {MIN_KEEP_DISK_BYTES}"
            )));
        }
        let disk = DiskKeep {
            age: self.history.map(|_| common.keep.age),
            bytes: self.disk_bytes,
            is_lazy: self.history_sync == Some(false),
            ..DiskKeep::default()
        };
        let mut config = Config { history, disk, has_explicit_sync: self.history_sync.is_some(), ..common };
        if let Some(dir) = state_dir {
            // The paths of the state files.
            let kept = Kept::in_dir(&dir);
            // Unlike the program, an embedded node does not fall back to a temporary identity if the key is in use.
            config.identity = IdentitySource::File(dir.join("identity.key"));
            config.needs_key_file = true;
            config.private_rooms = Some(kept.private_rooms.clone());
            config.kept = Some(kept);
        }
        Ok(config)
    }

    /// Returns the limits of the history in memory.
    fn history_limits(&self) -> Result<Keep> {
        let Some((age, bytes)) = self.history else { return keep::keep(None, None).map_err(setting_error) };
        if bytes as u64 > HISTORY_BYTES_MOST {
            return Err(Error::invalid(format!(
                "a history of {bytes} bytes is too long; at most {} bytes fit",
                HISTORY_BYTES_MOST
            )));
        }
        Ok(Keep { age: age.max(HISTORY_AGE_LEAST), bytes })
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("nick", &self.settings.nick)
            .field("state_dir", &self.state_dir)
            .field("listen", &self.settings.listen)
            .field("bootstrap", &self.settings.bootstrap)
            .finish_non_exhaustive()
    }
}

/// Checks that the path given for `setting`, if any, is non-empty UTF-8.
fn checked_path(setting: &str, path: Option<&PathBuf>) -> Result<Option<PathBuf>> {
    let Some(path) = path else { return Ok(None) };
    match path.to_str() {
        Some(text) if !text.is_empty() => Ok(Some(text.into())),
        _ => {
            Err(Error::invalid(format!("{setting} '{}' is empty or not UTF-8; give another", path.display())))
        }
    }
}

fn thread_error(why: std::io::Error) -> Error {
    Error::new(
        ErrorKind::Limit,
        format!("cannot start a thread: {why}; raise the limit on processes or memory"),
    )
}

impl Warren {
    /// Returns a builder with the default settings of a node.
    pub fn builder() -> Builder {
        Builder::default()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use warren_base::faults::Kind;

    use super::*;

    #[test]
    fn a_fault_from_before_the_start_reaches_only_its_own_node_of_two_in_a_thread() {
        let [mut first, mut second] =
            [(); 2].map(|()| Warren::builder().loopback().config().expect("settings"));
        // Without a state directory, `open` reports a temporary identity.
        let Ok(faulty) = Host::open(&mut first, Duration::ZERO) else { panic!("no key") };
        let sound = Host::with_key(&mut second, identity::generate());
        let has_fault = |host: &Host, config| {
            let handle = host.start(config).expect("a node").1;
            handle.faults.active(Instant::now()).iter().any(|fault| fault.kind == Kind::Identity)
        };
        assert!(has_fault(&faulty, &first) && !has_fault(&sound, &second));
    }
}
