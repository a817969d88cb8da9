//! The options that an owner chooses for an invitation to a private room, and the ID by which the owner
//! revokes it.

use std::{fmt, str::FromStr};

use crate::{limits, redaction::excerpt, spelling};

/// Maximum lifetime of an invitation, in years of 365 days. An invitation that is built into a device's
/// system image thus outlasts that image. The expiry still fits the 32 bits of seconds that the room's notice
/// (its state, signed by an owner) has for it.
const INVITATION_YEARS: u64 = 20;

/// The options of an invitation. By default, it admits any number of devices for [`limits::INVITATION_AGE`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The invitation closes when it has admitted one device.
    pub is_once: bool,
    /// Whether a pairing hands the invitation to one device, so that nobody else sees it.
    pub is_paired: bool,
    /// Whether the holders become leaves of this node instead of members. A leaf takes part in the room only
    /// through this node.
    pub is_leaf: bool,
    /// Whether the holders stay off the room's list of members. They are members only while they run and the
    /// invitation is open.
    pub is_ephemeral: bool,
    /// How long the invitation is valid, or `None` for the default.
    pub lifetime: Option<Lifetime>,
}

/// How long an invitation is valid, in seconds: from one second to [`INVITATION_YEARS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime(u32);

/// The first bytes of an invitation's public key, written as 8 hexadecimal digits. It is not secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvitationId(pub u32);

impl Terms {
    pub const PAIRED: Terms =
        Terms { is_once: true, is_paired: true, is_leaf: false, is_ephemeral: false, lifetime: None };

    /// Whether the holder gets the room's key only when an owner admits it. Only an owner can choose one of
    /// several holders.
    pub fn need_owner(self) -> bool {
        self.is_once && !self.is_paired && !self.is_leaf
    }

    /// Whether any option differs from its default.
    pub fn differ_from_default(self) -> bool {
        self != Terms::default()
    }
}

impl Lifetime {
    pub fn new(seconds: u64) -> Option<Self> {
        (1..=INVITATION_YEARS * 365 * 24 * 60 * 60).contains(&seconds).then_some(Lifetime(seconds as u32))
    }

    pub fn seconds(self) -> u32 {
        self.0
    }
}

impl Default for Lifetime {
    fn default() -> Self {
        Lifetime(limits::INVITATION_AGE.as_secs() as u32)
    }
}

impl FromStr for Lifetime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        spelling::time(text, 0).and_then(|time| Lifetime::new(time.as_secs())).ok_or_else(|| {
            format!(
                "'{0}' is no time for an invitation; give one from 1s to {1}y with its unit, as 10min, 2d or 1y{2}",
                excerpt(text, limits::PEER_ID_CHARS),
                INVITATION_YEARS,
                spelling::ambiguity_of_time(text)
            )
        })
    }
}

impl InvitationId {
    pub fn parse(word: &str) -> Option<Self> {
        let id = InvitationId(u32::from_str_radix(word, 16).ok()?);
        // Comparing with the written form rejects a sign, and any length other than 8 digits.
        id.to_string().eq_ignore_ascii_case(word).then_some(id)
    }
}

impl fmt::Display for InvitationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}
