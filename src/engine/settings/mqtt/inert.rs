//! Replaces `access.rs` in a build without the MQTT server. Such a build rejects the options for the server's
//! files.

use super::{MqttPaths, MqttUser};

#[derive(Clone, Debug, Default)]
pub(crate) struct MqttFiles(());

impl MqttFiles {
    pub(crate) fn read(_: &super::MqttPaths<'_>) -> Result<(Self, Vec<MqttUser>), String> {
        Ok(Default::default())
    }

    pub(crate) fn obstacle(&self) -> Option<String> {
        None
    }

    pub(crate) fn follow(&mut self, _: &MqttFiles, _: &mut Vec<String>) {}
}
