//! Builds the commands that transfer large payloads and files from their JSON fields.
//!
//! A payload that does not fit one JSON line is uploaded with `send_large` and `append`, and fetched with
//! `read`. `save` writes an attachment to disk, and `download` reads a received file.

use warren_base::base64;
use warren_engine::api::{ClientTask, Command, Part, Upload};
use warren_model::{Data, large::Large};

use crate::app::frontend::json::{BadLine, Fields};

/// Builds `send_large`, which begins the upload of a payload of `size` bytes.
pub(super) fn begin(fields: &Fields) -> Result<Command, BadLine> {
    let size = fields.required_number("size")?.try_into().unwrap_or(usize::MAX);
    let media_type = fields.optional("mediaType")?;
    let name = fields.optional("name")?;
    let is_retained = fields.flag("retain")?;
    let room = fields.room()?;
    let mode = super::revising::send_mode(fields)?;
    Ok(Command::Part(Part::Begin(Upload {
        data: Data::new(fields.parsed("subject")?, Vec::new(), is_retained),
        media_type: media_type.unwrap_or_default().into(),
        name: name.unwrap_or_default().into(),
        room,
        if_alone: mode.if_alone,
        reply: mode.reply,
        is_original: fields.flag("original")?,
        size,
    })))
}

/// Builds `append`, which adds bytes to the upload.
pub(super) fn append(fields: &Fields) -> Result<Command, BadLine> {
    Ok(Command::Part(Part::Append(fields.payload()?)))
}

/// Builds `read`, which returns a payload's bytes from `offset` on. `reference` comes from the event that
/// announced the payload. With `pause`, the client gets no events until it has read to the end. With
/// `stored`, the node does not ask its peers for a payload that it lacks.
pub(super) fn read(fields: &Fields) -> Result<Command, BadLine> {
    let offset = fields.number("offset")?.unwrap_or(0);
    let room = fields.parsed("room")?;
    let large = base64::decode(fields.text("reference")?).and_then(|bytes| Large::decode(&bytes));
    let bad = || BadLine::new("bad_value", "'reference' is not that of an event 'large'".into());
    Ok(Command::Part(Part::Read {
        pauses: fields.flag("pause")?,
        may_fetch: !fields.flag("stored")?,
        large: Box::new(large.ok_or_else(bad)?),
        room,
        offset,
    }))
}

/// Builds `save`, which writes an attachment (a file that was sent to a room) into a directory.
pub(super) fn save(fields: &Fields) -> Result<Command, BadLine> {
    let dir = if fields.optional("path")?.is_some() { fields.path()? } else { ".".into() };
    let name = fields.unquoted(fields.optional("name")?.unwrap_or_default());
    Ok(Command::ClientTask(ClientTask::Save { room: fields.room()?, name, dir }))
}

/// Builds `download`, which reads the file that a peer has sent in the transfer with this number.
pub(super) fn download(fields: &Fields) -> Result<Command, BadLine> {
    let transfer = fields.required_number("transfer")?;
    let offset = fields.number("offset")?.unwrap_or(0);
    Ok(Command::ClientTask(ClientTask::Download { transfer, offset }))
}
