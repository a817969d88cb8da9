//! The Cargo features of this build, as constants.
//!
//! Code is left out by an ordinary `if` on them, and the compiler drops what cannot run. Only a feature that brings a crate
//! has `#[cfg]`, on the lines that declare its modules. A file named `inert` then stands in for each such module.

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
