//! `warren send-file`.

use std::{
    io::{self, Read, Write},
    os::fd::AsFd,
    path::Path,
};

use super::{CtlError, fleet::Need, orders::Job, print};
use crate::{
    base64,
    face::{
        display::{self, count, transfer_state},
        json::{Object, Reading},
        text,
    },
    files, limits,
    model::PeerName,
};

/// Offers a file, and waits until the peer has it.
pub(super) fn send(job: &Job<'_>) -> Result<(), CtlError> {
    let (peer, given) = (job.words("peer").concat(), job.words("file").concat());
    let failed = |why: &dyn ToString| CtlError::File { path: given.clone(), why: why.to_string() };
    peer.parse::<PeerName>()?;
    let mut file = files::open(Path::new(&given)).map_err(|e| failed(&e))?;
    let path = std::env::current_dir().unwrap_or_default().join(&given).to_string_lossy().into_owned();
    let mut left = if job.has("copy") { file.metadata().map_err(|e| failed(&e))?.len() } else { 0 };
    let command = match job.has("copy") {
        true => Object::command("send_copy")
            .text("name", path.rsplit_once('/').unwrap_or_default().1)
            .number("size", left),
        false => Object::command("send_file").text("path", &path),
    };
    let need = if job.has("no_wait") { Need::Running } else { Need::Contact(&peer) };
    let mut client = job.node.connect_for(need)?.0;
    let mut answer = client.ask(&command.text("nick", &peer)).map_err(advise)?;
    let number = answer.value.list("files").first().map_or(0, |transfer| count(transfer, "transfer"));
    while left > 0 {
        let mut bytes = vec![0; left.min(limits::UPLOAD_BYTES as u64) as usize];
        file.read_exact(&mut bytes).map_err(|e| failed(&e))?;
        left -= bytes.len() as u64;
        answer = client.ask(
            &Object::command("upload").number("transfer", number).text("bytes", &base64::encode(&bytes)),
        )?;
    }
    loop {
        let transfer =
            answer.value.list("files").iter().find(|transfer| count(transfer, "transfer") == number);
        let transfer = transfer.ok_or_else(|| failed(&"the node does not list it any more"))?;
        show_progress("");
        match transfer.text("state") {
            "cancelled" | "failed" => return Err(failed(&transfer_state(transfer))),
            word if word == "done" || job.has("no_wait") => {
                return print(&if job.is_json { answer.line } else { display::transfer(transfer) });
            }
            "running" => show_progress(&text::bar(count(transfer, "offset"), count(transfer, "size"))),
            "offered" => show_progress("waiting for the peer to accept it"),
            _ => show_progress(&transfer_state(transfer)),
        }
        // Events would be no basis: a client that lags loses them.
        std::thread::sleep(limits::TRANSFER_REPORT);
        answer = client.ask(&Object::command("files"))?;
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
