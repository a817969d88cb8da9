//! Detects nicknames that look alike, and resolves the name that a user has typed to a peer ID.

use std::{
    cell::RefCell,
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    str::FromStr,
};

use libp2p::PeerId;

use crate::{
    Nick, limits,
    redaction::excerpt,
    spelling::{self, is_invisible},
};

/// Maximum number of peer IDs that an error lists when several peers share a nickname.
const NAMESAKES: usize = 8;

/// A peer as a user names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerName {
    Id(PeerId),
    /// A nickname, or the end of a peer ID.
    Word(Nick),
}

/// Why a name cannot be resolved to exactly one peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerNameError {
    #[error("'{0}' is neither a peer ID nor a nickname")]
    Malformed(String),
    #[error("no peer here is called '{0}'; give its peer ID, or wait until it has announced its name")]
    Unknown(Nick),
    /// Several peers match. The string lists their peer IDs.
    #[error("several peers are called '{0}'; name one by its peer ID: {1}")]
    Several(Nick, String),
}

/// Why a peer cannot be muted or unmuted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MuteError {
    #[error("{0}")]
    Name(#[from] PeerNameError),
    #[error("{0} is this node itself")]
    Itself(PeerId),
    #[error("{most} peers are muted already; unmute one first", most = limits::MUTED)]
    Full,
    #[error("the peer '{0}' is not muted")]
    NotMuted(String),
}

impl FromStr for PeerName {
    type Err = PeerNameError;

    fn from_str(word: &str) -> Result<Self, PeerNameError> {
        let word = word.trim();
        let malformed = || PeerNameError::Malformed(excerpt(word, limits::PEER_ID_CHARS));
        // A short word can parse as a peer ID too, but no honest peer has such an ID.
        // Base 58 is slow to encode, and never shorter than the bytes.
        let is_long = |peer: &PeerId| {
            peer.as_ref().digest().len() >= limits::NICK_BYTES || peer.to_base58().len() > limits::NICK_BYTES
        };
        if let Some(peer) = spelling::peer(word).filter(is_long) {
            return Ok(PeerName::Id(peer));
        }
        // Frontends show a peer as "ada (…RzfL4S)".
        let word = word.rsplit_once('…').map_or(word, |(_, end)| end.trim_end_matches(')'));
        word.parse().map(PeerName::Word).map_err(|_| malformed())
    }
}

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PeerName::Id(peer) => peer.fmt(f),
            PeerName::Word(word) => word.fmt(f),
        }
    }
}

impl PeerName {
    /// Finds the peer with this name among the `known` peers and their nicknames. A full peer ID need not be
    /// known.
    ///
    /// # Errors
    /// No peer matches the name, or several do.
    pub fn resolve<'a>(
        &self,
        known: &mut dyn Iterator<Item = (&'a PeerId, Option<&'a Nick>)>,
    ) -> Result<PeerId, PeerNameError> {
        let word = match self {
            PeerName::Id(peer) => return Ok(*peer),
            PeerName::Word(word) => word,
        };
        let wanted_look = look(word.as_str());
        let is_end_of_id = |peer: &PeerId| {
            word.as_str().len() >= limits::PEER_ID_END && peer.to_base58().ends_with(word.as_str())
        };
        let mut found: Vec<PeerId> = Vec::new();
        for (peer, nick) in known {
            let is_called = nick.is_some_and(|nick| look(nick.as_str()) == wanted_look);
            if !found.contains(peer) && (is_called || is_end_of_id(peer)) {
                found.push(*peer);
            }
        }
        match &found[..] {
            [] => Err(PeerNameError::Unknown(word.clone())),
            [peer] => Ok(*peer),
            all => {
                let listed = all.iter().take(NAMESAKES).map(|peer| peer.to_base58());
                let mut list = listed.collect::<Vec<_>>().join(", ");
                if let Some(more @ 1..) = all.len().checked_sub(NAMESAKES) {
                    list += &format!(" and {more} more");
                }
                Err(PeerNameError::Several(word.clone(), list))
            }
        }
    }
}

