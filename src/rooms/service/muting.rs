//! Whose messages are not shown. A face mutes a peer, and until one of them ends that, no face shows its messages. The operator
//! denies a peer, and this node ignores its messages.

use libp2p::PeerId;

use super::{Context, Rooms, confidential::recall};
use crate::{
    api::current::{Answer, Refusal},
    features,
    model::{MuteError, Nick, Room, names, post::Post},
    rooms::{
        Settings,
        authors::Authors,
        history::{Class, Key},
        members::Members,
    },
};

impl Rooms {
    /// Hides the messages of another peer from now on.
    pub(crate) fn mute_peer(&mut self, peer: PeerId) -> Result<Answer, Refusal> {
        self.muted.insert(peer)?;
        log::info!("muted {peer}");
        Ok(Answer::Peer(peer, self.nick_of(&peer)))
    }

    /// Shows the messages of a muted peer from now on.
    pub(crate) fn unmute_peer(&mut self, peer: PeerId) -> Result<Answer, Refusal> {
        if !self.muted.remove(&peer) {
            return Err(MuteError::NotMuted(peer.to_base58()).into());
        }
        log::info!("no longer muted: {peer}");
        Ok(Answer::Peer(peer, self.nick_of(&peer)))
    }

    /// The muted peers, with the nicknames of those that are members.
    pub fn muted_peers(&self) -> Vec<(PeerId, Option<Nick>)> {
        self.muted.iter().map(|peer| (*peer, self.nick_of(peer))).collect()
    }

    /// The operator may have changed whose messages this node accepts. What it remembers of others, it forgets.
    pub(crate) fn configure_authors(&mut self, settings: &Settings<'_>) {
        if !features::MODERATION.is_built {
            return;
        }
        self.authors = Authors::new(settings.deny, settings.author_rate);
        let is_denied = |room: &Room, data: &[u8]| {
            let message = recall(&self.private, room, data);
            message.is_some_and(|message| self.authors.denies(&message.author))
        };
        self.memory.history.drop_data(is_denied);
        let is_member = |members: &Members, peer: &PeerId| members.member(peer).is_some();
        let members = self.iter().flat_map(|(room, members)| {
            settings.deny.iter().filter(|peer| is_member(members, peer)).map(|peer| (room.clone(), *peer))
        });
        for (room, peer) in members.collect::<Vec<_>>() {
            self.on_left(room, peer);
        }
    }

    /// Whether faces show what an author says.
    pub(super) fn is_shown(&self, author: Option<&PeerId>) -> bool {
        author.is_none_or(|author| !self.muted.has(author))
    }

    /// Whether the author of a new message may send it now.
    pub(super) fn take(&mut self, author: &PeerId) -> bool {
        let now = self.now;
        let is_taken = self.authors.take(author, now);
        if !is_taken && let Some(count) = self.authors.report(now) {
            log::warn!("ignored {count} messages above --author-rate, the last one of {author}");
        }
        is_taken
    }

    /// Ignores a valid message. Neighbours remember it, and need not send it again.
    pub(super) fn ignore(&mut self, mut post: Post, room: &Room, cx: &mut Context<'_>) {
        cx.stats.ignored = cx.stats.ignored.wrapping_add(1);
        log::debug!("a message of {} is ignored", post.author);
        if let Some(message) = post.message.take().filter(|_| !self.is_future(post.time)) {
            let class = if message.content.data().is_some() { Class::Data } else { Class::Chat };
            let key = Key { class, ..Key::new(&post.author, post.time, message.id) };
            self.memory.history.insert_id(room, key, self.clock.time());
        }
        // Its author's next message need not wait for it.
        if !self.authors.denies(&post.author) {
            self.post(room, post, false, cx);
        }
    }

    /// A muted peer could say something by its nickname.
    pub(super) fn shown_name(&self, room: &Room, peer: &PeerId, nick: Option<Nick>) -> Option<Nick> {
        nick.filter(|_| !self.muted.has(peer)).map(|nick| self.mark_taken(room, peer, nick))
    }

    /// A nickname of a peer for faces: they show whether it was another member's before, or is that of this node.
    pub(super) fn mark_taken(&self, room: &Room, peer: &PeerId, nick: Nick) -> Nick {
        if !features::MODERATION.is_built {
            return nick;
        }
        let look = names::look_of(&nick);
        let is_others = || self.members(room).is_some_and(|members| members.is_taken(look, peer));
        let is_taken = *peer != self.local && (look == names::look_of(&self.nick) || is_others());
        nick.marked(is_taken)
    }
}
