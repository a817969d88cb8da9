//! Whose messages are not shown, and whose names are marked. A frontend mutes a peer, and until one of them ends that, no frontend shows
//! its messages. The operator denies a peer, and this node ignores its messages.

use std::time::Instant;

use libp2p::PeerId;

use crate::{
    base::{
        features, logs,
        model::{
            MuteError, Nick, Room, Timestamp,
            names::{Look, look_of},
        },
        store::StateFile,
    },
    engine::rooms::{
        Settings,
        authors::{AuthorRates, Authors},
        muted::Muted,
    },
};

pub(super) struct Moderation {
    local: PeerId,
    /// Of this node's nickname.
    own_look: Look,
    authors: Authors,
    muted: Muted,
    /// The rooms and names of this hub's muted leaves, whose messages the hub publishes as its own.
    pub(super) muted_leaves: Vec<(Room, Nick)>,
    /// The names that the user gave to contacts, which are taken for all other peers.
    pub(super) contacts: Vec<(PeerId, Nick, Look)>,
    /// The names in the rosters, which are taken for members without one.
    pub(super) people: Vec<(Room, Vec<Look>)>,
}

impl Moderation {
    pub(super) fn new(settings: &Settings<'_>, local: PeerId, nick: &Nick) -> Self {
        let authors = Authors::new(settings.deny, settings.author_rate);
        let mut moderation = Moderation {
            local,
            own_look: 0,
            authors,
            muted: Muted::open(settings.muted_file, &settings.faults),
            muted_leaves: Vec::new(),
            contacts: Vec::new(),
            people: Vec::new(),
        };
        moderation.set_nick(nick);
        moderation
    }

    pub(super) fn set_nick(&mut self, nick: &Nick) {
        if features::MODERATION.is_built {
            self.own_look = look_of(nick);
        }
    }

    pub(super) fn take_returned(&mut self) {
        if features::MODERATION.is_built {
            self.muted.take_returned();
        }
    }

    pub(super) fn set_authors(&mut self, settings: &Settings<'_>) {
        self.authors = Authors::new(settings.deny, settings.author_rate);
    }

    pub(super) fn denies(&self, author: &PeerId) -> bool {
        self.authors.denies(author)
    }

    /// Whether the author of a new message may send it now.
    pub(super) fn take(&mut self, author: &PeerId, lines: u32, now: Instant) -> bool {
        let is_taken = self.authors.take(author, lines, now);
        if !is_taken && let Some(count) = self.authors.report(lines, now) {
            logs::warn!("ignored {count} messages above --author-rate, the last one of {author}");
        }
        is_taken
    }

    /// The same for a message from a neighbour's history: see [`Authors::take_old`].
    pub(super) fn take_old(
        &self,
        author: &PeerId,
        sent: (Timestamp, u32),
        paces: &mut AuthorRates,
        began: Instant,
    ) -> bool {
        self.authors.take_old(author, sent, paces, began)
    }

    pub(super) fn is_muted(&self, peer: &PeerId) -> bool {
        self.muted.has(peer)
    }

    pub(super) fn muted(&self) -> impl Iterator<Item = &PeerId> {
        self.muted.iter()
    }

    pub(super) fn mute(&mut self, peer: PeerId) -> Result<(), MuteError> {
        self.muted.insert(peer)?;
        logs::info!("muted {peer}");
        Ok(())
    }

    pub(super) fn unmute(&mut self, peer: &PeerId) -> Result<(), MuteError> {
        if !self.muted.remove(peer) {
            return Err(MuteError::NotMuted(peer.to_base58()));
        }
        logs::info!("no longer muted: {peer}");
        Ok(())
    }

    /// The file of the muted peers.
    pub(super) fn file(&self) -> &StateFile {
        &self.muted.file
    }

    pub(super) fn contacts(&self) -> &[(PeerId, Nick, Look)] {
        if features::PAIRING.is_built { &self.contacts } else { &[] }
    }

    /// The contact whose name looks so.
    pub(super) fn contact(&self, look: Look) -> Option<PeerId> {
        self.contacts().iter().find(|(.., other)| *other == look).map(|(peer, ..)| *peer)
    }

    /// A nickname of a peer for frontends: they show whether it was another member's before, or is that of this node or of
    /// a contact.
    pub(super) fn mark_taken(
        &self,
        peer: &PeerId,
        nick: Nick,
        is_namesake: &dyn Fn(&Nick, Look) -> bool,
    ) -> Nick {
        if !features::MODERATION.is_built {
            return nick;
        }
        let look = look_of(&nick);

        let is_taken = *peer != self.local
            && self
                .contact(look)
                .map_or_else(|| look == self.own_look || is_namesake(&nick, look), |other| other != *peer);
        nick.marked(is_taken)
    }
}
