//! Parses a typed line.

use std::time::Instant;

use crate::{
    api::current::{Command, Earlier, MailCommand, Refusal},
    config::AddressError,
    features, limits,
    model::{Collector, Content, Invitation, InvitationError, Role, Room, is_filler},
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

const NO_WHOLE_INVITATION: &str = "this has a part of an invitation, and was not sent. To join, paste the whole invitation \
    alone, from 'warren:' to its end, and press Enter; to pass it on, use /msg";

/// What to do with lines that arrived together, if they have an invitation or a part of one. The text around it is dropped.
/// `is_typed`: they come from a terminal.
pub(super) fn invitation(
    text: &str,
    current: Option<&Room>,
    is_typed: bool,
    collector: &mut Collector,
) -> Option<ParsedLine> {
    let is_passed_on = text.starts_with("//") || text.starts_with("/msg");
    let bare = text.strip_prefix("/join").unwrap_or(text).trim_start_matches(is_filler).trim_end();
    let is_in_sentence = bare.contains(' ') && !bare.contains('\n') && !Invitation::begins(bare);
    // Anybody may read an invitation to a public room, so it can be said in a sentence, and a program may send one.
    let has_public = is_typed && !is_passed_on && !is_in_sentence;
    let found = collector.feed(text, has_public, Instant::now())?;
    Some(match found.parse() {
        _ if is_passed_on => parse(text, current, is_typed),
        Ok(invitation) if !(is_in_sentence && text.contains("warren:")) => ParsedLine::Accept(invitation),
        Err(error @ (InvitationError::NotBuilt | InvitationError::Room(_))) => bad(error),
        _ => ParsedLine::Bad(NO_WHOLE_INVITATION.into()),
    })
}

/// Parses a line in which [`invitation`] has found nothing, or a paste of several. `current`: the room that typed lines go to.
pub(super) fn parse(line: &str, current: Option<&Room>, is_typed: bool) -> ParsedLine {
    // A slip of the finger must not make a direct message public.
    let line = if is_typed && line.trim_start().starts_with("/msg ") { line.trim() } else { line.trim_end() };
    if line.trim_start().is_empty() {
        return ParsedLine::Nothing;
    }
    let send = |text: &str, action| {
        let content = if action { Content::Action(text.into()) } else { Content::Text(text.into()) };
        ParsedLine::Command(Command::Send { room: current.cloned(), content })
    };
    if Invitation::begins(line) {
        match accept(line) {
            ParsedLine::Accept(invitation) if !invitation.addrs.is_empty() => {
                return ParsedLine::Accept(invitation);
            }
            parsed if is_typed => return parsed,
            // A program's line, such as `warren:started`, is data.
            _ => {}
        }
    }
    let Some(command) = line.strip_prefix('/') else { return send(line, false) };
    if command.starts_with('/') {
        return send(command, false);
    }

    let (word, rest) = command.split_once(char::is_whitespace).unwrap_or((command, ""));
    let rest = rest.trim();
    match (word, rest) {
        _ if line.contains('\n') && !matches!(word, "msg" | "me") => {
            ParsedLine::Bad("only /msg and /me take several lines; nothing was sent".into())
        }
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
    let command = match (word, rest.split_once(char::is_whitespace)) {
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

    fn parse(line: &str, current: Option<&Room>) -> ParsedLine {
        super::parse(line, current, true)
    }

    #[test]
    fn several_lines_are_one_text_and_no_command() {
        assert!(
            matches!(parse("one\n/quit\n", None), ParsedLine::Command(Command::Send { content: Content::Text(text), .. }) if text == "one\n/quit")
        );
        for text in ["/quit\nnow", "/mgs bob one\ntwo"] {
            assert!(matches!(parse(text, None), ParsedLine::Bad(_)), "{text}");
        }
    }

    #[test]
    fn only_a_terminal_joins_by_an_invitation_without_an_address() {
        assert!(matches!(parse("warren:den", None), ParsedLine::Accept(_)));
        for line in ["warren:den", "warren:two words", "warren:pump?a=1"] {
            assert!(
                matches!(super::parse(line, None, false), ParsedLine::Command(Command::Send { .. })),
                "{line}"
            );
        }
    }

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
