//! Implements `warren search` and `warren export`.
//!
//! The node lists a room in pages, starting with the latest messages. The `cursor` of a page requests the
//! next one. An export collects the pages in an unlinked file and then copies them in reverse order, so its
//! memory does not grow with the room.
//!
//! The message of an attachment has only a `reference`, by which the command `read` fetches the bytes.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use tinyjson::JsonValue;
use warren_base::{
    base64,
    files::{self, durable, os_text},
};
use warren_engine::{PAYLOAD_PATIENCE_MOST, api::limits::HISTORY_SHOWN_MOST};
use warren_model::{Room, error_stream::print_error, file_name};

use super::{
    CtlError,
    client::{ControlClient, ReceivedLine},
    job::Job,
    listing::{self, messages_oldest_first},
    print,
};
use crate::app::{
    frontend::{
        json::{Object, Reading, value::field},
        text::one_line,
    },
    standard_streams::waiting,
};

const MESSAGES: &str = "messages.jsonl";
const ATTACHMENTS: &str = "attachments";

/// The fields of each JSON line in `messages.jsonl`, in their order. The `reference` of an attachment is left
/// out, since it contains a key.
const FIELDS: &str =
    "room timeMs messageId peerId nick nickTaken kind text edited replyTo name mediaType size";

/// Number of hexadecimal digits of the message ID that prefix an attachment's file name. Two files of the
/// same name will not share that many by chance.
const ID_DIGITS: usize = 12;

/// The state of an export in progress.
struct Export {
    client: ControlClient,
    folder: PathBuf,
    /// Whether no member or keeper is connected. It is then useless to wait for an attachment that the node
    /// lacks.
    is_alone: bool,
    messages: usize,
    /// The numbers of attachments that were saved, and that could not be fetched.
    saved: usize,
    missing: usize,
    /// Whether the room has messages that the node cannot read.
    has_gap: bool,
}

pub(super) fn search(job: &Job<'_>) -> Result<(), CtlError> {
    let (user_command, command_json) = job.build_command("search")?;
    let mut client = job.node.connect()?;
    let answer = listing::search(&command_json, &mut |command| ask(&mut client, command));
    if !job.is_json && answer.as_ref().is_ok_and(|answer| messages_oldest_first(&answer.value).is_empty()) {
        print_error("nothing was found");
        super::print_notes(&answer?.value);
        return Ok(());
    }
    job.show(&user_command.answer_context, answer)
}

pub(super) fn export(job: &Job<'_>) -> Result<(), CtlError> {
    let room: Option<Room> = job.words("room").pop().map(Room::read).transpose()?;
    let given = job.words("folder").pop().unwrap_or_default();
    let folder = os_text::decode(given);
    if given.is_empty() || fs::read_dir(&folder).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(CtlError::Usage(format!("'{given}' is not a new or empty folder; name another one")));
    }
    let mut client = job.node.connect()?;
    let first_page = ask(&mut client, &page_request().maybe("room", room.as_ref()))?.value;
    // `mesh` is the number of peers in the room's gossipsub mesh, which also counts keepers.
    // A room that was left is not listed.
    let is_alone = client.ask(&Object::command("rooms"))?.value.list("rooms").iter().all(|room| {
        room.text("room") != first_page.text("room")
            || (room.list("members").is_empty() && room.number("mesh") == Some(0.0))
    });
    // Extend the timeout for answers, since the node may have to fetch an attachment from a peer.
    client.answer_timeout += PAYLOAD_PATIENCE_MOST;
    let mut export = Export { client, folder, is_alone, messages: 0, saved: 0, missing: 0, has_gap: false };
    export.write(first_page)?;
    let Export { messages, saved, missing, .. } = export;
    let summary = if job.is_json {
        Object::new()
            .number("messages", messages)
            .number("attachments", saved)
            .number("missing", missing)
            .line()
    } else {
        one_line(&format!(
            "exported to '{given}': messages {messages}, attachments {saved}, missing {missing}"
        ))
    };
    print(&summary)?;
    if missing > 0 {
        return Err(CtlError::Failed(
            "the export lacks attachments; repeat it into another folder while a member that has them is online".into(),
        ));
    }
    if export.has_gap {
        return Err(CtlError::Failed("the export may lack messages, which this node cannot read".into()));
    }
    Ok(())
}

impl Export {
    /// Writes all messages and attachments to the folder. `page` is the first page, with the latest messages.
    fn write(&mut self, mut page: JsonValue) -> Result<(), CtlError> {
        let path = self.folder.join(MESSAGES);
        let failed = |e| unwritable(&path, &e);
        files::make_private_dir(&self.folder.join(ATTACHMENTS)).map_err(failed)?;
        // The scratch file for the pages is unlinked at once, so that it vanishes when it is closed.
        let mut pages =
            create(&path).and_then(|file| fs::remove_file(&path).map(|()| file)).map_err(failed)?;
        let mut lengths = Vec::new();
        loop {
            self.has_gap |= page.has("gap");
            let mut lines = String::new();
            for message in messages_oldest_first(&page) {
                lines += &self.line(message)?.line();
                lines.push('\n');
            }
            pages.write_all(lines.as_bytes()).map_err(failed)?;
            lengths.push(lines.len());
            if !page.has("cursor") {
                return write_pages_reversed(&pages, &lengths, &path).map_err(failed);
            }
            let next = page_request().text("room", page.text("room")).text("cursor", page.text("cursor"));
            page = ask(&mut self.client, &next)?.value;
        }
    }

