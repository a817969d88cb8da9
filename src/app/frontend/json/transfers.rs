//! The JSON of file transfers: reads the details of an upload from a command, and encodes the state of
//! transfers.

use warren_engine::{
    api::UploadDetails,
    files::traits::{FileMetadata, Kind},
};
use warren_model::{
    event::{Pace, Transfer},
    features,
};

use super::{BadLine, Fields, direction, nicknamed, object::Object, route};

impl Fields {
    /// Reads the kind and the modification time of a file that a client uploads, and the flag `more`, which
    /// says that more bytes follow in an upload of unknown size.
    pub(in crate::app::frontend) fn upload_details(&self) -> Result<UploadDetails, BadLine> {
        if !features::TRANSFERS.is_built {
            return Ok(UploadDetails::default());
        }
        let wrong = |why: &str| BadLine::new("bad_value", why.into());
        let word = self.optional("fileType")?.unwrap_or("file");
        let kind = Kind::ALL.into_iter().find(|kind| kind.word() == word);
        let kind = kind.ok_or_else(|| wrong("'fileType' must be file, executable, folder or bundle"))?;
        let modified = self.optional("modifiedNs")?.map(str::parse).transpose();
        let modified =
            modified.map_err(|_| wrong("'modifiedNs' must be nanoseconds since 1970, as a string"))?;
        Ok(UploadDetails { traits: FileMetadata { kind, modified }, has_more: self.flag("more")? })
    }
}

/// Adds the list of transfers. `paces` has the pace of each, in the same order.
pub(super) fn list(object: Object, transfers: &[Transfer], paces: &[Pace]) -> Object {
    object.array(
        "files",
        transfers.iter().enumerate().map(|(at, one)| transfer(Object::new(), one, paces.get(at))),
    )
}

pub(super) fn transfer(object: Object, transfer: &Transfer, pace: Option<&Pace>) -> String {
    let object = object.number("transfer", transfer.number).show("peerId", &transfer.peer);
    let object = nicknamed(object, transfer.nick.as_ref())
        .text("direction", direction(transfer.is_inbound))
        .text("name", &transfer.name)
        .number("size", transfer.size)
        .number("offset", transfer.offset)
        .text("state", transfer.state.word())
        // The exceptions are the files of a folder that were omitted or renamed.
        .flag_if("partial", transfer.exceptions().is_some())
        .maybe("path", Some(&transfer.path).filter(|path| !path.is_empty()))
        .maybe("cause", Some(&transfer.cause).filter(|cause| !cause.is_empty()));
    match pace {
        Some(pace) => add_pace(object, transfer, pace).line(),
        None => object.line(),
    }
}

/// Adds the rate, the time left and the path. The path is an object of its own, since `path` names the file.
fn add_pace(mut object: Object, transfer: &Transfer, pace: &Pace) -> Object {
    if let Some(rate) = pace.bytes_per_second {
        object = object.number("bytesPerSecond", rate);
    }
    if let Some(seconds) = pace.seconds_left(transfer) {
        object = object.number("secondsLeft", seconds);
    }
    if let Some(route) = &pace.route {
        object = object.raw("connection", &route::fields(Object::new(), route).line());
    }
    object
}
