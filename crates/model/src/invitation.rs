//! Formats and parses invitations. An invitation is one line with a room's name and the addresses of some
//! members: `warren:ROOM?a=ADDR&a=ADDR`, or `warren:ROOM?p&a=ADDR#SECRET` for a private room.
//!
//! ROOM is percent-encoded. ADDR is a binary multiaddr that ends with the peer ID, in base64url without
//! padding. Unknown parameters are ignored. What follows a `#` is a secret, and never part of an error.
//!
//! A node that can be found in the mainline DHT puts a mark first: `m=ADDR`, whose address is the peer ID
//! alone.
//!
//! A private invitation with a chosen lifetime has `t=SECONDS` after its `p`. This only tells the holder when
//! to give up. Members enforce the expiry from the room's notice.
//!
//! An invitation whose holder an owner has to admit has [`NEEDS_OWNER`] before its addresses.

pub mod secret;
pub mod terms;
mod url;
mod wrapped;

use std::{fmt, str::FromStr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_base::base64::{decode_url, encode_url};

use self::secret::Secret;
pub use self::wrapped::{Collector, is_filler};
use crate::{
    NameError, Room, features, limits,
    redaction::excerpt,
    spelling::{self, decode_percent},
};

const SCHEME: &str = "warren:";

/// The parameter of an invitation that opens nothing until an owner has admitted its holder. It has the form
/// of an address, because a node that cannot ask to be admitted then refuses the invitation, and quotes these
/// words.
const NEEDS_OWNER: &str = "a=needs-warren-0-7-or-later";

/// An invitation to a room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    pub room: Room,
    /// Addresses of members, each with its peer ID. A bare `/p2p/PEER` is not for dialling: that member can be found in
    /// the mainline DHT.
    pub addrs: Vec<Multiaddr>,
    /// The secret that admits the holder to a private room.
    pub secret: Option<Secret>,
}

/// Why a line is not an invitation.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    #[error("an invitation begins with 'warren:' and the name of a room; copy all of it")]
    Scheme,
    #[error("{0}")]
    Room(#[from] NameError),
    #[error("the room's name in the invitation is not percent-encoded UTF-8; copy the whole line again")]
    Encoding,
    #[error("'a={0}' in the invitation is no address with a peer ID; copy the whole line again")]
    Address(String),
    #[error(
        "the invitation is damaged at its end; copy the whole line again, and put it in quotes on a command line"
    )]
    Damaged,
    #[error("the invitation is for a private room, and this warren was built without them")]
    NotBuilt,
}

impl Invitation {
    /// Whether a text seems intended as an invitation, possibly quoted or broken into several lines. A
    /// message to a member called warren, such as `warren: come here`, does not count.
    pub fn is_meant(line: &str) -> bool {
        Self::begins(&unframed(line)) || wrapped::find(line).is_some()
    }

    /// Whether a line starts like an invitation.
    pub fn begins(line: &str) -> bool {
        after_scheme(line).is_some_and(|rest| rest.starts_with(|c: char| !c.is_whitespace()))
            || url::has_encoded_scheme(line.trim_start())
    }

    /// Returns the room of a private invitation in a text, even if the invitation's end is damaged.
    pub fn private_room(text: &str) -> Option<Room> {
        let (line, is_public) = wrapped::find(text.trim_end_matches(spelling::is_quote))?;
        if is_public {
            return None;
        }
        let (name, _parameters) = after_scheme(&line)?.split_once('?')?;
        let has_parameters = true;
        decode_percent(url::without_slashes(name, has_parameters))?.parse().ok()
    }

    /// Whether a text contains the secret of an invitation, even if it is wrapped or the invitation's
    /// beginning is missing.
    pub fn has_secret(text: &str) -> bool {
        wrapped::has_secret(text)
    }

