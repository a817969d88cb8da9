//! The client side of `warren pair`: opens a pairing at a node, and waits for its outcome.
//!
//! In a pairing, one machine shows a short code and the user types it on the other. The node is either
//! running already, or was started by `program::pairing` in this process.
//!
//! With `--room`, the pairing also admits the other machine to a private room. If that room is new, the user
//! is shown its recovery code.

use std::{
    io,
    os::{fd::AsFd, unix::net::UnixStream},
    time::Instant,
};

use tinyjson::JsonValue;
use warren_base::files::os_text;
use warren_engine::api::bootstrap_option;
use warren_model::{error_stream::print_error, features};

use super::{
    CtlError, address,
    client::{ControlClient, ReceivedLine, limit_first_answer},
    existing_sockets, mainline, print,
    pubsub::seconds,
};
use crate::app::{
    cli::Pair,
    frontend::{
        commands,
        json::{Object, Reading},
        mainline::TO_PAIR,
        text::one_line,
    },
    limits::SILENT_WAIT,
};

/// Pairs the running local node. Returns `false` if the arguments are valid but no node is running.
pub(crate) fn pair_running_node(args: &Pair) -> Result<bool, CtlError> {
    // This call only validates the arguments.
    command_json(args)?;
    limit_first_answer(seconds("wait", args.wait.as_deref())?);
    // No node can be running with a missing state directory. This command's node will create it.
    if args.state_dir.as_ref().is_some_and(|dir| !os_text::decode(dir).exists()) {
        return Ok(false);
    }
    for path in existing_sockets(args.control.clone())? {
        let mut client = match ControlClient::connect(path) {
            // A dead node left this socket behind.
            Err(CtlError::NoNode { .. }) if args.control.is_none() => continue,
            client => client?,
        };
        for word in &args.bootstrap {
            client.ask(&Object::command("connect").show("addr", &address(word.clone())?))?;
        }
        return pair(client, args, false).map(|_| true);
    }
    Ok(false)
}

/// Pairs the node in this process. Returns whether the node should keep running afterwards.
pub(crate) fn pair_own_node(stream: UnixStream, args: &Pair) -> Result<bool, CtlError> {
    pair(ControlClient::new(stream), args, true)
}

/// Validates the arguments, and returns the `pair` command.
fn command_json(args: &Pair) -> Result<Object, CtlError> {
    commands::pairing::command_json(args)
        .map(|(command_json, _)| command_json)
        .map_err(|bad| CtlError::Usage(bad.message))
}

/// Runs a pairing. Returns whether the node runs in this process (`is_in_process`) and should keep running.
///
/// The node's answer has the number of the pairing, which the event with the outcome repeats. It also has the
/// flag `founded` if the node has created the room for this pairing.
fn pair(mut client: ControlClient, args: &Pair, is_in_process: bool) -> Result<bool, CtlError> {
    let has_mainline = choose_mainline(&mut client, args)?;
    let ReceivedLine { line, value: opened } = client.ask(&command_json(args)?)?;
    let new_room = if features::ROOMS.is_built && opened.has("founded") { args.room.as_ref() } else { None };
    if let Some(room) = new_room {
        print_error(&format!(
            "the room is new, and its recovery code follows after the pairing; if you interrupt that, run \
            'warren recovery-code {room}'"
        ));
    }
    let is_outcome = |event: &ReceivedLine| event.value.number("pairing") == opened.number("pairing");
    // `search_notice_at` is when to tell the user that the search for the other machine is still going on.
    let mut search_notice_at = None;
    match opened.text("code") {
        _ if args.json => print(&line)?,
        // An answer without a code means that the user has typed the other machine's code here.
        "" => search_notice_at = Some(Instant::now() + SILENT_WAIT),
        code => {
            show_code(code, &options(args, &opened), opened.number("wait").unwrap_or_default())?;
        }
    }
    let ReceivedLine { line, value: outcome } = loop {
        match client.next_event(io::stdout().as_fd(), search_notice_at)? {
            Some(event) if is_outcome(&event) => break event,
            Some(_) => {}
            None if search_notice_at.take().is_some() => print_error(&format!(
                "looking for the other end in this network{}, for up to {} s",
                if has_mainline { ", at relays and in the DHT" } else { " and at relays" },
                opened.number("wait").unwrap_or_default()
            )),
            None => return Err(CtlError::Failed("the output was closed, so the pairing has ended".into())),
        }
    };
    // Show the recovery code only now, or the user might read it out instead of the pairing code.
    if let Some(room) = new_room {
        super::recovery::show_first_code(&mut client, room)?;
    }
    if args.json {
        print(&line)?;
    }
    let message = outcome.text("message");
    if !outcome.has("peerId") {
        return Err(CtlError::Failed(message.into()));
    }
    if outcome.has("incomplete") {
        return Err(CtlError::Failed(message.replace('\n', "; ")));
    }
    let has_chat = outcome.has("room") && super::is_terminal();
    let keeps_running = is_in_process && (has_chat || !args.allow.is_empty() || args.room.is_some());
    if args.json {
        return Ok(keeps_running);
    }
    if !keeps_running {
        return message.split('\n').try_for_each(|line| print(&one_line(line))).map(|()| false);
    }
    // The terminal of the node shows the outcome.
    print(&note_of_staying(args)).map(|()| true)
}

