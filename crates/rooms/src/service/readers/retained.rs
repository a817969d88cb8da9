//! Gives a room's retained values to a reader or a client, a bounded part at a time so that the node is not
//! blocked. A `Walk` records how far the recipient has come. It goes in passes: the first covers all values,
//! and each later one those that have arrived since.

use std::sync::Arc;

use warren_history::{
    Early, Entry, Found, History, Query, Walk,
    limits::{QUERY_BYTES, QUERY_ENTRIES},
};
use warren_model::{
    Content, Room,
    batch::{Batch, Origin},
    event::Event,
};

use crate::{
    answer::Retained,
    error::RoomError,
    feed::Feed,
    limits::FEED_BYTES,
    queue::Queue,
    service::{
        Rooms,
        presentation::presented_value,
        privacy::decode_batch,
        shared::Shared,
        tasks::{self, Task},
    },
};

/// Maximum number of history entries that are scanned for one reader before other events get a turn.
const FEED_SCANS_PER_TURN: usize = 4096;

/// The cost of decoding an entry, as a number of scanned entries. It counts towards [`FEED_SCANS_PER_TURN`].
const FEED_DECODE_COST: usize = 32;

/// The state of a reader after [`give_retained`].
pub(super) enum Walked {
    /// The reader has all retained values that it wants.
    All,
    /// The reader gets more values in a later turn.
    Part,
    /// The next values are [shed](Entry::shed_bytes), and this query reads them.
    ToShed(Query),
}

/// The result of [`continue_walk`].
struct Step {
    walk: Walk,
    /// The query for the shed values at which the walk has stopped.
    query: Option<Query>,
    /// The number of values that were skipped because the disk could not be read.
    unreadable_count: u32,
    /// The number of values that were skipped because this node has lost their keys.
    keyless_count: u32,
}

/// Gives a reader some retained values, if it wants any. `loaded` is the answer to the latest
/// [`Walked::ToShed`].
pub(super) fn give_retained(feed: &mut Feed, queue: &mut Queue, loaded: &[Entry], shared: &Shared) -> Walked {
    let Some(previous_walk) = feed.walk() else { return Walked::All };
    let room = &feed.room.clone();
    let max_bytes = queue.max_read_ahead_bytes().min(QUERY_BYTES);
    let state = shared.log.logged(room);
    let history = shared.log.history();
    let mut give = |batch: Batch, entry: &Entry| {
        let data = batch.message.as_ref().and_then(|message| message.content.data());
        // Pass on a value always, but a deletion only if the reader may have got a value to delete. The
        // history numbers retained values as they arrive, and `first_serial` is the number of this subject's
        // first value. So the test is whether the subject existed during an earlier pass.
        let is_value = data.is_some_and(|data| !data.bytes.is_empty());
        if is_value || previous_walk.was_in_earlier_pass(entry.first_serial, history.serial) {
            let is_on_disk = shared.log.has_disk()
                && !shared.log.is_expired(room, entry, &shared.clocks)
                && state.is_some_and(|state| state.order.ledger.has(entry.author(), entry.place));
            let is_stored = is_on_disk || history.is_message(room, entry.time, &entry.id);
            feed.queue_retained(&batch, &entry.message_info(), is_stored, queue);
        }
        !queue.is_filled()
    };
    let Step { mut walk, query, unreadable_count, keyless_count } =
        continue_walk(room, previous_walk, (loaded, max_bytes), &mut give, shared);
    if unreadable_count + keyless_count > 0 {
        push_gap(room, unreadable_count + keyless_count, queue);
    }
    // After its first pass, the reader gets new values as they arrive, whether or not the node keeps them.
    let dropped = history.dropped_values(room);
    let lacks_values = dropped.has_any || shared.log.has_lost_values(room) || shared.are_values_overdue(room);
    let has_missed_values = if previous_walk.from.is_none() { lacks_values } else { dropped.has_fetched };
    if has_missed_values && walk.bookmark.is_none() && !walk.has_got_gap {
        walk.has_got_gap = true;
        let unknown_count = 0;
        push_gap(room, unknown_count, queue);
    }
    feed.on_walked(walk, queue);
    match query {
        Some(query) => Walked::ToShed(query),
        None if walk.bookmark.is_some() => Walked::Part,
        None => Walked::All,
    }
}

