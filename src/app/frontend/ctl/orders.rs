//! Runs a command of `warren ctl`.
//!
//! Most commands are described by the table in `commands`, and need one request and one answer. This module
//! handles those, and implements or dispatches the few that need more.

use std::{
    io::{self, IsTerminal},
    os::fd::AsFd,
    thread,
    time::{Duration, Instant},
};

use warren_base::faults::Kind;
use warren_engine::api::Command;
use warren_model::{
    PeerName, Room,
    error_stream::{print_error, write_error},
    features,
};

use super::{
    CtlError, RefusedCommand,
    client::{ControlClient, ReceivedLine},
    export,
    fleet::{Addressee, Need, StartUserNode},
    is_terminal,
    job::Job,
    limits, listing, mail, mainline,
    outcome::{self, Outcome},
    ping, print, print_notes, recovery, rollout, send, session, transfers,
};
use crate::app::{
    cli::{Ctl, Values},
    frontend::{
        commands::{self, UserCommand},
        display,
        json::{self, Object, Reading},
        mainline::TO_JOIN,
    },
    standard_streams::waiting,
};

/// Maximum length of the answer to `warren devices --peer`. It is enough for 4,096 leaves with the longest
/// names, and the problems that they report.
const DEVICES_LINE_BYTES: usize = 2 * limits::FLEET_LINE_BYTES;

/// How long `warren join` waits for an invitation to open a private room that the node cannot read at
/// present. The node reports such a room as a fault in its status. Opening it takes one request to a member.
const ADMISSION_WAIT: Duration = Duration::from_secs(5);

/// Runs the command `name` with the arguments `values`. `start` provides a temporary node if one is needed.
///
/// Some commands are special:
///
/// - The JSON command for `disconnect` accepts only a peer ID, so a peer's name is resolved first.
/// - `inbox` refuses `--all`, since listing an inbox marks its messages as read.
/// - `allow` and `contacts` need only the node's stored state, so a temporary node is enough for them.
/// - `history` may need several requests, except with `--all`.
pub(crate) fn run(options: &Ctl, name: &str, values: &Values, start: StartUserNode) -> Result<(), CtlError> {
    let row = commands::row_by_shell_name(name)
        .ok_or_else(|| CtlError::Usage(format!("'{name}' is not a command")))?;
    let values = match &values[..] {
        [(at, peer)] if name == "disconnect" => {
            &vec![(*at, peer_id(peer, &Addressee::new(options, start)?, options)?)]
        }
        _ => values,
    };
    let job = Job { row, values, node: Addressee::new(options, start)?, is_json: options.json };
    row.check_built().map_err(|bad| CtlError::Refused(RefusedCommand { why: bad.message, line: None }))?;
    if name == "quit" && job.node.is_local() && !job.has("yes") {
        session::confirm_stop(&|| job.node.connect(), job.is_json)?;
    }
    if let Some(run) = own_implementation(name, &job) {
        return run(&job);
    }
    let json_name = json_command_name(name, &job)?;
    let (UserCommand { command, answer_context }, mut command_json) = job.build_command(json_name)?;
    if features::ROOMS.is_built
        && let Command::Accept(invitation) = &command
        && io::stdin().is_terminal()
    {
        invitation.check_pasted().map_err(|error| CtlError::Usage(error.to_string()))?;
    }
    if features::ROOMS.is_built && name == "history" && job.node.is_all() {
        command_json = listing::single_page(command_json)?;
    }
    if job.node.is_all() && name != "inbox" {
        return job.node.ask_all(&command, &command_json, &answer_context, job.is_json);
    }
    let need = if matches!(name, "allow" | "contacts") { Need::Files } else { Need::Running };
    let (mut client, is_temporary) =
        job.node.connect_for(need).inspect_err(|e| report_not_running(&job, e))?;
    let command_json = prepare(&command, command_json, &mut client)?;
    let answer = ask(&job, &command, &command_json, &mut client);
    if is_temporary && json_name == "allow" && job.has("permission") && answer.is_ok() {
        print_error(
            "no node runs here now; the permission is stored for the next one, as 'warren run --no-stdin &'",
        );
    }
    if !features::ROOMS.is_built {
        return job.show(&answer_context, answer);
    }
    // `Join` enters a room by its name, and `Accept` by an invitation.
    let is_invited = matches!(command, Command::Accept(_));
    let is_join = is_invited || matches!(command, Command::Join(_));
    let answer = match answer {
        Ok(join_answer) if is_join => check_open(&mut client, join_answer, is_invited),
        answer => answer,
    };
    if is_join
        && job.node.is_local()
        && let Ok(join_answer) = &answer
        && !join_answer.value.has("private")
    {
        client.warn_of_restart(join_answer.value.text("room"));
    }
    let is_message = matches!(name, "attach" | "reply" | "edit" | "delete");
    let outcome = answer.as_ref().err().map(|error| Outcome::of(error, &client));
    job.show(&answer_context, answer).map_err(|error| match outcome {
        Some(outcome) if is_message && outcome != Outcome::Unsent => outcome.explain(error),
        None if is_message => outcome::after_sending(error),
        _ => error,
    })?;
    // An invitation has a mark if its inviter can be found in the mainline DHT.
    if matches!(&command, Command::Accept(invitation) if invitation.has_mainline_inviter())
        && job.node.is_local()
    {
        offer_mainline(&mut client, job.is_json)?;
    }
    Ok(())
}

