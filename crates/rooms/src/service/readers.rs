//! Gives the log's batches to the readers: at once to readers that keep up, and page by page to readers that
//! are behind. `Rooms` calls it for each batch that the log appends.
//!
//! A *reader* is a client that receives a room's batches. A *follower* is a reader with a cursor, from which
//! it can resume.

mod backlog;
mod floors;
mod held;
mod log_pages;
mod pages;
mod retained;
mod successors;

use std::time::Instant;

use warren_base::{flat::FlatMap, logs};
use warren_history::{AFTER_ALL, Entry, Query, Walk, limits::HISTORY_FIRST};
use warren_model::{
    Room, Timestamp,
    batch::{Appended, Batch, Origin},
    cursor::{Position, author_of},
    event::Event,
    features, leaf,
};

use self::{backlog::Backlog, pages::Page};
pub(super) use self::{
    held::{AwaitedNews, offer_held},
    retained::with_envelopes,
};
use super::{
    Context, Rooms,
    presentation::{present, present_new, presented_batch},
    recovered::report_if_withheld,
    repair::resumed_reader_awaits_repair,
    room_log::Step,
    shared::Shared,
};
use crate::{
    answer::RoomAnswer,
    delivery::{Cache, Delivery},
    error::RoomError,
    feed::Feed,
    filter::SubjectFilter,
    limits,
    start_point::{Start, StartPoint},
};
/// The pages, backlogs and pauses of the readers that cannot simply get each new batch.
#[derive(Default)]
pub(super) struct Readers {
    /// The pages of the readers that are behind.
    pages: Vec<Page>,
    /// Earlier messages that wait to be shown together. Only rooms with such messages have an entry.
    backlogs: FlatMap<Room, Backlog>,
    /// Until when some followers of a room wait for the first comparison of histories with a neighbour.
    paused_until: FlatMap<Room, Instant>,
    /// The listings of retained values that wait for the comparison of a room's values.
    listings: Vec<(Room, Step)>,
    /// The MQTT server's request for a page, while it waits for the repair of a room from an offset on.
    log_request: Option<(Room, u64, Step)>,
}

impl Rooms {
    /// Makes a client a follower of a room from `start` on. With `wants_retained`, the client first gets the
    /// retained values.
    pub fn follow(
        &mut self,
        room: Option<Room>,
        start: Start,
        wants_retained: bool,
        filter: Option<SubjectFilter>,
        client: u32,
    ) -> Result<RoomAnswer, RoomError> {
        let shared = &mut self.shared;
        let room = shared.membership.resolve_room(room)?;
        let is_behind = !start.is_now();
        // A visitor wants no history. A reader that needs earlier messages ends the visit, and `was_visited`
        // is set if this reader is the first.
        let was_visited = (is_behind || wants_retained) && shared.want_history(&room);
        let mut start_point = start_point(&room, start, shared).ok_or(RoomError::NoRoom)?;
        let state = shared.log.logged(&room).ok_or(RoomError::NoRoom)?;
        if !start_point.is_from_now && !start_point.is_resumed {
            let entries = shared.log.history().entries(&room, Timestamp::default());
            floors::set_floors(&mut start_point, &state.order.ledger, entries);
        }
        let cursor = start_point.cursor.clone();
        // The reader pauses if messages in the log could overtake earlier messages that this node has yet to
        // fetch. That can happen in two cases. First, the cursor comes from another log (it is not
        // `is_native`), and stands in an earlier run of this node: the messages of the current run do not
        // wait for the rest of that run. Second, the node has only visited the room, and so lacks all
        // messages from before the visit.
        let own_earlier_position = cursor
            .latest(author_of(&shared.membership.local()))
            .filter(|read| read.next.run != self.sending.next_place(&room).run && !start_point.is_native);
        let has_messages_from_visit = was_visited && state.order.ledger.run_count() > 0;
        let may_be_overtaken = own_earlier_position.is_some() || has_messages_from_visit;
        let may_yet_fetch = !state.order.is_settled() && shared.log.history().is_on();
        let mut walk = wants_retained.then(Walk::default);
        if let Some(walk) = &mut walk {
            walk.begin(shared.log.history().serial);
        }
        let is_from_other_log = start_point.is_from_other_log;
        let pattern = filter.as_ref().filter(|filter| !filter.is_hint).map(|filter| filter.pattern().clone());
        let mut feed =
            Feed::follow(room.clone(), start_point, filter, walk, state.order.ledger.counts.length);
        if is_behind || wants_retained {
            feed.first_gap = shared.first_gap_for(&feed);
        }
        if shared.membership.leaf(&room).is_some() {
            // A leaf reaches the room only through one member, its hub. So it has no neighbour to fetch from,
            // and the hub does not repeat what an earlier start of the leaf has acknowledged.
            if is_from_other_log && !shared.log.has_disk() {
                let peer = Some(shared.membership.local());
                let nick = leaf::HUB.parse().ok();
                let gap = Event::Gap { room: room.clone(), peer, nick, count: 0, is_of_leaf: false };
                feed.first_gap = Some(Box::new(gap));
            }
        } else if is_behind && may_be_overtaken && may_yet_fetch {
            feed.is_paused = true;
            self.readers.paused_until.get_or_insert(room.clone(), shared.clocks.now() + HISTORY_FIRST);
        }
        if is_behind {
            shared.membership.event_bus().withdraw_unread(client, &room);
        }
        shared.membership.event_bus().follow(client, feed);
        shared.log.hurry_commit();
        Ok(RoomAnswer::Following(room, cursor, pattern))
    }
}

