//! Feeds the readers that are behind the end of a room's log, for `Readers::poll`. They get the stored
//! messages page by page, and gaps for the messages that the history no longer has.
//!
//! A reader that is behind has a *bookmark*, the offset at which it continues.
//!
//! The log has messages in the order of delivery, which is not always their author's order: if message 2 was
//! given up and is fetched afterwards, the log reads 1, 3, 4, 2. A follower that has yet to read message 3
//! takes a *detour*: it first gets message 2 from an extra query, and then continues at its bookmark. Its
//! cursor makes it skip message 2 where the log has it.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, Weak},
};

use warren_history::{
    End, Entry, Found, Ledger, MessageInfo, PartSinceJoin, Query, Run, Shortcuts, Want, Wanted,
    limits::{HISTORY_FIRST, QUERY_BYTES},
};
use warren_model::{
    Pattern, Room, Timestamp,
    batch::{Appended, Batch, Origin},
    cursor::{Author, Cursor, author_of},
    dating::{Steady, millis},
    features,
};

use super::{
    Readers,
    retained::{Walked, give_retained},
    successors,
};
use crate::{
    delivery::{Cache, Delivery},
    feed::Feed,
    limits,
    order::Order,
    queue::Queue,
    service::{
        presentation::present,
        privacy::decode_batch,
        repair::{awaits_repair, rewind, take_repaired_query},
        shared::Shared,
    },
    start_point::StartPoint,
};

/// A part of the history for one reader.
pub(super) struct Page {
    /// Identifies the reader by the token of its feed.
    reader: Weak<()>,
    room: Room,
    entries: VecDeque<Entry>,
    /// The length of the log when the page was asked for.
    log_length: u64,
    /// Whether more entries follow.
    has_more: bool,
    /// The earliest time of arrival of the entries that the reader wants.
    since: Steady,
    /// The pattern outside of which the page may have [stubs](Entry::is_stub).
    pattern: Option<Pattern>,
    kind: Kind,
}

/// The contents of a [`Page`]. A reader has at most one page of values, and one of the other kinds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The entries from the reader's bookmark on.
    Log,
    /// Messages that were appended late, but that their author wrote before the message at the bookmark.
    Detour,
    /// Messages before the bookmark that were a gap for the reader, and that the disk has since got back.
    Repaired,
    /// Messages that the MQTT server has had, and whose subjects decide on the late message at its bookmark.
    Successors,
    /// [Shed](Entry::shed_bytes) retained values, with their envelopes.
    Values,
}

/// The next step for a reader.
enum Next {
    /// A page that is ready to be read.
    Page(Page),
    /// A page that a query has to fill.
    Query(Query, Page),
    /// Nothing for now. If the reader is still behind, the next poll looks at its bookmark again.
    Later,
}

impl Page {
    /// Returns the page with the entries that its query has found.
    fn with_entries(self, found: Found) -> Self {
        Page { entries: found.entries.into(), has_more: found.continues_at.is_some(), ..self }
    }

    /// Replaces a message of the page with its later version.
    pub(super) fn update(&mut self, room: &Room, version: &Entry) {
        if self.room == *room {
            for entry in &mut self.entries {
                entry.update(version);
            }
        }
    }

    /// Drops the entries beyond about `max_bytes`. The next page then begins with them. `usize::MAX` means no
    /// limit.
    fn shortened_to(mut self, max_bytes: usize) -> Self {
        // Only the log can be continued in the middle.
        if max_bytes == usize::MAX || self.kind != Kind::Log {
            return self;
        }
        let mut bytes = 0;
        let last_kept = self.entries.iter().position(|entry| {
            bytes += size_of::<Entry>() + entry.size();
            bytes >= max_bytes
        });
        if let Some(last_kept) = last_kept {
            self.has_more |= last_kept + 1 < self.entries.len();
            self.entries.truncate(last_kept + 1);
            self.entries.shrink_to_fit();
        }
        self
    }

    fn is_for(&self, feed: &Feed) -> bool {
        self.reader.as_ptr() == Arc::as_ptr(&feed.page_token)
    }

    fn new(feed: &Feed, log_length: u64) -> Self {
        Page {
            reader: Arc::downgrade(&feed.page_token),
            room: feed.room.clone(),
            entries: VecDeque::new(),
            log_length,
            has_more: false,
            since: Steady::MIN,
            pattern: None,
            kind: Kind::Log,
        }
    }
}

