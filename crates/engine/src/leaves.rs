//! Hubs and their leaves.
//!
//! A leaf has a private room of its own under the name of its hub's room, and one stream to the hub, the
//! *link*, carries messages between the two rooms. The leaf calls the hub by opening that stream and sending
//! a greeting. `docs/use/leaves.md` describes the guarantees.
//!
//! [`Hub`], [`Leaf`] and [`Links`] do no networking and take the time as an argument. This file runs their
//! streams, and is polled by the node's loop.
//!
//! A hub *enrols* a device when it first accepts that device as a leaf. After the greetings, a link carries
//! frames: batches of messages with acknowledgements.

mod fault_kinds;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod handover;
mod hub;
mod leaf;
mod limits;
mod link;
mod links;
mod listing;
mod naming;
mod numbering;
mod pump;
pub(crate) mod registry;
mod returns;
mod storing;
#[cfg(test)]
mod tests;
mod transit;
pub(crate) mod uplink;
mod wire;

use std::{io, sync::Arc, time::Instant};

use async_channel::Receiver;
use futures::AsyncReadExt;
use libp2p::{PeerId, Stream, identity::Keypair};
use smol::future;
use warren_base::{faults::FaultList, timeout::io_timeout};
use warren_net::internal::protocols::{Caller, Protocol, StreamEvent, Streams, frame};
use warren_rooms::Rooms;

pub(crate) use self::{
    hub::{Approval, Hub, Renaming},
    leaf::Leaf,
    links::{LinkOutput, Links},
    registry::Registry,
    uplink::{Uplink, hub_of},
};
use self::{
    pump::{Input, Pumps},
    storing::{Call, HeldCalls},
    wire::Greeting,
};
use crate::{api::Handle, files, logs, settings::Kept};

/// Maximum number of greetings that a hub reads at once. Each takes one round trip.
const CONCURRENT_GREETINGS: usize = 64;

/// Maximum size of a greeting, whose longest part is the reason for a refusal.
const GREETING_BYTES: usize = 1024;

/// Maximum number of received frames, of all streams together, that wait for the node's loop.
const QUEUED_INPUTS: usize = 64;

/// The subsystem for both roles, hub and leaf.
pub(crate) struct Leaves {
    pub hub: Hub,
    pub leaf: Leaf,
    pub links: Links,
    protocol: Protocol<GreetingResult>,
    streams: Streams,
    /// The state shared by the tasks that read and write the streams of the links.
    pumps: Arc<Pumps>,
    /// The frames that those tasks have received.
    inputs: Receiver<Box<Input>>,
    /// Whether this node is a leaf that is connected to its hub but has no link yet.
    needs_link: bool,
    /// Calls of new leaves that wait until their enrolments are on disk.
    held_calls: HeldCalls,
    /// When to save changes that nobody waits for, such as a leaf's new version.
    save_due: Option<Instant>,
}

/// An event that [`Leaves::next`] returns and [`Leaves::on_event`] handles.
pub(crate) enum Event {
    Stream(Box<StreamEvent<GreetingResult>>),
    /// A link's task has received a frame, or its stream has closed.
    Input(Box<Input>),
    /// The write for the held calls has finished. On success, the enrolments up to this number are on disk.
    Written(io::Result<u64>),
}

/// The result of a task that waits for a greeting.
pub(crate) enum GreetingResult {
    /// A device has called this node.
    FromLeaf(Caller, Stream, Greeting),
    /// The hub has answered this node's call, or the call has failed.
    FromHub(PeerId, io::Result<(Stream, Greeting)>),
    /// No valid greeting has arrived, or the task has only sent a refusal.
    Nothing,
}

impl Leaves {
    pub(crate) fn new(
        kept: Option<&Kept>,
        key: &Keypair,
        node: &Handle,
        streams: &Streams,
        now: Instant,
    ) -> Self {
        let (sender, inputs) = async_channel::bounded(QUEUED_INPUTS);
        let faults: &FaultList = &node.faults;
        let [leaves_path, hub_path] = ["leaves", "hub"]
            .map(|name| kept.map(|kept| kept.named(name)).inspect(|path| files::remove_leftovers(path)));
        let mut links = Links::new(faults, now);
        links.returns.max_payload_bytes = node.largest_value();
        // The protocol accepts no calls (`false`) until `poll` offers it.
        Leaves {
            hub: Hub::new(Registry::open(leaves_path.as_deref(), faults), key, faults),
            leaf: Leaf::new(Uplink::open(hub_path.as_deref(), faults), faults, now),
            links,
            protocol: Protocol::new(streams, wire::PROTOCOL, CONCURRENT_GREETINGS, false),
            streams: streams.clone(),
            pumps: Pumps::new(node.internal(), sender),
            inputs,
            needs_link: false,
            held_calls: HeldCalls::default(),
            save_due: None,
        }
    }

