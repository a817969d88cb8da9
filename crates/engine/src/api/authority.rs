//! What a client may do. Each [`Handle`](super::Handle) has an [`Authority`], which checks all its commands.

use warren_model::features::{HAS_EDITING, HAS_LARGE, HAS_LEASES, MAINLINE, TRANSFERS};
use warren_rooms::{ReviseAction, RoomError};

use super::{ClientTask, Command, FileCommand, Refusal};

/// The kind of a client, and its permissions. Only a local client may name a path of the node's machine.
#[derive(Clone, Copy)]
pub enum Authority {
    /// The node's user, or a program on the node's machine.
    Local,
    /// The web page. It may pair and grant permissions if `may_grant`, and edit, delete and unsend the node's
    /// messages if `may_edit`.
    Page { may_grant: bool, may_edit: bool },
    /// The web page with a token of version 0.2, which may neither grant, edit nor download files.
    LimitedPage,
    /// A peer that controls this node. It may neither grant nor edit.
    Operator { may_download: bool },
}

/// Where an admitted command comes from, for the checks that need the node's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Local,
    /// A page that may grant permissions, if the command changes them. Such a page may remove an owner.
    GrantingPage,
    /// An operator, or a page in any other case.
    Remote,
}

impl Authority {
    /// Checks whether the client may give a command, as far as the command alone shows that.
    pub(super) fn admit(self, command: &Command) -> Result<Origin, Refusal> {
        let cannot_edit = |why: &str| RoomError::NotChangeable(why.into()).into();
        let cannot_download = |remedy: &str| {
            Refusal::File(format!("no permission to download files; on the node's machine, {remedy}"))
        };
        let edits = match command {
            // A reply changes no existing message.
            Command::Revise(request) => HAS_EDITING && !matches!(request.action, ReviseAction::Reply(_)),
            _ => HAS_EDITING && matches!(command, Command::Unsend { .. }),
        };
        let downloads = HAS_LARGE
            && TRANSFERS.is_built
            && matches!(command, Command::ClientTask(ClientTask::Download { .. }));
        Err(match self {
            Self::Local => return Ok(Origin::Local),
            Self::Page { may_grant: true, .. } if command.changes_permissions() => {
                return Ok(Origin::GrantingPage);
            }
            Self::Operator { .. } if MAINLINE.is_built && matches!(command, Command::Mainline(_)) => {
                Refusal::Mainline(
                    "operators cannot turn the mainline DHT on or off; do that on the node's machine",
                )
            }
            Self::Operator { .. } if edits => {
                cannot_edit("operators cannot edit or delete messages; do that on the node's machine")
            }
            Self::Page { may_edit: false, .. } | Self::LimitedPage if edits => cannot_edit(
                "this token predates editing, and cannot edit or delete messages; delete the file web-token, \
                 restart the node, and open the URL that it logs",
            ),
            Self::Operator { may_download: false } if downloads => {
                cannot_download("run 'warren allow PEER operator'")
            }
            Self::LimitedPage if downloads => {
                cannot_download("delete the file web-token, and restart the node")
            }
            _ if HAS_LEASES && matches!(command, Command::File(FileCommand::Send { .. }, _)) => {
                Refusal::File(
                    "the page and operators cannot name a path on the node's machine; use send_copy".into(),
                )
            }
            _ if command.is_allowed_remotely() => return Ok(Origin::Remote),
            _ => Refusal::LocalOnly,
        })
    }
}