type Implementation = fn(&Job<'_>) -> Result<(), CtlError>;

/// Returns the function of a command that is more than one request and its answer.
fn own_implementation(name: &str, job: &Job<'_>) -> Option<Implementation> {
    Some(match name {
        "overview" => overview,
        "send" if features::ROOMS.is_built => send::run,
        "listen" if features::ROOMS.is_built => listen,
        "ping" => ping::run,
        "search" if features::HISTORY.is_built => export::search,
        "export" if features::HISTORY.is_built => export::export,
        "msg" if features::MAIL.is_built => mail::send,
        "send-file" if features::TRANSFERS.is_built => transfers::send,
        "rollout" if features::LEAVES.is_built && job.has("wait") => rollout::wait,
        "recover" if features::PRIVATE.is_built => recovery::recover,
        "recovery-code" if features::PRIVATE.is_built => recovery::make_code,
        _ => return None,
    })
}

/// Sends a command to the node, and returns its answer.
fn ask(
    job: &Job<'_>,
    command: &Command,
    command_json: &Object,
    client: &mut ControlClient,
) -> Result<ReceivedLine, CtlError> {
    let answer = if command.may_end_session() && job.node.is_local() && !job.has("yes") {
        session::ask_guarded(client, command_json, job.is_json)
    } else {
        let _waiting = waiting(&"the node's answer");
        match command {
            Command::History { .. } if features::ROOMS.is_built => {
                listing::history(command_json, &mut |page| client.ask(page))
            }
            Command::Status if job.node.is_local() => ask_status(client, command_json),
            _ => client.ask(command_json),
        }
    };
    // An incomplete removal also lists what it has ended.
    if let (Command::Remove { .. }, Err(CtlError::Refused(refusal))) = (command, &answer)
        && !job.is_json
    {
        print_notes(&refusal.answer());
    }
    answer
}

/// Asks for the status of the local node, and fails if that node needs a restart before it is of any use.
fn ask_status(client: &mut ControlClient, command_json: &Object) -> Result<ReceivedLine, CtlError> {
    let status = client.ask(command_json)?;
    client.check_stated_release(&status.value)?;
    Ok(status)
}

/// Returns the name of the JSON command for the shell command `name`. Some options select another command
/// than that of the row: `mute --undo PEER` is `unmute`, and `files --accept N` is `accept_file`.
fn json_command_name(name: &str, job: &Job<'_>) -> Result<&'static str, CtlError> {
    let has_peer = job.has("peer");
    let is_undo = job.has("undo");
    match name {
        "mute" if is_undo && has_peer => Ok("unmute"),
        "mute" if is_undo => Err(CtlError::NobodyToUnmute),
        "mute" if !has_peer => Ok("muted"),
        "allow" if is_undo && job.has("for") => Err(CtlError::Usage(
            "--undo revokes at once; to revoke later, run it alone and then allow again with --for".into(),
        )),
        "allow" if is_undo && has_peer => Ok("disallow"),
        "allow" if is_undo => {
            Err(CtlError::Usage("--undo needs a peer; 'warren allow' lists those with permissions".into()))
        }
        _ if job.has("accept") && job.has("cancel") => Err(CtlError::AcceptAndCancel),
        _ if job.has("accept") => Ok("accept_file"),
        _ if job.has("cancel") => Ok("cancel_file"),
        _ => Ok(job.row.name),
    }
}

/// Resolves a name to a peer ID at the node that gets the command.
fn peer_id(word: &str, node: &Addressee, options: &Ctl) -> Result<String, CtlError> {
    if !matches!(word.parse(), Ok(PeerName::Word(_))) {
        return Ok(word.into());
    }
    let client = if node.is_all() { super::connect(options.control.clone()) } else { node.connect() };
    // Without a node, the word is reported as an invalid peer ID.
    let Ok(mut client) = client else { return Ok(word.into()) };
    match client.ask(&Object::command("whois").text("nick", word)) {
        Ok(answer) => Ok(answer.value.text("peerId").into()),
        Err(CtlError::Refused(refusal)) => Err(CtlError::Usage(refusal.why)),
        Err(other) => Err(other),
    }
}

/// Prints "not running" for `status` and `overview`, before the error that explains how to start a node.
/// Standard output stays empty, as scripts expect.
fn report_not_running(job: &Job<'_>, error: &CtlError) {
    if job.row.name == "status" && error.is_not_running() && job.node.is_local() && !job.is_json {
        write_error("not running\n".into());
    }
}

/// Does the preparations that some commands need, and returns the JSON to send.
fn prepare(
    command: &Command,
    mut command_json: Object,
    client: &mut ControlClient,
) -> Result<Object, CtlError> {
    match command {
        Command::Join(room) if features::ROOMS.is_built => client.enable_room_warnings(room),
        Command::Devices { .. } => {
            client.line_bytes = client.line_bytes.max(DEVICES_LINE_BYTES);
            command_json = command_json.flag("ask", true);
        }
        Command::History { .. } if features::HAS_LARGE => {
            command_json = command_json.flag("attachments", true)
        }
        Command::ClientTask(task) if features::HAS_LARGE => {
            command_json = super::large::for_node(task, client)?
        }
        _ => {}
    }
    Ok(command_json)
}

/// Offers to turn on the DHT that an invitation needs. With `--json`, no question is asked.
fn offer_mainline(client: &mut ControlClient, is_json: bool) -> Result<(), CtlError> {
    let prompt = if is_json { mainline::Prompt::Never } else { mainline::Prompt::IfUndecided };
    if !mainline::offer(client, TO_JOIN, prompt)? {
        print_error(
            "from another network, the invitation needs BitTorrent's DHT, which is off here; \
             --mainline or 'warren mainline on' turns it on",
        );
    }
    Ok(())
}

/// Turns a successful join into a refusal if the node reports that the room does not admit it. Asking for the
/// status also prints any warning about the room, which arrives after the answer to the join.
fn check_open(
    client: &mut ControlClient,
    join_answer: ReceivedLine,
    is_invited: bool,
) -> Result<ReceivedLine, CtlError> {
    let id = client.sent_commands.to_string();
    let give_up = Instant::now() + if is_invited { ADMISSION_WAIT } else { Duration::ZERO };
    let why = loop {
        let status = client.ask(&Object::command("status"))?.value;
        let closed = status.list("faults").iter().find(|fault| {
            fault.text("kind") == Kind::RoomClosed.word()
                && fault.text("subject") == join_answer.value.text("room")
        });
        match closed {
            None => return Ok(join_answer),
            Some(fault) if Instant::now() >= give_up => break fault.text("message").to_owned(),
            Some(_) => thread::sleep(limits::NODE_RETRY),
        }
    };
    let line = Some(json::error(Some("join"), Some(&id), "closed", &why));
    Err(CtlError::Refused(RefusedCommand { why, line }))
}

/// Prints `status`, `rooms`, `peers` and `nat`. A web page that shows them every few seconds then needs only
/// one process and one connection.
fn overview(job: &Job<'_>) -> Result<(), CtlError> {
    let mut client = job.node.connect().inspect_err(|e| report_not_running(job, e))?;
    for name in ["status", "rooms", "peers", "nat"] {
        if name == "rooms" && !features::ROOMS.is_built {
            continue;
        }
        if !job.is_json && name != "status" {
            print("")?;
        }
        let (user_command, command_json) = job.build_command(name)?;
        job.show(&user_command.answer_context, client.ask(&command_json))?;
    }
    Ok(())
}

/// Prints received messages until the node stops or the output is closed.
fn listen(job: &Job<'_>) -> Result<(), CtlError> {
    let mut rooms: Vec<Room> = Vec::new();
    for room in job.words("room") {
        rooms.push(Room::read(room)?);
    }
    let json = job.is_json;
    let shows_own_messages = job.has("own");
    let has_names = job.has("names");
    let mut client = job.node.connect()?;
    client.ask(&Object::command("listen"))?;
    let status = client.ask(&Object::command("whoami"))?.value;
    let joined_rooms = status.texts("rooms");
    if let Some(room) = rooms.iter().find(|room| !joined_rooms.contains(&room.as_str())) {
        let why = format!("not in room '{room}'; join it first");
        return Err(CtlError::Refused(RefusedCommand { why, line: None }));
    }
    let is_terminal = is_terminal();
    loop {
        let ReceivedLine { line, value } = match client.next_event(io::stdout().as_fd(), None)? {
            Some(received) => received,
            None => return Ok(()),
        };
        let is_wanted = rooms.is_empty() || rooms.iter().any(|room| room.as_str() == value.text("room"));
        match value.text("event") {
            // `said` is a message that another client of this node has sent.
            "said" if !shows_own_messages => {}
            // Skip messages recovered from the history, which `warren history` lists.
            "message" if value.has("history") => {}
            "message" | "said" if is_wanted => {
                if json {
                    print(&line)?;
                } else if has_names || is_terminal {
                    print(&display::message(&value, is_terminal))?;
                } else {
                    let mut text = Vec::new();
                    super::escape::flatten(value.text("text"), &mut text);
                    print(&String::from_utf8_lossy(&text))?;
                }
            }
            "gap" if is_wanted && json => print(&line)?,
            "gap" if is_wanted => print_error(&display::gap(&value)),
            "lagged" if json => print(&line)?,
            "lagged" => {
                let missed = value.number("missed").unwrap_or_default();
                print_error(&format!("{missed} events were dropped: the reader of this output is too slow"));
            }
            "stopped" => return Ok(()),
            _ => {}
        }
    }
}
