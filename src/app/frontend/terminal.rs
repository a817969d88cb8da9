//! The terminal chat: each typed line is a command or a message to the current room, and received messages
//! are printed.
//!
//! [`read`] parses and executes the input, and sends a [`ScreenUpdate`] for each result to the output side.
//! At a terminal, that side is `interactive`, which keeps the line being typed below the messages. With a
//! pipe, and in builds without the line editor, it is a plain writer.
//!
//! A terminal in another process can also attach to a running node, and then uses the same input side.

mod input;
#[cfg_attr(not(feature = "terminal"), path = "terminal/inert.rs")]
mod interactive;
pub(super) mod parse;
mod pipe;
mod question;
mod render;
mod sends;

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_channel::{Receiver, Sender};
use futures::future::LocalBoxFuture;
use smol::future;
use warren_base::{delay::Delay, optional::run_if};
use warren_engine::api::{Answer, ClientTask, Command, FileCommand, Handle, MailCommand, Refusal};
use warren_model::{
    Room,
    features::{EDITOR, HAS_ATTACHING, PRIVATE, ROOMS},
    limits::TEXT_BYTES,
};
use warren_private::PrivateError;
use warren_rooms::{EventReader, Item, RoomError};

use self::{
    input::{Input, Source},
    interactive::Interactive,
    parse::ParsedLine,
    question::{Occasion, Question},
    render::render,
    sends::Sends,
};
pub(crate) use self::{
    interactive::{Attached, forget_withdrawn, history_file, serve_attached},
    pipe::Pipe,
};
use super::{
    commands::{AnswerContext, UserCommand, chat},
    limits,
    stdio::{Lines, Output},
    text,
};
use crate::app::limits::SILENT_WAIT;

/// Delay after the start before a terminal explains why no peer is there. Peers need a few seconds to find
/// each other.
const SOLITUDE: Duration = Duration::from_secs(15);

/// An update that the input side sends to the output side.
enum ScreenUpdate {
    /// A text to show.
    Text(String),
    /// Typed lines go to this room from now on.
    Room(Option<Room>),
    /// Whether the next line may answer the question about the DHT.
    Asking(bool),
    /// A typed line that may be saved in the editor's history file.
    SaveLine(String),
    /// The number of typed lines that the node has handled since the chat began.
    LinesHandled(u32),
}

/// The context of a terminal that has attached to a running node from another process.
struct AttachedTerminal {
    /// The room that typed lines go to at first.
    room: Option<Room>,
    /// The working directory of the terminal.
    dir: String,
}

impl AttachedTerminal {
    /// Resolves a relative path in a command against the terminal's working directory.
    fn resolve_path(&self, command: &mut Command) {
        if let Command::ClientTask(ClientTask::Attach { path, .. } | ClientTask::Save { dir: path, .. })
        | Command::File(FileCommand::Send { path, .. }, _) = command
            && !path.starts_with('/')
        {
            *path = if path == "." { self.dir.clone() } else { format!("{}/{path}", self.dir) };
        }
    }
}

/// The format of the output.
#[derive(Clone, Copy)]
struct Style<'a> {
    /// The node, which knows which rooms are private.
    node: &'a Handle,
    /// Whether the output is a terminal, whose current line is cleared before writing.
    is_terminal: bool,
    /// Whether names are coloured.
    has_colour: bool,
    /// Whether the output is probably a log that others read. It then omits the texts of direct messages.
    is_log: bool,
    /// Whether events about addresses and connections are hidden.
    is_quiet: bool,
    /// Set when the user dials an address, so that the next outbound connection is shown despite `is_quiet`.
    is_dialling: &'a AtomicBool,
}

