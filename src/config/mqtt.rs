//! Options of the MQTT server, and its password file.

use std::{net::SocketAddr, num::NonZeroU32, path::Path};

use super::{ConfigError, service};
use crate::{base64, cli, features, files, limits, model::Room};

/// The MQTT server.
#[derive(Clone, Debug)]
pub struct MqttConfig {
    pub addr: SocketAddr,
    /// Topics are the subjects of this room.
    pub room: Room,
    /// The room may be a public one.
    pub is_public: bool,
    /// Empty: clients need no password, and `addr` is a loopback address.
    pub users: Vec<MqttUser>,
}

/// A line of the password file, as `mosquitto_passwd` writes it: `name:$7$iterations$salt$hash`, the last two in base64.
#[derive(Clone)]
pub struct MqttUser {
    pub name: String,
    pub iterations: NonZeroU32,
    pub salt: Vec<u8>,
    /// PBKDF2 with HMAC-SHA-512: 64 bytes.
    pub hash: Vec<u8>,
}

impl std::fmt::Debug for MqttUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

pub(super) fn check(options: &cli::current::NodeOptions) -> Result<Option<MqttConfig>, ConfigError> {
    let cli::current::NodeOptions { mqtt, mqtt_room, mqtt_users, mqtt_public, .. } = options;
    if !features::MQTT.is_built {
        return Ok(None);
    }
    // The other options are valid without this one: OpenWrt's service checks one line after the other.
    let Some(addr) = service::address("mqtt", mqtt.clone(), 1883)? else { return Ok(None) };
    let room = mqtt_room
        .as_ref()
        .ok_or_else(|| ConfigError::Mqtt("--mqtt needs a room; give --mqtt-room, too".into()))?;
    if options.plain {
        return Err(ConfigError::Conflict("mqtt", "plain"));
    }
    let users = match mqtt_users {
        Some(path) => users(path).map_err(|why| format!("--mqtt-users '{path}' cannot be used: {why}")),
        None if addr.ip().is_loopback() => Ok(Vec::new()),
        None => Err(format!("--mqtt '{addr}' is not a loopback address; give --mqtt-users, too")),
    };
    let users = users.map_err(ConfigError::Mqtt)?;
    Ok(Some(MqttConfig { addr, room: room.parse()?, is_public: *mqtt_public, users }))
}

fn users(path: &str) -> Result<Vec<MqttUser>, String> {
    let bytes = files::read_any(Path::new(path), limits::MQTT_USERS_BYTES).map_err(|e| e.to_string())?;
    let mut users = Vec::new();
    for (at, line) in String::from_utf8_lossy(&bytes).lines().enumerate() {
        if !line.is_empty() && !line.starts_with('#') {
            // The line is not quoted: it may be a password.
            users.push(user(line).ok_or_else(|| {
                let (line, most) = (at + 1, limits::MQTT_ITERATIONS);
                format!("line {line} is not name:$7$... with at most {most} iterations; use mosquitto_passwd")
            })?);
        }
    }
    if users.is_empty() { Err("it has no user; use mosquitto_passwd".into()) } else { Ok(users) }
}

fn user(line: &str) -> Option<MqttUser> {
    let (name, rest) = line.split_once(':')?;
    let (iterations, rest) = rest.strip_prefix("$7$")?.split_once('$')?;
    let (salt, hash) = rest.split_once('$')?;
    let iterations = NonZeroU32::new(iterations.parse().ok().filter(|n| *n <= limits::MQTT_ITERATIONS)?)?;
    let hash = base64::decode(hash).filter(|hash| hash.len() == 64)?;
    Some(MqttUser { name: name.into(), iterations, salt: base64::decode(salt)?, hash })
}
