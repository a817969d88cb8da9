//! The roles in a private room. Builds without private rooms know them, too: commands name them.

/// What an invitation to a private room makes of its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Member = 1,
    /// A member that also invites and removes others.
    Owner = 2,
    /// It keeps what it cannot read.
    Keeper = 3,
}

impl Role {
    pub const ALL: [Role; 3] = [Role::Member, Role::Owner, Role::Keeper];

    /// Its name for people and programs.
    pub fn word(self) -> &'static str {
        match self {
            Role::Member => "member",
            Role::Owner => "owner",
            Role::Keeper => "keeper",
        }
    }
}
