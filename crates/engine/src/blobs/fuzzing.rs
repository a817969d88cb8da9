//! The interface of `tests/fuzz` to private code.

use std::sync::Arc;

use warren_gossip::internal::message_id;
use warren_model::large::{Large, PayloadId};
use warren_net::internal::fuzzing::script;

use super::{cache::Draft, disk, wire};
use crate::{api::Pieces, limits};

/// Gives the same bytes to each parser, and as a stream to both sides of a transfer.
///
/// # Panics
/// If one of them panics, which is the purpose, or takes a piece that is none of the large payload.
pub fn peer(bytes: &[u8]) {
    if let Some(large) = Large::decode(bytes) {
        assert!(bytes.starts_with(&large.encode()));
    }
    let _ = (wire::read_hello(bytes), disk::read_header(bytes));
    if let Some(question) = wire::Question::decode(bytes) {
        assert!(bytes.len() >= question.encode().len());
    }
    let payload = Arc::new(pieces(vec![0; 3]));
    let _ = smol::block_on(wire::serve(&mut script(bytes), &Arc::downgrade(&payload)));
    let mut draft = draft_of(&payload);
    let _ = smol::block_on(wire::pull(&mut script(bytes), &mut draft));
    assert!(payload.bytes.starts_with(&draft.pieces.bytes));
}

/// The large payload of a public room with these bytes.
pub(super) fn pieces(bytes: Vec<u8>) -> Pieces {
    let hashes: Vec<u8> = bytes.chunks(limits::PAYLOAD_PIECE_BYTES).flat_map(message_id).collect();
    Pieces { id: PayloadId { size: bytes.len(), hash: message_id(&hashes) }, hashes, bytes, file: None }
}

pub(super) fn draft_of(payload: &Pieces) -> Draft {
    let pieces = Pieces { id: payload.id, hashes: payload.hashes.clone(), bytes: Vec::new(), file: None };
    Draft::new(pieces)
}
