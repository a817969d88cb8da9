//! The JSON of the path to a peer, and of the answer to `ping`.

use warren_engine::api::{Pong, describe_throttling};
use warren_model::event::Route;

use super::{milliseconds, nicknamed, object::Object, path};

pub(super) fn pong(ok: Object, pong: &Pong) -> Object {
    let ok = nicknamed(ok.show("peerId", &pong.peer), pong.nick.as_ref());
    let ok = fields(ok.number("rttMs", milliseconds(pong.round_trip)), &pong.route);
    match pong.why_relayed {
        Some(why) => ok.text("reason", why.word()).text("advice", why.advice()),
        None => ok,
    }
}

/// Adds the fields that describe a path.
pub(super) fn fields(object: Object, route: &Route) -> Object {
    let object = object
        .text("path", path(route.relay.is_some()))
        .text("transport", route.transport())
        .show("addr", &route.addr)
        .maybe("throttled", route.throttled.map(describe_throttling).as_ref());
    match &route.relay {
        Some(relay) => object.raw("relay", &super::named_peer(relay)),
        None => object,
    }
}