impl Readers {
    /// Gives more entries to each reader that is behind and has read most of its queue.
    pub(super) fn feed_readers(&mut self, shared: &mut Shared) {
        debug_assert!(
            shared.log.is_drained(),
            "a reader that catches up must not be offered the same batches afterwards"
        );
        let mut queries = Vec::new();
        self.pages.retain(|page| page.reader.strong_count() > 0);
        shared.membership.event_bus().catch_up(
            &mut |feed, queue| match self.feed_reader(feed, queue, shared) {
                Next::Page(rest) => self.pages.push(rest.shortened_to(queue.max_read_ahead_bytes())),
                Next::Later => {}
                Next::Query(query, page) => {
                    feed.is_waiting_for_page = shared.log.has_disk();
                    queries.push((query, page));
                }
            },
        );
        for (query, mut page) in queries {
            let room = page.room.clone();
            let wanted = page
                .pattern
                .take()
                .map(|pattern| Wanted::Subjects { patterns: vec![pattern], has_attachments: false });
            let shortcuts = Shortcuts { since: page.since, ..shared.shortcuts(&room, wanted) };
            shared.log.query_with(
                &room,
                query,
                shortcuts,
                Box::new(move |_, found, rooms| {
                    rooms.readers.on_page(page.with_entries(found), &rooms.shared)
                }),
            );
        }
    }

    /// Gives one reader its next retained values, or else its next entries of the log.
    fn feed_reader(&mut self, feed: &mut Feed, queue: &mut Queue, shared: &Shared) -> Next {
        feed.queue_first_gap(queue);
        let was_paused = feed.is_paused;
        let state = shared.log.logged(&feed.room);
        let is_leaving = feed.is_follower() && state.is_some_and(|state| state.is_leaving);
        let is_still_paused = was_paused && self.paused_until.contains_key(&feed.room);
        feed.is_paused = is_still_paused || is_leaving;

        let awaits_values = shared.awaits_values(&feed.room);
        if (awaits_values || was_paused)
            && feed.restart_first_pass(shared.log.history().serial)
            && awaits_values
        {
            feed.is_paused = true;
            return Next::Later;
        }
        let mut values =
            self.pages.extract_if(.., |page| page.is_for(feed) && page.kind == Kind::Values).next();
        let loaded = values.as_mut().map(|page| &*page.entries.make_contiguous()).unwrap_or_default();
        match give_retained(feed, queue, loaded, shared) {
            Walked::Part => return values.map_or(Next::Later, Next::Page),
            _ if feed.is_waiting_for_page => return Next::Later,
            Walked::ToShed(query) => {
                return Next::Query(query, Page { kind: Kind::Values, ..Page::new(feed, 0) });
            }
            Walked::All if feed.is_paused => return Next::Later,
            Walked::All => {}
        }
        let Some(state) = state else {
            feed.finish_catching_up(queue);
            return Next::Later;
        };
        if features::HISTORY.is_built && awaits_repair(feed, shared) {
            self.pages.retain(|page| !page.is_for(feed));
            feed.seeks_repaired = true;
            feed.has_rewound = false;
            feed.is_paused = true;
            return Next::Later;
        }
        if features::HISTORY.is_built && rewind(feed, shared) {
            self.pages.retain(|page| !page.is_for(feed));
        }
        // The page of a paused detour is outdated if late messages were appended during the pause.
        let is_outdated = |page: &Page| {
            page.kind == Kind::Detour && was_paused && page.log_length <= state.order.ledger.late_offset
        };
        let kept = self.pages.extract_if(.., |page| page.is_for(feed)).next();
        let next = match kept {
            Some(page) if !is_outdated(&page) => Next::Page(page),
            _ => match take_repaired_query(feed, shared) {
                Some(query) => Next::Query(query, Page { kind: Kind::Repaired, ..Page::new(feed, 0) }),
                None => next_page(feed, &state.order, shared),
            },
        };
        let Next::Page(page) = next else { return next };
        if features::MQTT.is_built && page.kind == Kind::Successors {
            successors::record(feed, &page.entries, page.has_more, &state.order.ledger, shared);
            return Next::Later;
        }
        read_page(feed, queue, page, &state.order, shared)
    }