    /// Removes the mark (the address that is only a peer ID) from `addrs`, and returns its peer.
    pub fn take_mainline_inviter(addrs: &mut Vec<Multiaddr>) -> Option<PeerId> {
        let at = addrs.iter().position(|addr| peer_of_mark(addr).is_some())?;
        peer_of_mark(&addrs.remove(at))
    }

    /// Checks an invitation that a person has pasted. One with only a name may be what is left of a private one.
    pub fn check_pasted(&self) -> Result<(), InvitationError> {
        if self.secret.is_none() && self.addrs.is_empty() { Err(InvitationError::Damaged) } else { Ok(()) }
    }

    /// Whether the inviting node can be found in the mainline DHT.
    pub fn has_mainline_inviter(&self) -> bool {
        self.addrs.iter().any(|addr| peer_of_mark(addr).is_some())
    }
}

/// Returns the peer if an address is a mark. A build without the mainline DHT recognizes no marks.
fn peer_of_mark(addr: &Multiaddr) -> Option<PeerId> {
    if !features::MAINLINE.is_built {
        return None;
    }
    match addr.iter().next() {
        Some(Protocol::P2p(peer)) => Some(peer),
        _ => None,
    }
}

/// Returns the length of the longest prefix that consists of base64url characters.
fn base64url_length(text: &str) -> usize {
    text.find(|c: char| !(c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))).unwrap_or(text.len())
}

/// Splits an invitation into its public part and its secret. Some programs encode the `#` as `%23`, which is
/// also how a `#` in a room's name is written.
fn split_secret(line: &str) -> (&str, Option<&str>) {
    let parameters = line.find('?').unwrap_or(line.len());
    // Each candidate is the position and the length of the separator. The earlier one wins.
    let encoded = line[parameters..].find("%23").map(|at| (parameters + at, 3));
    let plain = line.find('#').map(|at| (at, 1));
    match [plain, encoded].into_iter().flatten().min() {
        Some((at, length)) => (&line[..at], Some(&line[at + length..])),
        None => (line, None),
    }
}

/// Strips the quotes, brackets or web page URL around an invitation. This is needed for an invitation without
/// parameters, since nothing else shows where such an invitation begins and ends.
fn unframed(text: &str) -> String {
    if Invitation::begins(text) {
        return text.into();
    }
    let bare = spelling::bare(text);
    match bare.split_once('#') {
        Some((page, fragment)) if page.contains("://") => fragment.into(),
        _ => bare,
    }
}

/// Returns the text after `warren:`. As in any URI, the scheme is case-insensitive: a phone may capitalize a
/// line.
fn after_scheme(line: &str) -> Option<&str> {
    let (scheme, rest) = line.trim().split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then_some(rest)
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut start = String::from(SCHEME);
        for byte in self.room.as_str().bytes() {
            match byte {
                b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                    start.push(byte.into())
                }
                _ => start += &format!("%{byte:02X}"),
            }
        }
        f.write_str(&start)?;
        if self.secret.is_some() {
            f.write_str("?p")?;
            if features::PRIVATE.is_built
                && let Some(lifetime) = self.secret.as_ref().and_then(|secret| secret.lifetime)
            {
                write!(f, "&t={}", lifetime.seconds())?;
            }
            if features::PRIVATE.is_built && self.secret.as_ref().is_some_and(|secret| secret.needs_owner) {
                write!(f, "&{NEEDS_OWNER}")?;
            }
        } else if self.addrs.is_empty() && url::decoded(start.clone()) != start {
            // Parsing would percent-decode this line once more, as it does for an invitation that was encoded
            // for a URL. The parameter `n` has no meaning, and only shows where the name ends.
            f.write_str("?n")?;
        }
        for (number, addr) in self.addrs.iter().enumerate() {
            let separator = if number == 0 && self.secret.is_none() { '?' } else { '&' };
            let name = if peer_of_mark(addr).is_some() { 'm' } else { 'a' };
            write!(f, "{separator}{name}={}", encode_url(addr.as_ref()))?;
        }
        if features::PRIVATE.is_built
            && let Some(secret) = &self.secret
        {
            write!(f, "#{secret}")?;
        }
        Ok(())
    }
}

