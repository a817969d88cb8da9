//! Replaces the servers of metrics, of MQTT and of the web page in a build without them, which refuses the options for them.

use std::{io, net::SocketAddr, path::Path, sync::Arc};

use smol::Executor;

use crate::{api::Handle, config::MqttConfig};

/// No value has this type.
pub enum NoServer {}

pub use NoServer as MetricsServer;
pub use NoServer as MqttServer;
pub use NoServer as WebServer;

impl NoServer {
    pub fn bind(_: SocketAddr) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn open(addr: SocketAddr, _: Option<&Path>) -> io::Result<Self> {
        Self::bind(addr)
    }

    pub async fn serve(self, _: MqttConfig, _: usize, _: Handle) {}

    pub async fn run(self, _: Arc<Executor<'static>>, _: Handle) {}
}

/// An operator gets no metrics.
pub async fn serve_operator(_: std::os::fd::OwnedFd, _: Handle) {}