/// Maximum number of a member's recent nicknames that count as taken while it is in the room, at 16 bytes
/// each. A higher limit would let a member reserve names in advance.
const NAMES_HELD: usize = 4;

/// A member's recent nicknames, each with its position among all nickname changes in the room when the member
/// first used it. A name thus stays taken after the member has changed it: others who adopt it are shown as
/// not the first.
#[derive(Clone, Debug, Default)]
pub struct UsedNames(Vec<(Look, u32)>);

/// A hash of the result of [`look`].
pub type Look = u64;

impl UsedNames {
    /// Records the member's current nickname. `order` numbers all nickname changes in the room.
    pub fn add(&mut self, nick: &Nick, order: u32) {
        let look = look_of(nick);
        let known_entry = self.0.iter().position(|(other, _)| *other == look).map(|at| self.0.remove(at));
        if self.0.len() >= NAMES_HELD {
            self.0.remove(0);
        }
        self.0.push(known_entry.unwrap_or((look, order)));
    }

    /// Returns the `order` at which the member first used a name, or `None` if it has not.
    pub fn since(&self, look: Look) -> Option<u32> {
        self.0.iter().find(|(other, _)| *other == look).map(|(_, order)| *order)
    }
}

/// Returns a hash that is equal for nicknames that look alike.
pub fn look_of(nick: &Nick) -> Look {
    thread_local! {
        /// Caches the last result. Every message's nickname is compared, and often equals the previous one.
        static LATEST: RefCell<(String, Look)> = const { RefCell::new((String::new(), 0)) };
    }
    LATEST.with_borrow_mut(|(cached_nick, cached_look)| {
        if cached_nick.as_str() != nick.as_str() {
            let mut hasher = DefaultHasher::new();
            look(nick.as_str()).hash(&mut hasher);
            *cached_nick = nick.as_str().into();
            *cached_look = hasher.finish();
        }
        *cached_look
    })
}

/// Pairs of a confusable character (in lower case) and the Latin letter that it resembles. The web page has
/// the same table.
const CONFUSABLES: &str = "аaвbеeкkмmнhоoрpсcтtуyхxіlѕsјjԁdһhӏlαaβbεeηhιlκkμmνvοoρpτtυuχxılil1l|l0oøołl5s";

/// Returns the look of a nickname: a normal form that is equal for names which are easily confused.
pub fn look(nick: &str) -> String {
    let mut look = String::with_capacity(nick.len());
    for c in nick.chars().map(plain_form).flat_map(char::to_lowercase).filter(|c| !is_ignored(*c)) {
        look.push(latin_twin(c));
    }
    let look = look.replace("rn", "m").replace("vv", "w");
    // A name that consists only of ignored characters is compared as it is.
    if look.is_empty() { nick.into() } else { look }
}

/// Returns the Latin letter that `c` resembles according to [`CONFUSABLES`], or else `c` itself.
fn latin_twin(c: char) -> char {
    let mut table = CONFUSABLES.chars();
    while let (Some(confusable), Some(latin)) = (table.next(), table.next()) {
        if confusable == c {
            return latin;
        }
    }
    c
}

/// Whether readers tend to overlook `c`: spaces, punctuation, combining accents and invisible characters.
fn is_ignored(c: char) -> bool {
    let is_sign = c.is_ascii_punctuation() && c != '|';
    is_sign
        || c.is_whitespace()
        || is_invisible(c)
        || matches!(c, '\u{300}'..='\u{36f}' | '\u{2010}'..='\u{205f}')
}