impl Style<'_> {
    /// Formats the name of a room. A terminal also shows whether the room is private; scripts get the bare
    /// name.
    fn room(self, room: &Room) -> String {
        let joined = if self.is_terminal { self.node.room(Some(room)) } else { None };
        text::room_name(room.as_str(), joined.map(|(_, is_private)| is_private))
    }

    /// Formats the answer to a command. The result is empty if there is nothing to show.
    fn answer(self, answer_context: &AnswerContext, answer: Answer) -> String {
        let text = answer_context.in_chat(answer, self.node, self.is_terminal);
        if text.is_empty() { text } else { format!("* {text}") }
    }

    /// Sets `is_dialling` if a command dials an address.
    fn note_dial(self, command: &Command) {
        if self.is_quiet() && matches!(command, Command::Connect(_)) {
            self.is_dialling.store(true, Ordering::Relaxed);
        }
    }

    fn is_quiet(self) -> bool {
        EDITOR.is_built && self.is_quiet
    }

    /// Returns a text as a line of output. At a terminal, it first clears the current line.
    fn line(self, text: &str) -> String {
        let start = if self.is_terminal { "\r\x1b[K" } else { "" };
        format!("{start}{text}\n")
    }
}

/// Runs the chat until the node stops. `history` is the file of typed lines. If `is_quiet`, a terminal shows
/// no events about addresses and connections. `pipe` applies if the input is no terminal.
pub(crate) async fn serve(
    handle: Handle,
    events: EventReader,
    input: Option<Lines>,
    output: Output,
    history: Option<PathBuf>,
    is_quiet: bool,
    pipe: Arc<Pipe>,
) -> io::Result<()> {
    events.want_chat();
    let is_terminal = output.is_terminal();
    let has_colour = is_terminal && wants_colour();
    let is_log = input.is_none() && !is_terminal;
    let is_quiet = is_quiet && is_terminal;
    let style = Style {
        node: &handle,
        is_terminal,
        has_colour,
        is_log,
        is_quiet,
        is_dialling: &AtomicBool::new(false),
    };
    let (screen, updates) = async_channel::bounded(limits::COMMANDS);
    let Some(input) = input else { return write(style, events, updates, output).await };
    match Interactive::open(&input, output, style, history) {
        Ok(interactive) => {
            let (typed, lines) = async_channel::bounded(limits::COMMANDS);
            let edit = interactive.run(input, typed, events, updates);
            let notice = report_no_members(style, screen.clone());
            future::or(edit, future::or(reader(style, Source::Editor(lines), screen), notice)).await
        }
        Err(output) => {
            future::or(
                write(style, events, updates, output),
                reader(style, Source::Stdin(input, pipe), screen),
            )
            .await
        }
    }
}

/// Returns the input side of the node's own terminal. It is boxed so that a build without rooms does not link
/// the chat.
fn reader(
    style: Style<'_>,
    source: Source,
    screen: Sender<ScreenUpdate>,
) -> LocalBoxFuture<'_, io::Result<()>> {
    if ROOMS.is_built {
        return Box::pin(read(style, source, screen, None));
    }
    Box::pin(async move {
        if let Source::Stdin(mut lines, _) = source {
            while lines.next().await?.is_some() {
                let refusal = format!("! {}", Refusal::NotBuilt(ROOMS.noun));
                // The terminal may have closed.
                let _ = screen.send(ScreenUpdate::Text(refusal)).await;
            }
        }
        finish_input(style.node, None).await
    })
}

