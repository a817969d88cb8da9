//! The methods of `Sending` that put typed lines into the [outbox](crate::engine::rooms::outbox), and send
//! them in order once the room can receive them. A *tray* (a `RoomQueue`) holds the outbox's lines for one
//! room. A sent line stays in its tray until `receipts.rs` finds that a member has it.
//!
//! The *outbox* keeps the chat messages (*lines*) that no other member has yet. A *receipt* is the evidence
//! that a member has a line. A line gets its *envelope*, the signed form in which it travels, only when it is
//! about to be sent. A *correction* is a line that edits or deletes an earlier one.

use async_channel::Sender;

use super::Sending;
use crate::{
    base::{
        logs,
        model::{
            Content, Room, Timestamp,
            cursor::author_of,
            links::edited_text,
            post::{Origin, Post},
        },
    },
    engine::{
        api::{Answer, Event, EventBus, LineState, OutboxLine, Refusal, reply},
        rooms::{
            envelope::links::{Change, Draft},
            history::Entry,
            outbox::{Destination, Line, RoomQueue, Sent, limits},
            private::{Access, Source},
            service::{
                Context,
                publisher::{Batch, SealedMessage},
                recovered::accept_replacements,
                shared::Shared,
            },
        },
    },
    net::gossip::{Router, message_id},
};

/// The reason that frontends show for lines which wait for a member.
const REASON_ALONE: &str = "no other member is online";

/// The reason that frontends show for sent lines which have had no receipt for long.
const REASON_UNCONFIRMED: &str = "no member has confirmed it yet";

/// The client of a line from before a restart, or of a line that the node sends by itself.
pub(crate) const NO_CLIENT: u32 = u32::MAX;

impl Sending {
    /// Puts a line for a joined room into the outbox, and answers when the line is stored.
    pub(super) fn add_to_outbox(
        &mut self,
        room: &Room,
        line: Line,
        answer: Sender<Result<Answer, Refusal>>,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        if let Err(refusal) = self.check_line(room, &line.content, shared) {
            return reply(&answer, Err(refusal));
        }
        let to = destination(room, shared);
        let id = line.id;
        let obstacle = why_unsendable(&to, cx.mesh, shared);
        let Some(outbox) = self.outbox.get_mut() else { return };
        let tray = outbox.tray(to);
        tray.reason = tray.reason.or(obstacle);
        tray.lines.push(line);
        let view = Box::new(tray.view(tray.lines.len() - 1));
        shared.membership.event_bus().emit(Event::Line(view.clone()));
        self.poll_outbox(shared, cx);
        let Some(outbox) = self.outbox.get_mut() else { return };
        // `current` is the line that the publisher is sending. If this line was signed at once, the outbox is
        // already writing it to the disk.
        if outbox.current != Some(id) || outbox.writing.is_none() {
            outbox.save();
            outbox.note_when_stored(id);
        }
        // The answer reports a failed write only if the line has to wait. A line that is sent now does not
        // depend on the disk.
        outbox.answer_when_written(Answer::Line(view), obstacle.is_some(), answer);
    }

    /// Checks that a line may be sent in a room, and that the outbox has space for it.
    pub(super) fn check_line(
        &mut self,
        room: &Room,
        content: &Content,
        shared: &mut Shared,
    ) -> Result<(), Refusal> {
        if let Some((publisher, target)) = self.target(room, shared) {
            publisher.check(&target, content)?;
        }
        let has_space = self.outbox.get().is_some_and(|outbox| outbox.has_space_for(content));
        if has_space { Ok(()) } else { Err(Refusal::NoQueue(Refusal::OUTBOX_FULL)) }
    }

    /// Loads the outbox's file if it could not be read at the start, but can be now.
    pub(crate) fn take_recovered(&mut self) {
        self.outbox.with(|outbox| outbox.take_recovered());
    }

    /// Lists all lines that wait, room by room.
    pub(crate) fn list_outbox(&self) -> Answer {
        let mut lines = Vec::new();
        for tray in self.outbox.get().into_iter().flat_map(|outbox| &outbox.trays) {
            lines.extend((0..tray.lines.len()).map(|at| tray.view(at)));
        }
        Answer::Outbox(lines)
    }

    /// Returns the number of lines for a room that have no envelope yet, so that only the outbox has them.
    pub(crate) fn unsigned_lines(&self, room: &Room) -> usize {
        let trays = self.outbox.get().into_iter().flat_map(|outbox| &outbox.trays);
        trays
            .filter(|tray| tray.to.room == *room)
            .flat_map(|tray| &tray.lines)
            .filter(|line| line.envelope().is_none())
            .count()
    }

