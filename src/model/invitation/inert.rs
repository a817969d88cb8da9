//! Replaces the secret of an invitation in a build without private rooms.

use std::{convert::Infallible, fmt, str::FromStr};

use super::InvitationError;

/// No invitation has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secret(pub(crate) Infallible);

impl fmt::Display for Secret {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {}
    }
}

impl FromStr for Secret {
    type Err = InvitationError;

    fn from_str(_: &str) -> Result<Self, InvitationError> {
        Err(InvitationError::NotBuilt)
    }
}
