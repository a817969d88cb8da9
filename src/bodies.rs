//! The bodies of large values that this node holds.

use std::sync::Arc;

use crate::{
    api::current::{Answer, Body, Pieces, Refusal},
    limits,
    model::{Room, large::BodyId},
};

pub(crate) struct Bodies {
    budget: usize,
    /// The oldest first.
    held: Vec<(Room, Arc<Pieces>)>,
}

impl Bodies {
    pub(crate) fn new(budget: usize) -> Self {
        Bodies { budget, held: Vec::new() }
    }

    pub(crate) fn largest(&self) -> usize {
        (self.budget / limits::BODY_SHARE).min(limits::LARGE_BYTES)
    }

    pub(crate) fn get(&self, room: &Room, id: BodyId) -> Result<Answer, Refusal> {
        let found = self.held.iter().find(|(other, pieces)| other == room && pieces.id == id);
        found.map(|(_, pieces)| Answer::Body(Body::new(pieces.clone()))).ok_or(Refusal::NoBody(id.size))
    }

    pub(crate) fn hold(&mut self, room: Room, body: Body) -> Result<Answer, Refusal> {
        loop {
            let most = self.budget - self.held.iter().map(|(_, pieces)| pieces.id.size).sum::<usize>();
            if body.len() <= most {
                self.held.push((room, body.pieces.clone()));
                return Ok(Answer::Body(body));
            }
            let unused = self.held.iter().position(|(_, pieces)| Arc::strong_count(pieces) == 1);
            self.held.remove(unused.ok_or(Refusal::TooLarge { size: body.len(), most })?);
        }
    }
}
