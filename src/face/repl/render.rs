//! Answers and events as text for the terminal.

use std::fmt::Write as _;

use libp2p::PeerId;

use super::Style;
use crate::{
    api::current::{Answer, Command, Event, MailEvent, Message, PeerInfo, RoomInfo, WhoAmI},
    face::{
        ctl::display,
        json, local_time, qr,
        text::{self, printable, short},
    },
    features, limits,
    model::{Invitation, Nick},
};

/// Formats the answer to a successful command.
pub(super) fn answer(command: &Command, answer: &Answer, style: Style<'_>) -> Option<String> {
    match (answer, command) {
        (Answer::Done, Command::Nick(nick)) => Some(format!("* you are {nick} now")),
        (Answer::Done, Command::Connect(addr)) => Some(format!("* dialling {addr}")),
        (Answer::Done, Command::Revoke { .. }) => {
            Some("* nobody can join by an earlier invitation now".into())
        }
        (Answer::Removed(peer, others), _) => Some(removed(peer, others)),
        // There are no typed commands with the other answers.
        (Answer::Done | Answer::Joined { .. } | Answer::Sent { .. } | Answer::Stats(..), _) => None,
        (Answer::Status(..) | Answer::Nat(_) | Answer::Reloaded(_) | Answer::Fleet(_), _) => None,
        (Answer::Peer(peer, nick), command) => {
            let peer = plain_label(peer, nick.as_ref());
            Some(match command {
                Command::Mute(_) => {
                    format!("* {peer} is muted: you do not see what it says; /unmute ends that")
                }
                _ => format!("* {peer} is not muted any more; /history has what it said"),
            })
        }
        (Answer::Inbox(messages), _) if features::MAIL.is_built => {
            let inbox = json::read(&json::answer_line("inbox", None, &Ok(Answer::Inbox(messages.clone()))))?;
            Some(format!("* {}", display::answer(command, &inbox, style.terminal)))
        }
        // An event shows it.
        (Answer::Direct(_) | Answer::Inbox(_) | Answer::Following(..), _) => None,
        (Answer::Muted(peers), _) => Some(muted_list(peers)),
        (Answer::Invitation(line), _) => Some(invitation(line, style)),
        (Answer::Peers(peers), _) => Some(peer_list(peers)),
        (Answer::Rooms(rooms), _) => Some(room_list(rooms, style)),
        (Answer::Transfers(_), _) => super::transfers::list(command, answer),
        (Answer::WhoAmI(me), _) => Some(who_am_i(me)),
        (Answer::History(room, messages), _) if messages.is_empty() => {
            Some(format!("* nothing was said in {} lately", style.room(room)))
        }
        (Answer::History(room, messages), _) => Some(history(&style.room(room), messages)),
    }
}

/// Which unwanted peers may be there.
fn removed(peer: &PeerId, others: &[PeerId]) -> String {
    if others.is_empty() {
        return format!("* removed {peer}; the room has a new key");
    }
    let others: Vec<String> = others.iter().map(ToString::to_string).collect();
    format!(
        "* removed {peer}; the room has a new key. Still members by the same invitation: {}",
        others.join(", ")
    )
}

/// Messages from before, with their times.
fn history(room: &str, messages: &[Message]) -> String {
    let mut list = format!("* said before in {room}:");
    for message in messages {
        let author = message.author.as_ref().map(|peer| plain_label(peer, message.nick.as_ref()));
        let (time, (text, is_action)) = (local_time::date(message.time_ms), message.content.text());
        let _ = write!(list, "\n{time}{}", text::message(room, author, is_action, text));
    }
    list
}

fn peer_list(peers: &[PeerInfo]) -> String {
    if peers.is_empty() {
        return "* nobody is connected; /connect ADDR dials a peer".into();
    }
    let mut list = format!("* {} connected:", peers.len());
    for info in peers {
        let addrs: Vec<_> = info.addrs.iter().map(ToString::to_string).collect();
        let peer = text::peer(
            &info.peer,
            known(info.nick.as_ref()),
            info.rtt.map(|rtt| rtt.as_secs_f64() * 1e3),
            json::path(info.is_relayed),
            &addrs.join(" "),
            info.agent.as_deref().unwrap_or_default(),
        );
        // Writing to a string cannot fail.
        let _ = write!(list, "\n  {peer}");
    }
    list
}

fn muted_list(peers: &[(PeerId, Option<Nick>)]) -> String {
    if peers.is_empty() {
        return "* nobody is muted; /mute NAME hides what a peer says".into();
    }
    peers.iter().fold("* muted:".into(), |list, (peer, nick)| {
        format!("{list}\n  {peer} {}", text::name(known(nick.as_ref())))
    })
}

/// An invitation with a QR code, if it fits.
fn invitation(invitation: &Invitation, style: Style<'_>) -> String {
    let line = invitation.to_string();
    let code = qr::code(&line).map(|code| format!("\n{code}")).unwrap_or_default();
    let hint = "* whoever types or pastes this line into warren joins";
    format!("{hint} {}:{code}\n{line}", style.room(&invitation.room))
}

