//! Replaces `access.rs` in a build without the MQTT server. Such a build rejects the options for the server's
//! files.

use super::{MqttPaths, MqttUser};

#[derive(Clone, Debug, Default)]
pub struct MqttFiles(());

impl MqttFiles {
    pub fn read(_: &super::MqttPaths<'_>) -> Result<(Self, Vec<MqttUser>), String> {
        Ok(Default::default())
    }

    /// Returns why the server cannot use TLS. Without a server, there is no such reason.
    pub fn obstacle(&self) -> Option<String> {
        None
    }

    /// Would pass the valid lines of these files to the server.
    pub fn follow(&self, _: Option<&str>, _: Option<&str>) {}

    /// Would make the server refuse all clients.
    pub fn admit_nobody(&self) {}

    /// Would pass the files that a reload has read to the server.
    pub(crate) fn adopt_reloaded(&mut self, _: &MqttFiles, _: &mut Vec<String>) {}
}
