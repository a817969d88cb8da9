//! The files that say who may use the MQTT server, in mosquitto's formats, and their way to the running server.

use std::{num::NonZeroU32, sync::Arc, task::Context};

use futures::task::AtomicWaker;

use super::{MqttPaths, MqttUser};
use crate::{
    base::{
        base64,
        hash::sha256_of_secret,
        model::{Pattern, spelling::is_quote},
        mutex::Mutex,
        standard_streams::print_error,
        text_input::{self, entries, without_comment},
    },
    engine::settings::limits,
    net::transport::{Chain, ServerConfig},
};

/// What the files say.
#[derive(Default)]
pub(crate) struct MqttAccess {
    /// Empty: clients need no password.
    pub(crate) users: Vec<MqttUser>,
    /// `None`: each client may read and write each topic.
    pub(crate) acl: Option<Vec<AclLine>>,
    /// `None`: clients connect without TLS.
    pub(crate) certificate: Option<CertificateFiles>,
    /// What those files have, if they can be used.
    pub(crate) tls: Option<Arc<ServerConfig>>,
}

/// The paths of `--mqtt-cert` and `--mqtt-key`.
#[derive(Clone)]
pub(crate) struct CertificateFiles {
    cert: String,
    key: String,
}

/// Of each file its option and its hash, to tell which ones a reload changes.
type Hashes = Vec<(&'static str, [u8; 32])>;

/// A line `topic` or `pattern` of the ACL file.
#[derive(Clone)]
pub(crate) struct AclLine {
    /// Whose topic it is; empty for clients without a user name. `None`: it is a pattern, for all clients.
    pub(crate) user: Option<String>,
    /// [`Self::READ`] and [`Self::WRITE`]. A line `deny` has neither.
    pub(crate) rights: u8,
    pub(crate) filter: Pattern,
}

impl AclLine {
    pub(crate) const READ: u8 = 1;
    pub(crate) const WRITE: u8 = 2;
}

/// The files as they were read. The server has a clone, by which it gets them and those of each reload.
#[derive(Clone, Default)]
pub(crate) struct MqttFiles {
    hashes: Hashes,
    /// Why the certificate could not be used, until the server has one.
    obstacle: Arc<Mutex<Option<String>>>,
    /// What the server has not taken yet, and its task.
    unread: Arc<(Mutex<Option<MqttAccess>>, AtomicWaker)>,
}

impl std::fmt::Debug for MqttFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

impl MqttFiles {
    /// Reads the files. Also returns the users. A certificate that cannot be used is only an [obstacle](Self::obstacle):
    /// other programs replace it, and the node may be the only way into its machine.
    pub(crate) fn read(paths: &MqttPaths<'_>) -> Result<(Self, Vec<MqttUser>), String> {
        let mut all = MqttFiles::default();
        let mut access = MqttAccess::default();
        if let Some(path) = paths.users {
            read_file("mqtt-users", path, &mut all.hashes, |text| users(&mut access, path, text))?;
        }
        if let Some(path) = paths.acl {
            read_file("mqtt-acl", path, &mut all.hashes, |text| acl(&mut access, text))?;
        }
        if let Some((cert, key)) = paths.cert.zip(paths.key) {
            let files = access.certificate.insert(CertificateFiles { cert: cert.into(), key: key.into() });
            match files.read(&mut all.hashes) {
                Ok(tls) => access.tls = Some(tls),
                Err(why) => *all.obstacle.lock() = Some(why),
            }
        }
        let users = access.users.clone();
        all.replace(Some(access));
        Ok((all, users))
    }

    /// Why the server cannot speak TLS, although it has to.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle.lock().clone()
    }

    pub(crate) fn end_obstacle(&self) {
        *self.obstacle.lock() = None;
    }

    /// Passes the files of a reload on to the server, and adds the options of those that differ to `changed`.
    pub(crate) fn follow(&mut self, new: &MqttFiles, changed: &mut Vec<String>) {
        for file @ (option, _) in &new.hashes {
            if !self.hashes.contains(file) && !changed.iter().any(|other| other == option) {
                changed.push((*option).into());
            }
        }
        self.hashes = new.hashes.clone();
        self.replace(new.replace(None));
        self.unread.1.wake();
    }

    /// What the files say, once after each time that they were read.
    pub(crate) fn take(&self, cx: &Context<'_>) -> Option<MqttAccess> {
        self.unread.1.register(cx.waker());
        self.replace(None)
    }

    fn replace(&self, access: Option<MqttAccess>) -> Option<MqttAccess> {
        std::mem::replace(&mut *self.unread.0.lock(), access)
    }
}

