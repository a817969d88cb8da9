//! Joining, visiting and leaving rooms.

use libp2p::PeerId;

use super::{Context, RoomEvent, Rooms, joined::JoinedRoom, subscribing::unsubscribe};
use crate::{
    base::{
        features, logs,
        model::{Room, cursor::author_of, dating::LONGEST, spelling},
    },
    engine::{
        api::{Event, Refusal},
        rooms::members::Members,
    },
};

impl Rooms {
    pub(crate) fn join_room(&mut self, room: Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        self.joined.stay(&room);
        match self.joined.contains_key(&room) {
            true => _ = self.want_history(&room),
            false => self.open_room(room.clone(), cx)?,
        }
        self.listen_since_first_stay(&room);
        Ok(())
    }

    /// Enters a room that this node is not in, if it may.
    fn open_room(&mut self, room: Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        let is_private = self.privacy.check_join(&room)?;
        self.enter(room.clone(), self.privacy.topic(&room), is_private, cx)?;
        if self.is_keyless(&room) {
            self.outlet.tell(self.privacy.why_closed(&room).to_string());
        }
        if let Some(warning) = self.privacy.twin_warning(&room, self.joined.order()) {
            self.outlet.report(warning);
        }
        if let Some(doubt) = spelling::doubt("room", room.as_str()).filter(|_| !is_private) {
            logs::warn!("{doubt}");
        }
        Ok(())
    }

    /// Adds a room that this node is not in. `topic`: its name on the wire, unless it is closed.
    pub(super) fn enter(
        &mut self,
        room: Room,
        topic: Option<Room>,
        is_private: bool,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        if self.joined.is_full() {
            return Err(Refusal::TooManyRooms);
        }
        let now = self.now;
        let topic = match topic {
            Some(topic) => Some(cx.mesh.subscribe(topic.as_str(), now).ok_or(Refusal::TooManyRooms)?),
            None => None,
        };
        self.offer_abridging(&room, topic, cx.mesh);
        let mut members = Members::default();
        // In a private room a neighbour has to prove first that it is a member.
        let open = topic.filter(|_| !self.privacy.is_confidential(&room));
        let neighbours: Vec<PeerId> =
            open.into_iter().flat_map(|topic| cx.mesh.subscribers(topic).copied()).collect();
        for peer in &neighbours {
            members.subscribed(*peer, now);
        }
        // The members of a private room must not be sent what a public one of its name has left.
        if self.memory.store().is_some_and(|store| store.has_public(&room)) && self.privacy.keys.has(&room) {
            self.memory.forget(&room, now);
        }
        let mut state = JoinedRoom::new(topic, members, self.steady(), now);
        if let Some(ledger) =
            self.memory.store_mut().and_then(|store| store.on_joined(&room, is_private, now))
        {
            state.order.ledger = ledger;
        }
        let (ledger, own) = (&state.order.ledger, author_of(&self.local));
        self.endings.on_joined(&room, &|run| ledger.get((own, run)));
        if let Some(time_ms) = ledger.unsearched_ms {
            self.suspect_stray_edits(&room, time_ms);
        }
        self.endings.tell_of_restore(&room, self.clock.now(), self.steady());
        neighbours.iter().for_each(|peer| state.note_role(*peer, cx.mesh));
        self.joined.insert(room.clone(), state);
        self.rejoin_readers(&room);
        self.privacy.on_joined(&room, is_private, now);
        self.show_rooms();
        cx.metrics.joined(&room);
        self.outlet.push(RoomEvent::Joined(room.clone()));
        self.memory.exchanges.on_alone(&room);
        for peer in neighbours {
            self.memory.on_neighbour(&room, &self.local, peer, false, now);
            self.outlet.push(RoomEvent::Neighbour(room.clone(), peer));
            self.outlet.faces().emit(Event::MemberJoined { room: room.clone(), peer, nick: None });
        }
        Ok(())
    }

    /// With a disk, this node misses all that was said since it first stayed in a room, also while it was off.
    fn listen_since_first_stay(&mut self, room: &Room) {
        let (steady, ms) = (self.steady(), self.clock.time().ms());
        let (Some(store), Some(JoinedRoom { order, .. })) =
            (self.memory.store_mut(), self.joined.get_mut(room))
        else {
            return;
        };
        order.ledger.is_public |= order.ledger.joined.is_none() && !self.privacy.is_private(room);
        let (first, first_ms) = *order.ledger.joined.get_or_insert((steady, ms));
        // Only the wall clock has counted the time in between. One that has gone back tells nothing.
        let by_wall = ms.checked_sub(first_ms).map(|since| steady - since.cast_signed());
        order.listening.start = first.min(by_wall.unwrap_or(first));
        order.listening.horizon = order.listening.horizon.min(first).min(by_wall.unwrap_or(-LONGEST));
        // Cursors name this start.
        store.archive.touch(room, self.now);
    }

