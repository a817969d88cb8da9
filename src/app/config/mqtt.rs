//! Validates the options of the MQTT server, and reads the files that they name.

use warren_engine::settings::{
    ConfigError,
    mqtt::{MqttConfig, MqttPaths, access::MqttFiles},
    service,
};
use warren_model::{Room, features};

use crate::app::cli::NodeOptions;

/// Returns the MQTT server's settings, or `None` without `--mqtt`, and its files with passwords, ACL and
/// certificate.
pub(super) fn check_mqtt(options: &NodeOptions) -> Result<(Option<MqttConfig>, MqttFiles), ConfigError> {
    let NodeOptions { mqtt, mqtt_room, mqtt_users, mqtt_public, .. } = options;
    if !features::MQTT.is_built {
        return Ok(Default::default());
    }
    // The other MQTT options are accepted without `--mqtt`. OpenWrt's service checks one line of its
    // configuration after the other, so it may check them before it has seen `--mqtt`.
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
    let paths = MqttPaths {
        users: mqtt_users.as_deref(),
        acl: options.mqtt_acl.as_deref(),
        cert: options.mqtt_cert.as_deref(),
        key: options.mqtt_key.as_deref(),
    };
    let (files, users) = MqttFiles::read(&paths).map_err(ConfigError::Mqtt)?;
    Ok((Some(MqttConfig { addr, room: Room::read(room)?, is_public: *mqtt_public, users }), files))
}