impl CertificateFiles {
    pub(crate) fn read(&self, hashes: &mut Hashes) -> Result<Arc<ServerConfig>, String> {
        let chain = read_file("mqtt-cert", &self.cert, hashes, certificates)?;
        let mismatch = "it is not the key of --mqtt-cert, in PEM and without a passphrase";
        read_file("mqtt-key", &self.key, hashes, |text| chain.with_key(text).ok_or(mismatch.into()))
    }
}

fn read_file<T>(
    option: &'static str,
    path: &str,
    hashes: &mut Hashes,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, String> {
    text_input::read(&crate::base::files::os_text::decode(path), limits::MQTT_USERS_BYTES)
        .inspect(|text| hashes.push((option, sha256_of_secret(text))))
        .and_then(|text| parse(&text))
        .map_err(|why| format!("--{option} '{path}' cannot be used: {why}"))
}

fn users(access: &mut MqttAccess, path: &str, text: &str) -> Result<(), String> {
    for (number, line) in entries(text) {
        let (name, hash) = match line.split_once(':') {
            Some((name, hash)) => (name, without_comment(hash)),
            None if line.contains('$') => {
                return Err(format!("line {number} has no colon between the name and the hash"));
            }
            // mosquitto skips such a line, too.
            None => continue,
        };
        let name = name.trim();
        if name.starts_with(is_quote) {
            print_error(&format!("'{path}', line {number}: the quotes are a part of the user name {name}"));
        }
        // The hash is not quoted: it may be a password.
        access.users.push(user(name, hash.split(':').next().unwrap_or(hash).trim()).ok_or_else(|| {
            format!(
                "line {number} is not a user with a hash $6$, or $7$ of at most {} iterations; set the password of \
                 '{name}' again: mosquitto_passwd -H sha512-pbkdf2 '{path}' '{name}'",
                limits::MQTT_ITERATIONS
            )
        })?);
    }
    if access.users.is_empty() { Err("it has no user; use mosquitto_passwd".into()) } else { Ok(()) }
}

fn user(name: &str, hash: &str) -> Option<MqttUser> {
    let (iterations, rest) = match hash.strip_prefix("$6$") {
        Some(rest) => (MqttUser::SALTED_SHA512, rest),
        None => {
            let (count, rest) = hash.strip_prefix("$7$")?.split_once('$')?;
            (NonZeroU32::new(count.parse().ok().filter(|count| *count <= limits::MQTT_ITERATIONS)?)?, rest)
        }
    };
    let (salt, hash) = rest.split_once('$')?;
    let hash = base64::decode(hash).filter(|hash| hash.len() == 64 && !name.is_empty())?;
    Some(MqttUser { name: name.into(), iterations, salt: base64::decode(salt)?, hash })
}

fn acl(access: &mut MqttAccess, text: &str) -> Result<(), String> {
    let lines = access.acl.insert(Vec::new());
    let mut user = "";
    for (number, line) in entries(text) {
        let (word, rest) = first_word(line);
        match word.to_ascii_lowercase().as_str() {
            "user" if access.users.iter().any(|user| user.name == rest) => user = rest,
            "user" if !rest.is_empty() => user = without_comment(rest),
            word => lines.push(acl_line(word, rest, user).ok_or_else(|| {
                format!(
                    "line {number}, '{line}', is not 'user NAME', nor 'topic' or 'pattern' with \
                     [read|write|readwrite|deny] and a topic filter"
                )
            })?),
        }
    }
    Ok(())
}

fn acl_line(word: &str, rest: &str, user: &str) -> Option<AclLine> {
    let (first, filter) = first_word(rest);
    let (rights, filter) = match first.to_ascii_lowercase().as_str() {
        _ if filter.is_empty() => (AclLine::READ | AclLine::WRITE, first),
        "readwrite" => (AclLine::READ | AclLine::WRITE, filter),
        "read" => (AclLine::READ, filter),
        "write" => (AclLine::WRITE, filter),
        "deny" => (0, filter),
        // A mistyped right before the filter `#` is no topic with a comment.
        _ if first.contains('/') && filter.starts_with('#') => (AclLine::READ | AclLine::WRITE, first),
        _ => return None,
    };
    let user = match word {
        "topic" => Some(user.into()),
        "pattern" => None,
        _ => return None,
    };
    Some(AclLine { user, rights, filter: without_comment(filter).parse().ok()? })
}

fn certificates(text: &str) -> Result<Chain, String> {
    Ok(Chain::read(text).ok_or(
        "it has no certificate in PEM whose key is on P-256; get one with certbot --key-type ecdsa, or make one: \
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj /CN=HOST \
         -addext subjectAltName=DNS:HOST -keyout mqtt.key -out mqtt.crt",
    )?)
}

/// The first word and the rest.
fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim())
}
