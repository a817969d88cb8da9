//! The JSON schema of commands, answers and events, as documented in docs/reference/json.md. This module
//! encodes answers and events, and reads the fields that the table of commands asks for.
//!
//! A command is one object on one line, such as `{"cmd":"send","text":"hi","id":1}`, or one of the plain
//! forms `send TEXT` and `connect ADDR`. Each is answered by exactly one `ok` or `error` event with its `id`.
//!
//! Match arms that test a feature keep the encoders of absent features out of the binary.

mod contacts;
mod devices;
mod fields;
mod forwards;
mod large;
mod lines;
mod mail;
mod object;
mod outbox;
mod reading;
mod roster;
mod route;
mod status;
mod transfers;
mod upgrade;
pub(super) mod value;

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use warren_base::base64;
use warren_engine::api::{Answer, DeviceRole, PeerInfo, Refusal, RoomLinks, Storage, describe_throttling};
use warren_model::{
    Content, Invitation, Message, Nick, Room,
    cursor::Cursor,
    event::{Event, PairOutcome, WhoAmI},
    features,
    metrics::Stats,
    redaction::hide_secrets,
};
use warren_net::internal::nat::{
    report::{NatInfo, NatSummary, RouterReport, Support},
    uplink_report::UplinkInfo,
};
use warren_private::PrivateError;
use warren_rooms::{RoomError, RoomInfo};

use self::value::string;
pub(super) use self::{
    fields::{Fields, quote, value},
    lines::{encode_messages, messages_of, push_with_positions},
};
pub(crate) use self::{
    object::Object,
    reading::{Reading, read},
    upgrade::{Upgrade, UpgradeLine, fleet_answer, scrape_target, upgrade_answer, upgraded},
};
use crate::app::nat_report::NatReport;

/// The error for a line that is not a valid command.
#[derive(Debug)]
pub(crate) struct BadLine {
    /// A code for programs: `bad_json`, `bad_command` or `bad_value`.
    pub code: &'static str,
    /// A message for humans, which quotes what is wrong.
    pub message: String,
    /// The command's name, if the line names a known command.
    pub name: Option<&'static str>,
    /// The line's `id`, if it could be read.
    pub id: Option<String>,
}

impl BadLine {
    /// Creates an error without a command's name and `id`.
    pub(crate) fn new(code: &'static str, message: String) -> Self {
        Self { code, message, name: None, id: None }
    }
}

