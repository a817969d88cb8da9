//! Pairing: two nodes that have the same short code become contacts.
//!
//! The host creates the code and waits. The *guest* is given the code, and asks every peer that may be the
//! host: those that are connected, those on the local network, and those that Kademlia lists under a key
//! derived from the code. This module finds the other end and runs the exchange of [`wire`];
//! `node/pairing.rs` stores the contact.
//!
//! The greeting is the text by which each end introduces itself during the exchange.

mod at_servers;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod wire;

use std::{
    io,
    sync::{Arc, Weak},
    time::{Duration, Instant, SystemTime},
};

use async_channel::Sender;
use libp2p::{PeerId, Stream};
use smol::future;
use warren_base::{delay::Delay, flat::FlatMap, random, store::Written, timeout::io_timeout};
use warren_model::{
    Room,
    code::Code,
    event::PairOutcome,
    invitation::terms::InvitationId,
    relation::{Relation, With},
};
use warren_net::internal::{
    discovery::kademlia::Contact,
    protocols::{Protocol, StreamEvent, Streams},
};
use warren_peers::limits::{CANDIDATES, PAIRINGS};

use self::wire::{LocalEnd, Met, PROTOCOL};
use crate::api::{PairRequest, Refusal};

/// Timeout for an exchange with one peer, including the dial. The exchange takes four round trips.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause before a peer whose exchange broke off is asked again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// How long a host that has stored the contact waits for its guest's receipt. A guest whose exchange has
/// timed out can make another one in that time.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(30);

const _: () = assert!(2 * EXCHANGE_TIMEOUT.as_secs() + RETRY_PAUSE.as_secs() < RECEIPT_TIMEOUT.as_secs());

/// Maximum number of exchanges that this node runs at once as a guest. As a host, it serves as many.
const MAX_EXCHANGES: usize = 16;

/// Maximum number of peers that a guest asks without any sign that they have the code. That is more than a
/// node is connected to and knows on its local network, unless it is a large relay.
const MAX_ASKED_PEERS: usize = 1024;

/// The open pairings of a node.
pub(crate) struct Pairing {
    local: PeerId,
    streams: Streams,
    /// The protocol, which is offered only while this node hosts a pairing.
    protocol: Protocol<TaskResult>,
    open: Vec<OpenPairing>,
    /// The number of the pairing that was opened last. It wraps around.
    latest_number: u32,
    /// When a build without Kademlia next asks its relays and bootstrap peers.
    servers_due: Instant,
}

/// A pairing that waits for its other end.
pub(crate) struct OpenPairing {
    pub number: u32,
    /// The client that has opened the pairing. The pairing is closed when this client disconnects.
    pub client: u32,
    /// The user's request, with the code, the name and the permissions.
    pub request: PairRequest,
    /// The invitation to the room of `request`, until the other end has received it and is going to use it.
    pub(crate) unused_invitation: Option<InvitationId>,
    /// The name under which the ends find each other in Kademlia, as the members of a room do.
    pub(crate) meeting_point: Room,
    /// The secret by which the ends find each other in the mainline DHT.
    relation: Relation,
    /// This node's end of the exchange: the code as a key, and the greeting to send.
    end: Arc<LocalEnd>,
    deadline: Deadline,
    /// Peers that may be the host, and when to ask each. `None` means that the peer is being asked, or has
    /// been asked and need not be asked again.
    possible_hosts: FlatMap<PeerId, Option<Instant>>,
    /// The other end's greeting in the first exchange. A greeting can contain an invitation to a room. The
    /// first one is kept so that a guest that repeats the exchange cannot name another room.
    first_greeting: Option<String>,
    /// Cancels the task that confirms the latest exchange.
    cancel_confirmation: Option<Sender<()>>,
}

/// A deadline by both clocks, since the monotonic clock stands still while the machine sleeps.
struct Deadline {
    monotonic: Instant,
    wall: SystemTime,
}

/// The other end of a pairing, after it has proved that it knows the code.
pub(crate) struct Partner {
    pub peer: PeerId,
    /// The secret by which the two contacts meet from now on.
    pub secret: [u8; 32],
    pub greeting: String,
    /// Whether the partner is a host that could not store this node as a contact.
    pub(crate) has_refused: bool,
    stream: Stream,
}

