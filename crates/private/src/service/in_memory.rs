//! Runs the exchanges of notices between two [`PrivateRooms`] without streams, for tests in virtual time.

use std::{io, time::Instant};

use super::PrivateRooms;

impl PrivateRooms {
    /// Keeps [`Self::poll`] from opening streams. Its questions wait for [`Self::exchange_with`] instead.
    pub(super) fn stay_in_memory(&mut self) {
        self.exchanges.hold_questions();
    }

    /// Does what the streams between two nodes would do, in both directions, for the questions that
    /// [`Self::poll`] has begun. Returns whether there were any; then both nodes have to be polled again.
    ///
    /// Both need [`Self::stay_in_memory`], and [`Self::on_peer`] for the other one. A question does not time
    /// out: it waits for the next call, and [`Self::on_disconnected`] drops it.
    pub(super) fn exchange_with(&mut self, other: &mut PrivateRooms, now: Instant) -> bool {
        self.deliver_questions(other, now) | other.deliver_questions(self, now)
    }

    /// Delivers this node's questions to `other`, and handles the answers. Returns whether there were any.
    fn deliver_questions(&mut self, other: &mut PrivateRooms, now: Instant) -> bool {
        let caller = self.own.peer;
        let peer = other.own.peer;
        let questions = self.exchanges.take_held(&peer);
        for question in &questions {
            let reply =
                other.exchanges.admit(caller, now).then(|| other.on_request(&caller, &question.request, now));
            let answer = reply.flatten().ok_or(io::ErrorKind::UnexpectedEof.into()).and_then(|reply| {
                if let Some(push) = question.check_answer(&reply.answer)? {
                    other.on_push(&caller, &reply.room, &push, now);
                }
                Ok(reply.answer)
            });
            self.on_answer(&peer, &question.room, answer, now);
        }
        !questions.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use libp2p::identity::Keypair;
    use warren_model::{Role, Room, Timestamp, limits};
    use warren_net::internal::protocols::{Streams, streams::Behaviour};

    use super::*;
    use crate::settings::PrivateSettings;

    fn node() -> PrivateRooms {
        let streams = Streams::new(Behaviour::default().control(), Arc::default());
        let mut node = PrivateRooms::from_settings(
            &PrivateSettings::in_memory(),
            &Keypair::generate_ed25519(),
            &streams,
        );
        node.stay_in_memory();
        node
    }

    #[test]
    fn all_the_rooms_that_a_node_may_join_are_confirmed_within_two_seconds() {
        let (mut owner, mut guest) = (node(), node());
        let (time, start) = (Timestamp::from_ms(1_800_000_000_000), Instant::now());
        let rooms: Vec<Room> = (0..limits::ROOMS).map(|n| format!("r{n}").parse().expect("a room")).collect();
        for room in &rooms {
            owner.create_room(room, time).expect("a new room");
            owner.on_joined(room, start);
            let secret = owner
                .invite_with_terms(room, Role::Member, None, Default::default(), time)
                .expect("it is the owner");
            guest.redeem(room, &secret, time).expect("a new invitation");
            guest.on_joined(room, start);
        }
        owner.on_peer(guest.own.peer);
        guest.on_peer(owner.own.peer);
        for now in (0..200).map(|step| start + Duration::from_millis(10) * step) {
            owner.poll(time, now);
            guest.poll(time, now);
            owner.exchange_with(&mut guest, now);
        }
        assert!(rooms.iter().all(|room| guest.is_confirmed(room) && guest.topic(room) == owner.topic(room)));
    }
}