/// Encodes an event as one line, or as one for each of its messages. An event that has no JSON form gives an
/// empty string.
///
/// The messages of a batch in an `Event::At` each need a position of their own, which [`push_with_positions`]
/// adds.
pub(crate) fn event_line(event: &Event) -> String {
    match event {
        Event::Started(me) => who_am_i(Object::event("started"), me).line(),
        Event::Listening(addr) => Object::event("listening").show("addr", addr).line(),
        Event::ListeningStopped(addr) => Object::event("listening_stopped").show("addr", addr).line(),
        Event::PeerConnected { peer, addr, inbound, is_relayed } => Object::event("peer_connected")
            .show("peerId", peer)
            .show("addr", addr)
            .text("direction", direction(*inbound))
            .text("path", path(*is_relayed))
            .line(),
        Event::PathChanged { peer, addr, is_relayed } => Object::event("peer_path")
            .show("peerId", peer)
            .show("addr", addr)
            .text("path", path(*is_relayed))
            .line(),
        Event::PeerDisconnected { peer, cause } => {
            Object::event("peer_disconnected").show("peerId", peer).text("cause", cause).line()
        }
        Event::Pairing(outcome) if features::PAIRING.is_built => pairing(outcome),
        Event::Pairing(_) => String::new(),
        Event::Nat(_) if !features::STUN.is_built => String::new(),
        Event::Nat(summary) => nat(Object::event("nat"), summary).line(),
        Event::Reachability { verdict, addrs } => Object::event("reachability")
            .text("verdict", verdict.word())
            .array("addrs", addrs.iter().map(|addr| string(&addr.to_string())))
            .line(),
        Event::Problem(text) => error(None, None, "trouble", text),
        Event::Stopped => Object::event("stopped").line(),
        _ if !features::ROOMS.is_built => String::new(),
        Event::RoomFounded(room) => Object::event("room_founded").show("room", room).line(),
        Event::RetainedEnd(room) => Object::event("retained_end").show("room", room).line(),
        Event::RoomOpened(room) => Object::event("room_opened").show("room", room).line(),
        Event::OwnersChanged(changed) => roster::owners_changed(changed),
        Event::MemberJoined { room, peer, nick } => member("member_joined", room, peer, nick.as_ref()).line(),
        Event::MemberRenamed { room, peer, nick } => member("member_renamed", room, peer, Some(nick)).line(),
        Event::MemberLeft { room, peer, nick, reason } => {
            member("member_left", room, peer, nick.as_ref()).text("reason", reason.word()).line()
        }
        Event::RoomTyping { room, peer, nick } => member("room_typing", room, peer, nick.as_ref()).line(),
        Event::Transfer { .. } if !features::TRANSFERS.is_built => String::new(),
        Event::Transfer { transfer, is_progress, pace } => {
            let event = Object::event(if *is_progress { "file_progress" } else { "file" });
            transfers::transfer(event, transfer, Some(pace))
        }
        Event::Message(_) | Event::Said(_) | Event::Data(_) | Event::History(_) => {
            encode_messages(event, false)
        }
        Event::Gap { room, peer, nick, count, is_of_leaf } => {
            let gap = Object::event("gap").show("room", room).maybe("peerId", peer.as_ref());
            let device = if *is_of_leaf { nick.as_ref() } else { None };
            let gap = gap.maybe("device", device);
            nicknamed(gap, nick.as_ref()).number("count", count).flag_if("unknown", *count == 0).line()
        }
        Event::Passed { room, peer } => member("position", room, peer, None).line(),
        Event::At(event, position) => {
            let line = Object::continued(event_line(event));
            // A client needs one of these two fields to tell this event from an event that was queued before
            // its `follow` command, which has neither.
            match position {
                Some(position) => line.show("position", position),
                None => line.flag("unordered", true),
            }
            .line()
        }
        Event::Mail(event) if features::MAIL.is_built => mail::event(event),
        Event::Mail(_) | Event::Envelope(_) | Event::Withdrawn(_) | Event::Broker(..) => String::new(),
        Event::Outbox(line) => outbox::line(Object::event("line_state"), line).line(),
    }
}

fn pairing(outcome: &PairOutcome) -> String {
    let contact = outcome.contact.as_ref();
    Object::event(if contact.is_some() { "paired" } else { "pairing_failed" })
        .number("pairing", outcome.number)
        .maybe("peerId", contact.map(|(peer, _)| peer))
        .maybe("name", contact.map(|(_, name)| name))
        .maybe("room", outcome.room.as_ref())
        .flag_if("incomplete", contact.is_some() && outcome.is_incomplete)
        .text("message", &outcome.message)
        .line()
}

/// Encodes the number of dropped events as one line.
pub(crate) fn lagged(missed: usize) -> String {
    Object::event("lagged").number("missed", missed).line()
}

/// Encodes the answer to a command as one line.
pub(crate) fn answer_line(name: &str, id: Option<&str>, result: &Result<Answer, Refusal>) -> String {
    match result {
        Ok(answer) => answer_object(name, id, answer),
        Err(why) => refusal(name, id, why),
    }
    .line()
}

