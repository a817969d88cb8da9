//! Parses a typed line. Pure.

use crate::{
    api::current::{Command, Earlier, MailCommand, Refusal},
    config::AddressError,
    features, limits,
    rooms::{Content, Invitation, Role, Room},
};

/// A parsed line.
#[derive(Debug)]
pub(super) enum ParsedLine {
    /// A command for the node.
    Command(Command),
    /// Join a room and send to it from now on.
    Join(Room),
    /// The same with an invitation.
    Accept(Invitation),
    /// The members of the current room.
    Names,
    /// What reaches this node, and what does not.
    Status,
    /// The list of commands.
    Help,
    /// Nothing.
    Nothing,
    /// An invalid line, with the error.
    Bad(String),
}

pub(super) const HELP: &str = "\
* /join ROOM      join a room and send to it       /leave [ROOM]   leave it
* /peers          list connected peers             /rooms          list rooms and members
* /connect ADDR   dial a peer                      /whoami         show your peer ID and addresses
* /nick NAME      change your nickname             /me DOES        send an action
* /invite [ROOM]  print a line that lets others in /names          list who is in the current room
* /private ROOM   make a room that only invited peers read, or invite to it
* /remove PEER    remove a member of it            /revoke         end its open invitations
* /send PEER FILE offer a file to one peer         /files          list files; /accept N and /cancel N answer an offer
* /status         what works, and what to do       /history        list what was said in the current room
* /msg NAME TEXT  write to one peer                /inbox [NAME]   list such messages
* /mute NAME      hide what a peer says            /unmute NAME    show it again; /muted lists the hidden ones
* //text          send text that begins with /     /quit           end (so does Ctrl-D)";

/// `current`: the room that typed lines go to.
pub(super) fn parse(line: &str, current: Option<&Room>) -> ParsedLine {
    let line = line.trim_end();
    if line.trim_start().is_empty() {
        return ParsedLine::Nothing;
    }
    let send = |text: &str, action| {
        let content = if action { Content::Action(text.into()) } else { Content::Text(text.into()) };
        ParsedLine::Command(Command::Send { room: current.cloned(), content })
    };
    if Invitation::is_meant(line) {
        return accept(line);
    }
    let is_open =
        Invitation::has_secret(line) && !["//", "/join", "/msg "].iter().any(|start| line.starts_with(start));
    if is_open {
        return ParsedLine::Bad(
            "this line lets all that read it into a private room. To join, paste the invitation alone, from \
             'warren:' to its end; to send it, begin the line with //"
                .into(),
        );
    }
    let Some(command) = line.strip_prefix('/') else { return send(line, false) };
    if command.starts_with('/') {
        return send(command, false);
    }

    let (word, rest) = command.split_once(char::is_whitespace).unwrap_or((command, ""));
    let rest = rest.trim();
    match (word, rest) {
        ("help" | "h" | "?", _) => ParsedLine::Help,
        ("quit" | "q" | "exit", _) => ParsedLine::Command(Command::Quit),
        ("peers", _) => ParsedLine::Command(Command::Peers),
        ("rooms", _) => ParsedLine::Command(Command::Rooms),
        ("history", _) => {
            let (room, limit) = (current.cloned(), limits::HISTORY_SHOWN);
            ParsedLine::Command(Command::History { room, before: None, limit, wanted: Earlier::Conversation })
        }
        ("whoami", _) => ParsedLine::Command(Command::WhoAmI),
        ("leave", "") => match current {
            Some(room) => ParsedLine::Command(Command::Leave(room.clone())),
            None => ParsedLine::Bad("name the room to leave: /leave ROOM".into()),
        },
        ("join" | "connect" | "nick" | "me" | "private" | "remove" | "mute" | "unmute", "") => {
            ParsedLine::Bad(format!("/{word} needs a word after it; /help lists the commands"))
        }
        ("invite", "") => ParsedLine::Command(Command::Invite { room: current.cloned(), role: None }),
        ("invite", room) => invite(room, None),
        ("private", room) => invite(room, Some(Role::Member)),
        ("revoke", _) => ParsedLine::Command(Command::Revoke { room: current.cloned(), keepers: false }),
        ("remove", peer) => {
            let remove = |peer| ParsedLine::Command(Command::Remove { room: current.cloned(), peer });
            peer.parse().map_or_else(bad, remove)
        }
        ("mute", peer) => peer.parse().map_or_else(bad, |peer| ParsedLine::Command(Command::Mute(peer))),
        ("unmute", peer) => peer.parse().map_or_else(bad, |peer| ParsedLine::Command(Command::Unmute(peer))),
        ("muted", _) => ParsedLine::Command(Command::Muted),
        ("msg" | "inbox", _) if !features::MAIL.is_built => bad(Refusal::NotBuilt(features::MAIL.noun)),
        ("msg" | "inbox", _) => mail(word, rest),
        ("names", _) => ParsedLine::Names,
        ("send" | "files" | "accept" | "cancel", _) => {
            super::transfers::parse(word, rest).map_or_else(ParsedLine::Bad, ParsedLine::Command)
        }
        ("status", _) => ParsedLine::Status,
        ("join", line) if Invitation::is_meant(line) => accept(line),
        ("join", room) => room.parse().map_or_else(bad, ParsedLine::Join),
        ("leave", room) => room.parse().map_or_else(bad, |room| ParsedLine::Command(Command::Leave(room))),
        ("nick", nick) => nick.parse().map_or_else(bad, |nick| ParsedLine::Command(Command::Nick(nick))),
        ("me", text) => send(text, true),
        ("connect", addr) => match addr.parse() {
            Ok(addr) => ParsedLine::Command(Command::Connect(addr)),
            Err(e) => bad(AddressError::new(addr, &e)),
        },
        _ => ParsedLine::Bad(format!(
            "/{word} is not a command; /help lists the commands, //{word} sends it as text"
        )),
    }
}