fn wants_colour() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Reads and executes the input, and sends the results to the output side through `screen`. At the end of the
/// input the node stops, unless the terminal is `attached` from another process.
///
/// `current` is the room that typed lines go to. `None` means the node's first room.
async fn read(
    style: Style<'_>,
    source: Source,
    screen: Sender<ScreenUpdate>,
    attached: Option<&AttachedTerminal>,
) -> io::Result<()> {
    // A closure, so that the compiler sees a constant `None` in builds in which no terminal can attach.
    let attached = || if HAS_ATTACHING { attached } else { None };
    let mut question = Question::new(matches!(source, Source::Editor(_)));
    let handle = style.node;
    let mut input = Input::new(source);
    let mut current = attached().and_then(|attached| attached.room.clone());
    let mut updates = Vec::new();
    let mut sends = Sends::default();
    // The reason, if any, to ask whether the node may use the mainline DHT to find peers. It is set at the
    // start, and after a successful command that may need the DHT.
    let mut occasion_to_ask = Some(Occasion::Join);
    loop {
        sends.settle_if_due(&input, handle, &mut updates).await;
        if Question::IS_BUILT
            && let Some(occasion) = occasion_to_ask.take()
        {
            let raised = run_if(|| Question::IS_BUILT, question.raise(occasion, handle));
            updates.extend(raised.await.flatten());
        }
        if Question::IS_BUILT && occasion_to_ask.is_none() {
            question.push_updates(&mut updates);
        }
        if attached().is_some()
            && let Some(count) = input.handled_line_count()
        {
            updates.push(ScreenUpdate::LinesHandled(count));
        }
        for update in updates.drain(..) {
            if screen.send(update).await.is_err() {
                return future::pending().await;
            }
        }
        // After a yes, the `/invite` that raised the question is run again.
        let repeated = if Question::IS_BUILT { question.command_to_repeat.take() } else { None };
        let parsed = match repeated {
            Some(user_command) => ParsedLine::UserCommand(user_command),
            None => {
                let Some((parsed, line)) = input.next(current.as_ref(), handle).await? else { break };
                let parsed =
                    refuse_if_misdirected(question.close(parsed, &line), &input, handle, current.as_ref());
                if may_save_line(&parsed, handle.room(current.as_ref())) && style.is_terminal {
                    // The terminal may have closed.
                    let _ = screen.send(ScreenUpdate::SaveLine(line)).await;
                }
                parsed
            }
        };
        if let ParsedLine::UserCommand(UserCommand { command: command @ Command::Send { .. }, .. }) = parsed {
            sends.send(command, &input, handle, &mut updates).await;
            continue;
        }
        sends.settle(&input, handle, &mut updates).await;
        let before = current.clone();
        updates.push(ScreenUpdate::Text(match parsed {
            ParsedLine::Nothing => continue,
            ParsedLine::Bad(why) => input.on_failed(input.line_number(), &why),
            ParsedLine::UserCommand(UserCommand { command: Command::Quit, .. }) if attached().is_some() => {
                break;
            }
            ParsedLine::UserCommand(mut user_command) => {
                if let Some(attached) = attached() {
                    attached.resolve_path(&mut user_command.command);
                }
                execute(user_command, style, &mut input, &mut current, &mut occasion_to_ask).await
            }
        }));
        if current != before {
            updates.push(ScreenUpdate::Room(current.clone()));
        }
    }
    sends.wait_for_configured_texts(&input, handle).await;
    finish_input(handle, attached().and(Some(&screen))).await
}

/// Sends a command to the node, and returns the text to show for its answer or refusal.
///
/// Updates `current`, the room that typed lines go to. On success, sets `occasion_to_ask` to the reason, if
/// any, for asking the user about the DHT.
async fn execute(
    UserCommand { command, answer_context }: UserCommand,
    style: Style<'_>,
    input: &mut Input,
    current: &mut Option<Room>,
    occasion_to_ask: &mut Option<Occasion>,
) -> String {
    style.note_dial(&command);
    let room_change = RoomChange::of(&command);
    let on_success = Occasion::of(&command, &answer_context);
    match style.node.request(input.with_send_mode(command)).await {
        Ok(answer) => {
            // The command has chosen a room, so later lines are no longer meant for one that was not joined.
            if !matches!(room_change, RoomChange::Stay | RoomChange::Leave(_)) {
                input.is_join_pending = false;
            }
            let code = first_recovery_code(&room_change, &answer, style);
            let code = run_if(|| PRIVATE.is_built, code).await;
            let mut text = apply_answer(&room_change, &answer_context, answer, style, current);
            if let Some(code) = code.flatten() {
                text += &code;
            }
            *occasion_to_ask = on_success;
            text
        }
        Err(refusal) => {
            apply_refusal(&room_change, &refusal, current);
            input.on_refused(input.line_number(), &refusal)
        }
    }
}

