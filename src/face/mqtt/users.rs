//! Which clients may connect. Pure.

use std::net::IpAddr;

use ring::pbkdf2;

use super::Uptime;
use crate::{config::MqttUser, limits};

#[derive(Default)]
pub(super) struct Users {
    /// Empty: all clients may.
    known: Vec<MqttUser>,
    /// Addresses that gave a wrong password, and may not try again before `pardon`.
    suspects: Vec<Option<IpAddr>>,
    /// Addresses that gave a right password, the latest last. They do not pause for the guesses of others.
    proven: Vec<Option<IpAddr>>,
    pub(super) pardon: Option<Uptime>,
}

impl Users {
    pub(super) fn new(known: Vec<MqttUser>) -> Self {
        Users { known, ..Users::default() }
    }

    pub(super) fn poll(&mut self, now: Uptime) {
        if self.pardon.take_if(|pardon| *pardon <= now).is_some() {
            self.suspects.clear();
        }
    }

    /// Whether a password from an address is checked now.
    pub(super) fn may_try(&self, from: Option<IpAddr>) -> bool {
        (self.suspects.len() < limits::MQTT_SUSPECTS || self.proven.contains(&from))
            && !self.suspects.contains(&from)
    }

    /// The index of the user, if the password is right.
    pub(super) fn check(
        &mut self,
        name: &str,
        password: &[u8],
        from: Option<IpAddr>,
        now: Uptime,
    ) -> Option<usize> {
        let at = self.known.iter().position(|user| user.name == name);
        // An unknown name takes as long as a known one.
        let Some(MqttUser { iterations, salt, hash, .. }) = self.known.get(at.unwrap_or(0)) else {
            return Some(0);
        };
        let user = pbkdf2::verify(pbkdf2::PBKDF2_HMAC_SHA512, *iterations, salt, password, hash).ok().and(at);
        if user.is_none() {
            self.suspects.push(from);
            self.pardon.get_or_insert(now.after(limits::MQTT_RETRY));
        } else if !self.proven.contains(&from) {
            if self.proven.len() >= limits::MQTT_CONNECTIONS {
                self.proven.remove(0);
            }
            self.proven.push(from);
        }
        user
    }
}