/// `/msg` or `/inbox`.
fn mail(word: &str, rest: &str) -> ParsedLine {
    let command = match (word, rest.split_once(' ')) {
        ("msg", Some((peer, text))) => peer.parse().map(|peer| MailCommand::Send(peer, text.into())),
        ("msg", None) => return ParsedLine::Bad("name the peer and the text: /msg NAME TEXT".into()),
        _ if rest.is_empty() => Ok(MailCommand::Inbox { peer: None, peek: false }),
        _ => rest.parse().map(|peer| MailCommand::Inbox { peer: Some(peer), peek: false }),
    };
    command.map_or_else(bad, |command| ParsedLine::Command(Command::Mail(command)))
}

fn invite(room: &str, role: Option<Role>) -> ParsedLine {
    room.parse().map_or_else(bad, |room| ParsedLine::Command(Command::Invite { room: Some(room), role }))
}

fn accept(line: &str) -> ParsedLine {
    line.parse().map_or_else(bad, ParsedLine::Accept)
}

fn bad(error: impl ToString) -> ParsedLine {
    ParsedLine::Bad(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_sent_and_commands_are_parsed() {
        assert!(
            matches!(parse("hello", None), ParsedLine::Command(Command::Send { content: Content::Text(text), .. }) if text == "hello")
        );
        assert!(
            matches!(parse("//etc", None), ParsedLine::Command(Command::Send { content: Content::Text(text), .. }) if text == "/etc")
        );
        assert!(matches!(
            parse("/me waves", None),
            ParsedLine::Command(Command::Send { content: Content::Action(_), .. })
        ));
        assert!(matches!(parse("/join den", None), ParsedLine::Join(room) if room.as_str() == "den"));
        assert!(matches!(parse("  ", None), ParsedLine::Nothing));
        assert!(matches!(parse("/help", None), ParsedLine::Help));
        assert!(matches!(parse("/quit", None), ParsedLine::Command(Command::Quit)));
    }

    #[test]
    fn errors_quote_the_input() {
        for (line, part) in [
            ("/dance", "/dance"),
            ("/connect nowhere", "nowhere"),
            ("/join a b", "a b"),
            ("/nick", "/nick"),
            ("/leave", "/leave ROOM"),
        ] {
            match parse(line, None) {
                ParsedLine::Bad(why) => assert!(why.contains(part), "{line}: {why}"),
                other => panic!("{line}: {other:?}"),
            }
        }
    }
}