    /// Keeps a page that the log has filled.
    fn on_page(&mut self, page: Page, shared: &Shared) {
        // The reader's queue may be too full for the page now. The reader has to wake the node when that
        // changes.
        shared.membership.event_bus().each_feed(&page.room, &mut |feed| {
            if page.is_for(feed) {
                feed.is_waiting_for_page = false;
            }
        });
        self.pages.push(page);
    }
}

/// Returns the page at a reader's bookmark, or the query for that page if it is not in memory.
fn next_page(feed: &Feed, order: &Order, shared: &Shared) -> Next {
    let from = feed.bookmark.unwrap_or_default();
    let end = order.ledger.counts.length;
    let mut found = shared.log.history().answer(&feed.room, &Query::FromOffset(from), Steady::MIN);
    if shared.log.has_disk() && from < end {
        // The memory is only a cache, so use its entries only as far as their offsets are contiguous.
        let mut next = from;
        let mut count = 0;
        // It has repaired messages at their former offsets, and a reader must not change between the two orders.
        let is_repaired = !shared.log.wants_lost_messages(&feed.room);
        let reordered = shared.log.reordered_offsets(&feed.room);
        for entry in &found.entries {
            if !entry.offsets().contains(&next) || (is_repaired && reordered.contains(&next)) {
                break;
            }
            next = entry.offsets().end;
            count += 1;
        }
        if count == 0 {
            // The query can skip entries that arrived well before the reader's start: no message arrives
            // before it is written, and the margin covers the longest time for which a message is held.
            let since = feed
                .start_point()
                .filter(|start_point| !start_point.is_resumed && from == 0)
                .and_then(StartPoint::last_read_at);
            let since = since.map_or(Steady::MIN, |since| since - millis(2 * limits::ORDER_MAX_WAIT));
            let pattern = feed.needed_pattern().cloned();
            return Next::Query(Query::FromOffset(from), Page { since, pattern, ..Page::new(feed, end) });
        }
        found.entries.truncate(count);
        found.continues_at =
            found.entries.last().filter(|last| last.offsets().end < end).map(|last| last.time);
    }
    Next::Page(Page::new(feed, end).with_entries(found))
}

/// Gives a reader the entries of a page. Returns what is left of the page, or the query for a detour.
fn read_page(feed: &mut Feed, queue: &mut Queue, mut page: Page, order: &Order, shared: &Shared) -> Next {
    let room = &feed.room.clone();
    let now = shared.clocks.time();
    let is_detour = page.kind != Kind::Log;
    let mut has_progressed = false;
    while let Some(entry) = page.entries.front() {
        let message = entry.message_info();
        let offsets = entry.offsets();
        let bookmark = feed.bookmark.unwrap_or_default();
        // The reader's queue has enough for now.
        if queue.is_filled() {
            return Next::Page(page);
        }
        if offsets.start > bookmark && !is_detour {
            skip_to(feed, queue, offsets.start, order, shared);
            continue;
        }
        if features::HISTORY.is_built && entry.is_stub() {
            let author = order.ledger.get(entry.run()).map(|run| &run.author);
            if !author.is_some_and(|author| feed.pass_unread(author, message.end, offsets, now, queue)) {
                // The message itself has to decide, so the page is read again without stubs.
                return Next::Query(Query::FromOffset(bookmark), Page::new(feed, order.ledger.counts.length));
            }
            page.entries.pop_front();
            continue;
        }
        let is_skipped_as_expired =
            is_optional_for(feed, entry) && shared.log.is_expired(room, entry, &shared.clocks);
        // The offset up to which the reader has read the log after this entry. A detour does not advance it.
        let mark = if is_detour { bookmark } else { offsets.end };
        let is_wanted = feed.wants(&message) && !is_skipped_as_expired;
        if is_wanted
            && (offsets.end <= bookmark) == (page.kind == Kind::Repaired)
            && let Some((_, origin)) = entry.offset
            && let Some(mut batch) =
                decode_batch(&shared.membership.privacy().private_rooms, room, entry, origin)
        {
            if !is_detour && let Some(query) = detour_query(feed, entry, &order.ledger) {
                return Next::Query(
                    query,
                    Page { kind: Kind::Detour, ..Page::new(feed, order.ledger.counts.length) },
                );
            }
            if awaits_earlier(feed, &batch, shared) {
                feed.is_paused = true;
                return Next::Page(page);
            }
            if queue.is_broker()
                && let Some(query) = successors::query(feed, message.end, &order.ledger)
            {
                return Next::Query(query, Page { kind: Kind::Successors, ..Page::new(feed, 0) });
            }
            present(room, &mut batch, shared);
            let is_late = !is_detour && order.ledger.was_overtaken(entry.run(), offsets.start);
            let age = shared.log.age_of(room, &batch, &shared.clocks);
            let is_first_of_run = feed.cursor().position(message.end.author, batch.place.run).is_none();
            if is_first_of_run {
                report_unseen_starts(feed, queue, bookmark, order, shared);
            }
            let appended = &Appended { offset: Some(offsets.start), is_late, ..batch.into() };
            let may_precede = &|author, run, other| order.ledger.run_order.may_precede(author, run, other);
            let mut delivery =
                Delivery { room, appended, mark, now, age, may_precede, cache: Cache::default() };
            // If a loss had to be reported first, the entry stays in the page for the next poll.
            if !feed.catch_up(&mut delivery, queue) {
                return Next::Page(page);
            }
        } else if !is_wanted {
            feed.leave_out(message.end, now);
        }
        // If the feed does not want the message now, it has received it or left it out, which is progress.
        if !feed.wants(&message) {
            has_progressed = true;
        }
        feed.bookmark = Some(mark);
        page.entries.pop_front();
    }
    finish_page(feed, queue, &page, has_progressed, order, shared);
    Next::Later
}

