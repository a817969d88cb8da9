//! A challenge and response by which an author proves that it is online, without relying on clocks. Members
//! that are not connected to the author use it when the replay filter finds the author's messages stale.
//!
//! Announcements carry tokens of 8 bytes, the *echoes*. To challenge an author, a node puts the end of the
//! author's peer ID into its announcements. The author answers in its next announcement, with the end of the
//! message ID of the announcement that challenged it. Nobody knew that ID before, so the answer is newer than
//! the challenge. An answer is no challenge itself, so the exchange ends there.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_model::{MessageId, Room};

/// Maximum number of open challenges and pending answers. Each takes 8 bytes of an announcement. At the limit
/// the oldest entry is evicted, and the next message of the peer that it was for creates it again.
pub(super) const MAX_ECHOES: usize = 128;

/// How long the answer to a challenge is accepted. It is several times `PRESENCE_INTERVAL`, because the
/// members on the path may challenge the author first.
pub(super) const ECHO_WAIT: Duration = Duration::from_secs(60);

/// The last 8 bytes of a peer ID in a challenge, or of a message ID in an answer.
type Token = [u8; 8];

/// A node's open challenges, and the answers that it owes. There are none while no message is stale.
#[derive(Default)]
pub(crate) struct Echoes {
    /// Oldest first.
    entries: Vec<Echo>,
}

/// A challenge or an answer, which this node's announcements in one room carry.
struct Echo {
    room: Room,
    token: Token,
    is_challenge: bool,
    /// The last 8 bytes of the ID of each announcement that has carried the challenge, concatenated. Any of
    /// them is a valid answer. Each announcement repeats the challenge, since a member on the path may drop
    /// one.
    announcement_tokens: Vec<u8>,
    /// When the entry expires. `None` if it was not sent yet.
    expires: Option<Instant>,
}

impl Echoes {
    /// Challenges an author, because one of its messages was stale.
    pub(crate) fn challenge(&mut self, room: &Room, author: &PeerId, now: Instant) {
        let is_challenge = true;
        self.add(room, token(&author.to_bytes()), is_challenge, now);
    }

    /// Cancels the challenges to an author, because one of its messages was fresh. Otherwise a delayed answer
    /// could move the replay filter back before that message.
    pub(crate) fn cancel_challenges(&mut self, room: &Room, author: &PeerId) {
        if !self.entries.is_empty() {
            let author = token(&author.to_bytes());
            // Only a challenge in another room that was not sent yet is kept.
            self.entries.retain(|echo| {
                let is_unsent_in_other_room = echo.expires.is_none() && echo.room != *room;
                echo.token != author || is_unsent_in_other_room
            });
        }
    }

    /// Handles the `tokens` of the announcement `id`. If they challenge this node, whose peer ID is `local`,
    /// queues an answer and returns `true`.
    pub(crate) fn on_tokens(
        &mut self,
        room: &Room,
        local: &PeerId,
        tokens: &[u8],
        id: &MessageId,
        now: Instant,
    ) -> bool {
        let is_challenged = !tokens.is_empty() && contains_token(tokens, &token(&local.to_bytes()));
        if is_challenged {
            let is_challenge = false;
            self.add(room, token(id), is_challenge, now);
        }
        is_challenged
    }

    /// Whether the `tokens` of an author answer an open challenge to that author.
    pub(crate) fn is_answer(&self, author: &PeerId, tokens: &[u8], now: Instant) -> bool {
        let author = token(&author.to_bytes());
        let mut open = self.entries.iter().filter(|echo| echo.token == author && echo.is_open(now));
        open.any(|echo| {
            echo.announcement_tokens.as_chunks().0.iter().any(|token| contains_token(tokens, token))
        })
    }

    /// Returns the tokens for the next announcement in a room.
    pub(crate) fn encode(&self, room: &Room, now: Instant) -> Vec<u8> {
        let mut tokens = Vec::new();
        for echo in self.entries.iter().filter(|echo| echo.room == *room && echo.is_open(now)) {
            tokens.extend_from_slice(&echo.token);
        }
        tokens
    }

    /// Records that the announcement `id` was sent with the tokens from [`Self::encode`]. Answers are sent
    /// only once, while challenges stay open.
    pub(crate) fn on_announced(&mut self, room: &Room, id: &MessageId, now: Instant) {
        for echo in self.entries.iter_mut().filter(|echo| echo.room == *room) {
            echo.announcement_tokens.extend_from_slice(&token(id));
            echo.expires.get_or_insert(if echo.is_challenge { now + ECHO_WAIT } else { now });
        }
        self.entries.retain(|echo| echo.is_open(now));
    }

    /// Adds a challenge or an answer, unless the same one is still open.
    fn add(&mut self, room: &Room, token: Token, is_challenge: bool, now: Instant) {
        if self.entries.iter().any(|echo| echo.token == token && echo.room == *room && echo.is_open(now)) {
            return;
        }
        if self.entries.len() >= MAX_ECHOES {
            self.entries.remove(0);
        }
        self.entries.push(Echo {
            room: room.clone(),
            token,
            is_challenge,
            announcement_tokens: Vec::new(),
            expires: None,
        });
    }
}

impl Echo {
    fn is_open(&self, now: Instant) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }
}

fn token(id: &[u8]) -> Token {
    id.last_chunk().copied().unwrap_or_default()
}

fn contains_token(tokens: &[u8], token: &Token) -> bool {
    tokens.as_chunks().0.contains(token)
}