    /// Joins a private room of which this node has just got a key or an invitation. `was_keyless`: it may be there already, with
    /// nothing that could open the room.
    pub(super) fn join_private(
        &mut self,
        room: &Room,
        was_keyless: bool,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        self.privacy.note_private(room);
        let order = self.order().to_vec();
        if was_keyless {
            // It need not be there.
            let _ = self.part(room, cx);
        }
        self.join_room(room.clone(), cx)?;
        self.sort(&order);
        Ok(())
    }

    /// Leaves a room, but forgets neither a private one nor what the disk has of a stay.
    pub(crate) fn part(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        if !self.joined.contains_key(room) {
            return Err(Refusal::NotInRoom(room.clone()));
        }
        self.publish_gone(room, cx);
        self.end_order(room, cx);
        if let Some(left) = self.joined.remove(room) {
            for topic in left.topic.into_iter().chain(left.former.map(|(topic, _)| topic)) {
                unsubscribe(topic, &self.abridgers, cx.mesh, self.now);
            }
            match self.memory.store_mut().filter(|_| left.order.ledger.joined.is_some()) {
                Some(store) => store.park(room, left.order.ledger),
                None => self.memory.forget(room, self.now),
            }
        }
        self.privacy.on_left(room);
        cx.metrics.left(room);

        self.memory.exchanges.on_left(room);
        self.show_rooms();
        self.outlet.push(RoomEvent::Left(room.clone()));
        Ok(())
    }

    /// Keeps the place of a room that the configuration names and that cannot be joined, so that what is typed for it does not
    /// go to the next one.
    pub(crate) fn hold(&mut self, room: &Room, why: Refusal, cx: &mut Context<'_>) -> Result<(), Refusal> {
        match why {
            Refusal::NotAdmitted(why) => self.outlet.tell(why),
            why => self.outlet.report(why.to_string()),
        }
        match self.joined.contains_key(room) || self.privacy.keys.has(room) {
            true => self.join_room(room.clone(), cx),
            false => self.enter(room.clone(), None, true, cx),
        }
    }

    /// Warns the frontends, and the log if no person reads them.
    pub(crate) fn report(&mut self, problem: String) {
        self.outlet.report(problem);
    }

    /// The user has joined a room, and not only visits it.
    pub(crate) fn note_public(&mut self, room: &Room) {
        self.privacy.note_public(room);
    }

    /// Notes whether an option or a `join` has named the lobby.
    pub(crate) fn set_lobby_named(&mut self, is_named: bool) {
        self.privacy.is_lobby_named = is_named;
        self.show_rooms();
    }

    /// Joins a room for as long as a client is connected. `sends_only`: the client reads nothing there.
    pub(crate) fn visit_room(
        &mut self,
        room: Room,
        client: u32,
        sends_only: bool,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let is_joined = self.joined.contains_key(&room);
        if !is_joined {
            self.open_room(room.clone(), cx)?;
            if let Some(state) = self.joined.get_mut(&room) {
                state.has_history = false;
            }
        }
        if !is_joined || self.joined.is_visited(&room) {
            self.joined.add_visit(room, client, sends_only);
        }
        Ok(())
    }

    /// Leaves the rooms that only this client visited.
    pub fn end_visits(&mut self, client: u32, cx: &mut Context<'_>) {
        while let Some(room) = self.joined.end_visit(client) {
            if !self.joined.is_visited(&room) {
                // It may have been left already.
                let _ = self.part(&room, cx);
            }
        }
    }

    /// Sorts the rooms: those that are in `first` go first, in that order.
    pub fn sort(&mut self, first: &[Room]) {
        self.joined.sort(first);
        self.show_rooms();
    }

    /// Lets the frontends know which rooms this node is in, and which of them are private.
    pub(super) fn show_rooms(&self) {
        let mut rooms = Vec::new();
        for room in self.joined.order() {
            rooms.push((room.clone(), self.is_private(room)));
        }
        self.outlet.faces().set_rooms(rooms, self.privacy.check_default(self.order()).err());
        self.show_own_names();
    }

    /// Lets terminals know which words mention their user.
    pub(super) fn show_own_names(&self) {
        if features::EDITOR.is_built {
            self.outlet.faces().set_own_names([Some(self.nick().clone()), self.person_of(&self.local)]);
        }
    }
}
