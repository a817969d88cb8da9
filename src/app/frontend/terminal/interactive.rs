//! The chat with a line editor. Messages scroll above the line that is being typed, and the prompt shows the
//! room that the line goes to.
//!
//! A `Screen` edits lines, and a `View` formats the node's events. This module runs both in one process. A
//! terminal in another process can also attach to a running node. Then the module `attached` runs the screen
//! in that process, and the module `host` runs the view inside the node.

mod attached;
mod clusters;
mod editor;
mod history;
mod host;
mod keys;
mod screen;
mod terminal;
mod view;
mod words;

use std::{io, path::PathBuf};

use async_channel::{Receiver, Sender};
use smol::future;
use warren_engine::{
    api::{Command, Handle, MailCommand},
    logs,
};
use warren_model::event::Event;
use warren_rooms::{EventReader, Item};

pub(crate) use self::{
    attached::Attached,
    history::{forget_withdrawn, history_file},
    host::serve_attached,
};
use self::{
    screen::{Screen, Typed},
    terminal::Terminal,
    view::View,
};
use super::{ScreenUpdate, Style};
use crate::app::frontend::{
    limits,
    stdio::{Lines, Output},
};

pub(super) struct Interactive<'a> {
    screen: Screen,
    view: View<'a>,
}

/// An input of the editor's main loop.
enum Input {
    /// Bytes from the keyboard. They are empty at the end of the input.
    Keys(Vec<u8>),
    /// The pending line has been passed on for execution.
    LineAccepted,
    ScreenUpdate(ScreenUpdate),
    Event(Item),
    /// A line of the program's log.
    Log(String),
    /// The node has stopped.
    End,
}

impl<'a> Interactive<'a> {
    /// Takes over the terminal. Gives `output` back if the input or the output is not a terminal.
    pub(super) fn open(
        input: &Lines,
        output: Output,
        style: Style<'a>,
        history: Option<PathBuf>,
    ) -> Result<Self, Output> {
        if !style.is_terminal || !input.is_terminal() {
            return Err(output);
        }
        let Ok(terminal) = Terminal::open() else { return Err(output) };
        Ok(Interactive { screen: Screen::new(terminal, output, history), view: View::new(style) })
    }

    /// Serves the terminal until the node stops. Complete lines go to `typed`, which is closed at the end of
    /// the input.
    pub(super) async fn run(
        mut self,
        mut input: Lines,
        typed: Sender<String>,
        events: EventReader,
        updates: Receiver<ScreenUpdate>,
    ) -> io::Result<()> {
        let mut typed = Some(typed);
        // The node treats a clone of the handle as another client, so a typing notification that is sent
        // through the clone does not wait behind a message.
        let handle = self.view.style.node.clone();
        // A complete line that `typed` has not accepted yet. Further keys wait until it has, however much was
        // pasted.
        let mut pending_line = None;
        // Redirect the log, whose lines would otherwise be written into the line that is being typed.
        let (log, logged) = async_channel::bounded(limits::COMMANDS);
        let _redirected = logs::redirect(log);
        loop {
            let keys = async {
                match (&typed, &pending_line) {
                    (Some(typed), Some(pending_line)) => {
                        // This fails when the node has stopped.
                        let _ = typed.send(String::clone(pending_line)).await;
                        Ok(Input::LineAccepted)
                    }
                    (Some(_), None) => input.bytes().await.map(Input::Keys),
                    (None, _) => future::pending().await,
                }
            };
            let update = async { Ok(updates.recv().await.map_or(Input::End, Input::ScreenUpdate)) };
            let log = async {
                match logged.recv().await {
                    Ok(line) => Ok(Input::Log(line)),
                    // Standard error is not a terminal, so the log still goes there.
                    Err(_) => future::pending().await,
                }
            };
            let event = async { Ok(events.recv().await.map_or(Input::End, Input::Event)) };
            match future::or(future::or(keys, update), future::or(log, event)).await? {
                Input::Keys(bytes) if bytes.is_empty() => typed = None,
                Input::Keys(bytes) => {
                    self.screen.push(&bytes)?;
                    pending_line = self.handle_keys(&mut typed).await?;
                    mark_typing(&handle, self.screen.addressee().unwrap_or_default()).await;
                }
                Input::LineAccepted => pending_line = self.handle_keys(&mut typed).await?,
                Input::Log(text) => self.draw(&text).await?,
                Input::ScreenUpdate(ScreenUpdate::SaveLine(line)) => self.screen.history.append(&line),
                Input::ScreenUpdate(update) => {
                    let text = self.view.on_update(update);
                    self.draw(&text).await?;
                }
                Input::Event(item) => {
                    if let Some(text) = withdrawn_text(&item) {
                        self.screen.forget(text);
                    }
                    if let Some(text) = self.view.on_item(&item) {
                        self.draw(&text).await?;
                    }
                }
                Input::End => return Ok(()),
            }
        }
    }

    /// Handles typed keys up to the end of a line, which it returns. At the end of the input, closes `typed`.
    async fn handle_keys(&mut self, typed: &mut Option<Sender<String>>) -> io::Result<Option<String>> {
        self.screen.prompt = self.view.prompt();
        match self.screen.handle_keys(&self.view.words.completions()).await? {
            Some(Typed::Line(line)) => return Ok(Some(line)),
            Some(Typed::End) => *typed = None,
            None => {}
        }
        Ok(None)
    }

    async fn draw(&mut self, text: &str) -> io::Result<()> {
        self.screen.status = self.view.status();
        self.screen.prompt = self.view.prompt();
        self.screen.draw(text).await
    }
}

/// Notifies the named peer that a direct message is being typed.
async fn mark_typing(node: &Handle, name: &str) {
    if let Ok(peer) = name.parse() {
        // The notification is not worth waiting for, or reporting an error.
        future::poll_once(node.enqueue(Command::Mail(MailCommand::Typing(peer)))).await;
    }
}

/// Returns the former text if the event reports that the user has edited or deleted a message.
fn withdrawn_text(item: &Item) -> Option<&str> {
    if let Item::Event(event) = item
        && let Event::Withdrawn(text) = &**event
    {
        Some(text)
    } else {
        None
    }
}
