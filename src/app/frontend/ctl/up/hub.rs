//! The last step of `warren up` for a leaf: waits until its hub has accepted or refused it.

use std::time::Duration;

use tinyjson::JsonValue;
use warren_base::faults::Kind;
use warren_model::{Room, features, leaf};

use super::super::{CtlError, client::ControlClient, limits, service::poll_until};
use crate::app::{
    frontend::json::{Object, Reading, value::field},
    standard_streams::waiting,
};

/// How long a refusal must persist before it is reported. A hub that has just started refuses until its disk
/// is ready, and the leaf retries three times within this time.
const REFUSAL_WAIT: Duration = Duration::from_secs(4);

/// Waits until this leaf has a link to its hub. Fails if the hub is not reached in time, or refuses.
pub(super) fn await_link(client: &mut ControlClient, room: &Room) -> Result<(), CtlError> {
    let devices = Object::command("devices").show("room", room);
    if !features::LEAVES.is_built {
        return Ok(());
    }
    let is_linked = |client: &mut ControlClient| {
        client.ask(&devices).is_ok_and(|answer| {
            // At a leaf, the answer lists the leaf itself, which is marked as `local`, and its hub.
            let mut others = answer.value.list("devices").iter().filter(|device| !device.has("local"));
            others.any(|hub| field(hub, "online") == Some(&JsonValue::Boolean(true)))
        })
    };
    let _waiting = waiting(&"the hub");
    if !poll_until(limits::UP_MEETING, &mut || is_linked(client) || refusal(client).is_some()) {
        let status = client.ask(&Object::command("status"))?.value;
        let advice = status.text("advice");
        return Err(CtlError::Failed(format!(
            "this node is set up, but has not reached its hub yet: {advice}"
        )));
    }
    poll_until(REFUSAL_WAIT, &mut || is_linked(client));
    refusal(client).map_or(Ok(()), |why| Err(CtlError::Failed(format!("this node is set up, but {why}"))))
}

/// Returns why the leaf has no link although it has reached its hub.
fn refusal(client: &mut ControlClient) -> Option<String> {
    let status = client.ask(&Object::command("status")).ok()?.value;
    let mut faults = status.list("faults").iter();
    let fault = faults
        .find(|fault| fault.text("kind") == Kind::Unavailable.word() && fault.text("subject") == leaf::HUB)?;
    Some(fault.text("message").into())
}
