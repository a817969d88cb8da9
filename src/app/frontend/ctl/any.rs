//! Asks the local node for a free device, for `warren exec` and `warren hold`. The node's side is
//! `jobs::search`.

use std::{
    io::{self, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::PathBuf,
    time::{Duration, Instant},
};

use tinyjson::JsonValue;
use warren_engine::settings::jobs::has_passed;
use warren_model::{PeerName, Room, profile};
use warren_runner::passing;

use super::{CtlError, client::ControlClient, connect};
use crate::app::frontend::json::{Object, Reading, value::string};

/// Describes the devices that may serve a call.
#[derive(Clone)]
pub(in crate::app::frontend) struct Query {
    pub(in crate::app::frontend) service: String,
    /// The value of `--control`.
    control: Option<String>,
    pub(super) room: Option<Room>,
    pub(in crate::app::frontend) tags: Vec<String>,
    /// The name or peer ID of the one device to use.
    pub(in crate::app::frontend) device: Option<String>,
    /// The names or peer IDs of devices that must not be used.
    pub(in crate::app::frontend) except: Vec<String>,
    /// The token of the hold whose board must be used.
    pub(in crate::app::frontend) hold: Option<String>,
}

/// A device that holds a worker for this caller.
pub(in crate::app::frontend) struct Claimed {
    pub(in crate::app::frontend) peer: String,
    pub(in crate::app::frontend) name: String,
    pub(in crate::app::frontend) socket: UnixStream,
    pub(in crate::app::frontend) work: Work,
    /// The path of the local node's control socket.
    pub(in crate::app::frontend) node_socket: Option<PathBuf>,
}

/// A job or a request that a device has been given. Dropping it tells the node that the work has not failed.
pub(in crate::app::frontend) struct Work {
    node: UnixStream,
    began_at: Instant,
    /// The time after which the device ends the work.
    limit: Option<Duration>,
}

/// A board that the node holds for this process.
pub(in crate::app::frontend) struct Held {
    pub(in crate::app::frontend) name: String,
    /// The text by which jobs name the hold.
    pub(in crate::app::frontend) token: String,
    /// The connection to the node, which releases the board when this side is closed (see `jobs::search::holder`).
    pub(in crate::app::frontend) node: UnixStream,
    /// Whether the node answers when it is asked how long the command may still run.
    pub(in crate::app::frontend) has_lease: bool,
}

/// The purpose of a search: to claim a device for one job, to hold a board, or to list the devices found.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Claim,
    Hold,
    List,
}

impl Work {
    /// Tells the node that the work has failed, so that it prefers other devices for a while.
    pub(in crate::app::frontend) fn report_failure(&self) {
        // The node listens only for an early failure.
        let _ = (&self.node).write_all(b"!");
    }

    /// Returns the device's time limit, if the work has reached it.
    pub(in crate::app::frontend) fn reached_limit(&self) -> Option<Duration> {
        self.limit.filter(|limit| has_passed(*limit, self.began_at.elapsed()))
    }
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
        Ok(Query {
            service: service.into(),
            control,
            room,
            tags,
            device: None,
            except: Vec::new(),
            hold: None,
        })
    }

    /// Adds the values of `--except`.
    pub(in crate::app::frontend) fn exclude(&mut self, names: &[String]) -> Result<(), CtlError> {
        for name in names {
            name.parse::<PeerName>()?;
            self.except.push(name.clone());
        }
        Ok(())
    }

    /// Waits up to `limit` for a free device. Meanwhile `on_wait` regularly gets the words that complete
    /// "waiting for ...".
    pub(in crate::app::frontend) fn claim(
        &self,
        limit: Option<Duration>,
        on_wait: &mut dyn FnMut(&str),
    ) -> Result<Claimed, CtlError> {
        let (client, answer) = self.search(Goal::Claim, limit, on_wait)?;
        let began_at = Instant::now();
        let node_socket = client.socket_path();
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
            node_socket,
            work: Work {
                node,
                began_at,
                limit: answer.number("limitMs").map(|ms| Duration::from_millis(ms as u64)),
            },
        })
    }

    /// Like [`Self::claim`], but has the node hold a board.
    pub(in crate::app::frontend) fn hold(
        &self,
        limit: Option<Duration>,
        on_wait: &mut dyn FnMut(&str),
    ) -> Result<Held, CtlError> {
        let (client, answer) = self.search(Goal::Hold, limit, on_wait)?;
        Ok(Held {
            name: answer.text("name").into(),
            token: answer.text("hold").into(),
            has_lease: answer.has("leftMs"),
            node: client.into_stream()?.into_inner(),
        })
    }

    /// Lists all `devices` that fit, whether they are free or not. Each has a `peerId` and a `name`. `unknown` has
    /// the names of the offline devices that may fit too.
    pub(in crate::app::frontend) fn list(
        &self,
        on_wait: &mut dyn FnMut(&str),
    ) -> Result<JsonValue, CtlError> {
        let (_, answer) = self.search(Goal::List, None, on_wait)?;
        Ok(answer)
    }

    /// Sends the upgrade `any`, and waits for its last answer.
    fn search(
        &self,
        goal: Goal,
        limit: Option<Duration>,
        on_wait: &mut dyn FnMut(&str),
    ) -> Result<(ControlClient, JsonValue), CtlError> {
        let began = Instant::now();
        let upgrade = Object::new()
            .text("upgrade", "any")
            .flag_if("hold", goal == Goal::Hold)
            .flag_if("list", goal == Goal::List)
            .text("service", &self.service)
            .maybe("room", self.room.as_ref())
            .maybe("peer", self.device.as_ref())
            .maybe("inside", self.hold.as_ref())
            .maybe_number("waitMs", limit.map(|limit| limit.as_millis() as f64))
            .array("tags", self.tags.iter().map(|tag| string(tag)))
            .array("except", self.except.iter().map(|peer| string(peer)));
        let mut client = connect(self.control.clone())?;
        if goal == Goal::Hold || self.hold.is_some() {
            client.check_release()?;
        }
        let mut answer = client.upgrade_to_call(upgrade)?.value;
        while answer.has("waiting") {
            let awaited = answer.text("waiting");
            if limit.is_some_and(|limit| began.elapsed() >= limit) {
                return Err(CtlError::Failed(format!(
                    "gave up after {} s of waiting for {awaited}",
                    began.elapsed().as_secs()
                )));
            }
            on_wait(awaited);
            answer = client.next_answer()?.value;
        }
        Ok((client, answer))
    }
}

/// Has the node release a hold that it has taken before its restart.
pub(in crate::app::frontend) fn release_hold(token: &str) -> Result<(), CtlError> {
    let upgrade = Object::new().text("upgrade", "any").text("release", token);
    connect(None)?.upgrade_to(upgrade).map(drop)
}

/// Prints all lines of an error but the last, which it returns. The node explains a failed search with a line
/// for each device, and an error is otherwise printed as a single line.
pub(in crate::app::frontend) fn print_details(error: CtlError, print: fn(&str)) -> CtlError {
    let text = error.to_string();
    let Some((lines, last)) = text.rsplit_once('\n') else { return error };
    for line in lines.split('\n') {
        print(line);
    }
    CtlError::Failed(last.into())
}