    /// Returns the exported JSON of a message, after saving its attachment if it has one.
    fn line(&mut self, message: &JsonValue) -> Result<Object, CtlError> {
        self.messages += 1;
        let mut line = Object::new();
        for name in FIELDS.split(' ') {
            line = match field(message, name) {
                Some(JsonValue::String(text)) => line.text(name, text),
                Some(JsonValue::Number(number)) => line.number(name, *number as u64),
                Some(JsonValue::Boolean(flag)) => line.flag(name, *flag),
                _ => line,
            };
        }
        if !message.has("reference") {
            return Ok(line);
        }
        // Sanitise the ID along with the name, since with --peer both come from another machine.
        let id = message.text("messageId").get(..ID_DIGITS).unwrap_or_default();
        let mut name = file_name::safe(&[id, "-", message.text("name")].concat());
        let folder = self.folder.join(ATTACHMENTS);
        // If the file system rejects the name, try a short ASCII form of it.
        let file = create(&folder.join(&name)).or_else(|_| {
            name = file_name::plain(&name);
            create(&folder.join(&name))
        });
        let path = folder.join(&name);
        match self.fetch(message, file.map_err(|e| unwritable(&path, &e))?, &path) {
            Ok(()) => {
                self.saved += 1;
                Ok(line.text("file", &[ATTACHMENTS, "/", &name].concat()))
            }
            Err(error) => {
                // The first error is more useful than one from the removal.
                let _ = fs::remove_file(&path);
                let CtlError::Refused(refusal) = error else { return Err(error) };
                self.missing += 1;
                print_error(&one_line(&format!("the attachment '{name}' is missing: {}", refusal.why)));
                Ok(line.text("missing", &refusal.why))
            }
        }
    }

    /// Reads an attachment from the node, part by part, into `file`, which is at `path`.
    fn fetch(&mut self, attachment: &JsonValue, mut file: File, path: &Path) -> Result<(), CtlError> {
        // With `stored`, the node does not ask its peers for an attachment that it lacks.
        let read =
            Object::command("read").text("room", attachment.text("room")).flag("stored", self.is_alone);
        let read = read.text("reference", attachment.text("reference"));
        let mut offset = 0;
        let _waiting = waiting(&"an attachment");
        while attachment.number("size").is_some_and(|size| (offset as f64) < size) {
            let answer = self.client.ask(&read.clone().number("offset", offset))?.value;
            let part = base64::decode(answer.text("bytes")).filter(|part| !part.is_empty());
            let part = part.ok_or_else(|| CtlError::Broken(io::ErrorKind::UnexpectedEof.into()))?;
            file.write_all(&part).map_err(|e| unwritable(path, &e))?;
            offset += part.len();
        }
        durable::settle(&file, path).map_err(|e| unwritable(path, &e))
    }
}

/// Returns the command that lists one page of messages. It is as large as possible, since the node reads the
/// messages behind the end of each page twice.
fn page_request() -> Object {
    Object::command("search").flag("all", true).number("limit", HISTORY_SHOWN_MOST)
}

fn ask(client: &mut ControlClient, search: &Object) -> Result<ReceivedLine, CtlError> {
    let _waiting = waiting(&"the node's answer");
    match client.ask(search) {
        Err(CtlError::Refused(refusal)) if refusal.is("bad_command") => Err(CtlError::Failed(
            "the node that runs cannot search or export; restart it with the full build".into(),
        )),
        answer => answer,
    }
}

/// Copies the pages, which have these lengths, in reverse order. The copy is renamed to `path` once complete.
fn write_pages_reversed(pages: &File, lengths: &[usize], path: &Path) -> io::Result<()> {
    let partial = path.with_file_name([MESSAGES, ".part"].concat());
    let mut file = create(&partial)?;
    let mut offset = lengths.iter().map(|length| *length as u64).sum::<u64>();
    for length in lengths.iter().rev() {
        let mut page = vec![0; *length];
        offset -= *length as u64;
        pages.read_exact_at(&mut page, offset)?;
        file.write_all(&page)?;
    }
    durable::sync(file)?;
    durable::rename(&partial, path)
}

/// Creates a new file that only this user can read.
fn create(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
}

fn unwritable(path: &Path, error: &io::Error) -> CtlError {
    CtlError::Failed(format!("cannot write '{}': {error}; export again into another folder", path.display()))
}
