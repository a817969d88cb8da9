//! The methods of `Membership` that drive `PrivateRooms` and act on its events. The gossip topic of a private
//! room changes with its key, so the subscription moves when a room opens, closes or gets a new key. Commands
//! also wait here until their changes of keys are stored.
//!
//! A room opens when this node gets access to it, and closes when the node loses that access.

use std::time::{Duration, Instant};
use warren_base::store::Waiter;

use libp2p::PeerId;
use warren_base::logs;
use warren_gossip::internal::{Router, link::Abridgers};
use warren_model::{
    Room,
    event::{Departure, Event, OwnersChanged, if_private},
    features, label,
};
use warren_private::{Access, Device, OwnershipChange, PrivateEvent, PrivateRooms, Roster};

use super::{MemberEvent, Membership};
use crate::{
    event_bus::EventBus,
    service::{Context, clocks::Clocks},
};

impl Membership {
    /// Returns the table of codecs with which the node's connections shorten the messages of each topic.
    pub fn abridgers(&self) -> Abridgers {
        self.codecs.table()
    }

    /// Runs the timers of the private rooms. The caller then handles their events with
    /// [`Self::handle_private_event`].
    pub(crate) fn poll_private(&mut self, now: Instant, mesh: &mut Router, clocks: &Clocks) {
        self.review_expiries(clocks);
        self.privacy.private_rooms.poll(clocks.time(), now);
        report_ownership_changes(&mut self.privacy.private_rooms, self.outlet.event_bus());
        for state in self.joined.values_mut() {
            state.subscription.poll(&self.codecs, mesh, now);
        }
        if features::PRIVATE.is_built && self.privacy.private_rooms.take_audience_changed() {
            self.set_audiences(mesh, now);
        }
    }

    /// Keeps gossip from passing messages to peers that have a room's key, but are no members any more.
    fn set_audiences(&self, mesh: &mut Router, now: Instant) {
        let private_rooms = &self.privacy.private_rooms;
        for (room, state) in self.joined.iter() {
            let is_key_exposed = private_rooms.get(room).is_some_and(Access::has_expired_invitation);
            state.subscription.set_audience(&|| private_rooms.audience(room), is_key_exposed, mesh, now);
        }
    }

    /// Handles one event of a private room. Returns whether there was one.
    pub(crate) fn handle_private_event(
        &mut self,
        now: Instant,
        clocks: &Clocks,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some((room, event)) = self.privacy.next_event() else { return false };
        self.introduce_self(&room);
        self.events.push_back(MemberEvent::NewNotice(room.clone()));
        self.review_own_status(&room, clocks.now());
        self.show_own_names();
        match event {
            PrivateEvent::Opened => {
                self.event_bus().emit(Event::RoomOpened(room.clone()));
                self.subscribe_to_current_topic(&room, now, clocks, cx);
            }
            PrivateEvent::NewKey => self.subscribe_to_current_topic(&room, now, clocks, cx),
            // Messages may have waited until an owner lists this node.
            PrivateEvent::Changed => {
                self.drop_removed(&room, clocks);
                self.events.push_back(MemberEvent::MayPublish(room));
            }
            // A peer has confirmed that the room's key is current, so this node may announce itself and send.
            PrivateEvent::Confirmed => {
                if let Some(announcer) = self.announcer(&room) {
                    announcer.answer(now, Duration::ZERO);
                }
                self.events.push_back(MemberEvent::MayPublish(room));
            }
            PrivateEvent::Closed(why) => {
                self.event_bus().emit(Event::Problem(why));
                self.on_closed(&room, now, clocks, cx);
            }
        }
        true
    }

    /// Unsubscribes from a private room of which this node is no longer a member. The room stays listed as
    /// closed, so that typed messages do not go to a public room.
    fn on_closed(&mut self, room: &Room, now: Instant, clocks: &Clocks, cx: &mut Context<'_>) {
        let Some(state) = self.joined.get_mut(room) else { return };
        state.subscription.leave(&self.codecs, cx.mesh, now);
        let members: Vec<PeerId> = state.members().iter().map(|(peer, _)| *peer).collect();
        for peer in members {
            self.remove_member(room.clone(), peer, Departure::Removed, clocks);
        }
    }