/// Decides how a reader continues after a page. `has_progressed` is set if the reader has got or left out any of
/// its messages.
fn finish_page(
    feed: &mut Feed,
    queue: &mut Queue,
    page: &Page,
    has_progressed: bool,
    order: &Order,
    shared: &Shared,
) {
    if page.kind == Kind::Repaired {
        feed.seeks_repaired |= has_progressed && page.has_more;
    } else if page.kind == Kind::Detour && !has_progressed {
        // The detour has given the reader nothing. Record that, or the same query would be repeated for ever.
        feed.fruitless_search = feed.bookmark.map(|bookmark| (bookmark, page.log_length));
    } else if page.kind == Kind::Log && !page.has_more {
        read_to(feed, queue, page.log_length, order, shared);
    }
}

/// Whether an entry may be left out for a reader once it has expired. That is so for a new follower if the
/// entry was in the log before the follower began, and for a reader without a cursor if the entry is from an
/// earlier start of the node. Any other reader would miss the entry.
fn is_optional_for(feed: &Feed, entry: &Entry) -> bool {
    match feed.start_point() {
        Some(start_point) => !start_point.is_resumed && entry.offsets().start < start_point.mark().offset,
        None => matches!(entry.offset, Some((_, Origin::Earlier))),
    }
}

/// Whether a reader's cursor has a position in a run.
fn has_begun(feed: &Feed, run: &Run) -> bool {
    let (author, run_id) = run.id();
    feed.cursor().position(author, run_id).is_some()
}

/// Whether a resumed reader has to wait before a batch, because earlier messages may still be fetched. This
/// happens if the node was stopped while it caught up: it has stored messages that follow missing ones, and
/// may have appended them to the log before the reader was back.
fn awaits_earlier(feed: &Feed, batch: &Batch, shared: &Shared) -> bool {
    let Some(state) = shared.log.logged(&feed.room).filter(|state| !state.has_caught_up) else {
        return false;
    };
    let is_resumed = feed.start_point().is_some_and(|start_point| start_point.is_resumed);
    if !is_resumed || !batch.is_earlier() || batch.author == shared.membership.local() {
        return false;
    }
    let author = author_of(&batch.author);
    let schedule = &shared.exchanges.schedule;
    // `leaves_run`: the batch belongs to another run than the one that the reader last read from this author,
    // and that run's end is unknown. No number shows whether its last messages are missing, so the reader
    // waits only while this node is asking its neighbours. A node without neighbours thus does not wait long.
    let leaves_run = feed.cursor().latest(author).is_some_and(|read| {
        read.next.run != batch.place.run
            && state.order.ledger.get((author, read.next.run)).is_none_or(|run| run.end == End::Open)
    });
    let awaits_first_exchange =
        shared.clocks.now() < state.joined_at + HISTORY_FIRST && !state.order.is_settled();
    let is_asking =
        awaits_first_exchange || schedule.is_running(&feed.room) || schedule.is_fetching(&feed.room);
    let lacks_earlier_messages = feed.missed_messages_before(batch) > 0;
    lacks_earlier_messages || (leaves_run && is_asking)
}

