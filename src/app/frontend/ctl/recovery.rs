//! Implements `warren recover` and `warren recovery-code`, and shows the code of a newly created room.

use std::{
    io::{self, IsTerminal, Read, Write},
    thread,
    time::{Duration, Instant},
};

use warren_base::text_input;
use warren_model::{
    PeerName,
    error_stream::print_error,
    features,
    recovery_code::{RecoveryCode, RecoveryCodeError},
};

use super::{
    CtlError,
    client::{ControlClient, ReceivedLine},
    job::{Job, usage},
    limits, print,
    pubsub::seconds,
};
use crate::app::frontend::{
    commands::{AnswerContext, roster},
    json::{Object, Reading},
    limits::LINE_BYTES,
    mainline,
};

/// How long `warren recover` waits for a member: time for the user to look up an address, and dial it from
/// another terminal.
const RECOVERY_WAIT: Duration = Duration::from_secs(120);

/// Creates the recovery code of a new room, and shows it at a terminal. Members accept only the first code, so a
/// thief with an owner's device must not find a room without one.
///
/// A script's standard error may be a log that others read, so the node then stores the code for `warren recovery-code`.
pub(super) fn show_first_code(client: &mut ControlClient, room: &str) -> Result<(), CtlError> {
    if !features::PRIVATE.is_built {
        return Ok(());
    }
    let is_script = !io::stderr().is_terminal();
    let command = Object::command("recovery_code").text("room", room).flag_if("repeatable", is_script);
    let answer = match client.ask(&command) {
        // The room and the invitation exist, so the command has not failed.
        Err(why @ CtlError::Refused(_)) => {
            print_error(&format!(
                "'{room}' has no recovery code until you run 'warren recovery-code {room}': {why}"
            ));
            return Ok(());
        }
        answer => answer?.value,
    };
    if !is_script {
        return write_unredacted(&(roster::code(&answer) + "\n"));
    }
    print_error(&format!(
        "'warren recovery-code {room}' prints the room's recovery code once; keep it apart from your devices"
    ));
    Ok(())
}

/// Implements `warren recovery-code`.
pub(super) fn make_code(job: &Job<'_>) -> Result<(), CtlError> {
    let (user_command, command_json) = job.build_command(job.row.name)?;
    let answer = job.node.connect()?.ask(&command_json);
    let stored = answer.as_ref().map_or(Ok(()), check_stored);
    job.show(&user_command.answer_context, answer).and(stored)
}

/// Implements `warren recover`: reads the code, shows a preview, and recovers the room after confirmation.
pub(super) fn recover(job: &Job<'_>) -> Result<(), CtlError> {
    if !job.node.is_local() {
        return Err(CtlError::Usage("--peer would send the code to another machine; recover there".into()));
    }
    let wait = seconds("wait", job.words("wait").pop())?.unwrap_or(RECOVERY_WAIT);
    super::client::limit_first_answer(Some(wait));
    let mut client = job.node.connect()?;
    let answer_context = AnswerContext::bare(job.row);
    let mut command_json =
        job.row.command_json(job.row.name, job.values).map_err(usage)?.show("code", &read_code()?);
    let mut preview = command_json.clone().flag("preview", true);
    for option in ["remove", "keep"] {
        let mut names = String::new();
        for word in job.words(option) {
            // Spaces separate the names in the list. Within a name they do not matter, so they are removed.
            names = names + &word.parse::<PeerName>()?.to_string().replace(' ', "") + " ";
        }
        preview = preview.text(option, &names);
    }
    let plan = match ask_when_open(&mut client, &preview, &job.words("room").concat(), wait) {
        Ok(plan) => plan,
        refused => return job.show(&answer_context, refused),
    };
    // Send the devices that the preview has found instead of their names. A name might pass to another device
    // between the preview and the user's confirmation.
    for option in ["remove", "keep"] {
        command_json = command_json.text(option, &plan.value.texts(option).join(" "));
    }
    let owners = roster::labels(plan.value.list("devices"), &|device| device.text("role") == "owner");
    let is_old_code = plan.value.has("oldCode");
    job.show(&answer_context, Ok(plan))?;
    write_unredacted(&format!("the owners will be: {owners}\n"))?;
    if is_old_code {
        write_unredacted(
            "this code is of an older kind, and cannot prove to a new machine that the roster is genuine; check that you \
             know each member above, since all of them stay\n",
        )?;
        if !job.has("new_code") {
            write_unredacted("give --new-code to get a new code that can prove it\n")?;
        }
    }
    // `mainline::answer` only parses a yes or no, and is borrowed from the prompt about the mainline DHT.
    let is_confirmed = if job.has("yes") {
        true
    } else if io::stdin().is_terminal() {
        mainline::answer(&prompt_user("Recover the room so? Type yes or no: ")?) == Some(true)
    } else {
        false
    };
    if !is_confirmed {
        return Err(CtlError::Failed("the room is not changed; answer yes, or give --yes".into()));
    }
    let done = match client.ask(&command_json) {
        Ok(done) => done,
        refused => return job.show(&answer_context, refused),
    };
    print(if job.is_json {
        &done.line
    } else {
        "recovered; this node is an owner, and members follow when they hear of it"
    })?;
    if done.value.has("code") && !job.is_json {
        print(&roster::code(&done.value))?;
    }
    check_stored(&done)
}