    /// Withdraws an unsent line: the line with this ID, or else the latest line of a room.
    pub(crate) fn unsend(
        &mut self,
        room: Option<Room>,
        id: Option<u64>,
        answer: Sender<Result<Answer, Refusal>>,
        shared: &Shared,
    ) {
        let room = room.or(shared.membership.room_names().first().cloned());
        let Some(outbox) = self.outbox.get_mut() else { return };
        let latest = outbox
            .trays
            .iter()
            .filter(|tray| Some(&tray.to.room) == room.as_ref())
            .flat_map(|tray| &tray.lines)
            .next_back();
        let id = id.or(latest.map(|line| line.id));
        let current = outbox.current;
        let Some((tray, at)) = id.and_then(|id| outbox.find(id)) else {
            return reply(
                &answer,
                Err(Refusal::NotWaiting("no such line waits; the outbox lists those that do")),
            );
        };
        if id == current || tray.lines[at].envelope().is_some() {
            return reply(
                &answer,
                Err(Refusal::NotWaiting("the line is sent, and a member may have it; delete it instead")),
            );
        }
        let view = finish_line(tray, at, LineState::Dropped, shared.membership.event_bus());
        outbox.rewrite();
        shared.membership.event_bus().emit(Event::Withdrawn(view.content.text().0.into()));
        let reports_failed_write = true;
        outbox.answer_when_written(Answer::Line(view), reports_failed_write, answer);
    }

    /// Drops the outbox's lines for a room that the user leaves, just as the room's history is dropped.
    /// Returns whether there were any.
    pub(crate) fn drop_outbox_lines(&mut self, room: &Room, shared: &Shared) -> bool {
        let Some(outbox) = self.outbox.get_mut() else { return false };
        let trays_before = outbox.trays.len();
        if self.publisher.batch.take_if(|batch| batch.is_from_outbox && batch.room == *room).is_some() {
            outbox.cancel_current(shared.clocks.now());
        }
        while let Some(at) = outbox.trays.iter().position(|tray| tray.to.room == *room) {
            let mut tray = outbox.trays.remove(at);
            while !tray.lines.is_empty() {
                finish_line(&mut tray, 0, LineState::Dropped, shared.membership.event_bus());
            }
            outbox.rewrite();
        }
        outbox.trays.len() < trays_before
    }

    /// Sends the lines that can be sent, and reports to the frontends why the others wait.
    pub(super) fn poll_outbox(&mut self, shared: &mut Shared, cx: &mut Context<'_>) {
        let Some(outbox) = self.outbox.get_mut() else { return };
        for tray in &outbox.trays {
            let oldest = oldest_signed(&outbox.trays, &tray.to.room, shared);
            shared.log.set_outbox_from(&tray.to.room, oldest, &shared.clocks);
        }
        outbox.trays.retain(|tray| !tray.lines.is_empty());
        let count = outbox.trays.len();
        // The line that is being sent (`current`) waits until the outbox's file has its envelope. It is
        // cancelled if the disk fails and a restart would load the line again. Otherwise it continues once no
        // write is running.
        if outbox.check_disk_failure(shared.clocks.now()) {
            self.publisher.batch.take_if(|batch| batch.is_from_outbox);
            outbox.cancel_current(shared.clocks.now());
        } else if outbox.current.is_some() && outbox.writing.is_none() {
            self.send_next_envelope(shared, cx);
        }
        for at in 0..count {
            self.poll_tray(at, shared, cx);
        }
    }

    /// Sends the lines of the tray at index `at`, and asks for their receipts.
    fn poll_tray(&mut self, at: usize, shared: &mut Shared, cx: &mut Context<'_>) -> Option<()> {
        let to = self.tray(at)?.to.clone();
        let now = shared.clocks.now();
        let obstacle = why_unsendable(&to, cx.mesh, shared);
        // Being alone does not keep this node from signing lines and putting them into its history.
        let may_write = matches!(obstacle, None | Some(REASON_ALONE));
        if may_write {
            self.restore_lines(at, shared, cx);
        }
        self.tray(at)?.set_reachable(obstacle.is_none(), now);
        self.ask_for_receipts(at, cx.mesh, shared);
        let tray = self.outbox.get_mut()?.trays.get_mut(at)?;
        let is_long_unconfirmed = tray.questions_asked >= limits::QUESTIONS_BEFORE_WARNING;
        let reason = obstacle.or(is_long_unconfirmed.then_some(REASON_UNCONFIRMED));
        let has_changed = tray.reason != reason;
        tray.reason = reason;
        if has_changed && reason.is_some() {
            for line in 0..tray.lines.len() {
                shared.membership.event_bus().emit(Event::Line(Box::new(tray.view(line))));
            }
        }
        let is_alone = obstacle == Some(REASON_ALONE);
        while may_write && !self.is_blocked(shared) {
            self.send_next(at, is_alone, shared, cx)?;
        }
        Some(())
    }