/// Moves a reader to the offset `end`, before which the history has nothing more. At the end of the log,
/// reports the last gaps.
fn read_to(feed: &mut Feed, queue: &mut Queue, end: u64, order: &Order, shared: &Shared) {
    if feed.bookmark < Some(end) {
        skip_to(feed, queue, end, order, shared);
    }
    if end < order.ledger.counts.length {
        return;
    }
    feed.end_skip();
    report_unseen_starts(feed, queue, end, order, shared);
    for run in order.ledger.runs() {
        if let Some(head) = head_for(feed, run, order, shared) {
            feed.is_paused = feed.missed_messages_before(&head) > 0 && awaits_earlier(feed, &head, shared);
            if feed.is_paused {
                return;
            }
            // `skip_to` reports the crash of a cut run at its `end_offset`. A late message moves that offset,
            // so the crash is checked here too.
            let is_cut = run.end == End::Unknown
                && has_begun(feed, run)
                && feed.start_point().is_some_and(|start_point| run.end_offset > start_point.offset);
            let is_heard = false;
            feed.report_gap(&Batch { is_cut, ..head }, is_heard, end, shared.clocks.time(), queue);
        }
    }
    feed.finish_catching_up(queue);
}

/// Moves a reader over offsets that the history does not have, and reports the runs that have ended there.
fn skip_to(feed: &mut Feed, queue: &mut Queue, end: u64, order: &Order, shared: &Shared) {
    let start = feed.bookmark.unwrap_or_default();
    feed.skip_to(end, order.ledger.forgotten_end);
    report_unseen_starts(feed, queue, start, order, shared);
    // A run may have messages from before and after this node joined. If the later part begins in the skipped
    // range, and the reader was there for it, its missing messages count as a loss for the reader.
    for run in order.ledger.runs() {
        // A floor is the exact number at which the reader began, unless its client has dropped positions.
        let first = MessageInfo::first_of(&run.head()).end;
        let begins_at_floor = feed.cursor().floor(first) > 0 && !feed.cursor().is_partial;
        let continues_at_floor = begins_at_floor && run.end_offset > start && !has_begun(feed, run);
        if let Some(PartSinceJoin { offset, number, written_until }) = run.since_join
            && ((start..end).contains(&offset) || continues_at_floor)
            && feed.was_present_for(&run.head(), offset, written_until)
        {
            feed.record_presence(&run.head(), number, shared.clocks.time());
        }
    }
    for run in order.ledger.runs().filter(|run| run.end_offset > start && run.end_offset <= end) {
        if let Some(head) = head_for(feed, run, order, shared) {
            let is_heard = run
                .since_join
                .is_some_and(|part| feed.was_present_for(&head, run.end_offset - 1, part.written_until));
            feed.report_gap(
                &Batch { is_cut: run.end == End::Unknown, ..head },
                is_heard,
                start,
                shared.clocks.time(),
                queue,
            );
        }
    }
}

/// Reports to a follower the unseen starts that this node has learnt of up to the bookmark. `cursor_offset`
/// is the offset that the follower's cursor gets.
fn report_unseen_starts(
    feed: &mut Feed,
    queue: &mut Queue,
    cursor_offset: u64,
    order: &Order,
    shared: &Shared,
) {
    for run in order.ledger.runs() {
        if let Some(unseen) = run.unseen
            && Some(unseen.offset) <= feed.bookmark
            && feed.misses_start(&run.head(), unseen.until)
        {
            let mut first = presented_head(&feed.room, run, shared);
            first.place.number = unseen.messages;
            first.is_cut = run.end == End::Unknown && unseen.messages == run.next_number;
            feed.report_unseen_start(&first, cursor_offset, shared.clocks.time(), queue);
        }
    }
}

/// Returns the head of a run, if a follower may have missed some of the run's messages. The *head* is a batch
/// without messages that shows how far the author has counted.
fn head_for(feed: &Feed, run: &Run, order: &Order, shared: &Shared) -> Option<Batch> {
    let start_point = feed.start_point()?;
    // A run that the follower has not begun to read concerns it if both of the following hold. A cursor is
    // native if its offsets are those of this node's log, so only then do they show whether the run has
    // grown.
    let may_have_grown = run.end_offset > start_point.offset || !start_point.is_native;
    let is_in_wanted_period = start_point.is_resumed || run.last_written_at >= order.listening.start;
    let concerns_follower = has_begun(feed, run) || (may_have_grown && is_in_wanted_period);
    concerns_follower.then(|| presented_head(&feed.room, run, shared))
}