/// Encodes the answer to the command `name`, whose `id` is JSON already.
fn answer_object(name: &str, id: Option<&str>, answer: &Answer) -> Object {
    let refused = |why| refusal(name, id, why);
    let ok = Object::event("ok").text("cmd", name).id(id);
    match answer {
        Answer::Done | Answer::LargePayload(_) | Answer::Found(_) | Answer::Networks(_) => ok,
        Answer::Holders(_) | Answer::Pairing { .. } if !features::PAIRING.is_built => ok,
        Answer::Fleet(_) if !features::FLEET.is_built => ok,
        Answer::Devices(..) if !features::PRIVATE.is_built && !features::PAIRING.is_built => ok,
        Answer::Devices(all, access) => devices::list(ok, all, access),
        Answer::Peers { peers, traffic: bytes } => self::peers(ok, peers, bytes),
        Answer::WhoAmI(me) => who_am_i(ok, me),
        Answer::Stats { stats, traffic: bytes, .. } => traffic(self::stats(ok, stats), Some(bytes)),
        Answer::Status { .. } => status::answer(ok, answer),
        Answer::Nat(info) => nat_info(ok, info),
        Answer::Peer(peer, nick) => ok.show("peerId", peer).maybe("nick", nick.as_ref()),
        Answer::Pong(_) if !features::CONTROL.is_built => ok,
        Answer::Pong(pong) => route::pong(ok, pong),
        Answer::Fleet(nodes) => ok.array("nodes", nodes.iter().map(named_peer)),
        Answer::Forwards(_) if !features::FORWARD.is_built => ok,
        Answer::Forwards(all) => ok.array("forwards", all.iter().map(forwards::forward)),
        Answer::Holders(holders) => contacts::list(ok, holders),
        Answer::Mainline { .. } if !features::MAINLINE.is_built => ok,
        Answer::Mainline { choice, is_wanted, is_local } => ok
            .text("state", if *choice == Some(true) { "on" } else { "off" })
            .flag_if("unasked", choice.is_none())
            .flag_if("wanted", *is_wanted)
            .flag_if("localOnly", *is_local),
        Answer::Removal(removal) => match removal.get() {
            Some(removal) => roster::removal(removal.failure.as_ref().map_or(ok, refused), removal),
            None => ok,
        },
        Answer::Pairing { number, code, wait, founded, options } => {
            let ok = words(ok.number("pairing", number).maybe("code", code.as_ref()), "options", options);
            ok.number("wait", wait.as_secs()).flag_if("founded", founded.is_some())
        }
        Answer::Reloaded(changes) => words(words(ok, "changed", &changes.live), "restart", &changes.restart),
        _ if !features::ROOMS.is_built => ok,
        Answer::Saved(_) | Answer::Bytes(_) if !features::HAS_LARGE => ok,
        Answer::Qr(_) if !features::QR.is_built => ok,
        Answer::Muted(_) if !features::MODERATION.is_built => ok,
        Answer::Revised { answer, original } => answer_object(name, id, answer).text("original", original),
        Answer::Sent { room, id } => ok.show("room", room).text("messageId", &hex(id)),
        Answer::SentMessages { room, ids, refusal, is_brief } => {
            let head = refusal.as_deref().map_or(ok, refused);
            lines::add_sent_ids(head.show("room", room), ids, *is_brief)
        }
        Answer::Visiting { queue, no_leaf, hub_refusal } => {
            devices::no_leaf(self::queue(ok, *queue), no_leaf.as_ref()).maybe("warning", hub_refusal.as_ref())
        }
        Answer::Left(0) | Answer::Forgotten(0) => ok,
        Answer::Left(kept) => ok.number("kept", kept),
        Answer::Forgotten(dropped) => ok.number("dropped", dropped),
        Answer::OutboxMessage(_) | Answer::Outbox(_) => outbox::answer(ok, answer),
        Answer::Saved(path) => ok.text("path", path),
        Answer::Bytes(bytes) => ok.text("bytes", &base64::encode(bytes)),
        Answer::Qr(rows) => words(ok, "rows", rows),
        Answer::Rooms { rooms, roles, links } => self::rooms(ok, rooms, roles, links),
        Answer::History { room, messages, has_gap } => {
            history(with_gap(ok.show("room", room), *has_gap), messages)
        }
        Answer::Search(_) if !features::HISTORY.is_built => ok,
        Answer::Search(search) => large::hits(with_gap(ok, search.has_gap), search),
        Answer::Following(room, cursor, filter) => {
            following(ok.show("room", room).maybe("filter", filter.as_ref()), cursor)
        }
        Answer::Transfers(..) if !features::TRANSFERS.is_built => ok,
        Answer::Transfers(all, paces) => transfers::list(ok, all, paces),
        Answer::Direct(..) | Answer::Inbox(_) if !features::MAIL.is_built => ok,
        Answer::Direct(message, copies) => mail::sent(ok, message, copies),
        Answer::Inbox(messages) => mail::inbox(ok, messages),
        Answer::Muted(peers) => ok.array("muted", peers.iter().map(named_peer)),
        Answer::Invitation { invitation, is_local, room_existed, issue } => {
            let ok = roster::issue(ok, issue.as_ref());
            self::invitation(ok.flag_if("existing", *room_existed), invitation, *is_local)
        }
        Answer::Joined { room, is_private } => ok.show("room", room).flag_if("private", *is_private),
        Answer::Roster(_) if !features::PRIVATE.is_built => ok,
        Answer::Roster(answer) => roster::answer(ok, answer),
    }
}

