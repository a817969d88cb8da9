//! Parses a line of the chat into a command: a slash command, an invitation to accept, or a message to the
//! current room. It also keeps secrets, such as invitations and recovery codes, from being sent to a room by
//! accident.

use std::time::Instant;

use warren_engine::api::Command;
use warren_model::{
    Collector, Content, Invitation, InvitationError, Room, features, is_filler, recovery_code::RecoveryCode,
};
use warren_rooms::RoomError;

use crate::app::frontend::commands::{UserCommand, chat};

/// A parsed line.
#[allow(clippy::large_enum_variant, reason = "there is one at a time, and nearly all are commands")]
pub(in crate::app::frontend) enum ParsedLine {
    /// A command for the node.
    UserCommand(UserCommand),
    /// A blank line.
    Nothing,
    /// An invalid line, with the error.
    Bad(String),
}

const NO_WHOLE_INVITATION: &str = "this has a part of an invitation, and was not sent. To join, paste the whole invitation \
    alone, from 'warren:' to its end, and press Enter; to pass it on, use /msg";

const HAS_CODE: &str = "not sent: this looks like a pairing code. /pair CODE pairs; /msg passes it on";

/// Handles lines that arrived together, if they contain an invitation or a part of one. The text around the
/// invitation is dropped. Returns `None` if there is none. `is_typed` means that the lines come from a
/// terminal. `collector` remembers the parts of an invitation that earlier lines had.
pub(in crate::app::frontend) fn invitation(
    text: &str,
    current: Option<&Room>,
    is_typed: bool,
    collector: &mut Collector,
) -> Option<ParsedLine> {
    // These commands may contain an invitation on purpose. A leading `//` sends a line as text.
    let is_passed_on = ["//", "/msg", "/revoke"].iter().any(|start| text.starts_with(start));
    // `bare` is the text without `/join`, and without leading white space or the quote marks of an e-mail.
    let bare = text.strip_prefix("/join").unwrap_or(text).trim_start_matches(is_filler).trim_end();
    let is_in_sentence = bare.contains(' ') && !bare.contains('\n') && !Invitation::begins(bare);
    // An invitation to a public room is no secret, so it may be sent within a sentence, or by a program.
    let detects_public_invitations = is_typed && !is_passed_on && !is_in_sentence;
    let found = collector.feed(text, detects_public_invitations, Instant::now())?;
    Some(match found.parse() {
        _ if is_passed_on => parse(text, current, is_typed),
        // An invitation is not accepted if it only appears within a sentence.
        Ok(invitation) if !(is_in_sentence && text.contains("warren:")) => accept(invitation),
        Err(error @ (InvitationError::NotBuilt | InvitationError::Room(_))) => bad(error),
        _ => ParsedLine::Bad(NO_WHOLE_INVITATION.into()),
    })
}

/// Parses a line, or a paste of several, in which [`invitation`] has found nothing. `current` is the room
/// that typed lines go to.
pub(in crate::app::frontend) fn parse(line: &str, current: Option<&Room>, is_typed: bool) -> ParsedLine {
    // An accidental leading space must not send a direct message to the room.
    let line = if is_typed && line.trim_start().starts_with("/msg ") { line.trim() } else { line.trim_end() };
    if line.trim_start().is_empty() {
        return ParsedLine::Nothing;
    }
    // The node checks messages for recovery codes, too. But it would miss a mistyped code, or one that a
    // command takes for a name. So a typed line is refused if it has anything like a code (`is_in`), and a
    // program's line if it is a slash command with an exact code (`find`).
    let has_recovery_code = || {
        if is_typed {
            RecoveryCode::is_in(line)
        } else {
            line.starts_with('/') && RecoveryCode::find(line).is_some()
        }
    };
    if features::PRIVATE.is_built && has_recovery_code() {
        return ParsedLine::Bad(RoomError::RecoveryCode.to_string());
    }
    let send = |text: &str| {
        ParsedLine::UserCommand(UserCommand::of(Command::Send {
            room: current.cloned(),
            content: Content::Text(text.into()),
        }))
    };
    let allows_pairing_code = line.starts_with("/pair") || line.starts_with("/msg");
    let would_leak_pairing_code = || !allows_pairing_code && warren_model::code::Code::is_in(line);
    if features::PAIRING.is_built && is_typed && would_leak_pairing_code() {
        return ParsedLine::Bad(HAS_CODE.into());
    }
    if Invitation::begins(line) {
        match line.parse::<Invitation>() {
            Ok(invitation) if is_typed || !invitation.addrs.is_empty() => return accept(invitation),
            Err(error) if is_typed => return bad(error),
            // A program's line, such as `warren:started`, is data.
            _ => {}
        }
    }
    match line.strip_prefix('/') {
        None => send(line),
        Some(text) if text.starts_with('/') => send(text),
        Some(command) => match chat::parse(command, current.map(Room::as_str)) {
            Ok(UserCommand { command: Command::Accept(invitation), .. }) if is_typed => accept(invitation),
            Ok(user_command) => ParsedLine::UserCommand(user_command),
            Err(bad) => ParsedLine::Bad(bad.message),
        },
    }
}

