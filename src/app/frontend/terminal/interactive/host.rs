//! The node's side of a terminal that has attached over the control socket. Commands are parsed and events
//! are formatted here, so the chat is the same as at the node's own terminal. Both directions carry JSON
//! lines:
//!
//! ```text
//! terminal  {"upgrade":"chat", dir, colour?, join: [room or invitation], room?, private?}    it waits for the `ok`
//!           {line} | {typing: peer}                                    the end of its input ends the chat
//! node      {text, more?}                                              a long text has several parts
//!           {status, prompt, room?, private?, rooms, nicks}            when one of them has changed
//!           {keep: line} | {forget: text} | {done: number of lines} | {end: true}
//! ```
//! A `?` marks an optional field. `keep` is a typed line for the terminal's history file, and `forget` is the
//! text of an edited or deleted message to remove from its history. `done` counts the lines that the node has
//! handled. A terminal that reconnects after a restart of the node sends the `room` that it was in.

use std::{io, os::unix::net::UnixStream, sync::atomic::AtomicBool};

use async_channel::{Receiver, Sender};
use smol::future;
use tinyjson::JsonValue;
use warren_base::logs;
use warren_engine::api::{Answer, Command, Handle};
use warren_model::{
    Room,
    event::{Event, MailEvent, MailState, TransferState},
    is_lobby,
    limits::TEXT_BYTES,
};
use warren_rooms::{Earlier, EventReader, Item, Paging, limits::CONTROL_EVENT_BYTES};

use super::{mark_typing, view::View, withdrawn_text};
use crate::app::frontend::{
    commands::chat,
    json::{self, Object, Reading, value::string},
    limits,
    stdio::{Line, Lines, Output},
    terminal::{AttachedTerminal, ScreenUpdate, Style, input::Source, read, report_no_members},
};

/// The node's state for one attached terminal.
struct Host<'a> {
    view: View<'a>,
    output: Output,
    /// The latest `status` line that was sent, without `rooms` and `nicks` (the words for Tab completion).
    sent_state: String,
}

/// Serves a terminal until it disconnects or the node stops. `hello` has the fields of its first line.
pub(crate) async fn serve_attached(hello: JsonValue, stream: UnixStream, node: Handle) {
    if let Err(e) = serve(&hello, stream, &node).await {
        logs::debug!("an attached terminal has failed: {e}");
    }
    node.disconnected().await;
}

async fn serve(hello: &JsonValue, stream: UnixStream, node: &Handle) -> io::Result<()> {
    let input = Lines::throttled(stream.try_clone()?.into());
    let output = Output::non_blocking(stream.into());
    let has_colour = hello.has("colour");
    let is_dialling = &AtomicBool::new(false);
    let style = Style { node, is_terminal: true, has_colour, is_log: false, is_quiet: true, is_dialling };
    let mut host = Host { view: View::new(style), output, sent_state: String::new() };
    let events = node.subscribe_limited(CONTROL_EVENT_BYTES);
    events.want_chat();
    events.want_history();
    events.listen();
    // The answer to the upgrade request, whether an error or `ok`, always has the command ID 0.
    host.view.room = match join_requested_rooms(hello, node).await {
        Ok(room) => room,
        Err(why) => return host.send(json::error(Some("upgrade"), Some("0"), "closed", &why)).await,
    };
    host.send(json::answer_line("upgrade", Some("0"), &Ok(Answer::Done))).await?;
    host.greet().await?;
    let attached = AttachedTerminal { room: host.view.room.clone(), dir: hello.text("dir").into() };
    let (screen, updates) = async_channel::bounded(limits::COMMANDS);
    let (typed, lines) = async_channel::bounded(limits::COMMANDS);
    let notice = report_no_members(style, screen.clone());
    let execute_input =
        future::or(receive(input, typed, node), read(style, Source::Editor(lines), screen, Some(&attached)));
    future::or(host.run(events, updates), future::or(execute_input, notice)).await
}

