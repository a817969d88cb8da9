//! Options of the MQTT server.

#[cfg_attr(not(feature = "mqtt"), path = "mqtt/inert.rs")]
mod access;

use std::{net::SocketAddr, num::NonZeroU32};

pub(crate) use self::access::*;
use super::{ConfigError, service};
use crate::{
    app::cli,
    base::{features, model::Room},
};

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

/// A line of the password file, as `mosquitto_passwd` writes it: `name:$7$iterations$salt$hash`, the last two in base64,
/// or the older `name:$6$salt$hash`.
#[derive(Clone)]
pub struct MqttUser {
    pub name: String,
    /// `NonZeroU32::MAX` for `$6$`, whose hash is the SHA-512 of password and salt.
    pub iterations: NonZeroU32,
    pub salt: Vec<u8>,
    /// PBKDF2 with HMAC-SHA-512: 64 bytes.
    pub hash: Vec<u8>,
}

impl MqttUser {
    /// The iterations that stand for `$6$`.
    pub(crate) const SALTED_SHA512: NonZeroU32 = NonZeroU32::MAX;
}

impl std::fmt::Debug for MqttUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

pub(super) fn check(options: &cli::NodeOptions) -> Result<(Option<MqttConfig>, MqttFiles), ConfigError> {
    let cli::NodeOptions { mqtt, mqtt_room, mqtt_users, mqtt_public, .. } = options;
    if !features::MQTT.is_built {
        return Ok(Default::default());
    }
    // The other options are valid without this one: OpenWrt's service checks one line after the other.
    let Some(addr) = service::address("mqtt", mqtt.clone(), 1883)? else { return Ok(Default::default()) };
    let room = mqtt_room
        .as_ref()
        .ok_or_else(|| ConfigError::Mqtt("--mqtt needs a room; give --mqtt-room, too".into()))?;
    if options.plain {
        return Err(ConfigError::Conflict("mqtt", "plain"));
    }
    if mqtt_users.is_none() && !addr.ip().is_loopback() {
        let why = format!("--mqtt '{addr}' is not a loopback address; give --mqtt-users, too");
        return Err(ConfigError::Mqtt(why));
    }
    if options.mqtt_cert.is_some() != options.mqtt_key.is_some() {
        return Err(ConfigError::Mqtt("TLS needs --mqtt-cert and --mqtt-key; give both".into()));
    }
    let (files, users) = MqttFiles::read(options).map_err(ConfigError::Mqtt)?;
    Ok((Some(MqttConfig { addr, room: Room::read(room)?, is_public: *mqtt_public, users }), files))
}
