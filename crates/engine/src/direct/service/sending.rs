//! Offers waiting direct messages to their next hops: the recipient, or its mailbox.
//!
//! `update_routes` keeps a [`MailRoute`] for each hop that has direct messages waiting, `dispatch` dials the
//! hops and sends the offers, and `on_offered` handles the verdicts. A recipient's [`Card`] names its
//! mailbox.

use std::{io, time::Instant};

use futures::AsyncReadExt;
use libp2p::{Multiaddr, PeerId};
use warren_base::{rate_limit::Rate, timeout::io_timeout};
use warren_model::{MessageId, event::MailState};
use warren_net::internal::{
    connections::address_book::Source,
    protocols::{Lease, frame},
};
use warren_peers::Connections;

use super::{Mail, Outcome, admit};
use crate::{
    direct::{
        limits,
        route::MailRoute,
        store::StoredMessage,
        wire::{Card, Request, Verdict},
    },
    directory::{Directory, Seen},
};

/// The rate limit for typing notifications to one peer.
const TYPING: Rate = Rate { burst: 1, interval: limits::TYPING_INTERVAL };

/// A route that has direct messages to deliver, with the state of its I/O.
pub(super) struct ActiveRoute {
    route: MailRoute,
    /// While this lease exists, the node keeps dialling the hop.
    lease: Option<Lease>,
    /// The direct message that is being offered, with the number of the attempt. A hop is offered one direct
    /// message at a time.
    current_offer: Option<(MessageId, u32)>,
}

impl Mail {
    /// Handles a peer that has identified itself over a new connection, which carries new streams from now
    /// on.
    pub(crate) fn on_connected(&mut self, peer: PeerId, now: Instant) {
        self.retry_routes_to(&peer, now);
        if !self.protocol.has_room() {
            return;
        }
        // An attempt may be stuck on a connection that has died unnoticed, so allow a new one.
        for active in self.routes.iter_mut().filter(|active| active.route.hop == peer) {
            active.current_offer = None;
        }
        // Ask the mailbox whether it is configured to hold this node's mail. A request with an owner and no
        // direct message means that.
        if self.config.is_mailbox(&peer)
            && let Some(Card { token, .. }) = self.card()
        {
            let request = Request { message: Vec::new(), owner: self.store.local.to_bytes(), token };
            self.request(peer, request, |_, result| match result {
                Ok(Verdict::Refused) => Outcome::MailboxRefused,
                Ok(_) => Outcome::MailboxConfirmed,
                Err(_) => Outcome::Nothing,
            });
        }
    }

    /// Retries the routes to a peer, and those through it, at once.
    pub(super) fn retry_routes_to(&mut self, peer: &PeerId, now: Instant) {
        for ActiveRoute { route, lease, .. } in &mut self.routes {
            if route.hop == *peer || route.to == *peer {
                route.wake(now);
                // The next lease starts without back-off, and with the current address of the mailbox.
                *lease = None;
                self.due = Some(now);
            }
        }
    }

    /// Whether typing notifications are exchanged with a peer. They are only within an existing conversation.
    pub(super) fn exchanges_typing(&self, peer: &PeerId) -> bool {
        self.config.has_typing && self.store.messages.iter().any(|message| message.peer() == peer)
    }

    /// Sends a typing notification, without dialling or retrying.
    pub(super) fn send_typing(&mut self, peer: PeerId, now: Instant) {
        if self.exchanges_typing(&peer)
            && self.protocol.has_room()
            && admit(&mut self.rates.typing_out, &TYPING, peer, now)
        {
            // An empty request means that this node's user is typing.
            self.request(peer, Request::default(), |_, _| Outcome::Nothing);
        }
    }

    /// Drops obsolete routes, and gives each waiting direct message a route to its recipient. A direct
    /// message also gets a route to the mailbox if the recipient is not connected or an offer to it has
    /// failed.
    pub(super) fn update_routes(&mut self, connections: &Connections, seen: &Seen, now: Instant) {
        let Self { store, routes, .. } = self;
        routes.retain(|ActiveRoute { route, current_offer, .. }| {
            // The recipient may have changed its mailbox.
            let is_hop_valid = route.hop == route.to
                || card_of(seen, &route.to).is_some_and(|(_, mailbox, _)| mailbox == route.hop);
            current_offer.is_some()
                || is_hop_valid && store.messages.iter().any(|message| route.carries(message))
        });
        for message in store.messages.iter().filter(|message| message.is_pending()) {
            let has_failed = route_for(routes, message, message.to, now).failures > 0;
            let is_unreachable = has_failed || !connections.table.has(&message.to);
            let can_deposit = message.state == MailState::Sent && message.from == store.local;
            if is_unreachable
                && can_deposit
                && let Some((_, mailbox, _)) = card_of(seen, &message.to)
                && mailbox != store.local
            {
                route_for(routes, message, mailbox, now);
            }
        }
    }