/// An event that [`Pairing::next`] returns, with the work that the node has to do for it.
pub(crate) enum Event {
    /// Store the contact of the pairing with this number, and call [`Pairing::confirm`]. This can happen
    /// again if the guest repeats the exchange.
    Met(u32, Box<PairRequest>, Box<Partner>),
    /// Close the pairing, and notify the frontends.
    Ended(PairOutcome),
    /// A relay or bootstrap peer lists these peers under the meeting point of a pairing.
    Found(Room, Vec<Contact>),
    /// [`Pairing::poll`] may have something to do.
    Changed,
}

/// The result of a task.
enum TaskResult {
    /// An exchange has succeeded. The first value identifies the pairing.
    Met(Weak<LocalEnd>, Box<Partner>),
    /// An exchange that this node began as a guest has broken off, so the peer may still be the host.
    Interrupted(Weak<LocalEnd>, PeerId),
    /// The task of `Pairing::confirm` has finished.
    Confirmed(PairOutcome),
    /// A relay or bootstrap peer lists these peers under the meeting point of a pairing.
    Found(Room, Vec<Contact>),
    Nothing,
}

/// Returns a random code, or `None` if the system has no random numbers.
pub(crate) fn new_code() -> Option<Code> {
    random::bytes().ok().map(Code::new)
}

impl Pairing {
    pub(crate) fn new(local: PeerId, streams: &Streams) -> Self {
        // `false`: the protocol is not offered until this node hosts a pairing.
        let protocol = Protocol::new(streams, PROTOCOL, MAX_EXCHANGES, false);
        Pairing {
            local,
            streams: streams.clone(),
            protocol,
            open: Vec::new(),
            latest_number: 0,
            servers_due: Instant::now(),
        }
    }

    /// Returns the secret of each open pairing, by which its two ends meet in the mainline DHT.
    pub(crate) fn relations(&self) -> impl Iterator<Item = Relation> {
        self.open.iter().map(|open| open.relation)
    }