    /// Gives the publisher the next line of the tray at index `at`. `is_alone` is whether no other member is
    /// online. Returns `None` if no line is due.
    fn send_next(
        &mut self,
        at: usize,
        is_alone: bool,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        let event_bus = shared.membership.event_bus();
        // While the disk fails, the unsigned lines in the outbox's file are held back, since a restart would
        // send them a second time.
        let is_disk_failing = outbox.disk_retry_at.is_some();
        let is_sendable = |line: &Line| line.envelope().is_none() && !(is_disk_failing && line.is_in_file());
        let tray = outbox.trays.get_mut(at).filter(|tray| tray.paused_until.is_none())?;
        let room = tray.to.room.clone();
        let first_sendable = tray.lines.iter().position(is_sendable)?;
        // Without a member, a correction still takes effect here, and a program that listens here still gets
        // its line.
        let has_audience = !is_alone
            || tray.lines.last()?.client.is_some_and(|client| event_bus.has_other_program(client, &room));
        let line_index = if has_audience {
            first_sendable
        } else {
            let is_correction = |line: &Line| !line.corrected_envelope.is_empty();
            tray.lines.iter().position(|line| is_correction(line) && is_sendable(line))?
        };
        let line = &tray.lines[line_index];
        // A correction needs the envelope of the line that it corrects, from which the new version is made.
        let corrected = line.corrects.map(|line_ref| {
            (line_ref, shared.membership.privacy().read(&room, &line.corrected_envelope, Source::Memory))
        });
        let draft = match corrected {
            None => line.reply.map(Draft::Reply),
            Some((line_ref, Ok((read, _)))) => {
                let header = read.header();
                let text = edited_text(line.content.text().0).map(String::from);
                Some(Draft::Correction(Box::new(Change {
                    line: line_ref,
                    header,
                    envelope: read.trust(),
                    text,
                })))
            }
            // The node no longer has the key of the line to correct.
            Some((_, Err(_))) => {
                finish_line(tray, line_index, LineState::Dropped, event_bus);
                outbox.save();
                return Some(());
            }
        };
        outbox.current = Some(line.id);
        self.publisher.batch = Some(Box::new(Batch {
            room,
            client: line.client.unwrap_or(NO_CLIENT),
            is_queued: true,
            is_impatient: false,
            is_brief: false,
            is_from_outbox: true,
            lines: [(line.content.clone(), None)].into(),
            draft,
            outgoing: None,
            began: shared.clocks.now(),
            answer: None,
            ids: Vec::new(),
            refusal: None,
        }));
        self.send_next_envelope(shared, cx);
        Some(())
    }

