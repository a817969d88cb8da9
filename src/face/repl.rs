//! The chat at a terminal: each typed line is sent to the current room, and received messages are printed.
//!
//! At a terminal the line that is being typed stays below the messages: see `interactive`. From a pipe, and in builds
//! without the line editor, each line is read as it comes.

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

use self::{
    interactive::Interactive,
    parse::{HELP, ParsedLine, parse},
    render::{render, room_list},
};
use super::{
    ctl::display,
    json,
    json_lines::LineSource,
    stdio::{Line, Lines, Output},
};
use crate::{
    api::current::{Answer, Command, EventReader, Handle, Item, Refusal, RoomInfo},
    limits,
    rooms::{Invitation, Room},
};

/// What a command changes on the screen.
enum Shown {
    Text(String),
    /// Typed lines go to this room from now on.
    Room(Option<Room>),
}

/// The format of the output.
#[derive(Clone, Copy)]
struct Style {
    /// The output is a terminal: clear its line before writing.
    terminal: bool,
    /// Names are coloured.
    colour: bool,
    /// The output is probably a log that others read, so it has no texts of direct messages.
    is_log: bool,
}

impl Style {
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
    let style = Style { terminal, colour, is_log: input.is_none() && !terminal };
    let (replies, shown) = async_channel::bounded(limits::COMMANDS);
    let Some(input) = input else {
        // Dropping the handle would end the node.
        let _handle = handle;
        return write(style, events, shown, output).await;
    };
    match Interactive::open(&input, output, style, history) {
        Ok(interactive) => {
            let (typed, lines) = async_channel::bounded(limits::COMMANDS);
            let edit = interactive.run(handle.clone(), input, typed, events, shown);
            let notice = notice_solitude(handle.clone(), replies.clone());
            future::or(edit, future::or(read(handle, lines, replies), notice)).await
        }
        Err(output) => future::or(write(style, events, shown, output), read(handle, input, replies)).await,
    }
}

/// Lines from the line editor.
impl LineSource for Receiver<String> {
    async fn next(&mut self) -> io::Result<Option<Line>> {
        Ok(self.recv().await.ok().map(Line::Text))
    }
}

async fn read(handle: Handle, mut input: impl LineSource, replies: Sender<Shown>) -> io::Result<()> {
    let mut current: Option<Room> = None;
    while let Some(line) = input.next().await? {
        let parsed = match line {
            Line::Text(line) => parse(&line, current.as_ref()),
            Line::TooLong => {
                ParsedLine::Bad(format!("a line cannot have more than {} bytes", limits::LINE_BYTES))
            }
            Line::NotText => ParsedLine::Bad("a line must be UTF-8".into()),
        };
        let before = current.clone();
        let reply = match parsed {
            ParsedLine::Nothing => continue,
            ParsedLine::Help => HELP.into(),
            ParsedLine::Names => names(&handle, current.as_ref()).await,
            ParsedLine::Status => status(&handle).await.0,
            ParsedLine::Bad(why) => format!("! {}", Invitation::hide_secrets(&why)),
            ParsedLine::Join(room) => join(&handle, Command::Join(room), &mut current).await,
            ParsedLine::Accept(invitation) => join(&handle, Command::Accept(invitation), &mut current).await,
            ParsedLine::Command(Command::Leave(room)) => leave(&handle, room, &mut current).await,
            ParsedLine::Command(command) => match handle.request(command.clone()).await {
                Ok(answer) => {
                    if let Command::Invite { room: room @ Some(_), role: Some(_) } = &command {
                        current.clone_from(room);
                    }
                    render::answer(&command, &answer).unwrap_or_default()
                }
                Err(refusal @ Refusal::NoPeers(_)) => {
                    let advice = status(&handle).await.1.map(|advice| format!("\n* {advice}"));
                    format!("! {refusal}{}", advice.unwrap_or_default())
                }
                Err(refusal) => format!("! {refusal}"),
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
        Ok(Answer::Status(.., diagnosis)) if diagnosis.members == 0 => Some(diagnosis.advice.clone()),
        Ok(_) => None,
        Err(refusal) => return (format!("! {refusal}"), None),
    };
    let status = json::read(&json::answer_line("status", None, &answer));
    let text = status.map(|status| display::answer(&Command::Status, &status)).unwrap_or_default();
    (format!("* {text}"), advice)
}

async fn join(handle: &Handle, command: Command, current: &mut Option<Room>) -> String {
    let (room, kind) = match handle.request(command).await {
        Ok(Answer::Joined { room, is_private }) => (room, if is_private { "the private room " } else { "" }),
        Ok(_) => return String::new(),
        Err(refusal) => return format!("! {refusal}"),
    };
    let text = format!("* you are in {kind}{room} now; what you type goes there");
    *current = Some(room);
    text
}

/// Leaves a room, and says where typed lines go now.
async fn leave(handle: &Handle, room: Room, current: &mut Option<Room>) -> String {
    if let Err(refusal) = handle.request(Command::Leave(room.clone())).await {
        return format!("! {refusal}");
    }
    let Ok(Answer::WhoAmI(me)) = handle.request(Command::WhoAmI).await else {
        return format!("* you left {room}");
    };
    if current.as_ref().is_none_or(|current| *current == room) {
        *current = me.rooms.first().cloned();
    }
    match current {
        Some(next) => format!("* you left {room}; what you type goes to {next}"),
        None => format!("* you left {room}, and are in no room now; /join ROOM enters one"),
    }
}

/// The members of the room that typed lines go to.
async fn names(handle: &Handle, current: Option<&Room>) -> String {
    match handle.request(Command::Rooms).await {
        Ok(Answer::Rooms(rooms)) => {
            let is_current = |info: &&RoomInfo| current.is_none_or(|room| info.room == *room);
            room_list(rooms.iter().find(is_current).map_or(&[], std::slice::from_ref))
        }
        Ok(_) => String::new(),
        Err(refusal) => format!("! {refusal}"),
    }
}

async fn write(
    style: Style,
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
async fn next(events: &EventReader, replies: &Receiver<Shown>, style: Style) -> Option<Shown> {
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
fn shown(item: &Item, style: Style) -> String {
    match item {
        Item::Event(event) => render(event, style).unwrap_or_default(),
        Item::Missed(missed) => format!("! {missed} events were dropped: this terminal is too slow"),
    }
}
