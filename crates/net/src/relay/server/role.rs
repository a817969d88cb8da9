//! Decides what a peer may request from a relay that serves only the members of its node's private rooms.
//!
//! The node gives each connected peer a [`Role`]. A public relay ignores the roles.

/// The ID of a private room. The relay only compares these IDs.
type RoomId = [u8; 16];

/// A peer's relation to the node that relays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The peer gets nothing, and does not see the relay's protocol.
    #[default]
    Stranger,
    /// The peer has proved an invitation to these rooms, but no owner has listed it yet. It gets no
    /// reservation, and only small circuits to the members of these rooms.
    Invited(Vec<RoomId>),
    /// The peer is a member of these rooms. The list is empty for a contact that is in no room.
    Member(Vec<RoomId>),
}

impl Role {
    pub(super) fn is_member(&self) -> bool {
        matches!(self, Role::Member(_))
    }

    pub(super) fn is_invited(&self) -> bool {
        matches!(self, Role::Invited(_))
    }

    /// Whether a peer with this role may open a circuit to a peer with the role `target`.
    pub(super) fn may_reach(&self, target: &Role) -> bool {
        match (self, target) {
            (Role::Member(_), Role::Member(_)) => true,
            (Role::Invited(invited_to), Role::Member(rooms)) => {
                invited_to.iter().any(|room| rooms.contains(room))
            }
            _ => false,
        }
    }

    /// Whether this role allows less than the `former` one.
    pub(super) fn is_below(&self, former: &Role) -> bool {
        match self {
            Role::Stranger => *former != Role::Stranger,
            Role::Invited(_) => former.is_member(),
            Role::Member(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEN: RoomId = [1; 16];
    const ATTIC: RoomId = [2; 16];

    #[test]
    fn both_ends_have_to_be_members_or_contacts() {
        let served = [Role::Member(vec![DEN]), Role::Member(vec![ATTIC]), Role::Member(Vec::new())];
        for one in &served {
            assert!(served.iter().all(|other| one.may_reach(other)));
            assert!(!one.may_reach(&Role::Stranger) && !Role::Stranger.may_reach(one));
            assert!(!one.may_reach(&Role::Invited(vec![DEN])));
        }
    }

    #[test]
    fn an_invitation_reaches_only_the_members_of_its_room() {
        let invited = Role::Invited(vec![DEN]);
        assert!(invited.may_reach(&Role::Member(vec![ATTIC, DEN])));
        for other in [Role::Member(vec![ATTIC]), Role::Member(Vec::new()), invited.clone(), Role::Stranger] {
            assert!(!invited.may_reach(&other), "{other:?}");
        }
    }

    #[test]
    fn the_roles_are_ordered() {
        let roles = [Role::Stranger, Role::Invited(vec![DEN]), Role::Member(vec![DEN])];
        for (rank, role) in roles.iter().enumerate() {
            for (former_rank, former) in roles.iter().enumerate() {
                assert_eq!(role.is_below(former), rank < former_rank, "{role:?} after {former:?}");
            }
        }
    }
}
