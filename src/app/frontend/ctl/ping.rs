//! Implements `warren ping`, which repeats the node's command `ping` and prints each answer.
//!
//! Without `--count`, it pings for as long as the node is still trying to replace a relayed connection by a
//! direct one. So the last line shows the path that lasts.

use std::{thread, time::Duration};

use tinyjson::JsonValue;
use warren_engine::api::WhyRelayed;
use warren_model::error_stream::print_error;
use warren_peers::limits::PUNCHING_TIME;

use super::{
    CtlError,
    fleet::Need,
    job::{Job, usage},
    limits, print, print_json, print_progress,
    pubsub::number,
};
use crate::app::{
    frontend::{commands::AnswerContext, display, json::Reading, text::one_line},
    standard_streams::waiting,
};

/// Pause between two pings, as in ping(8).
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of pings without `--count`. The last one comes after the first attempts at a direct
/// connection have ended.
const SETTLING_PINGS: usize = (PUNCHING_TIME.as_secs() / PING_INTERVAL.as_secs()) as usize + 2;

/// Pings a peer. Like ping(8), this succeeds if at least one ping was answered.
pub(super) fn run(job: &Job<'_>) -> Result<(), CtlError> {
    let count = job.words("count").pop().map(|count| number("count", count)).transpose()?;
    if count == Some(0) {
        return Err(CtlError::Usage("--count '0' sends no ping; give 1 or more".into()));
    }
    let (_, mut command_json) = job.build_command("ping")?;
    let timeout = job.node.timeout();
    if let Some(timeout) = timeout {
        command_json = command_json.number("timeoutMs", timeout.as_millis() as u64);
        AnswerContext::new(job.row, &command_json).into_user_command().map_err(usage)?;
    }
    let peer = job.words("peer").concat();
    let (mut client, _) = job.node.connect_for(Need::Contact(&peer))?;
    // The node reports the timeout itself, with a reason, so this client has to wait longer.
    client.answer_timeout = timeout.map_or(limits::TUNNEL_ANSWER, |time| time + limits::CONTROL_TIMEOUT);
    let mut last_pong = None;
    let mut answered = 0;
    for index in 0..count.unwrap_or(SETTLING_PINGS) {
        if index > 0 {
            thread::sleep(PING_INTERVAL);
        }
        let wait = waiting(&peer);
        let answer = client.ask(&command_json);
        drop(wait);
        match answer {
            Ok(pong) => {
                answered += 1;
                print(&if job.is_json { pong.line } else { display::pong(&pong.value) })?;
                let is_settled = pong.value.text("reason") != WhyRelayed::Trying.word();
                last_pong = Some(pong.value);
                if is_settled && count.is_none() {
                    break;
                }
            }
            Err(CtlError::Refused(refusal)) if refusal.is("bad_command") => {
                return Err(CtlError::Failed(
                    "the node that runs cannot ping; upgrade and restart it".into(),
                ));
            }
            Err(error) => {
                let is_lost = matches!(&error, CtlError::Refused(refusal) if refusal.is("ping"));
                let result = if job.is_json { print_json(Err(error)) } else { Err(error) };
                match result {
                    Err(lost) if is_lost && (count.is_some() || answered > 0) => {
                        print_error(&one_line(&lost.to_string()))
                    }
                    result => return result,
                }
            }
        }
    }
    let Some(last_pong) = last_pong else { return Err(CtlError::Failed("no ping was answered".into())) };
    if job.is_json { Ok(()) } else { print_summary(&last_pong, answered, count) }
}

/// Prints how many of several pings were answered, and why the last one was relayed.
fn print_summary(last_pong: &JsonValue, answered: usize, count: Option<usize>) -> Result<(), CtlError> {
    if let Some(count @ 2..) = count {
        print_progress(&format!("{answered} of {count} pings were answered"))?;
    }
    if last_pong.has("advice") {
        print_progress(&display::why_relayed(last_pong))?;
    }
    if last_pong.has("throttled") {
        print_progress(&one_line(last_pong.text("throttled")))?;
    }
    Ok(())
}
