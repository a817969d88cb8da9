//! Constants that describe which optional features this build has. Code is left out with an ordinary `if` on
//! these constants, and the compiler removes the dead branch.
//!
//! `#[cfg]` is used only for Cargo features that pull in a dependency, and only on module declarations. A
//! file named `inert` then provides a stub for each module that other code calls.

/// A part of warren that a build can leave out.
#[derive(Clone, Copy, Debug)]
pub struct Feature {
    /// The feature in `Cargo.toml` that enables this part.
    pub name: &'static str,
    pub is_built: bool,
    /// The phrase that completes the message "this warren was built without ...".
    pub noun: &'static str,
}

/// Defines one `Feature` constant for each Cargo feature, and `ALL`. A row is `CONSTANT: name, noun;`,
/// and may end with another condition under which the part is built.
macro_rules! features {
    ($($visibility:vis $constant:ident: $name:literal, $noun:literal $(, or $also:expr)?;)*) => {
        $($visibility const $constant: Feature =
            Feature { name: $name, is_built: cfg!(feature = $name) $(|| $also)?, noun: $noun };)*

        /// All Cargo features, in the order of their names. The metric `warren_build_info` lists those that are built.
        pub const ALL: &[Feature] = &[$($constant),*];
    };
}

/// Rooms and gossip. They are not in [`ALL`], because every build with metrics has them.
pub const ROOMS: Feature = Feature {
    name: "rooms",
    is_built: cfg!(feature = "rooms"),
    noun: "rooms, which the builds 'router' and 'full' have",
};

/// Waits for an event of the rooms.
#[cfg(feature = "rooms")]
pub fn next_of_rooms<F: Future>(event: Option<F>) -> impl Future<Output = Option<F::Output>> {
    futures::future::OptionFuture::from(event)
}

/// Never completes. Unlike [`next_if`], it does not store the future, so not even the code that drops it is linked.
#[cfg(not(feature = "rooms"))]
pub fn next_of_rooms<F: Future>(_: Option<F>) -> std::future::Pending<Option<F::Output>> {
    std::future::pending()
}

/// Whether this build has the feature `access`, which brings three parts whose own features imply rooms.
/// Wherever pairing meets rooms, the rooms can be private.
const HAS_ACCESS: bool = cfg!(feature = "access");

features! {
    pub AUTONAT: "autonat", "AutoNAT";
    pub CONTROL: "control", "the control socket", or HAS_ACCESS;
    pub DNS: "dns", "name resolution";
    pub EXEC: "exec", "jobs, tags and 'ask --any'";
    pub HISTORY: "history", "history on disk";
    pub KAD: "kad", "Kademlia";
    pub MAIL: "mail", "messages to one peer";
    pub MAINLINE: "mainline", "the mainline DHT", or HAS_ACCESS;
    pub MDNS: "mdns", "mDNS";
    pub METRICS: "metrics", "metrics";
    pub MQTT: "mqtt", "MQTT";
    pub PAIRING: "pairing", "pairing and contacts", or HAS_ACCESS;
    pub PORTMAP: "portmap", "port mapping";
    pub PRIVATE: "private", "private rooms, which the builds 'router' and 'full' have", or HAS_ACCESS && ROOMS.is_built;
    pub QUIC: "quic", "QUIC";
    pub RELAY_SERVER: "relay-server", "the relay";
    pub STUN: "stun", "STUN";
    pub TERMINAL: "terminal", "the terminal";
    pub TRANSFERS: "transfers", "file transfers";
    pub WEB: "web", "the web page";
}

// Parts of those features, for messages that name what is missing.
pub const COMPLETIONS: Feature = Feature { noun: "completions for shells", ..TERMINAL };
pub const EDITOR: Feature = Feature { noun: "the line editor", ..TERMINAL };
pub const FLEET: Feature = Feature { noun: "the control of other nodes", ..CONTROL };
pub const FORWARD: Feature = Feature { noun: "forwarded ports", ..CONTROL };
pub const MODERATION: Feature = Feature {
    is_built: TERMINAL.is_built || MAIL.is_built || PAIRING.is_built,
    noun: "lists of muted, allowed and denied peers",
    ..TERMINAL
};
pub const QR: Feature = Feature { noun: "QR codes", ..TERMINAL };
pub const REQUESTS: Feature =
    Feature { noun: "requests to peers, which the builds 'router' and 'full' have", ..ROOM_CONTROL };
pub const ROOM_CONTROL: Feature = if ROOMS.is_built { CONTROL } else { ROOMS };
pub const WEBSOCKET: Feature = Feature { noun: "WebSocket", ..WEB };
pub const WEBTRANSPORT: Feature = Feature {
    is_built: WEB.is_built && QUIC.is_built,
    noun: "WebTransport",
    ..if WEB.is_built { QUIC } else { WEB }
};

/// Whether browsers can connect to this build.
pub const HAS_BROWSERS: bool = WEB.is_built;

/// Whether this build supports payloads that are too large for one message. They come with the history, the
/// database of earlier messages.
pub const HAS_LARGE: bool = HISTORY.is_built;

/// Support for leaves and hubs.
pub const LEAVES: Feature =
    Feature { name: "history", is_built: HISTORY.is_built && PAIRING.is_built, noun: "leaves" };

/// Support for `--relay-members`, with which a node relays for its members and contacts without a quota.
pub const FAMILY_RELAY: Feature = Feature {
    is_built: RELAY_SERVER.is_built && PRIVATE.is_built,
    ..if PRIVATE.is_built { RELAY_SERVER } else { PRIVATE }
};

/// Whether the users of this build can reply, edit and delete. Every build applies the edits and deletions of others.
pub const HAS_EDITING: bool = HISTORY.is_built;

/// The outbox, where typed messages wait until another member has them. Only builds with a terminal or a web
/// page have it.
pub const OUTBOX: Feature =
    Feature { name: "terminal", is_built: TERMINAL.is_built || WEB.is_built, noun: "the outbox" };

/// Support for `--offline-after`, which detects quickly that a peer is gone. The smallest build omits it to
/// save space.
pub const PULSE: Feature = Feature { noun: "the quick detection of failures", ..ROOM_CONTROL };

/// Whether a terminal can attach to a running node.
pub const HAS_ATTACHING: bool = TERMINAL.is_built && CONTROL.is_built;

/// Whether this build has `warren backup` and `warren restore`.
pub const HAS_BACKUPS: bool = ROOM_CONTROL.is_built;

/// Whether a part of this build needs tunnels, which are byte streams to a port or a service of a peer.
pub const HAS_TUNNELS: bool = CONTROL.is_built;

/// Whether a part of this build needs leases, to stay connected to a single peer.
pub const HAS_LEASES: bool =
    HAS_TUNNELS || HAS_LARGE || MAIL.is_built || PAIRING.is_built || TRANSFERS.is_built;

const _: () =
    assert!(!HAS_LEASES || warren_base::memory::IS_BUILT, "Cargo.toml has to forward `memory-budget`");
