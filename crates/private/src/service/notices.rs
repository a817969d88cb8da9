//! Handles the messages of the protocol in `exchange.rs`: it answers requests, applies newer notices, and
//! confirms each room's key.
//!
//! A key is *proven* once one peer has shown the same key. It is *confirmed*, so that this node may send,
//! once the other peers have had time to report a later key.

use std::{io, time::Instant};

use libp2p::PeerId;
use warren_model::{Room, features, invitation::secret::RoomId};
use warren_net::internal::{connections::table::PendingPeer, protocols::StreamEvent};

use super::{
    PrivateEvent, PrivateRooms,
    exchange::{Exchanged, Incoming, Message, NoticeAnswer, Reply},
};
use crate::{
    Access,
    access::NoticeBundle,
    known::{KnownRoom, RoomStatus},
    limits,
};

impl PrivateRooms {
    /// Handles an event of [`Self::next`].
    pub fn on_stream(&mut self, event: Incoming, now: Instant) {
        if !features::PRIVATE.is_built {
            return;
        }
        match event {
            StreamEvent::Inbound(caller, stream) => self.exchanges.accept(caller, stream, now),
            StreamEvent::Done(Exchanged::Asked(caller, request, stream)) => {
                if let Some(reply) = self.on_request(&caller.peer, &request, now) {
                    self.exchanges.answer(caller, &request, reply, stream);
                }
            }
            StreamEvent::Done(Exchanged::Pushed(peer, id, push)) => self.on_push(&peer, &id, &push, now),
            StreamEvent::Done(Exchanged::Answered(NoticeAnswer { peer, room, result })) => {
                self.on_answer(&peer, &room, result, now);
            }
            StreamEvent::Done(Exchanged::Nothing) => {}
        }
    }

    /// Handles a peer's request. Returns `None` if this node is not in that room, or has no access to it.
    pub(super) fn on_request(&mut self, peer: &PeerId, request: &Message, now: Instant) -> Option<Reply> {
        let (name, known) = self.rooms.joined().find(|(_, known)| request.asks_for(known.id()))?;
        // This node has no access. A member with another notice may have admitted it, so ask for that notice.
        let is_shut_out = known.access().is_none();
        let claims_access = !request.proof.is_empty();
        if is_shut_out && claims_access && request.revision() != *known.revision() {
            self.questions.ask(peer, name);
        }
        let name = name.clone();
        let access = known.access()?;
        let reply = Reply::new(&self.own, peer, request, known)?;
        // The member page sends its fork only in an answer, so an owner has to ask for it.
        let asks_back = request.offers_fork() && access.is_owner();
        self.on_proof(peer, &name, &request.proof, now);
        self.record_exchange_sighting(&name, peer, request);
        if asks_back {
            self.questions.ask(peer, &name);
        }
        Some(reply)
    }

    /// Handles the notice and the admissions that a peer has pushed.
    pub(super) fn on_push(&mut self, peer: &PeerId, id: &RoomId, push: &Message, now: Instant) {
        let Some(name) = self.rooms.names_of(&|known| known.id() == id).pop() else { return };
        if let Some(bundle) = push.notice_bundle(peer) {
            self.on_notice(peer, &name, bundle, now);
        }
        if self.get(&name).is_some_and(Access::is_owner) {
            // The notice comes first, since it may remove a device that the offered fork lists.
            self.on_offered_fork(&name, &push.notice);
            self.on_offered_fork(&name, &push.offered_fork);
        }
        self.on_admissions(peer, &name, &push.admissions);
    }

    /// Handles the end of a question of this node, with its answer or error.
    pub(super) fn on_answer(
        &mut self,
        peer: &PeerId,
        name: &Room,
        answer: io::Result<Message>,
        now: Instant,
    ) {
        self.end_question(peer, name, &answer, now);
        if let Ok(answer) = answer {
            if let Some(bundle) = answer.notice_bundle(peer) {
                self.on_notice(peer, name, bundle, now);
            }
            if let Some(list) = &answer.keeper_list {
                self.on_keeper_list(name, list);
            }
            self.on_admissions(peer, name, &answer.admissions);
            self.record_exchange_sighting(name, peer, &answer);
            self.on_offered_fork(name, &answer.offered_fork);
            self.on_proof(peer, name, &answer.proof, now);
            if let Some(KnownRoom { proven: Some(proven), .. }) = self.rooms.get_mut(name) {
                proven.answered.push(*peer);
            }
        }
    }

    /// Keeps a notice as a fork, if it has something that the current one lacks.
    fn on_offered_fork(&mut self, name: &Room, notice: &[u8]) {
        if let Some(KnownRoom { status: RoomStatus::Open(access), .. }) = self.rooms.get_mut(name)
            && !notice.is_empty()
            && *notice != **access.notice()
        {
            access.add_offered_fork(notice, &self.own);
            // As an owner, this node now has to merge the fork into a new notice.
            self.needs_amendment |= access.has_changes_to_issue();
        }
    }

