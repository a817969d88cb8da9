//! The chat at a terminal: each typed line is sent to the current room, and received messages are printed.
//!
//! At a terminal the line that is being typed stays below the messages: see `interactive`. From a pipe, and in builds
//! without the line editor, each line is read as it comes.

mod input;
#[cfg(feature = "editor")]
mod interactive;
#[cfg(not(feature = "editor"))]
#[path = "repl/inert.rs"]
mod interactive;
mod parse;
mod render;
mod transfers;

use std::{io, path::PathBuf};

use async_channel::{Receiver, Sender};
use smol::future;
use warren_timer::Delay;

pub(crate) use self::interactive::history_file;
use self::{
    input::{Input, Source},
    interactive::Interactive,
    parse::{HELP, ParsedLine},
    render::{render, room_list},
};
use super::{
    ctl::display,
    json, privacy,
    stdio::{Lines, Output},
    text,
};
use crate::{
    api::current::{Answer, Command, EventReader, Handle, Item, MailCommand, Refusal, RoomInfo},
    limits,
    model::{Invitation, Room},
};

/// What a command changes on the screen.
enum Shown {
    Text(String),
    /// Typed lines go to this room from now on.
    Room(Option<Room>),
    /// A typed line that the editor may keep in its file.
    #[cfg_attr(not(feature = "editor"), expect(dead_code))]
    Keep(String),
}

/// The format of the output.
#[derive(Clone, Copy)]
struct Style<'a> {
    /// It knows which rooms are private.
    node: &'a Handle,
    /// The output is a terminal: clear its line before writing.
    terminal: bool,
    /// Names are coloured.
    colour: bool,
    /// The output is probably a log that others read, so it has no texts of direct messages.
    is_log: bool,
}

impl Style<'_> {
    /// The name of a room. At a terminal it says whether the room is private; a pipe gets what scripts expect.
    fn room(self, room: &Room) -> String {
        let joined = self.node.room(Some(room)).filter(|_| self.terminal);
        text::room_name(room.as_str(), joined.map(|(_, is_private)| is_private))
    }

    fn line(self, text: &str) -> String {
        let start = if self.terminal { "\r\x1b[K" } else { "" };
        format!("{start}{text}\n")
    }
}

/// Serves a terminal until the node ends. `events` must have been subscribed before the node runs. `history`: the file that
/// keeps typed lines.
pub async fn run(
    handle: Handle,
    events: EventReader,
    input: Option<Lines>,
    output: Output,
    history: Option<PathBuf>,
) -> io::Result<()> {
    let terminal = output.is_terminal();
    let colour = terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let style = Style { node: &handle, terminal, colour, is_log: input.is_none() && !terminal };
    let (replies, shown) = async_channel::bounded(limits::COMMANDS);
    let Some(input) = input else { return write(style, events, shown, output).await };
    match Interactive::open(&input, output, style, history) {
        Ok(interactive) => {
            let (typed, lines) = async_channel::bounded(limits::COMMANDS);
            let edit = interactive.run(handle.clone(), input, typed, events, shown);
            let notice = notice_solitude(handle.clone(), replies.clone());
            future::or(edit, future::or(read(style, Source::Editor(lines), replies), notice)).await
        }
        Err(output) => {
            future::or(write(style, events, shown, output), read(style, Source::Stdin(input), replies)).await
        }
    }
}

async fn read(style: Style<'_>, source: Source, replies: Sender<Shown>) -> io::Result<()> {
    let (handle, mut input) = (style.node, Input::new(source));
    let mut current: Option<Room> = None;
    while let Some((parsed, line)) = input.next(current.as_ref()).await? {
        if is_kept(&parsed, handle.room(current.as_ref())) && style.terminal {
            // The terminal may have ended.
            let _ = replies.send(Shown::Keep(line)).await;
        }
        let before = current.clone();
        let reply = match parsed {
            ParsedLine::Nothing => continue,
            ParsedLine::Help => HELP.into(),
            ParsedLine::Names => names(style, current.as_ref()).await,
            ParsedLine::Status => status(handle).await.0,
            ParsedLine::Bad(why) => format!("! {}", Invitation::hide_secrets(&why)),
            ParsedLine::Join(room) => join(style, Command::Join(room), &mut current).await,
            ParsedLine::Accept(invitation) => join(style, Command::Accept(invitation), &mut current).await,
            ParsedLine::Command(Command::Leave(room)) => leave(style, room, &mut current).await,
            ParsedLine::Command(command) => match handle.request(command.clone()).await {
                Ok(answer) => {
                    if let Command::Invite { room: room @ Some(_), role: Some(_) } = &command {
                        current.clone_from(room);
                    }
                    render::answer(&command, &answer, style).unwrap_or_default()
                }
                Err(refusal @ Refusal::NoPeers(_)) => {
                    let advice = status(handle).await.1.map(|advice| format!("\n* {advice}"));
                    format!("! {refusal}{}", advice.unwrap_or_default())
                }
                Err(refusal) => refused(&command, &refusal, &mut current),
            },
        };
        let room = (current != before).then(|| Shown::Room(current.clone()));
        for reply in [Shown::Text(reply)].into_iter().chain(room) {
            if replies.send(reply).await.is_err() {
                return future::pending().await;
            }
        }
    }
    // End of input. Nothing waits for the answer.
    let _ = handle.enqueue(Command::Quit).await;
    future::pending().await
}

