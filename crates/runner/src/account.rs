//! Looks up the user that jobs run as.

use warren_base::files;

use crate::users::User;

/// The groups through which distributions give access to hardware.
const HARDWARE_GROUPS: [&str; 10] =
    ["audio", "dialout", "gpio", "i2c", "input", "plugdev", "render", "spi", "uucp", "video"];

/// The identity of a user, for starting a program.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Account {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "2")]
    pub user: u32,
    #[prost(uint32, tag = "3")]
    pub group: u32,
    /// The supplementary groups, such as those that give access to a board's hardware.
    #[prost(uint32, repeated, tag = "4")]
    pub groups: Vec<u32>,
}

impl Account {
    /// Finds a user by name or number.
    pub fn find(word: &str) -> Result<Self, String> {
        match User::named(word).or_else(|| User::with_id(word.parse().ok()?)) {
            None => Err(format!("--user '{word}' is not in /etc/passwd; create that user first")),
            Some(_) if !rustix::process::geteuid().is_root() => {
                Err(format!("--user '{word}' needs root; use sudo"))
            }
            Some(User { name, id, group, .. }) => {
                let groups = groups_of(&name, &files::system_text("/etc/group"));
                Ok(Account { name, user: id, group, groups })
            }
        }
    }

    /// Returns the user for the confined jobs of a runner that is root. A job of root could leave its confinement
    /// through the disk's device, /etc or the service manager, even without capabilities.
    pub(crate) fn in_place_of_root() -> Option<Self> {
        if default_confined_user() == rustix::process::geteuid().as_raw() {
            return None;
        }
        let mut groups = Vec::new();
        for [name, _, group, _] in files::system_text("/etc/group").lines().filter_map(fields) {
            if HARDWARE_GROUPS.contains(&name) {
                groups.extend(group.parse::<u32>());
            }
        }
        Some(Account { name: "nobody".into(), user: NOBODY, group: NOBODY, groups })
    }
}

/// Returns the groups that list a user as a member. `groups` is the text of `/etc/group`.
fn groups_of(user: &str, groups: &str) -> Vec<u32> {
    let mut found = Vec::new();
    for [_, _, group, members] in groups.lines().filter_map(fields) {
        if members.split(',').any(|member| member == user) {
            found.extend(group.parse::<u32>());
        }
    }
    found
}

/// Splits a line of `/etc/group`, which has the form `NAME:PASSWORD:GID:MEMBERS`.
fn fields(line: &str) -> Option<[&str; 4]> {
    let mut fields = line.split(':');
    Some([fields.next()?, fields.next()?, fields.next()?, fields.next()?])
}
/// The user and the group `nobody`. The kernel also shows this ID for each user that a user namespace does not map.
pub const NOBODY: u32 = 65534;

/// Returns the user of the confined jobs of a runner without `--user`, which is `nobody` in place of root.
pub fn default_confined_user() -> u32 {
    // The root of a user namespace with a single user is an ordinary user outside, and can become no other.
    let is_only_user = files::system_text("/proc/self/uid_map").split_whitespace().skip(2).eq(["1"]);
    let user = rustix::process::geteuid();
    if user.is_root() && !is_only_user { NOBODY } else { user.as_raw() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_has_its_own_groups_and_no_others() {
        let groups = "sudo:x:27:jobsite\ngpio:x:997:pi,jobs\njobs:x:991:\n";
        assert_eq!(groups_of("jobs", groups), [997]);
    }
}