/// Returns the note that this command keeps running as the node, and how to start that node next time.
fn note_of_staying(args: &Pair) -> String {
    let mut note = String::from("this command stays on as the node until Ctrl-C; next time: warren run");
    for (option, values) in [("bootstrap", &args.bootstrap), ("mainline-node", &args.mainline_node)] {
        for value in values {
            note += &format!(" --{option} {value}");
        }
    }
    note
}

/// Prints the code, and the command for the other machine. Both go to standard output, since codes are
/// redacted on standard error. Scripts read the code from the first line.
fn show_code(code: &str, options: &[String], seconds: f64) -> Result<(), CtlError> {
    let mut command = commands::pairing::command_line(code, options.iter().map(String::as_str));
    if super::is_terminal() {
        command += "\nwith 'up' in place of 'pair', that machine also runs warren as a service";
    }
    print(&format!(
        "{code}\non the other machine, type: {command}\nwaiting for that; the code works once, for {seconds} s, or until Ctrl-C"
    ))
}

/// Returns the options that the other machine needs: this command's `--bootstrap` addresses, which a running
/// node dials without listing them, and then the options that the node reports.
fn options(args: &Pair, opened: &JsonValue) -> Vec<String> {
    let given = args.bootstrap.iter().filter_map(|word| bootstrap_option(&address(word.clone()).ok()?));
    let mut options = Vec::new();
    for option in given.chain(opened.texts("options").into_iter().map(String::from)) {
        if !options.contains(&option) {
            options.push(option);
        }
    }
    options
}

/// Whether a node's status lists a configured host through which other networks can reach it.
fn has_relay(status: &JsonValue) -> bool {
    let mut hosts = status.list("named").iter().filter(|host| host.text("state") != "down");
    hosts.any(|host| host.text("addr").parse().is_ok_and(|addr| bootstrap_option(&addr).is_some()))
}

/// Decides whether to use the mainline DHT, and returns whether it is on.
///
/// The node stores the user's answer or `--mainline`, since later commands have to find the contact again.
/// `--mainline-node` does not turn the DHT on permanently, since later commands would use the public hosts.
fn choose_mainline(client: &mut ControlClient, args: &Pair) -> Result<bool, CtlError> {
    let command = Object::command("mainline");
    if !args.mainline_node.is_empty() {
        let is_on = client.ask(&command)?.value.text("state") == "on";
        if !is_on {
            print_error("the node runs already, without the DHT: give --mainline-node to the node itself");
        }
        return Ok(is_on);
    }
    if args.mainline {
        client.ask(&command.text("state", "on"))?;
    }
    // With a relay, the other machine can find this one without the DHT.
    let skips_offer = args.json || has_relay(&client.ask(&Object::command("status"))?.value);
    let prompt = if skips_offer { mainline::Prompt::Never } else { mainline::Prompt::IfUndecided };
    mainline::offer(client, TO_PAIR, prompt)
}
