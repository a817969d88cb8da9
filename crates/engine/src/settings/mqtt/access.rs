//! Reads the files that control access to the MQTT server: passwords and ACL in mosquitto's formats, and the
//! TLS certificate.
//!
//! [`MqttFiles`] passes their content to the running server, at the start and after each reload.

mod acl;
mod following;

use std::{collections::BTreeSet, num::NonZeroU32, sync::Arc, task::Context};

use futures::task::AtomicWaker;
use warren_base::{
    base64,
    hash::sha256_of_secret,
    mutex::Mutex,
    spelling::{is_invisible, is_quote},
    text_input::{self, entries, without_comment},
};
use warren_model::Pattern;
use warren_net::internal::transport::{Chain, ServerConfig};

use super::{MqttPaths, MqttUser};
use crate::settings::limits;

/// Maximum number of PBKDF2 iterations for a password, since the node does nothing else while it checks one.
/// `mosquitto_passwd` 2.0 uses 101.
const MQTT_ITERATIONS: u32 = 20_000;

/// The parsed content of the files.
#[derive(Default)]
pub struct MqttAccess {
    /// The users. If there are none, clients need no password.
    pub users: Vec<MqttUser>,
    /// The access control list. Without one, each client may read and write each topic.
    pub acl: Option<Vec<AclLine>>,
    /// The files for TLS. Without them, clients connect without TLS.
    pub certificate: Option<CertificateFiles>,
    /// The TLS configuration from those files, if they can be used.
    pub tls: Option<Arc<ServerConfig>>,
    /// Whether only the users and the ACL were read, so that the server's TLS stays as it is.
    pub keeps_tls: bool,
}

/// The paths of `--mqtt-cert` and `--mqtt-key`.
#[derive(Clone)]
pub struct CertificateFiles {
    cert: String,
    key: String,
}