/// Maps full-width characters and mathematical letters, such as bold ones, to ASCII.
fn plain_form(c: char) -> char {
    let code = u32::from(c);
    let plain = match code {
        // Full-width `!` to `~`.
        0xff01..=0xff5e => code - 0xfee0,
        // Mathematical letters: each style has 52, `A` to `Z` and then `a` to `z`.
        0x1d400..=0x1d6a3 => match (code - 0x1d400) % 52 {
            upper @ 0..26 => upper + u32::from('A'),
            lower => lower - 26 + u32::from('a'),
        },
        _ => code,
    };
    char::from_u32(plain).unwrap_or(c)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::nick;

    #[test]
    fn names_that_look_alike_have_one_look() {
        for other in ["Ada", "ada.", "a d a", "аdа", "ａｄａ", "𝐀𝐝𝐚", "a\u{3164}da", "a\u{301}da", "(ada)"]
        {
            assert_eq!(look(other), look("ada"), "{other}");
        }
        assert_eq!(look("warren"), look("vvarren"));
        assert_eq!(["Łucja", "Žofie", "İda"].map(look), ["łucja", "žofie", "ida"].map(look));
        assert_eq!(look("morn1ng"), look("momlng"));
        for other in ["adam", "bob", "🦫", "...", "größe"] {
            assert_ne!(look(other), look("ada"), "{other}");
        }
        assert_ne!(look("🦫"), look("🦊"));
        assert_ne!(look("..."), look("!!!"));
    }

    #[test]
    fn a_peer_is_found_by_each_of_its_names() {
        let (ada, bob) = (PeerId::random(), PeerId::random());
        let (id, names) = (ada.to_base58(), [nick("Ada L."), nick("bob")]);
        let end = &id[id.len() - limits::PEER_ID_END..];
        let known = || [(&ada, Some(&names[0])), (&bob, Some(&names[1])), (&ada, None)].into_iter();
        let found = |word: &str| word.parse::<PeerName>().and_then(|name| name.resolve(&mut known()));
        for word in [&id, "ada l.", &format!("…{end}"), &format!("Ada L. (…{end})"), end] {
            assert_eq!(found(word), Ok(ada), "{word}");
        }
        let stranger = PeerId::random();
        assert_eq!(found(&stranger.to_base58()), Ok(stranger), "a peer ID needs no member");
        assert_eq!(found("eve"), Err(PeerNameError::Unknown(nick("eve"))));
        assert!(matches!(found(&end[1..]), Err(PeerNameError::Unknown(_))), "too short for a peer ID");
        for wrong in ["", "\u{7}", &"x".repeat(9000)] {
            assert!(matches!(found(wrong), Err(PeerNameError::Malformed(_))), "{wrong}");
        }
    }

    #[test]
    fn a_name_of_several_peers_is_refused_with_their_peer_ids() {
        let (peers, names) = ([(); 12].map(|()| PeerId::random()), [nick("ada"), nick("Ada")]);
        let known = |count| peers.iter().take(count).zip(names.iter().cycle().map(Some));
        let refused = |count| nick_error(PeerName::Word(nick("ada")).resolve(&mut known(count)));
        let two = refused(2);
        assert!(peers[..2].iter().all(|peer| two.contains(&peer.to_base58())), "{two}");
        assert!(refused(12).ends_with(" and 4 more"), "{}", refused(12));
        assert!(!refused(NAMESAKES).contains("more"));
    }

    #[test]
    fn the_latest_names_are_held_since_their_first_use() {
        let mut names = UsedNames::default();
        let since = |names: &UsedNames, word: &str| names.since(look_of(&nick(word)));
        for (order, word) in ["ada", "bob", "Ada"].into_iter().enumerate() {
            names.add(&nick(word), order as u32);
        }
        assert_eq!(
            (since(&names, "ADA"), since(&names, "bob"), since(&names, "eve")),
            (Some(0), Some(1), None)
        );
        for order in 3..2 + NAMES_HELD {
            names.add(&nick(&format!("name {order}")), order as u32);
        }
        assert_eq!((since(&names, "ada"), since(&names, "bob")), (Some(0), None), "nobody holds many names");
    }

    fn nick_error(found: Result<PeerId, PeerNameError>) -> String {
        found.expect_err("it is not clear").to_string()
    }
}
