//! Formats the node's events as lines of the terminal chat. Notices begin with `*`, problems with `!`, and
//! messages with their room in brackets.

use std::sync::atomic::Ordering;

use libp2p::PeerId;
use warren_engine::api::{Answer, limits::HISTORY_SHOWN_MOST};
use warren_model::{
    Message, Nick,
    event::{Event, MailEvent, Transfer, TransferState},
    features,
    label::short,
};

use super::Style;
use crate::app::frontend::{
    commands::AnswerContext,
    display, json, limits,
    text::{self, printable},
};

/// Formats an event. Returns `None` if the event is not shown.
pub(super) fn render(event: &Event, style: Style<'_>) -> Option<String> {
    Some(match event {
        _ if style.is_quiet() && is_detail(event, style) => return None,
        Event::Started(me) if !features::ROOMS.is_built => format!("* peer ID {}", me.peer),
        Event::Started(me) => {
            let rooms: Vec<_> = me.rooms.iter().map(|room| style.room(room)).collect();
            let rooms = if rooms.is_empty() { "no room".into() } else { rooms.join(", ") };
            format!("* you are {} in {rooms}; /help lists commands\n* peer ID {}", me.nick, me.peer)
        }
        Event::Listening(addr) => format!("* listening on {addr}"),
        Event::ListeningStopped(addr) => format!("* no longer listening on {addr}"),
        Event::PeerConnected { peer, addr, .. } => format!("* connected to {} at {addr}", short(peer)),
        Event::PathChanged { peer, addr, is_relayed: false } => {
            format!("* connected to {} directly, at {addr}", short(peer))
        }
        Event::PathChanged { peer, addr, is_relayed: true } => {
            format!("* connected to {} through a relay only, at {addr}", short(peer))
        }
        // libp2p describes even an orderly close as an error, so the cause is left to the log.
        Event::PeerDisconnected { peer, .. } => format!("* disconnected from {}", short(peer)),
        Event::Transfer { transfer, is_progress: false, .. } if features::TRANSFERS.is_built => {
            self::transfer(transfer, &display::transfer(&json::read(&json::event_line(event))?), style)
        }
        Event::Nat(_) if !features::STUN.is_built => return None,
        Event::RoomFounded(_) | Event::RoomOpened(_) if !features::PRIVATE.is_built => return None,
        Event::Nat(nat) => format!("* {}: {}", nat.family, nat.reach),
        Event::Reachability { verdict, .. } => format!("* {}", verdict.sentence()),
        Event::Pairing(outcome) if features::PAIRING.is_built => format_pairing(outcome),
        Event::Problem(text) => format!("! {}", printable(text)),
        _ if !features::ROOMS.is_built => return None,
        Event::RoomFounded(room) => {
            format!("* you founded the private room {room}; to type there: /join {room}")
        }
        Event::RoomOpened(room) => format!("* a member was reached: {} is open", style.room(room)),
        Event::OwnersChanged(changed) => format!("! {}", printable(&changed.get()?.message)),
        Event::MemberJoined { room, peer, nick } => {
            format!("* {} is in {}", label(peer, nick.as_ref(), style), style.room(room))
        }
        Event::MemberRenamed { room, peer, nick } => {
            format!("* {} in {} is {}", short(peer), style.room(room), label(peer, Some(nick), style))
        }
        Event::MemberLeft { room, peer, nick, .. } => {
            format!("* {} left {}", label(peer, nick.as_ref(), style), style.room(room))
        }
        Event::Message(message) => {
            let author = message.author.as_ref().map(|peer| label(peer, message.nick.as_ref(), style));
            format_message(message, author, style)
        }
        Event::History(messages) => return format_history(messages, style),
        Event::Data(_) if !features::HAS_LARGE => return None,
        Event::Data(message) => {
            let large = message.content.attachment()?;
            let author = message.author.as_ref().map(|peer| label(peer, message.nick.as_ref(), style));
            let description = text::attachment(&large.name, large.size as u64, &message.handle());
            let is_action = true;
            text::message(&style.room(&message.room), author, is_action, &description)
        }
        Event::Said(message) => format_message(message, Some("you".into()), style),
        Event::Gap { room, peer, nick, count, .. } => {
            let author = peer.as_ref().map(|peer| label(peer, nick.as_ref(), style));
            format!("! {}", text::gap(&style.room(room), author, *count))
        }
        Event::Mail(event) if features::MAIL.is_built => return mail(event, style),
        Event::Mail(_) | Event::Pairing(_) | Event::Transfer { .. } => return None,
        Event::Withdrawn(text) if features::HAS_EDITING && style.is_terminal => {
            format!("* the former text was: {}", printable(text))
        }
        // The line editor shows changes of the outbox.
        Event::Outbox(_) | Event::Withdrawn(_) => return None,
        // These are for programs.
        Event::RoomTyping { .. }
        | Event::At(..)
        | Event::Passed { .. }
        | Event::RetainedEnd(_)
        | Event::Envelope(_)
        | Event::Broker(..)
        | Event::Stopped => return None,
    })
}

