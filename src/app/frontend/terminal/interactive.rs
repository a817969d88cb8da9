//! The chat at a terminal: messages above, the typed line below them, behind the name of the room that it goes to.

mod clusters;
mod editor;
mod history;
mod keys;
mod terminal;

use std::{io, path::PathBuf, time::SystemTime};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;
use smol::future;

pub(crate) use self::history::{forget_withdrawn, history_file};
use self::{
    editor::{Edit, Editor},
    history::LineHistory,
    keys::{KeyDecoder, Keystroke},
    terminal::Terminal,
};
use super::{Shown, Style, render, shown};
use crate::{
    app::frontend::{
        commands::chat,
        limits, local_time,
        stdio::{Lines, Output},
        text::{self, printable},
    },
    base::{
        features, logs,
        model::{Nick, Room, limits::ROOMS},
    },
    engine::api::{
        Command, Event, EventReader, Handle, Item, MailCommand, MailEvent, Transfer, TransferState,
    },
};

pub(super) struct Interactive<'a> {
    terminal: Terminal,
    output: Output,
    style: Style<'a>,
    editor: Editor,
    keys: KeyDecoder,
    history: LineHistory,
    /// The room that typed lines go to. `None`: the first one of the node.
    room: Option<Room>,
    words: Words,
    /// The peer whose typing mark was shown since the last direct message.
    typist: Option<PeerId>,
    /// The next line may answer a question.
    is_asking: bool,
    /// The transfer whose bar is before the prompt, and that bar.
    progress: Option<(u64, String)>,
}

/// What a word can be completed to.
#[derive(Default)]
struct Words {
    rooms: Vec<Room>,
    /// The latest first.
    nicks: Vec<(PeerId, Nick)>,
}

/// What happens next.
enum Input {
    Keys(Vec<u8>),
    /// The node has taken a typed line.
    Taken,
    Shown(Shown),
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
        let (history, lines) = LineHistory::load(history);
        let editor = Editor::new(lines);
        let (keys, words) = (KeyDecoder::default(), Words::default());
        Ok(Interactive {
            terminal,
            output,
            style,
            editor,
            keys,
            history,
            room: None,
            words,
            typist: None,
            is_asking: false,
            progress: None,
        })
    }

    /// Serves the terminal until the node has ended. Complete lines go to `typed`, which closes with the input.
    pub(super) async fn run(
        mut self,
        handle: Handle,
        mut input: Lines,
        typed: Sender<String>,
        events: EventReader,
        replies: Receiver<Shown>,
    ) -> io::Result<()> {
        let mut typed = Some(typed);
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
            let reply = async { Ok(replies.recv().await.map_or(Input::End, Input::Shown)) };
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
                    self.terminal.keep()?;
                    self.keys.push(&bytes);
                    line = self.press(&mut typed).await?;
                    if let Some(mark) = self.typing() {
                        // A mark is not worth a wait, or an error.
                        future::poll_once(handle.enqueue(mark)).await;
                    }
                }
                Input::Taken => line = self.press(&mut typed).await?,
                Input::Shown(Shown::Text(text)) | Input::Log(text) => self.show(&text).await?,
                Input::Shown(Shown::Room(room)) => {
                    self.room = room;
                    self.draw("").await?;
                }
                Input::Shown(Shown::Asking(is_asking)) => {
                    self.is_asking = is_asking;
                    self.draw("").await?;
                }
                Input::Shown(Shown::Keep(line)) => self.history.append(&line),
                Input::Event(Item::Event(event)) if self.repeats_mark(&event) => {}
                Input::Event(Item::Event(event)) => {
                    if let Some(text) = self.on_event(&event) {
                        self.draw(&text).await?;
                    }
                }
                Input::Event(item) => self.show(&shown(&item, self.style)).await?,
                Input::End => return Ok(()),
            }
        }
    }

    /// What to show of an event. An empty text: only the prompt has changed.
    fn on_event(&mut self, event: &Event) -> Option<String> {
        let text = match event {
            Event::Transfer { transfer, .. } if features::TRANSFERS.is_built => {
                self.on_transfer(transfer);
                Some(
                    render(event, self.style)
                        .filter(|_| transfer.state != TransferState::Running)
                        .unwrap_or_default(),
                )
            }
            Event::Message(_) | Event::Said(_) | Event::Mail(_) => {
                render(event, self.style).map(|text| local_time::stamp(SystemTime::now()) + &text)
            }
            // A member says its name a moment after it has come. One line for both is enough.
            Event::MemberJoined { nick: None, .. } if self.style.is_calm => None,
            Event::MemberRenamed { room, peer, nick }
                if self.style.is_calm && self.words.nick_of(peer).is_none_or(|known| known == nick) =>
            {
                render(
                    &Event::MemberJoined { room: room.clone(), peer: *peer, nick: Some(nick.clone()) },
                    self.style,
                )
            }
            Event::MemberLeft { peer, nick: None, .. }
                if self.style.is_calm && self.words.nick_of(peer).is_none() =>
            {
                None
            }
            _ => render(event, self.style),
        };
        self.learn(event);
        text
    }

    /// The prompt has the bar of one running transfer, until that runs no more.
    fn on_transfer(&mut self, transfer: &Transfer) {
        let Transfer { number, offset, size, state, .. } = *transfer;
        if self.progress.as_ref().is_none_or(|(shown, _)| *shown == number) {
            let bar = || (number, format!("file {number} {} ", text::bar(offset, size)));
            self.progress = (state == TransferState::Running).then(bar);
        }
    }

    /// Handles typed keys up to the end of a line, which it returns. At the end of the input, closes `typed`.
    async fn press(&mut self, typed: &mut Option<Sender<String>>) -> io::Result<Option<String>> {
        while let Some(key) = self.keys.next() {
            // Without marks around a paste, more text behind an Enter shows it. Its last line must not stay for the room.
            let is_pasted =
                key == Keystroke::Enter && self.editor.text().starts_with("/msg ") && self.keys.has_text();
            let key = if is_pasted { Keystroke::Pasted('\n') } else { key };
            let words = &self.words;
            match self.editor.press(key, |text, start| words.completions(text, start)) {
                Edit::Draw => {}
                Edit::Bell => self.output.write_all(b"\x07").await?,
                Edit::Clear => self.output.write_all(b"\x1b[H\x1b[2J").await?,
                Edit::Suspend => self.terminal.suspend()?,
                Edit::End => {
                    *typed = None;
                    return Ok(None);
                }
                Edit::Line(line) => {
                    self.draw(&format!("{}{}", self.prompt(), printable(&line))).await?;
                    return Ok(Some(line));
                }
            }
        }
        self.draw("").await?;
        Ok(None)
    }

    /// The command for a typing mark, while the line is a message to one peer.
    fn typing(&self) -> Option<Command> {
        let rest = self.editor.text().strip_prefix("/msg ").filter(|_| features::MAIL.is_built)?;
        Some(Command::Mail(MailCommand::Typing(rest.split_once(' ')?.0.parse().ok()?)))
    }

    /// A line stays on a terminal, so one typing mark for each message is enough.
    fn repeats_mark(&mut self, event: &Event) -> bool {
        let Event::Mail(event) = event else { return false };
        let typist = if let MailEvent::Typing(peer, _) = **event { Some(peer) } else { None };
        std::mem::replace(&mut self.typist, typist) == typist && typist.is_some()
    }

    fn prompt(&self) -> String {
        let first = self.style.node.room(None).map(|(first, _)| first);
        let room = self.room.as_ref().or(first.as_ref()).map(|room| self.style.room(room));
        format!("{}{}> ", if self.is_asking { "[yes/no] " } else { "" }, room.unwrap_or_default())
    }

    /// Shows a text above the typed line.
    async fn show(&self, text: &str) -> io::Result<()> {
        if text.is_empty() { Ok(()) } else { self.draw(text).await }
    }

    async fn draw(&self, text: &str) -> io::Result<()> {
        let prompt = self.progress.as_ref().map(|(_, bar)| bar.clone()).unwrap_or_default() + &self.prompt();
        self.output.write_all(self.terminal.draw(text, &prompt, &self.editor).as_bytes()).await
    }

    /// Keeps up to date what words can be completed to, and which lines can be recalled.
    fn learn(&mut self, event: &Event) {
        match event {
            Event::Started(me) => me.rooms.iter().for_each(|room| self.words.learn_room(room)),
            Event::Withdrawn(text) => self.editor.forget(&|line| history::betrays(line, text)),
            Event::RoomFounded(room) => self.words.learn_room(room),
            Event::MemberJoined { room, peer, nick } => {
                self.words.learn_room(room);
                self.words.learn_nick(peer, nick.as_ref());
            }
            Event::MemberRenamed { peer, nick, .. } => self.words.learn_nick(peer, Some(nick)),
            Event::Message(message) => {
                if let Some(author) = &message.author {
                    self.words.learn_nick(author, message.nick.as_ref());
                }
            }
            _ => {}
        }
    }
}