/// Handles the end of the input: closes the `screen` of an attached terminal, or else stops the node. It
/// never returns, so that the output side can finish.
async fn finish_input(handle: &Handle, screen: Option<&Sender<ScreenUpdate>>) -> io::Result<()> {
    match screen {
        Some(screen) => _ = screen.close(),
        // Nothing waits for the answer.
        None => _ = handle.enqueue(Command::Quit).await,
    }
    future::pending().await
}

/// How a command affects the room that typed lines go to.
enum RoomChange {
    /// The room does not change.
    Stay,
    Join(Room),
    /// The command accepts an invitation to this room.
    Accept(Room),
    /// An invitation to a private room, which creates the room if it is new.
    InvitePrivate(Option<Room>),
    Leave(Room),
}

impl RoomChange {
    fn of(command: &Command) -> Self {
        match command {
            Command::Join(room) => RoomChange::Join(room.clone()),
            Command::Accept(invitation) => RoomChange::Accept(invitation.room.clone()),
            Command::Invite { room, role: Some(_), .. } => RoomChange::InvitePrivate(room.clone()),
            Command::Leave(room) | Command::Forget(room) => RoomChange::Leave(room.clone()),
            _ => RoomChange::Stay,
        }
    }
}

/// Creates the recovery code for a private room that a command has just created, if the output is a terminal.
/// Returns the lines to append to the answer.
async fn first_recovery_code(room_change: &RoomChange, answer: &Answer, style: Style<'_>) -> Option<String> {
    let room = match (room_change, answer) {
        _ if !style.is_terminal => return None,
        (RoomChange::InvitePrivate(Some(room)), Answer::Invitation { room_existed: false, .. }) => room,
        // Do not show the code yet: the user might read it out instead of the pairing code.
        (_, Answer::Pairing { founded: Some(room), .. }) => {
            return Some(format!("\n* the room is new; after the pairing, type /recovery-code {room}"));
        }
        _ => return None,
    };
    let UserCommand { command, answer_context } = chat::parse("recovery-code", Some(room.as_str())).ok()?;
    Some(format!("\n{}", style.answer(&answer_context, style.node.request(command).await.ok()?)))
}

/// Refuses a line that would go to a public room because the room that it is meant for could not be joined.
fn refuse_if_misdirected(
    parsed: ParsedLine,
    input: &Input,
    handle: &Handle,
    current: Option<&Room>,
) -> ParsedLine {
    let ParsedLine::UserCommand(UserCommand { command, .. }) = &parsed else { return parsed };
    let writes_to_room = matches!(command, Command::Send { .. } | Command::Revise(_));
    let is_room_public = || handle.room(current).is_some_and(|(_, is_private)| !is_private);
    if writes_to_room && input.is_join_pending && is_room_public() {
        return ParsedLine::Bad(
            "not sent: the room for this line was not joined; /join ROOM chooses one".into(),
        );
    }
    parsed
}

/// Whether a line may be saved in the history file. That excludes pairing commands, direct messages, and all
/// that is typed in a private room. It also excludes invalid lines, which may be mistyped direct messages.
/// `room` is the current room and whether it is private.
fn may_save_line(parsed: &ParsedLine, room: Option<(Room, bool)>) -> bool {
    let is_in_private_room = room.is_some_and(|(_, is_private)| is_private);
    let may_be_secret = match parsed {
        ParsedLine::UserCommand(UserCommand { command, .. }) => {
            matches!(command, Command::Pair(_) | Command::Mail(MailCommand::Send(..)))
        }
        ParsedLine::Bad(_) => true,
        ParsedLine::Nothing => false,
    };
    !is_in_private_room && !may_be_secret
}

/// Tells the user if no other member has appeared some time after the start: first briefly, and later with
/// advice.
async fn report_no_members(style: Style<'_>, screen: Sender<ScreenUpdate>) -> io::Result<()> {
    let advice_delay = Delay::new(SOLITUDE);
    Delay::new(SILENT_WAIT).await;
    if style.is_quiet() && advice(style.node).await.is_some() {
        // Either send may fail, if the terminal has closed.
        let _ = screen
            .send(ScreenUpdate::Text(
                "* waiting for others; /invite lets them in, /status says what works".into(),
            ))
            .await;
    }
    advice_delay.await;
    if let Some(advice) = advice(style.node).await {
        let _ = screen.send(ScreenUpdate::Text(format!("* {advice}"))).await;
    }
    future::pending().await
}

