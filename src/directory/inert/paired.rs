//! Replaces the contacts in a build without them.

use std::time::Instant;

use libp2p::PeerId;

use crate::{
    config::{Grantee, Kept},
    connections::address_book::Book,
    model::relation::Relation,
};

pub(crate) struct Paired;

impl Paired {
    pub(crate) fn open(_: Option<&Kept>) -> Self {
        Paired
    }

    pub(crate) fn relations(&self) -> impl Iterator<Item = Relation> {
        std::iter::empty()
    }

    pub(crate) fn names(&self, _: &Grantee) -> bool {
        false
    }

    pub(crate) fn note_addresses(&mut self, _: PeerId, _: &Book, _: Instant) {}
}
