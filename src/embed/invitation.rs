//! [`Invitation`], the public wrapper of the internal invitation type, and its text form.

use std::{fmt, str::FromStr};

use warren_model as model;

use super::Error;

/// The name of a room and the means to reach it, as one message of text that begins with `warren:`.
/// [`Room::invite`](crate::Room::invite) creates an invitation, and [`Warren::join`](crate::Warren::join) accepts it or
/// its text. The program and the web pages accept the same text.
///
/// An invitation to a private room contains a secret, so send it over a channel that you trust. `Display` shows the
/// secret, and `Debug` does not.
///
/// ```
/// let invitation: warren::Invitation = "warren:den".parse()?;
/// assert_eq!((invitation.room(), invitation.is_private()), ("den", false));
/// # Ok::<(), warren::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Invitation {
    parts: model::Invitation,
    text: String,
}

impl Invitation {
    /// Returns the name of the room.
    pub fn room(&self) -> &str {
        self.parts.room.as_str()
    }

    /// Whether the invitation is to a private room.
    pub fn is_private(&self) -> bool {
        self.parts.secret.is_some()
    }

    pub(super) fn new(parts: model::Invitation) -> Self {
        Invitation { text: parts.to_string(), parts }
    }
}

impl FromStr for Invitation {
    type Err = Error;

    /// Parses an invitation, even if a mail program has wrapped or quoted it.
    fn from_str(text: &str) -> Result<Self, Error> {
        text.parse().map(Invitation::new).map_err(Error::invalid)
    }
}

impl AsRef<str> for Invitation {
    fn as_ref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Invitation").field(&model::redaction::hide_keys(&self.text)).finish()
    }
}
