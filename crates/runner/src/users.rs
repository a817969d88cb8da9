//! Looks up the users of this machine. A static program has no name service, so this reads `/etc/passwd`.

use std::path::PathBuf;

use warren_base::files;

/// An entry of `/etc/passwd`.
#[derive(Debug, PartialEq, Eq)]
pub struct User {
    pub name: String,
    pub id: u32,
    pub group: u32,
    pub home: PathBuf,
}

impl User {
    pub fn named(name: &str) -> Option<Self> {
        Self::find(&|user| user.name == name)
    }

    pub fn with_id(id: u32) -> Option<Self> {
        Self::find(&|user| user.id == id)
    }

    fn find(is_wanted: &dyn Fn(&User) -> bool) -> Option<Self> {
        files::system_text("/etc/passwd").lines().filter_map(Self::parse).find(is_wanted)
    }

    /// Parses a line of the form `NAME:PASSWORD:UID:GID:COMMENT:HOME:SHELL`.
    fn parse(line: &str) -> Option<Self> {
        let [name, _, id, group, _, home, ..] = line.split(':').collect::<Vec<_>>()[..] else { return None };
        Some(User { name: name.into(), id: id.parse().ok()?, group: group.parse().ok()?, home: home.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_entry_is_a_user() {
        let expected = User { name: "jobs".into(), id: 990, group: 991, home: "/srv".into() };
        assert_eq!(User::parse("jobs:x:990:991::/srv:/bin/false"), Some(expected));
        assert_eq!(User::parse("jobs:x:990"), None);
    }
}
