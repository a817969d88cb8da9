//! Asks the local node for a free device, for `warren exec` and `warren ask --any`. The node's side is
//! `control::search`.

use std::{
    io::{self, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    time::{Duration, Instant},
};

use tinyjson::JsonValue;

use super::{CtlError, client::ControlClient, connect};
use crate::{
    app::frontend::{
        control::passing,
        json::{Object, Reading, value::string},
    },
    base::{
        model::{Room, profile},
        standard_streams::print_error,
    },
};

/// Describes the devices that may serve a call.
#[derive(Clone)]
pub(in crate::app::frontend) struct Query {
    pub(in crate::app::frontend) service: String,
    /// The value of `--control`.
    control: Option<String>,
    room: Option<Room>,
    pub(in crate::app::frontend) tags: Vec<String>,
    /// The name or peer ID of the one device to use.
    pub(in crate::app::frontend) device: Option<String>,
    /// The peer IDs of devices that must not be used.
    pub(in crate::app::frontend) except: Vec<String>,
}

/// A device that holds a worker for this caller.
pub(in crate::app::frontend) struct Claimed {
    pub(in crate::app::frontend) peer: String,
    pub(in crate::app::frontend) name: String,
    pub(in crate::app::frontend) socket: UnixStream,
}

impl Query {
    pub(in crate::app::frontend) fn new(
        service: &str,
        control: Option<String>,
        room: Option<&str>,
        typed_tags: &[String],
    ) -> Result<Self, CtlError> {
        let mut tags = Vec::new();
        for tag in typed_tags {
            tags.push(profile::parse_tag(tag).map_err(|why| CtlError::Usage(format!("--tag {why}")))?);
        }
        let room = room.map(Room::read).transpose()?;
        Ok(Query { service: service.into(), control, room, tags, device: None, except: Vec::new() })
    }

    /// Waits up to `limit` for a free device. Meanwhile `on_wait` regularly gets the words that complete
    /// "waiting for ...".
    pub(in crate::app::frontend) fn claim(
        &self,
        limit: Option<Duration>,
        on_wait: &mut dyn FnMut(&str),
    ) -> Result<Claimed, CtlError> {
        let (client, answer) = self.search(Object::new(), limit, on_wait)?;
        let mut node = client.into_stream()?.into_inner();
        let mut sockets = Vec::new();
        node.write_all(b"\n")
            .and_then(|()| passing::take(node.as_fd(), &mut [0], &mut sockets))
            .map_err(CtlError::Broken)?;
        let socket =
            sockets.pop().ok_or_else(|| CtlError::Broken(io::Error::other("no socket has arrived")))?;
        Ok(Claimed {
            peer: answer.text("peerId").into(),
            name: answer.text("name").into(),
            socket: OwnedFd::from(socket).into(),
        })
    }

    /// Lists all devices that fit, whether they are free or not. Each has a `peerId` and a `name`.
    pub(in crate::app::frontend) fn list(
        &self,
        on_wait: &mut dyn FnMut(&str),
    ) -> Result<Vec<JsonValue>, CtlError> {
        let (_, answer) = self.search(Object::new().flag("list", true), None, on_wait)?;
        Ok(answer.list("devices").to_vec())
    }

    /// Sends the upgrade `any` with the further fields of `upgrade`, and waits for its last answer.
    fn search(
        &self,
        upgrade: Object,
        limit: Option<Duration>,
        on_wait: &mut dyn FnMut(&str),
    ) -> Result<(ControlClient, JsonValue), CtlError> {
        let began = Instant::now();
        let upgrade = upgrade
            .text("upgrade", "any")
            .text("service", &self.service)
            .maybe("room", self.room.as_ref())
            .maybe("peer", self.device.as_ref())
            .array("tags", self.tags.iter().map(|tag| string(tag)))
            .array("except", self.except.iter().map(|peer| string(peer)));
        let mut client = connect(self.control.clone())?;
        let mut answer = client.upgrade_to(upgrade).map_err(explain_old_node)?.value;
        while answer.has("waiting") {
            let awaited = answer.text("waiting");
            if limit.is_some_and(|limit| began.elapsed() >= limit) {
                return Err(CtlError::Failed(format!(
                    "gave up after {} s of waiting for {awaited}",
                    began.elapsed().as_secs()
                )));
            }
            on_wait(awaited);
            answer = client.next_upgrade_answer()?.value;
        }
        Ok((client, answer))
    }
}

/// Gives the local node a command without arguments, and returns the answer.
pub(in crate::app::frontend) fn ask_node(
    control: Option<String>,
    command: &str,
) -> Result<JsonValue, CtlError> {
    Ok(connect(control)?.ask(&Object::command(command))?.value)
}

/// Replaces the refusal of a node that does not know an upgrade.
pub(in crate::app::frontend) fn explain_old_node(error: CtlError) -> CtlError {
    match error {
        CtlError::Refused(refusal) if refusal.why.starts_with("'upgrade' is one of") => CtlError::Failed(
            "the node that runs here has no exec; restart it with the full build of warren 0.6".into(),
        ),
        error => error,
    }
}

/// Prints all lines of an error but the last, which it returns. The node explains a failed search with a line
/// for each device, and an error is otherwise printed as a single line.
pub(in crate::app::frontend) fn print_details(error: CtlError) -> CtlError {
    let text = error.to_string();
    let Some((lines, last)) = text.rsplit_once('\n') else { return error };
    for line in lines.split('\n') {
        print_error(line);
    }
    CtlError::Failed(last.into())
}
