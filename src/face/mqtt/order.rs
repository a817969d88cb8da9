//! Restores the order of each other node's envelopes. After an outage gossip brings the new ones at once, and the comparison of
//! histories brings those in between some seconds later. Pure.

use libp2p::PeerId;

use super::Uptime;
use crate::{api::Message, limits, rooms::Data};

#[derive(Default)]
pub(super) struct Order {
    /// The one that was silent longest is first.
    series: Vec<Series>,
}

struct Series {
    author: Option<PeerId>,
    id: u32,
    /// The number of the envelope whose turn it is.
    next: u32,
    /// An envelope has had its turn: all later ones are news.
    has_begun: bool,
    /// The latest is first. Each has the time until which it waits.
    held: Vec<(Message, Uptime)>,
    /// Of the held envelopes.
    bytes: usize,
}

impl Order {
    /// Takes an envelope for [`Self::next`]. `is_history`: it may be from before this node started. Returns `false` if it is that,
    /// or has no place in a series.
    pub(super) fn push(&mut self, message: &Message, is_history: bool, now: Uptime) -> bool {
        let Some(position) = message.content.data().and_then(Data::position) else { return false };
        let (author, id) = (message.author, position.series);
        let mut series = match self.series.iter().position(|other| other.id == id && other.author == author) {
            Some(at) => self.series.remove(at),
            None => Series { author, id, next: 0, has_begun: false, held: Vec::new(), bytes: 0 },
        };
        let has_many = self.series.iter().filter(|other| other.author == author).count()
            >= limits::MQTT_SERIES_PER_AUTHOR;
        if has_many || self.series.len() >= limits::MQTT_SERIES {
            let makes_way = |other: &Series| other.held.is_empty() && (!has_many || other.author == author);
            let Some(at) = self.series.iter().position(makes_way) else { return false };
            self.series.remove(at);
        }
        let ahead = series.ahead(message);
        let is_news = !is_history || series.has_begun && ahead >= 0;
        if is_news {
            let at = series.held.partition_point(|(other, _)| series.ahead(other) > ahead);
            // The gap before it is known since the first later envelope arrived.
            let give_up = series.held[..at].last().map_or(now.after(limits::MQTT_GAP), |later| later.1);
            series.held.insert(at, (message.clone(), give_up));
            series.bytes += size(message);
        } else if ahead >= 0 {
            series.next = position.number.wrapping_add(1);
        }
        self.series.push(series);
        is_news
    }

    /// The next envelope whose turn it is, and how many before it were given up. `None` for one that arrives after that: it has its
    /// turn at once.
    pub(super) fn next(&mut self, now: Uptime) -> Option<(Message, Option<u32>)> {
        let sizes = self.series.iter().map(|series| series.bytes);
        let is_full = sizes.clone().sum::<usize>() > limits::MQTT_HELD_BYTES;
        let largest = sizes.max()?;
        for series in &mut self.series {
            let Some((first, give_up)) = series.held.last() else { continue };
            let ahead = series.ahead(first);
            if ahead <= 0 || *give_up <= now || is_full && series.bytes == largest {
                let (message, _) = series.held.pop()?;
                series.bytes -= size(&message);
                if series.held.is_empty() {
                    series.held = Vec::new();
                }
                let skipped = u32::try_from(ahead).ok();
                series.next = series.next.wrapping_add(skipped.map_or(0, |skipped| skipped + 1));
                let had_begun = std::mem::replace(&mut series.has_begun, true);
                return Some((message, if had_begun { skipped } else { Some(0) }));
            }
        }
        None
    }

    /// When a gap is given up.
    pub(super) fn due(&self) -> Option<Uptime> {
        self.series.iter().filter_map(|series| Some(series.held.last()?.1)).min()
    }
}

impl Series {
    /// How many envelopes have their turn before this one. Negative: its turn is over.
    fn ahead(&self, message: &Message) -> i32 {
        let position = message.content.data().and_then(Data::position);
        position.map_or(0, |position| position.number.wrapping_sub(self.next).cast_signed())
    }
}

fn size(message: &Message) -> usize {
    size_of::<Message>() + message.content.size()
}