    /// Returns why a client cannot open a pairing with this code. The client's present pairing does not count
    /// towards the limit, since the new one replaces it.
    pub(crate) fn obstacle(&self, code: &Code, client: u32) -> Option<&'static str> {
        let relation_as_host =
            Relation { secret: meeting_secret(&LocalEnd::new(code, String::new())), with: With::Guests };
        if self.relations().any(|relation| relation == relation_as_host) {
            return Some("this node has made that code; give it to the other machine");
        }
        let others = self.open.iter().filter(|open| open.client != client).count();
        (others >= PAIRINGS).then_some("too many pairings are open; end one first")
    }

    /// Opens a pairing. The other end receives `greeting` after proving that it knows the code.
    pub(crate) fn open(
        &mut self,
        code: &Code,
        request: PairRequest,
        greeting: String,
        client: u32,
    ) -> &mut OpenPairing {
        let end = LocalEnd::new(code, greeting);
        let with = if request.code.is_some() { With::Host } else { With::Guests };
        self.latest_number = self.latest_number.wrapping_add(1);
        self.open.push(OpenPairing {
            number: self.latest_number,
            client,
            meeting_point: Room::of_key(&end.derive("kademlia", &[])),
            relation: Relation { secret: meeting_secret(&end), with },
            deadline: deadline_after(request.wait),
            possible_hosts: FlatMap::default(),
            first_greeting: None,
            cancel_confirmation: None,
            unused_invitation: None,
            request,
            end,
        });
        self.update_protocol_offer();
        let last = self.open.len() - 1;
        &mut self.open[last]
    }

    /// Closes the first pairing for which `predicate` holds. Its code becomes invalid when the result is
    /// dropped.
    pub(crate) fn close(&mut self, predicate: &dyn Fn(&OpenPairing) -> bool) -> Option<OpenPairing> {
        let open = self.open.remove(self.open.iter().position(predicate)?);
        self.update_protocol_offer();
        Some(open)
    }

    /// Notes that the other end of a pairing is going to use its invitation, and returns that invitation's
    /// ID.
    pub(crate) fn take_used_invitation(&mut self, number: u32) -> Option<InvitationId> {
        self.open.iter_mut().find(|open| open.number == number)?.unused_invitation.take()
    }

    /// Offers the protocol to peers while this node hosts a pairing, and otherwise withdraws it.
    fn update_protocol_offer(&mut self) {
        self.protocol.offer(self.open.iter().any(OpenPairing::is_host));
    }

    /// Whether the ends of some pairing have met, and have yet to confirm it.
    pub(crate) fn is_confirming(&self) -> bool {
        self.open.iter().any(OpenPairing::has_met)
    }

    /// Whether this node is the guest of some pairing, so that [`Self::add_possible_host`] has an effect.
    pub(crate) fn is_seeking(&self) -> bool {
        !self.open.iter().all(OpenPairing::is_host)
    }

    /// Adds a peer to those that may be the host. A peer that was found under the meeting point `point` is
    /// added only to that point's pairing, and may exceed `MAX_ASKED_PEERS` by up to `CANDIDATES`. With
    /// `None`, the peer is added to every pairing in which this node is the guest.
    pub(crate) fn add_possible_host(&mut self, peer: PeerId, point: Option<&Room>, now: Instant) {
        for open in self.open.iter_mut().filter(|open| !open.is_host() && peer != self.local) {
            let max_peers = if point.is_some() { MAX_ASKED_PEERS + CANDIDATES } else { MAX_ASKED_PEERS };
            if open.possible_hosts.len() < max_peers && point.is_none_or(|point| *point == open.meeting_point)
            {
                open.possible_hosts.get_or_insert(peer, Some(now));
            }
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let has_capacity = self.protocol.has_room();
        let ask = if has_capacity {
            self.open.iter().filter_map(OpenPairing::next_ask).map(|(due, _)| due).min()
        } else {
            None
        };
        self.open.iter().map(|open| open.deadline.monotonic).chain(ask).chain(self.servers_due()).min()
    }

    /// Starts an exchange with each possible host that is due.
    pub(crate) fn poll(&mut self, now: Instant) {
        for open in &mut self.open {
            while let Some((_, peer)) = open.next_ask().filter(|(due, _)| *due <= now)
                && self.protocol.has_room()
            {
                open.possible_hosts.insert(peer, None);
                let lease = self.streams.lease(peer);
                let end = Arc::downgrade(&open.end);
                let ends = vec![end.clone()];
                let peers = [self.local, peer];
                self.protocol.spawn(async move {
                    // `false`: this end is the guest.
                    let ask = async { meet(lease.open(PROTOCOL).await?, false, peers, ends).await };
                    io_timeout(EXCHANGE_TIMEOUT, ask).await.unwrap_or_else(|e| match e.kind() {
                        io::ErrorKind::Unsupported | io::ErrorKind::PermissionDenied => TaskResult::Nothing,
                        _ => TaskResult::Interrupted(end, peer),
                    })
                });
            }
        }
    }

    /// Waits for the next event.
    pub(crate) async fn next(&mut self) -> Event {
        let result = match self.protocol.next().await {
            StreamEvent::Done(result) => result,
            StreamEvent::Inbound(caller, stream) => {
                let hosts = self.open.iter().filter(|open| open.is_host());
                let ends = hosts.map(|open| Arc::downgrade(&open.end)).collect();
                // `true`: this end is the host.
                let answer = meet(*stream, true, [self.local, caller.peer], ends);
                let answer =
                    async { io_timeout(EXCHANGE_TIMEOUT, answer).await.unwrap_or(TaskResult::Nothing) };
                self.protocol.serve(caller, answer, TaskResult::Nothing);
                TaskResult::Nothing
            }
        };
        match result {
            TaskResult::Met(end, mut partner) => {
                let Some(open) = self.find(&end) else { return Event::Changed };
                if !open.has_met() {
                    open.deadline = deadline_after(RECEIPT_TIMEOUT);
                }
                // If the exchange is repeated, the greeting of the first one applies.
                partner.greeting = open.first_greeting.get_or_insert(partner.greeting).clone();
                Event::Met(open.number, Box::new(open.request.clone()), partner)
            }
            TaskResult::Interrupted(end, peer) => {
                if let Some(open) = self.find(&end) {
                    open.possible_hosts.insert(peer, Some(Instant::now() + RETRY_PAUSE));
                }
                Event::Changed
            }
            TaskResult::Confirmed(outcome) => Event::Ended(outcome),
            TaskResult::Found(point, peers) => Event::Found(point, peers),
            TaskResult::Nothing => Event::Changed,
        }
    }

    /// Starts a task that waits until the contact is `stored`. A host then tells the guest whether it has
    /// accepted it as a contact (the verdict), and waits for the guest's acknowledgement (the receipt). Only
    /// then is the outcome returned as [`Event::Ended`], since a node may exit when its pairing ends.
    pub(crate) fn confirm(
        &mut self,
        mut partner: Box<Partner>,
        stored: Vec<Written>,
        mut outcome: PairOutcome,
    ) {
        let Some(open) = self.open.iter_mut().find(|open| open.number == outcome.number) else { return };
        let is_host = open.is_host();
        let deadline = open.deadline.monotonic;
        let (cancel, cancelled) = async_channel::bounded(1);
        if let Some(earlier) = open.cancel_confirmation.replace(cancel) {
            // The earlier task may already have finished.
            let _ = earlier.try_send(());
        }
        let cancelled = async move {
            // Closing the pairing drops the sender, which must not cancel the outcome.
            if cancelled.recv().await.is_err() {
                future::pending::<()>().await;
            }
            TaskResult::Nothing
        };
        self.protocol.spawn(future::or(cancelled, async move {
            for file in stored {
                if let Ok(Err(e)) = file.await {
                    outcome.message += &format!("\n{}", Refusal::NotStored(e.to_string()));
                    outcome.is_incomplete = true;
                }
            }
            if is_host {
                let confirmation = wire::confirm(&mut partner.stream, Some(outcome.contact.is_some()));
                // Without a receipt for a stored contact, wait until the deadline: the guest may repeat the
                // exchange, which cancels this task.
                if io_timeout(EXCHANGE_TIMEOUT, confirmation).await.is_err() && outcome.contact.is_some() {
                    Delay::new(deadline.saturating_duration_since(Instant::now())).await;
                    outcome.message +=
                        "\nthe other end has not confirmed this; if it reports a failure, pair again";
                }
            }
            TaskResult::Confirmed(outcome)
        }));
    }

    fn find(&mut self, end: &Weak<LocalEnd>) -> Option<&mut OpenPairing> {
        self.open.iter_mut().find(|open| Arc::as_ptr(&open.end) == end.as_ptr())
    }
}

