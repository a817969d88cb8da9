//! The settings of the built-in MQTT server, which makes the subjects of one room available as topics.

#[cfg_attr(not(feature = "mqtt"), path = "mqtt/inert.rs")]
pub mod access;

use std::{net::SocketAddr, num::NonZeroU32};

use warren_model::Room;

pub use self::access::*;

/// The configuration of the MQTT server.
#[derive(Clone, Debug)]
pub struct MqttConfig {
    pub addr: SocketAddr,
    /// The room whose subjects are the server's topics.
    pub room: Room,
    /// Whether the room is allowed to be a public one.
    pub is_public: bool,
    /// The users. If there are none, clients need no password, and `addr` is a loopback address.
    pub users: Vec<MqttUser>,
}

/// The paths of the files that control access to the server.
pub struct MqttPaths<'a> {
    pub users: Option<&'a str>,
    pub acl: Option<&'a str>,
    pub cert: Option<&'a str>,
    pub key: Option<&'a str>,
}

/// A line of the password file, as `mosquitto_passwd` writes it: `name:$7$iterations$salt$hash`, the last two
/// in base64, or the older `name:$6$salt$hash`.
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
    /// The value of `iterations` that marks a `$6$` hash.
    pub const SALTED_SHA512: NonZeroU32 = NonZeroU32::MAX;
}

impl std::fmt::Debug for MqttUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}
