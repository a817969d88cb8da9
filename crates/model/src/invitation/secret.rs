//! The secret of an invitation to a private room, which follows the `#`. It is 54 bytes in base64url:
//!
//! ```text
//!   1   what its holder becomes: 0 a leaf, 1 a member, 2 an owner, 3 a keeper
//!   4   when it was made, in seconds since 1970
//!   16  the room
//!   16  the seed of the invitation's keys
//!   14  the beginning of the SHA-256 of the owners' public key, or for a leaf of the hub's peer ID
//!   3   the beginning of the SHA-256 of all before it
//! ```

use std::{fmt, str::FromStr};

use warren_base::{base64, hash::sha256_of_secret};

use super::{InvitationError, terms::Lifetime};
use crate::{Role, features};

/// Size of an encoded secret.
const BYTES: usize = 54;
/// Size of the fingerprint of the owners' public key.
const OWNER_BYTES: usize = 14;

/// The random ID that identifies a private room for as long as it exists.
pub type RoomId = [u8; 16];

/// The secret that admits the holder of an invitation to a private room.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    pub role: Role,
    /// Whether the invitation enrols a leaf instead of a member. If so, `role` is meaningless.
    pub is_leaf: bool,
    /// When the invitation was made, in seconds since 1970.
    pub issued: u32,
    pub room: RoomId,
    pub seed: Seed,
    /// The fingerprint of the owners' public key, or for a leaf of the hub's peer ID.
    owner: [u8; OWNER_BYTES],
    /// How long the invitation is valid, or `None` for the default. It is carried in a parameter of the
    /// invitation, since the secret has a fixed length.
    pub lifetime: Option<Lifetime>,
    /// Whether an owner has to admit the holder. This is carried in a parameter too, and only informs: the
    /// room's notice has no key for such an invitation.
    pub needs_owner: bool,
}

/// The seed from which an invitation's keys are derived.
pub type Seed = [u8; 16];

/// The part of an invitation that a node must keep until the room lists the node as a member.
#[derive(Clone, Copy)]
pub struct Ticket {
    pub role: Role,
    pub seed: Seed,
}

impl Ticket {
    pub fn is_keeper(&self) -> bool {
        self.role == Role::Keeper
    }
}

impl Secret {
    pub fn new(role: Role, issued: u32, room: RoomId, seed: Seed, owner: &[u8]) -> Self {
        let owner = fingerprint(owner);
        Secret { role, is_leaf: false, issued, room, seed, owner, lifetime: None, needs_owner: false }
    }

    /// Returns the expiry time in seconds since 1970, or 0 for a keeper's invitation, which does not expire.
    pub fn expires(&self) -> u32 {
        let is_keeper = self.role == Role::Keeper;
        if is_keeper { 0 } else { self.issued.saturating_add(self.lifetime.unwrap_or_default().seconds()) }
    }

    pub fn ticket(&self) -> Ticket {
        Ticket { role: self.role, seed: self.seed }
    }

    /// Whether `owner`, the owners' public key, matches the fingerprint in this secret.
    pub fn is_of(&self, owner: &[u8]) -> bool {
        self.owner == fingerprint(owner)
    }
}

/// Returns the first `LENGTH` bytes of the SHA-256 of `bytes`.
fn fingerprint<const LENGTH: usize>(bytes: &[u8]) -> [u8; LENGTH] {
    let mut first = [0; LENGTH];
    first.copy_from_slice(&sha256_of_secret(bytes)[..LENGTH]);
    first
}

/// Reveals the secret, for use in an invitation only.
impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = vec![if self.is_leaf { 0 } else { self.role as u8 }];
        bytes.extend(self.issued.to_be_bytes());
        bytes.extend([&self.room[..], &self.seed, &self.owner].concat());
        bytes.extend(fingerprint::<3>(&bytes));
        f.write_str(&base64::encode_url(&bytes))
    }
}

/// Omits the secret, because commands and configurations are logged.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret").field("role", &self.role).finish_non_exhaustive()
    }
}

impl FromStr for Secret {
    type Err = InvitationError;

    fn from_str(text: &str) -> Result<Self, InvitationError> {
        if !features::PRIVATE.is_built {
            return Err(InvitationError::NotBuilt);
        }
        let bytes = base64::decode_url(text).and_then(|bytes| <[u8; BYTES]>::try_from(bytes).ok());
        let parse = |bytes: [u8; BYTES]| {
            let (payload, checksum) = bytes.split_last_chunk::<3>()?;
            let (role, rest) = payload.split_first()?;
            let (issued, rest) = rest.split_first_chunk::<4>()?;
            let (room, rest) = rest.split_first_chunk()?;
            let (seed, owner) = rest.split_first_chunk()?;
            let is_leaf = *role == 0;
            // A leaf has no role, so it gets the first one as a placeholder.
            let role = Role::ALL.into_iter().find(|known| is_leaf || *known as u8 == *role)?;
            let secret = Secret {
                role,
                is_leaf,
                issued: u32::from_be_bytes(*issued),
                room: *room,
                seed: *seed,
                owner: owner.try_into().ok()?,
                lifetime: None,
                needs_owner: false,
            };
            (*checksum == fingerprint::<3>(payload)).then_some(secret)
        };
        bytes.and_then(parse).ok_or(InvitationError::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn secret() -> Secret {
        Secret::new(Role::Owner, 1_800_000_000, [1; 16], [2; 16], b"a key")
    }

    #[test]
    fn it_is_read_as_it_was_written_and_never_logged() {
        let secret = secret();
        let text = secret.to_string();
        assert_eq!((text.len(), text.parse()), (72, Ok(secret.clone())));
        assert!(secret.is_of(b"a key") && !secret.is_of(b"another"));
        assert_eq!(format!("{secret:?}"), "Secret { role: Owner, .. }");
    }

    proptest! {
        #[test]
        fn a_wrong_letter_is_found(at in 0..72usize, letter in "[A-Za-z0-9_-]") {
            let text = secret().to_string();
            let mut wrong = text.clone();
            wrong.replace_range(at..=at, &letter);
            prop_assert!(wrong == text || wrong.parse::<Secret>() == Err(InvitationError::Damaged));
            prop_assert_eq!(text[..at].parse::<Secret>(), Err(InvitationError::Damaged));
        }
    }
}
