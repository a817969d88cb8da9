//! Constants that describe which optional features this build has. Code is left out with an ordinary `if` on
//! these constants, and the compiler removes the dead branch.
//!
//! `#[cfg]` is used only for Cargo features that pull in a dependency, and only on module declarations. A
//! file named `inert` then provides a stub for each module that other code calls.

pub(crate) use warren_base::optional::{Optional, next_if, run_if};

/// A part of warren that a build can leave out.
#[derive(Clone, Copy, Debug)]
pub struct Feature {
    /// The feature or alias in `Cargo.toml` that enables this part.
    pub name: &'static str,
    pub is_built: bool,
    /// The phrase that completes the message "this warren was built without ...".
    pub noun: &'static str,
}

/// Defines one `Feature` constant for each row, and `ALL`. A row is `CONSTANT: name, noun, is_built;`.
macro_rules! features {
    ($($visibility:vis $constant:ident: $name:literal, $noun:literal, $is_built:expr;)*) => {
        $($visibility const $constant: Feature =
            Feature { name: $name, is_built: $is_built, noun: $noun };)*

        /// All parts, in the order of their names. Programs read these names in the metric `warren_build_info`.
        pub const ALL: &[Feature] = &[$($constant),*];
    };
}

features! {
    pub AUTONAT: "autonat", "AutoNAT", cfg!(feature = "autonat");
    pub COMPLETIONS: "completions", "completions for shells", HAS_TERMINAL;
    pub CONTROL: "control", "the control socket", cfg!(feature = "control");
    pub DNS: "dns", "name resolution", cfg!(feature = "dns");
    pub EDITOR: "editor", "the line editor", HAS_TERMINAL;
    pub EXEC: "exec", "jobs, tags and 'ask --any'", cfg!(feature = "exec");
    pub FLEET: "fleet", "the control of other nodes", HAS_TUNNELS;
    pub FOREIGN_KEYS: "foreign-keys", "RSA and ECDSA keys", HAS_BROWSERS;
    pub FORWARD: "forward", "forwarded ports", HAS_TUNNELS;
    pub HISTORY: "history", "history on disk", cfg!(feature = "history");
    pub KAD: "kad", "Kademlia", cfg!(feature = "kad");
    pub MAIL: "mail", "messages to one peer", cfg!(feature = "mail");
    pub(crate) MAINLINE: "mainline", "the mainline DHT", cfg!(feature = "mainline");
    pub MDNS: "mdns", "mDNS", cfg!(feature = "mdns");
    pub METRICS: "metrics", "metrics", cfg!(feature = "metrics");
    pub MODERATION: "moderation", "lists of muted, allowed and denied peers", HAS_TERMINAL || MAIL.is_built || PAIRING.is_built;
    pub MQTT: "mqtt", "MQTT", cfg!(feature = "mqtt");
    pub(crate) PAIRING: "pairing", "pairing and contacts", cfg!(feature = "pairing");
    pub PORTMAP: "portmap", "port mapping", cfg!(feature = "portmap");
    pub PRIVATE: "private", "private rooms", cfg!(feature = "private");
    pub QR: "qr", "QR codes", HAS_TERMINAL;
    pub QUIC: "quic", "QUIC", cfg!(feature = "quic");
    pub RELAY_SERVER: "relay-server", "the relay", cfg!(feature = "relay-server");
    pub REQUESTS: "requests", "requests to peers", HAS_TUNNELS;
    pub STUN: "stun", "STUN", cfg!(feature = "stun");
    pub TRANSFERS: "transfers", "file transfers", cfg!(feature = "transfers");
    pub WEB: "web", "the web page", cfg!(feature = "web");
    pub WEBSOCKET: "websocket", "WebSocket", HAS_BROWSERS;
    pub WEBTRANSPORT: "webtransport", "WebTransport", HAS_BROWSERS && QUIC.is_built;
}

const HAS_TERMINAL: bool = cfg!(feature = "terminal");

/// Whether browsers can connect to this build.
pub const HAS_BROWSERS: bool = WEB.is_built;

/// Whether this build supports payloads that are too large for one message. They come with the history, the
/// database of earlier messages.
pub(crate) const HAS_LARGE: bool = HISTORY.is_built;

/// Support for leaves (small devices that reach a room through one member) and hubs (the members that serve
/// them).
pub(crate) const LEAVES: Feature =
    Feature { name: "history", is_built: HISTORY.is_built && PAIRING.is_built, noun: "leaves" };

/// Support for `--relay-members`, with which a node relays for its members and contacts without a quota.
pub(crate) const FAMILY_RELAY: Feature = Feature {
    is_built: RELAY_SERVER.is_built && PRIVATE.is_built,
    ..if PRIVATE.is_built { RELAY_SERVER } else { PRIVATE }
};

/// Whether the users of this build can reply, edit and delete. Every build applies the edits and deletions of others.
pub(crate) const HAS_EDITING: bool = HISTORY.is_built;

/// The outbox, where typed messages wait until another member has them. Only builds with a terminal or a web
/// page have it.
pub(crate) const OUTBOX: Feature =
    Feature { name: "terminal", is_built: HAS_TERMINAL || WEB.is_built, noun: "the outbox" };

/// Support for `--offline-after`, which detects quickly that a peer is gone. The smallest build omits it to
/// save space.
pub(crate) const PULSE: Feature =
    Feature { name: "control", is_built: CONTROL.is_built, noun: "the quick detection of failures" };

/// Whether a terminal can attach to a running node.
pub(crate) const HAS_ATTACHING: bool = HAS_TERMINAL && CONTROL.is_built;

/// Whether this build has `warren backup` and `warren restore`.
pub(crate) const HAS_BACKUPS: bool = CONTROL.is_built;

/// Whether a part of this build needs tunnels, which are byte streams to a port or a service of a peer.
pub const HAS_TUNNELS: bool = CONTROL.is_built;

/// Whether a part of this build needs *leases*, which keep the node connected to a single peer, as opposed to
/// the members of a room.
pub const HAS_LEASES: bool =
    HAS_TUNNELS || HAS_LARGE || MAIL.is_built || PAIRING.is_built || TRANSFERS.is_built;

const _: () =
    assert!(!HAS_LEASES || warren_base::memory::IS_BUILT, "Cargo.toml has to forward `memory-budget`");
