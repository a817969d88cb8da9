//! `warren ctl send-file` and `warren ctl files`, and transfers as text.

use std::{
    io::{self, Read, Write},
    os::fd::AsFd,
    path::Path,
};

use tinyjson::JsonValue;

use super::{CtlError, display, fleet::Addressee, print, pubsub};
use crate::{
    api::current::{Command, FileCommand},
    cli,
    face::{json::Reading, text::one_line},
    files, limits,
};

/// The command that `warren ctl files` stands for.
pub(super) fn command(args: &cli::CtlFiles) -> Result<Command, CtlError> {
    let number = |option, word| pubsub::number(option, word).map(|number: usize| number as u64);
    Ok(Command::File(match (&args.accept, &args.cancel) {
        (None, None) => FileCommand::List,
        (Some(word), None) => FileCommand::Accept(number("accept", word)?),
        (None, Some(word)) => FileCommand::Cancel(number("cancel", word)?),
        (Some(_), Some(_)) => return Err(CtlError::AcceptAndCancel),
    }))
}

/// Offers a file, and waits until the peer has it.
pub(super) fn send(args: &cli::CtlSendFile, node: &Addressee, json: bool) -> Result<(), CtlError> {
    let failed = |why: &dyn ToString| CtlError::File { path: args.file.clone(), why: why.to_string() };
    let peer = args.peer.parse()?;
    let mut file = files::open(Path::new(&args.file)).map_err(|e| failed(&e))?;
    let path = std::env::current_dir().unwrap_or_default().join(&args.file).to_string_lossy().into_owned();
    let mut left = if args.copy { file.metadata().map_err(|e| failed(&e))?.len() } else { 0 };
    let command = match args.copy {
        true => FileCommand::SendCopy {
            peer,
            name: path.rsplit_once('/').unwrap_or_default().1.into(),
            size: left,
        },
        false => FileCommand::Send { peer, path },
    };
    let mut client = node.connect()?;
    let mut answer = client.ask(&Command::File(command)).map_err(advise)?;
    let number = answer.value.list("files").first().map_or(0, |transfer| count(transfer, "transfer"));
    while left > 0 {
        let mut bytes = vec![0; left.min(limits::UPLOAD_BYTES as u64) as usize];
        file.read_exact(&mut bytes).map_err(|e| failed(&e))?;
        left -= bytes.len() as u64;
        answer = client.ask(&Command::File(FileCommand::Upload(number, bytes)))?;
    }
    loop {
        let transfer =
            answer.value.list("files").iter().find(|transfer| count(transfer, "transfer") == number);
        let transfer = transfer.ok_or_else(|| failed(&"the node does not list it any more"))?;
        show_progress("");
        match transfer.text("state") {
            "cancelled" | "failed" => return Err(failed(&state(transfer))),
            word if word == "done" || args.no_wait => {
                return print(&if json { answer.line } else { line(transfer) });
            }
            _ => show_progress(&state(transfer)),
        }
        // Events would be no basis: a client that lags loses them.
        std::thread::sleep(limits::TRANSFER_REPORT);
        answer = client.ask(&Command::File(FileCommand::List))?;
    }
}

/// This process can read the file, but a service has another user and other directories.
fn advise(mut error: CtlError) -> CtlError {
    if let CtlError::Refused(refused) = &mut error
        && (refused.why.ends_with("(os error 2)") || refused.why.ends_with("(os error 13)"))
    {
        refused.why += "; if the node cannot read your files, use --copy";
    }
    error
}

/// Replaces the last line of a terminal.
fn show_progress(text: &str) {
    if rustix::termios::isatty(io::stderr().as_fd()) {
        // The transfer goes on without it.
        let _ = io::stderr().write_all(format!("\r\x1b[K{text}").as_bytes());
    }
}

/// The transfers of an answer, one on each line.
pub(in crate::face) fn list(answer: &JsonValue) -> String {
    let mut lines = Vec::new();
    for transfer in answer.list("files") {
        lines.push(line(transfer));
    }
    if lines.is_empty() { "no file was sent or offered lately".into() } else { lines.join("\n") }
}

/// As `file 3 from ada (…RzfL4S), 'map.png', 81234 bytes: offered`.
pub(in crate::face) fn line(transfer: &JsonValue) -> String {
    let way = if transfer.text("direction") == "inbound" { "from" } else { "to" };
    let (number, size, name) = (count(transfer, "transfer"), count(transfer, "size"), transfer.text("name"));
    format!("file {number} {way} {}, '{name}', {size} bytes: {}", display::label(transfer), state(transfer))
}

fn state(transfer: &JsonValue) -> String {
    one_line(&match (transfer.text("state"), transfer.text("cause")) {
        ("running", _) => {
            format!("running, {} %", count(transfer, "offset") * 100 / count(transfer, "size").max(1))
        }
        ("done", _) if transfer.text("direction") == "inbound" => {
            format!("saved as {}", transfer.text("path"))
        }
        (state, "") => state.into(),
        (state, cause) => format!("{state} ({cause})"),
    })
}

fn count(transfer: &JsonValue, name: &str) -> u64 {
    transfer.number(name).unwrap_or_default() as u64
}