/// Formats the result of a pairing.
fn format_pairing(outcome: &warren_model::event::PairOutcome) -> String {
    let lines: Vec<String> = outcome.message.split('\n').map(text::one_line).collect();
    let hint = outcome.room.as_ref().map(|room| format!("\n  to type there: /join {room}"));
    let mark = if outcome.contact.is_some() { '*' } else { '!' };
    format!("{mark} {}{}", lines.join("\n  "), hint.unwrap_or_default())
}

/// Formats a message, with one line for each text in a batch.
fn format_message(message: &Message, author: Option<String>, style: Style<'_>) -> String {
    // `text()` returns the text, and whether it is an action (`/me`).
    let heading = text::message(&style.room(&message.room), author, message.content.text().1, "");
    let mut lines = String::new();
    message.unpack(&mut |line| lines.extend([&heading, &printable(line.content.text().0), "\n"]));
    lines.pop();
    if features::HAS_EDITING
        && style.is_terminal
        && let Some(links) = &message.links
    {
        let quote = links.quote.as_ref().and_then(|quote| {
            Some((label(&quote.author?, quote.nick.as_ref(), style), quote.content.text().0))
        });
        lines += &text::links(links.revision > 0 && !message.is_deleted(), links.reply.is_some(), quote);
    }
    lines
}

/// Formats the latest of a room's earlier messages, since a terminal has few lines. Corrections are exempt
/// from that limit, since the screen may still show the messages that they correct.
fn format_history(messages: &[Message], style: Style<'_>) -> Option<String> {
    let mut shown = messages.to_vec();
    shown.retain(|message| message.content.is_conversation() && !is_redundant(message, messages));
    let total_count = shown.len();
    // The number of messages that come after the one being examined.
    let mut later_count = shown.len();
    shown.retain(|message| {
        later_count -= 1;
        later_count < limits::HISTORY_JOINED || message.corrects().is_some()
    });
    let room = shown.first()?.room.clone();
    let hidden = total_count - shown.len();
    let answer = Answer::History { room: room.clone(), messages: shown, has_gap: false };
    let mut text = style.answer(&AnswerContext::history(), answer);
    if features::HAS_EDITING && style.is_terminal && hidden > 0 {
        text += &format!(
            "\n* {hidden} or more earlier lines are not shown: /history --count {HISTORY_SHOWN_MOST} {room}"
        );
    }
    Some(text)
}

/// Whether a message is a correction that adds nothing to the messages that are shown with it.
fn is_redundant(message: &Message, shown_with: &[Message]) -> bool {
    let Some(original) = message.corrects() else { return false };
    message.is_deleted() || shown_with.iter().any(|other| other.id == original.id)
}

/// Whether an event is a network detail, which `/status`, `/whoami` and `/peers` show on request. The first
/// outbound connection after the user has dialled is no detail, and asking about it clears `is_dialling`.
fn is_detail(event: &Event, style: Style<'_>) -> bool {
    match event {
        Event::PeerConnected { inbound, .. } => *inbound || !style.is_dialling.swap(false, Ordering::Relaxed),
        Event::Listening(_)
        | Event::ListeningStopped(_)
        | Event::PathChanged { .. }
        | Event::PeerDisconnected { .. }
        | Event::Nat(_)
        | Event::Reachability { .. } => true,
        _ => false,
    }
}

/// Formats a change of a transfer's state. `line` describes the transfer.
fn transfer(transfer: &Transfer, line: &str, style: Style<'_>) -> String {
    let number = transfer.number;
    match transfer.state {
        TransferState::Offered if transfer.is_inbound => {
            let line = format!("* {line}; /accept {number} or /cancel {number}");
            // Nobody can type commands into a log.
            if style.is_log { format!("{line}\n* in a shell: warren files --accept {number}") } else { line }
        }
        TransferState::Waiting if style.is_quiet() && transfer.cause.is_empty() => {
            // `line` ends with the state, so this reads "waiting for the peer".
            format!("* {line} for the peer")
        }
        TransferState::Failed => format!("! {line}"),
        _ => format!("* {line}"),
    }
}