impl Readers {
    /// Reports the gap before an appended batch, and calls [`Delivery::offer_to`] for each reader. `end` is
    /// the offset just after the batch.
    pub(super) fn deliver(
        &mut self,
        room: &Room,
        mut appended: Appended,
        end: u64,
        shared: &Shared,
        cx: &mut Context<'_>,
    ) {
        let batch = &mut appended.batch;
        let is_leaving = shared.log.logged(room).is_some_and(|state| state.is_leaving);
        present_new(room, batch, shared);
        // The collected earlier messages are shown before a live message or a gap, to keep the order.
        let is_live_message = batch.message.is_some() && !batch.is_earlier();
        if appended.gap > 0 || is_live_message {
            self.show_backlog(room, shared);
        }
        if appended.gap > 0 {
            report_gap(room, batch, appended.gap, is_leaving, shared, cx);
        }
        // The author has crashed while this node listened, so the last messages before the crash may be lost.
        if batch.is_cut && appended.was_listening {
            // A gap of 0 messages has an unknown size.
            report_gap(room, batch, 0, is_leaving, shared, cx);
        }
        report_if_withheld(room, batch, shared);
        let now = shared.clocks.time();
        match &batch.message {
            Some(message) if batch.is_earlier() => self.backlog(room).push(message, now),
            Some(_) if !batch.is_own() => {
                // An envelope of a series counts as one.
                let count = if batch.is_of_series() { 1 } else { batch.messages };
                cx.stats.delivered = cx.stats.delivered.wrapping_add(count);
            }
            _ => {}
        }
        let age = shared.log.age_of(room, batch, &shared.clocks);
        let may_precede = &|author, run, other| {
            shared.log.logged(room)?.order.ledger.run_order.may_precede(author, run, other)
        };
        let mut delivery =
            Delivery { room, appended: &appended, mark: end, now, age, may_precede, cache: Cache::default() };
        shared
            .membership
            .event_bus()
            .each_reader(&mut |feeds, queue| delivery.offer_to(feeds, queue, is_leaving));
    }

    /// Puts the new version of an edited or deleted message into the pages and the backlog that wait to be
    /// shown.
    pub(super) fn on_replaced(&mut self, room: &Room, mut batch: Batch, entry: &Entry, shared: &Shared) {
        for page in &mut self.pages {
            page.update(room, entry);
        }
        present(room, &mut batch, shared);
        if let Some((backlog, message)) = self.backlogs.get_mut(room).zip(batch.message) {
            backlog.replace(&message);
        }
    }

    /// Runs `listing` once answers about a room's retained values no longer wait.
    pub(super) fn await_values(&mut self, room: Room, listing: Step) {
        self.listings.push((room, listing));
    }

    pub(super) fn on_left(&mut self, room: &Room) {
        self.backlogs.remove(room);
        self.paused_until.remove(room);
    }

    /// Shows the backlogs that are complete, lifts the pauses that are over, and gives more entries to the
    /// readers that are behind.
    pub(super) fn poll(&mut self, shared: &mut Shared) {
        let schedule = &shared.exchanges.schedule;
        let now = shared.clocks.now();
        for room in shared.membership.room_names() {
            if self.backlogs.contains_key(room) && !schedule.is_fetching(room) {
                self.show_backlog(room, shared);
            }
        }
        self.paused_until.retain(|room, until| {
            if schedule.is_fetching(room) {
                *until = now + limits::ORDER_SETTLE;
            }
            // The last messages of a killed run may have reached only one of the neighbours.
            let is_settled = shared.log.logged(room).is_some_and(|state| state.order.is_settled());
            now < *until && (!is_settled || schedule.has_work(room))
        });
        while let Some(index) = self.listings.iter().position(|(room, _)| !shared.awaits_values(room)) {
            let (_, listing) = self.listings.remove(index);
            shared.log.push_step(listing);
        }
        let is_due =
            |(room, from, _): &mut (Room, u64, Step)| !resumed_reader_awaits_repair(room, *from, shared);
        if features::MQTT.is_built
            && let Some((.., retry)) = self.log_request.take_if(is_due)
        {
            shared.log.push_step(retry);
        }
        self.feed_readers(shared);
    }

    /// Returns when [`Self::poll`] has something to do, unless a reader wakes the node earlier.
    pub(super) fn next_timeout(&self, shared: &Shared) -> Option<Instant> {
        // A reader may wait while a room catches up, which is reconsidered at two fixed times after the join.
        let catching_up = shared
            .membership
            .room_names()
            .iter()
            .filter_map(|room| shared.log.logged(room))
            .filter(|state| !state.has_caught_up);
        let deadlines = catching_up
            .flat_map(|state| [HISTORY_FIRST, limits::ORDER_MAX_WAIT].map(|wait| state.joined_at + wait));
        let future_deadlines = deadlines.filter(|deadline| *deadline > shared.clocks.now());
        self.paused_until.values().copied().chain(future_deadlines).min()
    }

