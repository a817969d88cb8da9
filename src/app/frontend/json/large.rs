//! Large values in JSON. They have an event and a list of their own, so that no program takes one for data without bytes.

use super::{Object, message};
use crate::{
    base::{
        base64,
        model::{Data, Message, large::Large},
    },
    engine::api::search::Search,
};

/// The event of a message that is no chat.
pub(super) fn event_name(message: &Message) -> &'static str {
    if message.content.data().is_some_and(Data::is_large) { "large" } else { "data" }
}

/// The fields that stand in place of the bytes.
pub(super) fn reference(object: Object, large: &Large) -> Object {
    object
        .number("size", large.size)
        .maybe("mediaType", Some(&large.media_type).filter(|text| !text.is_empty()))
        .maybe("name", Some(&large.name).filter(|text| !text.is_empty()))
        .text("reference", &base64::encode(&large.encode()))
}

/// The lists of an answer to `history`. The `index` of a large value is its place among those of both.
pub(super) fn history(ok: Object, messages: &[Message]) -> Object {
    let mut small = Vec::new();
    let mut large = Vec::new();
    for (index, one) in messages.iter().enumerate() {
        if one.content.data().is_some_and(Data::is_large) {
            large.push(message(Object::event("large"), one).number("index", index).line());
        } else {
            small.push(message(Object::new(), one).line());
        }
    }
    let ok = ok.array("messages", small.into_iter());
    if large.is_empty() { ok } else { ok.array("large", large.into_iter()) }
}

/// An answer to `search` has the same lists.
pub(super) fn hits(ok: Object, search: &Search) -> Object {
    let cursor = search.next.map(|next| next.encode());
    history(ok.maybe("room", search.room.as_ref()), &search.hits).maybe("cursor", cursor.as_ref())
}