/// Formats an event about direct messages.
fn mail(event: &MailEvent, style: Style<'_>) -> Option<String> {
    match event {
        MailEvent::Direct(message) if style.is_log => message.state.is_received().then(|| {
            format!(
                "* a direct message from {}; 'warren inbox' shows it",
                label(&message.peer, message.nick.as_ref(), style)
            )
        }),
        MailEvent::Direct(message) => Some(text::direct(
            message.state.word(),
            &label(&message.peer, message.nick.as_ref(), style),
            &message.text,
        )),
        MailEvent::Typing(peer, nick) => {
            style.is_terminal.then(|| format!("* {} is typing", label(peer, nick.as_ref(), style)))
        }
        MailEvent::Unread(count) => Some(format!("* unread direct messages: {count}; /inbox lists them")),
    }
}

/// Formats a nickname with the end of the peer ID, in a colour that depends on the peer.
fn label(peer: &PeerId, nick: Option<&Nick>, style: Style<'_>) -> String {
    let text = text::label(peer, nick.map_or("", Nick::as_str), nick.is_some_and(Nick::is_taken));
    if !style.has_colour {
        return text;
    }
    let hash =
        peer.to_bytes().iter().fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(u32::from(*byte)));
    // The ANSI colours 31 to 36, red to cyan, are readable on black and on white.
    format!("\x1b[{}m{text}\x1b[0m", 31 + hash % 6)
}

#[cfg(test)]
mod tests {
    use warren_engine::api::Handle;
    use warren_model::{Content, Message};
    use warren_rooms::EventBus;

    use super::*;

    #[test]
    #[cfg(all(feature = "history", feature = "private"))]
    fn a_long_absence_shows_its_corrections_and_the_command_for_the_rest() {
        use warren_engine::api::Command;
        use warren_model::{Links, MessageRef};

        use crate::app::frontend::commands::chat;
        let line = |number: u8| Message {
            room: "den".parse().expect("valid"),
            author: Some(PeerId::random()),
            nick: None,
            content: Content::Text(format!("<{number}>")),
            time_ms: 0,
            id: [number; 32],
            links: None,
            taken_ms: None,
            ids: None,
        };
        let mut missed: Vec<_> = (1..=30).map(line).collect();
        let corrects = Some(MessageRef { id: [0; 32], time_ms: 0 });
        missed[0].links =
            Some(Box::new(Links { reply: None, quote: None, corrects, revision: 0, original: None }));
        let ((node, _inbox), is_dialling) = (Handle::new(EventBus::default()), &false.into());
        let style = Style {
            node: &node,
            is_terminal: true,
            has_colour: false,
            is_log: false,
            is_quiet: true,
            is_dialling,
        };
        let shown = format_history(&missed, style).expect("shown");
        assert_eq!(["<1>", "<10>", "<11>"].map(|text| shown.contains(text)), [true, false, true]);
        let (_, hint) = shown.split_once("* 9 or more earlier lines are not shown: /").expect("a hint");
        let command = chat::parse(hint, None).ok().map(|order| order.command);
        assert!(matches!(command, Some(Command::History { limit: 1000, room: Some(_), .. })));
    }

    #[test]
    fn a_message_shows_its_author_and_room() {
        let peer = PeerId::random();
        let message = Message {
            room: "lobby".parse().expect("valid"),
            author: Some(peer),
            nick: Some("ada".parse().expect("valid")),
            content: Content::Text("hi".into()),
            time_ms: 0,
            id: [0; 32],
            links: None,
            taken_ms: None,
            ids: None,
        };
        let bus = EventBus::default();
        let (node, _inbox) = Handle::new(bus.clone());
        for (terminal, is_private, room) in
            [(false, true, "lobby"), (true, true, "lobby (private)"), (true, false, "lobby (public)")]
        {
            bus.set_rooms(vec![(message.room.clone(), is_private)], None);
            let is_dialling = &false.into();
            let style = Style {
                node: &node,
                is_terminal: terminal,
                has_colour: false,
                is_log: false,
                is_quiet: false,
                is_dialling,
            };
            let shown = render(&Event::Message(message.clone()), style).expect("shown");
            assert_eq!(shown, format!("[{room}] ada ({}): hi", short(&peer)));
        }
    }
}
