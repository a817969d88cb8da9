//! The greeting that each end of a pairing sends once the other end has proved that it knows the code.
//!
//! A greeting has four lines: the sender's name, the permissions that it grants, an invitation to a private
//! room, and [`RECEIPT`]. The second and third may be empty.

use libp2p::PeerId;
use warren_model::{Invitation, Nick, Permission, roster_name::RosterName};

use crate::node::{limits, nick_of};

/// The word by which a sender announces that it acknowledges the host's verdict. A host of the previous
/// release refuses a guest without it.
const RECEIPT: &str = "receipt";

/// A received greeting. The other end has chosen its contents, so each part is checked when it is used.
pub(super) struct Greeting<'a> {
    name: &'a str,
    permissions: &'a str,
    invitation: &'a str,
}

impl<'a> Greeting<'a> {
    /// Returns the text of a greeting to send.
    pub(super) fn compose(name: &str, permissions: &[Permission], invitation: Option<&Invitation>) -> String {
        let mut text = format!("{name}\n");
        for permission in permissions {
            text += &format!("{permission} ");
        }
        text += "\n";
        if let Some(invitation) = invitation {
            text += &invitation.to_string();
        }
        text + "\n" + RECEIPT
    }

    /// Splits a received greeting. Missing lines count as empty, and further lines are ignored.
    pub(super) fn parse(text: &'a str) -> Self {
        let mut lines = text.split('\n');
        let mut next = || lines.next().unwrap_or_default();
        Greeting { name: next(), permissions: next(), invitation: next() }
    }

    /// Returns a name for the sender as a contact. `roster_name` is the name, such as `ada/phone`, that the
    /// sender gets in the list of members of a private room. It consists of a person and a device.
    pub(super) fn nick(&self, sender: &PeerId, roster_name: Option<&RosterName>) -> Nick {
        let name = match roster_name {
            // If the sender calls itself `ada` and is `ada/phone` in the room, the contact becomes
            // `ada-phone`. A contact named `ada` would hide that person's other devices.
            Some(roster_name) if roster_name.is_of(self.name) => {
                format!("{}-{}", self.name, roster_name.device().unwrap_or("device"))
            }
            _ => self.name.into(),
        };
        name.parse().unwrap_or_else(|_| nick_of(sender))
    }

    /// Returns the permissions that the sender grants, without those that this release does not know.
    pub(super) fn permissions(&self) -> impl Iterator<Item = Permission> {
        self.permissions.split(' ').take(limits::PAIRING_PERMISSIONS).filter_map(|word| word.parse().ok())
    }

    pub(super) fn has_invitation(&self) -> bool {
        !self.invitation.is_empty()
    }

    /// Returns the invitation, if there is a valid one to a private room.
    pub(super) fn invitation(&self) -> Option<Invitation> {
        let invitation: Invitation = self.invitation.parse().ok()?;
        // A leaf's invitation would make the other end this node's hub, which may have permissions.
        let is_for_member = invitation.secret.as_ref().is_some_and(|secret| !secret.is_leaf);
        is_for_member.then_some(invitation)
    }
}

#[cfg(test)]
mod tests {
    use warren_base::testing::peer;
    use warren_model::{
        Role, Secret, features,
        testing::{nick, room},
    };

    use super::*;

    #[test]
    fn a_greeting_carries_the_name_and_the_permissions() {
        let text = Greeting::compose("pi", &[Permission::Files, Permission::Operator], None);
        assert_eq!(text, "pi\nfiles operator \n\nreceipt");
        let greeting = Greeting::parse(&text);
        assert_eq!(greeting.nick(&peer(1), None), nick("pi"));
        assert!(greeting.permissions().eq([Permission::Files, Permission::Operator]));
    }

    #[test]
    fn unusable_parts_are_left_out() {
        let public = Invitation { room: room("den"), addrs: Vec::new(), secret: None };
        let text = format!("\nfiles everything\n{public}");
        let greeting = Greeting::parse(&text);
        assert_eq!(greeting.nick(&peer(1), None), nick_of(&peer(1)));
        assert!(greeting.permissions().eq([Permission::Files]));
        assert!(greeting.invitation().is_none());
    }

    #[test]
    fn a_pairing_makes_a_member_but_never_a_leaf() {
        for is_leaf in [false, true] {
            let mut secret = Secret::new(Role::Member, 1_800_000_000, [1; 16], [2; 16], b"a key");
            secret.is_leaf = is_leaf;
            let invitation = Invitation { room: room("den"), addrs: Vec::new(), secret: Some(secret) };
            let greeting = Greeting::compose("pi", &[], Some(&invitation));
            assert_eq!(
                Greeting::parse(&greeting).invitation().is_some(),
                features::PRIVATE.is_built && !is_leaf
            );
        }
    }

    #[test]
    fn a_contact_does_not_get_the_name_of_its_person() {
        let roster_name = "ada/phone".parse().ok();
        assert_eq!(Greeting::parse("ada").nick(&peer(1), roster_name.as_ref()), nick("ada-phone"));
    }
}
