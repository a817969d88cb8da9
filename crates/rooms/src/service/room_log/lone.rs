//! Tracks the *lone* values: retained values that this node wrote while no member was connected, and so
//! without knowing the room's current values. If a lone value loses to a value that turns out to be older,
//! readers disregard the older value, and `Sending::republish_lone_values` writes the lone value once more.
//!
//! For example, a member sets `lamp` to `on` with version 7. Later this node, alone, sets it to `off`, and
//! has only a lower version to give. When they meet, `on` wins although it is older, so this node writes
//! `off` again with a version above 7.

use std::time::{Duration, Instant};

use warren_base::mutex::Mutex;
use warren_history::Entry;
use warren_model::{
    Data, MessageId, Room, Version,
    batch::{Batch, Origin, Standing},
    cursor::author_of,
    dating::Steady,
    limits::CLOCK_FOLLOWED,
    series::HEADER_BYTES,
};

use super::RoomLog;
use crate::service::clocks::Clocks;

/// Maximum bytes of the retained values that a node wrote while it was alone in a room, and may have to
/// repeat. The states of 500 devices fit.
const LONE_BYTES: usize = 256 * 1024;

/// Maximum bytes that each of those values takes beside its payload.
const LONE_VALUE_BYTES: usize = 448;

/// How long such a value counts as later than one of unknown age: as long as a node may take to connect after
/// its start.
const LONE_RECENT: Duration = Duration::from_secs(60);

/// A value that this node wrote while it was alone.
pub(super) struct LoneValue {
    /// The hash of the subject.
    subject: u64,
    id: MessageId,
    data: Data,
    /// The client that has written the value.
    client: u32,
    /// When the value was written, which gives its age.
    written_at: Instant,
    /// The same moment in steady time, in which the history dates the rivals.
    written_at_steady: Steady,
    /// Whether the node had no value of the subject at that time.
    had_no_value: bool,
    /// The rival value that readers disregard. The decision holds even if the clock is set afterwards.
    overruled_rival: Mutex<MessageId>,
}

impl RoomLog {
    /// Records a retained value that this node has sent and stored, if the node `is_alone`. An earlier lone
    /// value of the subject is forgotten in any case.
    ///
    /// `version_to_exceed` is the version that the value had to beat, or 0 if the node knew no value of the
    /// subject.
    pub(crate) fn track_lone_value(
        &mut self,
        room: &Room,
        batch: &Batch,
        is_alone: bool,
        version_to_exceed: Version,
        clocks: &Clocks,
    ) {
        let Some((data, id)) = retained_value(batch) else { return };
        let Some(state) = self.rooms.get_mut(room) else { return };
        let lone_values = &mut state.lone_values;
        let subject = data.subject.hash();
        lone_values.retain(|other| other.subject != subject);
        // A value with MQTT properties, which follow the header in `data.series`, is not repeated. Only the
        // envelopes of a series can carry properties, and a second copy would have no position in that
        // series.
        let has_properties = data.series.len() > HEADER_BYTES;
        if !is_alone || has_properties {
            return;
        }
        let used_bytes: usize =
            lone_values.iter().map(|value| value.data.bytes.len() + LONE_VALUE_BYTES).sum();
        if used_bytes < LONE_BYTES
            && let Origin::Client(client) = batch.origin
            && let Some(entry) = self.history.retained_value(room, subject)
        {
            lone_values.push(LoneValue {
                subject,
                id,
                data: Data { series: Vec::new(), ..data.clone() },
                client,
                written_at: clocks.now(),
                written_at_steady: entry.said.at,
                had_no_value: version_to_exceed.0 == 0,
                overruled_rival: Mutex::default(),
            });
        }
    }

    /// Returns whether a batch has won or lost against the other values of its subject, if it is a retained
    /// value.
    pub(crate) fn standing(&self, room: &Room, batch: &Batch, clocks: &Clocks) -> Standing {
        let Some((data, id)) = retained_value(batch) else { return Standing::default() };
        let history = &self.history;
        let subject = data.subject.hash();
        let mut lone_values = self.rooms.get(room).into_iter().flat_map(|state| &state.lone_values);
        let competing = lone_values.find(|own| own.subject == subject && own.id != id && !batch.is_own());
        // Readers that have a lone value must not go back to an older value: neither to one that the lone
        // value overrules, nor to one from the history that is no longer current.
        let is_superseded = || {
            batch.is_earlier()
                && history.retained_value(room, subject).is_some_and(|current| current.id != id)
        };
        if let Some(own) = competing
            && (self.overrules(room, own, clocks) || is_superseded())
        {
            // Report the batch as having lost: it has the lowest rank, and its winner is at the log's start.
            return Standing { rank: 0, winner_offset: Some(0), ..Standing::default() };
        }
        history.standing(room, subject, &id)
    }

    pub(super) fn has_lone_value(&self, room: &Room, subject: u64) -> bool {
        self.logged(room).is_some_and(|state| state.lone_values.iter().any(|own| own.subject == subject))
    }

    pub(crate) fn lone_value_count(&self, room: &Room) -> usize {
        self.logged(room).map_or(0, |state| state.lone_values.len())
    }

    /// Forgets the oldest lone value. Returns it with its client if it has to be written again.
    pub(crate) fn take_lone_to_repeat(&mut self, room: &Room, clocks: &Clocks) -> Option<(Data, u32)> {
        let own =
            self.rooms.get_mut(room).filter(|state| !state.lone_values.is_empty())?.lone_values.remove(0);
        self.overrules(room, &own, clocks).then_some((own.data, own.client))
    }

    /// Whether a lone value has lost to a value that was written before it, and so overrules that value.
    fn overrules(&self, room: &Room, own: &LoneValue, clocks: &Clocks) -> bool {
        let history = &self.history;
        let is_earlier = |rival: &Entry| {
            if rival.said.is_exact {
                return rival.said.at < own.written_at_steady;
            }
            // Without an exact age of the rival, its author's clock decides. A rival that is dated in the
            // future counts as earlier only for a short while, and only if this node had no value.
            let lone_age = clocks.now() - own.written_at;
            let is_by_this_node = rival.author() == author_of(&self.local);
            let is_dated_earlier = rival.shown_ms() < history.now.back(lone_age).ms();
            let is_dated_in_future = rival.shown_ms() > history.now.ahead(CLOCK_FOLLOWED).ms();
            let is_future_date_doubted = own.had_no_value && lone_age < LONE_RECENT;
            is_by_this_node || is_dated_earlier || (is_dated_in_future && is_future_date_doubted)
        };
        let Some(rival) = history.retained_value(room, own.subject).filter(|current| current.id != own.id)
        else {
            return false;
        };
        // A rival that gossip has delivered is not overruled, since its writer may have seen this node's
        // value.
        if !matches!(rival.offset, Some((_, Origin::Gossip))) && is_earlier(rival) {
            *own.overruled_rival.lock() = rival.id;
        }
        *own.overruled_rival.lock() == rival.id
    }
}

/// Returns the data and the ID of a batch, if it is a retained value.
fn retained_value(batch: &Batch) -> Option<(&Data, MessageId)> {
    let message = batch.message.as_ref()?;
    Some((message.content.data().filter(|data| data.is_retained)?, message.id))
}
