//! Runs the commands that the client's own task handles instead of the node ([`ClientTask`]): attaching, saving and
//! downloading files, and searching.
//!
//! File I/O runs on a separate thread for which only that task waits, so it blocks neither the node nor other
//! clients.
//!
//! An *attachment* is a file for all members of a room, sent as a large payload. A transfer takes a file to
//! one peer instead.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::FileExt,
    path::Path,
};

use futures::future::BoxFuture;
use warren_base::on_thread;
use warren_model::{
    Data, Room,
    event::{Transfer, TransferState},
    features, file_name,
    large::ATTACHMENT,
};
use warren_rooms::{Earlier, Paging};

use super::{
    Answer, Command, Handle, LargePayload, Refusal,
    command::ClientTask,
    large::{Prepared, no_thread},
    limits,
};
use crate::{
    files::{self, archive, durable, os_text},
    limits::FILE_NAME_TRIES,
};

impl Handle {
    /// Runs a [`ClientTask`], and returns what remains for the node to do.
    pub(super) fn run_client_task(&self, task: ClientTask) -> BoxFuture<'_, Result<Prepared, Refusal>> {
        Box::pin(async move {
            let answer = match task {
                ClientTask::Download { .. } if !features::TRANSFERS.is_built => {
                    return Err(Refusal::LocalOnly);
                }
                ClientTask::Download { transfer, offset } => {
                    let transfers = self.transfers().await?;
                    on_thread::run(move || read_received_part(&transfers, transfer, offset))
                        .await
                        .map_err(no_thread)??
                }
                ClientTask::Search(search) => self.search(search).await?,
                ClientTask::Attach { room, path, is_original } => {
                    // `hold_as_payload` below turns the file into a large payload that the node stores, and
                    // that is yet to be published.
                    let most = self.max_large_payload_bytes;
                    let command = on_thread::run(move || attach(room, &path, most, is_original))
                        .await
                        .map_err(no_thread)??;
                    return self.hold_as_payload(command).await;
                }
                ClientTask::Save { room, name, dir } => {
                    let wanted = Earlier::Data(ATTACHMENT.parse().map_err(|_| Refusal::Ended)?);
                    let page = Paging { has_attachments: true, is_exact: true };
                    let (room, messages, _) = self.history(room, usize::MAX, wanted, page).await?;
                    let found = messages.iter().rev().find_map(|message| {
                        let large = message.content.attachment()?;
                        let is_wanted = name.is_empty()
                            || name == message.handle()
                            || name == file_name::safe(&large.name);
                        is_wanted.then_some(large)
                    });
                    let why =
                        || format!("'{room}' has no such attachment as '{name}'; its history lists them");
                    let large = found.ok_or_else(|| Refusal::File(why()))?;
                    let payload = self.payload(room, &large).await?;
                    let target_dir = dir.clone();
                    let name = file_name::safe(&large.name);
                    let saved = on_thread::run(move || save(&payload, &target_dir, &name))
                        .await
                        .map_err(no_thread)?;
                    Answer::Saved(saved.map_err(|e| Refusal::File(format!("cannot save in '{dir}': {e}")))?)
                }
            };
            Ok(Prepared::Answered(answer.into()))
        })
    }
}

/// Reads a file of at most `most` bytes, and returns the command that sends it as an attachment.
fn attach(room: Option<Room>, path: &str, most: usize, is_original: bool) -> Result<Command, Refusal> {
    let refuse = |why: &dyn std::fmt::Display| Refusal::File(format!("cannot attach '{path}': {why}"));
    let file = files::secrets::check(&os_text::decode(path)).and_then(files::open).map_err(|e| refuse(&e))?;
    if !is_original && files::backup_mark::is_backup_file(&file) {
        return Err(refuse(
            &"it is a backup, with which every member could act as its node; use 'warren send-file'",
        ));
    }
    let size = file.metadata().map_or(0, |metadata| metadata.len()).try_into().unwrap_or(usize::MAX);
    if size > most {
        return Err(Refusal::TooLarge { size, most });
    }
    let mut bytes = Vec::with_capacity(size);
    // The file may have grown. Reading one byte beyond the limit lets `hold_as_payload` detect that.
    let read_bytes = file.take(most as u64 + 1).read_to_end(&mut bytes).map_err(|e| refuse(&e))?;
    if read_bytes == 0 {
        return Err(refuse(&"it is empty"));
    }
    // Recognise images by the magic numbers of their formats.
    let media_type = match bytes[..] {
        [0xff, 0xd8, 0xff, ..] => "image/jpeg",
        [0x89, b'P', b'N', b'G', ..] => "image/png",
        [b'G', b'I', b'F', b'8', ..] => "image/gif",
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => "image/webp",
        _ => "",
    };
    let data = Data::new(ATTACHMENT.parse().map_err(|_| Refusal::Ended)?, bytes, false);
    Ok(Command::SendLarge {
        room,
        data,
        media_type: media_type.into(),
        name: archive::name_of(path),
        is_original,
    })
}

/// Writes a large payload to a new file, and returns the path. If the name is taken, a number is added.
fn save(payload: &LargePayload, dir: &str, name: &str) -> io::Result<String> {
    for attempt in 1..=FILE_NAME_TRIES {
        let text = file_name::numbered(dir.trim_end_matches('/'), file_name::split(name), attempt);
        let path = os_text::decode(&text);
        let file = match File::create_new(&path) {
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => continue,
            file => file?,
        };
        // Report the write error even if removing the partial file fails, too.
        write_payload(file, &path, payload).inspect_err(|_| drop(fs::remove_file(&path)))?;
        return Ok(text);
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Copies a large payload into a new file, and syncs the file to disk.
fn write_payload(mut file: File, path: &Path, payload: &LargePayload) -> io::Result<()> {
    for offset in (0..payload.len()).step_by(limits::PART_BYTES) {
        file.write_all(&smol::block_on(payload.read(offset, limits::PART_BYTES))?)?;
    }
    durable::settle(&file, path)
}

/// Reads one part of the received file `number`, from `offset` on. `transfers` lists the node's transfers.
fn read_received_part(transfers: &[Transfer], number: u64, offset: u64) -> Result<Answer, Refusal> {
    let refuse = |why: &dyn std::fmt::Display| Refusal::File(format!("cannot read file {number}: {why}"));
    let found = transfers
        .iter()
        .find(|one| one.number == number && one.is_inbound && one.state == TransferState::Done);
    let transfer = found.ok_or_else(|| refuse(&"this node has not received it whole"))?;
    let path = os_text::decode(&transfer.path);
    // Symbolic links are rejected, because one could lead to any file of the node's user.
    let is_unchanged_file = fs::symlink_metadata(&path)
        .is_ok_and(|metadata| metadata.is_file() && metadata.len() == transfer.size);
    if !is_unchanged_file {
        return Err(refuse(&"it is a folder, or was moved or changed; look on the node's machine"));
    }
    let mut bytes = vec![0; transfer.size.saturating_sub(offset).min(limits::PART_BYTES as u64) as usize];
    let read = files::open(&path).and_then(|file| file.read_exact_at(&mut bytes, offset));
    read.map(|()| Answer::Bytes(bytes)).map_err(|e| refuse(&e))
}
