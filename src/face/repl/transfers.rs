//! `/send`, `/accept`, `/cancel` and `/files`, and what a terminal shows of transfers.

use crate::{
    api::current::{Answer, Command, Event, FileCommand, TransferState},
    face::{ctl::transfers, json},
    features,
    model::PeerNameError,
};

/// Parses one of these commands. `rest` follows its `word`.
pub(super) fn parse(word: &str, rest: &str) -> Result<Command, String> {
    let number =
        || rest.parse().map_err(|_| format!("'{rest}' is not the number of a file; /files lists them"));
    Ok(Command::File(match word {
        // The node refuses it.
        _ if !features::TRANSFERS.is_built => FileCommand::List,
        "accept" => FileCommand::Accept(number()?),
        "cancel" => FileCommand::Cancel(number()?),
        "send" => {
            let (peer, path) =
                rest.split_once(char::is_whitespace).ok_or("name a peer and a file: /send PEER FILE")?;
            let path = path.trim();
            // A terminal quotes a file that is dropped on it.
            let path = path.strip_prefix('\'').and_then(|path| path.strip_suffix('\'')).unwrap_or(path);
            let path = match (path.strip_prefix("~/"), std::env::var_os("HOME")) {
                (Some(path), Some(home)) => format!("{}/{path}", home.to_string_lossy()),
                _ => path.into(),
            };
            FileCommand::Send { peer: peer.parse().map_err(|e: PeerNameError| e.to_string())?, path }
        }
        _ => FileCommand::List,
    }))
}

/// The answer to `/files`. Events show what the other commands do.
pub(super) fn list(command: &Command, answer: &Answer) -> Option<String> {
    let (true, Command::File(FileCommand::List), Answer::Transfers(all)) =
        (features::TRANSFERS.is_built, command, answer)
    else {
        return None;
    };
    let answer = json::read(&json::answer_line("files", None, &Ok(Answer::Transfers(all.clone()))))?;
    Some(format!("* {}", transfers::list(&answer)))
}

/// The event of a transfer in a new state.
pub(super) fn render(event: &Event) -> Option<String> {
    let (true, Event::Transfer { transfer, is_progress: false }) = (features::TRANSFERS.is_built, event)
    else {
        return None;
    };
    let (line, number) = (transfers::line(&json::read(&json::event_line(event))?), transfer.number);
    Some(match transfer.state {
        TransferState::Offered if transfer.is_inbound => {
            format!("* {line}; /accept {number} or /cancel {number}")
        }
        TransferState::Failed => format!("! {line}"),
        _ => format!("* {line}"),
    })
}
