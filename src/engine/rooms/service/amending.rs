//! Edits and deletions of lines that are still in the outbox.

use async_channel::Sender;

use super::{Rooms, dispatching::finish};
use crate::{
    base::model::{Content, Room, links::LineRef, post::Post},
    engine::{
        api::{
            Answer, Event, LineState, Refusal, reply,
            revising::{Deed, LineName, LineWish},
        },
        rooms::outbox::Line,
    },
};

impl Rooms {
    /// Fulfils a wish that means a line which has not left, so that no member learns of its first text. `None`: it means
    /// another line.
    pub(super) fn amend_unsent(
        &mut self,
        wish: &LineWish,
        answer: &Sender<Result<Answer, Refusal>>,
    ) -> Option<()> {
        let (room, outbox) = (self.named(wish.room.clone()).ok()?, self.outbox.get()?);
        let fits = |line: &Line| match &wish.name {
            LineName::Latest => true,
            LineName::Word(_, phrase) => phrase.are_in(line.content.text().0.as_bytes()),
            LineName::Id(_) => false,
        };
        let mut lines = outbox.trays.iter().filter(|tray| tray.to.room == room).flat_map(|tray| &tray.lines);
        let line = lines.rfind(|line| line.envelope().is_none() && line.corrects.is_none() && fits(line))?;
        let (id, before) = (line.id, line.content.text().0.to_owned());
        let content = match (&wish.deed, &line.content) {
            (Deed::Reply(_), _) => return None,
            (Deed::Delete, _) => {
                self.unsend(None, Some(id), answer.clone());
                return Some(());
            }
            (Deed::Edit(text), Content::Action(_)) => Content::Action(text.clone()),
            (Deed::Edit(text), _) => Content::Text(text.clone()),
        };
        if let Err(refusal) = self.check_line(&room, &content) {
            reply(answer, Err(refusal));
            return Some(());
        }
        let outbox = self.outbox.get_mut()?;
        let (tray, at) = outbox.find(id)?;
        tray.lines[at].replace(content, &[]);
        let view = Box::new(tray.view(at));
        self.outlet.faces().emit(Event::Line(view.clone()));
        self.outlet.faces().emit(Event::Withdrawn(before));
        outbox.save();
        outbox.answer_when_written(view, true, answer.clone());
        Some(())
    }

    /// A new correction of a line takes the place of one that is not signed yet: both would be the same revision.
    pub(super) fn drop_correction(&mut self, of: LineRef) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        let mut lines = outbox.trays.iter().flat_map(|tray| &tray.lines);
        let id = lines
            .find(|line| line.envelope().is_none() && line.corrects.is_some_and(|other| other.id == of.id))?
            .id;
        let (tray, at) = outbox.find(id)?;
        finish(tray, at, LineState::Dropped, self.outlet.faces());
        outbox.save();
        Some(())
    }

    /// A line has a later version, which is `data`. The outbox must neither keep nor send the earlier one.
    pub(super) fn replace_sent(&mut self, post: &Post, data: &[u8]) -> Option<()> {
        let outbox = self.outbox.get_mut().filter(|_| post.author == self.local)?;
        let mut lines = outbox.trays.iter_mut().flat_map(|tray| &mut tray.lines);
        let line = lines.find(|line| line.sent.is_some_and(|sent| sent.time == post.time))?;
        line.replace(post.message.as_ref()?.content.clone(), data);
        outbox.save();
        Some(())
    }

    /// Whether the outbox takes a text for a room.
    pub(super) fn check_line(&mut self, room: &Room, content: &Content) -> Result<(), Refusal> {
        self.target(room).map_or(Ok(()), |(publisher, target)| publisher.check(&target, content))?;
        let has_room = self.outbox.get().is_some_and(|outbox| outbox.has_room(content));
        if has_room { Ok(()) } else { Err(Refusal::NoQueue(Refusal::OUTBOX_FULL)) }
    }
}