    /// Dials the hops, and offers a direct message to each hop that is ready.
    pub(super) fn dispatch(&mut self, connections: &mut Connections, seen: &Seen, now: Instant) {
        for at in 0..self.routes.len() {
            let ActiveRoute { route, lease, .. } = &mut self.routes[at];
            if let Some(due) = route.poll(now) {
                self.due = Some(self.due.map_or(due, |other| other.min(due)));
            }
            let hop = route.hop;
            // A mailbox does not dial its owners. They dial it.
            if route.dial_until.is_none() || route.from != self.store.local {
                *lease = None;
            } else if lease.is_none() {
                if let Some((_, mailbox, addr)) = card_of(seen, &route.to) {
                    // The address comes from a third party, the recipient, so it is trusted like one from the
                    // DHT.
                    connections.book.learn(mailbox, vec![addr], Source::Dht, now);
                }
                *lease = Some(self.streams.lease(hop));
            }
            if route.retry_at.is_none() && connections.table.has(&hop) && self.may_offer_to(&hop) {
                self.offer(at, seen);
            }
        }
    }

    /// Whether another offer may start: the limit is not reached, and none to this hop is in progress.
    fn may_offer_to(&self, hop: &PeerId) -> bool {
        let mut busy = self.routes.iter().filter(|active| active.current_offer.is_some());
        busy.clone().count() < limits::MAIL_EXCHANGES && busy.all(|active| active.route.hop != *hop)
    }

    /// Offers the oldest direct message of the route at index `at`. Returns `None` if the direct message has
    /// not been saved yet, or the recipient's card is unusable.
    fn offer(&mut self, at: usize, seen: &Seen) -> Option<()> {
        let route = &self.routes[at].route;
        let message = self.store.messages.iter().find(|message| route.carries(message))?;
        if message.is_changed {
            return None;
        }
        let hop = route.hop;
        let request = if hop == message.to {
            // A mailbox that hands over another peer's direct message names the recipient as the owner.
            let owner = if message.from == self.store.local { Vec::new() } else { hop.to_bytes() };
            Request { message: message.data.clone(), owner, token: Vec::new() }
        } else {
            let (card, ..) = card_of(seen, &message.to)?;
            card.deposit(&self.key, &message.to, &message.data)?
        };
        let id = message.id;
        let attempt = self.request(hop, request, Outcome::Offered);
        self.routes[at].current_offer = Some((id, attempt));
        Some(())
    }

    /// Handles the result of an offer: updates the direct message's state, or schedules a retry.
    pub(super) fn on_offered(
        &mut self,
        attempt: u32,
        result: io::Result<Verdict>,
        directory: &Directory<'_>,
        now: Instant,
    ) {
        let is_attempt =
            |active: &&mut ActiveRoute| active.current_offer.is_some_and(|(_, number)| number == attempt);
        let Some(ActiveRoute { route, current_offer, .. }) = self.routes.iter_mut().find(is_attempt) else {
            return;
        };
        let id = current_offer.take().map(|(id, _)| id);
        let to = route.to;
        let is_direct = route.hop == route.to;
        let why: &dyn std::fmt::Display = match &result {
            Ok(Verdict::Taken) => {
                route.on_success();
                // The direct message may have arrived by the other route in the meantime.
                let is_offered = |message: &StoredMessage| Some(message.id) == id && route.carries(message);
                if let Some(at) = self.store.messages.iter().position(is_offered) {
                    let state = if is_direct { MailState::Delivered } else { MailState::Held };
                    self.store.messages[at].set_state(state);
                    self.save_and_show(at, directory);
                }
                return;
            }
            Ok(Verdict::Full) => &"it has no room for more",
            Ok(Verdict::Refused) => &"it takes none from this node",
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                &"that device has no direct messages; the member page and small builds lack them"
            }
            Err(error) => error,
        };
        if route.on_failure(now) {
            let way = if is_direct { "" } else { "the mailbox of " };
            self.report(format!("messages to {way}{to} wait, and are offered again later: {why}"));
        }
    }

    /// Sends a request in a new task. Returns the number of the attempt, which is also passed to `outcome`.
    fn request(
        &mut self,
        peer: PeerId,
        request: Request,
        outcome: fn(u32, io::Result<Verdict>) -> Outcome,
    ) -> u32 {
        self.latest_attempt = self.latest_attempt.wrapping_add(1);
        let attempt = self.latest_attempt;
        let open = self.protocol.open(peer);
        let exchange = async move {
            let mut stream = open.await?;
            let mut verdict = [0];
            frame::write(&mut stream, &request).await?;
            stream.read_exact(&mut verdict).await?;
            Ok(verdict[0].into())
        };
        self.protocol
            .spawn(async move { outcome(attempt, io_timeout(limits::MAIL_TIMEOUT, exchange).await) });
        attempt
    }
}

/// Returns a peer's card, with the peer ID and the address of its mailbox.
fn card_of(seen: &Seen, peer: &PeerId) -> Option<(Card, PeerId, Multiaddr)> {
    Card::read(&seen.get(peer)?.card)
}

/// Returns the route of a direct message over a hop, and adds it if it is missing.
fn route_for<'a>(
    routes: &'a mut Vec<ActiveRoute>,
    message: &StoredMessage,
    hop: PeerId,
    now: Instant,
) -> &'a MailRoute {
    let found =
        routes.iter().position(|ActiveRoute { route, .. }| route.hop == hop && route.carries(message));
    let at = found.unwrap_or_else(|| {
        routes.push(ActiveRoute {
            route: MailRoute::new(message, hop, now),
            lease: None,
            current_offer: None,
        });
        routes.len() - 1
    });
    &routes[at].route
}
