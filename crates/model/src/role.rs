//! The roles in a private room. Builds without private rooms have this type too, because commands refer to
//! it.

/// The role that an invitation to a private room grants to its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Member = 1,
    /// A member that also invites and removes others.
    Owner = 2,
    /// A node that stores the room's encrypted messages, but cannot read them.
    Keeper = 3,
}

impl Role {
    pub const ALL: [Role; 3] = [Role::Member, Role::Owner, Role::Keeper];

    /// Returns the role's name, for users and programs.
    pub fn word(self) -> &'static str {
        match self {
            Role::Member => "member",
            Role::Owner => "owner",
            Role::Keeper => "keeper",
        }
    }
}
