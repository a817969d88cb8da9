//! Checks the passwords of clients against `--mqtt-users`, and slows down guessing: an address that gives a
//! wrong password is blocked for a moment.

use std::net::IpAddr;

use ring::{digest, pbkdf2};
use warren_engine::settings::{AclLine, MqttUser};

use crate::{Uptime, limits, permissions::Permissions};

/// Limit on the addresses that are blocked after a wrong password. While it is reached, all addresses that
/// have never sent a right password are blocked.
const MQTT_SUSPECTS: usize = 16;

#[derive(Default)]
pub(crate) struct Users {
    /// The users of the password file. If there are none, all clients may connect.
    pub known: Vec<MqttUser>,
    /// The lines of `--mqtt-acl`. With `None`, clients may use all topics.
    pub acl: Option<Vec<AclLine>>,
    /// Addresses that gave a wrong password, and may not try again before `blocked_until`. `None` stands for
    /// all clients whose socket has no IP address.
    blocked: Vec<Option<IpAddr>>,
    /// Addresses that gave a right password, the latest last. They are not blocked for the guesses of others.
    authenticated: Vec<Option<IpAddr>>,
    /// When the blocked addresses may try again.
    pub(crate) blocked_until: Option<Uptime>,
}

impl Users {
    pub(crate) fn new(known: Vec<MqttUser>) -> Self {
        Users { known, ..Users::default() }
    }

    /// Unblocks the addresses when their time is up.
    pub(crate) fn poll(&mut self, now: Uptime) {
        if self.blocked_until.take_if(|blocked_until| *blocked_until <= now).is_some() {
            self.blocked.clear();
        }
    }

    /// Whether a password from an address may be checked now. While too many addresses are blocked, only
    /// those that have given a right password may try.
    pub(crate) fn may_try(&self, from: Option<IpAddr>) -> bool {
        (self.blocked.len() < MQTT_SUSPECTS || self.authenticated.contains(&from))
            && !self.blocked.contains(&from)
    }

    pub(crate) fn permissions(&self, user: &str, client: &str) -> Permissions {
        Permissions::new(self.acl.as_deref(), user, client)
    }

    /// Whether a password that was right for the users `before` a reload is still right.
    pub(crate) fn still_admits(&self, name: &str, password: &[u8], before: &[MqttUser]) -> bool {
        if self.known.is_empty() {
            return true;
        }
        let Some(user) = find(&self.known, name) else { return false };
        let is_hash_unchanged = find(before, name).is_some_and(|old| old.hash == user.hash);
        is_hash_unchanged || verify(user, password)
    }

    /// Checks a password. Returns the user name for the client's session, or `None` if the password is wrong.
    /// Without a password file and an ACL, names have no meaning, and the returned name is empty.
    pub(crate) fn check<'a>(
        &mut self,
        name: &'a str,
        password: &[u8],
        from: Option<IpAddr>,
        now: Uptime,
    ) -> Option<&'a str> {
        let Some(first) = self.known.first() else { return Some(if self.acl.is_some() { name } else { "" }) };
        let known = find(&self.known, name);
        // Verify against some user in any case, so that an unknown name takes as long as a known one.
        let is_valid = verify(known.unwrap_or(first), password) && known.is_some();
        if !is_valid {
            self.blocked.push(from);
            self.blocked_until.get_or_insert(now.after(limits::MQTT_RETRY));
        } else if !self.authenticated.contains(&from) {
            if self.authenticated.len() >= limits::MQTT_CONNECTIONS {
                self.authenticated.remove(0);
            }
            self.authenticated.push(from);
        }
        is_valid.then_some(name)
    }
}

fn find<'a>(users: &'a [MqttUser], name: &str) -> Option<&'a MqttUser> {
    users.iter().find(|user| user.name == name)
}

/// Checks a password against a user's hash, which is either PBKDF2 or a single salted SHA-512.
fn verify(MqttUser { iterations, salt, hash, .. }: &MqttUser, password: &[u8]) -> bool {
    if *iterations != MqttUser::SALTED_SHA512 {
        return pbkdf2::verify(pbkdf2::PBKDF2_HMAC_SHA512, *iterations, salt, password, hash).is_ok();
    }
    // The comparison is not constant-time, but can leak at most the hash, which is of no use without the
    // salt.
    digest::digest(&digest::SHA512, &[password, salt].concat()).as_ref() == hash
}