    pub(crate) async fn next(&mut self) -> Event {
        let input = async {
            match self.inputs.recv().await {
                Ok(input) => Event::Input(input),
                Err(_) => future::pending().await,
            }
        };
        let written = async { Event::Written(self.held_calls.written().await) };
        let stream = async { Event::Stream(Box::new(self.protocol.next().await)) };
        future::or(written, future::or(stream, input)).await
    }

    /// Handles an event, and returns the leaves whose links it has opened.
    pub(crate) fn on_event(&mut self, event: Event, rooms: &mut Rooms, now: Instant) -> Vec<PeerId> {
        match event {
            Event::Stream(event) => return Vec::from_iter(self.on_stream(*event, rooms, now)),
            Event::Input(input) => {
                if let Some(mut bridge) = rooms.bridge() {
                    self.links.on_frame(input.peer, input.number, input.frame, &mut bridge);
                }
            }
            Event::Written(Ok(enrolments)) => {
                self.hub.registry.on_stored(enrolments);
                return self
                    .held_calls
                    .take()
                    .into_iter()
                    .filter_map(|call| self.on_call(call, rooms))
                    .collect();
            }
            // The store reports the cause as a fault, and tries again.
            Event::Written(Err(_)) => {
                for call in self.held_calls.take() {
                    self.refuse(call, "the hub cannot store the enrolment; see 'warren status' there".into());
                }
            }
        }
        Vec::new()
    }

    /// Handles an inbound stream or a received greeting. Returns the leaf whose link this has opened, if any.
    fn on_stream(
        &mut self,
        event: StreamEvent<GreetingResult>,
        rooms: &mut Rooms,
        now: Instant,
    ) -> Option<PeerId> {
        match event {
            StreamEvent::Inbound(caller, mut stream) => {
                let greeted = async move {
                    let greeting =
                        io_timeout(limits::IO_TIMEOUT, frame::read(&mut *stream, GREETING_BYTES)).await;
                    greeting.map_or(GreetingResult::Nothing, |greeting| {
                        GreetingResult::FromLeaf(caller, *stream, greeting)
                    })
                };
                self.protocol.serve(caller, greeted, GreetingResult::Nothing);
            }
            StreamEvent::Done(GreetingResult::FromLeaf(caller, stream, greeting)) => {
                return self.on_call(Call { caller, stream, greeting }, rooms);
            }
            StreamEvent::Done(GreetingResult::FromHub(hub, result)) => {
                let (stream, answer) =
                    result.inspect_err(|e| logs::info!("the hub {hub} does not answer: {e}")).ok().unzip();
                // The leaf learns of a failed call too, so that it schedules the next one.
                let output = self.leaf.on_answer(hub, answer.as_ref(), rooms, &mut self.links, now)?;
                self.spawn_link_task(hub, stream?, output, None);
            }
            StreamEvent::Done(GreetingResult::Nothing) => {}
        }
        None
    }

    /// Accepts, holds or refuses a device's call. Returns the caller if its link is open.
    fn on_call(&mut self, call: Call, rooms: &mut Rooms) -> Option<PeerId> {
        let peer = call.caller.peer;
        let answer = match self.leaf.hub() {
            _ if rooms.membership().is_shut_out(&peer) => Err(registry::AdmissionError::Removed.to_string()),
            Some((hub, _)) if *hub == peer => Err("two nodes cannot be each other's leaves".into()),
            _ => self.hub.on_call(peer, &call.greeting, rooms, &mut self.links).map_err(|e| e.to_string()),
        };
        match answer {
            Ok(Some((hub_greeting, output))) => {
                self.spawn_link_task(
                    peer,
                    call.stream,
                    output,
                    Some([call.greeting, hub_greeting].map(Box::new)),
                );
                return Some(peer);
            }
            Ok(None) if self.hub.registry.is_unstored(&peer) => self.held_calls.hold(call),
            // Dropping the call closes the stream, and the leaf calls again.
            Ok(None) => {}
            Err(refusal) => self.refuse(call, refusal),
        }
        None
    }

