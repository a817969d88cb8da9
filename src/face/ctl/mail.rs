//! `warren ctl msg` and `warren ctl inbox`.

use std::{
    io,
    os::fd::AsFd,
    time::{Duration, Instant},
};

use super::{
    CtlError, RefusedCommand, ask, client::ReceivedLine, fleet::Addressee, print, print_json, pubsub::number,
};
use crate::{
    api::current::{Command, MailCommand, Refusal},
    cli,
    face::json::Reading,
    features,
};

/// Sends a message, and prints its state; with `--wait` also the next one.
pub(super) fn send(args: cli::CtlMsg, node: &Addressee, json: bool) -> Result<(), CtlError> {
    check_built()?;
    let wait = args.wait.map(|seconds| number("wait", &seconds)).transpose()?;
    let command = Command::Mail(MailCommand::Send(args.peer.parse()?, args.text.join(" ")));
    let show =
        |received: &ReceivedLine| print(if json { &received.line } else { received.value.text("state") });
    let mut client = node.connect()?;
    let sent = match client.ask(&command) {
        refused @ Err(_) if json => return print_json(refused),
        answer => answer?,
    };
    show(&sent)?;
    let Some(wait) = wait else { return Ok(()) };
    let deadline = Instant::now().checked_add(Duration::from_secs(wait as u64));
    while let Some(next) = client.next_event(io::stdout().as_fd(), deadline)? {
        let is_it = next.value.text("messageId") == sent.value.text("messageId");
        if is_it && matches!(next.value.text("state"), "held" | "delivered") {
            return show(&next);
        }
    }
    Err(failure(format!("the message was not delivered within {wait} s; it stays in the outbox")))
}

pub(super) fn inbox(args: cli::CtlInbox, node: &Addressee, json: bool) -> Result<(), CtlError> {
    check_built()?;
    let peer = args.peer.map(|peer| peer.parse()).transpose()?;
    ask(&mut node.connect()?, &Command::Mail(MailCommand::Inbox { peer, peek: false }), json)
}

fn check_built() -> Result<(), CtlError> {
    match features::MAIL.is_built {
        true => Ok(()),
        false => Err(failure(Refusal::NotBuilt(features::MAIL.noun).to_string())),
    }
}

fn failure(why: String) -> CtlError {
    CtlError::Refused(RefusedCommand { why, line: None })
}