/// Notifies a reader that it does not get `count` retained values.
fn push_gap(room: &Room, count: u32, queue: &mut Queue) {
    let gap = Event::Gap { room: room.clone(), peer: None, nick: None, count, is_of_leaf: false };
    queue.push_at(Arc::new(gap), None);
}

impl Rooms {
    /// Answers the MQTT server with the next values and deletions of a walk, or without a walk with the
    /// subjects of all of them.
    pub fn list_retained(
        &mut self,
        room: Room,
        walk: Option<Walk>,
        respond: impl FnOnce(Result<Retained, RoomError>) + Send + 'static,
    ) {
        let shared = &mut self.shared;
        match (shared.membership.resolve_room(Some(room)), walk) {
            (Err(refusal), _) => respond(Err(refusal)),
            (Ok(room), None) => respond(Ok(Retained::Subjects(shared.log.history().subjects(&room)))),
            (Ok(room), Some(walk)) => {
                shared.want_history(&room);
                let run = |task| async move { respond(next_values(&task, walk).await) };
                tasks::spawn(room, run, shared);
                self.route_answers();
            }
        }
    }

    /// Answers the MQTT server with the payloads of some subjects, which are given as hashes. A subject
    /// without a value has an empty payload.
    pub fn payloads(
        &mut self,
        room: &Room,
        subjects: Vec<u64>,
        respond: impl FnOnce(Result<Vec<Vec<u8>>, RoomError>) + Send + 'static,
    ) {
        let run = |task| async move { respond(read_payloads(&task, subjects).await) };
        tasks::spawn(room.clone(), run, &mut self.shared);
        self.route_answers();
    }
}

/// Continues a walk up to the first values, and reads those from the disk if they are shed.
async fn next_values(task: &Task, mut walk: Walk) -> Result<Retained, RoomError> {
    let mut loaded = Vec::new();
    loop {
        let (step, messages) = task
            .with(move |room, rooms| {
                let shared = &rooms.shared;
                let mut messages = Vec::new();
                let mut collect = |batch: Batch, entry: &Entry| {
                    let age = shared.log.age_of(room, &batch, &shared.clocks);
                    let early_key = (entry.early == Some(Early::AwaitsMessage)).then(|| batch.winner_key());
                    messages
                        .extend(batch.message.map(|message| (*message, batch.standing.rank, age, early_key)));
                    true
                };
                // The next request reads again what this one does not use, so ask for no more than one turn
                // uses.
                let step = continue_walk(room, walk, (&loaded, FEED_BYTES), &mut collect, shared);
                (step, messages)
            })
            .await;
        walk = step.walk;
        match step.query {
            _ if step.unreadable_count > 0 => return Err(unreadable_values()),
            Some(query) if messages.is_empty() => loaded = task.query(query).await.entries,
            _ => return Ok(Retained::Values(messages, Box::new(walk))),
        }
    }
}

/// Reads the payloads for [`Rooms::payloads`].
async fn read_payloads(task: &Task, subjects: Vec<u64>) -> Result<Vec<Vec<u8>>, RoomError> {
    let wanted = subjects.clone();
    let select = move |room: &Room, history: &History| {
        let values = wanted.iter().filter_map(|subject| history.retained_value(room, *subject));
        Found { entries: values.cloned().collect(), ..Found::default() }
    };
    let mut values = with_envelopes(task, select).await?.entries.into_iter().peekable();
    let payloads = task.with(move |room, rooms| {
        let private_rooms = &rooms.shared.membership.privacy().private_rooms;
        let mut payload = |subject: u64| {
            let entry = values.next_if(|entry| entry.subject == subject)?;
            let batch = decode_batch(private_rooms, room, &entry, Origin::Earlier)?;
            Some(batch.message?.content.data()?.bytes.clone())
        };
        subjects.into_iter().map(|subject| payload(subject).unwrap_or_default()).collect()
    });
    Ok(payloads.await)
}