    /// Answers a call with the reason for its refusal.
    fn refuse(&mut self, Call { caller, mut stream, .. }: Call, refusal: String) {
        logs::info!("the device {} is refused: {refusal}", caller.peer);
        let removal = self.hub.proof_of_removal(&caller.peer).unwrap_or_default();
        let refuse = async move {
            frame::write(&mut stream, &Greeting { refusal, removal, ..Greeting::default() }).await?;
            // A reset could overtake the refusal, so wait until the leaf closes the stream.
            stream.read(&mut [0]).await.map(|_| GreetingResult::Nothing)
        };
        self.protocol.serve(
            caller,
            async { io_timeout(limits::IO_TIMEOUT, refuse).await.unwrap_or(GreetingResult::Nothing) },
            GreetingResult::Nothing,
        );
    }

    /// Starts the task of a link. See [`Pumps::run`] for `greetings`.
    fn spawn_link_task(
        &self,
        peer: PeerId,
        stream: Stream,
        output: LinkOutput,
        greetings: Option<[Box<Greeting>; 2]>,
    ) {
        self.streams.spawn(self.pumps.clone().run(peer, stream, output, greetings));
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        [self.links.next_timeout(), self.leaf.next_timeout(self.needs_link), self.save_due]
            .into_iter()
            .flatten()
            .min()
    }

    /// Saves pending changes, drives the links, and calls the hub if that is due. Returns `Some` if a call
    /// has started.
    pub(crate) fn poll(
        &mut self,
        rooms: &mut Rooms,
        is_connected: &dyn Fn(&PeerId) -> bool,
        now: Instant,
    ) -> Option<()> {
        // Any node with a history on disk accepts calls, since a restored hub may not know that it has
        // leaves.
        self.protocol.offer(self.hub.is_used() || rooms.log().has_disk());
        self.held_calls.poll(&mut self.hub.registry);
        if self.save_due.take_if(|due| *due <= now).is_some() {
            self.hub.save();
        } else if self.hub.registry.is_unsaved() {
            self.save_due.get_or_insert(now + limits::ROUND_INTERVAL);
        }
        self.hub.prepare_ledgers(rooms);
        self.links.poll(&mut rooms.bridge()?, now);
        self.leaf.poll(rooms, &self.links, now);
        let hub = self.leaf.hub().map(|(hub, _)| *hub);
        let hub_to_call = hub
            .filter(|hub| !self.links.has(hub) && is_connected(hub) && !rooms.membership().is_shut_out(hub));
        self.needs_link = hub_to_call.is_some();
        let hub = hub_to_call?;
        let greeting = self.pumps.add_payload_state(self.leaf.call(rooms, &mut self.links, now)?);
        let stream = self.protocol.open(hub);
        let call = async move {
            let mut stream = stream.await?;
            frame::write(&mut stream, &greeting).await?;
            let answer = frame::read(&mut stream, GREETING_BYTES).await?;
            Ok((stream, answer))
        };
        self.protocol
            .spawn(async move { GreetingResult::FromHub(hub, io_timeout(limits::IO_TIMEOUT, call).await) });
        Some(())
    }

    /// If this node is a leaf, updates its faults and schedules a report of them to the hub.
    pub(crate) fn review(&mut self, rooms: &Rooms, now: Instant) {
        self.leaf.review(rooms, &mut self.links, now);
    }

    /// Returns advice for the user if a room's history shows that this node was a hub or a leaf, but the
    /// state file of that role is gone.
    pub(crate) fn advice_on_lost_file(&self, rooms: &Rooms) -> Option<&'static str> {
        const LOST_LEAVES: &str = "this hub has lost its file 'leaves', and refuses its leaves; restore a backup, or \
                                   'warren approve' those that you trust";
        const LOST_HUB: &str =
            "this leaf has lost its file 'hub', so its lines stay queued; join with an invitation of its hub";
        // The history records the progress of the link to each leaf, or to the hub.
        let mut all = rooms.membership().room_names().iter().filter_map(|room| rooms.log().leaf_links(room));
        all.find_map(|leaf_links| {
            if leaf_links.has_leaves() {
                // A file that exists but cannot be read is not lost.
                let is_lost = self.hub.registry.leaves.is_empty() && self.hub.check_file().is_ok();
                return is_lost.then_some(LOST_LEAVES);
            }
            let is_lost = self.leaf.hub().is_none() && self.leaf.file().obstacle().is_none();
            (!leaf_links.links.is_empty() && is_lost).then_some(LOST_HUB)
        })
    }

    /// Waits until the files `leaves` and `hub` are written.
    pub(crate) async fn flush(&mut self) {
        self.hub.save().flush().await;
        self.leaf.file().flush().await;
    }
}
