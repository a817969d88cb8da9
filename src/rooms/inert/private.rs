//! Replaces private rooms in a build without them: there are none.

use std::{convert::Infallible, time::Instant};

use libp2p::{PeerId, StreamProtocol, identity::Keypair};

#[doc(hidden)]
pub use crate::model::Secret;

use crate::{
    api::current::Refusal,
    model::{InvitationError, Role, Room, Timestamp},
    protocols::Streams,
    rooms::{
        Settings,
        envelope::{self, OpenError},
        history::Pass,
    },
};

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/notice/1.0.0");

pub struct Access(Infallible);

pub struct Admission(Infallible);

pub struct Opened {
    pub topic: Room,
    pub time: Timestamp,
    pub envelope: Vec<u8>,
    pub admission: Option<Admission>,
}

#[derive(Clone, Copy)]
pub enum Source {
    Topic,
    FormerTopic,
    Neighbour,
    Memory,
}

pub enum Change {
    Remove(PeerId),
    Revoke { keepers: bool },
}

pub enum PrivateEvent {
    Opened,
    NewKey,
    Changed,
    Confirmed,
    Closed(String),
}

pub enum Incoming {}

pub struct PrivateRooms;

impl Access {
    pub fn is_owner(&self) -> bool {
        false
    }

    pub fn is_keeper(&self) -> bool {
        match self.0 {}
    }

    pub fn companions(&self, _: &PeerId) -> Option<Vec<PeerId>> {
        match self.0 {}
    }

    pub fn lists(&self, _: &PeerId) -> bool {
        match self.0 {}
    }

    pub(crate) fn grants(&self, _: &PeerId) -> bool {
        match self.0 {}
    }

    pub(crate) fn awaits_listing(&self) -> bool {
        match self.0 {}
    }

    pub(crate) fn has_invitation_expired(&self, _: Timestamp) -> bool {
        match self.0 {}
    }

    pub(crate) fn entries(&self) -> (usize, usize) {
        match self.0 {}
    }

    pub(crate) fn invites_in_vain(&self) -> bool {
        match self.0 {}
    }

    pub fn listed(&self) -> Vec<PeerId> {
        match self.0 {}
    }

    pub fn is_other_owner(&self, _: &PeerId) -> bool {
        match self.0 {}
    }

    pub fn has_keeper(&self) -> bool {
        match self.0 {}
    }

    pub fn admitted(&self, _: &PeerId, _: Option<&Admission>, _: Timestamp) -> bool {
        match self.0 {}
    }

    pub fn pass(&self, _: &PeerId, _: &PeerId) -> Pass {
        match self.0 {}
    }

    pub fn seal(&self, _: Timestamp, _: bool, _: Vec<u8>) -> Result<Vec<u8>, OpenError> {
        match self.0 {}
    }
}

impl PrivateRooms {
    pub(crate) fn from_settings(_: &Settings<'_>, _: &Keypair, _: &Streams) -> Self {
        PrivateRooms
    }

    pub fn has(&self, _: &Room) -> bool {
        false
    }

    pub fn get(&self, _: &Room) -> Option<&Access> {
        None
    }

    pub fn topic(&self, room: &Room) -> Option<Room> {
        Some(room.clone())
    }

    pub fn meeting_point(&self, _: &Room) -> Option<Room> {
        None
    }

    pub fn read(&self, _: &Room, _: &[u8], _: Source) -> Result<Opened, OpenError> {
        Err(OpenError::Unreadable)
    }

    pub fn check_kept(&self, _: &Room, _: &[u8], _: Source) -> Result<(Timestamp, bool), OpenError> {
        Err(OpenError::Unreadable)
    }

    pub fn kept(&self, _: &Room, _: &[u8]) -> Option<(Timestamp, PeerId)> {
        None
    }

    pub fn time_of(&self, _: &Room, data: &[u8]) -> Option<Timestamp> {
        Some(envelope::read(data).ok()?.time())
    }

    pub fn is_confirmed(&self, _: &Room) -> bool {
        true
    }

    pub fn admits(&mut self, _: &Room, _: &PeerId, _: Option<&Admission>, _: Timestamp) -> bool {
        true
    }

    pub(crate) fn redeem(&mut self, _: &Room, secret: &Secret, _: Timestamp) -> Result<Room, Refusal> {
        match secret.0 {}
    }

    pub(crate) fn found_room(&mut self, _: &Room, _: Timestamp) -> Result<(), Refusal> {
        Err(Refusal::Private(InvitationError::NotBuilt.to_string()))
    }

    pub(crate) fn invite_to(&mut self, room: &Room, _: Role, _: Timestamp) -> Result<Secret, Refusal> {
        Err(Refusal::NotPrivate(room.clone()))
    }

    pub(crate) fn amend(&mut self, room: &Room, _: &Change, _: Timestamp) -> Result<(), Refusal> {
        Err(Refusal::NotPrivate(room.clone()))
    }

    pub fn why_refused(&self, _: &Room) -> Option<String> {
        None
    }

    pub fn on_joined(&mut self, _: &Room, _: Instant) {}

    pub fn on_left(&mut self, _: &Room) {}

    pub fn forget(&mut self, _: &Room, _: bool) -> bool {
        false
    }

    pub(crate) fn is_given_up(&self, _: &Room) -> bool {
        false
    }

    pub fn on_alone(&mut self, _: &Room, _: Instant) {}

    pub fn on_wake(&mut self, _: Instant) {}

    pub fn on_peer(&mut self, _: PeerId) {}

    pub fn on_disconnected(&mut self, _: &PeerId) {}

    pub async fn next(&mut self) -> Incoming {
        std::future::pending().await
    }

    pub(crate) fn on_stream(&mut self, event: Incoming, _: Instant) {
        match event {}
    }

    pub fn next_event(&mut self) -> Option<(Room, PrivateEvent)> {
        None
    }

    pub fn next_timeout(&self, _: Instant) -> Option<Instant> {
        None
    }

    pub fn poll(&mut self, _: Timestamp, _: Instant) {}

    pub fn tidy(&mut self, _: Timestamp) {}

    pub(crate) fn doubt(&self) -> Option<&str> {
        None
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Room> {
        std::iter::empty()
    }

    pub(crate) fn store(&mut self) -> Option<&crate::store::StateFile> {
        None
    }

    pub(crate) fn open_when_stored(&mut self) {}

    pub async fn save(&mut self) {}
}
