//! The methods of `Sending` for the messages that the node writes by itself: announcements that it is online,
//! marks that it is typing or misses some members, goodbyes when it leaves, and the texts of `--publish`.
//! These methods also begin and end this node's run in a room.

use std::time::{Duration, Instant};

use libp2p::Multiaddr;
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{
    MessageId, Room,
    batch::{Batch, Origin},
    cursor::author_of,
    dating::Dating,
    envelope::{Body, marks},
    event::Event,
};

use super::Sending;
use crate::{
    answer::RoomAnswer,
    error::RoomError,
    limits,
    members::Announcer,
    service::{
        Context,
        publisher::{OwnRun, SealedMessage, SendError, identify_room},
        shared::Shared,
    },
};

/// How soon a member that has announced a backlog (messages that no other member has yet) announces itself
/// again. Most backlogs are gone by then.
const BACKLOG_REPEAT: Duration = Duration::from_secs(60);

impl Sending {
    /// Prepares a new run in a room that was just joined.
    pub(crate) fn on_joined(&mut self, room: &Room, shared: &mut Shared) {
        identify_room(&mut self.endings, room, &shared.membership, shared.clocks.steady());
        let state = shared.log.logged(room);
        let own = author_of(&shared.membership.local());
        self.endings.on_joined(room, &|run| state?.order.ledger.get((own, run)));
        // If this node was recently restored from a backup, it reports that to the members by the ending of
        // a run without messages.
        self.endings.add_restore_run(room, shared.clocks.hybrid().now(), shared.clocks.steady());
        // Record the runs that a crash or a restore has cut short. Their messages may be lost, which has to
        // be reported to leaves and to hubs.
        self.note_cuts(room, shared);
        self.runs.insert(room.clone(), OwnRun::default());
        self.version_lookups.on_joined(room);
    }

    /// Sets the card of this node's mailbox. Announcements carry the card from now on.
    pub(crate) fn set_card(&mut self, card: Vec<u8>) {
        self.publisher.set_card(card);
    }