impl Words {
    fn learn_room(&mut self, room: &Room) {
        if self.rooms.len() < ROOMS && !self.rooms.contains(room) {
            self.rooms.push(room.clone());
        }
    }

    fn nick_of(&self, peer: &PeerId) -> Option<&Nick> {
        self.nicks.iter().find(|(other, _)| other == peer).map(|(_, nick)| nick)
    }

    fn learn_nick(&mut self, peer: &PeerId, nick: Option<&Nick>) {
        let Some(nick) = nick else { return };
        self.nicks.retain(|(other, _)| other != peer);
        self.nicks.truncate(limits::COMPLETED_NICKS - 1);
        self.nicks.insert(0, (*peer, nick.clone()));
    }

    /// What the word that begins at `start` can become: a command, a room, or a nickname.
    fn completions(&self, text: &str, start: usize) -> Vec<String> {
        let (before, word) = text.split_at(start);
        let words: Vec<String> = match before.trim() {
            "" if word.starts_with('/') => chat::names(),
            "/join" | "/leave" => self.rooms.iter().map(ToString::to_string).collect(),
            // The line addresses a member.
            "" => self.nicks.iter().map(|(_, nick)| text::name(nick.as_str()) + ": ").collect(),
            _ => self.nicks.iter().map(|(_, nick)| text::name(nick.as_str())).collect(),
        };
        let lowercase = |text: &str| text.chars().flat_map(char::to_lowercase).collect::<String>();
        let word = lowercase(word);
        words.into_iter().filter(|candidate| lowercase(candidate).starts_with(&word)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_completed_by_their_place() {
        let mut words = Words::default();
        words.learn_room(&"den".parse().expect("valid"));
        words.learn_nick(&PeerId::random(), Some(&"Dora".parse().expect("valid")));
        assert_eq!(words.completions("/j", 0), ["/join "]);
        assert_eq!(words.completions("/join d", 6), ["den"]);
        assert_eq!(words.completions("do", 0), ["Dora: "]);
        assert_eq!(words.completions("hi d", 3), ["Dora"]);
    }
}