    /// Subscribes to the current topic of a private room that has just opened or has a new key.
    fn subscribe_to_current_topic(
        &mut self,
        room: &Room,
        now: Instant,
        clocks: &Clocks,
        cx: &mut Context<'_>,
    ) {
        let Some(name) = self.privacy.private_rooms.topic(room) else { return };
        let Some(state) = self.joined.get_mut(room) else { return };
        let has_moved = state.subscription.move_to(name.as_str(), &self.codecs, cx.mesh, now);
        let topic = state.topic();
        if has_moved {
            state.presence.on_new_key(now);
        }
        // Even if the topic is unchanged, a keeper may have become a member. It then has the key that the
        // codec needs to shorten messages.
        self.codecs.register(topic, self.privacy.private_rooms.get(room), cx.mesh);
        self.set_audiences(cx.mesh, now);
        if !has_moved {
            return;
        }
        logs::info!("the private room '{room}' has a new key");
        self.events.push_back(MemberEvent::NewKey(room.clone()));
        self.drop_removed(room, clocks);
        // Members need not prove anything to a keeper, so all subscribers are its neighbours at once.
        if let Some(topic) = topic
            && self.privacy.is_keeper_of(room)
        {
            let subscribers: Vec<PeerId> = cx.mesh.subscribers(topic).copied().collect();
            for peer in subscribers {
                self.on_neighbour(room.clone(), peer, clocks, cx);
            }
        }
    }

    /// Removes the online members that a private room no longer admits. A keeper cannot check that.
    fn drop_removed(&mut self, room: &Room, clocks: &Clocks) {
        let Some(members) = self.members(room) else { return };
        if self.privacy.is_keeper_of(room) {
            return;
        }
        let members: Vec<PeerId> = members.iter().map(|(peer, _)| *peer).collect();
        for peer in members {
            if !self.admits(room, &peer, None, clocks) {
                self.remove_member(room.clone(), peer, Departure::Removed, clocks);
            }
        }
    }

    /// Calls `done` once the file of private rooms is written, with the reason if that has failed.
    pub fn when_stored(&mut self, done: Waiter) {
        self.privacy.save_names();
        match self.privacy.private_rooms.store() {
            Some(file) => file.when_written(done),
            None => done(None),
        }
    }
}

/// Notifies the user of each change of a private room's owners.
fn report_ownership_changes(private_rooms: &mut PrivateRooms, event_bus: &EventBus) {
    while let Some((room, change)) = private_rooms.next_ownership_change() {
        let Some(roster) = private_rooms.roster(&room) else { continue };
        let event = match change {
            OwnershipChange::Owners { added, removed, is_recovery } => {
                let changed = owners_changed(&roster, added, removed, is_recovery);
                logs::info!("{}", changed.message);
                Event::OwnersChanged(if_private(changed))
            }
            OwnershipChange::DisputeEnded => {
                Event::Problem(format!("the dispute over '{room}' has ended at this node; check its members"))
            }
            OwnershipChange::RivalRefused => Event::Problem(format!(
                "somebody has used a replaced recovery code of '{room}'; this node ignores that, but members \
                 that report a dispute need a new invitation"
            )),
        };
        event_bus.emit(event);
    }
}

fn owners_changed(
    roster: &Roster,
    added: Vec<PeerId>,
    removed: Vec<PeerId>,
    is_recovery: bool,
) -> OwnersChanged {
    let room = roster.room.clone();
    let mut message = if is_recovery {
        format!("'{room}' was recovered with its recovery code")
    } else {
        format!("the owners of '{room}' have changed")
    };
    for (peers, what) in [(&added, "is an owner now"), (&removed, "is no longer an owner")] {
        for peer in peers {
            let device = roster.devices.iter().find(|device| device.peer == *peer);
            message += &format!("; {} {what}", device.map_or_else(|| label::short(peer), Device::label));
        }
    }
    OwnersChanged { room, added, removed, is_recovery, message }
}
