//! Parses the commands that create invitations to a room, and defines the commands that revoke one.

use warren_engine::api::{Command, RosterCommand};
use warren_model::{
    Invitation, Role,
    event::if_private,
    features,
    invitation::terms::{InvitationId, Terms},
};
use warren_private::invitation_id;

use super::{
    roster,
    row::{Row, command, operand, option, switch, variant_of},
    session::YES,
};
use crate::app::{
    cli::{Group, Spec, Times},
    frontend::json::{BadLine, Fields, Reading, quote},
};

pub(super) const ONCE_OPTION: Spec = switch("once", "").json_field("once").in_chat();
pub(super) const VALID_FOR_OPTION: Spec = option("for", "time", "").json_field("validFor").in_chat();

/// Revokes one invitation, whereas `revoke` revokes all.
pub(super) const REVOKE_ONE: Row = command("revoke_invitation", revoke_one)
    .takes(&[
        option("room", "name", "name of the room (default: the one that has the invitation)")
            .json_field("room"),
        YES,
        operand("invitation", "its ID, as 'warren members' shows it, or its text").json_field("invitation"),
    ])
    .shell(
        Group::Rooms,
        "revoke",
        "Revoke one invitation to a private room. Those who came by it stay, except keepers and ephemeral members.",
    )
    .answer_template("revoked the invitation {invitationId} to {room}");

/// The slash command `/revoke`, which revokes one invitation or all of them.
pub(super) const REVOKE_IN_CHAT: Row = variant_of("revoke", revoke_from_chat)
    .takes(&[operand("id", "").json_field("invitation").times(Times::Optional)])
    .chat("revoke", "end one open invitation, or all")
    .chat_answer_template("revoked the invitation {invitationId} to {room}|revoked the earlier invitations");

/// Builds `invite` from JSON with a field `role`. The values `leaf` and `ephemeral` become terms instead of a
/// [`Role`]: a leaf is not a member, and an ephemeral device is a kind of member.
pub(super) fn invite_in_role(fields: &Fields) -> Result<Command, BadLine> {
    let is_leaf = features::LEAVES.is_built && fields.optional("role")? == Some("leaf");
    let is_ephemeral = features::PRIVATE.is_built && fields.optional("role")? == Some("ephemeral");
    let role = if is_leaf || is_ephemeral { Some(Role::Member) } else { fields.role()? };
    let mut command = invite(fields, role)?;
    if let Command::Invite { terms, name, .. } = &mut command {
        terms.is_leaf = is_leaf;
        terms.is_ephemeral = is_ephemeral;
        let names_one_device = name.as_ref().is_some_and(|name| name.device().is_some());
        if is_ephemeral && (terms.is_once || names_one_device) {
            return Err(BadLine::new(
                "bad_value",
                "an ephemeral invitation is for many devices; leave out --once, and the slash of --as".into(),
            ));
        }
    }
    Ok(command)
}

/// Builds `invite` from its JSON fields. A `role` makes it an invitation to a private room.
pub(super) fn invite(fields: &Fields, role: Option<Role>) -> Result<Command, BadLine> {
    let mut chosen_terms = Terms::default();
    if features::PRIVATE.is_built {
        let is_once = fields.flag("once")?;
        chosen_terms = terms(is_once, fields.optional("validFor")?, role == Some(Role::Keeper))
            .map_err(|why| BadLine::new("bad_value", why))?;
    }
    Ok(Command::Invite {
        room: fields.room()?,
        role,
        name: roster::roster_name(fields)?,
        terms: chosen_terms,
    })
}

/// Builds the terms of an invitation from `--once` and `--for`. The error is a message for the user.
pub(in crate::app::frontend) fn terms(
    is_once: bool,
    valid_for: Option<&str>,
    is_keeper: bool,
) -> Result<Terms, String> {
    let terms = Terms { is_once, lifetime: valid_for.map(str::parse).transpose()?, ..Terms::default() };
    if is_keeper && terms.differ_from_default() {
        return Err(
            "a keeper needs its invitation for as long as it keeps the room; leave --once and --for out"
                .into(),
        );
    }
    Ok(terms)
}

/// Builds `/revoke`. `/revoke all` and `/revoke ROOM` revoke all invitations, but a mistyped ID must not.
fn revoke_from_chat(fields: &Fields) -> Result<Command, BadLine> {
    let word = fields.value.text("invitation");
    // A word with a digit is taken for an ID, perhaps a mistyped one, and a word with a colon for the text of
    // an invitation (`warren:…`). The name of the room is exempt.
    let names_one_invitation =
        word.contains(|c: char| c.is_ascii_digit() || c == ':') || InvitationId::parse(word).is_some();
    if features::PRIVATE.is_built && names_one_invitation && word != fields.value.text("room") {
        return revoke_one(fields);
    }
    Ok(Command::Revoke { room: fields.room()?, keepers: false })
}

/// Builds the command that revokes one invitation, which is given by its ID or by its whole text.
fn revoke_one(fields: &Fields) -> Result<Command, BadLine> {
    let text = fields.text("invitation")?.trim();
    let id_from_invitation_text = || invitation_id(&text.parse::<Invitation>().ok()?.secret?).ok();
    let id = InvitationId::parse(text).or_else(id_from_invitation_text).ok_or_else(|| {
        let text = quote(text);
        let why = format!("'{text}' is no invitation to a private room; give its whole text, or its ID from 'warren members'");
        BadLine::new("bad_value", why)
    })?;
    Ok(Command::Roster(fields.room()?, if_private(RosterCommand::Revoke(id))))
}
