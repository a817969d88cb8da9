//! The chat at a terminal: messages above, the typed line below them, behind the name of the room that it goes to.
//!
//! A `Screen` edits lines, and a `View` puts the node's events into words. Here both are in one process. When a terminal
//! attaches to a running node, `attached` has the screen, and `host` has the view inside that node.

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
use crate::{
    app::frontend::{
        limits,
        stdio::{Lines, Output},
    },
    base::logs,
    engine::api::{Command, Event, EventReader, Handle, Item, MailCommand},
};

pub(super) struct Interactive<'a> {
    screen: Screen,
    view: View<'a>,
}

/// What happens next.
enum Input {
    Keys(Vec<u8>),
    /// The node has taken a typed line.
    Taken,
    ScreenUpdate(ScreenUpdate),
    Event(Item),
    Log(String),
    /// The node has ended.
    End,
}

impl<'a> Interactive<'a> {
    /// Takes over the terminal. Returns the output if it or the input is something else.
    pub(super) fn open(
        input: &Lines,
        output: Output,
        style: Style<'a>,
        history: Option<PathBuf>,
    ) -> Result<Self, Output> {
        if !style.terminal || !input.is_terminal() {
            return Err(output);
        }
        let Ok(terminal) = Terminal::open() else { return Err(output) };
        Ok(Interactive { screen: Screen::new(terminal, output, history), view: View::new(style) })
    }

    /// Serves the terminal until the node has ended. Complete lines go to `typed`, which closes with the input.
    pub(super) async fn run(
        mut self,
        mut input: Lines,
        typed: Sender<String>,
        events: EventReader,
        replies: Receiver<ScreenUpdate>,
    ) -> io::Result<()> {
        let mut typed = Some(typed);
        // A clone counts as another client, so a typing notification does not wait behind a message.
        let handle = self.view.style.node.clone();
        // A complete line that the node has not taken yet: until then the keys after it wait, however much was pasted.
        let mut line = None;
        // A log line would be written into the one that is being typed.
        let (log, logged) = async_channel::bounded(limits::COMMANDS);
        let _redirected = logs::redirect(log);
        loop {
            let keys = async {
                match (&typed, &line) {
                    (Some(typed), Some(line)) => {
                        // This fails when the node has ended.
                        let _ = typed.send(String::clone(line)).await;
                        Ok(Input::Taken)
                    }
                    (Some(_), None) => input.bytes().await.map(Input::Keys),
                    (None, _) => future::pending().await,
                }
            };
            let reply = async { Ok(replies.recv().await.map_or(Input::End, Input::ScreenUpdate)) };
            let log = async {
                match logged.recv().await {
                    Ok(line) => Ok(Input::Log(line)),
                    // Standard error is no terminal, and has the log itself.
                    Err(_) => future::pending().await,
                }
            };
            let event = async { Ok(events.recv().await.map_or(Input::End, Input::Event)) };
            match future::or(future::or(keys, reply), future::or(log, event)).await? {
                Input::Keys(bytes) if bytes.is_empty() => typed = None,
                Input::Keys(bytes) => {
                    self.screen.push(&bytes)?;
                    line = self.press(&mut typed).await?;
                    mark_typing(&handle, self.screen.addressee().unwrap_or_default()).await;
                }
                Input::Taken => line = self.press(&mut typed).await?,
                Input::Log(text) => self.draw(&text).await?,
                Input::ScreenUpdate(ScreenUpdate::Keep(line)) => self.screen.history.append(&line),
                Input::ScreenUpdate(reply) => {
                    let text = self.view.on_reply(reply);
                    self.draw(&text).await?;
                }
                Input::Event(item) => {
                    if let Some(text) = withdrawn(&item) {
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
    async fn press(&mut self, typed: &mut Option<Sender<String>>) -> io::Result<Option<String>> {
        self.screen.prompt = self.view.prompt();
        match self.screen.press(&self.view.words.completions()).await? {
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

/// Tells the peer of this name that a direct message is being typed.
async fn mark_typing(node: &Handle, name: &str) {
    if let Ok(peer) = name.parse() {
        // A mark is not worth a wait, or an error.
        future::poll_once(node.enqueue(Command::Mail(MailCommand::Typing(peer)))).await;
    }
}

/// A text that the user has edited or deleted.
fn withdrawn(item: &Item) -> Option<&str> {
    if let Item::Event(event) = item
        && let Event::Withdrawn(text) = &**event
    {
        Some(text)
    } else {
        None
    }
}
