//! Passes the users and the ACL to the running server even if their files have errors, so that no error keeps a
//! deleted user or topic in force. A file that cannot be read permits nothing.

use warren_base::text_input::{self, entries};

use super::{AclLine, MqttAccess, MqttFiles, MqttUser, acl, parse_users};
use crate::{
    files::{self, os_text},
    settings::limits,
};

impl MqttFiles {
    /// Reads these files, and passes their valid lines to the server. `None` stands for the file that the server has,
    /// if any, since only a configuration without errors may lift a restriction.
    pub fn follow(&self, users_path: Option<&str>, acl_path: Option<&str>) {
        let users = users_path.or(self.users_path.as_deref()).map(valid_users).unwrap_or_default();
        let in_force = self.pending.acl.lock().clone();
        let acl = match acl_path.or(self.acl_path.as_deref()) {
            Some(path) => Some(valid_acl(path, &users, in_force)),
            None => in_force,
        };
        self.pass(users, acl);
    }

    /// Makes the server disconnect and refuse all clients.
    pub fn admit_nobody(&self) {
        let acl = self.pending.acl.lock().clone();
        self.pass(vec![nobody()], acl);
    }

    fn pass(&self, users: Vec<MqttUser>, acl: Option<Vec<AclLine>>) {
        self.pending.acl.lock().clone_from(&acl);
        let mut pending = self.pending.access.lock();
        // Content that the server has not taken yet may have its certificate.
        let access = pending.get_or_insert_with(|| MqttAccess { keeps_tls: true, ..MqttAccess::default() });
        access.users = users;
        access.acl = acl;
        drop(pending);
        self.pending.server_waker.wake();
    }
}

/// Returns the users of the valid lines of a password file.
fn valid_users(path: &str) -> Vec<MqttUser> {
    let mut access = MqttAccess::default();
    for (_, line) in entries(&read(path)) {
        // The rest of the reload reports the error.
        let _ = parse_users(&mut access, path, line);
    }
    if access.users.is_empty() { vec![nobody()] } else { access.users }
}

/// Returns the rules of an ACL file. An invalid line may be a denial, or begin the rules of another user. So a file
/// with errors grants only what is `in_force` already, and lifts no denial.
fn valid_acl(path: &str, users: &[MqttUser], in_force: Option<Vec<AclLine>>) -> Vec<AclLine> {
    let text = read(path);
    if let Ok(rules) = acl::parse(&text, users) {
        return rules;
    }
    let saved = acl::valid_rules(&text, users);
    let Some(mut rules) = in_force else { return saved };
    rules.retain(|rule| rule.permissions == 0 || saved.contains(rule));
    for rule in saved {
        if rule.permissions == 0 && !rules.contains(&rule) {
            rules.push(rule);
        }
    }
    rules
}

/// Returns the text of a file, which is empty if the file cannot be read.
fn read(path: &str) -> String {
    let bytes = files::read_any(&os_text::decode(path), limits::MQTT_USERS_BYTES).unwrap_or_default();
    // The last line of a file that is too large is cut off, and might mean something else.
    if bytes.len() as u64 > limits::MQTT_USERS_BYTES { String::new() } else { text_input::decode(&bytes) }
}

/// Returns a user whose hash fits no password. A server without any user would admit everybody.
fn nobody() -> MqttUser {
    MqttUser { name: String::new(), iterations: MqttUser::SALTED_SHA512, salt: Vec::new(), hash: Vec::new() }
}