/// Returns the retained values that `select` picks, and reads the envelopes of shed ones from the disk. The
/// values are selected again after each read, since others may have replaced them meanwhile.
pub(crate) async fn with_envelopes(
    task: &Task,
    select: impl FnOnce(&Room, &History) -> Found + Clone + Send + 'static,
) -> Result<Found, RoomError> {
    let mut loaded = Vec::new();
    loop {
        let select = select.clone();
        let found = task.with(move |room, rooms| select(room, rooms.shared.log.history())).await;
        let entries: Option<Vec<Entry>> =
            found.entries.iter().map(|entry| entry.with_envelope(&loaded)).collect();
        match entries {
            Some(entries) if entries.iter().any(Entry::is_shed) => return Err(unreadable_values()),
            Some(entries) => return Ok(Found { entries, ..found }),
            None => {
                let query = Query::for_shed(&mut found.entries.iter(), usize::MAX);
                loaded = task.query(query.ok_or_else(unreadable_values)?).await.entries;
            }
        }
    }
}

/// Returns the refusal of a request for shed values while the disk cannot be read.
fn unreadable_values() -> RoomError {
    RoomError::File("the retained messages on disk cannot be read; 'warren status' says what to do".into())
}

/// Passes the next retained values and deletions to `recipient`, until it returns `false`, this turn's work
/// is done, or a shed value is not among the `loaded` ones. The query for more asks for about `max_bytes`.
fn continue_walk(
    room: &Room,
    mut walk: Walk,
    (loaded, max_bytes): (&[Entry], usize),
    recipient: &mut dyn FnMut(Batch, &Entry) -> bool,
    shared: &Shared,
) -> Step {
    let history = shared.log.history();
    // Counted in scanned entries. Decoding costs extra, and `FEED_BYTES` of payload use up a whole turn.
    let mut work = 0;
    let mut unreadable_count = 0;
    let mut keyless_count = 0;
    for entry in history.retained_after(room, &walk.begin(history.serial)) {
        let mut wants_more = true;
        if walk.has(entry.serial, history.serial) {
            let Some(entry) = entry.with_envelope(loaded) else {
                let rest = history.retained_after(room, &walk.begin(history.serial)).take(QUERY_ENTRIES);
                let query = Query::for_shed(
                    &mut rest.filter(|next| walk.has(next.serial, history.serial)),
                    max_bytes,
                );
                return Step { walk, query, unreadable_count, keyless_count };
            };
            unreadable_count += u32::from(entry.is_shed());
            keyless_count += u32::from(shared.has_lost_key(room, &entry));
            if let Some(mut batch) = presented_value(room, &entry, shared) {
                if let Some(Content::Data(data)) = batch.message.as_mut().map(|message| &mut message.content)
                {
                    data.is_retained = true;
                    let bytes_per_scan = FEED_BYTES / FEED_SCANS_PER_TURN;
                    work += FEED_DECODE_COST + data.bytes.len() / bytes_per_scan;
                }
                wants_more = recipient(batch, &entry);
            }
        }
        walk.bookmark = Some((entry.time, entry.id));
        work += 1;
        if !wants_more || work > FEED_SCANS_PER_TURN {
            return Step { walk, query: None, unreadable_count, keyless_count };
        }
    }
    // The pass is complete. The next one begins with the values that have arrived during this one.
    Step {
        walk: Walk { bookmark: None, from: Some(walk.until), ..walk },
        query: None,
        unreadable_count,
        keyless_count,
    }
}
