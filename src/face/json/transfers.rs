//! The part of the schema that is about files.

use super::{
    BadLine, direction,
    fields::{Fields, bad_value},
    named, nicknamed,
    object::Object,
};
use crate::{
    api::{FileCommand, Transfer},
    base64, features,
};

/// Parses the command of this name.
pub(super) fn parse(name: &str, fields: &Fields) -> Result<FileCommand, BadLine> {
    let number = |name| {
        let missing =
            || BadLine::new("bad_command", format!("the field '{name}' is missing; give it as a number"));
        fields.number(name)?.ok_or_else(missing)
    };
    Ok(match name {
        // The node refuses it.
        _ if !features::TRANSFERS.is_built => FileCommand::List,
        "send_file" => FileCommand::Send { peer: fields.peer()?, path: fields.text("path")?.into() },
        "send_copy" => FileCommand::SendCopy {
            size: number("size")?,
            peer: fields.peer()?,
            name: fields.text("name")?.into(),
        },
        "upload" => {
            let (number, word) = (number("transfer")?, fields.text("bytes")?);
            FileCommand::Upload(
                number,
                base64::decode(word).ok_or_else(|| bad_value("bytes", word, "it must be base64"))?,
            )
        }
        "accept_file" => FileCommand::Accept(number("transfer")?),
        "cancel_file" => FileCommand::Cancel(number("transfer")?),
        _ => FileCommand::List,
    })
}

/// The inverse of [`parse`]. `cmd` begins the object of a command.
pub(super) fn command(command: &FileCommand, cmd: &dyn Fn(&'static str) -> Object) -> Object {
    match command {
        FileCommand::Send { peer, path } => named(cmd("send_file"), peer).text("path", path),
        FileCommand::SendCopy { peer, name, size } => {
            named(cmd("send_copy"), peer).text("name", name).number("size", *size)
        }
        FileCommand::Upload(number, bytes) => {
            cmd("upload").number("transfer", *number).text("bytes", &base64::encode(bytes))
        }
        FileCommand::Accept(number) => cmd("accept_file").number("transfer", *number),
        FileCommand::Cancel(number) => cmd("cancel_file").number("transfer", *number),
        FileCommand::List => cmd("files"),
    }
}

pub(super) fn list(object: Object, transfers: &[Transfer]) -> Object {
    object.array("files", transfers.iter().map(|one| transfer(Object::new(), one)))
}

pub(super) fn transfer(object: Object, transfer: &Transfer) -> String {
    let object = object.number("transfer", transfer.number).show("peerId", &transfer.peer);
    nicknamed(object, transfer.nick.as_ref())
        .text("direction", direction(transfer.is_inbound))
        .text("name", &transfer.name)
        .number("size", transfer.size)
        .number("offset", transfer.offset)
        .text("state", transfer.state.word())
        .maybe("path", Some(&transfer.path).filter(|path| !path.is_empty()))
        .maybe("cause", Some(&transfer.cause).filter(|cause| !cause.is_empty()))
        .line()
}
