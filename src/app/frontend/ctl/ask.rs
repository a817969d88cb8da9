//! Implements `warren ask`. The node sends the request, so that it can keep the stream for the next one.

use std::{
    io::{self, IsTerminal, Read, Write},
    sync::Arc,
    time::Duration,
};

use tinyjson::JsonValue;
use warren_engine::requests::{LONGEST_WAIT, REQUEST_BYTES, check_length};
use warren_model::{PeerName, error_stream::print_error, features};
use warren_tunnels::Service;

use super::{
    CtlError, RefusedCommand,
    any::{self, Query},
    client::{ControlClient, ThrottlingWatch, limit_first_answer},
    connect,
    fleet::ask_each,
    forward::node,
    limits,
    own_node::Start,
    print_progress,
    pubsub::parse_timeout,
    requests::REQUEST_SECONDS,
    sockets::socket_from_environment,
};
use crate::app::{
    cli::Ask,
    frontend::{
        json::{self, Object, Reading, Upgrade, value::string},
        text::printable,
    },
    standard_streams::{waiting, write},
};

/// How long after the request's timeout the node has to report that. Afterwards, the node counts as hanging.
const REPORT_TIME: Duration = Duration::from_secs(3);

/// The codes of the errors after which a request may have been handled.
const MAYBE_HANDLED: [&str; 3] = ["service", "outcome_unknown", "timeout"];

/// The outcome of a request, and the device that it has gone to.
struct Outcome {
    response: Result<Vec<u8>, CtlError>,
    peer: Option<String>,
}

/// Sends one request, and prints the response.
pub(crate) fn ask_peer(args: Ask, start: Start<'_>) -> Result<(), CtlError> {
    let is_any = args.any || !args.tag.is_empty() || args.room.is_some();
    if is_any && !features::EXEC.is_built {
        return Err(CtlError::Usage(format!("this warren was built without {}", features::EXEC.noun)));
    }
    // With `--all` or `--any`, the only operand is the name of the service, although it was parsed as `peer`.
    let (peer, name): (Option<PeerName>, _) = match (args.all, args.any, &args.name) {
        _ if is_any && !args.any => return Err(CtlError::Usage("--tag and --room need --any".into())),
        (true, false, None) | (false, true, None) => (None, &args.peer),
        (false, false, Some(name)) => (Some(args.peer.parse()?), name),
        _ => {
            return Err(CtlError::Usage(
                "give a peer and the name of a service, or --all and the name, or --any and the name".into(),
            ));
        }
    };
    Service::named(name).map_err(CtlError::Usage)?;
    let time = parse_timeout(args.timeout, 2 * REQUEST_SECONDS)?;
    limit_first_answer(Some(time));
    let request = match read_request() {
        Ok(request) => request,
        Err(e) => {
            let response = Err(CtlError::Failed(format!("cannot send standard input: {e}")));
            return print(Outcome { response, peer: None }, args.json);
        }
    };
    let head = Object::new().text("service", name);
    let outcome = if features::EXEC.is_built && is_any {
        let Query { room, tags, .. } = Query::new(name, None, args.room.as_deref(), &args.tag)?;
        let head = head.maybe("room", room.as_ref()).array("tags", tags.iter().map(|tag| string(tag)));
        let _waiting = waiting(&format_args!("a device that serves '{name}'"));
        exchange(connect(args.control), head.flag("progress", true), &request, time)
    } else if let Some(peer) = peer {
        // A temporary node would take the key of the one that the variable names, and so keep it from restarting.
        let control = args.control.or_else(socket_from_environment);
        let client = node(control, &args.bootstrap, start).map(|(client, _)| client);
        let watch = |client: &ControlClient| {
            ThrottlingWatch::begin(client.socket_path(), peer.clone(), &args.peer, print_error)
        };
        let _watch = client.as_ref().map(watch).ok();
        let _waiting = waiting(&format_args!("the response of {}", args.peer));
        Outcome { peer: None, ..exchange(client, head.show("peer", &peer), &request, time) }
    } else {
        return ask_all(args.control, head, request.into(), time, args.json);
    };
    print(outcome, args.json)
}

fn print(Outcome { response, peer }: Outcome, is_json: bool) -> Result<(), CtlError> {
    if is_json {
        print_progress(&Object::continued(in_json(&response)).maybe("peerId", peer.as_ref()).line())?;
    }
    // A search says in a line for each device why that has not taken the request.
    let response = response.map_err(|error| any::print_details(error, print_error))?;
    if is_json { Ok(()) } else { write(response).map_err(CtlError::Stdio) }
}