/// Whether a line may be written to a file: nothing that is typed in a private room, and no direct message. An invalid line
/// may be a direct message with a slip in its command.
fn is_kept(parsed: &ParsedLine, room: Option<(Room, bool)>) -> bool {
    !matches!(room, Some((_, true)))
        && !matches!(parsed, ParsedLine::Bad(_) | ParsedLine::Command(Command::Mail(MailCommand::Send(..))))
}

/// Says why no peer is there, if that is so after a while.
async fn notice_solitude(handle: Handle, replies: Sender<Shown>) -> io::Result<()> {
    Delay::new(limits::SOLITUDE).await;
    if let Some(advice) = status(&handle).await.1 {
        // The terminal may have ended.
        let _ = replies.send(Shown::Text(format!("* {advice}"))).await;
    }
    future::pending().await
}

/// The status of the node as `warren ctl status` shows it, and what to do if no peer is in its rooms.
async fn status(handle: &Handle) -> (String, Option<String>) {
    let answer = handle.request(Command::Status).await;
    let advice = match &answer {
        Ok(Answer::Status(_, _, diagnosis, ..)) if diagnosis.members == 0 => Some(diagnosis.advice.clone()),
        Ok(_) => None,
        Err(refusal) => return (format!("! {refusal}"), None),
    };
    let status = json::read(&privacy::of_answer(json::answer_line("status", None, &answer), &answer, handle));
    let text = status.map(|status| display::answer(&Command::Status, &status, false)).unwrap_or_default();
    (format!("* {text}"), advice)
}

async fn join(style: Style<'_>, command: Command, current: &mut Option<Room>) -> String {
    let (room, kind) = match style.node.request(command.clone()).await {
        Ok(Answer::Joined { room, is_private: true }) => (room, "the private room "),
        Ok(Answer::Joined { room, .. }) => (room, if style.terminal { "the public room " } else { "" }),
        Ok(_) => return String::new(),
        Err(refusal) => return refused(&command, &refusal, current),
    };
    let text = format!("* you are in {kind}{room} now; what you type goes there");
    *current = Some(room);
    text
}

/// Shows a refusal. If a room that is or may be private could not be stored or joined, the next lines are still meant for it,
/// and must not go to the room before.
fn refused(command: &Command, refusal: &Refusal, current: &mut Option<Room>) -> String {
    if let Refusal::NotStored(_) | Refusal::NotAdmitted(_) = refusal
        && let Command::Join(room)
        | Command::Accept(Invitation { room, .. })
        | Command::Invite { room: Some(room), role: Some(_) } = command
    {
        *current = Some(room.clone());
    }
    format!("! {refusal}")
}

/// Leaves a room, and says where typed lines go now.
async fn leave(style: Style<'_>, room: Room, current: &mut Option<Room>) -> String {
    if let Err(refusal) = style.node.request(Command::Leave(room.clone())).await {
        return format!("! {refusal}");
    }
    if current.as_ref().is_none_or(|current| *current == room) {
        *current = style.node.room(None).map(|(first, _)| first);
    }
    match current {
        Some(next) => format!("* you left {room}; what you type goes to {}", style.room(next)),
        None => format!("* you left {room}, and are in no room now; /join ROOM enters one"),
    }
}

/// The members of the room that typed lines go to.
async fn names(style: Style<'_>, current: Option<&Room>) -> String {
    match style.node.request(Command::Rooms).await {
        Ok(Answer::Rooms(rooms)) => {
            let is_current = |info: &&RoomInfo| current.is_none_or(|room| info.room == *room);
            room_list(rooms.iter().find(is_current).map_or(&[], std::slice::from_ref), style)
        }
        Ok(_) => String::new(),
        Err(refusal) => format!("! {refusal}"),
    }
}

async fn write(
    style: Style<'_>,
    events: EventReader,
    replies: Receiver<Shown>,
    output: Output,
) -> io::Result<()> {
    while let Some(next) = next(&events, &replies, style).await {
        if let Shown::Text(text) = next
            && !text.is_empty()
        {
            output.write_all(style.line(&text).as_bytes()).await?;
        }
    }
    Ok(())
}

/// The next reply, or the next event as text. `None` when the node has ended.
async fn next(events: &EventReader, replies: &Receiver<Shown>, style: Style<'_>) -> Option<Shown> {
    let reply = async {
        match replies.recv().await {
            Ok(reply) => Some(reply),
            Err(_) => future::pending().await,
        }
    };
    let event = async { Some(Shown::Text(shown(&events.recv().await?, style))) };
    future::or(reply, event).await
}

/// An event as text; empty if it is not shown.
fn shown(item: &Item, style: Style<'_>) -> String {
    match item {
        Item::Event(event) => render(event, style).unwrap_or_default(),
        Item::Missed(missed) => format!("! {missed} events were dropped: this terminal is too slow"),
    }
}
