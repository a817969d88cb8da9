//! Pages of the history. A program asks for the next page by the time of its oldest message, so a page never ends within a
//! millisecond.

use super::{Rooms, privacy::recall_post};
use crate::{
    base::model::{Data, Message, Room, post::Origin},
    engine::{
        api::{Answer, Earlier, Paging, Refusal},
        rooms::history::{Entry, limits},
    },
};

impl Rooms {
    /// The latest messages of a room from before a time.
    pub(crate) fn list_history(
        &mut self,
        room: Option<Room>,
        before: Option<u64>,
        limit: usize,
        wanted: (&Earlier, Paging),
    ) -> Result<Answer, Refusal> {
        let room = self.joined.named(room)?;
        self.want_history(&room);
        let messages = self.latest(&room, before, limit, wanted);
        Ok(Answer::History(room, messages))
    }

    pub(super) fn latest(
        &self,
        room: &Room,
        before: Option<u64>,
        limit: usize,
        (wanted, Paging { has_attachments, is_exact }): (&Earlier, Paging),
    ) -> Vec<Message> {
        let history = &self.memory.history;
        let entries = match wanted {
            Earlier::Last(_) => history.retained(room),
            _ => history.entries(room, history.since(self.clock.time())),
        };
        let surplus = (self.keep().bytes / limits::HISTORY_PAGE_LINE_BYTES).max(limits::HISTORY_PAGE_SURPLUS);
        let lines = entries
            .rev()
            .filter(|entry| before.is_none_or(|before| entry.time.ms() < before))
            .flat_map(|entry| self.lines_of(room, entry, wanted, has_attachments).into_iter().rev())
            .take(if is_exact { limit } else { limit.saturating_add(surplus) });
        // A program of 0.2 does not see large values, and would take a page of them for the end of the history.
        page(lines, limit, |line| has_attachments || !line.content.data().is_some_and(Data::is_large))
    }

    /// The wanted lines of an envelope, the oldest first.
    fn lines_of(&self, room: &Room, entry: &Entry, wanted: &Earlier, has_attachments: bool) -> Vec<Message> {
        let mut lines = Vec::new();
        let Some(mut post) = recall_post(&self.privacy.keys, room, entry, Origin::Earlier) else {
            return lines;
        };
        self.present(room, &mut post);
        let Some(message) = post.message else { return lines };
        if has_attachments && message.content.attachment().is_some() {
            lines.push(*message);
        } else if message.content.is_chat() == matches!(wanted, Earlier::Conversation) {
            message.unpack(&mut |line| lines.extend(wanted.includes(&line.content).then(|| line.clone())));
        }
        lines
    }
}

/// Takes `limit` of the `lines`, which come the latest first, and more until as many are `counted` or no such line is left.
/// Then it takes the rest of that millisecond. Returns the oldest first.
fn page(
    lines: impl Iterator<Item = Message>,
    limit: usize,
    counted: impl Fn(&Message) -> bool,
) -> Vec<Message> {
    let (mut page, mut count, mut oldest_ms) = (Vec::new(), 0, u64::MAX);
    for line in lines {
        if count >= limit && line.time_ms < oldest_ms {
            break;
        }
        if counted(&line) || page.len() < limit {
            oldest_ms = line.time_ms;
        }
        count += usize::from(counted(&line));
        page.push(line);
    }
    page.retain(|line| line.time_ms >= oldest_ms);
    page.reverse();
    page
}