    /// Adds a stored message to the backlog, unless the message has expired.
    fn add_to_backlog(&mut self, room: &Room, entry: &Entry, shared: &Shared) {
        if !shared.log.is_expired(room, entry, &shared.clocks)
            && let Some(batch) = presented_batch(room, entry, Origin::Earlier, shared)
            && let Some(message) = batch.message
            && shared.membership.joined().contains_key(room)
        {
            self.backlog(room).push(&message, shared.clocks.time());
        }
    }

    fn backlog(&mut self, room: &Room) -> &mut Backlog {
        self.backlogs.get_or_insert(room.clone(), Backlog::default())
    }

    /// Sends a room's backlog to the frontends, or drops it if this node only visits and wants no history.
    fn show_backlog(&mut self, room: &Room, shared: &Shared) {
        if let Some(backlog) = self.backlogs.remove(room)
            && shared.log.logged(room).is_some_and(|state| state.wants_history)
        {
            for messages in
                backlog.finish(shared.clocks.time()).into_iter().filter(|messages| !messages.is_empty())
            {
                shared.membership.event_bus().emit(Event::History(messages));
            }
        }
    }
}

/// Reports that `count` messages before a batch are lost, unless the batch's author has no name to show.
/// `is_leaving` is set if this node is leaving the room.
fn report_gap(
    room: &Room,
    batch: &Batch,
    count: u32,
    is_leaving: bool,
    shared: &Shared,
    cx: &mut Context<'_>,
) {
    if batch.nick.is_none() {
        return;
    }
    let peer = batch.author;
    let why = if is_leaving { "this node leaves" } else { "no neighbour has them" };
    match count {
        0 => logs::info!("{peer} has crashed, and its last messages in '{room}' may be lost"),
        _ => logs::info!("{count} messages of {peer} in '{room}' did not arrive: {why}"),
    }
    cx.metrics.lost(room, count);
    shared.membership.event_bus().emit(Event::Gap {
        room: room.clone(),
        peer: Some(peer),
        nick: batch.nick.clone(),
        count,
        is_of_leaf: false,
    });
}

/// Reads the latest chat and the latest other messages that the disk has of a room that was just joined.
/// Those before the offset `end` go into the backlog.
pub(super) fn load_backlog(room: &Room, end: u64, shared: &mut Shared) {
    for is_chat in [true, false] {
        let query = Query::Page { before: AFTER_ALL, only_chat: is_chat };
        shared.log.query(room, query, move |room, found, rooms| {
            let is_match = |entry: &Entry| {
                entry.is_chat() == is_chat && entry.offset.is_some_and(|(offset, _)| offset < end)
            };
            for entry in found.entries.into_iter().rev().filter(is_match) {
                rooms.readers.add_to_backlog(room, &entry, &rooms.shared);
                // The names of the latest authors are looked up in memory.
                rooms.shared.log.cache(room, entry);
            }
        });
    }
}

/// Notifies the readers of retained values that an [early](warren_history::Early) one has arrived.
pub(super) fn on_early_value(room: &Room, shared: &Shared) {
    let Some(state) = shared.log.logged(room) else { return };
    let end = state.order.ledger.counts.length;
    shared.membership.event_bus().each_reader(&mut |feeds, queue| queue.on_early_value(feeds, room, end));
}

/// Handles a neighbour that has sent messages without their ages, as keepers and member pages do. Nothing then
/// shows where a reader that wants no past has begun, so it gets the rest of each run that was under way.
pub(super) fn on_messages_without_ages(room: &Room, shared: &Shared) {
    let Some(state) = shared.log.logged(room) else { return };
    shared.membership.event_bus().each_feed(room, &mut |feed| {
        for run in state.order.ledger.runs() {
            let position = Position::new(author_of(&run.author), run.time, run.place());
            feed.begin_at_floor(position, shared.clocks.time());
        }
    });
}

/// Gives new start points to the readers that are still connected from before this node left a room.
pub(super) fn rejoin_readers(room: &Room, shared: &mut Shared) {
    shared.membership.event_bus().clone().each_feed(room, &mut |feed| {
        let start = if feed.is_follower() { Start::Cursor(feed.cursor().clone()) } else { Start::Now };
        if let Some(start_point) = start_point(room, start.with_late_if(feed.cursor().wants_late), shared) {
            feed.rejoin(start_point);
        }
    });
}

/// Registers a reader with the log, and asks the neighbours again if the reader wants older messages than
/// before.
fn start_point(room: &Room, start: Start, shared: &mut Shared) -> Option<StartPoint> {
    let (start_point, wants_older) = shared.log.add_reader(room, start, &shared.clocks)?;
    if wants_older {
        shared.compare_from_start(room);
    }
    Some(start_point)
}