/// Marks an answer that may lack messages, for programs and for people.
fn with_gap(ok: Object, has_gap: bool) -> Object {
    if !has_gap {
        return ok;
    }
    words(
        ok.flag("gap", true),
        "notes",
        &["messages may be missing, because this node's history lacks them".to_owned()],
    )
}

fn history(ok: Object, messages: &[Message]) -> Object {
    if features::HAS_LARGE {
        return large::history(ok, messages);
    }
    ok.array("messages", messages.iter().map(|message| self::message(Object::new(), message).line()))
}

/// Encodes an error as one line. Secrets in the message are hidden.
pub fn error(name: Option<&str>, id: Option<&str>, code: &str, message: &str) -> String {
    let error = Object::event("error");
    let error = match name {
        Some(name) => error.text("cmd", name),
        None => error,
    };
    error.id(id).text("error", code).text("message", &hide_secrets(message)).line()
}

/// Encodes an identity, for `warren id --json`.
pub(crate) fn identity(peer: &PeerId, kind: &str, public_key: &[u8]) -> String {
    Object::new().show("peerId", peer).text("keyType", kind).text("publicKey", &hex(public_key)).line()
}

/// Encodes the result of `warren nat`.
pub(crate) fn nat_report(found: &NatReport) -> String {
    uplinks(Object::new(), &found.uplinks)
        .array("interfaces", found.interfaces.iter().map(|(ip, prefix)| string(&format!("{ip}/{prefix}"))))
        .array("nats", found.nats.iter().map(|summary| nat(Object::new(), summary).line()))
        .array("routers", found.routers.iter().map(router))
        .maybe("advice", found.advice.as_ref())
        .line()
}

fn nat(object: Object, summary: &NatSummary) -> Object {
    object
        .text("family", &summary.family)
        .text("mapping", summary.mapping)
        .text("filtering", summary.filtering)
        .text("ports", summary.ports)
        .array("external", summary.external.iter().map(|addr| string(&addr.to_string())))
        .text("reach", summary.reach)
}

fn router(report: &RouterReport) -> String {
    let support = |support: &Support| match support {
        Support::Untried => "untried",
        Support::Supported => "works",
        Support::Silent => "silent",
        Support::Refused(_) => "refused",
    };
    Object::new()
        .text("family", if report.is_ipv6 { "IPv6" } else { "IPv4" })
        .maybe("gateway", report.gateway.as_ref())
        .text("pcp", support(&report.pcp))
        .text("natpmp", support(&report.natpmp))
        .text("upnp", support(&report.upnp))
        .maybe("externalIp", report.external.as_ref())
        .flag("doubleNat", report.double_nat)
        .flag("endsEarly", report.ends_early)
        .flag("notNeeded", report.not_needed)
        .line()
}

/// Encodes bytes as lower-case hexadecimal.
pub(crate) fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn message(object: Object, message: &Message) -> Object {
    lines::line_fields(lines::shared_fields(object, message), message)
}

