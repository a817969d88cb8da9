//! Muting and denying: what follows from them for members, the history and the order of messages.

use libp2p::PeerId;

use super::{Context, Rooms, privacy::recall};
use crate::{
    base::{
        features, logs,
        model::{Nick, Room, post::Post},
    },
    engine::{
        api::{Answer, Refusal},
        rooms::{
            Settings,
            history::{Class, Entry, Key},
            members::Members,
        },
    },
};

impl Rooms {
    /// Hides the messages of another peer from now on.
    pub(crate) fn mute_peer(&mut self, peer: PeerId) -> Result<Answer, Refusal> {
        self.moderation.mute(peer)?;
        Ok(Answer::Peer(peer, self.nick_of(&peer)))
    }

    /// Shows the messages of a muted peer from now on.
    pub(crate) fn unmute_peer(&mut self, peer: PeerId) -> Result<Answer, Refusal> {
        self.moderation.unmute(&peer)?;
        Ok(Answer::Peer(peer, self.nick_of(&peer)))
    }

    /// The muted peers, with the nicknames of those that are members.
    pub fn muted_peers(&self) -> Vec<(PeerId, Option<Nick>)> {
        self.moderation.muted().map(|peer| (*peer, self.nick_of(peer))).collect()
    }

    /// The operator may have changed whose messages this node accepts. What it remembers of others, it forgets.
    pub(crate) fn configure_authors(&mut self, settings: &Settings<'_>) {
        if !features::MODERATION.is_built {
            return;
        }
        self.moderation.set_authors(settings);
        let is_denied = |room: &Room, data: &[u8]| {
            let message = recall(&self.privacy.keys, room, data);
            message.is_some_and(|message| self.moderation.denies(&message.author))
        };
        self.memory.history.drop_data(is_denied);
        if let Some(store) = self.memory.store_mut() {
            store.deny(settings.deny, self.now);
        }
        let is_member = |members: &Members, peer: &PeerId| members.member(peer).is_some();
        let members = self.iter().flat_map(|(room, members)| {
            settings.deny.iter().filter(|peer| is_member(members, peer)).map(|peer| (room.clone(), *peer))
        });
        for (room, peer) in members.collect::<Vec<_>>() {
            self.on_left(room, peer);
        }
    }

    /// Ignores a valid message. Neighbours remember it, and need not send it again.
    pub(super) fn ignore(&mut self, mut post: Post, room: &Room, cx: &mut Context<'_>) {
        cx.stats.ignored = cx.stats.ignored.wrapping_add(post.lines.max(1));
        logs::debug!("a message of {} is ignored", post.author);
        if let Some(message) = post.message.take() {
            let class = if message.content.is_chat() { Class::Chat } else { Class::Data };
            let key = Key { class, ..Key::new(&post.author, post.time, message.id) };
            self.store_post(room, &post, Entry::new(key, None));
        }
        // Its author's next message need not wait for it.
        if !self.moderation.denies(&post.author) {
            self.post(room, post, false, cx);
        }
    }

    /// A muted peer could say something by its nickname.
    pub(super) fn shown_name(&self, room: &Room, peer: &PeerId, nick: Option<Nick>) -> Option<Nick> {
        nick.filter(|_| !self.moderation.is_muted(peer)).map(|nick| self.name_in(room, peer, nick))
    }
}