/// Requests the preview, after waiting for the room to open if necessary. A new machine has no roster until
/// it reaches a member, and until then the node refuses with `closed`.
fn ask_when_open(
    client: &mut ControlClient,
    preview: &Object,
    room: &str,
    wait: Duration,
) -> Result<ReceivedLine, CtlError> {
    let is_closed = |answer: &_| matches!(answer, Err(CtlError::Refused(refusal)) if refusal.is("closed"));
    let answer = client.ask(preview);
    let began = Instant::now();
    if !is_closed(&answer) {
        return answer;
    }
    print_error(
        "waiting for a member of the room; if none is in this network, give its address to 'warren connect'",
    );
    while is_closed(&client.ask(&Object::command("members").text("room", room))) {
        if began.elapsed() >= wait {
            return Err(CtlError::Failed(format!(
                "no member of '{room}' was reached that knows this code; --wait waits longer, or use the code on \
                 the machine of a member"
            )));
        }
        thread::sleep(limits::NODE_RETRY);
    }
    client.ask(preview)
}

/// Fails if the answer says that the node could not store the change.
fn check_stored(answer: &ReceivedLine) -> Result<(), CtlError> {
    match answer.value.text("notStored") {
        "" => Ok(()),
        why => Err(CtlError::Failed(format!("not stored: {why}; keep the code, and an earlier one too"))),
    }
}

/// Reads the recovery code from standard input. A file may have other words around the code.
fn read_code() -> Result<RecoveryCode, CtlError> {
    let text = if io::stdin().is_terminal() {
        prompt_user("The recovery code: ")?
    } else {
        let mut bytes = Vec::new();
        io::stdin().take(LINE_BYTES as u64).read_to_end(&mut bytes).map_err(CtlError::Stdio)?;
        text_input::decode(&bytes)
    };
    RecoveryCode::find(&text)
        .unwrap_or(&text)
        .parse()
        .map_err(|e: RecoveryCodeError| CtlError::Usage(e.to_string()))
}

fn prompt_user(prompt: &str) -> Result<String, CtlError> {
    let mut line = String::new();
    write_unredacted(prompt)?;
    io::stdin().read_line(&mut line).map_err(CtlError::Stdio)?;
    Ok(line)
}

/// Writes to standard error verbatim. `print_error` would redact a code.
fn write_unredacted(text: &str) -> Result<(), CtlError> {
    io::stderr().write_all(text.as_bytes()).map_err(CtlError::Stdio)
}
