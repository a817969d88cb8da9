//! Decides what the interactive chat shows: the text for each event and update, and the prompt. It keeps the
//! state that these depend on, and leaves the drawing to `screen`.

use std::time::SystemTime;

use libp2p::PeerId;
use warren_model::{
    Room,
    event::{Event, MailEvent, OutboxMessage, OutboxState, Transfer, TransferState},
    features,
};
use warren_rooms::Item;

use super::words::Words;
use crate::app::frontend::{
    commands::outbox,
    json, local_time,
    terminal::{ScreenUpdate, Style, format_item, render},
    text,
};

const BELL: &str = "\x07";

pub(super) struct View<'a> {
    pub(super) style: Style<'a>,
    /// The room that typed lines go to. `None` means the node's first room.
    pub(super) room: Option<Room>,
    /// The names of rooms and members, for tab completion.
    pub(super) words: Words,
    /// The peer whose typing notification was shown since the last direct message.
    typist: Option<PeerId>,
    /// Whether the next line may answer the question whether the node may use BitTorrent's DHT.
    is_asking: bool,
    /// The number of the transfer whose progress bar precedes the prompt, and that bar.
    progress: Option<(u64, String)>,
    /// The user's messages that wait in the outbox.
    waiting: Vec<WaitingMessage>,
}

struct WaitingMessage {
    outbox_id: u64,
    /// Whether the user was shown why the message waits.
    is_reported: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(style: Style<'a>) -> Self {
        View {
            style,
            room: None,
            words: Words::default(),
            typist: None,
            is_asking: false,
            progress: None,
            waiting: Vec::new(),
        }
    }

    /// Applies an update, and returns the text to show. If that is empty, only the prompt may have changed.
    pub(super) fn on_update(&mut self, update: ScreenUpdate) -> String {
        match update {
            ScreenUpdate::Text(text) => return text,
            ScreenUpdate::Room(room) => self.room = room,
            ScreenUpdate::Asking(is_asking) => self.is_asking = is_asking,
            ScreenUpdate::SaveLine(_) | ScreenUpdate::LinesHandled(_) => {}
        }
        String::new()
    }

    pub(super) fn on_item(&mut self, item: &Item) -> Option<String> {
        match item {
            Item::Event(event) => self.on_event(event),
            Item::Missed(_) => {
                // This frontend has lagged and lost events. They may have reported deliveries, so the list of
                // waiting messages can no longer be trusted.
                self.waiting.clear();
                Some(format_item(item, self.style))
            }
        }
    }

    /// Returns the text to show for an event, if any. An empty text means that only the prompt may have
    /// changed.
    pub(super) fn on_event(&mut self, event: &Event) -> Option<String> {
        let text = match event {
            _ if self.note_typing_and_check_repeat(event) => None,
            Event::Outbox(line) => Some(self.on_outbox_change(line, event)),
            Event::Transfer { transfer, .. } if features::TRANSFERS.is_built => {
                self.on_transfer(transfer);
                if transfer.state == TransferState::Running {
                    Some(String::new())
                } else {
                    Some(render(event, self.style).unwrap_or_default())
                }
            }
            Event::Message(_) | Event::Said(_) | Event::Mail(_) => {
                render(event, self.style).map(|text| local_time::stamp(SystemTime::now()) + &text)
            }
            // `is_quiet` means that the terminal hides details. A member announces its name a moment after it
            // joins, and one line for both events is enough. So the nameless join is hidden, the first name
            // is shown as the join, and a member that leaves without ever having had a name is hidden too.
            Event::MemberJoined { nick: None, .. } if self.style.is_quiet => None,
            Event::MemberRenamed { room, peer, nick }
                if self.style.is_quiet && self.words.nick_of(peer).is_none_or(|known| known == nick) =>
            {
                render(
                    &Event::MemberJoined { room: room.clone(), peer: *peer, nick: Some(nick.clone()) },
                    self.style,
                )
            }
            Event::MemberLeft { peer, nick: None, .. }
                if self.style.is_quiet && self.words.nick_of(peer).is_none() =>
            {
                None
            }
            _ => render(event, self.style),
        };
        self.learn(event);
        text.map(|text| if self.should_ring(event) { text + BELL } else { text })
    }

