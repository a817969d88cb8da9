//! Settings of the MQTT server.

#[cfg_attr(not(feature = "mqtt"), path = "mqtt/inert.rs")]
pub(crate) mod access;

use std::{net::SocketAddr, num::NonZeroU32};

pub(crate) use self::access::*;
use crate::base::model::Room;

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

/// The files that say who may use the server.
pub(crate) struct MqttPaths<'a> {
    pub(crate) users: Option<&'a str>,
    pub(crate) acl: Option<&'a str>,
    pub(crate) cert: Option<&'a str>,
    pub(crate) key: Option<&'a str>,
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
