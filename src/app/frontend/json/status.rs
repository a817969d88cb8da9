//! Encodes the answer to `status` as JSON: the node's identity, statistics, memory use, connectivity and
//! faults.

use warren_base::{accounts, faults::ActiveFault, memory};
use warren_engine::api::{Answer, Diagnosis, HoldStatus, MainlineStatus};
use warren_model::{HistoryExtent, Room, features};
use warren_net::internal::named_hosts::NamedHost;

use super::{Object, string, uplinks, who_am_i};

/// Adds the fields of a status to `ok`, the answer to the command.
pub(super) fn answer(ok: Object, answer: &Answer) -> Object {
    let Answer::Status {
        me,
        stats,
        diagnosis,
        traffic,
        today,
        keep_bytes,
        reaches,
        mainline,
        faults,
        neglected,
        hold,
    } = answer
    else {
        return ok;
    };
    let ok = if features::MAINLINE.is_built { self::mainline(ok, mainline.as_deref()) } else { ok };
    let ok = if features::EXEC.is_built { self::hold(ok, hold.as_deref()) } else { ok };
    let ok = super::stats(who_am_i(memory_usage(bytes_today(ok, today)), me), stats);
    // `neglected` has what the user may have forgotten: leaves that need attention, and private rooms whose
    // keys the node has, but that it has not joined.
    let ok = super::devices::alerts(ok, &neglected.leaves);
    self::diagnosis(super::traffic(ok, Some(traffic)), diagnosis)
        .maybe_number("keepBytes", keep_bytes.map(|bytes| bytes as f64))
        .array("histories", reaches.iter().map(|reach| history_extent(reach, &neglected.awaited)))
        .array("faults", faults.iter().map(fault))
        .array("unjoinedRooms", neglected.unjoined.iter().map(|room| string(room.as_str())))
}

/// Adds the bytes that the node has received from and sent to the Internet today.
fn bytes_today(object: Object, [received, sent]: &[u64; 2]) -> Object {
    object.number("todayBytesIn", *received).number("todayBytesOut", *sent)
}

/// Encodes how much of a room's history the node has, and for which members its messages wait.
fn history_extent((room, extent): &(Room, HistoryExtent), awaited: &[(Room, Vec<String>)]) -> String {
    let names = awaited.iter().filter(|(other, _)| other == room).flat_map(|(_, names)| names);
    Object::new()
        .show("room", room)
        .number("messages", extent.messages)
        .number("bytes", extent.bytes)
        .flag_if("onDisk", extent.is_on_disk)
        .number("queued", extent.queued)
        .array("waitsFor", names.map(|name| string(name)))
        .maybe_number("oldestMs", extent.oldest_ms.map(|time| time as f64))
        .maybe_number("wholeSinceMs", extent.whole_since_ms.map(|time| time as f64))
        .line()
}

/// Adds the state of BitTorrent's "mainline" DHT. `status` is `None` if the node does not use it.
fn mainline(object: Object, status: Option<&MainlineStatus>) -> Object {
    let Some(status) = status else { return object.text("mainline", "off") };
    object
        .text("mainline", if status.is_silent { "silent" } else { "on" })
        .number("mainlineNodes", status.nodes)
        .array("mainlineExternal", status.external.iter().flatten().map(|addr| string(&addr.to_string())))
        .flag_if("mainlineRandomPorts", status.has_random_ports)
        .number("mainlineQueries", status.queries)
        .number("mainlineAnswers", status.answers)
        .number("mainlineBytes", status.bytes)
}

/// Adds the hold on a test board.
fn hold(object: Object, status: Option<&HoldStatus>) -> Object {
    let Some(status) = status else { return object };
    let hold = Object::new()
        .show("peerId", &status.holder)
        .maybe("name", status.name.as_ref())
        .number("silentMs", status.silent_for.as_millis())
        .number("freeInMs", status.free_in.as_millis());
    object.raw("hold", &hold.line())
}

fn memory_usage(object: Object) -> Object {
    let Some(usage) = memory::measure() else { return object };
    object
        .number("memoryBytes", usage.used())
        .number("socketBytes", usage.sockets)
        .number("memoryBudgetBytes", usage.budget)
        .text("memoryPressure", usage.pressure().word())
}

/// Adds the heap usage, in total and by subsystem.
pub(super) fn heap(object: Object) -> Object {
    let mut parts = Object::new();
    let mut total_bytes = 0;
    for (name, bytes) in accounts::totals() {
        parts = parts.number(name, bytes);
        total_bytes += bytes;
    }
    if features::METRICS.is_built && total_bytes > 0 {
        object.number("heapBytes", total_bytes).raw("heap", &parts.line())
    } else {
        object
    }
}

/// Adds the node's view of its connectivity, and its advice for the user.
fn diagnosis(object: Object, diagnosis: &Diagnosis) -> Object {
    uplinks(object, &diagnosis.uplinks)
        .array("named", diagnosis.named.iter().map(named_host))
        .text("verdict", diagnosis.verdict.word())
        .number("members", diagnosis.members)
        .text("advice", &diagnosis.advice)
}

fn fault(fault: &ActiveFault) -> String {
    Object::new()
        .text("kind", fault.kind.word())
        .text("subject", &fault.subject)
        .text("message", &fault.message)
        .number("forMs", fault.lasted.as_millis())
        .line()
}

/// Encodes the state of a host that the user has configured: a bootstrap peer, a relay or a STUN server.
fn named_host(host: &NamedHost) -> String {
    let cause = host.cause.as_ref();
    Object::new()
        .text("kind", host.kind.word())
        .text("addr", &host.addr)
        .text("state", host.state.word())
        .number("forMs", host.lasted.as_millis())
        .maybe("cause", cause.map(|cause| cause.outcome.word()).as_ref())
        .maybe("error", cause.map(|cause| &cause.text))
        .maybe_number("nextTryMs", host.next_try.map(|time| time.as_millis() as f64))
        .line()
}
