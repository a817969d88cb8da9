//! Implements `warren msg`, which sends a direct message to one peer or person.
//!
//! A person may have several devices. The message waits in the node's outbox until it is delivered to the
//! peer, or held by the peer's mailbox.

use std::{
    fs::File,
    os::fd::AsFd,
    time::{Duration, Instant},
};

use warren_model::PeerName;
use warren_tunnels::limits;

use super::{
    CtlError,
    client::{ControlClient, ReceivedLine, limit_first_answer},
    fleet::Need,
    job::Job,
    outcome::{self, Outcome},
    print_json, print_progress,
    pubsub::seconds,
};
use crate::app::{
    frontend::json::{Object, Reading},
    standard_streams::waiting,
};

/// Sends a message, and prints its state. With `--wait`, also waits until it is held or delivered.
pub(super) fn send(job: &Job<'_>) -> Result<(), CtlError> {
    let peer = job.words("peer").concat();
    let wait = seconds("wait", job.words("wait").pop())?;
    limit_first_answer(wait);
    peer.parse::<PeerName>()?;
    let command = Object::command("direct").text("nick", &peer).text("text", &job.words("text").join(" "));
    // If no node is running and the peer is a contact, a temporary node is started.
    let (mut client, is_temporary) = job.node.connect_for(Need::Contact(&peer))?;
    // A temporary node stops with this command, so always wait for the delivery in that case. The default is
    // the time that it may take to find the peer in BitTorrent's mainline DHT.
    let wait = wait.or(is_temporary.then_some(limits::TUNNEL_SEEK_TIMEOUT));
    let sent = match client.ask(&command) {
        Ok(sent) => sent,
        Err(error) => {
            let outcome = Outcome::of(&error, &client);
            let result = if job.is_json { print_json(Err(error)) } else { Err(error) };
            return result.map_err(|error| outcome.explain(error));
        }
    };
    let result = show(&sent, job).and_then(|()| match wait {
        Some(wait) => await_delivery(&sent, wait, &mut client, job),
        None => Ok(()),
    });
    result.map_err(|error| {
        outcome::undelivered(format!(
            "{error}; it keeps waiting, as 'warren inbox' shows, so do not send it again"
        ))
    })
}

/// Prints the state of a message.
fn show(received: &ReceivedLine, job: &Job<'_>) -> Result<(), CtlError> {
    print_progress(if job.is_json { &received.line } else { received.value.text("state") })
}

/// Waits until the message whose answer is `sent` is held or delivered.
fn await_delivery(
    sent: &ReceivedLine,
    wait: Duration,
    client: &mut ControlClient,
    job: &Job<'_>,
) -> Result<(), CtlError> {
    let peer = job.words("peer").concat();
    let deadline = Instant::now().checked_add(wait);
    let wait = wait.as_secs();
    let _waiting = waiting(&format_args!("{peer} to receive it, for up to {wait} s"));
    // `next_event` also watches an output, and stops when that is closed. This wait must go on even then, so
    // it gets `/dev/null` to watch.
    let never_closed = File::open("/dev/null").map_err(CtlError::Stdio)?;
    while let Some(next) = client.next_event(never_closed.as_fd(), deadline)? {
        // A message to a person has a copy for each device, and counts as received when one of them is.
        let mut all = sent.value.list("copies").iter().chain([&sent.value]);
        let is_about_sent_message = all.any(|one| one.text("messageId") == next.value.text("messageId"));
        if is_about_sent_message && matches!(next.value.text("state"), "held" | "delivered") {
            return show(&next, job);
        }
    }
    Err(CtlError::Failed(format!("the message was not delivered within {wait} s")))
}
