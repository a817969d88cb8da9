//! Edits and deletions arrive: a [replacement](crate::base::model::links) takes the place of its line wherever this node has that.
//!
//! The ledger has the line's number, so an outdated version is never taken for a new line. The history keeps that version's ID, so
//! a neighbour that compares by time sends it only once.

use super::{Context, Rooms, recovering::Received};
use crate::{
    base::{
        accounts::Account,
        features,
        model::{
            Room,
            post::{Origin, Post},
        },
    },
    engine::rooms::{
        envelope::Header,
        history::{Entry, limits::HISTORY_PER_TURN},
        private::Source,
    },
    net::gossip::message_id,
};

impl Rooms {
    /// Takes the replacements of a valid correction.
    pub(super) fn accept_replacements(&mut self, room: &Room, header: &Header, cx: &mut Context<'_>) {
        for data in header.replacements() {
            self.accept_version(room, data, cx);
        }
    }

    /// Validates and takes a version of a line. An invalid one is skipped, because older nodes pass it on unchecked.
    pub(super) fn accept_version(&mut self, room: &Room, data: &[u8], cx: &mut Context<'_>) -> Option<()> {
        let (message, admission) = self.privacy.read(room, data, Source::Neighbour).ok()?;
        let (id, author, time, header) =
            (message_id(data), message.author(), message.time(), message.header());
        let was_here = self.has_had(room, &message, &id);
        if !message.may_have_versions()
            || !was_here && header.revision() == 0
            || self.memory.history.is_message(room, time, &id)
            || self.moderation.denies(&author)
            || !self.privacy.admitted(room, &author, admission.as_ref(), header.written(time))
        {
            return None;
        }
        let envelope = message.verify_signature().ok()?;
        let mut entry = Entry::of(&envelope, &header, id, data);
        (entry.said, entry.arrived) = (self.date_by_time(entry.shown_ms()), self.steady());
        let post = Post { said: entry.said, ..Post::new(envelope, &header, id, Origin::Earlier) };
        self.replace(room, &post, &entry);
        if entry.revision > 0
            && !self
                .memory
                .history
                .entries(room, time)
                .take_while(|other| other.time == time)
                .any(|other| other.replaces(&entry))
        {
            self.replace_sent(&post, data);
        }
        for other in self.memory.history.entries(room, time).take_while(|other| other.time == time) {
            if entry.replaces(other) {
                cx.mesh.withdraw(&other.id);
            }
        }
        if !was_here && (author == self.local || self.moderation.take(&author, 1, self.now)) {
            self.post_recovered(room, post, entry, (0, false), cx);
        }
        Some(())
    }

    /// Looks for replacements in the next envelopes of an exchange. Returns `false` if it has seen all. Keepers and older nodes,
    /// which tell no ages, send deleted lines along with their deletions.
    pub(super) fn preview(&self, received: &mut Received) -> bool {
        let Received { ended, previewed, datings, replacements, .. } = received;
        let unseen = (*previewed..datings.len()).filter(|at| datings[*at].is_none());
        let read = |data: &[u8]| Some(self.privacy.read(&ended.room, data, Source::Memory).ok()?.0);
        let mut count = 0;
        for at in unseen.take(HISTORY_PER_TURN) {
            (*previewed, count) = (at + 1, count + 1);
            let data = &ended.envelopes[at];
            let Some(header) = read(data).map(|message| message.header()) else { continue };
            for data in if header.revision() > 0 { vec![&data[..]] } else { header.replacements() } {
                let Some(message) = read(data) else { continue };
                let key = (message.time(), std::cmp::Reverse(message.header().revision()));
                replacements
                    .insert(replacements.partition_point(|other| other.0 > key), (key, data.to_vec()));
            }
        }
        if count == 0 {
            *previewed = datings.len();
        }
        count > 0
    }

    /// Takes a previewed replacement, if one is due before the next envelope. Returns whether one was.
    pub(super) fn accept_previewed(&mut self, received: &mut Received, cx: &mut Context<'_>) -> bool {
        let (room, next) = (&received.ended.room, &received.ended.envelopes[received.done]);
        let due = received.replacements.pop_if(|((time, _), _)| *time <= self.time_of(room, next));
        let Some((_, data)) = due else { return false };
        let changes = |rooms: &Self| rooms.joined.get(room).map(|state| state.order.ledger.counts.changes);
        let before = changes(self);
        self.accept_version(room, &data, cx);
        received.has_news |= changes(self) != before;
        true
    }

    /// Lets the later one win, of this version and of the one that the node has.
    fn replace(&mut self, room: &Room, post: &Post, entry: &Entry) {
        let _entered = Account::History.enter();
        self.memory.history.replace(room, entry.clone());
        if let Some(store) = self.memory.store_mut() {
            store.replace(room, entry, self.now);
        }
        if entry.revision == 0 {
            return;
        }
        if features::HAS_LARGE {
            self.replaced.push((room.clone(), (entry.author(), entry.time)));
        }
        for page in &mut self.pages {
            page.update(room, entry);
        }
        let mut shown = post.clone();
        self.present(room, &mut shown);
        let Some(state) = self.joined.get_mut(room) else { return };
        state.order.replace(post);
        if let Some(message) = &shown.message {
            state.backlog.replace(message);
        }
    }
}
