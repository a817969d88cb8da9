//! The interface of `tests/fuzz` to private code.

use std::sync::Arc;

use super::{cache::Draft, disk, wire};
use crate::{
    base::model::large::{BodyId, Large},
    engine::{api::Pieces, limits},
    net::{fuzzing::script, gossip::message_id},
};

/// Gives the same bytes to each parser, and as a stream to both sides of a transfer.
///
/// # Panics
/// If one of them panics, which is the purpose, or takes a piece that is none of the body.
pub fn peer(bytes: &[u8]) {
    if let Some(large) = Large::decode(bytes) {
        assert!(bytes.starts_with(&large.encode()));
    }
    let _ = (wire::read_hello(bytes), disk::read_header(bytes));
    if let Some(question) = wire::Question::decode(bytes) {
        assert!(bytes.len() >= question.encode().len());
    }
    let body = Arc::new(pieces(vec![0; 3]));
    let _ = smol::block_on(wire::serve(&mut script(bytes), &Arc::downgrade(&body)));
    let mut draft = draft_of(&body);
    let _ = smol::block_on(wire::pull(&mut script(bytes), &mut draft));
    assert!(body.bytes.starts_with(&draft.pieces.bytes));
}

/// The body of a public room with these bytes.
pub(super) fn pieces(bytes: Vec<u8>) -> Pieces {
    let hashes: Vec<u8> = bytes.chunks(limits::BODY_PIECE_BYTES).flat_map(message_id).collect();
    Pieces { id: BodyId { size: bytes.len(), hash: message_id(&hashes) }, hashes, bytes, file: None }
}

pub(super) fn draft_of(body: &Pieces) -> Draft {
    let pieces = Pieces { id: body.id, hashes: body.hashes.clone(), bytes: Vec::new(), file: None };
    Draft::new(pieces)
}