impl FromStr for Invitation {
    type Err = InvitationError;

    /// Also accepts an invitation that is wrapped, quoted or surrounded by other text.
    fn from_str(text: &str) -> Result<Self, InvitationError> {
        // A line in canonical form needs no repair, whatever its room is called.
        if let Some(exact) = Self::from_line(text).ok().filter(|read| read.to_string() == text.trim()) {
            return Ok(exact);
        }
        // `find` cuts an invitation with parameters out of the text, and joins its wrapped lines.
        let Some((mut line, is_public)) = wrapped::find(text) else {
            return Self::from_line(&url::decoded(unframed(text)));
        };
        let unshortened = Self::from_line(&line);
        if !is_public || unshortened.is_ok() {
            return unshortened;
        }
        // The last address of a public invitation may run into the text that follows it. So drop characters
        // from the end until the line parses, but not beyond the `=` of that address.
        while line.pop().is_some() && !line.ends_with('=') {
            if let Ok(invitation) = Self::from_line(&line) {
                return Ok(invitation);
            }
        }
        unshortened
    }
}

impl Invitation {
    /// Parses a line that consists of exactly one invitation.
    fn from_line(line: &str) -> Result<Self, InvitationError> {
        let rest = after_scheme(line).ok_or(InvitationError::Scheme)?;
        let (public, secret) = split_secret(rest);
        let mut secret: Option<Secret> = secret.map(str::parse).transpose()?;
        let (room, parameters) = public.split_once('?').unwrap_or((public, ""));
        let parameters = decode_percent(parameters).unwrap_or_else(|| parameters.into());
        // A private invitation that has lost its secret must not become an invitation to a public room of
        // that name. It is recognised by its parameter `p`, or by a final `?` if it was cut off before that.
        let is_private =
            |parameter: &str| parameter.split(|c: char| !c.is_ascii_alphanumeric()).next() == Some("p");
        let is_cut_off = public.ends_with('?') && parameters.is_empty();
        if secret.is_none() && (is_cut_off || parameters.split('&').any(is_private)) {
            return Err(InvitationError::Damaged);
        }
        if features::PRIVATE.is_built
            && let Some(secret) = &mut secret
        {
            let seconds =
                parameters.split('&').find_map(|parameter| parameter.strip_prefix("t=")?.parse().ok());
            secret.lifetime = seconds.and_then(terms::Lifetime::new);
            secret.needs_owner = parameters.split('&').any(|parameter| parameter == NEEDS_OWNER);
        }
        let room = url::without_slashes(room, !parameters.is_empty());
        let room = decode_percent(room).ok_or(InvitationError::Encoding)?.parse()?;
        Ok(Invitation { room, addrs: addresses(&parameters)?, secret })
    }

    /// Reads only the addresses of an invitation, which needs no support for its kind of room.
    pub fn addresses_in(line: &str) -> Option<Vec<Multiaddr>> {
        let (_room, parameters) = split_secret(after_scheme(line)?).0.split_once('?')?;
        addresses(parameters).ok()
    }
}

/// Decodes the addresses among the parameters of an invitation.
fn addresses(parameters: &str) -> Result<Vec<Multiaddr>, InvitationError> {
    let addrs = parameters.split('&').filter_map(|parameter| match parameter.as_bytes() {
        [b'a', b'=', ..] if parameter != NEEDS_OWNER => parameter.get(2..),
        [b'm', b'=', ..] if features::MAINLINE.is_built => parameter.get(2..),
        _ => None,
    });
    addrs.take(limits::INVITATION_ADDRESSES).map(address).collect()
}

