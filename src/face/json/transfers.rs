//! The part of the schema that is about files.

use super::{direction, nicknamed, object::Object};
use crate::api::Transfer;

pub(super) fn list(object: Object, transfers: &[Transfer]) -> Object {
    object.array("files", transfers.iter().map(|one| transfer(Object::new(), one)))
}

pub(super) fn transfer(object: Object, transfer: &Transfer) -> String {
    let object = object.number("transfer", transfer.number).show("peerId", &transfer.peer);
    nicknamed(object, transfer.nick.as_ref())
        .text("direction", direction(transfer.is_inbound))
        .text("name", &transfer.name)
        .number("size", transfer.size)
        .number("offset", transfer.offset)
        .text("state", transfer.state.word())
        .maybe("path", Some(&transfer.path).filter(|path| !path.is_empty()))
        .maybe("cause", Some(&transfer.cause).filter(|cause| !cause.is_empty()))
        .line()
}