fn read_request() -> io::Result<Vec<u8>> {
    let mut request = Vec::new();
    if !io::stdin().is_terminal() {
        let length = io::stdin().take(REQUEST_BYTES as u64 + 1).read_to_end(&mut request)?;
        check_length(length).map_err(io::Error::other)?;
    }
    Ok(request)
}

fn in_json(response: &Result<Vec<u8>, CtlError>) -> String {
    match response {
        Ok(bytes) => json::payload(Object::event("ok"), bytes).line(),
        Err(error) => {
            let answer =
                if let CtlError::Refused(refusal) = error { refusal.answer() } else { JsonValue::Null };
            let code = Some(answer.text("error")).filter(|code| MAYBE_HANDLED.contains(code));
            json::error(None, None, code.unwrap_or("tunnel"), &error.to_string())
        }
    }
}

/// Sends a request to each other node of the fleet, and prints each response below the node's name.
fn ask_all(
    control: Option<String>,
    head: Object,
    request: Arc<[u8]>,
    time: Duration,
    is_json: bool,
) -> Result<(), CtlError> {
    // `false`: if no fleet is configured, do not fall back on the members of all rooms.
    let fleet = connect(control.clone())?.fleet(false)?;
    // The first node of the list is the local one.
    let others = fleet.list("nodes").get(1..).unwrap_or_default();
    if others.is_empty() {
        return Err(CtlError::Failed(
            "the fleet has no other device; check --fleet and 'warren members'".into(),
        ));
    }
    let ask =
        move |peer: String| exchange(connect(control), head.text("peer", &peer), &request, time).response;
    // Each exchange keeps its own time limit, since only it can tell whether its request may have been handled.
    ask_each(others, LONGEST_WAIT, ask, &|node, name, response| {
        if is_json {
            return json::fleet_answer(node.text("peerId"), &in_json(response));
        }
        let words = response
            .as_ref()
            .map_or_else(CtlError::to_string, |bytes| String::from_utf8_lossy(bytes).trim_end().into());
        format!("{name}\n    {}", printable(&words))
    })
}

/// Has the node send a request. `head` names the service and the devices.
fn exchange(
    client: Result<ControlClient, CtlError>,
    head: Object,
    request: &[u8],
    time: Duration,
) -> Outcome {
    let mut peer = None;
    let response = client.and_then(|mut client| {
        let node_socket = client.socket_path();
        client.answer_timeout = time.clamp(REPORT_TIME, limits::CONTROL_TIMEOUT);
        client.upgrade_to_call(Upgrade::Request.object())?;
        let mut node = client.into_stream()?;
        let head = head.number("length", request.len() as u32).number("timeoutMs", time.as_millis() as f64);
        let socket = node.get_mut();
        let patience = Some(time.saturating_add(REPORT_TIME));
        socket
            .set_read_timeout(patience)
            .and(socket.set_write_timeout(patience))
            .map_err(CtlError::Broken)?;
        socket.write_all(&[head.line().as_bytes(), b"\n", request].concat()).map_err(CtlError::Broken)?;
        let mut _watch = None;
        loop {
            let mut line = String::new();
            io::BufRead::read_line(&mut node, &mut line).map_err(|e| unknown_outcome(&e))?;
            let answer = json::read(&line).ok_or_else(|| unknown_outcome(&"it has ended"))?;
            peer = answer.has("peerId").then(|| answer.text("peerId").to_owned());
            match answer.text("event") {
                "chosen" => {
                    let device = answer.text("peerId").parse()?;
                    _watch = Some(ThrottlingWatch::begin(
                        node_socket.clone(),
                        device,
                        answer.text("name"),
                        print_error,
                    ));
                }
                "ok" => {
                    let mut response = vec![0; answer.number("length").unwrap_or_default() as usize];
                    return node
                        .read_exact(&mut response)
                        .map(|()| response)
                        .map_err(|e| unknown_outcome(&e));
                }
                _ => return Err(failure(answer.text("error"), answer.text("message").into())),
            }
        }
    });
    Outcome { response, peer }
}

fn unknown_outcome(why: &dyn std::fmt::Display) -> CtlError {
    failure(
        "outcome_unknown",
        format!("the node has not answered ({why}); the request may have been handled"),
    )
}

fn failure(code: &str, why: String) -> CtlError {
    CtlError::Refused(RefusedCommand { line: Some(json::error(None, None, code, &why)), why })
}