impl OpenPairing {
    pub(crate) fn is_host(&self) -> bool {
        self.request.code.is_none()
    }

    /// Whether the other end has proved that it knows the code. The outcome then comes from
    /// [`Pairing::confirm`].
    pub(crate) fn has_met(&self) -> bool {
        self.first_greeting.is_some()
    }

    pub(crate) fn has_expired(&self, now: Instant) -> bool {
        now >= self.deadline.monotonic || SystemTime::now() >= self.deadline.wall
    }

    /// Whether an expired pairing has expired only by the system clock, as after the machine has slept.
    pub(crate) fn expired_only_by_wall_clock(&self, now: Instant) -> bool {
        self.deadline.monotonic.saturating_duration_since(now).as_secs() > 0
    }

    /// Returns the peer that is due to be asked first, with its time.
    fn next_ask(&self) -> Option<(Instant, PeerId)> {
        self.possible_hosts
            .iter()
            .filter_map(|(peer, due)| Some(((*due)?, *peer)))
            .min_by_key(|(due, _)| *due)
    }
}

fn deadline_after(wait: Duration) -> Deadline {
    Deadline { monotonic: Instant::now() + wait, wall: SystemTime::now() + wait }
}

fn meeting_secret(end: &LocalEnd) -> [u8; 32] {
    end.derive("meeting", &[])
}

/// Runs the exchange with one peer. `peers` are this node and that peer. `ends` are the pairings whose codes
/// may match: all hosted ones at a host, and one at a guest. A guest also waits to hear whether the host has
/// stored it as a contact.
async fn meet(
    mut stream: Stream,
    is_host: bool,
    peers: [PeerId; 2],
    ends: Vec<Weak<LocalEnd>>,
) -> io::Result<TaskResult> {
    let Met { end, secret, greeting } = wire::exchange(&mut stream, is_host, peers, &ends).await?;
    let has_refused = !is_host && !wire::confirm(&mut stream, None).await?;
    let [_local, peer] = peers;
    Ok(TaskResult::Met(end, Box::new(Partner { peer, secret, greeting, has_refused, stream })))
}
