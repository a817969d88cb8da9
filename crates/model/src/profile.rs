//! The profile that a node announces to its private rooms and to its hub: its tags, whether it runs the jobs
//! of `warren exec`, and for whom it runs one.
//!
//! Callers select devices by their tags. Any node can claim any tag, so a tag grants nothing.

use libp2p::PeerId;
use prost::Message;

use crate::spelling;

/// Maximum length of a tag. It suffices for a board's model and revision.
const TAG_BYTES: usize = 32;

/// Maximum number of tags that a user can give to a node. Each announcement repeats them.
pub const CONFIGURED_TAGS: usize = 16;

/// Maximum number of tags in a profile: the configured tags, and as many architectures.
pub(crate) const TAGS: usize = 2 * CONFIGURED_TAGS;

/// Maximum length of all tags of a node, with a separator after each.
pub const ALL_TAGS_BYTES: usize = TAGS * (TAG_BYTES + 1);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    pub tags: Vec<String>,
    /// Whether the node runs jobs for at least one peer.
    pub is_board: bool,
    /// Whether the node permits jobs but has no runner, as for a moment after a reboot.
    pub lacks_runner: bool,
    /// Whether the board runs a job, or is held.
    pub is_busy: bool,
    /// Whether `warren hold` keeps the board for `caller`.
    pub is_held: bool,
    /// Whether the board accepts no new callers, after `warren drain`.
    pub is_drained: bool,
    /// The peer whose job is running, or that holds the board. Only the rooms of that peer learn who it is.
    pub caller: Option<PeerId>,
    /// Whether the node has ever learned of a board in the room that it announces this profile to.
    pub knows_board: bool,
}

#[derive(Message)]
#[prost(skip_debug)]
struct Encoded {
    /// The tags, separated by spaces.
    #[prost(string, tag = "1")]
    tags: String,
    #[prost(bool, tag = "2")]
    is_board: bool,
    #[prost(bool, tag = "3")]
    is_busy: bool,
    #[prost(bytes = "vec", tag = "4")]
    caller: Vec<u8>,
    #[prost(bool, tag = "5")]
    lacks_runner: bool,
    #[prost(bool, tag = "6")]
    is_held: bool,
    #[prost(bool, tag = "7")]
    is_drained: bool,
    #[prost(bool, tag = "8")]
    knows_board: bool,
}

impl Profile {
    /// Whether the node is meant to be a board, whether or not it has a runner now.
    pub fn permits_jobs(&self) -> bool {
        self.is_board || self.lacks_runner
    }

    /// Encodes the profile. The caller is left out unless `may_name` accepts it.
    pub fn encode(&self, may_name: &dyn Fn(&PeerId) -> bool) -> Vec<u8> {
        let caller = self.caller.filter(may_name).map(PeerId::to_bytes).unwrap_or_default();
        let Profile { is_board, lacks_runner, is_busy, is_held, is_drained, knows_board, .. } = *self;
        let tags = self.tags.join(" ");
        Encoded { tags, is_board, is_busy, caller, lacks_runner, is_held, is_drained, knows_board }
            .encode_to_vec()
    }

    /// Decodes a peer's profile. Anything invalid in it is ignored.
    pub fn decode(bytes: &[u8]) -> Self {
        let Encoded { tags, is_board, is_busy, caller, lacks_runner, is_held, is_drained, knows_board } =
            Encoded::decode(bytes).unwrap_or_default();
        let tags = split_tags(&tags);
        let caller = PeerId::from_bytes(&caller).ok();
        Profile { tags, is_board, lacks_runner, is_busy, is_held, is_drained, caller, knows_board }
    }
}

/// Parses a tag that a user has typed. Tags ignore case, so the result is in lower case.
///
/// # Errors
/// A sentence that quotes the word and says what a tag consists of.
pub fn parse_tag(word: &str) -> Result<String, String> {
    let tag = spelling::bare(word).to_ascii_lowercase();
    if is_tag(&tag) {
        return Ok(tag);
    }
    let word = spelling::shortened(word);
    Err(format!("'{word}' is not a tag; use one word of up to {TAG_BYTES} letters, digits and -_.="))
}

/// Returns the valid tags among the words that a peer has sent.
pub fn split_tags(words: &str) -> Vec<String> {
    words.split(' ').filter(|word| is_tag(word)).take(TAGS).map(String::from).collect()
}

fn is_tag(word: &str) -> bool {
    word.len() <= TAG_BYTES
        && word.starts_with(|c: char| c.is_ascii_alphanumeric())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.=".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caller_is_named_only_where_that_is_allowed() {
        let caller = Some(PeerId::random());
        let profile = Profile {
            tags: vec!["camera".into()],
            is_board: true,
            is_busy: true,
            caller,
            ..Profile::default()
        };
        assert_eq!(Profile::decode(&profile.encode(&|_| true)), profile);
        assert_eq!(Profile::decode(&profile.encode(&|_| false)), Profile { caller: None, ..profile });
    }

    #[test]
    fn a_peer_cannot_announce_control_characters_or_too_many_tags() {
        assert_eq!(split_tags("ok \x1b[2J  -x a\nb rev=2"), ["ok", "rev=2"]);
        assert_eq!(split_tags(&"a ".repeat(1000)).len(), TAGS);
        assert_eq!(Profile::decode(b"\xff\xff"), Profile::default());
    }

    #[test]
    fn a_typed_tag_is_one_word_in_lower_case() {
        assert_eq!(parse_tag("Pi4-Rev.B").as_deref(), Ok("pi4-rev.b"));
        for word in ["", "a b", "a,b", "-x", "büro"] {
            assert!(parse_tag(word).is_err_and(|why| why.contains(&format!("'{word}'"))), "{word}");
        }
        assert!(parse_tag(&"x".repeat(TAG_BYTES + 1)).is_err());
    }
}