    /// Marks the outbox's current line as sent. The line is published, or is in the history for members to
    /// fetch.
    pub(super) fn on_line_sent(&mut self, sealed: &SealedMessage, shared: &Shared) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        let (tray, at) = outbox.current.take().and_then(|id| outbox.find(id))?;
        tray.lines[at].sent =
            Some(Sent { at: shared.clocks.now(), place: sealed.header.place, time: sealed.time, misses: 0 });
        tray.lines[at].corrected_envelope = Vec::new();
        tray.ask_soon(shared.clocks.now());
        shared.membership.event_bus().emit(Event::Line(Box::new(tray.view(at))));
        Some(())
    }

    /// Writes the outbox at shutdown. A line that was about to be sent waits for the next start.
    pub(crate) async fn save_outbox(&mut self, shared: &Shared) {
        let Some(outbox) = self.outbox.get_mut() else { return };
        self.publisher.batch.take_if(|batch| batch.is_from_outbox);
        outbox.cancel_current(shared.clocks.now());
        outbox.flush().await;
        if !outbox.file.is_on_disk() {
            for tray in outbox.trays.drain(..).filter(|tray| tray.reason.is_some()) {
                logs::warn!(
                    "the lines that wait for '{}' end with this run; --state-dir keeps them",
                    tray.to.room
                );
            }
        }
    }

    /// Puts a tray's envelopes from before a restart into the history, which lacks them after a crash or
    /// without a disk.
    fn restore_lines(&mut self, at: usize, shared: &mut Shared, cx: &mut Context<'_>) -> Option<()> {
        let current = self.outbox.get()?.current;
        let is_from_before_restart =
            |line: &Line| line.sent.is_none() && line.envelope().is_some() && Some(line.id) != current;
        loop {
            let RoomQueue { to, lines, .. } = self.outbox.get_mut()?.trays.get_mut(at)?;
            let index = lines.iter().position(is_from_before_restart)?;
            let room = to.room.clone();
            let data = lines[index].envelope()?.to_vec();
            let sent = self.restore_envelope(&room, &data, shared, cx);
            let line = &mut self.tray(at)?.lines[index];
            if sent.is_none() {
                // An empty envelope means that the line has to be signed again.
                line.set_envelope(&[]);
            }
            line.sent = sent;
        }
    }

    /// Puts an envelope from before a restart into the history, unless the history has it. Returns `None` if
    /// the node no longer has the envelope's key.
    pub(super) fn restore_envelope(
        &mut self,
        room: &Room,
        data: &[u8],
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Option<Sent> {
        let (message, _) = shared.membership.privacy().read(room, data, Source::Memory).ok()?;
        let id = message_id(data);
        let header = message.header();
        let envelope = message.trust();
        let mut entry = Entry::of(&envelope, &header, id, data);
        let sent = Sent { at: shared.clocks.now(), place: header.place, time: envelope.time, misses: 0 };
        // A neighbour reports each run (an author's sequence of numbered lines) only once, and the crash may
        // have come just after that. So this node reads its neighbours' records of runs again.
        shared.log.with_ordering_stage(room, |order| order.ledger.rewind_checkpoints(), &shared.clocks);
        let said = shared.clocks.date_by_time(entry.shown_ms());
        if shared.log.logged(room)?.order.ledger.has(author_of(&shared.membership.local()), header.place) {
            entry.said = said;
            entry.arrived = shared.clocks.steady();
            shared.log.store_again(room, entry);
        } else {
            let post = Post { written: said, ..Post::new(envelope, &header, id, Origin::Earlier) };
            accept_replacements(room, &header, shared, cx);
            self.endings.extend(post.place.after(post.lines));
            shared.log.keep_until_delivered(room, said.at, &shared.membership);
            shared.log.store_post(room, &post, entry, &shared.clocks);
            let is_new = true;
            shared.push_post(room, post, is_new, cx);
        }
        Some(sent)
    }

    fn tray(&mut self, at: usize) -> Option<&mut RoomQueue> {
        self.outbox.get_mut()?.trays.get_mut(at)
    }
}

/// Returns the timestamp of the oldest signed line for a room.
fn oldest_signed(trays: &[RoomQueue], room: &Room, shared: &Shared) -> Option<Timestamp> {
    let time_of = |line: &Line| match line.sent {
        Some(sent) => Some(sent.time),
        None => shared.membership.private().time_of(room, line.envelope()?),
    };
    trays.iter().filter(|tray| tray.to.room == *room).flat_map(|tray| &tray.lines).filter_map(time_of).min()
}

/// Identifies the room that a name currently means, so that a line never goes to another room of that name.
fn destination(room: &Room, shared: &Shared) -> Destination {
    let meeting_point = shared.membership.privacy().private_rooms.meeting_point(room);
    Destination { room: room.clone(), is_private: shared.membership.is_private(room), meeting_point }
}

/// Returns why no line can be sent to a room now.
fn why_unsendable(to: &Destination, mesh: &Router, shared: &Shared) -> Option<&'static str> {
    let room = &to.room;
    let private_rooms = &shared.membership.privacy().private_rooms;
    let Some(state) = shared.membership.joined().get(room) else {
        return Some("this node is not in the room");
    };
    if let Err(why) = shared.check_queue(room) {
        return Some(why);
    }
    if shared.membership.is_keyless(room)
        || private_rooms.why_refused(room).is_some()
        || shared.membership.exclusion(room, &shared.clocks).is_some()
    {
        return Some("this node cannot write in the room; its status says why");
    }
    if !to.allows(&destination(room, shared)) {
        return Some("it is for another room of this name");
    }
    let Some(topic) = state.topic() else { return Some("the room is not open yet") };
    let has_member =
        state.receiving_neighbours() > 0 || private_rooms.get(room).is_some_and(Access::has_keeper);
    let can_deliver =
        has_member && private_rooms.is_confirmed(room) && mesh.receivers(topic).next().is_some();
    if can_deliver { None } else { Some(REASON_ALONE) }
}

/// Removes a line from its tray, and reports its final state to the frontends.
pub(super) fn finish_line(
    tray: &mut RoomQueue,
    at: usize,
    state: LineState,
    event_bus: &EventBus,
) -> Box<OutboxLine> {
    let view = Box::new(OutboxLine { state, ..tray.view(at) });
    tray.lines.remove(at);
    event_bus.emit(Event::Line(view.clone()));
    view
}