/// Adds the fields for the content of a message: `kind` and `text` for chat, or `subject` and the payload for
/// data.
pub(crate) fn content(object: Object, content: &Content) -> Object {
    let data = match content {
        Content::Text(text) => return object.text("kind", "text").text("text", text),
        Content::Action(text) => return object.text("kind", "action").text("text", text),
        Content::Data(data) => data,
    };
    let object = object.show("subject", &data.subject);
    let object = match data.large() {
        Some(reference) => large::reference(object, &reference),
        None => payload(object, &data.bytes),
    };
    object.flag_if("retain", data.is_retained)
}

/// Adds a payload: as `text` if it is valid UTF-8, and otherwise as `bytes` in base64.
pub(crate) fn payload(object: Object, bytes: &[u8]) -> Object {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.text("text", text),
        Err(_) => object.text("bytes", &base64::encode(bytes)),
    }
}

fn member(name: &str, room: &Room, peer: &PeerId, nick: Option<&Nick>) -> Object {
    nicknamed(Object::event(name).show("room", room).show("peerId", peer), nick)
}

fn who_am_i(object: Object, me: &WhoAmI) -> Object {
    let no_webtransport = if features::WEBTRANSPORT.is_built { me.no_webtransport.as_ref() } else { None };
    object
        .show("peerId", &me.peer)
        .show("nick", &me.nick)
        .text("version", VERSION)
        .array("rooms", me.rooms.iter().map(|room| string(room.as_str())))
        .array("listening", addresses(&me.listening))
        .array("external", addresses(&me.external))
        .array("browsers", addresses(&me.browsers))
        .maybe("noWebTransport", no_webtransport)
}

fn words(object: Object, name: &str, words: &[String]) -> Object {
    object.array(name, words.iter().map(|word| string(word)))
}

fn addresses(addrs: &[Multiaddr]) -> impl Iterator<Item = String> {
    addrs.iter().map(|addr| string(&addr.to_string()))
}

/// Encodes the configuration that is embedded in the member page, the client for browsers.
pub(super) fn page_config(addrs: &[&str], invitation: Option<&str>) -> String {
    Object::new()
        .array("addrs", addrs.iter().map(|addr| string(addr)))
        .maybe("invitation", invitation.as_ref())
        .line()
}

/// Adds the list of peers. `bytes` has the traffic of each peer, in the order of `all`.
fn peers(ok: Object, all: &[PeerInfo], bytes: &[[u64; 2]]) -> Object {
    ok.array("peers", all.iter().enumerate().map(|(at, info)| peer_info(info, bytes.get(at))))
}

/// Adds the list of rooms. `roles` and `links` have the details of each room, in the order of `all`.
fn rooms(ok: Object, all: &[RoomInfo], roles: &[Option<DeviceRole>], links: &[RoomLinks]) -> Object {
    let encode =
        |(at, info): (usize, &RoomInfo)| room_info(info, roles.get(at).copied().flatten(), links.get(at));
    ok.array("rooms", all.iter().enumerate().map(encode))
}

fn following(object: Object, cursor: &Cursor) -> Object {
    object.show("cursor", cursor).flag_if("late", cursor.wants_late)
}

fn invitation(object: Object, invitation: &Invitation, is_local: bool) -> Object {
    let object = object.show("room", &invitation.room).show("invitation", invitation);
    let object = object.flag_if("localOnly", features::MAINLINE.is_built && is_local);
    // An expiry of 0 means that the invitation does not expire.
    if let Some(seconds @ 1..) = invitation.secret.as_ref().map(|secret| secret.expires()) {
        return object.number("expiresMs", u64::from(seconds) * 1000);
    }
    object
}

/// Adds the numbers of bytes received and sent, which `bytes` has in that order, in builds with the web page.
fn traffic(object: Object, bytes: Option<&[u64; 2]>) -> Object {
    match bytes {
        Some([received, sent]) if features::WEB.is_built => {
            object.number("bytesIn", *received).number("bytesOut", *sent)
        }
        _ => object,
    }
}

