//! Gives held messages to the readers that may get them [ahead of the log](crate::overtaking).

use libp2p::PeerId;
use warren_model::{
    Room,
    batch::{Appended, Batch},
    dating::Steady,
};

use crate::{
    delivery::{Cache, Delivery},
    feed::Feed,
    order::Order,
    overtaking::HeldMessages,
    queue::Queue,
    service::{large::References, presentation::present_new, shared::Shared},
};

/// Recent messages for which a reader waits, and which the fetch of the past would bring last.
#[derive(Clone, Copy)]
pub(crate) struct AwaitedNews {
    pub author: PeerId,
    /// The messages were written since this time.
    pub since: Steady,
}

/// One pass over the readers of a room.
struct Offer<'a> {
    room: &'a Room,
    order: &'a Order,
    held: &'a [HeldMessages<'a>],
    shared: &'a Shared,
    references: &'a mut References,
    awaited: Option<AwaitedNews>,
}

/// Offers a room's held messages to all readers. Returns what the reader that began last still waits for.
pub(crate) fn offer_held(room: &Room, references: &mut References, shared: &Shared) -> Option<AwaitedNews> {
    debug_assert!(shared.log.is_drained(), "held messages follow those of the log");
    let order = &shared.log.logged(room)?.order;
    let held = &order.held_messages();
    let mut offer = Offer { room, order, held, shared, references, awaited: None };
    shared.membership.event_bus().each_reader(&mut |feeds, queue| {
        offer.offer_to(feeds.iter_mut().find(|feed| feed.room == *room), queue);
    });
    offer.awaited
}

impl Offer<'_> {
    fn offer_to(&mut self, mut feed: Option<&mut Feed>, queue: &mut Queue) {
        // A reader that is behind has to read the log first.
        if feed.as_ref().is_some_and(|feed| feed.bookmark.is_some()) {
            return;
        }
        if queue.is_broker() {
            // The server's cursor is that of its persistent sessions, which want the past.
            if feed.take().is_none() {
                return;
            }
        }
        queue.forget_appended(self.room, self.held);
        let clocks = &self.shared.clocks;
        for held in self.held {
            let readable = match &mut feed {
                Some(feed) => {
                    feed.pin_positions_ahead(held);
                    feed.readable(held)
                }
                None => queue.readable(held, clocks.now(), clocks.steady()),
            };
            if let Some(since) = readable.awaits_since
                && self.awaited.is_none_or(|other| other.since < since)
            {
                self.awaited = Some(AwaitedNews { author: held.author, since });
            }
            for batch in readable.batches {
                // The batch stays held, and is offered again.
                if !queue.has_space_for(batch) {
                    break;
                }
                self.push(batch, feed.as_deref_mut(), queue);
            }
        }
    }

    fn push(&mut self, batch: &Batch, feed: Option<&mut Feed>, queue: &mut Queue) {
        let Offer { room, order, shared, .. } = *self;
        let clocks = &shared.clocks;
        self.references.note_large(room, batch, shared);
        let mut appended = Appended::from(batch.clone());
        present_new(room, &mut appended.batch, shared);
        let mut delivery = Delivery {
            room,
            appended: &appended,
            mark: order.ledger.counts.length,
            now: clocks.time(),
            age: shared.log.age_of(room, batch, clocks),
            may_precede: &|author, run, other| order.ledger.run_order.may_precede(author, run, other),
            cache: Cache::default(),
        };
        match feed {
            Some(feed) => feed.push_ahead(&mut delivery, queue),
            None => queue.push_ahead(&mut delivery, clocks.now(), clocks.steady()),
        }
    }
}
