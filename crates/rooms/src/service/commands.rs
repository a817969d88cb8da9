//! The methods of `Rooms` that the rest of the node calls for commands and queries. Each forwards to the part
//! that owns the state. The methods that read the log are in `listing.rs`, `search.rs` and `readers.rs`.

use libp2p::PeerId;
use warren_base::{faults::FaultList, memory::Usage};
use warren_model::{
    HistoryExtent, Nick, Room,
    dating::{Steady, millis},
    features,
    invitation::secret::RoomId,
    large::PayloadId,
};
use warren_private::{Device, Roster};

use super::{
    Context, Rooms,
    bridge::Bridge,
    clocks::Clocks,
    large::{Claim, References},
    membership::{Membership, RosterEditor},
    room_log::RoomLog,
};
use crate::{
    Settings,
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    revising::ReviseRequest,
    submission::{SendMode, Submission},
};

impl Rooms {
    pub fn membership(&self) -> &Membership {
        &self.shared.membership
    }

    pub fn membership_mut(&mut self) -> &mut Membership {
        &mut self.shared.membership
    }

    pub fn edit_rosters(&mut self) -> RosterEditor<'_> {
        RosterEditor::new(&mut self.shared.membership, &mut self.shared.clocks)
    }

    /// Borrows what the link between a hub and a leaf needs. Returns `None` if this build has no leaves.
    pub fn bridge(&mut self) -> Option<Bridge<'_>> {
        Some(Bridge {
            shared: &mut self.shared,
            sending: &mut self.sending,
            outbound: self.outbound.get_mut()?,
        })
    }

    pub fn log(&self) -> &RoomLog {
        &self.shared.log
    }

    pub fn clocks(&self) -> &Clocks {
        &self.shared.clocks
    }

    pub fn clocks_mut(&mut self) -> &mut Clocks {
        &mut self.shared.clocks
    }

    /// Changes this node's nickname in all rooms.
    pub fn set_nick(&mut self, nick: Nick) {
        self.shared.membership.set_nick(nick, &self.shared.clocks);
    }

    /// Returns the roster of a private room. If the room has shut this node out, this is the last roster that
    /// the node could read.
    pub fn roster(&self, room: &Room) -> Result<Roster, RoomError> {
        self.shared.membership.roster(room, &self.shared.clocks)
    }

    /// Returns the rosters of the private rooms that this node is in and can read.
    pub fn rosters(&self) -> Vec<Roster> {
        self.shared.membership.rosters(&self.shared.clocks)
    }

    /// Reports the active faults of the joined rooms and of the clock.
    pub fn review_faults(&self, faults: &FaultList) {
        self.shared.membership.review_faults(&self.shared.clocks, faults);
    }

    /// Removes the holders of expired ephemeral invitations now, and not only at the next poll.
    pub fn review_expiries(&mut self) {
        self.shared.membership.review_expiries(&self.shared.clocks);
    }

    /// Records that a pairing has just given a peer an invitation to a room of this node.
    pub fn on_guest_paired(&mut self, room: &Room, guest: PeerId) {
        if let Some(access) = self.membership().private().get(room) {
            self.on_paired(*access.id(), guest);
        }
    }

    /// Records that a pairing has just given `guest` an invitation. The guest may be this node.
    pub fn on_paired(&mut self, room: RoomId, guest: PeerId) {
        self.shared.membership.admissions_mut().on_paired(room, guest, self.shared.clocks.now());
    }

    /// Applies new settings for whose messages this node accepts, and forgets the stored messages of denied
    /// authors.
    pub fn configure_authors(&mut self, settings: &Settings<'_>) {
        if features::MODERATION.is_built {
            self.shared.membership.configure_authors(settings, &self.shared.clocks);
            self.shared.log.deny(settings.deny, self.shared.membership.privacy(), self.shared.clocks.now());
        }
    }

    /// Publishes several messages. `client` is the client's number, and optionally one answer channel for all
    /// the messages. With that channel, sending stops at the first refusal.
    pub fn send_messages(
        &mut self,
        room: Option<Room>,
        messages: Vec<Submission>,
        mode: SendMode,
        client: (u32, Option<RoomReply>),
        cx: &mut Context<'_>,
    ) {
        self.sending.send_messages(room, messages, mode, client, &mut self.shared, cx);
        self.route(cx);
    }

    /// Handles a request to reply to, edit or delete a message. A first call finds the message, and a second
    /// call sends the message.
    pub fn revise(
        &mut self,
        request: ReviseRequest,
        mode: SendMode,
        client: (u32, RoomReply),
        cx: &mut Context<'_>,
    ) {
        self.sending.revise(request, mode, client, &mut self.shared, cx);
        self.route(cx);
    }

    /// Whether a direct message has to be refused, because it contains a recovery code or a part of one.
    pub fn refuses_direct(&mut self, text: &str) -> bool {
        features::PRIVATE.is_built && self.sending.refuses_direct(text, &self.shared)
    }

    /// Notifies a room that the user is typing, unless this node has just done that.
    pub fn send_typing(&mut self, room: Room, cx: &mut Context<'_>) -> Result<RoomAnswer, RoomError> {
        self.sending.send_typing(room, &mut self.shared, cx)
    }

    /// Answers when the neighbours in a room have the latest `count` messages of this node, or are known not
    /// to.
    pub fn confirm(&mut self, room: Option<Room>, count: u32, answer: RoomReply) {
        self.confirmations.confirm(room, count, answer, &self.sending, &self.shared);
    }

    /// Lists the messages that wait in the outbox because no other member has them yet, room by room.
    pub fn list_outbox(&self) -> RoomAnswer {
        self.sending.list_outbox()
    }

    /// Withdraws an unsent message from the outbox: the message with this ID, or else the latest message of a
    /// room.
    pub fn unsend(&mut self, room: Option<Room>, id: Option<u64>, answer: RoomReply) {
        self.sending.unsend(room, id, answer, &self.shared);
    }

    /// Checks that this node can queue a message for members to fetch later. Fails with the reason if a
    /// message that no member receives now would be lost.
    pub fn check_queue(&self, room: &Room) -> Result<(), &'static str> {
        self.shared.check_queue(room)
    }

    /// Whether a message waits for a slow peer or a slow disk.
    pub fn is_blocked(&self) -> bool {
        self.sending.is_blocked(&self.shared)
    }

    /// Whether a message was sent a moment ago, and may still be on its way.
    pub fn has_just_sent(&self) -> bool {
        self.sending.has_just_sent(&self.shared)
    }

    /// Sets the card that describes this node's mailbox. Announcements carry the card from now on.
    pub fn set_card(&mut self, card: Vec<u8>) {
        self.sending.set_card(card);
    }

    /// Returns the number that this node's next message in a room will get.
    pub fn next_message_number(&self, room: &Room) -> u32 {
        self.sending.next_place(room).number
    }

    /// Answers whether the node still has all messages that a client has queued and that no member has
    /// fetched. See [`RoomLog::check_queued_messages_kept`].
    pub fn check_queued_messages_kept(
        &mut self,
        room: &Room,
        client: u32,
        has_body: &dyn Fn(PayloadId) -> bool,
        answer: RoomReply,
    ) {
        self.shared.log.check_queued_messages_kept(room, client, has_body, answer);
        self.route_answers();
    }

    /// Returns the extent of the history of each joined room, and of other rooms in which queued messages
    /// wait.
    pub fn history_extents(&self) -> Vec<(Room, HistoryExtent)> {
        let joined = self.membership().room_names();
        joined
            .iter()
            .chain(self.log().left_rooms_with_queue())
            .map(|room| (room.clone(), self.log().extent(room)))
            .collect()
    }

    /// Returns the names of the members for which this node's messages wait, by room.
    pub fn awaited_members(&self) -> Vec<(Room, Vec<String>)> {
        let name_of = |device: &Device| {
            let name = device.name.as_ref().map(|name| name.whole()).or(device.nick.as_ref());
            name.map_or_else(|| device.peer.to_string(), |name| name.as_str().into())
        };
        let mut awaited = Vec::new();
        for room in self.membership().room_names() {
            let members = self.log().awaited_members(room, Steady::MAX, self.membership(), self.clocks());
            if !members.is_empty() {
                awaited.push((room.clone(), members.iter().map(name_of).collect()));
            }
        }
        awaited
    }

    /// Whether this node has yet to fetch what its neighbours have of a room.
    pub fn is_catching_up(&self, room: &Room) -> bool {
        let has_fetched_all =
            self.log().logged(room).is_none_or(|state| state.has_caught_up && state.order.is_settled());
        let is_fetching = !has_fetched_all && self.log().history().is_on();
        // Until the key of a private room is confirmed, there may be messages under a later key.
        is_fetching || !self.membership().private().is_confirmed(room)
    }

    /// Adapts the size of the history to the memory that the process uses.
    pub fn on_memory(&mut self, usage: &Usage) {
        self.shared.log.on_memory(usage);
    }

    /// Whether the message that `claim` names is older than the room's age limit. The claim's ID is zero if
    /// only the payload is known.
    pub fn has_expired(&self, room: &Room, claim: &Claim) -> bool {
        self.clocks().steady() - claim.arrived > millis(self.log().max_age(room, claim.is_attachment))
    }

    /// Whether a message is the current retained value of its subject.
    pub fn is_current(&self, room: &Room, claim: &Claim) -> bool {
        self.log().history().is_retained_value(room, claim.time, &claim.id)
    }

    /// Takes the changes of the log that the store of large payloads has yet to get.
    pub fn take_references(&mut self) -> References {
        std::mem::take(&mut self.references)
    }
}