/// Converts a round-trip time to milliseconds, rounded to two decimals.
fn milliseconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e5).round() / 100.0
}

fn peer_info(info: &PeerInfo, bytes: Option<&[u64; 2]>) -> String {
    let object = Object::new()
        .show("peerId", &info.peer)
        .maybe("nick", info.nick.as_ref())
        .array("addrs", addresses(&info.addrs))
        .text("direction", direction(info.inbound))
        .text("path", path(info.is_relayed))
        .maybe_number("rttMs", info.rtt.map(milliseconds))
        .maybe("agent", info.agent.as_ref())
        .maybe("throttled", info.throttled.map(describe_throttling).as_ref());
    traffic(object, bytes).line()
}

fn named_peer((peer, nick): &(PeerId, Option<Nick>)) -> String {
    nicknamed(Object::new().show("peerId", peer), nick.as_ref()).line()
}

/// Adds `nick`, and `nickTaken` if another member used the name first.
fn nicknamed(object: Object, nick: Option<&Nick>) -> Object {
    object.maybe("nick", nick).flag_if("nickTaken", nick.is_some_and(Nick::is_taken))
}

fn room_info(info: &RoomInfo, role: Option<DeviceRole>, links: Option<&RoomLinks>) -> String {
    let object = Object::new().show("room", &info.room).flag_if("private", info.is_private);
    let role = if features::PRIVATE.is_built { role.map(DeviceRole::word) } else { None };
    let object = object.maybe("role", role.as_ref());
    let mut object = object.array("members", info.members.iter().map(named_peer)).number("mesh", info.mesh);
    if features::LEAVES.is_built
        && let Some(RoomLinks { hub, leaves }) = links
    {
        if let Some(hub) = hub {
            object = object.raw("hub", &named_peer(hub));
        }
        if !leaves.is_empty() {
            object = object.array("leaves", leaves.iter().map(named_peer));
        }
    }
    object.line()
}

fn nat_info(object: Object, info: &NatInfo) -> Object {
    let nats = if features::STUN.is_built { &info.nats[..] } else { &[] };
    object
        .array("nats", nats.iter().map(|summary| nat(Object::new(), summary).line()))
        .text("verdict", info.verdict.word())
        .array("relays", info.relays.iter().map(|relay| string(&relay.to_base58())))
}

fn stats(object: Object, stats: &Stats) -> Object {
    status::heap(object)
        .number("sent", stats.sent)
        .number("delivered", stats.delivered)
        .number("duplicate", stats.duplicate)
        .number("stale", stats.stale)
        .number("forged", stats.forged)
        .number("malformed", stats.malformed)
        .number("oversized", stats.oversized)
        .number("unknown", stats.unknown)
        .number("ignored", stats.ignored)
        .number("dropped", stats.dropped)
        .number("dials", stats.dials)
        .number("dialFailures", stats.dial_failures)
        .number("inboundFailures", stats.inbound_failures)
        .number("connections", stats.connections)
        .number("knownPeers", stats.known)
        .number("dhtRoutes", stats.routes)
        .number("historyBytes", stats.history_bytes)
        .number("reservations", stats.reservations)
        .number("circuits", stats.circuits)
        .number("uptimeMs", stats.uptime.as_millis())
}

fn uplinks(object: Object, all: &[UplinkInfo]) -> Object {
    let line = |one: &UplinkInfo| {
        Object::new().text("name", &one.name).text("addr", &one.addr).text("state", one.state.word()).line()
    };
    if features::STUN.is_built { object.array("uplinks", all.iter().map(line)) } else { object }
}

fn path(is_relayed: bool) -> &'static str {
    if is_relayed { "relayed" } else { "direct" }
}