fn accept(invitation: Invitation) -> ParsedLine {
    if let Err(error) = invitation.check_pasted() {
        return bad(error);
    }
    ParsedLine::UserCommand(UserCommand::of(Command::Accept(invitation)))
}

fn bad(error: InvitationError) -> ParsedLine {
    ParsedLine::Bad(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command of a line, or its error.
    fn parsed(line: &str, is_typed: bool) -> Result<Command, String> {
        match parse(line, None, is_typed) {
            ParsedLine::UserCommand(order) => Ok(order.command),
            ParsedLine::Nothing => Err(String::new()),
            ParsedLine::Bad(why) => Err(why),
        }
    }

    fn is_text(line: &str, wanted: &str) -> bool {
        matches!(parsed(line, true), Ok(Command::Send { content: Content::Text(text), .. }) if text == wanted)
    }

    #[test]
    fn several_lines_are_one_text_and_no_command() {
        assert!(is_text("one\n/quit\n", "one\n/quit"));
        for text in ["/quit\nnow", "/mgs bob one\ntwo"] {
            assert!(parsed(text, true).expect_err(text).contains("nothing was sent"), "{text}");
        }
    }

    #[test]
    fn no_line_joins_by_an_invitation_without_an_address() {
        assert!(parsed("warren:den", true).is_err());
        for line in ["warren:den", "warren:two words", "warren:pump?a=1"] {
            assert!(matches!(parsed(line, false), Ok(Command::Send { .. })), "{line}");
        }
    }

    #[test]
    fn lines_are_sent_and_commands_are_parsed() {
        assert!(is_text("hello", "hello") && is_text("//etc", "/etc"));
        assert!(matches!(parsed("/me waves", true), Ok(Command::Send { content: Content::Action(_), .. })));
        assert!(matches!(parsed("/join den", true), Ok(Command::Join(room)) if room.as_str() == "den"));
        assert!(matches!(parse("  ", None, true), ParsedLine::Nothing));
        assert!(matches!(parsed("/quit", true), Ok(Command::Quit)));
    }

    #[test]
    #[cfg(feature = "pairing")]
    fn a_typed_pairing_code_does_not_reach_a_room() {
        let code = "K7QD-M2XW-9HTF-4BNR";
        for before in ["", "warren pair ", " /pair ", "/me has ", "/nick ", "/join ", "one\n"] {
            assert_eq!(parsed(&format!("{before}{code}"), true).expect_err(before), HAS_CODE);
        }
        assert!(matches!(parsed(&format!("/pair {code}"), true), Ok(Command::Pair(Some(_)))));
        assert!(matches!(parsed(code, false), Ok(Command::Send { .. })), "a program's line is data");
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
            let why = parsed(line, true).expect_err(line);
            assert!(why.contains(part), "{line}: {why}");
        }
    }
}