/// Returns the head of a run, with its author's name as readers see it.
fn presented_head(room: &Room, run: &Run, shared: &Shared) -> Batch {
    let mut head = run.head();
    if features::HISTORY.is_built && head.nick.is_none() {
        // The disk has no names of a private room's members.
        head.nick = shared.membership.names().nick_of(&run.author).or_else(|| "a member".parse().ok());
    }
    present(room, &mut head, shared);
    head
}

/// Returns the query for the unread messages that an entry's author wrote before the entry, but that were
/// appended after it.
fn detour_query(feed: &Feed, entry: &Entry, ledger: &Ledger) -> Option<Query> {
    let offsets = entry.offsets();
    let (author, entry_run) = entry.run();
    let next_unread_in = |run_id| feed.cursor().position(author, run_id).map(|read| read.next.number);
    let has_late_messages_after_entry = ledger.late_offset >= offsets.end;
    if !feed.is_follower() || !has_late_messages_after_entry {
        return None;
    }
    // A search from this bookmark has found nothing, and no late message was appended since.
    let is_known_fruitless = feed.fruitless_search.is_some_and(|(bookmark, log_length)| {
        feed.bookmark == Some(bookmark) && log_length > ledger.late_offset
    });
    let has_read_up_to_entry = next_unread_in(entry_run) >= Some(entry.place.number);
    if is_known_fruitless || has_read_up_to_entry {
        return None;
    }

    let is_not_newer = |run: &&Run| {
        let (_, run_id) = run.id();
        // If the order of two runs is forgotten, a run counts as earlier only if both its ID and its age
        // agree on that.
        let seems_earlier = run_id < entry_run && run.last_written_at <= entry.said.at;
        run_id == entry_run || ledger.run_order.precedes(author, run_id, entry_run).unwrap_or(seems_earlier)
    };
    // The author's runs that still have messages after the entry in the log, although they are the entry's
    // own run or an earlier one.
    let late_runs = || {
        ledger.runs().filter(|run| run.end_offset > offsets.end && run.id().0 == author).filter(is_not_newer)
    };
    // Whether the cursor can keep the positions for a detour: through the entry's own run if `is_entry_run`,
    // and otherwise through the author's earlier runs.
    let fits_cursor = |is_entry_run: bool| {
        let runs = late_runs().filter(|run| (run.id().1 == entry_run) == is_entry_run);
        let end = runs.map(|run| run.end_offset).max();
        end.is_some_and(|end| keeps_positions(feed.cursor(), author, offsets.end..end, ledger))
    };
    let entry_run_fits = fits_cursor(true);
    let earlier_runs_fit = fits_cursor(false);

    let mut wants = Vec::new();
    for (_, run_id) in late_runs().map(Run::id) {
        // Of the entry's own run, only the messages before the entry are wanted.
        let (fits, end_number) = if run_id == entry_run {
            (entry_run_fits, entry.place.number)
        } else {
            (earlier_runs_fit, u32::MAX)
        };
        let numbers = next_unread_in(run_id).unwrap_or(0)..end_number;
        if fits && !numbers.is_empty() {
            wants.push(Want { run: (author, run_id), numbers, only_chat: false, since: Steady::MIN });
        }
    }
    (!wants.is_empty()).then_some(Query::Messages {
        wants,
        after: Timestamp::default(),
        max_bytes: QUERY_BYTES,
    })
}

/// Whether a client's cursor has the capacity to keep an author's new positions while the reader passes some
/// offsets. Otherwise a reader that resumes on the way would get the messages of a detour again where the log
/// has them, so those messages are delivered late instead.
fn keeps_positions(cursor: &Cursor, author: Author, offsets: Range<u64>, ledger: &Ledger) -> bool {
    let mut author_positions = 0;
    let mut other_positions = 0;
    for run in ledger.runs().filter(|run| run.end_offset > offsets.start) {
        // The gap for a crash takes a position, too.
        let positions = 1 + usize::from(run.end == End::Unknown);
        if run.id().0 != author {
            other_positions += positions;
        } else if run.end_offset <= offsets.end {
            author_positions += positions;
        }
    }
    author_positions < cursor.capacity_for(author, other_positions)
}
