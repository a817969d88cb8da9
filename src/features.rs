//! What this build has. A part that needs no crate of its own is left out by an ordinary `if` on these constants: the
//! compiler drops the code that cannot run.

/// A part of warren that a build can leave out.
#[derive(Clone, Copy, Debug)]
pub struct Feature {
    /// As in `Cargo.toml`.
    pub name: &'static str,
    pub is_built: bool,
    /// For "this warren was built without ...".
    pub noun: &'static str,
}

macro_rules! features {
    ($($visibility:vis $constant:ident: $name:literal, $noun:literal;)*) => {
        $($visibility const $constant: Feature =
            Feature { name: $name, is_built: cfg!(feature = $name), noun: $noun };)*

        /// All features, in the order of their names.
        pub const ALL: &[Feature] = &[$($constant),*];
    };
}

features! {
    pub AUTONAT: "autonat", "AutoNAT";
    pub COMPLETIONS: "completions", "completions for shells";
    pub CONTROL: "control", "the control socket";
    pub DNS: "dns", "name resolution";
    pub EDITOR: "editor", "the line editor";
    pub FLEET: "fleet", "the control of other nodes";
    pub FOREIGN_KEYS: "foreign-keys", "RSA and ECDSA keys";
    pub FORWARD: "forward", "forwarded ports";
    pub HISTORY: "history", "history on disk";
    pub KAD: "kad", "Kademlia";
    pub MAIL: "mail", "messages to one peer";
    pub(crate) MAINLINE: "mainline", "the mainline DHT";
    pub MDNS: "mdns", "mDNS";
    pub METRICS: "metrics", "metrics";
    pub MODERATION: "moderation", "lists of muted, allowed and denied peers";
    pub MQTT: "mqtt", "MQTT";
    pub(crate) PAIRING: "pairing", "pairing and contacts";
    pub PORTMAP: "portmap", "port mapping";
    pub PRIVATE: "private", "private rooms";
    pub QR: "qr", "QR codes";
    pub QUIC: "quic", "QUIC";
    pub RELAY_SERVER: "relay-server", "the relay";
    pub REQUESTS: "requests", "requests to peers";
    pub STUN: "stun", "STUN";
    pub TRANSFERS: "transfers", "file transfers";
    pub WEB: "web", "the web page";
    pub WEBSOCKET: "websocket", "WebSocket";
    pub WEBTRANSPORT: "webtransport", "WebTransport";
}

/// Whether browsers can connect to this build.
pub const HAS_BROWSERS: bool = WEBSOCKET.is_built || WEBTRANSPORT.is_built;

/// Whether this build has large values. They are a part of what members keep for each other.
pub(crate) const HAS_LARGE: bool = HISTORY.is_built;

/// Whether a part of this build needs tunnels.
pub const HAS_TUNNELS: bool = FORWARD.is_built || REQUESTS.is_built || FLEET.is_built;

/// Whether a part of this build needs connections to single peers.
pub const HAS_LEASES: bool =
    HAS_TUNNELS || HAS_LARGE || MAIL.is_built || PAIRING.is_built || TRANSFERS.is_built;

#[cfg(test)]
mod tests {
    use super::ALL;

    /// The default features are all features except those for developers.
    #[test]
    fn no_feature_is_forgotten() {
        let manifest = include_str!("../Cargo.toml");
        let (_, rest) = manifest.split_once("\ndefault = [").expect("a list");
        let (list, _) = rest.split_once(']').expect("its end");
        let default: Vec<&str> = list.split(',').map(|name| name.trim().trim_matches('"')).collect();
        let known: Vec<&str> = ALL.iter().map(|feature| feature.name).collect();
        assert_eq!(known, default);
    }
}
