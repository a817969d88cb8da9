//! Asks the user of a chat whether the node may use BitTorrent's "mainline" DHT to find other nodes.
//!
//! The question does not block the chat. A line other than yes or no has its usual effect, and withdraws the
//! question.

use warren_engine::api::{Command, Handle, MainlineChoice};
use warren_model::features;

use super::{
    ScreenUpdate,
    parse::{ParsedLine, parse},
};
use crate::app::frontend::{
    commands::{AnswerContext, UserCommand},
    mainline::{QUESTION, TO_INVITE, TO_JOIN, TO_PAIR, answer},
};

#[derive(Default)]
pub(super) struct Question {
    /// Whether a person is at the terminal to answer.
    has_user: bool,
    /// Whether the next line may answer the question.
    is_open: bool,
    /// Whether the prompt shows that the question is open.
    is_shown: bool,
    /// Whether another line has withdrawn the question, and the user has not been notified yet.
    is_withdrawn: bool,
    /// The `/invite` command that raised the question. It is repeated after a yes.
    invite: Option<UserCommand>,
    /// The command to run next: `invite`, once the answer is yes.
    pub(super) command_to_repeat: Option<UserCommand>,
}

/// An action that may need the DHT.
pub(super) enum Occasion {
    /// Creating an invitation, with the command that creates another one after a yes.
    Invite(Option<Box<UserCommand>>),
    Pair,
    /// Starting the node, or accepting an invitation whose room can be looked up in the DHT.
    Join,
}

impl Occasion {
    /// Returns the occasion that a command gives, if any. `answer_context` has the command as it was typed.
    pub(super) fn of(command: &Command, answer_context: &AnswerContext) -> Option<Self> {
        match command {
            _ if !Question::IS_BUILT => None,
            Command::Invite { .. } => Some(Occasion::Invite(
                answer_context.copy_for_resend().into_user_command().ok().map(Box::new),
            )),
            Command::Accept(invitation) if invitation.has_mainline_inviter() => Some(Occasion::Join),
            Command::Pair(Some(_)) => Some(Occasion::Pair),
            _ => None,
        }
    }
}

impl Question {
    /// Whether this build ever asks.
    pub(super) const IS_BUILT: bool = features::MAINLINE.is_built && features::EDITOR.is_built;

    pub(super) fn new(has_user: bool) -> Self {
        Question { has_user, ..Question::default() }
    }

    /// Opens the question if the occasion needs the DHT and the user has not chosen yet. Returns the text to
    /// show, which is only a hint if the user has chosen already.
    pub(super) async fn raise(&mut self, occasion: Occasion, node: &Handle) -> Option<ScreenUpdate> {
        if !(Self::IS_BUILT && self.has_user) {
            return None;
        }
        // `choice` is `None` if the user was never asked. `is_wanted`: a room was joined by an invitation
        // that may need the DHT. `is_local`: this node's invitations work only in the local network.
        let MainlineChoice { choice, is_wanted, is_local } = node.mainline_choice().await.ok()?;
        let (why, invite) = match occasion {
            Occasion::Invite(user_command) if is_local => {
                (TO_INVITE, user_command.map(|user_command| *user_command))
            }
            Occasion::Pair => (TO_PAIR, None),
            Occasion::Join if is_wanted => (TO_JOIN, None),
            Occasion::Invite(_) | Occasion::Join => return None,
        };
        if choice.is_some() {
            // Only an inviting user needs a hint. The node itself warns users who join.
            return invite.map(|_| {
                ScreenUpdate::Text("* /mainline on, or --bootstrap RELAY, lets other homes in".into())
            });
        }
        self.is_open = true;
        self.invite = invite;
        Some(ScreenUpdate::Text(format!("* {why}\n  {QUESTION}")))
    }

    /// Appends the updates for changes of the question's state since the last call.
    pub(super) fn push_updates(&mut self, updates: &mut Vec<ScreenUpdate>) {
        if std::mem::take(&mut self.is_withdrawn) && !self.is_open {
            updates.push(ScreenUpdate::Text(
                "* the question about the DHT is dropped; /mainline on turns it on".into(),
            ));
        }
        if self.is_shown != self.is_open {
            self.is_shown = self.is_open;
            updates.push(ScreenUpdate::Asking(self.is_open));
        }
    }

    /// Closes an open question with a typed line. Returns the `/mainline` command if the line is yes or no,
    /// and otherwise `parsed` unchanged.
    pub(super) fn close(&mut self, parsed: ParsedLine, line: &str) -> ParsedLine {
        if !Self::IS_BUILT || matches!(parsed, ParsedLine::Nothing) || !self.is_open {
            return parsed;
        }
        self.is_open = false;
        self.is_withdrawn = answer(line).is_none() && !line.starts_with("/mainline");
        let Some(is_on) = answer(line) else { return parsed };
        let invite = self.invite.take();
        self.command_to_repeat = if is_on { invite } else { None };
        // The arguments say that no room is needed, and that the line counts as typed.
        parse(if is_on { "/mainline on" } else { "/mainline off" }, None, true)
    }
}