/// The option and the hash of each file, to find out which files a reload has changed.
type Hashes = Vec<(&'static str, [u8; 32])>;

/// A line `topic` or `pattern` of the ACL file.
#[derive(Clone, PartialEq)]
pub struct AclLine {
    /// The user to whom a `topic` line applies, which is empty for clients without a user name. `None` for a
    /// `pattern` line, which applies to all clients.
    pub user: Option<String>,
    /// A combination of [`Self::READ`] and [`Self::WRITE`]. A `deny` line has neither.
    pub permissions: u8,
    pub filter: Pattern,
}

impl AclLine {
    pub const READ: u8 = 1;
    pub const WRITE: u8 = 2;
}

/// A handle to the files as they were last read. The server has a clone, through which it gets their content
/// at the start and after each reload.
#[derive(Clone, Default)]
pub struct MqttFiles {
    hashes: Hashes,
    /// The paths of `--mqtt-users` and `--mqtt-acl`.
    users_path: Option<String>,
    acl_path: Option<String>,
    /// Why the certificate could not be used, until the server has one.
    obstacle: Arc<Mutex<Option<String>>>,
    pending: Arc<PendingAccess>,
}

/// The content that the server has not taken yet, and the waker of the server's task.
#[derive(Default)]
struct PendingAccess {
    access: Mutex<Option<MqttAccess>>,
    server_waker: AtomicWaker,
    /// The ACL that the server was given last.
    acl: Mutex<Option<Vec<AclLine>>>,
}

impl std::fmt::Debug for MqttFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

impl MqttFiles {
    /// Reads the files, and also returns the users.
    ///
    /// An unusable certificate is not an error, only an [obstacle](Self::obstacle), so that the node still
    /// starts. Other programs replace the certificate and may break it, and the node may be the only way to
    /// reach its machine for a repair.
    pub fn read(paths: &MqttPaths<'_>) -> Result<(Self, Vec<MqttUser>), String> {
        let mut mqtt_files = MqttFiles {
            users_path: paths.users.map(Into::into),
            acl_path: paths.acl.map(Into::into),
            ..MqttFiles::default()
        };
        let mut access = MqttAccess::default();
        if let Some(path) = paths.users {
            read_file("mqtt-users", path, &mut mqtt_files.hashes, |text| {
                parse_users(&mut access, path, text)
            })?;
        }
        if let Some(path) = paths.acl {
            let parse = |text: &str| acl::parse(text, &access.users);
            access.acl = Some(read_file("mqtt-acl", path, &mut mqtt_files.hashes, parse)?);
        }
        if let Some((cert, key)) = paths.cert.zip(paths.key) {
            let files = access.certificate.insert(CertificateFiles { cert: cert.into(), key: key.into() });
            match files.read(&mut mqtt_files.hashes) {
                Ok(tls) => access.tls = Some(tls),
                Err(why) => *mqtt_files.obstacle.lock() = Some(why),
            }
        }
        let users = access.users.clone();
        mqtt_files.pending.acl.lock().clone_from(&access.acl);
        mqtt_files.swap_pending(Some(access));
        Ok((mqtt_files, users))
    }

    /// Returns why the server cannot use TLS, although it is configured to.
    pub fn obstacle(&self) -> Option<String> {
        self.obstacle.lock().clone()
    }

    /// Clears the obstacle, once the server has a usable certificate.
    pub fn clear_obstacle(&self) {
        *self.obstacle.lock() = None;
    }

    /// Passes the content of `new`, which a reload has read, to the server. For each file that has changed,
    /// adds the name of its option, such as `mqtt-acl`, to `changed`.
    pub(crate) fn adopt_reloaded(&mut self, new: &MqttFiles, changed: &mut Vec<String>) {
        for file @ (option, _) in &new.hashes {
            if !self.hashes.contains(file) && !changed.iter().any(|other| other == option) {
                changed.push((*option).into());
            }
        }
        self.hashes = new.hashes.clone();
        self.users_path.clone_from(&new.users_path);
        self.acl_path.clone_from(&new.acl_path);
        let acl = new.pending.acl.lock().take();
        *self.pending.acl.lock() = acl;
        self.swap_pending(new.swap_pending(None));
        self.pending.server_waker.wake();
    }

    /// Returns the content of the files, once after each time that they were read. The task of `cx` is woken
    /// at the next reload.
    pub fn take(&self, cx: &Context<'_>) -> Option<MqttAccess> {
        self.pending.server_waker.register(cx.waker());
        self.swap_pending(None)
    }

    /// Sets the content that waits for the server, and returns the content that waited before.
    fn swap_pending(&self, access: Option<MqttAccess>) -> Option<MqttAccess> {
        std::mem::replace(&mut *self.pending.access.lock(), access)
    }
}

impl CertificateFiles {
    /// Reads the certificate and its key into a TLS configuration, and adds the files' hashes to `hashes`.
    pub fn read(&self, hashes: &mut Hashes) -> Result<Arc<ServerConfig>, String> {
        let chain = read_file("mqtt-cert", &self.cert, hashes, parse_certificates)?;
        let mismatch = "it is not the key of --mqtt-cert, in PEM and without a passphrase";
        read_file("mqtt-key", &self.key, hashes, |text| chain.with_key(text).ok_or(mismatch.into()))
    }
}

/// Reads and parses the file of an option, and records its hash.
fn read_file<T>(
    option: &'static str,
    path: &str,
    hashes: &mut Hashes,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, String> {
    text_input::read(&crate::files::os_text::decode(path), limits::MQTT_USERS_BYTES)
        .inspect(|text| hashes.push((option, sha256_of_secret(text))))
        .and_then(|text| parse(&text))
        .map_err(|why| format!("--{option} '{path}' cannot be used: {why}"))
}

/// Parses the password file. Any part of a wrong line may be a password, so an error names the line by its number.
fn parse_users(access: &mut MqttAccess, path: &str, text: &str) -> Result<(), String> {
    let mut names = BTreeSet::new();
    for (number, line) in entries(text) {
        let Some((name, hash)) = line.split_once(':') else {
            return Err(format!("line {number} has no colon between the name and the hash"));
        };
        let name = name.trim();
        if name.starts_with(is_quote) {
            return Err(format!("line {number}: the quotes would be a part of the user name; remove them"));
        }
        if name.contains(is_invisible) {
            return Err(format!("line {number}: the user name has an invisible character; type it again"));
        }
        if !names.insert(name) {
            return Err(format!(
                "line {number}: its user has a password in an earlier line; remove one of them"
            ));
        }
        let hash = without_comment(hash);
        // Further fields after another colon are ignored.
        let hash = hash.split(':').next().unwrap_or(hash).trim();
        access.users.push(parse_user(name, hash).ok_or_else(|| {
            let name = if is_one_name(name) { name } else { "NAME" };
            format!(
                "line {number} is not a user with a hash $6$, or $7$ of at most {} iterations; set the password of \
                 '{name}' again: mosquitto_passwd -H sha512-pbkdf2 '{path}' '{name}'",
                MQTT_ITERATIONS
            )
        })?);
    }
    if access.users.is_empty() { Err("it has no user; use mosquitto_passwd".into()) } else { Ok(()) }
}

/// Whether a text is a single name, which no password follows, so that an error may quote it.
fn is_one_name(text: &str) -> bool {
    text.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_' | '.'))
}

/// Parses one entry of the password file. See [`MqttUser`] for the format.
fn parse_user(name: &str, hash: &str) -> Option<MqttUser> {
    let (iterations, rest) = match hash.strip_prefix("$6$") {
        Some(rest) => (MqttUser::SALTED_SHA512, rest),
        None => {
            let (count, rest) = hash.strip_prefix("$7$")?.split_once('$')?;
            let count: u32 = count.parse().ok()?;
            if count > MQTT_ITERATIONS {
                return None;
            }
            (NonZeroU32::new(count)?, rest)
        }
    };
    let (salt, hash) = rest.split_once('$')?;
    let hash = base64::decode(hash)?;
    // Both formats have a SHA-512, which has 64 bytes.
    if hash.len() != 64 || name.is_empty() {
        return None;
    }
    Some(MqttUser { name: name.into(), iterations, salt: base64::decode(salt)?, hash })
}

fn parse_certificates(text: &str) -> Result<Chain, String> {
    Ok(Chain::read(text).ok_or(
        "it has no certificate in PEM whose key is on P-256; get one with certbot --key-type ecdsa, or make one: \
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj /CN=HOST \
         -addext subjectAltName=DNS:HOST -keyout mqtt.key -out mqtt.crt",
    )?)
}