/// Decodes the value of an `a=` or `m=` parameter.
fn address(word: &str) -> Result<Multiaddr, InvitationError> {
    let bytes = decode_url(word);
    let addr = bytes.and_then(|bytes| Multiaddr::try_from(bytes).ok());
    let addr = addr.filter(|addr| matches!(addr.iter().last(), Some(Protocol::P2p(_))));
    addr.ok_or_else(|| InvitationError::Address(excerpt(word, limits::PEER_ID_CHARS)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_invitation_is_read_as_it_was_written() {
        let peer = PeerId::random();
        let addrs = ["/ip4/192.0.2.7/tcp/4001", "/dns4/home.example.net/udp/4001/quic-v1"];
        let addrs = addrs.map(|addr| addr.parse::<Multiaddr>().expect("valid").with(Protocol::P2p(peer)));
        for room in ["den", "größe/1#2?&=%"] {
            let invitation =
                Invitation { room: room.parse().expect("valid"), addrs: addrs.to_vec(), secret: None };
            let line = invitation.to_string();
            assert!(line.is_ascii() && !line.contains(' ') && line.len() < 200, "{line}");
            assert_eq!(format!(" {line}\n").parse(), Ok(invitation.clone()));
            assert_eq!(line.replace('?', "?later=1&").parse(), Ok(invitation));
        }
    }

    #[test]
    fn a_name_that_looks_like_an_invitation_stays_the_name() {
        let addr =
            warren_base::testing::addr("/ip4/192.0.2.7/tcp/4001").with(Protocol::P2p(PeerId::random()));
        for room in ["f?m=", "den?p", "den?a=x", "warren:%41", "warren:den?p#x"] {
            for addrs in [vec![], vec![addr.clone()]] {
                let invitation = Invitation { room: room.parse().expect("valid"), addrs, secret: None };
                assert_eq!(invitation.to_string().parse(), Ok(invitation));
            }
        }
    }

    #[test]
    #[cfg(feature = "mainline")]
    fn the_mark_is_a_parameter_of_its_own_and_no_address() {
        let peer = PeerId::random();
        let addr = "/ip4/192.0.2.7/tcp/4001".parse::<Multiaddr>().expect("valid").with(Protocol::P2p(peer));
        let addrs = vec![Protocol::P2p(peer).into(), addr.clone()];
        let invitation = Invitation { room: "den".parse().expect("valid"), addrs, secret: None };
        let line = invitation.to_string();
        assert!(line.starts_with("warren:den?m=") && line.matches("a=").count() == 1, "{line}");
        let mut read: Invitation = line.parse().expect("valid");
        assert!(read == invitation && read.has_mainline_inviter());
        assert_eq!(Invitation::take_mainline_inviter(&mut read.addrs), Some(peer));
        assert_eq!((Invitation::take_mainline_inviter(&mut read.addrs), read.addrs), (None, vec![addr]));
    }

    #[test]
    fn a_secret_is_never_quoted() {
        for line in [
            "warren:den?p",
            "warren:den?p%23SECRET",
            "warren:den#SECRET",
            "warren:#SECRET",
            "warren:den?a=x#SECRET",
            "warren:%#SECRET",
        ] {
            let error = line.parse::<Invitation>().expect_err("it is damaged");
            assert!(!error.to_string().contains("SECRET"), "{error}");
        }
    }

    #[test]
    fn a_line_is_meant_to_be_an_invitation_however_it_was_pasted() {
        assert!([" warren:den", "Warren:den?a=x", "WARREN:den two"].into_iter().all(Invitation::is_meant));
        assert!(
            !["warren: come here", "warren", "den", "é", "warren:"].into_iter().any(Invitation::is_meant)
        );
        assert_eq!("Warren:den".parse::<Invitation>().expect("valid").room.as_str(), "den");
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text: String) {
            let _ = text.parse::<Invitation>();
            let _ = format!("warren:{text}").parse::<Invitation>();
        }
    }
}