    /// Marks a room's key as proven if `proof` shows that the peer has the same key. That alone confirms
    /// nothing: like this node, the peer may have missed the removal of a member, which changes the key. It
    /// may even be the removed member.
    fn on_proof(&mut self, peer: &PeerId, name: &Room, proof: &[u8], now: Instant) {
        let Some(known) = self.rooms.get_mut(name).filter(|known| known.is_joined && !known.is_confirmed)
        else {
            return;
        };
        let is_proven = known.access().is_some_and(|access| access.pass(&self.own.peer, peer).accepts(proof));
        if is_proven {
            known.on_proven(now);
        }
    }

    /// Records that a peer has proved in another protocol that it has the same key.
    pub fn on_key_proven_elsewhere(&mut self, name: &Room, now: Instant) {
        if let Some(known) = self.rooms.get_mut(name).filter(|known| known.is_joined && !known.is_confirmed) {
            known.on_proven(now);
        }
    }

    /// Returns whether an owner may have changed the key of a room without this node's knowledge.
    pub fn is_unconfirmed(&self, name: &Room) -> bool {
        self.known(name).is_some_and(|known| !known.is_confirmed)
    }

    /// Whether any key is proven but not yet confirmed. If so, call [`Self::set_pending_peers`] before
    /// [`Self::poll`].
    pub fn has_keys_to_confirm(&self) -> bool {
        features::PRIVATE.is_built && self.rooms.iter().any(|(_, known)| known.proven.is_some())
    }

    /// Returns the peers that should be asked before a proven key is confirmed, each with its room. These are
    /// the room's owners, and its members among `others`.
    pub fn peers_to_ask_for_keys(&self, others: &[PeerId]) -> Vec<(&Room, PeerId)> {
        let mut holders = Vec::new();
        for (name, known) in self.rooms.iter().filter(|(_, known)| known.proven.is_some()) {
            let owners = known.access().into_iter().flat_map(Access::owners);
            let members = others.iter().copied().filter(|peer| known.may_have_notice(peer));
            holders.extend(owners.chain(members).map(|peer| (name, peer)));
        }
        holders
    }

    /// Sets the peers that cannot be asked yet, but may be connected soon.
    pub fn set_pending_peers(&mut self, pending: Vec<PendingPeer>) {
        self.questions.pending_peers = pending;
    }

    /// Confirms each proven key for which no further answer is awaited.
    pub(super) fn confirm_proven_keys(&mut self, now: Instant) {
        for name in self.rooms.names_of(&|known| known.proven.is_some()) {
            if let Some(known) = self.rooms.get_mut(&name)
                && self.questions.confirmation_time(&name, known).is_some_and(|at| at <= now)
            {
                known.is_confirmed = true;
                known.proven = None;
                self.needs_amendment |= known.access().is_some_and(Access::has_changes_to_issue);
                self.events.push_back((name, PrivateEvent::Confirmed));
            }
        }
    }

    /// Applies a notice that a peer has sent.
    fn on_notice(&mut self, peer: &PeerId, name: &Room, bundle: NoticeBundle<'_>, now: Instant) {
        let Some(event) = self.update(name, bundle) else { return };
        let Some(known) = self.rooms.get_mut(name) else { return };
        match event {
            // The notice is recent enough for the invitation, but another peer may know a later notice.
            PrivateEvent::Opened => known.on_proven(now),
            PrivateEvent::Closed(_) => {
                self.retry_at.get_or_insert(now + limits::NOTICE_RETRY);
            }
            _ => {}
        }
        // The sender has this notice, but may still need a proof of the new key, or this node's forks. A
        // keeper needs the notice's list.
        let has_more_to_exchange = |access: &Access| access.has_forks() || access.lacks_keeper_list();
        if event != PrivateEvent::Changed || known.access().is_some_and(has_more_to_exchange) {
            self.questions.ask(peer, name);
        }
        self.on_update(name, event, Some(peer));
    }

    /// Stores and reports a room's new notice, and offers it to all peers except its `source`.
    pub(super) fn on_update(&mut self, name: &Room, event: PrivateEvent, source: Option<&PeerId>) {
        self.needs_amendment |= self.get(name).is_some_and(Access::has_changes_to_issue);
        self.has_audience_changed = true;
        self.file.on_change();
        self.events.push_back((name.clone(), event));
        self.ask_all(name, source);
    }

    /// Applies a notice to a room, with its forks and its lineage. Returns `None` if nothing is new.
    pub(super) fn update(&mut self, name: &Room, bundle: NoticeBundle<'_>) -> Option<PrivateEvent> {
        let report = |change| self.ownership_changes.push_back((name.clone(), change));
        self.rooms.get_mut(name)?.update(name, bundle, &self.own, report)
    }

    /// Records the sender of a request or an answer as seen, if it is a member or a keeper.
    pub(super) fn record_exchange_sighting(&mut self, name: &Room, peer: &PeerId, message: &Message) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        let Some(access) = known.access() else { return };
        // The number of the keeper's invitation, 0 for a member, or `None` for a stranger.
        let keeper_invitation = if access.has_entry_for(peer) {
            Some(0)
        } else {
            access.keeper_invitation_of(&self.own.peer, peer, &message.proof)
        };
        let Some(keeper_invitation) = keeper_invitation else { return };
        known.sightings.on_exchange(peer, keeper_invitation, self.polled_at_seconds);
        self.has_audience_changed |= keeper_invitation != 0;
        self.file.on_activity();
    }
}
