//! Decides which topics a client may read and write. The rules come from `--mqtt-acl`, and are applied as
//! mosquitto applies its ACL file.

use warren_engine::settings::AclLine;
use warren_model::Pattern;

use crate::{packet::has_wildcard, subscriptions};

/// One client's topic filters, each with the permission bits that it grants, or 0 for a denial. The first
/// filter that grants or denies an access decides. The default, without an ACL, allows everything.
#[derive(Default)]
pub(crate) struct Permissions(Option<Vec<(Pattern, u8)>>);

impl Permissions {
    /// Selects the rules for a client. `user` is empty for an anonymous client, and `client` is the client
    /// identifier.
    pub(crate) fn new(acl: Option<&[AclLine]>, user: &str, client: &str) -> Self {
        let Some(acl) = acl else { return Permissions(None) };
        let mut rules = Vec::new();
        // A user's own topics come before the patterns for all users. Within each group, denials come first.
        // Each round selects the lines of one owner, where `None` is all users, and either the denials or the
        // grants.
        'rounds: for (owner, denies) in [(Some(user), true), (Some(user), false), (None, true), (None, false)]
        {
            for line in
                acl.iter().filter(|line| line.user.as_deref() == owner && (line.permissions == 0) == denies)
            {
                let text = line.filter.as_str();
                let filter = match owner {
                    Some(_) => Some(line.filter.clone()),
                    // A line for all users is a pattern, in which `%c` is the client and `%u` the user.
                    // A name with a wildcard would widen the pattern.
                    None if has_wildcard(user) || has_wildcard(client) => None,
                    None if user.is_empty() && text.contains("%u") => continue,
                    None => text.replace("%c", client).replace("%u", user).parse().ok(),
                };
                match filter {
                    Some(filter) => rules.push((filter, line.permissions)),
                    // Grant nothing after a denial that cannot be checked.
                    None if denies => break 'rounds,
                    None => {}
                }
            }
        }
        Permissions(Some(rules))
    }

    pub(crate) fn may_read(&self, topic: &str) -> bool {
        self.decide(topic, AclLine::READ) == Some(true)
    }

    pub(crate) fn may_write(&self, topic: &str) -> bool {
        self.decide(topic, AclLine::WRITE) == Some(true)
    }

    /// Whether a subscription is accepted. Only a filter without wildcards that a rule denies is refused.
    /// Other subscriptions succeed, but get no messages that the client may not read.
    pub(crate) fn may_subscribe(&self, filter: &str) -> bool {
        has_wildcard(filter) || self.decide(filter, AclLine::READ) != Some(false)
    }

    /// Returns whether the first applicable rule grants the access, or `None` if no rule grants or denies it.
    fn decide(&self, topic: &str, wanted: u8) -> Option<bool> {
        let Some(rules) = &self.0 else { return Some(true) };
        let mut deciding =
            rules.iter().filter(|(_, permissions)| *permissions == 0 || permissions & wanted != 0);
        deciding
            .find(|(filter, _)| subscriptions::matches(filter, topic))
            .map(|(_, permissions)| *permissions != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: u8 = AclLine::READ | AclLine::WRITE;

    #[test]
    fn the_first_line_that_decides_counts_in_the_order_of_mosquitto() {
        let acl = [
            (Some(""), AclLine::READ, "#"),
            (Some("ada"), BOTH, "home/#"),
            (Some("ada"), 0, "home/safe"),
            (Some("ada"), AclLine::READ, "$SYS/#"),
            (None, BOTH, "own/%u/#"),
            (None, AclLine::WRITE, "state/%c"),
            (None, 0, "+/+/key"),
        ]
        .map(|(user, permissions, filter): (Option<&str>, _, _)| AclLine {
            user: user.map(Into::into),
            permissions,
            filter: filter.parse().expect("a filter"),
        });
        for (user, client, topic, expected) in [
            ("", "c", "home/door", (true, false)),
            ("", "c", "$SYS/uptime", (false, false)),
            ("", "c", "own//x", (true, false)),
            ("", "c", "state/c", (true, true)),
            ("bob", "c", "home/door", (false, false)),
            ("ada", "c", "home/door", (true, true)),
            ("ada", "c", "home/safe", (false, false)),
            ("ada", "c", "$SYS/uptime", (true, false)),
            ("ada", "c", "home/door/key", (true, true)),
            ("ada", "c", "own/ada/key", (false, false)),
            ("ada", "c", "own/ada/x", (true, true)),
            ("ada", "c", "own/bob/x", (false, false)),
            ("+", "c", "own/bob/x", (false, false)),
            ("ada", "#", "state/c", (false, false)),
            ("ada", "#", "home/door", (true, true)),
        ] {
            let permissions = Permissions::new(Some(&acl), user, client);
            assert_eq!(
                (permissions.may_read(topic), permissions.may_write(topic)),
                expected,
                "{user} {client} {topic}"
            );
        }
        assert!(
            !Permissions::new(Some(&[]), "ada", "c").may_read("t") && Permissions::default().may_write("t")
        );
    }
}