/// Adds where a client's messages are queued, or why they cannot be queued.
fn queue(object: Object, queue: Result<Storage, &str>) -> Object {
    match queue {
        Ok(Storage::Memory) => object.text("queue", "memory"),
        Ok(Storage::Lazy) => object.text("queue", "lazy"),
        Ok(Storage::Disk) => object.text("queue", "disk"),
        Err(why) => object.text("noQueue", why),
    }
}

fn direction(inbound: bool) -> &'static str {
    if inbound { "inbound" } else { "outbound" }
}

fn refusal(name: &str, id: Option<&str>, why: &Refusal) -> Object {
    Object::continued(error(Some(name), id, code(why), &why.to_string()))
        .flag_if(
            "opening",
            features::PRIVATE.is_built
                && matches!(why, Refusal::Room(RoomError::Private(PrivateError::Closed(_)))),
        )
        .flag_if("unsent", matches!(why, Refusal::Stopping))
}

/// Returns the error code by which programs recognise a refusal.
fn code(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::Room(error) => room_code(error),
        Refusal::TooLarge { .. } => "too_long",
        Refusal::NoPayload(_) => "no_body",
        Refusal::Dial { .. } => "dial",
        Refusal::NotConnected(_) => "not_connected",
        Refusal::PeerName(_) | Refusal::Itself(_) => "no_such_peer",
        Refusal::Ping(_) => "ping",
        Refusal::Tunnel(_) => "tunnel",
        Refusal::Mute(_) => "mute",
        Refusal::Mail(_) => "direct",
        Refusal::File(_) => "file",
        Refusal::Contact(_) => "contact",
        Refusal::Reload(_) => "reload",
        Refusal::LeafName(_) => "private",
        Refusal::NotBuilt(_) => "not_built",
        Refusal::GrantsPermissions(_) | Refusal::LocalOnly => "not_owner",
        Refusal::OwnerFromAfar(_) => "no_member",
        Refusal::NotStored(_) => "not_stored",
        Refusal::Mainline(_) => "mainline",
        Refusal::Ended | Refusal::Stopping | Refusal::WrongAnswer => "ended",
    }
}

fn room_code(error: &RoomError) -> &'static str {
    match error {
        RoomError::Private(error) => private_code(error),
        RoomError::NoPeers(_) => "no_peers",
        RoomError::NotInRoom(_) | RoomError::NoRoom | RoomError::WhichRoom(_) => "not_in_room",
        RoomError::TooManyRooms => "too_many_rooms",
        RoomError::TooLong(_) => "too_long",
        RoomError::NoQueue(_) => "no_queue",
        RoomError::NotWaiting(_) => "not_waiting",
        RoomError::NoSuchMessage(..) => "no_such_message",
        RoomError::NotAuthor(_) => "not_author",
        RoomError::NotChangeable(_) => "not_changeable",
        RoomError::EmptyText => "empty",
        RoomError::TextOnly => "no_actions",
        RoomError::File(_) => "file",
        RoomError::RecoveryCode => "bad_value",
        RoomError::Publish(_) => "publish",
        RoomError::Undelivered(_) => "undelivered",
        RoomError::NoPublicRooms(_) | RoomError::NewPublicRoom { .. } | RoomError::PlainOnly => "private",
        RoomError::Withheld { .. } => "closed",
        RoomError::NotBuilt(_) => "not_built",
        RoomError::NotAMember(_) | RoomError::IsOwner(_) => "no_member",
        RoomError::NotStored(_) => "not_stored",
        RoomError::Stopping => "ended",
    }
}

fn private_code(error: &PrivateError) -> &'static str {
    match error {
        PrivateError::Closed(_) | PrivateError::NotAdmitted(_) => "closed",
        PrivateError::Denied(_) | PrivateError::NotPrivate(_) => "private",
        PrivateError::Expired(_) | PrivateError::TooManyInvitations => "invitation",
        PrivateError::NameTaken(_) => "name_taken",
        PrivateError::NotOwner(_) => "not_owner",
        PrivateError::NotStored(_) => "not_stored",
        PrivateError::TooManyRooms => "too_many_rooms",
    }
}

#[cfg(test)]
mod tests;