/// Joins the rooms that a terminal names, and returns the first, to which its lines will go. The error is a
/// message for the user.
async fn join_requested_rooms(hello: &JsonValue, node: &Handle) -> Result<Option<Room>, String> {
    let mut names = hello.texts("join");
    let mut first = None;
    // Only a terminal that reconnects sends `room`. It returns there, but never to a public room in place of
    // a private one.
    if let Ok(room) = hello.text("room").parse::<Room>() {
        let has_key = node.has_private_room(room.clone()).await == Ok(true);
        if hello.has("private") && !has_key && !node.is_private(&room) {
            return Err(format!(
                "the node no longer has the private room '{room}'; join it with a new invitation"
            ));
        }
        names = vec![hello.text("room")];
    }
    for name in names {
        let user_command = chat::parse(&format!("join {name}"), None).map_err(|bad| bad.message)?;
        if let Command::Join(room) = &user_command.command {
            node.check_named_room(room.clone()).await.map_err(|why| why.to_string())?;
        }
        if let Answer::Joined { room, .. } =
            node.request(user_command.command).await.map_err(|why| why.to_string())?
        {
            first.get_or_insert(room);
        }
    }
    Ok(first)
}

/// Whether a room is the lobby and the node's first room. A terminal does not select that room on its own,
/// since it would then name the lobby with each line, and rejoin it after a restart of the node.
fn is_implicit_lobby(room: &Room, node: &Handle) -> bool {
    // `room(None)` returns the first room, and `false` means that it is not private.
    is_lobby(room) && node.room(None) == Some((room.clone(), false))
}

/// Forwards the terminal's lines to `typed`, and closes that channel after the last line.
async fn receive(mut input: Lines, typed: Sender<String>, node: &Handle) -> io::Result<()> {
    // A terminal that was killed resets the connection. The lines before that still count.
    while let Ok(Some(Line::Text(line))) = input.next().await {
        let line = json::read(&line).unwrap_or(JsonValue::Null);
        mark_typing(node, line.text("typing")).await;
        if line.has("line") && typed.send(line.text("line").into()).await.is_err() {
            break;
        }
    }
    typed.close();
    future::pending().await
}

