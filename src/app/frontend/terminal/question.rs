//! Asks the user of a chat whether the node may use the mainline DHT. The question stops nothing: a line that is no
//! answer has its usual effect, and withdraws it.

use super::{
    ScreenUpdate,
    parse::{ParsedLine, parse},
};
use crate::{
    app::frontend::{
        commands::{Asked, Order},
        mainline::{QUESTION, TO_INVITE, TO_JOIN, TO_PAIR, answer},
    },
    base::features,
    engine::api::{Command, Handle, typed::MainlineChoice},
};

#[derive(Default)]
pub(super) struct Question {
    /// A person reads and types.
    has_user: bool,
    /// The next line may answer it.
    is_open: bool,
    /// The prompt says so.
    is_shown: bool,
    /// A line that was no answer has closed it, and the user does not know yet.
    is_withdrawn: bool,
    /// The order that has raised it, if that is to be repeated after a yes.
    invite: Option<Order>,
    /// That order, once the answer is yes.
    pub(super) repeated: Option<Order>,
}

/// What may need the DHT.
pub(super) enum Occasion {
    /// An invitation, with the order that makes another one after a yes.
    Invite(Option<Box<Order>>),
    Pair,
    /// The start, or a join by an invitation with a mark.
    Join,
}

impl Occasion {
    pub(super) fn of(command: &Command, asked: &Asked) -> Option<Self> {
        match command {
            _ if !Question::IS_BUILT => None,
            Command::Invite { .. } => Some(Occasion::Invite(asked.again().order().ok().map(Box::new))),
            Command::Accept(invitation) if invitation.has_mark() => Some(Occasion::Join),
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

    /// What to say at the start, or after an order that has succeeded.
    pub(super) async fn raise(&mut self, occasion: Occasion, node: &Handle) -> Option<ScreenUpdate> {
        if !(Self::IS_BUILT && self.has_user) {
            return None;
        }
        let MainlineChoice { choice, is_wanted, is_local } = node.mainline_choice().await.ok()?;
        let (why, invite) = match occasion {
            Occasion::Invite(order) if is_local => (TO_INVITE, order.map(|order| *order)),
            Occasion::Pair => (TO_PAIR, None),
            Occasion::Join if is_wanted => (TO_JOIN, None),
            Occasion::Invite(_) | Occasion::Join => return None,
        };
        if choice.is_some() {
            // The node itself warns those that join.
            return invite
                .map(|_| ScreenUpdate::Text("* /mainline on, or --relay, lets other homes in".into()));
        }
        self.is_open = true;
        self.invite = invite;
        Some(ScreenUpdate::Text(format!("* {why}\n  {QUESTION}")))
    }

    /// Adds what the terminal does not show yet.
    pub(super) fn push_updates(&mut self, shown: &mut Vec<ScreenUpdate>) {
        if std::mem::take(&mut self.is_withdrawn) && !self.is_open {
            shown.push(ScreenUpdate::Text(
                "* the question about the DHT is dropped; /mainline on turns it on".into(),
            ));
        }
        if self.is_shown != self.is_open {
            self.is_shown = self.is_open;
            shown.push(ScreenUpdate::Asking(self.is_open));
        }
    }

    /// What a typed line means, now that it may be an answer.
    pub(super) fn close(&mut self, parsed: ParsedLine, line: &str) -> ParsedLine {
        if !Self::IS_BUILT || matches!(parsed, ParsedLine::Nothing) || !self.is_open {
            return parsed;
        }
        self.is_open = false;
        self.is_withdrawn = answer(line).is_none() && !line.starts_with("/mainline");
        let Some(is_on) = answer(line) else { return parsed };
        let invite = self.invite.take();
        self.repeated = if is_on { invite } else { None };
        parse(if is_on { "/mainline on" } else { "/mainline off" }, None, true)
    }
}
