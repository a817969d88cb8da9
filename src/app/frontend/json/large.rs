//! Encodes messages with a large payload. They have their own event and their own list in answers, so that no
//! program mistakes one for an ordinary data message that has no bytes.

use warren_base::base64;
use warren_model::{Data, Message, large::Large};
use warren_rooms::Search;

use super::{Object, message};

/// Returns the name of the event for a message that is not chat.
pub(super) fn event_name(message: &Message) -> &'static str {
    if message.content.data().is_some_and(Data::is_large) { "large" } else { "data" }
}

/// Adds the fields that describe a large payload in place of its bytes.
pub(super) fn reference(object: Object, large: &Large) -> Object {
    object
        .number("size", large.size)
        .maybe("mediaType", Some(&large.media_type).filter(|text| !text.is_empty()))
        .maybe("name", Some(&large.name).filter(|text| !text.is_empty()))
        .text("reference", &base64::encode(&large.encode()))
}

/// Adds the lists `messages` and `large` to `ok`, the successful answer to `history`. The `index` of a large
/// message is its position among all messages, so that a client can merge the two lists again.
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

/// Adds the results of `search`, in the same lists as for `history`. `cursor` says where the search
/// continues, if there may be more.
pub(super) fn hits(ok: Object, search: &Search) -> Object {
    let cursor = search.next.map(|next| next.encode());
    history(ok.maybe("room", search.room.as_ref()), &search.hits).maybe("cursor", cursor.as_ref())
}