impl Host<'_> {
    /// Shows what the node's own terminal would have shown by now: history, members, the outbox, offered
    /// files and unread messages.
    ///
    /// If no room is selected yet, selects one. It prefers a private room, and then the room in which the
    /// user has written last.
    async fn greet(&mut self) -> io::Result<()> {
        let node = self.view.style.node;
        let Ok(me) = node.who_am_i().await else { return Ok(()) };
        let Ok(rooms) = node.rooms().await else { return Ok(()) };
        let own_peer = Some(me.peer);
        let mut events = vec![Event::Started(me)];
        let mut best = None;
        for info in rooms {
            let room = Some(info.room.clone());
            let page = Paging { has_attachments: true, is_exact: true };
            // Request one more than is shown, so that the terminal can report that there are earlier lines.
            let limit = limits::HISTORY_JOINED + 1;
            let Ok((room, messages, _)) = node.history(room, limit, Earlier::Conversation, page).await else {
                continue;
            };
            let last_written_ms =
                messages.iter().rfind(|message| message.author == own_peer).map(|message| message.time_ms);
            let rank = (info.is_private, last_written_ms);
            if best.as_ref().is_none_or(|(best_rank, _)| *best_rank < rank) {
                best = Some((rank, room.clone()));
            }
            events.push(Event::History(messages));
            for (peer, nick) in info.members {
                events.push(Event::MemberJoined { room: room.clone(), peer, nick });
            }
        }
        let preferred_room = best.map(|(_, room)| room).filter(|room| !is_implicit_lobby(room, node));
        if self.view.room.is_none() {
            self.view.room = preferred_room;
        }
        if let Ok(lines) = node.outbox().await {
            for line in lines {
                events.push(Event::Outbox(Box::new(line)));
            }
        }
        if let Ok(all) = node.transfers().await {
            for transfer in all.into_iter().filter(|transfer| transfer.state == TransferState::Offered) {
                events.push(Event::Transfer {
                    transfer: Box::new(transfer),
                    is_progress: false,
                    pace: Box::default(),
                });
            }
        }
        // With `true`, this reads the direct messages without marking them as read.
        if let Ok(all) = node.inbox(None, true).await
            && let count @ 1.. = all.iter().filter(|direct| direct.state == MailState::Unread).count()
        {
            events.push(Event::Mail(Box::new(MailEvent::Unread(count))));
        }
        for event in events {
            let text = self.view.on_event(&event).unwrap_or_default();
            self.show(&text).await?;
        }
        Ok(())
    }

    async fn run(&mut self, events: EventReader, updates: Receiver<ScreenUpdate>) -> io::Result<()> {
        loop {
            let update = async { Next::Update(updates.recv().await.ok()) };
            let written = match future::or(update, async { Next::Event(events.recv().await) }).await {
                Next::Event(None) => return Ok(()),
                Next::Update(None) => return self.send(Object::new().flag("end", true).line()).await,
                Next::Update(Some(ScreenUpdate::SaveLine(line))) => {
                    self.send(Object::new().text("keep", &line).line()).await
                }
                Next::Update(Some(ScreenUpdate::LinesHandled(count))) => {
                    self.send(Object::new().number("done", count).line()).await
                }
                Next::Update(Some(update)) => {
                    let text = self.view.on_update(update);
                    self.show(&text).await
                }
                Next::Event(Some(item)) => self.on_item(item).await,
            };
            // The terminal is gone. Wait until its last lines have been executed, which closes `updates`.
            if written.is_err() {
                while updates.recv().await.is_ok() {}
                return written;
            }
        }
    }

    async fn on_item(&mut self, item: Item) -> io::Result<()> {
        if let Some(text) = withdrawn_text(&item) {
            self.send(Object::new().text("forget", text).line()).await?;
        }
        // A node that runs as a service keeps a direct message unread until a person has seen it. Reading the
        // inbox marks all of the sender's messages as read, so do that only if this is the only unread one.
        if let Item::Event(event) = &item
            && let Event::Mail(event) = &**event
            && let MailEvent::Direct(direct) = &**event
        {
            let node = self.view.style.node;
            // The second argument of `inbox` is `peek`: with `true`, the messages stay unread.
            let is_only_unread = node.inbox(Some(direct.peer), true).await.is_ok_and(|all| {
                all.iter().all(|other| (other.state == MailState::Unread) == (other.id == direct.id))
            });
            if is_only_unread {
                // The node may have stopped.
                let _ = node.inbox(Some(direct.peer), false).await;
            }
        }
        let text = self.view.on_item(&item).unwrap_or_default();
        self.show(&text).await
    }

    /// Sends the prompt if it has changed, and a text unless it is empty.
    async fn show(&mut self, mut text: &str) -> io::Result<()> {
        let has_new_words = self.view.words.take_change();
        let view = &self.view;
        let joined = view.style.node.room(view.room.as_ref());
        let default_room =
            joined.as_ref().map(|(room, _)| room).filter(|room| !is_implicit_lobby(room, view.style.node));
        let mut state = Object::new()
            .text("status", &view.status())
            .text("prompt", &view.prompt())
            .maybe("room", view.room.as_ref().or(default_room))
            // `joined` is `None` if the node is not in the room. It then counts as private, since it may be.
            .flag_if("private", joined.is_none_or(|(_, is_private)| is_private));
        let previous_state = std::mem::replace(&mut self.sent_state, state.clone().line());
        if previous_state != self.sent_state || has_new_words {
            let words = view.words.completions();
            for (name, words) in [("rooms", words.rooms), ("nicks", words.nicks)] {
                state = state.array(name, words.iter().map(|word| string(word)));
            }
            self.send(state.line()).await?;
        }
        while !text.is_empty() {
            let part;
            (part, text) = text.split_at(text.floor_char_boundary(TEXT_BYTES));
            self.send(Object::new().text("text", part).flag_if("more", !text.is_empty()).line()).await?;
        }
        Ok(())
    }

    async fn send(&self, line: String) -> io::Result<()> {
        self.output.write_all((line + "\n").as_bytes()).await
    }
}

/// The next item to send. `None` means that its channel has closed.
enum Next {
    Update(Option<ScreenUpdate>),
    Event(Option<Item>),
}
