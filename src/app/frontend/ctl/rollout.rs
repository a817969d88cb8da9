//! Implements `warren rollout --wait`, which asks the hub again until all its leaves have a retained message.

use std::{thread, time::Instant};

use tinyjson::JsonValue;
use warren_model::label;

use super::{CtlError, forward::reconnect, job::Job, limits::NODE_RETRY, pubsub::seconds};
use crate::app::{
    frontend::json::{Reading, value::field},
    standard_streams::waiting,
};

/// Maximum number of leaves that the error names. The output lists all of them.
const NAMED_LEAVES: usize = 20;

pub(super) fn wait(job: &Job<'_>) -> Result<(), CtlError> {
    let limit = seconds("wait", job.words("wait").pop())?.unwrap_or_default();
    let (command, command_json) = job.build_command("rollout")?;
    let mut client = job.node.connect()?;
    let began = Instant::now();
    let notice = waiting(&"the leaves");
    let (answer, lacking) = loop {
        let answer = client.ask(&command_json);
        if let Err(CtlError::Gone | CtlError::Broken(_)) = answer
            && let Some(successor) = reconnect(&mut || job.node.connect(), &|| began.elapsed() > limit)
        {
            client = successor;
            continue;
        }
        let lacking = answer.as_ref().map(|answer| lacking_leaves(&answer.value)).unwrap_or_default();
        let Some(time_left) = limit.checked_sub(began.elapsed()) else { break (answer, lacking) };
        if lacking.is_empty() {
            break (answer, lacking);
        }
        thread::sleep(time_left.min(NODE_RETRY));
    };
    drop(notice);
    job.show(&command.answer_context, answer)?;
    if lacking.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(lacking.iter().take(NAMED_LEAVES).map(String::as_str));
    Err(CtlError::Failed(format!(
        "these leaves still lack the value: {}",
        label::list(&names, lacking.len())
    )))
}

fn lacking_leaves(answer: &JsonValue) -> Vec<String> {
    let lacks_value = |leaf: &&JsonValue| matches!(field(leaf, "hasValue"), Some(JsonValue::Boolean(false)));
    answer.list("devices").iter().filter(lacks_value).map(|leaf| label::name(leaf.text("name"))).collect()
}