pub(super) fn room_list(rooms: &[RoomInfo], style: Style<'_>) -> String {
    if rooms.is_empty() {
        return "* you are in no room; /join ROOM enters one".into();
    }
    let mut list = "* rooms:".to_string();
    for info in rooms {
        let member = |(peer, nick): &(PeerId, Option<Nick>)| plain_label(peer, nick.as_ref());
        let members: Vec<_> = info.members.iter().map(member).collect();
        let _ =
            write!(list, "\n  {}", text::room(info.room.as_str(), info.is_private, style.terminal, &members));
    }
    list
}

fn who_am_i(me: &WhoAmI) -> String {
    let mut list = format!("* you are {} ({})", me.nick, me.peer);
    for addr in me.listening.iter().chain(&me.external) {
        let _ = write!(list, "\n  {}", text::with_peer(addr, &me.peer));
    }
    list
}

/// Formats an event; `None` if it is not shown.
pub(super) fn render(event: &Event, style: Style<'_>) -> Option<String> {
    Some(match event {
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
        // libp2p words even an orderly end as an error. The log has the cause.
        Event::PeerDisconnected { peer, .. } => format!("* disconnected from {}", short(peer)),
        Event::Transfer { .. } => super::transfers::render(event)?,
        Event::Nat(nat) => format!("* {}: {}", nat.family, nat.reach),
        Event::Reachability { verdict, .. } => format!("* {}", verdict.sentence()),
        Event::RoomFounded(room) => {
            format!("* you founded the private room {room}; to type there: /join {room}")
        }
        Event::RoomOpened(room) => format!("* a member was reached: {} is open", style.room(room)),
        Event::MemberJoined { room, peer, nick } => {
            format!("* {} is in {}", label(peer, nick.as_ref(), style), style.room(room))
        }
        Event::MemberRenamed { room, peer, nick } => {
            format!("* {} in {} is {}", short(peer), style.room(room), label(peer, Some(nick), style))
        }
        Event::MemberLeft { room, peer, nick } => {
            format!("* {} left {}", label(peer, nick.as_ref(), style), style.room(room))
        }
        Event::Message(message) => {
            let author = message.author.as_ref().map(|peer| label(peer, message.nick.as_ref(), style));
            let (text, is_action) = message.content.text();
            text::message(&style.room(&message.room), author, is_action, text)
        }
        // The latest ones: a terminal has few lines, and /history shows more.
        Event::History(messages) => {
            let latest = &messages[messages.len().saturating_sub(limits::HISTORY_JOINED)..];
            let first = latest.first().filter(|message| message.content.data().is_none())?;
            history(&style.room(&first.room), latest)
        }
        Event::Said(message) => {
            let (text, is_action) = message.content.text();
            text::message(&style.room(&message.room), Some("you".into()), is_action, text)
        }
        Event::Gap { room, peer, nick, count } => {
            let author = peer.as_ref().map(|peer| label(peer, nick.as_ref(), style));
            format!("! {}", text::gap(&style.room(room), author, *count))
        }
        Event::Mail(event) if features::MAIL.is_built => return mail(event, style),
        Event::Mail(_) => return None,
        Event::Problem(text) => format!("! {}", printable(text)),
        // These are for programs.
        Event::Data(_) | Event::At(..) | Event::Stopped => return None,
    })
}

fn mail(event: &MailEvent, style: Style<'_>) -> Option<String> {
    match event {
        MailEvent::Direct(message) if style.is_log => message.state.is_received().then(|| {
            format!(
                "* a direct message from {}; 'warren ctl inbox' shows it",
                label(&message.peer, message.nick.as_ref(), style)
            )
        }),
        MailEvent::Direct(message) => Some(text::direct(
            message.state.word(),
            &label(&message.peer, message.nick.as_ref(), style),
            &message.text,
        )),
        MailEvent::Typing(peer, nick) => {
            style.terminal.then(|| format!("* {} is typing", label(peer, nick.as_ref(), style)))
        }
        MailEvent::Unread(count) => Some(format!("* unread direct messages: {count}; /inbox lists them")),
    }
}

fn plain_label(peer: &PeerId, nick: Option<&Nick>) -> String {
    text::label(peer, known(nick), nick.is_some_and(Nick::is_taken))
}

/// The same in a colour that depends on the peer.
fn label(peer: &PeerId, nick: Option<&Nick>, style: Style<'_>) -> String {
    let text = plain_label(peer, nick);
    if !style.colour {
        return text;
    }
    let sum =
        peer.to_bytes().iter().fold(0u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(u32::from(*byte)));
    // Six colours that are readable on black and on white.
    format!("\x1b[{}m{text}\x1b[0m", 31 + sum % 6)
}

/// A nickname as [`text`] takes it: empty if it is unknown.
fn known(nick: Option<&Nick>) -> &str {
    nick.map_or("", Nick::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::current::{EventBus, Handle},
        model::Content,
    };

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
        };
        let bus = EventBus::default();
        let (node, _inbox) = Handle::new(bus.clone());
        for (terminal, is_private, room) in
            [(false, true, "lobby"), (true, true, "lobby (private)"), (true, false, "lobby (public)")]
        {
            bus.set_rooms(vec![(message.room.clone(), is_private)]);
            let style = Style { node: &node, terminal, colour: false, is_log: false };
            let shown = render(&Event::Message(message.clone()), style).expect("shown");
            assert_eq!(shown, format!("[{room}] ada ({}): hi", short(&peer)));
        }
    }
}
