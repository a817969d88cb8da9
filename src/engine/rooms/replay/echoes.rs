//! How an author proves without a clock that it is live, to members that it is not connected to. Pure.
//!
//! Announcements carry tokens of 8 bytes. A node that finds a message stale asks its author: its announcements have the end of
//! the author's peer ID. The author answers in its next announcement, with the end of the ID of the one that asked. Nobody knew
//! that ID before, so the answer is newer than the question. An answer asks nothing, so the exchange ends there.

use std::time::Instant;

use libp2p::PeerId;

use crate::{
    base::model::{MessageId, Room},
    engine::rooms::limits,
};

type Token = [u8; 8];

/// The open questions and answers of a node. It has none while no message is stale.
#[derive(Default)]
pub(crate) struct Echoes {
    /// The oldest first.
    all: Vec<Echo>,
}

/// What announcements in one room carry.
struct Echo {
    room: Room,
    token: Token,
    is_question: bool,
    /// The tokens of the announcements that have asked. Each repeats the question, since a member on the way may drop one.
    asked: Vec<u8>,
    /// When answers cease to count. `None`: it was not sent yet.
    end: Option<Instant>,
}

impl Echoes {
    /// A message of an author was stale.
    pub(crate) fn ask(&mut self, room: &Room, author: &PeerId, now: Instant) {
        self.add(room, token(&author.to_bytes()), true, now);
    }

    /// A message of an author was fresh. An answer that was held back must not take the filter back behind it.
    pub(crate) fn settle(&mut self, room: &Room, author: &PeerId) {
        if !self.all.is_empty() {
            let author = token(&author.to_bytes());
            self.all.retain(|echo| echo.token != author || echo.end.is_none() && echo.room != *room);
        }
    }

    /// Takes the `tokens` of the announcement `id`. Returns whether they ask the node `local`, which then owes an answer.
    pub(crate) fn on_tokens(
        &mut self,
        room: &Room,
        local: &PeerId,
        tokens: &[u8],
        id: &MessageId,
        now: Instant,
    ) -> bool {
        let is_asked = !tokens.is_empty() && has(tokens, &token(&local.to_bytes()));
        if is_asked {
            self.add(room, token(id), false, now);
        }
        is_asked
    }

    /// Whether the `tokens` of an author answer an open question to it.
    pub(crate) fn is_answer(&self, author: &PeerId, tokens: &[u8], now: Instant) -> bool {
        let author = token(&author.to_bytes());
        let mut open = self.all.iter().filter(|echo| echo.token == author && echo.is_open(now));
        open.any(|echo| echo.asked.as_chunks().0.iter().any(|asked| has(tokens, asked)))
    }

    /// The tokens for the next announcement in a room.
    pub(crate) fn encode(&self, room: &Room, now: Instant) -> Vec<u8> {
        let mut tokens = Vec::new();
        for echo in self.all.iter().filter(|echo| echo.room == *room && echo.is_open(now)) {
            tokens.extend_from_slice(&echo.token);
        }
        tokens
    }

    /// That announcement was sent, and has this ID.
    pub(crate) fn on_announced(&mut self, room: &Room, id: &MessageId, now: Instant) {
        self.all.retain_mut(|echo| {
            if echo.room == *room {
                echo.asked.extend_from_slice(&token(id));
                echo.end.get_or_insert(if echo.is_question { now + limits::ECHO_WAIT } else { now });
            }
            echo.is_open(now)
        });
    }

    fn add(&mut self, room: &Room, token: Token, is_question: bool, now: Instant) {
        if self.all.iter().any(|echo| echo.token == token && echo.room == *room && echo.is_open(now)) {
            return;
        }
        if self.all.len() >= limits::ECHOES {
            self.all.remove(0);
        }
        self.all.push(Echo { room: room.clone(), token, is_question, asked: Vec::new(), end: None });
    }
}

impl Echo {
    fn is_open(&self, now: Instant) -> bool {
        self.end.is_none_or(|end| now < end)
    }
}

fn token(id: &[u8]) -> Token {
    id.last_chunk().copied().unwrap_or_default()
}

fn has(tokens: &[u8], token: &Token) -> bool {
    tokens.as_chunks().0.contains(token)
}
