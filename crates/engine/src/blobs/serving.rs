//! Answers the streams on which peers request or offer large payloads. [`wire`] describes the protocol.
//!
//! This node answers an offer with its status for each large payload in the list.
//!
//! A stream passes through `on_hello`, which checks the peer's proof of access to the room, and then
//! `on_question`.

use std::{io, sync::Arc};

use libp2p::{PeerId, Stream};
use warren_model::{Room, cursor::author_of};
use warren_net::internal::{protocols::Caller, unread::bulk::mark_bulk};

use super::{
    Blobs, Outcome, View,
    cache::Expiry,
    disk::is_unavailable,
    limits,
    wire::{self, Offered, Question},
};

impl Blobs {
    /// Starts a task that reads a peer's next message. If `room_and_proof` is `None`, that is the hello.
    /// Otherwise the task first sends this node's own proof of access to the room, and then reads the
    /// question.
    pub(super) fn read_next_message(
        &mut self,
        caller: Caller,
        mut stream: Stream,
        room_and_proof: Option<(Room, Vec<u8>)>,
    ) {
        let read = async move {
            let (room, proof) = room_and_proof.unzip();
            if let Some(proof) = proof
                && wire::send(&mut stream, &proof).await.is_err()
            {
                return Outcome::Nothing;
            }
            let Ok(message) = wire::receive(&mut stream).await else { return Outcome::Nothing };
            match room {
                None => Outcome::Hello(caller, stream, message),
                Some(room) => Outcome::Question(caller, stream, room, message),
            }
        };
        self.protocol.serve(caller, read, Outcome::Nothing);
    }

    /// Checks a peer's hello, and waits for its question if its proof is valid. Otherwise the stream is
    /// dropped.
    pub(super) fn on_hello(&mut self, caller: Caller, stream: Stream, hello: &[u8], view: &View<'_>) {
        let Some((topic, proof)) = wire::read_hello(hello) else { return };
        for room in view.rooms.membership().room_names() {
            if view.rooms.membership().wire_name(room).is_some_and(|name| name == topic) {
                let pass = view.rooms.membership().pass(room, &caller.peer);
                if pass.accepts(proof) {
                    self.read_next_message(caller, stream, Some((room.clone(), pass.proof().to_vec())));
                }
                return;
            }
        }
    }

    /// Answers a peer's request for a large payload, or its offer.
    pub(super) fn on_question(
        &mut self,
        caller: Caller,
        mut stream: Stream,
        room: Room,
        question: &[u8],
        view: &View<'_>,
    ) {
        let answer = match Question::decode(question) {
            Some(Question::Get { id, has_hashes }) => match self.cache.find(&room, id) {
                Some(at) if self.cache.entries[at].is_complete() => {
                    return self.serve(caller, stream, at, has_hashes);
                }
                Some(at) if self.cache.entries[at].is_being_fetched() => vec![wire::FETCHES],
                _ => vec![wire::LACKS],
            },
            Some(Question::Offer(payloads)) => {
                payloads.iter().map(|payload| self.on_offered(&room, payload, caller.peer, view)).collect()
            }
            None => return,
        };
        let send = async move {
            send_last(&mut stream, &answer).await;
            Outcome::Nothing
        };
        self.protocol.serve_for(limits::PAYLOAD_TURN, caller, send, Outcome::Nothing);
    }

    /// Starts a task that sends a peer the pieces of the complete large payload at index `at` of the cache.
    /// The hashes of the pieces come first, unless the peer `has_hashes` already.
    fn serve(&mut self, caller: Caller, mut stream: Stream, at: usize, has_hashes: bool) {
        let entry = &self.cache.entries[at];
        let room = entry.room.clone();
        let id = entry.id;
        let reader = entry.readers.clone();
        let payload = self.open(at);
        let serve = async move {
            let payload = payload.await;
            if payload.is_err() {
                send_last(&mut stream, &[wire::LACKS]).await;
            }
            // `InvalidData` makes `on_served` treat the file as damaged.
            let payload = payload
                .map_err(|e| if is_unavailable(&e) { e } else { io::ErrorKind::InvalidData.into() })?;
            let answer = [&[wire::HOLDS][..], if has_hashes { &[] } else { &payload.hashes }].concat();
            // A peer must not be able to pin a large payload in memory, so only a large payload in a file is
            // held strongly.
            let weak = Arc::downgrade(&payload);
            let _alive = (reader, payload.file.is_some().then_some(payload));
            wire::send(&mut stream, &answer).await?;
            mark_bulk(&mut stream);
            wire::serve(&mut stream, &weak).await
        };
        let served = async move { Outcome::Served(room, id, serve.await) };
        self.protocol.serve_for(limits::PAYLOAD_TURN, caller, served, Outcome::Nothing);
    }

    /// Returns this node's status for an offered large payload. If this node is a keeper of the room (it
    /// stores the room's history but cannot read it), it starts fetching the large payload.
    fn on_offered(&mut self, room: &Room, payload: &Offered, peer: PeerId, view: &View<'_>) -> u8 {
        if view.rooms.membership().privacy().is_keeper_of(room) {
            let at = self.cache.find_or_insert(room, payload.id, author_of(&peer), view.now);
            let entry = &mut self.cache.entries[at];
            // An entry that no message refers to expires at once, as does the one that was just inserted.
            let is_new = entry.expiry == Expiry::Immediate;
            // The rank can only fall, so that a member that has not heard of a replacement cannot revive the
            // replaced message.
            entry.base_rank = if is_new { payload.rank } else { entry.base_rank.min(payload.rank) };
            entry.source = Some(peer);
            if is_new || payload.time > entry.time {
                entry.time = payload.time;
                entry.expiry = Expiry::Claimed(entry.assumed_claim(view.rooms.clocks().steady()));
                entry.published_at = view.rooms.clocks().seems_young(payload.time).then_some(view.now);
            }
            // Search again if a whole round of asking peers has finished before this offer.
            if is_new || entry.search.round > 0 {
                entry.start_search(view.now);
            }
        }
        match self.cache.find(room, payload.id).map(|at| &self.cache.entries[at]) {
            Some(entry) if entry.is_complete() => wire::HOLDS,
            Some(entry) if entry.search.is_asking || entry.search.due.is_some() => wire::FETCHES,
            _ => wire::LACKS,
        }
    }
}

/// Sends the last message of a stream, and waits for the peer to close it. Dropping a stream may discard its
/// last bytes.
async fn send_last(stream: &mut Stream, answer: &[u8]) {
    // The peer may be gone.
    let _ = (wire::send(stream, answer).await, wire::receive(stream).await);
}
