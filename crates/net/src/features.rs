//! The Cargo features of this build, as constants.
//!
//! Code is left out by an ordinary `if` on them, and the compiler drops what cannot run. `#[cfg]` is used
//! only for a feature that adds a dependency, on the `mod` lines of the modules that use it. In a build
//! without that feature, a stub named `inert` stands in for each such module.

/// Defines a constant for each feature, which is `true` if the build has it. `Cargo.toml` describes them.
macro_rules! features {
    ($($constant:ident = $name:literal;)*) => {
        $(pub(crate) const $constant: bool = cfg!(feature = $name);)*
    };
}

features! {
    ACCESS_LISTS = "access-lists";
    AUTONAT = "autonat";
    BULK = "bulk";
    DATAGRAMS = "datagrams";
    DNS = "dns";
    MAINLINE = "mainline";
    MEMBER_RELAYS = "member-relays";
    QUIC = "quic";
    STUN = "stun";
    WEB = "web";
}

pub(crate) const WEBTRANSPORT: bool = WEB && QUIC;