/// Returns the node's advice if no other member is in its rooms.
async fn advice(handle: &Handle) -> Option<String> {
    let diagnosis = handle.diagnosis().await.ok()?;
    (diagnosis.members == 0).then_some(diagnosis.advice)
}

/// Formats an answer, and updates `current` if the command has entered or left a room.
fn apply_answer(
    room_change: &RoomChange,
    answer_context: &AnswerContext,
    answer: Answer,
    style: Style<'_>,
    current: &mut Option<Room>,
) -> String {
    if let Answer::Joined { room, .. } = &answer {
        *current = Some(room.clone());
    } else if let RoomChange::InvitePrivate(Some(room)) = room_change {
        *current = Some(room.clone());
    }
    let text = style.answer(answer_context, answer);
    if style.is_quiet() && matches!(room_change, RoomChange::Accept(_)) {
        return text + "\n* waiting for a member; /status says what works";
    }
    let RoomChange::Leave(room) = room_change else { return text };
    if current.as_ref().is_none_or(|current| current == room) {
        // The first of the remaining rooms becomes the current one. The check fails if that is the public
        // lobby and the user has never asked for it.
        if let Err(refusal) = style.node.check_default() {
            *current = None;
            return format!("{text}; {refusal}");
        }
        *current = style.node.room(None).map(|(first, _)| first);
    }
    match current {
        Some(next) => text + "; what you type goes to " + &style.room(next),
        None => text + ", and are in no room now; /join ROOM enters one",
    }
}

/// Handles a refusal. If a room that may be private could not be stored or joined, it still becomes
/// `current`: the next lines are meant for it, and must not go to the previous room.
fn apply_refusal(room_change: &RoomChange, refusal: &Refusal, current: &mut Option<Room>) {
    if let Refusal::NotStored(_)
    | Refusal::Room(
        RoomError::Private(PrivateError::NotAdmitted(_))
        | RoomError::Withheld { .. }
        | RoomError::NoPublicRooms(_),
    ) = refusal
        && let RoomChange::Join(room) | RoomChange::Accept(room) | RoomChange::InvitePrivate(Some(room)) =
            room_change
    {
        *current = Some(room.clone());
    }
}

/// Writes the texts of the input side and the node's events as plain lines, without the line editor.
async fn write(
    style: Style<'_>,
    events: EventReader,
    updates: Receiver<ScreenUpdate>,
    output: Output,
) -> io::Result<()> {
    events.want_batches();
    while let Some(update) = next_update(&events, &updates, style).await {
        let ScreenUpdate::Text(first) = update else { continue };
        // Events that are ready are written together.
        let mut lines = String::new();
        let mut next = Some(first);
        while let Some(text) = next {
            if !text.is_empty() {
                lines += &style.line(&super::qr::fitted(&text));
            }
            let can_add_more = lines.len() < TEXT_BYTES && updates.is_empty();
            next = if can_add_more { events.try_recv().map(|item| format_item(&item, style)) } else { None };
        }
        output.write_all(lines.as_bytes()).await?;
    }
    Ok(())
}

/// Returns the next update of the input side, or the next event as text. Returns `None` when the node has
/// stopped.
async fn next_update(
    events: &EventReader,
    updates: &Receiver<ScreenUpdate>,
    style: Style<'_>,
) -> Option<ScreenUpdate> {
    let update = async {
        match updates.recv().await {
            Ok(update) => Some(update),
            Err(_) => future::pending().await,
        }
    };
    let event = async { Some(ScreenUpdate::Text(format_item(&events.recv().await?, style))) };
    future::or(update, event).await
}

/// Formats an event. The result is empty if the event is not shown.
fn format_item(item: &Item, style: Style<'_>) -> String {
    match item {
        Item::Event(event) => render(event, style).unwrap_or_default(),
        Item::Missed(missed) => format!("! {missed} events were dropped: this terminal is too slow"),
    }
}