    /// Announces this node in a room, if that is due. The `Option` only serves to return early.
    pub(crate) fn announce(
        &mut self,
        room: &Room,
        addrs: &[Multiaddr],
        now: Instant,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Option<()> {
        let state = shared.membership.joined().get(room)?;
        // A plain node sends bare text instead of envelopes, and therefore no announcements.
        if shared.membership.is_plain() || !state.presence.announcer().is_due(now) {
            return None;
        }
        if state.topic().is_none_or(|topic| cx.mesh.subscribers(topic).next().is_none()) {
            // Nobody would hear the announcement. The next newcomer makes it due again.
            shared.membership.announcer(room)?.postpone(now);
        } else if let Some(until) = shared.clocks.hybrid_mut().wait_for_time(now) {
            // A neighbour or NTP may yet confirm the time, so the announcement waits for that.
            *shared.membership.announcer(room)? = Announcer::new(until);
        } else {
            match self.publish(room, &self.publisher.announcement(addrs), shared, cx) {
                Ok((sealed, id)) => {
                    let was_cut_off = shared.membership.presence_mut(room)?.on_announced(now);
                    // Record that the announcement has carried this node's echoes.
                    shared.echoes.on_announced(room, &id, now);
                    if was_cut_off {
                        // Ask who is still in the room.
                        self.publish_mark(room, marks::MISSING, &[], shared, cx);
                    }
                    // The backlog is the number of this node's messages that no other member is known to
                    // have. While there are any, the announcement is repeated.
                    if sealed.header.backlog > 0 {
                        shared.membership.announcer(room)?.answer(now, BACKLOG_REPEAT);
                    }
                }
                // The room may have asked for this node, and without an answer would count it as gone for a
                // long time.
                Err(SendError::Busy) => {
                    *shared.membership.announcer(room)? =
                        Announcer::new(now + limits::MISSING_ANSWER_INTERVAL)
                }
                Err(_) => shared.membership.announcer(room)?.postpone(now),
            }
            self.publish_configured_texts(room, shared, cx);
        }
        Some(())
    }

    /// Publishes the texts of `--publish` in the first room, once a member is there.
    pub(crate) fn publish_configured_texts(
        &mut self,
        room: &Room,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        let has_neighbour = shared.membership.receiving_neighbours(room) > 0;
        // The texts wait while messages from a hub or a leaf are being stored, and until the key of a private
        // room is confirmed. A clock that is not sure of the time yet delays them only until the first
        // announcement, which calls this function again.
        let is_ready = has_neighbour
            && !self.is_staging()
            && shared.membership.privacy().private_rooms.is_confirmed(room)
            && !shared.clocks.hybrid().is_unsure();
        let is_first_room = shared.membership.room_names().first() == Some(room);
        if !is_first_room || !is_ready || shared.membership.exclusion(room, &shared.clocks).is_some() {
            return;
        }
        let texts = self.publisher.take_configured_texts();
        // A recovery code makes its holder an owner of a private room, so it must not be published.
        if !texts.is_empty() && shared.membership.privacy().has_code(&texts.join("\n")) {
            return shared.membership.report(format!("--publish failed: {}", RoomError::RecoveryCode));
        }
        for text in texts {
            if let Err(why) = shared.membership.resolve_room(None) {
                return shared.membership.report(format!("--publish failed: {why}"));
            }
            let checked = match self.target(room, shared) {
                Some((publisher, target)) => publisher.check_secret(&target, &text),
                None => Ok(()),
            };
            let body = Body::text(text);
            match checked.and_then(|()| self.publish(room, &body, shared, cx)) {
                Ok((sealed, id)) => {
                    self.on_sent(room, body, &sealed, (id, Origin::Configuration), shared, cx);
                    self.publisher.on_sent(shared.clocks.now());
                    shared.membership.event_bus().on_configured_text_sent();
                    // The text has taken the number of any envelope that waits to be sent.
                    self.reseal(room, shared);
                }
                Err(e) => {
                    let trouble = format!("--publish failed in '{room}': {e}");
                    shared.membership.event_bus().emit(Event::Problem(trouble));
                }
            }
        }
    }

    /// Notifies a room that the user is typing, unless this node has just done that.
    pub(crate) fn send_typing(
        &mut self,
        room: Room,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Result<RoomAnswer, RoomError> {
        if shared.membership.on_typing(&room, shared.clocks.now())? {
            self.publish_mark(&room, marks::TYPING, &[], shared, cx);
        }
        Ok(RoomAnswer::Done)
    }

    /// Asks a room for the members that seem to be gone, and removes the members that have not answered.
    pub(crate) fn poll_missing_members(&mut self, room: &Room, shared: &mut Shared, cx: &mut Context<'_>) {
        if let Some(presence) = shared.membership.presence_mut(room)
            && let Some(peers) = presence.take_missing(shared.clocks.now())
        {
            let has_asked = !peers.is_empty() && self.publish_mark(room, marks::MISSING, &peers, shared, cx);
            shared.membership.on_asked(room, if has_asked { &peers } else { &[] }, &shared.clocks);
        }
    }

    /// Batches the endings of this node's earlier runs to its own log, so that local readers learn which of
    /// its messages are lost.
    pub(crate) fn push_own_goodbyes(&self, room: &Room, shared: &mut Shared) {
        let time = shared.clocks.time();
        let said = Dating {
            at: shared.clocks.steady(),
            is_exact: true,
            is_shown_time_trusted: shared.clocks.hybrid().is_confirmed(),
        };
        // The endings travel with a head, which has no messages.
        let head = Batch::head(
            shared.membership.local(),
            Some(shared.membership.nick().clone()),
            time,
            SequenceNumber { run: time.bits(), number: 0 },
        );
        shared.log.push_goodbyes(
            room,
            &Batch { written: said, ..head },
            &self.endings.encode(room, said.at),
            &shared.clocks,
        );
    }

    /// Says goodbye in a room, and records where the run has ended.
    pub(crate) fn end_run(&mut self, room: &Room, shared: &mut Shared, cx: &mut Context<'_>) {
        // Staged messages that still wait are published at the next join.
        self.poll_staged(shared, cx);
        self.abandon_staged(room);
        // While its clock is unsure, this node has not announced itself.
        if !shared.membership.is_plain() && !shared.clocks.hybrid().is_unsure() {
            // The goodbye fails if no peer is there, and then nobody needs it.
            let _ = self.publish(room, &Body::Gone, shared, cx);
        }
        identify_room(&mut self.endings, room, &shared.membership, shared.clocks.steady());
        self.endings.end(self.next_place(room), shared.clocks.steady());
    }

    pub(crate) fn on_left(&mut self, room: &Room) {
        self.runs.remove(room);
        self.version_lookups.on_left(room);
    }

    pub(crate) async fn save_endings(&mut self) {
        self.endings.file.flush().await;
    }

    /// Seals (numbers, signs and perhaps encrypts) a message and gives it to gossip at once, without a second
    /// try.
    pub(crate) fn publish(
        &mut self,
        room: &Room,
        body: &Body,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Result<(SealedMessage, MessageId), SendError> {
        let (publisher, mut target) = self.target(room, shared).ok_or(SendError::NoPeers)?;
        let sealed = publisher.seal(&mut target, body, None)?.ok_or(SendError::NoPeers)?;
        publisher.hand_over(&target, &sealed, body, cx).map(|id| (sealed, id))
    }

    /// Publishes a [mark](warren_model::envelope::marks), if a peer accepts it now. Returns whether
    /// the mark was sent.
    pub(crate) fn publish_mark(
        &mut self,
        room: &Room,
        kind: u32,
        peers: &[libp2p::PeerId],
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some((publisher, mut target)) = self.target(room, shared) else { return false };
        let sealed = publisher.seal_mark(&mut target, kind, peers);
        sealed.is_some_and(|sealed| publisher.hand_over(&target, &sealed, &Body::Unknown(kind), cx).is_ok())
    }
}