    /// Updates the progress bar, which follows one transfer until that transfer stops running.
    fn on_transfer(&mut self, transfer: &Transfer) {
        let Transfer { number, offset, size, state, .. } = *transfer;
        if self.progress.as_ref().is_none_or(|(shown, _)| *shown == number) {
            let bar = || (number, format!("file {number} {} ", text::bar(offset, size)));
            self.progress = (state == TransferState::Running).then(bar);
        }
    }

    /// Tracks a message in the outbox, and returns the text to show. The prompt counts all waiting messages.
    /// A single one is reported only when it first has a reason to wait, when it is delivered after such a
    /// report, and when it is dropped.
    fn on_outbox_change(&mut self, line: &OutboxMessage, event: &Event) -> String {
        // Remove the message's entry. It is added again below if the message still waits.
        let was_reported = match self.waiting.iter().position(|message| message.outbox_id == line.id) {
            Some(at) => self.waiting.remove(at).is_reported,
            None => false,
        };
        let is_shown = match line.state {
            OutboxState::Waiting(reason) => {
                let is_reported = was_reported || reason.is_some();
                self.waiting.push(WaitingMessage { outbox_id: line.id, is_reported });
                is_reported && !was_reported
            }
            OutboxState::Delivered => was_reported,
            OutboxState::Dropped => true,
        };
        let fields = if is_shown { json::read(&json::event_line(event)) } else { None };
        fields.map(|fields| format!("* {}", outbox::line(&fields))).unwrap_or_default()
    }

    /// Whether an event rings the bell: a received direct message, or a message that mentions the user.
    /// Messages from the history are another kind of event, and never ring.
    fn should_ring(&self, event: &Event) -> bool {
        match event {
            Event::Mail(event) => matches!(&**event, MailEvent::Direct(direct) if direct.state.is_received()),
            Event::Message(message) => {
                let names = self.style.node.own_names();
                names.iter().flatten().any(|name| mentions(message.content.text().0, name.as_str()))
            }
            _ => false,
        }
    }

    /// Records typing notifications, and returns whether this event repeats the previous one. A printed
    /// notification stays on the screen, so one for each message is enough.
    fn note_typing_and_check_repeat(&mut self, event: &Event) -> bool {
        let Event::Mail(event) = event else { return false };
        let typist = if let MailEvent::Typing(peer, _) = **event { Some(peer) } else { None };
        let previous = std::mem::replace(&mut self.typist, typist);
        typist.is_some() && previous == typist
    }

    pub(super) fn prompt(&self) -> String {
        let first = self.style.node.room(None).map(|(first, _)| first);
        let room = self.room.as_ref().or(first.as_ref()).map(|room| self.style.room(room));
        format!("{}{}> ", if self.is_asking { "[yes/no] " } else { "" }, room.unwrap_or_default())
    }

    /// Returns the temporary status that precedes the prompt. Unlike the prompt, it is not echoed with an
    /// entered line.
    pub(super) fn status(&self) -> String {
        let bar = self.progress.as_ref().map_or("", |(_, bar)| bar);
        match self.waiting.len() {
            0 => bar.into(),
            count => format!("{bar}[{count} waiting] "),
        }
    }

    /// Records the rooms and nicknames in an event for tab completion.
    fn learn(&mut self, event: &Event) {
        match event {
            Event::Started(me) => {
                for room in &me.rooms {
                    self.words.learn_room(room);
                }
            }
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

/// Whether a text contains a name as a whole word, ignoring case.
fn mentions(text: &str, name: &str) -> bool {
    let [text, name] = [text, name].map(|text| text.chars().flat_map(char::to_lowercase).collect::<String>());
    // Only a letter with case, or a digit, continues a word. Scripts without case, such as Chinese, may have
    // no spaces between their words.
    let continues = |c: char| c.is_lowercase() || c.is_ascii_digit();
    text.match_indices(&name)
        .any(|(at, _)| !text[..at].ends_with(continues) && !text[at + name.len()..].starts_with(continues))
}

#[cfg(test)]
mod tests {
    use super::mentions;

    #[test]
    fn a_mention_is_a_whole_word() {
        for (text, name) in
            [("ada: hi", "Ada"), ("Canada, @ADA?", "ada"), ("hi JÖRG", "jörg"), ("小明你好", "小明")]
        {
            assert!(mentions(text, name), "{text}");
        }
        assert!(["Canada", "adam", "ada2", "adaé", ""].iter().all(|text| !mentions(text, "ada")));
    }
}
